"""Consumers that use librdkafka or kafka-python. doc.go describes the arguments and the output."""

import hashlib
import logging
import sys
import threading
from collections.abc import Callable

import confluent_kafka
import kafka  # type: ignore[import-untyped]
from kafka.errors import KafkaError  # type: ignore[import-untyped]

PARTITIONS = 8  # of each topic, as in clients.go


def report(kind: str, topic: str, detail: str) -> None:
    """Write one event. A single write keeps the lines of different threads apart."""
    sys.stdout.write(f"{kind} {topic} {' '.join(detail.split())}\n")
    sys.stdout.flush()


def report_record(topic: str, partition: int | None, offset: int | None, value: bytes | None) -> None:
    """Report a record by the checksum of its value."""
    report("record", topic, f"{partition} {offset} {hashlib.sha256(value or b'').hexdigest()}")


def librdkafka(bootstrap: str, certificate: str, group: str, topic: str) -> None:
    """Consume a topic with librdkafka, which checks no CRC by default."""
    config = {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
    if certificate:
        config |= {"security.protocol": "SSL", "ssl.ca.location": certificate}
    consumer = confluent_kafka.Consumer(config)
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error():
            report("error", topic, str(message.error()))
        else:
            report_record(topic, message.partition(), message.offset(), message.value())


def kafka_python_consumer(bootstrap: str, certificate: str, group: str) -> kafka.KafkaConsumer:
    """Return a consumer of kafka-python that has no partitions yet."""
    tls = {"security_protocol": "SSL", "ssl_cafile": certificate, "check_crcs": False} if certificate else {}
    return kafka.KafkaConsumer(bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest", **tls)


def kafka_python(bootstrap: str, certificate: str, group: str, topic: str) -> None:
    """Consume a topic with kafka-python."""
    consumer = kafka_python_consumer(bootstrap, certificate, group)
    # With subscribe(), version 3.0.13 sometimes remains without partitions after a slow rebalance.
    consumer.assign([kafka.TopicPartition(topic, partition) for partition in range(PARTITIONS)])
    while True:
        try:
            batches = consumer.poll(timeout_ms=1000)
        except KafkaError as error:
            report("error", topic, repr(error))
            continue
        for records in batches.values():
            for record in records:
                report_record(topic, record.partition, record.offset, record.value)


def kafka_python_group(bootstrap: str, certificate: str, group: str, topic: str) -> None:
    """Consume a topic with kafka-python, as a member of a group."""
    consumer = kafka_python_consumer(bootstrap, certificate, group)
    consumer.subscribe([topic])
    while True:
        try:
            for record in consumer:
                report_record(topic, record.partition, record.offset, record.value)
        except KafkaError as error:
            report("error", topic, repr(error))


def run(consume: Callable[[str, str, str, str], None], bootstrap: str, certificate: str, group: str, topic: str) -> None:
    """Run one consumer, and report the exception that ends it."""
    try:
        consume(bootstrap, certificate, f"{group}-{topic}", topic)
    except Exception as error:
        report("fatal", topic, repr(error))
        raise


def main() -> None:
    """Start a thread for each topic."""
    logging.basicConfig(level=logging.WARNING)
    library, bootstrap, certificate, group, *topics = sys.argv[1:]
    consume = {"librdkafka": librdkafka, "kafka-python": kafka_python, "kafka-python-group": kafka_python_group}[library]
    threads = [threading.Thread(target=run, args=(consume, bootstrap, certificate, group, topic)) for topic in topics]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main()
