//! Users of compacted topics: client libraries, Kafka Streams, Kafka Connect and a schema registry.

mod clients;
mod connect;
mod registry;
mod streams;
mod tester;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::ops;
use crate::machine::Need;
use crate::retry::retry;
use crate::server::{Server, Site, System};
use crate::tally::Tally;

pub use clients::{NEEDS as CLIENTS_NEED, run as clients};
pub use registry::{NEEDS as REGISTRY_NEEDS, apicurio, await_registry, run as registry};

pub const PROGRAMS_NEED: &[Need] = &[Need::Jdk, Need::Maven, Need::Kcat];

/// Hang guard for a JVM program on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(240);

/// Runs `compaction-programs`: heavy use of compacted topics, which must stay small.
pub fn programs(tally: &mut Tally, system: System) {
    let ended = all(tally, system);
    tally.note("compaction-programs: the node keeps running, without a panic", ended);
}

fn all(tally: &mut Tally, system: System) -> Result<()> {
    let site = quick(Site::fresh(&format!("it-compaction-programs-{system:?}"))?);
    let mut server = Server::start(system, &site)?;
    tally.check("Kafka Streams restores a deleted store from its compacted changelog", || {
        streams::run(system, &site)
    });
    tally
        .check("Kafka Connect goes on after restarts; its three topics are compacted and stay small", || {
            connect::run(system, &site)
        });
    server.ensure_healthy()?;
    server.stop()?;
    tally.check("Kafka's LogCompactionTester finds the last value of each key", || tester::run(system));
    Ok(())
}

/// A node that compacts as soon as there is anything to compact.
fn quick(site: Site) -> Site {
    site.with("log.cleaner.backoff.ms", "100")
        .with("log.segment.delete.delay.ms", "100")
        .with("offsets.topic.num.partitions", "1")
        .with("transaction.state.log.num.partitions", "1")
}

/// Returns the size of the log segments of a single-partition topic.
fn bytes_on_disk(site: &Site, topic: &str) -> Result<u64> {
    let dir = site.data().join(format!("{topic}-0"));
    let files = fs::read_dir(&dir).with_context(|| dir.display().to_string())?.flatten();
    let logs = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
    // A segment that has disappeared was replaced by compaction.
    Ok(logs.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum())
}

/// Waits until a topic has no more than `most` bytes on the disk.
fn stays_below(site: &Site, topic: &str, most: u64) -> Result<()> {
    retry(TIMEOUT, 100, || {
        let bytes = bytes_on_disk(site, topic)?;
        ensure!(bytes <= most, "{topic} has {bytes} bytes on the disk, more than {most}");
        Ok(())
    })
}

/// Sends an HTTP request that must succeed, and returns the response body.
fn ask(port: u16, method: &str, path: &str, body: &str) -> Result<String> {
    let request = format!(
        "{method} /{path} HTTP/1.1\r\nHost: localhost:{port}\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let answer = ops::send(port, &request)?;
    ensure!((200..300).contains(&answer.status), "{method} {path}: {} {}", answer.status, answer.body);
    Ok(answer.body)
}
