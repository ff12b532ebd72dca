//! Finds consistent points of a running cluster, with nothing but a consumer's requests.
//!
//! The caller fetches the partitions with `read_uncommitted` and shows the [`Tracker`] every batch. It also reads the
//! partitions' ends from time to time, as a [`Survey`]. Once the batches up to those ends were seen, the survey yields a
//! [`Point`], or an [`Obstacle`]. The tracker keeps nothing that must survive a restart.

mod commits;
mod cut;
mod log;
mod offsets;
#[cfg(test)]
mod regressions;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_base::ids::{Offset, ProducerId};
use ottla_base::mutant;
use ottla_protocol::wire::{Message, Reader};
use ottla_records::coordinator::{LogItem, each_record};
use ottla_records::{Batch, Compression, Decompressor, Entry};

use crate::point::pass_producer_id;
use crate::{GroupOffsets, PartitionId, PartitionPoint, Point, Position, TopicPoint};
use commits::{Commits, Reading};
use cut::Window;
use log::Log;
use offsets::Offsets;
pub use survey::{Coordinators, Ends, Survey};

/// The topic of the group coordinators. Track its partitions from their log start offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic of the transaction coordinators. Track its partitions from their log start offsets.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The number of markers, commits and offset records that are kept for surveys, about 50 MB. A copy that lags by more finds no
/// point until it has caught up.
const MAX_ENTRIES: usize = 400_000;
/// The number of surveys that wait for their batches.
const MAX_SURVEYS: usize = 8;

/// The reason why there is no new point.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The batches of this partition have not all been seen yet.
    #[error("the copy of {0} has not caught up")]
    Lagging(PartitionId),
    /// The cleaner may have removed records because of later ones.
    #[error("the copy of {0} is still in the part that was compacted, or lags by too many transactions")]
    Outdated(PartitionId),
    /// The producer's markers cannot be matched with its transactions yet.
    #[error(
        "the transactions of producer {1} in {0} cannot be told apart yet; that needs a pause of one round trip to the \
         source, or a client with transaction version 2"
    )]
    Unidentified(PartitionId, ProducerId),
    /// A transaction is in progress, and the coordinators' topics cannot be read.
    #[error(
        "producer {1} has a transaction in {0}; allow READ on {OFFSETS_TOPIC} and {TRANSACTIONS_TOPIC} at the source, or \
         pause its transactions"
    )]
    HiddenTransaction(PartitionId, ProducerId),
}

/// Batches that cannot be read. The partition must be [tracked](Tracker::track) again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("failed to read {partition} at offset {offset}: {why}")]
pub struct BatchError {
    partition: PartitionId,
    offset: Offset,
    why: String,
}

/// What [`Tracker::read`] has found in a fetch response.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Read {
    /// The bytes of the new, whole batches. Their checksums are verified.
    pub bytes: std::ops::Range<usize>,
    /// The end of the last of them.
    pub position: Position,
    /// Whether records are missing before or in them, because the log was compacted.
    pub is_compacted: bool,
}

/// Finds the consistent points of one source.
#[derive(Debug, Default)]
pub struct Tracker {
    logs: BTreeMap<PartitionId, Log>,
    commits: Commits,
    offsets: BTreeMap<i32, Offsets>,
    surveys: VecDeque<(Survey, Vec<(PartitionId, Ends)>)>,
    /// The number of the oldest survey's partitions that are known to have reached it.
    reached: usize,
    /// An upper bound of the entries that count against [`MAX_ENTRIES`].
    entries: usize,
    next_producer_id: ProducerId,
    obstacle: Option<Obstacle>,
    lists_undecided: bool,
    decompressor: Decompressor,
}

/// Decodes a key or value of a coordinator's record, which begins with its version.
fn decode<T: Message>(bytes: &[u8], last_version: i16) -> Result<T, String> {
    let version = Reader::new(bytes, 0, false).i16().map_err(|error| error.to_string())?;
    if !(0..=last_version).contains(&version) {
        return Err(format!("a record has version {version}, which this release does not know"));
    }
    T::read(&mut Reader::stored(&bytes[2..], version, T::is_flexible(version)))
        .map_err(|error| error.to_string())
}

impl Tracker {
    /// Creates a tracker without partitions. Its points have at least this `next_producer_id`.
    pub fn new(next_producer_id: ProducerId) -> Tracker {
        Tracker { next_producer_id, ..Tracker::default() }
    }

    /// Makes the points have their [undecided transactions](PartitionPoint::undecided). Each partition must then be tracked from an
    /// offset at which no transaction was open.
    #[must_use]
    pub fn listing_undecided(self, lists_undecided: bool) -> Tracker {
        Tracker { lists_undecided, ..self }
    }

    /// Expects the partition's batches from `offset` on, and forgets its earlier ones.
    ///
    /// Drop a survey that is in progress: its log start offset may precede a gap. If batches are fetched again, also drop the
    /// points that are not recorded yet, because the source may have compacted their records since.
    pub fn track(&mut self, id: &PartitionId, offset: Offset) {
        self.untrack(id);
        if *id.topic == *TRANSACTIONS_TOPIC && offset > 0 {
            self.logs.values_mut().for_each(|log| log.marked = None);
        }
        self.logs.insert(id.clone(), Log::new(offset));
    }

    /// Forgets the partition, and the surveys that are waiting.
    pub fn untrack(&mut self, id: &PartitionId) {
        if self.logs.remove(id).is_none() {
            return;
        }
        self.drop_surveys();
        if *id.topic == *OFFSETS_TOPIC {
            self.offsets.remove(&id.index);
        } else if *id.topic == *TRANSACTIONS_TOPIC {
            self.commits.drop_log(id.index as usize);
            self.logs.values_mut().for_each(|log| log.marked = None);
        }
    }

    /// Reads the records of a fetch response for the partition's position, with the high watermark of that response. Returns
    /// `None` if they have no new, whole batch, or the partition is not tracked.
    pub fn read(
        &mut self,
        id: &PartitionId,
        records: &[u8],
        high_watermark: Offset,
    ) -> Result<Option<Read>, BatchError> {
        let Some(mut log) = self.logs.get_mut(id).map(std::mem::take) else { return Ok(None) };
        let result = self.read_into(&mut log, id, records, high_watermark);
        let offset = log.position;
        self.logs.insert(id.clone(), log);
        if result.is_err() {
            self.untrack(id);
        }
        if self.entries > MAX_ENTRIES {
            self.bound_memory();
        }
        result.map_err(|why| BatchError { partition: id.clone(), offset, why })
    }

    fn read_into(
        &mut self,
        log: &mut Log,
        id: &PartitionId,
        records: &[u8],
        high_watermark: Offset,
    ) -> Result<Option<Read>, String> {
        let (mut at, mut read): (usize, Option<Read>) = (0, None);
        while at < records.len() {
            let entry = match Entry::parse(&records[at..]) {
                Err(error) if error.is_torn() => break,
                entry => entry.map_err(|error| error.to_string())?,
            };
            let (start, end) = (at, entry.last_offset().saturating_add(1));
            at += entry.bytes().len();
            if end <= log.position && read.is_none() {
                continue;
            } else if read.is_some() && entry.as_batch().map_or(end - 1, |it| it.base_offset) < log.position {
                return Err("the offsets of the batches do not ascend".to_owned());
            }
            entry.verify().map_err(|error| error.to_string())?;
            let is_compacted = match entry.as_batch() {
                Some(it) => {
                    it.base_offset > log.position || i64::from(it.count) <= i64::from(it.last_offset_delta)
                }
                None => entry.compression() == Some(Compression::None) && end > log.position + 1,
            };
            if is_compacted && !mutant::is("point-ignores-compaction") {
                // Any record below the high watermark may have replaced the missing ones.
                log.forget(high_watermark.max(end));
                log.lose_transactions();
                if *id.topic == *TRANSACTIONS_TOPIC && !read.as_ref().is_some_and(|read| read.is_compacted) {
                    self.logs.values_mut().for_each(|log| log.marked = None);
                }
            }
            if let Some(batch) = entry.as_batch() {
                self.note(log, id, batch)?;
            }
            log.pass(end);
            let position =
                Position { offset: end, last_epoch: Some(entry.leader_epoch()).filter(|it| *it >= 0) };
            let read = read.get_or_insert(Read { bytes: start..at, position, is_compacted });
            (read.bytes.end, read.position) = (at, position);
            read.is_compacted |= is_compacted;
        }
        Ok(read)
    }

    fn note(&mut self, log: &mut Log, id: &PartitionId, batch: &Batch<'_>) -> Result<(), String> {
        pass_producer_id(&mut self.next_producer_id, batch.producer_id);
        if batch.is_transactional() {
            log.note(batch);
            self.entries += usize::from(batch.is_control());
        }
        let Tracker { commits, offsets, entries, decompressor, .. } = self;
        let replayed = if *id.topic == *OFFSETS_TOPIC {
            let (offsets, producer) =
                (offsets.entry(id.index).or_default(), batch.is_transactional().then_some(batch.producer_id));
            each_record(decompressor, batch, &mut 0, |item| {
                *entries += 1;
                offsets.replay(batch.base_offset, producer, item)
            })
        } else if *id.topic == *TRANSACTIONS_TOPIC {
            each_record(decompressor, batch, &mut 0, |item| {
                if let LogItem::Record { offset, key, value } = item {
                    *entries += commits.replay(id.index as usize, offset, key, value)?;
                }
                Ok(())
            })
        } else {
            Ok(0)
        };
        replayed.map(drop).map_err(|error| error.to_string())
    }

    /// Gives up all history, and with it the waiting surveys, if too much of it is still needed.
    fn bound_memory(&mut self) {
        self.entries = self.commits.entries()
            + self.logs.values().map(|log| log.markers.len()).sum::<usize>()
            + self.offsets.values().map(Offsets::entries).sum::<usize>();
        if self.entries > MAX_ENTRIES / 2 {
            self.logs.values_mut().for_each(|log| log.forget(log.position));
            self.offsets.values_mut().for_each(|offsets| offsets.settle(Offset::MAX));
            self.commits.drop_completed(None);
            self.entries = 0;
        }
    }

    /// Adds a survey, which must have begun after the previous one ended. If many are waiting, it replaces the newest.
    pub fn add_survey(&mut self, survey: Survey) {
        let mut topics: Vec<(&str, &Vec<Ends>)> =
            survey.topics.iter().map(|(name, (_, ends))| (name.as_str(), ends)).collect();
        if let Coordinators::Logs { offsets, transactions } = &survey.coordinators {
            topics.extend([(OFFSETS_TOPIC, offsets), (TRANSACTIONS_TOPIC, transactions)]);
        }
        let mut partitions = Vec::new();
        for (name, ends) in topics {
            let name: Arc<str> = name.into();
            partitions
                .extend((0..).zip(ends).map(|(index, ends)| (PartitionId::new(name.clone(), index), *ends)));
        }
        self.surveys.truncate(MAX_SURVEYS - 1);
        self.surveys.push_back((survey, partitions));
    }

    /// Forgets the surveys that are waiting. Call it when a partition is added or gets a new leader, whose log may differ.
    pub fn drop_surveys(&mut self) {
        self.surveys.clear();
        self.reached = 0;
    }

    /// Returns the number of surveys that wait for batches.
    pub fn waiting_surveys(&self) -> usize {
        self.surveys.len()
    }

    /// Returns why the last survey has not yielded a point.
    pub fn obstacle(&self) -> Option<&Obstacle> {
        self.obstacle.as_ref()
    }

    /// Returns the next point. All of its batches were returned by [`Tracker::read`], or precede a tracked offset.
    pub fn poll(&mut self) -> Option<Point> {
        loop {
            let (_, partitions) = self.surveys.front()?;
            for (id, ends) in &partitions[self.reached..] {
                let log = self.logs.get(id);
                // A survey that is outdated need not be waited for.
                if log.is_some_and(|log| ends.first < log.valid_from) {
                    break;
                } else if log.is_none_or(|log| log.position < ends.second) {
                    // A more specific obstacle stays while the next survey waits for a moment.
                    if self.obstacle.is_none() || self.surveys.len() > 2 {
                        self.obstacle = Some(Obstacle::Lagging(id.clone()));
                    }
                    return None;
                }
                self.reached += 1;
            }
            self.reached = 0;
            let (survey, partitions) = self.surveys.pop_front()?;
            let result = self.resolve(survey, &partitions);
            self.obstacle = result.as_ref().err().cloned();
            if let Ok(point) = result {
                return Some(point);
            }
        }
    }

    fn resolve(&mut self, survey: Survey, partitions: &[(PartitionId, Ends)]) -> Result<Point, Obstacle> {
        for (id, ends) in partitions {
            let begin = if *id.topic == *OFFSETS_TOPIC { ends.before } else { ends.first };
            let is_ordered = ends.before <= ends.first && ends.first <= ends.second;
            let log = self.logs.get(id).filter(|log| log.valid_from <= begin && ends.second <= log.position);
            if log.is_none() || !is_ordered {
                return Err(Obstacle::Outdated(id.clone()));
            }
        }
        let mut point =
            Point { time_ms: survey.time_ms, next_producer_id: self.next_producer_id, ..Point::default() };
        let cut = match &survey.coordinators {
            Coordinators::Logs { transactions, .. } => self.cut(partitions, transactions),
            Coordinators::Hidden(_) => self.quiet_cut(partitions),
        };
        for (id, ends) in partitions {
            self.logs.get_mut(id).into_iter().for_each(|log| log.drop_before(ends.first));
        }
        let mut cut = cut?;
        for (id, cut) in cut.iter_mut().filter(|_| self.lists_undecided) {
            cut.undecided = self.logs[id]
                .open_at(cut.end_offset)
                .filter(|(producer, _)| !cut.commits.contains(producer))
                .collect();
        }
        for (name, (id, ends)) in survey.topics {
            let topic: Arc<str> = name.as_str().into();
            let indexes = 0..ends.len() as i32;
            let partitions = indexes.filter_map(|index| cut.remove(&PartitionId::new(topic.clone(), index)));
            point.topics.insert(name, TopicPoint::new(id, partitions.collect()));
        }
        match &survey.coordinators {
            Coordinators::Hidden(groups) => add_groups(&mut point, groups),
            Coordinators::Logs { .. } => {
                for (id, cut) in &cut {
                    self.offsets.get(&id.index).inspect(|offsets| offsets.add_to(&mut point, cut));
                }
            }
        }
        Ok(point)
    }

    fn cut(
        &mut self,
        partitions: &[(PartitionId, Ends)],
        transactions: &[Ends],
    ) -> Result<BTreeMap<PartitionId, PartitionPoint>, Obstacle> {
        let partitions = || partitions.iter().filter(|(id, _)| *id.topic != *TRANSACTIONS_TOPIC);
        for (id, ends) in partitions().filter(|(id, _)| *id.topic == *OFFSETS_TOPIC) {
            let end = if mutant::is("point-reads-offsets-last") { ends.second } else { ends.before };
            self.offsets.entry(id.index).or_default().settle(end);
        }
        let logs = partitions().map(|(id, ends)| (id, (&self.logs[id], *ends))).collect();
        let window = Window::new(logs, &self.commits, transactions);
        let (cut, mut carried) = (window.cut(&self.offsets), window.carried());
        self.logs.values_mut().for_each(|log| log.marked = None);
        for (id, _) in partitions() {
            self.logs
                .get_mut(id)
                .into_iter()
                .for_each(|log| log.marked = Some(carried.remove(id).unwrap_or_default()));
        }
        self.commits.drop_completed(Some(Reading::First(transactions)));
        cut
    }

    /// Cuts at the second readings, if no transaction was in progress since the first.
    fn quiet_cut(
        &mut self,
        partitions: &[(PartitionId, Ends)],
    ) -> Result<BTreeMap<PartitionId, PartitionPoint>, Obstacle> {
        self.logs.values_mut().for_each(|log| log.marked = None);
        let cut = |(id, ends): &(PartitionId, Ends)| match self.logs[id]
            .producer_between(ends.first, ends.second)
        {
            Some(producer_id) => Err(Obstacle::HiddenTransaction(id.clone(), producer_id)),
            None => Ok((id.clone(), PartitionPoint::new(ends.before, ends.second))),
        };
        partitions.iter().map(cut).collect()
    }
}

fn add_groups(point: &mut Point, groups: &GroupOffsets) {
    for (group, topics) in groups {
        for (topic, partitions) in topics {
            for (index, offset) in partitions {
                offsets::add_offset(point, (group, topic, *index), offset);
            }
        }
    }
}
