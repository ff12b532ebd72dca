//! Tests a shard under its `ShardDriver`, with an in-memory log.

use ottla_base::ids::{Offset, ProducerId};
use ottla_coordinator::{Journal, Moment, ShardDriver, ShardOutput, Token, TransactionCheck};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_records::{Batch, BatchBuilder, Decompressor, NewRecord};
use ottla_transactions::{Config, Producer, Request, Response, Shard, TopicPartition};

/// An in-memory log. The test advances the high watermark.
#[derive(Default)]
struct Memory {
    bytes: Vec<u8>,
    end: Offset,
    high_watermark: Offset,
    is_full: bool,
    /// The leader epoch minus 3.
    later_epoch: i32,
}

impl Journal for Memory {
    fn append(
        &mut self,
        batch: &[u8],
        leader_epoch: i32,
        _: i64,
        _: TransactionCheck,
    ) -> Result<(Offset, Offset), ErrorCode> {
        if leader_epoch != 3 + self.later_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if self.is_full {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        let base = self.end;
        self.bytes.extend_from_slice(&base.to_be_bytes());
        self.bytes.extend_from_slice(&batch[8..]);
        self.end += Batch::parse(batch).unwrap().header().next_offset();
        Ok((base, self.end))
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<Offset> {
        (leader_epoch == 3 + self.later_epoch).then_some(self.high_watermark)
    }
}

const NOW: Moment = Moment { running_ms: 5, wall_ms: 1_000 };

fn settle(driver: &mut ShardDriver<Shard>, log: &mut Memory) -> Vec<ShardOutput<Shard>> {
    let mut all = Vec::new();
    driver.process_effects(Some(log), NOW, &mut |output| all.push(output));
    all
}

fn init(id: &str) -> Request {
    Request::InitProducerId(InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    })
}

fn responses(output: &[ShardOutput<Shard>]) -> Vec<(Token, i16, ProducerId, i16)> {
    output
        .iter()
        .filter_map(|output| match output {
            ShardOutput::Reply { token, response: Response::InitProducerId(body) } => {
                Some((*token, body.error_code, body.producer_id, body.producer_epoch))
            }
            _ => None,
        })
        .collect()
}

fn served(log: &mut Memory) -> ShardDriver<Shard> {
    let mut driver = ShardDriver::<Shard>::new(Config::default(), 3);
    let (bytes, end) = (log.bytes.clone(), log.end);
    if end > 0 {
        assert_eq!(driver.read(&mut Decompressor::new(), &bytes, 0).unwrap().1, end);
    }
    driver.loaded();
    settle(&mut driver, log);
    driver
}

/// Returns a driver that has received InitProducerId for "tx" with token 1, and will assign producer id 70.
fn with_pending_request(log: &mut Memory) -> ShardDriver<Shard> {
    let mut driver = served(log);
    driver.shard_mut().add_producer_id(70);
    driver.shard_mut().handle(NOW, 1, init("tx"));
    driver
}

#[test]
fn response_is_sent_when_the_high_watermark_passes_its_record() {
    let mut log = Memory::default();
    assert!(served(&mut log).shard().lacks_producer_id());
    let mut driver = with_pending_request(&mut log);
    assert_eq!(responses(&settle(&mut driver, &mut log)), []);
    assert!(driver.awaits_high_watermark());
    log.high_watermark = log.end;
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(1, 0, 70, 0)]);
    assert!(!driver.awaits_high_watermark());
}

#[test]
fn loaded_records_are_served_once_committed() {
    let mut log = Memory::default();
    let mut before = with_pending_request(&mut log);
    settle(&mut before, &mut log);

    let mut driver = served(&mut log);
    assert!(driver.awaits_high_watermark() && !driver.shard().lacks_producer_id());
    driver.shard_mut().handle(NOW, 2, init("tx"));
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(2, loading, -1, -1)]);
    log.high_watermark = log.end;
    settle(&mut driver, &mut log);
    driver.shard_mut().handle(NOW, 3, init("tx"));
    settle(&mut driver, &mut log);
    log.high_watermark = log.end;
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(3, 0, 70, 1)], "the next epoch, by the log");
}

#[test]
fn failed_write_leaves_no_state() {
    let mut log = Memory { is_full: true, ..Memory::default() };
    let mut driver = with_pending_request(&mut log);
    let unavailable = ErrorCode::CoordinatorNotAvailable.code();
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(1, unavailable, -1, -1)]);
    assert_eq!((driver.shard().size(), driver.awaits_high_watermark()), (0, false));
}

#[test]
fn a_batch_has_the_header_that_kafkas_coordinator_writes() {
    let mut log = Memory::default();
    let mut driver = with_pending_request(&mut log);
    settle(&mut driver, &mut log);
    let batch = Batch::parse(&log.bytes).unwrap();
    let header = batch.header();
    assert_eq!((header.partition_leader_epoch, header.base_sequence), (3, -1));
    assert_eq!((header.producer_id, header.producer_epoch, header.is_transactional()), (-1, -1, false));
    assert_eq!(header.max_timestamp, NOW.wall_ms);
}

#[test]
fn shard_stays_active_in_a_new_epoch_with_the_same_log() {
    let mut log = Memory::default();
    let mut driver = with_pending_request(&mut log);
    settle(&mut driver, &mut log);
    // Another leader may have overwritten the records of epoch 3.
    log.later_epoch = 1;
    log.high_watermark = log.end;
    assert_eq!(responses(&settle(&mut driver, &mut log)), []);
    driver.set_leader_epoch(4);
    assert_eq!(driver.leader_epoch(), 4);
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(1, 0, 70, 0)]);
    driver.shard_mut().handle(NOW, 2, init("tx"));
    settle(&mut driver, &mut log);
    log.high_watermark = log.end;
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(2, 0, 70, 1)], "appended in the new epoch");
    // Markers carry the new epoch too.
    let producer = Producer { transactional_id: "tx".into(), id: 70, epoch: 1 };
    let partitions = vec![TopicPartition::new("t", 0)];
    driver.shard_mut().handle(NOW, 3, Request::AddPartitions { producer, partitions, client_version: 2 });
    settle(&mut driver, &mut log);
    log.high_watermark = log.end;
    settle(&mut driver, &mut log);
    let request =
        EndTxnRequest { transactional_id: "tx".into(), producer_id: 70, producer_epoch: 1, committed: true };
    driver.shard_mut().handle(NOW, 4, Request::EndTxn { request, client_version: 2 });
    settle(&mut driver, &mut log);
    log.high_watermark = log.end;
    let output = settle(&mut driver, &mut log);
    let marks = output.iter().filter_map(|output| match output {
        ShardOutput::Task(markers) => Some(markers.coordinator_epoch),
        _ => None,
    });
    assert_eq!(marks.collect::<Vec<_>>(), [4]);
}

#[test]
fn appends_fail_without_a_journal() {
    let mut driver = with_pending_request(&mut Memory::default());
    let mut output = Vec::new();
    driver.process_effects(None, NOW, &mut |description| output.push(description));
    assert_eq!(responses(&output), [(1, ErrorCode::NotCoordinator.code(), -1, -1)]);
}

#[test]
fn shard_unloaded_before_its_log_commits_never_activates() {
    let mut log = Memory::default();
    let mut before = with_pending_request(&mut log);
    settle(&mut before, &mut log);
    let mut driver = served(&mut log);
    driver.unload(NOW);
    log.high_watermark = log.end;
    driver.shard_mut().handle(NOW, 2, init("tx"));
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(2, ErrorCode::NotCoordinator.code(), -1, -1)]);
    assert!(!driver.awaits_high_watermark());
}

#[test]
fn keyless_records_and_markers_are_skipped() {
    let mut batch = BatchBuilder::new(0);
    batch.append(&NewRecord::new(1, None, Some(b"nothing")));
    batch.append(&NewRecord::new(1, Some(b"\0\0\0\x02tx"), None));
    let mut bytes = batch.build();
    bytes.extend(ottla_records::control::end_transaction_batch(2, 0, 1, (7, 0), true, 0));
    let mut driver = ShardDriver::<Shard>::new(Config::default(), 3);
    assert_eq!(driver.read(&mut Decompressor::new(), &bytes, 0).unwrap(), (1, 3));
    assert_eq!(driver.keyless_records(), 1);
}

#[test]
fn other_settings_reach_the_shard() {
    let mut log = Memory::default();
    let mut driver = served(&mut log);
    driver.shard_mut().configure(Config { max_timeout_ms: 59_999, ..Config::default() });
    driver.shard_mut().handle(NOW, 1, init("tx"));
    let refused = ErrorCode::InvalidTransactionTimeout.code();
    assert_eq!(responses(&settle(&mut driver, &mut log)), [(1, refused, -1, -1)]);
}
