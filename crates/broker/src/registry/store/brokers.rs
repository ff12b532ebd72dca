//! The registry's requests to brokers, this one included, on the inter-broker listener.
//!
//! A failure is returned as the [`Reply`] that it stands for.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::reader::{Fetch, Read};
use ottla_client::{Backoff, Connection, Peer, Peers, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    DescribeConfigsRequest, DescribeGroupsRequest, ListOffsetsRequest, ProduceRequest,
};
use ottla_protocol::wire::{Records, Request};
use ottla_registry::consistency::{Failure, Position, Reply, Route, may_be_writer};

use super::SchemaStore;
use crate::config::connections;
use crate::coordinator::partition_for;
use crate::metadata::topic_names::OFFSETS;
use crate::partition::{AppendCondition, ReplicaManager};

/// Special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The replica ID of a consumer, and that of a debugging tool, which followers serve too.
const CONSUMER: i32 = -1;
const DEBUGGER: i32 = -2;
/// A consumer's default. A longer poll would dominate the brokers' Fetch latency metrics.
const MAX_WAIT_MS: i32 = 500;
const FETCH_BYTES: i32 = 4 << 20;
/// How long the leader waits for its followers.
const PRODUCE_TIMEOUT_MS: i32 = 5_000;
/// The timeout of a request without records, and of one with records.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const RECORDS_TIMEOUT: Duration = Duration::from_secs(10);
/// The REST API's error code for a schema that is too large.
const TOO_LARGE: u32 = 42209;

/// A connection's responses are ordered, so long polls and appends each have connections of their own.
pub(super) struct Brokers {
    replicas: Arc<ReplicaManager>,
    topic: String,
    fetches: Peers,
    queries: Peers,
    writes: Peers,
}

/// Closes a connection whose request has timed out or was cancelled, because later responses would wait behind it.
struct InFlight(Option<Connection>);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.iter().for_each(Connection::close);
    }
}

pub(super) fn refused(code: u32, message: String) -> Reply {
    Reply::Refused(Failure::new(code, message))
}

/// Returns the result in the response to a request with one entry.
pub(super) fn only<T>(results: impl IntoIterator<Item = T>) -> Result<T, Reply> {
    results.into_iter().next().ok_or_else(|| Reply::Failed("a response was empty".to_owned()))
}

pub(super) fn error_name(code: i16) -> &'static str {
    ErrorCode::from_i16(code).map_or("an unknown error", ErrorCode::name)
}

impl Brokers {
    pub(super) fn new(store: &SchemaStore) -> Brokers {
        let replicas = store.replicas.clone();
        let peers = || {
            let security = replicas.dynamic_config().outbound().to_brokers.clone();
            let options = connections::broker(replicas.static_config());
            Peers::secured((options, security), Backoff::NONE, || 0, |_, _| ())
        };
        let (fetches, queries, writes) = (peers(), peers(), peers());
        Brokers { replicas, topic: store.settings.topic.clone(), fetches, queries, writes }
    }

    async fn call<R: Request>(
        &self,
        (peers, within): (&Peers, Duration),
        broker: i32,
        request: &R,
    ) -> Result<R::Response, Reply> {
        let failed = |why: &dyn std::fmt::Display| {
            Reply::Failed(format!("{} to broker {broker} failed: {why}", R::NAME))
        };
        let peer = self.peer(broker).ok_or_else(|| failed(&"it has no inter-broker listener"))?;
        let connection = peers.connection(&peer).await.map_err(|error| failed(&error))?;
        let version = connection.version_of::<R>().map_err(|error| failed(&error))?;
        let mut in_flight = InFlight(Some(connection.clone()));
        let response =
            connection.call_within(version, request, within).await.map_err(|error| failed(&error))?;
        in_flight.0 = None;
        Ok(response)
    }

    fn peer(&self, id: i32) -> Option<Peer> {
        let image = self.replicas.image();
        let endpoint =
            image.broker(id)?.endpoint(&self.replicas.static_config().listeners.inter_broker_name)?;
        Some(Peer { id, host: endpoint.host.to_string(), port: endpoint.port })
    }

    /// Checks the error code of a request that needs `operation` on the topic.
    fn check(&self, request: (&str, &str), broker: i32, code: i16) -> Result<(), Reply> {
        if code == 0 { Ok(()) } else { Err(self.failure(request, broker, code)) }
    }

    fn failure(&self, (api, operation): (&str, &str), broker: i32, code: i16) -> Reply {
        let failed = format!("{api} to broker {broker} failed with {}", error_name(code));
        if code != ErrorCode::TopicAuthorizationFailed.code() {
            return Reply::Failed(failed);
        }
        refused(
            Failure::STORE,
            format!("{failed}; allow the brokers' principal {operation} on the topic {}", self.topic),
        )
    }

    pub(super) async fn fetch(
        &self,
        route: Route,
        position: Position,
        may_wait: bool,
    ) -> Result<Reply, Reply> {
        let read = Read {
            leader_epoch: route.leader_epoch,
            last_fetched_epoch: position.leader_epoch,
            ..Read::new(TopicPartition::new(&*self.topic, 0), route.topic_id, position.offset, FETCH_BYTES)
        };
        let max_wait_ms = if may_wait { MAX_WAIT_MS } else { 0 };
        let fetch = Fetch { max_wait_ms, min_bytes: 1, max_bytes: FETCH_BYTES, ..Fetch::new(vec![read]) };
        let response = self.call((&self.fetches, RECORDS_TIMEOUT), route.broker, &fetch.request()).await?;
        let failure = |code: ErrorCode| self.failure(("Fetch", "Read"), route.broker, code.code());
        match only(fetch.chunks(response).map_err(failure)?)?.1 {
            Ok(chunk) if chunk.has_diverged => Ok(Reply::Diverged),
            Ok(chunk) => Ok(Reply::Fetched { records: chunk.bytes, high_watermark: chunk.end }),
            Err(ErrorCode::OffsetOutOfRange) => {
                let start = self.offset(route, CONSUMER, EARLIEST).await?;
                Ok(Reply::OutOfRange { start, end: self.high_watermark(route).await? })
            }
            Err(code) => Err(failure(code)),
        }
    }

    /// A Fetch response may have an older high watermark after an election. ListOffsets fails instead (KIP-207).
    pub(super) async fn high_watermark(&self, route: Route) -> Result<i64, Reply> {
        self.offset(route, CONSUMER, LATEST).await
    }

    /// Only success confirms the epoch: a broker whose replica was moved away returns NOT_LEADER_OR_FOLLOWER in any.
    pub(super) async fn confirm(&self, route: Route) -> Result<Reply, Reply> {
        self.offset(route, DEBUGGER, LATEST).await.map(|_| Reply::Done)
    }

    /// Returns whether a broker's response shows that it knows the topic.
    pub(super) async fn knows_topic(&self, broker: i32) -> bool {
        let found = self.list_offset((broker, -1), DEBUGGER, LATEST).await;
        found.is_ok_and(|it| it.error_code == 0 || it.error_code == ErrorCode::NotLeaderOrFollower.code())
    }

    /// Returns the topic of a broker's registry, if its response shows one.
    pub(super) async fn configured_topic(&self, broker: i32) -> Option<String> {
        const BROKER_RESOURCE: i8 = 4;
        const TOPIC: &str = "ottla.schema.registry.topic";
        const LISTENER: &str = "ottla.schema.registry.listener";
        let resource = DescribeConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: broker.to_string(),
            configuration_keys: Some(vec![TOPIC.to_owned(), LISTENER.to_owned()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.call((&self.writes, QUERY_TIMEOUT), broker, &request).await.ok()?;
        let configs = only(response.results).ok()?.configs;
        let find = |key: &str| configs.iter().find(|config| config.name == key);
        if let Some(config) = find(TOPIC) {
            return config.value.clone();
        }
        // A key that is not set is not listed, as on a broker without the registry. Only a listener tells them apart.
        let listener = find(LISTENER)?.value.as_deref()?;
        (!listener.eq_ignore_ascii_case("off")).then(|| "_schemas".to_owned())
    }

    async fn offset(&self, route: Route, replica_id: i32, timestamp: i64) -> Result<i64, Reply> {
        let found = self.list_offset((route.broker, route.leader_epoch), replica_id, timestamp).await?;
        if found.error_code == ErrorCode::FencedLeaderEpoch.code() {
            return Err(Reply::Fenced);
        }
        self.check(("ListOffsets", "Describe"), route.broker, found.error_code).map(|()| found.offset)
    }

    async fn list_offset(
        &self,
        (broker, current_leader_epoch): (i32, i32),
        replica_id: i32,
        timestamp: i64,
    ) -> Result<ListOffsetsPartitionResponse, Reply> {
        let partitions = vec![ListOffsetsPartition { partition_index: 0, current_leader_epoch, timestamp }];
        let topics = vec![ListOffsetsTopic { name: self.topic.clone(), partitions }];
        let timeout_ms = QUERY_TIMEOUT.as_millis() as i32;
        let request = ListOffsetsRequest { replica_id, topics, timeout_ms, ..Default::default() };
        let response = self.call((&self.queries, QUERY_TIMEOUT), broker, &request).await?;
        only(response.topics.into_iter().flat_map(|topic| topic.partitions))
    }

    pub(super) async fn produce(&self, route: Route, batch: Bytes) -> Result<Reply, Reply> {
        let (topic, leader, size) = (&self.topic, route.broker, batch.len());
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch)) }];
        let topic_data =
            vec![TopicProduceData { name: topic.clone(), topic_id: route.topic_id, partition_data }];
        let request =
            ProduceRequest { acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data, ..Default::default() };
        let response = self.call((&self.writes, RECORDS_TIMEOUT), leader, &request).await?;
        let result = only(response.responses.into_iter().flat_map(|topic| topic.partition_responses))?;
        match ErrorCode::from_i16(result.error_code) {
            Some(AppendCondition::UNMET) => Ok(Reply::Conflict),
            Some(ErrorCode::InvalidRecord) => Err(refused(
                Failure::NO_WRITER,
                format!(
                    "broker {leader} has rejected a conditional append to {topic}-0 with INVALID_RECORD; writes need a leader \
                     that runs a release of Ottla with the schema registry, and ClusterAction on the cluster for the brokers' \
                     principal. Move the partition's leadership to such a broker, or add the ACL"
                ),
            )),
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => Err(refused(
                TOO_LARGE,
                format!(
                    "the write has {size} bytes, more than {topic} accepts; raise the topic's max.message.bytes"
                ),
            )),
            _ => self.check(("Produce", "Write"), leader, result.error_code).map(|()| Reply::Done),
        }
    }

    /// Finds the coordinator in the node's metadata, because FindCoordinator would create `__consumer_offsets`.
    pub(super) async fn check_group(&self, group_id: &str) -> Result<Reply, Reply> {
        let image = self.replicas.image();
        if image.topics.by_name(OFFSETS).is_none() {
            return Ok(Reply::Done);
        }
        let partition = image.partition(OFFSETS, partition_for(&image, OFFSETS, group_id, 1));
        let coordinator = partition.map(|it| it.leader).filter(|leader| *leader >= 0);
        let coordinator =
            coordinator.ok_or_else(|| Reply::Failed(format!("the group {group_id} has no coordinator")))?;
        let request = DescribeGroupsRequest { groups: vec![group_id.to_owned()], ..Default::default() };
        let group = only(self.call((&self.writes, QUERY_TIMEOUT), coordinator, &request).await?.groups)?;
        let failed =
            format!("DescribeGroups for the group {group_id} failed with {}", error_name(group.error_code));
        match ErrorCode::from_i16(group.error_code) {
            Some(ErrorCode::None | ErrorCode::GroupIdNotFound) => {}
            Some(ErrorCode::GroupAuthorizationFailed) => {
                let message = format!(
                    "failed to find out whether another registry is the writer: {failed}; allow the brokers' principal \
                     Describe on that group"
                );
                return Err(refused(Failure::NO_WRITER, message));
            }
            _ => return Err(Reply::Failed(failed)),
        }
        match group.members.iter().find(|it| may_be_writer(&group.protocol_type, &it.member_metadata)) {
            None => Ok(Reply::Done),
            Some(member) => Err(refused(
                Failure::NO_WRITER,
                format!(
                    "another schema registry may be writing to {}: the group {group_id} has an eligible member at {}; send \
                     writes there, or stop it, or make it ineligible as the leader",
                    self.topic, member.client_host
                ),
            )),
        }
    }
}
