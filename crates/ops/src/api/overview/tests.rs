//! Tests of the problem and fault tolerance rules.

use ottla_client::overview::{self, Survey};
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_status::report::{DiskLevel, NodeDisk, NodeReport, PartitionTier, TierReport};
use serde_json::{Value, json};

use super::ClusterView;
use super::facts::{BrokerFacts, Facts, QuorumFacts};
use super::problems::find;
use super::tolerance::{FailureEffect, FaultTolerance};
use crate::node_report::{MissingNode, MissingReason};
use crate::offset_metrics::{GroupLag, LagGrowth};

/// Three running combined nodes, of which 1 and 2 share a rack.
fn three_nodes() -> Facts {
    let broker = |rack: &str| BrokerFacts { rack: Some(rack.to_owned()), ..BrokerFacts::default() };
    Facts {
        brokers: [(1, broker("a")), (2, broker("a")), (3, broker("b"))].into(),
        quorum: QuorumFacts { leader: Some(1), voters: vec![1, 2, 3], down: Vec::new() },
        ..Facts::default()
    }
}

/// Adds a topic with one partition, which the first in-sync replica leads.
fn add_topic(facts: &mut Facts, name: &str, replicas: &[i32], isr: &[i32], min_isr: usize) {
    let partition = MetadataResponsePartition {
        leader_id: isr.first().copied().unwrap_or(-1),
        replica_nodes: replicas.to_vec(),
        isr_nodes: isr.to_vec(),
        ..Default::default()
    };
    let name = name.to_owned();
    facts.min_isr.insert(name.clone(), Some(min_isr));
    facts.topics.push(MetadataResponseTopic {
        name: Some(name),
        partitions: vec![partition],
        ..Default::default()
    });
}

fn kill(facts: &mut Facts, id: i32) {
    facts.brokers.get_mut(&id).unwrap().is_down = true;
    facts.quorum.down.push(id);
}

fn problems(facts: &Facts) -> Vec<Value> {
    find(facts, Vec::new()).iter().map(|problem| serde_json::to_value(problem).unwrap()).collect()
}

fn kinds(facts: &Facts) -> Vec<String> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    problems(facts)
        .iter()
        .map(|it| format!("{} {}", text(&it["severity"]), text(&it["details"]["kind"])))
        .collect()
}

/// Returns each effect as its name, offline partitions, partitions under min ISR, and loss of the quorum.
fn effects(all: &[FailureEffect]) -> Vec<(&str, usize, usize, bool)> {
    all.iter().map(|it| (it.name.as_str(), it.offline, it.under_min_isr, it.loses_quorum)).collect()
}

#[test]
fn a_healthy_cluster_has_no_problems() {
    let mut facts = three_nodes();
    add_topic(&mut facts, "t", &[1, 2, 3], &[1, 2, 3], 2);
    add_topic(&mut facts, "capped", &[1], &[1], 2);
    assert!(problems(&facts).is_empty());
}

#[test]
fn a_dead_broker_is_the_cause_even_before_it_leaves_the_isrs() {
    let mut facts = three_nodes();
    add_topic(&mut facts, "__internal", &[1, 2, 3], &[1, 2, 3], 2);
    add_topic(&mut facts, "safe", &[1, 2, 3], &[1, 2, 3], 2);
    add_topic(&mut facts, "single", &[3], &[3], 1);
    add_topic(&mut facts, "strict", &[1, 3], &[1, 3], 2);
    kill(&mut facts, 3);
    assert_eq!(
        kinds(&facts),
        [
            "critical partitions_offline",
            "critical under_min_isr",
            "warning broker_down",
            "warning voters_down",
            "warning under_replicated"
        ]
    );
    let all = problems(&facts);
    assert_eq!(all[0]["details"]["partitions"]["down_brokers"], json!([3]));
    assert_eq!(all[3]["details"]["spare"], 0);
    assert_eq!(all[4]["details"]["partitions"]["topics"], json!(["safe", "__internal"]));
}

#[test]
fn a_failed_disk_is_told_apart_from_a_slow_follower() {
    let mut facts = three_nodes();
    add_topic(&mut facts, "t", &[1, 2, 3, 9], &[1], 1);
    facts.topics[0].partitions[0].offline_replicas = vec![2, 9];
    let partitions = &problems(&facts)[0]["details"]["partitions"];
    let causes = ["down_brokers", "failed_disk_brokers", "lagging_brokers"].map(|it| partitions[it].clone());
    assert_eq!(causes, [json!([9]), json!([2]), json!([3])]);
}

#[test]
fn a_reassignment_is_a_notice_unless_it_blocks_writes_or_a_replica_fails() {
    let moving = |replicas: &[i32], min_isr| {
        let mut facts = three_nodes();
        add_topic(&mut facts, "t", replicas, &[1], min_isr);
        facts.adding.insert("t".to_owned(), [(0, vec![replicas[0]])].into());
        kinds(&facts)
    };
    assert_eq!(moving(&[2, 1], 1), ["notice partitions_moving"]);
    assert_eq!(moving(&[2, 1], 2), ["critical moving_under_min_isr"]);
    assert_eq!(moving(&[2, 1, 3], 1), ["warning under_replicated"], "an old replica lags");
    assert_eq!(moving(&[9, 1], 2), ["critical under_min_isr"], "the target is down");
}

#[test]
fn tier_reports_become_problems_of_visible_topics() {
    let (mut facts, mut report) = (three_nodes(), TierReport::default());
    for (name, lag_ms, error) in
        [("hidden", 9_000_000, Some("x")), ("slow", 900_001, None), ("broken", 900_000, Some("y"))]
    {
        let mut one = PartitionTier::default();
        (one.topic, one.lag_ms, one.error) = (name.to_owned(), lag_ms, error.map(str::to_owned));
        report.partitions.push(one);
    }
    ["slow", "broken"].into_iter().for_each(|name| add_topic(&mut facts, name, &[1], &[1], 1));
    report.metadata_loaded = true;
    facts.tiers = [(1, report.clone()), (2, TierReport::default())].into();
    assert_eq!(kinds(&facts), ["warning tier_partitions_failing", "warning tier_upload_lag"]);
    let all = problems(&facts);
    assert_eq!(all[0]["details"]["error"], "y");
    assert_eq!(all[1]["details"]["partitions"]["topics"], json!(["slow"]));
    (report.store_error, report.metadata_loaded) = (Some("denied".to_owned()), false);
    facts.tiers.insert(1, report);
    assert_eq!(
        kinds(&facts),
        ["warning tier_store_failing", "warning tier_metadata_loading", "warning tier_upload_lag"]
    );
}

#[test]
fn a_quorum_without_a_majority_comes_first() {
    let mut facts = three_nodes();
    add_topic(&mut facts, "t", &[2], &[2], 1);
    [2, 3].into_iter().for_each(|id| kill(&mut facts, id));
    assert_eq!(kinds(&facts)[..2], ["critical no_quorum", "critical partitions_offline"]);
    assert_eq!(FaultTolerance::of(&facts).spare_voters, None);
}

#[test]
fn node_reports_become_problems() {
    let disk = |level, full_in_seconds| {
        let mut disk = NodeDisk::default();
        (disk.level, disk.total_bytes, disk.free_bytes, disk.full_in_seconds) =
            (level, 9, 1, full_in_seconds);
        disk
    };
    let disks = [
        (DiskLevel::Ok, Some(86_400)),
        (DiskLevel::Ok, Some(60)),
        (DiskLevel::Low, None),
        (DiskLevel::Full, None),
    ];
    let (mut report, mut newer) = (NodeReport::default(), NodeReport::default());
    report.disks = disks.map(|(level, seconds)| disk(level, seconds)).to_vec();
    (report.offline_dirs, report.stalled_dirs) = (vec!["/a".to_owned()], vec!["/b".to_owned()]);
    report.other_notices = vec!["t-0 is not compacted".to_owned()];
    newer.version = "2".to_owned();
    let missing = |node, reason| (node, Err(MissingNode { node, reason, detail: String::new() }));
    let mut facts = three_nodes();
    facts.reports = [missing(1, MissingReason::Denied), missing(2, MissingReason::Unsupported)].into();
    assert!(problems(&facts).is_empty());
    facts.reports = [(1, Ok(report)), (2, Ok(newer)), missing(3, MissingReason::Unreachable)].into();
    assert_eq!(
        kinds(&facts),
        [
            "critical disk_space",
            "warning broker_unreachable",
            "warning directory_offline",
            "warning directory_stalled",
            "warning disk_space",
            "notice disk_space",
            "notice node_notice",
            "notice mixed_versions"
        ]
    );
}

#[test]
fn growing_lag_names_running_groups_first_and_counts_the_rest() {
    let group = |id, seconds, members| {
        (id, GroupLag { records: 1, seconds, members: Some(members) }, LagGrowth { records: 1, period_ms: 1 })
    };
    let growing = [group("abandoned", 999, 0); 6].into_iter().chain([group("running", 60, 1)]).collect();
    let all = serde_json::to_value(find(&three_nodes(), growing)).unwrap();
    assert_eq!(
        [&all[0]["severity"], &all[0]["details"]["group"], &all[1]["severity"]],
        ["warning", "running", "notice"]
    );
    assert_eq!(all[5]["details"], json!({ "kind": "more_lag_growing", "groups": 2 }));
}

#[test]
fn three_replicas_survive_any_node_but_not_the_larger_rack() {
    let mut facts = three_nodes();
    add_topic(&mut facts, "t", &[1, 2, 3], &[1, 2, 3], 2);
    let tolerance = FaultTolerance::of(&facts);
    assert_eq!(effects(&tolerance.nodes), [("1", 0, 0, false), ("2", 0, 0, false), ("3", 0, 0, false)]);
    assert_eq!(effects(&tolerance.racks), [("a", 0, 1, true), ("b", 0, 0, false)]);
    assert_eq!((tolerance.spare_voters, &tolerance.racks[0].topics), (Some(1), &vec!["t".to_owned()]));
}

#[test]
fn after_a_failure_only_new_damage_is_counted() {
    let mut facts = three_nodes();
    add_topic(&mut facts, "t", &[1, 2, 3], &[1, 2], 2);
    add_topic(&mut facts, "already-offline", &[3], &[], 1);
    add_topic(&mut facts, "already-rejecting", &[1, 2, 3], &[1, 2], 3);
    add_topic(&mut facts, "single", &[2], &[2], 1);
    kill(&mut facts, 3);
    assert_eq!(effects(&FaultTolerance::of(&facts).nodes), [("1", 0, 1, true), ("2", 1, 1, true)]);
}

#[test]
fn controller_only_nodes_count_for_the_quorum_but_have_no_rack() {
    let facts =
        Facts { quorum: QuorumFacts { leader: Some(7), voters: vec![7], down: Vec::new() }, ..three_nodes() };
    let tolerance = FaultTolerance::of(&facts);
    assert_eq!(effects(&tolerance.nodes)[2..], [("3", 0, 0, false), ("7", 0, 0, true)]);
    assert_eq!(tolerance.nodes_without_rack, [7]);
}

#[test]
fn controller_reports_no_partition_health() {
    let quorum = overview::Quorum { leader: 1, epoch: 1, high_watermark: 9, members: Vec::new() };
    let view = Survey::from(overview::View {
        cluster_id: "c".to_owned(),
        brokers: Vec::new(),
        quorum: Some(quorum),
        no_quorum: None,
        topics: 0,
        partitions: 0,
        troubles: Default::default(),
    });
    assert_eq!(ClusterView::of(&view, false).health, Some("healthy"));
    let cluster_view = ClusterView::of(&view, true);
    assert_eq!((cluster_view.health, cluster_view.partitions), (None, None));
}
