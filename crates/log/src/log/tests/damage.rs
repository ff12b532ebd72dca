//! Lost and damaged files: no record is deleted, revived, duplicated or exposed.

use parking_lot::Mutex;

use super::recovery::{closed, small};
use super::*;
use crate::fs::Fault;

const LOST: Offset = OpenOptions::LOST;

fn name(base: Offset, extension: &str) -> String {
    format!("{base:020}.{extension}")
}

impl Bench {
    fn logs(&self) -> Vec<Vec<u8>> {
        self.names().iter().filter(|name| name.ends_with(".log")).map(|name| self.file(name)).collect()
    }

    /// Checks that the log does not open, however often it is tried, and keeps its segments.
    fn assert_damaged(&self, clean: bool, recovery_point: Offset) {
        let before = self.logs();
        for attempt in 0..2 {
            let options = OpenOptions { recovery_point, ..self.options(clean) };
            let opened = self.open_with(&options).map(|(_, report)| report);
            let case = format!("clean {clean}, recovery point {recovery_point}, attempt {attempt}");
            assert!(matches!(opened, Err(Error::Corrupt { .. })), "{case}: {opened:?}");
            assert!(self.logs() == before, "{case}");
        }
    }
}

#[test]
fn damage_to_records_that_may_be_durable_removes_nothing() {
    for (clean, recovery_point) in [(true, 50), (true, LOST), (false, 50), (false, 39), (false, LOST)] {
        let damages: [fn(&mut Vec<u8>); 3] =
            [|bytes| bytes[100] ^= 4, |bytes| bytes.truncate(100), |bytes| bytes[..1024].fill(0)];
        for damage in damages {
            let (bench, _) = closed();
            let mut bytes = bench.file(&name(20, "log"));
            damage(&mut bytes);
            bench.overwrite(&name(20, "log"), &bytes);
            bench.remove(&name(20, "index"));
            bench.assert_damaged(clean, recovery_point);
        }
    }
}

#[test]
fn an_altered_byte_in_a_rolled_segment_is_no_torn_tail() {
    let (bench, _) = closed();
    let mut bytes = bench.file(&name(0, "log"));
    bytes[100] ^= 4;
    bench.overwrite(&name(0, "log"), &bytes);
    bench.assert_damaged(false, 0);
}

#[test]
fn no_changed_bit_before_another_synced_batch_is_a_torn_tail() {
    let size = batch(5, NOW).len();
    // The leader epoch is left out: recovery keeps that batch.
    for (at, bit) in (0..12).chain(16..size).flat_map(|at| (0..8).map(move |bit| (size + at, bit))) {
        let (bench, log) = filled_log(LogConfig { flush_messages: 1, ..LogConfig::default() }, 3, 5);
        log.close().unwrap();
        let mut bytes = bench.file(&name(0, "log"));
        bytes[at] ^= 1 << bit;
        bench.overwrite(&name(0, "log"), &bytes);
        bench.assert_damaged(false, 0);
    }
}

#[test]
fn the_zeros_of_an_intact_batch_are_no_blank_sector() {
    // The second batch begins and ends at every position of a sector.
    for padding in 100..612 {
        let mut first = BatchBuilder::new(0);
        first.append(&NewRecord::new(NOW, None, Some(&vec![1; padding])));
        let first = first.build();
        // Its base offset, its length, and a record.
        for at in [7, 11, 100] {
            let (bench, mut log) = empty_log(LogConfig { flush_messages: 1, ..LogConfig::default() });
            append(&mut log, &first).unwrap();
            fill(&mut log, 2, 5);
            log.close().unwrap();
            let mut bytes = bench.file(&name(0, "log"));
            bytes[first.len() + at] ^= 0x20;
            bench.overwrite(&name(0, "log"), &bytes);
            bench.assert_damaged(false, 0);
        }
    }
}

#[test]
fn the_last_segment_is_not_cut_below_the_recovery_point() {
    for clean in [true, false] {
        let (bench, _) = closed();
        bench.overwrite(&name(40, "log"), &bench.file(&name(40, "log"))[..100]);
        bench.assert_damaged(clean, 50);
    }
}

#[test]
fn a_missing_segment_is_damage() {
    for lost in [&["log"][..], &["log", "index", "timeindex"]] {
        for (clean, recovery_point) in [(true, 50), (false, 50), (false, 30), (false, LOST)] {
            let (bench, _) = closed();
            lost.iter().for_each(|extension| bench.remove(&name(20, extension)));
            bench.assert_damaged(clean, recovery_point);
        }
    }
}

#[test]
fn a_missing_first_segment_is_damage_unless_its_deletion_was_interrupted() {
    let (bench, _) = closed();
    bench.remove(&name(0, "log"));
    bench.assert_damaged(false, 50);

    // The first attempt to open the log fails at each of its disk calls in turn.
    for call in 0.. {
        let (bench, _) = closed();
        let (dir, first) = (bench.dir(), Path::new("/data/t-0").join(name(0, "log")));
        bench.disk.rename(&first, &first.with_extension("log.deleted")).unwrap();
        bench.disk.fail_at(bench.disk.calls() + call, Fault::Error(std::io::ErrorKind::Other));
        let has_opened = Log::open(&dir, &partition(), &bench.options(false)).is_ok();
        drop(dir);
        bench.disk.clear_faults();
        let (log, _) = bench.open(false, 0);
        assert_eq!((log.log_start(), log.log_end()), (20, 50), "call {call}");
        if has_opened {
            assert!(call >= 3, "the log file and both indexes are removed");
            break;
        }
    }
}

#[test]
fn a_segment_that_was_emptied_is_damage() {
    for clean in [true, false] {
        let (bench, _) = closed();
        bench.overwrite(&name(20, "log"), &[]);
        bench.assert_damaged(clean, 50);
    }
}

#[test]
fn raising_the_log_start_makes_nothing_durable() {
    let (bench, mut log) = filled_log(small(), 10, 5);
    log.delete_records_before(25).unwrap();
    log.follow_log_start(30);
    assert_eq!(log.recovery_point(), 0);
    drop(log);
    let options = OpenOptions { log_start: 30, ..bench.options(false) };
    assert_eq!(bench.open_with(&options).unwrap().0.recovery_point(), 0);
}

#[test]
fn lost_leader_epochs_are_rebuilt_and_saved() {
    const FILE: &str = "leader-epoch-checkpoint";
    for content in [None, Some(&b""[..]), Some(b"0\n0\n"), Some(b"0\n3\n0 0\n"), Some(b"\xff")] {
        for (clean, recovery_point) in [(true, 90), (false, 90), (false, 45)] {
            let (bench, mut log) = empty_log(small());
            for (epoch, batches) in [(0, 9), (2, 1), (5, 8)] {
                log.begin_epoch(epoch);
                fill(&mut log, batches, 5);
            }
            log.close().unwrap();
            let saved = bench.file(FILE);
            content.map_or_else(|| bench.remove(FILE), |bytes| bench.overwrite(FILE, bytes));
            let (mut log, report) = bench.open(clean, recovery_point);
            assert!(matches!(report.repairs[..], [Repair::RebuiltEpochs { .. }]), "{content:?} {report:?}");
            log.flush(NOW).unwrap();
            assert_eq!(bench.file(FILE), saved, "{content:?}");
        }
    }
}

#[test]
fn a_lost_log_start_offset_is_taken_from_the_leader_epochs() {
    let (bench, _) = closed();
    let (mut log, _) = bench.open(true, 50);
    log.delete_records_before(25).unwrap();
    log.save_log_start().unwrap();
    drop(log);
    let options = OpenOptions { log_start: LOST, ..bench.options(false) };
    assert_eq!(bench.open_with(&options).unwrap().0.log_start(), 25);

    let (mut log, _) = bench.open_with(&options).unwrap();
    log.truncate_to(10, NOW).unwrap();
    fill(&mut log, 5, 5);
    drop(log);
    let (log, _) = bench.open_with(&options).unwrap();
    assert!(log.log_start() <= 10, "the offset does not outlive a truncation");
}

#[test]
fn rebuilt_leader_epochs_save_the_log_start_at_once() {
    let (bench, _) = closed();
    bench.remove(crate::epochs::FILE);
    for log_start in [25, LOST] {
        let options = OpenOptions { log_start, recovery_point: 50, ..bench.options(true) };
        assert_eq!(bench.open_with(&options).unwrap().0.log_start(), 25);
    }
}

#[test]
fn a_log_whose_records_are_all_deleted_keeps_its_start_in_the_leader_epochs() {
    for truncations in [&[][..], &[50], &[45], &[45, 25]] {
        let (bench, _) = closed();
        let (mut log, _) = bench.open(true, 50);
        log.delete_records_before(50).unwrap();
        log.save_log_start().unwrap();
        for offset in truncations {
            log.truncate_to(*offset, NOW).unwrap();
        }
        let start = log.log_start();
        let options = OpenOptions { log_start: LOST, ..bench.options(true) };
        for _ in 0..2 {
            log.flush(NOW).unwrap();
            let summary = log.close_at_shutdown().unwrap().unwrap();
            assert_eq!(summary.epochs.first().map(|it| it.start_offset), Some(start), "{truncations:?}");
            log = bench.open_with(&options).unwrap().0;
            assert_eq!(log.log_start(), start, "{truncations:?}");
        }
        // The saved offset must not hide the records that follow a truncation.
        log.truncate_to(10, NOW).unwrap();
        fill(&mut log, 10, 5);
        drop(log);
        assert_eq!(bench.open_with(&OpenOptions { clean: false, ..options }).unwrap().0.log_start(), 10);
    }
}

#[test]
fn a_saved_log_start_above_the_log_end_does_not_hide_later_records() {
    let (bench, _) = closed();
    bench.overwrite(crate::epochs::FILE, b"0\n1\n0 70\n");
    fill(&mut bench.open(true, 50).0, 10, 5);
    let options = OpenOptions { log_start: LOST, ..bench.options(false) };
    assert_eq!(bench.open_with(&options).unwrap().0.log_start(), 50);
}

#[test]
fn the_first_epoch_after_batches_without_one_is_not_the_log_start() {
    for start in [10, 12] {
        let (bench, log) = filled_log(small(), 3, 5);
        log.close().unwrap();
        let batches = [(0, 0), (5, -1), (start, 1)]
            .map(|(base, epoch)| build(BatchBuilder::new(base).leader_epoch(epoch), 5, NOW));
        bench.overwrite(&name(0, "log"), &batches.concat());
        bench.overwrite(crate::epochs::FILE, format!("0\n1\n1 {start}\n").as_bytes());
        let options = OpenOptions { log_start: LOST, ..bench.options(true) };
        assert_eq!(bench.open_with(&options).unwrap().0.log_start(), 0, "{start}");
    }
}

/// A durable log that has lost the first time index, and the content of that file.
fn without_time_index() -> (Bench, Vec<u8>) {
    let (bench, mut log) = filled_log(small(), 10, 5);
    log.flush(NOW).unwrap();
    drop(log);
    let index = bench.file(&name(0, "timeindex"));
    assert!(!index.is_empty());
    bench.remove(&name(0, "timeindex"));
    bench.disk.sync_dir(Path::new("/data/t-0")).unwrap();
    (bench, index)
}

#[test]
fn an_interrupted_index_rebuild_is_repeated() {
    for seed in 0..8 {
        for step in 0.. {
            let (bench, index) = without_time_index();
            let dir = bench.dir();
            bench.disk.fail_at(bench.disk.calls() + step, Fault::PowerCut);
            drop(Log::open(&dir, &partition(), &OpenOptions { recovery_point: 50, ..bench.options(false) }));
            drop(dir);
            if bench.disk.is_on() {
                assert!(step > 0);
                break;
            }
            bench.disk.power_on(seed);
            bench.open(false, 50);
            assert_eq!(bench.file(&name(0, "timeindex")), index, "seed {seed}, step {step}");
            assert_eq!(bench.open(false, 50).1.repairs, [], "seed {seed}, step {step}");
        }
    }
}

#[test]
fn an_index_rebuild_on_a_full_disk_is_repeated_after_a_kill() {
    let (bench, index) = without_time_index();
    bench.remove(&name(0, "index"));
    bench.disk.set_free_space(Some(0));
    assert_eq!(records(&bench.open(false, 50).0, 0).len(), 50);
    assert_eq!(bench.file(&name(0, "timeindex")), []);
    bench.disk.set_free_space(None);
    bench.open(false, 50);
    assert_eq!(bench.file(&name(0, "timeindex")), index);
}

#[test]
fn producers_are_replayed_if_all_snapshots_are_lost() {
    let (bench, mut log) = empty_log(small());
    append(&mut log, &idempotent(7, 0, 0, 5)).unwrap();
    log.close().unwrap();
    bench.remove(&name(5, "snapshot"));
    assert!(append(&mut bench.open(true, 5).0, &idempotent(7, 0, 0, 5)).unwrap().duplicate);
}

#[test]
fn a_lost_or_shortened_transaction_index_is_rebuilt() {
    for (clean, kept) in [(true, None), (true, Some(34)), (false, None), (false, Some(0))] {
        let (bench, mut log) = empty_log(small());
        for id in [8, 9] {
            append(&mut log, &transactional(id, 0, 0, 1)).unwrap();
            end_transaction(&mut log, id, false);
        }
        fill(&mut log, 8, 5);
        let aborted = log.aborted_transactions(0, 44).unwrap();
        assert_eq!(aborted.len(), 2);
        log.close().unwrap();
        assert_eq!(bench.open(true, 44).1, LoadReport::default());
        let index = name(0, "txnindex");
        kept.map_or_else(|| bench.remove(&index), |len| bench.overwrite(&index, &bench.file(&index)[..len]));
        assert_eq!(bench.open(clean, 44).0.aborted_transactions(0, 44).unwrap(), aborted);
    }
}

#[test]
fn a_shortened_time_index_does_not_expire_a_segment() {
    let (bench, _) = closed();
    bench.overwrite(&name(0, "timeindex"), &bench.file(&name(0, "timeindex"))[..12]);
    let (mut log, _) = bench.open(true, 50);
    let retention_ms = log.config().retention_ms;
    assert_eq!(log.apply_retention(NOW + 19 + retention_ms).unwrap().segments(), 0);
    assert_eq!(log.apply_retention(NOW + 20 + retention_ms).unwrap().segments(), 1);
}

#[test]
fn every_removal_is_reported_with_its_reason() {
    let (_bench, mut log) = filled_log(small(), 18, 5);
    let reported = Arc::new(Mutex::new(Vec::new()));
    let list = reported.clone();
    log.dir().observe_removals(move |removal| {
        list.lock().push(removal.to_string().replace("000000000000000000", ""))
    });
    log.delete_records_before(20).unwrap();
    log.apply_retention(NOW + 40 + log.config().retention_ms).unwrap();
    log.truncate_to(60, NOW).unwrap();
    let doomed = partition().with_kind(crate::DirKind::Delete(Uuid::max()));
    log.mark_for_deletion(&doomed, RemovalReason::TopicDeleted).unwrap();
    let expected = [
        "deleting /data/t-0/00.log: it is below the log start offset",
        "deleting /data/t-0/20.log: it is older than retention.ms",
        "deleting /data/t-0/80.log: the log is truncated to match its leader",
        "deleting /data/t-0/60.log from position 0: the log is truncated to match its leader",
        "deleting /data/t-0: its topic was deleted",
    ];
    assert_eq!(*reported.lock(), expected);
}

#[test]
fn a_closed_log_ends_below_its_start_only_after_a_truncation_into_a_batch() {
    let (bench, _) = closed();
    let open = |log_start| {
        let options = OpenOptions { log_start, recovery_point: 45, ..bench.options(true) };
        bench.open_with(&options).map(|(log, _)| log)
    };
    assert!(matches!(open(77), Err(Error::Corrupt { .. })));
    let mut log = open(47).unwrap();
    log.truncate_to(47, NOW).unwrap();
    log.close().unwrap();
    assert_eq!(open(47).unwrap().log_end(), 47);
}

#[test]
fn an_active_segment_that_was_truncated_gets_no_gap_of_zeros() {
    let (bench, mut log) = filled_log(LogConfig::default(), 3, 5);
    let whole = bench.file(&name(0, "log"));
    let path = Path::new("/data/t-0").join(name(0, "log"));
    bench.disk.open(&path, crate::fs::OpenMode::Write).unwrap().truncate(whole.len() as u64 - 100).unwrap();

    let refused = append(&mut log, &batch(5, NOW)).unwrap_err();
    assert!(refused.to_string().contains("another program has truncated it"), "{refused}");
    assert_eq!(bench.file(&name(0, "log")), whole[..whole.len() - 100]);
    // The directory is offline, so another replica becomes the leader.
    let refused = append(&mut log, &batch(5, NOW));
    assert!(matches!(refused, Err(AppendError::Storage(Error::Offline { .. }))), "{refused:?}");
}
