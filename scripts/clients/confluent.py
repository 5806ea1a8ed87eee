"""Copies records from one topic to another with confluent-kafka: some records and their offsets in
one transaction, every third of which is aborted and repeated. Exits with 0 if a read_committed
consumer then finds each record exactly once.

    confluent.py HOST:PORT RECORDS [SETTING=VALUE...]    (settings of the group's consumer)
"""
import sys
import time
import uuid

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

PARTITIONS, TIMEOUT = 3, 20
address, count = sys.argv[1], int(sys.argv[2])
settings = dict(s.split("=", 1) for s in sys.argv[3:])
common = {"bootstrap.servers": address}
run = uuid.uuid4().hex[:6]
source, target = "in-" + run, "out-" + run


def produce():
    topics = [NewTopic(name, PARTITIONS, -1) for name in (source, target)]
    admin = AdminClient(common)  # it must live until the topics are there
    for created in admin.create_topics(topics).values():
        created.result(TIMEOUT)
    producer = Producer(common)
    for i in range(count):
        producer.produce(source, str(i), key=str(i))
    assert producer.flush(TIMEOUT) == 0


def copy():
    consumer = Consumer({**common, "group.id": "copy-" + run, "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "isolation.level": "read_committed", **settings})
    consumer.subscribe([source])
    producer = Producer({**common, "transactional.id": "copy-" + run})
    producer.init_transactions(TIMEOUT)
    copied = transactions = 0
    end = time.time() + 60
    while copied < count:
        assert time.time() < end, f"copied {copied} of {count} records in a minute"
        messages = [m for m in consumer.consume(100, timeout=1) if not m.error()]
        if not messages:
            continue
        producer.begin_transaction()
        transactions += 1
        for m in messages:
            producer.produce(target, m.value(), key=m.key())
        if transactions % 3 == 0:
            producer.abort_transaction(TIMEOUT)
            for p in consumer.committed(consumer.assignment(), timeout=TIMEOUT):
                consumer.seek(TopicPartition(p.topic, p.partition, max(p.offset, 0)))
            continue
        offsets = [p for p in consumer.position(consumer.assignment()) if p.offset >= 0]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT)
        producer.commit_transaction(TIMEOUT)
        copied += len(messages)
    consumer.close()
    return transactions


def read():
    consumer = Consumer({**common, "group.id": "read-" + run, "isolation.level": "read_committed", "enable.partition.eof": True})
    consumer.assign([TopicPartition(target, p, 0) for p in range(PARTITIONS)])
    found, ends, end = [], 0, time.time() + 60
    while ends < PARTITIONS and time.time() < end:
        m = consumer.poll(1)
        if m is not None and m.error():
            ends += 1
        elif m is not None:
            found.append(int(m.value()))
    consumer.close()
    return found


produce()
transactions = copy()
found = read()
print(f"{transactions} transactions, {len(found)} records, {len(set(found))} different ones, want {count}")
sys.exit(sorted(found) != list(range(count)))
