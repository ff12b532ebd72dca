//! The steps of a drill, as an operator takes them with the command line, each with its checks.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::check::{self, Snapshot};
use super::lab::{self, Background, LIMIT, Lab};
use super::log::{self, Isolation, Log};
use super::workload::{self, AUDIT, Acknowledged, BALANCES, PROBES, TOPICS, TRANSFERS, Workload};
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::machine::now_ms;
use crate::programs::until;

/// The name of the mirror, in both directions.
pub const MIRROR: &str = "dr";
/// The longest wait for a consistent point on a healthy cluster, in seconds.
const POINT_WAIT_S: u64 = 60;
/// The value of a record that a source gets after the failover.
const STRAY: &str = "written-after-the-failover";

/// Returns the option that names a cluster.
pub fn at(nodes: &Nodes) -> String {
    format!("--bootstrap-server {}", nodes.bootstrap())
}

// ---- clusters

/// Kills a node, starts it again, and waits until every ISR is complete.
pub fn bounce(nodes: &mut Nodes, id: i32) -> Result<()> {
    let starts = |nodes: &Nodes| nodes.node(id).log().matches("Kafka Server started").count();
    nodes.kill(id)?;
    let before = starts(nodes);
    nodes.start(id)?;
    // The old process counts as in sync until the new one registers. A follower can leave and rejoin the ISR between two polls.
    until("the new process to register", TIMEOUT, || Ok(starts(nodes) > before))?;
    heal(nodes)
}

/// Starts the nodes that are not running, and waits until every ISR is complete.
pub fn heal(nodes: &mut Nodes) -> Result<()> {
    nodes.start_and_wait()?;
    let topics: BTreeSet<String> = nodes.view()?.partitions.into_keys().map(|(topic, _)| topic).collect();
    topics.iter().try_for_each(|topic| nodes.whole(topic).map(drop))
}

/// Kills every node.
pub fn kill_all(nodes: &mut Nodes) -> Result<()> {
    (1..=nodes.all.len() as i32).try_for_each(|id| nodes.kill(id))
}

/// Kills every node and deletes its log directory.
pub fn destroy(mut nodes: Nodes) -> Result<()> {
    kill_all(&mut nodes)?;
    nodes.all.iter().try_for_each(|node| Ok(fs::remove_dir_all(node.data())?))
}

/// Waits until the cleaner has compacted `balances` and, with tiered storage, the start of `transfers` is only remote.
pub fn wait_until_aged(lab: &Lab, nodes: &Nodes) -> Result<()> {
    wait_for("the log cleaner", || {
        ensure!(
            Log::read(nodes, BALANCES, 0, Isolation::Uncommitted)?.is_compacted(),
            "no record was removed"
        );
        Ok(())
    })?;
    let first_segment = format!("{TRANSFERS}-0/00000000000000000000.log");
    until("the first segment to leave the disks", TIMEOUT, || {
        Ok(!lab.is_tiered || nodes.all.iter().all(|node| !node.data().join(&first_segment).exists()))
    })
}

/// Checks that the first batch of a new producer is appended. If `collide` is set, so must be those of producers that have the
/// ID, the epoch and the sequence number of copied batches.
pub fn probe(nodes: &Nodes, collide: bool) -> Result<()> {
    for partition in 0..2 {
        let copied = Log::read(nodes, PROBES, partition, Isolation::Uncommitted)?;
        let ids = copied.batches.iter().map(|batch| batch.producer_id);
        let mut ids: BTreeSet<i64> = ids.filter(|id| collide && *id >= 0).collect();
        ensure!(!collide || !ids.is_empty(), "{PROBES}-{partition} has no producer to collide with");
        ids.insert(log::leader(nodes, PROBES, partition)?.producer_id()?);
        for (expected, id) in (copied.end..).zip(ids) {
            let offset = workload::append(nodes, PROBES, partition, &workload::first_batch(id))?;
            ensure!(
                offset == expected,
                "the first batch of producer {id} in {PROBES}-{partition} got offset {offset}, not {expected}"
            );
        }
    }
    Ok(())
}

/// Runs the clients on a released cluster until they have consumed everything, and checks the result. The records of `released`
/// must still be there.
pub fn continue_on(lab: &Lab, nodes: &Nodes, released: &Snapshot) -> Result<()> {
    let workload = Workload::resume(lab, nodes)?;
    if lab.is_tiered {
        wait_until_aged(lab, nodes)?;
    }
    let acknowledged = workload.finish(nodes)?;
    let last = Snapshot::of_copy(nodes)?;
    check::continued(released, &last, &acknowledged).context("after the clients have continued")
}

// ---- backup and restore

/// Starts `ottla backup run`.
pub fn start_backup(lab: &Lab, source: &Nodes) -> Result<Background> {
    lab.start("backup", &format!("backup run {} --to URL", at(source)))
}

/// Returns the backup's restore points, oldest first, in milliseconds and as RFC 3339.
pub fn points(lab: &Lab) -> Result<Vec<(i64, String)>> {
    let list = lab.json("backup list --from URL")?;
    let point = |it: &serde_json::Value| Some((it["time_ms"].as_i64()?, it["time"].as_str()?.to_owned()));
    let points = list["points"].as_array().and_then(|points| points.iter().map(point).collect());
    let mut points: Vec<_> = points.with_context(|| format!("`ottla backup list` printed {list}"))?;
    points.sort();
    Ok(points)
}

/// Waits for a restore point that has everything that was acknowledged before the call, and returns its time.
pub fn wait_for_point(lab: &Lab, backup: &mut Background) -> Result<String> {
    let (since_ms, start) = (now_ms(), Instant::now());
    loop {
        backup.works()?;
        // The first point after the call may have begun before it.
        let later = points(lab).map(|all| all.into_iter().filter(|(time_ms, _)| *time_ms > since_ms).nth(1));
        match later {
            Ok(Some((_, time))) => return Ok(time),
            other if start.elapsed().as_secs() > POINT_WAIT_S => {
                bail!("no new restore point within {POINT_WAIT_S} s: {other:?}{}", backup.tail())
            }
            _ => thread::sleep(Duration::from_millis(300)),
        }
    }
}

/// Restores the last point. The first process is killed once `transfers` exists and has at least `records` in partition 0.
pub fn restore_with_kill(lab: &Lab, nodes: &Nodes, records: i64) -> Result<()> {
    let line = format!("restore --from URL {} --yes", at(nodes));
    let (mut first, start) = (lab.start("restore", &line)?, Instant::now());
    // It runs in short steps, so that it cannot finish while the cluster is inspected.
    loop {
        first.process.pause()?;
        first.works().context("the restore ended before it could be killed")?;
        if Log::bounds_now(nodes, TRANSFERS, 0).is_ok_and(|log| log.end >= records) {
            break;
        }
        ensure!(start.elapsed() < LIMIT, "the restore has written nothing{}", first.tail());
        first.process.resume()?;
        thread::sleep(Duration::from_millis(5));
    }
    first.process.kill()?;
    ensure_read_only(nodes, TRANSFERS)?;
    lab.succeeds(&line).map(drop)
}

/// Checks that the leader rejects a client's record, with an error that the client does not retry.
pub fn ensure_read_only(nodes: &Nodes, topic: &str) -> Result<()> {
    /// The codes of a broker that is not, or not yet, the leader.
    const NOT_LEADER: [i16; 3] = [3, 5, 6];
    let error = wait_for(&format!("the leader of {topic}-0"), || {
        let port = nodes.node(nodes.leader(topic, 0)?).port.context("the leader is not a broker")?;
        let (error, _) = crate::batch::produce(port, topic, &workload::batch_of("forbidden").bytes())?;
        ensure!(!NOT_LEADER.contains(&error), "error {error}");
        Ok(error)
    })?;
    ensure!(error != 0, "a client has written to {topic} before its release");
    Ok(())
}

// ---- mirror

pub fn create_mirror(lab: &Lab, source: &Nodes, destination: &Nodes) -> Result<()> {
    lab.succeeds(&format!("mirror create {MIRROR} {} --source {}", at(destination), source.bootstrap()))
        .map(drop)
}

/// Waits for a consistent point that has everything that was acknowledged before the call.
pub fn wait_for_mirror(lab: &Lab, destination: &Nodes) -> Result<()> {
    // The first point after the call may have begun before it.
    let line = format!("mirror status {MIRROR} {} --wait {POINT_WAIT_S}", at(destination));
    (0..2).try_for_each(|_| lab.succeeds(&line).map(drop))
}

/// Returns the broker that runs the mirror.
pub fn mirror_broker(nodes: &Nodes) -> Result<i32> {
    wait_for("the mirror's broker", || nodes.leader(&format!("__ottla_mirror.{MIRROR}"), 0))
}

/// Kills the source and its clients while the mirror runs, fails over, and checks the destination against the restarted source.
/// Returns the destination's state at its release.
pub fn fail_over(lab: &Lab, source: &mut Nodes, destination: &Nodes, workload: Workload) -> Result<Snapshot> {
    let acknowledged = workload.acknowledged();
    wait_for_mirror(lab, destination)?;
    ensure_read_only(destination, TRANSFERS)?;
    kill_all(source)?;
    drop(workload);
    lab.succeeds(&format!("mirror failover {MIRROR} {} --yes", at(destination)))?;
    let copy = Snapshot::of_copy(destination)?;
    heal(source)?;
    verify(&Snapshot::of_source(source)?, destination, &copy, &acknowledged).context("after the failover")?;
    Ok(copy)
}

/// Runs the checker and the probes on a cluster that was just released.
pub fn verify(source: &Snapshot, nodes: &Nodes, copy: &Snapshot, acknowledged: &Acknowledged) -> Result<()> {
    check::released(source, copy, acknowledged)?;
    probe(nodes, true)
}

/// Mirrors `primary` back to the former source while its clients run, and promotes the former source. Returns its state then.
pub fn fail_back(lab: &Lab, former: &Nodes, primary: &Nodes, workload: Workload) -> Result<Snapshot> {
    let stray_offset = workload::append(former, PROBES, 0, &workload::batch_of(STRAY))?;
    let kept = File::open(former.node(1).data().join(format!("{AUDIT}-0/00000000000000000000.log")))?;
    let tail = lab.new_dir("tail")?;
    let tail_name = tail.file_name().context("a directory has a name")?.display();
    let line = format!(
        "mirror failback {MIRROR} {} --source {} --save-tail {tail_name}",
        at(former),
        primary.bootstrap()
    );
    let plan = lab.attempt(&line)?;
    ensure!(plan.stdout.contains(PROBES), "the plan does not show the tail of {PROBES}{}", plan.tail());
    ensure!(Log::bounds(former, PROBES, 0)?.end > stray_offset, "the plan has truncated {PROBES}");
    lab.succeeds(&format!("{line} --yes"))?;
    ensure!(lab::ensure_absent(lab::files(&tail), &[STRAY]).is_err(), "the saved tail lacks `{STRAY}`");
    wait_for_mirror(lab, former)?;
    ensure_read_only(former, TRANSFERS)?;
    ensure!(kept.metadata()?.nlink() > 0, "the failback has copied {AUDIT} from its start");
    promote(lab, primary, former, workload)
}

/// Promotes `destination` while the clients run on `primary`, and returns its state at the release.
pub fn promote(lab: &Lab, primary: &Nodes, destination: &Nodes, workload: Workload) -> Result<Snapshot> {
    lab.succeeds(&format!("mirror promote {MIRROR} {} --yes", at(destination)))?;
    // The clients are still running, and must not get another commit.
    let (copy, source) = (Snapshot::of_copy(destination)?, Snapshot::of_source(primary)?);
    TOPICS.iter().try_for_each(|(topic, _)| ensure_read_only(primary, topic))?;
    let acknowledged = workload.acknowledged();
    drop(workload);
    check::nothing_lost(&source, &copy).context("after the promotion")?;
    verify(&source, destination, &copy, &acknowledged).context("after the promotion")?;
    Ok(copy)
}
