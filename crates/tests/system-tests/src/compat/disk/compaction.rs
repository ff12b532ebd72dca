//! Both implementations compact copies of one directory and must leave the same segments, batches and
//! records. Each then continues with the other's result.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::client::Client;
use super::{End, files, finish, no_complaint};
use crate::process;
use crate::server::{Server, Site, System};
use crate::tally::Tally;

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
/// Partitions of the topic `table`, one for each codec.
const PARTITIONS: i32 = 5;

pub fn run(tally: &mut Tally, client: &Client, other: System) -> Result<()> {
    let site = eager(Site::fresh("disk-table")?.brief()).with("log.cleaner.enable", "false");
    let server = Server::start(other, &site)?;
    client.steps(&server, &["table=first"])?;
    finish(server, End::Stopped)?;

    let (apache, ours) = (copy(&site, "disk-table-apache")?, copy(&site, "disk-table-other")?);
    for (system, site) in [(System::Apache, &apache), (other, &ours)] {
        let server = Server::start(system, site)?;
        compacted(site).with_context(|| system.name())?;
        finish(server, End::Stopped)?;
    }
    let what = format!("table: Apache Kafka and {} compact to the same batches and records", other.name());
    tally.check(&what, || {
        let (theirs, ours) = (left(&apache)?, left(&ours)?);
        ensure!(theirs.len() > 100, "{} lines", theirs.len());
        let differs = theirs.iter().zip(&ours).find(|(theirs, ours)| theirs != ours);
        if let Some((theirs, ours)) = differs {
            bail!("Apache Kafka: {theirs}\n{}: {ours}", other.name());
        }
        ensure!(theirs.len() == ours.len(), "{} lines and {}", theirs.len(), ours.len());
        Ok(())
    });

    // Swap the directories.
    let log_start = ours.log().len();
    let mut tables = Vec::new();
    for (system, site) in [(System::Apache, &ours), (other, &apache)] {
        let server = Server::start(system, site)?;
        client.steps(&server, &["table=second"])?;
        compacted(site).with_context(|| format!("{} with the other's", system.name()))?;
        tables.push(table(&client.dump(&server, "table")?));
        finish(server, End::Stopped)?;
    }
    let what = format!("table: Apache Kafka opens what {} compacted without a complaint", other.name());
    tally.note(&what, no_complaint(&ours.log()[log_start..], End::Stopped));
    tally.check("table: each compacts on what the other compacted, to the same table", || {
        ensure!(tables[0].len() > 100, "{} keys", tables[0].len());
        ensure!(tables[0] == tables[1], "{:?}\n{:?}", tables[0], tables[1]);
        Ok(())
    });
    Ok(())
}

/// Makes the log cleaner run continuously.
fn eager(site: Site) -> Site {
    let site = site.with("offsets.topic.num.partitions", "1").with("log.cleaner.backoff.ms", "100");
    site.with("transaction.state.log.num.partitions", "1")
}

fn copy(from: &Site, name: &str) -> Result<Site> {
    let to = eager(Site::fresh(name)?.brief());
    let mut cp = Command::new("cp");
    process::checked(cp.arg("-a").arg(from.data()).arg(to.data()), LIMIT)?;
    Ok(to)
}

/// The segments of a partition, ascending.
fn segments(site: &Site, partition: i32) -> Result<Vec<PathBuf>> {
    let dir = site.data().join(format!("table-{partition}"));
    let mut files: Vec<PathBuf> = fs::read_dir(&dir)?.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    Ok(files)
}

fn base(file: &Path) -> i64 {
    file.file_stem().and_then(|name| name.to_str()?.parse().ok()).unwrap_or(-1)
}

/// Waits until every partition is compacted up to its active segment.
fn compacted(site: &Site) -> Result<()> {
    let started = Instant::now();
    loop {
        let text = fs::read_to_string(site.data().join("cleaner-offset-checkpoint")).unwrap_or_default();
        let mut missing = Vec::new();
        for partition in 0..PARTITIONS {
            let active = segments(site, partition)?.last().map_or(-1, |file| base(file));
            let line = format!("table {partition} {active}");
            if active <= 0 || !text.lines().any(|found| found == line) {
                missing.push(line);
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        ensure!(started.elapsed() < LIMIT, "not compacted: {missing:?} in {text:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Returns the `kafka-dump-log` output of the topic without what may differ: the bytes of compressed batches,
/// the compaction time, and the empty batch that Apache Kafka 4.3 leaves at the end of each pass
/// (KAFKA-20452).
fn left(site: &Site) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for partition in 0..PARTITIONS {
        let files = segments(site, partition)?;
        let end = files.last().map_or(0, |file| base(file)) - 1;
        for line in files::dump_log(&files, &["--print-data-log"])?.lines() {
            if line.starts_with("Dumping") || line.contains(&format!(" lastOffset: {end} count: 0 ")) {
                continue;
            }
            let mut words: Vec<&str> = line.split(' ').collect();
            if line.starts_with("baseOffset") {
                for field in ["position:", "size:", "crc:"] {
                    if let Some(at) = words.iter().position(|word| *word == field) {
                        words.drain(at..at + 2);
                    }
                }
                for word in &mut words {
                    if word.starts_with("OptionalLong[") {
                        *word = "set";
                    }
                }
            }
            lines.push(format!("{partition}: {}", words.join(" ")));
        }
    }
    Ok(lines)
}

/// The newest committed value of every key, by partition.
fn table(dump: &[String]) -> BTreeMap<String, String> {
    let mut table = BTreeMap::new();
    for line in dump.iter().filter(|line| line.starts_with("read_committed table-")) {
        let Some((head, value)) = line.split_once(" value ") else { continue };
        let Some((place, key)) = head.split_once(" key ") else { continue };
        let partition = place.split(' ').nth(1).unwrap_or_default();
        let key = format!("{partition} {key}");
        if value == "null" {
            table.remove(&key)
        } else {
            table.insert(key, value.to_owned())
        };
    }
    table
}
