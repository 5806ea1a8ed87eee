"""Produces at full speed with confluent-kafka. All settings but idempotence are librdkafka's defaults.
graceful.sh describes the input and the output.

    flood.py HOST:PORT TOPIC
"""
from __future__ import annotations

import sys
from functools import partial

from confluent_kafka import KafkaError, Message, Producer

PADDING = "x" * 1000


def report(number: int, failure: KafkaError | None, _: Message) -> None:
    if failure is not None:
        sys.exit(f"record {number}: {failure}")
    if number % 1000 == 999:
        print(number + 1, flush=True)


def flood(address: str, topic: str) -> None:
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True})
    sent = 0
    for target in map(int, sys.stdin):
        for number in range(sent, target):
            producer.produce(topic, f"{number}{PADDING}", partition=number % 4, on_delivery=partial(report, number))
            if number % 100 == 0:
                producer.poll(0)
        sent = target
        producer.flush()


flood(*sys.argv[1:])
