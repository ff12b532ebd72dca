//! The state of Iceberg tables, and the commands for them.

use serde::{Deserialize, Serialize};

use crate::report::Report;

/// A failure that has lasted this long is reported as one. A shorter one is usually an election.
const FAILING_AFTER_MS: i64 = 30_000;
/// How long a gap is a warning.
const GAP_WARNING_MS: i64 = 86_400_000;

/// What a broker knows of the tables whose topics the client may describe.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TablesReport {
    /// The tables that it writes.
    pub tables: Vec<TableStatus>,
    /// The topics of all tables of the cluster.
    pub topics: Vec<String>,
    /// Why no table can be written.
    pub problem: Option<String>,
}

impl Report for TablesReport {
    const KEY: &'static str = "ottla.report.tables";
}

/// One table, as its writer knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TableStatus {
    /// The name of the topic and of the table.
    pub topic: String,
    /// The broker that writes it.
    pub broker: i32,
    /// Whether the topic is deleted, or its mode is none.
    pub is_stopped: bool,
    /// One of append, upsert and debezium.
    pub kind: String,
    /// It changes when the table is built again, and is empty before the first commit.
    pub id: String,
    /// The URL of its current metadata file.
    pub metadata_location: Option<String>,
    /// Its rows.
    pub rows: u64,
    /// Its data files and delete files.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// The records that could not be converted.
    pub dead_letters: u64,
    /// For each partition, the offset before which the table has every committed record.
    pub offsets: Vec<i64>,
    /// The table has everything that a consumer could read at this time.
    pub complete_ms: Option<i64>,
    /// How often records were deleted before the table had them.
    pub gaps: u64,
    /// What the last gap was.
    pub last_gap: Option<String>,
    /// When it was found.
    pub last_gap_ms: Option<i64>,
    /// Why the last round has failed.
    pub problem: Option<String>,
    /// Since when the rounds fail.
    pub problem_since_ms: Option<i64>,
    /// The settings that do not apply.
    pub warnings: Vec<String>,
    /// The last check that this broker has begun.
    pub check: Option<TableCheck>,
}

impl TableStatus {
    /// Returns `starting`, `running`, `failing` or `stopped`.
    pub fn state(&self) -> &'static str {
        match self {
            TableStatus { problem: Some(_), .. } => "failing",
            TableStatus { is_stopped: true, .. } => "stopped",
            TableStatus { metadata_location: None, .. } => "starting",
            _ => "running",
        }
    }

    /// Returns its problem, unless that may still be a short one.
    pub fn failure(&self, now_ms: i64) -> Option<&str> {
        self.problem
            .as_deref()
            .filter(|_| self.problem_since_ms.is_some_and(|since| now_ms - since >= FAILING_AFTER_MS))
    }

    /// Returns how far behind its topic it is, in milliseconds.
    pub fn lag_ms(&self, now_ms: i64) -> Option<i64> {
        self.complete_ms.filter(|_| !self.is_stopped).map(|complete_ms| (now_ms - complete_ms).max(0))
    }

    /// Returns its last gap, unless that is older than a day.
    pub fn recent_gap(&self, now_ms: i64) -> Option<&str> {
        self.last_gap.as_deref().filter(|_| self.last_gap_ms.is_some_and(|at| now_ms - at < GAP_WARNING_MS))
    }

    /// Returns the warnings for the health of its broker.
    pub fn notices(&self, now_ms: i64) -> impl Iterator<Item = String> {
        let notices = [("fails", self.failure(now_ms)), ("has a gap", self.recent_gap(now_ms))].into_iter();
        notices.filter_map(|(what, why)| {
            Some(format!("the Iceberg table {0} {what}: {1}; see ottla table describe {0}", self.topic, why?))
        })
    }
}

/// The comparison of a table with its topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TableCheck {
    /// Whether it has ended.
    pub is_done: bool,
    /// Why it has ended without a result.
    pub error: Option<String>,
    /// The committed records that were read from the topic.
    pub records: u64,
    /// The rows that were read from the table.
    pub rows: u64,
    /// Likewise its dead letters.
    pub dead_letters: u64,
    /// Those of both whose values cannot be compared, because the topic no longer has their records or the registry has changed.
    pub unverified: u64,
    /// The differences.
    pub faults: u64,
    /// The first of them.
    pub examples: Vec<String>,
}

/// What a table's writer is asked to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TableAction {
    /// Commit now.
    Flush,
    /// Compare the table with its topic.
    Check,
    /// Forget the table. Its files stay.
    Drop,
}

/// The value of an IncrementalAlterConfigs request for [`TableCommand::KEY`] of the broker that writes a table. It is never stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableCommand {
    /// The table.
    pub topic: String,
    /// What to do.
    pub action: TableAction,
}

impl TableCommand {
    /// The key.
    pub const KEY: &'static str = "ottla.table.command";
}
