//! A broker's periodic work: replica fetching, AlterPartition requests, checkpoints, and closing its logs.

use std::collections::BTreeMap;

use ottla_controller::LocalBroker;
use ottla_log::CheckpointKind;
use ottla_metadata::decide::{LogEnd, log_end_report};
use ottla_metadata::image::directory::LOST;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AssignReplicasToDirsRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_request as dirs;
use ottla_replica::{FollowerRequest, Replica, alter_partition, altered_partitions};
use ottla_replication::leader::{self, AlterIsrError};

use super::partition::{BACKOFF_MS, Partition, ReplicaHost};
use super::rpc::{Fetched, Key, NodeRequest, NodeResponse, Party, Purpose};
use super::world::World;

/// The request timeout.
pub const REQUEST_TIMEOUT_MS: i64 = 1_500;
/// The interval between AssignReplicasToDirs requests.
const REPORT_MS: i64 = 1_000;
/// The checkpoint interval.
const CHECKPOINT_MS: i64 = 3_000;

/// The pause between two fetches of a throttled replica.
const THROTTLE_MS: i64 = 1_000;

impl World {
    /// Runs a process's periodic work.
    pub(super) fn tick(&mut self, node: usize) {
        self.run_periodic_tasks(node);
        self.watch_brokers(node);
        let Some(process) = &self.nodes[node].process else { return };
        if !process.lifecycle.is_broker || process.closed.is_some() {
            return;
        }
        self.poll_lifecycle(node);
        self.poll_queued_appends(node);
        self.read_pipelines(node);
        self.report_directories(node);
        self.report_log_ends(node);
        self.propose_changes(node);
        let keys: Vec<Key> = match &self.nodes[node].process {
            Some(process) => process.partitions.keys().copied().collect(),
            None => return,
        };
        for key in keys {
            self.with(node, key, |partition, around| {
                if partition.next_poll <= around.now_ms {
                    let most = around.lag_ms / 2;
                    let next = partition.replica.poll(around).map_or(most, |next| next.min(most));
                    partition.next_poll = around.now_ms + next;
                }
            });
            self.go_on_fetching(node, key);
        }
        self.tick_repairs(node);
        self.expire_txn_requests(node);
        self.tick_shards(node);
        self.tick_shares(node);
        self.run_flushes(node);
        self.compact(node);
        self.tick_tier(node);
        self.tick_deletions(node);
        self.write_checkpoints(node);
    }

    /// Reports the replicas whose log directory differs from the controller's record.
    fn report_directories(&mut self, node: usize) {
        let (now, id, dir_id) = (self.now, self.nodes[node].id(), self.nodes[node].dir_id);
        let Some(process) = &mut self.nodes[node].process else { return };
        if !process.lifecycle.serving || process.lifecycle.report_at > now {
            return;
        }
        process.lifecycle.report_at = now + REPORT_MS;
        self.handle_damaged_logs(node);
        let Some(process) = &self.nodes[node].process else { return };
        let misplaced = |partition: &Partition| {
            let (topic_id, partition_index) = partition.key;
            let registered = process.image.topics.by_id(topic_id)?.partition(partition_index)?;
            let is_withdrawn = partition.replica.must_resign()
                || (partition.replica.is_damaged() && LocalBroker::withdraws_damaged_replica(id, registered));
            let actual = if is_withdrawn { LOST } else { dir_id };
            let topic =
                dirs::TopicData { topic_id, partitions: vec![dirs::PartitionData { partition_index }] };
            (registered.directory(id)? != actual)
                .then(|| dirs::DirectoryData { id: actual, topics: vec![topic] })
        };
        let directories: Vec<_> = process.partitions.values().filter_map(misplaced).collect();
        let (Some(controller), false) = (process.controller(), directories.is_empty()) else { return };
        let request =
            AssignReplicasToDirsRequest { broker_id: id, broker_epoch: process.lifecycle.epoch, directories };
        let party = Party::Node { index: node, incarnation: self.nodes[node].incarnation };
        self.send(party, controller, NodeRequest::AssignDirs(request), Purpose::Nothing);
    }

    /// Reports the log ends that elections wait for.
    fn report_log_ends(&mut self, node: usize) {
        let (now, id, incarnation) = (self.now, self.nodes[node].id(), self.nodes[node].incarnation);
        let Some(process) = self.nodes[node].process.as_mut().filter(|it| it.log_ends_at <= now) else {
            return;
        };
        let log_end = |topic_id, index| match process.partitions.get(&(topic_id, index)) {
            Some(it) => {
                let ends = it.replica.log_ends_for_election()?;
                Some(ends.into_iter().map(|(epoch, offset)| LogEnd { epoch, offset }).collect())
            }
            None => process.damaged.contains(&(topic_id, index)).then(|| vec![LogEnd::NONE]),
        };
        let report = log_end_report(&process.image, &[], (id, process.lifecycle.epoch), log_end);
        let Some((report, controller)) = report.zip(process.controller()) else { return };
        process.log_ends_at = now + BACKOFF_MS;
        let party = Party::Node { index: node, incarnation };
        self.send(party, controller, NodeRequest::AlterPartition(report), Purpose::Nothing);
    }

    fn propose_changes(&mut self, node: usize) {
        let (now, id, incarnation) = (self.now, self.nodes[node].id(), self.nodes[node].incarnation);
        let Some(process) = &mut self.nodes[node].process else { return };
        if let Some((_, _, late)) =
            process.proposing.take_if(|(_, since, _)| now - *since > REQUEST_TIMEOUT_MS)
        {
            for (key, proposal) in late {
                self.with(node, key, |partition, around| {
                    partition.replica.handle_alter_partition_response(
                        &proposal,
                        leader::AlterPartitionResult::Refused(AlterIsrError::Other),
                        around,
                    );
                });
            }
        }
        let Some(process) = &mut self.nodes[node].process else { return };
        if process.proposing.is_some() || process.to_propose.is_empty() {
            return;
        }
        let Some(controller) = process.controller() else { return };
        let proposals = std::mem::take(&mut process.to_propose);
        let named = proposals.iter().map(|(key, proposal)| (*key, proposal));
        let request = alter_partition(id, process.lifecycle.epoch, named);
        let party = Party::Node { index: node, incarnation };
        let purpose = Purpose::Proposals;
        let number = self.send(party, controller, NodeRequest::AlterPartition(request), purpose);
        if let Some(process) = &mut self.nodes[node].process {
            process.proposing = Some((number, now, proposals));
        }
    }

    fn handle_isr_response(&mut self, node: usize, number: u64, answer: NodeResponse) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some((_, _, proposals)) = process.proposing.take_if(|(asked, _, _)| *asked == number) else {
            return;
        };
        let answers = match answer {
            NodeResponse::Altered(response) => altered_partitions(&response),
            _ => BTreeMap::new(),
        };
        for (key, proposal) in proposals {
            let answer = answers
                .get(&key)
                .cloned()
                .unwrap_or(leader::AlterPartitionResult::Refused(AlterIsrError::Other));
            self.with(node, key, |partition, around| {
                partition.replica.handle_alter_partition_response(&proposal, answer, around);
            });
        }
    }

    /// Sends the follower's next request to the leader, unless one is in flight.
    pub(super) fn go_on_fetching(&mut self, node: usize, key: Key) {
        let (now, id, incarnation) = (self.now, self.nodes[node].id(), self.nodes[node].incarnation);
        let Some(process) = &mut self.nodes[node].process else { return };
        let broker_epoch = process.lifecycle.epoch;
        let Some(partition) = process.partitions.get_mut(&key) else { return };
        if let Some((_, since)) = partition.in_flight {
            if now - since <= REQUEST_TIMEOUT_MS {
                return;
            }
            partition.in_flight = None;
        }
        if partition.rests_until > now {
            return;
        }
        let asked = self.with(node, key, |partition, around| {
            let question = partition.replica.next_request(around);
            partition.replica.follower().map(|follower| (follower.leader(), question))
        });
        let Some(Some((leader, question))) = asked else { return };
        let (ask, purpose) = match question {
            FollowerRequest::Fetch(fetch) => (
                NodeRequest::Fetch { key, replica: id, broker_epoch, fetch },
                Purpose::Fetch { key, asked: fetch },
            ),
            FollowerRequest::Offset(query) => {
                (NodeRequest::Offset { key, query }, Purpose::Offset { key, asked: query })
            }
            FollowerRequest::Wait { .. } | FollowerRequest::Nothing => return,
        };
        let number = self.send(Party::Node { index: node, incarnation }, leader as usize - 1, ask, purpose);
        let process = self.nodes[node].process.as_mut();
        if let Some(partition) = process.and_then(|it| it.partitions.get_mut(&key)) {
            partition.in_flight = Some((number, now));
        }
    }

    /// Handles a response to this node.
    pub(super) fn told(&mut self, node: usize, number: u64, purpose: Purpose, answer: NodeResponse) {
        match purpose {
            Purpose::BrokerLifecycle => self.handle_lifecycle_response(node, number, answer),
            Purpose::Proposals => self.handle_isr_response(node, number, answer),
            Purpose::Fetch { key, asked } => {
                if matches!(answer, NodeResponse::Fetched(Err(ErrorCode::OffsetMovedToTieredStorage))) {
                    self.begin_follower_start(node, key, asked);
                }
                let reached = matches!(answer, NodeResponse::Fetched(_));
                self.answered_follower(node, key, number, reached, |replica, around| {
                    let NodeResponse::Fetched(answer) = answer else { return };
                    let fetched = answer.as_ref().map(Fetched::borrowed).map_err(|error| *error);
                    replica.fetched(&asked, fetched, around);
                });
            }
            Purpose::Offset { key, asked } => {
                let reached = matches!(answer, NodeResponse::Offset(_));
                self.answered_follower(node, key, number, reached, |replica, around| {
                    let NodeResponse::Offset(answer) = answer else { return };
                    replica.handle_list_offsets_response(&asked, answer, around);
                });
            }
            Purpose::Repair { key } => self.handle_repair_response(node, key, number, answer),
            Purpose::TxnRequest => self.handle_txn_response(node, number, answer),
            Purpose::ShareState => self.handle_state_response(node, number, answer),
            Purpose::Write | Purpose::Pipelined { .. } | Purpose::Nothing => {}
        }
    }

    /// Handles a leader's response, or its absence if not `reached`. Responses from a former leader arrive
    /// here too.
    fn answered_follower(
        &mut self,
        node: usize,
        key: Key,
        number: u64,
        reached: bool,
        act: impl FnOnce(&mut Replica, &ReplicaHost<'_>),
    ) {
        let injecting_faults = self.injecting_faults;
        let is_below_local = self.with(node, key, |partition, around| {
            let is_awaited = partition.in_flight.take_if(|(asked, _)| *asked == number).is_some();
            if is_awaited && !reached {
                partition.rests_until = around.now_ms + BACKOFF_MS;
            }
            let local_start = partition.log().local_log_start();
            act(&mut partition.replica, around);
            // A new replica of a compacted topic is throttled, so that its leader often changes during the copy.
            let is_behind = partition.replica.follower().and_then(|it| it.lag()).is_some_and(|lag| lag > 0);
            if injecting_faults
                && is_behind
                && partition.replica.is_compacted()
                && partition.log().is_partial_copy()
            {
                partition.rests_until = around.now_ms + THROTTLE_MS;
            }
            partition.log().log_end() < local_start
        });
        if is_below_local == Some(true) {
            self.check_truncation_into_tier(node, key);
        }
        self.go_on_fetching(node, key);
    }

    /// Offsets are collected on one tick and written on the next.
    fn write_checkpoints(&mut self, node: usize) {
        let now = self.now;
        // Flush occasionally, as `flush.ms` would.
        let flushes = self.random.chance(300) && !self.is_fsync_stalled(node);
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut done = Ok(());
        for checkpoint in std::mem::take(&mut process.to_checkpoint) {
            done = done.and_then(|()| process.write_checkpoint(checkpoint));
        }
        if process.checkpoint_at <= now {
            process.checkpoint_at = now + CHECKPOINT_MS;
            for partition in process.partitions.values_mut() {
                if let Some(log) = partition.replica.log_mut().filter(|_| flushes && done.is_ok()) {
                    done = log.flush(now).map(drop);
                }
            }
            let kinds = [CheckpointKind::RecoveryPoint, CheckpointKind::HighWatermark];
            process.to_checkpoint = kinds.map(|kind| process.collect_checkpoint(kind)).into();
            if self.plan.deletes_records() {
                process.to_checkpoint.push(process.collect_checkpoint(CheckpointKind::LogStart));
            }
        }
        if let Err(error) = done {
            self.failed(node, &error.to_string());
        }
    }

    /// Closes the logs and shuts down the Raft replica.
    pub(super) fn close_partitions(&mut self, node: usize) {
        self.unload_shards(node);
        let Some(process) = &mut self.nodes[node].process else { return };
        if process.closed.is_some() {
            return;
        }
        process.cleaning = None;
        let unopened = |kind| process.unopened.entries(kind).collect::<Vec<_>>();
        let mut recovery_points = unopened(CheckpointKind::RecoveryPoint);
        let mut high_watermarks = unopened(CheckpointKind::HighWatermark);
        process.unchecked = !process.clean && !process.unopened.is_empty();
        let mut done = Ok(());
        for mut partition in std::mem::take(&mut process.partitions).into_values() {
            recovery_points.push(partition.entry(partition.log().stored_end()));
            high_watermarks.push(partition.entry(partition.log().high_watermark()));
            let log = partition.replica.end().expect("SIM: it is open");
            done = done.and(log.close_at_shutdown().map(drop));
        }
        process.closed = Some((recovery_points, high_watermarks));
        if let Err(error) = done {
            return self.failed(node, &error.to_string());
        }
        self.note(format_args!("{} has closed its logs", node + 1));
        self.step(node, |replica, time| replica.shutdown(time, 1_000));
    }
}
