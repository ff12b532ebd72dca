//! Wire requests for inspecting and setting up a cluster: leaders, ISRs, producer ids and topics.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::frame::{self, Bytes, CREATE_TOPICS, METADATA, Reader};

const FIND_COORDINATOR: i16 = 10;
const DELETE_TOPICS: i16 = 20;
const INIT_PRODUCER_ID: i16 = 22;
const DESCRIBE_QUORUM: i16 = 55;
/// The timeout for polling. It is short so that a paused node does not block the caller.
const POLL_TIMEOUT: Duration = Duration::from_millis(1500);
/// Hang guard for a request that must succeed on the first attempt.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout that admin requests pass to the broker.
const OPERATION_TIMEOUT_MS: i32 = 60_000;

#[derive(Debug, Clone)]
pub struct Partition {
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// A broker's Metadata response.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The clients' port of each broker that is not fenced.
    pub brokers: BTreeMap<i32, u16>,
    pub partitions: BTreeMap<(String, i32), Partition>,
}

/// Returns the metadata of the broker at `port`, with the short polling timeout.
pub fn view(port: u16) -> Result<View> {
    view_at(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
}

/// Like [`view`], for any address.
pub fn view_at(at: SocketAddr) -> Result<View> {
    view_within(at, POLL_TIMEOUT)
}

/// Like [`view`], but waits for a slow broker. Use it outside of retry loops.
pub fn view_blocking(port: u16) -> Result<View> {
    view_within(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), REQUEST_TIMEOUT)
}

fn view_within(at: SocketAddr, timeout: Duration) -> Result<View> {
    let mut stream = frame::connect_to(at, timeout)?;
    let body = frame::ask(&mut stream, &frame::request(METADATA, 1, 31, false, Bytes::new().i32(-1)), 31)?;
    let mut at = Reader(&body);
    let mut view = View::default();
    for _ in 0..at.i32()? {
        let id = at.i32()?;
        at.string()?;
        view.brokers.insert(id, u16::try_from(at.i32()?)?);
        at.string()?;
    }
    at.i32()?;
    for _ in 0..at.i32()? {
        at.i16()?;
        let name = at.string()?.to_owned();
        at.take(1)?;
        for _ in 0..at.i32()? {
            at.i16()?;
            let (index, leader) = (at.i32()?, at.i32()?);
            let partition = Partition { leader, replicas: at.ids()?, isr: at.ids()? };
            view.partitions.insert((name.clone(), index), partition);
        }
    }
    Ok(view)
}

/// (epoch, id) of the quorum's leader, if the controller at `port` is it.
pub fn quorum_leader(port: u16) -> Result<Option<(i32, i32)>> {
    quorum_leader_within(port, POLL_TIMEOUT)
}

/// Like [`quorum_leader`], with an explicit timeout.
pub fn quorum_leader_within(port: u16, timeout: Duration) -> Result<Option<(i32, i32)>> {
    let mut stream = frame::connect(port, timeout)?;
    let name = "__cluster_metadata";
    let body = Bytes::new().varint(2).compact_string(name).varint(2).i32(0).raw(&[0, 0, 0]);
    let answer = frame::ask(&mut stream, &frame::request(DESCRIBE_QUORUM, 0, 32, true, body), 32)?;
    let mut at = Reader(&answer);
    at.take(1)?;
    if at.i16()? != 0 {
        return Ok(None);
    }
    // One topic, its name, one partition, its number.
    at.take(1 + 1 + name.len() + 1 + 4)?;
    if at.i16()? != 0 {
        return Ok(None);
    }
    let (id, epoch) = (at.i32()?, at.i32()?);
    Ok((id >= 0).then_some((epoch, id)))
}

/// A new producer's id and epoch.
pub fn producer_id(port: u16) -> Result<(i64, i16)> {
    producer_id_at(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
}

/// Like [`producer_id`], for any address.
pub fn producer_id_at(at: SocketAddr) -> Result<(i64, i16)> {
    let mut stream = frame::connect_to(at, Duration::from_secs(5))?;
    let body = Bytes::new().i16(-1).i32(60_000);
    let answer = frame::ask(&mut stream, &frame::request(INIT_PRODUCER_ID, 0, 33, false, body), 33)?;
    let mut at = Reader(&answer);
    at.i32()?;
    let code = at.i16()?;
    ensure!(code == 0, "InitProducerId: error {code}");
    Ok((at.i64()?, at.i16()?))
}

/// The broker that coordinates a group.
pub fn coordinator(port: u16, group: &str) -> Result<i32> {
    let mut stream = frame::connect(port, REQUEST_TIMEOUT)?;
    let body = Bytes::new().string(group);
    let answer = frame::ask(&mut stream, &frame::request(FIND_COORDINATOR, 0, 35, false, body), 35)?;
    let mut at = Reader(&answer);
    let code = at.i16()?;
    ensure!(code == 0, "FindCoordinator: error {code}");
    at.i32()
}

/// Creates a topic; the error code.
pub fn create_topic(port: u16, name: &str, partitions: i32, copies: i16) -> Result<i16> {
    create_topic_at(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), name, partitions, copies)
}

/// Like [`create_topic`], for any address.
pub fn create_topic_at(at: SocketAddr, name: &str, partitions: i32, copies: i16) -> Result<i16> {
    let mut stream = frame::connect_to(at, REQUEST_TIMEOUT)?;
    let body = Bytes::new().i32(1).string(name).i32(partitions).i16(copies);
    let body = body.i32(0).i32(0).i32(OPERATION_TIMEOUT_MS).i8(0);
    let answer = frame::ask(&mut stream, &frame::request(CREATE_TOPICS, 2, 34, false, body), 34)?;
    let mut at = Reader(&answer);
    at.take(4 + 4 + 2 + name.len())?;
    at.i16()
}

/// The error code of DeleteTopics.
pub fn delete_topic(port: u16, name: &str) -> Result<i16> {
    let mut stream = frame::connect(port, REQUEST_TIMEOUT)?;
    let body = Bytes::new().i32(1).string(name).i32(OPERATION_TIMEOUT_MS);
    let answer = frame::ask(&mut stream, &frame::request(DELETE_TOPICS, 1, 20, false, body), 20)?;
    let mut at = Reader(&answer);
    // Throttle time, one topic, its name.
    at.take(4 + 4 + 2 + name.len())?;
    at.i16()
}
