//! Reading files, and the steps that they lead to.

use std::path::Path;

use ottla_admin::scram::Hash;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;

use super::desired::{Builder, Desired, Errors};
use super::input::Source;
use super::observe::{Observed, Topic};
use super::plan::{self, Permission};

fn read_within(limit: Option<&str>, text: &str) -> Result<Desired, String> {
    let (mut builder, environment) =
        (Builder::default(), |name: &str| (name == "OTTLA_PASSWORD_MY_USER").then(|| "secret".to_owned()));
    Source { name: "f.yaml".into(), dir: Path::new(""), text, limit, environment: &environment }
        .read_into(&mut builder);
    builder.errors.into_result().map(|()| builder.desired).map_err(|errors| errors.to_string())
}

fn error(text: &str) -> String {
    read_within(None, text).err().unwrap_or_else(|| panic!("accepted: {text}"))
}

/// A cluster whose topic `shop.a` has two partitions, two replicas and these settings.
fn cluster(configs: &[(&str, &str)]) -> Observed {
    let pairs = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    };
    let topic = |configs| {
        let mut topic = Topic {
            configs: pairs(configs),
            defaults: pairs(&[("retention.ms", "1000"), ("cleanup.policy", "delete")]),
            ..Topic::default()
        };
        topic.metadata.partitions =
            vec![MetadataResponsePartition { replica_nodes: vec![1, 2], ..Default::default() }; 2];
        topic
    };
    let topics = [("shop.a".to_owned(), topic(configs))].into();
    Observed { topics, brokers: vec![1, 2, 3], acls: Some(Default::default()), ..Observed::default() }
}

fn planned(text: &str, observed: &Observed) -> Vec<String> {
    let mut errors = Errors::default();
    let steps =
        plan::steps(&read_within(None, text).unwrap_or_else(|why| panic!("{why}")), observed, &mut errors);
    let line = |step: &plan::Step| {
        format!("{} {}{}", step.sign(), step.text, if step.needs(Permission::Lower) { " LOWERS" } else { "" })
    };
    steps.iter().map(line).chain(errors.0).collect()
}

#[test]
fn every_way_to_keep_fewer_records_needs_the_flag() {
    let lowers = |old: &[(&str, &str)], entry: &str| {
        planned(&format!("topics: [{{name: shop.a, {entry}}}]"), &cluster(old))[0].ends_with("LOWERS")
    };
    assert!(lowers(&[], "config: {retention.ms: 999}"));
    assert!(lowers(&[("retention.ms", "-1")], "config: {retention.ms: 99999}"));
    assert!(lowers(&[("retention.ms", "5000")], "config: {}"));
    assert!(lowers(&[], "config: {cleanup.policy: compact}"));
    assert!(lowers(&[("cleanup.policy", "compact")], "config: {cleanup.policy: 'compact,delete'}"));
    assert!(lowers(&[], "config: {retention.bytes: 5}"), "the default is unknown");
    assert!(lowers(&[], "replicationFactor: 1"));
    assert!(!lowers(&[], "config: {retention.ms: -1}"));
    assert!(!lowers(&[("retention.ms", "500")], "config: {}"));
    assert!(!lowers(&[("cleanup.policy", "compact,delete")], "config: {cleanup.policy: compact}"));
    assert!(!lowers(&[], "replicationFactor: 3"));
}

#[test]
fn another_spelling_is_no_difference() {
    let observed = cluster(&[
        ("cleanup.policy", "compact,delete"),
        ("min.cleanable.dirty.ratio", "1.0"),
        ("preallocate", "true"),
    ]);
    let text = "topics:\r\n- name: shop.a\r\n  partitions: '2'\r\n  config: {cleanup.policy: 'delete, compact', min.cleanable.dirty.ratio: 1, preallocate: True}\r\n";
    assert_eq!(planned(text, &observed), [""; 0]);
}

#[test]
fn a_missing_section_or_prefix_owns_nothing() {
    let owns_topics = |text: &str| read_within(None, text).unwrap().owned.topics.cover("shop.a");
    assert!(owns_topics("prefix: shop.\ntopics: []"));
    for text in [
        "prefix: shop.\n",
        "prefix: shop.\ntopics:\n",
        "topics: []",
        "prefix:\ntopics: []",
        "prefix: bank.\ntopics: []",
    ] {
        assert!(!owns_topics(text), "{text}");
    }
    for text in ["", "# nothing\n", "prefix: ''\ntopics: []", "prefix: shop.*\ntopics: []"] {
        error(text);
    }
}

#[test]
fn nothing_outside_the_prefix_is_accepted() {
    for entry in [
        "topics: [{name: bank.a}]",
        "users: [{name: admin}]",
        "acls: [{user: shop.app, topic: '*', operations: [Read]}]",
        "acls: [{user: shop.app, topic: sho, pattern: prefixed, operations: [Read]}]",
        "acls: [{user: shop.app, cluster: true, operations: [Alter]}]",
        "quotas: [{user: bank.app, clientId: shop.app, producerByteRate: 1}]",
        "schemas: [{subject: bank.a-value, schema: '\"int\"'}]",
    ] {
        assert!(error(&format!("prefix: shop.\n{entry}")).starts_with("f.yaml:2: "), "{entry}");
        assert!(read_within(Some("shop."), entry).is_err(), "{entry}");
    }
    assert!(read_within(Some("shop."), "prefix: '*'\ntopics: []").is_err());
}

#[test]
fn an_error_names_its_line_and_no_password() {
    assert!(error("topics:\n  - name: a\n  - name: b\n    partition: 3\n").starts_with("f.yaml:4: "));
    assert_eq!(error("topics:\n  - name: a\n  - name: a\n"), "f.yaml:3: this is already defined at f.yaml:2");
    let inline = error("users:\n  - name: a\n    password: hunter2\n");
    assert!(
        inline.starts_with("f.yaml:") && inline.contains("{env: VARIABLE}") && !inline.contains("hunter2"),
        "{inline}"
    );
    let steps = planned(
        "topics:\n  - name: shop.a\n    partitions: 1\n    config:\n      segment.ms: 7d\n",
        &cluster(&[]),
    );
    assert!(
        steps[1].starts_with("f.yaml:5: segment.ms must be") && steps[2].starts_with("f.yaml:2: "),
        "{steps:?}"
    );
}

#[test]
fn a_new_password_replaces_every_credential_and_the_own_user_stays() {
    let users = [
        ("my-user", vec![Hash::Sha256, Hash::Sha512]),
        ("me", vec![Hash::Sha512]),
        ("old", vec![Hash::Sha512]),
    ];
    let observed = Observed {
        users: users.map(|(name, all)| (name.to_owned(), all)).into(),
        own_user: Some("me".into()),
        ..Observed::default()
    };
    assert_eq!(
        planned("prefix: '*'\nusers: [{name: my-user, mechanisms: [SCRAM-SHA-512]}]", &observed),
        [
            "~ user my-user SCRAM-SHA-512 password",
            "~ user my-user SCRAM-SHA-256 password",
            "- user old SCRAM-SHA-512"
        ]
    );
}

#[test]
fn strimzi_objects_are_read_also_in_a_list() {
    let text = "\
apiVersion: v1
items:
  - apiVersion: kafka.strimzi.io/v1beta2
    kind: KafkaTopic
    metadata: {name: other, namespace: kafka}
    spec: {topicName: shop.a, partitions: 3, replicas: 2, config: {segment.bytes: 2000000}}
    status: {conditions: []}
kind: List
---
kind: Kafka
metadata: {name: c}
spec: {kafka: {replicas: 3}}
---
kind: KafkaUser
metadata: {name: my-user}
spec:
  authentication: {type: scram-sha-512}
  quotas: {producerByteRate: 5}
---
kind: KafkaUser
metadata: {name: device}
spec:
  authentication: {type: tls-external}
  authorization:
    type: simple
    acls:
      - {resource: {type: topic, name: shop., patternType: prefix}, operations: [Read], type: deny, host: 10.0.0.1}
      - {resource: {type: cluster}, operation: IdempotentWrite}
";
    assert_eq!(
        planned(text, &cluster(&[])),
        [
            "~ topic shop.a partitions: 2 -> 3",
            "~ topic shop.a segment.bytes: default -> 2000000",
            "+ user my-user SCRAM-SHA-512",
            "+ ACL deny User:CN=device Read on topic prefix shop. from 10.0.0.1",
            "+ ACL allow User:CN=device IdempotentWrite on cluster kafka-cluster",
            "+ quota of user my-user producer_byte_rate=5",
        ]
    );
    assert!(
        error("kind: KafkaTopic\nmetadata: {name: a}\nspec:\n  partition: 3\n").starts_with("f.yaml:4: ")
    );
    assert!(error("kind: KafkaTopics\nmetadata: {name: a}\n").contains("did you mean KafkaTopic?"));
}

#[test]
fn aliases_cannot_multiply_a_small_file() {
    let levels: String = (1..12)
        .map(|at| format!("k{at}: &a{at} [{}]\n", vec![format!("*a{}", at - 1); 9].join(",")))
        .collect();
    assert!(error(&format!("kind: ConfigMap\nk0: &a0 [x]\n{levels}")).starts_with("f.yaml"));
}
