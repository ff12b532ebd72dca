//! Tests of transaction coordinator shards on logs whose high watermark the test controls.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_records::BatchIter;
use ottla_transactions::{Markers, Producer, TopicPartition};

use super::*;
use crate::coordinator::memory::Memory;
use crate::coordinator::partition_for;
use crate::coordinator::runtime::{BackgroundTasks, Loading};
use crate::metadata::topic_names;

/// A coordinator and the receiver of its background tasks.
struct Fixture {
    host: Arc<TransactionCoordinator>,
    background_tasks: BackgroundTasks<Shard>,
}

impl Fixture {
    fn new(config: Config) -> Fixture {
        let host = Arc::new(TransactionCoordinator::new(config));
        let background_tasks = host.background_tasks().expect("nobody has them yet");
        Fixture { host, background_tasks }
    }

    /// Becomes leader of partition `index` without loading it.
    fn lead(&self, index: i32, log: &Arc<Memory>) -> Loading<Shard> {
        let epoch = log.state.lock().epoch;
        self.host.lead(index, log.clone(), epoch).expect("a new shard is loaded")
    }

    /// Leads partition `index` on a log of one replica.
    fn serve(&self, index: i32) -> Arc<Memory> {
        let log = Memory::led(4, true);
        self.host.load(&self.lead(index, &log));
        log
    }

    fn init(&self, index: i32, producer_id: i64, timeout_ms: i32) -> TransactionFuture {
        self.host.send_event(index, |shard, _| shard.add_producer_id(producer_id));
        let request = InitProducerIdRequest {
            transactional_id: Some("tx".into()),
            transaction_timeout_ms: timeout_ms,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        self.host.submit_request(index, Request::InitProducerId(request))
    }

    fn begin(&self, index: i32, producer: (i64, i16)) {
        let request = Request::AddPartitions {
            producer: Producer { transactional_id: "tx".into(), id: producer.0, epoch: producer.1 },
            partitions: vec![TopicPartition::new("t", 3)],
            client_version: 2,
        };
        let TransactionFuture::Ready(Response::AddPartitions(ErrorCode::None)) =
            self.host.submit_request(index, request)
        else {
            panic!("there is nothing to wait for")
        };
    }

    fn state(&self, index: i32) -> String {
        match self.host.submit_request(index, Request::Describe(vec!["tx".into()])) {
            TransactionFuture::Ready(Response::Describe(mut described)) => {
                described.remove(0).transaction_state
            }
            _ => panic!("the request completes immediately"),
        }
    }

    async fn task(&mut self) -> (i32, Markers) {
        soon(self.background_tasks.recv()).await.expect("the host is there")
    }
}

fn error_of(response: Option<Response>) -> ErrorCode {
    match response {
        Some(Response::InitProducerId(body)) => ErrorCode::from_i16(body.error_code).unwrap(),
        other => panic!("not an InitProducerId response: {other:?}"),
    }
}

fn now(reply: TransactionFuture) -> ErrorCode {
    match reply {
        TransactionFuture::Ready(response) => error_of(Some(response)),
        TransactionFuture::Pending(_) => panic!("the request completes immediately"),
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("it comes soon")
}

#[tokio::test(flavor = "current_thread")]
async fn markers_are_a_background_task_of_their_shard() {
    let mut fixture = Fixture::new(Config::default());
    for index in [0, 2] {
        fixture.serve(index);
        assert_eq!(now(fixture.init(index, 70 + i64::from(index), 60_000)), ErrorCode::None);
    }
    fixture.begin(2, (72, 0));
    let request =
        EndTxnRequest { transactional_id: "tx".into(), producer_id: 72, producer_epoch: 0, committed: true };
    let TransactionFuture::Ready(Response::EndTxn(_)) =
        fixture.host.submit_request(2, Request::EndTxn { request, client_version: 2 })
    else {
        panic!("the client does not wait for the markers")
    };
    let (index, markers) = fixture.task().await;
    assert_eq!((index, markers.producer_id, markers.coordinator_epoch), (2, 72, 4));
    assert_eq!((fixture.state(2), fixture.state(0)), ("PrepareCommit".into(), "Empty".into()));
    let written = markers.partitions.iter().map(|at| (at.clone(), ErrorCode::None)).collect::<Vec<_>>();
    fixture.host.send_event(index, |shard, now| shard.marked(now, "tx", markers.id, written));
    assert_eq!(fixture.state(2), "CompleteCommit");
}

#[tokio::test(flavor = "current_thread")]
async fn a_timeout_is_found_by_the_clock_alone() {
    let mut fixture = Fixture::new(Config { abort_check_interval_ms: 1, ..Config::default() });
    tokio::spawn(fixture.host.clone().run_timers());
    fixture.serve(0);
    assert_eq!(now(fixture.init(0, 70, 20)), ErrorCode::None);
    fixture.begin(0, (70, 0));
    // The first checks run before the timeout.
    let (_, markers) = fixture.task().await;
    assert_eq!((markers.commit, markers.epoch), (false, 1));
}

#[tokio::test(flavor = "current_thread")]
async fn loaded_transactions_time_out() {
    let mut before = Fixture::new(Config::default());
    let log = before.serve(0);
    assert_eq!(now(before.init(0, 70, 1)), ErrorCode::None);
    before.begin(0, (70, 0));
    assert!(before.background_tasks.try_recv().is_err());

    // The coordinator detects the timeout without any request.
    for is_committed_at_once in [true, false] {
        let mut after = Fixture::new(Config { abort_check_interval_ms: 1, ..Config::default() });
        tokio::spawn(after.host.clone().run_timers());
        let copy = log.copy(5);
        copy.commit_up_to(if is_committed_at_once { copy.end() } else { 0 });
        let loading = after.lead(0, &copy);
        after.host.load(&loading);
        let abort = soon(async {
            // The test controls when records are committed.
            loop {
                copy.commit_up_to(copy.end());
                match after.background_tasks.try_recv() {
                    Ok(task) => return task,
                    Err(_) => tokio::task::yield_now().await,
                }
            }
        });
        let (_, markers) = abort.await;
        assert_eq!((markers.commit, markers.coordinator_epoch), (false, 5));
    }
}

#[tokio::test(flavor = "current_thread")]
async fn transaction_version_change_reaches_current_and_future_shards() {
    let fixture = Fixture::new(Config::default());
    let mut logs = vec![fixture.serve(0), fixture.serve(1)];
    let text = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:9093\n\
                controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                log.dirs=/nowhere\ntransaction.max.timeout.ms=11\ntransactional.id.expiration.ms=12\n\
                transaction.abort.timed.out.transaction.cleanup.interval.ms=13\n\
                transaction.remove.expired.transaction.cleanup.interval.ms=14\n\
                transaction.two.phase.commit.enable=true\n";
    let node = NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
    let config = settings(&node, 0);
    assert_eq!((config.max_timeout_ms, config.id_expiration_ms), (11, 12));
    assert_eq!((config.abort_check_interval_ms, config.expiration_check_interval_ms), (13, 14));
    assert_eq!((config.two_phase_commit, config.transaction_version), (true, 0));

    fixture.host.set_transaction_version(&node, 0);
    (0..2).for_each(|index| fixture.host.configure_shard(index));
    logs.push(fixture.serve(2));
    for (index, log) in (0..).zip(logs) {
        assert_eq!(now(fixture.init(index, 70, 12)), ErrorCode::InvalidTransactionTimeout);
        assert_eq!(now(fixture.init(index, 70, 10)), ErrorCode::None);
        let state = log.state.lock();
        let batch = BatchIter::new(&state.bytes).next().unwrap().unwrap();
        let record = batch.plain_records().unwrap().next().unwrap().unwrap();
        assert_eq!(record.value.unwrap()[..2], [0, 0], "the version of values under transaction.version 0");
    }
}

#[tokio::test(flavor = "current_thread")]
async fn unreadable_log_is_not_served_until_the_next_election() {
    let fixture = Fixture::new(Config::default());
    let log = fixture.serve(0);
    assert_eq!(now(fixture.init(0, 70, 60_000)), ErrorCode::None);
    let damaged = log.copy(5);
    let last = damaged.state.lock().bytes.len() - 1;
    damaged.state.lock().bytes[last] ^= 1;

    let after = Fixture::new(Config::default());
    let loading = after.lead(0, &damaged);
    assert_eq!(now(after.init(0, 71, 60_000)), ErrorCode::CoordinatorLoadInProgress);
    after.host.load(&loading);
    assert_eq!(now(after.init(0, 71, 60_000)), ErrorCode::NotCoordinator);
    assert_eq!(after.host.led(), [0; 0]);
    // The same partition again, now readable.
    damaged.state.lock().bytes[last] ^= 1;
    let loading = after.lead(0, &damaged);
    after.host.load(&loading);
    damaged.commit_up_to(damaged.end());
    after.host.send_event(0, |_, _| {});
    assert_eq!(after.state(0), "Empty");
}

#[tokio::test(flavor = "current_thread")]
async fn recreated_partition_is_a_different_partition() {
    let fixture = Fixture::new(Config::default());
    let old = Memory::led(4, false);
    fixture.host.load(&fixture.lead(0, &old));
    let waiting = fixture.init(0, 70, 60_000);
    assert!(matches!(waiting, TransactionFuture::Pending(_)));
    let loading = fixture.lead(0, &Memory::led(4, true));
    assert_eq!(error_of(soon(waiting.wait()).await), ErrorCode::NotCoordinator);
    fixture.host.load(&loading);
    assert_eq!(now(fixture.init(0, 71, 60_000)), ErrorCode::None);
    // The old partition's records no longer matter.
    old.commit_up_to(old.end());
    assert_eq!(fixture.host.read_shard(0, Shard::size), 1);
}

#[tokio::test(flavor = "current_thread")]
async fn the_watermark_watcher_exits_when_nothing_is_pending() {
    let fixture = Fixture::new(Config::default());
    tokio::spawn(fixture.host.clone().run_timers());
    let weak = {
        let log = Memory::led(4, false);
        fixture.host.load(&fixture.lead(0, &log));
        let waiting = fixture.init(0, 70, 60_000);
        tokio::task::yield_now().await;
        fixture.host.resign(0);
        assert_eq!(error_of(soon(waiting.wait()).await), ErrorCode::NotCoordinator);
        Arc::downgrade(&log)
    };
    soon(async {
        while weak.strong_count() > 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[test]
fn ids_lie_in_the_partitions_that_the_topic_has_whatever_is_configured() {
    use ottla_protocol::metadata_records::{PartitionRecord, TopicRecord};

    let places = |image: &Image| {
        ["tx", "other", "third"].map(|id| partition_for(image, topic_names::TRANSACTIONS, id, 50))
    };
    assert_eq!(
        places(&Image::default()),
        ["tx", "other", "third"].map(|id| ottla_groups::partition_for(id, 50))
    );
    let mut delta = ottla_metadata::Delta::default();
    let topic_id = uuid::Uuid::from_u128(9);
    delta.replay(&TopicRecord { name: topic_names::TRANSACTIONS.into(), topic_id }.into()).unwrap();
    for partition_id in 0..3 {
        let directories = vec![uuid::Uuid::from_u128(101)];
        let (replicas, isr) = (vec![1], vec![1]);
        let partition = PartitionRecord {
            partition_id,
            topic_id,
            replicas,
            isr,
            leader: 1,
            directories,
            ..Default::default()
        };
        delta.replay(&partition.into()).unwrap();
    }
    let made = places(delta.after());
    assert_eq!(made, ["tx", "other", "third"].map(|id| ottla_groups::partition_for(id, 3)));
    assert_ne!(made, places(&Image::default()), "the ids tell the counts apart");
}

#[test]
fn repeated_lines_are_logged_once() {
    let host = TransactionCoordinator::new(Config::default());
    assert!(
        host.is_new_message("a")
            && !host.is_new_message("a")
            && host.is_new_message("b")
            && host.is_new_message("a")
    );
}
