//! Tests of a partition that is deleted or renamed while it is being compacted.

use super::*;

/// Creates a log whose compaction merges its segments into several new ones, and begins that compaction.
fn begun(bench: &Bench, dir: &LogDir) -> (Log, Compaction) {
    let mut log = Log::create(dir, &partition(), None, &bench.options(true)).unwrap();
    for at in 0..20 {
        put(&mut log, &[("same", "value"), (&format!("key-{at}"), "value")]);
        log.roll(NOW).unwrap();
    }
    log.flush(NOW).unwrap();
    let compaction = log.begin_compaction(&RULES, NOW).unwrap().unwrap();
    (log, compaction)
}

fn compactor() -> Compactor {
    Compactor::new(1 << 20, 0.9, 1 << 16)
}

fn rewritten(compaction: &mut Compaction) -> crate::Rewritten {
    match compaction.step(&mut compactor(), &mut |_| true).unwrap() {
        CompactionStep::Rewritten(rewritten) => rewritten,
        step => panic!("expected rewritten segments, got {step:?}"),
    }
}

fn doomed() -> PartitionDir {
    partition().with_kind(crate::DirKind::Delete(Uuid::max()))
}

/// Deletes the log at each pause of its compaction in turn, and then calls `deleted`. Passes its result to `ended` once the
/// compaction has been dropped.
fn delete_at_each_pause<T>(deleted: impl Fn(&Bench, &LogDir) -> T, ended: impl Fn(T)) {
    for pause in 0.. {
        let bench = Bench::new(config());
        let dir = bench.dir();
        let (log, mut compaction) = begun(&bench, &dir);
        let (mut log, mut result, mut pauses) = (Some(log), None, 0..);
        let mut throttle = |_| {
            if let Some(log) = log.take_if(|_| pauses.next() == Some(pause)) {
                log.rename_for_deletion(&doomed()).unwrap();
                result = Some(deleted(&bench, &dir));
            }
            true
        };
        let step = compaction.step(&mut compactor(), &mut throttle);
        drop((step, compaction));
        assert!(dir.offline().is_none(), "pause {pause}: {:?}", dir.offline());
        let Some(result) = result else {
            assert!(pause > 4, "both passes have pauses");
            return;
        };
        ended(result);
    }
}

#[test]
fn compaction_of_a_deleted_log_leaves_the_directory_online() {
    delete_at_each_pause(|_, _| (), drop);
}

#[test]
fn compaction_of_a_deleted_log_leaves_the_files_of_its_successor() {
    let bench = Bench::new(config());
    let (mut expected, compaction) = begun(&bench, &bench.dir());
    complete(&mut expected, compaction, &mut compactor()).unwrap();
    delete_at_each_pause(
        |bench, dir| {
            let (log, mut compaction) = begun(bench, dir);
            (log, rewritten(&mut compaction))
        },
        |(mut log, rewritten)| {
            log.replace_segments(rewritten).unwrap().unwrap().close_files().unwrap();
            assert_eq!(rows(&log), rows(&expected));
        },
    );
}

#[test]
fn last_step_for_a_deleted_log_affects_neither_the_directory_nor_its_successor() {
    let bench = Bench::new(config());
    let dir = bench.dir();
    let (mut log, mut compaction) = begun(&bench, &dir);
    log.replace_segments(rewritten(&mut compaction)).unwrap().unwrap().close_files().unwrap();
    log.rename_for_deletion(&doomed()).unwrap();
    compaction.step(&mut compactor(), &mut |_| true).unwrap_err();
    assert!(dir.offline().is_none());
    let (mut successor, _) = begun(&bench, &dir);
    assert!(!successor.has_sources_of(&compaction));
    assert_eq!(successor.end_compaction(&compaction), 0);
}

#[test]
fn unfinished_files_are_removed_from_a_renamed_log() {
    let bench = Bench::new(config());
    let (mut log, mut compaction) = begun(&bench, &bench.dir());
    let before = bench.names();
    let rewritten = rewritten(&mut compaction);
    log.rename(&PartitionDir::current("other", 0)).unwrap();
    assert!(!log.has_sources_of(&compaction));
    drop(rewritten);
    log.rename(&partition()).unwrap();
    assert_eq!(bench.names(), before);
}
