//! The tests' blocking client for one connection. [`frame`] encodes what no client would send.
//!
//! It reuses its buffer and never decodes records, so it uses
//! little CPU even in an unoptimized build.

pub mod partition;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{AddressFamily, SocketType, sockopt};

use crate::frame::{self, API_VERSIONS, Bytes, CREATE_TOPICS, FETCH, METADATA, PRODUCE, Reader};
use crate::retry::{TIMEOUT, wait_for};

const LIST_OFFSETS: i16 = 2;
const OFFSET_COMMIT: i16 = 8;
const FIND_COORDINATOR: i16 = 10;
const JOIN_GROUP: i16 = 11;
const HEARTBEAT: i16 = 12;
const SYNC_GROUP: i16 = 14;
const LIST_GROUPS: i16 = 16;
const DELETE_TOPICS: i16 = 20;
const INIT_PRODUCER_ID: i16 = 22;
const DESCRIBE_QUORUM: i16 = 55;
const CREATE_ACLS: i16 = 30;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
/// The timeout that requests pass to the broker.
const REQUEST_TIMEOUT_MS: i32 = 100_000;
/// The bytes of a record batch before its first record.
pub const BATCH_HEADER: usize = 61;

impl<'b> Reader<'b> {
    /// Reads an error code, which must be 0.
    fn success(&mut self, request: &str) -> Result<()> {
        let code = self.i16()?;
        ensure!(code == 0, "{request}: error {code}");
        Ok(())
    }

    /// Like [`Reader::success`], for a code that is followed by a message.
    fn success_with_message(&mut self, request: &str) -> Result<()> {
        let (code, message) = (self.i16()?, self.string()?);
        ensure!(code == 0, "{request}: error {code}: {message}");
        Ok(())
    }

    /// Reads the start of a list with exactly one topic, and returns the number of its partitions.
    fn one_topic(&mut self) -> Result<i32> {
        ensure!(self.i32()? == 1, "the response does not have exactly one topic");
        self.string()?;
        self.i32()
    }

    /// Checks a Produce response. Returns the number of its partitions and the base offset of the last.
    pub fn produced(mut self) -> Result<(usize, i64)> {
        let (count, mut offset) = (self.one_topic()?, -1);
        for _ in 0..count {
            self.take(4)?;
            self.success("Produce")?;
            offset = self.i64()?;
            self.take(16)?;
        }
        Ok((count as usize, offset))
    }

    /// Checks a Fetch response, and returns its session id and partitions.
    pub fn fetched(mut self) -> Result<(i32, Vec<Fetched<'b>>)> {
        self.i32()?;
        self.success("Fetch")?;
        let (session, mut partitions) = (self.i32()?, Vec::new());
        for _ in 0..self.i32()? {
            self.string()?;
            for _ in 0..self.i32()? {
                let partition = self.i32()?;
                self.success("Fetch")?;
                self.take(24)?;
                let aborted = self.i32()?.max(0) as usize;
                self.take(aborted * 16 + 4)?;
                let length = self.i32()?.max(0) as usize;
                partitions.push(Fetched { partition, records: self.take(length)? });
            }
        }
        Ok((session, partitions))
    }
}

/// One partition of a Fetch response.
pub struct Fetched<'b> {
    pub partition: i32,
    pub records: &'b [u8],
}

impl<'b> Fetched<'b> {
    /// Returns each complete batch with its base offset and the offset that follows it.
    pub fn batches(&self) -> impl Iterator<Item = (i64, i64, &'b [u8])> {
        let mut rest = self.records;
        std::iter::from_fn(move || {
            let header: &[u8; BATCH_HEADER] = rest.first_chunk()?;
            let int =
                |at: usize| i32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
            let base = i64::from_be_bytes(*header.first_chunk()?);
            let (batch, after) = rest.split_at_checked(12 + usize::try_from(int(8)).ok()?)?;
            rest = after;
            Some((base, base + i64::from(int(23)) + 1, batch))
        })
    }

    /// Returns the offset after the last complete batch.
    pub fn next_offset(&self) -> Option<i64> {
        self.batches().last().map(|(_, next, _)| next)
    }
}

/// The options of a Fetch request. The defaults are those of Java's consumer, except that it does not wait.
#[derive(Clone, Copy)]
pub struct Fetch {
    pub wait_ms: i32,
    pub partition_bytes: i32,
    /// Whether to request a new fetch session.
    pub session: bool,
}

impl Fetch {
    pub const NOW: Fetch = Fetch { wait_ms: 0, partition_bytes: 1 << 20, session: false };

    /// Encodes a request for these (partition, offset) pairs.
    pub fn request(self, topic: &str, offsets: &[(i32, i64)]) -> Vec<u8> {
        let body = Bytes::new().i32(-1).i32(self.wait_ms).i32(1).i32(50 << 20).i8(0);
        let body = body.i32(0).i32(if self.session { 0 } else { -1 });
        let mut body = body.i32(1).string(topic).i32(offsets.len() as i32);
        for (partition, offset) in offsets {
            body = body.i32(*partition).i32(-1).i64(*offset).i64(-1).i32(self.partition_bytes);
        }
        frame::request(FETCH, 11, 0, false, body.i32(0).string(""))
    }
}

/// Encodes a Produce request with the same batch for each partition.
pub fn produce_request(topic: &str, partitions: &[i32], batch: &[u8], acks: i16) -> Vec<u8> {
    let body = Bytes::new().i16(-1).i16(acks).i32(REQUEST_TIMEOUT_MS);
    let mut body = body.i32(1).string(topic).i32(partitions.len() as i32);
    for partition in partitions {
        body = body.i32(*partition).i32(batch.len() as i32).raw(batch);
    }
    frame::request(PRODUCE, 7, 0, false, body)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    pub leader: i32,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// A broker's Metadata response.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The clients' port of each broker that is not fenced.
    pub brokers: BTreeMap<i32, u16>,
    pub partitions: BTreeMap<(String, i32), PartitionState>,
}

/// A Metadata response for one topic.
pub struct Metadata {
    /// The ids of the brokers that are not fenced.
    pub brokers: Vec<i32>,
    /// Empty if the topic does not exist.
    pub partitions: BTreeMap<i32, PartitionState>,
}

/// The replicas of a new topic.
#[derive(Clone, Copy)]
pub enum Layout<'a> {
    /// This many partitions with this replication factor.
    Spread(i32, i16),
    /// One partition on these brokers. The first is its leader.
    On(&'a [i32]),
}

/// The only member of a classic group.
pub struct Member(Bytes);

pub struct Client {
    pub stream: TcpStream,
    buffer: Vec<u8>,
    /// The range of `buffer` that was received and not yet returned.
    begin: usize,
    end: usize,
}

impl Client {
    pub fn connect(port: u16) -> Result<Client> {
        Client::connect_within(port, TIMEOUT)
    }

    /// Connects with this timeout for every read and write.
    pub fn connect_within(port: u16, timeout: Duration) -> Result<Client> {
        frame::connect(port, timeout).map(Client::on)
    }

    /// Like [`Client::connect_within`], for any address.
    pub fn connect_to(at: SocketAddr, timeout: Duration) -> Result<Client> {
        frame::connect_to(at, timeout).map(Client::on)
    }

    /// Connects with socket buffers of this size, so that the kernel holds little of the connection's data.
    pub fn with_buffers(port: u16, bytes: usize) -> Result<Client> {
        let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
        fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
        sockopt::set_socket_recv_buffer_size(&socket, bytes)?;
        sockopt::set_socket_send_buffer_size(&socket, bytes)?;
        let stream = TcpStream::from(socket);
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        rustix::net::connect(&stream, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)).context("connect")?;
        Ok(Client::on(stream))
    }

    fn on(stream: TcpStream) -> Client {
        Client { stream, buffer: vec![0; 1024], begin: 0, end: 0 }
    }

    pub fn send(&mut self, request: &[u8]) -> Result<()> {
        self.stream.write_all(request).context("failed to send a request")
    }

    /// The length of the next response with its prefix, once the prefix has arrived.
    fn next_length(&self) -> Option<usize> {
        let prefix = self.buffer[self.begin..self.end].first_chunk()?;
        Some(4 + u32::from_be_bytes(*prefix) as usize)
    }

    /// Returns whether [`Client::receive`] would return without reading.
    pub fn has_response(&self) -> bool {
        self.next_length().is_some_and(|length| length <= self.end - self.begin)
    }

    /// Reads from the socket once. Call it only if no complete response is buffered.
    pub fn read(&mut self) -> Result<()> {
        if self.begin > 0 {
            self.buffer.copy_within(self.begin..self.end, 0);
            (self.begin, self.end) = (0, self.end - self.begin);
        }
        let length = self.next_length().unwrap_or(0);
        if length > self.buffer.len() {
            ensure!(length < 1 << 28, "a response of {length} bytes");
            let mut larger = vec![0; length.next_power_of_two()];
            larger[..self.end].copy_from_slice(&self.buffer[..self.end]);
            self.buffer = larger;
        }
        let count = self.stream.read(&mut self.buffer[self.end..]).context("no response")?;
        ensure!(count > 0, "the node closed the connection");
        self.end += count;
        Ok(())
    }

    /// Waits for the next response and returns its body.
    pub fn receive(&mut self) -> Result<Reader<'_>> {
        while !self.has_response() {
            self.read()?;
        }
        let from = self.begin;
        self.begin += self.next_length().unwrap_or(0);
        let mut reader = Reader(&self.buffer[from..self.begin]);
        reader.take(8)?;
        Ok(reader)
    }

    pub fn exchange(&mut self, request: &[u8]) -> Result<Reader<'_>> {
        self.send(request)?;
        self.receive()
    }

    fn call(&mut self, key: i16, version: i16, body: Bytes) -> Result<Reader<'_>> {
        self.exchange(&frame::request(key, version, 0, false, body))
    }

    pub fn api_versions(&mut self) -> Result<()> {
        self.call(API_VERSIONS, 0, Bytes::new())?.success("ApiVersions")
    }

    /// Sends a Metadata request that allows the topic's automatic creation.
    pub fn auto_create(&mut self, topic: &str) -> Result<()> {
        self.call(METADATA, 7, Bytes::new().i32(1).string(topic).i8(1)).map(drop)
    }

    /// Returns the brokers, and the partitions of one topic or of all.
    pub fn view(&mut self, topic: Option<&str>) -> Result<View> {
        let topics = topic.map_or(Bytes::new().i32(-1), |topic| Bytes::new().i32(1).string(topic));
        let (mut at, mut view) = (self.call(METADATA, 7, topics.i8(0))?, View::default());
        at.i32()?;
        for _ in 0..at.i32()? {
            let (id, _host, port, _rack) = (at.i32()?, at.string()?, at.i32()?, at.string()?);
            view.brokers.insert(id, port.try_into()?);
        }
        let (_cluster_id, _controller_id) = (at.string()?, at.i32()?);
        for _ in 0..at.i32()? {
            let (_error, name, _is_internal) = (at.i16()?, at.string()?, at.take(1)?);
            for _ in 0..at.i32()? {
                let (_error, index, leader, leader_epoch) = (at.i16()?, at.i32()?, at.i32()?, at.i32()?);
                let (replicas, isr, _offline) = (at.ids()?, at.ids()?, at.ids()?);
                view.partitions
                    .insert((name.to_owned(), index), PartitionState { leader, leader_epoch, replicas, isr });
            }
        }
        Ok(view)
    }

    pub fn metadata(&mut self, topic: &str) -> Result<Metadata> {
        let View { brokers, partitions } = self.view(Some(topic))?;
        let partitions = partitions.into_iter().map(|((_, index), state)| (index, state)).collect();
        Ok(Metadata { brokers: brokers.into_keys().collect(), partitions })
    }

    /// Returns the epoch and ID of the quorum's leader, if this controller is it.
    pub fn quorum_leader(&mut self) -> Result<Option<(i32, i32)>> {
        let name = "__cluster_metadata";
        let body = Bytes::new().varint(2).compact_string(name).varint(2).i32(0).raw(&[0, 0, 0]);
        let mut at = self.exchange(&frame::request(DESCRIBE_QUORUM, 0, 0, true, body))?;
        at.take(1)?;
        if at.i16()? != 0 {
            return Ok(None);
        }
        // One topic, its name, one partition, its number.
        at.take(1 + 1 + name.len() + 1 + 4)?;
        let (error, id, epoch) = (at.i16()?, at.i32()?, at.i32()?);
        Ok((error == 0 && id >= 0).then_some((epoch, id)))
    }

    /// Returns the state of a partition, which must exist.
    pub fn partition(&mut self, topic: &str, index: i32) -> Result<PartitionState> {
        self.metadata(topic)?.partitions.remove(&index).with_context(|| format!("no {topic}-{index}"))
    }

    /// Appends the batch to each partition with acks=all, and returns its base offset in the last.
    pub fn produce(&mut self, topic: &str, partitions: &[i32], batch: &[u8]) -> Result<i64> {
        Ok(self.exchange(&produce_request(topic, partitions, batch, -1))?.produced()?.1)
    }

    pub fn fetch(&mut self, fetch: Fetch, topic: &str, offsets: &[(i32, i64)]) -> Result<Vec<Fetched<'_>>> {
        Ok(self.exchange(&fetch.request(topic, offsets))?.fetched()?.1)
    }

    /// Returns each partition with its latest offset.
    pub fn latest_offsets(&mut self, topic: &str, partitions: &[i32]) -> Result<Vec<(i32, i64)>> {
        let body = Bytes::new().i32(-1).i32(1).string(topic).i32(partitions.len() as i32);
        let body = partitions.iter().fold(body, |body, partition| body.i32(*partition).i64(-1));
        let mut at = self.call(LIST_OFFSETS, 1, body)?;
        (0..at.one_topic()?)
            .map(|_| {
                let (partition, (), _) = (at.i32()?, at.success("ListOffsets")?, at.i64()?);
                Ok((partition, at.i64()?))
            })
            .collect()
    }

    pub fn create_topic(&mut self, name: &str, layout: Layout, configs: &[(&str, &str)]) -> Result<()> {
        self.request_creation(name, layout, configs)?.success_with_message("CreateTopics")
    }

    /// Sends CreateTopics, and returns the response at its error code.
    pub fn request_creation(
        &mut self,
        name: &str,
        layout: Layout,
        configs: &[(&str, &str)],
    ) -> Result<Reader<'_>> {
        let body = Bytes::new().i32(1).string(name);
        let body = match layout {
            Layout::Spread(partitions, replicas) => body.i32(partitions).i16(replicas).i32(0),
            Layout::On(ids) => {
                let body = body.i32(-1).i16(-1).i32(1).i32(0).i32(ids.len() as i32);
                ids.iter().fold(body, |body, id| body.i32(*id))
            }
        };
        let body = body.i32(configs.len() as i32);
        let body = configs.iter().fold(body, |body, (key, value)| body.string(key).string(value));
        let mut at = self.call(CREATE_TOPICS, 2, body.i32(REQUEST_TIMEOUT_MS).i8(0))?;
        let _ = (at.take(8)?, at.string()?);
        Ok(at)
    }

    pub fn delete_topic(&mut self, name: &str) -> Result<()> {
        self.request_deletion(name)?.success("DeleteTopics")
    }

    /// Like [`Client::delete_topic`], but accepts that the topic is gone. A broker forwards the request again if the
    /// controller changes.
    pub fn delete_topic_if_present(&mut self, name: &str) -> Result<()> {
        const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
        let error = self.request_deletion(name)?.i16()?;
        ensure!(matches!(error, 0 | UNKNOWN_TOPIC_OR_PARTITION), "DeleteTopics: error {error}");
        Ok(())
    }

    /// Sends DeleteTopics, and returns the response at its error code.
    pub fn request_deletion(&mut self, name: &str) -> Result<Reader<'_>> {
        let mut at = self.call(DELETE_TOPICS, 1, Bytes::new().i32(1).string(name).i32(REQUEST_TIMEOUT_MS))?;
        let _ = (at.take(8)?, at.string()?);
        Ok(at)
    }

    /// Returns a new producer id, whose epoch is 0.
    pub fn producer_id(&mut self) -> Result<i64> {
        wait_for("a producer id", || self.init_producer().map(|(id, _)| id))
    }

    /// Sends InitProducerId once, and returns the id and the epoch.
    pub fn init_producer(&mut self) -> Result<(i64, i16)> {
        let mut at = self.call(INIT_PRODUCER_ID, 0, Bytes::new().i16(-1).i32(60_000))?;
        let _ = (at.i32()?, at.success("InitProducerId")?);
        Ok((at.i64()?, at.i16()?))
    }

    /// Sends FindCoordinator, which also makes the broker create `__consumer_offsets`.
    pub fn find_coordinator(&mut self, group: &str) -> Result<()> {
        self.coordinator(group).map(drop)
    }

    /// Returns the broker that coordinates a group.
    pub fn coordinator(&mut self, group: &str) -> Result<i32> {
        let mut at = self.call(FIND_COORDINATOR, 0, Bytes::new().string(group))?;
        at.success("FindCoordinator")?;
        at.i32()
    }

    /// Joins a new group, which this broker must coordinate.
    pub fn join(&mut self, group: &str) -> Result<Member> {
        let member = wait_for("the group coordinator", || {
            self.find_coordinator(group)?;
            let body = Bytes::new().string(group).i32(300_000).i32(300_000).string("").string("probe");
            let mut at = self.call(JOIN_GROUP, 2, body.i32(1).string("none").i32(0))?;
            let (_, (), generation) = (at.i32()?, at.success("JoinGroup")?, at.i32()?);
            let (_protocol, _leader, id) = (at.string()?, at.string()?, at.string()?);
            Ok(Bytes::new().string(group).i32(generation).string(id))
        })?;
        self.call(SYNC_GROUP, 0, member.clone().i32(0))?.success("SyncGroup")?;
        Ok(Member(member))
    }

    pub fn heartbeat(&mut self, member: &Member) -> Result<()> {
        self.call(HEARTBEAT, 0, member.0.clone())?.success("Heartbeat")
    }

    /// Commits an offset of partition 0 for a group without members.
    pub fn commit(&mut self, group: &str, topic: &str, offset: i64) -> Result<()> {
        let body = Bytes::new().string(group).i32(-1).string("").i64(-1);
        let body = body.i32(1).string(topic).i32(1).i32(0).i64(offset).string("");
        let mut at = self.call(OFFSET_COMMIT, 2, body)?;
        let _ = (at.one_topic()?, at.i32()?);
        at.success("OffsetCommit")
    }

    /// Returns the number of groups that this broker coordinates.
    pub fn count_groups(&mut self) -> Result<usize> {
        let mut at = self.call(LIST_GROUPS, 0, Bytes::new())?;
        at.success("ListGroups")?;
        Ok(at.i32()? as usize)
    }

    /// For each number N, allows `User:N` to read the topic `acl-N`.
    pub fn create_acls(&mut self, numbers: std::ops::Range<usize>) -> Result<()> {
        let mut body = Bytes::new().i32(numbers.len() as i32);
        for number in numbers {
            // The codes stand for TOPIC, LITERAL, READ and ALLOW.
            body = body.i8(2).string(&format!("acl-{number}")).i8(3);
            body = body.string(&format!("User:{number}")).string("*").i8(3).i8(3);
        }
        let mut at = self.call(CREATE_ACLS, 1, body)?;
        at.i32()?;
        (0..at.i32()?).try_for_each(|_| at.success_with_message("CreateAcls"))
    }

    /// Sets a dynamic configuration of one broker.
    pub fn configure(&mut self, broker: i32, key: &str, value: &str) -> Result<()> {
        self.set_configs(partition::Resource::Broker, &broker.to_string(), &[(key, value)])
    }
}
