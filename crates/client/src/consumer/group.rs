//! Membership in a classic group: join, sync, heartbeats, leave (`ConsumerCoordinator`, `AbstractCoordinator`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_base::sort::CollectBTree;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use ottla_protocol::wire::Request;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::ConsumerError;
use super::assignor::{self, Member, Strategy, Subscription};
use super::settings::GroupSettings;
use super::tasks::Event;
use crate::tasks::Boxed;
use crate::{CallError, Cluster, ClusterError, CoordinatorKind, TopicPartition, exception};

const CONSUMER: &str = "consumer";
/// The first version of LeaveGroup with a list of members.
const LEAVE_SEVERAL_FROM: i16 = 3;

/// The member id and generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) member: String,
    pub(super) generation: i32,
}

impl Identity {
    pub(super) const fn unknown() -> Identity {
        Identity { member: String::new(), generation: -1 }
    }
}

/// The result of a completed rebalance.
#[derive(Debug)]
pub(super) struct Joined {
    pub(super) identity: Identity,
    pub(super) assignment: Vec<TopicPartition>,
    /// On the group leader: the subscribed topics and the partition counts used for the assignment.
    pub(super) assigned_topics: Option<BTreeMap<Arc<str>, i32>>,
    /// Whether the member id was reset while joining, so that its previous partitions are lost.
    pub(super) forgotten: bool,
}

/// The failure of a JoinGroup, SyncGroup or Heartbeat request.
enum GroupFailure {
    /// Retry, after a backoff or immediately.
    Again {
        pause: bool,
    },
    /// The coordinator must be rediscovered.
    Moved,
    /// The member id or generation is no longer valid.
    Forgotten,
    Fatal(ConsumerError),
}

/// Runs JoinGroup and SyncGroup until the member has an assignment.
pub(super) fn join(
    cluster: Cluster,
    settings: GroupSettings,
    mut identity: Identity,
    mut subscription: Subscription,
) -> Boxed<'static, Result<Joined, ConsumerError>> {
    Box::pin(async move {
        let mut forgotten = false;
        for failures in 1.. {
            match attempt(&cluster, &settings, &mut identity, &subscription).await {
                Ok((assignment, assigned_topics)) => {
                    return Ok(Joined { identity, assignment, assigned_topics, forgotten });
                }
                Err(GroupFailure::Again { pause: false }) => continue,
                Err(GroupFailure::Again { pause: true }) => {}
                Err(GroupFailure::Moved) => cluster.forget_coordinator(CoordinatorKind::Group, &settings.id),
                Err(GroupFailure::Forgotten) => {
                    identity = Identity::unknown();
                    (subscription.owned, subscription.generation) = (Vec::new(), -1);
                    forgotten = true;
                }
                Err(GroupFailure::Fatal(error)) => return Err(error),
            }
            sleep(cluster.pause(failures)).await;
        }
        unreachable!("CLIENT-14 attempts do not run out")
    })
}

type Given = (Vec<TopicPartition>, Option<BTreeMap<Arc<str>, i32>>);

async fn attempt(
    cluster: &Cluster,
    settings: &GroupSettings,
    identity: &mut Identity,
    subscription: &Subscription,
) -> Result<Given, GroupFailure> {
    let protocol = |strategy: &Strategy| JoinGroupRequestProtocol {
        name: strategy.name().to_owned(),
        metadata: assignor::write_subscription(subscription, *strategy),
    };
    let request = JoinGroupRequest {
        group_id: settings.id.clone(),
        session_timeout_ms: settings.session.as_millis() as i32,
        rebalance_timeout_ms: settings.max_poll.as_millis() as i32,
        member_id: identity.member.clone(),
        group_instance_id: settings.instance.clone(),
        protocol_type: CONSUMER.to_owned(),
        protocols: settings.strategies.iter().map(protocol).collect(),
        reason: None,
    };
    // The coordinator delays the response until all members have joined.
    let join_timeout = settings.max_poll + Duration::from_secs(5);
    let joined = call(cluster, &settings.id, &request, join_timeout).await?;
    if joined.error_code == ErrorCode::MemberIdRequired.code() {
        identity.member.clone_from(&joined.member_id);
        return Err(GroupFailure::Again { pause: false });
    }
    check_error_code(joined.error_code, &settings.id)?;
    (identity.member, identity.generation) = (joined.member_id.clone(), joined.generation_id);
    let leads = joined.leader == joined.member_id && !joined.skip_assignment;
    let assigned_topics = if leads { Some(compute_assignment(cluster, &joined).await?) } else { None };
    let given = |(member_id, partitions): (&String, &Vec<TopicPartition>)| SyncGroupRequestAssignment {
        member_id: member_id.clone(),
        assignment: assignor::write_assignment(partitions),
    };
    let request = SyncGroupRequest {
        group_id: settings.id.clone(),
        generation_id: identity.generation,
        member_id: identity.member.clone(),
        group_instance_id: settings.instance.clone(),
        protocol_type: Some(CONSUMER.to_owned()),
        protocol_name: joined.protocol_name.clone(),
        assignments: assigned_topics.iter().flat_map(|(shares, _)| shares.iter().map(given)).collect(),
    };
    let synced = call(cluster, &settings.id, &request, join_timeout).await?;
    check_error_code(synced.error_code, &settings.id)?;
    let assignment = assignor::read_assignment(&synced.assignment).map_err(|error| {
        tracing::warn!("failed to decode the assignment from group {}, rejoining: {error}", settings.id);
        GroupFailure::Again { pause: true }
    })?;
    Ok((assignment, assigned_topics.map(|(_, topics)| topics)))
}

/// Computes the assignment on the group leader. Also returns the partition counts that it used.
async fn compute_assignment(
    cluster: &Cluster,
    joined: &JoinGroupResponse,
) -> Result<(assignor::Assignment, BTreeMap<Arc<str>, i32>), GroupFailure> {
    let name = joined.protocol_name.as_deref().unwrap_or_default();
    let strategy = Strategy::named(name).ok_or_else(|| {
        let message = Some(format!("the group chose the strategy {name}, which this member did not offer"));
        GroupFailure::Fatal(ConsumerError::Group { code: ErrorCode::InconsistentGroupProtocol, message })
    })?;
    let mut members = Vec::new();
    for member in &joined.members {
        let subscription = assignor::read_subscription(&member.metadata, strategy).map_err(|error| {
            let message =
                Some(format!("the subscription of member {} cannot be read: {error}", member.member_id));
            GroupFailure::Fatal(ConsumerError::Group { code: ErrorCode::InconsistentGroupProtocol, message })
        })?;
        let (id, instance) = (member.member_id.clone(), member.group_instance_id.clone());
        members.push(Member { id, instance, subscription });
    }
    let names: BTreeSet<&str> =
        members.iter().flat_map(|member| &member.subscription.topics).map(|name| &**name).collect_btree();
    let names: Vec<&str> = names.into_iter().collect();
    let response = match cluster.metadata(Some(&names)).await {
        Ok(response) => response,
        Err(error) => {
            tracing::debug!("the group leader failed to fetch topic metadata: {error}");
            return Err(GroupFailure::Again { pause: true });
        }
    };
    let topics = response.topics.into_iter().filter(|topic| topic.error_code == 0);
    let topics: BTreeMap<Arc<str>, i32> =
        topics.filter_map(|topic| Some((topic.name?.into(), topic.partitions.len() as i32))).collect_btree();
    Ok((strategy.assign(&members, &topics), topics))
}

async fn call<R: Request>(
    cluster: &Cluster,
    group: &str,
    request: &R,
    within: Duration,
) -> Result<R::Response, GroupFailure> {
    match cluster.call_coordinator(CoordinatorKind::Group, group, request, within).await {
        Ok(response) => Ok(response),
        Err(ClusterError::Code { code, message, .. }) if !exception::retriable(code) => {
            Err(GroupFailure::Fatal(ConsumerError::Group { code, message }))
        }
        Err(error @ ClusterError::Call { why: CallError::Unsupported { .. } | CallError::Encode(_), .. }) => {
            Err(GroupFailure::Fatal(error.into()))
        }
        Err(error) => {
            tracing::debug!("request to the coordinator of group {group} failed: {error}");
            Err(GroupFailure::Moved)
        }
    }
}

fn check_error_code(code: i16, group: &str) -> Result<(), GroupFailure> {
    let code = ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError);
    Err(match code {
        ErrorCode::None => return Ok(()),
        ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => GroupFailure::Moved,
        ErrorCode::CoordinatorLoadInProgress | ErrorCode::RequestTimedOut => {
            GroupFailure::Again { pause: true }
        }
        ErrorCode::RebalanceInProgress => GroupFailure::Again { pause: false },
        ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => GroupFailure::Forgotten,
        code => GroupFailure::Fatal(ConsumerError::Group {
            code,
            message: exception::group_denied(code.code(), group),
        }),
    })
}

/// Sends heartbeats until the member is fenced or the task is aborted. `polled` holds the milliseconds from
/// `began` to the last poll; the member leaves the group if `max.poll.interval.ms` is exceeded (KIP-62).
pub(super) fn beat(
    cluster: Cluster,
    settings: GroupSettings,
    identity: Identity,
    polled: Arc<AtomicU64>,
    began: Instant,
    events: mpsc::UnboundedSender<Event>,
) -> Boxed<'static, ()> {
    Box::pin(async move {
        let request = HeartbeatRequest {
            group_id: settings.id.clone(),
            generation_id: identity.generation,
            member_id: identity.member.clone(),
            group_instance_id: settings.instance.clone(),
        };
        let mut rejoin_reported = false;
        let mut pause = settings.heartbeat;
        loop {
            sleep(pause).await;
            pause = settings.heartbeat;
            let idle = began.elapsed().saturating_sub(Duration::from_millis(polled.load(Ordering::Relaxed)));
            if idle > settings.max_poll {
                tracing::warn!(
                    "leaving group {}: poll was not called for {} ms, longer than max.poll.interval.ms",
                    settings.id,
                    idle.as_millis()
                );
                leave(&cluster, &settings, &identity, "consumer poll timeout has expired.").await;
                let _ = events.send(Event::Lost { generation: identity.generation, error: None });
                return;
            }
            let response = cluster
                .call_coordinator(CoordinatorKind::Group, &settings.id, &request, settings.session)
                .await;
            let code = match response {
                Ok(response) => response.error_code,
                Err(_) => ErrorCode::CoordinatorNotAvailable.code(),
            };
            let generation = identity.generation;
            match check_error_code(code, &settings.id) {
                Ok(()) => {}
                Err(GroupFailure::Again { pause: false }) => {
                    // Report the rebalance once, and keep sending heartbeats until the member rejoins.
                    if !rejoin_reported {
                        let _ = events.send(Event::Rejoin { generation });
                        rejoin_reported = true;
                    }
                }
                Err(GroupFailure::Again { pause: true }) => {}
                Err(GroupFailure::Moved) => {
                    cluster.forget_coordinator(CoordinatorKind::Group, &settings.id);
                    pause = cluster.pause(3).min(settings.heartbeat);
                }
                Err(GroupFailure::Forgotten) => {
                    let _ = events.send(Event::Lost { generation, error: None });
                    return;
                }
                Err(GroupFailure::Fatal(error)) => {
                    let _ = events.send(Event::Lost { generation, error: Some(error) });
                    return;
                }
            }
        }
    })
}

/// Sends LeaveGroup and ignores the result. A static member does not leave (KIP-345).
pub(super) async fn leave(cluster: &Cluster, settings: &GroupSettings, identity: &Identity, reason: &str) {
    if identity.member.is_empty() || settings.instance.is_some() {
        return;
    }
    let group = &settings.id;
    let Ok(id) = cluster.coordinator_id(CoordinatorKind::Group, group).await else { return };
    let Ok(connection) = cluster.connection(id).await else { return };
    let Ok(version) = connection.version_of::<LeaveGroupRequest>() else { return };
    let mut request = LeaveGroupRequest { group_id: group.clone(), ..Default::default() };
    if version >= LEAVE_SEVERAL_FROM {
        let reason = (version >= 5).then(|| reason.to_owned());
        let member_id = identity.member.clone();
        request.members = vec![MemberIdentity { member_id, group_instance_id: None, reason }];
    } else {
        request.member_id.clone_from(&identity.member);
    }
    if let Err(error) = connection.call_at(version, &request).await {
        tracing::debug!("failed to leave group {group}: {error}");
    }
}
