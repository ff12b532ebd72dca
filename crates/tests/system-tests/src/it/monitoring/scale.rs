//! Scrapes of one node that leads 100,000 partitions. The memory is checked. The time is only printed, because it
//! depends on the machine and on the build.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::cluster::commit;
use crate::cluster::rig::{Program, Rig, TIMEOUT, wait_for};
use crate::frame;
use crate::it::ops;
use crate::process::scratch;
use crate::server::{System, cpu_seconds, peak_mib, resident_mib};

const TOPICS: usize = 100;
const PARTITIONS: usize = 1_000;
/// Scrapers that never read. Their pages would need more than [`LIMIT_MIB`] if the node kept them all.
const STALLED: usize = 32;
/// The pages that are being sent, the one that is being built, and the allocator's slack.
const LIMIT_MIB: f64 = 256.0;

pub fn run() -> Result<()> {
    let dir = scratch("monitoring-scale")?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
    super::node::set_disk_thresholds(&mut rig.nodes[0]);
    rig.start()?;
    (0..TOPICS).try_for_each(|topic| rig.topic(&format!("orders-{topic}"), PARTITIONS as i32, &[]))?;
    commit(&rig, "billing", "orders-0", 0)?;
    let (port, pid) = (rig.node(1).ops_port, rig.node(1).pid()?);
    // This resets the peak.
    fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
    let before = resident_mib(pid)?;
    wait_for("a complete scrape", || {
        let text = ops::get(port, "/metrics")?.body;
        let leaders = text.matches("\nkafka_topic_partition_leader{topic=\"orders-").count();
        ensure!(leaders == TOPICS * PARTITIONS, "{leaders} partitions");
        ensure!(text.contains("\nkafka_consumergroup_lag{consumergroup=\"billing\""), "no lag");
        Ok(())
    })?;
    for target in ["/metrics?only=node", "/metrics?only=cluster", "/metrics"] {
        let (mut times, mut bytes, cpu) = (Vec::new(), 0, cpu_seconds(pid)?);
        for _ in 0..3 {
            let start = Instant::now();
            bytes = io::copy(&mut request(port, target)?, &mut io::sink())?;
            times.push(start.elapsed().as_millis());
        }
        let cpu_ms = (cpu_seconds(pid)? - cpu) * 1_000.0 / times.len() as f64;
        println!("      {target}: {} KiB in {times:?} ms, with {cpu_ms:.0} ms of CPU time each", bytes >> 10);
    }
    let stalled = (0..STALLED).map(|_| request(port, "/metrics")).collect::<Result<Vec<_>>>()?;
    ensure!(ops::get(port, "/metrics")?.body.lines().count() > 5 * TOPICS * PARTITIONS, "a short scrape");
    let growth = peak_mib(pid)? - before;
    println!("      with {} stalled scrapers, memory grew by {growth:.0} MiB", stalled.len());
    ensure!(growth < LIMIT_MIB, "the limit is {LIMIT_MIB} MiB");
    rig.check()?;
    drop(rig);
    Ok(fs::remove_dir_all(dir)?)
}

/// Sends a request and reads the start of the response.
fn request(port: u16, target: &str) -> Result<TcpStream> {
    let (mut stream, mut status) = (frame::connect(port, TIMEOUT)?, [0; 12]);
    write!(stream, "GET {target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    stream.read_exact(&mut status)?;
    ensure!(&status == b"HTTP/1.1 200", "{target}: {}", String::from_utf8_lossy(&status));
    Ok(stream)
}
