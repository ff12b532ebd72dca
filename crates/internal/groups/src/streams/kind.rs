//! State specific to streams groups, and their records (types 17 to 23 of `__consumer_offsets`).

use std::collections::BTreeMap;

use ottla_protocol::coordinator_records::streams_group_current_member_assignment_value::{
    StreamsGroupCurrentMemberAssignmentValue, TaskIds as HeldTaskIds,
};
use ottla_protocol::coordinator_records::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use ottla_protocol::coordinator_records::streams_group_metadata_value::StreamsGroupMetadataValue;
use ottla_protocol::coordinator_records::streams_group_target_assignment_member_value::{
    StreamsGroupTargetAssignmentMemberValue, TaskIds,
};
use ottla_protocol::coordinator_records::streams_group_topology_value::StreamsGroupTopologyValue;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_protocol::wire::Message;

use super::holders::TaskOwners;
use super::internal_topics::Configured;
use super::offsets::Progress;
use super::topology::{required_topics, source_topics};
use crate::api::Record;
use crate::modern::{
    Current, GroupMetadata, Kind, MemberState, PartitionEpochs, Partitions, collected, plain,
};
use crate::record::{ReplayError, of_group, read_optional};

/// The role in which a member runs a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskRole {
    /// The member processes the task's records.
    Active,
    /// The member keeps a replica of the task's state.
    Standby,
    /// The member restores the task's state in order to become active.
    Warmup,
}

/// The key that a member's tasks are grouped by: a role and a subtopology id.
pub type AssignedSubtopology = (TaskRole, String);
/// Tasks of several subtopologies and roles.
pub type Tasks = Partitions<AssignedSubtopology>;

/// The first member state code in streams records. Consumer groups start at 0.
const FIRST_STATE: i8 = 1;

/// State specific to streams groups: the topology and the data derived from it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Streams {
    pub(super) topology: Option<StreamsGroupTopologyValue>,
    /// The topology as last resolved against the cluster's topics.
    pub(super) configured: Option<Configured>,
    /// The member that requested an application shutdown.
    pub(super) shutdown_by: Option<String>,
    /// The endpoint information epoch, bumped when a member's endpoint or its tasks change.
    pub(super) endpoint_epoch: i32,
    /// The task offsets that each member reported.
    pub(super) progress: BTreeMap<String, Progress>,
    pub(super) holders: TaskOwners,
}

impl GroupMetadata for StreamsGroupMetadataValue {
    fn epoch(&self) -> i32 {
        self.epoch
    }

    fn metadata_hash(&self) -> i64 {
        self.metadata_hash
    }

    fn in_epoch(&self, epoch: i32, metadata_hash: i64) -> Self {
        StreamsGroupMetadataValue { epoch, metadata_hash, ..self.clone() }
    }
}

/// Returns the assignment epoch to store. Records have one only for active tasks, which commit offsets.
fn noted(role: TaskRole, epoch: i32) -> i32 {
    if role == TaskRole::Active { epoch } else { 0 }
}

/// The tasks of one role, by subtopology.
pub(super) fn in_role(tasks: &Tasks, role: TaskRole) -> impl Iterator<Item = (String, Vec<i32>)> {
    let of_role = tasks.iter().filter(move |((of, _), _)| *of == role);
    of_role.map(|((_, subtopology), partitions)| (subtopology.clone(), partitions.iter().copied().collect()))
}

impl Kind for Streams {
    const NAME: &'static str = "streams";
    const TARGET_EPOCH: i16 = 20;
    /// The topology determines the topics, regardless of the members.
    const IS_READ_FOR_MEMBERS: bool = false;
    const IS_ASSIGNED_WHEN_EMPTY: bool = true;

    type Metadata = StreamsGroupMetadataValue;
    type Member = StreamsGroupMemberMetadataValue;
    type AssignmentKey = AssignedSubtopology;
    type TargetValue = StreamsGroupTargetAssignmentMemberValue;
    type CurrentValue = StreamsGroupCurrentMemberAssignmentValue;
    type Own = Option<StreamsGroupTopologyValue>;
    type Response = StreamsGroupHeartbeatResponse;
    /// Topics to be created.
    type Task = Vec<CreatableTopic>;

    fn target_of(value: StreamsGroupTargetAssignmentMemberValue) -> Tasks {
        let of_role = |role, tasks: Vec<TaskIds>| {
            tasks.into_iter().map(move |it| ((role, it.subtopology_id), it.partitions))
        };
        let active = of_role(TaskRole::Active, value.active_tasks);
        let standby = of_role(TaskRole::Standby, value.standby_tasks);
        collected(active.chain(standby).chain(of_role(TaskRole::Warmup, value.warmup_tasks)))
    }

    fn target_value(target: &Tasks) -> StreamsGroupTargetAssignmentMemberValue {
        let tasks = |role| {
            let of_subtopology = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions };
            in_role(target, role).map(of_subtopology).collect()
        };
        StreamsGroupTargetAssignmentMemberValue {
            active_tasks: tasks(TaskRole::Active),
            standby_tasks: tasks(TaskRole::Standby),
            warmup_tasks: tasks(TaskRole::Warmup),
        }
    }

    fn current_of(value: StreamsGroupCurrentMemberAssignmentValue) -> Current<AssignedSubtopology> {
        let epoch = value.member_epoch;
        let held = |active, standby, warmup| {
            let mut all = PartitionEpochs::new();
            let roles =
                [(TaskRole::Active, active), (TaskRole::Standby, standby), (TaskRole::Warmup, warmup)];
            for (role, tasks) in roles {
                let tasks: Vec<HeldTaskIds> = tasks;
                for of in tasks.into_iter().filter(|of| !of.partitions.is_empty()) {
                    // Kafka before 4.3 did not write assignment epochs.
                    let epochs = of.assignment_epochs.filter(|epochs| epochs.len() == of.partitions.len());
                    let epochs = epochs.unwrap_or_else(|| vec![epoch.max(0); of.partitions.len()]);
                    let epochs = epochs.into_iter().map(|epoch| noted(role, epoch));
                    let held: &mut BTreeMap<i32, i32> = all.entry((role, of.subtopology_id)).or_default();
                    held.extend(of.partitions.into_iter().zip(epochs));
                }
            }
            all
        };
        Current {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::of(value.state, FIRST_STATE),
            assigned: held(value.active_tasks, value.standby_tasks, value.warmup_tasks),
            revoking: held(
                value.active_tasks_pending_revocation,
                value.standby_tasks_pending_revocation,
                value.warmup_tasks_pending_revocation,
            ),
        }
    }

    fn current_value(current: &Current<AssignedSubtopology>) -> StreamsGroupCurrentMemberAssignmentValue {
        let active = |held: &PartitionEpochs<AssignedSubtopology>| {
            let tasks = held.iter().filter(|((role, _), _)| *role == TaskRole::Active);
            let of_subtopology =
                |((_, id), partitions): (&AssignedSubtopology, &BTreeMap<i32, i32>)| HeldTaskIds {
                    subtopology_id: id.clone(),
                    partitions: partitions.keys().copied().collect(),
                    assignment_epochs: Some(partitions.values().copied().collect()),
                };
            tasks.map(of_subtopology).collect()
        };
        let others = |held: &PartitionEpochs<AssignedSubtopology>, role| {
            let of_subtopology = |(subtopology_id, partitions)| HeldTaskIds {
                subtopology_id,
                partitions,
                ..Default::default()
            };
            in_role(&plain(held), role).map(of_subtopology).collect()
        };
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state: current.state.code(FIRST_STATE),
            active_tasks: active(&current.assigned),
            standby_tasks: others(&current.assigned, TaskRole::Standby),
            warmup_tasks: others(&current.assigned, TaskRole::Warmup),
            active_tasks_pending_revocation: active(&current.revoking),
            standby_tasks_pending_revocation: others(&current.revoking, TaskRole::Standby),
            warmup_tasks_pending_revocation: others(&current.revoking, TaskRole::Warmup),
        }
    }

    fn own_of(record_type: i16, _: String, value: Option<&[u8]>) -> Result<Option<Self::Own>, ReplayError> {
        match record_type {
            StreamsGroupTopologyValue::KEY => read_optional(record_type, value).map(Some),
            _ => Ok(None),
        }
    }

    fn own_record(topology: &Self::Own, group: &str) -> Record {
        of_group(StreamsGroupTopologyValue::KEY, group, None, topology.as_ref())
    }

    fn apply(&mut self, topology: Self::Own) -> Self::Own {
        self.configured = None;
        std::mem::replace(&mut self.topology, topology)
    }

    fn tombstones(&self) -> [Vec<Self::Own>; 2] {
        [Vec::new(), vec![None]]
    }

    fn topic_names<'a>(
        &'a self,
        _: &'a BTreeMap<String, StreamsGroupMemberMetadataValue>,
    ) -> impl Iterator<Item = &'a str> {
        self.topology.iter().flat_map(required_topics)
    }

    fn reads(&self, members: &BTreeMap<String, StreamsGroupMemberMetadataValue>, topic: &str) -> bool {
        let mut sources = self.topology.iter().flat_map(source_topics);
        !members.is_empty() && sources.any(|(_, name)| name == topic)
    }

    fn state(&self, metadata: &StreamsGroupMetadataValue) -> Option<&'static str> {
        let epoch = self.topology.as_ref().map(|topology| topology.epoch);
        (epoch != Some(metadata.validated_topology_epoch)).then_some("NotReady")
    }

    fn heartbeat_interval_ms(response: &mut StreamsGroupHeartbeatResponse) -> &mut i32 {
        &mut response.heartbeat_interval_ms
    }

    fn prepares(&self) -> Option<bool> {
        // Clients fail after a few heartbeat intervals without their source topics, so the interval must not
        // shrink then.
        let configured = self.configured.as_ref()?;
        let is_made = !configured.missing.is_empty();
        (is_made || configured.blocking_status.is_none()).then_some(is_made)
    }

    fn member_changed(
        &mut self,
        id: &str,
        _: Option<&StreamsGroupMemberMetadataValue>,
        new: Option<&StreamsGroupMemberMetadataValue>,
    ) {
        if new.is_none() {
            self.progress.remove(id);
        }
    }

    fn current_changed(
        &mut self,
        id: &str,
        old: Option<&Current<AssignedSubtopology>>,
        new: Option<&Current<AssignedSubtopology>>,
    ) {
        self.holders.follow(id, old, new);
    }

    /// Keeps the reported task offsets and shutdown requests, because members do not resend them.
    fn step_taken_back(&mut self) {
        self.configured = None;
    }

    fn forget_unlogged(&mut self) {
        (self.configured, self.shutdown_by, self.endpoint_epoch) = (None, None, 0);
        self.progress.clear();
    }

    fn given_in((role, _): &AssignedSubtopology, epoch: i32) -> i32 {
        noted(*role, epoch)
    }

    fn rebalance_timeout_ms(member: &StreamsGroupMemberMetadataValue) -> i32 {
        member.rebalance_timeout_ms
    }

    fn is_static(member: &StreamsGroupMemberMetadataValue) -> bool {
        member.instance_id.is_some()
    }
}
