//! The record accumulator: topics, partitions, queued batches and their memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use foldhash::{HashMap, HashMapExt};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataResponse;
use ottla_records::{HEADER_SIZE, NewRecord};
use uuid::Uuid;

use super::batch::{self, Batch, BatchResult, Body, Number, Sent};
use super::partitioner::{self, Sticky};
use super::settings::Settings;
use super::transaction::Stage;
use super::{ProducerError, ToSend};

/// The producer id and epoch (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

pub(super) struct State {
    names: HashMap<Arc<str>, usize>,
    pub(super) topics: Vec<Topic>,
    /// Partitions that have batches waiting, each once.
    pub(super) active: VecDeque<(usize, usize)>,
    pub(super) in_flight: HashMap<i32, usize>,
    pub(super) identity: Option<Identity>,
    /// The transaction state, if there is a `transactional.id`.
    pub(super) stage: Stage,
    pub(super) memory_used: usize,
    /// The number of callers that are flushing or waiting for memory. `linger.ms` is ignored while there are
    /// any.
    pub(super) flushes_in_progress: usize,
    pub(super) closed: bool,
    pub(super) stale: bool,
    pub(super) stats: super::ProducerStats,
    random: u64,
}

pub(super) struct Topic {
    pub(super) name: Arc<str>,
    pub(super) id: Uuid,
    pub(super) partitions: Vec<Partition>,
    sticky: Sticky,
    turn: u32,
}

pub(super) struct Partition {
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    pub(super) queue: VecDeque<Batch>,
    pub(super) in_flight: Vec<(Number, Arc<BatchResult>)>,
    /// Whether a batch was acknowledged. Until then the broker accepts any sequence, so a batch could overtake a rejected one.
    pub(super) has_delivered: bool,
    pub(super) identity: Option<Identity>,
    pub(super) next_sequence: i32,
    /// The sequence has a gap: once nothing is in flight, it restarts at 0 with a bumped epoch (KIP-360).
    pub(super) restart: bool,
    pub(super) active: bool,
    next_number: u64,
}

/// The result of appending a record.
pub(super) enum AppendResult {
    /// The record was appended. `ended`: the previous batch is full. `wake`: the sender must be woken.
    Yes { sent: Sent, ended: bool, wake: bool },
    /// The topic or partition is not in the metadata yet.
    UnknownTopic,
    /// This many bytes of buffer memory are needed.
    NoMemory(usize),
    /// It cannot be sent.
    No(ProducerError),
}

impl State {
    pub(super) fn new() -> State {
        State {
            names: HashMap::new(),
            topics: Vec::new(),
            active: VecDeque::new(),
            in_flight: HashMap::new(),
            identity: None,
            stage: Stage::Unknown,
            memory_used: 0,
            flushes_in_progress: 0,
            closed: false,
            stale: false,
            stats: super::ProducerStats::default(),
            random: Uuid::new_v4().as_u128() as u64 | 1,
        }
    }

    fn random(&mut self) -> u32 {
        // xorshift; it need not be cryptographically secure.
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 32) as u32
    }

    pub(super) fn topic(&self, name: &str) -> Option<&Topic> {
        self.names.get(name).map(|at| &self.topics[*at])
    }

    pub(super) fn topic_names(&self) -> Vec<Arc<str>> {
        self.topics.iter().map(|topic| topic.name.clone()).collect()
    }

    /// Puts a record into the batch of its partition.
    pub(super) fn take(
        &mut self,
        settings: &Settings,
        record: &ToSend<'_>,
        now: Instant,
        now_ms: i64,
    ) -> AppendResult {
        if self.closed {
            return AppendResult::No(ProducerError::Closed);
        }
        if settings.transactional_id.is_some() && !matches!(self.stage, Stage::Open { .. }) {
            return AppendResult::No(ProducerError::NoTransaction(
                "cannot send a record: no transaction is open",
            ));
        }
        let random = self.random();
        let Some(&at) = self.names.get(record.topic) else { return AppendResult::UnknownTopic };
        let topic = &mut self.topics[at];
        let Some((number, by_stickiness)) = topic.choose(settings, record, random) else {
            return AppendResult::UnknownTopic;
        };
        let Some(partition) = topic.partitions.get_mut(number as usize) else {
            return AppendResult::UnknownTopic;
        };
        let timestamp = record.timestamp.unwrap_or(now_ms);
        let new = NewRecord { timestamp, key: record.key, value: record.value, headers: record.headers };
        let open = match partition.queue.back() {
            Some(Batch { body: Body::Open(builder), records, .. }) => Some((builder.size(), *records)),
            _ => None,
        };
        // An upper bound, unless the timestamp delta within the batch is unusually large.
        let size = new.size(1 << 20, open.map_or(0, |(_, records)| records));
        if HEADER_SIZE + size > settings.max_request_size {
            let (size, max) = (HEADER_SIZE + size, settings.max_request_size);
            return AppendResult::No(ProducerError::TooLarge { size, max });
        }
        if HEADER_SIZE + size > settings.memory {
            return AppendResult::No(ProducerError::LargerThanMemory(HEADER_SIZE + size));
        }
        let fits = open.is_some_and(|(bytes, _)| bytes + size <= settings.batch_size);
        let (mut ended, mut wake) = (false, false);
        if !fits {
            let memory = settings.batch_size.max(HEADER_SIZE + size);
            if self.memory_used + memory > settings.memory {
                return AppendResult::NoMemory(memory);
            }
            self.memory_used += memory;
            (ended, wake) = (open.is_some(), true);
            partition.open(memory, settings, now);
            if !partition.active {
                partition.active = true;
                self.active.push_back((at, number as usize));
            }
        }
        let batch = partition.queue.back_mut().expect("CLIENT-21 a batch is open");
        let Body::Open(builder) = &mut batch.body else { unreachable!("CLIENT-21 a batch is open") };
        let sent = Sent { done: batch.done.clone(), index: batch.records, partition: number, timestamp };
        builder.append(&new);
        batch.records += 1;
        if by_stickiness {
            topic.sticky.took(size, ended, settings.batch_size);
        }
        self.stats.records += 1;
        if let Stage::Open { has_records, .. } = &mut self.stage {
            *has_records = true;
        }
        AppendResult::Yes { sent, ended, wake }
    }

    /// Re-enqueues a failed batch in its original order.
    pub(super) fn put_back(&mut self, topic: usize, partition: usize, batch: Batch) {
        let slot = &mut self.topics[topic].partitions[partition];
        let at = slot.queue.partition_point(|other| other.number < batch.number);
        slot.queue.insert(at, batch);
        if !std::mem::replace(&mut slot.active, true) {
            self.active.push_back((topic, partition));
        }
    }

    /// Releases the memory of a completed batch.
    pub(super) fn free(&mut self, batch: &Batch) {
        self.memory_used -= batch.memory;
    }

    /// Schedules a sequence reset for the partition. The first reset in an epoch bumps the producer epoch.
    pub(super) fn restart(&mut self, topic: usize, partition: usize) {
        if let Stage::Open { must_abort, .. } = &mut self.stage {
            // In a transaction only the coordinator bumps the epoch, so the transaction must be aborted.
            *must_abort = true;
            return;
        }
        let partition = &mut self.topics[topic].partitions[partition];
        partition.restart = true;
        if partition.identity.is_some() && partition.identity == self.identity {
            self.identity = self.identity.and_then(|Identity { id, epoch }| {
                // When the epoch is exhausted, a new producer id is requested.
                Some(Identity { id, epoch: epoch.checked_add(1)? })
            });
        }
    }

    /// Applies a Metadata response and returns the topics that have errors.
    pub(super) fn update_metadata(&mut self, response: &MetadataResponse) -> Vec<(String, ErrorCode)> {
        let mut errors = Vec::new();
        for metadata in &response.topics {
            let Some(name) = metadata.name.as_deref() else { continue };
            let code = ErrorCode::from_i16(metadata.error_code).unwrap_or(ErrorCode::UnknownServerError);
            if code != ErrorCode::None || metadata.partitions.is_empty() {
                errors.push((name.to_owned(), code));
                continue;
            }
            let at = *self.names.entry(name.into()).or_insert_with_key(|name| {
                self.topics.push(Topic {
                    name: name.clone(),
                    id: metadata.topic_id,
                    partitions: Vec::new(),
                    sticky: Sticky::default(),
                    turn: 0,
                });
                self.topics.len() - 1
            });
            let topic = &mut self.topics[at];
            // A topic that was created again starts with new leader epochs, and may have fewer partitions.
            if std::mem::replace(&mut topic.id, metadata.topic_id) != metadata.topic_id {
                topic.sticky.leave();
                for partition in &mut topic.partitions {
                    partition.leader = -1;
                    partition.leader_epoch = -1;
                }
            }
            for partition in &metadata.partitions {
                let Ok(number) = usize::try_from(partition.partition_index) else { continue };
                // A valid response lists all partitions, numbered from 0.
                if number >= metadata.partitions.len() {
                    continue;
                }
                while topic.partitions.len() <= number {
                    topic.partitions.push(Partition::new());
                }
                topic.partitions[number].lead(partition.leader_id, partition.leader_epoch);
            }
        }
        errors
    }
}

impl Topic {
    /// Returns the record's partition, and whether the sticky partitioner chose it.
    fn choose(&mut self, settings: &Settings, record: &ToSend<'_>, random: u32) -> Option<(i32, bool)> {
        let count = self.partitions.len();
        if let Some(partition) = record.partition {
            return usize::try_from(partition).is_ok_and(|at| at < count).then_some((partition, false));
        }
        if settings.round_robin {
            self.turn = self.turn.wrapping_add(1);
            return Some(((self.turn as usize % count) as i32, false));
        }
        if let Some(key) = record.key.filter(|_| !settings.ignore_keys) {
            return Some((partitioner::of_key(key, count), false));
        }
        let partitions = &self.partitions;
        let next = || {
            let led = partitions.iter().enumerate().filter(|(_, partition)| partition.leader >= 0);
            let load = led.map(|(at, partition)| (at as i32, partition.queue.len()));
            let chosen = partitioner::choose(load, settings.adaptive, random);
            chosen.unwrap_or((random as usize % count) as i32)
        };
        Some((self.sticky.partition(next), true))
    }
}

impl Partition {
    fn new() -> Partition {
        Partition {
            leader: -1,
            leader_epoch: -1,
            queue: VecDeque::new(),
            in_flight: Vec::new(),
            has_delivered: false,
            identity: None,
            next_sequence: 0,
            restart: false,
            active: false,
            next_number: 0,
        }
    }

    /// Updates the leader unless its epoch is older than the known one.
    pub(super) fn lead(&mut self, leader: i32, epoch: i32) {
        if epoch >= self.leader_epoch || epoch < 0 {
            (self.leader, self.leader_epoch) = (leader, epoch.max(self.leader_epoch));
        }
    }

    fn open(&mut self, memory: usize, settings: &Settings, now: Instant) {
        let mut builder = batch::builder(settings);
        builder.reserve(memory - HEADER_SIZE.min(memory));
        self.queue.push_back(Batch {
            number: (self.next_number, 0),
            created: now,
            memory,
            done: Arc::default(),
            records: 0,
            body: Body::Open(Box::new(builder)),
            attempts: 0,
            unsent: 0,
            not_before: None,
            last: None,
        });
        self.next_number += 1;
    }
}
