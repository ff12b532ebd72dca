//! Share group requests and responses.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use uuid::Uuid;

use super::step::PartitionsToInitialize;
use crate::modern::Partitions;

/// A share group request. The caller makes any resulting calls to the share coordinator.
#[derive(Debug, Clone, PartialEq)]
pub enum ShareRequest {
    /// ShareGroupHeartbeat.
    Heartbeat(ShareGroupHeartbeatRequest),
    /// ShareGroupDescribe, for the groups that belong to this shard.
    Describe(Vec<String>),
    /// Returns a group's initialized partitions.
    Known(String),
    /// Reports the result of InitializeShareGroupState.
    Initialized {
        /// The group.
        group: String,
        /// The partitions that were initialized.
        known: Vec<(Uuid, i32)>,
        /// The partitions that failed to initialize.
        failed: Vec<(Uuid, i32)>,
    },
    /// AlterShareGroupOffsets: resets start offsets, creating the group if necessary.
    BeginAt {
        /// The group.
        group: String,
        /// The topic name and new start offset of each partition.
        offsets: BTreeMap<(Uuid, i32), (String, i64)>,
    },
    /// DeleteShareGroupOffsets, or the first step of DeleteGroups: starts deleting the share state of some or
    /// all topics.
    BeginDelete {
        /// The group.
        group: String,
        /// `None` for all.
        topics: Option<BTreeSet<Uuid>>,
    },
    /// Reports that the share coordinator has deleted the state.
    Deleted {
        /// The group.
        group: String,
        /// The topics whose state was deleted.
        topics: BTreeSet<Uuid>,
    },
}

/// The response to a [`ShareRequest`].
#[derive(Debug, Clone, PartialEq)]
pub enum ShareResponse {
    /// The ShareGroupHeartbeat response, and the partitions to initialize in the share coordinator.
    Heartbeat(ShareGroupHeartbeatResponse, PartitionsToInitialize),
    /// The ShareGroupDescribe results.
    Describe(Vec<DescribedGroup>),
    /// The response to `Known`: the initialized partitions.
    Known(Result<Partitions, ErrorCode>),
    /// The response to `BeginAt`: the partitions to initialize in the share coordinator.
    Begin(Result<PartitionsToInitialize, ErrorCode>),
    /// The response to `BeginDelete`: the partitions to delete in the share coordinator.
    Gone(Result<Vec<(Uuid, i32)>, ErrorCode>),
    /// The response to `Initialized` and `Deleted`.
    Done(Result<(), ErrorCode>),
}

impl ShareRequest {
    /// Builds the response that rejects the whole request with `error`.
    pub(crate) fn rejected(&self, error: ErrorCode) -> ShareResponse {
        match self {
            ShareRequest::Heartbeat(_) => ShareResponse::heartbeat_error(error, None),
            ShareRequest::Describe(groups) => {
                let rejected = |group: &String| DescribedGroup {
                    group_id: group.clone(),
                    error_code: error.code(),
                    ..Default::default()
                };
                ShareResponse::Describe(groups.iter().map(rejected).collect())
            }
            ShareRequest::Known(_) => ShareResponse::Known(Err(error)),
            ShareRequest::BeginAt { .. } => ShareResponse::Begin(Err(error)),
            ShareRequest::BeginDelete { .. } => ShareResponse::Gone(Err(error)),
            ShareRequest::Initialized { .. } | ShareRequest::Deleted { .. } => {
                ShareResponse::Done(Err(error))
            }
        }
    }
}

impl ShareResponse {
    pub(crate) fn heartbeat_error(error: ErrorCode, error_message: Option<String>) -> ShareResponse {
        let response =
            ShareGroupHeartbeatResponse { error_code: error.code(), error_message, ..Default::default() };
        ShareResponse::Heartbeat(response, PartitionsToInitialize::default())
    }

    /// Turns the response into an error response after its records failed to be written.
    pub(crate) fn into_write_error(self, error: ErrorCode) -> ShareResponse {
        match self {
            ShareResponse::Heartbeat(..) => ShareResponse::heartbeat_error(error, None),
            ShareResponse::Describe(groups) => ShareResponse::Describe(groups),
            ShareResponse::Known(_) => ShareResponse::Known(Err(error)),
            ShareResponse::Begin(_) => ShareResponse::Begin(Err(error)),
            ShareResponse::Gone(_) => ShareResponse::Gone(Err(error)),
            ShareResponse::Done(_) => ShareResponse::Done(Err(error)),
        }
    }
}
