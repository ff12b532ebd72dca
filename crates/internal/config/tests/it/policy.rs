//! Topic policies: their keys and their decisions.

use ottla_config::dynamic::validate_broker;
use ottla_config::policy::{TopicPolicy, Violation};
use ottla_config::{Loaded, NodeConfig, Overrides, Problems};

/// Loads a combined node with more lines, in which `~` stands for `ottla.policy.`.
pub(crate) fn load(lines: &str) -> Result<Loaded, Problems> {
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://localhost:9092,CONTROLLER://:9093\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:9093\n{}\n",
        lines.replace('~', "ottla.policy.")
    );
    NodeConfig::load("test", text.as_bytes(), &[])
}

pub(crate) fn warnings(lines: &str) -> String {
    load(lines).unwrap().warnings.iter().map(|warning| format!("{warning}\n")).collect()
}

/// Parses `key=value` pairs that spaces separate.
fn map(pairs: &str) -> Overrides {
    let pair = |pair: &str| pair.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    pairs.split_whitespace().filter_map(pair).collect()
}

fn text(result: Result<(), Violation>) -> String {
    result.err().map(|violation| violation.to_string()).unwrap_or_default()
}

fn create(lines: &str, topic: &str, partitions: usize, replicas: usize, own: &str) -> String {
    let node = load(lines).unwrap().config;
    text(TopicPolicy::of(&node).check_new_topic(&node, topic, partitions, replicas, &map(own)))
}

fn alter(lines: &str, old: &str, new: &str) -> String {
    let node = load(lines).unwrap().config;
    text(TopicPolicy::of(&node).check_settings(&node, "t", &map(old), &map(new)))
}

#[test]
fn names_must_match_as_a_whole() {
    let lines =
        "~name.pattern=(sales|hr)[.][a-z]+\n~name.forbidden.pattern=.*test.*\n~exempt.pattern=_schemas";
    let named = |topic| create(lines, topic, 1, 1, "");
    assert_eq!(
        named("x.sales.orders"),
        "Topic 'x.sales.orders' violates the policy ottla.policy.name.pattern=(sales|hr)[.][a-z]+: its name does not match the pattern."
    );
    assert!(named("hr.tests").contains("name.forbidden.pattern=.*test.*: its name matches"));
    for topic in ["sales.orders", "_schemas", "__consumer_offsets", "__remote_log_metadata"] {
        assert_eq!(named(topic), "");
    }
    for topic in ["sales.orders2", "__mine", "_schemas2"] {
        assert_ne!(named(topic), "");
    }
}

#[test]
fn counts_include_their_bounds() {
    let lines = "~partitions.min=2\n~partitions.max=4\n~replication.factor.min=3\n~replication.factor.max=5";
    assert_eq!(create(lines, "t", 2, 3, "") + &create(lines, "t", 4, 5, ""), "");
    for (partitions, replicas, broken) in [
        (1, 3, "partitions.min=2: the number of partitions would be 1"),
        (5, 3, "partitions.max=4"),
        (2, 2, "replication.factor.min=3: the replication factor would be 2"),
        (2, 6, "replication.factor.max=5"),
    ] {
        assert!(create(lines, "t", partitions, replicas, "").contains(broken), "{broken}");
    }
    assert_eq!(create(lines, "__transaction_state", 50, 1, ""), "");
}

#[test]
fn settings_are_checked_with_the_value_that_takes_effect() {
    for (rule, own, fact) in [
        ("retention.ms.max=1000", "retention.ms=1000", ""),
        ("retention.ms.max=1000", "retention.ms=1001", "retention.ms would be 1001."),
        ("retention.ms.max=1000", "retention.ms=-1", "would be -1 (unlimited)."),
        ("retention.ms.max=1000", "", "would be 604800000, which is the default."),
        ("retention.ms.max=3600000\nlog.retention.hours=1", "", ""),
        ("retention.ms.min=1000", "retention.ms=-1", ""),
        ("retention.ms.min=1000", "retention.ms=0", "would be 0."),
        ("retention.bytes.max=1000", "retention.bytes=-7", "(unlimited)"),
        ("retention.ms.allowed=-1, 5", "retention.ms=+5", ""),
        ("retention.ms.allowed=-1, 5", "retention.ms=6", "would be 6."),
        ("local.retention.ms.max=1000", "retention.ms=900", ""),
        ("local.retention.ms.max=1000", "retention.ms=-1", "-1 (unlimited), from retention.ms."),
        ("local.retention.ms.allowed=-2", "", ""),
        (
            "remote.copy.lag.ms.max=10",
            "remote.copy.lag.ms=-1 local.retention.ms=11",
            "11, from local.retention.ms",
        ),
        ("segment.bytes.min=2000000", "internal.segment.bytes=100", "from internal.segment.bytes"),
        ("segment.bytes.allowed=1073741824", "internal.segment.bytes=100", "from internal.segment.bytes"),
        ("compression.gzip.level.max=5", "", "would be -1"),
        ("compression.zstd.level.max=0", "compression.zstd.level=-1", ""),
        ("min.cleanable.dirty.ratio.min=0.25", "min.cleanable.dirty.ratio=0.1", "would be 0.1."),
        ("min.cleanable.dirty.ratio.min=0.25", "min.cleanable.dirty.ratio=NaN", "would be NaN."),
        ("flush.ms.max=9223372036854775806", "", "would be 9223372036854775807"),
        ("cleanup.policy.allowed=compact,delete", "cleanup.policy=delete,compact", ""),
        ("cleanup.policy.allowed=delete", "cleanup.policy=delete,compact", "would be delete,compact."),
        ("cleanup.policy.allowed=delete", "cleanup.policy=", "would be empty."),
        ("unclean.leader.election.enable.allowed=false", "unclean.leader.election.enable=FALSE", ""),
        ("unclean.leader.election.enable.allowed=false", "unclean.leader.election.enable=True", "true."),
    ] {
        let found = create(&format!("~config.{rule}"), "t", 1, 1, own);
        assert!(found.contains(fact) && found.is_empty() == fact.is_empty(), "{rule}, {own}: {found}");
    }
}

#[test]
fn a_change_is_checked_only_where_it_changes_a_value() {
    let lines = "~config.retention.ms.max=1000\n~config.local.retention.bytes.max=10";
    assert_eq!(alter(lines, "retention.ms=-1", "retention.ms=-1 segment.ms=5"), "");
    assert_eq!(alter(lines, "retention.ms=-1", "retention.ms=5"), "");
    assert!(alter(lines, "retention.ms=-1", "retention.ms=2000").contains("would be 2000"));
    assert!(alter(lines, "retention.ms=5", "").contains("which is the default"));
    assert!(alter(lines, "retention.bytes=5", "retention.bytes=11").contains("from retention.bytes"));
    assert_eq!(alter("log.retention.ms=7\n~config.retention.ms.max=1000", "retention.ms=5", ""), "");
}

#[test]
fn a_mistyped_key_or_value_is_an_error() {
    for (line, word) in [
        ("~partition.max=3", "did you mean ottla.policy.partitions.max?"),
        ("ottla.polcy.partitions.max=3", "did you mean"),
        ("otla.policy.config.retention.ms.max=3", "unknown key"),
        ("ottla.policies.partitions.max=3", "unknown key"),
        ("~retention.ms.max=3", "ottla.policy.config.SETTING"),
        ("~config.retention.ms=3", "unknown key"),
        ("~config.retension.ms.max=3", "did you mean retention.ms?"),
        ("~partitions.max=many", "must be an integer"),
        ("~partitions.max=0", "not allowed"),
        ("~partitions.min=3\n~partitions.max=2", "partitions.min=3 is greater than"),
        ("~config.segment.ms.min=3\n~config.segment.ms.max=2", "is greater than"),
        ("~name.pattern=(", "invalid regular expression"),
        ("~name.pattern=", "set to nothing"),
        ("~config.retention.ms.max=7d", "it must be an integer"),
        ("~config.retention.ms.max=", "it must be an integer"),
        ("~config.retention.ms.max=-1", "cannot be negative"),
        ("~config.min.cleanable.dirty.ratio.max=NaN", "it must be a number"),
        ("~config.cleanup.policy.max=delete", "is not a number"),
        ("~config.cleanup.policy.allowed=delete,compcat", "must list values"),
        ("~config.cleanup.policy.allowed=", "must list values"),
    ] {
        let error = load(line).expect_err(line).to_string();
        assert!(error.contains(word) && error.starts_with("test:"), "{line}: {error}");
    }
}

#[test]
fn rules_cannot_be_set_while_the_node_runs() {
    let (node, none) = (load("").unwrap().config, Overrides::new());
    for key in ["ottla.policy.partitions.max", "ottla.policy.config.retention.ms.max", "ottla.polcy.x"] {
        let rule = map(&format!("{key}=5"));
        let error = validate_broker(&node, &none, &none, &rule, false).unwrap_err();
        assert!(error.to_string().contains("Cannot update these configs dynamically"), "{error}");
        let (applied, ignored) = node.with_dynamic(&map(&format!("{key}=5 log.retention.ms=9")), &none);
        assert_eq!((applied.topic_defaults == node.topic_defaults, ignored.len()), (false, 1));
    }
}

#[test]
fn rules_that_reject_the_defaults_or_are_not_enforced_are_reported() {
    assert_eq!(warnings("~partitions.max=3\n~config.retention.ms.min=5"), warnings(""));
    assert!(warnings("~partitions.min=3").contains("also automatically: num.partitions is 1"));
    assert!(warnings("~config.retention.bytes.max=5").contains("(unlimited), which is the default"));
    let broker = "process.roles=broker\nlisteners=PLAINTEXT://localhost:9092\n~partitions.max=3";
    assert!(warnings(broker).contains("set them on every controller"));
}
