//! A consumer with `isolation.level=read_committed` that reads the workers' output from the beginning. It checks no CRCs.

use std::collections::{BTreeMap, BTreeSet};

use ottla_records::{BatchIter, ControlRecord, Decompressor, Record};

use super::rpc::{NodeRequest, NodeResponse, Party, Purpose, Read};
use super::rules::Given;
use super::world::{Event, World};

/// The request timeout.
const REQUEST_TIMEOUT_MS: i64 = 2_000;

/// The consumer's state.
#[derive(Debug, Default)]
pub struct Reader {
    /// For each partition the offset to read next, and the newest leader epoch that it knows of.
    places: BTreeMap<i32, (i64, i32)>,
    /// The id, send time and partition of the request in flight.
    in_flight: Option<(u64, i64, i32)>,
}

/// Returns the visible records of a response from offset `from`, and the next offset to fetch.
pub fn seen(read: &Read, from: i64) -> (Vec<(i64, String)>, i64) {
    let mut records = Vec::new();
    let next = visible(&read.bytes, read.aborted.clone(), from, |record| {
        let value = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
        records.push((record.offset, value));
    });
    (records, next)
}

/// Visits the records from offset `from`, and returns the next offset to fetch. Skips the transactions in
/// `aborted`, given as producer id and first offset.
pub fn visible(
    bytes: &[u8],
    mut aborted: Vec<(i64, i64)>,
    from: i64,
    mut see: impl FnMut(&Record<'_>),
) -> i64 {
    let (mut next, mut decompressor, mut hidden) = (from, Decompressor::new(), BTreeSet::new());
    for batch in BatchIter::new(bytes) {
        let Ok(batch) = batch else { break };
        let header = *batch.header();
        aborted.retain(|(producer, first)| {
            let begins = *first <= header.last_offset();
            if begins {
                hidden.insert(*producer);
            }
            !begins
        });
        let hides = header.is_transactional() && hidden.contains(&header.producer_id);
        for record in decompressor.records(&batch, 1 << 20).expect("SIM: a valid batch") {
            let record = record.expect("SIM: a valid record");
            if header.is_control() {
                if let Ok(ControlRecord::EndTransaction { commit: false, .. }) = ControlRecord::parse(&record)
                {
                    hidden.remove(&header.producer_id);
                }
            } else if !hides && record.offset >= from {
                see(&record);
            }
        }
        next = next.max(header.next_offset());
    }
    next
}

impl World {
    /// Runs the reader's next step.
    pub(super) fn poll(&mut self) {
        self.post(60, Event::Poll);
        self.read_on_committed();
    }

    /// Fetches from a random partition, unless a request is in flight.
    fn read_on_committed(&mut self) {
        let now = self.now;
        if self.reader.in_flight.is_some_and(|(_, since, _)| now - since <= REQUEST_TIMEOUT_MS) {
            return;
        }
        let index = self.random.index(self.plan.output_partitions as usize) as i32;
        let Some(key) = self.output.map(|id| (id, index)) else { return };
        let Some((leader, epoch)) = self.lookup_leader(key) else { return };
        let (from, known) = self.reader.places.entry(index).or_insert((0, -1));
        if leader < 0 || epoch < *known {
            return;
        }
        *known = epoch;
        let ask = NodeRequest::Read { key, from: *from, epoch };
        let number = self.send(Party::Reader, leader as usize - 1, ask, Purpose::Nothing);
        self.reader.in_flight = Some((number, now, index));
    }

    /// Handles a response to the reader.
    pub(super) fn handle_reader_response(&mut self, number: u64, answer: NodeResponse) {
        let Some((.., index)) = self.reader.in_flight.take_if(|(asked, ..)| *asked == number) else { return };
        let (Some(key), NodeResponse::Read(Ok(read))) = (self.output.map(|id| (id, index)), answer) else {
            return;
        };
        let Some((place, _)) = self.reader.places.get_mut(&index) else { return };
        let from = *place;
        let (records, next) = seen(&read, from);
        *place = next;
        let given = Given {
            range: (from, next),
            records: &records,
            all_replicated: read.knows_replicated_ends,
            is_compacted: !self.plan.compacted.is_empty(),
        };
        self.rules.read_committed(key, read.epoch, &given);
        if next > from {
            self.read_on_committed();
        }
    }

    /// Returns true if the reader has caught up and no transaction is open.
    pub fn transactions_are_over(&self) -> bool {
        let has_all = |index| {
            let end = self.output.map_or(0, |id| self.rules.committed_end((id, index)));
            self.reader.places.get(&index).map_or(0, |(next, _)| *next) == end
        };
        let over = (0..self.plan.output_partitions).all(has_all) && self.rules.transactions_are_over();
        over || self.rules.has_lost_something()
    }
}
