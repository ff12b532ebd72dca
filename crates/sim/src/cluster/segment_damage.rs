//! The fault that damages a segment, at any place and whether its broker runs or not.
//!
//! It stays within the guarantee: one replica is damaged at a time, another has every committed record, and no other storage fault
//! hits the other brokers until the repair has ended. So the operator never has to act.

use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use ottla_log::fs::{Disk, DiskFile, OpenMode, SimDisk};
use ottla_records::BatchIter;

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
}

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
        !partition.replica.is_damaged() && partition.log().segments().all(is_valid)
    }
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
        let start = self.random.index(original.len());
        let block = start..original.len().min(start + [1, 64, 512, 4_096][self.random.index(4)]);
        let file = disk.open(&path, OpenMode::Read).expect("SIM: the disk works");
        let (how, overwritten) =
            self.damage_file(&disk, &path, &original, block).expect("SIM: the disk works");
        self.note(format_args!("{} has {} {how}", node + 1, path.display()));
        self.note_storage_fault(node);
        let original = Rc::new(Original { bytes: original, file });
        if let Some(partition) = self.nodes[node].process.as_mut().and_then(|it| it.partitions.get_mut(&key))
        {
            partition.original = Some(original.clone());
        }
        self.segment_damage = Some(SegmentDamage { node, key, path, original, overwritten });
    }

    /// Returns what was done, and the position and content of any overwritten bytes.
    fn damage_file(
        &mut self,
        disk: &SimDisk,
        path: &Path,
        original: &[u8],
        block: Range<usize>,
    ) -> std::io::Result<(String, Option<Overwritten>)> {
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
