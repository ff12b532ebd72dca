//! Tests of the rules for problems and fault tolerance.

use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_protocol::messages::{DescribeClusterResponse, DescribeQuorumResponse, MetadataResponse};
use ottla_status::problem::FailureEffect;
use ottla_status::report::{
    DamagedReplica, DiskLevel, MissingNode, MissingReason, NodeDisk, NodeReport, PartitionTier, ScrubReport,
    TierReport,
};
use serde_json::{Value, json};

use super::fetch::Described;
use super::*;

/// Voters that last caught up this long ago. The first leads.
fn quorum(ages_ms: &[i64]) -> Quorum {
    let member =
        |(id, age_ms): (i32, &i64)| Member { id, votes: true, lag: 0, caught_up_ms: 100_000 - age_ms };
    Quorum { leader: 1, epoch: 2, high_watermark: 9, members: (1..).zip(ages_ms).map(member).collect() }
}

/// Three running combined nodes, of which 1 and 2 share a rack.
fn three_nodes() -> Survey {
    let broker = |(id, rack): (i32, &str)| Broker {
        id,
        address: format!("h:{id}"),
        rack: Some(rack.to_owned()),
        fenced: false,
        leads: 0,
        replicas: 0,
        behind: 0,
    };
    let brokers = [(1, "a"), (2, "a"), (3, "b")].map(broker).to_vec();
    Survey {
        view: View { brokers, quorum: Some(quorum(&[0; 3])), ..View::default() },
        voters: Voters { leader: Some(1), ids: vec![1, 2, 3], ..Voters::default() },
        ..Survey::default()
    }
}

/// Adds a topic with one partition, which the first in-sync replica leads.
fn add_topic(survey: &mut Survey, name: &str, replicas: &[i32], isr: &[i32], min_isr: usize) {
    let partition = MetadataResponsePartition {
        leader_id: isr.first().copied().unwrap_or(-1),
        replica_nodes: replicas.to_vec(),
        isr_nodes: isr.to_vec(),
        ..Default::default()
    };
    let name = name.to_owned();
    survey.min_isr.insert(name.clone(), Some(min_isr));
    survey.metadata.push(MetadataResponseTopic {
        name: Some(name),
        partitions: vec![partition],
        ..Default::default()
    });
}

fn kill(survey: &mut Survey, id: i32) {
    survey.view.brokers[id as usize - 1].fenced = true;
    survey.voters.down.push(id);
}

fn problems(survey: &Survey) -> Vec<Value> {
    survey.findings().iter().map(|problem| serde_json::to_value(problem).unwrap()).collect()
}

fn kinds(survey: &Survey) -> Vec<String> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    problems(survey)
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
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[1, 2, 3], &[1, 2, 3], 2);
    add_topic(&mut survey, "capped", &[1], &[1], 2);
    assert!(problems(&survey).is_empty());
}

#[test]
fn a_dead_broker_is_the_cause_even_before_it_leaves_the_isrs() {
    let mut survey = three_nodes();
    add_topic(&mut survey, "__internal", &[1, 2, 3], &[1, 2, 3], 2);
    add_topic(&mut survey, "safe", &[1, 2, 3], &[1, 2, 3], 2);
    add_topic(&mut survey, "single", &[3], &[3], 1);
    add_topic(&mut survey, "strict", &[1, 3], &[1, 3], 2);
    kill(&mut survey, 3);
    assert_eq!(
        kinds(&survey),
        [
            "critical partitions_offline",
            "critical under_min_isr",
            "warning broker_down",
            "warning voters_down",
            "warning under_replicated"
        ]
    );
    let all = problems(&survey);
    assert_eq!(all[0]["details"]["partitions"]["down_brokers"], json!([3]));
    assert_eq!(all[3]["details"]["spare"], 0);
    assert_eq!(all[4]["details"]["partitions"]["topics"], json!(["safe", "__internal"]));
}

#[test]
fn a_failed_disk_is_told_apart_from_a_slow_follower() {
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[1, 2, 3, 9], &[1], 1);
    survey.metadata[0].partitions[0].offline_replicas = vec![2, 9];
    let partitions = &problems(&survey)[0]["details"]["partitions"];
    let causes = ["down_brokers", "failed_disk_brokers", "lagging_brokers"].map(|it| partitions[it].clone());
    assert_eq!(causes, [json!([9]), json!([2]), json!([3])]);
}

#[test]
fn a_reassignment_is_a_notice_unless_it_blocks_writes_or_a_replica_fails() {
    let moving = |replicas: &[i32], min_isr| {
        let mut survey = three_nodes();
        add_topic(&mut survey, "t", replicas, &[1], min_isr);
        survey.adding.insert("t".to_owned(), [(0, vec![replicas[0]])].into());
        kinds(&survey)
    };
    assert_eq!(moving(&[2, 1], 1), ["notice partitions_moving"]);
    assert_eq!(moving(&[2, 1], 2), ["critical moving_under_min_isr"]);
    assert_eq!(moving(&[2, 1, 3], 1), ["warning under_replicated"], "an old replica lags");
    assert_eq!(moving(&[9, 1], 2), ["critical under_min_isr"], "the target is down");
}

#[test]
fn tier_reports_become_problems_of_visible_topics() {
    let (mut survey, mut report) = (three_nodes(), TierReport::default());
    for (name, lag_ms, error) in
        [("hidden", 9_000_000, Some("x")), ("slow", 900_001, None), ("broken", 900_000, Some("y"))]
    {
        let mut one = PartitionTier::default();
        (one.topic, one.lag_ms, one.error) = (name.to_owned(), lag_ms, error.map(str::to_owned));
        report.partitions.push(one);
    }
    ["slow", "broken"].into_iter().for_each(|name| add_topic(&mut survey, name, &[1], &[1], 1));
    report.metadata_loaded = true;
    survey.tiers = [(1, report.clone()), (2, TierReport::default())].into();
    assert_eq!(kinds(&survey), ["warning tier_partitions_failing", "warning tier_upload_lag"]);
    let all = problems(&survey);
    assert_eq!(all[0]["details"]["error"], "y");
    assert_eq!(all[1]["details"]["partitions"]["topics"], json!(["slow"]));
    (report.store_error, report.metadata_loaded) = (Some("denied".to_owned()), false);
    survey.tiers.insert(1, report);
    assert_eq!(
        kinds(&survey),
        ["warning tier_store_failing", "warning tier_metadata_loading", "warning tier_upload_lag"]
    );
}

#[test]
fn a_quorum_without_a_majority_comes_first() {
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[2], &[2], 1);
    [2, 3].into_iter().for_each(|id| kill(&mut survey, id));
    assert_eq!(kinds(&survey)[..2], ["critical no_quorum", "critical partitions_offline"]);
    assert_eq!(survey.tolerance().spare_voters, None);
}

fn missing(node: i32, reason: MissingReason) -> (i32, Result<NodeReport, MissingNode>) {
    (node, Err(MissingNode { node, reason, detail: String::new() }))
}

#[test]
fn node_reports_become_problems() {
    let disk = |level| {
        let mut disk = NodeDisk::default();
        disk.level = level;
        disk
    };
    let mut report = NodeReport::default();
    report.disks = [DiskLevel::Ok, DiskLevel::Low, DiskLevel::Full].map(disk).to_vec();
    report.offline_dirs = vec!["/a".to_owned()];
    report.stalled_dirs = vec!["/b".to_owned()];
    let mut survey = three_nodes();
    survey.reports = [missing(1, MissingReason::Denied), missing(2, MissingReason::Unsupported)].into();
    assert!(problems(&survey).is_empty());
    assert_eq!(survey.unchecked(), [Unchecked::DeniedNodes { nodes: vec![1] }]);
    survey.reports =
        [(1, Ok(report)), missing(2, MissingReason::Refused), missing(3, MissingReason::Unreachable)].into();
    assert_eq!(
        kinds(&survey),
        [
            "critical disk_space",
            "warning clients_refused",
            "warning directory_offline",
            "warning directory_stalled",
            "notice broker_unreachable",
            "notice disk_space",
        ]
    );
    assert_eq!(survey.unchecked(), [Unchecked::SilentNodes { nodes: vec![3] }]);
}

#[test]
fn damage_that_stops_consumers_is_an_outage() {
    let damaged = |node, stuck_offset| {
        let (mut report, mut scrub) = (NodeReport::default(), ScrubReport::default());
        scrub.damaged_replicas = 1;
        report.scrub = Some(scrub);
        report.damaged =
            vec![DamagedReplica { node, topic: "t".to_owned(), stuck_offset, ..DamagedReplica::default() }];
        (node, Ok(report))
    };
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[1, 2], &[1], 1);
    for (stuck_offset, node, health) in
        [(None, 1, Health::Degraded), (Some(7), 2, Health::Degraded), (Some(7), 1, Health::Down)]
    {
        survey.reports = [damaged(node, stuck_offset)].into();
        assert_eq!(survey.health(), health);
        assert_eq!(problems(&survey)[1]["details"]["is_serving"], node != 1);
    }
    assert!(survey.problems()[0].1.contains("t-0 is damaged at offset 7"));
    survey.reports.values_mut().flatten().for_each(|report| report.damaged.clear());
    assert_eq!(kinds(&survey)[0], "warning more_replicas_damaged", "an older release, or a hidden topic");
}

#[test]
fn what_the_client_may_not_see_is_unchecked() {
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[1, 2, 3], &[1], 2);
    survey.min_isr.insert("t".to_owned(), None);
    survey.view.quorum = None;
    survey.find_down_nodes(Described::Denied, None);
    assert_eq!(survey.unchecked(), [Unchecked::Quorum, Unchecked::MinIsr { topics: 1 }]);
    assert_eq!(survey.problems(), [(Health::Degraded, "1 partition under-replicated: t-0".to_owned())]);
    assert_eq!(problems(&survey)[0]["details"]["is_serving"], false);
    assert_eq!(survey.tolerance().spare_voters, None);
}

/// Surveys a quorum whose members last caught up this long ago, and of whose brokers `silent` do not respond.
fn surveyed(ages_ms: &[i64], silent: &[i32]) -> Survey {
    let mut survey = three_nodes();
    survey.view.quorum = Some(quorum(ages_ms));
    survey.reports = silent.iter().map(|id| missing(*id, MissingReason::Unreachable)).collect();
    survey.find_down_nodes(Described::Quorum(DescribeQuorumResponse::default()), None);
    survey
}

#[test]
fn the_quorum_survives_what_its_living_voters_survive() {
    let first = |ages_ms: &[i64]| surveyed(ages_ms, &[]).problems().into_iter().next();
    assert_eq!((first(&[0, 400, 2_000]), first(&[0])), (None, None));
    let what = "controller 3 is unavailable: the metadata quorum cannot tolerate another failure";
    assert_eq!(first(&[0, 400, 10_000]), Some((Health::Degraded, what.to_owned())));
    let (health, what) = first(&[0, 5_000, 10_000]).unwrap();
    assert!(health == Health::Down && what.starts_with("controllers 2, 3 are unavailable"), "{what}");
    assert_eq!(surveyed(&[0, 0, 1_500, 0, 0], &[3]).survives(), Some(1), "a failed broker counts sooner");
    let mut survey = surveyed(&[0; 3], &[]);
    survey.view.brokers[2].fenced = true;
    assert!(survey.problems()[0].1.ends_with("kafka-cluster.sh unregister --id 3"));
}

#[test]
fn a_silent_broker_is_down_unless_the_controller_hears_from_it() {
    let survey = surveyed(&[0, 500, 2_000], &[2, 3]);
    assert_eq!(survey.brokers.iter().map(|it| survey.state_of(it)).collect::<Vec<_>>(), ["up", "up", "down"]);
    assert!(survey.problems().iter().any(|(_, what)| what == "broker 3 (h:3) is not responding"));
}

#[test]
fn a_cluster_without_a_controller_is_down_and_names_the_missing_one() {
    let gone = "no controller: 1@h:9093 unreachable since 2026-11-21 14:39:07 UTC (connection refused)";
    let mut response = DescribeQuorumResponse { error_code: 7, ..Default::default() };
    let timed_out = Described::Missing("no controller responded: REQUEST_TIMED_OUT".to_owned());
    assert_eq!(Described::of(Ok(response.clone())), timed_out);
    response.error_message = Some(gone.to_owned());
    let mut survey = three_nodes();
    survey.view.quorum = None;
    survey.find_down_nodes(Described::of(Ok(response)), None);
    assert_eq!(survey.problems(), [(Health::Down, gone.to_owned())]);
}

#[test]
fn replicas_are_counted_per_broker() {
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[1, 2, 3], &[1, 2], 1);
    let brokers =
        (1..=3).map(|broker_id| DescribeClusterBroker { broker_id, ..Default::default() }).collect();
    let nodes = DescribeClusterResponse { brokers, ..Default::default() };
    let view = View::of(&nodes, &MetadataResponse { topics: survey.metadata, ..Default::default() }, None);
    let carried: Vec<_> = view.brokers.iter().map(|it| (it.leads, it.replicas, it.behind)).collect();
    assert_eq!(carried, [(1, 1, 0), (0, 1, 0), (0, 1, 1)]);
}

#[test]
fn three_replicas_survive_any_node_but_not_the_larger_rack() {
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[1, 2, 3], &[1, 2, 3], 2);
    let tolerance = survey.tolerance();
    assert_eq!(effects(&tolerance.nodes), [("1", 0, 0, false), ("2", 0, 0, false), ("3", 0, 0, false)]);
    assert_eq!(effects(&tolerance.racks), [("a", 0, 1, true), ("b", 0, 0, false)]);
    assert_eq!((tolerance.spare_voters, &tolerance.racks[0].topics), (Some(1), &vec!["t".to_owned()]));
}

#[test]
fn after_a_failure_only_new_damage_is_counted() {
    let mut survey = three_nodes();
    add_topic(&mut survey, "t", &[1, 2, 3], &[1, 2], 2);
    add_topic(&mut survey, "already-offline", &[3], &[], 1);
    add_topic(&mut survey, "already-rejecting", &[1, 2, 3], &[1, 2], 3);
    add_topic(&mut survey, "single", &[2], &[2], 1);
    kill(&mut survey, 3);
    assert_eq!(effects(&survey.tolerance().nodes), [("1", 0, 1, true), ("2", 1, 1, true)]);
}

#[test]
fn controller_only_nodes_count_for_the_quorum_but_have_no_rack() {
    let voters = Voters { leader: Some(7), ids: vec![7], ..Voters::default() };
    let survey = Survey { voters, ..three_nodes() };
    let tolerance = survey.tolerance();
    assert_eq!(effects(&tolerance.nodes)[2..], [("3", 0, 0, false), ("7", 0, 0, true)]);
    assert_eq!(tolerance.nodes_without_rack, [7]);
}
