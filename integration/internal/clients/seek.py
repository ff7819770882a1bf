"""Seeks with librdkafka or kafka-python. seek.go describes the arguments and the output."""

import sys

import confluent_kafka
import kafka  # type: ignore[import-untyped]
from kafka.errors import KafkaError  # type: ignore[import-untyped]


def librdkafka(bootstrap: str, topic: str, offset: int, time: int) -> None:
    """Seek with librdkafka, which needs a group id although it joins no group."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "seek-librdkafka"})
    print(*sorted(consumer.list_topics().topics))

    [at_time] = consumer.offsets_for_times([confluent_kafka.TopicPartition(topic, 0, time)])
    for position in confluent_kafka.TopicPartition(topic, 0, offset), at_time:
        consumer.assign([position])
        [message] = consumer.consume(1)
        print(message.offset(), message.error() or len(message))
    consumer.close()

    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
    producer.produce(topic, b"value", on_delivery=lambda error, _: print(error or ""))
    producer.flush()


def kafka_python(bootstrap: str, topic: str, offset: int, time: int) -> None:
    """Seek with kafka-python."""
    consumer = kafka.KafkaConsumer(bootstrap_servers=bootstrap)
    print(*sorted(consumer.topics()))

    partition = kafka.TopicPartition(topic, 0)
    consumer.assign([partition])
    for position in offset, consumer.offsets_for_times({partition: time})[partition].offset:
        consumer.seek(partition, position)
        record = next(consumer)
        print(record.offset, len(record.value))
    consumer.close()

    producer = kafka.KafkaProducer(bootstrap_servers=bootstrap)
    try:
        producer.send(topic, b"value").get()
    except KafkaError as error:
        print(repr(error))
    producer.close()


def main() -> None:
    """Run the function of a library."""
    library, bootstrap, topic, offset, time = sys.argv[1:]
    seek = librdkafka if library == "librdkafka" else kafka_python
    seek(bootstrap, topic, int(offset), int(time))


if __name__ == "__main__":
    main()
