//! Partition queries: ListOffsets, OffsetForLeaderEpoch, DescribeProducers and coordinator loading; also
//! DeleteRecords.

use ottla_base::mutant;
use ottla_log::{Log, ReadUpTo, Slice};
use ottla_protocol::ErrorCode;
use ottla_records::Decompressor;
use tracing::error;

use crate::fetch::ReadError;
use crate::role::Role;
use crate::{Host, Replica};

/// The offset that a ListOffsets request looks up (Kafka's `OffsetSpec`).
#[derive(Debug, Clone, Copy)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The offset after the last record that the requester may read.
    Latest,
    /// An offset in tiered storage. [`Replica::offset_of`] only checks the leadership for it; see
    /// [`Replica::latest_tiered_offset`].
    Tiered,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record with this timestamp or a later one.
    At(i64),
}

/// The sender of a ListOffsets request, which determines how far it may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requester {
    /// A consumer: up to the high watermark, or to the last stable offset.
    Consumer {
        /// Whether its isolation level is `read_committed`.
        read_committed: bool,
    },
    /// Another broker: up to the log end offset.
    Broker,
    /// A debugging tool (replica id -2): up to the log end offset, and on followers too.
    Debugger,
}

/// The result of a ListOffsets lookup.
#[derive(Debug, Clone, Copy)]
pub struct FoundOffset {
    /// The offset.
    pub offset: i64,
    /// The record's timestamp, or -1 for the earliest and latest offsets.
    pub timestamp_ms: i64,
    /// The leader epoch of the offset, or -1 if unknown.
    pub leader_epoch: i32,
}

/// The state of an idempotent producer on a partition, as DescribeProducers reports it.
#[derive(Debug, Clone, Copy)]
pub struct Producer {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The timestamp of its last append.
    pub last_timestamp_ms: i64,
    /// The epoch of the coordinator that ended its last transaction.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction, if any.
    pub transaction_start: Option<i64>,
}

impl Requester {
    /// Returns the offset up to which the requester may read.
    fn end(self, log: &Log) -> i64 {
        match self {
            Requester::Consumer { read_committed: true } => log.last_stable_offset(),
            Requester::Consumer { read_committed: false } => log.high_watermark(),
            Requester::Broker | Requester::Debugger => log.log_end(),
        }
    }
}

impl Replica {
    /// Looks up an offset for ListOffsets. Returns `None` if no record matches.
    ///
    /// # Errors
    /// The errors of [`Replica::check_leader`], OFFSET_NOT_AVAILABLE right after an election, or
    /// KAFKA_STORAGE_ERROR.
    pub fn offset_of(
        &mut self,
        spec: OffsetSpec,
        requester: Requester,
        current_leader_epoch: i32,
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        self.try_offset_of(spec, requester, current_leader_epoch).map_err(ReadError::code)
    }

    /// Like [`Replica::offset_of`], for a disk that may decline to wait.
    pub fn try_offset_of(
        &mut self,
        spec: OffsetSpec,
        requester: Requester,
        current_leader_epoch: i32,
    ) -> Result<Option<FoundOffset>, ReadError> {
        match self.check_leader(current_leader_epoch) {
            Err(ErrorCode::NotLeaderOrFollower) if requester == Requester::Debugger => {}
            checked => checked?,
        }
        let leader_epoch = self.leader_epoch;
        let epoch_start = self.leader().map_or(0, |leader| leader.epoch_start());
        let has_successor = self.leader().is_some_and(|leader| leader.isr().len() > 1);
        let Some(log) = &mut self.log else { return Err(ErrorCode::UnknownTopicOrPartition.into()) };
        // Right after an election, the high watermark may lag behind the one that the previous leader
        // reported, and offsets must not go backwards (KIP-207). The check ignores the last stable offset,
        // which an open transaction can hold back for much longer.
        let is_known =
            match matches!(requester, Requester::Consumer { .. }) && epoch_start > log.high_watermark() {
                true => Err(ErrorCode::OffsetNotAvailable),
                false => Ok(()),
            };
        let end = requester.end(log);
        let mut decompressor = Decompressor::new();
        let found = match spec {
            OffsetSpec::Earliest => {
                let offset = log.log_start();
                let leader_epoch = log.epoch_at(offset).unwrap_or(-1);
                return Ok(Some(FoundOffset { offset, timestamp_ms: -1, leader_epoch }));
            }
            OffsetSpec::Latest => {
                is_known?;
                return Ok(Some(FoundOffset { offset: end, timestamp_ms: -1, leader_epoch }));
            }
            OffsetSpec::Tiered => return Ok(None),
            // A damaged batch may have any timestamp. The last in-sync replica does its best with the others.
            OffsetSpec::MaxTimestamp | OffsetSpec::At(_) if log.is_damaged() && has_successor => {
                return Err(ErrorCode::KafkaStorageError.into());
            }
            OffsetSpec::MaxTimestamp => log.max_timestamp(&mut decompressor),
            OffsetSpec::At(timestamp_ms) => log.offset_for_timestamp(timestamp_ms, &mut decompressor),
        };
        let found = found.map_err(|error| {
            ReadError::of_log(error, |error| {
                error!("failed to look up an offset by timestamp in partition {self:?}: {error}")
            })
        })?;
        let found = found.filter(|f| f.offset < end);
        if found.is_none() {
            is_known?;
        }
        Ok(found.map(|f| FoundOffset {
            offset: f.offset,
            timestamp_ms: f.timestamp,
            leader_epoch: f.leader_epoch.unwrap_or(-1),
        }))
    }

    /// Returns the largest leader epoch not above `epoch` and its end offset (OffsetForLeaderEpoch), or (-1,
    /// -1) if there is none.
    ///
    /// # Errors
    /// The errors of [`Replica::check_leader`].
    pub fn epoch_end(&self, epoch: i32, current_leader_epoch: i32) -> Result<(i32, i64), ErrorCode> {
        self.check_leader(current_leader_epoch)?;
        Ok(self.log.as_ref().and_then(|log| log.end_of_epoch(epoch)).unwrap_or((-1, -1)))
    }

    /// Returns the high watermark while this broker is the leader in `leader_epoch`. Returns `None`
    /// afterwards, because records appended in that epoch may have been truncated.
    #[must_use]
    pub fn high_watermark_of(&self, leader_epoch: i32) -> Option<i64> {
        self.check_leader(leader_epoch).ok()?;
        self.log.as_ref().map(Log::high_watermark)
    }

    /// Returns the offset range that a coordinator loads when it becomes the leader, or `None` if the replica
    /// is closed.
    #[must_use]
    pub fn load_range(&self) -> Option<(i64, i64)> {
        let log = self.log.as_ref()?;
        let end = if mutant::is("loading-stops-early") { log.high_watermark() } else { log.log_end() };
        Some((log.log_start(), end))
    }

    /// Reads batches from `offset` for a coordinator that is loading. [`Slice::to_vec`] then gives at least one
    /// batch. Reads up to the log end offset, because a leader will commit the records above
    /// its high watermark. Returns `None` if the replica is closed.
    ///
    /// # Errors
    /// The log cannot be read at `offset`.
    pub fn read_for_load(&self, offset: i64, max_bytes: usize) -> Option<Result<Slice, ottla_log::Error>> {
        let up_to = match mutant::is("loading-stops-early") {
            true => ReadUpTo::HighWatermark,
            false => ReadUpTo::LogEnd,
        };
        let read = self.log.as_ref()?.begin_read(offset, max_bytes, true, up_to);
        Some(read.map(|fetched| fetched.slice))
    }

    /// Returns the low watermark: the smallest log start offset of all live replicas.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER.
    pub fn low_watermark(&self, host: &impl Host) -> Result<i64, ErrorCode> {
        match &self.role {
            Role::Leads(leader) => Ok(self.log_start.durable(leader.low_watermark(host))),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Raises the log start offset for DeleteRecords and returns it; -1 means the high watermark.
    /// [`Replica::deletion_progress`] shows when that can no longer be undone.
    ///
    /// # Errors
    /// This broker is not the leader, the topic has only `cleanup.policy=compact` or is being imported, the offset is above the
    /// high watermark, or the disk failed.
    pub fn delete_records(&mut self, offset: i64, host: &impl Host) -> Result<i64, ErrorCode> {
        self.check_leader(-1)?;
        let Some(log) = &mut self.log else { return Err(ErrorCode::UnknownTopicOrPartition) };
        let cleanup = self.config.cleanup;
        if self.config.import().is_some() {
            return Err(ErrorCode::PolicyViolation);
        }
        if cleanup.compact && !cleanup.delete {
            // A compacted topic drops records by key, not by offset. A topic with no cleanup policy keeps
            // them until DeleteRecords removes them.
            return Err(ErrorCode::PolicyViolation);
        }
        let high_watermark = log.high_watermark();
        let offset = if offset == -1 { high_watermark } else { offset };
        if offset < 0 || offset > high_watermark {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let deleted = log.delete_records_before(offset);
        let log_start = log.log_start();
        deleted.map_err(|error| {
            error!("failed to delete records from partition {self:?}: {error}");
            ErrorCode::KafkaStorageError
        })?;
        self.log_start.want(log_start);
        self.log_start_moved(host);
        Ok(log_start)
    }

    /// Returns the partition's producer states, sorted by id. Followers have them too.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION if the replica is closed.
    pub fn producers(&self) -> Result<Vec<Producer>, ErrorCode> {
        let Some(log) = &self.log else { return Err(ErrorCode::UnknownTopicOrPartition) };
        let mut producers: Vec<Producer> = log
            .producers()
            .map(|(producer_id, entry)| Producer {
                producer_id,
                epoch: entry.epoch,
                last_sequence: entry.last_sequence(),
                last_timestamp_ms: entry.last_timestamp,
                coordinator_epoch: entry.coordinator_epoch,
                transaction_start: entry.open_transaction(),
            })
            .collect();
        producers.sort_by_key(|p| p.producer_id);
        Ok(producers)
    }
}
