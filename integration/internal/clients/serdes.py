"""Writes topics with confluent-kafka's serializers for Avro, Protobuf and JSON Schema.

    produce BOOTSTRAP COUNT  writes COUNT records to each topic, and prints what the deserializers make of them

The registry is confluent-kafka's mock. produce copies its schemas to the topic _schemas.
"""

import base64
import datetime
import decimal
import json
import pathlib
import sys
import tempfile
import uuid
from collections.abc import Callable
from typing import Any, NamedTuple

import confluent_kafka
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.confluent.type import decimal_pb2
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, timestamp_pb2  # type: ignore[import-untyped]
from google.protobuf.message import Message  # type: ignore[import-untyped]
from google.type import money_pb2  # type: ignore[import-untyped]
from grpc_tools import protoc  # type: ignore[import-untyped]

EPOCH = datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC)

PROTO_FILES = {
    "shop/address.proto": 'syntax = "proto3"; package shop; message Address { string city = 1; uint32 zip = 2; }',
    "shop/shipment.proto": """
        syntax = "proto3";
        package shop;
        import "shop/address.proto";
        import "confluent/type/decimal.proto";
        import "google/protobuf/timestamp.proto";
        import "google/type/money.proto";
        message Shipment {
          enum State { PACKED = 0; SENT = 1; }
          int64 id = 1;
          State state = 2;
          Address to = 3;
          google.protobuf.Timestamp sent = 4;
          confluent.type.Decimal weight = 5;
          google.type.Money fee = 6;
          repeated sint32 parcels = 7;
          map<string, string> labels = 8;
          oneof carrier { string courier = 9; uint64 locker = 10; }
          optional bytes signature = 11;
          double distance = 12;
        }
        message Return { message Refund { fixed64 id = 1; string reason = 2; Address Address = 3; } }
    """,
}


class Codec(NamedTuple):
    """A way to write the values of a topic."""

    value: Callable[[int], Any]
    serialize: Callable[[Any, SerializationContext], Any]
    deserialize: Callable[[Any, SerializationContext], Any]


class Record(NamedTuple):
    """A serialized record."""

    key: bytes
    value: bytes | None
    headers: Any
    codec: Codec


def avro_record(name: str, **fields: object) -> dict[str, Any]:
    """Return the schema of a record."""
    return {"type": "record", "name": name, "namespace": "shop", "fields": [{"name": k, "type": v} for k, v in fields.items()]}


def order(i: int) -> dict[str, Any]:
    """Return a value for both versions of the Avro schema."""
    at = EPOCH + datetime.timedelta(milliseconds=1001 * i)
    return {
        "id": 2**63 - 1 - i,
        "customer": f"c-{i % 17}",
        "amount": decimal.Decimal(-(10**17) + 1 + i * 10**14).scaleb(-2),
        "placed": at,
        "due": at.date(),
        "slot": at.time(),
        "local": at.replace(tzinfo=None),
        "token": uuid.UUID(int=i << 70 | i),
        "state": ["OPEN", "PAID"][i % 2],
        "note": None if i % 3 else f'é "{i}"\n',
        "payment": ("shop.Card" if i % 2 else "shop.Transfer", {"number": str(i)}),
        "items": [{"sku": f"s-{i + n}", "count": n, "price": i / 7} for n in range(i % 4)],
        "labels": {"shop": "main", f"k{i % 5}": ""},
        "raw": bytes([i % 256, 255]),
        "gift": i % 5 == 0,
    }


def avro_codecs(registry: SchemaRegistryClient, **conf: object) -> list[Codec]:
    """Return two versions of a schema with a reference."""
    registry.register_schema("card", Schema(json.dumps(avro_record("Card", number="string")), "AVRO"))
    fields = {
        "id": "long",
        "customer": "string",
        "amount": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2},
        "placed": {"type": "long", "logicalType": "timestamp-millis"},
        "due": {"type": "int", "logicalType": "date"},
        "slot": {"type": "long", "logicalType": "time-micros"},
        "local": {"type": "long", "logicalType": "local-timestamp-micros"},
        "token": {"type": "string", "logicalType": "uuid"},
        "state": {"type": "enum", "name": "State", "symbols": ["OPEN", "PAID"]},
        "note": ["null", "string"],
        "payment": ["shop.Card", avro_record("Transfer", number="string")],
        "items": {"type": "array", "items": avro_record("Item", sku="string", count="int", price="double")},
        "labels": {"type": "map", "values": "string"},
    }
    references = [SchemaReference("shop.Card", "card", 1)]
    versions = [avro_record("Order", **fields, raw="bytes"), avro_record("Order", gift="boolean", **fields)]
    schemas = [Schema(json.dumps(version), "AVRO", references) for version in versions]
    deserializer = AvroDeserializer(registry, return_record_name=True)
    return [Codec(order, AvroSerializer(registry, schema, conf=conf), deserializer) for schema in schemas]


def compile_protos() -> None:
    """Add PROTO_FILES to the default pool."""
    known = descriptor_pb2.FileDescriptorSet()
    for module in (decimal_pb2, timestamp_pb2, money_pb2):
        module.DESCRIPTOR.CopyToProto(known.file.add())
    with tempfile.TemporaryDirectory() as name:
        root = pathlib.Path(name)
        (root / "shop").mkdir()
        (root / "in").write_bytes(known.SerializeToString())
        for path, text in PROTO_FILES.items():
            (root / path).write_text(text)
        if protoc.main(["protoc", f"-I{root}", f"--descriptor_set_in={root}/in", f"-o{root}/out", *PROTO_FILES]):
            sys.exit("protoc has failed")
        for file in descriptor_pb2.FileDescriptorSet.FromString((root / "out").read_bytes()).file:
            descriptor_pool.Default().Add(file)


def shipment(i: int) -> dict[str, Any]:
    """Return the fields of a Shipment."""
    return {
        "id": -(2**63) + i,
        "state": i % 2,
        "to": {"city": f"Zürich {i}", "zip": i},
        "sent": EPOCH + datetime.timedelta(microseconds=1500 * i),
        "weight": {"value": (i * 10**20 - 5).to_bytes(12, "big", signed=True), "scale": 3},
        "fee": {"currency_code": "EUR", "units": i},
        "parcels": range(-(i % 3), i % 4),
        "labels": {"shop": "main", f"k{i % 5}": ""},
        "distance": i / 7,
        **({"courier": "bike", "signature": b"\xff"[: i % 4 - 1]} if i % 2 else {"locker": 2**64 - 1 - i}),
    }


def proto_codec(registry: SchemaRegistryClient, name: str, fields: Callable[[int], dict[str, Any]], **conf: object) -> Codec:
    """Return the codec of a message type. Its deserializer uses the compiled type, and no registry."""
    message = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(name))
    return Codec(lambda i: message(**fields(i)), ProtobufSerializer(message, registry, conf), ProtobufDeserializer(message))


def click(i: int) -> dict[str, Any]:
    """Return a value for the JSON schema."""
    page = {"url": f"https://shop.example/é/{i}", "title": f'Item "{i}"'}
    return {"id": 2**64 - 1 - i, "page": page, "at": i / 7, "tags": ["a", "b", "c"][: i % 4], "user": None if i % 3 else f"c-{i}"}


def json_codec(registry: SchemaRegistryClient) -> Codec:
    """Return the codec of a schema with a reference. Like tierfs, its deserializer does not validate."""
    registry.register_schema("page", Schema('{"type": "object", "required": ["url"]}', "JSON"))
    text = json.dumps({"title": "Click", "type": "object", "properties": {"page": {"$ref": "page.json"}}})
    serializer = JSONSerializer(Schema(text, "JSON", [SchemaReference("page.json", "page", 1)]), registry)
    return Codec(click, serializer, JSONDeserializer(None, None, registry, {"validate": False}))


def serialize_all(registry: SchemaRegistryClient, count: int) -> dict[str, list[Record]]:
    """Return the records by topic. Each codec of a topic writes an equal part of it."""
    compile_protos()
    in_header = {"schema.id.serializer": header_schema_id_serializer}

    def refund(i: int) -> dict[str, Any]:
        return {"id": i, "reason": "late", "Address": {"zip": i}}

    topics = {
        "orders": avro_codecs(registry),
        "shipments": [proto_codec(registry, "shop.Shipment", shipment)],
        "clicks": [json_codec(registry)],
        "mixed": [
            proto_codec(registry, "shop.Return.Refund", refund),
            proto_codec(registry, "shop.Return.Refund", refund, **in_header),
            *avro_codecs(registry, **in_header),
        ],
    }
    keys = AvroSerializer(registry, '"long"')
    records: dict[str, list[Record]] = {topic: [] for topic in topics}
    for topic, codecs in topics.items():
        for i in range(count):
            codec = codecs[i * len(codecs) // count]
            headers: Any = []
            key = keys(i, SerializationContext(topic, MessageField.KEY))
            value = codec.serialize(
                None if i % 100 == 99 else codec.value(i), SerializationContext(topic, MessageField.VALUE, headers)
            )
            records[topic].append(Record(key, value, headers, codec))
    return records


def write_schemas(registry: SchemaRegistryClient, producer: confluent_kafka.Producer) -> None:
    """Write the registry's state as Confluent's registry does, and soft-delete the first version of each subject."""
    producer.produce("_schemas", None, '{"keytype":"NOOP","magic":0}')
    versions = [registry.get_version(subject, n) for subject in registry.get_subjects() for n in registry.get_versions(subject)]
    versions.sort(key=lambda one: one.schema_id or 0)
    for one, deleted in [(one, False) for one in versions] + [(one, True) for one in versions if one.version == 1]:
        text = one.schema.schema_str or ""
        if one.schema.schema_type == "PROTOBUF":
            text = PROTO_FILES[descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(text)).name]
        version: dict[str, object] = {"subject": one.subject, "version": one.version}
        value = version | {"id": one.schema_id, "schema": text, "deleted": deleted}
        value["md5"] = base64.b64encode(uuid.UUID(one.guid).bytes).decode()
        if one.schema.schema_type != "AVRO":
            value["schemaType"] = one.schema.schema_type
        if one.schema.references:
            value["references"] = [reference.to_dict() for reference in one.schema.references]
        producer.produce("_schemas", json.dumps(value), json.dumps({"keytype": "SCHEMA", "magic": 1} | version))


def plain(value: object) -> object:
    """Convert a deserialized value to what docs/reference/reading.md specifies."""
    match value:
        case dict():
            return {name: plain(member) for name, member in value.items()}
        case list():
            return [plain(element) for element in value]
        case tuple((branch, content)):
            return {branch: plain(content)}
        case datetime.datetime() if value.tzinfo:
            return value.isoformat(timespec="milliseconds").replace("+00:00", "Z")
        case datetime.datetime() | datetime.time():
            return value.isoformat(timespec="microseconds")
        case datetime.date() | uuid.UUID() | decimal.Decimal():
            return str(value)
        case bytes():
            return base64.b64encode(value).decode()
        case Message():
            fields = json_format.MessageToDict(value, always_print_fields_with_no_presence=True, preserving_proto_field_name=True)
            if "weight" in fields:
                fields["weight"] = str(
                    decimal.Decimal(int.from_bytes(value.weight.value, signed=True)).scaleb(-value.weight.scale)
                )
            return fields
    return value


def write(registry: SchemaRegistryClient, bootstrap: str, records: dict[str, list[Record]]) -> None:
    """Write the schemas and the records."""
    failures: list[Any] = []
    config = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "delivery.report.only.error": True}
    producer = confluent_kafka.Producer(config | {"on_delivery": lambda error, _: failures.append(error)})
    write_schemas(registry, producer)
    for topic, written in records.items():
        for record in written:
            producer.produce(topic, record.value, record.key, headers=record.headers)
        producer.flush()
    if failures:
        sys.exit(f"a record was not delivered: {failures[0]}")


def print_expected(registry: SchemaRegistryClient, records: dict[str, list[Record]]) -> None:
    """Print the deserialized records as JSON lines."""
    keys = AvroDeserializer(registry)
    for topic, written in records.items():
        for offset, record in enumerate(written):
            key = keys(record.key, SerializationContext(topic, MessageField.KEY))
            value = record.codec.deserialize(record.value, SerializationContext(topic, MessageField.VALUE, record.headers))
            print(json.dumps({"topic": topic, "offset": offset, "key": key, "value": plain(value)}))


def main() -> None:
    """Run a command."""
    registry = SchemaRegistryClient.new_client({"url": "mock://"})
    match sys.argv[1:]:
        case ["produce", bootstrap, count]:
            records = serialize_all(registry, int(count))
            write(registry, bootstrap, records)
            print_expected(registry, records)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
