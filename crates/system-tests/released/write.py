#!/usr/bin/env python3
"""Has a release write the data fixture of its format: write.py RELEASE_DIRECTORY FORMAT [PORT]

Needs confluent-kafka and OpenSSL. See README.md.
"""
import glob, os, subprocess, sys, tarfile, tempfile, time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

RELEASE, FORMAT = os.path.abspath(sys.argv[1]), int(sys.argv[2])
PORT = int(sys.argv[3]) if len(sys.argv) > 3 else 9092
IS_TIERED = FORMAT >= 3
CLIENT = {"bootstrap.servers": f"localhost:{PORT}", "log_level": 0}
work = tempfile.TemporaryDirectory()
DIR, node = work.name, None

# The test opens the data with these settings. Nothing expires, however late it runs.
SETTINGS = {
    "log.retention.ms": -1,
    "offsets.retention.minutes": 2**31 - 1,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "log.index.size.max.bytes": 4096,
}
if IS_TIERED:
    SETTINGS |= {
        "ottla.tiered.url": "file://{dir}/store",
        "rlmm.config.remote.log.metadata.topic.num.partitions": 2,
        "remote.log.manager.task.interval.ms": 100,
        "log.retention.check.interval.ms": 100,
        "log.initial.task.delay.ms": 100,
        "log.segment.delete.delay.ms": 100,
        "rsm.config.chunk.size": 1000,
        "rsm.config.encryption.enabled": "true",
        "rsm.config.encryption.key.pair.id": "test",
        "rsm.config.encryption.key.pairs": "test",
        "rsm.config.encryption.key.pairs.test.private.key.file": "{dir}/private.pem",
        "rsm.config.encryption.key.pairs.test.public.key.file": "{dir}/public.pem",
    }
NODE = {
    "process.roles": "broker,controller",
    "node.id": 1,
    "controller.quorum.voters": f"1@localhost:{PORT + 1}",
    "listeners": f"PLAINTEXT://localhost:{PORT},CONTROLLER://localhost:{PORT + 1}",
    "controller.listener.names": "CONTROLLER",
    "log.dirs": "{dir}/data",
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
}


def properties(settings):
    return "".join(f"{key}={value}\n" for key, value in settings.items())


def save(name, text):
    os.makedirs(os.path.dirname(f"{DIR}/{name}"), exist_ok=True)
    with open(f"{DIR}/{name}", "w") as file:
        file.write(text)


def run(*words):
    subprocess.run(words, check=True, capture_output=True)


def wait_for(condition):
    deadline = time.time() + 120
    while not condition():
        assert time.time() < deadline, "timed out"
        time.sleep(0.01)


def restart(compressed=False, encrypted=False, **more):
    global node
    if node:
        node.terminate()
        assert node.wait() == 0
    settings = NODE | SETTINGS | more
    if IS_TIERED:
        settings["rsm.config.compression.enabled"] = str(compressed).lower()
        settings["rsm.config.encryption.enabled"] = str(encrypted).lower()
    save("server.properties", properties(settings).replace("{dir}", DIR))
    if not node:
        run(f"{RELEASE}/bin/kafka-storage.sh", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", f"{DIR}/server.properties")
    node = subprocess.Popen([f"{RELEASE}/bin/kafka-server-start.sh", f"{DIR}/server.properties"], stdout=subprocess.DEVNULL)
    wait_for(lambda: AdminClient(CLIENT).list_topics(timeout=60).brokers)


def create(name, config):
    admin = AdminClient(CLIENT)
    admin.create_topics([NewTopic(name, 1, 1, config=config)])[name].result()


def produce(topics, label, codec):
    """Writes idempotent batches, and a committed and an aborted transaction."""
    for kind in ["idempotent", "committed", "aborted", "idempotent"]:
        identity = {"enable.idempotence": True} if kind == "idempotent" else {"transactional.id": kind}
        producer = Producer(CLIENT | identity | {"compression.type": codec})
        if kind != "idempotent":
            producer.init_transactions(60)
            producer.begin_transaction()
        for number in range(20):
            for topic in topics:
                key = f"{label}-{kind}-{number}-{time.time_ns()}"
                producer.produce(topic, f"{label} {kind} {number} " * 4, key, headers={"number": str(number)})
            if number % 5 == 4:
                assert producer.flush(60) == 0
        if kind == "committed":
            producer.commit_transaction(60)
        elif kind == "aborted":
            producer.abort_transaction(60)


def read(topic, isolation):
    consumer = Consumer(CLIENT | {"group.id": "none", "enable.auto.commit": False, "enable.partition.eof": True, "isolation.level": isolation})
    consumer.assign([TopicPartition(topic, 0, 0)])
    lines = []
    while not (record := consumer.poll(60)).error():
        lines.append(f"{record.offset()} {record.timestamp()[1]} {record.key().decode()} {record.value().decode()}\n")
    assert record.error().code() == KafkaError._PARTITION_EOF
    consumer.close()
    save(f"expected/{topic}.{isolation}", "".join(lines))


def write():
    tiered = {"remote.storage.enable": "true", "local.retention.bytes": "1"}
    topics = {"plain": {}, "compacted": {"cleanup.policy": "compact"}}
    if IS_TIERED:
        topics["tiered"] = tiered | {"internal.segment.bytes": "2048"}
        run("openssl", "genpkey", "-algorithm", "RSA", "-out", f"{DIR}/private.pem")
        run("openssl", "pkey", "-pubout", "-in", f"{DIR}/private.pem", "-out", f"{DIR}/public.pem")
    for turn, codec in enumerate(["none", "gzip", "lz4", "zstd"]):
        restart(compressed=turn in (1, 3), encrypted=turn >= 2)
        for name, config in topics.items() if turn == 0 else []:
            create(name, config)
        produce(topics, f"turn{turn}", codec)
        wait_for(lambda: len(glob.glob(f"{DIR}/data/tiered-0/*.log")) <= 1)
    # The limit leaves seconds between the first object of a large segment and the second.
    restart(**({"rsm.config.upload.rate.limit.bytes.per.second": 2**20} if IS_TIERED else {}))
    consumer = Consumer(CLIENT | {"group.id": "readers"})
    consumer.commit(offsets=[TopicPartition("plain", 0, 123)], asynchronous=False)
    consumer.close()
    if IS_TIERED:
        create("interrupted", {"local.retention.ms": "1"})
        producer = Producer(CLIENT)
        for number in range(6):
            producer.produce("interrupted", "x" * 500_000, str(number))
        assert producer.flush(60) == 0
    for topic in [*topics, *(["interrupted"] if IS_TIERED else [])]:
        read(topic, "read_committed")
        read(topic, "read_uncommitted")
    if IS_TIERED:
        run(f"{RELEASE}/bin/ottla", "topic", "set", "interrupted", "remote.storage.enable=true", "-b", f"localhost:{PORT}")
        wait_for(lambda: glob.glob(f"{DIR}/store/interrupted-*/0/*.log"))


try:
    write()
finally:
    if node:
        node.kill()
        node.wait()
assert not glob.glob(f"{DIR}/store/interrupted-*/0/*.rsm-manifest"), "the upload was not interrupted"
os.remove(f"{DIR}/server.properties")
save("settings.properties", properties(SETTINGS))
with tarfile.open(f"{os.path.dirname(os.path.abspath(__file__))}/format-{FORMAT}.tar.gz", "w:gz") as archive:
    for name in sorted(os.listdir(DIR)):
        archive.add(f"{DIR}/{name}", name, filter=lambda entry: entry.replace(uid=0, gid=0, uname="", gname="", deep=False))
