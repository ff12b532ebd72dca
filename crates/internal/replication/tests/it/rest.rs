//! An idle partition: followers keep fetching, but the leader state machine is not told of each fetch.

use ottla_replication::leader::{Assignment, LogEnds, Settings};
use ottla_replication::{Broker, BrokerId, Brokers, Leader};

/// The time of broker 2's last fetch.
struct Heard(Option<i64>);

impl Brokers for Heard {
    fn broker(&self, _: BrokerId) -> Option<Broker> {
        Some(Broker { epoch: 1, fenced: false, shutting_down: false })
    }

    fn last_fetch_ms(&self, _: BrokerId) -> Option<i64> {
        self.0
    }
}

const LAG: i64 = 30_000;

fn leader() -> Leader {
    let settings = Settings { min_insync_replicas: 1, replica_lag_time_max_ms: LAG };
    let assignment =
        Assignment { leader_epoch: 1, replicas: vec![1, 2], isr: vec![1, 2], ..Assignment::default() };
    let ends = LogEnds { start: 0, end: 10, high_watermark: 10 };
    let (mut leader, _) = Leader::new(1, 1, settings, assignment, ends, &Heard(None), 0);
    leader.follower_fetched(2, 1, 10, 0, &Heard(None), 0).map(drop).expect("a replica");
    leader
}

#[test]
fn the_first_append_after_an_idle_period_does_not_shrink_the_isr() {
    let (mut leader, later) = (leader(), 10 * LAG);
    assert!(leader.out_of_sync(later).is_empty(), "it has everything");
    let brokers = Heard(Some(later - 400));
    let _ = leader.appended(11, &brokers, later);
    assert!(leader.poll(&brokers, later + 1).proposal.is_none());
    // From here on, the follower must fetch this partition to stay in sync.
    assert!(leader.out_of_sync(later - 400 + LAG).is_empty());
    assert_eq!(leader.out_of_sync(later - 400 + LAG + 1), [2]);
}

#[test]
fn a_silent_follower_leaves_the_isr_after_the_next_append() {
    let (mut leader, later) = (leader(), 10 * LAG);
    let _ = leader.appended(11, &Heard(Some(5)), later);
    assert_eq!(leader.out_of_sync(later + 1), [2]);
    let mut leader = self::leader();
    let _ = leader.appended(11, &Heard(None), later);
    assert_eq!(leader.out_of_sync(later + 1), [2]);
}

#[test]
fn a_follower_that_drops_the_partition_leaves_the_isr_early() {
    let brokers = Heard(Some(0));
    let mut leader = leader();
    assert!(leader.follower_left(2, 100, &brokers, 200).proposal.is_none(), "it has everything");
    let _ = leader.appended(11, &brokers, 300);
    let shrink = leader.poll(&brokers, 301).proposal.expect("2 is behind, and does not fetch");
    assert_eq!(shrink.isr.iter().map(|member| member.id).collect::<Vec<_>>(), [1]);
    let mut leader = self::leader();
    let _ = leader.appended(11, &brokers, 300);
    let _ = leader.follower_fetched(2, 1, 10, 0, &brokers, 350).unwrap();
    assert!(leader.follower_left(2, 320, &brokers, 400).proposal.is_none(), "it has come back");
}
