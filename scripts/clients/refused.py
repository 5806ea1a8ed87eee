"""Produces a record with kafka-python, or consumes one in a group.

refused.py HOST:PORT producer|transaction|group NAME
"""

import sys

from kafka import KafkaConsumer, KafkaProducer


def produce(address: str, transactional_id: str | None) -> None:
    """Sends a record with a producer id, in a transaction if it gets a transactional id."""
    producer = KafkaProducer(
        bootstrap_servers=address, enable_idempotence=True, transactional_id=transactional_id
    )
    if transactional_id:
        producer.init_transactions()
        producer.begin_transaction()
    producer.send("events", b"event").get()
    if transactional_id:
        producer.commit_transaction()


def consume(address: str, group: str) -> None:
    """Waits for the first record."""
    consumer = KafkaConsumer(
        "events", bootstrap_servers=address, group_id=group, auto_offset_reset="earliest"
    )
    next(consumer)
    consumer.close()


if __name__ == "__main__":
    broker, role, name = sys.argv[1:]
    if role == "group":
        consume(broker, name)
    else:
        produce(broker, name if role == "transaction" else None)
