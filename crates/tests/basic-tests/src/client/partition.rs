//! Requests about single partitions, configurations and transactions, for tests that inspect the details of responses.

use anyhow::{Result, ensure};

use super::{
    Client, FIND_COORDINATOR, Fetched, INCREMENTAL_ALTER_CONFIGS, INIT_PRODUCER_ID, LIST_OFFSETS,
    REQUEST_TIMEOUT_MS, Reader,
};
use crate::frame::{self, Bytes, FETCH, PRODUCE};
use crate::retry::wait_for;

const DELETE_RECORDS: i16 = 21;
const ADD_PARTITIONS_TO_TXN: i16 = 24;
const END_TXN: i16 = 26;
const DESCRIBE_CONFIGS: i16 = 32;
const ALTER_REPLICA_LOG_DIRS: i16 = 34;
const ALTER_PARTITION_REASSIGNMENTS: i16 = 45;

/// The special timestamps of ListOffsets.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The type of a configuration resource.
#[derive(Clone, Copy)]
pub enum Resource {
    Topic = 2,
    Broker = 4,
    Group = 32,
}

/// The options of [`Client::read_partitions`].
#[derive(Clone, Copy)]
pub struct ReadOptions {
    pub wait_ms: i32,
    pub max_bytes: i32,
    pub partition_bytes: i32,
    pub committed: bool,
}

impl ReadOptions {
    /// The defaults of Java's consumer.
    pub const DEFAULT: ReadOptions =
        ReadOptions { wait_ms: 500, max_bytes: 50 << 20, partition_bytes: 1 << 20, committed: false };
}

/// One partition of a Fetch response, which may be an error.
pub struct PartitionData {
    pub partition: i32,
    pub error: i16,
    /// The first offset of each aborted transaction.
    pub aborted: Vec<i64>,
    pub records: Vec<u8>,
}

impl PartitionData {
    /// See [`Fetched::batches`].
    pub fn batches(&self) -> Vec<(i64, i64, &[u8])> {
        Fetched { partition: self.partition, records: &self.records }.batches().collect()
    }
}

/// An open transaction on partition 0 of one topic.
pub struct Transaction {
    pub id: String,
    pub producer_id: i64,
    pub epoch: i16,
}

impl Transaction {
    fn header(&self) -> Bytes {
        Bytes::new().string(&self.id).i64(self.producer_id).i16(self.epoch)
    }
}

impl Reader<'_> {
    /// Skips the throttle time and the name of the only partition.
    fn only_partition(mut self) -> Result<Self> {
        let _ = (self.i32()?, self.one_topic()?, self.i32()?);
        Ok(self)
    }

    /// Skips a compact string of less than 127 bytes.
    fn short_string(&mut self) -> Result<()> {
        let length = self.take(1)?[0];
        ensure!(length < 0x80, "the response has an unexpectedly long string");
        self.take(usize::from(length.saturating_sub(1))).map(drop)
    }
}

impl Client {
    /// Returns the response after its throttle time.
    fn call_flexible(&mut self, key: i16, version: i16, body: Bytes) -> Result<Reader<'_>> {
        let mut at = self.exchange(&frame::request(key, version, 0, true, body.varint(0)))?;
        at.take(5)?;
        Ok(at)
    }

    /// Fetches from these (partition, offset) pairs.
    pub fn read_partitions(
        &mut self,
        options: ReadOptions,
        topic: &str,
        offsets: &[(i32, i64)],
    ) -> Result<Vec<PartitionData>> {
        let body = Bytes::new().i32(-1).i32(options.wait_ms).i32(1).i32(options.max_bytes);
        let mut body = body.i8(options.committed.into()).i32(1).string(topic).i32(offsets.len() as i32);
        for (partition, offset) in offsets {
            body = body.i32(*partition).i64(*offset).i64(-1).i32(options.partition_bytes);
        }
        let mut at = self.call(FETCH, 6, body)?;
        at.i32()?;
        (0..at.one_topic()?)
            .map(|_| {
                let (partition, error, _) = (at.i32()?, at.i16()?, at.take(24)?);
                let aborted =
                    (0..at.i32()?).map(|_| at.i64().and_then(|_| at.i64())).collect::<Result<_>>()?;
                let length = at.i32()?.max(0) as usize;
                Ok(PartitionData { partition, error, aborted, records: at.take(length)?.to_vec() })
            })
            .collect()
    }

    /// Returns the offset for a timestamp, or for one of the special values above.
    pub fn list_offset(&mut self, topic: &str, partition: i32, timestamp: i64) -> Result<i64> {
        let body = Bytes::new().i32(-1).i8(0).varint(2).compact_string(topic).varint(2).i32(partition);
        let body = body.i32(-1).i64(timestamp).raw(&[0, 0]).i32(REQUEST_TIMEOUT_MS);
        let mut at = self.call_flexible(LIST_OFFSETS, 11, body)?;
        let _ = (at.take(1)?, at.short_string()?, at.take(5)?, at.success("ListOffsets")?, at.i64()?);
        at.i64()
    }

    /// Deletes the records of partition 0 below `offset`.
    pub fn delete_records(&mut self, topic: &str, offset: i64) -> Result<()> {
        let body = Bytes::new().i32(1).string(topic).i32(1).i32(0).i64(offset).i32(REQUEST_TIMEOUT_MS);
        let mut at = self.call(DELETE_RECORDS, 1, body)?.only_partition()?;
        at.i64()?;
        at.success("DeleteRecords")
    }

    /// Starts a reassignment of partition 0.
    pub fn reassign(&mut self, topic: &str, replicas: &[i32]) -> Result<()> {
        let body = Bytes::new().i32(REQUEST_TIMEOUT_MS).varint(2).compact_string(topic).varint(2).i32(0);
        let body = replicas.iter().fold(body.varint(replicas.len() as u64 + 1), |body, id| body.i32(*id));
        let mut at = self.call_flexible(ALTER_PARTITION_REASSIGNMENTS, 0, body.raw(&[0, 0]))?;
        at.success("AlterPartitionReassignments")?;
        let _ = (at.short_string()?, at.take(1)?, at.short_string()?, at.take(5)?);
        at.success("AlterPartitionReassignments")
    }

    /// Starts moving this broker's replica of partition 0 to another log directory.
    pub fn move_replica(&mut self, topic: &str, dir: &str) -> Result<()> {
        let body = Bytes::new().i32(1).string(dir).i32(1).string(topic).i32(1).i32(0);
        self.call(ALTER_REPLICA_LOG_DIRS, 1, body)?.only_partition()?.success("AlterReplicaLogDirs")
    }

    /// Sets several configurations of a resource in one request.
    pub fn set_configs(&mut self, resource: Resource, name: &str, configs: &[(&str, &str)]) -> Result<()> {
        let body = Bytes::new().i32(1).i8(resource as i8).string(name).i32(configs.len() as i32);
        let body = configs.iter().fold(body, |body, (key, value)| body.string(key).i8(0).string(value));
        let mut at = self.call(INCREMENTAL_ALTER_CONFIGS, 0, body.i8(0))?;
        at.take(8)?;
        at.success_with_message("IncrementalAlterConfigs")
    }

    /// Returns the value of a configuration, or of one of Ottla's reports, which can span several entries.
    pub fn config(&mut self, resource: Resource, name: &str, key: &str) -> Result<String> {
        let body = Bytes::new().i32(1).i8(resource as i8).string(name).i32(1).string(key).i8(0);
        let mut at = self.call(DESCRIBE_CONFIGS, 1, body)?;
        let _ = (at.take(8)?, at.success_with_message("DescribeConfigs")?, at.take(1)?, at.string()?);
        (0..at.i32()?).map(|_| Ok((at.string()?, at.string()?, at.take(7)?).1)).collect()
    }

    /// Begins a transaction, which this broker must coordinate.
    pub fn begin_transaction(&mut self, id: &str, topic: &str) -> Result<Transaction> {
        wait_for("the transaction coordinator", || self.try_begin_transaction(id, topic))
    }

    /// Like [`Client::begin_transaction`], but fails at the first error.
    pub fn try_begin_transaction(&mut self, id: &str, topic: &str) -> Result<Transaction> {
        self.call(FIND_COORDINATOR, 1, Bytes::new().string(id).i8(1))?;
        let mut at = self.call(INIT_PRODUCER_ID, 0, Bytes::new().string(id).i32(900_000))?;
        let _ = (at.i32()?, at.success("InitProducerId")?);
        let transaction = Transaction { id: id.to_owned(), producer_id: at.i64()?, epoch: at.i16()? };
        let body = transaction.header().i32(1).string(topic).i32(1).i32(0);
        self.call(ADD_PARTITIONS_TO_TXN, 0, body)?.only_partition()?.success("AddPartitionsToTxn")?;
        Ok(transaction)
    }

    /// Appends a transactional batch and returns its base offset.
    pub fn produce_in(&mut self, transaction: &Transaction, topic: &str, batch: &[u8]) -> Result<i64> {
        let body = Bytes::new().string(&transaction.id).i16(-1).i32(REQUEST_TIMEOUT_MS);
        let body = body.i32(1).string(topic).i32(1).i32(0).i32(batch.len() as i32).raw(batch);
        Ok(self.call(PRODUCE, 7, body)?.produced()?.1)
    }

    /// Commits or aborts. The marker is written after the response.
    pub fn end_transaction(&mut self, transaction: &Transaction, commit: bool) -> Result<()> {
        let mut at = self.call(END_TXN, 0, transaction.header().i8(commit.into()))?;
        at.i32()?;
        at.success("EndTxn")
    }
}
