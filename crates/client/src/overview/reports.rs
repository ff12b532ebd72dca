//! The reports of the cluster's nodes: status, history, connections, topic rates and tiered storage.
//!
//! Other nodes' operations ports may be unreachable, and Kafka's protocol has no metrics. An Ottla node therefore returns
//! JSON for a DescribeConfigs request that names one of these keys for its own broker resource. The request needs
//! DESCRIBE_CONFIGS on the cluster. Apache Kafka ignores the keys.

use std::collections::BTreeMap;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset, PermissionDenied, UnexpectedEof};
use std::time::Duration;

use ottla_base::sort::CollectBTree;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use ottla_status::report::{MissingNode, MissingReason, Report};
use tokio::time::timeout;

use crate::{Cluster, ClusterError, ConnectError, TaskSet};

const TIMEOUT: Duration = Duration::from_secs(3);
const BROKER: i8 = 4;
const MAX_REPORT_BYTES: usize = 4 << 20;

/// Fetches one node's report, without retries.
///
/// # Errors
/// The node does not respond, denies the request, or has no such report.
pub async fn fetch<P: Report>(cluster: &Cluster, id: i32) -> Result<P, MissingNode> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: id.to_string(),
        configuration_keys: Some(vec![P::KEY.to_owned()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let unreachable = |why: &dyn ToString| {
        (MissingReason::Unreachable, format!("node {id} did not respond: {}", why.to_string()))
    };
    let report = async {
        if !cluster.nodes().iter().any(|node| node.id == id && !node.fenced) {
            return Err(unreachable(&"it is fenced or not registered"));
        }
        let connection = cluster.connection(id).await.map_err(|error| match &error {
            ClusterError::Connect { why, .. } if is_refusal(why) => (
                MissingReason::Refused,
                format!("it refuses this client, which another node accepts ({why}); see that broker's log"),
            ),
            _ => unreachable(&error),
        })?;
        parse(id, &connection.call(&request).await.map_err(|error| unreachable(&error))?)
    };
    let report =
        timeout(TIMEOUT, report).await.unwrap_or_else(|_| Err(unreachable(&"the request timed out")));
    report.map_err(|(reason, detail)| MissingNode { node: id, reason, detail })
}

/// Returns whether the node has ended the TLS or SASL handshake.
fn is_refusal(error: &ConnectError) -> bool {
    matches!(
        error,
        ConnectError::Io { kind: BrokenPipe | ConnectionReset | PermissionDenied | UnexpectedEof, .. }
    )
}

/// Fetches the reports of the given nodes concurrently.
pub async fn fetch_each<P: Report>(
    cluster: &Cluster,
    ids: Vec<i32>,
) -> BTreeMap<i32, Result<P, MissingNode>> {
    let mut tasks = TaskSet::default();
    for id in ids {
        let cluster = cluster.clone();
        tasks.spawn(async move { (id, fetch::<P>(&cluster, id).await) });
    }
    tasks.join_all().await.into_iter().collect_btree()
}

/// Fetches the reports of all nodes that the client knows.
pub async fn fetch_all<P: Report>(cluster: &Cluster) -> BTreeMap<i32, Result<P, MissingNode>> {
    fetch_each(cluster, cluster.nodes().iter().map(|node| node.id).collect()).await
}

/// Joins the entries into which the node has split its report, and decodes it.
fn parse<P: Report>(id: i32, response: &DescribeConfigsResponse) -> Result<P, (MissingReason, String)> {
    let unsupported = |why: &str| (MissingReason::Unsupported, format!("node {id} {why}"));
    let result = response.results.first().ok_or_else(|| unsupported("returned no result"))?;
    if result.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        let why = format!("the report of node {id} requires DESCRIBE_CONFIGS on the cluster");
        return Err((MissingReason::Denied, why));
    }
    if result.error_code != 0 {
        let name = ErrorCode::from_i16(result.error_code).map_or("an unknown error", ErrorCode::name);
        return Err((MissingReason::Unreachable, format!("node {id} responded with {name}")));
    }
    let chunks = result.configs.iter().filter(|it| it.name == P::KEY).filter_map(|it| it.value.as_deref());
    match chunks.clone().map(str::len).sum::<usize>() {
        0 => Err(unsupported("provides no report: it runs Apache Kafka or an older version of Ottla")),
        1..=MAX_REPORT_BYTES => serde_json::from_str(&chunks.collect::<String>())
            .map_err(|error| unsupported(&format!("returned an invalid report: {error}"))),
        _ => Err(unsupported("returned a report that is too large")),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::describe_configs_response::{
        DescribeConfigsResourceResult, DescribeConfigsResult,
    };
    use ottla_status::report::TopicsReport;

    use super::*;

    fn topics(error_code: i16, chunks: &[&str]) -> Result<usize, MissingReason> {
        let entry = |value: &&str| DescribeConfigsResourceResult {
            name: TopicsReport::KEY.to_owned(),
            value: Some((*value).to_owned()),
            ..Default::default()
        };
        let configs = chunks.iter().map(entry).collect();
        let results = vec![DescribeConfigsResult { error_code, configs, ..Default::default() }];
        let report = parse::<TopicsReport>(1, &DescribeConfigsResponse { results, ..Default::default() });
        report.map(|report| report.topics.len()).map_err(|(reason, _)| reason)
    }

    #[test]
    fn a_report_is_joined_and_may_have_newer_fields() {
        assert_eq!(topics(0, &[r#"{"new":1,"topi"#, r#"cs":[["t",[1,2,3.5]]]}"#]), Ok(1));
    }

    #[test]
    fn an_unreachable_address_is_no_refusal() {
        let failed = |kind| ConnectError::Io { host: "h".into(), port: 1, kind, message: String::new() };
        assert!(
            is_refusal(&failed(UnexpectedEof)) && !is_refusal(&failed(std::io::ErrorKind::HostUnreachable))
        );
    }

    #[test]
    fn a_missing_report_has_a_reason() {
        assert_eq!(topics(0, &[]), Err(MissingReason::Unsupported), "Apache Kafka");
        assert_eq!(topics(0, &["[[["]), Err(MissingReason::Unsupported));
        assert_eq!(
            topics(0, &[r#"{"topics":[]}"#, &" ".repeat(MAX_REPORT_BYTES)]),
            Err(MissingReason::Unsupported)
        );
        assert_eq!(topics(ErrorCode::ClusterAuthorizationFailed.code(), &[]), Err(MissingReason::Denied));
    }
}
