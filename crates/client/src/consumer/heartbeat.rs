//! The heartbeat task of the consumer group protocol (KIP-848), like `ConsumerHeartbeatRequestManager`.
//! Heartbeat responses carry the assignment.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::ConsumerError;
use super::settings::GroupSettings;
use super::tasks::Event;
use crate::tasks::Boxed;
use crate::{CallError, Cluster, ClusterError, CoordinatorKind, TopicPartition, exception};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The epoch with which a static member leaves temporarily. It keeps its partitions until its session
/// expires.
const STATIC_LEAVE_EPOCH: i32 = -2;

type Partitions = BTreeSet<(Uuid, i32)>;

/// The consumer state that heartbeats report to the coordinator.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct HeartbeatState {
    pub(super) topics: Vec<Arc<str>>,
    /// The number of the last [`Target`] that the consumer has reconciled.
    pub(super) reached: u64,
}

/// A target assignment.
#[derive(Debug)]
pub(super) struct Target {
    /// A sequence number, starting at 1.
    pub(super) number: u64,
    pub(super) partitions: BTreeSet<TopicPartition>,
}

/// The state of the heartbeat task, which runs from joining until the member leaves or is fenced.
pub(super) struct Member {
    pub(super) cluster: Cluster,
    pub(super) settings: GroupSettings,
    pub(super) id: String,
    pub(super) reported_state: watch::Receiver<HeartbeatState>,
    pub(super) epoch: watch::Sender<i32>,
    /// Milliseconds from `began` to the last poll, for `max.poll.interval.ms` (KIP-62).
    pub(super) polled: Arc<AtomicU64>,
    pub(super) began: Instant,
    pub(super) event_sender: mpsc::UnboundedSender<Event>,
}

/// The assignment as tracked by the heartbeat task.
#[derive(Default)]
struct AssignmentState {
    /// The coordinator's latest assignment, if any.
    given: Option<Partitions>,
    names: HashMap<Uuid, Arc<str>>,
    /// The last target passed to the consumer; `number` is its sequence number.
    target: Partitions,
    number: u64,
    /// The partitions reported as owned: the last reconciled target and all later targets.
    claimed: Partitions,
}

impl Member {
    /// Sends heartbeats until the task is aborted or membership ends, which it reports to the consumer.
    pub(super) fn run(mut self) -> Boxed<'static, ()> {
        Box::pin(async move {
            let error = self.beat().await.err();
            // The consumer may be gone.
            let _ = self.event_sender.send(Event::Expelled(error));
        })
    }

    async fn beat(&mut self) -> Result<(), ConsumerError> {
        let (mut state, mut failures) = (AssignmentState::default(), 0);
        loop {
            let last_poll = Duration::from_millis(self.polled.load(Ordering::Relaxed));
            if self.began.elapsed().saturating_sub(last_poll) > self.settings.max_poll {
                tracing::warn!(
                    "leaving group {}: poll was not called within max.poll.interval.ms",
                    self.settings.id
                );
                leave(&self.cluster, &self.settings, &self.id).await;
                return Ok(());
            }
            let reported_state = self.reported_state.borrow_and_update().clone();
            if reported_state.reached == state.number {
                state.claimed.clone_from(&state.target);
            }
            let response = match send_heartbeat(
                &self.cluster,
                &self.settings,
                &self.request(&reported_state, &state.claimed),
            )
            .await
            {
                Err(error) if is_final(&error) => return Err(error.into()),
                response => response
                    .inspect_err(|error| {
                        tracing::debug!("heartbeat to group {} failed: {error}", self.settings.id)
                    })
                    .ok(),
            };
            let code = response
                .as_ref()
                .map_or(Some(ErrorCode::NotCoordinator), |it| ErrorCode::from_i16(it.error_code));
            let pause = match (code.unwrap_or(ErrorCode::UnknownServerError), response) {
                (ErrorCode::None, Some(response)) => {
                    let interval =
                        Duration::from_millis(response.heartbeat_interval_ms.max(1).unsigned_abs().into());
                    let knows_all = self.handle_response(response, &reported_state, &mut state).await;
                    failures = if knows_all { 0 } else { failures + 1 };
                    if knows_all { interval } else { self.cluster.pause(failures).min(interval) }
                }
                (ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch, _) => return Ok(()),
                (code, _) if exception::retriable(code) => {
                    self.cluster.forget_coordinator(CoordinatorKind::Group, &self.settings.id);
                    failures += 1;
                    self.cluster.pause(failures)
                }
                (code, response) => {
                    let message = exception::group_denied(code.code(), &self.settings.id)
                        .or_else(|| response?.error_message);
                    return Err(ConsumerError::Group { code, message });
                }
            };
            tokio::select! {
                Ok(()) = self.reported_state.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Builds a heartbeat with all fields set, so that a lost response needs no recovery.
    fn request(
        &self,
        reported_state: &HeartbeatState,
        claimed: &Partitions,
    ) -> ConsumerGroupHeartbeatRequest {
        let mut by_topic: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        claimed.iter().for_each(|(topic, index)| by_topic.entry(*topic).or_default().push(*index));
        let owned =
            by_topic.into_iter().map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
        ConsumerGroupHeartbeatRequest {
            rack_id: self.settings.rack.clone(),
            rebalance_timeout_ms: self.settings.max_poll.as_millis() as i32,
            subscribed_topic_names: Some(reported_state.topics.iter().map(ToString::to_string).collect()),
            server_assignor: self.settings.remote_assignor.clone(),
            topic_partitions: Some(owned.collect()),
            ..bare(&self.settings, &self.id, (*self.epoch.borrow()).max(JOIN_EPOCH))
        }
    }

    /// Passes a changed assignment to the consumer. Returns whether all assigned topic ids could be resolved
    /// to names.
    async fn handle_response(
        &self,
        response: ConsumerGroupHeartbeatResponse,
        reported_state: &HeartbeatState,
        state: &mut AssignmentState,
    ) -> bool {
        self.epoch.send_if_modified(|epoch| {
            std::mem::replace(epoch, response.member_epoch) != response.member_epoch
        });
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let each = topics.flat_map(|it| it.partitions.into_iter().map(move |index| (it.topic_id, index)));
            state.given = Some(each.collect());
        }
        let Some(given) = &state.given else { return true };
        if given.iter().any(|(topic, _)| !state.names.contains_key(topic)) {
            let names: Vec<&str> = reported_state.topics.iter().map(|name| &**name).collect();
            // Unresolved topic ids are looked up again after the next heartbeat.
            let topics =
                self.cluster.metadata(Some(&names)).await.map(|response| response.topics).unwrap_or_default();
            state
                .names
                .extend(topics.into_iter().filter_map(|topic| Some((topic.topic_id, topic.name?.into()))));
        }
        let known: Partitions =
            given.iter().filter(|(topic, _)| state.names.contains_key(topic)).copied().collect();
        let knows_all = known.len() == given.len();
        if known != state.target || state.number == 0 {
            let named =
                |(topic, index): &(Uuid, i32)| TopicPartition::new(state.names[topic].clone(), *index);
            let partitions = known.iter().map(named).collect();
            state.claimed.extend(&known);
            (state.target, state.number) = (known, state.number + 1);
            let _ = self.event_sender.send(Event::Target(Target { number: state.number, partitions }));
        }
        knows_all
    }
}

/// Generates a member id on the client (KIP-1082).
pub(crate) fn member_id() -> String {
    ottla_base::uuid_text::encode(&Uuid::new_v4())
}

fn bare(settings: &GroupSettings, member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: settings.id.clone(),
        member_id: member.to_owned(),
        member_epoch,
        instance_id: settings.instance.clone(),
        ..Default::default()
    }
}

async fn send_heartbeat(
    cluster: &Cluster,
    settings: &GroupSettings,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, ClusterError> {
    cluster.call_coordinator(CoordinatorKind::Group, &settings.id, request, settings.session).await
}

/// Returns whether the error is fatal, for example because the group protocol is unsupported or access is
/// denied.
pub(crate) fn is_final(error: &ClusterError) -> bool {
    match error {
        ClusterError::Call { why: CallError::Unsupported { .. }, .. } => true,
        error => error.code().is_some_and(|code| !exception::retriable(code)),
    }
}

/// Sends the leave heartbeat and ignores the result.
pub(super) async fn leave(cluster: &Cluster, settings: &GroupSettings, member: &str) {
    let epoch = if settings.instance.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
    if let Err(error) = send_heartbeat(cluster, settings, &bare(settings, member, epoch)).await {
        tracing::debug!("failed to leave group {}: {error}", settings.id);
    }
}
