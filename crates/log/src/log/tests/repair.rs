//! Logs with holes: finding them, reading around them, and filling them from another copy.

use super::*;
use crate::fs::{Fault, OpenMode};
use crate::{Offered, RewriteStep};

/// The end of the test log, which has segments at 0, 20, 40 and 60.
const END: Offset = 70;

pub(super) fn name(base: Offset, extension: &str) -> String {
    format!("{base:020}.{extension}")
}

/// Returns a closed log with an inventory, and its batches by base offset.
fn listed() -> (Bench, Vec<(Offset, Vec<u8>)>) {
    let (bench, mut log) = empty_log(LogConfig { index_interval_bytes: 1, ..four_batch_segments() });
    log.keep_inventory();
    fill(&mut log, 14, 5);
    let batch_at = |offset| log.read(offset, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
    let batches = (0..END).step_by(5).map(|offset| (offset, batch_at(offset))).collect();
    log.flush(NOW).unwrap();
    log.close().unwrap();
    (bench, batches)
}

impl Bench {
    fn try_repairable(&self, clean: bool, recovery_point: Offset) -> Result<Log, Error> {
        let options = OpenOptions { recovery_point, high_watermark: i64::MAX, ..self.options(clean) };
        Log::open_repairable(&self.dir(), &partition(), &options, None, false).map(|(log, _)| log)
    }

    fn repairable(&self, clean: bool) -> Log {
        self.try_repairable(clean, END).unwrap()
    }

    /// Changes a file durably, and in place.
    pub(super) fn alter(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.file(name);
        change(&mut bytes);
        let file = self.disk.open(&Path::new("/data/t-0").join(name), OpenMode::Write).unwrap();
        file.truncate(0).unwrap();
        file.write_at(&mut [std::io::IoSlice::new(&bytes)], 0).unwrap();
        file.sync().unwrap();
    }
}

/// Checks and examines every segment, as the scrub does. Returns the number of problems.
fn scrub(log: &mut Log) -> Result<usize, Error> {
    let mut problems = 0;
    for base in bases(log) {
        let mut check = log.begin_check(base);
        while check.step()? {}
        if !check.result().was_damaged && log.take_problem(check.result()) {
            problems += 1;
            log.examine(NOW)?;
        }
    }
    Ok(problems)
}

fn holes(log: &Log) -> Vec<std::ops::Range<Offset>> {
    log.holes().map(|(_, hole)| hole.offsets.clone()).collect()
}

/// Fills all holes from `copy`, one batch at a time. Returns the offsets that were needed.
pub(super) fn repair(log: &mut Log, copy: &[(Offset, Vec<u8>)]) -> Result<Vec<Offset>, Error> {
    let mut needed = Vec::new();
    log.examine(NOW)?;
    while let Some(mut rewrite) = log.begin_rewrite() {
        loop {
            match rewrite.step()? {
                RewriteStep::Continue => {}
                RewriteStep::Needs(offset) => {
                    let (_, batch) = copy.iter().find(|(base, _)| *base == offset).unwrap();
                    assert_eq!(rewrite.offer(batch, false)?, Offered::Taken);
                    needed.push(offset);
                }
                RewriteStep::Done => break,
            }
        }
        log.finish_rewrite(&rewrite, false, NOW)?;
        log.examine(NOW)?;
    }
    Ok(needed)
}

fn assert_whole(log: &mut Log, case: &str) {
    assert!(!log.is_damaged(), "{case}");
    assert_eq!(scrub(log).unwrap(), 0, "{case}");
    let offsets: Vec<Offset> = records(log, 0).iter().map(|record| record.0).collect();
    assert_eq!(offsets, (0..END).collect::<Vec<_>>(), "{case}");
}

#[test]
fn a_missing_segment_is_a_hole_wherever_it_was() {
    for (clean, base) in [true, false].into_iter().flat_map(|clean| [0, 20, 60].map(|base| (clean, base))) {
        let (bench, copy) = listed();
        ["log", "index", "timeindex"].iter().for_each(|extension| bench.remove(&name(base, extension)));
        let lost = base..END.min(base + 20);
        drop(bench.repairable(clean));
        let mut log = bench.repairable(false);
        assert_eq!((holes(&log), log.log_start(), log.log_end()), (vec![lost.clone()], 0, END));
        assert!(matches!(log.read(base, 1000, true, ReadUpTo::LogEnd), Err(Error::Corrupt { .. })));
        assert_eq!(repair(&mut log, &copy).unwrap(), lost.step_by(5).collect::<Vec<_>>());
        assert_whole(&mut log, &format!("{base}, clean: {clean}"));
    }
}

#[test]
fn a_change_of_any_byte_is_found_and_costs_at_most_two_batches() {
    let size = batch(5, NOW).len();
    // Every byte of two headers, and one of the records.
    for position in (size..size + 62).chain(3 * size..3 * size + 62) {
        let (bench, copy) = listed();
        let mut log = bench.repairable(true);
        bench.alter(&name(20, "log"), |bytes| bytes[position] ^= 0x11);
        assert_eq!(scrub(&mut log).unwrap(), 1, "byte {position}");
        let needed = repair(&mut log, &copy).unwrap();
        assert!(matches!(needed.len(), 1 | 2), "byte {position}: {needed:?}");
        assert_eq!(
            bench.file(&name(20, "log")),
            copy[4..8].iter().flat_map(|it| it.1.clone()).collect::<Vec<u8>>()
        );
        assert_whole(&mut log, &format!("byte {position}"));
    }
}

#[test]
fn reads_end_before_a_hole_and_go_on_after_it() {
    let (bench, _) = listed();
    let size = batch(5, NOW).len();
    bench.alter(&name(20, "log"), |bytes| bytes[size..size + 100].fill(0));
    let mut log = bench.repairable(true);
    scrub(&mut log).unwrap();
    assert_eq!(holes(&log), vec![25..30]);
    let read = |offset| log.read(offset, 1 << 20, true, ReadUpTo::LogEnd).map(|read| read.slice.len());
    assert_eq!((read(20).unwrap(), read(30).unwrap()), (size, 2 * size));
    assert!((25..30).all(|offset| read(offset).is_err()));
}

#[test]
fn a_wrong_index_is_rebuilt_without_another_replica() {
    for extension in ["index", "timeindex"] {
        let (bench, _) = listed();
        let mut log = bench.repairable(true);
        bench.alter(&name(20, extension), |bytes| bytes[7] ^= 0x40);
        assert_eq!(scrub(&mut log).unwrap(), 1, "{extension}");
        assert_whole(&mut log, extension);
    }
}

#[test]
fn only_the_lost_batches_are_taken() {
    let (bench, copy) = listed();
    bench.remove(&name(20, "log"));
    let mut log = bench.repairable(true);
    let mut rewrite = log.begin_rewrite().unwrap();
    while rewrite.step().unwrap() != RewriteStep::Needs(20) {}
    let mut corrupt = copy[4].1.clone();
    corrupt[100] ^= 1;
    let of_later_epoch = build(BatchBuilder::new(18).leader_epoch(1), 5, NOW);
    for (batches, result) in [
        (&corrupt, Offered::Invalid),
        (&copy[3].1, Offered::Invalid),
        (&of_later_epoch, Offered::Diverging),
        (&copy[5].1, Offered::AfterGap),
    ] {
        assert_eq!(rewrite.offer(batches, false).unwrap(), result);
        assert_eq!(rewrite.step().unwrap(), RewriteStep::Needs(20));
    }
}

#[test]
fn a_hole_that_is_given_up_stays_closed_and_its_file_is_kept() {
    let (bench, _) = listed();
    bench.alter(&name(20, "log"), |bytes| bytes.truncate(bytes.len() - 1));
    let (damaged, mut log) = (bench.file(&name(20, "log")), bench.repairable(true));
    let mut rewrite = log.begin_rewrite().unwrap();
    loop {
        match rewrite.step().unwrap() {
            RewriteStep::Continue => {}
            RewriteStep::Needs(_) => rewrite.skip_hole(),
            RewriteStep::Done => break,
        }
    }
    let kept = log.finish_rewrite(&rewrite, true, NOW).unwrap();
    assert_eq!(bench.file(kept[0].file_name().unwrap().to_str().unwrap()), damaged);
    drop((rewrite, log));
    let mut log = bench.repairable(false);
    assert_eq!((log.is_damaged(), scrub(&mut log).unwrap()), (false, 0));
    let offsets: Vec<Offset> = records(&log, 0).iter().map(|record| record.0).collect();
    assert_eq!(offsets, (0..35).chain(40..END).collect::<Vec<_>>());
}

#[test]
fn a_power_loss_in_any_call_of_a_repair_loses_nothing_more() {
    for call in 0.. {
        let (bench, copy) = listed();
        bench.disk.sync_dir(Path::new("/data/t-0")).unwrap();
        bench.alter(&name(20, "log"), |bytes| bytes[700] ^= 1);
        let mut log = bench.repairable(true);
        bench.disk.fail_at(bench.disk.calls() + call, Fault::PowerCut);
        let _ = scrub(&mut log).and_then(|_| repair(&mut log, &copy));
        if bench.disk.is_on() {
            assert!(call > 20, "the repair made only {call} calls");
            return;
        }
        drop(log);
        bench.disk.power_on(call);
        let mut log = bench.repairable(false);
        scrub(&mut log).unwrap();
        assert!(repair(&mut log, &copy).unwrap().iter().all(|offset| *offset == 25), "call {call}");
        assert_whole(&mut log, &format!("call {call}"));
    }
}

#[test]
fn deletions_and_truncations_are_no_damage() {
    let (bench, _) = listed();
    let mut log = bench.repairable(true);
    log.delete_records_before(25).unwrap();
    log.apply_retention(NOW).unwrap();
    log.truncate_to(45, NOW).unwrap();
    assert_eq!(bases(&log), [20, 40]);
    drop(log);
    let options = OpenOptions { recovery_point: 40, log_start: 25, ..bench.options(false) };
    let (log, _) = Log::open_repairable(&bench.dir(), &partition(), &options, None, false).unwrap();
    assert_eq!((log.is_damaged(), log.log_end()), (false, 45));
}

#[test]
fn a_last_batch_that_has_moved_up_stays_in_doubt_across_restarts() {
    // The last batch is the first or the third of its segment, and the first of the log or a later one.
    for batches in [1, 3, 5, 7] {
        let (bench, mut log) = empty_log(four_batch_segments());
        log.keep_inventory();
        fill(&mut log, batches, 5);
        log.flush(NOW).unwrap();
        let (gap, base) = (log.log_end() - 5, *bases(&log).last().unwrap());
        let size = log.read(gap, 1, true, ReadUpTo::LogEnd).unwrap().slice.len();
        drop(log);
        bench.alter(&name(base, "log"), |bytes| {
            let last = bytes.len() - size;
            bytes[last + 6] ^= 2;
        });
        let mut recovery_point = 0;
        for clean in [false, false, true, true] {
            let mut log = bench.try_repairable(clean, recovery_point).unwrap();
            assert_eq!((log.unverified_gap(), log.verified_end()), (Some(gap), gap), "{batches}, {clean}");
            log.flush(NOW).unwrap();
            recovery_point = log.log_end();
            log.close().unwrap();
        }
        let mut log = bench.try_repairable(true, recovery_point).unwrap();
        log.truncate_to(gap, NOW).unwrap();
        log.accept_gaps().unwrap();
        fill(&mut log, 1, 5);
        drop(log);
        assert_eq!(bench.try_repairable(false, 0).unwrap().unverified_gap(), None, "{batches}");
    }
}

#[test]
fn a_last_batch_that_has_moved_up_since_a_clean_shutdown_is_a_hole() {
    for index_interval_bytes in [1, 1 << 20] {
        let (bench, mut log) = empty_log(LogConfig { index_interval_bytes, ..LogConfig::default() });
        log.keep_inventory();
        let coordinator = LeaderAppend { origin: Origin::Coordinator, ..LeaderAppend::from_client(NOW, 0) };
        log.append_as_leader(&coordinator, &[accepted(&transactional(7, 0, 0, 4))]).unwrap();
        end_transaction(&mut log, 7, false);
        fill(&mut log, 2, 5);
        let size = log.read(10, 1, true, ReadUpTo::LogEnd).unwrap().slice.len();
        log.flush(NOW).unwrap();
        log.close().unwrap();
        bench.alter(&name(0, "log"), |bytes| {
            let last = bytes.len() - size;
            bytes[last + 6] ^= 1;
        });
        let log = bench.try_repairable(true, 15).unwrap();
        assert_eq!((log.log_end(), holes(&log).last().map(|hole| hole.end)), (15, Some(15)));
    }
}

#[test]
fn a_shortened_time_index_is_rebuilt_although_the_timestamps_fall_again() {
    for is_rolled in [false, true] {
        let (bench, mut log) = empty_log(LogConfig { index_interval_bytes: 1, ..LogConfig::default() });
        log.keep_inventory();
        for age in [900, 800, 0, 1_000, 1_000, 1_000] {
            append(&mut log, &batch(1, NOW - age)).unwrap();
        }
        if is_rolled {
            log.roll(NOW).unwrap();
        }
        log.flush(NOW).unwrap();
        log.close().unwrap();
        bench.alter(&name(0, "timeindex"), |bytes| bytes.truncate(12));
        let mut log = bench.try_repairable(true, 6).unwrap();
        let found = log.offset_for_timestamp(NOW, &mut Decompressor::new()).unwrap();
        assert_eq!(found.map(|found| found.offset), Some(2), "{is_rolled}");
    }
}

#[test]
fn a_truncation_that_finds_damage_keeps_the_open_transactions() {
    let (bench, mut log) = empty_log(four_batch_segments());
    log.keep_inventory();
    let coordinator = LeaderAppend { origin: Origin::Coordinator, ..LeaderAppend::from_client(NOW, 0) };
    log.append_as_leader(&coordinator, &[accepted(&transactional(7, 0, 0, 5))]).unwrap();
    fill(&mut log, 6, 5);
    let copy = [(20, log.read(20, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap())];
    log.flush(NOW).unwrap();
    bench.alter(&name(20, "log"), |bytes| bytes[100] ^= 1);
    log.truncate_to(30, NOW).unwrap();
    assert!(log.is_state_incomplete());
    repair(&mut log, &copy).unwrap();
    assert_eq!(log.first_undecided_offset(), Some(0));
}

#[test]
fn the_work_of_a_repair_grows_with_the_number_of_lost_segments() {
    let calls = |lost: usize| {
        let (bench, mut log) = empty_log(four_batch_segments());
        log.keep_inventory();
        fill(&mut log, 4 * (lost + 2), 5);
        let batch_at = |offset| log.read(offset, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
        let copy: Vec<_> = (0..log.log_end()).step_by(5).map(|offset| (offset, batch_at(offset))).collect();
        log.flush(NOW).unwrap();
        let end = log.log_end();
        log.close().unwrap();
        (1..=lost as Offset).for_each(|at| bench.remove(&name(20 * at, "log")));
        let mut log = bench.try_repairable(true, end).unwrap();
        let before = bench.disk.calls();
        assert_eq!(repair(&mut log, &copy).unwrap().len(), 4 * lost);
        bench.disk.calls() - before
    };
    let (few, many) = (calls(10), calls(80));
    assert!(many < 10 * few, "{few} calls for 10 segments, and {many} for 80");
}
