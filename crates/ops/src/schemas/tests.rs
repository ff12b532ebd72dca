//! Tests of fetching and caching against a registry on loopback, and helpers for the tests of the formats.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;

pub(super) fn hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

#[track_caller]
pub(super) fn assert_fails<T>(result: Result<T, String>, why: &str) {
    let error = result.err().expect("an error");
    assert!(error.contains(why), "expected `{why}` in: {error}");
}

/// Runs a test with half the stack of the threads that do this work in a node.
pub(super) fn on_small_stack(test: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

/// A seeded xorshift generator of edits.
struct Mutator(u64);

impl Mutator {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound.max(1) as u64) as usize
    }

    fn bytes(&mut self, original: &[u8]) -> Vec<u8> {
        let mut bytes = original.to_vec();
        for _ in 0..=self.below(3) {
            let at = self.below(bytes.len());
            let end = bytes.len().min(at + self.below(3));
            let from = self.below(original.len());
            let new = match self.below(4) {
                0 => vec![self.below(256) as u8; end - at],
                1 => vec![0xff; self.below(10)],
                2 => original[from..].iter().copied().take(self.below(20)).collect(),
                _ => Vec::new(),
            };
            bytes.splice(at..end, new);
        }
        bytes
    }

    /// Replaces words with other words, which mostly keeps the syntax valid, or else edits bytes.
    fn text(&mut self, original: &str) -> String {
        const EXTREMES: [&str; 8] =
            ["0", "-1", "null", "1e308", "2147483647", "9223372036854775807", "repeated", "\\u0000"];
        if self.below(3) == 0 {
            return String::from_utf8_lossy(&self.bytes(original.as_bytes())).into_owned();
        }
        let is_separator = |one: char| !one.is_alphanumeric();
        let words: Vec<&str> = original.split(is_separator).filter(|word| !word.is_empty()).collect();
        let mut text = original.to_owned();
        for _ in 0..=self.below(2) {
            let choices = if self.below(3) == 0 { &EXTREMES[..] } else { &words[..] };
            let (old, new) = (words[self.below(words.len())], choices[self.below(choices.len())]);
            text = text.replacen(old, new, 1 + self.below(2));
        }
        text
    }
}

/// Checks, for mutations of a schema, a payload and its JSON: nothing panics, all output is JSON, and whatever
/// is encoded can be decoded. `SCHEMA_MUTATIONS` sets the number of seeds.
pub(super) fn survives_mutations(
    format: SchemaFormat,
    schema: &'static str,
    imports: Vec<Import>,
    payload: Vec<u8>,
    json: &'static str,
) {
    let seeds = std::env::var("SCHEMA_MUTATIONS").map_or(300, |seeds| seeds.parse().unwrap());
    on_small_stack(move || {
        let original = Codec::compile(format, schema, &imports).unwrap();
        let (mut compiled, mut decoded, mut encoded) = (0, 0, 0);
        for seed in 1..=seeds {
            let mut mutator = Mutator(0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(seed));
            let mutated = Codec::compile(format, &mutator.text(schema), &imports).ok();
            compiled += u64::from(mutated.is_some());
            for codec in mutated.iter().chain([&original]) {
                for payload in [payload.clone(), mutator.bytes(&payload), mutator.bytes(&payload)] {
                    if let Ok(text) = codec.decode(&payload) {
                        assert!(serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok(), "seed {seed}");
                        decoded += 1;
                    }
                }
                if let Ok(payload) = codec.encode(&mutator.text(json)) {
                    assert_eq!(codec.decode(&payload).err(), None, "seed {seed}");
                    encoded += 1;
                }
            }
        }
        // Otherwise the mutations would test only the first syntax check.
        assert!(
            compiled > seeds / 20 && decoded > seeds && encoded > seeds / 20,
            "{compiled} {decoded} {encoded}"
        );
    });
}

fn registry_at(url: Option<String>) -> Registry {
    Registry::new(&ConsoleSettings { schema_registry_url: url, ..ConsoleSettings::default() })
}

/// Serves GET requests, and counts them. `respond` returns `None` for "not found".
async fn serve(respond: fn(&str) -> Option<Value>) -> (Registry, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let registry = registry_at(Some(format!("http://{}/base/", listener.local_addr().unwrap())));
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = requests.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            counter.fetch_add(1, Ordering::Relaxed);
            let found = head.split(' ').nth(1).and_then(|path| respond(path.strip_prefix("/base")?));
            let (status, body) = found.map_or((404, json!({"message": "not found"})), |body| (200, body));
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

fn message(decoders: &Decoders, id: u8) -> Result<String, String> {
    decoders.decode(&[0, 0, 0, 0, id, 2]).expect("framed").map(|decoded| decoded.json)
}

#[test]
fn only_a_zero_byte_and_a_positive_id_frame_a_record() {
    assert_eq!(schema_id(&[0, 0, 0, 1, 2]), Some(258));
    for bytes in [&[0, 0, 0, 1][..], &[1, 0, 0, 0, 1], &[0, 255, 0, 0, 1], &7_i64.to_be_bytes()] {
        assert_eq!(schema_id(bytes), None);
    }
}

#[tokio::test]
async fn without_a_registry_nothing_is_decoded() {
    let registry = registry_at(None);
    assert_eq!(registry.decoders([1]).await.decode(&[0, 0, 0, 0, 1, 2]), None);
    assert!(registry.encode("a", None, "1").await.unwrap_err().why.contains("ottla.ops.schema.registry.url"));
}

#[tokio::test]
async fn schemas_and_failures_are_fetched_once() {
    let (registry, requests) = serve(|path| match path {
        "/schemas/ids/1" | "/subjects/a%2Fb/versions/latest" => referring("\"E\"", "cycle", 1),
        "/subjects/cycle/versions/1" => {
            referring(r#"{"type":"enum","name":"E","symbols":["A","B"]}"#, "cycle", 1)
        }
        "/schemas/ids/2" => Some(json!({"schema": "{"})),
        "/schemas/ids/3" => referring("\"int\"", "gone", 1),
        _ => None,
    })
    .await;
    for _ in 0..2 {
        let decoders = registry.decoders([1, 2, 3, 4, 1]).await;
        assert_eq!(message(&decoders, 1).unwrap(), "\"B\"");
        assert_fails(message(&decoders, 2), "schema 2 cannot be used: invalid JSON");
        assert_fails(message(&decoders, 3), "failed to fetch its reference gone, version 1");
        assert_fails(message(&decoders, 4), "no schema with ID 4");
        assert_eq!(requests.load(Ordering::Relaxed), 6);
    }
    assert_eq!(registry.encode("a/b", None, "\"B\"").await.unwrap(), [0, 0, 0, 0, 1, 2]);
    assert_eq!(registry.encode("a/b", None, "\"C\"").await.unwrap_err().status, 400);
    assert_eq!(registry.encode("a/b", Some(9), "\"B\"").await.unwrap_err().status, 404);
}

#[tokio::test]
async fn references_and_new_ids_are_bounded() {
    let (registry, requests) = serve(|path| match path.strip_prefix("/subjects/endless/versions/") {
        Some(version) => referring("\"int\"", "endless", version.parse::<i32>().ok()? + 1),
        None => None,
    })
    .await;
    let why = registry.encode("endless", Some(1), "1").await.unwrap_err().why;
    assert!(why.contains("more than 100 references"), "{why}");
    requests.store(0, Ordering::Relaxed);
    assert_fails(message(&registry.decoders(1..10_000).await, 255), "has not been loaded");
    assert!(requests.load(Ordering::Relaxed) <= MAX_LOADS_PER_CALL);
}

#[tokio::test]
async fn a_registry_that_is_down_is_not_called_for_every_id() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let registry = registry_at(Some(format!("http://{}", listener.local_addr().unwrap())));
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = connections.clone();
    tokio::spawn(async move {
        while listener.accept().await.is_ok_and(|_open| counter.fetch_add(1, Ordering::Relaxed) < 1_000) {}
    });
    assert_fails(message(&registry.decoders([1]).await, 1), "Check that it is running");
    assert_fails(message(&registry.decoders(2..50).await, 49), "Check that it is running");
    assert_eq!(connections.load(Ordering::Relaxed), 1);
}
