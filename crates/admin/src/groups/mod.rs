//! Lists and deletes groups of all types.

pub(crate) mod describe;
pub(crate) mod offsets;
pub(crate) mod reset;

use ottla_client::{ClusterError, CoordinatorKind, ErrorCodes, Node};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
pub use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::{
    DeleteGroupsRequest, LeaveGroupRequest, ListGroupsRequest, ListGroupsResponse,
};
use ottla_protocol::wire::Request;

use crate::error::check;
use crate::{Admin, Error, GroupDescription, GroupMember, Result};

/// The protocol of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum GroupType {
    /// A group with JoinGroup and SyncGroup, or one that only has committed offsets.
    #[default]
    Classic,
    /// A consumer group of KIP-848.
    Consumer,
    /// A streams group (KIP-1071).
    Streams,
    /// A share group (KIP-932).
    Share,
}

impl GroupType {
    /// All types.
    pub const ALL: &[GroupType] =
        &[GroupType::Classic, GroupType::Consumer, GroupType::Streams, GroupType::Share];

    /// Returns the name in lower case, as ListGroups spells it.
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Streams => "streams",
            GroupType::Share => "share",
        }
    }

    /// Returns the type of a listed group. Old brokers report none, and have only classic groups.
    pub fn of(name: &str) -> GroupType {
        GroupType::ALL.iter().copied().find(|it| it.name().eq_ignore_ascii_case(name)).unwrap_or_default()
    }
}

/// The groups that one broker coordinates.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct GroupListing {
    /// The broker.
    pub node: i32,
    /// Its groups. One that is moving to another coordinator may be listed by both.
    pub groups: Vec<ListedGroup>,
    /// The reason why some or all of its groups are missing.
    pub error: Option<Error>,
}

impl GroupListing {
    fn of(node: i32, response: Result<ListGroupsResponse, ClusterError>) -> GroupListing {
        match response {
            Ok(it) => GroupListing { node, groups: it.groups, error: check(it.error_code, None).err() },
            Err(error) => GroupListing { node, groups: Vec::new(), error: Some(error.into()) },
        }
    }
}

impl Admin {
    /// Lists the groups of every live broker that have one of `types` and one of `states`. An empty filter matches all.
    pub async fn list_groups(&self, types: &[String], states: &[String]) -> Vec<GroupListing> {
        let request = ListGroupsRequest { states_filter: states.to_vec(), types_filter: types.to_vec() };
        let responses = self.cluster.each(&request).await.into_iter();
        responses.map(|(node, response)| GroupListing::of(node.id, response)).collect()
    }

    /// Lists all groups of one broker.
    pub async fn list_groups_on(&self, node: i32) -> GroupListing {
        GroupListing::of(node, self.cluster.node(node, &ListGroupsRequest::default()).await)
    }

    /// Finds the coordinator of a group, which need not exist.
    pub async fn group_coordinator(&self, group: &str) -> Result<Node> {
        let found = self.cluster.find_coordinators(CoordinatorKind::Group, &[group]).await?.remove(group);
        Ok(found.ok_or(Error::rejected(ErrorCode::CoordinatorNotAvailable, None))??)
    }

    /// Deletes a group that has no members, with its offsets.
    pub async fn delete_group(&self, group: &str) -> Result<()> {
        let request = DeleteGroupsRequest { groups_names: vec![group.to_owned()] };
        let response = self.send_to_coordinator(None, group, &request).await?;
        response.results.iter().try_for_each(|result| check(result.error_code, None))
    }

    /// Removes the described members from a classic or consumer group. Those that are still running join again.
    pub async fn remove_group_members(&self, group: &GroupDescription) -> Result<()> {
        let identity = |member: &GroupMember| MemberIdentity {
            member_id: if member.instance.is_some() { String::new() } else { member.id.clone() },
            group_instance_id: member.instance.clone(),
            reason: Some("member was removed by an admin".into()),
        };
        let members = group.members.iter().map(identity).collect();
        let request = LeaveGroupRequest { group_id: group.id.clone(), members, ..Default::default() };
        let response = self.send_to_coordinator(None, &group.id, &request).await?;
        check(response.error_code, None)?;
        // A member that has left in the meantime counts as removed.
        let codes = response.members.iter().map(|member| member.error_code);
        codes.filter(|code| *code != ErrorCode::UnknownMemberId.code()).try_for_each(|code| check(code, None))
    }

    /// Sends a request to `node`, or else to the coordinator of `group`.
    pub(crate) async fn send_to_coordinator<R: Request<Response: ErrorCodes>>(
        &self,
        node: Option<i32>,
        group: &str,
        request: &R,
    ) -> Result<R::Response> {
        Ok(match node {
            Some(node) => self.cluster.node(node, request).await?,
            None => self.cluster.coordinator(CoordinatorKind::Group, group, request).await?,
        })
    }
}
