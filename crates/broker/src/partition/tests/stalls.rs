//! Tests of a partition whose lock is held behind a disk.

use std::time::Duration;

use ottla_replication::follower::Fetch;
use tokio::time::Instant;

use super::*;
use crate::partition::delayed_produce::DelayedProduce;
use crate::storage::dir_io::DirIo;
use crate::storage::nonblocking::{Obstacle, RequestError, Retry};

fn set_lease(io: &DirIo, until_ms: i64) {
    for is_pinned in [false, true] {
        io.lease(is_pinned).set(until_ms, false);
    }
}

const CONSUMER: Requester = Requester::Consumer { read_committed: false };

fn records() -> Vec<u8> {
    let mut batch = BatchBuilder::new(0);
    batch.append(&NewRecord::new(1, None, Some(b"value")));
    batch.build()
}

/// Returns a batch of an idempotent producer.
fn sequenced(sequence: i32) -> Vec<u8> {
    let mut batch = BatchBuilder::new(0).producer(7, 0, sequence);
    batch.append(&NewRecord::new(1, None, Some(b"value")));
    batch.build()
}

fn try_append(partition: &Arc<Partition>) -> Result<Option<i64>, AppendRejection> {
    // On a busy machine, the previous write can have made the directory slow, and then every append is queued.
    while partition.io().activity.is_slow() {
        std::thread::sleep(Duration::from_millis(10));
    }
    let appended =
        partition.try_append_produced(&records(), 1, 1, &mut CompressionBuffers::default(), None)?;
    Ok(appended.map(|appended| appended.base_offset))
}

fn read(partition: &Arc<Partition>) -> Result<i64, RequestError> {
    let fetch = Fetch { leader_epoch: -1, offset: 0, last_epoch: None, log_start: -1, high_watermark: -1 };
    let reader = Reader::Client { committed: false, from_followers: false };
    partition.fetch(&fetch, 1_000, true, reader).map(|read| read.high_watermark)
}

/// Holds the partition's lock on another thread until the result is dropped.
fn stall(partition: &Arc<Partition>) -> std::sync::mpsc::Sender<()> {
    let ((release, released), (locked, is_locked)) = (std::sync::mpsc::channel(), std::sync::mpsc::channel());
    let held = partition.clone();
    std::thread::spawn(move || {
        let _state = held.state.lock();
        locked.send(()).unwrap();
        released.recv()
    });
    is_locked.recv().unwrap();
    while !partition.is_locked() || !partition.state.is_stuck() {
        std::thread::sleep(Duration::from_millis(10));
    }
    release
}

fn far_off() -> Instant {
    Instant::now() + Duration::from_secs(600)
}

#[test]
fn nothing_on_a_request_path_waits_for_a_held_lock() {
    let (_path, partitions) = led(1);
    let (partition, mut retry) = (&partitions[0], Retry::default());
    let _stalled = stall(partition);
    assert!(matches!(try_append(partition), Ok(None)));
    assert!(matches!(retry.attempt(|_| read(partition)), Err(RequestError::Blocked(Obstacle::Stuck))));
    assert!(matches!(retry.attempt(|_| partition.acked(1, 1)), Err(RequestError::Blocked(Obstacle::Stuck))));
    let latest = retry.attempt(|_| partition.offset_of(OffsetSpec::Latest, CONSUMER, 1));
    assert_eq!(latest.unwrap().unwrap().offset, 1);
    assert!(
        retry.attempt(|_| partition.offset_of(OffsetSpec::Latest, CONSUMER, 0)).is_err(),
        "a stale epoch"
    );
    assert_eq!((partition.metrics().unwrap().log_end, partition.empty_read().high_watermark), (1, 1));
    assert_eq!((partition.high_watermark_of(1), partition.high_watermark_of(2)), (Some(1), None));
    assert_eq!((partition.poll_replicas(), partition.recorded_dir()), (None, 0));
}

#[test]
fn an_append_that_rolls_the_segment_is_left_to_the_queue() {
    let (_path, partitions) = led(1);
    assert!(matches!(try_append(&partitions[0]), Ok(Some(1))));
    let mut rules = (**partitions[0].state.lock().replica.config()).clone();
    rules.segment_bytes = partitions[0].size_bytes() as i32 + 10;
    partitions[0].configure(Arc::new(rules));
    assert!(matches!(try_append(&partitions[0]), Ok(None)));
    assert_eq!(partitions[0].metrics().map(|it| (it.log_end, it.segments)), Some((2, 1)));
}

#[tokio::test]
async fn queued_appends_keep_their_order_through_a_stall() {
    let (_path, partitions) = led(1);
    let stalled = stall(&partitions[0]);
    let queue = |_| tokio::spawn(partitions[0].queue_append(&records(), 1, None).unwrap().run(far_off()));
    let appends: Vec<_> = (0..5).map(queue).collect();
    tokio::task::yield_now().await;
    assert_eq!(
        (partitions[0].io().writes.pending(), partitions[0].io().queued_bytes()),
        (0, 5 * records().len())
    );
    drop(stalled);
    for (append, offset) in appends.into_iter().zip(1..) {
        assert_eq!(append.await.unwrap().unwrap().base_offset, offset);
    }
    assert_eq!(partitions[0].io().queued_bytes(), 0);
}

#[tokio::test]
async fn a_deposed_leader_turns_requests_away_before_it_can_resign() {
    let (_path, partitions) = led(1);
    let partition = &partitions[0];
    let stalled = stall(partition);
    let timed_out = partition.queue_append(&records(), 1, None).unwrap().run(Instant::now()).await;
    assert!(matches!(timed_out, Err(AppendRejection::Code(ErrorCode::RequestTimedOut))));
    let waiting = tokio::spawn(partition.queue_append(&records(), 1, None).unwrap().run(far_off()));
    let _resignation = partition.begin_resignation();
    assert!(matches!(waiting.await.unwrap(), Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower))));
    assert_eq!(read(partition).unwrap_err().code(), ErrorCode::NotLeaderOrFollower);
    assert_eq!(partition.acked(1, 1).unwrap_err().code(), ErrorCode::NotLeaderOrFollower);
    drop(stalled);
    partition.until_unlocked().await;
    assert!(matches!(try_append(partition), Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower))));
    assert_eq!(partition.load_range().unwrap().1, 1, "nothing was written");
}

#[tokio::test]
async fn appends_behind_a_slow_flush_share_a_later_one() {
    let (_path, partitions) = led(2);
    let mut rules = (**partitions[0].state.lock().replica.config()).clone();
    rules.flush_messages = 1;
    let rules = Arc::new(rules);
    partitions.iter().for_each(|partition| partition.configure(rules.clone()));
    let dir = partitions[0].state.lock().dir.clone();
    // The flusher stays in this callback until it is released.
    let ((release, released), (entered, has_entered)) =
        (std::sync::mpsc::channel::<()>(), std::sync::mpsc::channel());
    let work = partitions[1].state.lock().replica.log_mut().unwrap().flush_work().unwrap().unwrap();
    dir.log().flusher().submit(work, move |_| _ = (entered.send(()), released.recv()));
    has_entered.recv().unwrap();
    let produce =
        |_| partitions[0].append_produced(&records(), 1, 1, &mut CompressionBuffers::default(), None);
    let flushes: Vec<_> =
        (0..100).map(produce).map(|appended| appended.unwrap().pending_flush.unwrap()).collect();
    drop(release);
    for (flush, offset) in flushes.into_iter().zip(1..) {
        assert!(flush.flushed().await);
        assert!(
            partitions[0].checkpoints().unwrap().recovery_point > offset,
            "acknowledged before it was durable"
        );
    }
    assert_eq!(dir.log().flusher().served().1, 1 + 4 + 1);
}

#[test]
fn a_stalled_follower_leaves_the_isr_only_if_it_lacks_records() {
    let (_paths, [one, two, _]) = three();
    one.lead(1, &[1, 2]);
    two.follow(&one, 1);
    two.fetch(&one).unwrap();
    let is_proposed = || {
        one.partition.follower_stalled(2, one.partition.brokers.now_ms());
        let proposals = std::pin::pin!(one.partition.brokers.proposals());
        proposals.poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_ready()
    };
    assert!(!is_proposed());
    one.append(1, "a");
    assert!(is_proposed());
}

#[tokio::test]
async fn acks_1_waits_for_the_isr_or_the_lease() {
    let (_paths, [one, two, _]) = three();
    one.lead(1, &[1, 2]);
    two.follow(&one, 1);
    let (leader, io) = (&one.partition, one.partition.io());
    let produce = || {
        two.fetch(&one).unwrap();
        two.fetch(&one).unwrap();
        let appended =
            leader.append_produced(&records(), 1, 1, &mut CompressionBuffers::default(), None).unwrap();
        DelayedProduce::new((leader.clone(), appended), 1, (0, 0))
    };
    let unleased = || {
        set_lease(&io, i64::MIN);
        produce().expect("no follower has the record").wait(far_off())
    };
    let replicated = unleased();
    set_lease(&io, i64::MAX);
    assert!(produce().is_none(), "the lease holds");
    assert!(leader.has_unreplicated_acks());
    set_lease(&io, i64::MIN);
    assert_eq!(replicated.await, Ok(()));
    let renewed = unleased();
    set_lease(&io, i64::MAX);
    assert_eq!(renewed.await, Ok(()));
    let contact = &leader.brokers.controller_contact;
    contact.set(Some(ottla_client::SocketProbe::default()));
    std::thread::sleep(Duration::from_millis(10));
    assert!(produce().is_some(), "the lease has ended with its connection");
    contact.set(None);
    let deposed = unleased();
    assert!(!leader.has_unreplicated_acks(), "the last record is not acknowledged");
    let _resignation = leader.begin_resignation();
    set_lease(&io, i64::MAX);
    assert_eq!(deposed.await, Err(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn a_sequence_gap_is_final_only_with_the_lease_or_without_followers() {
    let produce = |partition: &Arc<Partition>, sequence: i32| match partition.append_produced(
        &sequenced(sequence),
        -1,
        1,
        &mut CompressionBuffers::default(),
        None,
    ) {
        Ok(appended) => Ok(appended.base_offset),
        Err(AppendRejection::Sequence(code, _)) => Err(code),
        Err(other) => panic!("{other:?}"),
    };
    let (_paths, [one, _, _]) = three();
    one.lead(1, &[1, 2]);
    let leader = &one.partition;
    set_lease(&leader.io(), i64::MIN);
    assert_eq!(produce(leader, 0), Ok(0));
    assert_eq!(produce(leader, 9), Err(ErrorCode::NotLeaderOrFollower), "a successor may have 1 to 8");
    assert_eq!(
        (produce(leader, 0), produce(leader, 1)),
        (Ok(0), Ok(1)),
        "retries and next batches need no lease"
    );
    set_lease(&leader.io(), i64::MAX);
    assert_eq!(produce(leader, 9), Err(ErrorCode::OutOfOrderSequenceNumber));

    let (_path, alone) = led(1);
    set_lease(&alone[0].io(), i64::MIN);
    assert_eq!(produce(&alone[0], 0), Ok(1));
    assert_eq!(produce(&alone[0], 9), Err(ErrorCode::OutOfOrderSequenceNumber));
}

#[test]
fn a_leader_that_is_deposed_during_an_append_reports_no_sequence_gap() {
    let (_path, partitions) = led(1);
    let (partition, buffers) = (&partitions[0], &mut CompressionBuffers::default());
    partition.append_produced(&sequenced(0), -1, 1, buffers, None).unwrap();
    let resignation = std::cell::OnceCell::new();
    let lock = || {
        resignation.get_or_init(|| partition.begin_resignation());
        Some(partition.state.lock())
    };
    let appended = partition.append_with(lock, &sequenced(9), -1, 1, buffers, None);
    assert!(matches!(appended, Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower))));
}
