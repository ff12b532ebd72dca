//! Bootstrap: connects to all bootstrap servers concurrently and uses the first that responds.

use std::time::Duration;

use ottla_protocol::messages::DescribeClusterRequest;
use ottla_protocol::{ApiKey, ErrorCode};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{ClusterError, Settings};
use crate::tasks::Boxed;
use crate::{CallError, ConnectError, Connection, Options, Peer, Security, TaskSet};

/// The timeout of a DNS lookup.
const DNS_TIMEOUT: Duration = Duration::from_secs(4);
/// How long to retry addresses that refuse connections, because a server may be starting.
const REFUSED_RETRY_TIMEOUT: Duration = Duration::from_secs(3);
/// The backoff between rounds of connection attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// How long to wait for the other addresses after one has responded.
const OTHERS_TIMEOUT: Duration = Duration::from_millis(15);

/// A failed bootstrap server: its node id (-1 for the first in the list, -2 for the next, as in Kafka's
/// clients), its configured address and the cause.
pub(super) type Failure = (i32, String, ConnectError);

/// The connection to the first bootstrap server that responded, and the failures of the others.
pub(super) struct Bootstrapped {
    pub(super) at: String,
    pub(super) connection: Connection,
    pub(super) failures: Vec<Failure>,
}

/// Parses a list of bootstrap servers, like Kafka's `ClientUtils`.
pub(super) fn parse(list: &str, key: &str) -> Result<Vec<Peer>, ClusterError> {
    let mut peers = Vec::new();
    for url in list.split(',').map(str::trim).filter(|url| !url.is_empty()) {
        let (host, port) =
            split(url).ok_or_else(|| ClusterError::BadBootstrap(format!("Invalid url in {key}: {url}")))?;
        let port =
            port.parse().map_err(|_| ClusterError::BadBootstrap(format!("Invalid port in {key}: {url}")))?;
        peers.push(Peer { id: -1 - peers.len() as i32, host: host.to_owned(), port });
    }
    if peers.is_empty() {
        return Err(ClusterError::BadBootstrap(format!("No resolvable bootstrap urls given in {key}")));
    }
    Ok(peers)
}

/// Host and port of `host:port`, `[v6]:port` or `protocol://host:port`.
fn split(url: &str) -> Option<(&str, &str)> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (host, port) = rest.rsplit_once(':')?;
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    let sound = |letter: char| letter.is_ascii_alphanumeric() || "-%._:".contains(letter);
    let right =
        !host.is_empty() && host.chars().all(sound) && port.bytes().all(|digit| digit.is_ascii_digit());
    (right && !port.is_empty()).then_some((host, port))
}

/// Formats `host:port`, with an IPv6 address in brackets.
pub(super) fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Connects to all `peers` concurrently. If all fail, retries briefly as long as one of them may be starting.
pub(super) fn first<'a>(
    peers: &'a [Peer],
    settings: &'a Settings,
) -> Boxed<'a, Result<Bootstrapped, ClusterError>> {
    Box::pin(async move {
        let until = Instant::now() + REFUSED_RETRY_TIMEOUT;
        loop {
            let failures = match round(peers, settings).await {
                Ok(found) => return Ok(found),
                Err(failures) => failures,
            };
            let passing = |failure: &Failure| {
                failure.2.is_refused() || matches!(failure.2, ConnectError::NotYet { .. })
            };
            if !failures.iter().any(passing) || Instant::now() + PAUSE > until {
                let attempts = failures.into_iter().map(|(_, address, why)| (address, why)).collect();
                return Err(ClusterError::Bootstrap { attempts });
            }
            sleep(PAUSE).await;
        }
    })
}

async fn round(peers: &[Peer], settings: &Settings) -> Result<Bootstrapped, Vec<Failure>> {
    let mut attempts = TaskSet::default();
    for (at, peer) in peers.iter().enumerate() {
        let (peer, options, security) = (peer.clone(), settings.options.clone(), settings.security.clone());
        attempts.spawn(async move { (at, connect(&peer, &options, &security).await) });
    }
    let mut failed: Vec<Option<ConnectError>> = peers.iter().map(|_| None).collect();
    let mut found: Option<(usize, Connection)> = None;
    let mut until = None;
    loop {
        let next = match until {
            None => attempts.join_next().await,
            Some(until) => timeout_at(until, attempts.join_next()).await.unwrap_or(None),
        };
        match next {
            None => break,
            Some(Ok((at, Ok(connection)))) if found.is_none() => {
                until = Some(Instant::now() + OTHERS_TIMEOUT);
                found = Some((at, connection));
            }
            Some(Ok((_, Ok(_)))) => {}
            Some(Ok((at, Err(why)))) => failed[at] = Some(why),
            Some(Err(gone)) => std::panic::resume_unwind(gone.into_panic()),
        }
    }
    let named = peers.iter().map(|peer| (peer.id, address(&peer.host, peer.port)));
    let failures = named.zip(failed).filter_map(|((id, name), why)| Some((id, name, why?))).collect();
    match found {
        Some((at, connection)) => {
            let at = address(&peers[at].host, peers[at].port);
            Ok(Bootstrapped { at, connection, failures })
        }
        None => Err(failures),
    }
}

async fn connect(peer: &Peer, options: &Options, security: &Security) -> Result<Connection, ConnectError> {
    // An unreachable DNS server can block a lookup for a very long time.
    let known = timeout(DNS_TIMEOUT, tokio::net::lookup_host((peer.host.as_str(), peer.port)));
    if known.await.is_err() {
        let why = Some(format!("DNS lookup timed out after {} ms", DNS_TIMEOUT.as_millis()));
        return Err(ConnectError::Unresolved { host: peer.host.clone(), why });
    }
    let connection = Connection::secured(&peer.host, peer.port, options, security).await?;
    check_ready(&connection, peer).await?;
    Ok(connection)
}

/// Fails if the broker is still waiting for the controller quorum, which it reports in DescribeCluster.
/// Another bootstrap server may be ready.
async fn check_ready(connection: &Connection, peer: &Peer) -> Result<(), ConnectError> {
    let versions = connection.versions();
    // Controllers need a different request, and old brokers do not support this one.
    if versions.of(ApiKey::Metadata).is_none() || connection.version_of::<DescribeClusterRequest>().is_err() {
        return Ok(());
    }
    let (host, port) = (peer.host.clone(), peer.port);
    match connection.call(&DescribeClusterRequest::default()).await {
        Ok(response) if response.error_code == ErrorCode::BrokerNotAvailable.code() => {
            Err(ConnectError::NotYet { host, port, why: response.error_message.unwrap_or_default() })
        }
        Err(why @ (CallError::Closed(_) | CallError::Timeout(_))) => {
            Err(ConnectError::Handshake { host, port, why })
        }
        // Other errors say nothing about readiness.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Checks that the listener is of the expected type. Brokers serve Metadata; controllers do not.
pub(super) fn check_listener_type(found: &Bootstrapped, controllers: bool) -> Result<(), ClusterError> {
    let is_controller = found.connection.versions().of(ApiKey::Metadata).is_none();
    if is_controller == controllers {
        return Ok(());
    }
    Err(ClusterError::WrongListener { at: found.at.clone(), is_controller })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_kafka_reads_them() {
        let peers = parse(" a:1, ,PLAINTEXT://b.c:22,[::1]:333", "bootstrap.servers").unwrap();
        let read: Vec<_> = peers.iter().map(|peer| (peer.id, peer.host.as_str(), peer.port)).collect();
        assert_eq!(read, [(-1, "a", 1), (-2, "b.c", 22), (-3, "::1", 333)]);
        assert_eq!(address("::1", 333), "[::1]:333");
    }

    #[test]
    fn complaints_are_worded_as_kafka_words_them() {
        let problem = |list| parse(list, "bootstrap.servers").unwrap_err().to_string();
        assert_eq!(problem("localhost"), "Invalid url in bootstrap.servers: localhost");
        assert_eq!(problem("a:b"), "Invalid url in bootstrap.servers: a:b");
        assert_eq!(problem("a:99999"), "Invalid port in bootstrap.servers: a:99999");
        assert_eq!(problem(" ,"), "No resolvable bootstrap urls given in bootstrap.servers");
    }
}
