//! Tests of the damage that opening a log repairs or rejects.

use super::*;
use crate::fs::OpenMode;

pub(super) fn small() -> LogConfig {
    let size = batch(5, NOW).len() as u32;
    LogConfig { segment_bytes: 4 * size, index_interval_bytes: size / 2, ..LogConfig::default() }
}

/// A log of 50 records in three segments (base offsets 0, 20, 40), closed.
pub(super) fn closed() -> (Bench, Vec<(Offset, i64, u8)>) {
    let (bench, log) = filled_log(small(), 10, 5);
    let all = records(&log, 0);
    log.close().unwrap();
    (bench, all)
}

const INDEX: &str = "00000000000000000020.index";
const TIME: &str = "00000000000000000020.timeindex";
const LAST: &str = "00000000000000000040.log";
const MIDDLE: &str = "00000000000000000020.log";

#[test]
fn a_clean_log_is_opened_without_reading_it() {
    let (bench, all) = closed();
    let calls = bench.disk.calls();
    let (log, report) = bench.open(true, 0);
    assert_eq!(report, LoadReport::default());
    assert_eq!(bench.disk.calls(), calls, "nothing is written");
    assert_eq!((log.log_start(), log.log_end(), log.recovery_point()), (0, 50, 50));
    assert_eq!(records(&log, 0), all);
}

#[test]
fn an_unclean_log_is_checked_from_the_segment_of_the_recovery_point() {
    let (bench, all) = closed();
    for (recovery_point, checked) in [(0, 3), (19, 3), (20, 2), (39, 2), (45, 1), (50, 1), (1000, 1)] {
        let (log, report) = bench.open(false, recovery_point);
        assert_eq!((report.segments_checked, &report.repairs[..]), (checked, &[][..]), "{recovery_point}");
        assert_eq!(log.recovery_point(), recovery_point.min(50));
        assert_eq!(records(&log, 0), all);
    }
}

#[test]
fn rebuilt_indexes_match_the_originals() {
    let (bench, _) = closed();
    let names: Vec<String> = bench.names().into_iter().filter(|name| name.contains("index")).collect();
    let before: Vec<Vec<u8>> = names.iter().map(|name| bench.file(name)).collect();
    assert_eq!(names.len(), 6);
    drop(bench.open(false, 0));
    for (name, before) in names.iter().zip(before) {
        assert_eq!(bench.file(name), before, "{name}");
    }
}

#[test]
fn a_torn_tail_is_cut_off_at_every_length() {
    let (bench, all) = closed();
    let whole = bench.file(LAST);
    for len in 0..whole.len() {
        bench.overwrite(LAST, &whole[..len]);
        let (log, report) = bench.open(false, 40);
        let batches = len / batch(5, NOW).len();
        let records_left = 40 + 5 * batches;
        assert_eq!(log.log_end(), records_left as i64, "{len} bytes");
        assert_eq!(records(&log, 0), all[..records_left]);
        let cut = report.repairs.iter().find_map(|repair| match repair {
            Repair::Truncated { bytes, .. } => Some(*bytes as usize),
            _ => None,
        });
        let surplus = len % batch(5, NOW).len();
        assert_eq!(cut, (surplus > 0).then_some(surplus), "{len} bytes");
        assert_eq!(bench.file(LAST).len(), len - surplus);
    }
}

#[test]
fn unwritten_sector_truncates_the_log_and_deletes_later_segments() {
    let (bench, all) = closed();
    let size = batch(5, NOW).len();
    let mut bytes = bench.file(MIDDLE);
    bytes[1024..1536].fill(0);
    bench.overwrite(MIDDLE, &bytes);
    let (mut log, report) = bench.open(false, 0);
    assert_eq!(log.log_end(), 25);
    assert_eq!(records(&log, 0), all[..25]);
    let text: Vec<String> = report.repairs.iter().map(ToString::to_string).collect();
    let place = format!("00000000000000000020.log at position {size}: batch is corrupt");
    assert!(text[0].contains(&place), "{text:?}");
    assert!(text[1].contains("deleted segment /data/t-0/00000000000000000040.log"), "{text:?}");
    fill(&mut log, 5, 5);
    log.close().unwrap();
    assert_eq!(bench.open(true, 0).0.log_end(), 50);
}

#[test]
fn corruption_below_the_recovery_point_is_an_error_with_its_position() {
    let (bench, _) = closed();
    let mut bytes = bench.file(MIDDLE);
    bytes[100] ^= 4;
    bench.overwrite(MIDDLE, &bytes);
    // The damage goes unnoticed ...
    assert_eq!(bench.open(false, 40).0.log_end(), 50);
    // ... until the indexes are missing.
    bench.remove(INDEX);
    let options = OpenOptions { recovery_point: 40, ..bench.options(false) };
    let error = bench.open_with(&options).unwrap_err();
    assert!(
        error.to_string().starts_with("/data/t-0/00000000000000000020.log is corrupt at position 0"),
        "{error}"
    );
}

#[test]
fn missing_and_invalid_indexes_are_rebuilt() {
    let (bench, all) = closed();
    let (index, time) = (bench.file(INDEX), bench.file(TIME));
    let preallocated = {
        let mut bytes = index.clone();
        bytes.resize(1024, 0);
        bytes
    };
    let beyond: Vec<u8> = [&index[..8], &[0, 0, 0, 19, 0, 255, 0, 0]].concat();
    let backwards: Vec<u8> = time[time.len() - 12..].iter().chain(&time[..12]).copied().collect();
    let cases: [(&str, Option<&[u8]>); 7] = [
        (INDEX, None),
        (INDEX, Some(&index[..index.len() - 3])),
        (INDEX, Some(&preallocated)),
        (INDEX, Some(&beyond)),
        (TIME, None),
        (TIME, Some(&time[..5])),
        (TIME, Some(&backwards)),
    ];
    for (clean, recovery_point) in [(true, 0), (false, 40)] {
        // After a clean shutdown, only a wrong file length is detected.
        let by_length =
            |damage: Option<&[u8]>| damage.is_none_or(|bytes| bytes.len() % 4 != 0 || bytes.len() > 999);
        for (name, damage) in cases.into_iter().filter(|(_, damage)| !clean || by_length(*damage)) {
            match damage {
                Some(bytes) => bench.overwrite(name, bytes),
                None => bench.remove(name),
            }
            let (mut log, report) = bench.open(clean, recovery_point);
            assert!(matches!(report.repairs[..], [Repair::RebuiltIndexes { .. }]), "{name} {report:?}");
            assert_eq!(records(&log, 22), all[22..]);
            assert_eq!(
                (bench.file(INDEX), bench.file(TIME)),
                (index.clone(), time.clone()),
                "{name} {damage:?}"
            );
            let found = log.offset_for_timestamp(all[33].1, &mut Decompressor::new()).unwrap();
            assert_eq!(found.unwrap().offset, 33);
        }
    }
}

#[test]
fn the_last_segments_index_is_checked_even_after_a_clean_stop() {
    let (bench, all) = closed();
    let index = "00000000000000000040.index";
    let right = bench.file(index);
    assert_eq!(right.len(), 8);
    for wrong in [[0, 0, 0, 9, 0, 0, 0, 100], [0, 0, 0, 8, 0, 0, 2, 148], [0, 0, 0, 9, 0, 255, 0, 0], [0; 8]]
    {
        bench.overwrite(index, &wrong);
        let (log, report) = bench.open(true, 0);
        assert_eq!((log.log_end(), records(&log, 0)), (50, all.clone()));
        assert_eq!(bench.file(index), right);
        assert!(matches!(report.repairs[..], [Repair::RebuiltIndexes { .. }]), "{report:?}");
    }
}

#[test]
fn the_index_entries_of_older_kafka_releases_are_no_damage() {
    let size = batch(5, NOW).len() as u32;
    // The second batch is indexed with its first offset, or with the last offset of the third or fourth.
    for offset in [5u32, 14, 19] {
        for clean in [true, false] {
            let (bench, all) = closed();
            bench.overwrite(INDEX, &[offset.to_be_bytes(), size.to_be_bytes()].concat());
            let (mut log, report) = bench.open(clean, 40);
            assert_eq!((report.repairs, records(&log, 0)), (Vec::new(), all.clone()), "{offset}");
            log.truncate_to(35, NOW).unwrap();
            assert_eq!(records(&log, 0), all[..35], "{offset}");
        }
    }
}

#[test]
fn a_snapshot_among_offsets_that_kafka_has_compacted_is_no_lost_segment() {
    let (bench, all) = closed();
    let snapshot = bench.file("00000000000000000020.snapshot");
    for extension in ["log", "index", "timeindex", "snapshot"] {
        bench.remove(&format!("00000000000000000020.{extension}"));
    }
    bench.overwrite("00000000000000000030.snapshot", &snapshot);
    assert_eq!(records(&bench.open(true, 50).0, 0), [&all[..20], &all[40..]].concat());
}

#[test]
fn snapshot_of_truncated_records_is_ignored() {
    let (bench, mut log) = empty_log(small());
    for n in 0..10 {
        append(&mut log, &idempotent(1, 0, n * 5, 5)).unwrap();
    }
    drop(log);
    // The snapshot reappeared after a crash: producer 9 has no record in this log.
    let mut other = Bench::new(small()).create();
    append(&mut other, &idempotent(9, 0, 0, 5)).unwrap();
    bench.overwrite("00000000000000000045.snapshot", &other.producers.encode());
    let (mut log, _) = bench.open(false, 0);
    log.truncate_to(45, NOW).unwrap();
    assert_eq!(log.producers().map(|(id, entry)| (id, entry.last_sequence())).collect::<Vec<_>>(), [(1, 44)]);
}

#[test]
fn a_segment_that_overlaps_the_one_before_is_removed() {
    let (bench, all) = closed();
    // A deleted segment that has come back after a crash.
    bench.overwrite("00000000000000000018.log", &build(BatchBuilder::new(18), 5, NOW));
    let (log, report) = bench.open(false, 0);
    assert_eq!((log.log_end(), records(&log, 0)), (20, all[..20].to_vec()));
    assert!(matches!(report.repairs[..], [.., Repair::RemovedSegment { .. }]), "{report:?}");
}

#[test]
fn leftovers_of_a_compaction_are_finished_or_removed() {
    let (bench, all) = closed();
    let rename = |from: &str, to: &str| {
        let dir = Path::new("/data/t-0");
        bench.disk.rename(&dir.join(from), &dir.join(to)).unwrap();
    };
    // Incomplete compaction: the old segments are kept.
    for name in ["00000000000000000000.log.cleaned", "00000000000000000000.index.cleaned", "x.deleted"] {
        bench.overwrite(name, b"half a file");
    }
    bench.overwrite("00000000000000000000.log.swap", b"part of a split");
    bench.overwrite("00000000000000000007.timeindex", b"orphan");
    bench.overwrite("00000000000000000017-0000000001.checkpoint.deleted", b"not the log's");
    let (log, report) = bench.open(true, 0);
    assert_eq!(records(&log, 0), all);
    assert_eq!(report.repairs.len(), 5, "{report:?}");
    assert!(bench.names().iter().all(|name| !name.ends_with(".cleaned") && !name.ends_with(".swap")));
    assert!(bench.names().iter().any(|name| name.ends_with(".checkpoint.deleted")));
    drop(log);
    // Complete compaction: two segments merged into one that is still named `.swap`.
    let both = [bench.file("00000000000000000000.log"), bench.file(MIDDLE)].concat();
    bench.overwrite("00000000000000000000.log.swap", &both);
    rename("00000000000000000000.log", "00000000000000000000.log.deleted");
    let (log, _) = bench.open(true, 0);
    assert_eq!(bases(&log), [0, 40]);
    assert_eq!(records(&log, 0), all);
    assert!(!bench.names().iter().any(|name| name.starts_with("00000000000000000020")));
}

#[test]
fn log_without_files_resumes_at_its_log_start_offset() {
    let (bench, _) = closed();
    let options = OpenOptions { log_start: 60, ..bench.options(true) };
    let (mut log, report) = bench.open_with(&options).unwrap();
    assert_eq!(report.repairs, [Repair::RestartedAtLogStart { log_start: 60, log_end: 50 }]);
    assert_eq!((log.log_start(), log.log_end()), (60, 60));
    fill(&mut log, 1, 5);
    assert_eq!(records(&log, 60).len(), 5);
    drop(log);
    let (log, _) = bench.open_with(&OpenOptions { log_start: 62, ..bench.options(false) }).unwrap();
    assert_eq!((log.log_start(), log.log_end()), (62, 65));
}

#[test]
fn damaged_topic_id_is_rejected_or_set_again() {
    let (bench, _) = closed();
    bench.overwrite("partition.metadata", b"version: 0\ntopic_");
    bench.open_with(&bench.options(true)).unwrap_err();
    let (mut log, report) = bench.open(false, 0);
    assert!(matches!(report.repairs[..], [Repair::LostTopicId { .. }]), "{report:?}");
    log.set_topic_id(uuid::Uuid::from_u128(5)).unwrap();
    drop(log);
    assert_eq!(bench.open(false, 0).0.topic_id(), Some(uuid::Uuid::from_u128(5)));
}

#[test]
fn epochs_are_rebuilt_from_the_batches() {
    let (bench, mut log) = empty_log(small());
    for epoch in [0, 2, 5] {
        log.begin_epoch(epoch);
        fill(&mut log, 3, 5);
    }
    let epochs = log.epochs().to_vec();
    drop(log);
    assert!(!bench.names().contains(&"leader-epoch-checkpoint".to_owned()), "never flushed");
    let (mut log, _) = bench.open(false, 0);
    assert_eq!(log.epochs(), epochs);
    log.flush(NOW).unwrap();
    assert_eq!(bench.file("leader-epoch-checkpoint"), b"0\n3\n0 0\n2 15\n5 30\n");
}

#[test]
fn rebuilding_the_index_of_deleted_records_keeps_the_epochs() {
    for clean in [true, false] {
        let (bench, mut log) = empty_log(small());
        for epoch in [0, 2, 5] {
            log.begin_epoch(epoch);
            fill(&mut log, 5, 5);
        }
        assert!(log.follow_log_start(10));
        let epochs = log.epochs().to_vec();
        log.close().unwrap();
        bench.remove("00000000000000000000.index");
        let options = OpenOptions { recovery_point: 75, log_start: 10, ..bench.options(clean) };
        let (log, report) = bench.open_with(&options).unwrap();
        assert!(matches!(report.repairs[..], [Repair::RebuiltIndexes { .. }]), "{report:?}");
        assert_eq!(log.epochs(), epochs);
    }
}

#[test]
fn a_full_disk_leaves_the_log_as_it_was_and_goes_on() {
    let (bench, mut log) = filled_log(small(), 2, 5);
    let next = batch(5, NOW + 10);
    let fail = |kind| bench.disk.fail_at(bench.disk.calls(), crate::fs::Fault::HalfDone(kind));
    fail(std::io::ErrorKind::StorageFull);
    let error = append(&mut log, &next).unwrap_err();
    assert!(matches!(error, AppendError::Storage(Error::DiskFull { .. })), "{error}");
    assert_eq!(bench.file("00000000000000000000.log").len(), 2 * next.len(), "nothing is left of it");
    append(&mut log, &next).unwrap();
    assert_eq!(records(&log, 0).len(), 15);
    // Any other failure takes the directory offline.
    fail(std::io::ErrorKind::Other);
    append(&mut log, &next).unwrap_err();
    assert!(matches!(append(&mut log, &next), Err(AppendError::Storage(Error::Offline { .. }))));
    assert!(log.dir().offline().unwrap().to_string().contains("cannot write /data/t-0/"));
    assert!(matches!(log.flush(NOW), Err(Error::Offline { .. })));
    drop(log);
    let (log, _) = bench.open(false, 0);
    assert_eq!(records(&log, 0).len(), 15);
}

#[test]
fn a_failed_fsync_takes_the_directory_offline() {
    let (bench, mut log) = filled_log(small(), 2, 5);
    let work = log.flush_work().unwrap().unwrap();
    // The epoch checkpoint is opened, written, synced and renamed before the log file is synced.
    for call in bench.disk.calls()..bench.disk.calls() + 12 {
        bench.disk.fail_at(call, crate::fs::Fault::Error(std::io::ErrorKind::StorageFull));
    }
    bench.disk.open(Path::new("/data/x"), OpenMode::Create).unwrap_err();
    let error = work.run().unwrap_err();
    drop(error);
    assert_eq!(log.recovery_point(), 0);
    let (bench, mut log) = filled_log(small(), 2, 5);
    log.flush(NOW).unwrap();
    fill(&mut log, 1, 5);
    bench.disk.fail_at(bench.disk.calls(), crate::fs::Fault::Error(std::io::ErrorKind::StorageFull));
    log.flush(NOW).unwrap_err();
    assert!(matches!(log.dir().check(), Err(Error::Offline { .. })), "after a failed fsync nothing is known");
    assert_eq!(log.recovery_point(), 10);
}

#[test]
fn a_flush_after_a_kill_makes_the_name_of_a_new_segment_durable() {
    for seed in 0..20 {
        let (bench, mut log) = filled_log(LogConfig::default(), 2, 1);
        log.flush(NOW).unwrap();
        log.roll(NOW).unwrap();
        drop(log);
        let (mut log, _) = bench.open(false, 2);
        fill(&mut log, 1, 1);
        log.flush(NOW).unwrap();
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        assert_eq!(bench.open(false, 2).0.log_end(), 3, "seed {seed}");
    }
}

#[test]
fn a_flush_after_a_kill_makes_a_new_partition_durable() {
    for seed in 0..20 {
        let (bench, id) = (Bench::new(LogConfig::default()), Some(uuid::Uuid::from_u128(9)));
        drop(Log::create(&bench.dir(), &partition(), id, &bench.options(true)).unwrap());
        let (mut log, _) = bench.open(false, 0);
        fill(&mut log, 1, 1);
        log.flush(NOW).unwrap();
        drop(log);
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let (log, _) = bench.open(false, 0);
        assert_eq!((log.log_end(), log.topic_id()), (1, id), "seed {seed}");
    }
}

#[test]
fn a_log_without_segments_ignores_the_snapshots_before_its_start() {
    let (bench, mut log) = empty_log(LogConfig::default());
    append(&mut log, &transactional(7, 0, 0, 2)).unwrap();
    log.close().unwrap();
    for kind in ["log", "index", "timeindex"] {
        bench.remove(&format!("00000000000000000000.{kind}"));
    }
    let (log, _) = bench.open_with(&OpenOptions { log_start: 10, ..bench.options(false) }).unwrap();
    assert_eq!((log.log_end(), log.producers().count()), (10, 0));
}
