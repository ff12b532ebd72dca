//! Dedicated connections to brokers, for the long-running work of `capture` and `import`.
//!
//! Unlike a [`Cluster`] call, a call here makes one attempt on one broker, so the caller decides what a slow broker may delay.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{CallError, Cluster, ClusterError, Connection, Node, exception};
use ottla_import::importer::Failure;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use ottla_protocol::wire::{Message, Request};
use ottla_protocol::{ApiKey, ErrorCode};
use tokio::time::{Instant, sleep_until, timeout};
use uuid::Uuid;

use crate::Error;

/// The result of one attempt.
pub(crate) type Attempt<T> = Result<T, Failure>;

/// The timeout of a request that a broker does not delay. It doubles while requests time out, as they may on a slow network.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DOUBLINGS: u32 = 4;
/// How long other brokers are preferred after a failure.
const AVOID: Duration = Duration::from_secs(10);
/// The longest `throttle_time_ms` that is honoured.
const MAX_THROTTLE_MS: i32 = 300_000;
/// Metadata can look up topic IDs in these versions.
const METADATA_VERSIONS: RangeInclusive<i16> = 12..=13;

/// Returns a response's error code.
pub(crate) fn error_code(code: i16) -> ErrorCode {
    ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError)
}

fn needs_operator(code: ErrorCode) -> bool {
    use ErrorCode::{
        ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed, UnsupportedVersion,
    };
    matches!(
        code,
        ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed | UnsupportedVersion
    )
}

/// Describes the rejection of `action`. `acl` is the permission that it needs, such as `READ on the topic`.
pub(crate) fn rejected(action: impl Display, code: ErrorCode, message: Option<&str>, acl: &str) -> Failure {
    let message = message.filter(|text| !text.is_empty()).unwrap_or_else(|| exception::message(code));
    let text = format!("failed to {action}: {code}: {}", message.trim_end_matches('.'));
    match code {
        ErrorCode::UnsupportedVersion => Failure::Fatal(format!("{text}; upgrade the cluster")),
        code if needs_operator(code) => Failure::Fatal(format!("{text}; the principal needs {acl}")),
        _ => Failure::Retriable(text),
    }
}

/// Decides whether a failed request is worth repeating.
pub(crate) fn failure(error: ClusterError) -> Failure {
    let is_fatal = match &error {
        ClusterError::Connect { why, .. } => why.authentication_error().is_some(),
        ClusterError::Call { why: CallError::TooLarge { .. } | CallError::Encode(_), .. } => true,
        _ => error.code().is_some_and(needs_operator),
    };
    if is_fatal { Failure::Fatal(error.to_string()) } else { Failure::Retriable(error.to_string()) }
}

/// Returns a failure as the error of a public operation.
pub(crate) fn error(failure: Failure) -> Error {
    match failure {
        Failure::Retriable(why) => Error::transient(why),
        fatal => Error::failed(fatal.to_string()),
    }
}

/// Runs futures concurrently in the calling task, and returns their results in order.
pub(crate) async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut slots: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(|context| {
        for (future, output) in slots.iter_mut().filter(|(_, output)| output.is_none()) {
            if let Poll::Ready(done) = future.as_mut().poll(context) {
                *output = Some(done);
            }
        }
        if slots.iter().all(|(_, output)| output.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    slots.into_iter().filter_map(|(_, output)| output).collect()
}

/// Returns the live brokers of a Metadata response.
pub(crate) fn nodes(metadata: &MetadataResponse) -> Vec<Node> {
    let nodes = metadata.brokers.iter().map(|it| Node {
        id: it.node_id,
        host: it.host.clone(),
        port: it.port as u16,
        rack: None,
        fenced: false,
    });
    nodes.collect()
}

/// One connection to a broker, which is opened on demand and closed after a failure.
pub(crate) struct Link {
    cluster: Cluster,
    node: Node,
    connection: Option<Connection>,
    doublings: u32,
    failed_at: Option<Instant>,
    throttled_until: Option<Instant>,
}

impl Link {
    pub(crate) fn new(cluster: &Cluster, node: Node) -> Link {
        let cluster = cluster.clone();
        Link { cluster, node, connection: None, doublings: 0, failed_at: None, throttled_until: None }
    }

    pub(crate) fn id(&self) -> i32 {
        self.node.id
    }

    /// Follows a broker that advertises another address.
    pub(crate) fn set_node(&mut self, node: &Node) {
        if (&self.node.host, self.node.port) != (&node.host, node.port) {
            *self = Link::new(&self.cluster, node.clone());
        }
    }

    /// Delays the next request by a response's `throttle_time_ms` (KIP-219).
    pub(crate) fn throttle(&mut self, time_ms: i32) {
        if time_ms > 0 {
            let time = Duration::from_millis(time_ms.min(MAX_THROTTLE_MS) as u64);
            self.throttled_until = Some(Instant::now() + time);
        }
    }

    fn has_failed(&self) -> bool {
        self.failed_at.is_some_and(|at| at.elapsed() < AVOID)
    }

    /// Returns the connection, once a request may be sent.
    pub(crate) async fn connection(&mut self) -> Attempt<Connection> {
        if let Some(until) = self.throttled_until.take() {
            sleep_until(until).await;
        }
        if let Some(connection) = self.connection.as_ref().filter(|it| !it.is_closed()) {
            return Ok(connection.clone());
        }
        let within = TIMEOUT * (1 << self.doublings);
        match timeout(within, self.cluster.dedicated_connection(&self.node)).await {
            Ok(Ok(connection)) => Ok(self.connection.insert(connection).clone()),
            Ok(Err(error)) => {
                self.failed_at = Some(Instant::now());
                Err(failure(error))
            }
            Err(_) => Err(self.fail(ApiKey::ApiVersions, CallError::Timeout(within))),
        }
    }

    /// Closes the connection, because later requests would wait behind one that has timed out.
    pub(crate) fn fail(&mut self, api: ApiKey, why: CallError) -> Failure {
        if matches!(why, CallError::Timeout(_)) {
            self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
        }
        (self.connection, self.failed_at) = (None, Some(Instant::now()));
        failure(ClusterError::Call { at: self.node.address(), api: api.name(), why })
    }

    /// Sends an encoded request, and returns the body of the response.
    pub(crate) async fn call_encoded(
        &mut self,
        api: ApiKey,
        version: i16,
        body: Vec<Bytes>,
        within: Duration,
    ) -> Attempt<Bytes> {
        let connection = self.connection().await?;
        let began = Instant::now();
        let response = connection.call_vectored(api, version, body, within * (1 << self.doublings)).await;
        let response = response.map_err(|why| self.fail(api, why))?;
        if began.elapsed() < within {
            self.doublings = 0;
        }
        self.failed_at = None;
        Ok(response)
    }

    /// Sends a request in the highest of `versions` that the broker supports.
    pub(crate) async fn call<R: Request>(
        &mut self,
        versions: RangeInclusive<i16>,
        request: &R,
        within: Duration,
    ) -> Attempt<R::Response> {
        let api = ApiKey::from_i16(R::KEY).expect("ADMIN-1 every request has an API key");
        let version = self.connection().await?.versions().common(api, *versions.start(), *versions.end());
        let version = version.map_err(|why| self.fail(api, why))?;
        let body = request.to_vec(version).map_err(|why| self.fail(api, why.into()))?;
        let response = self.call_encoded(api, version, vec![body.into()], within).await?;
        R::Response::decode_response(&response, version).map_err(|why| self.fail(api, why.into()))
    }

    /// Describes the given topics, or all. It never creates one.
    pub(crate) async fn metadata(
        &mut self,
        topics: Option<Vec<MetadataRequestTopic>>,
    ) -> Attempt<MetadataResponse> {
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let response = self.call(METADATA_VERSIONS, &request, TIMEOUT).await?;
        self.throttle(response.throttle_time_ms);
        if response.error_code != 0 || response.brokers.is_empty() {
            self.failed_at = Some(Instant::now());
            return Err(Failure::Retriable(format!("broker {} has no metadata yet", self.node.id)));
        }
        Ok(response)
    }
}

/// Names topics in a Metadata request.
pub(crate) fn by_name<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<Vec<MetadataRequestTopic>> {
    let topic = |name: &str| MetadataRequestTopic { name: Some(name.to_owned()), topic_id: Uuid::nil() };
    Some(names.into_iter().map(topic).collect())
}

/// One [`Link`] to each live broker. There is always at least one.
pub(crate) struct Brokers {
    cluster: Cluster,
    links: BTreeMap<i32, Link>,
    turn: usize,
}

impl Brokers {
    pub(crate) fn new(cluster: &Cluster) -> Brokers {
        let mut brokers = Brokers { cluster: cluster.clone(), links: BTreeMap::new(), turn: 0 };
        brokers.set_nodes(&cluster.nodes());
        brokers
    }

    pub(crate) fn set_nodes(&mut self, nodes: &[Node]) {
        let live = || nodes.iter().filter(|node| !node.fenced);
        if live().next().is_none() {
            return;
        }
        self.links.retain(|id, _| live().any(|node| node.id == *id));
        for node in live() {
            let link = self.links.entry(node.id).or_insert_with(|| Link::new(&self.cluster, node.clone()));
            link.set_node(node);
        }
    }

    pub(crate) fn links(&mut self) -> impl Iterator<Item = &mut Link> {
        self.links.values_mut()
    }

    pub(crate) fn link(&mut self, id: i32) -> Attempt<&mut Link> {
        self.links.get_mut(&id).ok_or_else(|| failure(ClusterError::UnknownNode(id)))
    }

    /// Returns the same broker until it fails.
    pub(crate) fn preferred(&mut self) -> Attempt<&mut Link> {
        let link = self.links.values_mut().min_by_key(|link| link.failed_at.filter(|_| link.has_failed()));
        link.ok_or_else(|| Failure::Retriable("the cluster has no live broker".to_owned()))
    }

    /// Describes all topics, and updates the brokers. The brokers take turns, so that one which is cut off from the controller
    /// cannot hide changes.
    pub(crate) async fn metadata(&mut self) -> Attempt<MetadataResponse> {
        self.turn = self.turn.wrapping_add(1);
        let healthy: Vec<i32> = self.links.values().filter(|it| !it.has_failed()).map(Link::id).collect();
        let link = match healthy.get(self.turn % healthy.len().max(1)) {
            Some(id) => self.link(*id)?,
            None => {
                // The bootstrap servers may lead to other brokers by now.
                if let Ok(Ok(())) = timeout(TIMEOUT, self.cluster.refresh()).await {
                    self.set_nodes(&self.cluster.nodes());
                }
                self.preferred()?
            }
        };
        let response = link.metadata(None).await?;
        self.set_nodes(&nodes(&response));
        Ok(response)
    }

    /// Returns the topics that no live broker knows. One broker may lag, and a topic that the principal may not describe is
    /// absent from a list of all topics too. Only a lookup by ID tells these cases apart.
    pub(crate) async fn deleted(&mut self, topics: &BTreeMap<Uuid, String>) -> Attempt<BTreeSet<Uuid>> {
        let (deleted, failures) = self.look_up(topics).await?;
        failures.into_values().next().map_or(Ok(deleted), Err)
    }

    /// Like [`Brokers::deleted`], and also returns the failure of each topic that cannot be looked up.
    pub(crate) async fn look_up(
        &mut self,
        topics: &BTreeMap<Uuid, String>,
    ) -> Attempt<(BTreeSet<Uuid>, BTreeMap<String, Failure>)> {
        let mut failures = BTreeMap::new();
        let by_id: Vec<_> =
            topics.keys().map(|id| MetadataRequestTopic { topic_id: *id, name: None }).collect();
        let calls: Vec<_> = self.links.values_mut().map(|link| link.metadata(Some(by_id.clone()))).collect();
        let responses = join_all(calls).await;
        let (brokers, mut unknown) = (responses.len(), BTreeMap::<Uuid, usize>::new());
        for response in responses {
            for topic in response?.topics {
                let Some(name) = topics.get(&topic.topic_id) else { continue };
                match error_code(topic.error_code) {
                    ErrorCode::None => {}
                    ErrorCode::UnknownTopicId => *unknown.entry(topic.topic_id).or_default() += 1,
                    code => {
                        let action = format!("describe topic {name}");
                        failures.insert(name.clone(), rejected(action, code, None, "DESCRIBE on the topic"));
                    }
                }
            }
        }
        unknown.retain(|_, count| *count == brokers);
        Ok((unknown.into_keys().collect(), failures))
    }
}
