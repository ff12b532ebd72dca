//! Quotas and limits: connections, client bandwidth and request time, controller mutations, and replication
//! throttles.

mod addresses;
pub(crate) mod channel;
pub(crate) mod clients;
pub(crate) mod connections;
mod limits;
mod listener_metrics;
mod metrics;
mod rate;
pub(crate) mod replication;

pub(crate) use clients::{ClientQuotas, MutationQuota, Quota};
pub(crate) use limits::QuotaType;
