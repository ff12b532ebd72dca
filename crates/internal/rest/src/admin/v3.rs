//! The routes and the resource model of Confluent's v3, with its clusters and brokers.

use ottla_admin::{Admin, ConfigResourceType};
use ottla_client::{Cluster, Node};
use serde_json::{Value, json};

use super::{acls, configs, groups, topics};
use crate::call::{Call, number, segment};
use crate::error::{Error, NOT_FOUND, Result};
use crate::reply::Reply;
use crate::routes;

/// A request below `/v3/clusters/C`. Paths are relative to that, and percent-encoded.
pub(super) struct Api<'a> {
    pub(super) call: &'a Call,
    pub(super) cluster: &'a Cluster,
    pub(super) admin: Admin,
    url: String,
}

/// Rejects a request that is meant for another cluster.
pub(crate) fn check_cluster_id(call: &Call) -> Result<()> {
    let own = &call.gateway.settings.cluster_id;
    match call.path.get(2).filter(|id| *id != own) {
        Some(id) => Err(Error::new(NOT_FOUND, format!("there is no cluster {id}; this one is {own}"))),
        None => Ok(()),
    }
}

pub(crate) async fn serve(call: &Call, path: &[&str]) -> Result<Reply> {
    check_cluster_id(call)?;
    let client = if call.method() == "GET" { call.client().await? } else { call.audited_client().await? };
    let (cluster, clusters) = (&client.cluster, format!("{}/v3/clusters", call.base_url()));
    let url = format!("{clusters}/{}", call.gateway.settings.cluster_id);
    let api = &Api {
        call,
        cluster,
        admin: Admin::new(cluster).include_synonyms(true).without_quota_retries(),
        url,
    };
    let Some((_, path)) = path.split_first() else {
        let list = json!({"kind": "KafkaClusterList", "metadata": {"self": clusters, "next": null}, "data": [api.describe().await?]});
        return if call.method() == "GET" { Ok(Reply::json(&list)) } else { Err(routes::unknown(call)) };
    };
    let body = match (call.method(), path) {
        ("GET", []) => api.describe().await?,
        ("GET", ["brokers"]) => {
            api.list("KafkaBroker", "/brokers", api.brokers().await?.iter().map(|node| api.broker(node)))
        }
        ("GET", ["brokers", id]) => api.broker(&api.find_broker(id).await?),
        ("GET", ["brokers", id, "partition-replicas"]) => {
            topics::replicas_on(api, api.find_broker(id).await?.id).await?
        }
        ("GET", ["brokers", "-", "configs"]) => {
            let ids = api.brokers().await?.iter().map(|node| node.id.to_string()).collect();
            configs::of_all(api, ConfigResourceType::Broker, ids).await?
        }
        ("GET", ["topics", "-", "configs"]) => {
            let names =
                cluster.metadata(None).await?.topics.into_iter().filter_map(|topic| topic.name).collect();
            configs::of_all(api, ConfigResourceType::Topic, names).await?
        }
        (_, ["brokers", id, "configs" | "configs:alter", ..]) => {
            let id = api.find_broker(id).await?.id.to_string();
            return configs::serve(api, ConfigResourceType::Broker, &id, &path[2..]).await;
        }
        (_, ["broker-configs" | "broker-configs:alter", ..]) => {
            return configs::serve(api, ConfigResourceType::Broker, "", path).await;
        }
        (_, ["topics", name, "configs" | "configs:alter", ..]) => {
            return configs::serve(api, ConfigResourceType::Topic, name, &path[2..]).await;
        }
        (_, ["topics", rest @ ..]) => return topics::serve(api, rest).await,
        (_, ["acls" | "acls:batch"]) => return acls::serve(api, path[0]).await,
        ("GET", ["consumer-groups", rest @ ..]) => groups::serve(api, rest).await?,
        _ => return Err(routes::unknown(call)),
    };
    Ok(Reply::json(&body))
}

impl Api<'_> {
    pub(super) fn related(&self, path: &str) -> Value {
        json!({"related": format!("{}{path}", self.url)})
    }

    /// Returns a resource with `fields`, and a link to each of its `children`.
    pub(super) fn resource(&self, kind: &str, path: &str, fields: Value, children: &[&str]) -> Value {
        let id = &self.call.gateway.settings.cluster_id;
        let segments: Vec<&str> = path.split('?').next().unwrap_or_default().split('/').skip(1).collect();
        let part = |pair: &[&str]| match pair {
            [collection, id] => format!("/{}={id}", collection.trim_end_matches('s')),
            _ => format!("/{}", pair[0]),
        };
        let name = format!("crn:///kafka={id}{}", segments.chunks(2).map(part).collect::<String>());
        let mut resource = json!({"kind": kind, "metadata": {"self": format!("{}{path}", self.url), "resource_name": name}, "cluster_id": id});
        for (key, value) in fields.as_object().into_iter().flatten() {
            resource[key] = value.clone();
        }
        for child in children {
            resource[child.replace('-', "_")] = self.related(&format!("{path}/{child}"));
        }
        resource
    }

    pub(super) fn list(&self, kind: &str, path: &str, data: impl IntoIterator<Item = Value>) -> Value {
        let metadata = json!({"self": format!("{}{path}", self.url), "next": null});
        let mut list = json!({"kind": format!("{kind}List"), "metadata": metadata});
        list["data"] = data.into_iter().collect();
        list
    }

    async fn describe(&self) -> Result<Value> {
        self.cluster.refresh().await?;
        let fields = json!({
            "controller": self.related(&format!("/brokers/{}", self.cluster.controller_id())),
            "partition_reassignments": self.related("/topics/-/partitions/-/reassignment"),
        });
        Ok(self.resource(
            "KafkaCluster",
            "",
            fields,
            &["acls", "brokers", "broker-configs", "consumer-groups", "topics"],
        ))
    }

    async fn brokers(&self) -> Result<Vec<Node>> {
        self.cluster.refresh().await?;
        Ok(self.cluster.nodes())
    }

    async fn find_broker(&self, id: &str) -> Result<Node> {
        let id = number(id, NOT_FOUND)?;
        let found = self.brokers().await?.into_iter().find(|node| node.id == id);
        found.ok_or_else(|| Error::new(NOT_FOUND, format!("there is no live broker {id}")))
    }

    fn broker(&self, node: &Node) -> Value {
        let fields = json!({"broker_id": node.id, "host": node.host, "port": node.port, "rack": node.rack});
        self.resource(
            "KafkaBroker",
            &format!("/brokers/{}", node.id),
            fields,
            &["configs", "partition-replicas"],
        )
    }
}

pub(super) fn topic_path(name: &str) -> String {
    format!("/topics/{}", segment(name))
}
