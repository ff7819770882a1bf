"""transfers.py BOOTSTRAP ID TOPIC... commits transactions with librdkafka without a pause.

Each transaction writes the id and its number to all topics.
"""

import itertools
import sys

import confluent_kafka

bootstrap, name, *topics = sys.argv[1:]

producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "transactional.id": name})
producer.init_transactions()
for number in itertools.count():
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, f"{name}-{number}".encode())
    producer.commit_transaction()
