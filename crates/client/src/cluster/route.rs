//! Request routing and retries, as in `KafkaAdminClient.Call`.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_protocol::wire::{Message, Request};
use tokio::time::{Duration, Instant, sleep, timeout_at};

use super::attempts::{Attempts, is_retriable, waits_for_coordinator};
use super::view::NodeConnection;
use super::{Cluster, ClusterError, CoordinatorKind, ErrorCodes, Node, bootstrap};
use crate::connection::Encoded;
use crate::tasks::Boxed;
use crate::{CallError, Connection, TaskSet, exception};

/// How long to retry a node that cannot be connected to. It is short because command-line users are waiting.
const CONNECT_RETRY_TIMEOUT: Duration = Duration::from_millis(4500);
/// The first version of FindCoordinator with batched keys (KIP-699).
const SEVERAL_KEYS_FROM: i16 = 4;

/// The destination of a request.
#[derive(Clone, Copy)]
enum Target<'a> {
    Any,
    Controller { waits_for_quota: bool },
    Node(i32),
    Coordinator(CoordinatorKind, &'a str),
}

impl Cluster {
    /// Sends a request to any available node, with retries.
    ///
    /// # Errors
    /// [`ClusterError`] if the call fails. The caller must check the error codes in the response.
    pub async fn any<R: Request>(&self, request: &R) -> Result<R::Response, ClusterError>
    where
        R::Response: ErrorCodes,
    {
        self.routed(Target::Any, i16::MAX, request).await
    }

    /// Sends a request to the active controller, with retries: through any broker, or directly if
    /// bootstrapped from controllers.
    ///
    /// # Errors
    /// As [`Cluster::any`].
    pub async fn controller<R: Request>(&self, request: &R) -> Result<R::Response, ClusterError>
    where
        R::Response: ErrorCodes,
    {
        self.routed(Target::Controller { waits_for_quota: true }, i16::MAX, request).await
    }

    /// Like [`Cluster::controller`], but returns a response with `THROTTLING_QUOTA_EXCEEDED` instead of retrying, as the
    /// Java client does with `retryOnQuotaViolation(false)`.
    ///
    /// # Errors
    /// As [`Cluster::any`].
    pub async fn controller_without_quota_retries<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, ClusterError>
    where
        R::Response: ErrorCodes,
    {
        self.routed(Target::Controller { waits_for_quota: false }, i16::MAX, request).await
    }

    /// Sends a request to the given node, with retries.
    ///
    /// # Errors
    /// As [`Cluster::any`].
    pub async fn node<R: Request>(&self, id: i32, request: &R) -> Result<R::Response, ClusterError>
    where
        R::Response: ErrorCodes,
    {
        self.routed(Target::Node(id), i16::MAX, request).await
    }

    /// Sends a request to the group, transaction or share coordinator of `key`, with retries.
    ///
    /// # Errors
    /// As [`Cluster::any`].
    pub async fn coordinator<R: Request>(
        &self,
        kind: CoordinatorKind,
        key: &str,
        request: &R,
    ) -> Result<R::Response, ClusterError>
    where
        R::Response: ErrorCodes,
    {
        self.routed(Target::Coordinator(kind, key), i16::MAX, request).await
    }

    /// Like [`Cluster::coordinator`], but limits the request version to `most`.
    pub(crate) async fn coordinator_at<R: Request>(
        &self,
        kind: CoordinatorKind,
        key: &str,
        most: i16,
        request: &R,
    ) -> Result<R::Response, ClusterError>
    where
        R::Response: ErrorCodes,
    {
        self.routed(Target::Coordinator(kind, key), most, request).await
    }

    /// Sends a request to the coordinator without retries.
    pub(crate) async fn call_coordinator<R: Request>(
        &self,
        kind: CoordinatorKind,
        key: &str,
        request: &R,
        within: Duration,
    ) -> Result<R::Response, ClusterError> {
        let line = self.connection_to(Target::Coordinator(kind, key)).await;
        self.note_attempt(R::KEY, line.as_ref().err());
        let line = line?;
        let version = line.connection.version_of::<R>().map_err(|why| failed(&line, R::NAME, why))?;
        let response = line.connection.call_within(version, request, within).await;
        response.map_err(|why| failed(&line, R::NAME, why))
    }

    /// Sends a request to every unfenced node concurrently. The results are sorted by node id.
    pub async fn each<R>(&self, request: &R) -> Vec<(Node, Result<R::Response, ClusterError>)>
    where
        R: Request + Clone + Send + Sync + 'static,
        R::Response: ErrorCodes + Send + 'static,
    {
        let nodes: Vec<Node> = self.nodes().into_iter().filter(|node| !node.fenced).collect();
        let mut calls = TaskSet::default();
        for (at, node) in nodes.iter().enumerate() {
            let (cluster, request, id) = (self.clone(), request.clone(), node.id);
            calls.spawn(async move { (at, cluster.node(id, &request).await) });
        }
        let mut responses: Vec<_> = nodes.iter().map(|_| None).collect();
        while let Some(done) = calls.join_next().await {
            match done {
                Ok((at, response)) => responses[at] = Some(response),
                Err(gone) => std::panic::resume_unwind(gone.into_panic()),
            }
        }
        let each = nodes.into_iter().zip(responses);
        each.map(|(node, response)| (node, response.expect("CLIENT-13 every call has ended"))).collect()
    }

    /// Finds the coordinators of several keys, in one request if the broker supports batching (KIP-699).
    ///
    /// # Errors
    /// [`ClusterError`] if the request fails. A key without a coordinator gets its own error in the map.
    pub async fn find_coordinators(
        &self,
        kind: CoordinatorKind,
        keys: &[&str],
    ) -> Result<BTreeMap<String, Result<Node, ClusterError>>, ClusterError> {
        let until = Instant::now() + self.0.settings.call_timeout;
        let mut found: BTreeMap<String, Result<Node, ClusterError>> = BTreeMap::new();
        let mut left: Vec<&str> = keys.to_vec();
        for failures in 1.. {
            for (key, response) in self.lookup_coordinators(kind, &left).await? {
                found.insert(key, response);
            }
            left.retain(|key| match found.get(*key) {
                Some(Err(error)) => error.code().is_some_and(waits_for_coordinator),
                _ => false,
            });
            if left.is_empty() || Instant::now() > until {
                break;
            }
            sleep(self.pause(failures)).await;
        }
        Ok(found)
    }

    /// Sends one batched FindCoordinator request, or one per key to an old broker.
    async fn lookup_coordinators(
        &self,
        kind: CoordinatorKind,
        keys: &[&str],
    ) -> Result<Vec<(String, Result<Node, ClusterError>)>, ClusterError> {
        let line = self.any_connection().await?;
        let several = line
            .connection
            .version_of::<FindCoordinatorRequest>()
            .map_err(|why| failed(&line, "FindCoordinator", why))?
            >= SEVERAL_KEYS_FROM;
        let mut responses = Vec::new();
        for chunk in keys.chunks(if several { keys.len().max(1) } else { 1 }) {
            let mut request = FindCoordinatorRequest { key_type: kind as i8, ..Default::default() };
            if several {
                request.coordinator_keys = chunk.iter().map(|key| (*key).to_owned()).collect();
            } else {
                chunk[0].clone_into(&mut request.key);
            }
            let response: FindCoordinatorResponse = self.any(&request).await?;
            if !several {
                let node = (response.node_id, response.host, response.port);
                let message =
                    exception::group_denied(response.error_code, chunk[0]).or(response.error_message);
                let coordinator = found_node(node, response.error_code, message);
                responses.push((chunk[0].to_owned(), coordinator));
                continue;
            }
            for coordinator in response.coordinators {
                let node = (coordinator.node_id, coordinator.host, coordinator.port);
                let message = exception::group_denied(coordinator.error_code, &coordinator.key)
                    .or(coordinator.error_message);
                responses.push((coordinator.key, found_node(node, coordinator.error_code, message)));
            }
        }
        Ok(responses)
    }

    /// Returns the coordinator's node id from the cache, or looks it up.
    pub(crate) async fn coordinator_id(&self, kind: CoordinatorKind, key: &str) -> Result<i32, ClusterError> {
        let known = self.0.coordinators.lock().get(&(kind, key.to_owned())).copied();
        if let Some(id) = known {
            return Ok(id);
        }
        let mut responses = self.lookup_coordinators(kind, &[key]).await?;
        let node = responses.pop().ok_or(ClusterError::of_code("FindCoordinator", -1, None))?.1?;
        let known = self.0.view.read().nodes.iter().any(|there| there.id == node.id);
        if !known {
            self.refresh().await?;
        }
        self.0.coordinators.lock().insert((kind, key.to_owned()), node.id);
        Ok(node.id)
    }

    /// Removes a coordinator from the cache.
    pub(crate) fn forget_coordinator(&self, kind: CoordinatorKind, key: &str) {
        self.0.coordinators.lock().remove(&(kind, key.to_owned()));
    }

    async fn connection_to(&self, target: Target<'_>) -> Result<NodeConnection, ClusterError> {
        match target {
            Target::Any => self.any_connection().await,
            // Until the active controller is known, any controller is used; its response identifies the
            // active one.
            Target::Controller { .. } if self.0.controllers && self.controller_id() >= 0 => {
                self.line(self.controller_id()).await
            }
            Target::Controller { .. } => self.any_connection().await,
            Target::Node(id) => self.line(id).await,
            Target::Coordinator(kind, key) => {
                let id = self.coordinator_id(kind, key).await?;
                self.line(id).await
            }
        }
    }

    /// Retries until the response is not retriable or the deadline passes. The non-generic parts are separate
    /// functions, so that they are compiled only once.
    async fn routed<R: Request>(
        &self,
        target: Target<'_>,
        most: i16,
        request: &R,
    ) -> Result<R::Response, ClusterError>
    where
        R::Response: ErrorCodes,
    {
        let waits_for_quota = !matches!(target, Target::Controller { waits_for_quota: false });
        let mut attempts = Attempts::new(R::KEY, R::NAME, self.0.settings.call_timeout, waits_for_quota);
        let mut failure = None;
        loop {
            let line = self.next_connection(target, &mut attempts, failure).await?;
            let version = line.connection.version_of::<R>();
            let frame =
                version.and_then(|version| line.connection.encode_supported(version.min(most), request));
            let response = self.send(&line.connection, frame, attempts.until).await;
            failure = Some(
                match response.and_then(|(body, version)| Ok(R::Response::decode_response(&body, version)?)) {
                    Ok(response) => match attempts.retriable_error(&|see| response.codes(see)) {
                        Some(error) => error,
                        None => {
                            self.note_attempt(R::KEY, None);
                            return Ok(response);
                        }
                    },
                    Err(why) => {
                        self.leave_first(&line.connection);
                        failed(&line, R::NAME, why)
                    }
                },
            );
        }
    }

    /// Returns the connection for the next attempt. `failure` is the error of the previous one.
    fn next_connection<'a>(
        &'a self,
        target: Target<'a>,
        attempts: &'a mut Attempts,
        mut failure: Option<ClusterError>,
    ) -> Boxed<'a, Result<NodeConnection, ClusterError>> {
        Box::pin(async move {
            loop {
                if let Some(error) = failure {
                    self.prepare_next(target, attempts, error).await?;
                }
                match self.connection_to(target).await {
                    Ok(line) => {
                        attempts.unreachable_since = None;
                        return Ok(line);
                    }
                    Err(error) => failure = Some(error),
                }
            }
        })
    }

    /// Backs off and refreshes the metadata before a retry. Returns an error if the call must not be retried.
    async fn prepare_next(
        &self,
        target: Target<'_>,
        attempts: &mut Attempts,
        error: ClusterError,
    ) -> Result<(), ClusterError> {
        if !is_retriable(&error) {
            return Err(error);
        }
        attempts.failed(&error);
        self.note_attempt(attempts.api, Some(&error));
        let now = Instant::now();
        // No node is reachable, and rebootstrapping has already failed.
        if let (Target::Any | Target::Controller { .. }, ClusterError::Bootstrap { .. }) = (target, &error) {
            return Err(error);
        }
        if matches!(error, ClusterError::Connect { .. } | ClusterError::UnknownNode(_)) {
            let since = *attempts.unreachable_since.get_or_insert(now);
            if now - since > CONNECT_RETRY_TIMEOUT {
                return Err(attempts.no_node(error));
            }
        }
        let pause = self.pause(attempts.made);
        if now + pause >= attempts.until {
            // Like the Java client, distinguish a call that never got a node from one that timed out.
            return Err(match attempts.unreachable_since {
                Some(_) => attempts.no_node(error),
                None => attempts.out_of_time(now, error),
            });
        }
        attempts.made += 1;
        sleep(pause).await;
        if let Target::Coordinator(kind, key) = target {
            self.forget_coordinator(kind, key);
        }
        // The failure may be caused by stale metadata. If the refresh fails, the cached metadata is kept.
        if !matches!(target, Target::Any) && error.code() != Some(ErrorCode::ThrottlingQuotaExceeded) {
            let _ = timeout_at(attempts.until, self.refresh()).await;
        }
        Ok(())
    }

    /// Makes one attempt, and returns the response body and its version.
    fn send<'a>(
        &'a self,
        connection: &'a Connection,
        frame: Result<Encoded, CallError>,
        until: Instant,
    ) -> Boxed<'a, Result<(Bytes, i16), CallError>> {
        Box::pin(async move {
            let left = until.saturating_duration_since(Instant::now());
            let within = self.0.settings.options.request_timeout.min(left).max(Duration::from_millis(1));
            let frame = frame?;
            let version = frame.version;
            Ok((connection.exchange(frame, Some(within)).await?, version))
        })
    }
}

fn failed(line: &NodeConnection, api: &'static str, why: CallError) -> ClusterError {
    ClusterError::Call { at: line.at.clone(), api: api.strip_suffix("Request").unwrap_or(api), why }
}

fn found_node(
    (id, host, port): (i32, String, i32),
    code: i16,
    message: Option<String>,
) -> Result<Node, ClusterError> {
    if code != 0 {
        return Err(ClusterError::of_code("FindCoordinator", code, message));
    }
    Ok(Node { id, host, port: port as u16, rack: None, fenced: false })
}

impl Node {
    /// Returns `host:port`, with an IPv6 address in brackets.
    pub fn address(&self) -> String {
        bootstrap::address(&self.host, self.port)
    }
}
