//! Tests which partitions a fetch session reads, returns and removes.

use std::cell::RefCell;

use ottla_replication::EpochEnd;
use ottla_replication::follower::Fetch;
use uuid::Uuid;

use super::*;
use crate::partition::tests as testing;

fn fetch_partition(partition: i32, offset: i64) -> FetchPartition {
    FetchPartition {
        topic: TopicRef::Id(Uuid::from_u128(7)),
        partition,
        fetch: Fetch { leader_epoch: 1, offset, last_epoch: None, log_start: 0, high_watermark: 0 },
        max_bytes: 100,
    }
}

type FakeRead = Result<(FetchRead, Option<i32>), ErrorCode>;

fn quiet() -> FakeRead {
    let read = FetchRead {
        high_watermark: 5,
        last_stable_offset: 5,
        log_start_offset: 0,
        slice: None,
        aborted: Vec::new(),
        diverging: None,
        owes_watermark: false,
        behind: false,
        joining: false,
        is_cut_short: false,
        is_compacted: false,
    };
    Ok((read, None))
}

fn edited(edit: impl FnOnce(&mut FetchRead)) -> FakeRead {
    let (mut read, preferred) = quiet()?;
    edit(&mut read);
    Ok((read, preferred))
}

/// A session over test partitions that all return the same result.
struct Fixture {
    session: FetchSession,
    partitions: Vec<Arc<Partition>>,
    _dir: tempfile::TempDir,
}

impl Fixture {
    fn new(count: i32) -> Fixture {
        let (_dir, partitions) = testing::partitions(count);
        let mut session = FetchSession::new(3, true);
        session.update((0..count).map(|at| fetch_partition(at, 5)).collect(), &[]);
        Fixture { session, partitions, _dir }
    }

    /// Reads the due partitions and returns the results and the indexes read.
    fn read_due(&mut self, result_for: impl Fn(&FetchPartition) -> FakeRead) -> (Reads, Vec<i32>) {
        let partitions_read = RefCell::new(Vec::new());
        let read_due = self.session.read(
            1000,
            |fetch_partition| Ok(self.partitions[fetch_partition.partition as usize].clone()),
            |fetch_partition, partition, _, _| {
                partitions_read.borrow_mut().push(fetch_partition.partition);
                let (read, preferred_read_replica) = result_for(fetch_partition)?;
                Ok(PartitionRead { read, preferred_read_replica, partition })
            },
        );
        (read_due, partitions_read.into_inner())
    }

    /// Runs one request and returns the partitions that were read and those in the response.
    fn run_request(
        &mut self,
        named: Vec<FetchPartition>,
        result_for: impl Fn(&FetchPartition) -> FakeRead,
    ) -> (Vec<i32>, Vec<i32>) {
        self.session.update(named, &[]);
        let (read_due, partitions_read) = self.read_due(result_for);
        (partitions_read, in_response(self.session.response_partitions(read_due, false)))
    }
}

fn in_response(parts: Vec<ResponsePartition>) -> Vec<i32> {
    parts.iter().map(|part| part.requested.partition).collect()
}

#[test]
fn only_changed_partitions_are_read() {
    let mut bench = Fixture::new(4);
    let (read_due, partitions_read) = bench.read_due(|_| quiet());
    assert_eq!((partitions_read, read_due.must_respond, read_due.bytes), (vec![0, 1, 2, 3], false, 0));
    assert_eq!(in_response(bench.session.response_partitions(read_due, true)), [0, 1, 2, 3]);
    assert_eq!(bench.run_request(vec![], |_| quiet()), (vec![], vec![]));
    bench.partitions[2].waiters().wake_all();
    bench.partitions[2].waiters().wake_all();
    assert_eq!(bench.run_request(vec![], |_| quiet()), (vec![2], vec![]), "notified, but nothing changed");
    bench.partitions[1].waiters().wake_all();
    let higher = |_: &FetchPartition| edited(|read| read.high_watermark = 6);
    assert_eq!(bench.run_request(vec![fetch_partition(3, 6)], higher), (vec![1, 3], vec![1, 3]));
    assert_eq!(bench.run_request(vec![], higher), (vec![], vec![]));
    bench.partitions[0].waiters().wake_all();
    let begun_later = |_: &FetchPartition| edited(|read| read.log_start_offset = 4);
    assert_eq!(
        bench.run_request(vec![], begun_later),
        (vec![0], vec![0]),
        "a new log start offset is sent too"
    );
}

#[test]
fn the_high_watermark_is_sent_again_after_a_comparison() {
    let mut bench = Fixture::new(1);
    let mut comparison = fetch_partition(0, 5);
    comparison.fetch = comparison.fetch.comparison(0);
    bench.run_request(vec![comparison], |_| quiet());
    assert_eq!(bench.run_request(vec![fetch_partition(0, 5)], |_| quiet()), (vec![0], vec![0]));
}

#[test]
fn unsent_changes_stay_due_while_the_fetch_waits() {
    let mut bench = Fixture::new(2);
    let (read_due, _) = bench.read_due(|_| quiet());
    bench.session.response_partitions(read_due, true);
    let higher = |_: &FetchPartition| edited(|read| read.high_watermark = 6);
    bench.partitions[1].waiters().wake_all();
    let (read_due, _) = bench.read_due(higher);
    bench.session.prepare_to_wait(&read_due, false);
    let (read_due, partitions_read) = bench.read_due(higher);
    assert_eq!(partitions_read, [1]);
    assert_eq!(in_response(bench.session.response_partitions(read_due, false)), [1]);
}

#[test]
fn a_partition_that_could_not_be_read_is_omitted_and_tried_again() {
    let mut bench = Fixture::new(2);
    bench.run_request(vec![], |_| quiet());
    let named = vec![fetch_partition(0, 6), fetch_partition(1, 6)];
    let higher = |_: &FetchPartition| edited(|read| read.high_watermark = 6);
    let one_busy = |it: &FetchPartition| if it.partition == 0 { Err(NOT_READ) } else { higher(it) };
    assert_eq!(bench.run_request(named, one_busy), (vec![0, 1], vec![1]));
    assert_eq!(bench.run_request(vec![], higher), (vec![0], vec![0]));
}

#[test]
fn session_epoch_wraps_to_1() {
    let mut session = FetchSession::new(3, true);
    session.advance();
    assert_eq!(session.next_epoch(), 2);
    session.next_epoch = i32::MAX;
    session.advance();
    assert_eq!(session.next_epoch(), 1, "0 would begin a session");
}

#[test]
fn partitions_with_unfinished_work_are_read_again() {
    let mut bench = Fixture::new(5);
    let result_for = |fetch_partition: &FetchPartition| match fetch_partition.partition {
        0 => Err(ErrorCode::NotLeaderOrFollower),
        1 => edited(|read| read.behind = true),
        2 => edited(|read| read.joining = true),
        3 => edited(|read| read.diverging = Some(EpochEnd { epoch: 1, end_offset: 2 })),
        _ => quiet(),
    };
    let (read_due, _) = bench.read_due(result_for);
    assert!(read_due.must_respond);
    bench.session.response_partitions(read_due, true);
    let again = bench.run_request(vec![], result_for);
    assert_eq!(again, (vec![0, 1, 2, 3], vec![0, 3]), "errors and diverging epochs are always sent");
    // Left-over partitions are read before those that the request names.
    assert_eq!(bench.run_request(vec![fetch_partition(4, 5)], result_for).0, [0, 1, 2, 3, 4]);
    assert_eq!(bench.run_request(vec![], |_| quiet()).0, [0, 1, 2, 3]);
    assert_eq!(bench.run_request(vec![], |_| quiet()).0, [0; 0]);
}

#[test]
fn idle_partitions_stop_being_due_unless_a_follower_is_joining_the_isr() {
    let mut bench = Fixture::new(3);
    let (read_due, _) = bench.read_due(|_| quiet());
    bench.session.response_partitions(read_due, true);
    let result_for =
        |fetch_partition: &FetchPartition| edited(|read| read.joining = fetch_partition.partition == 1);
    bench.session.update(vec![fetch_partition(0, 5), fetch_partition(1, 5)], &[]);
    let (read_due, partitions_read) = bench.read_due(result_for);
    assert_eq!(partitions_read, [0, 1]);
    bench.session.prepare_to_wait(&read_due, false);
    assert_eq!(bench.read_due(result_for).1, [0; 0], "nothing happened meanwhile");
    bench.partitions[1].waiters().wake_all();
    let (read_due, partitions_read) = bench.read_due(result_for);
    assert_eq!(partitions_read, [1]);
    bench.session.prepare_to_wait(&read_due, false);
    let (read_due, _) = bench.read_due(result_for);
    assert_eq!(in_response(bench.session.response_partitions(read_due, false)), [0; 0]);
    assert_eq!(
        bench.run_request(vec![], result_for).0,
        [1],
        "the next fetch may add the follower to the ISR"
    );
}

#[test]
fn forgotten_partitions_are_unwatched_and_their_slots_reused() {
    let mut bench = Fixture::new(3);
    let (read_due, _) = bench.read_due(|_| quiet());
    bench.session.response_partitions(read_due, true);
    bench.session.update(vec![], &[(TopicRef::Id(Uuid::from_u128(7)), 1)]);
    assert_eq!(bench.session.len(), 2);
    bench.partitions[1].waiters().wake_all();
    assert_eq!(bench.run_request(vec![], |_| quiet()), (vec![], vec![]));
    assert_eq!(
        bench.run_request(vec![fetch_partition(1, 9)], |_| quiet()),
        (vec![1], vec![1]),
        "it is new again"
    );
    assert_eq!(bench.session.partitions.len(), 3);
    // A recreated partition is watched again.
    let (_dir, fresh) = testing::partitions(3);
    bench.partitions[2].waiters().wake_all();
    bench.partitions = fresh;
    assert_eq!(bench.run_request(vec![], |_| quiet()).0, [2]);
    bench.partitions[2].waiters().wake_all();
    assert_eq!(bench.run_request(vec![], |_| quiet()).0, [2]);
}

const UNCOMMITTED: Reader = Reader::Client { committed: false, from_followers: true };

/// A consumer's session over partitions with records.
struct Consumer {
    session: FetchSession,
    partitions: Vec<Arc<Partition>>,
    _dir: tempfile::TempDir,
}

impl Consumer {
    fn new(count: i32) -> Consumer {
        let (_dir, partitions) = testing::led(count);
        let mut session = FetchSession::new(3, true);
        session.set_reader(UNCOMMITTED);
        session.update((0..count).map(|at| fetch_partition(at, 0)).collect(), &[]);
        Consumer { session, partitions, _dir }
    }

    /// Reads the due partitions, of which the first `there` exist, and returns the results and the indexes
    /// read.
    fn read_due(&mut self, max_bytes: usize, there: usize) -> (Reads, Vec<i32>) {
        let partitions_read = RefCell::new(Vec::new());
        let read_due = self.session.read(
            max_bytes,
            |fetch_partition| {
                partitions_read.borrow_mut().push(fetch_partition.partition);
                let found = self.partitions[..there].get(fetch_partition.partition as usize);
                found.cloned().ok_or(ErrorCode::UnknownTopicOrPartition)
            },
            |fetch_partition, partition, remaining_bytes, at_least_one| {
                let remaining_bytes = remaining_bytes.min(fetch_partition.max_bytes as usize);
                let read = partition
                    .fetch(&fetch_partition.fetch, remaining_bytes, at_least_one, UNCOMMITTED)
                    .map_err(|it| it.code())?;
                Ok(PartitionRead { read, preferred_read_replica: None, partition })
            },
        );
        (read_due, partitions_read.into_inner())
    }

    /// Runs one request and returns the partitions that were read and those that returned records.
    fn run_request(&mut self, named: Vec<FetchPartition>, max_bytes: usize) -> (Vec<i32>, Vec<i32>) {
        self.session.update(named, &[]);
        let (read_due, partitions_read) = self.read_due(max_bytes, self.partitions.len());
        let mut parts = self.session.response_partitions(read_due, false);
        parts.retain(|part| part.result.as_ref().is_ok_and(|at| at.read.slice.is_some()));
        (partitions_read, in_response(parts))
    }
}

#[test]
fn consumer_partitions_are_served_round_robin() {
    let mut consumer = Consumer::new(3);
    // Each response has space for one batch.
    let (first, second) =
        (consumer.run_request(vec![], 100), consumer.run_request(vec![fetch_partition(0, 1)], 100));
    assert_eq!(first, (vec![0, 1, 2], vec![0]));
    assert_eq!(second, (vec![1, 2, 0], vec![1]), "unserved partitions are read first");
    assert_eq!(consumer.run_request(vec![fetch_partition(1, 1)], 100), (vec![2, 1], vec![2]));
    // The request omits the partition: the consumer has not consumed these records yet.
    assert_eq!(consumer.run_request(vec![], 100), (vec![2], vec![2]));
    assert_eq!(consumer.run_request(vec![fetch_partition(2, 1)], 100), (vec![2], vec![]));
    assert_eq!(consumer.run_request(vec![], 100), (vec![], vec![]), "everything is read and nothing changed");
    testing::append(&consumer.partitions[1], 1, "news");
    assert_eq!(consumer.run_request(vec![], 100), (vec![1], vec![1]));
}

#[test]
fn missing_and_deleted_partitions_are_due() {
    let mut consumer = Consumer::new(3);
    let (read_due, _) = consumer.read_due(1000, 2);
    assert_eq!(
        (read_due.missing, read_due.must_respond),
        (1, false),
        "a missing partition does not complete the fetch"
    );
    consumer.session.prepare_to_wait(&read_due, false);
    let (read_due, partitions_read) = consumer.read_due(1000, 2);
    assert_eq!(
        (read_due.missing, partitions_read),
        (1, vec![0, 1, 2]),
        "unread and missing partitions stay due"
    );
    assert_eq!(in_response(consumer.session.response_partitions(read_due, false)), [0, 1, 2]);
    consumer.run_request(vec![fetch_partition(0, 1), fetch_partition(1, 1), fetch_partition(2, 1)], 1000);
    assert_eq!(consumer.run_request(vec![], 1000).0, [0; 0]);
    consumer.partitions[1].remove(Some(ottla_log::RemovalReason::TopicDeleted), 0).unwrap();
    let (read_due, partitions_read) = consumer.read_due(1000, 3);
    assert_eq!((partitions_read, read_due.must_respond), (vec![1], true), "it is gone");
    assert_eq!(in_response(consumer.session.response_partitions(read_due, false)), [1]);
}

#[test]
fn a_different_reader_makes_all_partitions_due() {
    let mut consumer = Consumer::new(2);
    consumer.run_request(vec![fetch_partition(0, 1), fetch_partition(1, 1)], 1000);
    consumer.session.set_reader(UNCOMMITTED);
    assert_eq!(consumer.run_request(vec![], 1000).0, [0; 0]);
    consumer.session.set_reader(Reader::Client { committed: true, from_followers: true });
    assert_eq!(consumer.run_request(vec![], 1000).0, [0, 1]);
}

#[test]
fn preferred_replica_and_diverging_epoch_are_always_sent() {
    let mut bench = Fixture::new(2);
    let result_for = |fetch_partition: &FetchPartition| match fetch_partition.partition {
        0 => quiet().map(|(read, _)| (read, Some(2))),
        _ => edited(|read| read.diverging = Some(EpochEnd { epoch: 1, end_offset: 2 })),
    };
    let (read_due, _) = bench.read_due(result_for);
    assert!(read_due.must_respond);
    bench.session.response_partitions(read_due, true);
    assert_eq!(bench.run_request(vec![], result_for).1, [0, 1]);
    assert_eq!(
        bench.run_request(vec![], |_| quiet()).1,
        [1],
        "the high watermark is resent after truncation"
    );
    assert_eq!(bench.run_request(vec![], |_| quiet()).1, [0; 0]);
}
