//! Tests of the plug-ins' settings, with the keys that Strimzi and Koperator write.

use std::time::Duration;

use super::*;
use crate::Loaded;

const REPORTER: &str = "metric.reporters=org.apache.kafka.common.metrics.JmxReporter,\
    com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter\n";
const CALLBACK: &str = "client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback\n";

/// Loads a combined node with `class`, and with each of `lines` under `prefix`.
fn load(class: &str, prefix: &str, lines: &[&str]) -> Loaded {
    let lines: String = lines.iter().map(|line| format!("{prefix}{line}\n")).collect();
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=localhost:9093\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n{class}{lines}"
    );
    NodeConfig::load("f", text.as_bytes(), &[]).expect("a valid file")
}

fn reporter(lines: &[&str]) -> Loaded {
    load(REPORTER, cruise_control::PREFIX, lines)
}

fn quotas(lines: &[&str]) -> Loaded {
    load(CALLBACK, static_quotas::PREFIX, lines)
}

fn only(problems: &[Problem]) -> String {
    assert_eq!(problems.len(), 1, "{problems:?}");
    problems[0].to_string()
}

#[test]
fn both_are_off_by_default_and_their_keys_then_cause_a_warning() {
    let off = load("", "", &[]);
    assert_eq!((off.config.cruise_control(), off.config.static_quotas()), (Ok(None), Ok(None)));
    for line in ["cruise.control.metrics.topic=a", "client.quota.callback.static.produce=x"] {
        let loaded = load("", "", &[line]);
        assert!(only(&loaded.warnings).contains("have no effect") && loaded.unserved.is_empty());
    }
}

#[test]
fn the_reporter_has_cruise_controls_defaults() {
    let loaded = reporter(&[]);
    let config = loaded.config.cruise_control().unwrap().unwrap();
    assert_eq!((&*config.topic, config.interval.as_secs()), ("__CruiseControlMetrics", 60));
    assert_eq!((config.create, config.kubernetes_mode, loaded.warnings), (None, false, vec![]));
}

#[test]
fn the_reporter_takes_the_operators_keys() {
    let loaded = reporter(&[
        "topic=strimzi.cruisecontrol.metrics",
        "topic.auto.create=true",
        "topic.auto.create.retries=9",
        "topic.num.partitions=1",
        "topic.replication.factor=3",
        "topic.min.insync.replicas=2",
        "reporter.bootstrap.servers=shop-kafka-brokers:9091",
        "reporter.kubernetes.mode=TRUE",
        "reporter.metrics.reporting.interval.ms=5000",
        "reporter.compression.type=lz4",
        "reporter.ssl.keystore.password=hush",
    ]);
    assert_eq!((&loaded.warnings, &loaded.unserved), (&vec![], &vec![]));
    let config = loaded.config.cruise_control().unwrap().unwrap();
    let topic = config.create.unwrap();
    assert_eq!((topic.partitions, topic.replication_factor, topic.min_isr), (1, 3, Some(2)));
    assert_eq!(
        (topic.retention_ms, config.interval.as_secs(), config.kubernetes_mode),
        (18_000_000, 5, true)
    );
    let producer = &config.producer.properties;
    assert_eq!((&*producer["compression.type"], &*producer["ssl.keystore.password"]), ("lz4", "hush"));
    assert!(!producer.contains_key("kubernetes.mode") && !format!("{config:?}").contains("hush"));
}

#[test]
fn the_reporters_mistakes_are_named() {
    for line in [
        "topic=a b",
        "topic.auto.create=yes",
        "topic.replication.factor=40000",
        "reporter.metrics.reporting.interval.ms=0",
        "reporter.bootstrap.servers=localhost",
    ] {
        assert!(only(&reporter(&[line]).unserved).contains(line.split('=').next().unwrap()), "{line}");
    }
    let incomplete = reporter(&["topic.auto.create=true", "topic.num.partitions=1"]);
    assert!(only(&incomplete.warnings).contains("auto.create has no effect"));
    assert_eq!(incomplete.config.cruise_control().unwrap().unwrap().create, None);
    assert!(only(&reporter(&["topic.num.partition=1"]).warnings).contains("did you mean"));
    assert!(only(&load("metric.reporters=a.B\n", "", &[]).warnings).contains("a.B has no effect"));
}

#[test]
fn the_quotas_take_the_operators_keys() {
    let loaded = quotas(&[
        "produce=1000000",
        "fetch=0",
        "request=1.7976931348623157e+308",
        "excluded.principal.name.list=User:CN=shop-kafka,O=io.strimzi; User:bob;",
        "storage.per.volume.limit.min.available.ratio=0.1",
        "kafka.admin.bootstrap.servers=shop-kafka-brokers:9091",
        "kafka.admin.security.protocol=SSL",
    ]);
    assert_eq!((&loaded.warnings, &loaded.unserved), (&vec![], &vec![]));
    let config = loaded.config.static_quotas().unwrap().unwrap();
    assert_eq!((config.produce, config.fetch, config.request), (Some(1e6), Some(1.0), None));
    assert_eq!(Vec::from_iter(config.excluded), ["CN=shop-kafka,O=io.strimzi", "bob"]);
    let check = config.storage.unwrap();
    assert_eq!((check.limit, check.fallback_factor), (VolumeLimit::Ratio(0.1), 1.0));
    assert_eq!((check.interval, check.validity), (Duration::from_secs(60), Duration::from_secs(300)));
    assert_eq!(check.admin.properties["client.id"], "__strimzi-1");
}

#[test]
fn the_storage_check_needs_a_limit_and_an_interval() {
    let (limit, servers) =
        ("storage.per.volume.limit.min.available.bytes=5", "kafka.admin.bootstrap.servers=a:1");
    let storage = |lines: &[&str]| quotas(lines).config.static_quotas().unwrap().unwrap().storage;
    assert_eq!(storage(&[limit, servers]).unwrap().limit, VolumeLimit::Bytes(5));
    assert_eq!((storage(&[servers]), storage(&[limit, "storage.check-interval=0"])), (None, None));
    assert!(only(&quotas(&[limit]).unserved).contains("bootstrap.servers must be set"));
    let both = quotas(&[limit, servers, "storage.per.volume.limit.min.available.ratio=0.5"]);
    assert!(only(&both.unserved).contains("are both set"));
}

#[test]
fn principals_may_be_listed_as_in_version_0_3_0() {
    let config = quotas(&["excluded.principal.name.list=alice, bob"]).config.static_quotas();
    assert_eq!(Vec::from_iter(config.unwrap().unwrap().excluded), ["alice", "bob"]);
}

#[test]
fn unknown_options_invalid_values_and_other_classes_stop_the_start() {
    for (line, words) in [
        ("produse=5", "write client.quota.callback.static.produce="),
        ("storage.hard=5", "replaced it in version 0.3"),
        ("produce=NaN", "must be a number"),
        ("throttle.factor.fallback=1.5", "from 0 to 1"),
        ("throttle.factor.validity.duration=-PT5M", "ISO 8601"),
        ("excluded.principal.name.list=User:a;b", "User:alice;User:bob"),
        ("excluded.principal.name.list=User:a,User:b", "User:alice;User:bob"),
    ] {
        assert!(only(&quotas(&[line]).unserved).contains(words), "{line}");
    }
    let other = load("client.quota.callback.class=a.B\n", "", &[]);
    assert!(only(&other.unserved).contains("its quotas would not be enforced"));
}
