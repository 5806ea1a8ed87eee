"""Passes records through a topic with confluent-kafka, until both clients have renewed two sessions.

oauth.py PROPERTIES_FILE TOPIC
"""

import logging
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer


class Sessions(logging.Handler):
    """Follows the sessions of one client through its log and its errors."""

    def __init__(self) -> None:
        super().__init__()
        self.renewed = 0
        self.errors: list[KafkaError] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Count the renewals."""
        self.renewed += "UP -> REAUTH" in record.getMessage()

    def settings(self) -> dict[str, object]:
        """Return the settings that make a client report here."""
        logger = logging.getLogger(str(id(self)))
        logger.setLevel(logging.DEBUG)
        logger.addHandler(self)
        return {"debug": "broker", "logger": logger, "error_cb": self.errors.append}


def main() -> None:
    """Run both clients."""
    file, topic = sys.argv[1:]
    settings = dict(line.split("=", 1) for line in Path(file).read_text().splitlines())
    writes, reads = Sessions(), Sessions()
    producer = Producer({**settings, **writes.settings()})
    consumer = Consumer({**settings, **reads.settings(), "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    end = time.monotonic() + 120
    sent = received = 0
    while min(writes.renewed, reads.renewed) < 2 or received < sent:
        if writes.errors or reads.errors or time.monotonic() > end:
            sys.exit(f"after {writes.renewed} and {reads.renewed} renewals: {writes.errors + reads.errors}")
        if received == sent:
            time.sleep(0.2)
            producer.produce(topic, str(sent).encode())
            sent += 1
        producer.poll(0)
        if (message := consumer.poll(0.2)) is not None:
            if message.error() or message.value() != str(received).encode():
                sys.exit(f"record {received} did not arrive once: {message.error()}")
            received += 1
    consumer.close()


if __name__ == "__main__":
    main()
