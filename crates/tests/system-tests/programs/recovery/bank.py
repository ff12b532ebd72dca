"""confluent-kafka (librdkafka, transaction version 1):  bank.py BOOTSTRAP ROLE NAME

One client of the disaster recovery tests. It works until standard input ends, and prints a line for each commit.
src/disaster/workload.rs describes the roles and their records.
"""

import random
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

bootstrap, role, name = sys.argv[1:4]
PARTITIONS = 4
ACCOUNTS = 8
TIMEOUT_S = 10
CLUSTER: dict[str, str | int | bool] = {
    "bootstrap.servers": bootstrap,
    "metadata.recovery.strategy": "none",
    "reconnect.backoff.max.ms": 300,
    "retry.backoff.ms": 20,
    "retry.backoff.max.ms": 200,
    "topic.metadata.refresh.interval.ms": 1000,
}
stopped = threading.Event()


def watch_input() -> None:
    sys.stdin.buffer.read()
    stopped.set()


@contextmanager
def producing(settings: dict[str, str | int | bool]) -> Iterator[Producer]:
    producer = Producer({**CLUSTER, "linger.ms": 1, **settings})
    try:
        yield producer
    finally:
        producer.purge()


@contextmanager
def transacting() -> Iterator[Producer]:
    with producing({"transactional.id": name, "transaction.timeout.ms": 20000}) as producer:
        # Without this, the first records wait for a periodic metadata refresh.
        producer.list_topics(timeout=TIMEOUT_S)
        producer.init_transactions(TIMEOUT_S)
        yield producer


@contextmanager
def consuming() -> Iterator[Consumer]:
    """Reads `transfers` from the committed offsets of the group NAME."""
    consumer = Consumer({
        **CLUSTER,
        "group.id": name,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "isolation.level": "read_committed",
        "fetch.wait.max.ms": 100,
        "fetch.error.backoff.ms": 100,
    })
    try:
        consumer.assign([TopicPartition("transfers", index) for index in range(PARTITIONS)])
        yield consumer
    finally:
        consumer.close()


def transfer(accounts: list[int], hold_s: float) -> None:
    """Writes transfers. Each call has new accounts, because an error leaves the balances unknown."""
    run, number, balances = f"{name}.{uuid.uuid4().hex[:8]}", 0, [0] * ACCOUNTS
    with transacting() as producer:
        while not stopped.is_set():
            payer = random.choice(accounts)
            payee = random.choice([it for it in accounts if it % PARTITIONS != payer % PARTITIONS])
            amount, commits, after = random.randint(1, 3), random.random() > 0.2, balances.copy()
            producer.begin_transaction()
            for account, change in (payer, -amount), (payee, amount):
                after[account] += change
                key, leg = f"{run}/{account}", f"{run} {number if commits else 'aborted'} {account} {change}"
                producer.produce("transfers", leg, partition=account % PARTITIONS)
                producer.produce("balances", str(after[account]) if after[account] else None, key, account % 2)
                if not commits or random.random() < 0.3:
                    producer.flush(TIMEOUT_S)
            if hold_s:
                producer.produce("probes", run, partition=1)
                producer.flush(TIMEOUT_S)
                time.sleep(hold_s)
                if not commits and not stopped.is_set():
                    # The next producer with this transactional ID finds the transaction open.
                    return
            if commits:
                producer.commit_transaction(TIMEOUT_S)
                print(run, number, flush=True)
                number, balances = number + 1, after
            else:
                producer.abort_transaction(TIMEOUT_S)


def poll(consumer: Consumer) -> list[Message]:
    messages = consumer.consume(500, 0.02)
    for message in messages:
        # librdkafka does not retry every error, such as NOT_COORDINATOR for the offsets of an assignment.
        if message.error() is not None:
            raise KafkaException(message.error())
    return messages


def copy_of(message: Message) -> bytes:
    return b"%d %d %s" % (message.partition(), message.offset(), message.value())


def offsets_after(messages: list[Message]) -> list[TopicPartition]:
    last = {message.partition(): message for message in messages}
    return [TopicPartition("transfers", index, it.offset() + 1, "", it.leader_epoch()) for index, it in last.items()]


def pipeline() -> None:
    with transacting() as producer, consuming() as consumer:
        while not stopped.is_set():
            if messages := poll(consumer):
                producer.begin_transaction()
                for message in messages:
                    producer.produce("copies", copy_of(message), partition=random.randrange(2))
                group = consumer.consumer_group_metadata()
                producer.send_offsets_to_transaction(offsets_after(messages), group, TIMEOUT_S)
                producer.commit_transaction(TIMEOUT_S)
                print(len(messages), flush=True)


def auditor() -> None:
    results: list[KafkaError | None] = []
    with producing({"enable.idempotence": True}) as producer, consuming() as consumer:
        while not stopped.is_set():
            if messages := poll(consumer):
                results.clear()
                for message in messages:
                    producer.produce("audit", copy_of(message), on_delivery=lambda error, _: results.append(error))
                producer.flush(TIMEOUT_S)
                if len(results) < len(messages) or any(error is not None for error in results):
                    print("not every record was acknowledged", file=sys.stderr, flush=True)
                    return
                consumer.commit(offsets=offsets_after(messages), asynchronous=False)
                print(len(messages), flush=True)


ROLES: dict[str, Callable[[], None]] = {
    "teller": lambda: transfer(list(range(ACCOUNTS)), 0),
    # Its open transactions hold back the consumers of two partitions only.
    "holder": lambda: transfer([2, 3], 0.3),
    "pipeline": pipeline,
    "auditor": auditor,
}

threading.Thread(target=watch_input, daemon=True).start()
while not stopped.is_set():
    try:
        ROLES[role]()
    except KafkaException as exception:
        print(f"starts again: {exception}", file=sys.stderr, flush=True)
        time.sleep(0.1)
