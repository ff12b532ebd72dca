//! What brokers report about themselves: their warnings, such as a log that cannot be compacted, and their metrics.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use ottla_admin::{Admin, ConfigResourceType};
use ottla_base::sort::StableSort;
use ottla_client::overview::Survey;
use ottla_client::{Cluster, TaskSet, fetch_http};
use ottla_config::describe::OPS_LISTENER;
use ottla_config::node::fault_tolerance;
use tokio::net::lookup_host;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// More voters than any quorum has.
const MAX_VOTERS: usize = 16;
/// The size limit of a metrics response.
const MAX_METRICS_BYTES: usize = 64 << 20;

/// Returns the brokers' warnings, except those that the survey has as problems (a failed directory, for example).
pub(super) fn of_all(survey: &Survey) -> Vec<String> {
    let known = survey.problems();
    // The fault tolerance warning concerns the whole cluster, so it is not repeated for each broker.
    let is_local =
        |notice: &&String| !(1..=MAX_VOTERS).any(|voters| fault_tolerance(voters).as_ref() == Some(notice));
    let lines = survey.node_reports().flat_map(|(id, report)| {
        report.notices.iter().filter(is_local).map(move |notice| format!("broker {id}: {notice}"))
    });
    lines.filter(|line| !known.iter().any(|(_, problem)| problem == line)).collect()
}

/// Returns a line for each part of the cluster that the survey could not check.
pub(super) fn unchecked(survey: &Survey) -> Vec<String> {
    survey.unchecked().iter().map(|what| format!("not checked: {what}")).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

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
