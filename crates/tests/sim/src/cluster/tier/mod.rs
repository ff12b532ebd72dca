//! Tiered storage: a model of the broker's `RemoteLogManager`, which runs the production decisions on the replicas.

mod audit;
mod follower;
mod losses;
pub mod plan;
pub mod remote;
mod tasks;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_tiering::{MetadataCache, RemoteLog, RemoteSegment};
use uuid::Uuid;

use super::partition::{Partition, ReplicaHost};
use super::rpc::Key;
use super::rules::hold;
use super::world::World;
use remote::{Link, apply, remote_log};

/// A machine's part of tiered storage.
#[derive(Default)]
pub struct NodeTier {
    store: Link,
    topic: Link,
    /// The time until which the node reads no metadata records.
    lags_until: i64,
    /// The number of records at the start of the metadata topic that the node cannot read.
    lost_records: i64,
    /// The upload journal, which is on the disk.
    journal: BTreeMap<Uuid, RemoteSegment>,
    /// The metadata snapshot, which is on the disk.
    snapshot: Option<Vec<u8>>,
    manager: Manager,
}

/// The state that ends with the process.
#[derive(Default)]
struct Manager {
    cache: MetadataCache,
    /// The end of the metadata topic when the process first reached it.
    target: Option<i64>,
    leaders: BTreeMap<Key, tasks::LeaderTask>,
    followers: BTreeMap<Key, follower::FollowerStart>,
    leftovers: BTreeMap<Uuid, tasks::Leftover>,
    /// The deletions that began while the node took the topic for unknown.
    without_topic: Vec<tasks::Running>,
    /// For a leader that was elected alone with an empty log: its epoch, and the finished segments at that time.
    stored_at_election: BTreeMap<Key, (i32, BTreeSet<Uuid>)>,
}

impl NodeTier {
    /// Starts a process from the snapshot.
    pub fn start(&mut self) {
        let cache = self.snapshot.as_deref().map(MetadataCache::decode).transpose();
        let cache = cache.expect("invariant 51 broken: a metadata snapshot is unreadable");
        self.manager = Manager { cache: cache.unwrap_or_default(), ..Manager::default() };
    }

    /// Loses the disk, and returns the ids that were in the journal.
    pub fn wipe(&mut self) -> impl Iterator<Item = Uuid> + use<> {
        (self.snapshot, self.lost_records) = (None, 0);
        std::mem::take(&mut self.journal).into_keys()
    }

    /// Returns a partition's segments, or `None` until they are loaded.
    fn remote_log(&self, key: Key) -> Option<Arc<RemoteLog>> {
        let Manager { cache, target, .. } = &self.manager;
        (cache.position(0) >= (*target)?).then(|| remote_log(cache, key))
    }
}

impl World {
    /// Runs a broker's background work for tiered storage.
    pub(super) fn tick_tier(&mut self, node: usize) {
        let (Some(plan), Some(process)) = (self.plan.tier, &self.nodes[node].process) else { return };
        let keys: Vec<Key> = process.partitions.keys().copied().collect();
        self.remote.advance(self.now);
        self.read_remote_metadata(node);
        for key in keys {
            self.update_config(node, key);
            self.restore_from_tier(node, key);
            self.write_transaction(node, key, plan.transaction_rate);
            self.nodes[node].tier.manager.leaders.entry(key).or_default();
            self.run_follower_start(node, key, plan.fetch_last_tiered_offset);
            if self.random.chance(200) {
                let remote = self.nodes[node].tier.remote_log(key).unwrap_or_default();
                self.on_disk(node, key, |partition, host| {
                    partition.replica.apply_retention(Some(&remote), host.wall_ms, host)?;
                    partition.log().dir().remove_deleted_files(host.wall_ms)
                });
            }
            if self.random.chance(150) {
                self.probe_remote(node, key);
            }
        }
        self.run_leader_tasks(node);
        self.sweep_journal(node);
    }

    /// Returns a replica of a running process.
    fn replica_on(&self, node: usize, key: Key) -> Option<&Partition> {
        self.nodes[node].process.as_ref().filter(|_| self.nodes[node].has_power())?.partitions.get(&key)
    }

    /// Like [`World::with`], for an action that only an injected disk fault may fail.
    fn on_disk<R>(
        &mut self,
        node: usize,
        key: Key,
        act: impl FnOnce(&mut Partition, &ReplicaHost<'_>) -> Result<R, ottla_log::Error>,
    ) -> Option<R> {
        self.with(node, key, act)?.map_err(|error| self.failed(node, &error.to_string())).ok()
    }

    /// Enables tiering on a replica that was opened before the metadata was current.
    fn update_config(&mut self, node: usize, key: Key) {
        let Some(process) = self.nodes[node].process.as_mut().filter(|it| it.has_current_metadata) else {
            return;
        };
        let config = process.config(&self.plan, super::world::TOPIC);
        if let Some(partition) = process.partitions.get_mut(&key).filter(|it| !it.has_current_metadata) {
            partition.has_current_metadata = true;
            self.with(node, key, |partition, host| partition.replica.configure(config, host));
        }
    }

    /// Reads the next records of the metadata topic, and sometimes saves a snapshot.
    fn read_remote_metadata(&mut self, node: usize) {
        let (tier, topic) = (&mut self.nodes[node].tier, &self.remote.topic);
        if self.injecting_faults && tier.lags_until > self.now {
            return;
        }
        if !self.injecting_faults {
            tier.recover_metadata();
        }
        let Manager { cache, target, .. } = &mut tier.manager;
        target.get_or_insert(topic.len() as i64);
        let from = cache.position(0).max(tier.lost_records) as usize;
        let to = topic.len().min(from + self.random.index(12));
        topic[from..to].iter().for_each(|value| apply(cache, value));
        cache.set_position(0, to as i64);
        if from < to && self.random.chance(30) {
            tier.snapshot = Some(cache.encode());
            let [own, latest] =
                [cache, &self.remote.latest].map(|it| it.logs().flat_map(|log| log.segments()));
            hold!(
                51,
                to < topic.len() || tier.lost_records > 0 || own.eq(latest),
                "the remote metadata of node {} differs from the topic",
                node + 1
            );
        }
    }
}
