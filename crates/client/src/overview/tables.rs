//! The Iceberg tables of a cluster. Each broker reports those that it writes.

use std::collections::BTreeSet;

use ottla_status::report::MissingReason;
use ottla_status::table::{TableStatus, TablesReport};

use super::reports;
use crate::Cluster;

/// What all brokers report.
#[derive(Debug, Default)]
pub struct Tables {
    /// The tables, sorted by their topics.
    pub tables: Vec<TableStatus>,
    /// The topics of the tables that no broker has reported.
    pub unknown: BTreeSet<String>,
    problems: BTreeSet<String>,
}

impl Tables {
    /// Queries every broker. The error is a message for the user.
    pub async fn fetch(cluster: &Cluster) -> Result<Tables, String> {
        cluster.metadata(Some(&[])).await.map_err(|error| error.to_string())?;
        let mut all = Tables::default();
        let mut has_report = false;
        for report in reports::fetch_all::<TablesReport>(cluster).await.into_values() {
            match report {
                Ok(report) => {
                    all.tables.extend(report.tables);
                    all.unknown.extend(report.topics);
                    all.problems.extend(report.problem);
                    has_report = true;
                }
                Err(missing) if missing.reason == MissingReason::Denied => {
                    return Err("the state of tables needs DescribeConfigs on the cluster".to_owned());
                }
                Err(missing) => _ = all.problems.insert(missing.detail),
            }
        }
        all.tables.iter().for_each(|table| _ = all.unknown.remove(&table.topic));
        // A deposed writer may still report its table.
        all.tables.sort_unstable_by(|one, other| {
            (&one.topic, other.complete_ms).cmp(&(&other.topic, one.complete_ms))
        });
        all.tables.dedup_by(|later, first| later.topic == first.topic);
        if has_report { Ok(all) } else { Err(format!("no broker reports its tables: {}", all.why())) }
    }

    /// Returns the possible reasons why a table is unknown.
    pub fn why(&self) -> String {
        if self.problems.is_empty() {
            "its partition of __ottla_tables has no leader, or one that is not a broker of this release"
                .to_owned()
        } else {
            self.problems.iter().cloned().collect::<Vec<_>>().join("; ")
        }
    }
}
