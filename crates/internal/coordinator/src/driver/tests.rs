//! Tests the driver with an in-memory log and a small shard that stores words and replies with their offsets.

use crate::{Record, Token};
use bytes::Bytes;
use ottla_base::ids::ProducerId;
use ottla_records::control::end_transaction_batch;
use ottla_records::{Batch, BatchBuilder, NewRecord};

use super::*;
use crate::{Append, InTransaction, Marker, TransactionCheck};

struct Words {
    /// The calls it received, in order.
    heard: Vec<String>,
    effects: VecDeque<Effect<Words>>,
}

impl Words {
    fn put(&mut self, id: AppendId, word: &'static str) {
        self.write(Append { id, records: vec![record(word)], transaction: None });
    }

    fn write(&mut self, append: Append) {
        self.effects.push_back(Effect::Append(append));
    }
}

fn record(word: &'static str) -> Record {
    Record { key: Bytes::from_static(word.as_bytes()), value: None }
}

impl CoordinatorShard for Words {
    type Config = ();
    type Response = Result<Offset, ErrorCode>;
    type Task = ();
    type Notice = String;
    type ReplayError = String;
    const NAME: &str = "Words";
    const TOPIC: &str = "__words";

    fn build((): (), leader_epoch: i32) -> Words {
        Words { heard: vec![format!("epoch {leader_epoch}")], effects: VecDeque::new() }
    }

    fn on_leader_epoch(&mut self, leader_epoch: i32) {
        self.heard.push(format!("epoch {leader_epoch}"));
    }

    fn replay(&mut self, record: LogRecord<'_>) -> Result<(), String> {
        let word = record.key.escape_ascii();
        self.heard.push(format!("{} {word} of {}", record.offset, record.producer_id));
        Ok(())
    }

    fn replay_end_transaction_marker(&mut self, producer_id: ProducerId, commit: bool) {
        self.heard.push(format!("end of {producer_id} {commit}"));
    }

    fn on_loaded(&mut self, _: Moment) {
        self.heard.push("loaded".into());
    }

    fn on_unloaded(&mut self, _: Moment) {
        self.heard.push("unloaded".into());
    }

    fn on_appended(&mut self, _: Moment, id: AppendId, outcome: Result<Offset, ErrorCode>) {
        self.effects.push_back(Effect::Reply { token: id, response: outcome });
    }

    fn next_deadline(&self) -> Option<i64> {
        None
    }

    fn on_timer(&mut self, now: Moment) {
        self.heard.push(format!("timer at {}", now.running_ms));
    }

    fn next_effect(&mut self) -> Option<Effect<Words>> {
        self.effects.pop_front()
    }

    fn summary(&self) -> String {
        String::new()
    }
}

/// An in-memory log with leader epoch `epoch`. The test advances the high watermark.
#[derive(Default)]
struct Memory {
    batches: Vec<Vec<u8>>,
    checks: Vec<TransactionCheck>,
    end: Offset,
    high_watermark: Offset,
    epoch: i32,
    is_full: bool,
}

impl Journal for Memory {
    fn append(
        &mut self,
        batch: &[u8],
        leader_epoch: i32,
        _: i64,
        check: TransactionCheck,
    ) -> Result<(Offset, Offset), ErrorCode> {
        match leader_epoch == self.epoch {
            false => return Err(ErrorCode::NotLeaderOrFollower),
            true if self.is_full => return Err(ErrorCode::NotEnoughReplicas),
            true => {}
        }
        let base = self.end;
        self.end += Batch::parse(batch).unwrap().header().next_offset();
        self.batches.push(batch.to_vec());
        self.checks.push(check);
        Ok((base, self.end))
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<Offset> {
        (leader_epoch == self.epoch).then_some(self.high_watermark)
    }
}

const NOW: Moment = Moment { running_ms: 5, wall_ms: 1_000 };

fn process_effects(
    driver: &mut ShardDriver<Words>,
    log: Option<&mut Memory>,
) -> Vec<(Token, Result<Offset, ErrorCode>)> {
    let mut replies = Vec::new();
    driver.process_effects(log.map(|log| log as &mut dyn Journal), NOW, &mut |on_output| match on_output {
        ShardOutput::Reply { token, response } => replies.push((token, response)),
        _ => panic!("it says nothing else"),
    });
    replies
}

fn served(log: &mut Memory) -> ShardDriver<Words> {
    let mut driver = ShardDriver::new((), log.epoch);
    driver.loaded();
    assert_eq!(process_effects(&mut driver, Some(log)), []);
    assert_eq!(driver.shard().heard.last().unwrap(), "loaded");
    driver
}

#[test]
fn appends_complete_in_order_when_the_high_watermark_passes() {
    let mut log = Memory::default();
    let mut driver = served(&mut log);
    for (id, word) in [(1, "a"), (2, "b"), (3, "c")] {
        driver.shard_mut().put(id, word);
    }
    assert_eq!(process_effects(&mut driver, Some(&mut log)), []);
    assert!(driver.awaits_high_watermark());
    log.high_watermark = 2;
    assert_eq!(process_effects(&mut driver, Some(&mut log)), [(1, Ok(0)), (2, Ok(1))]);
    // With one replica, the append itself advances the high watermark.
    log.high_watermark = 4;
    driver.shard_mut().put(4, "d");
    assert_eq!(process_effects(&mut driver, Some(&mut log)), [(3, Ok(2)), (4, Ok(3))]);
    assert!(!driver.awaits_high_watermark());
}

#[test]
fn appends_fail_immediately_on_log_error_or_without_a_log() {
    let mut log = Memory { is_full: true, ..Memory::default() };
    let mut driver = served(&mut log);
    driver.shard_mut().put(1, "a");
    assert_eq!(process_effects(&mut driver, Some(&mut log)), [(1, Err(ErrorCode::NotEnoughReplicas))]);
    driver.shard_mut().put(2, "a");
    assert_eq!(process_effects(&mut driver, None), [(2, Err(ErrorCode::NotCoordinator))]);
    assert!(!driver.awaits_high_watermark());
}

#[test]
fn new_epoch_commits_nothing_until_set_leader_epoch() {
    let mut log = Memory { epoch: 3, ..Memory::default() };
    let mut driver = served(&mut log);
    driver.shard_mut().put(1, "a");
    process_effects(&mut driver, Some(&mut log));
    // Another leader may have overwritten the records of epoch 3.
    (log.epoch, log.high_watermark) = (4, 1);
    assert_eq!(process_effects(&mut driver, Some(&mut log)), []);
    driver.set_leader_epoch(4);
    assert_eq!(process_effects(&mut driver, Some(&mut log)), [(1, Ok(0))]);
    assert_eq!(driver.shard().heard, ["epoch 3", "loaded", "epoch 4"]);
    driver.shard_mut().put(2, "b");
    process_effects(&mut driver, Some(&mut log));
    assert_eq!(log.batches.len(), 2, "appended in the new epoch");
}

/// Returns a one-record transaction of producer 7, followed by its marker.
fn transaction() -> Vec<u8> {
    let mut batch = BatchBuilder::new(0).producer(7, 0, 0).transactional(true);
    batch.append(&NewRecord::new(1, Some(b"a"), None));
    let mut bytes = batch.build();
    bytes.extend(end_transaction_batch(1, 3, 1_000, (7, 0), true, 1));
    bytes
}

#[test]
fn shard_activates_once_loaded_records_and_markers_are_committed() {
    let mut log = Memory { epoch: 3, ..Memory::default() };
    let mut driver = ShardDriver::<Words>::new((), 3);
    assert_eq!(driver.read(&mut Decompressor::new(), &transaction(), 0).unwrap(), (1, 2));
    driver.loaded();
    for high_watermark in [0, 1] {
        log.high_watermark = high_watermark;
        process_effects(&mut driver, Some(&mut log));
        assert!(driver.awaits_tail() && driver.awaits_high_watermark(), "committed up to {high_watermark}");
    }
    log.high_watermark = 2;
    process_effects(&mut driver, Some(&mut log));
    assert!(!driver.awaits_tail() && !driver.awaits_high_watermark());
    assert_eq!(driver.shard().heard, ["epoch 3", "0 a of 7", "end of 7 true", "loaded"]);
}

#[test]
fn shard_does_not_wait_for_a_batch_without_records() {
    let mut last = BatchBuilder::new(5);
    last.append(&NewRecord::new(1, None, None));
    let last = ottla_records::builder::empty_batch(Batch::parse(&last.build()).unwrap().header());
    let mut driver = ShardDriver::<Words>::new((), 3);
    assert_eq!(driver.read(&mut Decompressor::new(), &[transaction(), last].concat(), 0).unwrap(), (1, 6));
    driver.loaded();
    process_effects(&mut driver, Some(&mut Memory { epoch: 3, high_watermark: 2, ..Memory::default() }));
    assert!(!driver.awaits_tail());
}

#[test]
fn unloaded_shard_gets_no_outcomes_of_in_flight_appends() {
    let mut log = Memory::default();
    let mut driver = served(&mut log);
    driver.shard_mut().put(1, "a");
    process_effects(&mut driver, Some(&mut log));
    driver.unload(NOW);
    log.high_watermark = 1;
    assert_eq!(process_effects(&mut driver, Some(&mut log)), []);
    assert!(!driver.awaits_high_watermark());

    let mut unread = ShardDriver::<Words>::new((), 0);
    unread.read(&mut Decompressor::new(), &transaction(), 0).unwrap();
    unread.loaded();
    unread.unload(NOW);
    log.high_watermark = 2;
    process_effects(&mut unread, Some(&mut log));
    assert_eq!(unread.shard().heard.last().unwrap(), "unloaded");
}

#[test]
fn records_without_a_key_are_skipped_and_counted() {
    let mut batch = BatchBuilder::new(0);
    batch.append(&NewRecord::new(1, None, Some(b"nothing")));
    batch.append(&NewRecord::new(1, Some(b"a"), None));
    let mut driver = ShardDriver::<Words>::new((), 3);
    assert_eq!(driver.read(&mut Decompressor::new(), &batch.build(), 0).unwrap(), (1, 2));
    assert_eq!((driver.keyless_records(), &*driver.shard().heard[1]), (1, "1 a of -1"));
}

#[test]
fn batches_have_the_headers_that_kafkas_coordinators_write() {
    let mut log = Memory { epoch: 7, ..Memory::default() };
    let mut driver = served(&mut log);
    let marker = Marker { commit: true, coordinator_epoch: 1, transaction_version: 2 };
    let of = |guard, marker| InTransaction { producer_id: 5, producer_epoch: 2, guard, marker };
    for (id, transaction) in [(1, None), (2, Some(of(Some(9), None))), (3, Some(of(None, Some(marker))))] {
        let records = if id == 3 { Vec::new() } else { vec![record("a")] };
        driver.shard_mut().write(Append { id, records, transaction });
    }
    process_effects(&mut driver, Some(&mut log));
    let headers: Vec<_> = log.batches.iter().map(|batch| *Batch::parse(batch).unwrap().header()).collect();
    let producers = headers.iter().map(|it| (it.producer_id, it.producer_epoch, it.base_sequence));
    assert_eq!(producers.collect::<Vec<_>>(), [(-1, -1, 0), (5, 2, 0), (5, 2, -1)]);
    let kinds = headers.iter().map(|it| (it.is_transactional(), it.is_control()));
    assert_eq!(kinds.collect::<Vec<_>>(), [(false, false), (true, false), (true, true)]);
    assert!(headers.iter().all(|it| it.partition_leader_epoch == 7 && it.max_timestamp == NOW.wall_ms));
    let checks = log.checks.iter().map(|check| (check.guard, check.version));
    assert_eq!(checks.collect::<Vec<_>>(), [(None, 0), (Some(9), 0), (None, 2)]);
}
