"""Schedules, replaces and cancels timers with librdkafka, as timers.sh describes: timers.py BROKER INPUT."""

import sys
from datetime import datetime, timedelta, timezone

from confluent_kafka import Producer

broker, topic = sys.argv[1:]
producer = Producer({"bootstrap.servers": broker, "transactional.id": topic})


def send(timer: str, value: str, at: object) -> None:
    producer.produce(topic, value, headers={"oncelog.at": str(at), "oncelog.timer": timer})


producer.init_transactions()
due = datetime.now(timezone.utc) + timedelta(seconds=10)

producer.begin_transaction()
send("a", "replaced", due.isoformat())
send("b", "cancelled", due.strftime("%Y-%m-%dT%H:%M:%S%z"))
send("c", "kept", due + timedelta(seconds=1))
producer.commit_transaction()

producer.begin_transaction()
send("c", "", "never")
send("d", "aborted", due)
producer.flush()
producer.abort_transaction()

producer.begin_transaction()
send("a", "replacement", due.timestamp() * 1000)
send("b", "", "never")
producer.commit_transaction()
