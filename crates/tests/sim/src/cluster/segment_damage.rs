//! The fault that damages a segment, at any place and whether its broker runs or not. It may change just one bit: in any field of a
//! batch's header, or in an index.
//!
//! It stays within the guarantee: one replica is damaged at a time, another has every committed record, and no other storage fault
//! hits the other brokers until the repair has ended. So the operator never has to act.

use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use ottla_log::fs::{Disk, DiskFile, OpenMode, SimDisk};
use ottla_records::{Batch, BatchHeader, BatchIter};

use super::damage::try_read;
use super::node::DIRECTORY;
use super::partition::Partition;
use super::plan::FaultKind;
use super::rpc::Key;
use super::world::World;

/// What the checker knows about a damaged file.
#[derive(Debug)]
pub struct Original {
    /// Its content before the fault.
    pub bytes: Vec<u8>,
    /// The file, to which a running broker appends even after its removal.
    pub file: Arc<dyn DiskFile>,
    /// The header of a batch after the fault, if its CRC still matches.
    pub changed_header: Option<BatchHeader>,
}

impl Original {
    /// Returns the position of the first of these batches that is invalid, or has the header that the fault has made.
    pub fn first_damaged(&self, batches: &[u8]) -> Option<usize> {
        let is_whole = |batch: &Batch<'_>| Some(batch.header()) != self.changed_header.as_ref();
        let whole = BatchIter::verified(batches).map_while(Result::ok).take_while(is_whole);
        Some(whole.map(|batch| batch.bytes().len()).sum()).filter(|end| *end < batches.len())
    }
}

/// The bytes of each field of a batch's header.
const HEADER_FIELDS: [Range<usize>; 13] =
    [0..8, 8..12, 12..16, 16..17, 17..21, 21..23, 23..27, 27..35, 35..43, 43..51, 51..53, 53..57, 57..61];

/// The position of overwritten bytes, and their new content.
type Overwritten = (usize, Vec<u8>);

/// A damaged segment.
#[derive(Debug)]
pub struct SegmentDamage {
    node: usize,
    key: Key,
    path: PathBuf,
    original: Rc<Original>,
    overwritten: Option<Overwritten>,
}

impl SegmentDamage {
    /// Returns the file's former content, if it belongs to this replica.
    pub fn original_on(&self, node: usize, key: Key) -> Option<Rc<Original>> {
        ((self.node, self.key) == (node, key)).then(|| self.original.clone())
    }

    /// Returns whether the replica's files are valid again. The other checks then tell whether they have the right records.
    fn is_gone_from(&self, partition: &Partition, disk: &SimDisk) -> bool {
        let is_valid = |(base, size): (i64, u32)| {
            let path = partition.log().path().join(format!("{base:020}.log"));
            let Ok(bytes) = try_read(disk, &path) else { return false };
            let overwritten = self.overwritten.as_ref().filter(|_| path == self.path);
            bytes.len() == size as usize
                && BatchIter::verified(&bytes).map_while(Result::ok).map(|it| it.bytes().len()).sum::<usize>()
                    == bytes.len()
                && overwritten.is_none_or(|(at, new)| bytes.get(*at..at + new.len()) != Some(new))
        };
        // A wrong entry of an index may be one that no lookup is misled by.
        let passes_check = |(base, _): (i64, u32)| {
            let mut check = partition.log().begin_check(base);
            while check.step().is_ok_and(|has_more| has_more) {}
            check.result().problem.is_none()
        };
        let mut segments = partition.log().segments();
        !partition.replica.needs_repair()
            && segments.all(|segment| is_valid(segment) && passes_check(segment))
    }
}

fn overwrite(disk: &SimDisk, path: &Path, position: usize, byte: u8) -> std::io::Result<()> {
    let file = disk.open(path, OpenMode::Write)?;
    file.write_at(&mut [IoSlice::new(&[byte])], position as u64)?;
    file.sync()
}

/// Makes the files of a directory durable, so that no power loss brings the damage back.
fn sync_all(disk: &SimDisk, dir: &Path) -> std::io::Result<()> {
    for entry in disk.list(dir)?.iter().filter(|it| !it.is_dir) {
        disk.open(&dir.join(&entry.name), OpenMode::Write)?.sync()?;
    }
    disk.sync_dir(dir)
}

impl World {
    /// Returns whether a fault could destroy the copy from which the damaged replica is to be repaired.
    pub(super) fn would_lose_other_copy(&self, kind: FaultKind, node: usize) -> bool {
        self.segment_damage.as_ref().is_some_and(|damage| match kind {
            FaultKind::PowerCut | FaultKind::PowerCutInCall | FaultKind::DiskError => node != damage.node,
            FaultKind::DiskSwap | FaultKind::LostStateFile | FaultKind::DamagedSegment => true,
            _ => false,
        })
    }

    /// Returns whether another broker than `node` is in the ISR of a partition, and no broker has a storage fault.
    fn has_other_copy(&self, node: usize, key: Key) -> bool {
        let is_copy = |id: &i32| {
            let other = &self.nodes[*id as usize - 1];
            let incarnation = other.process.as_ref().map(|it| it.lifecycle.incarnation_id);
            other.index != node
                && other.partition(key).is_some()
                && self.rules.incarnation_of(*id) == incarnation
        };
        let has_fault = |it: &super::node::Node| {
            it.has_disk_fault() || it.damage.is_some() || (it.lost_power && it.process.is_none())
        };
        let id = self.nodes[node].id();
        self.rules.registered(key).is_some_and(|it| it.replicas.contains(&id) && it.isr.iter().any(is_copy))
            && !self.nodes.iter().any(has_fault)
    }

    /// Damages one segment of one replica on a broker.
    pub(super) fn damage_segment(&mut self, node: usize) {
        let topics = self.plan.topics();
        let (topic, partitions) = topics[self.random.index(topics.len())];
        let index = self.random.index(partitions as usize) as i32;
        let stopped =
            (0..self.nodes.len()).find(|it| self.plan.is_broker(*it) && self.nodes[*it].process.is_none());
        let node = stopped.filter(|_| self.random.chance(700)).unwrap_or(node);
        let key = self.rules.topic(topic).map(|id| (id, index));
        let Some(key) = key.filter(|key| self.has_other_copy(node, *key)) else { return };
        let (disk, dir) =
            (self.nodes[node].disk.clone(), Path::new(DIRECTORY).join(format!("{topic}-{index}")));
        let files = disk.list(&dir).unwrap_or_default().into_iter().map(|it| dir.join(it.name));
        let mut segments: Vec<PathBuf> = files.filter(|it| it.extension() == Some("log".as_ref())).collect();
        segments.sort();
        // The last segment has the most cases.
        let at = self.random.index(segments.len() * 3 / 2).min(segments.len().saturating_sub(1));
        let Some(path) = segments.get(at).cloned() else { return };
        let Some(original) = try_read(&disk, &path).ok().filter(|it| !it.is_empty()) else { return };
        let file = disk.open(&path, OpenMode::Read).expect("SIM: the disk works");
        let next_base = segments.get(at + 1).and_then(|next| next.file_stem()?.to_str()?.parse().ok());
        let damaged = match self.random.index(4) {
            0 => self.flip_in_header(&disk, &path, &original, next_base),
            1 if self.nodes[node].partition(key).is_some() => self.flip_in_index(&disk, &path),
            _ => self.damage_file(&disk, &path, &original).map(Some),
        };
        let Some((how, overwritten)) = damaged.expect("SIM: the disk works") else { return };
        let now = try_read(&disk, &path).unwrap_or_default();
        let mut pairs = BatchIter::new(&original)
            .map_while(Result::ok)
            .zip(BatchIter::verified(&now).map_while(Result::ok));
        let changed_header =
            pairs.find(|(old, new)| old.header() != new.header()).map(|(_, new)| *new.header());
        self.note(format_args!("{} has {} {how}", node + 1, path.display()));
        self.note_storage_fault(node);
        let original = Rc::new(Original { bytes: original, file, changed_header });
        if let Some(partition) = self.nodes[node].process.as_mut().and_then(|it| it.partitions.get_mut(&key))
        {
            partition.original = Some(original.clone());
        }
        self.segment_damage = Some(SegmentDamage { node, key, path, original, overwritten });
    }

    /// Changes one bit in a field of a batch's header, unless that moves the batch within a gap, which no reader can notice.
    fn flip_in_header(
        &mut self,
        disk: &SimDisk,
        path: &Path,
        original: &[u8],
        next_base: Option<i64>,
    ) -> std::io::Result<Option<(String, Option<Overwritten>)>> {
        let batches: Vec<Batch<'_>> = BatchIter::new(original).map_while(Result::ok).collect();
        if batches.is_empty() {
            return Ok(None);
        }
        // The first and the last batch have other neighbours, and the CRC does not cover the first three fields.
        let at = [0, batches.len() - 1, self.random.index(batches.len())][self.random.index(3)];
        let fields = [3, HEADER_FIELDS.len()][self.random.index(2)];
        let field = HEADER_FIELDS[self.random.index(fields)].clone();
        let byte = if self.random.chance(500) {
            field.end - 1
        } else {
            field.start + self.random.index(field.len())
        };
        let mut changed = batches[at].bytes().to_vec();
        changed[byte] ^= 1 << self.random.index(8);
        let previous_end = at.checked_sub(1).map_or(0, |before| batches[before].next_offset());
        let next_base = batches.get(at + 1).map(|next| next.base_offset).or(next_base);
        let is_in_gap = BatchHeader::parse(&changed).is_ok_and(|moved| {
            let fits_before_next =
                next_base.map_or(!self.plan.compacted.is_empty(), |next| moved.next_offset() <= next);
            let is_down = moved.base_offset < batches[at].base_offset;
            field.start == 0 && moved.base_offset >= previous_end && (is_down || fits_before_next)
        });
        if is_in_gap {
            return Ok(None);
        }
        let position = batches[..at].iter().map(|batch| batch.bytes().len()).sum::<usize>() + byte;
        overwrite(disk, path, position, changed[byte])?;
        let how = format!("changed in byte {byte} of the batch at offset {}", batches[at].base_offset);
        Ok(Some((how, Some((position, vec![changed[byte]])))))
    }

    /// Changes one bit in an index of the segment whose log file is `path`.
    fn flip_in_index(
        &mut self,
        disk: &SimDisk,
        path: &Path,
    ) -> std::io::Result<Option<(String, Option<Overwritten>)>> {
        let read = |extension: &&str| {
            Some((path.with_extension(extension), try_read(disk, &path.with_extension(extension)).ok()?))
        };
        let mut indexes: Vec<_> =
            ["index", "timeindex", "txnindex", "txnindex"].iter().filter_map(read).collect();
        indexes.retain(|(_, bytes)| !bytes.is_empty());
        if indexes.is_empty() {
            return Ok(None);
        }
        let (index, bytes) = &indexes[self.random.index(indexes.len())];
        let position = self.random.index(bytes.len());
        overwrite(disk, index, position, bytes[position] ^ (1 << self.random.index(8)))?;
        Ok(Some((format!("with a bit changed at {position} of {}", index.display()), None)))
    }

    /// Returns what was done, and the position and content of any overwritten bytes.
    fn damage_file(
        &mut self,
        disk: &SimDisk,
        path: &Path,
        original: &[u8],
    ) -> std::io::Result<(String, Option<Overwritten>)> {
        let start = self.random.index(original.len());
        let block = start..original.len().min(start + [1, 64, 512, 4_096][self.random.index(4)]);
        let file = disk.open(path, OpenMode::Write)?;
        let done = match self.random.index(6) {
            0 => disk.remove(path).map(|()| ("removed".to_owned(), None))?,
            1 => file.truncate(0).map(|()| ("emptied".to_owned(), None))?,
            2 => file.truncate(block.start as u64).map(|()| (format!("cut at {}", block.start), None))?,
            how => {
                let is_zeros = how == 3 && original[block.clone()].iter().any(|byte| *byte != 0);
                let change = |byte: &u8| if is_zeros { 0 } else { byte ^ (1 + self.random.below(255) as u8) };
                let new: Vec<u8> = original[block.clone()].iter().map(change).collect();
                file.write_at(&mut [IoSlice::new(&new)], block.start as u64)?;
                (format!("overwritten at {block:?}, zeros: {is_zeros}"), Some((block.start, new)))
            }
        };
        file.sync()?;
        disk.sync_dir(path.parent().expect("SIM: a file")).map(|()| done)
    }

    /// Forgets the damage once it is repaired or deleted. The replica is then checked like any other.
    pub(super) fn note_repaired_segment(&mut self, node: usize) {
        let Some(damage) = self.segment_damage.as_ref().filter(|it| it.node == node) else { return };
        let (host, dir) = (&mut self.nodes[node], damage.path.parent().expect("SIM: a file"));
        if host.has_reason_to_stop() {
            return;
        }
        let is_gone = match host.partition(damage.key) {
            Some(partition) => {
                damage.is_gone_from(partition, &host.disk) && sync_all(&host.disk, dir).is_ok()
            }
            None => {
                matches!(host.disk.stat(dir), Ok(None)) && host.disk.sync_dir(Path::new(DIRECTORY)).is_ok()
            }
        };
        if is_gone {
            let partition = host.process.as_mut().and_then(|it| it.partitions.get_mut(&damage.key));
            partition.into_iter().for_each(|partition| partition.original = None);
            self.segment_damage = None;
            self.note(format_args!("{} is whole again", node + 1));
        }
    }
}
