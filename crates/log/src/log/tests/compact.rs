//! Compaction, rule by rule.

mod bounds;
mod chunks;
mod holes;
mod old_formats;
mod power;
mod renames;
mod transactions;

use super::*;
use crate::{Compaction, CompactionCounts, CompactionRules, CompactionStep, Compactor, Dirtiness};

/// Compacts regardless of the dirty ratio.
pub(super) const RULES: CompactionRules = CompactionRules {
    min_lag_ms: 0,
    max_lag_ms: i64::MAX,
    min_dirty_ratio: 0.0,
    delete_retention_ms: 1000,
    complete_at_bytes: None,
};

/// Offset, key and value.
type Row = (Offset, String, Option<String>);

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 600,
        index_interval_bytes: 100,
        compact: true,
        delete: false,
        ..LogConfig::default()
    }
}

/// Builds a batch with these keys and values. An empty value means a tombstone.
fn table(builder: BatchBuilder, rows: &[(&str, &str)]) -> Vec<u8> {
    let mut builder = builder;
    for (at, (key, value)) in rows.iter().enumerate() {
        let value = Some(value.as_bytes()).filter(|value| !value.is_empty());
        builder.append(&NewRecord::new(NOW + at as i64, Some(key.as_bytes()), value));
    }
    builder.build()
}

/// Appends a batch and advances the high watermark.
fn put(log: &mut Log, rows: &[(&str, &str)]) {
    append(log, &table(BatchBuilder::new(0), rows)).unwrap();
    log.set_high_watermark(log.log_end());
}

/// Formats each record as `3 key=value`.
fn rows(log: &Log) -> Vec<String> {
    all(log).into_iter().map(|(at, key, value)| format!("{at} {key}={}", value.unwrap_or_default())).collect()
}

fn all(log: &Log) -> Vec<Row> {
    let (mut found, mut at, mut decompressor) = (Vec::new(), log.log_start(), Decompressor::new());
    loop {
        let fetched = log.read(at, 200, true, ReadUpTo::LogEnd).unwrap();
        if fetched.slice.is_empty() {
            return found;
        }
        for batch in BatchIter::new(&fetched.slice.to_vec().unwrap()).map_while(Result::ok) {
            batch.verify().unwrap();
            for record in decompressor.records(&batch, 1 << 20).unwrap().map(Result::unwrap) {
                if record.offset >= at && !batch.is_control() {
                    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                    found.push((record.offset, text(record.key.unwrap_or(b"-")), record.value.map(text)));
                }
            }
            at = batch.next_offset();
        }
    }
}

pub(super) fn try_compact(
    log: &mut Log,
    rules: &CompactionRules,
    now_ms: i64,
    tools: &mut Compactor,
) -> Result<CompactionCounts, Error> {
    if let Some(work) = log.flush_work_for_rolled_segments()? {
        let flushed = work.run()?;
        log.flushed(&flushed, now_ms);
    }
    let Some(compaction) = log.begin_compaction(rules, now_ms)? else {
        return Ok(CompactionCounts::default());
    };
    complete(log, compaction, tools)
}

fn complete(
    log: &mut Log,
    mut compaction: Compaction,
    tools: &mut Compactor,
) -> Result<CompactionCounts, Error> {
    loop {
        match compaction.step(tools, &mut |_| true)? {
            CompactionStep::Rewritten(rewritten) => {
                log.replace_segments(rewritten)?.expect("the log did not change meanwhile").close_files()?;
            }
            CompactionStep::Done => break,
            CompactionStep::Stopped => panic!("the compaction was aborted unexpectedly"),
        }
    }
    log.end_compaction(&compaction);
    Ok(compaction.counts())
}

fn compact(log: &mut Log, now_ms: i64) -> CompactionCounts {
    try_compact(log, &RULES, now_ms, &mut Compactor::new(1 << 20, 0.9, 1 << 16)).unwrap()
}

#[test]
fn latest_record_of_each_key_keeps_its_offset() {
    let (bench, mut log) = empty_log(config());
    put(&mut log, &[("a", "1"), ("b", "1"), ("a", "2")]);
    put(&mut log, &[("c", "1"), ("b", "2")]);
    log.roll(NOW).unwrap();
    put(&mut log, &[("a", "3"), ("d", "1")]);
    log.roll(NOW).unwrap();
    put(&mut log, &[("d", "2")]);
    let counts = compact(&mut log, NOW);
    assert_eq!(
        rows(&log),
        ["3 c=1", "4 b=2", "5 a=3", "6 d=1", "7 d=2"],
        "the active segment is not compacted"
    );
    assert_eq!((counts.records_read, counts.records_kept), (7, 4));
    assert_eq!((log.first_dirty(), bases(&log)), (7, vec![0, 7]), "two segments became one");
    for from in 0..log.log_end() {
        let first = log.read(from, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
        assert!(Batch::parse(&first).unwrap().last_offset() >= from);
    }
    assert_eq!(log.epochs(), [EpochEntry { epoch: 0, start_offset: 0 }]);
    assert!(bench.names().iter().all(|name| !name.contains(".cleaned") && !name.contains(".swap")));
    assert!(log.begin_compaction(&RULES, NOW).unwrap().is_none(), "there is nothing left to do");
    log.close().unwrap();
    let (mut log, report) = bench.open(true, 0);
    assert_eq!(report, LoadReport::default());
    log.set_first_dirty(7);
    log.roll(NOW).unwrap();
    compact(&mut log, NOW);
    assert_eq!(rows(&log), ["3 c=1", "4 b=2", "5 a=3", "7 d=2"]);
}

#[test]
fn tombstone_is_removed_after_its_delete_horizon() {
    let mut log = Bench::new(config()).create();
    put(&mut log, &[("a", "1"), ("b", "1"), ("a", "")]);
    log.roll(NOW).unwrap();
    let again = |log: &mut Log, now_ms| {
        log.set_first_dirty(0);
        compact(log, now_ms);
        rows(log)
    };
    assert_eq!(again(&mut log, NOW), ["1 b=1", "2 a="]);
    // The horizon is set once, and later configuration changes do not move it.
    let longer = CompactionRules { delete_retention_ms: 1 << 40, ..RULES };
    log.set_first_dirty(0);
    try_compact(&mut log, &longer, NOW + 999, &mut Compactor::new(1000, 0.9, 1)).unwrap();
    assert_eq!(rows(&log), ["1 b=1", "2 a="]);
    assert_eq!(again(&mut log, NOW + 1000), ["1 b=1"]);
}

#[test]
fn a_map_that_is_too_small_takes_several_rounds() {
    let mut log = Bench::new(config()).create();
    for round in 0..6 {
        let keys: Vec<String> = (0..10).map(|key| format!("k{key}")).collect();
        let value = round.to_string();
        put(&mut log, &keys.iter().map(|key| (key.as_str(), value.as_str())).collect::<Vec<_>>());
    }
    log.roll(NOW).unwrap();
    // The map holds three keys.
    let mut tools = Compactor::new(24 * 4, 0.75, 1);
    let (mut rounds, mut before) = (0, log.first_dirty());
    while log.first_dirty() < 60 {
        try_compact(&mut log, &RULES, NOW, &mut tools).unwrap();
        assert!(log.first_dirty() > before, "every round makes progress");
        let newest: Vec<String> = (0..10).map(|key| format!("{} k{key}=5", 50 + key)).collect();
        assert!(newest.iter().all(|row| rows(&log).contains(row)));
        (rounds, before) = (rounds + 1, log.first_dirty());
    }
    assert!(rounds > 10, "{rounds}");
    assert_eq!(rows(&log).len(), 10);
}

#[test]
fn records_without_a_key_stay() {
    let (_bench, mut log) = empty_log(config());
    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord::new(NOW, None, Some(b"from before")));
    builder.append(&NewRecord::new(NOW, Some(b"a"), Some(b"1")));
    append(&mut log, &builder.build()).unwrap();
    put(&mut log, &[("a", "2")]);
    log.roll(NOW).unwrap();
    let counts = compact(&mut log, NOW);
    assert_eq!(counts.records_without_key, 1);
    assert_eq!(rows(&log), ["0 -=from before", "2 a=2"]);
}

#[test]
fn a_damaged_batch_is_named_and_the_log_stays_as_it_is() {
    let (bench, mut log) = empty_log(config());
    put(&mut log, &[("a", "1")]);
    let size = log.size();
    put(&mut log, &[("a", "2")]);
    log.roll(NOW).unwrap();
    let mut bytes = bench.file("00000000000000000000.log");
    let last = bytes.len() - 3;
    bytes[last] ^= 1;
    bench.overwrite("00000000000000000000.log", &bytes);
    let error = try_compact(&mut log, &RULES, NOW, &mut Compactor::new(1000, 0.9, 1)).unwrap_err();
    assert!(matches!(&error, Error::Corrupt { position, .. } if *position == size), "{error}");
    assert!(log.dir().offline().is_none(), "{error}");
    assert_eq!(log.first_dirty(), 0);
    assert!(!bench.names().iter().any(|name| name.ends_with(".cleaned")));
    put(&mut log, &[("b", "1")]);
}

#[test]
fn an_empty_transaction_index_is_not_taken_for_a_missing_segment() {
    let index = "00000000000000000001.txnindex";
    let (bench, mut log) = empty_log(config());
    let large = "x".repeat(480);
    for row in [("a", "1"), ("b", "1"), ("b", &*large)] {
        put(&mut log, &[row]);
        log.roll(NOW).unwrap();
    }
    bench.overwrite(index, b"");
    compact(&mut log, NOW);
    assert_eq!(bases(&log), [0, 2, 3]);
    assert!(!bench.names().iter().any(|name| name == index));
    let compacted = rows(&log);
    log.close().unwrap();
    // As an earlier release left it.
    bench.overwrite(index, b"");
    assert_eq!(rows(&bench.open(true, 3).0), compacted);
}
