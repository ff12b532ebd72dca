//! Log compaction as producers, consumers and operators see it.

use std::time::{Duration, Instant};

use ottla_records::clock::now_ms;
use ottla_records::{BatchBuilder, NewRecord};

use crate::fetch::{fetch, part, read};
use crate::metrics::metrics;
use crate::support::{BROKER, Server, TOPIC, batch_at, wait_until};

/// Makes the log cleaner check for work continuously.
const EAGER: &str = "log.cleaner.backoff.ms=20";

fn put(server: &Server, topic: &str, rows: &[(&str, &str)]) {
    let mut builder = BatchBuilder::new(0);
    for (key, value) in rows {
        builder.append(&NewRecord::new(now_ms(), Some(key.as_bytes()), Some(value.as_bytes())));
    }
    server.client().append(topic, 0, builder.build());
}

/// All values of partition 0, through as many fetches as there are segments.
fn values(server: &Server, topic: &'static str, end: i64) -> Vec<String> {
    let (mut client, mut found) = (server.client(), Vec::new());
    for from in 0..end {
        let data = client.call(12, &fetch(&[part(topic, 0, from)])).responses[0].partitions[0].clone();
        for value in read(&data) {
            if !found.contains(&value) {
                found.push(value);
            }
        }
    }
    found
}

fn uncleanable_partitions(server: &Server) -> f64 {
    let name = "kafka_log_logcleanermanager_uncleanable_partitions_count";
    metrics(server)[&format!("{name}{{logdirectory=\"{}\"}}", server.path().display())]
}

/// Sets a topic config, or a cluster-wide broker config if `topic` is `None`.
pub(crate) fn set(server: &Server, topic: Option<&str>, key: &str, value: &str) {
    let resource_type = if topic.is_some() { TOPIC } else { BROKER };
    server.client().set_configs(resource_type, topic.unwrap_or_default(), &[(key, value)]);
}

#[test]
fn idle_topic_is_compacted_on_time() {
    let server = Server::with(EAGER);
    server.topic("t", 1, &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "300")]);
    let began = Instant::now();
    put(&server, "t", &[("a", "a1"), ("b", "b1")]);
    put(&server, "t", &[("a", "a2")]);
    let early = values(&server, "t", 3);
    assert!(early == ["a1", "b1", "a2"] || began.elapsed() >= Duration::from_millis(290), "{early:?}");
    wait_until("only the newest values stay", || values(&server, "t", 3) == ["b1", "a2"]);
    let checkpoint = server.path().join("cleaner-offset-checkpoint");
    wait_until("the checkpoint says so", || {
        std::fs::read_to_string(&checkpoint).is_ok_and(|text| text == "0\n1\nt 0 3\n")
    });
    let server = server.restart();
    put(&server, "t", &[("b", "b2")]);
    wait_until("it goes on after a restart", || values(&server, "t", 4) == ["a2", "b2"]);
    assert!(metrics(&server)["kafka_log_logcleaner_deadthreadcount"] == 0.0);
}

#[test]
fn a_log_that_cannot_be_compacted_is_named_and_the_others_go_on() {
    let server = Server::with(EAGER);
    for topic in ["bad", "good"] {
        server.topic(topic, 1, &[("cleanup.policy", "compact")]);
        put(&server, topic, &[("a", "a1")]);
        put(&server, topic, &[("a", "a2")]);
    }
    let file = server.path().join("bad-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&file, bytes).unwrap();
    for topic in ["bad", "good"] {
        set(&server, Some(topic), "max.compaction.lag.ms", "50");
    }
    wait_until("the other one is compacted", || values(&server, "good", 2) == ["a2"]);
    let notices = || server.node.status().notices.join("");
    wait_until("the damaged one is named", || notices().contains("bad-0 is not compacted"));
    assert!(notices().contains("is corrupt at position"), "{}", notices());
    assert_eq!(uncleanable_partitions(&server), 1.0);
    put(&server, "bad", &[("b", "b1")]);
}

#[test]
fn a_log_whose_age_cannot_be_read_is_named() {
    let server = Server::with(EAGER);
    // No compaction is due: only reading the first batch's timestamp finds the corruption.
    let (lag, ratio) = (("max.compaction.lag.ms", "86400000"), ("min.cleanable.dirty.ratio", "1"));
    server.topic("bad", 1, &[("cleanup.policy", "compact"), ("segment.ms", "1"), lag, ratio]);
    for age_ms in [2_000, 1_000] {
        server.client().append("bad", 0, batch_at(now_ms() - age_ms, &["v"]));
    }
    let file = server.path().join("bad-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&file).unwrap();
    const MAGIC_AT: usize = 16;
    bytes[MAGIC_AT] = 9;
    std::fs::write(&file, bytes).unwrap();
    let server = server.restart();
    let notices = || server.node.status().notices.join("");
    wait_until("it is named", || notices().contains("bad-0 is not compacted"));
    assert!(notices().contains("00000000000000000000.log is corrupt at position 0"), "{}", notices());
    assert_eq!(uncleanable_partitions(&server), 1.0);
}

#[test]
fn the_pause_and_the_throttle_are_changed_while_the_node_runs() {
    let server = Server::with("log.cleaner.backoff.ms=3600000\nlog.cleaner.io.max.bytes.per.second=1");
    set(&server, None, "log.cleaner.backoff.ms", "20");
    server.topic("t", 1, &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "50")]);
    put(&server, "t", &[("a", "a1"), ("a", "a2")]);
    let dirty = || metrics(&server)["kafka_log_logcleanermanager_max_dirty_percent"];
    wait_until("it is found within the hour", || dirty() == 100.0);
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(values(&server, "t", 2), ["a1", "a2"], "at a byte a second it takes minutes");
    set(&server, None, "log.cleaner.io.max.bytes.per.second", "1000000");
    wait_until("it is compacted", || values(&server, "t", 2) == ["a2"]);
}
