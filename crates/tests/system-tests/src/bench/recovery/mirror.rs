//! A mirror's CPU time and lag beside MirrorMaker 2, and the time of a failover.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{
    PARTS, RECORD_BYTES, Size, address, check_copy, cluster, create_parts, create_topic, leaders, new_dir,
    ottla, records, write,
};
use crate::bench::cache::PageCache;
use crate::bench::method::{self, Comparison, Run, Table, compare, interleave};
use crate::bench::tables::cell;
use crate::cluster::rig::load::{Tail, Template, paced, plain_batch};
use crate::cluster::rig::{Rig, TIMEOUT, host};
use crate::peers;
use crate::process::{self, KillOnDrop, target};

const NAME: &str = "bench";
const SIDES: [&str; 2] = ["MirrorMaker 2", "Ottla"];
/// Each side's topic for throughput, and its topic of one partition for the lag.
const TOPICS: [[&str; 2]; 2] = [["maker", "maker-lag"], ["own", "own-lag"]];
const PARTITIONS: [i32; 2] = [8, 1];
/// The records per second of a latency run.
const RATE: u32 = 1_000;

/// Creates the mirror, and waits for its first point.
fn start_mirror(source: &Rig, destination: &Rig, topics: &str) -> Result<()> {
    let (from, at) = (address(source), address(destination));
    ottla(
        &["mirror", "create", NAME, "--bootstrap-server", &at, "--source", &from, "--topics", topics],
        &[],
    )?;
    ottla(&["mirror", "status", NAME, "--bootstrap-server", &at, "--wait", "100"], &[]).map(drop)
}

/// Starts a dedicated MirrorMaker 2 with the JVM flags of Kafka's scripts, and the defaults for its task and its clients.
fn start_mirror_maker(source: &Rig, destination: &Rig) -> Result<KillOnDrop> {
    let (kafka, own, dir) = (peers::install()?, peers::mirror_maker_jars()?, new_dir("mirror-maker")?);
    let mut settings = format!(
        "clusters=a,b\na.bootstrap.servers={}\nb.bootstrap.servers={}\na->b.enabled=true\na->b.topics=maker.*\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
         emit.heartbeats.enabled=false\nsync.topic.acls.enabled=false\n\
         plugin.discovery=service_load\nb.plugin.discovery=service_load\nreplication.factor=1\n",
        address(source),
        address(destination)
    );
    for topic in
        ["checkpoints.topic", "offset-syncs.topic", "offset.storage", "status.storage", "config.storage"]
    {
        settings += &format!("{topic}.replication.factor=1\n");
    }
    fs::write(dir.join("mirror-maker.properties"), settings)?;
    let mut command = peers::java(&kafka, &["-Xmx1G", "-Xms1G", "-XX:+AlwaysPreTouch"], "INFO");
    // The last class path counts.
    command.args(["-cp", &format!("{}:{}", kafka.class_path(), own.class_path())]);
    command
        .args(["org.apache.kafka.connect.mirror.MirrorMaker", "mirror-maker.properties"])
        .current_dir(&dir);
    process::log_to(&mut command, &dir.join("output.log"))?;
    Ok(KillOnDrop(command.spawn()?))
}

/// Both sides copy from one source, each to a destination of its own. The first CPU time favours MirrorMaker: it is that of its
/// JVM without the JIT compiler, against that of the whole broker that runs the mirror and writes its logs.
pub(super) fn beside_mirror_maker(size: &Size) -> Result<Vec<Comparison>> {
    let (mut source, mut cache) = (cluster("source", 1)?, PageCache::new()?);
    let mut destinations = [cluster("maker", 1)?, cluster("own", 1)?];
    let topics = |side: usize| TOPICS[side].into_iter().zip(PARTITIONS);
    topics(0)
        .chain(topics(1))
        .try_for_each(|(topic, partitions)| create_topic(&source, topic, partitions))?;
    let maker = start_mirror_maker(&source, &destinations[0])?;
    start_mirror(&source, &destinations[1], "own.*")?;
    for (side, destination) in destinations.iter().enumerate() {
        topics(side).try_for_each(|(topic, partitions)| destination.wait_for_topic(topic, partitions))?;
    }

    let mut copy = |side: usize| {
        let (destination, topic) = (&destinations[side], TOPICS[side][0]);
        let mut all = [source.pids()?, destination.pids()?].concat();
        all.extend((side == 0).then(|| maker.id()));
        let copier = if side == 0 { maker.id() } else { destination.node(1).pid()? };
        host::sync(&target())?;
        cache.prepare(2 * size.mirror)?;
        let work = || {
            let (bytes, start) = (write(&source, topic, size.mirror)?, Instant::now());
            let expected = records(&source, topic)?;
            // It polls slowly, because the broker's CPU time is measured.
            while records(destination, topic)? < expected {
                ensure!(start.elapsed() < TIMEOUT, "{} did not copy {topic}", SIDES[side]);
                thread::sleep(Duration::from_millis(50));
            }
            Ok(bytes as f64 / 1e6)
        };
        let ((megabytes, own), total) = method::measure(&all, || method::measure(&[copier], work))?;
        let mut run = Run::default()
            .with(
                "CPU of MirrorMaker 2, or of the destination's broker",
                "ms per MB",
                own.broker * 1e3 / megabytes,
            )
            .with("CPU with both clusters", "ms per MB", total.broker * 1e3 / megabytes)
            .with("rate", "MB/s", megabytes / own.elapsed);
        run.note = format!(" [JIT {:.0}%]", own.compiler / own.elapsed * 100.0);
        Ok(run)
    };
    (0..size.warm_runs).map(|_| 0).chain([1]).try_for_each(|side| copy(side).map(drop))?;
    let copies = interleave(&SIDES, size.runs, copy)?;

    let follow = |side: usize| {
        let topic = TOPICS[side][1];
        host::sync(&target())?;
        let mut producers = source.producers(topic, 1, 1, &Template::of(1, RECORD_BYTES))?;
        let tail = Tail { client: destinations[side].node(1).client()?, topic, partition: 0 };
        let latencies = paced(&mut producers[0], Some(tail), RECORD_BYTES, RATE, size.latency)?;
        Ok(Run::default().with_latency("", &[50.0, 99.0], latencies))
    };
    (0..SIDES.len()).try_for_each(|side| follow(side).map(drop))?;
    let lags = interleave(&SIDES, size.runs, follow)?;

    destinations.iter_mut().chain([&mut source]).try_for_each(Rig::check)?;
    let method = format!("{} × {} MB", size.runs, size.mirror / 1_000_000);
    let mut rows = compare(Table::Apache, "mirror of 1 KiB records", [&copies[0], &copies[1]], &method);
    let title = "mirror, from the producer to a consumer of the destination";
    let method = format!("{} × {} s", size.runs, size.latency.as_secs());
    rows.extend(compare(Table::Apache, title, [&lags[0], &lags[1]], &method));
    Ok(rows)
}

/// Times `ottla mirror failover` on three nodes with three replicas, after the source was killed.
pub(super) fn failover(size: &Size) -> Result<Vec<Comparison>> {
    let partitions = size.partitions / 10;
    let [small, large] = PARTS.map(|(_, count)| cell(count as f64 * f64::from(partitions)));
    let runs = interleave(&[&small, &large], size.runs, |side| {
        let (pattern, count) = PARTS[side];
        let (source, mut destination) = (cluster("source", 3)?, cluster("destination", 3)?);
        let topics = create_parts(&source, partitions)?;
        let expected =
            topics[..count].iter().map(|topic| records(&source, topic)).collect::<Result<Vec<_>>>()?;
        start_mirror(&source, &destination, pattern)?;
        drop(source);
        host::sync(&target())?;
        let usage =
            ottla(&["mirror", "failover", NAME, "--bootstrap-server", &address(&destination), "--yes"], &[])?;
        let batch = plain_batch(1, RECORD_BYTES).bytes();
        for (topic, expected) in topics.iter().zip(expected) {
            check_copy(&destination, topic, expected)?;
            for (leader, partitions) in leaders(&destination, topic)? {
                destination.node(leader).client()?.produce(topic, &partitions, &batch)?;
            }
        }
        destination.check()?;
        Ok(Run::default().with("time until the topics are writable", "s", usage.seconds))
    })?;
    let title = format!("failover of {small} and {large} partitions");
    Ok(compare(Table::Growth, &title, [&runs[0], &runs[1]], &size.runs.to_string()))
}
