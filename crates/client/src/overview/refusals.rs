//! Finds the live brokers that have a listener which admits no client, or damaged replicas.

use std::io::ErrorKind::{BrokenPipe, ConnectionReset, PermissionDenied, UnexpectedEof};

use ottla_base::sort::StableSort;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use serde_json::Value;
use tokio::time::timeout;

use super::{Broker, PROBE_TIMEOUT};
use crate::{Cluster, ClusterError, ConnectError, TaskSet};

const BROKER: i8 = 4;
/// The key of a node's status report. Apache Kafka returns nothing for it.
const REPORT: &str = "ottla.report.status";

/// Returns one message for each such problem. Unresponsive brokers are skipped.
pub(super) async fn fetch(cluster: &Cluster, brokers: &[Broker]) -> Vec<String> {
    let mut tasks = TaskSet::default();
    for broker in brokers.iter().filter(|broker| !broker.fenced) {
        let (cluster, id) = (cluster.clone(), broker.id);
        tasks.spawn(async move { (id, timeout(PROBE_TIMEOUT, of(&cluster, id)).await.unwrap_or_default()) });
    }
    let mut all = tasks.join_all().await;
    all.stable_sort_by_key(|(id, _)| *id);
    all.into_iter()
        .flat_map(|(id, found)| found.into_iter().map(move |it| format!("broker {id}: {it}")))
        .collect()
}

async fn of(cluster: &Cluster, id: i32) -> Vec<String> {
    let connection = match cluster.connection(id).await {
        Ok(connection) => connection,
        Err(ClusterError::Connect { why, .. }) => return refusal(&why).into_iter().collect(),
        Err(_) => return Vec::new(),
    };
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: id.to_string(),
        configuration_keys: Some(vec![REPORT.to_owned()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let Ok(response) = connection.call(&request).await else { return Vec::new() };
    let entries = response.results.into_iter().flat_map(|result| result.configs);
    let text: String = entries.filter(|entry| entry.name == REPORT).filter_map(|entry| entry.value).collect();
    let report: Value = serde_json::from_str(&text).unwrap_or_default();
    let refusals = report["refusals"].as_array().into_iter().flatten().filter_map(Value::as_str);
    // A damaged replica that leads leaves no trace in the metadata.
    let damaged = report["scrub"]["damaged_replicas"].as_u64().filter(|count| *count > 0);
    refusals.map(str::to_owned).chain(damaged.map(|count| format!("damaged replicas: {count}"))).collect()
}

/// Describes a failure to connect, if the broker ended the TLS or SASL handshake. An address that this machine cannot reach
/// may still serve the clients.
fn refusal(error: &ConnectError) -> Option<String> {
    let is_refusal = matches!(
        error,
        ConnectError::Io { kind: BrokenPipe | ConnectionReset | PermissionDenied | UnexpectedEof, .. }
    );
    is_refusal.then(|| {
        format!("it refuses this client, which another node accepts ({error}); see that broker's log")
    })
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::HostUnreachable;

    use super::*;

    #[test]
    fn an_unreachable_address_is_no_refusal() {
        let failed = |kind| ConnectError::Io { host: "h".into(), port: 1, kind, message: String::new() };
        assert!(refusal(&failed(UnexpectedEof)).is_some() && refusal(&failed(HostUnreachable)).is_none());
    }
}
