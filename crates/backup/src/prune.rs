//! Deletes the restore points before a time, and the data that only they need.
//!
//! A prune first writes a floor: the state at the oldest point that stays, and the data objects up to it. Objects of which
//! little is still needed are repacked for it. Only then does it delete, and only what lies behind the newest floor in the
//! store. A running backup never needs that again, and another prune needs only its own objects for the next floor.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use uuid::Uuid;

use crate::backup::each_object;
use crate::coverage::Coverage;
use crate::format::data::{Directory, OBJECT_BYTES, Pack, Piece};
use crate::format::manifest::{DataRef, Floor, Manifest};
use crate::format::names::{DataId, Name, Origin};
use crate::task::Task;
use crate::walk::{Ahead, DataRefs, DataSet, Entries};
use crate::{Backup, Error, RestorePoint, Result};

/// The number of data objects in one list.
const LIST_ENTRIES: usize = 10_000;
/// Smaller objects are merged, so that a restore needs fewer requests.
const MIN_KEPT_BYTES: u64 = OBJECT_BYTES as u64 / 8;
const CONCURRENT_DELETIONS: usize = 16;
const NOTHING_DELETED: &str = "nothing was deleted; run ottla backup verify";

/// The result of [`Backup::prune`], or what it would do.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Pruned {
    /// The number of restore points that were removed.
    pub points: u64,
    /// The time of the oldest point that stays, in milliseconds since the Unix epoch.
    pub first_point_ms: Option<i64>,
    /// The number of deleted objects.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// The size of the batches that were moved from them into new objects, before compression.
    pub repacked_bytes: u64,
}

/// Tells what lies behind a floor.
#[derive(Default)]
struct Boundary {
    floor: Option<(u64, u64)>,
    manifest: u64,
    last_data: Option<DataId>,
    /// The data objects of the floor and the later manifests.
    data: DataSet,
}

impl Boundary {
    async fn of(backup: &Backup) -> Result<Boundary> {
        let mut boundary = Boundary::default();
        if let Some((number, floor)) = &backup.floor {
            (boundary.floor, boundary.manifest) = (Some((*number, floor.attempt)), floor.manifest);
            boundary.last_data =
                backup.state_before(floor.manifest.saturating_add(1)).await?.counters.last_data;
        }
        let mut refs = DataRefs::before(backup, backup.end);
        while let Some(data) = refs.next().await? {
            boundary.data.insert(data.id);
        }
        Ok(boundary)
    }

    fn is_behind(&self, name: Name) -> bool {
        let Some((floor, attempt)) = self.floor else { return false };
        match name {
            Name::Descriptor => false,
            Name::Manifest(number) | Name::Receipt(number) => number < self.manifest,
            Name::Floor(number) => number < floor,
            Name::List(number, other, _) => number < floor || number == floor && other != attempt,
            Name::Data(id) if self.data.contains(id) => false,
            Name::Data(DataId { origin: Origin::Prune(number, _), .. }) => number <= floor,
            Name::Data(id) => Some(id) <= self.last_data,
        }
    }

    /// Returns the names and sizes of the objects behind the floor. Fails if one of the others is missing.
    async fn garbage(&self, backup: &Backup) -> Result<Vec<(String, u64)>> {
        let (mut garbage, mut missing) =
            (Vec::new(), self.data.len + backup.end.saturating_sub(self.manifest));
        each_object(&backup.objects, "", |text, size| {
            let name = Name::parse(text);
            let is_needed = match name {
                Some(Name::Manifest(number)) => (self.manifest..backup.end).contains(&number),
                Some(Name::Data(id)) => self.data.contains(id),
                _ => false,
            };
            missing = missing.saturating_sub(is_needed.into());
            if name.or_else(|| Name::of_staging_file(text)).is_some_and(|name| self.is_behind(name)) {
                garbage.push((text.to_owned(), size));
            }
        })
        .await?;
        if missing > 0 {
            return Err(Error::new(
                crate::ErrorKind::Missing,
                format_args!("{missing} object(s) are missing"),
            ));
        }
        Ok(garbage)
    }
}

/// Writes the lists and data objects of a floor.
struct FloorWriter<'a> {
    backup: &'a Backup,
    number: u64,
    attempt: u64,
    is_dry_run: bool,
    pack: Pack,
    packs: u64,
    list: Vec<DataRef>,
    lists: u64,
}

impl FloorWriter<'_> {
    async fn flush_pack(&mut self) -> Result<()> {
        if self.pack.is_empty() {
            return Ok(());
        }
        let id = DataId { origin: Origin::Prune(self.number, self.attempt), sequence: self.packs };
        let (pack, codec) = (std::mem::take(&mut self.pack), self.backup.codec.clone());
        let (data, bytes) = Task::blocking(move || pack.encode(&codec, id, true)).await?;
        self.packs += 1;
        self.put(Name::Data(id), &bytes).await?;
        self.add(data).await
    }

    async fn add(&mut self, data: DataRef) -> Result<()> {
        self.list.push(data);
        if self.list.len() == LIST_ENTRIES { self.flush_list().await } else { Ok(()) }
    }

    async fn flush_list(&mut self) -> Result<()> {
        let (name, list) =
            (Name::List(self.number, self.attempt, self.lists), std::mem::take(&mut self.list));
        if list.is_empty() || self.is_dry_run {
            return Ok(());
        }
        self.lists += 1;
        self.put(name, &self.backup.encode(name, list).await?).await
    }

    /// Reads the object back, because its original is about to be deleted.
    async fn put(&self, name: Name, bytes: &bytes::Bytes) -> Result<()> {
        match self.backup.put_first(name, bytes).await? {
            true => Ok(()),
            false if matches!(name, Name::Floor(_)) => {
                Err(Error::refused("another prune has finished first; nothing was deleted; prune again"))
            }
            false => Err(Error::damaged(&name.text(), "it differs from the bytes just written")),
        }
    }
}

impl Backup {
    /// Returns the start of a period that ends at the last restore point, or now if that is earlier. Neither a stopped backup nor
    /// one wrong clock thus lets a prune delete more.
    pub async fn period_start(&self, length_ms: i64, now_ms: i64) -> Result<i64> {
        let state = self.state_before(self.end).await.map_err(|error| error.if_damage(NOTHING_DELETED))?;
        Ok(state.point.time_ms().map_or(now_ms, |last| last.min(now_ms)).saturating_sub(length_ms))
    }

    /// Removes the restore points before the time, apart from the last one. It is safe to kill, and beside a running backup.
    pub async fn prune(&self, before_ms: i64, is_dry_run: bool) -> Result<Pruned> {
        let planned = self.move_floor(before_ms, is_dry_run).await;
        let (mut pruned, garbage) = planned.map_err(|error| error.if_damage(NOTHING_DELETED))?;
        pruned.objects = garbage.len() as u64;
        pruned.bytes = garbage.iter().map(|(_, size)| size).sum();
        if !is_dry_run {
            let deletions = stream::iter(garbage).map(async |(name, _)| self.objects.delete(&name).await);
            deletions.buffer_unordered(CONCURRENT_DELETIONS).try_collect::<()>().await?;
        }
        Ok(pruned)
    }

    /// Returns the objects to delete.
    async fn move_floor(&self, before_ms: i64, is_dry_run: bool) -> Result<(Pruned, Vec<(String, u64)>)> {
        let (mut pruned, mut first) = (Pruned::default(), None::<RestorePoint>);
        let mut entries = Entries::new(self, 0..self.end);
        while first.is_none_or(|point| point.time_ms < before_ms)
            && let Some(entry) = entries.next().await?
        {
            if let Some(time_ms) = entry.point_ms {
                pruned.points += u64::from(first.is_some());
                first = Some(RestorePoint { time_ms, manifest: entry.number });
            }
        }
        pruned.first_point_ms = first.map(|point| point.time_ms);
        self.state_before(self.end).await?;
        let garbage = Boundary::of(self).await?.garbage(self).await?;
        let Some(first) = first.filter(|_| pruned.points > 0) else { return Ok((pruned, garbage)) };
        if !is_dry_run {
            self.check_conditional_writes().await?;
        }
        let mut boundary = self.write_floor(first, is_dry_run, &mut pruned).await?;
        if !is_dry_run {
            let backup = self.reopen().await?;
            return Ok((pruned, Boundary::of(&backup).await?.garbage(&backup).await?));
        }
        let mut entries = Entries::new(self, first.manifest + 1..self.end);
        while let Some(entry) = entries.next().await? {
            entry.data.iter().for_each(|data| boundary.data.insert(data.id));
        }
        Ok((pruned, boundary.garbage(self).await?))
    }

    /// Returns the floor's boundary, with the old data objects that it keeps.
    async fn write_floor(
        &self,
        first: RestorePoint,
        is_dry_run: bool,
        pruned: &mut Pruned,
    ) -> Result<Boundary> {
        let state = self.state_before(first.manifest + 1).await?;
        let (_, manifest_hash) = self.read::<Manifest>(Name::Manifest(first.manifest)).await?;
        let number = self.floor_number().map_or(0, |number| number + 1);
        let attempt = Uuid::new_v4().as_u64_pair().1 >> 16;
        let mut boundary = Boundary {
            floor: Some((number, attempt)),
            manifest: first.manifest,
            last_data: state.counters.last_data,
            data: DataSet::default(),
        };
        let (pack, list) = Default::default();
        let mut writer =
            FloorWriter { backup: self, number, attempt, is_dry_run, pack, packs: 0, list, lists: 0 };

        let mut seen = [Coverage::of_point(&state.point), Coverage::of_tails(&state)];
        let needs = Arc::new(seen.clone());
        let mut objects = Ahead::new(self, first.manifest + 1, true, move |backup, data| {
            let needs = needs.clone();
            async move {
                let is_needed = move |piece: &Piece| needs.iter().any(|it| it.span(piece).is_some());
                let directory: Directory = backup.directory(data).await?;
                let needed: Vec<Piece> = directory.pieces().filter(|it| is_needed(it)).cloned().collect();
                let bytes: u64 = needed.iter().map(|piece| u64::from(piece.size)).sum();
                let repacked = match bytes >= MIN_KEPT_BYTES.max(directory.batch_bytes() / 2) {
                    true => None,
                    false if is_dry_run => Some(Vec::new()),
                    false => Some(backup.pieces(data, directory, is_needed).await?),
                };
                Ok((needed, bytes, repacked))
            }
        });
        while let Some((data, (needed, bytes, repacked))) = objects.next().await? {
            for piece in &needed {
                seen.iter_mut().try_for_each(|coverage| coverage.pass(piece).map(drop))?;
            }
            let Some(pieces) = repacked else {
                writer.flush_pack().await?;
                writer.add(data).await?;
                boundary.data.insert(data.id);
                continue;
            };
            pruned.repacked_bytes += bytes;
            for (piece, batches) in pieces {
                // A copy does not keep the rest of the old object in memory.
                let pushed = writer.pack.push(piece.copy, piece.from..piece.to, &batches.to_vec().into());
                pushed.map_err(|why| Error::damaged(&data.name(), why))?;
                if writer.pack.is_full() {
                    writer.flush_pack().await?;
                }
            }
        }
        seen.iter().try_for_each(Coverage::missing)?;
        writer.flush_pack().await?;
        writer.flush_list().await?;
        if !is_dry_run {
            let (manifest, point_ms, lists) = (first.manifest, first.time_ms, writer.lists);
            let floor = Floor { manifest, manifest_hash, point_ms, attempt, lists, state: state.snapshot() };
            writer.put(Name::Floor(number), &self.encode(Name::Floor(number), floor).await?).await?;
        }
        Ok(boundary)
    }
}
