//! The `/api/clients` routes: clients that push telemetry to this node (KIP-714), read from the node's
//! metrics.

use std::collections::{BTreeMap, HashSet};

use schemars::JsonSchema;
use serde::Serialize;

use super::{ApiError, page};
use crate::observed::{MetricSample, MonitoredNode};
use crate::query::Target;

pub(super) fn routes() -> Vec<super::Route> {
    use super::{Call, Route};
    vec![
        Route::get(
            "/api/clients",
            "clients that push their metrics to this node",
            |call: Call, _: super::Empty| async move {
                list(&*call.shared.node, call.caller.visible_topics().await?.as_ref(), &call.target)
            },
        ),
        Route::get(
            "/api/clients/{client}",
            "the metrics that a client last pushed",
            |call: Call, at: ClientPath| async move {
                one(&*call.shared.node, call.caller.visible_topics().await?.as_ref(), &at.client)
            },
        ),
    ]
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct ClientPath {
    client: String,
}

/// The metric that has one sample per client, with the client's attributes as labels.
const CLIENT: &str = "ottla_client_info";
const AGE: &str = "ottla_client_metrics_age_seconds";
const TOTAL: &str = "ottla_client_metric_total";
const GAUGE: &str = "ottla_client_metric";
const ID: &str = "client_instance_id";
const TOPIC: &str = "topic";

/// One page of the client list.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Clients {
    all: usize,
    clients: Vec<Client>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
struct Client {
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
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct ClientPage {
    client: Client,
    metrics: Vec<Metric>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Metric {
    name: String,
    labels: BTreeMap<String, String>,
    /// Whether the metric is a sum rather than a gauge.
    is_total: bool,
    value: f64,
}

pub(super) fn list(
    node: &dyn MonitoredNode,
    visible_topics: Option<&HashSet<String>>,
    target: &Target,
) -> Result<Clients, ApiError> {
    let search = target.text("search").unwrap_or_default().to_lowercase();
    let rows = read(node, visible_topics, None).into_values().map(|page| page.client);
    let mut rows: Vec<Client> = rows.filter(|client| client.name.to_lowercase().contains(&search)).collect();
    rows.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    let (all, clients) = page(target, 500, 50, rows)?;
    Ok(Clients { all, clients })
}

pub(super) fn one(
    node: &dyn MonitoredNode,
    visible_topics: Option<&HashSet<String>>,
    id: &str,
) -> Result<ClientPage, ApiError> {
    let gone = || ApiError::not_found(format!("no client {id} pushes metrics to this node"));
    read(node, visible_topics, Some(id)).remove(id).ok_or_else(gone)
}

/// Collects all clients, with metric details only for the client `detail_id`. If `visible_topics` is set,
/// metrics of other topics are omitted.
fn read(
    node: &dyn MonitoredNode,
    visible_topics: Option<&HashSet<String>>,
    detail_id: Option<&str>,
) -> BTreeMap<String, ClientPage> {
    let mut clients: BTreeMap<String, ClientPage> = BTreeMap::new();
    node.measure(&mut |sample| {
        let label = |name: &str| sample.labels.iter().find(|(key, _)| *key == name).map(|(_, value)| *value);
        let Some(id) = label(ID) else { return };
        if sample.name == CLIENT {
            let text = |name| label(name).unwrap_or_default().to_owned();
            let client = Client {
                id: id.to_owned(),
                name: text("client_id"),
                software: format!("{} {}", text("client_software_name"), text("client_software_version")),
                address: text("client_source_address"),
                ..Client::default()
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

fn metric(sample: &MetricSample<'_>) -> Metric {
    let mut labels: BTreeMap<String, String> =
        sample.labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let name = labels.remove("metric").unwrap_or_default();
    labels.remove(ID);
    labels.remove("client_id");
    Metric { name, labels, is_total: sample.name == TOTAL, value: sample.value }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::{LocalEndpoint, MetricType, NodeStatus};

    struct StubNode;

    impl MonitoredNode for StubNode {
        fn standing(&self) -> NodeStatus {
            crate::health::tests::standing()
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

        fn way_in(&self) -> Option<LocalEndpoint> {
            None
        }
    }

    #[test]
    fn client_metrics_are_filtered_by_visible_topics() {
        let target = Target::read("/", None).expect("a target");
        let all = list(&StubNode, None, &target).expect("a page");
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
