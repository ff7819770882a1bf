"""transfers.py BOOTSTRAP TOPIC... commits transactions with librdkafka without a pause.

Each transaction writes its number to all topics.
"""

import itertools
import sys

import confluent_kafka

bootstrap, *topics = sys.argv[1:]

producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "transactional.id": "librdkafka"})
producer.init_transactions()
for number in itertools.count():
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, str(number).encode())
    producer.commit_transaction()
