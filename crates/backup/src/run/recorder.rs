//! Turns the events of a capture into packs of batches and restore points, without I/O.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_admin::backups::GROUP_PREFIX;
use ottla_admin::capture::{CaptureEvent, Resume, SourceTopic, TopicFilter};
use ottla_base::uuid_text;
use ottla_import::{PartitionId, Point, Position, TopicPoint};

use crate::format::data::{Pack, batches};
use crate::format::manifest::DataRef;
use crate::format::state::{
    Access, Lineage, PartitionKey, PointHead, SavedPartition, SavedPoint, SavedTopic, State, Tail,
};
use crate::{Error, ErrorKind, Gap, Result, describe_histories, format_time};

/// The time between stored points, with and without new records. The capture offers one each second.
const BUSY_POINT_MS: i64 = 1_500;
const IDLE_POINT_MS: i64 = 2_500;
/// A clock that is this far behind the last point is reported.
const CLOCK_STEP_MS: i64 = 10_000;
/// A partition that has branched this often is copied again.
const MAX_ANCESTORS: usize = 16;

/// What a manifest adds. The ends of its tails, and its point, are covered by its own and earlier data objects.
#[derive(Debug, Default)]
pub(crate) struct Update {
    pub data: Vec<DataRef>,
    pub tails: BTreeMap<PartitionKey, Option<Tail>>,
    pub point: Option<SavedPoint>,
    pub gaps: Vec<Gap>,
    pub next_copy: u64,
}

impl Update {
    pub(crate) fn extend(&mut self, later: Update) {
        self.data.extend(later.data);
        self.tails.extend(later.tails);
        self.point = later.point.or(self.point.take());
        self.gaps.extend(later.gaps);
        self.next_copy = self.next_copy.max(later.next_copy);
    }
}

/// What the caller must do after an event.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub seeks: Vec<(PartitionId, Option<Resume>)>,
    pub warnings: Vec<String>,
}

pub(crate) struct Recorder {
    schemas_topic: String,
    topics: BTreeMap<String, SavedTopic>,
    tails: BTreeMap<PartitionKey, Tail>,
    next_copy: u64,
    filter: TopicFilter,
    /// The last recorded point.
    last: SavedPoint,
    has_new_records: bool,
    /// Whether this process has recorded no point yet.
    is_first_point: bool,
    is_clock_behind: bool,
    /// The latest point, which waits for the next one to tell how far the schemas go.
    held: Option<Point>,
    pub access: Access,
    /// Why the source's points may lack groups.
    pub hidden_groups: Option<String>,
    /// Why the latest point was not recorded.
    pub obstacle: Option<String>,
    // The rest is for the next update.
    pack: Pack,
    changed: BTreeSet<PartitionKey>,
    point: Option<SavedPoint>,
    gaps: Vec<Gap>,
}

fn key_of(partition: &PartitionId) -> PartitionKey {
    (partition.topic.to_string(), partition.index)
}

impl Recorder {
    pub(crate) fn new(state: &State, schemas_topic: &str, filter: TopicFilter) -> Recorder {
        Recorder {
            schemas_topic: schemas_topic.to_owned(),
            topics: BTreeMap::new(),
            tails: state.tails.clone(),
            next_copy: state.counters.next_copy,
            filter,
            last: state.point.clone(),
            has_new_records: true,
            is_first_point: true,
            is_clock_behind: false,
            held: None,
            access: Access::default(),
            hidden_groups: None,
            obstacle: None,
            pack: Pack::default(),
            changed: BTreeSet::new(),
            point: None,
            gaps: Vec::new(),
        }
    }

    pub(crate) fn tails(&self) -> &BTreeMap<PartitionKey, Tail> {
        &self.tails
    }

    pub(crate) fn point_ms(&self) -> Option<i64> {
        self.last.time_ms()
    }

    pub(crate) fn handle(&mut self, event: CaptureEvent, now_ms: i64) -> Result<Effects> {
        let mut effects = Effects::default();
        match event {
            CaptureEvent::Topics(topics) => effects.seeks = self.set_topics(topics, now_ms),
            CaptureEvent::Batches { partition, from, batches, end } => {
                self.add(&partition, from, &batches, end)?
            }
            CaptureEvent::Skipped { partition, from, to, is_gap } => {
                let tail = self.tail_at(&partition, from, to)?;
                (tail.start, tail.end, tail.epoch) = (to, to, None);
                self.held = None;
                if is_gap {
                    let (topic, partition) = key_of(&partition);
                    let gap = Gap { time_ms: now_ms, topic, partition, from, to };
                    effects.warnings.push(format!("gap: {gap}; no restore point has them"));
                    self.gaps.push(gap);
                }
            }
            CaptureEvent::Diverged { partition, source } => {
                let resume = self.branch(&partition, source, now_ms);
                let next = resume.map_or("copying the partition again".to_owned(), |resume| {
                    format!("continuing from offset {}", resume.position.offset)
                });
                effects.warnings.push(format!(
                    "the source has lost the last copied records of {partition}, as after an unclean election; {next}; \
                     earlier restore points keep them"
                ));
                effects.seeks.push((partition, resume));
            }
            CaptureEvent::Stale(partition) => {
                self.restart(&partition, now_ms);
                effects.warnings.push(format!(
                    "the copy of {partition} has lagged for longer than delete.retention.ms; copying the partition again"
                ));
                effects.seeks.push((partition, None));
            }
            CaptureEvent::Point(point) => {
                let ahead = self.point_ms().filter(|last| last.saturating_sub(now_ms) > CLOCK_STEP_MS);
                let was_behind = std::mem::replace(&mut self.is_clock_behind, ahead.is_some());
                effects.warnings.extend(ahead.filter(|_| !was_behind).map(format_time).map(|time| {
                    format!(
                        "the clock is behind the last restore point, {time}; new points get the following milliseconds, so \
                         an earlier --at does not find them; correct the clock, or use another URL if it was wrong before"
                    )
                }));
                effects.warnings.extend(self.offer(point));
            }
            _ => return Err(Error::new(ErrorKind::Cluster, "the capture returned an unknown event")),
        }
        Ok(effects)
    }

    /// Returns whether [`Recorder::take`] must be called before the next event.
    pub(crate) fn is_due(&self) -> bool {
        self.point.is_some() || self.pack.is_full()
    }

    /// Returns the next update, and the batches that must be stored before it.
    pub(crate) fn take(&mut self) -> (Update, Pack) {
        let changed = std::mem::take(&mut self.changed).into_iter();
        let tails = changed.map(|key| (self.tails.get(&key).cloned(), key)).map(|(tail, key)| (key, tail));
        let update = Update {
            data: Vec::new(),
            tails: tails.collect(),
            point: self.point.take(),
            gaps: std::mem::take(&mut self.gaps),
            next_copy: self.next_copy,
        };
        (update, std::mem::take(&mut self.pack))
    }

    fn set_topics(
        &mut self,
        topics: BTreeMap<String, SourceTopic>,
        now_ms: i64,
    ) -> Vec<(PartitionId, Option<Resume>)> {
        let saved = |(name, topic): (String, SourceTopic)| {
            let SourceTopic { id, partitions, replication_factor, configs, .. } = topic;
            (name, SavedTopic { id: uuid_text::encode(&id), partitions, replication_factor, configs })
        };
        let old = std::mem::replace(&mut self.topics, topics.into_iter().map(saved).collect());
        if old.iter().any(|(name, topic)| self.topics.get(name) != Some(topic)) {
            self.held = None;
        }
        let has = |topics: &BTreeMap<String, SavedTopic>, (name, index): &PartitionKey, id: &str| {
            topics.get(name).is_some_and(|topic| topic.id == id && *index < topic.partitions)
        };
        let ended = self.tails.extract_if(.., |key, tail| !has(&self.topics, key, &tail.lineage.topic_id));
        self.changed.extend(ended.map(|(key, _)| key));
        let mut added = Vec::new();
        for (name, topic) in &self.topics {
            let keys = (0..topic.partitions).map(|index| (name.clone(), index));
            added.extend(keys.filter(|key| !has(&old, key, &topic.id)));
        }
        let seek = |key: PartitionKey| {
            let partition = PartitionId::new(key.0.as_str(), key.1);
            // A copy that is empty in a point has begun too, so offsets that are missing later are a gap.
            let has_begun = |tail: &&Tail| tail.end > 0 || tail.began_ms.is_none();
            let resume = self.tails.get(&key).filter(has_begun).map(|tail| self.resume(&key.0, tail, now_ms));
            if resume.is_none() {
                self.begin(key, now_ms);
            }
            (partition, resume)
        };
        added.into_iter().map(seek).collect()
    }

    fn resume(&self, topic: &str, tail: &Tail, now_ms: i64) -> Resume {
        let current_at_ms = tail.began_ms.or(self.last.current_at_ms(topic));
        Resume {
            position: Position { offset: tail.end, last_epoch: tail.epoch.map(|(epoch, _)| epoch) },
            // A time in the future does not show how long the copy has lagged.
            current_at_ms: current_at_ms.filter(|ms| *ms <= now_ms).unwrap_or_default(),
        }
    }

    fn new_copy(&mut self) -> u64 {
        self.next_copy += 1;
        self.next_copy - 1
    }

    fn begin(&mut self, key: PartitionKey, now_ms: i64) {
        let Some(topic_id) = self.topics.get(&key.0).map(|topic| topic.id.clone()) else { return };
        let lineage = Lineage { topic_id, copy: self.new_copy(), ancestors: Vec::new() };
        self.tails.insert(key.clone(), Tail { lineage, began_ms: Some(now_ms), ..Tail::default() });
        self.changed.insert(key);
    }

    fn restart(&mut self, partition: &PartitionId, now_ms: i64) {
        self.held = None;
        self.begin(key_of(partition), now_ms);
    }

    /// Continues in a new copy after the prefix that both logs certainly share, or else from the log start offset.
    fn branch(&mut self, partition: &PartitionId, source: Position, now_ms: i64) -> Option<Resume> {
        let key = key_of(partition);
        // The lost records may have replaced earlier ones before those were copied.
        let policy = self.topics.get(&key.0).and_then(|topic| topic.configs.get("cleanup.policy"));
        let is_compacted = policy.is_some_and(|policy| policy.contains("compact"));
        let is_certain = |tail: &&Tail| {
            let in_epoch =
                |(epoch, first_end)| source.last_epoch == Some(epoch) && source.offset >= first_end;
            tail.epoch.is_some_and(in_epoch)
                && (tail.start + 1..tail.end).contains(&source.offset)
                && tail.lineage.ancestors.len() < MAX_ANCESTORS
                && !is_compacted
        };
        let Some(mut tail) = self.tails.get(&key).filter(is_certain).cloned() else {
            self.restart(partition, now_ms);
            return None;
        };
        let lineage = &mut tail.lineage;
        lineage.ancestors.push((std::mem::replace(&mut lineage.copy, self.new_copy()), source.offset));
        lineage.ancestors.iter_mut().for_each(|(_, end)| *end = source.offset.min(*end));
        (tail.end, self.held) = (source.offset, None);
        let resume = self.resume(&key.0, &tail, now_ms);
        self.tails.insert(key.clone(), tail);
        self.changed.insert(key);
        Some(resume)
    }

    /// Returns the tail that is about to grow from `from` to `to`.
    fn tail_at(&mut self, partition: &PartitionId, from: i64, to: i64) -> Result<&mut Tail> {
        let key = key_of(partition);
        let tail = self.tails.get_mut(&key).filter(|tail| tail.end == from && from <= to);
        self.changed.insert(key);
        tail.ok_or_else(|| {
            let why = format!("failed to copy {partition}: offsets {from} to {to} do not continue the copy");
            Error::new(ErrorKind::Cluster, why)
        })
    }

    fn add(&mut self, partition: &PartitionId, from: i64, bytes: &Bytes, end: Position) -> Result<()> {
        let copy = self.tail_at(partition, from, end.offset)?.lineage.copy;
        self.pack
            .push(copy, from..end.offset, bytes, true)
            .map_err(Error::cluster(format_args!("copy {partition}")))?;
        self.has_new_records = true;
        let tail = self.tail_at(partition, from, end.offset)?;
        tail.end = end.offset;
        if tail.epoch.map(|(epoch, _)| epoch) != end.last_epoch {
            tail.epoch = end.last_epoch.map(|epoch| {
                let first = batches(bytes).flatten().find(|batch| batch.leader_epoch() == epoch);
                (epoch, first.map_or(end.offset, |batch| batch.last_offset() + 1))
            });
        }
        Ok(())
    }

    /// A capture reads the ends of all topics at once, so a record may be in a point without the schema that was registered just
    /// before it. A point therefore takes the schemas from the next one. Returns the lines for the log.
    fn offer(&mut self, latest: Point) -> Vec<String> {
        let name = &self.schemas_topic;
        let point = match latest.topics.get(name).cloned() {
            None => {
                self.held = None;
                latest
            }
            Some(schemas) => {
                let time_ms = latest.time_ms;
                let Some(mut held) = self.held.replace(latest) else { return Vec::new() };
                held.left_out.remove(name);
                if held.topics.insert(name.clone(), schemas.clone()) != Some(schemas) {
                    held.time_ms = time_ms;
                    held.next_producer_id = self.held.as_ref().map_or(0, |latest| latest.next_producer_id);
                }
                held
            }
        };
        let interval = if self.has_new_records { BUSY_POINT_MS } else { IDLE_POINT_MS };
        // A clock that was set back must not stop the points.
        if self.point_ms().is_some_and(|last| (last..last.saturating_add(interval)).contains(&point.time_ms))
        {
            return Vec::new();
        }
        let recorded = self.record(point);
        self.obstacle = recorded.as_ref().err().cloned();
        recorded.unwrap_or_default()
    }

    /// Returns the lines for the log, or why the point cannot be recorded.
    fn record(&mut self, point: Point) -> Result<Vec<String>, String> {
        let head = PointHead {
            time_ms: point.time_ms.max(self.point_ms().map_or(i64::MIN, |last| last.saturating_add(1))),
            next_producer_id: point.next_producer_id,
            schemas_topic: self.schemas_topic.clone(),
            hidden_groups: self.hidden_groups.clone(),
            shares_problem: point.shares_problem,
        };
        let mut saved = SavedPoint { head: Some(head), access: self.access.clone(), ..SavedPoint::default() };
        for (name, topic) in point.topics {
            self.add_topic(&mut saved, name, topic)?;
        }
        for (group, topics) in point.groups.into_iter().filter(|(group, _)| !group.starts_with(GROUP_PREFIX))
        {
            saved
                .offsets
                .extend(topics.into_iter().map(|(topic, offsets)| ((group.clone(), topic), offsets)));
        }
        for (group, topics) in point.shares {
            saved.shares.extend(topics.into_iter().map(|(topic, offsets)| ((group.clone(), topic), offsets)));
        }
        self.advance_tails(&saved);
        let is_same = |name: &str, id: &str| self.topics.get(name).is_none_or(|topic| topic.id == id);
        saved.inherit(&self.last, point.left_out, is_same);
        let endings = saved.note_endings(&self.last, |name| self.filter.matches(name));

        let mut lines: Vec<String> =
            describe_histories(&endings).iter().map(|it| format!("new history: {it}")).collect();
        for (name, left_out) in &saved.left_out {
            if self.is_first_point || !self.last.left_out.contains_key(name) {
                lines.push(format!("{left_out}; the restore points go on without it until it recovers"));
            }
        }
        let is_back =
            |name: &&String| saved.topics.contains_key(*name) && !saved.left_out.contains_key(*name);
        let recovered = self.last.left_out.keys().filter(is_back);
        lines.extend(recovered.map(|name| format!("the topic {name} is in the restore points again")));
        self.last = saved.clone();
        self.point = Some(saved);
        self.has_new_records = false;
        self.is_first_point = false;
        Ok(lines)
    }

    fn add_topic(&self, saved: &mut SavedPoint, name: String, topic: TopicPoint) -> Result<(), String> {
        let known = self.topics.get(&name).filter(|known| known.id == topic.id);
        let known = known.ok_or_else(|| format!("the topic {name} has changed"))?;
        let partitions = topic.partitions.len() as i32;
        for (index, mut point) in (0..).zip(topic.partitions) {
            let key = (name.clone(), index);
            let tail = self.tails.get(&key).filter(|tail| {
                let is_copied = point.end_offset <= tail.end || point.log_start >= point.end_offset;
                is_copied && tail.start <= point.end_offset
            });
            let tail =
                tail.ok_or_else(|| format!("the copy of {name}-{index} does not have the source's end"))?;
            // A new leader's log start offset may be lower than the old one's.
            point.log_start = point.log_start.max(tail.start).min(point.end_offset);
            saved.partitions.insert(key, SavedPartition { lineage: tail.lineage.clone(), point });
        }
        saved.topics.insert(name, SavedTopic { partitions, ..known.clone() });
        Ok(())
    }

    /// Records that no later point needs what precedes this one's log start offsets.
    fn advance_tails(&mut self, saved: &SavedPoint) {
        for (key, partition) in &saved.partitions {
            let Some(tail) = self.tails.get_mut(key) else { continue };
            let start = partition.point.log_start.min(tail.end);
            if tail.began_ms.take().is_some() || start > tail.start {
                tail.start = start;
                tail.lineage.ancestors.retain(|(_, end)| *end > start);
                self.changed.insert(key.clone());
            }
        }
    }
}
