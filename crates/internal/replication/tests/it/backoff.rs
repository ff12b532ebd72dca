//! A follower's backoff after a failure.

use ottla_replication::Follower;
use ottla_replication::follower::{LogEnds, Next, Settings};

#[test]
fn a_follower_waits_even_if_the_backoff_is_zero() {
    let ends = LogEnds { start: 0, end: 10, last_epoch: Some(1) };
    let mut follower = Follower::new(1, 1, Settings { fetch_backoff_ms: 0 }, ends, 10);
    follower.delay(100);
    assert!(matches!(follower.next(100), Next::Wait { until_ms: 101 }));
    assert!(matches!(follower.next(101), Next::Fetch(_)));
}
