"""Starts a client of confluent-kafka for each line of its input. See TestOutages in internal/test/clusterchaos.

    outages.py HOST:PORT,…
"""

import os
import sys
import threading
import time

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ShareConsumer,
)


def report(name: str, error: KafkaError | KafkaException | None, message: Message | None = None) -> None:
    """Print a key or an error with a single write, since all threads print."""
    if error:
        os.write(sys.stderr.fileno(), f"{time.strftime('%T')} {name}: {error}\n".encode())
    else:
        os.write(sys.stdout.fileno(), f"{name} {message.key().decode()}\n".encode())


def produce(name: str, topic: str, settings: dict[str, str]) -> None:
    """Send two records each second."""
    producer = Producer({"enable.idempotence": True, "partitioner": "murmur2_random", **settings})
    while True:
        key = f"{name}/{int(time.time() * 1000)}"
        try:
            producer.produce(topic, key, key, on_delivery=lambda error, message: report(name, error, message))
            producer.poll(0)
        except KafkaException as error:
            report(name, error)
        time.sleep(0.5)


def consume(name: str, topic: str, settings: dict[str, str]) -> None:
    """Read as the member of a consumer group."""
    consumer = Consumer({"group.id": name, "auto.offset.reset": "earliest", **settings})
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(1)
        if message is not None:
            report(name, message.error(), message)


def share(name: str, topic: str, settings: dict[str, str]) -> None:
    """Read as the member of a share group."""
    consumer = ShareConsumer({"group.id": name, **settings})
    consumer.subscribe([topic])
    while True:
        try:
            for message in consumer.poll(1):
                report(name, message.error(), message)
        except KafkaException as error:
            report(name, error)
            time.sleep(0.5)


def main() -> None:
    """Start the clients."""
    kinds = {"producer": produce, "consumer": consume, "share": share}
    for line in sys.stdin:
        name, kind, topic, *more = line.split()
        settings = {"bootstrap.servers": sys.argv[1], "client.id": name, "topic.metadata.refresh.interval.ms": "5000"}
        settings.update(setting.split("=", 1) for setting in more)
        threading.Thread(target=kinds[kind], args=(name, topic, settings), daemon=True).start()


if __name__ == "__main__":
    main()
