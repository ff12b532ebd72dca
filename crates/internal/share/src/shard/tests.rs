//! Tests the requests against the records that Apache Kafka 4.3.1 writes.

use ottla_coordinator::{CoordinatorShard, LogRecord};

use super::*;
use crate::record::{Parsed, parse};
use crate::state_batch::merge;

const NOW: Moment = Moment { running_ms: 10, wall_ms: 1_000 };

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey { group_id: "g".into(), topic_id: Uuid::from_u128(7), partition }
}

/// A shard with its log. Appends commit immediately unless `refuses` is set.
struct World {
    shard: Shard,
    log: Vec<Record>,
    refuses: Option<ErrorCode>,
    tokens: Token,
    background_tasks: Vec<BackgroundTask>,
}

impl World {
    fn new(config: Config) -> World {
        let mut shard = Shard::build(config, 0);
        shard.on_loaded(NOW);
        World { shard, log: Vec::new(), refuses: None, tokens: 0, background_tasks: Vec::new() }
    }

    fn send(&mut self, of: i32, request: Request) -> Response {
        self.tokens += 1;
        let token = self.tokens;
        self.shard.handle(NOW, token, &key(of), request);
        let mut responses = self.settle(NOW);
        assert_eq!(responses.len(), 1);
        let (responded, response) = responses.remove(0);
        assert_eq!(responded, token);
        response
    }

    fn settle(&mut self, now: Moment) -> Vec<(Token, Response)> {
        let mut responses = Vec::new();
        while let Some(effect) = self.shard.next_effect() {
            match effect {
                Effect::Append(append) => {
                    let base = self.log.len() as i64;
                    let outcome = self.refuses.map_or(Ok(base), Err);
                    if outcome.is_ok() {
                        self.log.extend(append.records);
                    }
                    self.shard.on_appended(now, append.id, outcome);
                }
                Effect::Reply { token, response } => responses.push((token, response)),
                Effect::Task(task) => self.background_tasks.push(task),
                Effect::Notice(_) => {}
            }
        }
        responses
    }

    fn records(&self) -> Vec<Parsed> {
        self.log.iter().map(|it| parse(&it.key, it.value.as_deref()).unwrap()).collect()
    }

    /// Loads a new shard from the log.
    fn reloaded(&self, from: usize) -> Shard {
        let mut shard = Shard::build(self.shard.config.clone(), 1);
        for (offset, record) in self.log.iter().enumerate().skip(from) {
            let (key, value) = (&record.key[..], record.value.as_deref());
            shard.replay(LogRecord { offset: offset as i64, producer_id: -1, key, value }).unwrap();
        }
        shard.on_loaded(NOW);
        shard
    }
}

fn batch(first: i64, last: i64, state: i8, delivery_count: i16) -> StateBatch {
    StateBatch { first, last, state, delivery_count }
}

fn write(start_offset: i64, done: i32, batches: &[StateBatch]) -> Request {
    Request::Write {
        leader_epoch: 3,
        state_epoch: 2,
        start_offset,
        delivery_complete_count: done,
        batches: batches.to_vec(),
    }
}

fn begun() -> World {
    let mut world = World::new(Config::default());
    let initialize = Request::Initialize { state_epoch: 2, start_offset: -1 };
    assert_eq!(world.send(0, initialize), Ok(StoredState::default()));
    let read = world.send(0, Request::Read { leader_epoch: 3 }).unwrap();
    assert_eq!((read.start_offset, read.state_epoch, read.batches), (-1, 2, vec![]));
    world
}

#[test]
fn a_response_that_waits_for_a_timed_out_write_times_out_too() {
    let mut world = begun();
    let timeout_ms = world.shard.config.write_timeout_ms;
    let mut now = NOW;
    // The write never commits. The read appends nothing, so it waits for that write.
    for (token, request) in
        [(101, write(0, 1, &[batch(0, 0, 2, 1)])), (102, Request::Read { leader_epoch: 3 })]
    {
        world.shard.handle(now, token, &key(0), request);
        while let Some(effect) = world.shard.next_effect() {
            assert!(matches!(effect, Effect::Append(_)) && token == 101);
        }
        now.running_ms += timeout_ms;
        world.shard.on_timer(now);
        assert_eq!(world.settle(now), [(token, Err(ErrorCode::CoordinatorNotAvailable))]);
    }
}

#[test]
fn state_is_written_as_a_snapshot_followed_by_updates() {
    let mut world = begun();
    let stored = [batch(0, 1, 2, 1), batch(2, 2, 0, 1), batch(3, 3, 4, 1)];
    assert_eq!(world.send(0, write(0, 3, &stored)), Ok(StoredState::default()));
    let records = world.records();
    let [Parsed::Snapshot(_, Some(snapshot)), Parsed::Update(_, Some(read)), Parsed::Update(_, Some(update))] =
        &records[..]
    else {
        panic!("{records:?}")
    };
    let numbers =
        (snapshot.snapshot_epoch, snapshot.state_epoch, snapshot.leader_epoch, snapshot.start_offset);
    assert_eq!(numbers, (0, 2, 0, -1));
    assert_eq!((read.leader_epoch, read.start_offset, read.delivery_complete_count), (3, -1, -1));
    assert_eq!((update.snapshot_epoch, update.leader_epoch, update.start_offset), (0, 3, 0));
    assert_eq!((update.delivery_complete_count, update.state_batches.len()), (3, 3));
    let read = world.send(0, Request::Read { leader_epoch: 3 }).unwrap();
    assert_eq!((read.start_offset, &read.batches[..]), (0, &stored[..]));
    assert_eq!(world.log.len(), 3, "the same leader writes nothing");
    let summary = world.send(0, Request::Summarize).unwrap();
    assert_eq!((summary.start_offset, summary.delivery_complete_count, summary.leader_epoch), (0, 3, 3));
    assert_eq!(world.send(9, Request::Summarize), Ok(StoredState::default()));
}

#[test]
fn late_write_does_not_move_the_start_offset_back() {
    let mut world = begun();
    world.send(0, write(7, 0, &[batch(7, 8, 2, 1)])).unwrap();
    assert!(world.send(0, Request::Initialize { state_epoch: 2, start_offset: -1 }).is_ok());
    assert!(world.send(0, write(3, 0, &[batch(3, 4, 0, 1), batch(7, 7, 0, 1)])).is_ok());
    let read = world.send(0, Request::Read { leader_epoch: 3 }).unwrap();
    assert_eq!((read.start_offset, &read.batches[..]), (7, &[batch(7, 8, 2, 1)][..]));
}

#[test]
fn stale_epochs_are_fenced() {
    let mut world = begun();
    assert_eq!(world.send(1, write(0, 0, &[])), Err(ErrorCode::InvalidRequest), "it was never initialized");
    assert_eq!(world.send(0, Request::Read { leader_epoch: 2 }), Err(ErrorCode::FencedLeaderEpoch));
    assert!(world.send(0, Request::Read { leader_epoch: -1 }).is_ok());
    let late = Request::Initialize { state_epoch: 1, start_offset: 0 };
    assert_eq!(world.send(0, late), Err(ErrorCode::FencedStateEpoch));
    assert!(world.send(0, Request::Initialize { state_epoch: 5, start_offset: 0 }).is_ok());
    assert_eq!(world.send(0, write(0, 0, &[])), Err(ErrorCode::FencedStateEpoch));
}

#[test]
fn snapshot_is_written_after_many_updates() {
    let mut world = World::new(Config { updates_per_snapshot: 3, ..Config::default() });
    world.send(0, Request::Initialize { state_epoch: 2, start_offset: 0 }).unwrap();
    for offset in 0..8 {
        world.send(0, write(0, 0, &[batch(offset, offset, 0, 1)])).unwrap();
    }
    let is_snapshot = |it: &Parsed| matches!(it, Parsed::Snapshot(..));
    let kinds: Vec<bool> = world.records().iter().map(is_snapshot).collect();
    assert_eq!(kinds, [true, false, false, false, true, false, false, false, true]);
    let Some(Parsed::Snapshot(_, Some(last))) = world.records().pop() else { panic!("a snapshot") };
    assert_eq!((last.snapshot_epoch, last.state_batches.len()), (2, 1));
    assert_eq!(world.reloaded(0).dump(), world.shard.dump());
    assert_eq!(
        world.reloaded(8).dump(),
        world.shard.dump(),
        "what lies before the last snapshot is not needed"
    );
    world.shard.on_timer(Moment { running_ms: 300_010, wall_ms: 1_001 });
    world.settle(NOW);
    assert_eq!(world.background_tasks, [BackgroundTask::Prune(8)]);
}

#[test]
fn failed_write_is_rolled_back() {
    let mut world = begun();
    let before = world.shard.dump();
    world.refuses = Some(ErrorCode::NotEnoughReplicas);
    assert_eq!(world.send(0, write(5, 0, &[])), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(world.send(0, Request::Delete), Err(ErrorCode::CoordinatorNotAvailable));
    let initialize = Request::Initialize { state_epoch: 2, start_offset: -1 };
    assert_eq!(world.send(4, initialize), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(world.shard.dump(), before);
}

#[test]
fn deleted_state_is_removed() {
    let mut world = begun();
    world.send(1, Request::Initialize { state_epoch: 2, start_offset: 0 }).unwrap();
    assert!(world.send(0, Request::Delete).is_ok() && world.send(0, Request::Delete).is_ok());
    assert_eq!(world.send(0, Request::Read { leader_epoch: 9 }), Err(ErrorCode::InvalidRequest));
    world.shard.topics_deleted(NOW, &[Uuid::from_u128(7)]);
    world.settle(NOW);
    assert_eq!(world.shard.dump(), [] as [String; 0]);
    assert_eq!(world.reloaded(0).dump(), [] as [String; 0]);
}

#[test]
fn cold_partitions_are_snapshotted_while_others_are_active() {
    let mut world = begun();
    let later = Moment { running_ms: 300_010, wall_ms: 301_000 };
    world.shard.on_timer(later);
    world.settle(later);
    let records = world.records();
    let Some(Parsed::Snapshot(_, Some(last))) = records.last() else { panic!("{records:?}") };
    assert_eq!((last.snapshot_epoch, last.create_timestamp, last.write_timestamp), (1, 1_000, 301_000));
    let count = records.len();
    world.shard.on_timer(Moment { running_ms: 600_020, wall_ms: 601_000 });
    world.settle(later);
    assert_eq!(world.log.len(), count, "everything is quiet");
}

#[test]
fn an_update_without_its_snapshot_is_the_state() {
    let mut world = begun();
    world.send(0, write(4, 1, &[batch(4, 4, 0, 1), batch(5, 5, 2, 1)])).unwrap();
    let read = {
        let shard = world.reloaded(2);
        shard.held[&key(0)].batches.clone()
    };
    assert_eq!(read, merge(&[batch(4, 4, 0, 1)], &[batch(5, 5, 2, 1)], 0));
}
