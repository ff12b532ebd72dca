//! `iceberg` and `iceberg-stores`: topics as Iceberg tables, judged by a `read_committed` consumer and by Iceberg's readers.

mod operations;

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::rig::wait_for;
use crate::machine::Need;
use crate::process::{self, KillOnDrop, scratch};
use crate::registry::cluster::Dev;
use crate::server::{System, binary};
use crate::store::{self, Fault, Kind, Proxy, Store};
use crate::table_readers::{self as readers, LIMIT, Reader};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Python];
pub const STORES_NEED: &[Need] = &[Need::Python, Need::Jdk, Need::Maven];

/// With these, files are merged and deleted while the nodes are killed.
const SETTINGS: [&str; 4] = [
    "ottla.iceberg.default.commit.interval.ms=200",
    "ottla.iceberg.snapshot.retention.ms=8000",
    "log.retention.check.interval.ms=200",
    "log.cleaner.backoff.ms=200",
];

pub fn run(tally: &mut Tally, _: System) {
    let start = || {
        let tier = format!("ottla.tiered.url=file://{}", scratch("it-iceberg-tier")?.display());
        Dev::start(
            "it-iceberg",
            &[&SETTINGS[..], &[&tier, "remote.log.manager.task.interval.ms=200"]].concat(),
        )
    };
    match start() {
        Ok(mut dev) => {
            tally.check(
                "DuckDB and PyIceberg find a consumer's rows after transactions, a schema change and kills",
                || {
                    let expected = load(&mut dev, 2, || {})?;
                    [Reader::DuckDb, Reader::PyIceberg]
                        .iter()
                        .try_for_each(|reader| reader.expect(&catalog(&dev), None, &expected))
                },
            );
            operations::run(tally, &mut dev);
            tally.note("the cluster stops without a panic", dev.stop());
        }
        Err(error) => tally.note("a cluster with a warehouse starts", Err(error)),
    }
}

pub fn stores(tally: &mut Tally, _: System) {
    tally.check("all three readers find a consumer's rows in a folder, through both catalogs", || {
        let (_server, external) = readers::start_catalog()?;
        let setting = format!("ottla.iceberg.catalog.url={external}");
        let mut dev = Dev::start("it-iceberg-folder", &[&SETTINGS[..], &[&setting]].concat())?;
        let expected = load(&mut dev, 4, || {})?;
        for url in [&catalog(&dev), &external] {
            Reader::ALL.iter().try_for_each(|reader| reader.expect(url, None, &expected))?;
        }
        ottla(&dev, "table drop ledger --yes")?;
        status(&dev, "check", "ledger")?;
        Reader::DuckDb.expect(&external, None, &expected)?;
        ensure!(
            status(&dev, "describe", "ledger")?["problem"].is_null(),
            "the new table has not replaced the old one"
        );
        dev.stop()
    });
    tally.check("all three readers find them on MinIO, after kills and outages of the store", || {
        let store = Store::start(Kind::Minio, &scratch("it-iceberg-store")?)?;
        let proxy = Proxy::start(&store)?;
        let mut settings = store::warehouse_settings(&proxy, "lake");
        settings.extend(SETTINGS.map(str::to_owned));
        let mut dev =
            Dev::start("it-iceberg-minio", &settings.iter().map(String::as_str).collect::<Vec<_>>())?;
        let expected = load(&mut dev, 3, || {
            proxy.inject(Fault::Down, &[]);
            sleep(Duration::from_secs(2));
            proxy.heal();
        })?;
        Reader::ALL.iter().try_for_each(|reader| reader.expect(&catalog(&dev), Some(&store), &expected))?;
        dev.stop()
    });
}

fn catalog(dev: &Dev) -> String {
    format!("{}/iceberg", dev.http(1).url())
}

/// Runs one of Ottla's commands, whose words are separated by spaces.
fn ottla(dev: &Dev, words: &str) -> Result<String> {
    process::checked(
        Command::new(binary()).args(words.split(' ')).env("OTTLA_BOOTSTRAP", dev.bootstrap()),
        LIMIT,
    )
}

fn status(dev: &Dev, command: &str, topic: &str) -> Result<Value> {
    Ok(serde_json::from_str(&ottla(dev, &format!("table {command} {topic} -o json"))?)?)
}

/// Runs the workload, and kills the writer of each table in turn. Returns the rows that a consumer gets.
fn load(dev: &mut Dev, kills: usize, disturb: impl Fn()) -> Result<Value> {
    ottla(dev, "topic create ledger -p 3 -c ottla.iceberg.mode=auto")?;
    ottla(
        dev,
        "topic create users -p 3 -c ottla.iceberg.mode=auto -c cleanup.policy=compact -c max.compaction.lag.ms=1000",
    )?;
    let stop_file = dev.dir.join("stop");
    let mut producer = readers::program("workload.py")?;
    let mut producer =
        KillOnDrop(producer.args(["produce", dev.bootstrap(), &dev.api(1).url()]).arg(&stop_file).spawn()?);
    let tables = ["ledger", "users"];
    for topic in tables.iter().cycle().take(kills) {
        let before = status(dev, "describe", topic)?["offsets"][0].as_i64().unwrap_or(0);
        let writer = wait_for("new rows", || {
            let now = status(dev, "describe", topic)?;
            ensure!(now["offsets"][0].as_i64() > Some(before + 100), "{now}");
            Ok(now["broker"].clone())
        })?;
        disturb();
        dev.run(&format!("kill {writer}"))?;
        sleep(Duration::from_secs(1));
        dev.run("restart")?;
        dev.schemas_in_sync()?;
    }
    fs::write(stop_file, "")?;
    ensure!(
        process::wait(&mut producer, LIMIT)?.context("the producers do not stop")?.success(),
        "the producers have failed"
    );
    let expected: Value = serde_json::from_str(&process::checked(
        readers::program("workload.py")?.args(["expect", dev.bootstrap()]),
        LIMIT,
    )?)?;
    for topic in tables {
        let (flushed, checked) = (status(dev, "flush", topic)?, status(dev, "check", topic)?);
        let rows = expected[topic].as_array().map_or(0, Vec::len);
        ensure!(
            rows > 10 && flushed["rows"] == rows && checked["rows"] == rows,
            "a consumer gets {rows} rows: {flushed} {checked}"
        );
        ensure!(checked["unverified"] == 0 && checked["dead_letters"] == 0, "{checked}");
        ensure!(flushed["files"].as_u64() < Some(40), "the files are not merged: {flushed}");
    }
    Ok(expected)
}
