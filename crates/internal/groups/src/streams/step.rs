//! State changes specific to streams groups: member and topology updates, assignment and reconciliation.

use std::collections::BTreeMap;

use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::streams_group_member_metadata_value::{
    Endpoint, KeyValue, StreamsGroupMemberMetadataValue,
};
use ottla_protocol::coordinator_records::streams_group_metadata_value::{
    LastAssignmentConfig, StreamsGroupMetadataValue,
};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest, TaskIds};

use super::StreamsGroup;
use super::assignor::{StreamsMember, SubtopologySpec, Warmups, assign};
use super::internal_topics::configure;
use super::kind::{AssignedSubtopology, Streams, TaskRole, Tasks};
use super::request::StreamsConfig;
use super::roles;
use super::topology::{is_same, stored};
use crate::modern::{
    Assignment, Change, GroupMetadata, PartitionEpochs, RebalanceTimer, Reconciler, RequestError, Sender,
    StepBuilder, Targets, Topics, UnknownMemberState, collected, reject,
};

/// A config key stored with an assignment that has warm-up tasks. Apache Kafka would never finish those
/// tasks; the extra key makes it see a config change and reassign.
const WARMUPS: &str = "num.warmup.replicas";

impl StepBuilder<'_, Streams> {
    /// Updates a member's metadata from its heartbeat. Returns whether that requires a new assignment; a
    /// static member that merely rejoins does not.
    pub(super) fn update_member(
        &mut self,
        sender: Sender<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> bool {
        let old = self.group.members.get(&request.member_id);
        let mut member = old.cloned().unwrap_or_else(|| StreamsGroupMemberMetadataValue {
            instance_id: None,
            rack_id: None,
            ..Default::default()
        });
        if request.instance_id.is_some() {
            member.instance_id.clone_from(&request.instance_id);
        }
        if request.rack_id.is_some() || request.member_epoch == 0 {
            member.rack_id.clone_from(&request.rack_id);
        }
        if request.rebalance_timeout_ms != -1 {
            member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if let Some(topology) = &request.topology {
            member.topology_epoch = topology.epoch;
        }
        if let Some(process) = &request.process_id {
            member.process_id.clone_from(process);
        }
        if request.user_endpoint.is_some() || request.member_epoch == 0 {
            let endpoint = request.user_endpoint.as_ref();
            member.user_endpoint =
                endpoint.map(|endpoint| Endpoint { host: endpoint.host.clone(), port: endpoint.port });
        }
        if let Some(tags) = &request.client_tags {
            // The last one counts where a key comes twice.
            let tags: BTreeMap<&String, &String> = tags.iter().map(|tag| (&tag.key, &tag.value)).collect();
            let tag = |(key, value): (&String, &String)| KeyValue { key: key.clone(), value: value.clone() };
            member.client_tags = tags.into_iter().map(tag).collect();
        }
        member.client_id = sender.client_id.to_owned();
        member.client_host = sender.client_host.to_owned();
        if old == Some(&member) {
            return false;
        }
        let works_elsewhere = |old: &StreamsGroupMemberMetadataValue| {
            old.topology_epoch != member.topology_epoch
                || old.rack_id != member.rack_id
                || old.client_tags != member.client_tags
                || old.process_id != member.process_id
        };
        let is_new = request.instance_id.is_none() || old.is_none_or(works_elsewhere);
        self.write(Change::Member(request.member_id.clone(), Some(member)));
        is_new
    }

    /// Stores the first member's topology. Later members must have the same or an older one.
    pub(super) fn update_topology(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(), RequestError> {
        let Some(new) = request.topology.as_ref().map(stored) else { return Ok(()) };
        match &self.group.own.topology {
            None => self.write(Change::Own(Some(new))),
            Some(known) if known.epoch > new.epoch || is_same(known, &new) => {}
            Some(_) => return reject(ErrorCode::InvalidRequest, "Topology updates are not supported yet."),
        }
        Ok(())
    }

    /// Refreshes the topic metadata if it may be stale. Bumps the group epoch if the topics or assignment
    /// configs changed, or if `is_new`.
    pub(super) fn follow(
        &mut self,
        is_new: bool,
        topics: &dyn Topics,
        config: &StreamsConfig,
    ) -> Result<(), RequestError> {
        let group = &mut *self.group;
        let Some(topology) = &group.own.topology else {
            // The topology record is missing from the log.
            return reject(ErrorCode::UnknownMemberId, "The group has no topology. The member must rejoin.");
        };
        let mut metadata_hash = group.metadata.metadata_hash();
        if group.needs_metadata_refresh || group.own.configured.is_none() {
            metadata_hash = group.hash(topics);
            if metadata_hash != group.metadata.metadata_hash() || group.own.configured.is_none() {
                group.own.configured = Some(configure(topology, topics)?);
            }
            group.needs_metadata_refresh = false;
        }
        let is_ready = group.own.configured.as_ref().is_some_and(|it| it.blocking_status.is_none());
        let standbys = ("num.standby.replicas", config.num_standby_replicas.to_string());
        let tags = ("rack.aware.assignment.tags", config.rack_aware_assignment_tags.join(","));
        let settings = [standbys, tags].into_iter().filter(|(_, value)| !value.is_empty());
        let warmups = group.metadata.last_assignment_configs.iter().flatten().filter(|it| it.key == WARMUPS);
        let metadata = StreamsGroupMetadataValue {
            metadata_hash,
            validated_topology_epoch: if is_ready { topology.epoch } else { -1 },
            last_assignment_configs: Some(settings.map(noted).chain(warmups.cloned()).collect()),
            ..group.metadata.clone()
        };
        if is_new || metadata != group.metadata {
            let epoch = group.epoch() + 1;
            self.begin_epoch(metadata.in_epoch(epoch, metadata_hash));
        }
        Ok(())
    }

    /// Bumps the group epoch when a member has finished a warm-up, so that the task moves.
    pub(super) fn follow_warmups(&mut self, id: &str, wall_ms: i64, config: &StreamsConfig) {
        let (group, nothing) = (&*self.group, PartitionEpochs::new());
        let (worker, warmups) = (group.worker(id, &nothing), group.warmups(wall_ms, config));
        let mut target = group.targets.get(id).into_iter().flatten();
        let is_warm = target.any(|((role, part), tasks)| {
            *role == TaskRole::Warmup && tasks.iter().any(|task| warmups.is_ready(&worker, part, *task))
        });
        if is_warm && group.epoch() == group.target_epoch() {
            self.raise_epoch(group.metadata.metadata_hash());
        }
    }

    /// Computes the target assignment inline, if it is due and not offloaded.
    pub(super) fn assign_tasks(&mut self, wall_ms: i64, topics: &dyn Topics, config: &StreamsConfig) {
        let group = &*self.group;
        if group.is_assignment_due(wall_ms, config.assignment_interval_ms)
            && (!config.offloads || group.is_smaller_than(config.offload_from, topics))
        {
            let targets = group.assignment(wall_ms, config).run();
            self.note_tasks(wall_ms, targets, config);
        }
    }

    /// Stores new target assignments, and records whether they contain warm-up tasks.
    pub(crate) fn note_tasks(&mut self, wall_ms: i64, targets: Targets<Streams>, config: &StreamsConfig) {
        let group = &*self.group;
        let mut metadata = group.metadata.clone();
        if let Some(settings) = &mut metadata.last_assignment_configs {
            settings.retain(|it| it.key != WARMUPS);
            let all = group.members.keys().filter_map(|id| targets.of(group, id));
            if all.flat_map(Tasks::keys).any(|(role, _)| *role == TaskRole::Warmup) {
                settings.push(noted((WARMUPS, config.num_warmup_replicas.to_string())));
            }
        }
        if metadata != group.metadata {
            self.write(Change::Group(Some(metadata)));
        }
        self.assign(wall_ms, targets);
    }

    /// Reconciles the member with its target, which counts as empty unless `has_target`.
    pub(super) fn reconcile_member(
        &mut self,
        id: &str,
        has_target: bool,
        owned: Option<&Tasks>,
    ) -> Result<RebalanceTimer, UnknownMemberState> {
        let group = &self.group;
        let target = group.targets.get(id).filter(|_| has_target).cloned().unwrap_or_default();
        let reconciler =
            Reconciler { epoch: group.target_epoch(), target: &target, new_subscription: None, owned };
        let current = group.currents.get(id).cloned().unwrap_or_default();
        let next =
            roles::next(&reconciler, &current, |place, partition| group.is_free_for(id, place, partition))?;
        Ok(self.put_current(id, next))
    }
}

fn noted((key, value): (&str, String)) -> LastAssignmentConfig {
    LastAssignmentConfig { key: key.to_owned(), value }
}

impl StreamsGroup {
    /// Prepares the computation of the next target assignment. It is empty while topics are missing.
    pub(crate) fn assignment(&self, wall_ms: i64, config: &StreamsConfig) -> Assignment<Streams> {
        let configured = self.own.configured.as_ref().filter(|it| it.blocking_status.is_none());
        let topology = self.own.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut parts: Vec<(String, i32, bool)> = topology
            .filter_map(|part| {
                let tasks = *configured?.tasks.get(&part.subtopology_id)?;
                Some((part.subtopology_id.clone(), tasks, !part.state_changelog_topics.is_empty()))
            })
            .collect();
        parts.stable_sort_by(|one, another| one.0.cmp(&another.0));
        let nothing = PartitionEpochs::new();
        let workers = self.members.keys().map(|id| self.worker(id, &nothing));
        let workers: Vec<_> =
            workers.map(|it| (it.process.to_owned(), it.has.clone(), it.progress.cloned())).collect();
        let copies = usize::try_from(config.num_standby_replicas).unwrap_or(0);
        let warmups = self.warmups(wall_ms, config);
        self.assignment_by(move |_| {
            let parts = parts.iter().map(|(id, tasks, state)| SubtopologySpec {
                id,
                tasks: *tasks,
                is_stateful: *state,
            });
            let workers = workers.iter();
            let workers =
                workers.map(|(process, has, far)| StreamsMember { process, has, progress: far.as_ref() });
            assign(&workers.collect::<Vec<_>>(), &parts.collect::<Vec<_>>(), copies, warmups)
        })
    }

    /// Returns a member as input to the assignor. `nothing` is used if it has no current assignment.
    fn worker<'a>(
        &'a self,
        id: &str,
        nothing: &'a PartitionEpochs<AssignedSubtopology>,
    ) -> StreamsMember<'a> {
        StreamsMember {
            process: self.members.get(id).map_or("", |member| &member.process_id),
            has: self.currents.get(id).map_or(nothing, |current| &current.assigned),
            progress: self.own.progress.get(id),
        }
    }

    fn warmups(&self, wall_ms: i64, config: &StreamsConfig) -> Warmups {
        Warmups {
            max_concurrent: usize::try_from(config.num_warmup_replicas).unwrap_or(0),
            acceptable_lag: config.acceptable_recovery_lag,
            stall_timeout_ms: 2 * i64::from(config.task_offset_interval_ms),
            assigned_ms: self.targeted.assignment_timestamp,
            wall_ms,
        }
    }
}

/// Returns the tasks that the sender reports as owned.
pub(crate) fn owned(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    fn of_role(role: TaskRole, tasks: &[TaskIds]) -> impl Iterator<Item = (AssignedSubtopology, Vec<i32>)> {
        tasks.iter().map(move |it| ((role, it.subtopology_id.clone()), it.partitions.clone()))
    }
    let active = of_role(TaskRole::Active, request.active_tasks.as_ref()?);
    let standby = of_role(TaskRole::Standby, request.standby_tasks.as_ref()?);
    let warmup = of_role(TaskRole::Warmup, request.warmup_tasks.as_ref()?);
    Some(collected(active.into_iter().chain(standby).chain(warmup)))
}
