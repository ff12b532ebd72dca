//! Logs that hold another cluster's batches: gaps, epochs, copied producers and the hold.

use ottla_base::import::EPOCH_JUMP;

use super::*;
use crate::{CompactionRules, EpochEntry};

/// Appends a batch at `offset`, in `epoch`. The CRC covers neither.
fn copy(log: &mut Log, offset: Offset, epoch: LeaderEpoch, mut bytes: Vec<u8>) {
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
    assert_eq!(log.append_as_follower(NOW, i32::MAX, &bytes).unwrap().bytes, bytes.len());
    log.set_high_watermark(log.log_end());
}

fn batch_offsets(log: &Log) -> Vec<Offset> {
    let (mut offsets, mut at) = (Vec::new(), log.log_start());
    loop {
        let bytes = log.read(at, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
        let Ok(batch) = Batch::parse(&bytes) else { return offsets };
        offsets.push(batch.base_offset);
        at = batch.next_offset();
    }
}

fn producer_ids(log: &Log) -> Vec<ProducerId> {
    let mut ids: Vec<_> = log.producers().map(|(id, _)| id).collect();
    ids.sort_unstable();
    ids
}

const WITH_GAPS: [Offset; 9] = [0, 5, 40, 45, 100, 1 << 40, (1 << 40) + 5, (1 << 40) + 70, 1 << 41];

fn without_retention() -> LogConfig {
    LogConfig { retention_ms: -1, ..four_batch_segments() }
}

#[test]
fn gaps_survive_a_crash_before_the_recovery_point_is_checkpointed() {
    for compact in [false, true] {
        let (bench, mut log) = empty_log(LogConfig { compact, ..without_retention() });
        WITH_GAPS.iter().for_each(|offset| copy(&mut log, *offset, 1, batch(5, NOW)));
        log.flush(NOW).unwrap();
        log.apply_retention(NOW).unwrap();
        drop(log);
        let (log, report) = bench.open(false, 0);
        assert_eq!((batch_offsets(&log), log.unverified_gap()), (WITH_GAPS.to_vec(), None), "{report:?}");
    }
}

#[test]
fn a_snapshot_at_the_start_of_a_gap_is_not_a_missing_segment() {
    let (bench, mut log) = empty_log(without_retention());
    copy(&mut log, 0, 1, idempotent(7, 0, 0, 5));
    log.close().unwrap();
    let (mut log, _) = bench.open(true, 5);
    copy(&mut log, 1 << 40, 1, batch(5, NOW));
    let end = log.flush(NOW).unwrap();
    assert!(bench.names().contains(&format!("{:020}.snapshot", 5)));
    drop(log);
    for clean in [false, true, true] {
        let (log, _) = bench.open(clean, end);
        assert_eq!(batch_offsets(&log), [0, 1 << 40]);
        log.close().unwrap();
    }
}

#[test]
fn a_power_loss_leaves_a_prefix_of_a_log_with_gaps() {
    for (flushed, seed) in (0..WITH_GAPS.len()).flat_map(|flushed| (0..12).map(move |seed| (flushed, seed))) {
        let (bench, mut log) = empty_log(without_retention());
        let mut durable = 0;
        for (at, offset) in WITH_GAPS.into_iter().enumerate() {
            copy(&mut log, offset, 1, batch(5, NOW));
            if at == flushed {
                durable = log.flush(NOW).unwrap();
                log.apply_retention(NOW).unwrap();
            }
        }
        bench.disk.power_off();
        drop(log);
        bench.disk.power_on(seed);
        let found = batch_offsets(&bench.open(false, if seed % 2 == 0 { durable } else { 0 }).0);
        assert!(found.len() > flushed && WITH_GAPS.starts_with(&found), "{flushed} {seed}: {found:?}");
    }
}

#[test]
fn an_epoch_without_records_does_not_split_an_older_one() {
    let (_bench, mut log) = empty_log(LogConfig::default());
    for offset in [0, 5, 20] {
        copy(&mut log, offset, 3, batch(5, NOW));
        log.begin_epoch(19);
    }
    let entry = |epoch, start_offset| EpochEntry { epoch, start_offset };
    assert_eq!(log.epochs(), [entry(3, 0), entry(19, 25)]);
}

#[test]
fn a_copied_batch_may_exceed_the_segment_size() {
    let (bench, mut log) = empty_log(four_batch_segments());
    for (offset, count) in [(0, 50), (50, 5), (55, 50), (105, 5)] {
        copy(&mut log, offset, 0, batch(count, NOW));
    }
    drop(log);
    assert_eq!(bases(&bench.open(false, 0).0), [0, 50, 55, 105]);
}

/// Producer 1 has a batch, 2 only a marker of a high coordinator epoch, and 3 an open transaction.
fn with_copied_producers() -> (Bench, Log) {
    let (bench, mut log) = empty_log(LogConfig::default());
    copy(&mut log, 0, 4, idempotent(1, 0, 0, 5));
    copy(&mut log, 5, 4, marker(2, 9, true, 50));
    copy(&mut log, 6, 4, transactional(3, 0, 0, 1));
    (bench, log)
}

#[test]
fn a_leader_forgets_copied_producers_only_after_the_jump() {
    let (_bench, mut log) = with_copied_producers();
    log.forget_copied_producers(3 + EPOCH_JUMP).unwrap();
    assert_eq!(producer_ids(&log), [1, 2, 3]);
    log.begin_epoch(4 + EPOCH_JUMP);
    log.forget_copied_producers(4 + EPOCH_JUMP).unwrap();
    assert_eq!(producer_ids(&log), [3]);
    assert!(!append(&mut log, &idempotent(1, 0, 0, 5)).unwrap().duplicate);
    log.forget_copied_producers(5 + EPOCH_JUMP).unwrap();
    assert!(append(&mut log, &idempotent(1, 0, 0, 5)).unwrap().duplicate, "its own batch is remembered");
}

#[test]
fn followers_recovery_and_truncation_forget_them_at_the_jump() {
    let (bench, mut log) = with_copied_producers();
    copy(&mut log, 7, 4 + EPOCH_JUMP, idempotent(1, 0, 0, 5));
    copy(&mut log, 12, 4 + EPOCH_JUMP, batch(1, NOW));
    let check = |log: &Log| {
        assert_eq!(producer_ids(log), [1, 3]);
        assert_eq!(log.producer(1).unwrap().batches().len(), 1);
    };
    check(&log);
    drop(log);
    let (mut log, _) = bench.open(false, 0);
    check(&log);
    log.truncate_to(12, NOW).unwrap();
    check(&log);
}

#[test]
fn a_snapshot_does_not_bring_them_back_once_their_batches_are_deleted() {
    let (bench, mut log) = with_copied_producers();
    log.roll(NOW).unwrap();
    copy(&mut log, 7, 4 + EPOCH_JUMP, batch(1, NOW));
    log.delete_records_before(7).unwrap();
    log.apply_retention(NOW).unwrap();
    log.flush(NOW).unwrap();
    drop(log);
    assert_eq!(producer_ids(&bench.open(false, 8).0), [3]);
}

#[test]
fn a_snapshot_that_a_full_disk_kept_does_not_bring_them_back() {
    let (bench, mut log) = with_copied_producers();
    log.roll(NOW).unwrap();
    bench.disk.set_free_space(Some(0));
    let _ = log.forget_copied_producers(4 + EPOCH_JUMP);
    bench.disk.set_free_space(None);
    copy(&mut log, 7, 4 + EPOCH_JUMP, batch(1, NOW));
    log.delete_records_before(7).unwrap();
    log.apply_retention(NOW).unwrap();
    log.flush(NOW).unwrap();
    drop(log);
    assert!(bench.open(false, 8).0.producer(1).is_none());
}

#[test]
fn a_hold_stops_retention() {
    let (_bench, mut log) = filled_log(LogConfig { retention_ms: 1, ..four_batch_segments() }, 9, 5);
    log.set_hold(Some(45));
    assert_eq!(
        (log.apply_retention(2 * NOW).unwrap().segments(), log.delete_oldest(9, NOW).unwrap()),
        (0, 0)
    );
    log.set_hold(None);
    assert_eq!(log.apply_retention(2 * NOW).unwrap().segments(), 3);
}

#[test]
fn compaction_stays_before_the_hold_and_the_transactions_that_are_open_there() {
    let (_bench, mut log) = empty_log(LogConfig { compact: true, ..LogConfig::default() });
    let batches = [batch(1, NOW), transactional(1, 0, 0, 1), batch(1, NOW), marker(1, 0, true, 0)];
    for (offset, bytes) in (0..).zip(batches.into_iter().chain([batch(1, NOW), batch(1, NOW)])) {
        copy(&mut log, offset, 0, bytes);
        log.roll(NOW).unwrap();
    }
    for (hold, segments) in [(Some(0), 0), (Some(1), 0), (Some(3), 1), (Some(5), 4), (None, 6)] {
        log.set_hold(hold);
        let expected: u64 = log.segments().take(segments).map(|(_, size)| u64::from(size)).sum();
        assert_eq!(
            log.dirtiness(&CompactionRules::default(), NOW).unwrap().dirty_bytes,
            expected,
            "{hold:?}"
        );
    }
}

#[test]
fn batch_boundaries_are_found_across_gaps() {
    let (_bench, mut log) = empty_log(LogConfig { index_interval_bytes: 1, ..four_batch_segments() });
    WITH_GAPS.iter().for_each(|offset| copy(&mut log, *offset, 1, batch(5, NOW)));
    let ends = [0, 3, 10, 39, 40, 44, 45, 100, 1 << 40].map(|offset| log.batch_end_before(offset).unwrap());
    assert_eq!(ends, [Some(0), None, Some(10), Some(10), Some(10), None, Some(45), Some(50), Some(105)]);
}

#[test]
fn a_slice_does_not_return_the_batches_that_replace_its_own() {
    let (_bench, mut log) = filled_log(LogConfig::default(), 2, 5);
    let [kept, removed] = [0, 5].map(|offset| log.read(offset, 1, true, ReadUpTo::LogEnd).unwrap().slice);
    log.truncate_to(5, NOW).unwrap();
    fill(&mut log, 1, 9);
    assert!(kept.to_vec().is_ok() && removed.to_vec().is_err());
    assert_eq!(batch_offsets(&log), [0, 5]);
}

#[test]
fn a_truncation_reopens_the_transaction_of_a_forgotten_producer() {
    let (_bench, mut log) = empty_log(without_retention());
    copy(&mut log, 0, 1, transactional(7, 0, 0, 1));
    copy(&mut log, 1, 1, marker(7, 0, true, 0));
    log.forget_copied_producers(1 + 2 * EPOCH_JUMP).unwrap();
    log.truncate_to(1, NOW).unwrap();
    copy(&mut log, 1, 1 + EPOCH_JUMP, marker(7, 0, false, 0));
    assert_eq!(log.aborted_transactions(0, 2).unwrap().len(), 1);
}
