//! Writes a floor, with its lists and the data objects that it repacks.

use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::Boundary;
use crate::coverage::Coverage;
use crate::error::if_found;
use crate::format::data::{Directory, OBJECT_BYTES, Pack, Piece};
use crate::format::manifest::{DataRef, Floor, Manifest};
use crate::format::names::{DataId, Name, Origin};
use crate::format::state::State;
use crate::restore::read::explained;
use crate::task::Task;
use crate::walk::{Ahead, DataSet, Entries};
use crate::{Backup, Error, RestorePoint, Result};

/// The number of data objects in one list.
const LIST_ENTRIES: usize = 10_000;
/// Smaller objects are merged, so that a restore needs fewer requests.
const MIN_KEPT_BYTES: u64 = OBJECT_BYTES as u64 / 8;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Mode {
    pub is_dry_run: bool,
    /// Whether a missing or damaged object is passed over. The floor must still have all of its batches.
    pub may_lack_objects: bool,
    /// On a full store, the size of the batches that may be repacked. Small objects are then not merged.
    pub budget: Option<u64>,
}

/// What the floor needs of one data object.
#[derive(Default)]
struct Needed {
    pieces: Vec<Piece>,
    bytes: u64,
    /// The pieces with their batches, if the object is worth repacking. They are not read in a dry run.
    repacked: Option<Vec<(Piece, Bytes)>>,
    damage: Option<Error>,
}

async fn read_needed(backup: Backup, data: DataRef, needs: Arc<[Coverage; 2]>, mode: Mode) -> Result<Needed> {
    let directory: Directory = match backup.directory(&data).await {
        Err(error) if error.is_damage() && mode.may_lack_objects => {
            return Ok(Needed { repacked: Some(Vec::new()), damage: Some(error), ..Needed::default() });
        }
        result => result?,
    };
    let is_needed = move |piece: &Piece| needs.iter().any(|it| it.span(piece).is_some());
    let pieces: Vec<Piece> = directory.pieces().filter(|it| is_needed(it)).cloned().collect();
    let bytes: u64 = pieces.iter().map(|piece| u64::from(piece.size)).sum();
    let is_small = bytes < MIN_KEPT_BYTES && mode.budget.is_none();
    let repacked = match is_small || bytes < directory.batch_bytes().div_ceil(2) {
        false => None,
        true if mode.is_dry_run || mode.budget.is_some_and(|budget| bytes > budget) => Some(Vec::new()),
        true => Some(backup.pieces(data, directory, is_needed).await?),
    };
    Ok(Needed { pieces, bytes, repacked, damage: None })
}

/// One attempt to write the next floor.
pub(super) struct FloorWriter<'a> {
    backup: &'a Backup,
    mode: Mode,
    number: u64,
    attempt: u64,
    pack: Pack,
    packs: u64,
    list: Vec<DataRef>,
    lists: u64,
    /// The size of the batches that were repacked, and whether an object was kept only because of the budget.
    pub repacked_bytes: u64,
    pub has_skipped: bool,
}

impl FloorWriter<'_> {
    pub(super) fn new(backup: &Backup, mode: Mode) -> FloorWriter<'_> {
        FloorWriter {
            backup,
            mode,
            number: backup.floor_number().map_or(0, |number| number + 1),
            attempt: Uuid::new_v4().as_u64_pair().1 >> 16,
            pack: Pack::default(),
            packs: 0,
            list: Vec::new(),
            lists: 0,
            repacked_bytes: 0,
            has_skipped: false,
        }
    }

    /// Writes the floor of this point. Returns its boundary, with the existing data objects that stay.
    pub(super) async fn write(&mut self, first: RestorePoint) -> Result<Boundary> {
        let result = self.write_objects(first).await;
        if result.as_ref().is_err_and(|error| error.is_full) {
            self.remove_own_objects().await?;
        }
        result
    }

    async fn write_objects(&mut self, first: RestorePoint) -> Result<Boundary> {
        let backup = self.backup;
        let state = backup.state_before(first.manifest + 1).await?;
        let (_, manifest_hash) = backup.read::<Manifest>(Name::Manifest(first.manifest)).await?;
        let mut data = self.write_data(first, &state).await?;
        if self.mode.is_dry_run {
            let mut entries = Entries::new(backup, first.manifest + 1..backup.end);
            while let Some(entry) = entries.next().await? {
                entry.data.iter().for_each(|later| data.insert(later.id));
            }
        } else {
            let floor = Floor {
                manifest: first.manifest,
                manifest_hash,
                point_ms: first.time_ms,
                attempt: self.attempt,
                lists: self.lists,
                state: state.snapshot(),
            };
            let name = Name::Floor(self.number);
            self.put(name, &backup.encode(name, floor).await?).await?;
        }
        let floor = Some((self.number, self.attempt));
        Ok(Boundary { floor, manifest: first.manifest, last_data: state.counters.last_data, data })
    }

    /// Writes the lists and the repacked objects, and returns the objects that are kept as they are.
    async fn write_data(&mut self, first: RestorePoint, state: &State) -> Result<DataSet> {
        let mut seen = [Coverage::of_point(&state.point), Coverage::of_tails(state)];
        let (needs, mode) = (Arc::new(seen.clone()), self.mode);
        let read = move |backup, data| read_needed(backup, data, needs.clone(), mode);
        let mut objects = Ahead::new(self.backup, first.manifest + 1, true, read);
        let mut kept = DataSet::default();
        let mut damage = None;
        while let Some((data, needed)) = objects.next().await? {
            damage = damage.or(needed.damage);
            for piece in &needed.pieces {
                let passed = seen.iter_mut().try_for_each(|coverage| coverage.pass(piece).map(drop));
                passed.map_err(|error| explained(error, &damage))?;
            }
            let fits = mode.budget.is_none_or(|budget| self.repacked_bytes + needed.bytes <= budget);
            match needed.repacked {
                Some(pieces) if fits => {
                    self.repacked_bytes += needed.bytes;
                    self.repack(&data, pieces).await?;
                }
                skipped => {
                    self.has_skipped |= skipped.is_some();
                    self.flush_pack().await?;
                    kept.insert(data.id);
                    self.add(data).await?;
                }
            }
        }
        seen.iter().try_for_each(Coverage::missing).map_err(|error| explained(error, &damage))?;
        self.flush_pack().await?;
        self.flush_list().await?;
        Ok(kept)
    }

    async fn repack(&mut self, data: &DataRef, pieces: Vec<(Piece, Bytes)>) -> Result<()> {
        for (piece, batches) in pieces {
            // A copy does not keep the rest of the old object in memory.
            let pushed =
                self.pack.push(piece.copy, piece.from..piece.to, &batches.to_vec().into(), piece.has_gaps);
            pushed.map_err(|why| Error::damaged(&data.name(), why))?;
            if self.pack.is_full() {
                self.flush_pack().await?;
            }
        }
        Ok(())
    }

    /// Gives back the space of an attempt that has failed, unless its floor may exist after all.
    async fn remove_own_objects(&self) -> Result<()> {
        if if_found(self.backup.get(&Name::Floor(self.number).text()).await)?.is_some() {
            return Ok(());
        }
        let origin = Origin::Prune(self.number, self.attempt);
        let packs = (0..self.packs).map(|sequence| Name::Data(DataId { origin, sequence }));
        for name in packs.chain((0..self.lists).map(|index| Name::List(self.number, self.attempt, index))) {
            self.backup.objects.delete(&name.text()).await?;
        }
        Ok(())
    }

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
        if list.is_empty() || self.mode.is_dry_run {
            return Ok(());
        }
        self.lists += 1;
        self.put(name, &self.backup.encode(name, list).await?).await
    }

    /// Reads the object back, because its original is about to be deleted.
    async fn put(&self, name: Name, bytes: &Bytes) -> Result<()> {
        match self.backup.put_first(name, bytes).await? {
            true => Ok(()),
            false if matches!(name, Name::Floor(_)) => {
                Err(Error::refused("another prune has finished first; nothing was deleted; prune again"))
            }
            false => Err(Error::damaged(&name.text(), "it differs from the bytes just written")),
        }
    }
}
