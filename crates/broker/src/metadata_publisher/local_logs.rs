//! Opens and creates the logs of this node's partitions, and places them in log directories.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_controller::{DamagedLog, LocalBroker, LocalRole};
use ottla_import::EPOCH_JUMP;
use ottla_log::{Error, LogIdentity, PartitionDir};
use ottla_metadata::Image;
use ottla_metadata::delta::LocalPartition;
use ottla_metadata::image::directory::LOST;
use tracing::warn;

use super::DirQueues;
use crate::alarms::Alarm;
use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;
use crate::movers::LogDirMover;
use crate::partition::{OpenError, Partition, PendingResignation, Relocation, ReplicaManager};
use crate::storage::dirs::{Dir, place};
use crate::storage::disk_pool::in_parallel;

/// A partition's new role, on its way through the queue of its log directory.
struct RoleChange {
    local: LocalPartition,
    role: LocalRole,
    config: Arc<TopicConfig>,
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
        act: impl Fn(&Arc<Partition>, &LocalPartition, LocalRole, Arc<TopicConfig>) + Send + Sync + 'static,
    ) {
        let mut configs: HashMap<Arc<str>, Arc<TopicConfig>> = HashMap::new();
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
        let (logs, image, me) = (self.clone(), image.clone(), self.replicas.node_id());
        let planned = planned
            .into_iter()
            .map(|(dir, change)| (dir, (change.local.topic_id, change.local.index), change));
        queues.run_in(planned, move |dir, changes| {
            let mut unopened = Vec::new();
            let act = |partition: &Arc<Partition>, RoleChange { local, role, config, _resignation }| {
                act(partition, &local, role, config);
                if local.partition.directory(me) == Some(LOST) {
                    logs.controller.report_directory(&image, (local.topic_id, local.index));
                }
            };
            for change in changes {
                match logs.replicas.partitions().by_id(change.local.topic_id, change.local.index) {
                    Some(partition) => act(&partition, change),
                    None => unopened.push(change),
                }
            }
            let threads = logs.replicas.config().log.recovery_threads_per_dir.max(1) as usize;
            in_parallel(vec![unopened], threads, |change| {
                let local = &change.local;
                if let Some(partition) = logs.open(local, change.config.clone(), dir, image.provenance.offset)
                {
                    act(&partition, change);
                } else if LocalBroker::damaged_log(me, &local.partition) == DamagedLog::ReportLost
                    && (matches!(change.role, LocalRole::Leads { .. }) || logs.is_damaged(local, dir))
                {
                    logs.controller.report_lost(&image, (local.topic_id, local.index));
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
        config: Arc<TopicConfig>,
        dir: usize,
        offset: i64,
    ) -> Option<Arc<Partition>> {
        let replicas = &self.replicas;
        let (home, name) = (&replicas.dirs()[dir], PartitionDir::current(&*local.topic, local.index));
        let (alarms, is_replaceable) = (
            &replicas.brokers().alarms,
            LocalBroker::damaged_log(replicas.node_id(), &local.partition) == DamagedLog::FetchAgain,
        );
        let opened = loop {
            if home.is_damaged(&name) {
                // Removing the files of a partition's only replica is how an operator gives up its records.
                let is_given_up = || {
                    local.partition.replicas.len() == 1
                        && LogIdentity::read(home.log(), &name).is_ok_and(|it| !it.has_records)
                };
                let why = match is_replaceable {
                    true => "it is damaged, and is fetched again from the leader",
                    false if is_given_up() => {
                        "its records are missing, and the partition starts again without them"
                    }
                    false => {
                        replicas.partitions().set_offline(local.topic_id, local.index);
                        return None;
                    }
                };
                let kept = self.set_future_logs_aside(local);
                if let Err(error) = kept.and_then(|()| home.set_aside(&name, why, alarms)) {
                    break Err(OpenError { path: home.log().partition_path(&name), error });
                }
            }
            home.wait_for_descriptor();
            if let Some(copy) = unverifiable_future_log(home, local, &config) {
                let path = home.log().partition_path(&name);
                let message = format!(
                    "cannot open {}: only its unfinished copy {copy} is left, which may have records that a restore, failover or failback has removed; the replica stays offline; restore the log, or rename the copy to {name} to accept it, and restart the node",
                    path.display()
                );
                alarms.raise(Alarm::OfflineLog, path.display(), message);
                replicas.partitions().set_offline(local.topic_id, local.index);
                return None;
            }
            let opened = Partition::open(
                home,
                dir,
                &local.topic,
                local.topic_id,
                local.index,
                config.clone(),
                replicas.producer_expiry_ms(),
                wall_ms(),
                replicas.brokers(),
            );
            match opened {
                Err(failed) if failed.error.is_out_of_descriptors() && !replicas.is_stopping() => {}
                Err(OpenError { path, error: error @ Error::Corrupt { .. } })
                    if home.holds(&local.topic, local.index) =>
                {
                    let message = format!(
                        "cannot open {}: {error}; the replica stays offline with its files until it can be fetched again from a leader; without one, restore the files and restart the node",
                        path.display()
                    );
                    alarms.raise(Alarm::OfflineLog, path.display(), message);
                    home.mark_damaged(name.clone());
                }
                opened => break opened,
            }
        };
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
            Err(OpenError { path, error }) => {
                let message = format!(
                    "cannot open {}: {error}; the replica stays offline with its files; remove the cause and restart the node",
                    path.display()
                );
                alarms.raise(Alarm::OfflineLog, path.display(), message);
                self.replicas.partitions().set_offline(local.topic_id, local.index);
                None
            }
        }
    }

    /// Keeps the unfinished copies of a lost log as strays. A move would truncate them to the empty log that takes its place.
    fn set_future_logs_aside(&self, local: &LocalPartition) -> Result<(), Error> {
        for dir in self.replicas.dirs() {
            if let Some(copy) = dir.found_copy(&local.topic, local.index) {
                let why = "it is the unfinished copy of a log that is damaged or missing";
                dir.set_aside(&copy, why, &self.replicas.brokers().alarms)?;
                dir.take_copy(&local.topic, local.index);
            }
        }
        Ok(())
    }

    fn is_damaged(&self, local: &LocalPartition, dir: usize) -> bool {
        self.replicas.dirs()[dir].is_damaged(&PartitionDir::current(&*local.topic, local.index))
    }

    /// Counts the partitions in each directory.
    fn held_by_dir(&self) -> Vec<usize> {
        let mut held = vec![0; self.replicas.dirs().len()];
        for partition in self.replicas.partitions().all() {
            held[partition.dir()] += 1;
        }
        held
    }
}

/// Returns the future log that would replace a partition's only log, if an import may have truncated that since it was copied.
/// With more replicas, the leader's log shows where the copy has diverged.
fn unverifiable_future_log(dir: &Dir, local: &LocalPartition, config: &TopicConfig) -> Option<PartitionDir> {
    let (leader_epoch, is_importing) = (local.partition.leader_epoch, config.import().is_some());
    let was_imported = is_importing || leader_epoch >= EPOCH_JUMP;
    if !was_imported || local.partition.replicas.len() > 1 || dir.holds(&local.topic, local.index) {
        return None;
    }
    let copy = dir.found_copy(&local.topic, local.index)?;
    let is_safe = LogIdentity::read(dir.log(), &copy).is_ok_and(|it| {
        let is_past_release = it.latest_epoch.is_some_and(|epoch| leader_epoch - epoch < EPOCH_JUMP);
        !it.has_records || (is_past_release && !is_importing)
    });
    (!is_safe).then_some(copy)
}
