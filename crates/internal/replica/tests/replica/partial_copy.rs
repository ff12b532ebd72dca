//! A new replica of a compacted topic, whose leader changes while it copies.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_config::topic::Cleanup;
use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_replica::{Checkpoints, log_config};

use crate::support::{Member, three};

fn replicate(member: &mut Member, offsets: &[i64]) {
    for offset in offsets {
        let mut batch = BatchBuilder::new(*offset).leader_epoch(1);
        batch.append(&NewRecord::new(1, Some(b"k"), Some(b"v")));
        member.replica.log_mut().unwrap().append_as_follower(0, 1, &batch.build()).unwrap();
    }
}

/// Replica 3 has copied offset 0 from replica 1. Replica 2 has these offsets.
fn copying(second: &[i64]) -> [Member; 3] {
    let [mut one, mut two, mut three] = three().map(|mut member| {
        let cleanup = Cleanup { compact: true, delete: false };
        member.config = Arc::new(TopicConfig { cleanup, ..TopicConfig::default() });
        member.replica.log_mut().unwrap().set_config(log_config(&member.config, 86_400_000).into());
        member
    });
    replicate(&mut one, &[0]);
    replicate(&mut two, second);
    one.lead(1, &[1]);
    three.follow(1, 1);
    three.fetch(&mut one).unwrap();
    assert_eq!((three.end(), three.high_watermark()), (1, 1));
    [one, two, three]
}

fn catch_up(follower: &mut Member, leader: &mut Member) {
    for _ in 0..2 {
        follower.fetch(leader).unwrap();
        follower.node.now_ms.set(follower.node.now_ms.get() + 1_000);
    }
}

#[test]
fn it_starts_again_if_the_next_leader_has_removed_records() {
    // Offset 1 was the tombstone of offset 0.
    let [_, mut two, mut three] = copying(&[2]);
    two.lead(2, &[2]);
    three.follow(2, 2);
    catch_up(&mut three, &mut two);
    assert_eq!(three.bytes(), two.bytes());
}

#[test]
fn it_continues_if_the_next_leader_has_every_later_record() {
    let [_, mut two, mut three] = copying(&[1, 2]);
    two.lead(2, &[2]);
    three.follow(2, 2);
    three.fetch(&mut two).unwrap();
    assert_eq!(three.end(), 3);
}

#[test]
fn a_replica_that_has_been_in_sync_continues_across_a_gap() {
    let [_, mut two, mut three] = copying(&[2]);
    let checkpointed = |member: &Member| Checkpoints::of(member.replica.log().unwrap()).high_watermark;
    assert_eq!(checkpointed(&three), 0, "a restart must not forget that the copy is partial");
    three.node.is_electable.set(Some(true));
    three.follow(1, 1);
    assert_eq!(checkpointed(&three), 1);
    three.node.is_electable.set(Some(false));
    two.lead(2, &[2]);
    three.follow(2, 2);
    three.fetch(&mut two).unwrap();
    assert_eq!(three.end(), 3);
}
