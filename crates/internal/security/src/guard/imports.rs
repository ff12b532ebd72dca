//! The additional permission for imports and mirrors: ALTER on the cluster.
//!
//! An import chooses offsets, leader epochs and producer IDs, and a mirror makes a broker connect to any address and create any
//! topic. No permission on a single topic covers that.

use std::cell::OnceCell;

use crate::authorizer::{Access, Operation, Resource};

/// The start of the name of a topic that defines a mirror.
const MIRROR_PREFIX: &str = "__ottla_mirror.";

pub(super) fn is_mirror(topic: &str) -> bool {
    topic.starts_with(MIRROR_PREFIX)
}

/// Checks the permission when it is first needed, so that a request causes at most one decision and one audit line.
pub(super) struct ImportPermission<'a> {
    access: &'a Access,
    is_granted: OnceCell<bool>,
}

impl ImportPermission<'_> {
    pub(super) fn of(access: &Access) -> ImportPermission<'_> {
        ImportPermission { access, is_granted: OnceCell::new() }
    }

    pub(super) fn is_missing(&self) -> bool {
        !*self.is_granted.get_or_init(|| self.access.authorize(Operation::Alter, Resource::Cluster))
    }
}

/// The error message for a missing permission.
pub(super) fn message() -> Option<String> {
    Some(
        "Cluster authorization failed. Imports and mirrors need the ALTER permission on the cluster."
            .to_owned(),
    )
}
