//! Tests of the health rules on snapshots built from responses.

use super::*;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

fn view(leader: i32, isr: &[i32], least: &str, fenced: bool) -> View {
    let brokers = (1..=3)
        .map(|id| DescribeClusterBroker {
            broker_id: id,
            host: "h".into(),
            port: 9090 + id,
            rack: None,
            is_fenced: fenced && id == 3,
        })
        .collect();
    let nodes = DescribeClusterResponse { cluster_id: "c".into(), brokers, ..Default::default() };
    let partition = MetadataResponsePartition {
        leader_id: leader,
        replica_nodes: vec![1, 2, 3],
        isr_nodes: isr.to_vec(),
        ..Default::default()
    };
    let topic =
        MetadataResponseTopic { name: Some("t".into()), partitions: vec![partition], ..Default::default() };
    let metadata = MetadataResponse { topics: vec![topic], ..Default::default() };
    let config = DescribeConfigsResourceResult {
        name: MIN_ISR.into(),
        value: Some(least.into()),
        ..Default::default()
    };
    let result =
        DescribeConfigsResult { resource_name: "t".into(), configs: vec![config], ..Default::default() };
    View::of(
        &nodes,
        &metadata,
        None,
        &DescribeConfigsResponse { results: vec![result], ..Default::default() },
    )
}

#[test]
fn the_worst_of_a_partition_counts() {
    assert_eq!(view(1, &[1, 2, 3], "2", false).health(), Health::Healthy);
    assert_eq!(view(1, &[1, 2], "2", false).health(), Health::Degraded);
    assert_eq!(view(1, &[1], "2", false).health(), Health::Down);
    assert_eq!(view(-1, &[1], "1", false).count(PartitionHealth::Offline), 1);
    assert_eq!(view(1, &[1, 2, 3], "2", true).health(), Health::Degraded);
}

#[test]
fn min_insync_replicas_above_the_replicas_is_all_of_them() {
    // As on the leader, a partition with one replica accepts writes whatever `min.insync.replicas` is.
    let mut view = view(1, &[1, 2, 3], "5", false);
    assert_eq!(view.health(), Health::Healthy);
    view = self::view(1, &[1, 2], "5", false);
    assert_eq!(view.count(PartitionHealth::UnderMinIsr), 1);
}

#[test]
fn the_quorum_survives_what_its_living_voters_survive() {
    let member = |id, caught_up_ms| Member { id, votes: true, lag: 0, caught_up_ms };
    let quorum = |members| Quorum { leader: 1, epoch: 2, high_watermark: 9, members };
    let mut view = view(1, &[1, 2, 3], "1", false);
    assert_eq!(view.survives(), None);
    view.quorum = Some(quorum(vec![member(1, 100_000), member(2, 99_600), member(3, 99_000)]));
    assert_eq!((view.survives(), view.health()), (Some(1), Health::Healthy));
    // One voter is unresponsive.
    view.quorum = Some(quorum(vec![member(1, 100_000), member(2, 99_600), member(3, 90_000)]));
    assert_eq!((view.survives(), view.voters_away()), (Some(0), vec![3]));
    let what = "controller 3 is unavailable: the metadata quorum cannot tolerate another failure".to_owned();
    assert_eq!(view.problems(), [(Health::Degraded, what)]);
    // Two are unresponsive, and the leader has not resigned yet.
    view.quorum = Some(quorum(vec![member(1, 100_000), member(2, 95_000), member(3, 90_000)]));
    assert_eq!((view.survives(), view.health()), (None, Health::Down));
    assert!(
        view.problems()[0]
            .1
            .starts_with("controllers 2, 3 are unavailable: the metadata quorum has no majority")
    );
    // Five voters. One whose broker is fenced counts as unavailable sooner, but not while it fetches.
    let five = |third| (1..=5).map(|id| member(id, if id == 3 { third } else { 100_000 })).collect();
    view.quorum = Some(quorum(five(98_500)));
    view.brokers[2].fenced = true;
    assert_eq!((view.survives(), view.voters_away()), (Some(1), vec![3]));
    view.quorum = Some(quorum(five(99_600)));
    assert_eq!((view.survives(), view.voters_away()), (Some(2), vec![]));
    assert!(view.problems().iter().any(|(_, what)| what.ends_with("kafka-cluster.sh unregister --id 3")));
    // A single voter.
    view.quorum = Some(quorum(vec![member(1, 100_000)]));
    assert_eq!(view.survives(), Some(0));
}

#[test]
fn suspect_brokers_are_probed() {
    let member = |id, caught_up_ms| Member { id, votes: false, lag: 0, caught_up_ms };
    let members = vec![member(1, 100_000), member(2, 99_500), member(3, 98_000)];
    let mut view = view(1, &[1, 2, 3], "1", false);
    assert_eq!(view.suspects(), Vec::<i32>::new(), "no suspects without quorum information");
    view.quorum = Some(Quorum { leader: 1, epoch: 2, high_watermark: 9, members });
    assert_eq!(view.suspects(), [3]);
    let quorum = view.quorum.take();
    view = View { quorum, ..self::view(1, &[1, 3], "1", false) };
    assert_eq!(view.suspects(), [2, 3], "out of the ISR of all its partitions");
    view = View { no_quorum: Some("no controller".to_owned()), ..self::view(1, &[1, 2, 3], "1", true) };
    assert_eq!(view.suspects(), [1, 2], "no active controller; broker 3 is already fenced");
}

#[test]
fn what_a_dead_broker_leads_is_not_served() {
    let mut view = view(3, &[1, 2, 3], "1", true);
    assert_eq!((view.count(PartitionHealth::Offline), view.health()), (1, Health::Down));
    assert_eq!(
        self::view(1, &[1, 2, 3], "3", true).count(PartitionHealth::UnderMinIsr),
        1,
        "a fenced broker does not count as in sync"
    );
    assert_eq!(view.state_of(&view.brokers[2]), "fenced");
    view.no_quorum = Some("no controller".to_owned());
    assert_eq!(view.state_of(&view.brokers[2]), "down");
    assert!(view.problems().iter().any(|(_, what)| what == "broker 3 (h:9093) is not responding"));
}

#[test]
fn a_cluster_without_a_controller_is_down_and_says_which_is_missing() {
    let gone = "no controller: 1@h:9093 unreachable since 2026-11-21 14:39:07 UTC (connection refused)";
    let mut response = DescribeQuorumResponse { error_code: 7, ..Default::default() };
    assert_eq!(
        no_quorum(&Ok(response.clone())).as_deref(),
        Some("no controller responded: REQUEST_TIMED_OUT")
    );
    response.error_message = Some(gone.to_owned());
    let mut view = view(1, &[1, 2, 3], "1", false);
    view.no_quorum = no_quorum(&Ok(response));
    assert_eq!(view.problems(), [(Health::Down, gone.to_owned())]);
    assert_eq!(no_quorum(&Ok(DescribeQuorumResponse::default())), None);
}

#[test]
fn replicas_are_counted_per_broker() {
    let view = view(1, &[1, 2], "1", false);
    let carried: Vec<_> = view.brokers.iter().map(|b| (b.leads, b.replicas, b.behind)).collect();
    assert_eq!(carried, [(1, 1, 0), (0, 1, 0), (0, 1, 1)]);
    assert_eq!(view.problems()[0].1, "1 partition under-replicated: t-0");
}
