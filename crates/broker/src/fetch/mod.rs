//! The fetch path: serves records to consumers and followers, and waits for records that have not arrived
//! yet.
//!
//! `handle/fetch.rs` parses the request into [`params`]. [`session_cache`] finds or creates its [`session`],
//! which tracks the partitions to read. [`session_signal`] wakes a waiting fetch, [`watermark_delay`]
//! completes one that only lacks a new high watermark, and [`response`] builds the response.
//! [`delayed_fetch`] combines them in one loop, used for consumers and followers, with or without a session.

mod delayed_fetch;
mod omitted_partitions;
mod params;
mod response;
mod session;
mod session_cache;
mod session_signal;
mod watermark_delay;

pub(crate) use delayed_fetch::{DelayedFetch, FetchThread};
pub(crate) use omitted_partitions::watch_omitted_partitions;
pub(crate) use params::{FetchParams, FetchPartition, TopicRef};
pub(crate) use session::FetchSession;
pub(crate) use session_cache::{FetchSessionCache, LastSession, SessionError, SessionRequest};
pub(crate) use watermark_delay::run_timers;
