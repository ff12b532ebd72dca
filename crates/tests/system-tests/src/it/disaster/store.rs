//! The backup's objects: a second process, `verify`, `prune` and encryption.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::{ensure_no_topic, ensure_values, write, write_topic};
use crate::client::Client;
use crate::cluster::rig::wait_for;
use crate::disaster::drill::{self, at};
use crate::disaster::lab::{self, Lab, PREFIX, Software};
use crate::server::System;
use crate::store::{Fault, Proxy, SECRET_KEY, Settings};
use crate::tally::Tally;

pub fn run(tally: &mut Tally, _: System) {
    type Test = fn(&Lab) -> Result<()>;
    let tests: [(&str, &str, Test); 4] = [
        (
            "second",
            "a second process is refused, and the first goes on with its restore points",
            second_process,
        ),
        ("verify", "verify fails for a flipped bit in any object, and for a missing one", verify),
        ("prune", "prune deletes what only old points need, and the last point is restored", prune),
        ("encryption", "an encrypted backup hides its records, and needs its key", encryption),
    ];
    for (dir, name, test) in tests {
        tally.check(name, || Lab::new(&format!("disaster-store/{dir}"))?.run(test));
    }
}

/// Runs every command on the store behind the proxy, which has these settings of tiered storage.
pub fn on_cloud(name: &str, settings: &Settings, proxy: &Proxy) -> Result<()> {
    let (mut lab, mut properties) = (Lab::new(&format!("disaster-store/{name}"))?, String::new());
    for (key, value) in settings {
        match *key {
            "ottla.tiered.url" => lab.url = value.replace("az://", "azure://"),
            _ => properties += &format!("{key}={value}\n"),
        }
    }
    fs::write(lab.dir.join("store.properties"), properties)?;
    (lab.store_options, lab.secrets) =
        (vec!["--store-config=store.properties".into()], vec![SECRET_KEY.into()]);
    lab.run(|lab| {
        let source = lab.cluster("source", Software::Ottla, 1)?;
        write_topic(&source, "orders", &[], &["one"])?;
        let mut backup = drill::start_backup(lab, &source)?;
        drill::wait_for_point(lab, &mut backup)?;
        lab.fails(&format!("backup run {} --to URL", at(&source)), "another process")?;

        // A conflict is not a stored object.
        proxy.inject(Fault::Status(409), &["PUT ", "data"]);
        write(&source, "orders", &["two"])?;
        wait_for("a rejected upload", || (proxy.affected() > 0).then_some(()).context("none came"))?;
        proxy.heal();
        drill::wait_for_point(lab, &mut backup)?;
        let pruned = lab.json("backup prune --from URL --keep 0s")?;
        ensure!(pruned["objects"].as_u64() > Some(0), "nothing was deleted: {pruned}");
        write(&source, "orders", &["three"])?;
        drill::wait_for_point(lab, &mut backup)?;
        backup.stop()?;

        let verified = lab.json("backup verify --from URL")?;
        ensure!(verified["orphans"] == 0, "the prune has left objects: {verified}");
        lab.succeeds(&format!("restore --from URL {} --rename orders=restored --yes", at(&source)))?;
        ensure_values(&source, "restored", &["one", "two", "three"])
    })
}

fn second_process(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    write_topic(&source, "orders", &[], &["one"])?;
    let mut backup = drill::start_backup(lab, &source)?;
    drill::wait_for_point(lab, &mut backup)?;
    lab.fails(&format!("backup run {} --to URL", at(&source)), "another")?;
    write(&source, "orders", &["two"])?;
    drill::wait_for_point(lab, &mut backup)?;
    backup.stop()?;

    let times: Vec<i64> = drill::points(lab)?.into_iter().map(|(time_ms, _)| time_ms).collect();
    let mut intervals: Vec<i64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    intervals.sort_unstable();
    // A busy machine may delay single points.
    ensure!(intervals[intervals.len() / 2] <= 5_000, "the restore points are {intervals:?} ms apart");
    lab.succeeds(&format!("restore --from URL {} --rename orders=restored --yes", at(&source)))?;
    ensure_values(&source, "restored", &["one", "two"])
}

fn verify(lab: &Lab) -> Result<()> {
    const VERIFY: &str = "backup verify --from URL";
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let once = format!("backup run {} --to URL --once --compression none", at(&source));
    write_topic(&source, "orders", &[], &["first-value"])?;
    lab.succeeds(&once)?;
    write(&source, "orders", &["second-value"])?;
    lab.succeeds(&once)?;
    lab.succeeds(VERIFY)?;

    let mut with_records = 0;
    for file in lab::files(&lab.dir.join(PREFIX)) {
        let (bytes, name) = (fs::read(&file)?, file.display());
        for at in [0, bytes.len() / 2, bytes.len().saturating_sub(1)] {
            let mut damaged = bytes.clone();
            *damaged.get_mut(at).with_context(|| format!("{name} is empty"))? ^= 1;
            fs::write(&file, damaged)?;
            lab.fails(VERIFY, "").with_context(|| format!("with a flipped bit at byte {at} of {name}"))?;
        }
        fs::remove_file(&file)?;
        lab.fails(VERIFY, "").with_context(|| format!("without {name}"))?;
        with_records += usize::from(String::from_utf8_lossy(&bytes).contains("-value"));
        fs::write(&file, bytes)?;
    }
    ensure!(with_records >= 2, "only {with_records} objects have records");
    lab.succeeds(VERIFY).map(drop)
}

fn prune(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let objects = || lab::files(&lab.dir.join(PREFIX));
    let line = format!("backup run {} --to URL --compression none", at(&source));
    write_topic(&source, "kept", &[], &["one"])?;
    let mut backup = lab.start("backup", &line)?;
    drill::wait_for_point(lab, &mut backup)?;
    write_topic(&source, "deleted", &[], &["deleted-value"])?;
    let old = drill::wait_for_point(lab, &mut backup)?;
    Client::connect(source.ports()[0])?.delete_topic("deleted")?;
    drill::wait_for_point(lab, &mut backup)?;
    backup.stop()?;
    let mut backup = lab.start("backup", &line)?;
    write(&source, "kept", &["two"])?;
    drill::wait_for_point(lab, &mut backup)?;
    backup.stop()?;

    let before = objects();
    ensure!(lab::ensure_absent(objects(), &["deleted-value"]).is_err(), "the backup lacks the deleted topic");
    lab.succeeds("backup prune --from URL --keep 1s --dry-run")?;
    ensure!(objects() == before, "--dry-run has changed the objects");
    lab.succeeds("backup prune --from URL --keep 1d")?;
    ensure!(
        drill::points(lab)?.iter().any(|(_, time)| *time == old),
        "--keep 1d has removed the point at {old}"
    );
    lab.succeeds("backup prune --from URL --keep 1s")?;
    lab::ensure_absent(objects(), &["deleted-value"])?;
    lab.succeeds("backup verify --from URL")?;

    let nodes = lab.cluster("restored", Software::Ottla, 1)?;
    lab.fails(&format!("restore --from URL {} --at {old} --yes", at(&nodes)), "restore point")?;
    write(&source, "kept", &["three"])?;
    lab.succeeds(&format!("{line} --once"))?;
    lab.succeeds(&format!("restore --from URL {} --yes", at(&nodes)))?;
    ensure_values(&nodes, "kept", &["one", "two", "three"])
}

fn encryption(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    fs::write(lab.dir.join("right.key"), "1f".repeat(32))?;
    fs::write(lab.dir.join("wrong.key"), "2e".repeat(32))?;
    write_topic(&source, "private-topic", &[], &["private-value"])?;
    let once = format!("backup run {} --to URL --once --compression none", at(&source));
    lab.succeeds(&format!("{once} --encryption-key-file right.key"))?;
    lab.fails(&once, "key")?;
    lab::ensure_absent(lab::files(&lab.dir.join(PREFIX)), &["private-topic", "private-value"])?;
    lab.succeeds("backup verify --from URL --encryption-key-file right.key")?;

    let nodes = lab.cluster("restored", Software::Ottla, 1)?;
    let restore = format!("restore --from URL {} --yes", at(&nodes));
    lab.fails(&restore, "key")?;
    lab.fails(&format!("{restore} --encryption-key-file wrong.key"), "key")?;
    ensure_no_topic(&nodes)?;
    lab.succeeds(&format!("{restore} --encryption-key-file right.key"))?;
    ensure_values(&nodes, "private-topic", &["private-value"])
}
