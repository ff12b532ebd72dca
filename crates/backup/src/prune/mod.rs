//! Deletes the restore points before a time, and the data that only they need.
//!
//! A prune first writes a floor: the state at the oldest point that stays, and the data objects up to it. Objects of which
//! little is still needed are repacked for it. Only then does it delete, and only what lies behind the newest floor in the
//! store. A running backup never needs that again, and another prune needs only its own objects for the next floor.
//!
//! A full store has no space for the floor. The prune then first deletes what the points that stay do not need, and repacks in rounds.

mod floor;

use futures_util::{StreamExt, stream};
use serde::Serialize;

use crate::backup::each_object;
use crate::format::names::{DataId, Name, Origin};
use crate::walk::{DataRefs, DataSet, Entries};
use crate::{Backup, Error, ErrorKind, OldHistory, RestorePoint, Result};
use floor::{FloorWriter, Mode};

const CONCURRENT_DELETIONS: usize = 16;
/// On a full store, the least that a further round tries to repack.
const MIN_ROUND_BYTES: u64 = 8 << 20;
const NOTHING_DELETED: &str = "nothing was deleted; run ottla backup verify, or add --delete-first if a prune of a full store was interrupted";

/// The settings of [`Backup::prune_with`].
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct PruneOptions {
    /// Whether to change nothing.
    pub is_dry_run: bool,
    /// Whether to delete the last point of an [old history](Pruned::old_histories) too.
    pub deletes_old_histories: bool,
    /// Whether to proceed as on a full store: to delete before anything is written, and to accept that objects are missing which
    /// the points that stay do not need.
    pub deletes_first: bool,
}

/// The names and sizes of objects to delete.
type Garbage = Vec<(String, u64)>;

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
    /// The number of objects that the store refused to delete, for example because of a retention policy. A later prune tries again.
    pub refused_objects: u64,
    /// The store's response to the first of them.
    pub refusal: Option<String>,
    /// The size of the batches that were moved from them into new objects, before compression.
    pub repacked_bytes: u64,
    /// The histories because of which older points stay: the source has lost them, and has nothing as large in their place.
    pub old_histories: Vec<OldHistory>,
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

    /// Lists the objects behind the floor. Also returns how many of the others are missing.
    async fn list(&self, backup: &Backup) -> Result<(Garbage, u64)> {
        let mut garbage = Garbage::new();
        let mut missing = self.data.len + backup.end.saturating_sub(self.manifest);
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
        Ok((garbage, missing))
    }

    /// Returns the objects behind the floor. Fails if one of the others is missing.
    async fn garbage(&self, backup: &Backup) -> Result<Garbage> {
        match self.list(backup).await? {
            (garbage, 0) => Ok(garbage),
            (_, missing) => {
                Err(Error::new(ErrorKind::Missing, format_args!("{missing} object(s) are missing")))
            }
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

    /// Removes the restore points before the time, apart from the last one and from the last of an old history on. It is safe to
    /// kill, and beside a running backup.
    pub async fn prune(&self, before_ms: i64, is_dry_run: bool) -> Result<Pruned> {
        self.prune_with(before_ms, PruneOptions { is_dry_run, ..PruneOptions::default() }).await
    }

    /// Like [`Backup::prune`], with further options.
    pub async fn prune_with(&self, before_ms: i64, options: PruneOptions) -> Result<Pruned> {
        let untouched = |error: Error| error.if_damage(NOTHING_DELETED);
        let (mut pruned, first) = self.choose_first_point(before_ms, options).await.map_err(untouched)?;
        if let Some(first) = first.filter(|_| options.deletes_first && !options.is_dry_run) {
            return self.prune_full_store(first, pruned).await;
        }
        match (self.move_floor(first, options, &mut pruned).await, first) {
            (Ok(garbage), _) => self.delete(garbage, options.is_dry_run, &mut pruned).await.map(|()| pruned),
            (Err(error), Some(first)) if error.is_full => self.prune_full_store(first, pruned).await,
            (Err(error), _) => Err(untouched(error)),
        }
    }

    /// Returns the oldest point that stays, if there is a point.
    async fn choose_first_point(
        &self,
        before_ms: i64,
        options: PruneOptions,
    ) -> Result<(Pruned, Option<RestorePoint>)> {
        let mut pruned = Pruned::default();
        if !options.deletes_old_histories {
            let last = self.state_before(self.end).await?.point;
            let threatened =
                last.histories_since(self.first_point_ms()).filter(|old| old.point_ms < before_ms);
            pruned.old_histories = threatened.filter(|old| last.must_choose(old)).cloned().collect();
        }
        let before_ms = pruned.old_histories.iter().map(|old| old.point_ms).fold(before_ms, i64::min);
        let mut first: Option<RestorePoint> = None;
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
        Ok((pruned, first))
    }

    /// Writes a floor at the first point that stays, unless it is the oldest already. Returns the objects to delete.
    async fn move_floor(
        &self,
        first: Option<RestorePoint>,
        options: PruneOptions,
        pruned: &mut Pruned,
    ) -> Result<Garbage> {
        self.state_before(self.end).await?;
        let current = Boundary::of(self).await?;
        let garbage =
            if options.deletes_first { current.list(self).await?.0 } else { current.garbage(self).await? };
        let Some(first) = first.filter(|_| pruned.points > 0) else { return Ok(garbage) };
        if options.is_dry_run {
            let mode = Mode { is_dry_run: true, may_lack_objects: options.deletes_first, budget: None };
            let mut writer = FloorWriter::new(self, mode);
            let boundary = writer.write(first).await?;
            pruned.repacked_bytes = writer.repacked_bytes;
            return boundary.garbage(self).await;
        }
        self.check_conditional_writes().await?;
        let mut writer = FloorWriter::new(self, Mode::default());
        writer.write(first).await?;
        pruned.repacked_bytes = writer.repacked_bytes;
        let backup = self.reopen().await?;
        Boundary::of(&backup).await?.garbage(&backup).await
    }

    /// Frees space without writing anything. Then it writes floors that repack as much as fits, until nothing is left to gain.
    async fn prune_full_store(&self, first: RestorePoint, mut pruned: Pruned) -> Result<Pruned> {
        let unneeded = self.unneeded_without_floor(first).await;
        let unneeded =
            unneeded.map_err(|error| error.if_damage("nothing was deleted; run ottla backup verify"))?;
        self.delete(unneeded, false, &mut pruned).await?;
        let rounds = self.write_floors(first, &mut pruned).await;
        rounds.map(|()| pruned).map_err(|error| {
            let next = "the points to be pruned are damaged now; stop the backup or free some space, and prune again with --delete-first";
            Error::new(error.kind(), format_args!("{error}; {next}"))
        })
    }

    /// Returns the objects that neither the points from `first` on nor the way to them need.
    async fn unneeded_without_floor(&self, first: RestorePoint) -> Result<Garbage> {
        self.state_before(self.end).await?;
        let current = Boundary::of(self).await?;
        let mode = Mode { is_dry_run: true, may_lack_objects: true, budget: Some(0) };
        let mut garbage = FloorWriter::new(self, mode).write(first).await?.garbage(self).await?;
        // The checkpoints repeat the entries of the manifests between them.
        let checkpoint = first.manifest - first.manifest % self.descriptor.checkpoint_interval;
        garbage.retain(|(text, _)| match Name::parse(text).or_else(|| Name::of_staging_file(text)) {
            Some(name) if current.is_behind(name) => true,
            Some(Name::Receipt(_)) => true,
            Some(Name::Manifest(number)) => number < checkpoint && !self.is_checkpoint(number),
            // Any other data object may be one that another prune is writing.
            Some(Name::Data(id)) => current.data.contains(id) || matches!(id.origin, Origin::Run(_)),
            _ => false,
        });
        Ok(garbage)
    }

    async fn write_floors(&self, first: RestorePoint, pruned: &mut Pruned) -> Result<()> {
        self.check_conditional_writes().await?;
        let mut backup = self.clone();
        let mut budget = u64::MAX;
        let mut is_first_floor = true;
        loop {
            let mode = Mode { is_dry_run: false, may_lack_objects: true, budget: Some(budget) };
            let mut writer = FloorWriter::new(&backup, mode);
            let result = writer.write(first).await;
            let (repacked_bytes, has_skipped) = (writer.repacked_bytes, writer.has_skipped);
            match result {
                Ok(_) => {}
                Err(error) if error.is_full && repacked_bytes > 0 => {
                    budget = repacked_bytes / 2;
                    continue;
                }
                // The points are pruned, and a later prune repacks the rest.
                Err(error) if error.is_full && !is_first_floor => return Ok(()),
                Err(error) => return Err(error),
            }
            pruned.repacked_bytes += repacked_bytes;
            backup = backup.reopen().await?;
            backup.delete(Boundary::of(&backup).await?.garbage(&backup).await?, false, pruned).await?;
            let has_gained = repacked_bytes > 0 || is_first_floor;
            if !has_skipped || !has_gained || backup.manifests().start != first.manifest {
                return Ok(());
            }
            is_first_floor = false;
            budget = budget.saturating_mul(4).max(MIN_ROUND_BYTES);
        }
    }

    async fn delete(&self, garbage: Garbage, is_dry_run: bool, pruned: &mut Pruned) -> Result<()> {
        let deletions = stream::iter(garbage).map(async |(name, size)| match is_dry_run {
            true => Ok(size),
            false => self.objects.delete(&name).await.map(|()| size).map_err(Error::from),
        });
        let mut deletions = deletions.buffer_unordered(CONCURRENT_DELETIONS);
        let mut refused = 0;
        while let Some(result) = deletions.next().await {
            match result {
                Ok(size) => (pruned.objects, pruned.bytes) = (pruned.objects + 1, pruned.bytes + size),
                // A retention policy protects only the young objects.
                Err(error) if error.kind() == ErrorKind::Refused => {
                    refused += 1;
                    pruned.refusal.get_or_insert_with(|| error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        // Each round of a full store meets the same objects again.
        pruned.refused_objects = refused;
        Ok(())
    }
}
