//! Property test: after any series of truncations, flushes, kills and power losses, the indexes, leader epochs and producers of a
//! log are those of a new log with the same batches.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::FlushWork;
use crate::fs::Fault;

#[derive(Debug, Clone, Copy)]
enum Step {
    Append {
        producer: ProducerId,
        count: i32,
        timestamp: i64,
    },
    EndTransaction {
        producer: ProducerId,
        commit: bool,
    },
    NextEpoch,
    /// Leads without an append, and follows again.
    Lead,
    Roll,
    Flush,
    BeginFlush {
        active: bool,
    },
    EndFlush,
    Truncate {
        batches: usize,
    },
    Shutdown,
    Kill,
    PowerLoss,
    /// Stops the process at a later disk call.
    FailAfter {
        calls: u64,
        power: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => (0..3i64, 1..4, NOW..NOW + 100).prop_map(|(producer, count, timestamp)| Step::Append { producer, count, timestamp }),
        5 => (1..3i64, any::<bool>()).prop_map(|(producer, commit)| Step::EndTransaction { producer, commit }),
        1 => Just(Step::NextEpoch),
        1 => Just(Step::Lead),
        3 => Just(Step::Roll),
        3 => Just(Step::Flush),
        2 => any::<bool>().prop_map(|active| Step::BeginFlush { active }),
        2 => Just(Step::EndFlush),
        3 => (1..5usize).prop_map(|batches| Step::Truncate { batches }),
        1 => Just(Step::Shutdown),
        1 => Just(Step::Kill),
        2 => Just(Step::PowerLoss),
        1 => (1..20u64, any::<bool>()).prop_map(|(calls, power)| Step::FailAfter { calls, power }),
    ]
}

fn config() -> LogConfig {
    LogConfig { index_interval_bytes: 200, ..LogConfig::default() }
}

/// What a broker knows about its log.
#[derive(Default)]
struct Owner {
    /// The batches that the log may have, with their base offsets.
    batches: Vec<(Offset, Vec<u8>)>,
    epoch: i32,
    recovery_point: Offset,
    /// The log must keep the records before this offset.
    durable: Offset,
    flush: Option<FlushWork>,
}

impl Owner {
    /// Returns `None` if the process ends.
    fn run(&mut self, step: Step, log: &mut Log, disk: &SimDisk) -> Option<()> {
        let end = log.log_end();
        match step {
            Step::Append { producer, count, timestamp } => {
                let mut builder = BatchBuilder::new(end).leader_epoch(self.epoch);
                if producer > 0 {
                    builder = builder.producer(producer, 0, end as i32).transactional(true);
                }
                self.append(log, build(builder, count, timestamp))?;
            }
            Step::EndTransaction { producer, commit } => {
                self.append(
                    log,
                    ottla_records::control::end_transaction_batch(
                        end,
                        self.epoch,
                        NOW,
                        (producer, 0),
                        commit,
                        0,
                    ),
                )?;
            }
            Step::NextEpoch => self.epoch += 2,
            Step::Lead => {
                log.begin_epoch(self.epoch + 1);
                self.run(Step::Flush, log, disk)?;
                log.truncate_to(end, NOW).ok()?;
            }
            Step::Roll => drop(log.roll(NOW).ok()?),
            Step::Flush => self.recovery_point = log.flush(NOW).ok()?,
            Step::BeginFlush { active: true } => self.flush = log.flush_work().ok()?,
            Step::BeginFlush { active: false } => self.flush = log.flush_work_for_rolled_segments().ok()?,
            Step::EndFlush => {
                if let Some(work) = self.flush.take() {
                    self.recovery_point = log.flushed(&work.run().ok()?, NOW);
                }
            }
            Step::Truncate { batches } => {
                let kept = self.batches.len().saturating_sub(batches);
                let to = self.batches.get(kept).map_or(0, |(base, _)| *base);
                self.recovery_point = self.recovery_point.min(log.segments[log.segment_at(to)].base);
                self.durable = self.durable.min(to);
                log.truncate_to(to, NOW).ok()?;
                self.forget_from(to);
            }
            Step::Shutdown | Step::Kill => return None,
            Step::PowerLoss => {
                disk.power_off();
                return None;
            }
            Step::FailAfter { calls, power } => {
                disk.fail_at(
                    disk.calls() + calls,
                    if power { Fault::PowerCut } else { Fault::Error(std::io::ErrorKind::Other) },
                );
            }
        }
        self.durable = self.durable.max(self.recovery_point);
        Some(())
    }

    fn append(&mut self, log: &mut Log, bytes: Vec<u8>) -> Option<()> {
        self.batches.push((log.log_end(), bytes.clone()));
        log.append_as_follower(NOW, self.epoch, &bytes).ok().map(drop)
    }

    /// Only another leader can write other batches at the same offsets.
    fn forget_from(&mut self, end: Offset) {
        while self.batches.pop_if(|(base, _)| *base >= end).is_some() {
            self.epoch += 2;
        }
    }

    fn restart(&mut self, bench: &Bench, log: Log, clean: bool, seed: u64) -> Log {
        self.flush = None;
        bench.disk.clear_faults();
        if clean {
            let dir = log.dir().clone();
            (self.recovery_point, self.durable) = (log.log_end(), log.log_end());
            log.close_at_shutdown().unwrap();
            dir.mark_clean_shutdown(1).unwrap();
        } else {
            drop(log);
        }
        if !bench.disk.is_on() {
            bench.disk.power_on(seed);
        }
        let (mut log, _) = bench.open(clean, self.recovery_point);
        assert!(log.log_end() >= self.durable, "the log ends before {}", self.durable);
        self.forget_from(log.log_end());
        let (_, mut expected) = empty_log(config());
        for (_, bytes) in &self.batches {
            expected.append_as_follower(NOW, self.epoch, bytes).unwrap();
        }
        assert_same(&mut log, &mut expected);
        log
    }
}

fn assert_same(log: &mut Log, expected: &mut Log) {
    let end = expected.log_end();
    assert_eq!((log.log_end(), log.epochs()), (end, expected.epochs()));
    assert_eq!(records(log, 0), records(expected, 0));
    assert_eq!(log.aborted_transactions(0, end).unwrap(), expected.aborted_transactions(0, end).unwrap());
    assert_eq!(log.producers.encode(), expected.producers.encode());
    for offset in 0..end {
        let batch = |log: &Log| log.read(offset, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
        assert_eq!(batch(log), batch(expected), "offset {offset}");
    }
    let mut decompressor = Decompressor::new();
    for timestamp in (NOW..NOW + 105).step_by(10) {
        let mut find = |log: &mut Log| log.offset_for_timestamp(timestamp, &mut decompressor).unwrap();
        assert_eq!(find(log), find(expected), "timestamp {timestamp}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_restarted_log_matches_its_batches(steps in prop::collection::vec(step(), 1..80), seed: u64) {
        let (bench, mut log) = empty_log(config());
        log.dir().sync_dir(log.dir().path()).unwrap();
        let mut owner = Owner::default();
        for step in steps.into_iter().chain([Step::PowerLoss]) {
            if owner.run(step, &mut log, &bench.disk).is_none() || log.dir().offline().is_some() {
                log = owner.restart(&bench, log, matches!(step, Step::Shutdown), seed);
            }
        }
    }
}
