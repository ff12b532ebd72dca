//! An exactly-once Kafka Streams counter whose store is backed by a changelog.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{TIMEOUT, stays_below};
use crate::it::compaction;
use crate::peers;
use crate::process;
use crate::server::{Site, System};

const INPUT: &str = "orders";
const CHANGELOG: &str = "counts-store-changelog";
const CUSTOMERS: u64 = 500;
/// Records written before, and again after, the store is deleted. Each causes a changelog record of about 50
/// bytes.
const HALF: u64 = 100_000;
/// Up to 1 MiB in the active segment, and as much waiting for compaction.
const MOST_BYTES: u64 = 2_200_000;

pub fn run(system: System, site: &Site) -> Result<()> {
    compaction::create(system, site, INPUT, &[])?;
    let state = site.dir.join("state");
    for round in 1..=2 {
        let lines: String = ((round - 1) * HALF..round * HALF)
            .map(|order| format!("{}\torder-{order}\n", customer(order % CUSTOMERS)))
            .collect();
        compaction::write(site, INPUT, "lz4", &lines)?;
        let (counts, restored) = counted(site, round * HALF)?;
        let expected = (0..CUSTOMERS).map(|at| (customer(at), round * HALF / CUSTOMERS));
        ensure!(counts == expected.collect(), "round {round}: another result: {counts:?}");
        match round {
            1 => ensure!(restored == 0, "{restored} records restored before there were any"),
            // Without compaction it would restore 100,000 records.
            _ => ensure!((CUSTOMERS..HALF / 2).contains(&restored), "restored from {restored} records"),
        }
        stays_below(site, CHANGELOG, MOST_BYTES)?;
        fs::remove_dir_all(&state).context("the program's store")?;
    }
    Ok(())
}

fn customer(number: u64) -> String {
    format!("customer-{number:06}-of-the-shop-in-the-high-street")
}

/// Runs the program until it has counted `records`. Returns the count of each key and the number of restored
/// records.
fn counted(site: &Site, records: u64) -> Result<(BTreeMap<String, u64>, u64)> {
    let jars = peers::program_jars()?;
    let mut java = Command::new(jars.java());
    java.args(["-Xmx512M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", &jars.class_path()]);
    java.arg(process::root().join("crates/tests/system-tests/programs/compacted/Counts.java"))
        .arg(site.bootstrap());
    java.arg(site.dir.join("state")).args([INPUT, &records.to_string()]);
    let output = process::checked(&mut java, TIMEOUT)?;
    let (mut counts, mut restored) = (BTreeMap::new(), None);
    for line in output.lines() {
        if let Some(number) = line.strip_prefix("restored ") {
            restored = Some(number.parse()?);
        } else if let Some((key, count)) = line.split_once('\t') {
            counts.insert(key.to_owned(), count.parse()?);
        }
    }
    Ok((counts, restored.with_context(|| format!("the program says:\n{output}"))?))
}
