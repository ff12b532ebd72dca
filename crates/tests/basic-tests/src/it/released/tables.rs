//! The audit events and the Iceberg tables of format 6.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::command;
use crate::it::{LIMIT, run_ok};
use crate::process;

pub(super) fn check(bootstrap: &str, dir: &Path) -> Result<()> {
    let ottla = |line: &str| command(bootstrap, dir, line);
    let json = |line: &str| anyhow::Ok(serde_json::from_str::<Value>(&run_ok(&mut ottla(line))?)?);
    let saved = |name: &str| anyhow::Ok(serde_json::from_slice::<Value>(&fs::read(dir.join(name))?)?);

    let events = json("audit --resource audited --json")?;
    ensure!(events == saved("audit.json")?, "the audit log has other events: {events}");

    let tables = saved("tables.json")?;
    for (topic, before) in tables.as_object().context("tables.json is no object")? {
        let produced = process::fed(&mut ottla(&format!("produce -t {topic} -K :")), "new:new\n", LIMIT)?;
        ensure!(produced.status.success(), "{}", produced.tail());
        let checked = json(&format!("table check {topic} --json"))?;
        let now = json(&format!("table describe {topic} --json"))?;
        // A table that was built again would have another ID, and would lack the rows of deleted records.
        ensure!(
            before["id"].is_string()
                && now["id"] == before["id"]
                && now["rows"].as_u64() == before["rows"].as_u64().map(|rows| rows + 1)
                && now["dead_letters"] == before["dead_letters"],
            "the table {topic} was {before}, and is {now} after one more record: {checked}"
        );
    }
    Ok(())
}
