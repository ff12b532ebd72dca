//! Queries a node for its brokers and leaders with Metadata v1, DescribeQuorum v0 and ApiVersions v3.
//!
//! The messages are encoded by hand, so that tests built on this crate do not depend on the codec under test.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;
const DESCRIBE_QUORUM: i16 = 55;
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The time that the controllers get to contact the brokers.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum response size, which is ample for a local cluster.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The metadata of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub index: i32,
    /// The node id of the leader, or -1 if there is none.
    pub leader: i32,
    /// The node ids of the replicas, starting with the preferred leader.
    pub replicas: Vec<i32>,
    /// The node ids of the in-sync replicas.
    pub isr: Vec<i32>,
}

impl Partition {
    /// Returns `topic-index`, which is also the name of the partition's directory.
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }
}

/// The cluster metadata that one broker returned.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The ids of the unfenced brokers, sorted.
    pub brokers: Vec<i32>,
    /// All partitions, sorted by topic and index.
    pub partitions: Vec<Partition>,
}

impl View {
    /// Returns the partition `index` of `topic`.
    pub fn partition(&self, topic: &str, index: i32) -> Option<&Partition> {
        self.partitions.iter().find(|p| p.topic == topic && p.index == index)
    }
}

/// The leader of the metadata quorum, which is the active controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The node id.
    pub id: i32,
    /// The leader epoch.
    pub epoch: i32,
}

/// Fetches the metadata of all topics from the broker on the local port `port`. Blocks; `limit` is the
/// timeout of each socket operation.
pub fn view(port: u16, limit: Duration) -> Result<View> {
    // A null topic list (-1) requests all topics.
    let body = send_request(port, METADATA, 1, false, &(-1i32).to_be_bytes(), limit)?;
    read_view(&body)
}

fn read_view(body: &[u8]) -> Result<View> {
    let mut at = Cursor(body);
    let mut view = View::default();
    for _ in 0..at.i32()? {
        view.brokers.push(at.i32()?);
        at.string()?;
        at.i32()?;
        at.string()?;
    }
    at.i32()?;
    for _ in 0..at.i32()? {
        at.take(2)?;
        let topic = at.string()?;
        at.take(1)?;
        for _ in 0..at.i32()? {
            at.take(2)?;
            let (index, leader) = (at.i32()?, at.i32()?);
            let (replicas, isr) = (at.ids()?, at.ids()?);
            view.partitions.push(Partition { topic: topic.clone(), index, leader, replicas, isr });
        }
    }
    view.brokers.sort_unstable();
    view.partitions.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
    Ok(view)
}

/// Sends DescribeQuorum to the controller on the local port `port`. Returns `None` unless that controller is
/// the leader.
pub fn quorum_leader(port: u16, limit: Duration) -> Result<Option<Leader>> {
    // Compact arrays of one topic and one partition, then the empty tagged fields of the partition, the topic
    // and the request.
    let mut body = vec![2, METADATA_TOPIC.len() as u8 + 1];
    body.extend(METADATA_TOPIC.as_bytes());
    body.extend([2, 0, 0, 0, 0, 0, 0, 0]);
    read_leader(&send_request(port, DESCRIBE_QUORUM, 0, true, &body, limit)?)
}

fn read_leader(body: &[u8]) -> Result<Option<Leader>> {
    let mut at = Cursor(body);
    // The header's tagged fields, the top-level error code, then one topic with one partition.
    at.take(1)?;
    if at.i16()? != 0 || at.take(1)?[0] != 2 {
        return Ok(None);
    }
    let name = usize::from(at.take(1)?[0]).saturating_sub(1);
    at.take(name)?;
    if at.take(1)?[0] != 2 {
        return Ok(None);
    }
    at.i32()?;
    if at.i16()? != 0 {
        return Ok(None);
    }
    let leader = Leader { id: at.i32()?, epoch: at.i32()? };
    Ok((leader.id >= 0).then_some(leader))
}

/// Waits until the controllers on these local ports have contacted all `brokers`, for at most 10 seconds.
///
/// A broker that is killed before then keeps its leaderships until its session expires. Controllers without early fencing
/// or without a plaintext listener are not waited for.
pub fn wait_for_early_fencing(controller_ports: &[u16], brokers: &[i32]) {
    let start = Instant::now();
    for port in controller_ports {
        for id in brokers {
            while CONTACT_TIMEOUT
                .checked_sub(start.elapsed())
                .is_some_and(|left| is_contact_pending(*port, *id, left))
            {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }
}

fn is_contact_pending(port: u16, broker: i32, limit: Duration) -> bool {
    const FEATURE: &[u8] = b"ottla.liveness.pending";
    // The client's software name and version as compact strings, then the empty tagged fields.
    let mut body = Vec::new();
    for text in ["ottla-liveness-contact", &broker.to_string()] {
        body.push(text.len() as u8 + 1);
        body.extend(text.as_bytes());
    }
    body.push(0);
    send_request(port, API_VERSIONS, 3, true, &body, limit)
        .is_ok_and(|response| response.windows(FEATURE.len()).any(|bytes| bytes == FEATURE))
}

/// Sends one request on a new connection and returns the bytes of the response after the correlation id.
fn send_request(
    port: u16,
    key: i16,
    version: i16,
    flexible: bool,
    body: &[u8],
    limit: Duration,
) -> Result<Vec<u8>> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    stream.set_nodelay(true)?;
    let client = b"local-cluster";
    let mut request = Vec::new();
    request.extend(key.to_be_bytes());
    request.extend(version.to_be_bytes());
    request.extend(1i32.to_be_bytes());
    request.extend((client.len() as i16).to_be_bytes());
    request.extend(client);
    if flexible {
        request.push(0);
    }
    request.extend(body);
    let length = u32::try_from(request.len())?;
    stream.write_all(&[&length.to_be_bytes()[..], &request].concat())?;
    let mut head = [0; 8];
    stream.read_exact(&mut head).context("failed to read the response")?;
    let length = i32::from_be_bytes([head[0], head[1], head[2], head[3]]);
    let length =
        usize::try_from(length).ok().and_then(|l| l.checked_sub(4)).context("invalid response length")?;
    ensure!(length <= MAX_RESPONSE_BYTES, "the response is too large: {length} bytes");
    ensure!(head[4..] == 1i32.to_be_bytes(), "the response has the wrong correlation id");
    let mut response = Vec::new();
    stream.take(length as u64).read_to_end(&mut response)?;
    ensure!(response.len() == length, "the response is truncated");
    Ok(response)
}

/// A reader over the bytes of a response.
struct Cursor<'b>(&'b [u8]);

impl<'b> Cursor<'b> {
    fn take(&mut self, count: usize) -> Result<&'b [u8]> {
        let (taken, rest) = self.0.split_at_checked(count).context("the response is truncated")?;
        self.0 = rest;
        Ok(taken)
    }

    fn i16(&mut self) -> Result<i16> {
        Ok(i16::from_be_bytes(self.take(2)?.try_into()?))
    }

    fn i32(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.take(4)?.try_into()?))
    }

    /// Reads a nullable string. Null is returned as an empty string.
    fn string(&mut self) -> Result<String> {
        let length = self.i16()?;
        Ok(String::from_utf8_lossy(self.take(usize::try_from(length).unwrap_or(0))?).into_owned())
    }

    fn ids(&mut self) -> Result<Vec<i32>> {
        (0..self.i32()?).map(|_| self.i32()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(value: i32) -> [u8; 4] {
        value.to_be_bytes()
    }

    /// One broker, and `orders-0` with two replicas.
    fn metadata() -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend(number(1));
        bytes.extend(number(7));
        bytes.extend(b"\0\x01h\0\0\x23\x84\xff\xff");
        bytes.extend(number(7));
        bytes.extend(number(1));
        bytes.extend(b"\0\0\0\x06orders\0");
        bytes.extend(number(1));
        bytes.extend(b"\0\0");
        for value in [0, 7, 2, 7, 8, 1, 7] {
            bytes.extend(number(value));
        }
        bytes
    }

    #[test]
    fn metadata_response_is_parsed() {
        let view = read_view(&metadata()).expect("a valid response");
        assert_eq!(view.brokers, [7]);
        let partition = view.partition("orders", 0).expect("orders-0");
        assert_eq!(
            (partition.leader, &partition.replicas[..], &partition.isr[..]),
            (7, &[7, 8][..], &[7][..])
        );
        assert_eq!(partition.name(), "orders-0");
    }

    #[test]
    fn truncated_response_is_an_error_at_any_length() {
        let whole = metadata();
        for length in 0..whole.len() {
            assert!(read_view(&whole[..length]).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn only_the_quorum_leader_reports_a_leader() {
        let mut response = b"\0\0\0\x02\x13__cluster_metadata\x02\0\0\0\0\0\0".to_vec();
        response.extend(number(3));
        response.extend(number(9));
        assert_eq!(read_leader(&response).expect("read"), Some(Leader { id: 3, epoch: 9 }));
        // NOT_LEADER_OR_FOLLOWER, first for the partition and then as the top-level error.
        let error = 1 + 2 + 1 + 19 + 1 + 4 + 1;
        response[error] = 6;
        assert_eq!(read_leader(&response).expect("read"), None);
        assert_eq!(read_leader(b"\0\0\x06\x01\0").expect("read"), None);
    }
}
