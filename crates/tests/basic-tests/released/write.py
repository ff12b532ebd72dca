#!/usr/bin/env python3
"""Has a release write the data fixture of its format: write.py RELEASE_DIRECTORY FORMAT[-full] [PORT]

Needs confluent-kafka and OpenSSL. See README.md.
"""
import contextlib, glob, json, os, socket, struct, subprocess, sys, tarfile, tempfile, time, urllib.request

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

RELEASE, FORMAT = os.path.abspath(sys.argv[1]), sys.argv[2]
PORT = int(sys.argv[3]) if len(sys.argv) > 3 else 9092
IS_TIERED, IS_FULL = int(FORMAT.removesuffix("-full")) >= 3, FORMAT.endswith("-full")
HAS_COPIES = int(FORMAT.removesuffix("-full")) >= 4
HAS_REPAIRS = int(FORMAT.removesuffix("-full")) >= 5
HAS_TABLES = int(FORMAT.removesuffix("-full")) >= 6
FOREVER_MS = 10**14
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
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
if HAS_COPIES:
    SETTINGS["ottla.schema.registry.listener"] = "127.0.0.1:{registry_port}"
if HAS_TABLES:
    # A table's files name each other by absolute URLs. This one is the same wherever the archive is unpacked.
    SETTINGS["ottla.iceberg.warehouse"] = "file:///proc/self/cwd/warehouse"
if IS_FULL:
    SETTINGS |= {
        "listeners": "PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller_port},SASL://localhost:{sasl_port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
        "listener.name.sasl.scram-sha-256.sasl.jaas.config": f"{SCRAM};",
        "listener.name.sasl.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "delegation.token.secret.key": "used-nowhere-else",
        "delegation.token.expiry.time.ms": FOREVER_MS,
        "delegation.token.max.lifetime.ms": FOREVER_MS,
        "log.cleaner.delete.retention.ms": FOREVER_MS,
        "log.cleaner.backoff.ms": 100,
        "share.coordinator.state.topic.num.partitions": 1,
        "share.coordinator.state.topic.replication.factor": 1,
        "share.coordinator.state.topic.min.isr": 1,
        "group.streams.initial.rebalance.delay.ms": 0,
    }
    for kind in ["consumer", "share", "streams"]:
        SETTINGS |= {f"group.{kind}.session.timeout.ms": 3_600_000, f"group.{kind}.max.session.timeout.ms": 3_600_000}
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
    ports = {"port": PORT, "controller_port": PORT + 1, "sasl_port": PORT + 2, "registry_port": PORT + 4}
    save("server.properties", properties(settings).format(dir=DIR, **ports))
    if not node:
        run(f"{RELEASE}/bin/kafka-storage.sh", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", f"{DIR}/server.properties")
    node = subprocess.Popen([f"{RELEASE}/bin/kafka-server-start.sh", f"{DIR}/server.properties"], stdout=subprocess.DEVNULL, cwd=DIR)
    wait_for(lambda: AdminClient(CLIENT).list_topics(timeout=60).brokers)


def create(name, config, client=CLIENT):
    admin = AdminClient(client)
    admin.create_topics([NewTopic(name, 1, 1, config=config)])[name].result()


def produce(topics, label, codec, client=CLIENT):
    """Writes idempotent batches, and a committed and an aborted transaction."""
    for kind in ["idempotent", "committed", "aborted", "idempotent"]:
        identity = {"enable.idempotence": True} if kind == "idempotent" else {"transactional.id": kind}
        producer = Producer(client | identity | {"compression.type": codec})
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


def records(topic, isolation, start=0, client=CLIENT):
    consumer = Consumer(client | {"group.id": "none", "enable.auto.commit": False, "enable.partition.eof": True, "isolation.level": isolation})
    consumer.assign([TopicPartition(topic, 0, start)])
    lines = []
    while not (record := consumer.poll(60)).error():
        lines.append(f"{record.offset()} {record.timestamp()[1]} {record.key().decode()} {(record.value() or b'').decode()}\n")
    assert record.error().code() == KafkaError._PARTITION_EOF
    consumer.close()
    return "".join(lines)


def read(topic, isolation, start=0):
    save(f"expected/{topic}.{isolation}", records(topic, isolation, start))


def tool(line):
    server = f"localhost:{PORT + 2 if '--command-config' in line else PORT}"
    return subprocess.check_output([f"{RELEASE}/bin/ottla", *line.split(), "--bootstrap-server", server], cwd=DIR, text=True)


def save_login(name, mechanism, options):
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.jaas.config": f"{SCRAM} {options};"}
    save(f"{name}.properties", properties(login))


def add_user(name, mechanism, topic):
    tool(f"kafka-configs --alter --user {name} --add-config {mechanism}=[password={name}-password]")
    tool(f"kafka-configs --alter --user {name} --add-config producer_byte_rate={1000 * len(name)}")
    tool(f"kafka-acls --add --allow-principal User:{name} --operation Read --topic {topic} --resource-pattern-type prefixed")
    tool(f"kafka-acls --add --deny-principal User:{name} --deny-host 10.0.0.1 --operation All --group readers")
    save_login(name, mechanism, f'username="{name}" password="{name}-password"')


def compact():
    """Leaves gaps, tombstones and the remains of transactions in a log whose closed segments are all clean."""
    create("cleaned", {"cleanup.policy": "compact", "internal.segment.bytes": "2048", "min.cleanable.dirty.ratio": "0"})
    producer = Producer(CLIENT | {"transactional.id": "cleaned"})
    producer.init_transactions(60)
    for turn in range(40):
        producer.begin_transaction()
        producer.produce("cleaned", f"turn {turn}", f"unique-{turn}")
        for key in range(5):
            producer.produce("cleaned", None if turn > 20 and key == 0 else f"turn {turn} " * 4, f"key-{turn // 25}-{key}")
        assert producer.flush(60) == 0
        (producer.abort_transaction if turn % 3 == 2 else producer.commit_transaction)(60)
    time.sleep(1)
    active = int(os.path.basename(max(glob.glob(f"{DIR}/data/cleaned-0/*.log")))[:20])
    checkpoint = f"{DIR}/data/cleaner-offset-checkpoint"
    wait_for(lambda: os.path.exists(checkpoint) and f"cleaned 0 {active}\n" in open(checkpoint).read())


def join_streams_group():
    """Sends the first StreamsGroupHeartbeat of an application with one source topic, as librdkafka has no such client."""
    text = lambda word: bytes([len(word) + 1]) + word.encode()
    topology = b"\1" + bytes(4) + b"\2" + text("0") + b"\2" + text("plain") + b"\1" * 5 + bytes(2)
    request = struct.pack(">hhihb", 88, 0, 1, 0, 0) + text("streams") + text("member") + bytes(10) + struct.pack(">i", 3_600_000)
    request += topology + b"\1\1\1" + text("process") + b"\xff\1" + bytes(4)
    with socket.create_connection(("localhost", PORT)) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        assert connection.recv(4096)[13:15] == bytes(2), "the streams member was rejected"


def add_features():
    """Adds what format 2 introduced, and saves what the tools print about it. The last user is newer than the metadata snapshot."""
    add_user("alice", "SCRAM-SHA-256", "plain")
    token = tool("kafka-delegation-tokens --create --max-life-time-period -1 --command-config alice.properties")
    token_id, hmac = token.strip().splitlines()[-1].split()[:2]
    save_login("token", "SCRAM-SHA-256", f'username="{token_id}" password="{hmac}" tokenauth="true"')
    tool("kafka-configs --alter --group share --add-config share.auto.offset.reset=earliest")
    snapshots = lambda: set(glob.glob(f"{DIR}/data/__cluster_metadata-0/*.checkpoint"))
    before = snapshots()
    restart(**{"metadata.log.max.record.bytes.between.snapshots": 1})
    wait_for(lambda: snapshots() - before)
    restart()
    add_user("bob", "SCRAM-SHA-512", "c")
    compact()
    read("cleaned", "read_committed")
    read("cleaned", "read_uncommitted")
    tool("kafka-console-share-consumer --topic plain --group share --max-messages 30")
    member = Consumer(CLIENT | {"group.id": "consumer", "group.protocol": "consumer", "enable.auto.commit": False})
    member.subscribe(["plain"])
    wait_for(lambda: member.poll(0.1) or member.assignment())
    member.commit(offsets=[TopicPartition("plain", 0, 45)], asynchronous=False)
    join_streams_group()
    time.sleep(2)
    lines = [
        "kafka-acls --list",
        "kafka-configs --describe --entity-type users",
        "kafka-configs --describe --group share",
        *(f"kafka-get-offsets --command-config {name}.properties" for name in ["alice", "bob", "token"]),
        "kafka-groups --list",
        "kafka-consumer-groups --describe --group consumer",
        "kafka-consumer-groups --describe --group consumer --members --verbose",
        "kafka-share-groups --describe --group share",
        "kafka-streams-groups --describe --group streams --members --verbose",
    ]
    save("commands.txt", "".join(f"$ {line}\n{tool(line)}" for line in lines))
    run(f"{RELEASE}/bin/libraries", DIR, f"127.0.0.1:{PORT + 3}")
    # The member is still in its group at the kill.
    node.kill()


def ottla(line):
    """Runs one of Ottla's own commands in the archive's root, and returns its output."""
    addresses = {"OTTLA_BOOTSTRAP": f"localhost:{PORT}", "OTTLA_SCHEMA_REGISTRY": f"http://127.0.0.1:{PORT + 4}"}
    return subprocess.check_output([f"{RELEASE}/bin/ottla", *line.split()], cwd=DIR, env=os.environ | addresses, text=True)


def add_schemas():
    """Registers all three formats, a reference and a deleted version, and saves the registry's responses."""
    order = '{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}%s]}'
    for subject, name, text, options in [
        ("orders", "a.avsc", order % "", ""),
        ("orders", "a.avsc", order % ',{"name":"note","type":"string","default":""}', ""),
        ("orders", "a.avsc", order % ',{"name":"count","type":"int","default":1}', ""),
        ("addresses", "a.proto", 'syntax = "proto3"; message Address { string city = 1; }', ""),
        ("users", "a.proto", 'syntax = "proto3"; import "b.proto"; message User { Address home = 1; }', "--reference b.proto=addresses:1"),
        ("events", "a.json", '{"type":"object","properties":{"at":{"type":"integer"}}}', ""),
        *([("sales-value", "a.avsc", order % "", "")] if HAS_TABLES else []),
    ]:
        save(name, text)
        ottla(f"schema register {subject} {name} {options}")
        os.remove(f"{DIR}/{name}")
    ottla("schema delete orders:2 --yes")
    paths = ["subjects", "subjects/orders/versions", "subjects/orders/versions?deleted=true", "subjects/users/versions/1"]
    paths += [f"schemas/ids/{number}" for number in range(1, 7)]
    get = lambda path: urllib.request.urlopen(f"http://127.0.0.1:{PORT + 4}/{path}").read().decode().strip()
    save("registry.txt", "".join(f"/{path} {get(path)}\n" for path in paths))


def add_mirror():
    """Mirrors a topic and a group of a second cluster, which is not archived, and pauses the mirror."""
    address = f"localhost:{PORT + 10}"
    options = f"dev --nodes 1 --ephemeral --port {PORT + 10} --override log.retention.ms=-1"
    source = subprocess.Popen([f"{RELEASE}/bin/ottla", *options.split()], stdout=subprocess.PIPE, text=True)
    try:
        assert any(line.startswith("ready ") for line in source.stdout)
        produce(["mirrored"], "source", "lz4", CLIENT | {"bootstrap.servers": address})
        ottla(f"group reset mirror-readers -t mirrored --to 17 -b {address}")
        ottla(f"mirror create standby --source {address} --topics mirrored")
        ottla("mirror status standby --wait 60")
        ottla("mirror pause standby")
        wait_for(lambda: json.loads(ottla("mirror status standby --json"))["state"] == "paused")
    finally:
        source.terminate()
        source.wait()
    read("mirrored", "read_committed")
    read("mirrored", "read_uncommitted")


def add_copies():
    """Adds what format 4 introduced. The backup has two points, and only the second has the schemas."""
    save("backup.key", "This key is used nowhere but in this archive.\n")
    backup = f"backup run --once --to file://{DIR}/backup --encryption-key-file backup.key"
    ottla(backup)
    add_schemas()
    ottla(backup)
    add_mirror()
    assert glob.glob(f"{DIR}/data/*/*.aborted-*.deleted"), "no transaction index has its marker file"


def fill(topic, label, count, client=CLIENT):
    """Creates a topic with one record in each batch, and a few batches in each segment."""
    create(topic, {"internal.segment.bytes": "1024"}, client)
    producer = Producer(client)
    for number in range(count):
        producer.produce(topic, f"{label} {number} " * 8, f"{label}-{number}")
        assert producer.flush(60) == 0


@contextlib.contextmanager
def empty_source():
    """Runs a second node, always with the same cluster ID and a new disk, and yields the settings of its clients."""
    address, controller = f"localhost:{PORT + 20}", f"localhost:{PORT + 21}"
    settings = NODE | {"controller.quorum.voters": f"1@{controller}", "listeners": f"PLAINTEXT://{address},CONTROLLER://{controller}"}
    with tempfile.TemporaryDirectory() as disk:
        with open(f"{disk}/server.properties", "w") as file:
            file.write(properties(settings | {"log.retention.ms": -1, "ottla.ops.listener": "off"}).format(dir=disk))
        run(f"{RELEASE}/bin/kafka-storage.sh", "format", "-t", "SGlzdG9yaWVzT2ZGb3JtNQ", "-c", file.name)
        source = subprocess.Popen([f"{RELEASE}/bin/ottla", "kafka-server-start", file.name], stdout=subprocess.DEVNULL)
        try:
            yield CLIENT | {"bootstrap.servers": address}
        finally:
            source.terminate()
            source.wait()


def add_old_histories():
    """Writes a second backup, whose source recreates a topic and later loses its disk. Saves the last point of each history."""
    store, points = f"file://{DIR}/histories", []

    def add(history, count, client):
        fill("orders", history, count, client)
        ottla(f"backup run --once --to {store} -b {client['bootstrap.servers']}")
        save(f"expected-histories/{history}", records("orders", "read_committed", client=client))
        last = max(json.loads(ottla(f"backup list --from {store} --json"))["points"], key=lambda point: point["time_ms"])
        points.append(f"{history} {last['time']}\n")

    with empty_source() as client:
        fill("payments", "payment", 1, client)
        add("recreated", 12, client)
        admin = AdminClient(client)
        admin.delete_topics(["orders"])["orders"].result()
        add("wiped", 6, client)
    with empty_source() as client:
        add("current", 3, client)
    save("histories.txt", "".join(points))


def damage(topic):
    """Changes a byte in the last batch of the topic's second segment, and has the broker find it."""
    wait_for(lambda: len(glob.glob(f"{DIR}/data/{topic}-0/segment-*.deleted")) >= 3)
    with open(sorted(glob.glob(f"{DIR}/data/{topic}-0/*.log"))[1], "r+b") as segment:
        segment.seek(-10, os.SEEK_END)
        segment.write(b"?")
    check = subprocess.run([f"{RELEASE}/bin/ottla", "check", "-t", topic, "-b", f"localhost:{PORT}"], capture_output=True)
    assert check.returncode == 1, "the damage was not found"


def add_repairs():
    """Leaves a log whose damaged batch was given up, one that still waits for its repair, and the progress of the scrub."""
    fill("repaired", "repaired", 30)
    admin = AdminClient(CLIENT)
    [deletion] = admin.delete_records([TopicPartition("repaired", 0, 2)]).values()
    deletion.result()
    damage("repaired")
    ottla("repair -t repaired -p 0 --yes")
    read("repaired", "read_committed", 2)
    fill("damaged", "damaged", 30)
    save("before-damage.txt", records("damaged", "read_committed"))
    damage("damaged")
    for pattern in ["repaired-0/damaged-*.kept", "damaged-0/segment-*-damaged.deleted", ".ottla-scrub"]:
        wait_for(lambda: glob.glob(f"{DIR}/data/{pattern}"))
    wait_for(lambda: "repaired 0 2\n" in open(f"{DIR}/data/log-start-offset-checkpoint").read())


def add_tables():
    """Leaves a table with typed rows, a dead letter and rows of deleted records, and one with replaced and deleted rows."""
    schema_id = json.load(urllib.request.urlopen(f"http://127.0.0.1:{PORT + 4}/subjects/sales-value/versions/1"))["id"]
    framed = lambda body: struct.pack(">bi", 0, schema_id) + body
    create("sales", {"ottla.iceberg.mode": "append"})
    create("stock", {"ottla.iceberg.mode": "upsert", "cleanup.policy": "compact"})
    producer = Producer(CLIENT)
    for turn in range(3):
        for number in range(10):
            producer.produce("sales", framed(b"" if (turn, number) == (1, 5) else bytes([2 * number])), f"sale-{turn}-{number}")
            producer.produce("stock", None if (turn, number) == (2, 0) else f"turn {turn}", f"item-{turn + number}")
        assert producer.flush(60) == 0
        ottla("table flush sales")
        ottla("table flush stock")
    admin = AdminClient(CLIENT)
    [deletion] = admin.delete_records([TopicPartition("sales", 0, 4)]).values()
    deletion.result()
    save("tables.json", json.dumps({topic: json.loads(ottla(f"table describe {topic} --json")) for topic in ["sales", "stock"]}))


def add_audit_events():
    ottla("topic set __ottla_audit retention.ms=-1")
    for line in ["topic create audited", "topic set audited retention.ms=5", "topic delete audited"]:
        ottla(line)
    wait_for(lambda: "DeleteTopics" in ottla("audit --resource audited --json"))
    save("audit.json", ottla("audit --resource audited --json"))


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
    if HAS_COPIES:
        add_copies()
    if HAS_REPAIRS:
        add_old_histories()
        add_repairs()
    if HAS_TABLES:
        add_tables()
        add_audit_events()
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
    if IS_FULL:
        add_features()


try:
    write()
finally:
    if node:
        node.kill()
        node.wait()
assert not glob.glob(f"{DIR}/store/interrupted-*/0/*.rsm-manifest"), "the upload was not interrupted"
os.remove(f"{DIR}/server.properties")
save("settings.properties", properties(SETTINGS))
with tarfile.open(f"{os.path.dirname(os.path.abspath(__file__))}/format-{FORMAT}.tar.gz", "x:gz") as archive:
    for name in sorted(os.listdir(DIR)):
        archive.add(f"{DIR}/{name}", name, filter=lambda entry: entry.replace(uid=0, gid=0, uname="", gname="", deep=False))
