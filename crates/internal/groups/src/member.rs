//! One member of a classic group.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::describe_groups_response::DescribedGroupMember;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;

use crate::api::Token;

/// A JoinGroup request that is waiting for its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PendingJoin {
    pub(crate) token: Token,
    pub(crate) api_version: i16,
}

/// A protocol that a member supports (for consumers, an assignor), with its metadata for the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Protocol {
    pub(crate) name: String,
    pub(crate) metadata: Bytes,
}

/// Returns a request's protocols in order of preference. Duplicate names are dropped, so that a member is not
/// counted twice as a supporter. The metadata is copied, because a slice would keep the whole request in
/// memory for the member's lifetime.
pub(crate) fn protocols_of(listed: Vec<JoinGroupRequestProtocol>) -> Vec<Protocol> {
    let mut protocols: Vec<Protocol> = Vec::with_capacity(listed.len());
    for JoinGroupRequestProtocol { name, metadata } in listed {
        if protocols.iter().all(|known| known.name != name) {
            protocols.push(Protocol { name, metadata: Bytes::copy_from_slice(&metadata) });
        }
    }
    protocols
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    /// `group.instance.id` of a static member (KIP-345).
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    pub(crate) protocols: Vec<Protocol>,
    /// Its assignment in the last stored generation; empty if it has none.
    pub(crate) assignment: Bytes,
    /// Its pending JoinGroup. Only the group changes this, because it counts the waiting members.
    pub(crate) joining: Option<PendingJoin>,
    /// Its pending SyncGroup.
    pub(crate) syncing: Option<Token>,
    /// Whether it has yet to complete a join phase. A new member can expire while its JoinGroup is pending.
    pub(crate) is_new: bool,
}

impl Member {
    /// Returns the member's metadata for `protocol`, if it supports it.
    pub(crate) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|known| known.name == protocol).map(|known| &known.metadata)
    }

    /// Returns whether the member survives an expired session timer. A member with a pending JoinGroup or
    /// SyncGroup counts as alive, except during its first join.
    pub(crate) fn survives_session_timeout(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }

    /// Builds the member's DescribeGroups entry. Metadata is included only for a stable group.
    pub(crate) fn described(&self, stable_protocol: Option<&str>) -> DescribedGroupMember {
        DescribedGroupMember {
            member_id: self.id.to_string(),
            group_instance_id: self.instance.as_deref().map(str::to_owned),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            member_metadata: stable_protocol
                .and_then(|protocol| self.metadata(protocol))
                .cloned()
                .unwrap_or_default(),
            member_assignment: self.assignment.clone(),
        }
    }
}
