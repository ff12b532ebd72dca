//! Tests of the cleanable range, the dirty ratio, and changes to the log during compaction.

use super::*;

/// Three rolled segments of one record each, and an active one.
fn four(bench: &Bench) -> Log {
    let mut log = bench.create();
    for (at, value) in ["1", "2", "3", "4"].into_iter().enumerate() {
        let mut builder = BatchBuilder::new(0);
        builder.append(&NewRecord::new(NOW + at as i64 * 100, Some(b"a"), Some(value.as_bytes())));
        append(&mut log, &builder.build()).unwrap();
        if at < 3 {
            log.roll(NOW).unwrap();
        }
    }
    log.set_high_watermark(4);
    log
}

#[test]
fn compaction_stops_at_the_lso_high_watermark_and_min_lag() {
    let bench = Bench::new(config());
    let mut log = four(&bench);
    let size = u64::from(log.segments().next().unwrap().1);
    let dirty = |log: &mut Log, rules: &CompactionRules, now_ms| log.dirtiness(rules, now_ms).unwrap();
    assert_eq!(dirty(&mut log, &RULES, NOW), Dirtiness { dirty_bytes: 3 * size, ..Dirtiness::default() });
    let young = CompactionRules { min_lag_ms: 1000, ..RULES };
    assert_eq!(dirty(&mut log, &young, NOW + 1000).dirty_bytes, size, "the first one is old enough");
    assert_eq!(dirty(&mut log, &young, NOW + 1100).dirty_bytes, 2 * size);
    log.set_first_dirty(2);
    let some = dirty(&mut log, &RULES, NOW);
    assert_eq!((some.clean_bytes, some.dirty_bytes), (2 * size, size));
    assert!((some.ratio() - 1.0 / 3.0).abs() < 1e-9);
    let default = CompactionRules::default();
    assert!(!some.is_due(&default) && some.is_due(&RULES));
    let overdue = CompactionRules { max_lag_ms: 500, ..default };
    assert_eq!(dirty(&mut log, &overdue, NOW + 700).overdue_ms, 0, "exactly at the maximum lag");
    assert_eq!(dirty(&mut log, &overdue, NOW + 701).overdue_ms, 1);
    assert!(dirty(&mut log, &overdue, NOW + 701).is_due(&overdue));
    // An open transaction makes its segment and all later ones uncleanable.
    let open = BatchBuilder::new(0).producer(7, 0, 0).transactional(true);
    let mut log = bench_with_open_transaction(&table(open, &[("a", "x")]));
    assert_eq!(rows(&log), ["0 a=1", "1 a=2", "2 a=x", "3 a=3"]);
    compact(&mut log, NOW);
    assert_eq!(rows(&log), ["1 a=2", "2 a=x", "3 a=3"]);
}

fn bench_with_open_transaction(open: &[u8]) -> Log {
    let mut log = Bench::new(config()).create();
    put(&mut log, &[("a", "1")]);
    put(&mut log, &[("a", "2")]);
    log.roll(NOW).unwrap();
    append(&mut log, open).unwrap();
    put(&mut log, &[("a", "3")]);
    log.roll(NOW).unwrap();
    log
}

#[test]
fn unflushed_segments_are_not_compacted() {
    let mut log = four(&Bench::new(config()));
    assert!(log.begin_compaction(&RULES, NOW).unwrap().is_none());
    log.flush(NOW).unwrap();
    assert!(log.begin_compaction(&RULES, NOW).unwrap().is_some());
}

#[test]
fn unconfirmed_records_are_not_compacted() {
    let bench = Bench::new(config());
    let size = u64::from(four(&bench).segments().next().unwrap().1);
    let (mut log, _) = bench.open(false, 1);
    log.flush(NOW).unwrap();
    assert_eq!(log.dirtiness(&RULES, NOW).unwrap().dirty_bytes, size, "only the previously durable segment");
    log.confirm();
    assert_eq!(log.dirtiness(&RULES, NOW).unwrap().dirty_bytes, 3 * size);
}

#[test]
fn idle_log_rolls_after_max_compaction_lag() {
    let mut log = Bench::new(config()).create();
    put(&mut log, &[("a", "1"), ("a", "2")]);
    let rules = CompactionRules { max_lag_ms: 500, ..RULES };
    assert!(!log.roll_for_compaction(&CompactionRules::default(), i64::MAX).unwrap());
    assert!(!log.roll_for_compaction(&rules, NOW + 501).unwrap());
    assert!(log.roll_for_compaction(&rules, NOW + 502).unwrap());
    assert!(!log.roll_for_compaction(&rules, NOW + 9999).unwrap(), "an empty segment is not rolled");
    compact(&mut log, NOW);
    assert_eq!(rows(&log), ["1 a=2"]);
}

#[test]
fn a_coordinators_log_stays_small() {
    let mut log = Bench::new(LogConfig { segment_bytes: 1 << 20, ..config() }).create();
    let rules = CompactionRules { min_dirty_ratio: 0.5, complete_at_bytes: Some(2000), ..RULES };
    let (mut most, mut rounds) = (0, 0);
    for commit in 0..2000 {
        put(&mut log, &[("group", &commit.to_string())]);
        most = most.max(log.size());
        if log.roll_for_compaction(&rules, NOW).unwrap() {
            assert!(log.dirtiness(&rules, NOW).unwrap().is_due(&rules));
            compact(&mut log, NOW);
            rounds += 1;
        }
    }
    assert!(most < 2200, "{most}");
    assert!((50..100).contains(&rounds), "{rounds}");
}

#[test]
fn adjacent_segments_are_merged_within_the_limits() {
    let size = {
        let log = four(&Bench::new(config()));
        log.segments().next().unwrap().1
    };
    let two = Bench::new(LogConfig { segment_bytes: 2 * size, ..config() });
    let mut log = four(&two);
    compact(&mut log, NOW);
    assert_eq!(bases(&log), [0, 2, 3], "grouped by their size before compaction");
    let index = Bench::new(LogConfig { segment_index_bytes: 24, ..config() });
    let mut log = four(&index);
    compact(&mut log, NOW);
    assert_eq!(bases(&log), [0, 2, 3], "each has an entry in the time index");
    // Offsets must fit into 31 bits.
    let mut log = Bench::new(config()).create();
    let far = 1 << 31;
    for base in [0, 10, far, far + 10, far + 20] {
        log.append_as_follower(NOW, 0, &table(BatchBuilder::new(base).leader_epoch(0), &[("a", "1")]))
            .unwrap();
        log.roll(NOW).unwrap();
    }
    log.set_high_watermark(far + 21);
    compact(&mut log, NOW);
    assert_eq!(bases(&log), [0, 11, far + 11, far + 21]);
    assert_eq!(rows(&log), [format!("{} a=1", far + 20)]);
}

#[test]
fn a_segment_in_which_nothing_changes_keeps_its_files() {
    let (_bench, mut log) = empty_log(LogConfig { segment_bytes: 100, ..config() });
    let written: [&[(&str, &str)]; 5] = [
        &[("a", "1"), ("b", "1")],
        &[("c", "1"), ("d", "1")],
        &[("e", "1"), ("f", "1")],
        &[("g", "1"), ("h", "")],
        &[("a", "2"), ("f", "2")],
    ];
    for rows in written {
        put(&mut log, rows);
        log.roll(NOW).unwrap();
    }
    let renewed = |log: &mut Log, now_ms| {
        let before: Vec<u64> = log.segments.iter().map(|segment| segment.key).collect();
        let counts = compact(log, now_ms);
        assert_eq!(counts.bytes_written, log.size(), "unchanged segments are counted");
        let new = log.segments.iter().filter(|segment| !before.contains(&segment.key));
        (new.map(|segment| segment.base).collect::<Vec<_>>(), counts.records_read)
    };
    assert_eq!(renewed(&mut log, NOW), (vec![0, 4, 6], 10), "a tombstone gets its horizon");
    assert_eq!(rows(&log), ["1 b=1", "2 c=1", "3 d=1", "4 e=1", "6 g=1", "7 h=", "8 a=2", "9 f=2"]);
    // For already compacted segments, only the offset map shows which records are superseded.
    put(&mut log, &[("d", "2"), ("i", "1")]);
    log.roll(NOW).unwrap();
    assert_eq!(renewed(&mut log, NOW + 999), (vec![2], 10));
    put(&mut log, &[("j", "1"), ("k", "1")]);
    log.roll(NOW).unwrap();
    assert_eq!(renewed(&mut log, NOW + 1000).0, [6], "the tombstone is removed");
    assert!(!rows(&log).contains(&"7 h=".to_owned()));
}

/// Compacts, running `meanwhile` midway. Returns whether the new segment was swapped in.
fn interrupted(log: &mut Log, meanwhile: impl FnOnce(&mut Log)) -> bool {
    log.flush(NOW).unwrap();
    let mut compaction = log.begin_compaction(&RULES, NOW).unwrap().unwrap();
    let step = compaction.step(&mut Compactor::new(1000, 0.9, 1), &mut |_| true).unwrap();
    let CompactionStep::Rewritten(rewritten) = step else { panic!("{step:?}") };
    meanwhile(log);
    let replaced = log.replace_segments(rewritten).unwrap();
    let taken = replaced.is_some();
    if let Some(replaced) = replaced {
        replaced.close_files().unwrap();
    }
    log.end_compaction(&compaction);
    taken
}

#[test]
fn segments_changed_during_compaction_are_not_replaced() {
    let bench = Bench::new(config());
    let mut log = four(&bench);
    assert!(!interrupted(&mut log, |log| {
        log.truncate_to(2, NOW).unwrap();
        put(log, &[("a", "new")]);
    }));
    assert_eq!((rows(&log), log.first_dirty()), (vec!["0 a=1".into(), "1 a=2".into(), "2 a=new".into()], 0));
    assert!(!bench.names().iter().any(|name| name.ends_with(".cleaned")), "{:?}", bench.names());
    drop(log);
    let mut log = four(&Bench::new(config()));
    assert!(!interrupted(&mut log, |log| {
        log.delete_records_before(1).unwrap();
        log.apply_retention(NOW).unwrap();
    }));
    assert_eq!(rows(&log), ["1 a=2", "2 a=3", "3 a=4"]);
    drop(log);
    let mut log = four(&Bench::new(config()));
    assert!(interrupted(&mut log, |log| put(log, &[("a", "5")])), "appends do not matter");
    assert_eq!(rows(&log), ["2 a=3", "3 a=4", "4 a=5"]);
}

#[test]
fn truncated_or_deleted_sources_are_detected() {
    for cut in [true, false] {
        let mut log = four(&Bench::new(config()));
        log.flush(NOW).unwrap();
        let compaction = log.begin_compaction(&RULES, NOW).unwrap().unwrap();
        assert!(log.has_sources_of(&compaction));
        match cut {
            true => _ = log.truncate_to(1, NOW).unwrap(),
            false => _ = log.delete_oldest(1, NOW).unwrap(),
        }
        assert!(!log.has_sources_of(&compaction));
    }
}

#[test]
fn truncation_lowers_the_first_dirty_offset() {
    let mut log = four(&Bench::new(config()));
    compact(&mut log, NOW);
    assert_eq!(log.first_dirty(), 3);
    log.truncate_to(2, NOW).unwrap();
    assert_eq!(log.first_dirty(), 0, "the active segment now starts there");
    put(&mut log, &[("a", "new")]);
    log.roll(NOW).unwrap();
    compact(&mut log, NOW);
    assert_eq!(rows(&log), ["2 a=new"]);
    log.truncate_fully(50, NOW).unwrap();
    assert_eq!(log.first_dirty(), 50);
    log.set_first_dirty(70);
    assert_eq!(log.first_dirty(), 50, "a checkpoint past the log end is ignored");
    (50..80).for_each(|_| put(&mut log, &[("a", "newer")]));
    assert_eq!(log.first_dirty(), 50, "it does not apply to later records");
}

#[test]
fn aborted_compaction_leaves_no_files() {
    let bench = Bench::new(config());
    let mut log = four(&bench);
    log.flush(NOW).unwrap();
    let before = rows(&log);
    for calls in 0..12 {
        let mut compaction = log.begin_compaction(&RULES, NOW).unwrap().unwrap();
        let mut left = calls;
        let mut throttle = |_| {
            left -= 1;
            left >= 0
        };
        let step = compaction.step(&mut Compactor::new(1000, 0.9, 1), &mut throttle).unwrap();
        let stopped = matches!(step, CompactionStep::Stopped);
        drop(step);
        assert_eq!(stopped, calls < 6, "{calls}");
        assert!(!bench.names().iter().any(|name| name.ends_with(".cleaned")));
    }
    assert_eq!(rows(&log), before);
}

#[test]
fn slices_of_replaced_segments_stay_readable() {
    let mut log = four(&Bench::new(config()));
    let slice = log.read(0, 1000, true, ReadUpTo::LogEnd).unwrap().slice;
    let before = slice.to_vec().unwrap();
    compact(&mut log, NOW);
    assert_eq!(slice.to_vec().unwrap(), before);
}

/// A gap that compaction left before the last segment must not be mistaken for crash damage.
#[test]
fn a_crash_after_the_policy_changed_loses_nothing() {
    // One batch each.
    let (bench, mut log) = empty_log(LogConfig { segment_bytes: 100, ..config() });
    for row in [("a", "1"), ("b", "1"), ("a", "2"), ("c", "1")] {
        put(&mut log, &[row]);
    }
    compact(&mut log, NOW);
    let recovery_point = log.flush(NOW).unwrap();
    put(&mut log, &[("c", "2")]);
    let expected = ["1 b=1", "2 a=2", "3 c=1", "4 c=2"];
    assert_eq!(rows(&log), expected);
    log.set_first_dirty(0);
    log.roll(NOW).unwrap();
    compact(&mut log, NOW);
    assert_eq!(rows(&log), ["1 b=1", "2 a=2", "4 c=2"]);
    drop(log);
    let options = OpenOptions {
        recovery_point,
        config: Arc::new(LogConfig { compact: false, ..config() }),
        high_watermark: i64::MAX,
        ..bench.options(false)
    };
    let (log, _) = bench.open_with(&options).unwrap();
    assert_eq!(rows(&log), ["1 b=1", "2 a=2", "4 c=2"]);
}

#[test]
fn a_range_is_measured_across_segments_and_gaps() {
    let bench = Bench::new(config());
    let mut log = four(&bench);
    let size = u64::from(log.segments().next().unwrap().1);
    let batches = |log: &Log, ranges: [(i64, i64); 5]| {
        ranges.map(|(from, to)| log.bytes_between(from, to).unwrap().map(|bytes| bytes / size))
    };
    let ranges = [(0, 4), (0, 2), (1, 3), (3, 4), (4, 4)];
    assert_eq!(batches(&log, ranges), [4, 2, 2, 1, 0].map(Some));
    compact(&mut log, NOW);
    assert_eq!(batches(&log, ranges), [2, 0, 1, 1, 0].map(Some));
    assert_eq!(batches(&log, [(-1, 2), (0, 5), (3, 2), (5, 5), (-2, -1)]), [None; 5]);
}
