//! Producer batches and the futures of their records (`ProducerBatch`).

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use bytes::Bytes;
use ottla_base::ids::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE};
use ottla_records::{BatchBuilder, Compressor, Decompressor, Header, NewRecord, crc};
use parking_lot::Mutex;

use super::ProducerError;
use super::settings::Settings;

/// The metadata of a delivered record, like Kafka's `RecordMetadata`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    /// The partition.
    pub partition: i32,
    /// The offset; -1 with `acks=0`, or if the broker no longer knows it for a duplicate batch.
    pub offset: i64,
    /// The log append time if the topic uses `LogAppendTime`, otherwise the create time.
    pub timestamp: i64,
}

/// A future that resolves when a record is acknowledged or has failed for good.
///
/// Dropping it does not cancel the send, but discards any error. After a timeout the record may still have
/// been written.
#[derive(Debug)]
pub struct Sent {
    pub(super) done: Arc<BatchResult>,
    pub(super) index: i32,
    pub(super) partition: i32,
    pub(super) timestamp: i64,
}

impl Sent {
    /// The partition that was chosen.
    pub fn partition(&self) -> i32 {
        self.partition
    }

    /// Returns the result without waiting, or `None` while the record is pending.
    pub fn poll_now(&self) -> Option<Result<Delivered, ProducerError>> {
        self.done.0.lock().of_record(self.index).map(|part| self.of(part))
    }

    /// Returns when the record was acknowledged or failed.
    pub fn done_at(&self) -> Option<Instant> {
        self.done.0.lock().of_record(self.index).map(|(_, (at, _))| *at)
    }

    fn of(&self, (first, (_, end)): (i32, &(Instant, End))) -> Result<Delivered, ProducerError> {
        let place = end.as_ref().map_err(Clone::clone)?;
        Ok(Delivered {
            partition: self.partition,
            offset: if place.base_offset < 0 {
                -1
            } else {
                place.base_offset + i64::from(self.index - first)
            },
            timestamp: if place.append_time < 0 { self.timestamp } else { place.append_time },
        })
    }
}

impl Future for Sent {
    type Output = Result<Delivered, ProducerError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.done.0.lock();
        match state.of_record(self.index) {
            Some(part) => Poll::Ready(self.of(part)),
            None => {
                state.wait(context.waker());
                Poll::Pending
            }
        }
    }
}

/// The base offset and log append time of an acknowledged batch; -1 if unknown.
#[derive(Debug, Clone, Copy)]
pub(super) struct Acknowledged {
    pub(super) base_offset: i64,
    pub(super) append_time: i64,
}

type End = Result<Acknowledged, ProducerError>;

/// The result of a batch, shared by the futures of its records. The parts of a batch that was split end separately.
#[derive(Debug, Default)]
pub(super) struct BatchResult(Mutex<Waiting>);

#[derive(Debug)]
struct Waiting {
    /// Each part by the index of its first record, with its result once it has one.
    parts: BTreeMap<i32, Option<(Instant, End)>>,
    pending_parts: usize,
    wakers: Vec<Waker>,
}

impl Default for Waiting {
    fn default() -> Waiting {
        Waiting { parts: [(0, None)].into(), pending_parts: 1, wakers: Vec::new() }
    }
}

impl Waiting {
    /// Returns the first index and the result of the part that has this record, if it has ended.
    fn of_record(&self, index: i32) -> Option<(i32, &(Instant, End))> {
        let (first, ended) = self.parts.range(..=index).next_back()?;
        Some((*first, ended.as_ref()?))
    }

    fn wait(&mut self, waker: &Waker) {
        // One task that waits for many records of a batch is woken once.
        if !self.wakers.iter().any(|known| known.will_wake(waker)) {
            self.wakers.push(waker.clone());
        }
    }
}

impl BatchResult {
    /// Ends the part with this number, unless it has ended already.
    pub(super) fn end(&self, (_, first): Number, end: End) {
        let mut state = self.0.lock();
        if let Some(ended) = state.parts.get_mut(&first).filter(|ended| ended.is_none()) {
            *ended = Some((Instant::now(), end));
            state.pending_parts -= 1;
            let wakers = std::mem::take(&mut state.wakers);
            drop(state);
            wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// Begins a new part at this record. Returns false if the record has a result already.
    fn divide(&self, index: i32) -> bool {
        let mut state = self.0.lock();
        if state.of_record(index).is_some() {
            return false;
        }
        state.parts.insert(index, None);
        state.pending_parts += 1;
        true
    }

    pub(super) fn poll_ended(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.0.lock();
        if state.pending_parts == 0 {
            return Poll::Ready(());
        }
        state.wait(context.waker());
        Poll::Pending
    }
}

/// The producer id, epoch and base sequence of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) sequence: i32,
}

impl Stamp {
    pub(super) const NONE: Stamp =
        Stamp { id: NO_PRODUCER_ID, epoch: NO_PRODUCER_EPOCH, sequence: NO_SEQUENCE };
}

/// A position in the order of a partition's batches: the number of the batch that took the records, and the index in it of the
/// first one. The index is 0 unless that batch was split.
pub(super) type Number = (u64, i32);

/// A batch that is queued or in flight.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) number: Number,
    pub(super) created: Instant,
    /// Bytes of `buffer.memory` that it takes.
    pub(super) memory: usize,
    pub(super) done: Arc<BatchResult>,
    pub(super) records: i32,
    pub(super) body: Body,
    pub(super) attempts: u32,
    /// The attempts that failed to connect. They do not count towards `retries`.
    pub(super) unsent: u32,
    /// The end of the retry backoff.
    pub(super) not_before: Option<Instant>,
    /// The error of the last attempt.
    pub(super) last: Option<String>,
}

#[derive(Debug)]
pub(super) enum Body {
    /// Not sent yet; it may still accept records.
    Open(Box<BatchBuilder>),
    /// Encoded for sending.
    Sealed { bytes: Bytes, stamp: Stamp },
}

/// Returns an empty batch with the producer's settings.
pub(super) fn builder(settings: &Settings) -> BatchBuilder {
    BatchBuilder::new(0)
        .compression(settings.compression, settings.level)
        .transactional(settings.transactional_id.is_some())
}

impl Batch {
    /// Gives the result to the futures of its records.
    pub(super) fn end(&self, end: End) {
        self.done.end(self.number, end);
    }

    /// Returns the halves of a batch that the broker has rejected for its size, or `None` if it cannot be split. They keep the
    /// records' sequence numbers, so later batches stay valid.
    pub(super) fn split(&self, settings: &Settings) -> Option<[Batch; 2]> {
        let Body::Sealed { bytes, stamp } = &self.body else { return None };
        let middle = self.records / 2;
        if middle == 0 {
            return None;
        }
        let mut decompressor = Decompressor::new();
        let mut records = decompressor.records(&ottla_records::Batch::parse(bytes).ok()?, usize::MAX).ok()?;
        let mut half = |first: i32, count: i32, memory: usize| {
            let sequence = if *stamp == Stamp::NONE {
                NO_SEQUENCE
            } else {
                stamp.sequence.wrapping_add(first) & i32::MAX
            };
            let mut builder = builder(settings).producer(stamp.id, stamp.epoch, sequence);
            for record in records.by_ref().take(count as usize) {
                let record = record.ok()?;
                let headers: Vec<Header<'_>> = record.headers.iter().collect();
                builder.append(&NewRecord {
                    headers: &headers,
                    ..NewRecord::new(record.timestamp, record.key, record.value)
                });
            }
            Some(Batch {
                number: (self.number.0, self.number.1 + first),
                created: self.created,
                memory,
                done: self.done.clone(),
                records: count,
                body: Body::Sealed { bytes: builder.build().into(), stamp: Stamp { sequence, ..*stamp } },
                attempts: 0,
                unsent: 0,
                not_before: None,
                last: Some("the broker has rejected a larger batch for its size".to_owned()),
            })
        };
        let memory = self.memory / 2;
        let halves = [half(0, middle, memory)?, half(middle, self.records - middle, self.memory - memory)?];
        self.done.divide(halves[1].number.1).then_some(halves)
    }

    pub(super) fn size(&self) -> usize {
        match &self.body {
            Body::Open(builder) => builder.size(),
            Body::Sealed { bytes, .. } => bytes.len(),
        }
    }

    /// Compresses and encodes the batch with `stamp`. A sealed batch is only rewritten if the stamp has
    /// changed.
    pub(super) fn seal(&mut self, stamp: Stamp, compressor: &mut Compressor) -> Bytes {
        match &mut self.body {
            Body::Open(builder) => {
                let builder = std::mem::replace(&mut **builder, BatchBuilder::new(0));
                let built = builder.producer(stamp.id, stamp.epoch, stamp.sequence).build_with(compressor);
                let bytes = Bytes::from(built);
                self.body = Body::Sealed { bytes: bytes.clone(), stamp };
                bytes
            }
            Body::Sealed { bytes, stamp: old } => {
                if *old != stamp {
                    *bytes = restamp(bytes, stamp);
                    *old = stamp;
                }
                bytes.clone()
            }
        }
    }

    /// Clears the stamp, so that a retry gets a new sequence.
    pub(super) fn renew(&mut self) {
        if let Body::Sealed { stamp, .. } = &mut self.body {
            *stamp = Stamp::NONE;
        }
    }

    /// The stamp it was sent with.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        match &self.body {
            Body::Open(_) => None,
            Body::Sealed { stamp, .. } => Some(*stamp),
        }
    }
}

/// Copies a batch with new producer fields and a matching CRC.
fn restamp(bytes: &Bytes, stamp: Stamp) -> Bytes {
    // Field positions, from the layout documented in `ottla_records::batch`.
    const CRC_AT: usize = 17;
    const ATTRIBUTES_AT: usize = 21;
    const PRODUCER_AT: usize = 43;
    let mut batch = bytes.to_vec();
    batch[PRODUCER_AT..PRODUCER_AT + 8].copy_from_slice(&stamp.id.to_be_bytes());
    batch[PRODUCER_AT + 8..PRODUCER_AT + 10].copy_from_slice(&stamp.epoch.to_be_bytes());
    batch[PRODUCER_AT + 10..PRODUCER_AT + 14].copy_from_slice(&stamp.sequence.to_be_bytes());
    let crc = crc::crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::NewRecord;

    #[test]
    fn a_batch_with_another_stamp_is_sound() {
        let mut builder = BatchBuilder::new(0);
        builder.append(&NewRecord::new(7, Some(b"k"), Some(b"v")));
        let mut batch = Batch {
            number: (0, 0),
            created: Instant::now(),
            memory: 0,
            done: Arc::default(),
            records: 1,
            body: Body::Open(Box::new(builder)),
            attempts: 0,
            unsent: 0,
            not_before: None,
            last: None,
        };
        let mut compressor = Compressor::new();
        let first = batch.seal(Stamp { id: 5, epoch: 1, sequence: 9 }, &mut compressor);
        assert_eq!(batch.seal(Stamp { id: 5, epoch: 1, sequence: 9 }, &mut compressor), first);
        let second = batch.seal(Stamp { id: 5, epoch: 2, sequence: 0 }, &mut compressor);
        let read = ottla_records::Batch::parse(&second).unwrap();
        read.verify().unwrap();
        assert_eq!((read.producer_id, read.producer_epoch, read.base_sequence), (5, 2, 0));
        assert_eq!(read.plain_records().unwrap().next().unwrap().unwrap().value, Some(&b"v"[..]));
    }
}
