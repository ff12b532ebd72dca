//! The records of the state topic. `docs/formats/tables.md` describes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::PartitionCut;

const VERSION: u32 = 1;

/// What a table's rows are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// All records.
    #[default]
    Append,
    /// The last record of each key.
    Upsert,
    /// The `after` of the last change of each key.
    Debezium,
}

impl Kind {
    /// Returns the value of `ottla.iceberg.mode` that selects it.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Append => "append",
            Kind::Upsert => "upsert",
            Kind::Debezium => "debezium",
        }
    }
}

/// One version of an Iceberg table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    /// The name of its metadata file in the warehouse.
    pub metadata: String,
    /// The rows that are not deleted.
    pub rows: u64,
    /// The data files and delete files.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
}

/// Records that were deleted before the table had them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// When it was found.
    pub time_ms: i64,
    /// What is missing.
    pub what: String,
}

/// What a commit records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableState {
    /// The topic's ID, in Kafka's text form.
    pub topic_id: String,
    /// A random name, which keeps the files apart from those of every other table of a topic with this name.
    pub folder: String,
    /// The URL of the warehouse.
    pub warehouse: String,
    /// What the rows are.
    pub kind: Kind,
    /// The records that the table includes, by partition.
    pub cut: Vec<PartitionCut>,
    /// The table.
    pub table: Option<Stored>,
    /// The table of the records that could not be converted.
    pub dead_letters: Option<Stored>,
    /// The table has everything that a consumer could read at this time.
    pub complete_ms: i64,
    /// By partition, the offset from which records that compaction has removed are a gap. It is 0 for a partition without one.
    #[serde(default)]
    pub uncompacted_from: Vec<i64>,
    /// The number of gaps.
    pub gaps: u64,
    /// The last of them.
    pub last_gap: Option<Gap>,
    /// Since when retention and compaction no longer wait for the table.
    pub stopped_ms: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    value: T,
}

impl TableState {
    /// Returns the value of its record.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(&Versioned { version: VERSION, value: self })
            .expect("TABLE-1 a state has only strings and numbers")
    }

    fn decode(bytes: &[u8]) -> Result<TableState, String> {
        let record: Versioned<&serde_json::value::RawValue> =
            serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if record.version != VERSION {
            return Err(format!("it has version {}, which this release does not know", record.version));
        }
        serde_json::from_str(record.value.get()).map_err(|error| error.to_string())
    }
}

/// The committed records of one partition of the state topic.
#[derive(Debug, Default)]
pub struct Ledger {
    end: i64,
    /// By the name of the topic: the offset of its last record, and the state or why it cannot be read.
    tables: BTreeMap<String, (i64, Result<Arc<TableState>, String>)>,
}

impl Ledger {
    /// Returns the offset after the last record that was applied.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Applies a committed record, unless it was applied before.
    pub fn apply(&mut self, offset: i64, table: &str, value: Option<&[u8]>) {
        if offset < self.end {
            return;
        }
        self.end = offset + 1;
        match value {
            Some(value) => {
                self.tables.insert(table.to_owned(), (offset, TableState::decode(value).map(Arc::new)))
            }
            None => self.tables.remove(table),
        };
    }

    /// Moves past offsets that have no record.
    pub fn skip_to(&mut self, offset: i64) {
        self.end = self.end.max(offset);
    }

    /// Returns the offset of the table's last record.
    pub fn version(&self, table: &str) -> Option<i64> {
        self.tables.get(table).map(|(offset, _)| *offset)
    }

    /// Returns the table's state.
    ///
    /// # Errors
    /// Its record cannot be read.
    pub fn state(&self, table: &str) -> Result<Option<Arc<TableState>>, String> {
        let Some((offset, state)) = self.tables.get(table) else { return Ok(None) };
        state
            .clone()
            .map(Some)
            .map_err(|why| format!("failed to read the table's state at offset {offset}: {why}"))
    }

    /// Returns the names of the tables.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.tables.keys().map(String::as_str)
    }
}
