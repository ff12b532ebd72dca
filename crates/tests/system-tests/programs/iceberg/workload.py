"""Produces to the topics `ledger` and `users`, and prints what a read_committed consumer gets from them.

Usage: workload.py produce BOOTSTRAP REGISTRY STOP_FILE, or workload.py expect BOOTSTRAP

Each transaction adds amounts that sum to zero to all partitions of `ledger`, and changes keys of `users`. A fifth of them abort.
From the 30th on, half of the records have a second schema, which renames, widens and adds fields.
"""

import io
import itertools
import json
import os
import random
import sys
import threading
import time
import urllib.request

import fastavro
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

PARTITIONS = 3
DAY_MS = 86_400_000


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, **value} for key, value in fields.items()]}


def lines(**fields):
    return {"type": {"type": "array", "items": record("Line", **fields)}}


SCHEMAS = [
    record("Entry", amount={"type": "int"}, who={"type": "string"}, lines=lines(sku={"type": "string"})),
    record(
        "Entry",
        amount={"type": "long"},
        user={"type": "string", "aliases": ["who"]},
        lines=lines(sku={"type": "string"}, count={"type": ["null", "int"], "default": None}),
    ),
]
PARSED = [fastavro.parse_schema(schema) for schema in SCHEMAS]


def register(registry):
    for number, schema in enumerate(SCHEMAS, 1):
        body = json.dumps({"schema": json.dumps(schema)}).encode()
        url = f"{registry}/subjects/ledger-value/versions"
        with urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "application/json"})) as response:
            assert json.load(response)["id"] == number


def encode(version, amount, dice):
    items = [{"sku": f"s{index}", "count": index} for index in range(dice.randrange(3))]
    out = io.BytesIO()
    out.write(bytes([0, 0, 0, 0, version + 1]))
    fastavro.schemaless_writer(out, PARSED[version], {"amount": amount, "who": "ann", "user": "bob", "lines": items})
    return out.getvalue()


def transact(producer, number, dice):
    producer.begin_transaction()
    amounts = [dice.randrange(1000) for _ in range(PARTITIONS - 1)]
    for partition, amount in enumerate([*amounts, -sum(amounts)]):
        value = encode(dice.randrange(2) if number >= 30 else 0, amount, dice)
        producer.produce("ledger", value, partition=partition, timestamp=int(time.time() * 1000) - dice.randrange(2) * DAY_MS)
        producer.produce("users", None if dice.random() < 0.2 else f"v{number}", key=f"k{dice.randrange(40)}")
        producer.flush(dice.random() / 50)
    if dice.random() < 0.2:
        producer.abort_transaction()
    else:
        producer.commit_transaction()


def produce(bootstrap, name, stop_file):
    settings = {"bootstrap.servers": bootstrap, "transactional.id": name, "log_level": 0, "reconnect.backoff.max.ms": 500}
    dice, producer = random.Random(name), None
    for number in itertools.count():
        if os.path.exists(stop_file) and number > 60 and producer is not None:
            return
        try:
            if producer is None:
                producer = Producer(settings)
                producer.init_transactions()
            transact(producer, number, dice)
        except KafkaException:
            producer = None


def consume(bootstrap, topic):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    ended = set()
    while len(ended) < PARTITIONS:
        message = consumer.poll(1)
        if message is not None and message.error() is None:
            yield message
        elif message is not None and message.error().code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
    consumer.close()


def expect(bootstrap):
    ledger, users = [], {}
    for message in consume(bootstrap, "ledger"):
        value = fastavro.schemaless_reader(io.BytesIO(message.value()[5:]), PARSED[message.value()[4] - 1])
        items = [[line["sku"], line.get("count")] for line in value["lines"]]
        ledger.append([message.partition(), message.offset(), value["amount"], value.get("who", value.get("user")), items])
    for message in consume(bootstrap, "users"):
        users[message.key().decode()] = message.value()
    print(json.dumps({"ledger": sorted(ledger), "users": sorted([key, value.decode()] for key, value in users.items() if value)}))


if sys.argv[1] == "expect":
    expect(sys.argv[2])
else:
    register(sys.argv[3])
    for producer_name in ["one", "two"]:
        threading.Thread(target=produce, args=(sys.argv[2], producer_name, sys.argv[4])).start()
