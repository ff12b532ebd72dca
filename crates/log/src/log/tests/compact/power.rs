//! Injects a power loss at every call while logs are written, compacted and truncated. A reader must always
//! find the latest committed value of each key.

use std::collections::BTreeMap;

use ottla_base::random::Random;
use ottla_records::{ControlRecord, LeaderFields};

use super::*;
use crate::dir::{CheckpointEntry, CheckpointKind};
use crate::fs::Fault;

type View = BTreeMap<String, (Offset, String)>;

/// Returns the latest value of each key, as seen by a `read_committed` consumer.
fn view(log: &Log) -> View {
    let (mut view, mut aborting) = (View::new(), Vec::new());
    let (mut at, mut decompressor) = (log.log_start(), Decompressor::new());
    loop {
        let fetched = log.read(at, 300, true, ReadUpTo::LastStableOffset).unwrap();
        if fetched.slice.is_empty() {
            return view;
        }
        let mut aborted = fetched.aborted.clone();
        aborted.sort_by_key(|txn| txn.first_offset);
        let mut aborted = aborted.into_iter().peekable();
        for batch in BatchIter::new(&fetched.slice.to_vec().unwrap()).map_while(Result::ok) {
            while let Some(txn) = aborted.next_if(|txn| txn.first_offset <= batch.last_offset()) {
                aborting.push(txn.producer_id);
            }
            at = batch.next_offset();
            let mut records = decompressor.records(&batch, 1 << 20).unwrap().map(Result::unwrap);
            if batch.is_control() {
                let marker = records.next().map(|record| ControlRecord::parse(&record).unwrap());
                if matches!(marker, Some(ControlRecord::EndTransaction { commit: false, .. })) {
                    aborting.retain(|id| *id != batch.producer_id);
                }
            } else if !batch.is_transactional() || !aborting.contains(&batch.producer_id) {
                for record in records {
                    let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
                    match record.value {
                        Some(value) => {
                            view.insert(key, (record.offset, String::from_utf8(value.to_vec()).unwrap()))
                        }
                        None => view.remove(&key),
                    };
                }
            }
        }
    }
}

/// Every attempted write, acknowledged or not.
#[derive(Default)]
struct Written {
    /// Batches with their base offsets, ascending.
    batches: Vec<(Offset, Vec<u8>)>,
    flushed: Offset,
}

fn open(bench: &Bench) -> Result<Log, Error> {
    let offline = |error| Error::io("open", Path::new("/data"), std::io::Error::other(error));
    let dir = bench.try_dir().map_err(offline)?;
    let point = |kind| Ok::<_, Error>(dir.read_checkpoint(kind)?.first().map_or(0, |entry| entry.offset));
    let recovery_point = point(CheckpointKind::RecoveryPoint)?;
    let options = OpenOptions { recovery_point, high_watermark: i64::MAX, ..bench.options(false) };
    let mut log = match dir.partitions()?.is_empty() {
        true => Log::create(&dir, &partition(), None, &options)?,
        false => Log::open(&dir, &partition(), &options)?.0,
    };
    log.set_first_dirty(point(CheckpointKind::Cleaner)?);
    log.confirm();
    Ok(log)
}

fn checkpoint(log: &Log, kind: CheckpointKind, offset: Offset) -> Result<(), Error> {
    log.dir().write_checkpoint(kind, [CheckpointEntry { topic: "t".into(), partition: 0, offset }])
}

fn add(log: &mut Log, written: &mut Written, bytes: Vec<u8>) -> Result<(), AppendError> {
    let coordinator = LeaderAppend { origin: Origin::Coordinator, ..LeaderAppend::from_client(NOW, 0) };
    written.batches.push((log.log_end(), bytes.clone()));
    log.append_as_leader(&coordinator, &[accepted(&bytes)])?;
    log.set_high_watermark(log.log_end());
    Ok(())
}

fn workload(bench: &Bench, written: &mut Written, seed: u64) -> Result<(), AppendError> {
    let mut log = open(bench)?;
    let mut random = Random::new(seed);
    let mut tools = Compactor::new(24 * 6, 0.9, 1);
    let mut now_ms = NOW;
    for step in 0..12 {
        for _ in 0..3 {
            let key = ["a", "b", "c", "d", "e", "f"][random.index(6)];
            let value = if random.one_in(4) { String::new() } else { format!("{step}") };
            let id = random.index(3) as i64;
            let builder = match id {
                0 => BatchBuilder::new(0),
                id => BatchBuilder::new(0).producer(id, 0, step).transactional(true),
            };
            add(&mut log, written, table(builder, &[(key, &value), ("g", "1")]))?;
            if id > 0 {
                let commit = random.one_in(2);
                add(&mut log, written, marker(id, 0, commit, 0))?;
            }
        }
        if random.one_in(3) {
            continue;
        }
        // The recovery point must be checkpointed before compaction creates gaps below it.
        written.flushed = log.flush(NOW)?;
        checkpoint(&log, CheckpointKind::RecoveryPoint, log.recovery_point())?;
        if random.one_in(2) {
            try_compact(&mut log, &RULES, now_ms, &mut tools)?;
            checkpoint(&log, CheckpointKind::Cleaner, log.first_dirty())?;
            now_ms += 400;
        }
    }
    Ok(())
}

/// The same batches in a log that is never compacted, up to the end of `log`.
fn reference(written: &Written, log: &Log) -> Log {
    let mut reference = Bench::new(LogConfig::default()).create();
    for (base, bytes) in written.batches.iter().take_while(|(base, _)| *base < log.log_end()) {
        let mut bytes = bytes.clone();
        let fields = LeaderFields { base_offset: *base, leader_epoch: 0, timestamp: None };
        fields.patch_in_place(&mut bytes).unwrap();
        reference.append_as_follower(NOW, 0, &bytes).unwrap();
    }
    reference.set_high_watermark(reference.log_end());
    reference
}

fn check(bench: &Bench, written: &Written, context: &str) {
    let mut log = open(bench).unwrap_or_else(|error| panic!("{context}: {error}"));
    assert!(log.log_end() >= written.flushed, "{context}: {} of {}", log.log_end(), written.flushed);
    let reference = reference(written, &log);
    assert_eq!(log.first_undecided_offset(), reference.first_undecided_offset(), "{context}");
    let expected = view(&reference);
    assert_eq!(view(&log), expected, "{context}");
    for id in 1..3 {
        let last = |log: &Log| log.producer(id).map(|entry| (entry.last_sequence(), entry.transaction_start));
        assert_eq!(last(&log), last(&reference), "{context}: producer {id}");
    }
    // The log can still be appended to and compacted.
    log.roll(NOW).unwrap();
    try_compact(&mut log, &RULES, NOW + 9000, &mut Compactor::new(1 << 16, 0.9, 1 << 16)).unwrap();
    assert_eq!(view(&log), expected, "{context}: compacted again");
}

#[test]
fn compaction_keeps_the_latest_committed_values() {
    for seed in 0..300 {
        let bench = Bench::new(config());
        let mut written = Written::default();
        workload(&bench, &mut written, seed).unwrap();
        check(&bench, &written, &format!("seed {seed}"));
    }
}

#[test]
fn power_loss_at_any_call_leaves_a_consistent_log() {
    for seed in 0..8 {
        let bench = Bench::new(config());
        workload(&bench, &mut Written::default(), seed).unwrap();
        let calls = bench.disk.calls();
        // Across the seeds, every call fails once, each with a different outcome.
        for call in (2 + seed % 2..calls).step_by(2) {
            let bench = Bench::new(config());
            bench.disk.fail_at(call, Fault::PowerCut);
            let mut written = Written::default();
            let ended = workload(&bench, &mut written, seed);
            assert!(ended.is_err() || !bench.disk.is_on());
            bench.disk.power_off();
            bench.disk.power_on(seed * 1_000_003 + call);
            // Recovery itself may be interrupted too.
            if (call / 2 + seed) % 3 == 0 {
                bench.disk.fail_at(bench.disk.calls() + call % 17, Fault::PowerCut);
                drop(open(&bench));
                bench.disk.power_off();
                bench.disk.power_on(call);
            }
            check(&bench, &written, &format!("seed {seed}, cut at call {call} of {calls}"));
        }
    }
}

#[test]
fn a_full_disk_stops_the_compaction_and_nothing_else() {
    let bench = Bench::new(config());
    workload(&bench, &mut Written::default(), 1).unwrap();
    let calls = bench.disk.calls();
    let mut met = 0;
    for call in 2..calls {
        let bench = Bench::new(config());
        bench.disk.fail_at(call, Fault::HalfDone(std::io::ErrorKind::StorageFull));
        let mut written = Written::default();
        if workload(&bench, &mut written, 1).is_ok() {
            continue;
        }
        met += 1;
        check(&bench, &written, &format!("full at call {call}"));
    }
    assert!(met > 20, "{met}");
}

/// Three rolled segments that merge into one, which has a transaction index although the first source has
/// none.
fn with_an_aborted_transaction() -> (Bench, Log) {
    let (bench, mut log) = empty_log(config());
    put(&mut log, &[("a", "1"), ("b", "1")]);
    log.roll(NOW).unwrap();
    let mut written = Written::default();
    let aborted = table(BatchBuilder::new(0).producer(7, 0, 0).transactional(true), &[("b", "2")]);
    add(&mut log, &mut written, aborted).unwrap();
    put(&mut log, &[("a", "2")]);
    log.roll(NOW).unwrap();
    add(&mut log, &mut written, marker(7, 0, false, 0)).unwrap();
    log.roll(NOW).unwrap();
    put(&mut log, &[("c", "1")]);
    (bench, log)
}

#[test]
fn swap_renames_are_retried_after_a_full_disk() {
    let (bench, mut log) = with_an_aborted_transaction();
    let from = bench.disk.calls();
    compact(&mut log, NOW);
    let (to, expected) = (bench.disk.calls(), view(&log));
    let mut waiting = 0;
    for (call, next) in (from..to).flat_map(|call| [(call, call + 1), (call, call + 2)]) {
        let (bench, mut log) = with_an_aborted_transaction();
        let full = Fault::Error(std::io::ErrorKind::StorageFull);
        [call, next].into_iter().for_each(|call| bench.disk.fail_at(call, full));
        let compacted = try_compact(&mut log, &RULES, NOW, &mut Compactor::new(1 << 20, 0.9, 1 << 16));
        let context = format!("full at the calls {call} and {next}: {compacted:?}");
        while bench.disk.calls() <= next {
            let _ = bench.disk.sync_dir(Path::new("/"));
        }
        if let Some(why) = log.dir().offline() {
            // Unsynced writes are lost. If nothing can be removed, space never becomes available.
            assert!(why.to_string().contains("cannot sync") || next == call + 1, "{context}: {why}");
            continue;
        }
        let swaps = bench.names().iter().filter(|name| name.ends_with(".swap")).count();
        waiting += usize::from(compacted.is_ok() && swaps > 0);
        assert_eq!(view(&log), expected, "{context}");
        let (is_crash, durable) = (call % 2 == 0, log.recovery_point());
        if is_crash {
            drop(log);
        } else {
            log.close().unwrap();
        }
        let (mut log, _) = bench.open(!is_crash, durable);
        log.set_high_watermark(log.log_end());
        assert_eq!(view(&log), expected, "{context}");
        compact(&mut log, NOW);
        assert_eq!(view(&log), expected, "{context}");
        assert!(!bench.names().iter().any(|name| name.ends_with(".swap")), "{context}");
    }
    assert!(waiting > 3, "{waiting}");
}
