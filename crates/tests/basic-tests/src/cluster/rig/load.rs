//! Load generators that send pre-encoded batches, check every response and count the records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::TIMEOUT;
use crate::batch::{Batch, record};
use crate::client::{BATCH_HEADER, Client, Fetch, produce_request};

/// The default `batch.size` of Java's producer.
const BATCH_SIZE: usize = 16_384;
/// The default `max.in.flight.requests.per.connection` of Java's producer.
pub const IN_FLIGHT: usize = 5;
/// The positions of fields in a batch. The checksum covers everything after itself.
const CRC: usize = 17;
const PRODUCER_ID: usize = 43;
const SEQUENCE: usize = 53;
const LZ4: i16 = 3;
/// CRC-32C's polynomial, with reversed bits.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// An encoded batch of an idempotent producer, whose id and sequence number can be set without reading the
/// records again.
pub struct Template {
    /// The batch of producer 0 with sequence number 0.
    bytes: Vec<u8>,
    pub records: u64,
    /// For each byte from the producer id to the sequence number, how each of its values changes the checksum.
    /// A CRC is linear, so these changes combine by XOR.
    crc_changes: Vec<[u32; 256]>,
}

impl Template {
    /// As many records of this size as Java's producer puts into one batch.
    pub fn full(size: usize) -> Arc<Template> {
        let mut length = BATCH_HEADER;
        let fits = |delta: &i32| {
            length += record(*delta, &vec![0; size]).len();
            length <= BATCH_SIZE
        };
        Template::of((0..).take_while(fits).count() as i32, size)
    }

    pub fn of(count: i32, size: usize) -> Arc<Template> {
        Template::encode(Batch::of(records(count, size), count))
    }

    /// Like [`Template::of`], compressed with LZ4.
    pub fn lz4(count: i32, size: usize) -> Result<Arc<Template>> {
        let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
        std::io::Write::write_all(&mut encoder, &records(count, size))?;
        Ok(Template::encode(Batch { attributes: LZ4, ..Batch::of(encoder.finish()?, count) }))
    }

    /// Makes a template of any batch.
    pub fn encode(batch: Batch) -> Arc<Template> {
        let records = batch.count as u64;
        let bytes = Batch { producer: (0, 0, 0), ..batch }.bytes();
        let shift = |value: u32| if value & 1 == 1 { (value >> 1) ^ POLYNOMIAL } else { value >> 1 };
        // A bit changes the checksum by x^(32 + the number of bits after it), modulo the polynomial.
        let mut change = (0..(bytes.len() - SEQUENCE - 4) * 8).fold(1, |value, _| shift(value));
        let mut crc_changes = vec![[0; 256]; SEQUENCE + 4 - PRODUCER_ID];
        for changes in crc_changes.iter_mut().rev() {
            for bit in (0..8).rev() {
                change = shift(change);
                (0..256).filter(|value| value >> bit & 1 == 1).for_each(|value| changes[value] ^= change);
            }
        }
        Arc::new(Template { bytes, records, crc_changes })
    }

    /// Returns the size of the batch in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Overwrites bytes of a copy's producer id or sequence number, and updates its checksum.
    fn patch(&self, batch: &mut [u8], at: usize, bytes: [u8; 4]) {
        let mut crc = u32::from_be_bytes([batch[CRC], batch[CRC + 1], batch[CRC + 2], batch[CRC + 3]]);
        let mut index = 0;
        while index < 4 {
            crc ^= self.crc_changes[at + index - PRODUCER_ID][(batch[at + index] ^ bytes[index]) as usize];
            batch[at + index] = bytes[index];
            index += 1;
        }
        batch[CRC..CRC + 4].copy_from_slice(&crc.to_be_bytes());
    }

    fn for_producer(&self, id: i64) -> Vec<u8> {
        let mut batch = self.bytes.clone();
        self.patch(&mut batch, PRODUCER_ID, ((id >> 32) as u32).to_be_bytes());
        self.patch(&mut batch, PRODUCER_ID + 4, (id as u32).to_be_bytes());
        batch
    }
}

/// Encodes records whose values resemble JSON events, which LZ4 compresses to less than half.
fn records(count: i32, size: usize) -> Vec<u8> {
    let mut random = 1_u64;
    let mut value = || {
        let mut text = String::new();
        while text.len() < size {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let kind = ["view", "click", "purchase", "search"][(random >> 62) as usize];
            let (user, item) = (random >> 40, random >> 20 & 0xf_ffff);
            text +=
                &format!(r#"{{"user":{user},"event":"{kind}","page":"/catalog/items/{item}","status":200}}"#);
        }
        text.truncate(size);
        text
    };
    (0..count).map(|delta| record(delta, value().as_bytes())).collect::<Vec<_>>().concat()
}

/// A batch without a producer id.
pub fn plain_batch(count: i32, size: usize) -> Batch {
    Batch::of(records(count, size), count)
}

/// An idempotent producer with acks=all, as Java's is by default. It writes to its partitions in turn.
pub struct Producer {
    client: Client,
    id: i64,
    topic: String,
    template: Arc<Template>,
    request: Vec<u8>,
    batches_per_request: usize,
    /// Each partition with its next sequence number.
    partitions: Vec<(i32, i32)>,
    next: usize,
    in_flight: usize,
}

impl Producer {
    /// Each request has a batch for `batches_per_request` of the partitions.
    pub fn new(
        client: Client,
        id: i64,
        topic: &str,
        partitions: &[i32],
        batches_per_request: usize,
        template: &Arc<Template>,
    ) -> Producer {
        let mut producer = Producer {
            client,
            id,
            topic: topic.to_owned(),
            template: template.clone(),
            request: Vec::new(),
            batches_per_request,
            partitions: partitions.iter().map(|partition| (*partition, 0)).collect(),
            next: 0,
            in_flight: 0,
        };
        producer.switch_to(template);
        producer
    }

    /// Sends this template's batches from now on.
    fn switch_to(&mut self, template: &Arc<Template>) {
        let (partitions, batch) = (vec![0; self.batches_per_request], template.for_producer(self.id));
        self.request = produce_request(&self.topic, &partitions, &batch, -1);
        self.template = template.clone();
    }

    fn send(&mut self) -> Result<()> {
        // The request ends with the partitions, each an index, a length and a batch.
        let stride = 8 + self.template.bytes.len();
        let mut at = self.request.len() - stride * self.batches_per_request;
        while at < self.request.len() {
            let (partition, sequence) = &mut self.partitions[self.next];
            self.request[at..at + 4].copy_from_slice(&partition.to_be_bytes());
            self.template.patch(&mut self.request[at + 8..], SEQUENCE, sequence.to_be_bytes());
            *sequence = sequence.wrapping_add(self.template.records as i32) & i32::MAX;
            self.next = (self.next + 1) % self.partitions.len();
            at += stride;
        }
        self.in_flight += 1;
        self.client.send(&self.request)
    }

    /// Reads once, checks the complete responses and returns their number.
    fn acknowledgements(&mut self) -> Result<u64> {
        self.client.read()?;
        let mut count = 0;
        while self.client.has_response() {
            let (batches, _) = self.client.receive()?.produced()?;
            ensure!(batches == self.batches_per_request, "a Produce response has {batches} partitions");
            self.in_flight -= 1;
            count += 1;
        }
        Ok(count)
    }
}

/// Completed work.
#[derive(Clone, Copy, Default)]
pub struct Work {
    pub requests: u64,
    pub records: u64,
    pub bytes: u64,
}

impl std::ops::AddAssign for Work {
    fn add_assign(&mut self, other: Work) {
        self.requests += other.requests;
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

/// Waits until one of the sockets is readable or the timeout ends, and returns the readable ones' indexes.
fn readable(sockets: &mut [PollFd], timeout: Duration) -> Result<Vec<usize>> {
    rustix::io::retry_on_intr(|| poll(sockets, Timespec::try_from(timeout).ok().as_ref()))?;
    Ok((0..sockets.len()).filter(|index| !sockets[*index].revents().is_empty()).collect())
}

/// Keeps `window` requests of each producer in flight until the time or the bytes are used up, and then waits
/// for the last acknowledgements. Every producer sends at least `window` requests.
pub fn saturate(producers: &mut [Producer], window: usize, time: Duration, bytes: u64) -> Result<Work> {
    let streams = producers.iter().map(|p| p.client.stream.try_clone()).collect::<Result<Vec<_>, _>>()?;
    let mut sockets: Vec<PollFd> = streams.iter().map(|stream| PollFd::new(stream, PollFlags::IN)).collect();
    let (start, mut work, mut acknowledged) = (Instant::now(), Work::default(), 0);
    let refill = |producer: &mut Producer, work: &mut Work| -> Result<()> {
        while producer.in_flight < window {
            producer.send()?;
            work.requests += 1;
            work.records += producer.template.records * producer.batches_per_request as u64;
            work.bytes += producer.request.len() as u64;
        }
        Ok(())
    };
    producers.iter_mut().try_for_each(|producer| refill(producer, &mut work))?;
    while acknowledged < work.requests {
        let ready = readable(&mut sockets, TIMEOUT)?;
        ensure!(!ready.is_empty(), "no Produce response within {TIMEOUT:?}");
        let proceed = start.elapsed() < time;
        for index in ready {
            acknowledged += producers[index].acknowledgements()?;
            if proceed && work.bytes < bytes {
                refill(&mut producers[index], &mut work)?;
            }
        }
    }
    Ok(work)
}

/// Reads each partition from offset 0 to the given end, unless the deadline comes first.
pub fn consume(client: &mut Client, topic: &str, ends: &[(i32, i64)], deadline: Instant) -> Result<Work> {
    let mut offsets: Vec<(i32, i64)> = ends.iter().map(|(partition, _)| (*partition, 0)).collect();
    let mut work = Work::default();
    while !offsets.is_empty() && Instant::now() < deadline {
        for fetched in client.fetch(Fetch { wait_ms: 500, ..Fetch::NOW }, topic, &offsets)? {
            let position = offsets.iter_mut().find(|(partition, _)| *partition == fetched.partition);
            let (_, offset) = position.context("a Fetch response has an unrequested partition")?;
            for (base, next, batch) in fetched.batches() {
                ensure!(base == *offset, "{topic}: a batch at offset {base} follows offset {offset}");
                work.records += (next - base) as u64;
                work.bytes += batch.len() as u64;
                *offset = next;
            }
        }
        work.requests += 1;
        offsets.retain(|(partition, offset)| ends.iter().any(|(of, end)| of == partition && offset < end));
    }
    Ok(work)
}

/// A consumer that follows the end of the partition that [`paced`] writes to. No other producer may write there.
pub struct Tail<'a> {
    pub client: Client,
    pub topic: &'a str,
    pub partition: i32,
}

/// Produces records of `size` bytes to one partition at a fixed rate. Returns for each the milliseconds until it
/// is acknowledged, or until `tail` has received it. Times count from the intended send time, so a stall delays every
/// record that was due during it (no coordinated omission).
///
/// Like Java's producer with `linger.ms=0`, it sends each record alone unless it has fallen behind or has
/// [`IN_FLIGHT`] requests in flight; the records that are due then share a batch.
pub fn paced(
    producer: &mut Producer,
    mut tail: Option<Tail>,
    size: usize,
    rate: u32,
    time: Duration,
) -> Result<Vec<f64>> {
    #[cfg(target_os = "linux")]
    rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1))?;
    let count = ((time.as_secs_f64() * f64::from(rate)) as usize).max(1);
    // Batches of 1, 2, 4 and so on records.
    let templates: Vec<_> =
        (0..=(BATCH_SIZE / size).ilog2()).map(|power| Template::of(1 << power, size)).collect();
    let fetch = Fetch { wait_ms: 500, ..Fetch::NOW };
    let mut streams = vec![producer.client.stream.try_clone()?];
    let mut offset = 0;
    if let Some(tail) = &mut tail {
        offset = tail.client.latest_offsets(tail.topic, &[tail.partition])?[0].1;
        tail.client.send(&fetch.request(tail.topic, &[(tail.partition, offset)]))?;
        streams.push(tail.client.stream.try_clone()?);
    }
    let mut sockets: Vec<PollFd> = streams.iter().map(|stream| PollFd::new(stream, PollFlags::IN)).collect();
    let (mut sent, mut in_flight, mut latencies) = (0, VecDeque::new(), Vec::with_capacity(count));
    let start = Instant::now();
    let due = |index: usize| start + Duration::from_secs(index as u64) / rate;
    while latencies.len() < count || !in_flight.is_empty() {
        ensure!(start.elapsed() < time + TIMEOUT, "only {} of {count} records arrived", latencies.len());
        let mut timeout = TIMEOUT;
        if sent < count && in_flight.len() < IN_FLIGHT {
            let due_by_now = (start.elapsed().as_secs_f64() * f64::from(rate)) as usize + 1;
            if let Some(power) = due_by_now.min(count).saturating_sub(sent).checked_ilog2() {
                let template = &templates[(power as usize).min(templates.len() - 1)];
                if !Arc::ptr_eq(template, &producer.template) {
                    producer.switch_to(template);
                }
                producer.send()?;
                in_flight.push_back(template.records);
                sent += template.records as usize;
            }
            timeout = due(sent).saturating_duration_since(Instant::now());
        }
        for index in readable(&mut sockets, timeout)?.into_iter().rev() {
            let mut complete = |records: u64| {
                let now = Instant::now();
                (0..records)
                    .for_each(|_| latencies.push((now - due(latencies.len())).as_secs_f64() * 1000.0));
            };
            if let (Some(tail), 1) = (&mut tail, index) {
                let (_, partitions) = tail.client.receive()?.fetched()?;
                for (base, next, _) in partitions.iter().flat_map(|fetched| fetched.batches()) {
                    ensure!(base == offset, "a batch at offset {base} follows offset {offset}");
                    complete((next - base) as u64);
                    offset = next;
                }
                tail.client.send(&fetch.request(tail.topic, &[(tail.partition, offset)]))?;
            } else {
                let records = in_flight.drain(..producer.acknowledgements()? as usize).sum();
                complete(if tail.is_none() { records } else { 0 });
            }
        }
    }
    Ok(latencies)
}

/// Returns the smallest value that at least this fraction of the values does not exceed.
pub fn percentile(values: &[f64], fraction: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let rank = (sorted.len() as f64 * fraction).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::crc32c;

    #[test]
    fn a_patched_batch_has_a_valid_checksum() {
        let template = Template::of(3, 100);
        let mut batch = template.for_producer(0x0102_0304_0506_0708);
        for sequence in [1, 0x7fff_ffff, 300_i32] {
            template.patch(&mut batch, SEQUENCE, sequence.to_be_bytes());
            assert_eq!(batch[PRODUCER_ID..SEQUENCE], [1, 2, 3, 4, 5, 6, 7, 8, 0, 0]);
            assert_eq!(batch[SEQUENCE..SEQUENCE + 4], sequence.to_be_bytes());
            assert_eq!(batch[CRC..CRC + 4], crc32c(&batch[CRC + 4..]).to_be_bytes());
        }
    }

    #[test]
    fn full_batches_fit_the_default_batch_size() {
        assert_eq!([100, 1024].map(|size| Template::full(size).records), [148, 15]);
    }

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let values: Vec<f64> = (1..=1000).rev().map(f64::from).collect();
        assert_eq!([0.5, 0.99, 0.999].map(|fraction| percentile(&values, fraction)), [500.0, 990.0, 999.0]);
    }
}
