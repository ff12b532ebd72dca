//! The model of the source's logs. An append is committed at once, and every batch that was ever written is kept as the truth.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use ottla_import::PartitionId;
use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_records::control::end_transaction_batch;
use ottla_records::{BatchBuilder, ControlRecord, NewRecord};

use super::WALL_MS;

/// Transfers between accounts.
pub const ACCOUNTS: &str = "accounts";
/// The output of the first pipeline, which the second one consumes.
pub const STAGED: &str = "staged";
pub const FINAL: &str = "final";
/// The output of the consumer without transactions.
pub const PLAIN: &str = "plain";
/// The compacted topic.
pub const TABLE: &str = "table";
pub const TOPICS: [&str; 5] = [ACCOUNTS, STAGED, FINAL, PLAIN, TABLE];

/// A key and a value.
pub type Pair = (Bytes, Option<Bytes>);
/// A producer's ID and epoch.
pub type Producer = (i64, i16);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Plain,
    /// Records of the transaction with this number.
    Transactional(usize),
    /// A commit or abort marker.
    Marker(bool),
}

#[derive(Debug, Clone)]
pub struct Batch {
    pub base: i64,
    pub end: i64,
    pub leader_epoch: i32,
    pub producer: Producer,
    sequence: i32,
    pub kind: Kind,
    pub records: Vec<(i64, Pair)>,
    pub bytes: Bytes,
}

impl Batch {
    /// Decodes a batch of a real log. It takes every transaction for the first, because their numbers are not in the batches.
    pub fn decoded(batch: &ottla_records::Batch<'_>) -> Rc<Batch> {
        let records = || batch.plain_records().expect("SIM: nothing is compressed").flatten();
        let marker =
            records().next().filter(|_| batch.is_control()).map(|record| ControlRecord::parse(&record));
        let kind = match marker {
            Some(marker) => {
                Kind::Marker(matches!(marker, Ok(ControlRecord::EndTransaction { commit: true, .. })))
            }
            None if batch.is_transactional() && !batch.is_control() => Kind::Transactional(0),
            None => Kind::Plain,
        };
        let pair = |it: ottla_records::Record<'_>| {
            let key = Bytes::copy_from_slice(it.key.unwrap_or_default());
            (it.offset, (key, it.value.map(Bytes::copy_from_slice)))
        };
        Rc::new(Batch {
            base: batch.base_offset,
            end: batch.next_offset(),
            leader_epoch: batch.partition_leader_epoch,
            producer: (batch.producer_id, batch.producer_epoch),
            sequence: batch.base_sequence,
            kind,
            records: records().filter(|_| !batch.is_control()).map(pair).collect(),
            bytes: Bytes::copy_from_slice(batch.bytes()),
        })
    }

    fn encoded(mut self) -> Rc<Batch> {
        let (id, epoch) = self.producer;
        self.bytes = Bytes::from(if let Kind::Marker(commit) = self.kind {
            end_transaction_batch(self.base, self.leader_epoch, WALL_MS, self.producer, commit, 3)
        } else {
            let mut builder = BatchBuilder::new(self.base)
                .leader_epoch(self.leader_epoch)
                .producer(id, epoch, self.sequence)
                .transactional(self.kind != Kind::Plain)
                .last_offset(self.end - 1);
            for (offset, (key, value)) in &self.records {
                builder.append_at(*offset, &NewRecord::new(WALL_MS, Some(key), value.as_deref()));
            }
            builder.build()
        });
        Rc::new(self)
    }
}

/// Returns the batches that a `read_committed` consumer sees if the log is cut at `end`, and these producers commit there.
pub fn committed<'a>(
    batches: impl IntoIterator<Item = &'a Rc<Batch>>,
    end: i64,
    commits: &[i64],
) -> Vec<&'a Batch> {
    let (mut visible, mut open) = (Vec::<&Batch>::new(), Vec::<&Batch>::new());
    for batch in batches.into_iter().take_while(|batch| batch.end <= end) {
        match batch.kind {
            Kind::Plain => visible.push(batch),
            Kind::Transactional(_) => open.push(batch),
            Kind::Marker(commit) => {
                visible.extend(open.extract_if(.., |it| it.producer.0 == batch.producer.0).filter(|_| commit))
            }
        }
    }
    visible.extend(open.into_iter().filter(|it| commits.contains(&it.producer.0)));
    visible.sort_by_key(|batch| batch.base);
    visible
}

#[derive(Clone)]
pub struct Log {
    pub id: PartitionId,
    pub start: i64,
    pub leader_epoch: i32,
    pub truth: Vec<Rc<Batch>>,
    /// The batches that the cleaner has left.
    served: Vec<Rc<Batch>>,
    /// The first offset of each open transaction.
    open: BTreeMap<i64, i64>,
    sequences: BTreeMap<Producer, i32>,
}

impl Log {
    fn new(topic: &str, index: usize) -> Log {
        Log {
            id: PartitionId::new(topic, index as i32),
            start: 0,
            leader_epoch: 0,
            truth: Vec::new(),
            served: Vec::new(),
            open: BTreeMap::new(),
            sequences: BTreeMap::new(),
        }
    }

    pub fn is_internal(&self) -> bool {
        self.id.topic.starts_with("__")
    }

    pub fn is_compacted(&self) -> bool {
        self.is_internal() || *self.id.topic == *TABLE
    }

    pub fn end(&self) -> i64 {
        self.truth.last().map_or(0, |batch| batch.end)
    }

    pub fn last_stable_offset(&self) -> i64 {
        self.open.values().copied().min().unwrap_or(self.end())
    }

    /// Returns the true batches from the one that has `offset` on.
    pub fn truth_from(&self, offset: i64) -> &[Rc<Batch>] {
        &self.truth[self.truth.partition_point(|batch| batch.end <= offset)..]
    }

    /// Returns what a fetch from `offset` can return.
    pub fn served_from(&self, offset: i64) -> &[Rc<Batch>] {
        &self.served[self.served.partition_point(|batch| batch.end <= offset)..]
    }

    pub fn append(&mut self, producer: Producer, kind: Kind, records: Vec<Pair>) {
        let (base, count) = (self.end(), records.len());
        let mut sequence = -1;
        if producer.0 >= 0 {
            let next = self.sequences.entry(producer).or_default();
            sequence = std::mem::replace(next, *next + count as i32);
        }
        match kind {
            Kind::Plain => {}
            Kind::Transactional(_) => _ = self.open.entry(producer.0).or_insert(base),
            Kind::Marker(_) => _ = self.open.remove(&producer.0),
        }
        let (end, records) = (base + count.max(1) as i64, (base..).zip(records).collect());
        let leader_epoch = self.leader_epoch;
        let batch = Batch { base, end, leader_epoch, producer, sequence, kind, records, bytes: Bytes::new() };
        let batch = batch.encoded();
        self.served.push(batch.clone());
        self.truth.push(batch);
    }

    /// Removes the aborted and replaced records of the batches before `limit`. Markers and tombstones stay, as they do within
    /// `delete.retention.ms`. As in Kafka, the last batch stays even if it is empty.
    pub fn compact(&mut self, limit: i64, keeps_empty: bool) {
        let limit = limit.min(self.last_stable_offset());
        let cleaned = self.served.partition_point(|batch| batch.end <= limit);
        let mut latest = BTreeMap::new();
        for batch in committed(&self.served, i64::MAX, &[]).into_iter().filter(|batch| batch.end <= limit) {
            latest.extend(batch.records.iter().map(|(offset, (key, _))| (key.clone(), *offset)));
        }
        let mut position = 0;
        self.served.retain_mut(|batch| {
            position += 1;
            if position > cleaned || matches!(batch.kind, Kind::Marker(_)) {
                return true;
            }
            let kept = batch.records.iter().filter(|(offset, (key, _))| latest.get(key) == Some(offset));
            let records: Vec<_> = kept.cloned().collect();
            if records.is_empty() && !keeps_empty && position < cleaned {
                return false;
            } else if records.len() < batch.records.len() {
                *batch = Batch { records, ..Batch::clone(batch) }.encoded();
            }
            true
        });
    }
}

#[derive(Clone)]
pub struct Source {
    /// A partition keeps its position here.
    pub logs: Vec<Log>,
}

impl Source {
    pub fn new() -> Source {
        let mut source = Source { logs: Vec::new() };
        let two = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, ACCOUNTS, STAGED];
        two.into_iter().chain(two).chain([FINAL, PLAIN, TABLE]).for_each(|topic| source.add_partition(topic));
        source
    }

    pub fn add_partition(&mut self, topic: &str) {
        self.logs.push(Log::new(topic, self.partitions(topic).len()));
    }

    /// Returns the positions of a topic's logs, by partition index.
    pub fn partitions(&self, topic: &str) -> Vec<usize> {
        (0..self.logs.len()).filter(|at| *self.logs[*at].id.topic == *topic).collect()
    }

    pub fn position(&self, id: &PartitionId) -> usize {
        self.logs.iter().position(|log| log.id == *id).expect("SIM: the source has the partition")
    }
}
