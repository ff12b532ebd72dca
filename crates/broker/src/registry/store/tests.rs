//! Tests of the store on running nodes.

use std::net::TcpListener;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Connection, Options};
use ottla_config::NodeConfig;
use ottla_log::MetaProperties;
use ottla_log::fs::{Disk, RealDisk};
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    DeleteTopicsRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest, JoinGroupRequest,
    ProduceRequest,
};
use ottla_protocol::wire::Records;
use ottla_records::{BatchBuilder, NewRecord};
use ottla_registry::Operation;
use ottla_registry::consistency::{CHECKPOINT_KEY, Reply};
use serde_json::{Value, json};
use uuid::Uuid;

use super::*;
use crate::alarms::Alarm;
use crate::node::Node;

/// The hang guard.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The registry's topic violates this, but is exempt under the name that the active controller has for it.
const POLICY: &str = "ottla.policy.partitions.min=2";

struct Anyone;

impl Authorizer for Anyone {
    fn allows(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }
}

/// Combined nodes, whose IDs are their indexes.
struct Cluster {
    nodes: Vec<Arc<Node>>,
    runtime: tokio::runtime::Runtime,
    _dirs: Vec<tempfile::TempDir>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.iter().for_each(|node| node.kill());
    }
}

fn start(count: usize) -> Cluster {
    start_with(&vec![POLICY; count])
}

/// Starts a node for each text of further settings.
fn start_with(settings: &[&str]) -> Cluster {
    let count = settings.len();
    let bind = || TcpListener::bind("127.0.0.1:0").unwrap();
    let sockets: Vec<_> = (0..count).map(|_| [bind(), bind()]).collect();
    let address = |id: usize, listener: usize| sockets[id][listener].local_addr().unwrap();
    let voters: Vec<_> = (0..count).map(|id| format!("{id}@{}", address(id, 1))).collect();
    let dirs: Vec<_> = (0..count).map(|_| tempfile::tempdir().unwrap()).collect();
    let configs: Vec<_> = (0..count)
        .map(|id| {
            let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(RealDisk), dirs[id].path());
            let bootstrap = Bootstrap::formatted(MetadataVersion::LATEST);
            let records = bootstrap.records().iter();
            let records: Vec<Bytes> = records.map(|(r, version)| r.encode_framed(*version).unwrap().into()).collect();
            ottla_quorum::format::write_bootstrap(&disk, dir, &records, 0).unwrap();
            MetaProperties::new("jZ3QJ0zQTCmBbVGpf0eZzg", id as i32, Uuid::new_v4()).write(&RealDisk, dir).unwrap();
            let text = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
                 controller.listener.names=CONTROLLER\ninter.broker.listener.name=PLAINTEXT\n\
                 listeners=PLAINTEXT://{},CONTROLLER://{}\nlog.dirs={}\noffsets.topic.replication.factor={count}\n\
                 offsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n\
                 broker.session.timeout.ms=4000\nbroker.heartbeat.interval.ms=500\n\
                 ottla.schema.registry.compatibility.level=NONE\n{}",
                voters.join(","),
                address(id, 0),
                address(id, 1),
                dir.display(),
                settings[id]
            );
            NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config
        })
        .collect();
    // The tests run many nodes in one process.
    ottla_platform::raise_open_file_limit();
    let starting = configs.into_iter().zip(sockets).map(|(config, [clients, controllers])| {
        let sockets = vec![("PLAINTEXT".to_owned(), clients), ("CONTROLLER".to_owned(), controllers)];
        std::thread::spawn(move || Node::start_on(config, sockets, Arc::default()).unwrap())
    });
    let starting: Vec<_> = starting.collect();
    let nodes = starting.into_iter().map(|thread| thread.join().unwrap()).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    Cluster { nodes, runtime, _dirs: dirs }
}

fn schema(name: &str) -> Value {
    json!({ "schema": json!({ "type": "record", "name": name, "fields": [] }).to_string() })
}

fn until(description: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "{description}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

impl Cluster {
    fn store(&self, node: usize) -> &Arc<SchemaStore> {
        &self.nodes[node].services().schemas
    }

    fn send(&self, node: usize, method: &str, target: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request::parse(method, target, Some("application/json"), body.as_bytes()).unwrap();
        let response = self.runtime.block_on(self.store(node).execute(request, Arc::new(Anyone), None));
        (response.status, serde_json::from_slice(&response.body).unwrap())
    }

    /// Retries after a server error, as a client does.
    fn call(&self, node: usize, method: &str, target: &str, body: &Value) -> (u16, Value) {
        let started = Instant::now();
        loop {
            let response = self.send(node, method, target, body);
            if response.0 < 500 {
                return response;
            }
            assert!(started.elapsed() < TIMEOUT, "{response:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn get(&self, node: usize, target: &str) -> (u16, Value) {
        self.call(node, "GET", target, &Value::Null)
    }

    fn register(&self, node: usize, subject: &str, body: &Value) -> i64 {
        let (status, response) = self.call(node, "POST", &format!("/subjects/{subject}/versions"), body);
        assert_eq!(status, 200, "{response}");
        response["id"].as_i64().unwrap()
    }

    fn leader(&self, seen_by: usize) -> Option<usize> {
        let image = self.store(seen_by).replicas.image();
        usize::try_from(image.partition("_schemas", 0)?.leader).ok()
    }

    fn connect(&self) -> Connection {
        let port = self.nodes[0].services().lifecycle.bound_port("PLAINTEXT").unwrap();
        self.runtime.block_on(Connection::connect("127.0.0.1", port, &Options::default())).unwrap()
    }
}

#[test]
fn the_first_write_creates_the_topic_and_a_hard_delete_ends_the_lease() {
    let cluster = start(1);
    let store = cluster.store(0);
    assert!(store.thread.lock().is_none());
    assert_eq!(cluster.get(0, "/subjects"), (200, json!([])));
    assert!(store.replicas.image().topics.is_empty());
    let generation = store.generation();
    assert_eq!(cluster.register(0, "s", &schema("A")), 1);
    let (ids, seen) = cluster.runtime.block_on(store.read(|registry| registry.ids_of("s"))).unwrap();
    assert!(ids == [1] && seen > generation);
    let image = store.replicas.image();
    let config = store.replicas.topic_config(&image, "_schemas");
    assert!(config.cleanup.compact && !config.cleanup.delete && config.flush_messages == 1);
    assert!(image.topics.by_name("__consumer_offsets").is_none());

    let large = json!({ "type": "record", "name": "B", "doc": "b".repeat(50_000), "fields": [] });
    assert_eq!(cluster.register(0, "large", &json!({ "schema": large.to_string() })), 2);
    assert_eq!(cluster.get(0, "/schemas/ids/2").0, 200);
    for target in ["/subjects/s", "/subjects/s?permanent=true"] {
        assert_eq!(cluster.get(0, "/schemas/ids/1").0, 200);
        assert_eq!(cluster.call(0, "DELETE", target, &Value::Null).0, 200);
    }
    assert_eq!(cluster.get(0, "/schemas/ids/1").0, 404);
}

#[test]
fn a_panic_fails_only_its_request() {
    let cluster = start(1);
    let panics = |_: &Registry| assert!(!crate::is_panic_caught(), "on purpose");
    assert!(cluster.runtime.block_on(cluster.store(0).read(panics)).unwrap_err().contains("bug"));
    assert_eq!(cluster.register(0, "s", &schema("A")), 1);
    assert_eq!(cluster.nodes[0].failure(), None);
}

#[test]
fn the_topic_can_be_deleted_only_without_its_checkpoint_and_that_halts_the_registry() {
    let cluster = start(1);
    cluster.register(0, "s", &schema("A"));
    assert_eq!(cluster.get(0, "/schemas/ids/1").0, 200);
    let (store, generation) = (cluster.store(0), cluster.store(0).generation());
    let topic_names = vec!["_schemas".to_owned()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 60_000, ..Default::default() };
    let delete =
        || cluster.runtime.block_on(cluster.connect().call_at(5, &request)).unwrap().responses[0].error_code;
    until("a checkpoint", || {
        checkpoint::stored(&store.replicas.image()).is_some_and(|it| it.ends_with("/1"))
    });
    assert_eq!(delete(), ErrorCode::PolicyViolation.code());
    let configs = vec![AlterableConfig { name: CHECKPOINT_KEY.to_owned(), config_operation: 1, value: None }];
    let resources = vec![AlterConfigsResource { resource_type: 4, resource_name: String::new(), configs }];
    let unprotect = IncrementalAlterConfigsRequest { resources, validate_only: false };
    cluster.runtime.block_on(cluster.connect().call_at(1, &unprotect)).unwrap();
    assert_eq!(delete(), 0);
    until("an alarm", || !store.replicas.brokers().alarms.subjects(Alarm::LostSchemas).is_empty());
    assert!(store.generation() > generation);
    assert_eq!(cluster.send(0, "GET", "/schemas/ids/1", &Value::Null).0, 500);
    assert_eq!(cluster.send(0, "POST", "/subjects/t/versions", &schema("B")).1["error_code"], 50001);
}

#[test]
fn writes_are_refused_while_another_registry_is_eligible() {
    let cluster = start(1);
    cluster.register(0, "s", &schema("A"));
    let (connection, group_id) = (cluster.connect(), "schema-registry".to_owned());
    let find = FindCoordinatorRequest { key: group_id.clone(), ..Default::default() };
    let metadata = Bytes::from_static(br#"{"host":"a","port":8081,"master_eligibility":true}"#);
    let join = JoinGroupRequest {
        group_id,
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "sr".to_owned(),
        protocols: vec![JoinGroupRequestProtocol { name: "v0".to_owned(), metadata }],
        ..Default::default()
    };
    until("the member joins", || {
        cluster.runtime.block_on(connection.call_at(2, &find)).unwrap();
        cluster.runtime.block_on(connection.call_at(3, &join)).unwrap().error_code == 0
    });
    assert_eq!(cluster.send(0, "POST", "/subjects/t/versions", &schema("B")).1["error_code"], 50004);
    assert_eq!(cluster.register(0, "s", &schema("A")), 1, "a known schema needs no write");
}

#[test]
fn concurrent_writers_get_distinct_ids_and_a_paused_leader_serves_nothing_stale() {
    let cluster = start(3);
    let write = |node: usize| {
        (0..10).map(|n| cluster.register(node, "s", &schema(&format!("R{node}x{n}")))).collect()
    };
    let mut ids: Vec<i64> = std::thread::scope(|scope| {
        let threads = [0, 1, 2].map(|node| scope.spawn(move || -> Vec<i64> { write(node) }));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter(1..=30));

    let isr = || cluster.store(0).replicas.image().partition("_schemas", 0).unwrap().isr.len();
    until("all replicas are in sync", || isr() == 3);
    let leader = cluster.leader(0).unwrap();
    let other = (leader + 1) % 3;
    cluster.nodes[leader].pause();
    assert_eq!(cluster.register(other, "t", &schema("Late")), 31);
    cluster.nodes[leader].resume();
    assert_eq!(cluster.get(leader, "/subjects"), (200, json!(["s", "t"])));
    assert_eq!(cluster.register(leader, "u", &schema("Later")), 32);
}

fn batch(key: &str, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord::new(wall_ms(), Some(key.as_bytes()), Some(value.as_bytes())));
    builder.build().to_vec()
}

#[test]
fn an_unreadable_batch_is_refused_with_its_offset_and_a_remedy() {
    let (mut copy, mut bytes) =
        (LocalCopy::new(Registry::new(Compatibility::Backward)), batch("key", "value"));
    *bytes.last_mut().unwrap() ^= 1;
    let Reply::Refused(Failure { message, .. }) = copy.apply(&bytes) else { panic!("it was not refused") };
    assert!(message.contains("offset 0") && message.contains("tombstone"), "{message}");
    assert_eq!(copy.position.offset, 0);
}

#[test]
fn garbage_under_the_key_of_a_schema_is_repaired_without_a_request() {
    let cluster = start(1);
    cluster.register(0, "s", &schema("A"));
    let garbage = batch(r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#, "garbage");
    let partition_data =
        vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(garbage.into())) }];
    let topic_data =
        vec![TopicProduceData { name: "_schemas".to_owned(), topic_id: Uuid::nil(), partition_data }];
    let request = ProduceRequest { acks: -1, timeout_ms: 60_000, topic_data, ..Default::default() };
    let response = cluster.runtime.block_on(cluster.connect().call_at(9, &request)).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    until("a tombstone and the schema follow", || cluster.store(0).copy.read().position.offset == 4);
    assert!(cluster.store(0).copy.read().registry.repair().records.is_empty());
}

#[test]
fn a_topic_of_another_name_is_exempt_from_policies_too() {
    let cluster = start_with(&[&format!("{POLICY}\nottla.schema.registry.topic=schemas")]);
    assert_eq!(cluster.register(0, "s", &schema("A")), 1);
}

#[test]
fn a_broker_that_lacks_the_name_of_the_topic_creates_no_second_one() {
    let custom = "ottla.schema.registry.topic=schemas";
    let cluster = start_with(&[custom, custom, ""]);
    assert_eq!(cluster.register(0, "s", &schema("A")), 1);
    let active = || cluster.store(2).replicas.image().brokers.values().filter(|it| it.is_active()).count();
    until("all brokers are active", || active() == 3);
    let (status, body) = cluster.send(2, "POST", "/subjects/t/versions", &schema("B"));
    assert!(status == 500 && body.to_string().contains("uses the topic schemas"), "{body}");
    assert!(cluster.store(2).replicas.image().topics.by_name("_schemas").is_none());
}
