//! Recovery tells a gap left by compaction from the lost tail of a segment.

use ottla_records::LeaderFields;

use super::*;
use crate::Repair;

/// A follower's log with one segment for each list of offsets, none of them flushed.
fn replicated(bench: &Bench, segments: &[&[Offset]]) -> Log {
    let mut log = bench.create();
    log.flush(NOW).unwrap();
    log.set_config(Arc::new(LogConfig { segment_ms: 1000, ..log.config().clone() }));
    for (at, offsets) in segments.iter().enumerate() {
        for offset in *offsets {
            let mut builder = BatchBuilder::new(0);
            builder.append(&NewRecord::new(NOW + 2000 * at as i64, Some(b"k"), Some(b"v")));
            let mut bytes = builder.build();
            let fields = LeaderFields { base_offset: *offset, leader_epoch: 0, timestamp: None };
            fields.patch_in_place(&mut bytes).unwrap();
            log.append_as_follower(NOW, 0, &bytes).unwrap();
        }
    }
    assert_eq!(log.segments().len(), segments.len());
    log
}

fn offsets(log: &Log) -> Vec<Offset> {
    all(log).into_iter().map(|(offset, ..)| offset).collect()
}

fn boundary_files(bench: &Bench) -> Vec<String> {
    bench.names().into_iter().filter(|name| name.contains(".follows-")).collect()
}

/// Simulates a log written by Apache Kafka: the same segments without boundary files.
fn remove_boundary_files(bench: &Bench) {
    for name in boundary_files(bench) {
        bench.remove(&name);
    }
}

const WITH_GAPS: &[&[Offset]] = &[&[0, 1, 4], &[5, 6], &[10, 12], &[20]];

#[test]
fn power_loss_leaves_a_prefix_of_a_compacted_log() {
    let written = WITH_GAPS.concat();
    let mut lost_tails = 0;
    for seed in 0..500 {
        let bench = Bench::new(config());
        drop(replicated(&bench, WITH_GAPS));
        bench.disk.power_off();
        bench.disk.power_on(seed);
        let (log, report) = bench.open(false, 0);
        let found = offsets(&log);
        assert!(written.starts_with(&found), "seed {seed}: {found:?}");
        assert_eq!(log.unverified_gap(), None, "seed {seed}");
        lost_tails += report.repairs.iter().filter(|it| matches!(it, Repair::LostTail { .. })).count();
    }
    assert!(lost_tails > 50, "{lost_tails}");
}

#[test]
fn a_killed_follower_keeps_the_gaps_that_its_leader_sent() {
    // Also when the topic is no longer compacted.
    for compact in [true, false] {
        let bench = Bench::new(LogConfig { compact, ..config() });
        drop(replicated(&bench, WITH_GAPS));
        for _ in 0..2 {
            let (log, report) = bench.open(false, 0);
            assert_eq!((offsets(&log), log.unverified_gap()), (WITH_GAPS.concat(), None));
            assert_eq!(report.repairs, []);
        }
    }
}

#[test]
fn a_gap_written_by_another_program_is_kept_and_reported_until_it_is_accepted() {
    let bench = Bench::new(config());
    drop(replicated(&bench, WITH_GAPS));
    remove_boundary_files(&bench);
    let (mut log, _) = bench.open(false, 0);
    assert_eq!((offsets(&log), log.unverified_gap()), (WITH_GAPS.concat(), Some(7)));
    log.flush(NOW).unwrap();
    log.close().unwrap();
    let (mut log, _) = bench.open(true, 21);
    assert_eq!(log.unverified_gap(), Some(7));
    log.confirm();
    assert_eq!(log.unverified_gap(), None);
    drop(log);
    bench.disk.power_off();
    bench.disk.power_on(0);
    let (log, _) = bench.open(false, 21);
    assert_eq!((offsets(&log), log.unverified_gap()), (WITH_GAPS.concat(), None));
}

#[test]
fn a_gap_below_the_recovery_point_needs_no_boundary_file() {
    let bench = Bench::new(config());
    drop(replicated(&bench, WITH_GAPS));
    remove_boundary_files(&bench);
    let (log, _) = bench.open(false, 20);
    assert_eq!((offsets(&log), log.unverified_gap()), (WITH_GAPS.concat(), None));
}

#[test]
fn boundary_files_are_removed_once_their_segments_are_durable_or_gone() {
    let bench = Bench::new(config());
    let mut log = replicated(&bench, WITH_GAPS);
    log.apply_retention(NOW).unwrap();
    assert_eq!(boundary_files(&bench).len(), 3);
    log.truncate_to(12, NOW).unwrap();
    let left = ["00000000000000000005.follows-5.deleted", "00000000000000000010.follows-7.deleted"];
    assert_eq!(boundary_files(&bench), left);
    log.flush(NOW).unwrap();
    log.apply_retention(NOW).unwrap();
    assert_eq!(
        boundary_files(&bench),
        left[1..],
        "a gap needs its file until the recovery point is checkpointed"
    );
    log.close().unwrap();
    drop(bench.open(true, 12));
    assert_eq!(boundary_files(&bench), [""; 0]);
}
