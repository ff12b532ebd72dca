//! Compaction and transactions: aborted records are removed, markers stay while needed, and producer state
//! survives.

use super::*;

fn transactional(log: &mut Log, id: ProducerId, sequence: Sequence, rows: &[(&str, &str)]) {
    let builder = BatchBuilder::new(0).producer(id, 0, sequence).transactional(true);
    append(log, &table(builder, rows)).unwrap();
}

fn mark(log: &mut Log, id: ProducerId, commit: bool) {
    end_transaction(log, id, commit);
    log.set_high_watermark(log.log_end());
}

/// Base offset, count and horizon of each batch; markers with an exclamation mark.
fn batches(log: &Log) -> Vec<String> {
    let (mut found, mut at) = (Vec::new(), log.log_start());
    loop {
        let bytes = log.read(at, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
        let Ok(batch) = Batch::parse(&bytes) else { return found };
        let control = if batch.is_control() { "!" } else { "" };
        let horizon = batch.delete_horizon().map(|at| format!(" until {}", at - NOW)).unwrap_or_default();
        found.push(format!("{}{control} x{}{horizon}", batch.base_offset, batch.count));
        at = batch.next_offset();
    }
}

/// Compacts the whole log again.
fn again(log: &mut Log, now_ms: i64) -> Vec<String> {
    log.set_first_dirty(0);
    compact(log, now_ms);
    batches(log)
}

#[test]
fn aborted_records_are_removed_before_their_marker() {
    let mut log = Bench::new(config()).create();
    put(&mut log, &[("a", "old")]);
    transactional(&mut log, 7, 0, &[("a", "aborted")]);
    transactional(&mut log, 8, 0, &[("b", "committed")]);
    mark(&mut log, 7, false);
    mark(&mut log, 8, true);
    transactional(&mut log, 7, 1, &[("c", "last")]);
    mark(&mut log, 7, true);
    log.roll(NOW).unwrap();
    assert_eq!(again(&mut log, NOW), ["0 x1", "2 x1", "3! x1", "4! x1", "5 x1", "6! x1"]);
    assert_eq!(rows(&log), ["0 a=old", "2 b=committed", "5 c=last"], "an aborted record replaces nothing");
    assert_eq!(log.aborted_transactions(0, 10).unwrap().len(), 1, "its records were seen in this compaction");
    // No record of the transaction remains, so the marker gets a delete horizon.
    assert_eq!(again(&mut log, NOW + 5)[2], "3! x1 until 1005");
    assert_eq!(log.aborted_transactions(0, 10).unwrap(), []);
    assert_eq!(again(&mut log, NOW + 1004)[2], "3! x1 until 1005");
    log.set_first_dirty(0);
    let mut compaction = log.begin_compaction(&RULES, NOW + 1005).unwrap().unwrap();
    compaction.keep_expired();
    complete(&mut log, compaction, &mut Compactor::new(1000, 0.9, 1)).unwrap();
    assert_eq!(batches(&log)[2], "3! x1 until 1005", "a replica has yet to fetch it");
    assert_eq!(again(&mut log, NOW + 1005), ["0 x1", "2 x1", "4! x1", "5 x1", "6! x1"]);
}

#[test]
fn marker_is_kept_while_its_transaction_has_records() {
    let mut log = Bench::new(config()).create();
    transactional(&mut log, 7, 0, &[("a", "x"), ("b", "x")]);
    // The marker is in a different segment from the records.
    log.roll(NOW).unwrap();
    mark(&mut log, 7, false);
    log.roll(NOW).unwrap();
    assert_eq!(rows(&log).len(), 2);
    // An active producer's last batch stays as an empty header, which keeps the marker and its index entry.
    for now_ms in [NOW, NOW + 2000, NOW + 4000] {
        assert_eq!(again(&mut log, now_ms), ["0 x0", "2! x1"]);
        assert_eq!(log.aborted_transactions(0, 10).unwrap().len(), 1);
    }
}

#[test]
fn producer_state_survives_compaction() {
    let (bench, mut log) = empty_log(config());
    for sequence in 0..3 {
        append(&mut log, &table(BatchBuilder::new(0).producer(5, 2, sequence), &[("a", "x")])).unwrap();
    }
    transactional(&mut log, 6, 0, &[("b", "x")]);
    mark(&mut log, 6, true);
    put(&mut log, &[("a", "y"), ("b", "y")]);
    log.roll(NOW).unwrap();
    assert_eq!(again(&mut log, NOW), ["2 x0", "3 x0", "4! x1", "5 x2"]);
    drop(log);
    // The producer state must be rebuilt from the log alone.
    for name in bench.names().iter().filter(|name| name.ends_with(".snapshot")) {
        bench.remove(name);
    }
    let (mut log, _) = bench.open(false, 0);
    log.confirm();
    assert_eq!(log.producer(5).unwrap().last_sequence(), 2);
    assert_eq!((log.producer(6).unwrap().last_sequence(), log.first_undecided_offset()), (0, None));
    let next = |sequence| table(BatchBuilder::new(0).producer(5, 2, sequence), &[("a", "z")]);
    append(&mut log, &next(4)).unwrap_err();
    assert!(append(&mut log, &next(2)).unwrap().duplicate);
    append(&mut log, &next(3)).unwrap();
    // An expired producer needs no empty batch.
    log.set_high_watermark(log.log_end());
    log.roll(NOW).unwrap();
    assert_eq!(log.expire_producers(i64::MAX), 2);
    assert_eq!(again(&mut log, NOW), ["4! x1", "5 x1", "7 x1"]);
}

#[test]
fn last_batch_below_the_high_watermark_or_the_recovery_point_is_kept() {
    let mut log = Bench::new(config()).create();
    put(&mut log, &[("a", "1")]);
    put(&mut log, &[("a", "")]);
    log.roll(NOW).unwrap();
    assert_eq!(again(&mut log, NOW), ["1 x1 until 1000"]);
    assert_eq!(again(&mut log, NOW + 1000), ["1 x0"], "it is the last batch below the high watermark");
    put(&mut log, &[("b", "1")]);
    assert_eq!(
        again(&mut log, NOW + 1000),
        ["1 x0", "2 x1"],
        "a power loss could make it the last one again"
    );
    log.flush(NOW).unwrap();
    assert_eq!(again(&mut log, NOW + 1000), ["2 x1"]);
}

/// KAFKA-21410.
#[test]
fn abort_before_the_dirty_range_does_not_hide_a_later_tombstone() {
    let mut log = Bench::new(config()).create();
    transactional(&mut log, 7, 0, &[("a", "aborted")]);
    mark(&mut log, 7, false);
    put(&mut log, &[("k", "old")]);
    transactional(&mut log, 7, 1, &[("k", "")]);
    mark(&mut log, 7, true);
    log.roll(NOW).unwrap();
    log.set_first_dirty(2);
    compact(&mut log, NOW);
    assert_eq!(rows(&log), ["3 k="]);
}
