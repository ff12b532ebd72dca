//! On a full disk a log can be read, trimmed and reopened, and it resumes once space is freed.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::*;
use crate::disk_space::Level;
use crate::fs::Fault;

fn config() -> LogConfig {
    LogConfig { index_interval_bytes: 1, ..four_batch_segments() }
}

fn is_full<T: std::fmt::Debug>(result: Result<T, AppendError>) -> bool {
    matches!(result, Err(AppendError::Storage(Error::DiskFull { .. })))
}

#[test]
fn all_segments_can_be_deleted_on_a_full_disk() {
    let (bench, mut log) = filled_log(config(), 10, 5);
    bench.disk.set_free_space(Some(0));
    assert!(is_full(append(&mut log, &batch(5, NOW))));
    assert_eq!(log.dir().level(), Level::Hold);
    let retention_ms = 1_000;
    log.set_config(Arc::new(LogConfig { retention_ms, file_delete_delay_ms: 0, ..log.config().clone() }));
    let deleted = log.apply_retention(NOW + 10_000).unwrap();
    assert_eq!((deleted.by_time, log.log_start(), log.log_end()), (3, 50, 50), "the active segment, too");
    log.dir().remove_deleted_files(i64::MAX).unwrap();
    fill(&mut log, 3, 5);
    assert_eq!(records(&log, 50).len(), 15);
    assert!(log.dir().offline().is_none());
}

#[test]
fn log_with_unwritten_indexes_can_be_deleted() {
    let (bench, log) = filled_log(config(), 10, 5);
    drop(log);
    bench.names().iter().filter(|name| name.ends_with("index")).for_each(|name| bench.overwrite(name, &[]));
    bench.disk.set_free_space(Some(0));
    let (mut log, _) = bench.open(false, 0);
    assert!(log.release().is_err(), "index entries cannot be written to a full disk");
    let to_delete = partition().with_kind(crate::DirKind::Delete(uuid::Uuid::from_u128(7)));
    log.rename(&to_delete).unwrap();
    assert_eq!(records(&log, 0).len(), 50);
    let dir = log.dir().clone();
    drop(log);
    dir.remove_partition(&to_delete).unwrap();
    assert_eq!((dir.partitions().unwrap(), dir.offline().is_none()), (vec![], true));
}

#[test]
fn log_is_removed_immediately_if_the_rename_hits_a_full_disk() {
    let (bench, log) = filled_log(config(), 10, 5);
    let dir = log.dir().clone();
    bench.disk.fail_at(bench.disk.calls(), Fault::Error(std::io::ErrorKind::StorageFull));
    let to_delete = partition().with_kind(crate::DirKind::Delete(uuid::Uuid::from_u128(7)));
    assert!(!log.rename_for_deletion(&to_delete).unwrap());
    assert_eq!((dir.partitions().unwrap(), dir.offline().is_none()), (vec![], true));
}

#[test]
fn segments_are_removed_immediately_if_the_rename_hits_a_full_disk() {
    let (bench, mut log) = filled_log(config(), 10, 5);
    for call in 0..3 {
        bench.disk.fail_at(bench.disk.calls() + 2 * call, Fault::Error(std::io::ErrorKind::StorageFull));
    }
    assert_eq!(log.delete_oldest(1, NOW).unwrap(), 1);
    assert_eq!(bench.names().iter().filter(|name| name.contains("00000000000000000000")).count(), 0);
    assert!(log.dir().offline().is_none(), "a full disk is not a broken one");
    assert_eq!(records(&log, 20).len(), 30);
    drop(log);
    assert_eq!(bench.open(false, 0).0.log_start(), 20);
}

/// A log of ten aborted transactions of producer 7, each with one record.
fn log_of_transactions() -> (Bench, Log) {
    let (bench, mut log) = empty_log(config());
    for sequence in 0..10 {
        append(&mut log, &transactional(7, 0, sequence, 1)).unwrap();
        end_transaction(&mut log, 7, false);
    }
    (bench, log)
}

#[test]
fn truncation_works_on_a_full_disk() {
    for offset in 0..20 {
        let (bench, mut log) = log_of_transactions();
        bench.disk.set_free_space(Some(0));
        log.truncate_to(offset, NOW).unwrap();
        assert_eq!((log.log_end(), log.dir().offline().is_none()), (offset, true));
    }
}

#[test]
fn a_truncation_that_stops_halfway_takes_the_directory_offline() {
    let mut stopped = 0;
    for step in 0.. {
        let (bench, mut log) = log_of_transactions();
        let failing = bench.disk.calls() + step;
        bench.disk.fail_at(failing, Fault::Error(std::io::ErrorKind::StorageFull));
        let _ = log.truncate_to(4, NOW);
        if log.dir().offline().is_some() {
            stopped += 1;
            continue;
        }
        assert_eq!(
            (log.log_end(), log.producer(7).map(|it| it.last_sequence())),
            (4, Some(1)),
            "step {step}"
        );
        if bench.disk.calls() <= failing {
            break;
        }
    }
    assert!(stopped > 0);
}

/// Fails a follower's append across a gap at each disk call, and then appends other records in that gap.
fn fail_append_across_gap(batches: usize, is_rolled: bool) {
    let (end, mut failed) = (batches as i64 * 5, 0);
    for step in 0.. {
        let (bench, mut log) = filled_log(LogConfig { compact: true, ..config() }, batches, 5);
        if is_rolled {
            log.roll(NOW).unwrap();
        }
        // It is larger than a segment, so even an empty one is due for a roll.
        let far = build(BatchBuilder::new(end + 2).leader_epoch(log.latest_epoch().unwrap_or(0)), 100, NOW);
        let failing = bench.disk.calls() + step;
        bench.disk.fail_at(failing, Fault::Error(std::io::ErrorKind::StorageFull));
        let _ = log.append_as_follower(NOW, i32::MAX, &far);
        if bench.disk.calls() <= failing {
            break;
        } else if log.log_end() > end || log.dir().offline().is_some() {
            continue;
        }
        failed += 1;
        let names = bench.names();
        let is_left =
            |name: &String| name.starts_with(&format!("{:020}", end + 2)) && !name.ends_with(".deleted");
        assert!(!names.iter().any(is_left), "step {step}: {names:?}");
        append(&mut log, &transactional(7, 0, 0, 1)).unwrap();
        fill(&mut log, 2, 5);
        // A truncation rebuilds the producer state from the latest snapshot.
        log.truncate_to(end + 6, NOW).unwrap();
        assert_eq!(log.producer(7).and_then(|it| it.open_transaction()), Some(end), "step {step}");
        drop(log);
        let (log, _) = bench.open(false, 0);
        assert_eq!(log.producer(7).and_then(|it| it.open_transaction()), Some(end), "step {step}");
        assert_eq!(records(&log, 0).len(), batches * 5 + 6, "step {step}");
    }
    assert!(failed > 0);
}

#[test]
fn a_failed_append_across_a_gap_leaves_nothing_beyond_the_log_end() {
    fail_append_across_gap(4, false);
    fail_append_across_gap(4, true);
    fail_append_across_gap(0, false);
}

#[test]
fn a_partial_batch_that_cannot_be_removed_takes_the_directory_offline() {
    let full = std::io::ErrorKind::StorageFull;
    for (write, is_offline) in [(Fault::HalfDone(full), true), (Fault::Error(full), false)] {
        let (bench, mut log) = filled_log(config(), 1, 5);
        bench.disk.fail_at(bench.disk.calls(), write);
        bench.disk.fail_at(bench.disk.calls() + 1, Fault::Error(full));
        assert!(is_full(append(&mut log, &batch(5, NOW))));
        assert_eq!(log.dir().offline().is_some(), is_offline);
    }
}

#[test]
fn a_partial_index_write_is_removed() {
    let (bench, mut log) = filled_log(config(), 3, 5);
    bench.disk.fail_at(bench.disk.calls(), Fault::HalfDone(std::io::ErrorKind::StorageFull));
    assert!(matches!(log.roll(NOW), Err(Error::DiskFull { .. })));
    assert_eq!(bench.file("00000000000000000000.index").len(), 0);
}

#[test]
fn full_truncation_works_on_a_full_disk() {
    let (bench, mut log) = filled_log(config(), 3, 5);
    log.flush(NOW).unwrap();
    bench.disk.set_free_space(Some(0));
    log.truncate_fully(70, NOW).unwrap();
    assert!(log.dir().offline().is_none());
    fill(&mut log, 1, 5);
    assert_eq!(records(&log, 70).len(), 5);
}

#[test]
fn recovery_works_without_space_for_indexes() {
    let (bench, log) = filled_log(config(), 10, 5);
    drop(log);
    let size = |name: &str| bench.file(name).len();
    let indexes: usize =
        bench.names().iter().filter(|name| name.ends_with("index")).map(|name| size(name)).sum();
    // Other writers take the space that the indexes free while they are rebuilt.
    bench.disk.set_free_space(Some(0));
    bench.names().iter().filter(|name| name.ends_with("index")).for_each(|name| bench.overwrite(name, &[]));
    bench.disk.set_free_space(Some(0));
    let (mut log, report) = bench.open(false, 0);
    assert_eq!((records(&log, 0).len(), report.segments_checked), (50, 3), "{indexes} bytes of indexes");
    assert_eq!(records(&log, 33).len(), 17);
    assert!(is_full(append(&mut log, &batch(5, NOW))));
    assert!(log.flush_work().is_err(), "a flush fails while index entries are unwritten");
    assert_eq!(log.recovery_point(), 0);
    bench.disk.set_free_space(None);
    fill(&mut log, 1, 5);
    log.flush(NOW).unwrap();
    log.close().unwrap();
    let (log, report) = bench.open(true, 55);
    assert_eq!((records(&log, 0).len(), report.repairs.len()), (55, 0));
}

#[test]
fn abort_is_visible_when_its_index_entry_cannot_be_written() {
    let (bench, mut log) = empty_log(config());
    append(&mut log, &transactional(7, 0, 0, 2)).unwrap();
    let marker = marker(7, 0, false, 1);
    bench.disk.set_free_space(Some(marker.len() as u64));
    let by_coordinator = LeaderAppend { origin: Origin::Coordinator, ..LeaderAppend::from_client(NOW, 0) };
    log.append_as_leader(&by_coordinator, &[accepted(&marker)]).unwrap();
    log.set_high_watermark(3);
    let aborted = |log: &Log| {
        log.aborted_transactions(0, 3).unwrap().iter().map(|txn| txn.producer_id).collect::<Vec<_>>()
    };
    assert_eq!(aborted(&log), [7]);
    assert!(log.dir().offline().is_none(), "a full disk is not a broken one");
    bench.disk.set_free_space(None);
    log.close().unwrap();
    assert_eq!(aborted(&bench.open(true, 3).0), [7]);
}

#[test]
fn reserve_file_is_deleted_on_a_full_disk() {
    let (bench, mut log) = filled_log(config(), 1, 5);
    let next = batch(5, NOW);
    bench.disk.set_free_space(Some(next.len() as u64 * 2));
    assert!(log.dir().keep_reserve(next.len() as u64 * 3).is_err(), "the reserve does not fit");
    assert!(log.dir().keep_reserve(next.len() as u64 * 2).unwrap());
    assert!(!log.dir().keep_reserve(next.len() as u64 * 2).unwrap(), "it is there");
    assert!(is_full(append(&mut log, &next)));
    append(&mut log, &next).unwrap();
    log.dir().keep_reserve(0).unwrap();
    assert_eq!(records(&log, 0).len(), 10);
}

/// Appends on another thread, because the write may block on a full disk. The thread returns the log and the
/// offset.
fn append_in_thread(mut log: Log) -> JoinHandle<(Log, Result<Offset, AppendError>)> {
    std::thread::spawn(move || {
        let appended = append(&mut log, &batch(5, NOW)).map(|appended| appended.first_offset);
        (log, appended)
    })
}

#[test]
fn blocking_log_waits_for_free_space() {
    let bench = Bench::new(config());
    let dir = bench.dir();
    let mut log = Log::create(&dir.blocking_when_full(), &partition(), None, &bench.options(true)).unwrap();
    fill(&mut log, 1, 5);
    bench.disk.set_free_space(Some(10));
    let waiting = append_in_thread(log);
    while dir.level() < Level::Hold {
        std::thread::sleep(Duration::from_millis(1));
    }
    assert!(!waiting.is_finished());
    bench.disk.set_free_space(None);
    let (mut log, appended) = waiting.join().unwrap();
    assert_eq!((appended.unwrap(), records(&log, 0).len()), (5, 10));
    bench.disk.set_free_space(Some(10));
    dir.stop_waiting();
    assert!(is_full(append(&mut log, &batch(5, NOW))), "writes do not block during shutdown");
    assert_eq!(records(&log, 0).len(), 10);
}

#[test]
fn blocking_log_opens_on_a_full_disk() {
    let (bench, log) = filled_log(config(), 3, 5);
    drop(log);
    bench.names().iter().filter(|name| name.ends_with("index")).for_each(|name| bench.overwrite(name, &[]));
    bench.disk.set_free_space(Some(0));
    let (dir, options) = (bench.dir().blocking_when_full(), bench.options(false));
    let opening = std::thread::spawn(move || Log::open(&dir, &partition(), &options).unwrap().0);
    let begun = Instant::now();
    while !opening.is_finished() {
        assert!(begun.elapsed() < Duration::from_secs(120), "opening the log blocked on the full disk");
        std::thread::sleep(Duration::from_millis(1));
    }
    let log = opening.join().unwrap();
    assert_eq!(records(&log, 0).len(), 15);
    let waiting = append_in_thread(log);
    std::thread::sleep(Duration::from_millis(50));
    assert!(!waiting.is_finished(), "later writes block on the full disk");
    bench.disk.set_free_space(None);
    let (log, appended) = waiting.join().unwrap();
    assert_eq!((appended.unwrap(), records(&log, 0).len()), (15, 20));
}
