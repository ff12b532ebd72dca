//! A broker that is allowed to stop is fenced by the same decision, whatever the other brokers do.

use crate::support::Cluster;
use ottla_metadata::decide::BrokerState;
use ottla_metadata::features;
use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;

fn shut_down(cluster: &mut Cluster, id: i32, want_fence: bool) -> bool {
    let request =
        BrokerHeartbeatRequest { want_fence, want_shut_down: true, ..cluster.heartbeat_request(id) };
    cluster.heartbeat(&request).should_shut_down
}

fn listed(cluster: &Cluster) -> Vec<i32> {
    cluster.image().alive_brokers("PLAINTEXT").map(|(broker, _)| broker.id).collect()
}

#[test]
fn a_broker_that_cannot_wait_for_a_silent_peer_is_fenced_on_request() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[2, 1, 3]], &[]);
    assert!(!shut_down(&mut cluster, 2, false));
    assert!(cluster.alive(1) && !shut_down(&mut cluster, 2, false), "3 has not reported the new leader");
    assert!(shut_down(&mut cluster, 2, true));
    assert_eq!(listed(&cluster), [1, 3]);
    cluster.check();
}

#[test]
fn a_lost_broker_is_fenced_with_the_last_one_that_stops() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    let epoch = cluster.image().broker(2).unwrap().epoch;
    let decision = cluster.controller.fence_lost_broker(2, epoch);
    assert!(cluster.run(decision) && shut_down(&mut cluster, 1, false));
    assert!(listed(&cluster).is_empty());
    cluster.check();
}

#[test]
fn a_silent_broker_keeps_a_pinned_topic_when_another_one_leaves_the_isr() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let topic = cluster.create_on("pinned", &[&[1, 2, 3]], &[]);
    cluster.create_on("other", &[&[1, 2, 3]], &[]);
    cluster.controller.settings_mut().stale_grant_ms = Some(500);
    let mut request = cluster.registration(1);
    request.features.extend([features::short_lease(1_500), features::pin(Some(topic))]);
    let epoch = cluster.register(&request).broker_epoch;
    let decision = cluster.controller.fence_silent_broker(1, epoch, i64::MAX);
    assert!(cluster.run(decision));
    shut_down(&mut cluster, 2, true);
    assert_eq!(cluster.state("pinned"), (Some(1), vec![1, 3], vec![]));
    assert_eq!(cluster.state("other").0, Some(3));
    cluster.expire_except(&[3]);
    assert_eq!(cluster.state("pinned").0, Some(3));
    cluster.check();
}

#[test]
fn a_controlled_shutdown_moves_leaders_and_waits_for_the_others() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[]);
    assert!(!shut_down(&mut cluster, 1, false));
    assert_eq!(cluster.state("t"), (Some(2), vec![2, 3], vec![]));
    assert!(cluster.image().broker(1).unwrap().in_controlled_shutdown);
    let last = cluster.next_offset() - 1;
    assert_eq!(cluster.controller.sessions().unwrap().shutdown_offset(1), Some(last));
    let mut behind = cluster.heartbeat_request(2);
    behind.current_metadata_offset = last - 1;
    cluster.heartbeat(&behind);
    assert!(cluster.alive(3));
    assert!(!shut_down(&mut cluster, 1, false), "2 has not read that it leads");
    assert!(cluster.alive(2));
    assert!(shut_down(&mut cluster, 1, false));
    assert_eq!(cluster.controller.sessions().unwrap().state(1), Some(BrokerState::Fenced));
    assert_eq!(listed(&cluster), [2, 3], "fenced by the decision that lets it stop");
    assert!(shut_down(&mut cluster, 3, false), "3 leads nothing and may go at once");
    cluster.check();
}

#[test]
fn a_leaving_broker_gets_new_replicas_only_where_there_are_too_few_others() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2]], &[]);
    assert!(!shut_down(&mut cluster, 1, false));
    let results = cluster.create(vec![crate::support::topic("u", 6, 2)]);
    assert_eq!(results[0].error_code, 0);
    let topic = cluster.image().topics.by_name("u").unwrap();
    assert!(topic.partitions.values().all(|p| !p.replicas.contains(&1)));
    let results = cluster.create(vec![crate::support::topic("v", 1, 3)]);
    assert_eq!(results[0].error_code, 0);
    assert_eq!(cluster.partition("v", 0).replicas.len(), 3);
    assert!(!cluster.partition("v", 0).isr.contains(&1));
    // Like any broker that is temporarily stopped.
    cluster.expire_except(&[2, 3]);
    assert_eq!(cluster.create(vec![crate::support::topic("w", 1, 3)])[0].error_code, 0);
}
