"""Prints the partition, offset, timestamp and checksum of each committed record, with librdkafka.

damaged.py HOST:PORT TOPIC PARTITIONS RECORDS
"""

import sys
import time
import zlib

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

LINGER = 3  # seconds after the last record, to show that no other one comes


def read(address: str, topic: str, partitions: int, missing: int) -> None:
    """Reads until a little after so many records, and prints errors to stderr."""
    consumer = Consumer(
        {
            "bootstrap.servers": address,
            "group.id": "unused",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "check.crcs": False,
        }
    )
    consumer.assign([TopicPartition(topic, i, OFFSET_BEGINNING) for i in range(partitions)])
    end = float("inf")
    while time.monotonic() < end:
        message = consumer.poll(0.2)
        if message is None:
            continue
        if message.error() is not None:
            print("partition", message.partition(), message.error(), file=sys.stderr)
            continue
        checksum = zlib.crc32(message.value() or b"")
        print(message.partition(), message.offset(), message.timestamp()[1], checksum)
        missing -= 1
        if missing == 0:
            end = time.monotonic() + LINGER


if __name__ == "__main__":
    read(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
