"""Runs a consumer and a transactional producer of confluent-kafka until it is killed.

It prints "consumer MS" with the time of the newest record that was read, and "producer MS" with the
time at which a committed transaction began. Settings that are not named keep their defaults.

    resume.py HOST:PORT,… NAME FROM TO [SETTING=VALUE…]
"""

import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer


def report(role: str, ms: int) -> None:
    """Print one line with a single write, since two threads print."""
    os.write(sys.stdout.fileno(), f"{role} {ms}\n".encode())


def consume(settings: dict[str, str], name: str, topic: str) -> None:
    """Read a topic as the member of a group."""
    consumer = Consumer({**settings, "group.id": name})
    consumer.subscribe([topic])
    while True:
        times = [m.timestamp()[1] for m in consumer.consume(500, timeout=0.1) if not m.error()]
        if times:
            report("consumer", max(times))


def transact(producer: Producer, topic: str) -> None:
    """Commit one record, or abort if the library asks for that."""
    begin = int(time.time() * 1000)
    producer.begin_transaction()
    producer.produce(topic, b"python")
    while True:
        try:
            producer.commit_transaction()
        except KafkaException as e:
            if e.args[0].txn_requires_abort():
                print("abort after:", e, file=sys.stderr, flush=True)
                producer.abort_transaction()
                return
            if not e.args[0].retriable():
                raise
        else:
            report("producer", begin)
            return


def produce(settings: dict[str, str], name: str, topic: str) -> None:
    """Commit one record after another, with a new producer after a fatal error."""
    while True:
        try:
            producer = Producer({**settings, "transactional.id": name})
            producer.init_transactions()
            while True:
                transact(producer, topic)
                time.sleep(0.1)
        except KafkaException as e:
            print("start again after:", e, file=sys.stderr, flush=True)


def main() -> None:
    """Start both clients."""
    servers, name, source, target, *more = sys.argv[1:]
    settings = {"bootstrap.servers": servers, **dict(setting.split("=", 1) for setting in more)}
    threading.Thread(target=produce, args=(settings, name, target), daemon=True).start()
    consume(settings, name, source)


if __name__ == "__main__":
    main()
