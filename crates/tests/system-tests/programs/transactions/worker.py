"""confluent-kafka (librdkafka):  worker.py BOOTSTRAP INPUT OUTPUT GROUP ID

A worker that reads, writes what it has read, sends its offsets and commits, until standard input ends. Prints `committed COUNT`
after each transaction.
"""

import math
import sys
import threading
import time
from typing import Callable

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

bootstrap, source, target, group, name = sys.argv[1:6]
# With `rebootstrap`, who loses the only connection forgets all brokers, and at times a request that waits for one: that is
# so with every server. Brokers that vanish from the server's answers are forgotten all the same.
CLUSTER = {"bootstrap.servers": bootstrap, "metadata.recovery.strategy": "none"}
TRANSACTION_TIMEOUT_S = 15
stopped = threading.Event()


def watch_input() -> None:
    while sys.stdin.buffer.read(1):
        pass
    stopped.set()


def error_of(exception: KafkaException) -> KafkaError:
    return exception.args[0]


def insist(act: Callable[[], None], seconds: float = math.inf) -> None:
    """Retries while the error is retriable, for at most `seconds`."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return act()
        except KafkaException as exception:
            if not error_of(exception).retriable() or time.monotonic() > deadline:
                raise
            print(f"retries: {exception}", file=sys.stderr, flush=True)


class Worker:
    def __init__(self) -> None:
        self.batch: list[Message] = []
        self.consumer = Consumer({
            **CLUSTER,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "session.timeout.ms": 10000,
            "heartbeat.interval.ms": 500,
        })
        # With callbacks partitions come and go inside of `poll` only.
        self.consumer.subscribe([source], on_assign=self.forget, on_revoke=self.forget, on_lost=self.forget)
        self.producer = self.begin_producer()

    def begin_producer(self) -> Producer:
        producer = Producer({
            **CLUSTER,
            "transactional.id": name,
            "transaction.timeout.ms": TRANSACTION_TIMEOUT_S * 1000,
            "linger.ms": 1,
        })
        insist(producer.init_transactions)
        return producer

    def forget(self, _consumer: Consumer, _partitions: list[TopicPartition]) -> None:
        self.batch.clear()

    def fill(self) -> None:
        while len(self.batch) < 50:
            message = self.consumer.poll(0.2)
            if message is None:
                return
            if message.error() is None:
                self.batch.append(message)
            else:
                print(f"read: {message.error()}", file=sys.stderr, flush=True)

    def rewind(self) -> None:
        """Back to what is committed."""
        self.batch.clear()
        while not stopped.is_set():
            try:
                for place in self.consumer.committed(self.consumer.assignment(), timeout=10):
                    place.offset = max(place.offset, 0) if place.offset >= 0 else OFFSET_BEGINNING
                    self.consumer.seek(place)
                return
            except KafkaException as exception:
                print(f"rewind: {exception}", file=sys.stderr, flush=True)
                self.consumer.poll(0.1)

    def work(self) -> None:
        """One transaction."""
        self.producer.begin_transaction()
        offsets: dict[tuple[str, int], int] = {}
        for message in self.batch:
            self.producer.produce(target, message.value())
            offsets[message.topic(), message.partition()] = message.offset() + 1
        places = [TopicPartition(topic, partition, at) for (topic, partition), at in offsets.items()]
        members = self.consumer.consumer_group_metadata()
        # A repeated call only waits for the first one, which may never end after the group's coordinator has moved. Once the
        # transaction has timed out, only a new producer can continue.
        insist(lambda: self.producer.send_offsets_to_transaction(places, members, 5), TRANSACTION_TIMEOUT_S)
        insist(self.producer.commit_transaction)
        print(f"committed {len(self.batch)}", flush=True)
        self.batch.clear()

    def run(self) -> None:
        while not stopped.is_set():
            self.fill()
            if not self.batch:
                continue
            try:
                self.work()
            except KafkaException as exception:
                print(f"work: {exception}", file=sys.stderr, flush=True)
                try:
                    if not error_of(exception).txn_requires_abort():
                        raise
                    insist(self.producer.abort_transaction)
                except KafkaException as fatal:
                    print(f"begins anew: {fatal}", file=sys.stderr, flush=True)
                    self.producer = self.begin_producer()
                self.rewind()
        self.consumer.close()


threading.Thread(target=watch_input, daemon=True).start()
Worker().run()
