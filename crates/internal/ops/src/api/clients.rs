//! The `/api/clients` routes: clients that push telemetry to this node (KIP-714), read from the node's
//! metrics.

use std::collections::{BTreeMap, HashSet};

use hyper::StatusCode;
use ottla_base::sort::{CollectBTree, StableSort};
use serde::{Deserialize, Serialize};

use super::{ApiError, Call, Route};
use crate::observed::{LocalNode, MetricSample};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/api/clients", "clients that push their metrics to this node", get_clients),
        Route::get("/api/clients/{client}", "the metrics that a client last pushed", get_client),
    ]
}

#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClientQuery {
    /// Text that the client's `client.id` must contain, ignoring case.
    search: Option<String>,
    /// The number of clients to skip.
    offset: Option<i64>,
    /// The page size: 50 by default, and at most 500.
    limit: Option<i64>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClientPath {
    /// The client instance id.
    client: String,
}

async fn get_clients(call: Call, query: ClientQuery) -> Result<Clients, ApiError> {
    let visible_topics = authorize(&call).await?;
    Ok(list(&*call.shared.node, visible_topics.as_ref(), &query))
}

async fn get_client(call: Call, path: ClientPath) -> Result<ClientPage, ApiError> {
    let visible_topics = authorize(&call).await?;
    one(&*call.shared.node, visible_topics.as_ref(), &path.client)
}

/// Fails unless the caller may see other clients. Returns the topics that the caller may describe, if there are ACLs.
async fn authorize(call: &Call) -> Result<Option<HashSet<String>>, ApiError> {
    if !call.caller.is_restricted(&*call.shared.node) {
        return Ok(None);
    }
    let visibility = call.caller.visibility().await?;
    let why = "you may not see other clients: that needs DescribeConfigs on the cluster";
    visibility
        .clients
        .then_some(Some(visibility.topics))
        .ok_or_else(|| ApiError::new(StatusCode::FORBIDDEN, why))
}

/// The metric that has one sample per client, with the client's attributes as labels.
const CLIENT: &str = "ottla_client_info";
const AGE: &str = "ottla_client_metrics_age_seconds";
const TOTAL: &str = "ottla_client_metric_total";
const GAUGE: &str = "ottla_client_metric";
const ID: &str = "client_instance_id";
const TOPIC: &str = "topic";

/// One page of the client list.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Clients {
    all: usize,
    clients: Vec<TelemetryClient>,
}

#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TelemetryClient {
    /// The client instance id.
    id: String,
    /// `client.id`
    name: String,
    software: String,
    address: String,
    /// The time since the client's last push.
    age_seconds: f64,
    metrics: usize,
}

/// A client and its most recently pushed metrics.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClientPage {
    client: TelemetryClient,
    metrics: Vec<ClientMetric>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClientMetric {
    name: String,
    labels: BTreeMap<String, String>,
    /// Whether the metric is a sum rather than a gauge.
    is_total: bool,
    value: f64,
}

fn list(node: &dyn LocalNode, visible_topics: Option<&HashSet<String>>, query: &ClientQuery) -> Clients {
    let search = query.search.as_deref().unwrap_or_default().to_lowercase();
    let rows = read(node, visible_topics, None).into_values().map(|page| page.client);
    let mut rows: Vec<TelemetryClient> =
        rows.filter(|client| client.name.to_lowercase().contains(&search)).collect();
    rows.stable_sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    let skip = usize::try_from(query.offset.unwrap_or(0).max(0)).unwrap_or(usize::MAX);
    let limit = usize::try_from(query.limit.unwrap_or(50).clamp(1, 500)).unwrap_or(1);
    Clients { all: rows.len(), clients: rows.into_iter().skip(skip).take(limit).collect() }
}

fn one(
    node: &dyn LocalNode,
    visible_topics: Option<&HashSet<String>>,
    id: &str,
) -> Result<ClientPage, ApiError> {
    let gone = || ApiError::not_found(format!("no client {id} pushes metrics to this node"));
    read(node, visible_topics, Some(id)).remove(id).ok_or_else(gone)
}

/// Collects all clients, with metric details only for the client `detail_id`. If `visible_topics` is set,
/// metrics of other topics are omitted.
fn read(
    node: &dyn LocalNode,
    visible_topics: Option<&HashSet<String>>,
    detail_id: Option<&str>,
) -> BTreeMap<String, ClientPage> {
    let mut clients: BTreeMap<String, ClientPage> = BTreeMap::new();
    node.measure(&mut |sample| {
        let label = |name: &str| sample.labels.iter().find(|(key, _)| *key == name).map(|(_, value)| *value);
        let Some(id) = label(ID) else { return };
        if sample.name == CLIENT {
            let text = |name| label(name).unwrap_or_default().to_owned();
            let client = TelemetryClient {
                id: id.to_owned(),
                name: text("client_id"),
                software: format!("{} {}", text("client_software_name"), text("client_software_version")),
                address: text("client_source_address"),
                ..TelemetryClient::default()
            };
            clients.insert(id.to_owned(), ClientPage { client, metrics: Vec::new() });
        }
        let Some(page) = clients.get_mut(id) else { return };
        match sample.name {
            AGE => page.client.age_seconds = sample.value,
            TOTAL | GAUGE
                if visible_topics.is_none_or(|visible_topics| {
                    label(TOPIC).is_none_or(|topic| visible_topics.contains(topic))
                }) =>
            {
                page.client.metrics += 1;
                if detail_id == Some(id) {
                    page.metrics.push(metric(&sample));
                }
            }
            _ => {}
        }
    });
    clients
}

fn metric(sample: &MetricSample<'_>) -> ClientMetric {
    let mut labels: BTreeMap<String, String> =
        sample.labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect_btree();
    let name = labels.remove("metric").unwrap_or_default();
    labels.remove(ID);
    labels.remove("client_id");
    ClientMetric { name, labels, is_total: sample.name == TOTAL, value: sample.value }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::{LocalEndpoint, MetricType, NodeStatus};

    struct StubNode;

    impl LocalNode for StubNode {
        fn status(&self) -> NodeStatus {
            crate::health::tests::running()
        }

        fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
            let mut emit_gauge = |name, labels: &[(&str, &str)], value| {
                emit(MetricSample { name, help: "", kind: MetricType::Gauge, labels, value });
            };
            emit_gauge("kafka_brokers", &[], 1.0);
            emit_gauge(CLIENT, &[(ID, "A"), ("client_id", "orders"), ("client_software_name", "java")], 1.0);
            emit_gauge(AGE, &[(ID, "A")], 2.5);
            for topic in ["open", "secret"] {
                emit_gauge(
                    TOTAL,
                    &[("client_id", "orders"), (ID, "A"), ("metric", "sent"), (TOPIC, topic)],
                    7.0,
                );
            }
        }

        fn local_endpoint(&self) -> Option<LocalEndpoint> {
            None
        }
    }

    #[test]
    fn list_is_filtered_and_paged() {
        let counts = |search: &str, offset| {
            let query = ClientQuery { search: Some(search.to_owned()), offset: Some(offset), limit: Some(0) };
            let page = list(&StubNode, None, &query);
            (page.all, page.clients.len())
        };
        assert_eq!([counts("ORD", -1), counts("ord", 1), counts("payments", 0)], [(1, 1), (1, 0), (0, 0)]);
    }

    #[test]
    fn client_metrics_are_filtered_by_visible_topics() {
        let all = list(&StubNode, None, &ClientQuery::default());
        let only = &all.clients[0];
        assert_eq!((all.all, only.name.as_str(), only.age_seconds, only.metrics), (1, "orders", 2.5, 2));
        let open = HashSet::from(["open".to_owned()]);
        let page = one(&StubNode, Some(&open), "A").expect("it is there");
        let metric = &page.metrics[0];
        assert_eq!((page.metrics.len(), metric.name.as_str(), metric.value), (1, "sent", 7.0));
        assert_eq!(metric.labels, BTreeMap::from([("topic".to_owned(), "open".to_owned())]));
        assert_eq!(one(&StubNode, None, "B").expect_err("there is none").status, 404);
    }
}
