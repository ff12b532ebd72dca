//! Retention and DeleteRecords on a topic without tiered storage, and the checkpoints that DeleteRecords waits for.

use ottla_log::CheckpointEntry;
use ottla_metadata::image::config::BROKER;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_replica::RecordedDeletion;

use super::plan::FaultKind;
use super::rpc::{Key, NodeRequest};
use super::world::World;

/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The partitions whose log start offsets are collected, their entries, and the truncation count at that time.
pub type PendingLogStarts = (Vec<Key>, Vec<CheckpointEntry>, u64);

impl World {
    /// Runs a broker's background work for deletions, and sometimes starts one.
    pub(super) fn tick_deletions(&mut self, node: usize) {
        self.checkpoint_log_starts(node);
        self.update_recorded_deletions(node);
        if !self.injecting_faults || self.plan.tier.is_some() {
            return;
        }
        if self.plan.faults.contains(&FaultKind::Retention) && self.random.chance(30) {
            self.apply_retention(node);
        }
        if self.plan.faults.contains(&FaultKind::DeleteRecords) && self.random.chance(20) {
            self.request_deletion(node);
        }
    }

    fn keys_on(&self, node: usize) -> Vec<Key> {
        let process = self.nodes[node].process.as_ref().filter(|_| self.nodes[node].has_power());
        process.map_or(Vec::new(), |it| it.partitions.keys().copied().collect())
    }

    /// Applies retention to all replicas of a node.
    pub(super) fn apply_retention(&mut self, node: usize) {
        for key in self.keys_on(node) {
            let wall_ms = self.nodes[node].time(self.now).wall;
            let Some(partition) = self.nodes[node].partition(key) else { return };
            let is_sound = partition.is_sound();
            self.rules.retention_due(partition, wall_ms, &self.plan);
            let deleted = self.with(node, key, |partition, host| {
                let segments = partition.replica.apply_retention(None, wall_ms, host)?;
                partition.log().dir().remove_deleted_files(wall_ms)?;
                Ok::<_, ottla_log::Error>((segments, partition.log().log_start()))
            });
            match deleted {
                Some(Ok((1.., start))) => {
                    self.note(format_args!("{} applies retention: -{} starts at {start}", node + 1, key.1));
                }
                Some(Err(error)) if is_sound => self.failed(node, &error.to_string()),
                _ => {}
            }
        }
    }

    /// Sends DeleteRecords for the partitions that a node leads. Half of the requests delete all committed records.
    pub(super) fn request_deletion(&mut self, node: usize) {
        for key in self.keys_on(node) {
            let partition = self.nodes[node].partition(key);
            let Some(leader) = partition.filter(|it| it.replica.leader().is_some() && !it.is_deleting())
            else {
                continue;
            };
            let (start, end) = (leader.log().log_start(), leader.log().high_watermark());
            let offset = self.random.between(start, 2 * end - start).min(end);
            self.rules.deletion_requested(leader, offset);
            self.note(format_args!("{} deletes the records of -{} before {offset}", node + 1, key.1));
            let _ = self.at_broker(node, key, |partition, host| partition.delete_records(offset, host));
        }
    }

    /// Records the deletions that wait below the minimum ISR, and removes the records that are no longer needed.
    fn update_recorded_deletions(&mut self, node: usize) {
        let mut configs = Vec::new();
        for key in self.keys_on(node) {
            let Some(partition) = self.nodes[node].partition(key) else { continue };
            let settings = partition.shared.settings.borrow().clone();
            let own = RecordedDeletion::all(&settings).filter(|it| (it.topic_id, it.index) == key);
            let outlived = own.filter(|it| partition.replica.has_outlived(it));
            configs.extend(outlived.map(|it| AlterableConfig {
                name: it.key(),
                config_operation: DELETE,
                value: None,
            }));
            if partition.is_deleting() {
                let needed = self.with(node, key, |partition, host| partition.poll_deletion(host)).flatten();
                configs.extend(needed.map(|it| AlterableConfig {
                    name: it.key(),
                    config_operation: SET,
                    value: Some(it.leader_epoch.to_string()),
                }));
            }
        }
        if !configs.is_empty() && self.random.chance(300) {
            let resources =
                vec![AlterConfigsResource { resource_type: BROKER, resource_name: String::new(), configs }];
            self.administer(NodeRequest::AlterConfigs(IncrementalAlterConfigsRequest {
                resources,
                validate_only: false,
            }));
        }
    }

    /// Offsets are collected on one tick and written on a later one, unless fsync is stalled.
    fn checkpoint_log_starts(&mut self, node: usize) {
        let is_stalled = self.is_fsync_stalled(node);
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some((keys, entries, truncations)) = process.log_starts.take_if(|_| !is_stalled) else {
            if process.log_starts.is_none() {
                let due = process.partitions.values_mut().filter_map(|partition| {
                    let offset = partition.replica.begin_log_start_checkpoint()?;
                    Some((partition.key, partition.entry(offset)))
                });
                let (keys, entries): (Vec<Key>, Vec<CheckpointEntry>) = due.unzip();
                let truncations = process.checkpoints.borrow().truncations();
                process.log_starts = (!keys.is_empty()).then_some((keys, entries, truncations));
                // Saving the leader epochs may have failed.
                if let Err(error) = process.dir.check() {
                    self.failed(node, &error.to_string());
                }
            }
            return;
        };
        let written = process.checkpoints.borrow_mut().set_log_starts(&entries, truncations);
        match written {
            Ok(is_written) => {
                for key in keys {
                    self.with(node, key, |partition, _| {
                        partition.replica.end_log_start_checkpoint(is_written)
                    });
                }
            }
            Err(error) => self.failed(node, &error.to_string()),
        }
    }
}
