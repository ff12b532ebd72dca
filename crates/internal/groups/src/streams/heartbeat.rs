//! StreamsGroupHeartbeat: members join, receive tasks and status codes, and leave. Each heartbeat is one
//! [`Step`].

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_heartbeat_response::{
    Status, StreamsGroupHeartbeatResponse, TaskIds,
};

use super::kind::{TaskRole, Tasks, in_role};
use super::request::StreamsConfig;
use super::roles;
use super::step::owned;
use super::{Step, StreamsGroup};
use crate::modern::{
    Current, LEAVE_GROUP_MEMBER_EPOCH, RebalanceTimer, RequestError, Sender, StepBuilder, Topics,
    UnknownMemberState, plain, reject,
};

/// Status codes of the response. Codes 1 to 3 are defined in `internal_topics`.
const STALE_TOPOLOGY: i8 = 0;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;
const MISSING_CLIENT_TAGS: i8 = 6;

fn status(status_code: i8, detail: impl Into<String>) -> Status {
    Status { status_code, status_detail: detail.into() }
}

impl StreamsGroup {
    /// Handles a heartbeat that has passed [`check`](super::check). `is_delayed` is true during the initial
    /// rebalance delay.
    ///
    /// If the group does not exist, the caller [creates it](StreamsGroup::new) for a joining member and
    /// returns GROUP_ID_NOT_FOUND to any other.
    ///
    /// # Errors
    /// Fails if the member is unknown or fenced, the group is full, or the topology or tasks do not match the
    /// group's. The group is then unchanged.
    pub fn heartbeat(
        &mut self,
        sender: Sender<'_>,
        request: &StreamsGroupHeartbeatRequest,
        topics: &dyn Topics,
        config: &StreamsConfig,
        is_delayed: bool,
    ) -> Result<Step, RequestError> {
        let id = request.member_id.as_str();
        if request.member_epoch < 0 {
            return self.leave(request, topics);
        }
        let owned = owned(request);
        let replaced = self.admit(request, owned.as_ref(), config)?;
        if self.is_empty() {
            // A shutdown request ends when the last member leaves.
            self.own.shutdown_by = None;
        }
        let previous_id = replaced.as_deref().unwrap_or(id);
        let before =
            self.currents.get(previous_id).map(|current| plain(&current.assigned)).unwrap_or_default();
        let endpoint_before = self.endpoint_of(previous_id).cloned();
        let is_first = self.own.topology.is_none();
        let mut step = StepBuilder::of(self);
        if let Some(old) = replaced {
            step.replace(&old, id);
        }
        let is_new = step.update_member(sender, request);
        let followed = step.update_topology(request).and_then(|()| step.follow(is_new, topics, config));
        let checked = followed.and_then(|()| step.group.check_tasks(owned.as_ref()));
        if let Err(error) = checked.and_then(|()| step.group.note_progress(request, sender.wall_ms)) {
            step.abort();
            return Err(error);
        }
        step.follow_warmups(id, sender.wall_ms, config);
        let mut statuses = step.group.stale(id);
        if is_delayed {
            let detail = "Assignment delayed due to the configured initial rebalance delay.";
            statuses.push(status(ASSIGNMENT_DELAYED, detail));
        } else {
            step.assign_tasks(sender.wall_ms, topics, config);
            if step.group.epoch() > step.group.target_epoch() {
                let is_due = step.group.is_assignment_due(sender.wall_ms, config.assignment_interval_ms);
                let detail = match is_due || step.group.assigning.is_some() {
                    true => "Assignment delayed while it is being computed.",
                    false => "Assignment delayed due to the configured assignment interval.",
                };
                statuses.push(status(ASSIGNMENT_DELAYED, detail));
            }
        }
        let rebalance_timer = match step.reconcile_member(id, !is_delayed, owned.as_ref()) {
            Ok(timer) => timer,
            Err(UnknownMemberState) => return Err(step.abort()),
        };
        let group = &mut *step.group;
        let current = group.currents.get(id).expect("GROUPS-37 a reconciled member exists");
        let (member_epoch, has) = (current.epoch, plain(&current.assigned));
        if request.shutdown_application && group.own.shutdown_by.is_none() {
            group.own.shutdown_by = Some(id.to_owned());
        }
        // A member that reports different tasks has missed a response, so resend them. (Kafka does not, and
        // the tasks stall.)
        let has_other = owned.as_ref().is_some_and(|it| *it != has);
        let sends_assignment = request.member_epoch == 0 || has != before || has_other;
        let tasks = |role| sends_assignment.then(|| task_ids(&has, role));
        let endpoint = group.endpoint_of(id);
        let has_moved = endpoint != endpoint_before.as_ref() || (endpoint.is_some() && has != before);
        // As in Kafka, the first member of a group gets endpoint epoch 0.
        if has_moved && !is_first {
            group.own.endpoint_epoch += 1;
        }
        let is_known = group.own.endpoint_epoch == request.endpoint_information_epoch;
        statuses.extend(group.blocking_statuses());
        let background_task = group.own.configured.as_ref().map(|it| it.missing.clone()).unwrap_or_default();
        let response = StreamsGroupHeartbeatResponse {
            member_id: id.to_owned(),
            member_epoch,
            heartbeat_interval_ms: config.heartbeat_interval_ms,
            task_offset_interval_ms: config.task_offset_interval_ms,
            acceptable_recovery_lag: config.acceptable_recovery_lag,
            // With null, the client would keep the previous status.
            status: Some(statuses),
            active_tasks: tasks(TaskRole::Active),
            standby_tasks: tasks(TaskRole::Standby),
            warmup_tasks: tasks(TaskRole::Warmup),
            endpoint_information_epoch: group.own.endpoint_epoch,
            partitions_by_user_endpoint: (!is_known).then(|| group.endpoints(topics)),
            ..Default::default()
        };
        Ok(Step { response, rebalance_timer, task: background_task, ..step.done() })
    }

    /// Checks that the sender is a member or may join. Returns the static member that it replaces, if any.
    fn admit(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Tasks>,
        config: &StreamsConfig,
    ) -> Result<Option<String>, RequestError> {
        let id = &request.member_id;
        if request.member_epoch != 0 {
            self.check_instance(request)?;
            let lost = |current: &Current<_>| owned.is_some_and(|it| roles::covers(&current.assigned, it));
            self.check_epoch(id, request.member_epoch, lost)?;
            return Ok(None);
        }
        let instance = request.instance_id.as_deref();
        if let Some((instance, holder)) = instance.and_then(|it| Some((it, self.holder(it)?))) {
            return self.check_released(holder, id, instance);
        }
        if !self.has_member(id) {
            self.check_size(config.max_size)?;
        }
        Ok(None)
    }

    /// Returns the member id for an instance id.
    fn holder(&self, instance: &str) -> Option<&str> {
        let mut members = self.members.iter();
        let holder = members.find(|(_, member)| member.instance_id.as_deref() == Some(instance));
        holder.map(|(id, _)| id.as_str())
    }

    fn check_instance(&self, request: &StreamsGroupHeartbeatRequest) -> Result<(), RequestError> {
        match &request.instance_id {
            Some(instance) => self.check_holder(self.holder(instance), &request.member_id, instance),
            None => Ok(()),
        }
    }

    fn leave(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        topics: &dyn Topics,
    ) -> Result<Step, RequestError> {
        let id = &request.member_id;
        self.check_instance(request)?;
        self.check_known(id)?;
        if request.shutdown_application && self.own.shutdown_by.is_none() {
            self.own.shutdown_by = Some(id.clone());
        }
        let response = StreamsGroupHeartbeatResponse {
            member_id: id.clone(),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        if request.member_epoch != LEAVE_GROUP_MEMBER_EPOCH {
            let mut step = StepBuilder::of(self);
            step.pause(id);
            return Ok(Step { response, rebalance_timer: RebalanceTimer::Stop, ..step.done() });
        }
        let step = self.remove_member(id, topics).expect("GROUPS-38 a validated member exists");
        Ok(Step { response, ..step })
    }

    /// Returns the STALE_TOPOLOGY status if the member's topology is older than the group's.
    fn stale(&self, member: &str) -> Vec<Status> {
        let has = self.members.get(member).map_or(-1, |member| member.topology_epoch);
        let known = self.own.topology.as_ref().map(|topology| topology.epoch);
        let detail = |known| {
            let detail =
                format!("The member's topology epoch {has} is behind the group's topology epoch {known}.");
            status(STALE_TOPOLOGY, detail)
        };
        known.filter(|known| has < *known).map(detail).into_iter().collect()
    }

    /// Returns the MISSING_CLIENT_TAGS status if the member lacks tags needed for rack-aware standby
    /// assignment.
    pub(crate) fn missing_tags(&self, member: &str, config: &StreamsConfig) -> Option<Status> {
        let has = &self.members.get(member)?.client_tags;
        let is_missing = |tag: &&String| !has.iter().any(|it| it.key == **tag);
        let missing: Vec<&str> =
            config.rack_aware_assignment_tags.iter().filter(is_missing).map(String::as_str).collect();
        let detail = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        );
        (!missing.is_empty()).then(|| status(MISSING_CLIENT_TAGS, detail))
    }

    /// Returns the statuses that block the application: topic problems and a shutdown request.
    fn blocking_statuses(&self) -> Vec<Status> {
        let topics = self.own.configured.as_ref().and_then(|it| it.blocking_status.clone());
        let stop = self.own.shutdown_by.as_ref().map(|member| {
            let detail = format!(
                "Streams group member {member} encountered a fatal error and requested a shutdown for the entire application."
            );
            status(SHUTDOWN_APPLICATION, detail)
        });
        topics.map(|(code, detail)| status(code, detail)).into_iter().chain(stop).collect()
    }

    /// Checks that the tasks a member reports exist in the topology.
    fn check_tasks(&self, owned: Option<&Tasks>) -> Result<(), RequestError> {
        let Some(configured) = self.own.configured.as_ref().filter(|it| it.blocking_status.is_none()) else {
            return Ok(());
        };
        for ((_, part), partitions) in owned.into_iter().flatten() {
            let Some(count) = configured.tasks.get(part) else {
                let message = format!("Subtopology {part} does not exist in the topology.");
                return reject(ErrorCode::InvalidRequest, message);
            };
            if let Some(task) = partitions.iter().find(|task| !(0..*count).contains(*task)) {
                let message = format!(
                    "Task {task} for subtopology {part} is invalid. Number of tasks for this subtopology: {count}"
                );
                return reject(ErrorCode::InvalidRequest, message);
            }
        }
        Ok(())
    }

    /// Assigns tasks at the end of the initial rebalance delay.
    pub(crate) fn assign_late(&mut self, wall_ms: i64, topics: &dyn Topics, config: &StreamsConfig) -> Step {
        let mut step = StepBuilder::of(self);
        if !step.group.is_empty() && step.group.own.configured.is_some() {
            step.assign_tasks(wall_ms, topics, config);
        }
        step.done()
    }
}

fn task_ids(tasks: &Tasks, role: TaskRole) -> Vec<TaskIds> {
    let of_subtopology = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions };
    in_role(tasks, role).map(of_subtopology).collect()
}
