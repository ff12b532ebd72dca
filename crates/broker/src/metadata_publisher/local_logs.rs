//! Opens and creates the logs of this node's partitions, and places them in log directories.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_config::TopicRules;
use ottla_controller::LocalRole;
use ottla_metadata::Image;
use ottla_metadata::delta::LocalPartition;
use tracing::{error, warn};

use super::DirQueues;
use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;
use crate::movers::LogDirMover;
use crate::partition::{OpenError, Partition, PendingResignation, Relocation, ReplicaManager};
use crate::storage::dirs::place;
use crate::storage::disk_pool::in_parallel;

/// A partition's new role, on its way through the queue of its log directory.
struct RoleChange {
    local: LocalPartition,
    role: LocalRole,
    config: Arc<TopicRules>,
    _resignation: Option<PendingResignation>,
}

/// Opens and creates local logs.
#[derive(Clone)]
pub(crate) struct LocalLogs {
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) movers: Arc<LogDirMover>,
    pub(crate) controller: Arc<ControllerHost>,
}

impl LocalLogs {
    /// Calls `act` for each partition and role, first opening or creating its log if necessary.
    pub(super) fn open_and_apply(
        &self,
        queues: &DirQueues,
        image: &Arc<Image>,
        locals: Vec<(LocalPartition, LocalRole)>,
        act: impl Fn(&Arc<Partition>, &LocalPartition, LocalRole, Arc<TopicRules>) + Send + Sync + 'static,
    ) {
        let mut configs: HashMap<Arc<str>, Arc<TopicRules>> = HashMap::new();
        let (mut planned, mut fresh) = (Vec::new(), Vec::new());
        for (local, role) in locals {
            let config = configs
                .entry(local.topic.clone())
                .or_insert_with(|| self.replicas.topic_config(image, &local.topic));
            let key = (local.topic_id, local.index);
            let resigns = matches!(role, LocalRole::Follows { .. } | LocalRole::Rests { .. });
            let resigning = self.replicas.partitions().by_id(key.0, key.1).filter(|_| resigns);
            let _resignation = resigning.map(|partition| partition.begin_resignation());
            let change = RoleChange { local, role, config: config.clone(), _resignation };
            match queues.dir_of(key) {
                Some(dir) => planned.push((dir, change)),
                None => fresh.push(change),
            }
        }
        if !fresh.is_empty() {
            planned.extend(self.place(fresh));
        }
        let (logs, offset) = (self.clone(), image.provenance.offset);
        let planned = planned
            .into_iter()
            .map(|(dir, change)| (dir, (change.local.topic_id, change.local.index), change));
        queues.run_in(planned, move |dir, changes| {
            let mut unopened = Vec::new();
            for change in changes {
                match logs.replicas.partitions().by_id(change.local.topic_id, change.local.index) {
                    Some(partition) => act(&partition, &change.local, change.role, change.config),
                    None => unopened.push(change),
                }
            }
            let threads = logs.replicas.config().log.recovery_threads_per_dir.max(1) as usize;
            in_parallel(vec![unopened], threads, |change| {
                if let Some(partition) = logs.open(&change.local, change.config.clone(), dir, offset) {
                    act(&partition, &change.local, change.role, change.config);
                }
            });
        });
    }

    /// Chooses the log directories of partitions that are not open. Those that get none are marked as offline.
    fn place(&self, mut fresh: Vec<RoleChange>) -> Vec<(usize, RoleChange)> {
        // Count existing logs before placing new ones, so that a replaced directory receives the missing
        // partitions.
        let dirs = self.replicas.dirs();
        fresh.sort_by_cached_key(|RoleChange { local, .. }| {
            !dirs.iter().any(|dir| dir.holds(&local.topic, local.index))
        });
        let mut held = self.held_by_dir();
        let (mut planned, mut unreachable) = (Vec::new(), 0);
        for change in fresh {
            let local = &change.local;
            let replica = (&local.topic, local.index);
            let assigned = local.partition.directory(self.replicas.node_id());
            let preferred = self
                .replicas
                .take_preferred_dir(&local.topic, local.index)
                .map(|dir| self.replicas.dirs()[dir].id());
            let assigned = preferred.or(assigned);
            match place(self.replicas.dirs(), self.replicas.has_offline_dir(), replica, assigned, &held) {
                Some(dir) => {
                    held[dir] += 1;
                    planned.push((dir, change));
                }
                None => {
                    self.replicas.partitions().set_offline(local.topic_id, local.index);
                    unreachable += 1;
                }
            }
        }
        if unreachable > 0 {
            warn!(
                "Skipping creation of {unreachable} logs because there are potentially offline log directories and the logs may already exist there"
            );
        }
        planned
    }

    /// Opens one partition and puts it into the table. `offset` is that of the image that assigned it.
    fn open(
        &self,
        local: &LocalPartition,
        config: Arc<TopicRules>,
        dir: usize,
        offset: i64,
    ) -> Option<Arc<Partition>> {
        // A partition that fails to open stays offline, which a lack of descriptors must not cause.
        self.replicas.dirs()[dir].wait_for_descriptor();
        let opened = Partition::open(
            &self.replicas.dirs()[dir],
            dir,
            &local.topic,
            local.topic_id,
            local.index,
            config,
            self.replicas.producer_expiry_ms(),
            wall_ms(),
            self.replicas.brokers(),
        );
        match opened {
            Ok(mut partition) => {
                partition.set_topic_traffic(self.replicas.traffic().of(local.topic_id));
                let partition = Arc::new(partition);
                // A later image is visible only if this directory has fallen behind.
                let image = self.replicas.image();
                let is_current =
                    image.provenance.offset <= offset || image.topics.by_id(local.topic_id).is_some();
                self.replicas.partitions().insert(partition.clone(), is_current);
                if image.provenance.offset >= offset {
                    self.controller.report_directory(&image, (local.topic_id, local.index));
                }
                // Resume a move between log directories that a restart interrupted.
                for (to, other) in self.replicas.dirs().iter().enumerate().filter(|(to, _)| *to != dir) {
                    if let Some(name) = other.take_copy(&local.topic, local.index) {
                        let services = (&self.replicas, &self.controller);
                        self.movers.begin(services, partition.clone(), Relocation::new(to, name));
                    }
                }
                Some(partition)
            }
            Err(OpenError { path, why }) => {
                error!("cannot open {}: {why}; the partition stays offline", path.display());
                self.replicas.partitions().set_offline(local.topic_id, local.index);
                None
            }
        }
    }

    /// Counts the partitions in each directory.
    fn held_by_dir(&self) -> Vec<usize> {
        let mut held = vec![0; self.replicas.dirs().len()];
        for partition in self.replicas.partitions().all() {
            held[partition.dir()] += 1;
        }
        held
    }

    /// Renames stray partitions (on disk but not in the metadata) instead of deleting them, as Kafka does.
    pub(crate) fn rename_strays(&self) {
        for dir in self.replicas.dirs() {
            for stray in dir.strays() {
                let (topic, index) = (stray.topic.clone(), stray.partition);
                match dir.rename_as_stray(&stray) {
                    Ok(aside) => warn!(
                        "partition {topic}-{index} in {} is not in the metadata; it was renamed to {aside}",
                        dir.path().display()
                    ),
                    Err(error) => error!("failed to rename stray partition {topic}-{index}: {error}"),
                }
            }
            dir.forget_closed();
            dir.discard_copies();
        }
        // If a partition has future logs in several directories, keep only one.
        self.movers.discard_cancelled(&self.replicas);
    }
}
