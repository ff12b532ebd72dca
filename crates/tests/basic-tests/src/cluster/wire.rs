//! Single requests for inspecting and setting up a cluster, each on a new connection.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;

pub use crate::client::View;
use crate::client::{Client, Layout};
use crate::retry::TIMEOUT;

/// The timeout for polling. It is short so that a paused node does not block the caller.
const POLL_TIMEOUT: Duration = Duration::from_millis(1500);
/// Hang guard for a request that must succeed on the first attempt.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// Returns the metadata of the broker at `port`, with the short polling timeout.
pub fn view(port: u16) -> Result<View> {
    view_at(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
}

/// Like [`view`], for any address.
pub fn view_at(at: SocketAddr) -> Result<View> {
    Client::connect_to(at, POLL_TIMEOUT)?.view(None)
}

/// Like [`view`], but waits for a slow broker. Use it outside of retry loops.
pub fn view_blocking(port: u16) -> Result<View> {
    Client::connect(port)?.view(None)
}

/// (epoch, id) of the quorum's leader, if the controller at `port` is it.
pub fn quorum_leader(port: u16) -> Result<Option<(i32, i32)>> {
    quorum_leader_within(port, POLL_TIMEOUT)
}

/// Like [`quorum_leader`], with an explicit timeout.
pub fn quorum_leader_within(port: u16, timeout: Duration) -> Result<Option<(i32, i32)>> {
    Client::connect_within(port, timeout)?.quorum_leader()
}

/// A new producer's id and epoch.
pub fn producer_id(port: u16) -> Result<(i64, i16)> {
    producer_id_at(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
}

/// Like [`producer_id`], for any address.
pub fn producer_id_at(at: SocketAddr) -> Result<(i64, i16)> {
    Client::connect_to(at, Duration::from_secs(5))?.init_producer()
}

/// The broker that coordinates a group.
pub fn coordinator(port: u16, group: &str) -> Result<i32> {
    Client::connect(port)?.coordinator(group)
}

/// Creates a topic; the error code.
pub fn create_topic(port: u16, name: &str, partitions: i32, copies: i16) -> Result<i16> {
    create_topic_at(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), name, partitions, copies)
}

/// Like [`create_topic`], for any address.
pub fn create_topic_at(at: SocketAddr, name: &str, partitions: i32, copies: i16) -> Result<i16> {
    Client::connect_to(at, TIMEOUT)?.request_creation(name, Layout::Spread(partitions, copies), &[])?.i16()
}

/// The error code of DeleteTopics.
pub fn delete_topic(port: u16, name: &str) -> Result<i16> {
    Client::connect(port)?.request_deletion(name)?.i16()
}
