#![doc = include_str!("../README.md")]

mod addresses;
pub mod channel;
mod clients;
pub mod connections;
mod limits;
mod listener_metrics;
mod metrics;
mod rate;
pub mod replication;
pub mod storage;
mod totals;

pub use addresses::AddressQuotas;
pub use clients::{ClientQuotas, MutationQuota, Quota};
use limits::QuotaType;
pub use listener_metrics::ListenerMetrics;
