//! A backup in a store: its descriptor, the ends of its chain of manifests, and reads of single objects.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_remote_storage::Objects;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use uuid::Uuid;

use crate::error::if_found;
use crate::format::data::{Directory, Piece};
use crate::format::frame::{Codec, MAX_OBJECT_BYTES, digest};
use crate::format::manifest::{DataRef, Descriptor, Floor, Manifest};
use crate::format::names::{DESCRIPTOR, FLOORS, MANIFESTS, MAX_NUMBER, Name, RECEIPTS};
use crate::format::state::State;
use crate::task::Task;
use crate::walk::{DataRefs, Entries, READS_AHEAD};
use crate::{Error, ErrorKind, Gap, Key, LeftOut, OldHistory, Result, format_time};

const MAX_CHECKPOINT_INTERVAL: u64 = 4096;
const SEARCHED_CHECKPOINTS: usize = 1_024;
/// Blocks with less than this between them are read with one request.
const SKIPPED_BYTES: usize = 1 << 20;

/// A backup, as it was when it was opened.
#[derive(Debug, Clone)]
pub struct Backup {
    pub(crate) objects: Objects,
    pub(crate) codec: Arc<Codec>,
    pub(crate) descriptor: Arc<Descriptor>,
    /// The newest floor, with its number.
    pub(crate) floor: Option<(u64, Arc<Floor<IgnoredAny>>)>,
    /// The number after that of the newest manifest that was written.
    pub(crate) end: u64,
    pub(crate) allows_unconditional_writes: bool,
    pub(crate) observer: Option<Observer>,
}

/// See [`Backup::observe`].
#[derive(Clone)]
pub(crate) struct Observer(pub Arc<dyn Fn(u64, u64) + Send + Sync>);

impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Observer")
    }
}

// The observer is only called, so a panic cannot leave a backup inconsistent.
impl std::panic::UnwindSafe for Observer {}
impl std::panic::RefUnwindSafe for Observer {}

/// A time to which a backup can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestorePoint {
    /// Nothing that was written later belongs to it. Milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The number of its manifest.
    pub manifest: u64,
}

/// The contents of a backup.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Listing {
    /// The restore points, oldest first.
    pub points: Vec<RestorePoint>,
    /// The gaps that were not pruned.
    pub gaps: Vec<Gap>,
    /// The topics of the last point, each with its number of partitions.
    pub topics: Vec<(String, i32)>,
    /// The topics that the last point goes on without.
    pub left_out: Vec<LeftOut>,
    /// The histories that only earlier points have.
    pub old_histories: Vec<OldHistory>,
}

/// Returns the number of the newest object in a folder whose names count down.
async fn newest(objects: &Objects, folder: &str) -> Result<Option<u64>> {
    let mut token = None;
    loop {
        let page = objects.list(folder, token.as_deref()).await?;
        let numbers = page.objects.iter().filter_map(|(name, _)| match Name::parse(name)? {
            Name::Manifest(number) | Name::Receipt(number) | Name::Floor(number) => Some(number),
            _ => None,
        });
        let number = numbers.max();
        // A few stores do not sort their listings.
        if page.next_token.is_some() && !page.objects.is_sorted() {
            return newest_of_all(objects, folder).await;
        } else if number.is_some() || page.next_token.is_none() {
            return Ok(number);
        }
        token = page.next_token;
    }
}

async fn newest_of_all(objects: &Objects, folder: &str) -> Result<Option<u64>> {
    let mut newest = None;
    each_object(objects, folder, |name, _| {
        if let Some(Name::Manifest(number) | Name::Receipt(number) | Name::Floor(number)) = Name::parse(name)
        {
            newest = newest.max(Some(number));
        }
    })
    .await?;
    Ok(newest)
}

/// Calls `visit` with the name and size of each object.
pub(crate) async fn each_object(
    objects: &Objects,
    folder: &str,
    mut visit: impl FnMut(&str, u64),
) -> Result<()> {
    let mut token = None;
    loop {
        let page = objects.list(folder, token.as_deref()).await?;
        page.objects.iter().for_each(|(name, size)| visit(name, *size));
        token = page.next_token;
        if token.is_none() {
            return Ok(());
        }
    }
}

/// Returns the name of an object in the folder that is not left over from the creation of a backup.
pub(crate) async fn any_object(objects: &Objects, folder: &str) -> Result<Option<String>> {
    let is_harmless = |name: &str| name.is_empty() || Name::of_staging_file(name) == Some(Name::Descriptor);
    let mut token = None;
    loop {
        // A page may be empty although others follow.
        let page = objects.list(folder, token.as_deref()).await?;
        let found = page.objects.into_iter().map(|(name, _)| name).filter(|name| !is_harmless(name)).min();
        token = page.next_token;
        if found.is_some() || token.is_none() {
            return Ok(found);
        }
    }
}

impl Backup {
    /// Opens the backup. An encrypted one needs its key, and another one must not get a key.
    pub async fn open(objects: &Objects, key: Option<Key>) -> Result<Backup> {
        let location = objects.location();
        let Some(bytes) = if_found(objects.get_small(DESCRIPTOR, 1 << 16).await.map_err(Error::from))? else {
            return Err(match any_object(objects, "").await? {
                Some(name) if Name::parse(&name).is_some() => Error::missing(DESCRIPTOR),
                _ => Error::refused(format_args!("there is no backup in {location}; check the URL")),
            });
        };
        let descriptor: Descriptor = Codec::default().decode(DESCRIPTOR, &bytes)?;
        if !(1..=MAX_CHECKPOINT_INTERVAL).contains(&descriptor.checkpoint_interval) {
            return Err(Error::damaged(DESCRIPTOR, "its checkpoint interval is invalid"));
        }
        let problem = match (&descriptor.key_check, &key) {
            (Some(_), None) => Some("is encrypted; add --encryption-key-file"),
            (None, Some(_)) => Some("is not encrypted; remove --encryption-key-file, or use another URL"),
            (Some(check), Some(key)) if *check != descriptor.check(key) => {
                Some("is encrypted with another key; check --encryption-key-file")
            }
            _ => None,
        };
        if let Some(problem) = problem {
            return Err(Error::refused(format_args!("the backup in {location} {problem}")));
        }
        let codec = Arc::new(Codec { backup_id: descriptor.id.clone(), key });
        let (objects, descriptor) = (objects.clone(), Arc::new(descriptor));
        Backup {
            objects,
            codec,
            descriptor,
            floor: None,
            end: 0,
            allows_unconditional_writes: false,
            observer: None,
        }
        .reopen()
        .await
    }

    /// Lets [`Backup::prune`] use a store without conditional writes. Two prunes at the same time can then destroy the backup.
    pub fn allow_unconditional_writes(&mut self, is_allowed: bool) {
        self.allows_unconditional_writes = is_allowed;
    }

    /// Shows the progress of a check, a prune and the plan of a restore. `observer` gets the size of the data objects that the
    /// current pass is done with, and that of all.
    pub fn observe(&mut self, observer: impl Fn(u64, u64) + Send + Sync + 'static) {
        self.observer = Some(Observer(Arc::new(observer)));
    }

    /// Returns the time before which the points were pruned.
    pub(crate) fn first_point_ms(&self) -> i64 {
        self.floor.as_ref().map_or(i64::MIN, |(_, floor)| floor.point_ms)
    }

    /// Fails if one process could overwrite the objects of another. It tries to replace the descriptor with an equivalent one.
    pub(crate) async fn check_conditional_writes(&self) -> Result<()> {
        if self.allows_unconditional_writes {
            return Ok(());
        }
        let (before, mut other) = (self.get(DESCRIPTOR).await?, serde_json::json!(*self.descriptor));
        other["probe"] = Uuid::new_v4().to_string().into();
        let written =
            self.objects.put_if_absent(DESCRIPTOR, Codec::default().encode(DESCRIPTOR, &other)?).await;
        // Credentials that cannot overwrite may be denied because the object exists.
        if let Some(error) = written.err().map(Error::from).filter(|error| error.kind() != ErrorKind::Refused)
        {
            return Err(error);
        } else if self.objects.rejects_conditions() || self.get(DESCRIPTOR).await? != before {
            return Err(Error::refused(format_args!(
                "the store of {} has no conditional writes, so two backups or two prunes at the same time could destroy \
                 the backup; use another store, or make sure that only one of each runs and add --allow-unconditional-writes",
                self.objects.location()
            )));
        }
        Ok(())
    }

    /// Returns the backup as it is now.
    pub(crate) async fn reopen(&self) -> Result<Backup> {
        let floor = match newest(&self.objects, FLOORS).await? {
            Some(number) => Some((number, Arc::new(self.read::<Floor<_>>(Name::Floor(number)).await?.0))),
            None => None,
        };
        let lowest = floor.as_ref().map(|(_, floor)| floor.manifest);
        let receipt = newest(&self.objects, RECEIPTS).await?;
        let mut end =
            self.newest_manifest().await?.max(receipt).max(lowest).map_or(0, |it| it.saturating_add(1));
        // A listing may lag. A run writes its first manifest before any data, so its data shows that the manifest was written.
        while end < MAX_NUMBER
            && (if_found(self.get(&Name::Manifest(end).text()).await)?.is_some()
                || any_object(&self.objects, &format!("data/{end}/")).await?.is_some())
        {
            end += 1;
        }
        if end == 0
            && any_object(&self.objects, "data/").await?.is_some()
            && self.newest_manifest().await?.is_none()
        {
            return Err(Error::missing(&Name::Manifest(0).text()));
        }
        Ok(Backup { floor, end, ..self.clone() })
    }

    pub(crate) async fn newest_manifest(&self) -> Result<Option<u64>> {
        newest(&self.objects, MANIFESTS).await
    }

    /// Returns whether a prune has moved the floor since the backup was opened.
    pub(crate) async fn was_pruned(&self) -> Result<bool> {
        Ok(newest(&self.objects, FLOORS).await? > self.floor_number())
    }

    pub(crate) fn floor_number(&self) -> Option<u64> {
        self.floor.as_ref().map(|(number, _)| *number)
    }

    /// Returns the numbers of the manifests that were not pruned.
    pub(crate) fn manifests(&self) -> Range<u64> {
        self.floor.as_ref().map_or(0, |(_, floor)| floor.manifest)..self.end
    }

    pub(crate) fn is_checkpoint(&self, number: u64) -> bool {
        number.is_multiple_of(self.descriptor.checkpoint_interval)
    }

    /// Returns the ID of the cluster that it copies.
    pub fn cluster_id(&self) -> &str {
        &self.descriptor.cluster_id
    }

    /// Returns whether it is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.codec.key.is_some()
    }

    /// Lists the restore points and gaps. It reads the checkpoints and the manifests after the last one.
    pub async fn list(&self) -> Result<Listing> {
        let (mut listing, mut entries) = (Listing::default(), Entries::new(self, 0..self.end));
        while let Some(entry) = entries.next().await? {
            listing
                .points
                .extend(entry.point_ms.map(|time_ms| RestorePoint { time_ms, manifest: entry.number }));
            listing.gaps.extend(entry.gaps);
        }
        let last = self.state_before(self.end).await?.point;
        listing.old_histories = last.histories_since(self.first_point_ms()).cloned().collect();
        listing.topics = last.topics.into_iter().map(|(name, topic)| (name, topic.partitions)).collect();
        listing.left_out = last.left_out.into_values().collect();
        Ok(listing)
    }

    /// Returns the last point at or before the time, or else the last one. It fails rather than pass over a damaged manifest.
    pub(crate) async fn find(&self, at_ms: Option<i64>) -> Result<RestorePoint> {
        let (mut found, mut entries) = (None::<RestorePoint>, Entries::new(self, 0..self.end));
        while found.is_none_or(|point| Some(point.time_ms) != at_ms) {
            let entry = entries.next().await.map_err(|error| match found {
                Some(point) => error
                    .if_damage(&format!("the last point before it is --at {}", format_time(point.time_ms))),
                None => error,
            });
            let Some(entry) = entry? else { break };
            let Some(time_ms) = entry.point_ms else { continue };
            if at_ms.is_some_and(|at_ms| time_ms > at_ms) {
                let first = format_time(time_ms);
                let why =
                    format!("the backup has no restore point at or before that time; its first is {first}");
                return found.ok_or_else(|| Error::refused(why));
            }
            found = Some(RestorePoint { time_ms, manifest: entry.number });
        }
        found.ok_or_else(|| {
            Error::refused("the backup has no restore point yet; let ottla backup run catch up")
        })
    }

    /// Returns the time of the last point of which the store lists every object. A replica of a bucket gets them in any order.
    pub(crate) async fn last_complete_point(&self) -> Result<Option<i64>> {
        let (mut data, mut manifests) = (BTreeSet::new(), BTreeSet::new());
        each_object(&self.objects, "", |name, _| match Name::parse(name) {
            Some(Name::Data(id)) => _ = data.insert(id),
            Some(Name::Manifest(number)) => _ = manifests.insert(number),
            _ => {}
        })
        .await?;
        let mut last = None;
        let walk = async {
            let mut of_floor = DataRefs::before(self, 0);
            while let Some(object) = of_floor.next().await? {
                if !data.contains(&object.id) {
                    return Ok(());
                }
            }
            // A point's state is that of a checkpoint or the floor, and of the manifests since.
            let (mut entries, mut has_state) = (Entries::new(self, 0..self.end), true);
            while let Some(entry) =
                entries.next().await?.filter(|it| it.data.iter().all(|it| data.contains(&it.id)))
            {
                has_state =
                    (has_state || self.is_checkpoint(entry.number)) && manifests.contains(&entry.number);
                last = entry.point_ms.filter(|_| has_state).or(last);
            }
            Ok::<_, Error>(())
        };
        match walk.await {
            Err(error) if !error.is_damage() => Err(error),
            _ => Ok(last),
        }
    }

    /// Adds the last complete point to the error of a missing object.
    pub(crate) async fn with_complete_point(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::Missing {
            return error;
        }
        match self.last_complete_point().await {
            Ok(Some(time_ms)) => error.if_damage(&format!(
                "the last point that has all its objects is --at {}",
                format_time(time_ms)
            )),
            _ => error,
        }
    }

    /// Returns the state after the manifests whose numbers are below `end`.
    pub(crate) async fn state_before(&self, end: u64) -> Result<State> {
        self.replay(end, |_| {}).await
    }

    /// Returns the time of the last point before the manifest `end` that has such a topic. It searches about a week, and finds a
    /// topic that was in no checkpoint only among the latest manifests.
    pub(crate) async fn last_point_with(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        mut end: u64,
    ) -> Result<Option<i64>> {
        let has = |state: &State| state.point.topics.keys().any(|name| is_wanted(name));
        let (mut found, oldest) = (None, self.manifests().start);
        for period in 0..SEARCHED_CHECKPOINTS {
            let Some(last) = end.checked_sub(1).filter(|last| *last >= oldest && found.is_none()) else {
                break;
            };
            let first = oldest.max(last - last % self.descriptor.checkpoint_interval);
            if period < 2 || has(&self.state_before(first + 1).await?) {
                self.replay(end, |state| found = state.point.time_ms().filter(|_| has(state)).or(found))
                    .await?;
            }
            end = first;
        }
        Ok(found)
    }

    /// Like [`Backup::state_before`], and visits each state since the last checkpoint or the floor.
    async fn replay(&self, end: u64, mut visit: impl FnMut(&State)) -> Result<State> {
        let Some(last) = end.checked_sub(1) else { return Ok(State::default()) };
        let (mut state, mut previous) = (State::default(), None);
        let mut numbers = last - last % self.descriptor.checkpoint_interval..end;
        if let Some((number, _)) = self.floor.as_ref().filter(|(_, floor)| floor.manifest >= numbers.start) {
            let (floor, _) = self.read::<Floor>(Name::Floor(*number)).await?;
            state.apply(floor.state);
            visit(&state);
            (numbers.start, previous) = (floor.manifest.saturating_add(1), Some(floor.manifest_hash));
        }
        let mut reads = VecDeque::new();
        loop {
            for number in numbers.by_ref().take(READS_AHEAD - reads.len()) {
                reads.push_back((number, self.read::<Manifest>(Name::Manifest(number))));
            }
            let Some((number, read)) = reads.pop_front() else { return Ok(state) };
            let (manifest, hash) = read.await?;
            check_link(number, previous.replace(hash), &manifest.previous)?;
            state.apply(manifest.changes);
            visit(&state);
        }
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Bytes> {
        if_found(self.objects.get_small(name, MAX_OBJECT_BYTES).await.map_err(Error::from))?
            .ok_or_else(|| Error::missing(name))
    }

    /// Reads a range of a data object. The range may extend beyond its end.
    pub(crate) async fn get_range(&self, data: &DataRef, range: Range<usize>) -> Result<Bytes> {
        let (name, size) = (data.name(), data.size as usize);
        let read = if_found(self.objects.get(&name, range.clone()).await.map_err(Error::from))?;
        let bytes = read.ok_or_else(|| Error::missing(&name))?;
        if size > MAX_OBJECT_BYTES || range.start + bytes.len() != range.end.min(size) {
            return Err(Error::damaged(&name, format_args!("it does not have {size} bytes")));
        }
        Ok(bytes)
    }

    /// Starts to read an object of JSON. Returns it with its hash.
    pub(crate) fn read<T: DeserializeOwned + Send + 'static>(&self, name: Name) -> Task<Result<(T, String)>> {
        let (backup, name) = (self.clone(), name.text());
        Task::spawn(async move {
            let bytes = backup.get(&name).await?;
            Task::blocking(move || Ok((backup.codec.decode(&name, &bytes)?, digest(&bytes)))).await
        })
    }

    /// Encodes an object of JSON on the blocking pool.
    pub(crate) async fn encode(&self, name: Name, value: impl Serialize + Send + 'static) -> Result<Bytes> {
        let codec = self.codec.clone();
        Task::blocking(move || codec.encode(&name.text(), &value)).await
    }

    /// Writes an object that another process may write too. Returns whether it has these bytes.
    pub(crate) async fn put_first(&self, name: Name, bytes: &Bytes) -> Result<bool> {
        let name = name.text();
        let written = self.objects.put_if_absent(&name, bytes.clone()).await;
        // Credentials that cannot overwrite may be denied because the object exists.
        match (self.get(&name).await, written) {
            (Ok(stored), Ok(())) => Ok(stored == *bytes),
            (Ok(stored), Err(error))
                if stored != *bytes || Error::from(error.clone()).kind() != ErrorKind::Outage =>
            {
                Ok(stored == *bytes)
            }
            (_, Err(error)) => Err(error.into()),
            (Err(error), _) => Err(error),
        }
    }

    pub(crate) async fn directory(&self, data: &DataRef) -> Result<Directory> {
        let tail = self.get_range(data, data.tail()).await?;
        let (codec, name, position) = (self.codec.clone(), data.name(), data.tail().start);
        Task::blocking(move || Directory::decode(&codec, &name, position, &tail)).await
    }

    /// Reads the pieces that are wanted, in the order of the directory.
    pub(crate) async fn pieces(
        &self,
        data: DataRef,
        directory: Directory,
        is_wanted: impl Fn(&Piece) -> bool + Send + 'static,
    ) -> Result<Vec<(Piece, Bytes)>> {
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for (range, _) in directory.ranges().filter(|(_, block)| block.pieces.iter().any(&is_wanted)) {
            match ranges.last_mut().filter(|last| range.start - last.end < SKIPPED_BYTES) {
                Some(last) => last.end = range.end,
                None => ranges.push(range),
            }
        }
        let mut parts = VecDeque::new();
        for range in ranges {
            parts.push_back((range.clone(), self.get_range(&data, range).await?));
        }
        let codec = self.codec.clone();
        Task::blocking(move || {
            let (name, mut pieces) = (data.name(), Vec::new());
            for (range, block) in directory.ranges().filter(|(_, block)| block.pieces.iter().any(&is_wanted))
            {
                parts.pop_front_if(|(part, _)| part.end < range.end);
                let (part, bytes) = &parts[0];
                let frame = bytes.slice(range.start - part.start..range.end - part.start);
                let opened = block.open(&codec, &name, range.start, &frame)?;
                pieces.extend(opened.into_iter().filter(|(piece, _)| is_wanted(piece)));
            }
            Ok(pieces)
        })
        .await
    }
}

/// Checks that a manifest follows the one with the hash `expected`, if that is known.
pub(crate) fn check_link(number: u64, expected: Option<String>, previous: &Option<String>) -> Result<()> {
    if expected.is_some() && expected != *previous {
        return Err(Error::damaged(
            &Name::Manifest(number).text(),
            "it does not follow the previous manifest",
        ));
    }
    Ok(())
}
