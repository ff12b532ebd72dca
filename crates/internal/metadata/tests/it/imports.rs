//! The import state of topics, and the topics that define mirrors.

use ottla_base::import::Phase::{Copying, Frozen, Ready, Releasing, Truncating};
use ottla_base::import::{CHANGE_KEY, EPOCH_JUMP, ImportState, Phase, STATE_KEY, TopicChange};
use ottla_metadata::controller::batches;
use ottla_metadata::image::ConfigResource;
use ottla_metadata::random::Seeded;
use ottla_metadata::{Decision, Delta, features};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ElectLeadersRequest;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::controller_registration_request::Feature;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::*;
use uuid::Uuid;

use crate::support::{Cluster, topic};

const OK: ErrorCode = ErrorCode::None;
const MIRROR: &str = "__ottla_mirror.dr";
const SECRET: &str = "ottla.mirror.source.config";
const DEFINITION: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("ottla.mirror.source", "a:9092"), (SECRET, "password=1")];

type Outcome = (ErrorCode, String);

fn outcome(code: i16, message: Option<String>) -> Outcome {
    (ErrorCode::from_i16(code).unwrap(), message.unwrap_or_default())
}

fn state(phase: Phase) -> ImportState {
    ImportState::new(phase, "mirror.dr", Uuid::from_u128(77))
}

fn stored<'a>(cluster: &'a Cluster, name: &str, key: &str) -> Option<&'a str> {
    cluster.image().configs.get(&ConfigResource::topic(name), key)
}

fn create(cluster: &mut Cluster, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Outcome {
    let configs = configs
        .iter()
        .map(|&(key, value)| CreatableTopicConfig { name: key.into(), value: Some(value.into()) });
    let result = cluster
        .create(vec![CreatableTopic { configs: configs.collect(), ..topic(name, partitions, 1) }])
        .remove(0);
    outcome(result.error_code, result.error_message)
}

fn create_copy(cluster: &mut Cluster, name: &str, partitions: i32) -> Outcome {
    create(cluster, name, partitions, &[(STATE_KEY, &state(Copying).to_string())])
}

/// Sets the keys that have a value, and deletes the others.
fn resource(name: &str, configs: &[(&str, Option<&str>)]) -> AlterConfigsResource {
    let config = |&(key, value): &(&str, Option<&str>)| AlterableConfig {
        name: key.into(),
        config_operation: i8::from(value.is_none()),
        value: value.map(str::to_owned),
    };
    AlterConfigsResource {
        resource_type: 2,
        resource_name: name.into(),
        configs: configs.iter().map(config).collect(),
    }
}

fn decide(cluster: &Cluster, resources: Vec<AlterConfigsResource>) -> Decision<Vec<Outcome>> {
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let decision = cluster.controller.view().incremental_alter_configs(&request, false);
    decision.map(|it| it.responses.into_iter().map(|it| outcome(it.error_code, it.error_message)).collect())
}

fn alter(cluster: &mut Cluster, name: &str, configs: &[(&str, Option<&str>)]) -> Outcome {
    let decision = decide(cluster, vec![resource(name, configs)]);
    assert!(decision.reply[0].0 == OK || decision.records.is_empty());
    cluster.run(decision).remove(0)
}

fn replace(cluster: &mut Cluster, name: &str, configs: &[(&str, &str)]) -> ErrorCode {
    use alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let configs =
        configs.iter().map(|&(key, value)| AlterableConfig { name: key.into(), value: Some(value.into()) });
    let resources = vec![AlterConfigsResource {
        resource_type: 2,
        resource_name: name.into(),
        configs: configs.collect(),
    }];
    let decision = cluster
        .controller
        .view()
        .alter_configs(&AlterConfigsRequest { resources, validate_only: false }, false);
    outcome(cluster.run(decision).responses[0].error_code, None).0
}

fn grow(cluster: &mut Cluster, name: &str, count: i32) -> ErrorCode {
    let topics = vec![CreatePartitionsTopic { name: name.into(), count, assignments: None }];
    let request = CreatePartitionsRequest { topics, ..Default::default() };
    let decision =
        cluster.controller.view().create_partitions(&request, &|_, _| true, &mut Seeded(1), &mut |_| true);
    outcome(cluster.run(decision).results[0].error_code, None).0
}

fn change(
    cluster: &Cluster,
    name: &str,
    from: Option<Phase>,
    to: Option<Phase>,
    epoch_step: i32,
) -> TopicChange {
    let mut change =
        TopicChange::new(cluster.image().topics.id_of(name).unwrap(), from.map(state), to.map(state));
    change.epoch_step = epoch_step;
    change
}

fn carrying(name: &str, change: &TopicChange) -> AlterConfigsResource {
    resource(name, &[(CHANGE_KEY, Some(&change.to_string()))])
}

fn apply(cluster: &mut Cluster, name: &str, change: &TopicChange) -> Outcome {
    alter(cluster, name, &[(CHANGE_KEY, Some(&change.to_string()))])
}

fn step(
    cluster: &mut Cluster,
    name: &str,
    from: Option<Phase>,
    to: Option<Phase>,
    epoch_step: i32,
) -> Outcome {
    let change = change(cluster, name, from, to, epoch_step);
    apply(cluster, name, &change)
}

/// Returns a cluster whose topic `t` has two partitions and is in this phase.
fn in_phase(phase: Option<Phase>) -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1]);
    create(&mut cluster, "t", 2, &[]);
    let mut from = None;
    for to in [Frozen, Truncating, Copying, Releasing, Ready].map(Some).into_iter().filter(|to| *to <= phase)
    {
        assert_eq!(step(&mut cluster, "t", from, to, if to > Some(Copying) { EPOCH_JUMP } else { 0 }).0, OK);
        from = to;
    }
    cluster
}

#[test]
fn only_the_documented_transitions_are_accepted() {
    let phases = [None, Some(Frozen), Some(Truncating), Some(Copying), Some(Releasing), Some(Ready)];
    // A row for each `from`, a column for each `to`: accepted with a small step, with a jump, with both, or never.
    let table = ["-sb---", "ssb---", "-ssb--", "---sj-", "----sj", "s----s"];
    for (from, row) in phases.into_iter().zip(table) {
        for (to, cell) in phases.into_iter().zip(row.chars()) {
            for (epoch_step, kind) in [(EPOCH_JUMP - 1, 's'), (EPOCH_JUMP, 'j')] {
                let mut cluster = in_phase(from);
                let before = cluster.partition("t", 1).leader_epoch;
                let (code, message) = step(&mut cluster, "t", from, to, epoch_step);
                let expected = match cell == kind || cell == 'b' {
                    true => (OK, to, before + epoch_step),
                    false => (ErrorCode::InvalidRequest, from, before),
                };
                let phase =
                    stored(&cluster, "t", STATE_KEY).map(|it| it.parse::<ImportState>().unwrap().phase);
                let found = (code, phase, cluster.partition("t", 1).leader_epoch);
                assert_eq!(found, expected, "{from:?} to {to:?} by {epoch_step}: {message}");
                cluster.check();
            }
        }
    }
}

#[test]
fn a_change_compares_the_topic_and_may_be_repeated() {
    let mut cluster = in_phase(Some(Copying));
    let fence = change(&cluster, "t", Some(Copying), Some(Releasing), EPOCH_JUMP);
    let mut other = fence.clone();
    other.topic_id = Uuid::from_u128(5);
    assert_eq!(apply(&mut cluster, "t", &other).0, ErrorCode::InvalidUpdateVersion);
    assert_eq!(apply(&mut cluster, "u", &fence).0, ErrorCode::UnknownTopicOrPartition);
    assert_eq!(apply(&mut cluster, "t", &fence).0, OK);
    let again = decide(&cluster, vec![carrying("t", &fence)]);
    assert_eq!((again.reply[0].0, again.records.len()), (OK, 0));
    assert_eq!(apply(&mut cluster, "t", &other).0, ErrorCode::InvalidUpdateVersion, "a recreated topic");
    let (code, message) = step(&mut cluster, "t", Some(Copying), Some(Copying), 1);
    assert!(
        code == ErrorCode::InvalidUpdateVersion && message.contains(&state(Releasing).to_string()),
        "{message}"
    );
}

#[test]
fn the_owner_changes_only_when_truncation_begins() {
    for (from, to, code) in [
        (Frozen, Truncating, OK),
        (Frozen, Frozen, ErrorCode::InvalidRequest),
        (Truncating, Truncating, ErrorCode::InvalidRequest),
        (Truncating, Copying, ErrorCode::InvalidRequest),
    ] {
        let mut cluster = in_phase(Some(from));
        let mut change = change(&cluster, "t", Some(from), None, 0);
        change.to = Some(ImportState::new(to, "mirror.back", Uuid::from_u128(78)));
        assert_eq!(apply(&mut cluster, "t", &change).0, code, "{from} to {to}");
    }
}

#[test]
fn raising_an_epoch_keeps_the_rest_of_the_partition_and_reaches_its_replicas() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    let configs = [(STATE_KEY, &*state(Copying).to_string()), ("min.insync.replicas", "3")];
    cluster.create_on("t", &[&[1, 2, 3], &[1, 2, 3]], &configs);
    cluster.alter_isr(1, ("t", 0), &[1, 2], |_| ());
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![1, 2, 4]) }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let decision = cluster.controller.view().alter_partition_reassignments(&request);
    cluster.run(decision);
    let mut expected = cluster.partition("t", 0).clone();
    assert!(expected.is_reassigning() && expected.elr() == [3]);

    let mut raise = change(&cluster, "t", Some(Copying), Some(Copying), 0);
    raise.min_epochs = vec![(0, 500), (0, 40), (1, 0)];
    let decision = decide(&cluster, vec![carrying("t", &raise)]);
    assert!(decision.atomic && decision.records.len() == 1);
    let mut delta = Delta::new(cluster.image().clone());
    delta.replay(&decision.records[0].0).unwrap();
    (expected.leader_epoch, expected.partition_epoch) = (500, expected.partition_epoch + 1);
    let (leader, follower) = (delta.local_changes(1), delta.local_changes(2));
    for local in [&leader.leaders[0], &follower.followers[0]] {
        assert_eq!((&local.partition, local.new_leader_epoch, local.moved_to), (&expected, true, None));
    }
    assert!(leader.deletes.is_empty() && delta.changes().created_topics().next().is_none());
    cluster.run(decision);
    cluster.check();

    raise.epoch_step = 7;
    assert_eq!(apply(&mut cluster, "t", &raise).0, OK);
    assert_eq!([0, 1].map(|index| cluster.partition("t", index).leader_epoch), [507, 7]);
}

#[test]
fn a_release_can_name_the_next_leader_epoch_near_the_limit() {
    let highest = i32::MAX - (1 << 21);
    let mut cluster = in_phase(Some(Releasing));
    let mut raise = change(&cluster, "t", Some(Releasing), Some(Releasing), 0);
    for (epoch, expected) in [(highest, OK), (highest + 2, ErrorCode::InvalidRequest), (highest + 1, OK)] {
        raise.min_epochs = vec![(0, epoch)];
        assert_eq!(apply(&mut cluster, "t", &raise).0, expected);
    }
}

#[test]
fn a_malformed_or_overflowing_change_has_no_effect() {
    let mut cluster = in_phase(Some(Copying));
    let valid = change(&cluster, "t", Some(Copying), Some(Releasing), EPOCH_JUMP);
    let text = valid.to_string();
    for configs in [
        &[(CHANGE_KEY, Some("nonsense"))][..],
        &[(CHANGE_KEY, None)],
        &[(CHANGE_KEY, Some(&*text)), ("retention.ms", Some("1"))],
    ] {
        assert_eq!(alter(&mut cluster, "t", configs).0, ErrorCode::InvalidRequest);
    }
    for (epoch_step, min_epochs) in
        [(i32::MAX, vec![]), (EPOCH_JUMP, vec![(1, i32::MAX)]), (EPOCH_JUMP, vec![(2, 1)])]
    {
        let mut change = valid.clone();
        (change.epoch_step, change.min_epochs, change.next_producer_id) = (epoch_step, min_epochs, 5_000);
        assert_eq!(apply(&mut cluster, "t", &change).0, ErrorCode::InvalidRequest);
    }
    let request =
        IncrementalAlterConfigsRequest { resources: vec![carrying("t", &valid)], validate_only: true };
    assert!(cluster.controller.view().incremental_alter_configs(&request, false).records.is_empty());
}

#[test]
fn the_allocator_only_rises_and_once_per_request() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let names = ["a", "b", "c"];
    for name in names {
        create_copy(&mut cluster, name, 1);
    }
    for (wanted, expected) in [
        ([0; 3], -1),
        ([900, 5_000, 5_000], 5_000),
        ([5_000, 1, 0], 5_000),
        ([i64::MAX; 3], 1 << 53),
        ([i64::MAX; 3], 1 << 53),
    ] {
        let resources = names.into_iter().zip(wanted).map(|(name, next_producer_id)| {
            let mut change = change(&cluster, name, Some(Copying), Some(Copying), 0);
            change.next_producer_id = next_producer_id;
            carrying(name, &change)
        });
        let decision = decide(&cluster, resources.collect());
        assert!(cluster.run(decision).iter().all(|(code, _)| *code == OK));
        assert_eq!(cluster.image().next_producer_id.0, expected);
    }
    cluster.check();
}

#[test]
fn a_change_that_exceeds_a_batch_is_a_metadata_transaction() {
    let mut cluster = Cluster::with_brokers(&[1]);
    create_copy(&mut cluster, "t", 6_000);
    assert_eq!(grow(&mut cluster, "t", 12_000), OK);
    let fence = change(&cluster, "t", Some(Copying), Some(Releasing), EPOCH_JUMP);
    let decision = decide(&cluster, vec![carrying("t", &fence)]);
    let first: Vec<_> =
        batches(&decision.records, decision.atomic).next().unwrap().iter().map(|it| it.0.clone()).collect();
    assert!(first.len() < 12_000);
    let mut broker = cluster.standby.clone();
    broker.batch(cluster.next_offset(), 1, 0, &first).unwrap();
    assert_eq!(broker.image(), cluster.image(), "no part of it shows");
    assert_eq!(cluster.run(decision)[0].0, OK);
    assert!(cluster.standby.image().partitions().all(|(.., partition)| partition.leader_epoch == EPOCH_JUMP));
}

#[test]
fn no_other_request_changes_the_state() {
    let mut cluster = in_phase(Some(Copying));
    create(&mut cluster, "plain", 1, &[]);
    let (copying, ready) = (state(Copying).to_string(), state(Ready).to_string());
    for value in ["nonsense", &ready, &format!(" {copying}")] {
        assert_eq!(create(&mut cluster, "u", 1, &[(STATE_KEY, value)]).0, ErrorCode::InvalidConfig);
    }
    for (name, value) in [("t", None), ("t", Some(&*ready)), ("plain", Some(&*copying))] {
        assert_eq!(alter(&mut cluster, name, &[(STATE_KEY, value)]).0, ErrorCode::InvalidConfig);
    }
    let fence = change(&cluster, "t", Some(Copying), Some(Releasing), EPOCH_JUMP).to_string();
    assert_eq!(create(&mut cluster, "u", 1, &[(CHANGE_KEY, &fence)]).0, ErrorCode::InvalidConfig);
    for config in [(STATE_KEY, &*ready), (CHANGE_KEY, &*fence)] {
        assert_eq!(replace(&mut cluster, "t", &[config]), ErrorCode::InvalidConfig);
    }
    assert_eq!(alter(&mut cluster, "t", &[("retention.bytes", Some("1"))]).0, OK);
    assert_eq!(replace(&mut cluster, "t", &[("retention.ms", "1")]), OK);
    assert_eq!([STATE_KEY, "retention.bytes"].map(|key| stored(&cluster, "t", key)), [Some(&*copying), None]);

    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() };
    let decision = cluster.controller.view().delete_topics(&request, 5, &|_, _| true, &mut |_| true);
    assert_eq!(cluster.run(decision).responses[0].error_code, 0);
    assert_eq!(stored(&cluster, "t", STATE_KEY), None);
}

#[test]
fn only_the_mirror_changes_the_cleanup_policy_of_its_copy() {
    let (mut cluster, copying) = (in_phase(Some(Copying)), state(Copying).to_string());
    let compact = ("cleanup.policy", Some("compact"));
    assert_eq!(alter(&mut cluster, "t", &[compact]).0, ErrorCode::InvalidConfig);
    assert_eq!(alter(&mut cluster, "t", &[compact, (STATE_KEY, Some(&copying))]).0, OK);
    assert_eq!(replace(&mut cluster, "t", &[(STATE_KEY, &copying)]), ErrorCode::InvalidConfig);
}

#[test]
fn partitions_are_added_only_before_the_release() {
    for (phase, code) in
        [(Copying, OK), (Releasing, ErrorCode::InvalidPartitions), (Ready, ErrorCode::InvalidPartitions)]
    {
        assert_eq!(grow(&mut in_phase(Some(phase)), "t", 3), code);
    }
}

#[test]
fn internal_topics_are_not_imported() {
    let mut cluster = Cluster::with_brokers(&[1]);
    for (name, configs) in
        [("__consumer_offsets", &[][..]), ("__remote_log_metadata", &[]), (MIRROR, &DEFINITION)]
    {
        assert_eq!(create_copy(&mut cluster, name, 1).0, ErrorCode::InvalidRequest);
        assert_eq!(create(&mut cluster, name, 1, configs).0, OK);
        assert_eq!(step(&mut cluster, name, None, Some(Frozen), 0).0, ErrorCode::InvalidRequest);
    }
}

#[test]
fn a_mirror_is_defined_only_by_a_safe_topic_of_its_own() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let with = |config| [&DEFINITION[..], &[config]].concat();
    for (name, configs) in [
        ("t", DEFINITION.to_vec()),
        ("__ottla_mirror.", DEFINITION.to_vec()),
        (MIRROR, Vec::new()),
        (MIRROR, DEFINITION[..1].to_vec()),
        (MIRROR, DEFINITION[1..].to_vec()),
        (MIRROR, with(("remote.storage.enable", "true"))),
        (MIRROR, with(("unclean.leader.election.enable", " TRUE"))),
    ] {
        assert_eq!(create(&mut cluster, name, 1, &configs).0, ErrorCode::InvalidConfig, "{name} {configs:?}");
    }
    assert_eq!(create(&mut cluster, MIRROR, 2, &DEFINITION).0, ErrorCode::InvalidPartitions);
    assert_eq!(create(&mut cluster, MIRROR, 1, &DEFINITION).0, OK);
    assert_eq!(grow(&mut cluster, MIRROR, 2), ErrorCode::InvalidPartitions);
    for config in [
        ("ottla.mirror.source", Some("b:9092")),
        ("ottla.mirror.source", None),
        ("cleanup.policy", Some("compact,delete")),
        ("cleanup.policy", None),
    ] {
        assert_eq!(alter(&mut cluster, MIRROR, &[config]).0, ErrorCode::InvalidConfig, "{config:?}");
    }
    assert_eq!(
        alter(&mut cluster, MIRROR, &[(SECRET, Some("new")), ("ottla.mirror.target", Some("paused"))]).0,
        OK
    );
    let selection = [("ottla.mirror.topics", Some("a")), ("ottla.mirror.exclude", Some("b"))];
    assert_eq!(alter(&mut cluster, MIRROR, &selection).0, OK);
    assert_eq!(replace(&mut cluster, MIRROR, &DEFINITION[..1]), OK);
    assert_eq!(stored(&cluster, MIRROR, SECRET), Some("new"));
    create(&mut cluster, "t", 1, &[]);
    assert_eq!(alter(&mut cluster, "t", &[(SECRET, Some("a"))]).0, ErrorCode::InvalidConfig);
}

#[test]
fn a_default_does_not_enable_unclean_elections_for_a_mirror() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.controller.settings_mut().static_unclean_leader_election = true;
    for (name, configs) in [("t", &[][..]), (MIRROR, &DEFINITION)] {
        cluster.create_on(name, &[&[1, 2]], configs);
        cluster.alter_isr(1, (name, 0), &[1], |_| ());
    }
    cluster.expire_except(&[2]);
    assert_eq!((cluster.state("t").0, cluster.state(MIRROR).0), (Some(2), None));
}

#[test]
fn only_an_operator_elects_uncleanly_for_schemas_and_copies_and_is_told_what_to_do() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    let unclean = ("unclean.leader.election.enable", "true");
    let state = ("ottla.import", "copying/mirror.dr/q1Sh-9_ISia_zwGINzRvyQ");
    for (name, configs) in [("_schemas", &[unclean][..]), ("copy", &[unclean, state]), ("plain", &[])] {
        cluster.create_on(name, &[&[1, 2]], configs);
        cluster.alter_isr(1, (name, 0), &[1], |_| ());
    }
    cluster.expire_except(&[2]);
    assert_eq!(["_schemas", "copy"].map(|name| cluster.state(name).0), [None; 2]);
    assert!(cluster.controller.elect_unclean_leaders().records.is_empty());
    let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
    let decision = cluster.controller.elect_leaders(&request);
    let response = cluster.run(decision);
    assert_eq!(["_schemas", "copy", "plain"].map(|name| cluster.state(name).0), [Some(2); 3]);
    let remedy = |at: usize| {
        response.replica_election_results[at].partition_result[0].error_message.clone().unwrap_or_default()
    };
    assert!(
        remedy(0).contains("If schemas are lost") && remedy(1).contains("delete the topic"),
        "{response:?}"
    );
    assert_eq!(remedy(2), "");
}

/// Checks that nothing can start, for a reason that contains `reason`.
fn assert_cannot_start(cluster: &mut Cluster, reason: &str) {
    create(cluster, "plain", 1, &[]);
    let starts = [
        create_copy(cluster, "t", 1),
        create(cluster, MIRROR, 1, &DEFINITION),
        step(cluster, "plain", None, Some(Frozen), 0),
        step(cluster, "plain", None, Some(Truncating), 0),
    ];
    for (code, message) in starts {
        assert!(code == ErrorCode::InvalidConfig && message.contains(reason), "{code}: {message}");
    }
}

#[test]
fn every_registered_node_must_be_able_to_import() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let mut apache = cluster.registration(2);
    apache.features.retain(|feature| feature.name != features::IMPORT);
    assert_eq!(cluster.register(&apache).error_code, 0);
    assert!(cluster.image().broker(2).unwrap().fenced);
    assert_cannot_start(&mut cluster, "broker 2");
    cluster.start(&[2]);

    let register = |cluster: &mut Cluster, features| {
        let request = ControllerRegistrationRequest { controller_id: 9, features, ..Default::default() };
        let decision = cluster.controller.view().register_controller(&request);
        cluster.run(decision);
    };
    register(&mut cluster, Vec::new());
    assert_cannot_start(&mut cluster, "controller 9");
    let name = features::IMPORT.to_owned();
    register(&mut cluster, vec![Feature { name, min_supported_version: 0, max_supported_version: 1 }]);

    assert_eq!(step(&mut cluster, "plain", None, Some(Frozen), 0).0, OK);
    assert_eq!(cluster.register(&apache).error_code, ErrorCode::UnsupportedVersion.code());
    let why = cluster.controller.view().registration_error(
        &apache,
        cluster.controller.sessions().unwrap(),
        cluster.context(4),
    );
    assert!(why.unwrap().to_string().contains("topic plain"));
    assert_eq!(step(&mut cluster, "plain", Some(Frozen), None, 0).0, OK);
    assert_eq!(cluster.register(&apache).error_code, 0);

    let mut old = Cluster::at(14);
    old.start(&[1]);
    assert_cannot_start(&mut old, "metadata.version 3.7");
}

#[test]
fn the_checkpoint_protects_the_schemas_until_it_is_deleted_or_a_failback_begins() {
    const KEY: &str = "ottla.schema.registry.checkpoint";
    const REFUSED: ErrorCode = ErrorCode::PolicyViolation;
    let set = |cluster: &mut Cluster, value: Option<&str>| {
        let (code, _) = crate::single_node::alter(cluster, 4, "", &[(KEY, value.is_none().into(), value)]);
        assert_eq!(code, 0);
    };
    let delete = |cluster: &mut Cluster, name: &str| {
        let request = DeleteTopicsRequest { topic_names: vec![name.into()], ..Default::default() };
        let decision = cluster.controller.view().delete_topics(&request, 5, &|_, _| true, &mut |_| true);
        outcome(cluster.run(decision).responses[0].error_code, None).0
    };
    let mut cluster = Cluster::with_brokers(&[1]);
    for name in ["s", "s2", "t", "u"] {
        create(&mut cluster, name, 1, &[("cleanup.policy", "compact")]);
    }
    set(&mut cluster, Some("s/ID/3"));
    let everything = alter_configs_request::AlterConfigsResource { resource_type: 4, ..Default::default() };
    let request = AlterConfigsRequest { resources: vec![everything], validate_only: false };
    let decision = cluster.controller.view().alter_configs(&request, false);
    cluster.run(decision);
    for policy in [Some("delete"), Some("compact,delete"), None] {
        assert_eq!(alter(&mut cluster, "s", &[("cleanup.policy", policy)]).0, REFUSED, "{policy:?}");
    }
    assert_eq!(replace(&mut cluster, "s", &[("retention.ms", "1")]), REFUSED);
    assert_eq!(replace(&mut cluster, "s", &[("retention.ms", "1"), ("cleanup.policy", "compact")]), OK);
    assert_eq!(grow(&mut cluster, "s", 2), REFUSED);
    assert_eq!([delete(&mut cluster, "s"), delete(&mut cluster, "s2")], [REFUSED, OK]);
    set(&mut cluster, None);
    assert_eq!(delete(&mut cluster, "s"), OK);

    for (name, owner, expected) in [("t", "restore.x", REFUSED), ("u", "mirror.dr", OK)] {
        set(&mut cluster, Some(&format!("{name}/ID/3")));
        let mut change = change(&cluster, name, None, None, 0);
        change.to = Some(ImportState::new(Truncating, owner, Uuid::from_u128(77)));
        assert_eq!(apply(&mut cluster, name, &change).0, OK);
        assert_eq!(delete(&mut cluster, name), expected, "{owner}");
    }
}
