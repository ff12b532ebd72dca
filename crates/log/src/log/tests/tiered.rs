//! A log whose oldest records are in remote storage.

use super::*;
use crate::fs::Fault;

/// The end of the log that [`filled`] returns. It has a segment every 10 offsets.
const END: Offset = 60;

fn bench() -> Bench {
    Bench::new(LogConfig { segment_bytes: 1500, ..LogConfig::default() })
}

/// Each segment has its own leader epoch and its own producer.
fn filled(bench: &Bench) -> Log {
    let mut log = bench.create();
    log.set_tiered(true);
    for n in 0..6 {
        log.begin_epoch(n);
        append(&mut log, &idempotent(n.into(), 0, 0, 10)).unwrap();
    }
    log.set_high_watermark(END);
    assert_eq!(log.segments().len(), 6);
    log
}

fn recover(bench: &Bench) -> Log {
    Log::check_remote_producers(&bench.dir(), &partition(), 0).unwrap();
    Log::open_tiered(&bench.dir(), &partition(), &bench.options(false), None).unwrap().0
}

/// Checks that the log has the epochs and producers of all its records, local or not.
fn assert_whole(log: &Log, context: &str) {
    let count = log.log_end() / 10;
    let epochs: Vec<_> = log.epochs().iter().map(|it| (i64::from(it.epoch), it.start_offset)).collect();
    assert_eq!(epochs, (0..count).map(|n| (n, 10 * n)).collect::<Vec<_>>(), "{context}");
    assert_eq!((log.log_start(), log.producers().count() as i64), (0, count), "{context}");
}

#[test]
fn local_retention_deletes_only_uploaded_and_flushed_segments() {
    let mut log = filled(&bench());
    assert_eq!(log.apply_local_retention(END, -1, 1, NOW).unwrap(), 0);
    log.flush(NOW).unwrap();
    assert_eq!(log.apply_local_retention(END, -1, -1, NOW).unwrap(), 0);
    assert_eq!(log.apply_local_retention(29, -1, 1, NOW).unwrap(), 2);
    assert_eq!((log.log_start(), log.local_log_start()), (0, 20));
    assert!(matches!(log.read(19, 100, true, ReadUpTo::LogEnd), Err(Error::OffsetOutOfRange { .. })));
    assert_eq!(records(&log, 20).len(), 40);
}

#[test]
fn an_expired_active_segment_is_rolled_but_kept() {
    let mut log = filled(&bench());
    log.flush(NOW).unwrap();
    assert_eq!(log.apply_local_retention(50, 1_000, -1, NOW + 2_000).unwrap(), 5);
    assert_eq!((log.local_log_start(), log.active_base()), (50, END));
}

#[test]
fn only_disabling_gives_up_the_remote_records() {
    let mut log = filled(&bench());
    log.flush(NOW).unwrap();
    log.delete_uploaded(2, END, NOW).unwrap();
    assert_eq!(log.apply_retention(i64::MAX).unwrap().segments(), 0);
    assert_eq!(log.delete_oldest(1, NOW).unwrap(), 0);
    log.set_tiered(false);
    assert_eq!((log.log_start(), log.epochs()[0].start_offset), (20, 20));
}

#[test]
fn truncating_into_remote_records_keeps_the_log_start_offset() {
    let mut log = filled(&bench());
    log.flush(NOW).unwrap();
    log.delete_uploaded(4, END, NOW).unwrap();
    log.delete_records_before(5).unwrap();
    log.truncate_to(30, NOW).unwrap();
    assert_eq!((log.log_start(), log.log_end()), (5, 5));
}

#[test]
fn a_damaged_time_index_does_not_age_an_uploaded_segment() {
    let (bench, mut log) = filled_log(four_batch_segments(), 5, 5);
    let expected = log.export_segment(0, NOW).unwrap().unwrap().max_timestamp;
    log.flush(NOW).unwrap();
    drop(log);
    bench.overwrite(
        "00000000000000000000.timeindex",
        &[&1_i64.to_be_bytes()[..], &4_i32.to_be_bytes()].concat(),
    );
    let (mut log, _) = bench.open(false, 25);
    assert_eq!(log.export_segment(0, NOW).unwrap().unwrap().max_timestamp, expected);
}

#[test]
fn a_missing_or_damaged_producer_snapshot_is_rebuilt_for_the_upload() {
    let bench = bench();
    let mut log = filled(&bench);
    let expected = log.export_segment(20, NOW).unwrap().unwrap();
    assert_eq!(expected.log.to_vec().unwrap(), bench.file("00000000000000000020.log"));
    assert_eq!(expected.prefix.leader_epochs, b"0\n3\n0 0\n1 10\n2 20\n");
    bench.overwrite("00000000000000000030.snapshot", b"damaged");
    assert_eq!(log.export_segment(20, NOW).unwrap().unwrap().prefix, expected.prefix);
    log.remove_snapshots(|_| true).unwrap();
    assert_eq!(log.export_segment(20, NOW).unwrap().unwrap().prefix, expected.prefix);
    assert!(log.export_segment(50, NOW).unwrap().is_none());
}

#[test]
fn a_damaged_prefix_leaves_the_log_unchanged() {
    let mut log = filled(&bench());
    let good = log.prefix(40, NOW).unwrap();
    for (epochs, producers) in
        [(&b"0\n0\n"[..], &good.producer_snapshot[..]), (&good.leader_epochs, b"damaged")]
    {
        let restarted = log.restart_after(&LogPrefix::new(40, epochs.to_vec(), producers.to_vec()), 0, NOW);
        assert!(matches!(restarted, Err(Error::Corrupt { .. })));
        assert_eq!(records(&log, 0).len(), END as usize);
    }
}

/// Cuts the power at each disk call of `action`, and after it. Returns the recovered log of the last run.
fn with_power_loss(
    prepare: impl Fn(&Bench) -> Log,
    action: impl Fn(&mut Log) -> Result<(), Error>,
    ends: &[Offset],
) -> Log {
    for call in 0.. {
        for seed in 0..16 {
            let bench = bench();
            let mut log = prepare(&bench);
            log.flush(NOW).unwrap();
            bench.disk.fail_at(bench.disk.calls() + call, Fault::PowerCut);
            let is_done = action(&mut log).is_ok();
            bench.disk.power_off();
            drop(log);
            bench.disk.power_on(seed);
            let (log, context) = (recover(&bench), format!("call {call}, seed {seed}"));
            assert!(ends.contains(&log.log_end()), "{context}: the log ends at {}", log.log_end());
            assert_whole(&log, &context);
            if is_done && seed == 15 {
                return log;
            }
        }
    }
    unreachable!()
}

#[test]
fn epochs_and_producers_of_deleted_segments_survive_a_power_loss() {
    let without_snapshots = |bench: &Bench| {
        let mut log = filled(bench);
        log.remove_snapshots(|_| true).unwrap();
        log
    };
    let delete = |log: &mut Log| log.delete_uploaded(3, END, NOW).and_then(|_| log.flush(NOW)).map(drop);
    assert_eq!(with_power_loss(filled, delete, &[END]).local_log_start(), 30);
    assert_eq!(with_power_loss(without_snapshots, delete, &[END]).local_log_start(), 30);
}

#[test]
fn a_damaged_producer_snapshot_is_rebuilt_before_the_segments_below_it_are_deleted() {
    let bench = bench();
    let mut log = filled(&bench);
    log.flush(NOW).unwrap();
    bench.overwrite("00000000000000000020.snapshot", b"damaged");
    assert_eq!(log.delete_uploaded(2, END, NOW).unwrap(), 2);
    drop(log);
    assert_whole(&recover(&bench), "rebuilt");
}

#[test]
fn a_log_without_the_producer_state_of_its_remote_records_is_damaged() {
    let bench = bench();
    let mut log = filled(&bench);
    log.flush(NOW).unwrap();
    log.delete_uploaded(2, END, NOW).unwrap();
    let (snapshot, epochs) = (log.snapshot_path(20), log.path().join(crate::epochs::FILE));
    drop(log);
    let is_damaged = |log_start| match Log::check_remote_producers(&bench.dir(), &partition(), log_start) {
        Err(Error::Corrupt { path, .. }) => path == snapshot,
        checked => checked.map(|()| false).unwrap(),
    };
    assert!(!is_damaged(0));
    bench.overwrite("00000000000000000020.snapshot", b"");
    assert!(is_damaged(0));
    bench.disk.remove(&snapshot).unwrap();
    assert_eq!([OpenOptions::LOST, 19, 20].map(is_damaged), [true, true, false]);
    bench.overwrite(crate::epochs::FILE, b"0\n1\n2 20\n");
    assert!(!is_damaged(0), "the first leader epoch shows that no record is remote");
    bench.disk.remove(&epochs).unwrap();
    assert!(is_damaged(0));
}

#[test]
fn the_producer_state_of_remote_records_is_restored_from_a_later_snapshot() {
    let bench = bench();
    let mut log = bench.create();
    log.set_tiered(true);
    // Producer 1 is idle from here on. The transactions of 2, 3 and 4 are aborted, committed and left open.
    append(&mut log, &idempotent(1, 0, 0, 1)).unwrap();
    for id in 2..=4 {
        append(&mut log, &transactional(id, 0, 0, 1)).unwrap();
    }
    log.roll(NOW).unwrap();
    append(&mut log, &transactional(2, 0, 1, 1)).unwrap();
    end_transaction(&mut log, 2, false);
    end_transaction(&mut log, 3, true);
    append(&mut log, &transactional(3, 0, 1, 1)).unwrap();
    log.roll(NOW).unwrap();
    log.set_high_watermark(8);
    log.flush(NOW).unwrap();
    assert_eq!(log.delete_uploaded(1, 8, NOW).unwrap(), 1);
    let expected = log.producers.encode();
    drop(log);
    bench.remove("00000000000000000004.snapshot");
    let restore = |recovery_point, high_watermark| {
        let options = OpenOptions { recovery_point, high_watermark, ..bench.options(false) };
        Log::restore_remote_producers(&bench.dir(), &partition(), &options).unwrap()
    };
    assert!(!restore(7, 8) && !restore(8, 7) && !restore(OpenOptions::LOST, 8));
    const INDEX: &str = "00000000000000000004.txnindex";
    let index = bench.file(INDEX);
    bench.remove(INDEX);
    assert!(!restore(8, 8), "the aborted transaction would be forgotten");
    bench.overwrite(INDEX, &index);
    assert!(restore(8, 8));
    // Recovery rebuilds the transaction index and the later snapshot from the restored one.
    let log = recover(&bench);
    assert_eq!(log.producers.encode(), expected);
    let aborted = log.aborted_transactions(0, 8).unwrap();
    assert!(matches!(aborted[..], [AbortedTxn { producer_id: 2, first_offset: 1, last_offset: 5, .. }]));
    // The committed transaction of producer 3 is missing from the restored snapshot.
    drop(log);
    let mut log = recover(&bench);
    assert!(log.lacks_producers_at(7) && !log.lacks_producers_at(8));
    log.truncate_to(0, NOW).unwrap();
    assert!(!log.lacks_producers_at(7));
}

#[test]
fn a_restart_from_the_tier_is_atomic_under_power_loss() {
    let prefix = filled(&bench()).prefix(40, NOW).unwrap();
    let log = with_power_loss(Bench::create, |log| log.restart_after(&prefix, 0, NOW), &[0, 40]);
    assert_eq!((log.local_log_start(), log.high_watermark()), (40, 40));
}

#[test]
fn epochs_of_deleted_records_that_a_crash_brought_back_are_restored() {
    let bench = bench();
    let mut log = filled(&bench);
    log.delete_records_before(35).unwrap();
    log.flush(NOW).unwrap();
    drop(log);
    let (mut log, _) = bench.open(false, END);
    assert_eq!((log.log_start(), log.epochs()[0].start_offset), (0, 35));
    log.restore_leader_epochs().unwrap();
    assert_whole(&log, "restored");
}

#[test]
fn a_log_without_its_leader_epochs_keeps_its_start_until_they_are_restored() {
    let bench = bench();
    let mut log = filled(&bench);
    log.flush(NOW).unwrap();
    log.delete_uploaded(2, END, NOW).unwrap();
    let file = log.path().join(crate::epochs::FILE);
    drop(log);
    bench.dir().disk().remove(&file).unwrap();
    for restart in 0..2 {
        let mut log = recover(&bench);
        assert_eq!((log.log_start(), log.lacks_remote_epochs()), (0, true), "restart {restart}");
        append(&mut log, &idempotent(5, 0, 10 + restart, 1)).unwrap();
        log.flush(NOW).unwrap();
    }
    let mut log = recover(&bench);
    log.set_remote_epochs(&[(0, 0), (1, 10), (2, 20), (3, 30), (4, 40), (5, 50)]);
    log.flush(NOW).unwrap();
    drop(log);
    let log = recover(&bench);
    assert_eq!((log.log_start(), log.epoch_at(0), log.lacks_remote_epochs()), (0, Some(0), false));
}

/// KAFKA-20609.
#[test]
fn a_timestamp_in_the_future_does_not_keep_uploaded_segments() {
    let bench = bench();
    let written = NOW - 3_000_000;
    bench.disk.set_time(written);
    let mut log = filled(&bench);
    log.flush(NOW).unwrap();
    assert_eq!(log.apply_local_retention(30, 10, -1, written + 10).unwrap(), 0);
    assert_eq!(log.apply_local_retention(30, 10, -1, written + 11).unwrap(), 3);
}

#[test]
fn uploaded_segments_are_deleted_on_a_full_disk_after_a_kill() {
    let bench = bench();
    filled(&bench).flush(NOW).unwrap();
    let (mut log, _) = bench.open(false, 10);
    log.set_tiered(true);
    bench.disk.set_free_space(Some(0));
    assert_eq!(log.delete_uploaded(1, END, NOW).unwrap(), 1);
}
