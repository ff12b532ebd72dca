//! Looks up a group, and checks that the caller may change it.

use hyper::StatusCode;
use ottla_admin::{Admin, GroupDescription, GroupMember};
use ottla_client::Cluster;
use ottla_protocol::messages::streams_group_describe_response::TaskIds;
use serde::Serialize;

use super::{EMPTY, failure};
use crate::api::{ApiError, authorized};

/// The tasks of a streams group member. A task's name is its subtopology and its partition, as in `0_3`.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct StreamsTasks {
    /// The ID of the application instance that runs the member.
    process: String,
    active: Vec<String>,
    standby: Vec<String>,
    warmup: Vec<String>,
}

impl StreamsTasks {
    /// Returns the tasks of the member at this index, if the group is a streams group.
    pub(super) fn of(group: &GroupDescription, index: usize) -> Option<StreamsTasks> {
        let member = group.streams.as_ref()?.members.get(index)?;
        let names = |tasks: &[TaskIds]| -> Vec<String> {
            let each =
                tasks.iter().flat_map(|it| it.partitions.iter().map(move |at| (&it.subtopology_id, at)));
            each.map(|(subtopology, partition)| format!("{subtopology}_{partition}")).collect()
        };
        Some(StreamsTasks {
            process: member.process_id.clone(),
            active: names(&member.assignment.active_tasks),
            standby: names(&member.assignment.standby_tasks),
            warmup: names(&member.assignment.warmup_tasks),
        })
    }
}

/// Rejects a change unless the caller has `operation` on the group and may read `topics`. `action` completes
/// "cannot ...".
pub(super) async fn authorize(
    group: &GroupDescription,
    cluster: &Cluster,
    action: &str,
    operation: i32,
    topics: &[&str],
) -> Result<(), ApiError> {
    let needed = if authorized::is_denied(group.authorized_operations, operation) {
        format!("{} ACL on the group", if operation == authorized::DELETE { "Delete" } else { "Read" })
    } else if let Some(topic) = authorized::denied_topic(cluster, topics, authorized::READ).await? {
        format!("Read ACL on topic {topic}")
    } else {
        return Ok(());
    };
    Err(ApiError::new(StatusCode::FORBIDDEN, format!("cannot {action}: that needs the {needed}")))
}

/// Rejects a change that Kafka allows only in a group without members. `action` completes "cannot ...".
pub(super) fn require_empty(group: &GroupDescription, action: &str) -> Result<(), ApiError> {
    if group.state == EMPTY {
        return Ok(());
    }
    let why = format!(
        "cannot {action}: the group has members ({}). Stop them, wait until the group is Empty, and try again",
        clients(&group.members)
    );
    Err(ApiError::new(StatusCode::CONFLICT, why))
}

/// Names the first few members by client ID and host, which is how an operator finds their processes.
pub(super) fn clients<'a>(members: impl IntoIterator<Item = &'a GroupMember>) -> String {
    const NAMED: usize = 3;
    let mut members = members.into_iter();
    let name = |member: &GroupMember| format!("{} on {}", member.client, member.host.trim_start_matches('/'));
    let named = members.by_ref().take(NAMED).map(name).collect::<Vec<_>>().join(", ");
    match members.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Describes a group through its coordinator.
pub(super) async fn described(cluster: &Cluster, name: &str) -> Result<GroupDescription, ApiError> {
    let group = Admin::new(cluster).describe_group(name).await;
    let group = group.map_err(|error| failure("failed to describe the group", error))?;
    group.ok_or_else(|| ApiError::not_found(format!("there is no group {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_group_is_rejected_with_its_clients() {
        let mut group = GroupDescription::default();
        (group.state, group.members) = ("Stable".into(), vec![GroupMember::default(); 5]);
        for (n, member) in group.members.iter_mut().enumerate() {
            (member.client, member.host) = (format!("c{n}"), "/10.0.0.1".into());
        }
        let error = require_empty(&group, "delete it").expect_err("it has members");
        assert_eq!(error.status, 409);
        assert!(error.why.contains("c2 on 10.0.0.1 and 2 more). Stop them"), "{}", error.why);
        group.state = EMPTY.into();
        assert_eq!(require_empty(&group, "delete it"), Ok(()));
    }
}
