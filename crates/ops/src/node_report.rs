//! The reports of the cluster's nodes: status, history, connections, topic rates and tiered storage.
//!
//! Other nodes' operations ports may be unreachable, and Kafka's protocol has no metrics. An Ottla node therefore returns
//! JSON for a DescribeConfigs request that names one of these keys for its own broker resource. The request needs
//! DESCRIBE_CONFIGS on the cluster. Apache Kafka ignores the keys.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::sort::CollectBTree;
use ottla_client::{Cluster, TaskSet};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use ottla_status::report::Report;
use serde::Serialize;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(3);
const BROKER: i8 = 4;
const MAX_REPORT_BYTES: usize = 4 << 20;

/// A node whose report is not available.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct MissingNode {
    pub(crate) node: i32,
    pub(crate) reason: MissingReason,
    pub(crate) detail: String,
}

/// The reason why a report is not available: the node does not respond, the user lacks DESCRIBE_CONFIGS on the cluster,
/// or the node runs Apache Kafka or an older Ottla.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum MissingReason {
    Unreachable,
    Denied,
    Unsupported,
}

/// Fetches one node's report, without retries.
pub(crate) async fn fetch<P: Report>(cluster: &Cluster, id: i32) -> Result<P, MissingNode> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: id.to_string(),
        configuration_keys: Some(vec![P::KEY.to_owned()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = async {
        if !cluster.nodes().iter().any(|node| node.id == id && !node.fenced) {
            return Err("it is fenced or not registered".to_owned());
        }
        let connection = cluster.connection(id).await.map_err(|error| error.to_string())?;
        connection.call(&request).await.map_err(|error| error.to_string())
    };
    let response =
        timeout(TIMEOUT, response).await.unwrap_or_else(|_| Err("the request timed out".to_owned()));
    let unreachable = |why| (MissingReason::Unreachable, format!("node {id} did not respond: {why}"));
    let report = response.map_err(unreachable).and_then(|response| parse(id, &response));
    report.map_err(|(reason, detail)| MissingNode { node: id, reason, detail })
}

/// Fetches the reports of the given nodes concurrently.
pub(crate) async fn fetch_each<P: Report>(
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
pub(crate) async fn fetch_all<P: Report>(cluster: &Cluster) -> BTreeMap<i32, Result<P, MissingNode>> {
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
