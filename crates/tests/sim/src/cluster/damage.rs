//! Faults that lose or damage one state file of a stopped broker, and what the broker and its operator do about them.
//!
//! The metadata log's directory is spared: a voter that forgets its vote or its log is outside Raft's model.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::{Path, PathBuf};

use ottla_controller::{DamagedLog, LocalBroker};
use ottla_log::fs::{Disk, DiskFile, OpenMode, SimDisk};
use ottla_log::{CheckpointKind, DirKind, DirOptions, LogDir, OpenOptions, PartitionDir};
use ottla_metadata::image::directory::LOST;
use ottla_protocol::messages::AssignReplicasToDirsRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use uuid::Uuid;

use super::node::{DIRECTORY, is_ours};
use super::rpc::{Key, NodeRequest, Party, Purpose};
use super::world::World;

/// A file that was damaged, with its former content.
#[derive(Debug)]
pub struct Damage {
    path: PathBuf,
    original: Vec<u8>,
}

/// The partitions whose logs failed to open in this process.
pub type DamagedLogs = BTreeSet<Key>;

impl Damage {
    /// Records the content of a file before a fault, if it can be read.
    pub fn before(disk: &SimDisk, path: &Path) -> Option<Damage> {
        Some(Damage { path: path.to_owned(), original: try_read(disk, path).ok()? })
    }

    /// Returns the base offset of the file, if it is a boundary file in the directory `dir`.
    pub fn boundary_in(&self, dir: &Path) -> Option<i64> {
        let (base, _) = self.path.file_name()?.to_str()?.split_once(".follows-")?;
        base.parse().ok().filter(|_| self.is_in(dir))
    }

    /// Returns whether the file is in the directory `dir`.
    pub fn is_in(&self, dir: &Path) -> bool {
        self.path.parent() == Some(dir)
    }
}

fn list(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> =
        disk.list(dir).expect("SIM: a directory").iter().map(|it| dir.join(&it.name)).collect();
    paths.sort();
    paths
}

pub fn try_read(disk: &dyn Disk, path: &Path) -> std::io::Result<Vec<u8>> {
    read_whole(&*disk.open(path, OpenMode::Read)?)
}

pub fn read_whole(file: &dyn DiskFile) -> std::io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()? as usize];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    try_read(disk, path).expect("SIM: a file")
}

/// Returns whether the log start offset checkpoint was lost, and does not have the offset of the log in `dir` again.
pub fn lacks_log_start(disk: &SimDisk, dir: &Path) -> bool {
    let name = dir.file_name().and_then(|name| name.to_str()?.rsplit_once('-'));
    let (topic, index) = name.expect("SIM: a partition's directory");
    let lost = format!("\n{topic} {index} {}\n", OpenOptions::LOST);
    let file = try_read(disk, &Path::new(DIRECTORY).join(CheckpointKind::LogStart.file_name()));
    file.is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(&lost))
}

/// Durably replaces or removes a file.
fn write(disk: &SimDisk, path: &Path, content: Option<&[u8]>) {
    let done = match content {
        Some(bytes) => disk.open(path, OpenMode::Replace).and_then(|file| {
            file.write_at(&mut [IoSlice::new(bytes)], 0)?;
            file.sync()
        }),
        None => disk.remove(path),
    };
    done.and_then(|()| disk.sync_dir(path.parent().expect("SIM: a file"))).expect("SIM: the disk works");
}

fn log_dir(disk: &SimDisk) -> LogDir {
    let options = DirOptions { disk: std::sync::Arc::new(disk.clone()), ..DirOptions::default() };
    LogDir::open(Path::new(DIRECTORY), options).expect("SIM: the node is stopped")
}

fn is_segment(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().split('.').nth(1) == Some("log"))
}

impl World {
    /// Returns a stopped broker, after killing `node` if there is none. It has no other damage, and its disk has no faults.
    fn stopped_broker(&mut self, node: usize) -> Option<usize> {
        let brokers = (node..self.nodes.len()).chain(0..node).filter(|it| self.plan.is_broker(*it));
        let node = brokers.min_by_key(|it| self.nodes[*it].process.is_some())?;
        if self.nodes[node].damage.is_some() {
            return None;
        }
        if self.nodes[node].process.is_some() {
            self.down(node);
        }
        self.nodes[node].clear_disk_faults();
        // The disk calls of another fault may have reached a scheduled power loss.
        self.nodes[node].has_power().then_some(node)
    }

    /// Removes, empties or overwrites any one file that is not a segment.
    pub(super) fn damage_state_file(&mut self, node: usize) {
        let Some(node) = self.stopped_broker(node) else { return };
        let disk = self.nodes[node].disk.clone();
        let dir = log_dir(&disk);
        let partitions =
            dir.partitions().expect("SIM: the disk works").into_iter().filter(|it| is_ours(&it.topic));
        let mut dirs: Vec<PathBuf> = partitions.map(|it| dir.partition_path(&it)).collect();
        dirs.sort();
        dirs.push(dir.path().to_owned());
        let is_state = |path: &PathBuf| {
            !is_segment(path) && disk.stat(path).is_ok_and(|it| it.is_some_and(|it| !it.is_dir))
        };
        let files: Vec<PathBuf> = dirs.iter().flat_map(|dir| list(&disk, dir)).filter(is_state).collect();
        // Every kind of file is equally likely, however many there are of it.
        let kind = |path: &PathBuf| path.extension().or(path.file_name()).map(ToOwned::to_owned);
        let kinds: Vec<_> = files.iter().map(kind).collect::<BTreeSet<_>>().into_iter().collect();
        let Some(chosen) = kinds.get(self.random.index(kinds.len())) else { return };
        let files: Vec<&PathBuf> = files.iter().filter(|path| kind(path) == *chosen).collect();
        let path = files[self.random.index(files.len())].clone();
        // The leader epochs have the only other copy of a log start offset. No program could survive the loss of both.
        if (path.ends_with(CheckpointKind::LogStart.file_name()) && !self.nodes[node].lost_epochs.is_empty())
            || (path.ends_with("leader-epoch-checkpoint")
                && path.parent().is_some_and(|dir| lacks_log_start(&disk, dir)))
        {
            return;
        }
        let original = read(&disk, &path);
        let (how, content) = match self.random.index(4) {
            0 => ("emptied", Some(Vec::new())),
            1 => ("overwritten", Some(vec![0xff; original.len()])),
            _ => ("removed", None),
        };
        write(&disk, &path, content.as_deref());
        self.note(format_args!("{} has {} {how}", node + 1, path.display()));
        self.note_storage_fault(node);
        self.nodes[node].damage = Some(Damage { path, original });
    }

    /// Stops a broker that has offline logs without a recovery point, and declares all its recovery points to be 0.
    fn reset_lost_recovery_points(&mut self, node: usize) -> bool {
        let (kind, process) = (CheckpointKind::RecoveryPoint, self.nodes[node].process.as_ref());
        let is_lost = process.is_some_and(|it| it.unopened.entries(kind).any(|entry| entry.offset < 0));
        if is_lost {
            self.down(node);
            write(&self.nodes[node].disk, &Path::new(DIRECTORY).join(kind.file_name()), Some(b"0\n0\n"));
        }
        is_lost
    }

    /// Moves a leader's log away, as its operator could. It has lost its recovery point and then records that no replica has.
    pub(super) fn give_up_log(&mut self, node: usize, name: &PartitionDir) {
        self.note(format_args!("{} has {name} moved away", node + 1));
        self.down(node);
        self.note_storage_fault(node);
        let stray = name.with_kind(DirKind::Stray(Uuid::from_u128(self.random.bits().into())));
        log_dir(&self.nodes[node].disk).rename_partition(name, &stray).expect("SIM: the disk works");
    }

    /// Reports the damaged logs that an election counts on. Once the faults have ended, the operator restores a file if
    /// that is the only way for its partition to get a leader.
    pub(super) fn handle_damaged_logs(&mut self, node: usize) {
        let (id, incarnation) = (self.nodes[node].id(), self.nodes[node].incarnation);
        let host = &mut self.nodes[node];
        let Some(process) = host.process.as_ref().filter(|it| it.lifecycle.serving) else { return };
        if process.damaged.is_empty() {
            // A replica that was reassigned while its broker was down is not opened until it is assigned to it again.
            let path = |(topic, index)| process.dir.partition_path(&PartitionDir::current(topic, index));
            host.damage.take_if(|it| !process.unopened.names().any(|name| it.is_in(&path(name))));
            return;
        }
        let (mut topics, mut is_leaderless) = (Vec::new(), false);
        for (topic_id, index) in &process.damaged {
            let Some(partition) = process.image.topics.by_id(*topic_id).and_then(|it| it.partition(*index))
            else {
                continue;
            };
            is_leaderless |= !partition.has_leader();
            if LocalBroker::damaged_log(id, partition) == DamagedLog::ReportLost {
                let partitions = vec![PartitionData { partition_index: *index }];
                topics.push(TopicData { topic_id: *topic_id, partitions });
            }
        }
        if let Some(controller) = process.controller().filter(|_| !topics.is_empty()) {
            let (broker_epoch, directories) =
                (process.lifecycle.epoch, vec![DirectoryData { id: LOST, topics }]);
            let request = AssignReplicasToDirsRequest { broker_id: id, broker_epoch, directories };
            let party = Party::Node { index: node, incarnation };
            self.send(party, controller, NodeRequest::AssignDirs(request), Purpose::Nothing);
        }
        let is_due = is_leaderless && !self.injecting_faults;
        if is_due && self.reset_lost_recovery_points(node) {
            return;
        }
        let host = &mut self.nodes[node];
        let mut damaged = host.process.iter().flat_map(|it| &it.damaged).filter(|_| is_due);
        let damage = host.damage.take_if(|_| is_due);
        if let Some(Damage { path, original }) =
            damage.or_else(|| damaged.find_map(|key| host.lost_epochs.remove(key)))
        {
            self.note(format_args!("{} has {} restored", node + 1, path.display()));
            write(&self.nodes[node].disk, &path, Some(&original));
            self.leave(node);
        }
    }
}
