//! A truncation must be as durable as the records appended after it.

use super::*;
use crate::fs::{Disk, Fault};

/// The log is truncated inside its first segment, then appends roll a second one. After a flush, a power loss
/// must not undo the truncation: two segments would overlap, and recovery would discard the newer one.
#[test]
fn flush_makes_a_truncation_durable() {
    let (bench, mut log) = filled_log(LogConfig { segment_bytes: 1_000, ..LogConfig::default() }, 3, 2);
    log.flush(NOW).unwrap();
    assert_eq!(bench.names().iter().filter(|name| name.ends_with(".log")).count(), 1);
    log.truncate_to(4, NOW).unwrap();
    log.roll(NOW).unwrap();
    append(&mut log, &batch(5, NOW + 7)).unwrap();
    log.flush(NOW).unwrap();
    let whole = records(&log, 0);
    assert_eq!(whole.len(), 9);
    drop(log);
    // The seed picks which unsynced changes survive. The result must not depend on it.
    bench.disk.power_off();
    for seed in 0..8 {
        bench.disk.power_on(seed);
        let (log, report) = bench.open(false, 0);
        assert_eq!(records(&log, 0), whole, "seed {seed}: {:?}", report.repairs);
        drop(log);
        bench.disk.power_off();
    }
}

/// The removed batches end where the next segment starts, so recovery would accept them.
#[test]
fn truncated_batches_do_not_come_back_before_a_newer_segment() {
    for seed in 0..40 {
        let (bench, mut log) = filled_log(LogConfig::default(), 3, 2);
        log.flush(NOW).unwrap();
        log.truncate_to(2, NOW).unwrap();
        append(&mut log, &batch(4, NOW + 100)).unwrap();
        log.roll(NOW).unwrap();
        append(&mut log, &batch(1, NOW + 200)).unwrap();
        let whole = records(&log, 0);
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let left = records(&bench.open(false, 0).0, 0);
        assert!(whole.starts_with(&left), "seed {seed}: {left:?}");
    }
}

/// A failed call ends the truncation as a kill does: what it has done stays in the page cache.
#[test]
fn an_interrupted_truncation_is_synced_by_the_next_process() {
    let mut interrupted = 0;
    for (call, seed) in (0..20).flat_map(|call| (0..40).map(move |seed| (call, seed))) {
        let (bench, mut log) = filled_log(LogConfig::default(), 3, 2);
        log.flush(NOW).unwrap();
        bench.disk.fail_at(bench.disk.calls() + call, Fault::Error(std::io::ErrorKind::Other));
        let is_done = log.truncate_to(2, NOW).is_ok();
        drop(log);
        bench.disk.clear_faults();
        let (mut log, _) = bench.open(false, 0);
        if is_done || log.log_end() != 2 {
            continue;
        }
        interrupted += 1;
        append(&mut log, &batch(4, NOW + 100)).unwrap();
        log.roll(NOW).unwrap();
        append(&mut log, &batch(1, NOW + 200)).unwrap();
        let whole = records(&log, 0);
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let left = records(&bench.open(false, 0).0, 0);
        assert!(whole.starts_with(&left), "call {call}, seed {seed}: {left:?}");
    }
    assert!(interrupted > 0);
}

/// After the first power loss, the files themselves are truncated.
#[test]
fn truncation_reaches_the_files() {
    let (bench, mut log) = filled_log(LogConfig { segment_bytes: 1_000, ..LogConfig::default() }, 3, 2);
    log.flush(NOW).unwrap();
    log.truncate_to(4, NOW).unwrap();
    log.roll(NOW).unwrap();
    append(&mut log, &batch(1, NOW)).unwrap();
    log.flush(NOW).unwrap();
    let path = Path::new("/data/t-0/00000000000000000000.log");
    let now = bench.disk.stat(path).unwrap().unwrap().len as usize;
    assert_eq!(bench.disk.durable(path, <[u8]>::len), Some(now));
}

/// A flush runs without the log's lock, so it must not overwrite a newer checkpoint written meanwhile.
#[test]
fn late_flush_does_not_restore_truncated_epochs() {
    let (bench, mut log) = empty_log(LogConfig::default());
    log.begin_epoch(1);
    fill(&mut log, 1, 1);
    let late = log.flush_work().unwrap().expect("something is to be flushed");
    log.begin_epoch(2);
    fill(&mut log, 1, 1);
    log.flush(NOW).unwrap();
    let flushed = late.run().unwrap();
    log.flushed(&flushed, NOW);
    let in_file = crate::epochs::Epochs::load(&bench.disk, Path::new("/data/t-0")).unwrap();
    assert_eq!(in_file.entries(), log.epochs());
    assert_eq!(log.epochs().len(), 2);
}

/// A fully truncated log, as after fetching a snapshot, keeps no old epochs. Otherwise a follower would
/// forever query the leader for the end of an epoch that neither has any more.
#[test]
fn epochs_do_not_reappear_after_a_full_truncation() {
    for seed in 0..20 {
        let (bench, mut log) = filled_log(LogConfig::default(), 5, 5);
        log.flush(NOW).unwrap();
        log.truncate_fully(42, NOW).unwrap();
        let numbered = build(BatchBuilder::new(42).leader_epoch(4), 3, NOW);
        log.append_as_follower(NOW, 4, &numbered).unwrap();
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let (mut log, _) = bench.open(false, 0);
        assert!(log.epochs().iter().all(|entry| entry.epoch == 4), "seed {seed}: {:?}", log.epochs());
        log.truncate_to(42, NOW).unwrap();
        assert_eq!(log.epochs(), [], "seed {seed}");
    }
}

/// Checkpoints are written after the logs are closed and before the clean shutdown marker. They must be
/// correct if the power fails in between.
#[test]
fn epochs_of_closed_logs_are_durable_before_the_checkpoints() {
    let (bench, mut log) = empty_log(LogConfig { segment_bytes: 3_000, ..LogConfig::default() });
    let dir = log.dir().clone();
    for epoch in 1..5 {
        let numbered = build(BatchBuilder::new(log.log_end()).leader_epoch(epoch), 20, NOW);
        log.append_as_follower(NOW, epoch, &numbered).unwrap();
    }
    let (end, epochs) = (log.log_end(), log.epochs().to_vec());
    log.close_at_shutdown().unwrap();
    dir.sync_closed_logs().unwrap();
    drop(dir);
    bench.disk.power_off();
    bench.disk.power_on(3);
    let (log, _) = bench.open(false, end);
    assert_eq!((log.log_end(), log.epochs()), (end, &epochs[..]));
}

/// The disk fails while a truncation deletes files. The next startup must find no hole, which in a compacted
/// log would look like a compaction gap.
#[test]
fn interrupted_truncation_leaves_no_hole() {
    for failing in 1..40 {
        let (bench, mut log) =
            filled_log(LogConfig { segment_bytes: 1_000, compact: true, ..LogConfig::default() }, 20, 5);
        let whole = records(&log, 0);
        bench.disk.fail_at(bench.disk.calls() + failing, Fault::Error(std::io::ErrorKind::Other));
        let cut = log.truncate_to(7, NOW);
        drop(log);
        bench.disk.clear_faults();
        let (log, _) = bench.open(false, 0);
        let left = records(&log, 0);
        assert_eq!(left, whole[..left.len()], "call {failing}: {cut:?}");
    }
}

/// Recovery truncates at a corrupt batch and deletes the later segments. They must not reappear after another
/// power loss: their offsets could line up with new records, but their epoch is older.
#[test]
fn segments_that_recovery_removed_do_not_come_back() {
    for seed in 0..40 {
        let size = batch(5, NOW).len() as u32;
        let (bench, mut log) = filled_log(four_batch_segments(), 12, 5);
        log.flush(NOW).unwrap();
        drop(log);
        let damaged = "00000000000000000020.log";
        let mut bytes = bench.file(damaged);
        bytes.truncate(size as usize + 200);
        bench.overwrite(damaged, &bytes);
        let (mut log, _) = bench.open(false, 0);
        assert_eq!(log.log_end(), 25);
        while log.log_end() < 40 {
            let numbered = build(BatchBuilder::new(log.log_end()).leader_epoch(2), 5, NOW);
            log.append_as_follower(NOW, 2, &numbered).unwrap();
        }
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let (log, _) = bench.open(false, 0);
        assert!(log.log_end() <= 40, "seed {seed}: records up to {} are back", log.log_end());
    }
}

#[test]
fn a_saved_log_start_at_the_first_segment_survives_a_power_loss_and_a_lost_checkpoint() {
    for seed in 0..20 {
        let (bench, mut log) = filled_log(LogConfig::default(), 3, 2);
        log.roll(NOW).unwrap();
        append(&mut log, &batch(1, NOW)).unwrap();
        log.flush(NOW).unwrap();
        log.set_high_watermark(7);
        log.delete_records_before(6).unwrap();
        assert_eq!(log.apply_retention(NOW).unwrap().below_start, 1);
        log.save_log_start().unwrap();
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let options = OpenOptions { log_start: OpenOptions::LOST, ..bench.options(false) };
        let (log, _) = Log::open_tiered(&bench.dir(), &partition(), &options, None).unwrap();
        assert_eq!(log.log_start(), 6, "seed {seed}");
    }
}

#[test]
fn a_truncated_abort_does_not_come_back_to_hide_committed_records() {
    for (seed, is_killed) in (0..40).map(|seed| (seed, seed % 2 == 1)) {
        let (bench, mut log) = filled_log(LogConfig::default(), 1, 1);
        append(&mut log, &transactional(7, 0, 0, 2)).unwrap();
        end_transaction(&mut log, 7, false);
        log.flush(NOW).unwrap();
        log.truncate_to(1, NOW).unwrap();
        if is_killed {
            drop(log);
            log = bench.open(false, 0).0;
        }
        append(&mut log, &transactional(7, 0, 0, 2)).unwrap();
        end_transaction(&mut log, 7, true);
        log.roll(NOW).unwrap();
        let recovery_point = log.flush(NOW).unwrap();
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let (log, _) = bench.open(false, recovery_point);
        assert_eq!((log.log_end(), log.aborted_transactions(0, 4).unwrap()), (4, vec![]), "seed {seed}");
    }
}

#[test]
fn a_segment_that_is_rolled_at_the_recovery_point_does_not_get_truncated_index_entries_back() {
    for (seed, is_killed) in (0..80).map(|seed| (seed, seed % 2 == 1)) {
        let config = LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
        let (bench, mut log) = filled_log(config, 10, 1);
        log.roll(NOW).unwrap();
        log.flush(NOW).unwrap();
        log.truncate_to(1, NOW).unwrap();
        if is_killed {
            drop(log);
            log = bench.open(false, 0).0;
        }
        fill(&mut log, 5, 5);
        let (recovery_point, written) = (log.flush(NOW).unwrap(), records(&log, 0));
        log.roll(NOW).unwrap();
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let (log, _) = bench.open(false, recovery_point);
        for from in 0..written.len() {
            assert_eq!(records(&log, from as i64), written[from..], "seed {seed}");
        }
    }
}

#[test]
fn a_log_that_restarts_at_a_later_offset_does_not_get_an_old_transaction_back() {
    for seed in 0..40 {
        let (bench, mut log) = empty_log(LogConfig::default());
        append(&mut log, &transactional(7, 0, 0, 2)).unwrap();
        log.close().unwrap();
        bench.dir().mark_clean_shutdown(1).unwrap();
        bench.open(true, 2).0.truncate_fully(10, NOW).unwrap();
        bench.disk.power_off();
        bench.disk.power_on(seed);
        assert_eq!(bench.open(false, 0).0.producers().count(), 0, "seed {seed}");
    }
}

#[test]
fn the_segments_of_an_interrupted_truncation_do_not_come_back_after_newer_records() {
    for (seed, failing) in (0..200).map(|seed| (seed, seed % 10 + 1)) {
        let (bench, mut log) = filled_log(four_batch_segments(), 5, 5);
        log.flush(NOW).unwrap();
        bench.disk.fail_at(bench.disk.calls() + failing, Fault::Error(std::io::ErrorKind::Other));
        drop((log.truncate_to(15, NOW), log));
        bench.disk.clear_faults();
        let (mut log, _) = bench.open(false, 0);
        log.truncate_to(15, NOW).unwrap();
        log.append_as_follower(NOW, 2, &build(BatchBuilder::new(15).leader_epoch(2), 5, NOW)).unwrap();
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        assert!(bench.open(false, 0).0.log_end() <= 20, "seed {seed}");
    }
}

/// A log that ends below its checkpointed recovery point counts as damaged.
#[test]
fn a_log_that_was_truncated_into_a_batch_reaches_its_stored_recovery_point() {
    for (seed, is_rolled) in (0..20).flat_map(|seed| [(seed, false), (seed, true)]) {
        let (bench, mut log) = filled_log(LogConfig::default(), 3, 2);
        log.truncate_to(3, NOW).unwrap();
        assert_eq!((log.flush(NOW).unwrap(), log.stored_recovery_point()), (3, 2));
        if is_rolled {
            log.roll(NOW).unwrap();
        }
        append(&mut log, &batch(2, NOW)).unwrap();
        let checkpoint = log.stored_recovery_point();
        assert_eq!(checkpoint, if is_rolled { 3 } else { 2 });
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        assert!(bench.open(false, checkpoint).0.log_end() >= checkpoint, "seed {seed}");
    }
}

#[test]
fn a_log_that_was_truncated_below_its_start_reaches_its_stored_recovery_point() {
    for seed in 0..20 {
        let (bench, mut log) = filled_log(LogConfig::default(), 1, 2);
        log.truncate_fully(100, NOW).unwrap();
        log.flush(NOW).unwrap();
        log.truncate_to(50, NOW).unwrap();
        assert_eq!(log.stored_recovery_point(), 50);
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        assert_eq!(bench.open(false, 50).0.log_end(), 50, "seed {seed}");
    }
}
