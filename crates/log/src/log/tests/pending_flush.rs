//! A flush that is still queued when its log is rolled, renamed, deleted or closed.

use super::*;
use crate::FlushWork;

fn with_pending_flush() -> (Bench, Log, FlushWork) {
    let (bench, mut log) = empty_log(LogConfig::default());
    log.begin_epoch(3);
    fill(&mut log, 2, 1);
    log.roll(NOW).unwrap();
    let work = log.flush_work_for_rolled_segments().unwrap().unwrap();
    (bench, log, work)
}

#[test]
fn the_flush_of_a_deleted_log_touches_neither_the_directory_nor_its_successor() {
    for is_recreated in [false, true] {
        let (bench, log, work) = with_pending_flush();
        let dir = log.dir().clone();
        log.rename_for_deletion(&PartitionDir::current("gone", 0)).unwrap();
        let _successor = is_recreated.then(|| Log::create(&dir, &partition(), None, &bench.options(true)));
        work.run().unwrap();
        assert!(dir.offline().is_none());
        assert!(!is_recreated || !bench.names().iter().any(|name| name == crate::epochs::FILE));
    }
}

#[test]
fn the_flush_of_a_renamed_log_follows_it() {
    let (bench, mut log, work) = with_pending_flush();
    log.rename(&PartitionDir::current("u", 0)).unwrap();
    work.run().unwrap();
    let epochs = bench.disk.durable(&log.path().join(crate::epochs::FILE), <[u8]>::to_vec);
    assert_eq!(epochs.unwrap(), b"0\n1\n3 0\n");
}

#[test]
fn a_late_flush_does_not_replace_the_epochs_written_at_shutdown() {
    let (bench, mut log, work) = with_pending_flush();
    log.begin_epoch(4);
    fill(&mut log, 1, 1);
    let dir = log.dir().clone();
    log.close_at_shutdown().unwrap();
    dir.mark_clean_shutdown(1).unwrap();
    work.run().unwrap();
    assert_eq!(bench.file(crate::epochs::FILE), b"0\n2\n3 0\n4 2\n");
}

#[test]
fn a_snapshot_that_is_written_during_a_flush_is_synced_by_the_next_one() {
    for is_killed in [false, true] {
        let (bench, mut log) = filled_log(LogConfig::default(), 2, 1);
        let work = log.flush_work().unwrap().unwrap();
        log.roll(NOW).unwrap();
        log.flushed(&work.run().unwrap(), NOW);
        if is_killed {
            drop(log);
            log = bench.open(false, 2).0;
        }
        log.flush(NOW).unwrap();
        let name = "00000000000000000002.snapshot";
        assert_eq!(bench.disk.durable(&log.path().join(name), <[u8]>::to_vec), Some(bench.file(name)));
    }
}
