//! What only a node itself knows, for example of a log that cannot be compacted. Kafka's protocol has no word for it, so the
//! node is asked at its operations port, where it says that this is.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use ottla_client::overview::Health;
use ottla_client::{Cluster, http_get};
use ottla_config::describe::OPS_LISTENER;
use ottla_config::node::fault_tolerance;
use ottla_protocol::messages::{DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource};
use serde::Deserialize;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;

const PATIENCE: Duration = Duration::from_secs(3);
const BROKER: i8 = 4;
/// An answer has a line for each thing that is not as it should be; more than this is no such answer.
const MOST_BYTES: usize = 1 << 20;
/// So much of its metrics is read.
const METRICS_BYTES: usize = 64 << 20;

/// What the live brokers have to say of themselves, but for lines that are `known`: of a broken directory, for example.
pub(super) async fn of_all(cluster: &Cluster, known: &[(Health, String)]) -> Vec<String> {
    let told = of_each(cluster, |cluster, id, host| async move { of(&cluster, id, &host).await }).await;
    let of_one = |(id, told): (i32, Result<Vec<String>, String>)| match told {
        Ok(notices) => {
            let lines = notices.into_iter().map(|notice| format!("broker {id}: {notice}"));
            lines.filter(|line| !known.iter().any(|(_, what)| what == line)).collect()
        }
        Err(why) => vec![why],
    };
    told.into_iter().flat_map(of_one).collect()
}

/// What this broker has to say of itself. Nothing where it is not to be asked from here: it has no such port, or has it at
/// another address than clients reach it by.
///
/// # Errors
/// The port should answer and does not.
async fn of(cluster: &Cluster, id: i32, host: &str) -> Result<Vec<String>, String> {
    let Some(told) = told_port(cluster, id).await else { return Ok(Vec::new()) };
    let Some(at) = reachable(told, host).await else { return Ok(Vec::new()) };
    let silent =
        |why: String| format!("broker {id} does not tell how it is: its operations port {at}: {why}");
    let (status, body) = http_get(at, "/healthz?verbose", MOST_BYTES, PATIENCE).await.map_err(silent)?;
    // Where health is not told without a login either, there is nothing wrong with the node.
    if status == 401 {
        return Ok(Vec::new());
    }
    notices(&body, id, &cluster_id(cluster).await).ok_or_else(|| silent("another program answers".to_owned()))
}

/// The `/metrics` of each live broker, or why there are none.
pub(super) async fn metrics_of_all(cluster: &Cluster) -> Vec<(i32, Result<String, String>)> {
    of_each(cluster, |cluster, id, host| async move { metrics(&cluster, id, &host).await }).await
}

/// Asks all live brokers side by side, each by its id and host; the answers are in the order of ids.
async fn of_each<F>(cluster: &Cluster, ask: impl Fn(Cluster, i32, String) -> F) -> Vec<(i32, F::Output)>
where
    F: Future<Output: Send> + Send + 'static,
{
    let nodes = cluster.nodes().into_iter().filter(|node| !node.fenced);
    let asked: JoinSet<_> = nodes
        .map(|node| {
            let (id, answer) = (node.id, ask(cluster.clone(), node.id, node.host.clone()));
            async move { (id, answer.await) }
        })
        .collect();
    let mut told = asked.join_all().await;
    told.sort_by_key(|(id, _)| *id);
    told
}

async fn metrics(cluster: &Cluster, id: i32, host: &str) -> Result<String, String> {
    let told = told_port(cluster, id).await.ok_or("it tells of no operations port")?;
    let at = reachable(told, host).await.ok_or("its operations port is not for this machine")?;
    match http_get(at, "/metrics", METRICS_BYTES, PATIENCE).await.map_err(|why| format!("{at}: {why}"))? {
        (200, body) => Ok(body),
        _ => Err(format!(
            "{at} does not tell them; where it asks for a login, ottla.ops.open may name metrics"
        )),
    }
}

async fn cluster_id(cluster: &Cluster) -> String {
    cluster.describe(false, false).await.map(|cluster| cluster.cluster_id).unwrap_or_default()
}

/// Apache Kafka's brokers have no such key.
async fn told_port(cluster: &Cluster, id: i32) -> Option<SocketAddr> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: id.to_string(),
        configuration_keys: Some(vec![OPS_LISTENER.to_owned()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let answer = timeout(PATIENCE, cluster.node(id, &request)).await.ok()?.ok()?;
    let config =
        answer.results.into_iter().flat_map(|result| result.configs).find(|c| c.name == OPS_LISTENER)?;
    config.value?.parse().ok()
}

/// Where the port is for this machine, of a broker that clients reach at `host`.
async fn reachable(told: SocketAddr, host: &str) -> Option<SocketAddr> {
    let found = timeout(PATIENCE, lookup_host((host, told.port()))).await.ok()?.ok()?;
    place(told, &found.map(|at| at.ip()).collect::<Vec<_>>(), is_here)
}

/// A broker is asked at its own addresses alone: what it tells must not send anybody elsewhere.
fn place(told: SocketAddr, broker: &[IpAddr], is_here: impl Fn(IpAddr) -> bool) -> Option<SocketAddr> {
    let first = *broker.first()?;
    match told.ip() {
        ip if ip.is_unspecified() => Some(SocketAddr::new(first, told.port())),
        ip if ip.is_loopback() => is_here(first).then_some(told),
        ip => broker.contains(&ip).then_some(told),
    }
}

/// Whether this machine has the address: only then can a socket have it.
fn is_here(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// What a node says of itself, as far as it matters here.
#[derive(Deserialize)]
struct NodeStatus {
    node_id: i32,
    cluster_id: String,
    #[serde(default)]
    quorum: Quorum,
    notices: Vec<String>,
}

#[derive(Deserialize, Default)]
struct Quorum {
    voters: Vec<i32>,
}

/// The notices in the answer of this very node; nothing when it is somebody else's.
fn notices(body: &str, id: i32, cluster_id: &str) -> Option<Vec<String>> {
    let mut told: NodeStatus = serde_json::from_str(body).ok()?;
    if told.node_id != id || told.cluster_id != cluster_id {
        return None;
    }
    // Said of the whole cluster, and once.
    let of_voters = fault_tolerance(told.quorum.voters.len());
    told.notices.retain(|notice| Some(notice) != of_voters.as_ref());
    Some(told.notices)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = r#"{"node_id":2,"cluster_id":"c","quorum":{"voters":[1]},"notices":
        ["1 controller: no fault tolerance for metadata; use 3","t-0 is not compacted and only grows: why"]}"#;

    #[test]
    fn a_node_tells_what_only_it_knows() {
        let told = |id, cluster| notices(BODY, id, cluster);
        assert_eq!(told(2, "c"), Some(vec!["t-0 is not compacted and only grows: why".to_owned()]));
        assert_eq!((told(1, "c"), told(2, "d")), (None, None), "another node has taken the port");
        for strange in ["", "{}", "[]", "<html>"] {
            assert_eq!(notices(strange, 2, "c"), None);
        }
    }

    #[test]
    fn a_broker_is_asked_at_its_own_addresses_alone() {
        let asked = |told: &str, is_here| {
            let broker = ["10.0.0.7".parse().unwrap()];
            place(told.parse().unwrap(), &broker, |_| is_here).map(|at| at.to_string())
        };
        assert_eq!(asked("0.0.0.0:8781", false).unwrap(), "10.0.0.7:8781");
        assert_eq!(asked("10.0.0.7:8781", false).unwrap(), "10.0.0.7:8781");
        assert_eq!(asked("127.0.0.1:8781", true).unwrap(), "127.0.0.1:8781");
        assert_eq!(asked("127.0.0.1:8781", false), None, "the loopback address of another machine");
        assert_eq!(asked("10.0.0.8:8781", true), None);
    }
}
