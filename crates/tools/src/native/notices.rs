//! Fetches node-local warnings, such as a log that cannot be compacted.
//!
//! They are read from the HTTP operations port that each broker reports. If this machine cannot use that port, they come from the
//! broker's status report, which has only the first ones.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use ottla_admin::{Admin, ConfigResourceType};
use ottla_base::sort::StableSort;
use ottla_client::overview::Health;
use ottla_client::{Cluster, TaskSet, fetch_http};
use ottla_config::describe::OPS_LISTENER;
use ottla_config::node::fault_tolerance;
use ottla_status::report::{NodeReport, Report};
use serde::Deserialize;
use tokio::net::lookup_host;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The size limit of a health response. It has one line per problem, so anything larger is not a health
/// response.
const MAX_HEALTH_BYTES: usize = 1 << 20;
/// More voters than any quorum has.
const MAX_VOTERS: usize = 16;
/// The size limit of a metrics response.
const MAX_METRICS_BYTES: usize = 64 << 20;

/// Returns the warnings of all live brokers, except those already in `known` (a failed directory, for
/// example).
pub(super) async fn of_all(cluster: &Cluster, known: &[(Health, String)]) -> Vec<String> {
    let results = of_each(cluster, |cluster, id, host| async move { of(&cluster, id, &host).await }).await;
    let of_one = |(id, results): (i32, Result<Vec<String>, String>)| match results {
        Ok(notices) => {
            let lines = notices.into_iter().map(|notice| format!("broker {id}: {notice}"));
            lines.filter(|line| !known.iter().any(|(_, problem)| problem == line)).collect()
        }
        Err(why) => vec![why],
    };
    results.into_iter().flat_map(of_one).collect()
}

/// Returns one broker's warnings.
///
/// # Errors
/// Fails if the port should be reachable but does not return this broker's status.
async fn of(cluster: &Cluster, id: i32, host: &str) -> Result<Vec<String>, String> {
    let Some(reported) = reported_ops_address(cluster, id).await else {
        return Ok(of_report(cluster, id).await);
    };
    let Some(at) = reachable(reported, host).await else { return Ok(of_report(cluster, id).await) };
    let failed =
        |why: String| format!("failed to get the health of broker {id} from its operations port {at}: {why}");
    let (status, body) = fetch_http(at, "/healthz?verbose", MAX_HEALTH_BYTES, REQUEST_TIMEOUT)
        .await
        .map_err(|error| failed(error.to_string()))?;
    // The health endpoint requires authentication. That is not a problem of the node.
    if status == 401 {
        return Ok(of_report(cluster, id).await);
    }
    notices(&body, id, &cluster_id(cluster).await)
        .ok_or_else(|| failed("the response is not from this broker".to_owned()))
}

/// Returns the warnings in a broker's status report. There are none if it is not available.
async fn of_report(cluster: &Cluster, id: i32) -> Vec<String> {
    let mut notices =
        report(cluster, id).await.ok().flatten().map(|report| report.notices).unwrap_or_default();
    // The fault tolerance warning concerns the whole cluster, so it is not repeated for each broker.
    notices.retain(|notice| !(1..=MAX_VOTERS).any(|voters| fault_tolerance(voters).as_ref() == Some(notice)));
    notices
}

/// Reads a broker's status report with DescribeConfigs. Apache Kafka and the first releases of Ottla have none.
pub(super) async fn report(cluster: &Cluster, id: i32) -> Result<Option<NodeReport>, String> {
    let (admin, name) = (Admin::new(cluster), id.to_string());
    let entries = admin.describe_configs(ConfigResourceType::Broker, &name, Some(&[NodeReport::KEY]));
    let entries = timeout(REQUEST_TIMEOUT, entries)
        .await
        .map_err(|why| why.to_string())?
        .map_err(|why| why.to_string())?;
    let text: String =
        entries.into_iter().filter(|it| it.name == NodeReport::KEY).filter_map(|it| it.value).collect();
    if text.is_empty() { Ok(None) } else { serde_json::from_str(&text).map_err(|why| why.to_string()) }
}

/// Fetches `/metrics` from each live broker.
pub(super) async fn metrics_of_all(cluster: &Cluster) -> Vec<(i32, Result<String, String>)> {
    of_each(cluster, |cluster, id, host| async move { metrics(&cluster, id, &host).await }).await
}

/// Calls `query` concurrently with the ID and host of each live broker. The results are sorted by ID.
pub(super) async fn of_each<F>(
    cluster: &Cluster,
    query: impl Fn(Cluster, i32, String) -> F,
) -> Vec<(i32, F::Output)>
where
    F: Future<Output: Send> + Send + 'static,
{
    let nodes = cluster.nodes().into_iter().filter(|node| !node.fenced);
    let tasks: TaskSet<_> = nodes
        .map(|node| {
            let (id, result) = (node.id, query(cluster.clone(), node.id, node.host.clone()));
            async move { (id, result.await) }
        })
        .collect();
    let mut results = tasks.join_all().await;
    results.stable_sort_by_key(|(id, _)| *id);
    results
}

async fn metrics(cluster: &Cluster, id: i32, host: &str) -> Result<String, String> {
    let reported = reported_ops_address(cluster, id).await.ok_or("the broker reports no operations port")?;
    let at = reachable(reported, host)
        .await
        .ok_or("the broker's operations port is not reachable from this machine")?;
    match fetch_http(at, "/metrics", MAX_METRICS_BYTES, REQUEST_TIMEOUT)
        .await
        .map_err(|why| format!("{at}: {why}"))?
    {
        (200, body) => Ok(body),
        _ => Err(format!(
            "{at} did not return metrics; if it requires authentication, add metrics to ottla.ops.open"
        )),
    }
}

async fn cluster_id(cluster: &Cluster) -> String {
    cluster.describe(false, false).await.map(|cluster| cluster.cluster_id).unwrap_or_default()
}

/// Reads a broker's operations address with DescribeConfigs. Apache Kafka's brokers have no such key.
async fn reported_ops_address(cluster: &Cluster, id: i32) -> Option<SocketAddr> {
    let (admin, name) = (Admin::new(cluster), id.to_string());
    let configs = admin.describe_configs(ConfigResourceType::Broker, &name, Some(&[OPS_LISTENER]));
    let config =
        timeout(REQUEST_TIMEOUT, configs).await.ok()?.ok()?.into_iter().find(|c| c.name == OPS_LISTENER)?;
    config.value?.parse().ok()
}

/// Returns the address at which this machine reaches the operations port of the broker advertised as `host`.
async fn reachable(reported: SocketAddr, host: &str) -> Option<SocketAddr> {
    let found = timeout(REQUEST_TIMEOUT, lookup_host((host, reported.port()))).await.ok()?.ok()?;
    place(reported, &found.map(|at| at.ip()).collect::<Vec<_>>(), is_local)
}

/// Accepts only the broker's own addresses, so that a broker cannot redirect the tool to another host.
fn place(reported: SocketAddr, broker: &[IpAddr], is_local: impl Fn(IpAddr) -> bool) -> Option<SocketAddr> {
    let first = *broker.first()?;
    match reported.ip() {
        ip if ip.is_unspecified() => Some(SocketAddr::new(first, reported.port())),
        ip if ip.is_loopback() => is_local(first).then_some(reported),
        ip => broker.contains(&ip).then_some(reported),
    }
}

/// Returns whether `ip` belongs to this machine, which is the only case in which binding to it succeeds.
fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// The fields of a node's health response that are used here.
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

/// Extracts the warnings from a health response. Returns `None` if it is from another node or cluster.
fn notices(body: &str, id: i32, cluster_id: &str) -> Option<Vec<String>> {
    let mut status: NodeStatus = serde_json::from_str(body).ok()?;
    if status.node_id != id || status.cluster_id != cluster_id {
        return None;
    }
    // The fault tolerance warning concerns the whole cluster, so it is not repeated for each broker.
    let of_voters = fault_tolerance(status.quorum.voters.len());
    status.notices.retain(|notice| Some(notice) != of_voters.as_ref());
    Some(status.notices)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = r#"{"node_id":2,"cluster_id":"c","quorum":{"voters":[1]},"notices":
        ["1 controller: no fault tolerance for metadata; use 3","t-0 is not compacted and only grows: why"]}"#;

    #[test]
    fn extracts_node_local_warnings() {
        let results = |id, cluster| notices(BODY, id, cluster);
        assert_eq!(results(2, "c"), Some(vec!["t-0 is not compacted and only grows: why".to_owned()]));
        assert_eq!((results(1, "c"), results(2, "d")), (None, None), "another node has taken the port");
        for strange in ["", "{}", "[]", "<html>"] {
            assert_eq!(notices(strange, 2, "c"), None);
        }
    }

    #[test]
    fn connects_only_to_the_brokers_own_addresses() {
        let requested = |results: &str, is_local| {
            let broker = ["10.0.0.7".parse().unwrap()];
            place(results.parse().unwrap(), &broker, |_| is_local).map(|at| at.to_string())
        };
        assert_eq!(requested("0.0.0.0:8781", false).unwrap(), "10.0.0.7:8781");
        assert_eq!(requested("10.0.0.7:8781", false).unwrap(), "10.0.0.7:8781");
        assert_eq!(requested("127.0.0.1:8781", true).unwrap(), "127.0.0.1:8781");
        assert_eq!(requested("127.0.0.1:8781", false), None, "the loopback address of another machine");
        assert_eq!(requested("10.0.0.8:8781", true), None);
    }
}
