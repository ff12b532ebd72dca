//! The log start offset across DeleteRecords, crashes and elections.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_log::disk_space::Level;
use ottla_log::{CheckpointEntry, CheckpointKind, Log, OpenOptions, PartitionDir};
use ottla_protocol::ErrorCode;
use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_replica::{
    CheckpointFiles, Checkpoints, FollowerRequest, OffsetSpec, Replica, Requester, TransactionCheck,
    log_config,
};
use ottla_replication::follower::LeaderOffset;
use ottla_tiering::RemoteLog;

use crate::support::{Member, led_by_one, three};

fn entry(offset: i64) -> CheckpointEntry {
    CheckpointEntry { topic: "t".into(), partition: 0, offset }
}

impl Member {
    fn range(&self) -> (i64, i64) {
        (self.replica.log().unwrap().log_start(), self.end())
    }

    fn append_many(&mut self, leader_epoch: i32, count: usize) {
        (0..count).for_each(|_| _ = self.append(leader_epoch, "x"));
    }

    /// Sends requests to `leader` until the follower has reported its final position.
    fn catch_up(&mut self, leader: &mut Member) {
        for _ in 0..8 {
            match self.replica.next_request(&self.node) {
                FollowerRequest::Fetch(fetch) => {
                    if let Err(error) = self.fetch(leader) {
                        self.replica.fetched(&fetch, Err(error), &self.node);
                    }
                }
                FollowerRequest::Offset(query) => {
                    let spec = match query.which {
                        LeaderOffset::Latest => OffsetSpec::Latest,
                        LeaderOffset::Earliest => OffsetSpec::Earliest,
                    };
                    let found = leader.replica.offset_of(spec, Requester::Broker, query.leader_epoch);
                    self.replica.handle_list_offsets_response(
                        &query,
                        found.map(|it| it.unwrap().offset),
                        &self.node,
                    );
                }
                other => panic!("the follower stopped with {other:?}"),
            }
        }
    }

    /// Runs the background job that DeleteRecords waits for.
    pub(crate) fn checkpoint_log_start(&mut self) {
        let offset = self.replica.begin_log_start_checkpoint().expect("a checkpoint is due");
        let files = self.node.checkpoints.get_mut();
        self.replica
            .end_log_start_checkpoint(files.set_log_starts(&[entry(offset)], files.truncations()).unwrap());
    }

    /// Writes the periodic checkpoints.
    fn checkpoint(&mut self) {
        let (offsets, files) =
            (Checkpoints::of(self.replica.log().unwrap()), self.node.checkpoints.get_mut());
        for kind in [CheckpointKind::LogStart, CheckpointKind::HighWatermark] {
            let entries = offsets.of_kind(kind).map(entry).into_iter().collect();
            assert!(files.write(kind, entries, files.truncations()).unwrap());
        }
    }

    fn kill_and_restart(&mut self) {
        let dir = self.replica.end().unwrap().dir().clone();
        let (files, mut unopened) = CheckpointFiles::read(&dir, [("t".into(), 0)]).unwrap();
        let found = unopened.take(&"t".into(), 0);
        let mut options = OpenOptions::new(Arc::new(log_config(&self.config, 86_400_000)), 0, false);
        (options.log_start, options.high_watermark) = (found.log_start.unwrap_or(0), found.high_watermark);
        let (log, _) = Log::open_tiered(&dir, &PartitionDir::current("t", 0), &options, None).unwrap();
        self.replica = Replica::new(log, self.config.clone());
        *self.node.checkpoints.get_mut() = files;
    }
}

/// Broker 1 has deleted its records before `deleted`, of 100. Broker 2 had 10, and has since been elected and appended `new`.
fn after_an_unclean_election(deleted: i64, new: usize) -> (Member, Member) {
    let [mut one, mut two, _] = led_by_one(&[1]);
    one.append_many(1, 10);
    two.catch_up(&mut one);
    one.lead(2, &[1]);
    one.append_many(2, 90);
    one.replica.delete_records(deleted, &one.node).unwrap();
    one.checkpoint();
    two.lead(3, &[2]);
    two.append_many(3, new);
    (one, two)
}

#[test]
fn a_follower_fetches_the_records_that_reuse_its_deleted_offsets() {
    for (deleted, new) in [(100, 140), (100, 90), (100, 20), (60, 140), (60, 20)] {
        for is_restarted in [false, true] {
            let (mut one, mut two) = after_an_unclean_election(deleted, new);
            if is_restarted {
                one.kill_and_restart();
            }
            one.follow(2, 3);
            one.catch_up(&mut two);
            assert!(
                one.range() == two.range() && one.bytes() == two.bytes(),
                "{deleted} {new} {is_restarted}"
            );
            // No periodic checkpoint has been written since the truncation.
            one.kill_and_restart();
            assert_eq!(
                (one.range(), one.high_watermark()),
                (two.range(), 0),
                "{deleted} {new} {is_restarted}"
            );
        }
    }
}

#[test]
fn an_emptied_log_does_not_fetch_with_an_epoch_from_before_its_last_records() {
    for case in 0..8 {
        let (is_checkpointed, is_current, later) = (case & 1 != 0, case & 2 != 0, case & 4);
        let [mut one, mut two, _] = led_by_one(&[1]);
        one.append_many(1, 5);
        two.catch_up(&mut one);
        two.replica.log_mut().unwrap().flush(0).unwrap();
        one.append_many(1, 5);
        two.lead(2, &[2]);
        two.append_many(2, 5);
        let file = two.replica.log().unwrap().path().join("leader-epoch-checkpoint");
        let stale = std::fs::read(&file).unwrap();
        two.replica.maintain(&two.node, |log| log.apply_retention(i64::MAX)).unwrap().unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "0\n1\n2 10\n");
        // That write fails on a full disk.
        std::fs::write(&file, stale).unwrap();
        two.append_many(2, later);
        if is_checkpointed {
            two.checkpoint();
        }
        two.kill_and_restart();
        one.lead(3, &[1]);
        two.node.has_current_metadata.set(is_current);
        two.follow(1, 3);
        if !is_current && !is_checkpointed {
            assert!(matches!(two.replica.next_request(&two.node), FollowerRequest::Wait { .. }));
        }
        two.node.has_current_metadata.set(true);
        two.catch_up(&mut one);
        assert_eq!(two.range(), (0, 10), "{case}");
        assert_eq!(two.bytes(), one.bytes());
    }
}

#[test]
fn a_follower_ends_at_a_whole_batch_if_the_leader_starts_inside_its_diverged_one() {
    let [mut one, mut two, _] = led_by_one(&[1, 2]);
    one.append_many(1, 2);
    two.catch_up(&mut one);
    let mut batch = BatchBuilder::new(0);
    for _ in 0..4 {
        batch.append(&NewRecord::new(1, None, None));
    }
    one.replica.append_own(&batch.build(), Some(1), 1, TransactionCheck::default(), &one.node).unwrap();
    two.lead(2, &[2]);
    two.append_many(2, 5);
    two.replica.delete_records(4, &two.node).unwrap();
    one.follow(2, 2);
    one.fetch(&mut two).unwrap();
    assert_eq!(one.range(), (0, 2));
    one.catch_up(&mut two);
    assert_eq!(one.range(), (4, 7));
}

#[test]
fn an_empty_log_waits_for_current_metadata_and_keeps_its_end_if_it_can_be_elected() {
    let [mut one, mut two, _] = led_by_one(&[1]);
    one.append_many(1, 10);
    two.catch_up(&mut one);
    two.replica.maintain(&two.node, |log| log.apply_retention(i64::MAX)).unwrap().unwrap();
    two.kill_and_restart();
    two.follow(1, 1);
    two.node.is_electable.set(None);
    assert!(matches!(two.replica.next_request(&two.node), FollowerRequest::Wait { .. }));
    two.node.is_electable.set(Some(true));
    two.catch_up(&mut one);
    assert_eq!((one.range(), two.range()), ((0, 10), (10, 10)));
}

/// Returns brokers that have 10 records, of which the leader has just deleted 6.
fn deleting(isr: &[i32], min_insync_replicas: i32) -> [Member; 3] {
    let mut members = three();
    for member in &mut members {
        member.config = Arc::new(TopicConfig { min_insync_replicas, ..TopicConfig::default() });
        member.replica.track_log_start(None);
    }
    let [one, two, three] = &mut members;
    one.lead(1, &[1, 2, 3]);
    one.append_many(1, 10);
    for _ in 0..2 {
        for follower in [&mut *two, &mut *three] {
            follower.follow(1, 1);
            follower.catch_up(one);
        }
    }
    one.lead(2, isr);
    two.follow(1, 2);
    three.follow(1, 2);
    assert_eq!(one.replica.delete_records(6, &one.node), Ok(6));
    members
}

#[test]
fn delete_records_waits_for_the_checkpoints_of_the_isr_only() {
    let [mut one, mut two, _dead] = deleting(&[1, 2], 2);
    two.catch_up(&mut one);
    two.checkpoint_log_start();
    two.catch_up(&mut one);
    assert_eq!(one.replica.deletion_progress(6), Ok(0), "the leader has not checkpointed it");
    let _ = one.effects();
    one.checkpoint_log_start();
    assert!(one.effects().wakes);
    assert_eq!(one.replica.deletion_progress(6), Ok(6));

    assert_eq!(one.replica.delete_records(8, &one.node), Ok(8));
    one.checkpoint_log_start();
    two.catch_up(&mut one);
    assert_eq!(one.replica.deletion_progress(8), Ok(6), "the follower has not checkpointed it");
    one.kill_and_restart();
    two.kill_and_restart();
    assert_eq!((one.range(), two.range()), ((8, 10), (6, 10)));
}

#[test]
fn a_follower_joins_the_isr_only_after_it_has_checkpointed_the_deletion() {
    let [mut one, _, mut three] = deleting(&[1, 2], 2);
    three.catch_up(&mut one);
    assert_eq!(one.effects().proposal, None);
    three.checkpoint_log_start();
    three.catch_up(&mut one);
    assert!(one.effects().proposal.is_some());
}

#[test]
fn delete_records_fails_at_once_while_an_eligible_replica_has_the_records() {
    let [mut one, ..] = deleting(&[1], 2);
    one.checkpoint_log_start();
    assert_eq!(one.replica.deletion_progress(6), Err(ErrorCode::NotEnoughReplicasAfterAppend));
}

#[test]
fn an_older_periodic_checkpoint_does_not_undo_delete_records() {
    let [mut one, ..] = deleting(&[1], 1);
    let before = one.node.checkpoints.borrow().truncations();
    one.checkpoint_log_start();
    assert!(!one.node.checkpoints.get_mut().write(CheckpointKind::LogStart, Vec::new(), before).unwrap());
    one.kill_and_restart();
    assert_eq!(one.range(), (6, 10));
}

#[test]
fn retention_on_a_leader_needs_no_checkpoint_but_stays_in_the_periodic_one() {
    let [mut one, ..] = three();
    one.replica.track_log_start(None);
    one.lead(1, &[1]);
    one.append_many(1, 10);
    one.replica.maintain(&one.node, |log| log.apply_retention(i64::MAX)).unwrap().unwrap();
    assert!(!one.replica.is_log_start_checkpoint_due());
    // The deletion of the segments is not durable.
    assert_eq!(Checkpoints::of(one.replica.log().unwrap()).log_start, Some(10));
}

#[test]
fn a_lost_checkpoint_is_written_again_at_once() {
    let [mut one, ..] = led_by_one(&[1]);
    one.append_many(1, 10);
    one.replica.log_mut().unwrap().delete_records_before(6).unwrap();
    one.replica.track_log_start(Some(OpenOptions::LOST));
    assert_eq!(one.replica.begin_log_start_checkpoint(), Some(6));
}

/// Returns a tiered leader whose retention has passed a segment that is not uploaded.
fn expired_before_upload() -> Member {
    let [mut one, ..] = three();
    let config = Arc::make_mut(&mut one.config);
    (config.remote_storage, config.retention_bytes) = (true, 0);
    one.replica.track_log_start(None);
    one.lead(1, &[1]);
    one.append_many(1, 10);
    one.replica.log_mut().unwrap().roll(0).unwrap();
    one.replica.apply_total_retention(&RemoteLog::default(), 1, &one.node);
    assert_eq!(one.range(), (10, 10));
    one
}

#[test]
fn a_tiered_segment_outlives_the_checkpoint_that_includes_it() {
    let (mut one, remote) = (expired_before_upload(), RemoteLog::default());
    assert!(one.replica.is_log_start_checkpoint_due());
    assert_eq!(one.replica.apply_retention(Some(&remote), 0, &one.node).unwrap(), 0);
    one.checkpoint_log_start();
    // A start that keeps rising does not hold up the older segments.
    one.append_many(1, 10);
    one.replica.log_mut().unwrap().roll(0).unwrap();
    one.replica.apply_total_retention(&remote, 1, &one.node);
    assert_eq!(one.replica.apply_retention(Some(&remote), 0, &one.node).unwrap(), 1);
    one.checkpoint_log_start();
    assert_eq!(one.replica.apply_retention(Some(&remote), 0, &one.node).unwrap(), 1);
}

#[test]
fn a_full_disk_deletes_a_tiered_segment_before_the_checkpoint() {
    let mut one = expired_before_upload();
    one.replica.log().unwrap().dir().set_level(Level::Hold);
    assert_eq!(one.replica.apply_retention(Some(&RemoteLog::default()), 0, &one.node).unwrap(), 1);
}

#[test]
fn an_older_recovery_point_does_not_replace_a_newer_one() {
    let [mut one, ..] = three();
    let (files, kind) = (one.node.checkpoints.get_mut(), CheckpointKind::RecoveryPoint);
    let before = files.truncations();
    assert!(files.write(kind, vec![entry(139)], before).unwrap());
    assert!(!files.write(kind, vec![entry(0)], before).unwrap());
    assert_eq!(files.offset(kind, "t", 0), Some(139));
}

#[test]
fn a_restarted_log_reports_its_start_only_once_it_is_checkpointed() {
    let [mut one, mut two, _] = led_by_one(&[1]);
    two.replica.track_log_start(None);
    one.append_many(1, 10);
    one.replica.delete_records(6, &one.node).unwrap();
    two.catch_up(&mut one);
    assert_eq!(two.range(), (6, 10));
    assert!(one.effects().proposal.is_none(), "it must not join the ISR yet");
    two.checkpoint_log_start();
    two.catch_up(&mut one);
    assert!(one.effects().proposal.is_some());
}

#[test]
fn a_leader_that_has_missed_its_successor_applies_the_recorded_deletion() {
    let [mut one, mut two, _] = crate::support::led_by_one(&[1, 2]);
    one.append(1, "deleted");
    two.fetch(&mut one).unwrap();
    two.lead(2, &[2]);
    two.replica.delete_records(1, &two.node).unwrap();
    one.node.recorded_deletion.set(two.replica.deletion_to_record(uuid::Uuid::from_u128(7), 0));
    one.lead(3, &[1]);
    let leader = one.replica.leader().unwrap();
    assert_eq!(
        (one.replica.log().unwrap().log_start(), leader.log_start(), leader.high_watermark()),
        (1, 1, 1)
    );
}
