"""confluent-kafka (librdkafka):  write.py BOOTSTRAP TOPIC [farewell]

Writes what a reader of a compacted log meets: keys again and again in every compression, keys that are deleted, transactions
that end well and that do not. Prints `OFFSET KEY VALUE` for each record that holds; `(none)` is a deleted key's value.
With `farewell` the last record of each producer has a key of its own: no batch is left empty.
"""

import sys

from confluent_kafka import Producer

bootstrap, topic = sys.argv[1:3]
farewell = sys.argv[3:] == ["farewell"]
KEYS = 120
written: list[tuple[int, str, str | None]] = []


def producer(**more: object) -> Producer:
    # Batches of 20 records, so that some lose all, some lose a few, and some stay.
    return Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 20, **more})


def send(to: Producer, round_: str, at: int, holds: bool = True) -> None:
    # Every fifth key ends as deleted.
    value = None if at % 5 == 3 else f"{round_}-{at}" + " words" * (at % 40)
    put(to, f"key-{at * 7 % KEYS}", value, holds)


def put(to: Producer, key: str, value: str | None, holds: bool = True) -> None:

    def acknowledged(error: object, message: object) -> None:
        if error is not None:
            raise SystemExit(f"{key}: {error}")
        if holds:
            written.append((message.offset(), key, value))

    to.produce(topic, key=key, value=value, on_delivery=acknowledged)


# Who writes first has nothing left in the end but an empty batch, which keeps its last sequence.
for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
    plain = producer(**{"compression.type": codec})
    for at in range(KEYS * 2):
        send(plain, codec, at)
    if farewell:
        put(plain, f"farewell-{codec}", "it stays")
    plain.flush()

transactional = producer(**{"transactional.id": f"{topic}-writer", "compression.type": "lz4"})
transactional.init_transactions()
for round_ in range(6):
    transactional.begin_transaction()
    holds = round_ % 2 == 0
    for at in range(round_ * 10, round_ * 10 + 25):
        send(transactional, f"transaction-{round_}", at, holds)
    transactional.flush()
    if holds:
        transactional.commit_transaction()
    else:
        transactional.abort_transaction()
if farewell:
    transactional.begin_transaction()
    put(transactional, "farewell-transactions", "it stays")
    transactional.commit_transaction()

# What is written to is never compacted: these fill the segments that the others lie in.
plain = producer()
for at in range(150):
    put(plain, "filler", "x" * 1000)
plain.flush()

for offset, key, value in sorted(written):
    print(offset, key, "(none)" if value is None else value, sep="\t")
