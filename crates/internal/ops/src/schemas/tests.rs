//! Tests of fetching, caching and decoding, against a registry on loopback and one in the node.

use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_records::{Batch, BatchBuilder, Header, NewRecord};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;
use crate::observed::{LocalEndpoint, MetricSample, NodeStatus};

const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

/// Gets the user and the target of a request, and returns `None` for "not found".
type Respond = fn(Option<&str>, &str) -> Option<Value>;

/// A node that may have a registry, and counts its requests.
struct Node(Option<Respond>, Arc<AtomicUsize>);

fn reply(found: Option<Value>) -> (u16, String) {
    let (status, body) = found.map_or((404, json!({"message": "not found"})), |body| (200, body));
    (status, body.to_string())
}

impl LocalNode for Node {
    fn status(&self) -> NodeStatus {
        crate::health::tests::running()
    }

    fn measure(&self, _: &mut dyn FnMut(MetricSample<'_>)) {}

    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        None
    }

    fn schema_registry_url(&self) -> Option<String> {
        self.0.map(|_| "http://localhost:8081".to_owned())
    }

    fn call_schema_registry(
        &self,
        request: SchemaRegistryRequest<'_>,
    ) -> Pin<Box<dyn Future<Output = (u16, String)> + Send>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Box::pin(std::future::ready(match request.user {
            Some("denied") => (403, json!({"message": "that needs Read on the topic"}).to_string()),
            user => reply(self.0.unwrap()(user, request.target)),
        }))
    }
}

pub(crate) fn built_in(respond: Respond) -> (Registry, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    (Registry::new(&ConsoleSettings::default(), Arc::new(Node(Some(respond), requests.clone()))), requests)
}

/// The node has a registry too, which the configured one must replace.
fn configured(url: String) -> UserRegistry {
    let settings = ConsoleSettings { schema_registry_url: Some(url), ..ConsoleSettings::default() };
    let node = Node(Some(|_, target| panic!("{target} went to the node's own registry")), Arc::default());
    Registry::new(&settings, Arc::new(node)).for_user(None, HERE).unwrap()
}

/// Serves GET requests, and counts them.
async fn serve(respond: fn(&str) -> Option<Value>) -> (UserRegistry, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let registry = configured(format!("http://{}/base/", listener.local_addr().unwrap()));
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = requests.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            counter.fetch_add(1, Ordering::Relaxed);
            let (status, body) =
                reply(head.split(' ').nth(1).and_then(|path| respond(path.strip_prefix("/base")?)));
            let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (registry, requests)
}

fn referring(schema: &str, subject: &str, version: i32) -> Option<Value> {
    let references = [json!({"name": format!("{subject}{version}"), "subject": subject, "version": version})];
    Some(json!({"id": 1, "version": 1, "schema": schema, "references": references}))
}

type Outcome = Option<Result<String, String>>;

/// Decodes keys or values of the topic `t`, as a read of one batch does.
async fn read(
    registry: &UserRegistry,
    part: Part,
    fields: &[Vec<u8>],
    headers: &[Header<'_>],
) -> Vec<Outcome> {
    let mut batch = BatchBuilder::new(0);
    for field in fields {
        let of = |wanted: Part| (part == wanted).then_some(&field[..]);
        batch.append(&NewRecord { headers, ..NewRecord::new(1, of(Part::Key), of(Part::Value)) });
    }
    let bytes = batch.build();
    let batch = Batch::parse(&bytes).unwrap();
    let records: Vec<_> = batch.plain_records().unwrap().map(Result::unwrap).collect();
    let mut named = NamedSchemas::default();
    records.iter().for_each(|record| named.add(record));
    let decoders = registry.resolve("t", named).await;
    let schemas = registry.schemas(decoders.ids.clone()).await;
    let decoders = decoders.with(schemas);
    records
        .iter()
        .map(|record| {
            Some(decoders.decode(record, part)?.map(|decoded| decoded.json).map_err(|why| why.to_string()))
        })
        .collect()
}

/// Decodes one value for each ID.
async fn values(registry: &UserRegistry, ids: impl IntoIterator<Item = i32>) -> Vec<Result<String, String>> {
    let fields: Vec<_> = ids.into_iter().map(|id| ottla_schemas::frame(id, &[2])).collect();
    read(registry, Part::Value, &fields, &[]).await.into_iter().map(Option::unwrap).collect()
}

#[track_caller]
fn assert_fails(result: &Result<String, String>, why: &str) {
    assert!(result.as_ref().is_err_and(|error| error.contains(why)), "expected `{why}` in: {result:?}");
}

#[test]
fn without_a_registry_the_error_names_both_keys() {
    let registry = Registry::new(&ConsoleSettings::default(), Arc::new(Node(None, Arc::default())));
    let why = registry.for_user(None, HERE).err().unwrap().why;
    assert!(!registry.exists());
    assert!(why.contains("ottla.ops.schema.registry.url") && why.contains("ottla.schema.registry.listener"));
}

#[tokio::test]
async fn schemas_with_soft_deleted_references_and_failures_are_fetched_once() {
    let (registry, requests) = serve(|path| match path {
        "/schemas/ids/1" | "/subjects/a%2Fb/versions/latest" => referring("\"E\"", "cycle", 1),
        "/subjects/cycle/versions/1?deleted=true" => {
            referring(r#"{"type":"enum","name":"E","symbols":["A","B"]}"#, "cycle", 1)
        }
        "/schemas/ids/2" => Some(json!({"schema": "{"})),
        "/schemas/ids/3" => referring("\"int\"", "gone", 1),
        _ => None,
    })
    .await;
    for _ in 0..2 {
        let values = values(&registry, [1, 2, 3, 4, 1]).await;
        assert_eq!(values[0].as_deref(), Ok("\"B\""));
        assert_fails(&values[1], "schema 2 cannot be used: ");
        assert_fails(&values[2], "failed to fetch its reference gone, version 1");
        assert_fails(&values[3], "no schema with ID 4");
        assert_eq!(requests.load(Ordering::Relaxed), 6);
    }
    assert_eq!(registry.encode("a/b", None, None, "\"B\"").await.unwrap(), [0, 0, 0, 0, 1, 2]);
    assert_eq!(registry.encode("a/b", None, None, "\"C\"").await.unwrap_err().status, 400);
    assert_eq!(registry.encode("a/b", Some(9), None, "\"B\"").await.unwrap_err().status, 404);
}

#[tokio::test]
async fn the_requests_for_new_ids_are_bounded() {
    let (registry, requests) = built_in(|_, _| None);
    assert_fails(
        &values(&registry.for_user(None, HERE).unwrap(), 1..2_000).await[255],
        "has not been loaded",
    );
    assert_eq!(requests.load(Ordering::Relaxed), MAX_LOADS_PER_CALL);
}

#[tokio::test]
async fn a_registry_that_is_down_is_not_called_for_every_id() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let registry = configured(format!("http://{}", listener.local_addr().unwrap()));
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = connections.clone();
    tokio::spawn(async move {
        while listener.accept().await.is_ok_and(|_open| counter.fetch_add(1, Ordering::Relaxed) < 1_000) {}
    });
    assert_fails(&values(&registry, [1]).await[0], "Check that it is running");
    assert_fails(&values(&registry, 2..50).await[47], "Check that it is running");
    assert_eq!(connections.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn users_of_the_built_in_registry_share_neither_schemas_nor_failures() {
    let (registry, _) = built_in(|user, target| match (user?, target) {
        ("ann", "/schemas/ids/1") => Some(json!({"schema": "\"int\""})),
        ("ann", "/schemas/ids/1/versions?deleted=true") => Some(json!([{"subject": "secret"}])),
        _ => None,
    });
    for user in [Some("denied"), Some("bob"), Some("ann"), Some("bob"), None, Some("ann")] {
        let (registry, is_ann) = (registry.for_user(user, HERE).unwrap(), user == Some("ann"));
        assert_eq!(values(&registry, [1]).await[0].is_ok(), is_ann, "{user:?}");
        let subjects = registry.subjects([1].into()).await;
        assert_eq!(subjects[&1].as_ref().is_ok_and(|names| !names.is_empty()), is_ann, "{user:?}");
    }
    let denied =
        registry.for_user(Some("denied"), HERE).unwrap().encode("s", None, None, "1").await.unwrap_err();
    assert_eq!(denied, ApiError::new(StatusCode::FORBIDDEN, "that needs Read on the topic"));
}

/// Schema 1 is a version of `t-key`, and schema 2 is not.
fn two_ints(_: Option<&str>, target: &str) -> Option<Value> {
    match target {
        "/subjects/t-key/versions?deleted=true" => Some(json!([3])),
        "/subjects/t-key/versions/3?deleted=true" | "/schemas/ids/1" | "/schemas/ids/2" => Some(
            json!({"id": 1, "version": 3, "guid": "07070707-0707-0707-0707-070707070707", "schema": "\"int\""}),
        ),
        _ => None,
    }
}

#[tokio::test]
async fn a_long_key_is_plain_unless_a_schema_of_the_topics_keys_decodes_it() {
    let (registry, requests) = built_in(two_ints);
    let registry = registry.for_user(None, HERE).unwrap();
    let timestamps: Vec<_> =
        (0..500).map(|n: i64| (0x019b_0000_0000 + (n << 24)).to_be_bytes().to_vec()).collect();
    assert!(read(&registry, Part::Key, &timestamps, &[]).await.iter().all(Option::is_none));
    assert_eq!(requests.load(Ordering::Relaxed), 2, "only the versions of t-key");

    let key = |id, payload: &[u8]| ottla_schemas::frame(id, payload);
    let (exact, number) = ([0x80, 0x80, 1], Some(Ok("8192".to_owned())));
    let keys = [key(1, &exact), key(1, &[2, 0, 0]), key(2, &exact)];
    assert_eq!(read(&registry, Part::Key, &keys, &[]).await, [number.clone(), None, None]);
    // A key of another length shows that the topic uses the schema, under whatever subject.
    assert_eq!(read(&registry, Part::Key, &[key(2, &exact), key(2, &[2])], &[]).await[0], number);
}

#[tokio::test]
async fn a_header_names_a_schema_by_id_or_guid() {
    let registry = built_in(two_ints).0.for_user(None, HERE).unwrap();
    let guid = |byte: u8| [&[1][..], &[byte; 16]].concat();
    for (value, is_known) in [(guid(7), true), (vec![0, 0, 0, 0, 2], true), (guid(8), false)] {
        let headers = [Header { key: b"__key_schema_id", value: Some(&value) }];
        let outcome = read(&registry, Part::Key, &[vec![4]], &headers).await.remove(0).unwrap();
        match is_known {
            true => assert_eq!(outcome.as_deref(), Ok("2")),
            false => assert_fails(&outcome, "no recent version of subject t-key has the GUID 08080808-"),
        }
    }
}

#[tokio::test]
async fn a_schema_with_an_encryption_rule_encodes_nothing() {
    let (registry, _) = built_in(|_, target| {
        let rule = json!({"name": "pii", "type": "ENCRYPT", "kind": "TRANSFORM", "mode": "WRITEREAD", "disabled": target.contains("off")});
        Some(json!({"id": 1, "version": 1, "schema": "\"int\"", "ruleSet": {"domainRules": [rule]}}))
    });
    let registry = registry.for_user(None, HERE).unwrap();
    let error = registry.encode("on", None, None, "1").await.unwrap_err();
    assert!(error.status == 400 && error.why.contains("its rule pii (ENCRYPT) encrypts"), "{error:?}");
    assert_eq!(registry.encode("off", None, None, "1").await.unwrap(), [0, 0, 0, 0, 1, 2]);
}
