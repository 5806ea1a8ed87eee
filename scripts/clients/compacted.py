"""Prints the offset and the key of each record of a topic, with a client library for Python.

compacted.py confluent|kafka-python HOST:PORT TOPIC FETCH_BYTES
"""

import sys
import time

LINGER = 2  # seconds after the last record, to show that none comes twice


def read_confluent(address: str, topic: str, fetch_bytes: int) -> None:
    """Reads until the client reports the end of the partition."""
    from confluent_kafka import (
        OFFSET_BEGINNING,
        Consumer,
        KafkaError,
        KafkaException,
        TopicPartition,
    )

    consumer = Consumer(
        {
            "bootstrap.servers": address,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "isolation.level": "read_committed",
            "max.partition.fetch.bytes": fetch_bytes,
        }
    )
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    while True:
        message = consumer.poll(1)
        if message is None:
            continue
        error = message.error()
        if error is None:
            print(message.offset(), (message.key() or b"").decode())
        elif error.code() == KafkaError._PARTITION_EOF:
            return
        else:
            raise KafkaException(error)


def read_kafka_python(address: str, topic: str, fetch_bytes: int) -> None:
    """Reads until a little after the key "last"."""
    from kafka import KafkaConsumer, TopicPartition

    # Version 2.0 has no isolation levels, and returns markers and uncommitted records too.
    isolates = "isolation_level" in KafkaConsumer.DEFAULT_CONFIG
    consumer = KafkaConsumer(
        bootstrap_servers=address,
        auto_offset_reset="earliest",
        max_partition_fetch_bytes=fetch_bytes,
        **({"isolation_level": "read_committed"} if isolates else {}),
    )
    consumer.assign([TopicPartition(topic, 0)])
    end, last = float("inf"), float("inf")
    while time.monotonic() < end:
        for records in consumer.poll(timeout_ms=200).values():
            for record in records:
                if isolates or (record.key[0] != 0 and record.offset <= last):
                    print(record.offset, record.key.decode())
                if record.key == b"last":
                    end, last = time.monotonic() + LINGER, record.offset


if __name__ == "__main__":
    read = {"confluent": read_confluent, "kafka-python": read_kafka_python}[sys.argv[1]]
    read(sys.argv[2], sys.argv[3], int(sys.argv[4]))
