//! Finds a cluster's schemas, and compares them with those of another cluster.
//!
//! A record names its schema by an ID. Copied records can therefore be read only if the destination's registry has the same schemas
//! under the same IDs. With other schemas under those IDs, consumers decode wrong values without an error.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use ottla_client::{Cluster, Isolation, TopicPartition};
use ottla_import::mirror::offsets::some_of;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataRequest;
use ottla_records::{BatchIter, Decompressor};
use serde::Deserialize;
use tokio::time::timeout;

use crate::error::{check, only};
use crate::links::by_name;
use crate::mirrors::logs::{self, Log};
use crate::{Admin, ConfigResourceType, Error, Result};

/// The default topic of every registry.
pub const DEFAULT_TOPIC: &str = "_schemas";
const LISTENER_KEY: &str = "ottla.schema.registry.listener";
const TOPIC_KEY: &str = "ottla.schema.registry.topic";
/// The number of brokers whose settings are read, and of topics whose first batch is.
const MAX_PROBES: usize = 16;
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const FETCH_BYTES: i32 = 1 << 20;
/// The limits of a decompressed batch, and of the schemas that are compared.
const MAX_BATCH_BYTES: usize = 64 << 20;
const MAX_SCHEMAS: usize = 1_000_000;

#[derive(Deserialize)]
struct Key {
    keytype: String,
}

#[derive(Deserialize)]
struct Schema {
    subject: String,
    id: i64,
    schema: String,
}

/// A hash of each schema, by its context and ID.
#[derive(Debug, Default)]
pub struct SchemaIds {
    hashes: BTreeMap<(String, i64), u64>,
    is_registry: bool,
}

impl SchemaIds {
    /// Adds the schemas in batches of a registry's topic. It skips every other record.
    pub fn add(&mut self, batches: &[u8]) {
        let mut decompressor = Decompressor::default();
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            let Ok(records) = decompressor.records(&batch, MAX_BATCH_BYTES) else { continue };
            for record in records.map_while(Result::ok) {
                self.add_record(record.key.unwrap_or_default(), record.value.unwrap_or_default());
            }
        }
    }

    fn add_record(&mut self, key: &[u8], value: &[u8]) {
        let Ok(Key { keytype }) = serde_json::from_slice(key) else { return };
        self.is_registry = true;
        let Ok(Schema { subject, id, schema }) = serde_json::from_slice(value) else { return };
        if keytype == "SCHEMA" && self.hashes.len() < MAX_SCHEMAS {
            let context = subject.strip_prefix(":.").and_then(|rest| rest.split(':').next());
            let mut hasher = DefaultHasher::new();
            // Registries differ in the white space that they store.
            schema.chars().filter(|it| !it.is_whitespace()).for_each(|it| it.hash(&mut hasher));
            self.hashes.insert((context.unwrap_or_default().to_owned(), id), hasher.finish());
        }
    }

    /// Reads a registry's topic.
    pub async fn read(cluster: &Cluster, topic: &str) -> Result<SchemaIds> {
        read(cluster, topic, usize::MAX).await
    }

    /// Says which of these schemas the destination's registry lacks, and which of their IDs mean others there.
    pub fn differences(&self, destination: &SchemaIds) -> Option<String> {
        let mut missing = 0;
        let mut conflicts = Vec::new();
        for (key @ (context, id), hash) in &self.hashes {
            match destination.hashes.get(key) {
                None => missing += 1,
                Some(other) if other == hash => {}
                Some(_) if context.is_empty() => conflicts.push(id.to_string()),
                Some(_) => conflicts.push(format!("{id} of the context {context}")),
            }
        }
        let conflicts = (!conflicts.is_empty()).then(|| {
            format!("these schema IDs mean other schemas at the destination: {}", some_of(&conflicts))
        });
        let missing = (missing > 0).then(|| {
            format!("the destination lacks {missing} schema(s), and may give their IDs to other schemas")
        });
        conflicts.into_iter().chain(missing).reduce(|first, second| format!("{first}; {second}"))
    }
}

/// Reads the topic with at most so many requests.
async fn read(cluster: &Cluster, topic: &str, fetches: usize) -> Result<SchemaIds> {
    let described = only(cluster.metadata(Some(&[topic])).await?.topics)?;
    check(described.error_code, None)?;
    let log =
        Log { cluster: cluster.clone(), at: TopicPartition::new(topic, 0), topic_id: described.topic_id };
    let mut offset: i64 = only(logs::starts(cluster, [log.at.clone()]).await?.into_values().collect())?;
    let end = end(cluster, topic).await?;
    let mut ids = SchemaIds::default();
    for _ in 0..fetches {
        if offset >= end {
            break;
        }
        let (batches, next) = log.fetch(offset, FETCH_BYTES).await?;
        ids.add(&batches);
        offset = next;
    }
    Ok(ids)
}

/// Returns the high watermark of a registry's topic.
pub(crate) async fn end(cluster: &Cluster, topic: &str) -> Result<i64> {
    let ends = logs::ends(cluster, [TopicPartition::new(topic, 0)], Isolation::ReadUncommitted).await?;
    only(ends.into_values().collect())
}

/// Returns the topic of the cluster's built-in registry, if it has one and the principal may read the brokers' settings.
pub async fn configured_topic(cluster: &Cluster) -> Option<String> {
    let admin = Admin::new(cluster);
    for node in cluster.nodes().into_iter().filter(|node| !node.fenced).take(MAX_PROBES) {
        let id = node.id.to_string();
        let described =
            admin.describe_configs(ConfigResourceType::Broker, &id, Some(&[LISTENER_KEY, TOPIC_KEY]));
        let entries = match timeout(PROBE_TIMEOUT, described).await {
            Ok(Ok(entries)) => entries,
            Ok(Err(error)) if error.rejection().is_some() => return None,
            _ => continue,
        };
        let get = |key| entries.iter().find(|it| it.name == key)?.value.clone().filter(|it| !it.is_empty());
        if get(LISTENER_KEY).is_some() {
            return Some(get(TOPIC_KEY).unwrap_or(DEFAULT_TOPIC.to_owned()));
        }
    }
    None
}

/// Returns the topic that has the cluster's schemas: that of the built-in registry, `_schemas`, or one with a telling name and a
/// registry's records.
pub async fn find_topic(cluster: &Cluster) -> Result<Option<String>, Error> {
    let topics = cluster.metadata(None).await?.topics.into_iter();
    let names: Vec<String> = topics.filter(|it| it.partitions.len() == 1).filter_map(|it| it.name).collect();
    let mut usual = configured_topic(cluster).await.into_iter().chain([DEFAULT_TOPIC.to_owned()]);
    if let Some(name) = usual.find(|name| names.contains(name)) {
        return Ok(Some(name));
    }
    let is_telling =
        |name: &String| ["schema", "registry"].iter().any(|word| name.to_lowercase().contains(word));
    for name in names.into_iter().filter(is_telling).take(MAX_PROBES) {
        if let Ok(Ok(SchemaIds { is_registry: true, .. })) =
            timeout(PROBE_TIMEOUT, read(cluster, &name, 1)).await
        {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Returns why the schemas cannot be copied, if the principal may not describe this topic. It then cannot tell whether it exists.
pub async fn denial(cluster: &Cluster, topic: &str) -> Option<String> {
    let request =
        MetadataRequest { topics: by_name([topic]), allow_auto_topic_creation: false, ..Default::default() };
    let described = timeout(PROBE_TIMEOUT, cluster.any(&request)).await.ok()?.ok()?.topics;
    let is_denied = described.iter().any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
    is_denied
        .then(|| format!("the principal may not describe {topic}, and needs READ and DESCRIBE_CONFIGS on it"))
}

/// Returns a warning for a cluster without the built-in registry, if another one may have a topic that the principal cannot see.
pub async fn unknown_registry_warning(cluster: &Cluster, topic: &str) -> Option<String> {
    Some(format!(
        "if the source has a schema registry, its schemas are not copied: {}",
        denial(cluster, topic).await?
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ids(schemas: &[(&str, i64, &str)]) -> SchemaIds {
        let mut ids = SchemaIds::default();
        for (subject, id, schema) in schemas {
            let value = json!({"subject": subject, "id": id, "schema": schema});
            ids.add_record(br#"{"keytype":"SCHEMA"}"#, value.to_string().as_bytes());
        }
        ids
    }

    #[test]
    fn an_id_conflicts_only_with_another_schema_of_its_context() {
        let source = ids(&[("a", 1, "{ x }"), ("b", 2, "y")]);
        assert_eq!(source.differences(&ids(&[("c", 1, "{x}"), ("b", 2, "y"), (":.other:b", 2, "z")])), None);
        assert_eq!(
            source.differences(&ids(&[("a", 1, "z")])).unwrap(),
            "these schema IDs mean other schemas at the destination: 1; the destination lacks 1 schema(s), and may give their \
             IDs to other schemas"
        );
    }
}
