//! A store in memory that can kill its user, and a source that goes through a history of states.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_admin::capture::{CaptureEvent, Resume, SourceTopic};
use ottla_base::uuid_text;
use ottla_import::{GroupOffset, PartitionId, PartitionPoint, Point, Position, TopicPoint};
use ottla_records::{BatchBuilder, NewRecord};
use ottla_remote_storage::{
    Error as StoreError, ErrorKind, ListPage, Objects, Part, StorageConfig, Store, async_trait,
};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::coverage::Coverage;
use crate::format::state::{Access, PartitionKey};
use crate::restore::read::Reader;
use crate::run::source::Source;
use crate::run::writer::Writer;
use crate::{Backup, Key, Monitor, Result, RunOptions};

pub(super) type Contents = Arc<Mutex<BTreeMap<String, Bytes>>>;

/// One process's view of a bucket.
#[derive(Default)]
pub(super) struct Memory {
    contents: Contents,
    /// What the listings show, if they lag.
    listed: Option<Contents>,
    ignores_conditions: bool,
    may_delete: bool,
    /// The number of bytes that fit.
    capacity: Option<usize>,
    /// The number of calls before the process dies.
    calls_left: Mutex<usize>,
}

pub(super) fn objects(contents: &Contents, may_delete: bool, calls: usize) -> Objects {
    Memory { may_delete, calls_left: calls.into(), ..Memory::of(contents) }.objects()
}

pub(super) fn size(contents: &Contents) -> usize {
    contents.lock().values().map(Bytes::len).sum()
}

pub(super) fn limited(contents: &Contents, capacity: usize, calls: usize) -> Objects {
    Memory { capacity: Some(capacity), calls_left: calls.into(), ..Memory::of(contents) }.objects()
}

pub(super) fn unconditional(contents: &Contents) -> Objects {
    Memory { ignores_conditions: true, ..Memory::of(contents) }.objects()
}

pub(super) fn listing_only(contents: &Contents, listed: Contents) -> Objects {
    Memory { listed: Some(listed), ..Memory::of(contents) }.objects()
}

pub(super) fn reader(contents: &Contents) -> Objects {
    objects(contents, false, usize::MAX)
}

pub(super) fn copy_of(contents: &Contents) -> Contents {
    Arc::new(contents.lock().clone().into())
}

impl Memory {
    fn of(contents: &Contents) -> Memory {
        Memory {
            contents: contents.clone(),
            may_delete: true,
            calls_left: usize::MAX.into(),
            ..Memory::default()
        }
    }

    fn objects(self) -> Objects {
        let config = StorageConfig::with_store(Arc::new(self), "s3://test", &BTreeMap::new());
        Objects::new(config.unwrap(), Handle::current())
    }

    fn call(&self) -> Result<(), StoreError> {
        let mut left = self.calls_left.lock();
        *left = left.checked_sub(1).ok_or_else(|| StoreError::new(ErrorKind::Denied, "killed"))?;
        Ok(())
    }
}

#[async_trait]
impl Store for Memory {
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.call()?;
        let bytes =
            self.contents.lock().get(key).cloned().ok_or(StoreError::new(ErrorKind::NotFound, "absent"))?;
        Ok(bytes.slice(bytes.len().min(range.start as usize)..bytes.len().min(range.end as usize)))
    }

    async fn put(&self, key: &str, _: Bytes) -> Result<(), StoreError> {
        panic!("{key} was written without a condition")
    }

    async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.call()?;
        if self.capacity.is_some_and(|capacity| size(&self.contents) + bytes.len() > capacity) {
            return Err(StoreError::full("no space left"));
        }
        let mut contents = self.contents.lock();
        if self.ignores_conditions || !contents.contains_key(key) {
            contents.insert(key.to_owned(), bytes);
        }
        Ok(())
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        assert!(self.may_delete, "{key} was deleted");
        self.call()?;
        self.contents.lock().remove(key);
        Ok(())
    }

    async fn list(&self, prefix: &str, token: Option<&str>) -> Result<ListPage, StoreError> {
        self.call()?;
        let (contents, mut page) =
            (self.listed.as_ref().unwrap_or(&self.contents).lock(), ListPage::default());
        let listed = contents.iter().filter(|(key, _)| key.starts_with(prefix) && Some(key.as_str()) > token);
        page.objects = listed.take(20).map(|(key, bytes)| (key.clone(), bytes.len() as u64)).collect();
        page.next_token = page.objects.get(19).map(|(key, _)| key.clone());
        Ok(page)
    }

    async fn create_multipart(&self, key: &str) -> Result<String, StoreError> {
        panic!("{key} was written in parts")
    }

    async fn put_part(&self, key: &str, _: &str, _: Part) -> Result<String, StoreError> {
        panic!("{key} was written in parts")
    }

    async fn complete_multipart(&self, key: &str, _: &str, _: &[String]) -> Result<(), StoreError> {
        panic!("{key} was written in parts")
    }

    async fn abort_multipart(&self, key: &str, _: &str) -> Result<(), StoreError> {
        panic!("{key} was written in parts")
    }
}

/// A partition. Each batch has two records.
#[derive(Clone, Default)]
pub(super) struct Log {
    pub start: i64,
    pub epoch: i32,
    /// The leader epoch and the bytes of every batch from offset 0 on.
    pub batches: Vec<(i32, Bytes)>,
    /// The number of last batches that are read, but are not in the point.
    pub beyond_point: usize,
}

impl Log {
    pub(super) fn end(&self) -> i64 {
        2 * self.batches.len() as i64
    }

    pub(super) fn append(&mut self, count: usize, value: &[u8]) {
        for _ in 0..count {
            let mut builder = BatchBuilder::new(self.end()).leader_epoch(self.epoch);
            builder.append(&NewRecord::new(1_000 + self.end(), None, Some(value)));
            builder.append(&NewRecord::new(1_000, Some(b"key"), None));
            self.batches.push((self.epoch, builder.build().into()));
        }
    }

    fn point(&self) -> PartitionPoint {
        PartitionPoint::new(self.start, self.end() - 2 * self.beyond_point as i64)
    }

    fn bytes(&self, offsets: Range<i64>) -> Vec<u8> {
        let batches = &self.batches[offsets.start as usize / 2..offsets.end as usize / 2];
        batches.iter().map(|(_, bytes)| &bytes[..]).collect::<Vec<_>>().concat()
    }
}

/// A cluster at one time: each topic's ID and partitions.
#[derive(Clone, Default)]
pub(super) struct Moment {
    pub time_ms: i64,
    pub topics: BTreeMap<String, (u128, Vec<Log>)>,
    /// The topics that cannot be read.
    pub sick: Vec<&'static str>,
}

impl Moment {
    pub(super) fn create(&mut self, name: &str, partitions: usize) {
        let id = self.time_ms as u128 * 1_000 + self.topics.len() as u128 + 2;
        self.topics.insert(name.to_owned(), (id, vec![Log::default(); partitions]));
    }

    pub(super) fn log(&mut self, name: &str, index: usize) -> &mut Log {
        &mut self.topics.get_mut(name).unwrap().1[index]
    }

    fn logs(&self) -> impl Iterator<Item = (PartitionId, &Log)> {
        let topics = self.topics.iter();
        topics
            .flat_map(|(name, (_, logs))| (0..).map(|index| PartitionId::new(name.as_str(), index)).zip(logs))
    }

    /// Returns what a restore must yield.
    pub(super) fn batches(&self) -> BTreeMap<PartitionKey, Vec<u8>> {
        let logs = self.logs().filter(|(_, log)| log.start < log.point().end_offset);
        logs.map(|(id, log)| ((id.topic.to_string(), id.index), log.bytes(log.start..log.point().end_offset)))
            .collect()
    }

    fn point(&self) -> Point {
        let mut point = Point::default();
        point.time_ms = self.time_ms;
        for (name, (id, logs)) in &self.topics {
            if self.sick.contains(&name.as_str()) {
                point.left_out.insert(name.clone(), "it has no leader".to_owned());
                continue;
            }
            let topic = TopicPoint::new(
                uuid_text::encode(&Uuid::from_u128(*id)),
                logs.iter().map(Log::point).collect(),
            );
            let offset = GroupOffset::new(topic.partitions[0].end_offset, -1, String::new());
            for group in ["readers", "ottla-backup.default"] {
                point
                    .groups
                    .entry(group.to_owned())
                    .or_default()
                    .insert(name.clone(), [(0, offset.clone())].into());
            }
            point.topics.insert(name.clone(), topic);
        }
        point
    }
}

/// Applies each change to the previous state, ten seconds later.
pub(super) fn history(changes: &[&dyn Fn(&mut Moment)]) -> Vec<Moment> {
    let mut moment = Moment::default();
    let next = |change: &&dyn Fn(&mut Moment)| {
        moment.time_ms += 10_000;
        change(&mut moment);
        moment.clone()
    };
    changes.iter().map(next).collect()
}

/// Yields the events of a capture for each moment, and then asks for a stop.
struct Replay {
    moments: VecDeque<Moment>,
    has_sent_topics: bool,
    positions: BTreeMap<PartitionId, Option<Position>>,
    stop: Option<oneshot::Sender<()>>,
}

impl Replay {
    fn event(&mut self) -> Option<CaptureEvent> {
        let moment = self.moments.front()?;
        if !std::mem::replace(&mut self.has_sent_topics, true) {
            let topics = moment.topics.iter().map(|(name, (id, logs))| {
                let mut topic = SourceTopic::default();
                (topic.id, topic.partitions) = (Uuid::from_u128(*id), logs.len() as i32);
                topic.configs.insert("retention.ms".to_owned(), "86400000".to_owned());
                (name.clone(), topic)
            });
            return Some(CaptureEvent::Topics(topics.collect()));
        }
        for (partition, log) in moment.logs().filter(|(id, _)| !moment.sick.contains(&&*id.topic)) {
            let position = self.positions.get_mut(&partition).expect("every partition gets a seek");
            let from = position.map_or(0, |position| position.offset);
            if let Some(epoch) = position.and_then(|position| position.last_epoch) {
                let shared = log.batches.iter().take_while(|(other, _)| *other <= epoch);
                let (offset, last_epoch) = (2 * shared.clone().count() as i64, shared.last().map(|it| it.0));
                if offset < from || last_epoch != Some(epoch) {
                    return Some(CaptureEvent::Diverged {
                        partition,
                        source: Position { offset, last_epoch },
                    });
                }
            }
            if from < log.start {
                let is_gap = position.replace(Position { offset: log.start, last_epoch: None }).is_some();
                return Some(CaptureEvent::Skipped { partition, from, to: log.start, is_gap });
            } else if from < log.end() {
                let end = Position { offset: log.end(), last_epoch: log.batches.last().map(|it| it.0) };
                *position = Some(end);
                return Some(CaptureEvent::Batches {
                    partition,
                    from,
                    batches: log.bytes(from..log.end()).into(),
                    end,
                });
            }
        }
        self.has_sent_topics = false;
        Some(CaptureEvent::Point(self.moments.pop_front()?.point()))
    }
}

impl Source for Replay {
    async fn next(&mut self) -> Result<CaptureEvent> {
        if let Some(event) = self.event() {
            return Ok(event);
        }
        self.stop = None;
        std::future::pending().await
    }

    fn seek(&mut self, partition: &PartitionId, resume: Option<Resume>) {
        self.positions.insert(partition.clone(), resume.map(|resume| resume.position));
    }

    fn end(&self, _: &PartitionId) -> Option<i64> {
        None
    }

    fn obstacle(&self) -> Option<String> {
        None
    }

    fn access(&self) -> Access {
        Access { acls: None, quotas: Some(Vec::new()), ..Access::default() }
    }

    fn hidden_groups(&self) -> Option<String> {
        None
    }
}

pub(super) fn options(key: Option<Key>) -> RunOptions {
    RunOptions { key, lease: Duration::ZERO, checkpoint_interval: 4, ..RunOptions::default() }
}

pub(super) async fn open_writer(objects: &Objects, options: &RunOptions) -> Result<Writer> {
    Writer::open(objects, "cluster", options, Monitor::new("test", |_| {})?).await
}

pub(super) async fn replay(writer: Writer, moments: &[Moment]) -> Result<()> {
    replay_with(writer, moments, &options(None), &Monitor::new("test", |_| {})?).await
}

pub(super) async fn replay_with(
    writer: Writer,
    moments: &[Moment],
    options: &RunOptions,
    monitor: &Arc<Monitor>,
) -> Result<()> {
    let (stop, stopped) = oneshot::channel();
    let moments = moments.iter().cloned().collect();
    let source = Replay { moments, has_sent_topics: false, positions: BTreeMap::new(), stop: Some(stop) };
    crate::run::copy(writer, source, options, monitor, async { _ = stopped.await }).await
}

pub(super) async fn back_up(objects: &Objects, key: Option<Key>, moments: &[Moment]) -> Result<()> {
    replay(open_writer(objects, &options(key)).await?, moments).await
}

/// Returns the time and the batches of a point, as a restore reads them.
pub(super) async fn restore(
    backup: &Backup,
    at_ms: Option<i64>,
) -> Result<(i64, BTreeMap<PartitionKey, Vec<u8>>)> {
    let point = backup.find(at_ms).await?;
    let saved = backup.state_before(point.manifest + 1).await?.point;
    let mut reader = Reader::new(backup, point.manifest + 1, Coverage::of_point(&saved));
    let mut batches: BTreeMap<_, Vec<u8>> = BTreeMap::new();
    while let Some(chunks) = reader.next().await? {
        chunks
            .into_iter()
            .for_each(|chunk| batches.entry(chunk.partition).or_default().extend(chunk.batches));
    }
    Ok((point.time_ms, batches))
}

/// Checks that the backup is intact and that each of its points is a moment of the history. Returns their times.
pub(super) async fn check(objects: &Objects, key: Option<Key>, moments: &[Moment]) -> Vec<i64> {
    let backup = Backup::open(objects, key).await.unwrap();
    let (verified, listing) = (backup.verify().await.unwrap(), backup.list().await.unwrap());
    assert!(verified.problems.is_empty(), "{verified:?}");
    assert_eq!((verified.points as usize, &verified.gaps), (listing.points.len(), &listing.gaps));
    for point in &listing.points {
        let moment = moments.iter().find(|moment| moment.time_ms == point.time_ms).unwrap();
        let restored = restore(&backup, Some(point.time_ms + 9_999)).await.unwrap();
        assert!(restored == (point.time_ms, moment.batches()), "the point at {} differs", point.time_ms);
    }
    listing.points.iter().map(|point| point.time_ms).collect()
}
