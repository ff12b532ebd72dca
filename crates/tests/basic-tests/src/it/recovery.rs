//! Log recovery after a crash: torn writes, missing or corrupt indexes, and unreadable files.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::cluster::mounted::Mounted;
use super::cluster::nodes::{Nodes, Shape, Voters};
use super::cluster::rig::wait_for;
use super::{batch, expect_failure, own_config, run_ok, script};
use crate::process;
use crate::server::{CLUSTER, Server, Site, System};
use crate::tally::Tally;

pub fn run(tally: &mut Tally) -> Result<()> {
    tally.check("kill -9: every acknowledged record is recovered", killed);
    tally.check("a torn write is truncated, and earlier records are kept", torn);
    tally.check("missing, empty or corrupt indexes are rebuilt", indexes);
    tally.check("a corrupt batch found after kill -9 truncates the log there, as in Kafka", rotten);
    tally.check(
        "a corrupt metadata log: names the file and position, exits with status 1, changes nothing",
        metadata,
    );
    tally.check(
        "one of three voters starts with damaged snapshots, and fetches the metadata again",
        snapshots,
    );
    tally.check("a new cluster does not start without its damaged bootstrap records", bootstrap);
    Ok(())
}

/// Starts a node with a topic of `count` records. Also returns the partition's directory.
fn filled(name: &str, count: i64) -> Result<(Site, Server, PathBuf)> {
    let site = Site::fresh(&format!("it-recovery-{name}"))?;
    let server = Server::start(System::Ottla, &site)?;
    batch::create_topic(site.port, "kept", 1)?;
    for i in 0..count / 5 {
        let answer = batch::produce(site.port, "kept", &batch::Batch::plain(5).bytes())?;
        ensure!(answer == (0, i * 5), "taken at {}, not {answer:?}", i * 5);
    }
    let dir = site.data().join("kept-0");
    Ok((site, server, dir))
}

fn expect(site: &Site, end: i64) -> Result<()> {
    let server = Server::start(System::Ottla, site)?;
    let found = batch::end_offset(site.port, "kept")?;
    ensure!(found == end, "{end} records, not {found}");
    let answer = batch::produce(site.port, "kept", &batch::Batch::plain(5).bytes())?;
    ensure!(answer == (0, end), "the next at {end}, not {answer:?}");
    server.stop()?;
    Ok(())
}

fn segment(dir: &Path, suffix: &str) -> PathBuf {
    dir.join(format!("{:020}{suffix}", 0))
}

fn killed() -> Result<()> {
    let (site, server, _) = filled("killed", 500)?;
    server.kill()?;
    expect(&site, 500)?;
    expect(&site, 505)
}

fn torn() -> Result<()> {
    let (site, server, dir) = filled("torn", 50)?;
    server.kill()?;
    let log = segment(&dir, ".log");
    let whole = fs::read(&log)?;
    // Append half a batch to simulate an interrupted write.
    let batch = batch::Batch { base_offset: 50, ..batch::Batch::plain(5) }.bytes();
    File::options().append(true).open(&log)?.write_all(&batch[..batch.len() / 2])?;
    expect(&site, 50)?;
    let after = fs::read(&log)?;
    ensure!(after.starts_with(&whole), "what was acknowledged is as it was");
    ensure!(after.len() == whole.len() + batch.len(), "the torn half is gone: {} bytes", after.len());
    Ok(())
}

fn indexes() -> Result<()> {
    let (site, server, dir) = filled("indexes", 50)?;
    server.kill()?;
    fs::remove_file(segment(&dir, ".index"))?;
    fs::write(segment(&dir, ".timeindex"), [0xff; 36])?;
    expect(&site, 50)?;
    // After a clean shutdown, segments are only rescanned if an index is invalid.
    fs::write(segment(&dir, ".index"), b"noise that is not a multiple")?;
    fs::remove_file(segment(&dir, ".timeindex"))?;
    expect(&site, 55)
}

fn rotten() -> Result<()> {
    let (site, server, dir) = filled("rotten", 50)?;
    server.kill()?;
    let log = segment(&dir, ".log");
    let mut bytes = fs::read(&log)?;
    let each = bytes.len() / 10;
    bytes[each * 6 + each - 2] ^= 0xff;
    fs::write(&log, bytes)?;
    // Six batches of five records are intact, and the log is truncated at the seventh.
    expect(&site, 30)
}

fn metadata() -> Result<()> {
    let (site, server, _) = filled("metadata", 5)?;
    server.stop()?;
    let log = segment(&site.data().join("__cluster_metadata-0"), ".log");
    let whole = fs::read(&log)?;
    let (mut begin, mut end) = (0, 0);
    while end < whole.len() / 2 {
        begin = end;
        end += 12 + u32::from_be_bytes(whole[end + 8..end + 12].try_into()?) as usize;
    }
    let name = log.file_name().context("a name")?.to_string_lossy().into_owned();
    // The length and the base offset of the batch in the middle, which its checksum does not cover, and its last byte.
    for at in [begin + 9, begin + 6, end - 1] {
        let mut bytes = whole.clone();
        bytes[at] ^= 0xff;
        fs::write(&log, &bytes)?;
        let mut start = System::Ottla.program("kafka-server-start")?;
        expect_failure(
            start.arg(site.properties()).current_dir(&site.dir),
            &["__cluster_metadata-0", &name, "is corrupt at position "],
        )?;
        ensure!(fs::read(&log)? == bytes, "the file is as it was");
    }
    Ok(())
}

fn bootstrap() -> Result<()> {
    let site = Site::fresh("it-recovery-bootstrap")?;
    site.format(System::Ottla)?;
    for (path, mut bytes) in super::contents(&site.data()) {
        if path.ends_with("bootstrap.checkpoint") {
            *bytes.last_mut().context("an empty snapshot")? ^= 1;
            fs::write(path, bytes)?;
        }
    }
    // The second start finds the records of an election in its log.
    for _ in 0..2 {
        let mut start = System::Ottla.program("kafka-server-start")?;
        let words = ["bootstrap.checkpoint", "format this node again"];
        expect_failure(start.arg(site.properties()).current_dir(&site.dir), &words)?;
    }
    Ok(())
}

fn snapshots() -> Result<()> {
    let mut nodes = Nodes::make(System::Ottla, "recovery-snapshots", Shape::Combined(3), Voters::Static)?;
    nodes.configure(1, &[("metadata.log.max.record.bytes.between.snapshots", "1")])?;
    nodes.start_and_wait()?;
    nodes.create_in_sync("kept", 1, 3)?;
    let data = nodes.node(1).data();
    let snapshots = || {
        super::contents(&data).into_iter().filter(|(path, _)| path.extension() == Some("checkpoint".as_ref()))
    };
    wait_for("a snapshot beside the bootstrap records", || {
        ensure!(snapshots().any(|(path, _)| !path.to_string_lossy().ends_with("0-0000000000.checkpoint")
            && !path.ends_with("bootstrap.checkpoint")));
        Ok(())
    })?;
    nodes.kill(1)?;
    for (path, mut bytes) in snapshots() {
        *bytes.last_mut().context("an empty snapshot")? ^= 1;
        fs::write(path, bytes)?;
    }
    // It is killed once more while its log is still empty.
    [2, 3].into_iter().try_for_each(|id| nodes.pause(id, true))?;
    nodes.start(1)?;
    wait_for("the damaged files to be set aside", || {
        let node = nodes.node(1);
        ensure!(node.log().contains("it is fetched again from the active controller"), "{}", node.tail());
        Ok(())
    })?;
    nodes.kill(1)?;
    [2, 3].into_iter().try_for_each(|id| nodes.pause(id, false))?;
    nodes.rejoin(1, "kept")?;
    nodes.no_panic()
}

/// Fills a small tmpfs with records. Without permission to mount, only the log crate's simulated disk covers
/// this case.
pub fn full() -> Result<()> {
    let dir = super::scratch("full")?;
    let data = dir.join("data");
    fs::create_dir_all(&data)?;
    let _guard = Mounted::tmpfs(&data, 24)?;
    let ports = crate::server::free_ports()?;
    let file = own_config(&dir, 1, ports)?;
    run_ok(script("kafka-storage.sh").args(["format", "-t", CLUSTER, "-c"]).arg(&file))?;
    let mut node = super::Background::spawn(script("kafka-server-start.sh").arg(&file), dir.join("out"))?;
    node.until("Kafka Server started")?;
    batch::create_topic(ports[0], "kept", 1)?;
    let big = batch::Batch::of(batch::record(0, &[b'x'; 500_000]), 1).bytes();
    let mut acknowledged = 0;
    for _ in 0..100 {
        match batch::produce(ports[0], "kept", &big) {
            Ok((0, base)) => acknowledged = base + 1,
            _ => break,
        }
    }
    ensure!((5..60).contains(&acknowledged), "{acknowledged} records fit");
    let is_reported = |text: &str| {
        text.to_lowercase().contains("no space left") && text.contains(&data.display().to_string())
    };
    let start = std::time::Instant::now();
    while !is_reported(&node.text()) {
        ensure!(start.elapsed() < super::LIMIT, "no word of the full disk:\n{}", node.text());
        std::thread::sleep(Duration::from_millis(20));
    }
    super::no_panic(&node.text())?;
    drop(node);
    // After the disk is enlarged, every acknowledged record must be there.
    process::checked(
        std::process::Command::new("mount").args(["-o", "remount,size=64m"]).arg(&data),
        super::LIMIT,
    )?;
    let mut node = super::Background::spawn(script("kafka-server-start.sh").arg(&file), dir.join("out2"))?;
    node.until("Kafka Server started")?;
    let found = batch::end_offset(ports[0], "kept")?;
    ensure!(found >= acknowledged, "{acknowledged} records, not {found}");
    node.end("TERM").map(drop)
}
