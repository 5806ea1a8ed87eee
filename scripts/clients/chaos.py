"""Copies records to the same partition of another topic with confluent-kafka, in transactions, until
SIGTERM. After an error that the library does not repeat it aborts, or begins with new clients.

    chaos.py HOST:PORT,… FROM TO
"""
import signal
import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

TIMEOUT = 30
address, source, target = sys.argv[1:]
stopped = False


def stop(*_):
    global stopped
    stopped = True


def copy(consumer, producer):
    while not stopped:
        messages = [m for m in consumer.consume(500, timeout=0.5) if not m.error()]
        if not messages:
            continue
        producer.begin_transaction()
        try:
            for m in messages:
                producer.produce(target, m.value() + b" python", partition=m.partition())
            offsets = [p for p in consumer.position(consumer.assignment()) if p.offset >= 0]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT)
            commit(producer)
        except KafkaException as e:
            if not e.args[0].txn_requires_abort():
                raise
            print("abort after:", e, flush=True)
            producer.abort_transaction(TIMEOUT)
            for p in consumer.committed(consumer.assignment(), timeout=TIMEOUT):
                consumer.seek(TopicPartition(p.topic, p.partition, max(p.offset, 0)))


def commit(producer):
    while True:
        try:
            return producer.commit_transaction(TIMEOUT)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


signal.signal(signal.SIGTERM, stop)
while not stopped:
    common = {"bootstrap.servers": address}
    consumer = Consumer({**common, "group.id": target, "group.protocol": "consumer", "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "isolation.level": "read_committed"})
    try:
        producer = Producer({**common, "transactional.id": target})
        producer.init_transactions(TIMEOUT)
        consumer.subscribe([source])
        copy(consumer, producer)
    except KafkaException as e:
        print("start again after:", e, flush=True)
    finally:
        consumer.close()
