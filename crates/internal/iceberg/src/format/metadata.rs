//! A table's metadata file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::partition::{Spec, SpecField};
use super::schema::{Field, Schema};

/// The number of earlier metadata files that are kept, for readers that have just looked up their location.
const EARLIER_FILES: usize = 10;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Metadata {
    format_version: u8,
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    current_schema_id: i32,
    /// The last one is current.
    schemas: Vec<Schema>,
    pub(crate) default_spec_id: i32,
    /// A spec's ID is its index.
    pub(crate) partition_specs: Vec<Spec>,
    last_partition_id: i32,
    default_sort_order_id: i32,
    sort_orders: Value,
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current_snapshot_id: Option<i64>,
    refs: Value,
    /// The oldest is first, and the last one is current.
    pub(crate) snapshots: Vec<Snapshot>,
    snapshot_log: Vec<LoggedSnapshot>,
    pub(crate) metadata_log: Vec<LoggedFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    pub(crate) summary: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schema_id: Option<i32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct LoggedSnapshot {
    snapshot_id: i64,
    timestamp_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct LoggedFile {
    pub(crate) metadata_file: String,
    timestamp_ms: i64,
}

impl Metadata {
    /// Creates a table without columns. It needs a spec before it is written.
    pub(crate) fn new(location: String) -> Metadata {
        Metadata {
            format_version: 2,
            table_uuid: Uuid::new_v4().to_string(),
            location,
            last_sequence_number: 0,
            last_updated_ms: 0,
            last_column_id: 0,
            current_schema_id: 0,
            schemas: vec![Schema::default()],
            default_spec_id: 0,
            partition_specs: Vec::new(),
            last_partition_id: 999,
            default_sort_order_id: 0,
            sort_orders: json!([{"order-id": 0, "fields": []}]),
            properties: BTreeMap::new(),
            current_snapshot_id: None,
            refs: json!({}),
            snapshots: Vec::new(),
            snapshot_log: Vec::new(),
            metadata_log: Vec::new(),
        }
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Metadata, String> {
        let metadata: Metadata = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let is_consistent =
            metadata.schemas.last().is_some_and(|it| it.schema_id == metadata.current_schema_id)
                && metadata.snapshots.last().map(|it| it.snapshot_id) == metadata.current_snapshot_id
                && metadata.spec(metadata.default_spec_id).is_some();
        if is_consistent {
            Ok(metadata)
        } else {
            Err("its current schema, spec or snapshot is missing".to_owned())
        }
    }

    pub(crate) fn schema(&self) -> &Schema {
        self.schemas.last().expect("TABLE-5 a table has a schema")
    }

    pub(crate) fn spec(&self, id: i32) -> Option<&Spec> {
        self.partition_specs.get(usize::try_from(id).ok()?).filter(|spec| spec.spec_id == id)
    }

    pub(crate) fn set_columns(&mut self, fields: Vec<Field>, last_column_id: i32) {
        self.current_schema_id += i32::from(self.last_column_id > 0);
        self.last_column_id = last_column_id;
        self.schemas.push(Schema { schema_id: self.current_schema_id, fields });
        self.drop_unused_schemas();
    }

    fn drop_unused_schemas(&mut self) {
        let Metadata { schemas, snapshots, current_schema_id, .. } = self;
        let is_used = |id| id == *current_schema_id || snapshots.iter().any(|it| it.schema_id == Some(id));
        schemas.retain(|schema| !schema.fields.is_empty() && is_used(schema.schema_id));
    }

    /// Partitions new files by these columns and transforms. Returns whether that is a change.
    pub(crate) fn set_partitioning(&mut self, terms: &[(i32, String)]) -> bool {
        let mut fields = Vec::new();
        for (source_id, transform) in terms {
            let mut known = self.partition_specs.iter().flat_map(|spec| &spec.fields);
            let known = known.find(|it| it.source_id == *source_id && it.transform == *transform).cloned();
            fields.push(known.unwrap_or_else(|| {
                self.last_partition_id += 1;
                // No column of a schema can have this name.
                let name = format!("_kafka_{}_{source_id}", transform.replace(['[', ']'], ""));
                SpecField {
                    source_id: *source_id,
                    field_id: self.last_partition_id,
                    name,
                    transform: transform.clone(),
                }
            }));
        }
        let known = self.partition_specs.iter().find(|spec| spec.fields == fields).map(|spec| spec.spec_id);
        let is_change = known != Some(self.default_spec_id);
        self.default_spec_id = known.unwrap_or(self.partition_specs.len() as i32);
        if known.is_none() {
            self.partition_specs.push(Spec { spec_id: self.default_spec_id, fields });
        }
        is_change
    }

    /// Notes that the file at `earlier` is being replaced. Readers reject times that run backwards.
    pub(crate) fn begin_version(&mut self, earlier: Option<String>, now_ms: i64) {
        self.metadata_log.extend(
            earlier.map(|metadata_file| LoggedFile { metadata_file, timestamp_ms: self.last_updated_ms }),
        );
        self.metadata_log.drain(..self.metadata_log.len().saturating_sub(EARLIER_FILES));
        self.last_updated_ms = now_ms.max(self.last_updated_ms + 1);
    }

    pub(crate) fn add_snapshot(
        &mut self,
        snapshot_id: i64,
        manifest_list: String,
        summary: BTreeMap<String, String>,
    ) {
        self.last_sequence_number += 1;
        let timestamp_ms = self.last_updated_ms;
        self.snapshots.push(Snapshot {
            snapshot_id,
            parent_snapshot_id: self.current_snapshot_id.replace(snapshot_id),
            sequence_number: self.last_sequence_number,
            timestamp_ms,
            manifest_list,
            summary,
            schema_id: Some(self.current_schema_id),
        });
        self.snapshot_log.push(LoggedSnapshot { snapshot_id, timestamp_ms });
        self.refs = json!({"main": {"snapshot-id": snapshot_id, "type": "branch"}});
    }

    /// Removes the snapshots that were replaced before `before_ms`, and precede `kept_sequence_number`. Returns whether there were any.
    pub(crate) fn expire(&mut self, before_ms: i64, kept_sequence_number: i64) -> bool {
        let is_expired = |pair: &&[Snapshot]| {
            pair[1].timestamp_ms < before_ms && pair[0].sequence_number < kept_sequence_number
        };
        let expired = self.snapshots.windows(2).take_while(is_expired).count();
        self.snapshots.drain(..expired);
        self.snapshot_log.drain(..expired.min(self.snapshot_log.len()));
        self.drop_unused_schemas();
        expired > 0
    }
}
