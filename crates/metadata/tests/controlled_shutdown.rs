//! A broker that is allowed to stop is fenced by the same decision, whatever the other brokers do.

mod support;

use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use support::Cluster;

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
    let mut cluster = Cluster::latest();
    cluster.start(&[1, 2, 3]);
    cluster.create_on("t", &[&[2, 1, 3]], &[]);
    assert!(!shut_down(&mut cluster, 2, false));
    assert!(cluster.alive(1) && !shut_down(&mut cluster, 2, false), "3 has not reported the new leader");
    assert!(shut_down(&mut cluster, 2, true));
    assert_eq!(listed(&cluster), [1, 3]);
    cluster.check();
}

#[test]
fn a_lost_broker_is_fenced_with_the_last_one_that_stops() {
    let mut cluster = Cluster::latest();
    cluster.start(&[1, 2]);
    let epoch = cluster.image().broker(2).unwrap().epoch;
    let decision = cluster.controller.fence_lost_broker(2, epoch);
    assert!(cluster.run(decision) && shut_down(&mut cluster, 1, false));
    assert!(listed(&cluster).is_empty());
    cluster.check();
}
