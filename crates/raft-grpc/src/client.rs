//! The gRPC client for programs outside the cluster.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::transport::Channel;

use crate::error::was_refused;
use crate::messages::state_machine_client::StateMachineClient;
use crate::messages::{ProposeRequest, QueryRequest, StatusRequest, StatusResponse};
use crate::{Error, Tls, network, settings};

/// The connect timeout and the keepalive interval.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The backoff after a round in which no member knew a leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// A client of a cluster that fails over between its members.
///
/// Create and use it on a tokio runtime. Calls can run concurrently. Each call tries the members in turn
/// until one can handle it or the [retry timeout](Self::retry_timeout) has passed. A proposal is retried only if
/// it was definitely not applied.
#[derive(Debug)]
pub struct Client {
    members: Vec<StateMachineClient<Channel>>,
    /// The index of the member to try first.
    at: AtomicUsize,
    retry_timeout: Duration,
}

impl Client {
    /// Creates a client for these `host:port` addresses. It connects on first use.
    ///
    /// # Errors
    /// [`Error::Settings`] if the list is empty or an address is invalid.
    pub fn new<A: AsRef<str>>(members: impl IntoIterator<Item = A>) -> Result<Client, Error> {
        Client::connect(members, None)
    }

    /// Creates a client that uses mutual TLS (mTLS).
    ///
    /// # Errors
    /// [`Error::Settings`] if the list is empty, or an address, certificate or key is invalid.
    pub fn with_tls<A: AsRef<str>>(members: impl IntoIterator<Item = A>, tls: &Tls) -> Result<Client, Error> {
        Client::connect(members, Some(tls))
    }

    fn connect<A: AsRef<str>>(
        members: impl IntoIterator<Item = A>,
        tls: Option<&Tls>,
    ) -> Result<Client, Error> {
        let tls = tls.map(network::client_tls);
        let connect = |address: A| {
            let at = settings::host_port(address.as_ref())?;
            let endpoint = network::endpoint(&at, tls.as_ref(), CONNECT_TIMEOUT)
                .map_err(|error| Error::Settings(format!("{}: {error}", address.as_ref())))?;
            Ok(StateMachineClient::new(endpoint.connect_lazy()).max_decoding_message_size(usize::MAX))
        };
        let members = members.into_iter().map(connect).collect::<Result<Vec<_>, Error>>()?;
        if members.is_empty() {
            return Err(Error::Settings("a client needs the address of at least one member".to_owned()));
        }
        Ok(Client { members, at: AtomicUsize::new(0), retry_timeout: Duration::from_secs(5) })
    }

    /// Sets how long a call keeps retrying on other members. The default is 5 s.
    #[must_use]
    pub fn retry_timeout(mut self, retry_timeout: Duration) -> Client {
        self.retry_timeout = retry_timeout;
        self
    }

    /// Proposes a command and returns its result; see [`crate::Node::propose`].
    ///
    /// # Errors
    /// After [`Error::Unknown`] the command may or may not have been applied, and after [`Error::Panicked`]
    /// it was. After any other error it was not.
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Bytes, Error> {
        let command = command.into();
        let mut search = Retry::new(self);
        loop {
            let request = ProposeRequest { command: command.clone(), forwarded: false };
            match search.member().propose(request).await {
                Ok(response) => return Ok(response.into_inner().answer),
                Err(status) => search.try_next_member(status, false).await?,
            }
        }
    }

    /// Runs [`crate::StateMachine::query`]. The read is linearizable, like [`crate::Node::read`].
    ///
    /// # Errors
    /// [`Error::NoLeader`], [`Error::NoQueries`].
    pub async fn query(&self, query: impl Into<Bytes>) -> Result<Bytes, Error> {
        let query = query.into();
        let mut search = Retry::new(self);
        loop {
            match search.member().query(QueryRequest { query: query.clone() }).await {
                Ok(response) => return Ok(response.into_inner().answer),
                Err(status) => search.try_next_member(status, true).await?,
            }
        }
    }

    /// Returns the cluster's status from a member that knows the leader.
    ///
    /// # Errors
    /// [`Error::NoLeader`]
    pub async fn status(&self) -> Result<StatusResponse, Error> {
        let mut search = Retry::new(self);
        loop {
            match search.member().status(StatusRequest {}).await {
                Ok(status) if status.get_ref().leader_id >= 0 => return Ok(status.into_inner()),
                Ok(_) => search.try_next_member(Error::NoLeader.into(), true).await?,
                Err(status) => search.try_next_member(status, true).await?,
            }
        }
    }
}

/// The retry state of one call.
struct Retry<'a> {
    client: &'a Client,
    until: Instant,
    attempts: usize,
}

impl Retry<'_> {
    fn new(client: &Client) -> Retry<'_> {
        Retry { client, until: Instant::now() + client.retry_timeout, attempts: 0 }
    }

    fn member(&self) -> StateMachineClient<Channel> {
        let at = self.client.at.load(Ordering::Relaxed) % self.client.members.len();
        self.client.members[at].clone()
    }

    /// Moves on to the next member if the call had no effect or is idempotent.
    async fn try_next_member(&mut self, status: Status, is_idempotent: bool) -> Result<(), Error> {
        let error = match Error::from_status(&status) {
            Some(error) => error,
            None if was_refused(&status) => Error::NoLeader,
            None => Error::Unknown,
        };
        let tries_again = match error {
            Error::NoLeader | Error::Stopped(_) => true,
            Error::Unknown => is_idempotent,
            _ => false,
        };
        if !tries_again || Instant::now() >= self.until {
            return Err(error);
        }
        self.client.at.fetch_add(1, Ordering::Relaxed);
        self.attempts += 1;
        if self.attempts.is_multiple_of(self.client.members.len()) {
            sleep(RETRY_BACKOFF).await;
        }
        Ok(())
    }
}
