//! Three replicas of one partition, each in its own directory, connected by direct calls.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_log::{DirOptions, Error, Log, LogDir, OpenOptions, PartitionDir};
use ottla_protocol::ErrorCode;
use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_replica::{
    CheckpointFiles, Effects, Fetched, FollowerRequest, Host, Reader, RecordedDeletion, Replica,
    TransactionCheck, log_config,
};
use ottla_replication::leader::Assignment;
use ottla_replication::{Broker, BrokerId, Brokers};
use tempfile::TempDir;

/// Returns a broker's epoch.
pub(crate) fn epoch_of(id: BrokerId) -> i64 {
    i64::from(id) * 10
}

/// A mock broker.
pub(crate) struct Node {
    id: BrokerId,
    pub(crate) now_ms: Cell<i64>,
    pub(crate) may_send: Cell<bool>,
    /// The recovery points that the checkpoint was lowered to.
    pub(crate) lowered: RefCell<Vec<i64>>,
    /// Whether lowering the cleaner's checkpoint fails, which follows a truncation.
    pub(crate) is_full: Cell<bool>,
    pub(crate) has_current_metadata: Cell<bool>,
    pub(crate) is_electable: Cell<Option<bool>>,
    pub(crate) checkpoints: RefCell<CheckpointFiles>,
    pub(crate) recorded_deletion: Cell<Option<RecordedDeletion>>,
}

impl Brokers for Node {
    fn broker(&self, id: BrokerId) -> Option<Broker> {
        (1..=3).contains(&id).then(|| Broker { epoch: epoch_of(id), fenced: false, shutting_down: false })
    }
}

impl Host for Node {
    fn id(&self) -> BrokerId {
        self.id
    }

    fn now_ms(&self) -> i64 {
        self.now_ms.get()
    }

    fn wall_ms(&self) -> i64 {
        self.now_ms.get()
    }

    fn replica_lag_time_max_ms(&self) -> i64 {
        30_000
    }

    fn fetch_backoff_ms(&self) -> i64 {
        1_000
    }

    fn reports_flushes(&self) -> bool {
        true
    }

    fn may_send(&self) -> bool {
        self.may_send.get()
    }

    fn lower_checkpoints(&self, recovery_point: i64, first_dirty: i64) -> Result<(), Error> {
        if self.is_full.get() && first_dirty < i64::MAX {
            return Err(Error::DiskFull { path: "checkpoint".into() });
        }
        self.lowered.borrow_mut().push(recovery_point);
        Ok(())
    }

    fn prepare_truncation(&self, offset: i64) -> Result<(), Error> {
        self.checkpoints.borrow_mut().prepare_truncation("t", 0, offset)
    }

    fn has_current_metadata(&self) -> bool {
        self.has_current_metadata.get()
    }

    fn recorded_deletion(&self) -> Option<RecordedDeletion> {
        self.recorded_deletion.get()
    }

    fn is_electable(&self, _: i32) -> Option<bool> {
        self.is_electable.get()
    }
}

/// One replica with its broker.
pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) replica: Replica,
    pub(crate) config: Arc<TopicConfig>,
    _path: TempDir,
}

fn open(path: &Path, config: &Arc<TopicConfig>) -> Replica {
    let dir = LogDir::open(path, DirOptions::default()).expect("a directory");
    let options = OpenOptions::new(Arc::new(log_config(config, 86_400_000)), 0, true);
    let log = Log::create(&dir, &PartitionDir::current("t", 0), None, &options);
    Replica::new(log.expect("a log"), config.clone())
}

/// Returns replicas 1, 2 and 3, with no leader.
pub(crate) fn three() -> [Member; 3] {
    let config = Arc::new(TopicConfig::default());
    [1, 2, 3].map(|id| {
        let path = tempfile::tempdir().expect("a directory");
        let replica = open(path.path(), &config);
        let (checkpoints, _) =
            CheckpointFiles::read(replica.log().expect("open").dir(), []).expect("readable");
        let node = Node {
            id,
            now_ms: Cell::new(0),
            may_send: Cell::new(true),
            lowered: RefCell::default(),
            is_full: Cell::new(false),
            has_current_metadata: Cell::new(true),
            is_electable: Cell::new(Some(false)),
            checkpoints: RefCell::new(checkpoints),
            recorded_deletion: Cell::new(None),
        };
        Member { node, replica, config: config.clone(), _path: path }
    })
}

/// Returns replicas 1, 2 and 3. Replica 1 leads in epoch 1 with this ISR, and the others follow it.
pub(crate) fn led_by_one(isr: &[i32]) -> [Member; 3] {
    let [mut one, mut two, mut three] = three();
    one.lead(1, isr);
    two.follow(1, 1);
    three.follow(1, 1);
    [one, two, three]
}

/// A batch of one record.
pub(crate) fn batch(value: &str) -> Vec<u8> {
    let mut batch = BatchBuilder::new(0);
    batch.append(&NewRecord::new(1, None, Some(value.as_bytes())));
    batch.build()
}

impl Member {
    pub(crate) fn lead(&mut self, leader_epoch: i32, isr: &[i32]) {
        let assignment = Assignment {
            leader_epoch,
            partition_epoch: leader_epoch,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            ..Assignment::default()
        };
        self.replica.lead(assignment, self.config.clone(), &self.node);
    }

    pub(crate) fn follow(&mut self, leader: BrokerId, leader_epoch: i32) {
        self.replica.follow(leader, leader_epoch, self.config.clone(), &self.node);
    }

    /// Appends one record and returns the next offset.
    pub(crate) fn append(&mut self, leader_epoch: i32, value: &str) -> i64 {
        let check = TransactionCheck::default();
        let appended = self.replica.append_own(&batch(value), Some(leader_epoch), 1, check, &self.node);
        appended.unwrap_or_else(|error| panic!("{error:?}")).next_offset
    }

    /// Fetches once from `leader` and applies the response. Returns the leader's error, if any.
    pub(crate) fn fetch(&mut self, leader: &mut Member) -> Result<(), ErrorCode> {
        let id = self.node.id;
        let FollowerRequest::Fetch(requested) = self.replica.next_request(&self.node) else {
            panic!("{id} does not fetch")
        };
        let reader = Reader::Replica { id, broker_epoch: epoch_of(id), counts: true };
        let read = leader.replica.fetch(&requested, 1 << 20, true, reader, &leader.node)?;
        let records = read.slice.map_or_else(Vec::new, |slice| slice.to_vec().expect("readable"));
        let fetched = Fetched {
            diverging: read.diverging,
            records: &records,
            has_gaps: ottla_records::gaps::first_gap(&records, requested.offset).is_some(),
            high_watermark: read.high_watermark,
            log_start: read.log_start_offset,
        };
        self.replica.fetched(&requested, Ok(fetched), &self.node);
        Ok(())
    }

    pub(crate) fn end(&self) -> i64 {
        self.replica.log().expect("open").log_end()
    }

    pub(crate) fn high_watermark(&self) -> i64 {
        self.replica.log().expect("open").high_watermark()
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let log = self.replica.log().expect("open");
        let read = log.read(0, 1 << 20, true, ottla_log::ReadUpTo::LogEnd).expect("readable");
        read.slice.to_vec().expect("readable")
    }

    pub(crate) fn effects(&mut self) -> Effects {
        self.replica.take_effects().0
    }
}
