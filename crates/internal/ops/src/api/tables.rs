//! `/api/tables`: the cluster's Iceberg tables.

use std::cmp::Reverse;

use ottla_client::overview::Tables;
use ottla_records::clock::now_ms;
use ottla_status::table::TableStatus;
use serde::Serialize;

use super::{ApiError, Call, Empty, Route};

const MAX_LISTED_TABLES: usize = 1_000;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/api/tables", "Iceberg tables, with their lag and problems", get)]
}

/// The tables whose topics the user may describe.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TableList {
    /// The number of tables.
    all: usize,
    /// The first 1,000: those with problems, and then those with the highest lag.
    tables: Vec<TableRow>,
    /// Why the tables are unknown, if they are.
    error: Option<String>,
}

/// A table, as the broker that writes it has reported it.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TableRow {
    topic: String,
    /// `starting`, `running`, `failing`, `stopped` or `unknown`.
    state: &'static str,
    /// The age of the last moment at which it had every committed record.
    lag_ms: Option<i64>,
    rows: Option<u64>,
    dead_letters: Option<u64>,
    /// Why it fails or is unknown, a recent gap, and the settings that do not apply.
    problems: Vec<String>,
}

async fn get(call: Call, _: Empty) -> Result<TableList, ApiError> {
    let found = match Tables::fetch(&call.brokers().await?).await {
        Ok(found) => found,
        Err(why) => return Ok(TableList { error: Some(why), ..TableList::default() }),
    };
    let now = now_ms();
    let unknown = |topic: &String| TableRow {
        topic: topic.clone(),
        state: "unknown",
        problems: vec![found.why()],
        ..TableRow::default()
    };
    let mut tables: Vec<TableRow> =
        found.unknown.iter().map(unknown).chain(found.tables.iter().map(|it| row(it, now))).collect();
    tables.sort_by_key(|table| (table.problems.is_empty(), Reverse(table.lag_ms)));
    let all = tables.len();
    tables.truncate(MAX_LISTED_TABLES);
    Ok(TableList { all, tables, error: None })
}

fn row(status: &TableStatus, now_ms: i64) -> TableRow {
    let gap = status.recent_gap(now_ms).map(str::to_owned);
    TableRow {
        topic: status.topic.clone(),
        state: status.state(),
        lag_ms: status.lag_ms(now_ms),
        rows: Some(status.rows),
        dead_letters: Some(status.dead_letters),
        problems: status.problem.iter().chain(&gap).chain(&status.warnings).cloned().collect(),
    }
}
