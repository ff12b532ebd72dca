//! Compares the Iceberg tables of the workloads' topics with their records.

use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::history::{History, TABLE};
use super::node::{Node, TIMEOUT};
use crate::{process, server};

/// One is written over HTTP, one is tiered and has aborted transactions, and one is compacted.
const TOPICS: [&str; 3] = ["web", "middle", TABLE];

/// Returns a finding for each table that differs from its topic, or from the final read.
pub fn check(node: &Node, history: &History) -> Vec<String> {
    let check = |topic: &str| -> Result<()> {
        let mut check = Command::new(server::binary());
        check.args(["table", "check", topic, "--json", "-b", &node.address.to_string()]);
        let found: Value = serde_json::from_str(&process::checked(&mut check, TIMEOUT)?)?;
        let rows = history.live_keys(topic);
        ensure!(rows > 0 && found["rows"] == rows, "a consumer finds {rows} rows: {found}");
        Ok(())
    };
    let finding =
        |topic: &&str| check(topic).err().map(|error| format!("iceberg-differs: {topic}: {error:#}"));
    TOPICS.iter().filter_map(finding).collect()
}
