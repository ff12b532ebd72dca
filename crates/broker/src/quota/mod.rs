//! Quotas and limits: connections, client bandwidth and request time, controller mutations, and replication
//! throttles.

mod addresses;
mod arrivals;
pub(crate) mod channel;
pub(crate) mod clients;
pub(crate) mod connections;
mod figures;
mod limits;
mod rate;
pub(crate) mod replication;

pub(crate) use clients::{ClientQuotas, MutationQuota, Quota};
pub(crate) use limits::QuotaType;
