//! Tests of the settings of older releases.

use super::*;
use crate::topic::validate_topic;
use crate::{BrokerConfigs, NodeConfig};

const UNLIMITED: i64 = i64::MAX;
const OLD_TOPIC: &str = "segment.bytes=100000 message.format.version=3.0-IV1 \
                         message.timestamp.difference.max.ms=5000 message.downconversion.enable=false";

fn values(text: &str) -> Overrides {
    text.split_whitespace()
        .filter_map(|pair| pair.split_once('='))
        .map(|(k, v)| (k.into(), v.into()))
        .collect()
}

fn node(more: &str) -> NodeConfig {
    let file = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n{more}\n"
    );
    NodeConfig::load("f", file.as_bytes(), &[]).unwrap().config
}

#[test]
fn timestamps_are_limited_as_in_the_release_of_the_metadata_version() {
    let limits = |level, file: &str, cluster: &str, topic: &str| {
        let mut configs = BrokerConfigs::new(node(file));
        assert_eq!(configs.set_metadata_version(level), level < 22);
        configs.set_dynamic(&values(cluster), &Overrides::new());
        let (rules, problems) = configs.topic_rules(&values(topic));
        assert_eq!(problems, Vec::<String>::new());
        let described = configs.describe_topic_keys(&values(topic), &[AFTER.to_owned()]);
        assert_eq!(described[0].value, Some(rules.timestamp_after_max_ms.to_string()));
        (rules.timestamp_before_max_ms, rules.timestamp_after_max_ms)
    };
    assert_eq!(limits(21, "", "", ""), (UNLIMITED, UNLIMITED));
    assert_eq!(limits(7, "", "", OLD_TOPIC), (5000, 5000));
    assert_eq!(limits(21, &format!("{LOG_DIFFERENCE}=7"), "", ""), (7, 7));
    assert_eq!(limits(21, &format!("{LOG_DIFFERENCE}=7"), &format!("{LOG_DIFFERENCE}=8"), ""), (8, 8));
    assert_eq!(limits(21, &format!("log.{AFTER}=9"), "", OLD_TOPIC), (5000, 9));
    assert_eq!(limits(21, "", "", &format!("{OLD_TOPIC} {BEFORE}=3 {AFTER}={UNLIMITED}")), (3, 5000));
    assert_eq!(limits(22, "", "", OLD_TOPIC), (UNLIMITED, 3_600_000));
}

#[test]
fn a_small_dynamic_segment_size_stays_in_effect() {
    let mut configs = BrokerConfigs::new(node(""));
    let small = values("log.segment.bytes=5000");
    assert_eq!(configs.set_dynamic(&small, &Overrides::new()), []);
    assert_eq!(configs.topic_rules(&Overrides::new()).0.segment_bytes, 5000);
    assert_eq!(configs.topic_rules(&values("segment.bytes=2000000")).0.segment_bytes, 2_000_000);
    configs.set_dynamic(&small, &values("log.segment.bytes=3000000"));
    assert_eq!(configs.topic_rules(&Overrides::new()).0.segment_bytes, 3_000_000);
}

#[test]
fn stored_settings_block_no_other_change_and_cannot_be_set_anew() {
    let (node, before) = (node(""), values(OLD_TOPIC));
    let change = |to: &str| validate_topic(node.settings(), &before, &values(&format!("{OLD_TOPIC} {to}")));
    let changed = change("retention.ms=5").unwrap();
    assert_eq!((changed.retention_ms, changed.segment_bytes), (5, 100_000));
    for invalid in ["retention.ms=x", "segment.bytes=100001", "message.format.version=2.8", "no.such=1"] {
        assert!(change(invalid).is_err(), "{invalid}");
    }
    assert!(validate_topic(node.settings(), &Overrides::new(), &before).is_err(), "a new topic");
    let described = BrokerConfigs::new(node).describe_topic_keys(&before, &[DIFFERENCE.to_owned()]);
    assert_eq!(described[0].value.as_deref(), Some("5000"), "it is no secret");
}

#[test]
fn findings_block_the_move_only_if_a_setting_would_stop_working() {
    let found = |file: &str, cluster: &str, topic: &str, level| -> Vec<(String, bool)> {
        let (node, none) = (node(file), Overrides::new());
        let all =
            check_stored_settings(node.settings(), &values(cluster), &none, &[("t", &values(topic))], level);
        assert!(all.iter().all(|finding| !finding.to_string().contains("hunter2")));
        all.into_iter().map(|finding| (finding.key, finding.is_blocker)).collect()
    };
    assert_eq!(found("", "", "retention.ms=5", 25), []);
    let keys = [
        LOG_SEGMENT_BYTES,
        "log.message.timestamp.after.max.ms",
        "message.downconversion.enable",
        "message.format.version",
        DIFFERENCE,
        SEGMENT_BYTES,
    ];
    assert_eq!(found("", "log.segment.bytes=5000", OLD_TOPIC, 21), keys.map(|key| (key.to_owned(), false)));
    assert_eq!(found("", "", "cleanup.policy=archive", 25), [(String::new(), true)]);
    assert_eq!(found("", "log.retention.ms=x", "", 25), [("log.retention.ms".to_owned(), true)]);
    let tokens = found("delegation.token.master.key=hunter2", "", "", 21);
    assert!(tokens.contains(&("delegation.token.master.key".to_owned(), true)));
}

#[test]
fn dynamic_settings_that_conflict_with_the_file_block_a_move() {
    let (file, none) = (node("log.cleaner.min.compaction.lag.ms=60000"), Overrides::new());
    for (lag, blocks) in [(1_000, true), (60_000, false)] {
        let cluster = values(&format!("log.cleaner.max.compaction.lag.ms={lag} min.insync.replicas=2"));
        let findings = check_stored_settings(file.settings(), &cluster, &none, &[], 30);
        assert_eq!(findings.iter().any(|finding| finding.is_blocker), blocks, "{findings:?}");
    }
}
