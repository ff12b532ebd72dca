//! The records that a poll returns: batches as fetched from the broker, and records that borrow from them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashSet;
use ottla_protocol::messages::fetch_response::AbortedTransaction;
use ottla_records::control::ControlType;
use ottla_records::{Batch, BatchError, Decompressor, Record, TimestampType};
use parking_lot::Mutex;

use super::ConsumerError;
use crate::TopicPartition;

/// The default limit on a decompressed batch: the largest size that the protocol allows.
pub(crate) const DECOMPRESSED_MOST: usize = i32::MAX as usize;

/// One record, borrowed from the batch it came in.
#[derive(Debug, Clone, Copy)]
pub struct ConsumerRecord<'a> {
    /// The topic.
    pub topic: &'a Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The epoch of the leader that wrote it.
    pub leader_epoch: i32,
    /// Whether the timestamp is the create time or the log append time.
    pub timestamp_type: TimestampType,
    /// Offset, timestamp, key, value and headers.
    pub record: Record<'a>,
}

/// Tracks which records of one poll have been processed.
///
/// A caller that may stop in the middle of a [`Fetched`] notes each record here, then rewinds over the rest
/// with [`Consumer::rewind`](super::Consumer::rewind).
#[derive(Debug, Default)]
pub struct ConsumedOffsets(Vec<(TopicPartition, i64)>);

impl ConsumedOffsets {
    /// Marks this record and the earlier records of its partition as consumed.
    pub fn note(&mut self, record: &ConsumerRecord<'_>) {
        let next = record.record.offset + 1;
        match self.0.last_mut() {
            Some((tp, behind)) if tp.partition == record.partition && tp.topic == *record.topic => {
                *behind = next;
            }
            _ => {
                let topic = record.topic.clone();
                self.0.push((TopicPartition { topic, partition: record.partition }, next));
            }
        }
    }

    /// Returns the offset after the partition's last consumed record.
    pub(super) fn behind(&self, partition: &TopicPartition) -> Option<i64> {
        self.0.iter().rev().find(|(seen, _)| seen == partition).map(|(_, behind)| *behind)
    }
}

/// The record batches of one poll, in fetch order, like Kafka's `ConsumerRecords`.
///
/// Read them with [`Fetched::for_each`], which verifies and decompresses each batch on the calling thread.
/// The consumer's position is already past these records; see
/// [`Consumer::rewind`](super::Consumer::rewind). A corrupt batch moves it back to the first record that was not read.
#[derive(Debug)]
pub struct Fetched {
    pub(crate) parts: Vec<Part>,
    pub(crate) shared: Arc<Shared>,
}

/// What a consumer shares with the results of its polls.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    idle_decompressors: Mutex<Vec<Decompressor>>,
    /// The partitions whose records a corrupt batch has kept from being read, each with its position version and the first of
    /// those offsets.
    pub(super) unread: Mutex<Vec<(TopicPartition, u32, i64)>>,
}

/// Batches of one partition.
#[derive(Debug, Clone)]
pub(crate) struct Part {
    pub(crate) partition: TopicPartition,
    /// Whole batches.
    pub(crate) bytes: Bytes,
    /// The fetch offset. Earlier records in the first batch are skipped.
    pub(crate) from: i64,
    /// The offset after the last batch.
    pub(crate) next: i64,
    /// The leader epoch of the last batch.
    pub(crate) leader_epoch: i32,
    /// The aborted transactions, with `read_committed`.
    pub(crate) aborted: Option<Vec<AbortedTransaction>>,
    pub(crate) check_crcs: bool,
    /// The partition's position version when this was fetched. A seek or reassignment makes the data
    /// obsolete.
    pub(crate) position_version: u32,
}

impl Fetched {
    /// Calls `see` for each record, in offset order within a partition. Skips control records and, with
    /// `read_committed`, aborted records. Stops at the first error of `see` and returns it as the inner
    /// result.
    ///
    /// # Errors
    /// [`ConsumerError`] for a corrupt batch or record. The consumer then commits no offset beyond the records that `see` has
    /// accepted, and fetches the others again.
    pub fn for_each<E>(
        &mut self,
        see: impl FnMut(&ConsumerRecord<'_>) -> Result<(), E>,
    ) -> Result<Result<(), E>, ConsumerError> {
        self.for_each_within(DECOMPRESSED_MOST, see)
    }

    /// Like [`Fetched::for_each`], with bounded memory: a batch that decompresses to more than `most` bytes
    /// is an error.
    ///
    /// # Errors
    /// As [`Fetched::for_each`].
    pub fn for_each_within<E>(
        &mut self,
        most: usize,
        mut see: impl FnMut(&ConsumerRecord<'_>) -> Result<(), E>,
    ) -> Result<Result<(), E>, ConsumerError> {
        let spare = self.shared.idle_decompressors.lock().pop();
        let mut decompressor = spare.unwrap_or_default();
        let mut end = Ok(Ok(()));
        for (index, part) in self.parts.iter().enumerate() {
            let mut next = part.from;
            end = part.for_each(&mut decompressor, most, &mut |record| {
                next = record.record.offset + 1;
                see(record)
            });
            if end.is_err() {
                let later = self.parts[index + 1..].iter().map(|part| (part, part.from));
                let unread = [(part, next)].into_iter().chain(later);
                let unread =
                    unread.map(|(part, offset)| (part.partition.clone(), part.position_version, offset));
                self.shared.unread.lock().extend(unread);
            }
            if !matches!(end, Ok(Ok(()))) {
                break;
            }
        }
        self.shared.idle_decompressors.lock().push(decompressor);
        end
    }

    /// Returns each partition with its fetch offset and the offset after its last batch.
    pub fn partitions(&self) -> impl Iterator<Item = (&TopicPartition, i64, i64)> {
        self.parts.iter().map(|part| (&part.partition, part.from, part.next))
    }

    /// Returns the partition and the offsets of each batch of records that a transaction wrote, in the order of
    /// [`Fetched::for_each`].
    pub fn transactional_batches(&self) -> impl Iterator<Item = (&TopicPartition, Range<i64>)> {
        self.parts.iter().flat_map(|part| {
            let mut rest = &part.bytes[..];
            let batches = std::iter::from_fn(move || {
                let batch = Batch::parse(rest).ok()?;
                rest = &rest[batch.size_in_bytes()..];
                Some(batch)
            });
            batches
                .filter(|batch| batch.attributes.is_transactional() && !batch.attributes.is_control())
                .map(|batch| (&part.partition, batch.base_offset.max(part.from)..batch.last_offset() + 1))
        })
    }

    /// Returns the size of the batches as fetched, before decompression.
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(|part| part.bytes.len()).sum()
    }
}

impl Part {
    /// Parses the batch headers, drops a partial batch at the end, and sets the next offset.
    pub(crate) fn whole(mut self) -> Result<Part, ConsumerError> {
        let mut at = 0;
        while at < self.bytes.len() {
            match Batch::parse(&self.bytes[at..]) {
                Ok(batch) => {
                    at += batch.size_in_bytes();
                    self.next = self.next.max(batch.last_offset() + 1);
                    self.leader_epoch = batch.partition_leader_epoch;
                }
                // The broker may cut the last batch at the fetch size limit.
                Err(error) if error.is_torn() && at > 0 => break,
                Err(why) => return Err(self.damaged(why)),
            }
        }
        self.bytes.truncate(at);
        Ok(self)
    }

    /// Splits off whole batches with at least `records` records, and returns them with their record count.
    pub(super) fn split(&mut self, records: i64) -> (Part, i64) {
        let (mut at, mut count, mut next) = (0, 0, self.from);
        while at < self.bytes.len() && count < records {
            let batch = Batch::parse(&self.bytes[at..]).expect("CLIENT-40 the batch headers were validated");
            at += batch.size_in_bytes();
            count += i64::from(batch.count);
            next = next.max(batch.last_offset() + 1);
        }
        // Aborted transactions can only be tracked from the start of the fetched data, so it is not split.
        if at == self.bytes.len() || self.aborted.is_some() {
            let rest = Part { bytes: Bytes::new(), from: self.next, aborted: None, ..self.clone() };
            return (std::mem::replace(self, rest), count);
        }
        let front = Part { bytes: self.bytes.split_to(at), next, aborted: None, ..self.clone() };
        self.from = next;
        (front, count)
    }

    fn damaged(&self, why: BatchError) -> ConsumerError {
        ConsumerError::Batch { partition: self.partition.clone(), offset: self.from, why }
    }

    fn for_each<E>(
        &self,
        decompressor: &mut Decompressor,
        most: usize,
        see: &mut impl FnMut(&ConsumerRecord<'_>) -> Result<(), E>,
    ) -> Result<Result<(), E>, ConsumerError> {
        let mut aborted_transactions = AbortedTransactions::new(self.aborted.as_deref());
        let mut rest = &self.bytes[..];
        while !rest.is_empty() {
            let batch = Batch::parse(rest).map_err(|why| self.damaged(why))?;
            rest = &rest[batch.size_in_bytes()..];
            if self.check_crcs {
                batch.verify().map_err(|why| self.damaged(why))?;
            }
            let control = batch.attributes.is_control();
            // A marker must start its transaction before it ends it: the fetch may not include the records.
            if aborted_transactions.hides(&batch) || control {
                if control && batch.last_offset() >= self.from {
                    self.control(&batch, decompressor, &mut aborted_transactions)?;
                }
                continue;
            }
            let (partition, offset) = (&self.partition, batch.base_offset);
            let records = decompressor.records(&batch, most);
            let records = records.map_err(|why| ConsumerError::Compressed {
                partition: partition.clone(),
                offset,
                why,
            })?;
            let (leader_epoch, timestamp_type) = (batch.partition_leader_epoch, batch.timestamp_type());
            for record in records {
                let record = record.map_err(|why| ConsumerError::Record {
                    partition: partition.clone(),
                    offset,
                    why,
                })?;
                if record.offset < self.from {
                    continue;
                }
                let (topic, partition) = (&self.partition.topic, self.partition.partition);
                if let Err(end) =
                    see(&ConsumerRecord { topic, partition, leader_epoch, timestamp_type, record })
                {
                    return Ok(Err(end));
                }
            }
        }
        Ok(Ok(()))
    }

    /// Processes a control batch. An abort marker ends its producer's aborted transaction.
    fn control(
        &self,
        batch: &Batch<'_>,
        decompressor: &mut Decompressor,
        aborted_transactions: &mut AbortedTransactions<'_>,
    ) -> Result<(), ConsumerError> {
        let (partition, offset) = (&self.partition, batch.base_offset);
        let records = decompressor
            .records(batch, DECOMPRESSED_MOST)
            .map_err(|why| ConsumerError::Compressed { partition: partition.clone(), offset, why })?;
        for record in records {
            let record =
                record.map_err(|why| ConsumerError::Record { partition: partition.clone(), offset, why })?;
            if is_abort(&record) {
                aborted_transactions.ended(batch.producer_id);
            }
        }
        Ok(())
    }
}

/// Tracks the producers whose records are skipped, from the first offset of an aborted transaction to its
/// marker (as in `CompletedFetch`).
struct AbortedTransactions<'a> {
    to_come: Vec<&'a AbortedTransaction>,
    producers: HashSet<i64>,
}

impl<'a> AbortedTransactions<'a> {
    fn new(aborted: Option<&'a [AbortedTransaction]>) -> AbortedTransactions<'a> {
        let mut to_come: Vec<&AbortedTransaction> = aborted.unwrap_or_default().iter().collect();
        to_come.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        AbortedTransactions { to_come, producers: HashSet::default() }
    }

    fn hides(&mut self, batch: &Batch<'_>) -> bool {
        while let Some(next) = self.to_come.pop_if(|next| next.first_offset <= batch.last_offset()) {
            self.producers.insert(next.producer_id);
        }
        batch.attributes.is_transactional() && self.producers.contains(&batch.producer_id)
    }

    fn ended(&mut self, producer: i64) {
        self.producers.remove(&producer);
    }
}

fn is_abort(record: &Record<'_>) -> bool {
    record.key.is_some_and(|key| ControlType::parse(key) == Ok(ControlType::Abort))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BatchBuilder, Compression, NewRecord};

    fn batch(base: i64, producer: Option<i64>, values: &[&str], codec: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(base).compression(codec, None);
        if let Some(id) = producer {
            builder = builder.producer(id, 0, 0).transactional(true);
        }
        for value in values {
            builder.append(&NewRecord::new(1, None, Some(value.as_bytes())));
        }
        builder.build()
    }

    fn part(bytes: Vec<u8>, from: i64, aborted: Option<Vec<AbortedTransaction>>) -> Part {
        let partition = TopicPartition::new("t", 0);
        let part = Part {
            partition,
            bytes: bytes.into(),
            from,
            next: from,
            leader_epoch: -1,
            aborted,
            check_crcs: true,
            position_version: 0,
        };
        part.whole().unwrap()
    }

    fn seen(parts: Vec<Part>) -> Vec<(i64, String)> {
        let mut all = Vec::new();
        let mut fetched = Fetched { parts, shared: Arc::default() };
        let end = fetched.for_each(|record| {
            let value = String::from_utf8(record.record.value.unwrap().to_vec()).unwrap();
            all.push((record.record.offset, value));
            Ok::<(), ()>(())
        });
        end.unwrap().unwrap();
        all
    }

    #[test]
    fn records_before_the_one_asked_for_and_torn_batches_are_left_out() {
        let mut bytes = batch(10, None, &["a", "b", "c"], Compression::Zstd);
        bytes.extend(batch(13, None, &["d"], Compression::None));
        let torn = batch(14, None, &["e"], Compression::None);
        bytes.extend(&torn[..torn.len() - 1]);
        let part = part(bytes, 12, None);
        assert_eq!(part.next, 14);
        assert_eq!(seen(vec![part]), [(12, "c".to_owned()), (13, "d".to_owned())]);
    }

    #[test]
    fn a_part_is_split_between_batches() {
        let mut bytes = batch(0, None, &["a", "b"], Compression::None);
        bytes.extend(batch(2, None, &["c"], Compression::None));
        let mut rest = part(bytes, 0, None);
        let (front, count) = rest.split(1);
        assert_eq!((count, front.next, rest.from, rest.next), (2, 2, 2, 3));
        assert_eq!(seen(vec![front, rest]).len(), 3);
    }

    #[test]
    fn aborted_records_are_skipped() {
        let mut bytes = batch(0, Some(7), &["no"], Compression::None);
        bytes.extend(batch(1, Some(8), &["yes"], Compression::None));
        let mut marker = BatchBuilder::new(2).producer(7, 0, -1).transactional(true).control(true);
        marker.append(&NewRecord::new(1, Some(&[0, 0, 0, 0]), Some(&[0, 0, 0, 0, 0, 0])));
        bytes.extend(marker.build());
        bytes.extend(batch(3, Some(7), &["again"], Compression::None));
        let aborted = vec![AbortedTransaction { producer_id: 7, first_offset: 0 }];
        let seen = seen(vec![part(bytes, 0, Some(aborted))]);
        assert_eq!(seen, [(1, "yes".to_owned()), (3, "again".to_owned())]);
    }

    #[test]
    fn a_fetch_that_starts_at_an_abort_marker_returns_the_producers_next_transaction() {
        let mut marker = BatchBuilder::new(2).producer(7, 0, -1).transactional(true).control(true);
        marker.append(&NewRecord::new(1, Some(&[0, 0, 0, 0]), Some(&[0, 0, 0, 0, 0, 0])));
        let mut bytes = marker.build();
        bytes.extend(batch(3, Some(7), &["committed"], Compression::None));
        let aborted = vec![AbortedTransaction { producer_id: 7, first_offset: 0 }];
        assert_eq!(seen(vec![part(bytes, 2, Some(aborted))]), [(3, "committed".to_owned())]);
    }

    #[test]
    fn a_damaged_batch_is_an_error() {
        let mut bytes = batch(0, None, &["a"], Compression::None);
        *bytes.last_mut().unwrap() ^= 1;
        let mut fetched = Fetched { parts: vec![part(bytes, 0, None)], shared: Arc::default() };
        let error = fetched.for_each(|_| Ok::<(), ()>(())).unwrap_err();
        assert!(matches!(error, ConsumerError::Batch { .. }), "{error}");
    }
}
