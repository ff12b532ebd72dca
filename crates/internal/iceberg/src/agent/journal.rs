//! Reads the state topic, and appends to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_base::TABLES_TOPIC;
use ottla_base::clock::now_ms;
use ottla_client::reader::{Fetch, Read};
use ottla_client::{Isolation, OffsetSpec, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::wire::Records;
use ottla_records::{BatchBuilder, Compression, Decompressor, NewRecord};
use ottla_tables::{Appended, Ledger, TableState, Tenure};
use parking_lot::Mutex;
use uuid::Uuid;

use super::read::{MAX_BATCH_BYTES, denial_hint, list_offsets, verified};
use super::{Agent, View};
use crate::error::{Error, Result};

/// The number of partitions of the state topic that are used. It is part of the stored format.
pub const STATE_PARTITIONS: usize = 16;
/// How long the leader waits for its followers.
const PRODUCE_TIMEOUT_MS: i32 = 10_000;
/// How often a commit is tried while the log has records that are not committed yet, as it may after an election.
const ATTEMPTS: u64 = 20;

pub(super) struct Journals {
    pub(super) topic_id: Uuid,
    pub(super) partitions: Vec<Arc<Journal>>,
}

impl Journals {
    pub(super) fn new(topic_id: Uuid) -> Journals {
        let journal = |index| Journal {
            at: TopicPartition::new(TABLES_TOPIC, index as i32),
            topic_id,
            ledger: Mutex::default(),
            was_read: AtomicBool::new(false),
            appending: tokio::sync::Mutex::default(),
        };
        Journals { topic_id, partitions: (0..STATE_PARTITIONS).map(journal).map(Arc::new).collect() }
    }

    pub(super) fn of(&self, table: &str) -> &Arc<Journal> {
        &self.partitions
            [murmur3::murmur3_32(&mut table.as_bytes(), 0).unwrap_or_default() as usize % STATE_PARTITIONS]
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.partitions
            .iter()
            .flat_map(|it| it.ledger.lock().names().map(str::to_owned).collect::<Vec<_>>())
            .collect()
    }
}

/// One partition of the state topic.
pub(super) struct Journal {
    at: TopicPartition,
    topic_id: Uuid,
    ledger: Mutex<Ledger>,
    was_read: AtomicBool,
    /// An append's condition is the end of the log, so the tables of a partition take turns.
    appending: tokio::sync::Mutex<()>,
}

impl Journal {
    pub(super) fn leader(&self, view: &View) -> Option<i32> {
        view.state.as_ref()?.leaders.get(self.at.partition as usize).copied().filter(|leader| *leader >= 0)
    }

    /// Returns whether it has been read to its end once.
    pub(super) fn was_read(&self) -> bool {
        self.was_read.load(Ordering::Relaxed)
    }

    pub(super) fn state(&self, table: &str) -> Result<Option<Arc<TableState>>, String> {
        self.ledger.lock().state(table)
    }

    /// Begins a tenure with the table's latest state.
    pub(super) async fn begin(
        &self,
        agent: &Agent,
        table: &str,
    ) -> Result<(Tenure, Result<Option<Arc<TableState>>, String>)> {
        self.catch_up(agent).await?;
        let ledger = self.ledger.lock();
        Ok((Tenure::new(table, &ledger), ledger.state(table)))
    }

    /// Applies the records up to the high watermark.
    pub(super) async fn catch_up(&self, agent: &Agent) -> Result<()> {
        let failed = |why: &dyn std::fmt::Display| Error(format!("failed to read {}: {why}", self.at));
        let leader = self.leader(&agent.view()).ok_or_else(|| failed(&"it has no leader"))?;
        let (cluster, mut decompressor) = (agent.state_cluster().await?, Decompressor::default());
        loop {
            let offset = self.ledger.lock().end();
            let read = Read::new(self.at.clone(), self.topic_id, offset, 1 << 20);
            let fetch = Fetch { isolation: Isolation::ReadUncommitted, ..Fetch::new(vec![read]) };
            let chunks =
                fetch.chunks(cluster.node(leader, &fetch.request()).await.map_err(|why| failed(&why))?);
            let chunk = chunks.and_then(|mut all| {
                all.pop().map_or(Err(ErrorCode::ThrottlingQuotaExceeded), |(_, chunk)| chunk)
            });
            // A replica that has lost its checkpoints starts at its first record, after the offsets that compaction has removed.
            if matches!(chunk, Err(ErrorCode::OffsetOutOfRange)) {
                let partitions = [self.at.partition as usize].into_iter();
                let start = list_offsets(cluster, TABLES_TOPIC, partitions, OffsetSpec::Earliest).await?[0];
                if start > offset {
                    self.ledger.lock().skip_to(start);
                    continue;
                }
            }
            let chunk = chunk.map_err(|code| failed(&denial_hint(code)))?;
            let mut ledger = self.ledger.lock();
            for batch in chunk.split().map_err(|why| failed(&why))? {
                let records = verified(&batch)?
                    .records(&mut decompressor, MAX_BATCH_BYTES)
                    .map_err(|why| failed(&why))?;
                for record in records {
                    let record = record.map_err(|why| failed(&why))?;
                    ledger.apply(
                        record.offset,
                        &String::from_utf8_lossy(record.key.unwrap_or_default()),
                        record.value,
                    );
                }
                ledger.skip_to(batch.next);
            }
            if ledger.end() >= chunk.end {
                self.was_read.store(true, Ordering::Relaxed);
                return Ok(());
            } else if ledger.end() == offset {
                return Err(failed(&"its leader returns no records"));
            }
        }
    }

    /// Replaces the table's state, or removes it. After an error, the tenure is over.
    pub(super) async fn commit(
        &self,
        agent: &Agent,
        tenure: &mut Tenure,
        state: Option<&TableState>,
    ) -> Result<()> {
        let (value, _turn) = (state.map(TableState::encode), self.appending.lock().await);
        for attempt in 0..ATTEMPTS {
            let end = tenure
                .begin_commit(&self.ledger.lock())
                .map_err(|_| "another broker has taken over the table")?;
            let result = self.append(agent, tenure.table(), value.as_deref(), end).await;
            tenure.handle_appended(result.clone().unwrap_or(Appended::Unknown));
            if result.map_err(|why| format!("failed to append to {}: {why}", self.at))? == Appended::Committed
            {
                self.ledger.lock().apply(end, tenure.table(), value.as_deref());
                return Ok(());
            }
            tokio::time::sleep(std::time::Duration::from_millis(20 * attempt)).await;
            self.catch_up(agent).await?;
        }
        Err(format!("failed to append to {}: its last records are not committed", self.at).into())
    }

    async fn append(&self, agent: &Agent, key: &str, value: Option<&[u8]>, end: i64) -> Result<Appended> {
        let mut builder = BatchBuilder::new(0).compression(Compression::Lz4, None);
        builder.append(&NewRecord::new(now_ms(), Some(key.as_bytes()), value));
        let mut batch = builder.build();
        agent.host.make_conditional(&mut batch, end);
        let partition_data = vec![PartitionProduceData {
            index: self.at.partition,
            records: Some(Records::Bytes(batch.into())),
        }];
        let topic_data =
            vec![TopicProduceData { name: TABLES_TOPIC.to_owned(), topic_id: self.topic_id, partition_data }];
        let request =
            ProduceRequest { acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data, ..Default::default() };
        let response = agent.state_cluster().await?.node(agent.settings.node_id, &request).await?;
        let result = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
        match result
            .and_then(|it| ErrorCode::from_i16(it.error_code))
            .unwrap_or(ErrorCode::UnknownServerError)
        {
            ErrorCode::None => Ok(Appended::Committed),
            ErrorCode::OutOfOrderSequenceNumber => Ok(Appended::Rejected),
            code => Err(denial_hint(code).into()),
        }
    }
}
