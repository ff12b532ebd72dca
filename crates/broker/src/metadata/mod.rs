//! The cluster's metadata as this node knows it.

pub(crate) mod cache;
pub(crate) mod deletions;
pub(crate) mod topic_names;
