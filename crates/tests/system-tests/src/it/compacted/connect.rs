//! Distributed Kafka Connect with the file connectors. Every line of one file must reach the other across
//! restarts and reconfigurations. Connect keeps its state in three compacted topics.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::{TIMEOUT, ask, stays_below};
use crate::it::{Background, compaction};
use crate::peers;
use crate::retry::retry;
use crate::server::{Site, System, free_ports};

const LINES: &str = "lines";
const TOPICS: [&str; 3] = ["connect-configs", "connect-offsets", "connect-status"];
/// Small enough that a minute of connector activity fills many segments.
const SEGMENT_BYTES: u64 = 4_096;
/// How often the connector is paused and resumed per worker run. Each cycle writes about eight records.
const PAUSES: usize = 25;

/// The worker's port, and the files.
struct Connect<'a> {
    site: &'a Site,
    port: u16,
    written: File,
    lines: usize,
}

pub fn run(system: System, site: &Site) -> Result<()> {
    for topic in TOPICS {
        let segment = format!("internal.segment.bytes={SEGMENT_BYTES}");
        compaction::create(system, site, topic, &["cleanup.policy=compact", &segment])?;
    }
    compaction::create(system, site, LINES, &[])?;
    let [port] = free_ports()?;
    let mut connect = Connect { site, port, written: File::create(site.dir.join("in"))?, lines: 0 };
    connect.configure()?;
    for life in 1..=3 {
        let worker = connect.worker(life)?;
        if life == 1 {
            connect.put("connectors/source/config", &connect.connector("Source", "in", "topic"))?;
            connect.put("connectors/sink/config", &connect.connector("Sink", "out", "topics"))?;
        }
        for _ in 0..PAUSES {
            connect.put("connectors/source/pause", "")?;
            connect.write_lines()?;
            connect.put("connectors/source/resume", "")?;
        }
        connect.all_lines_come_out().with_context(|| format!("life {life} of the worker"))?;
        // A clean shutdown commits the offsets, so no line is duplicated.
        stop_worker(worker)?;
        for topic in TOPICS {
            stays_below(site, topic, 3 * SEGMENT_BYTES)?;
        }
    }
    // Check that the topic is small only because it was compacted.
    let status = compaction::records(site, TOPICS[2])?;
    let (last, _, _) = status.last().context("no status")?;
    ensure!(*last > 5 * status.len() as i64, "{} records are left of {last}", status.len());
    Ok(())
}

impl Connect<'_> {
    fn configure(&self) -> Result<()> {
        let [configs, offsets, status] = TOPICS;
        let text = format!(
            "bootstrap.servers={}\ngroup.id=connect\nlisteners=http://localhost:{}\n\
             config.storage.topic={configs}\noffset.storage.topic={offsets}\nstatus.storage.topic={status}\n\
             key.converter=org.apache.kafka.connect.storage.StringConverter\n\
             value.converter=org.apache.kafka.connect.storage.StringConverter\n\
             offset.flush.interval.ms=20\nscheduled.rebalance.max.delay.ms=0\n",
            self.site.bootstrap(),
            self.port
        );
        Ok(fs::write(self.site.dir.join("connect.properties"), text)?)
    }

    fn connector(&self, kind: &str, file: &str, topic: &str) -> String {
        let file = self.site.dir.join(file);
        serde_json::json!({
            "connector.class": format!("org.apache.kafka.connect.file.FileStream{kind}Connector"),
            "file": file,
            topic: LINES,
        })
        .to_string()
    }

    /// Starts a worker and waits until it takes requests.
    fn worker(&self, life: usize) -> Result<Background> {
        let jars = peers::program_jars()?;
        let mut java = Command::new(jars.java());
        java.args(["-Xmx512M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", &jars.class_path()]);
        java.arg("org.apache.kafka.connect.cli.ConnectDistributed").stdin(Stdio::null());
        java.arg(self.site.dir.join("connect.properties"));
        let worker = Background::spawn(&mut java, self.site.dir.join(format!("connect-{life}.log")))?;
        retry(TIMEOUT, 100, || self.ask("GET", "connectors", ""))?;
        Ok(worker)
    }

    /// Sends a PUT request with retries, because Connect rejects changes during a rebalance.
    fn put(&self, path: &str, body: &str) -> Result<()> {
        retry(TIMEOUT, 100, || self.ask("PUT", path, body))
    }

    fn ask(&self, method: &str, path: &str, body: &str) -> Result<()> {
        ask(self.port, method, path, body).map(drop)
    }

    fn write_lines(&mut self) -> Result<()> {
        let lines: String = (self.lines..self.lines + 100).map(|line| format!("line {line}\n")).collect();
        self.lines += 100;
        Ok(self.written.write_all(lines.as_bytes())?)
    }

    fn all_lines_come_out(&self) -> Result<()> {
        retry(TIMEOUT, 100, || {
            let out = fs::read_to_string(self.site.dir.join("out"))?;
            let expected: String = (0..self.lines).map(|line| format!("line {line}\n")).collect();
            ensure!(out == expected, "{} lines came out of {}", out.lines().count(), self.lines);
            Ok(())
        })
    }
}

/// Sends SIGTERM. A JVM that shuts down cleanly exits with status 143.
fn stop_worker(mut worker: Background) -> Result<()> {
    crate::process::signal(worker.child.id(), "TERM");
    let status = crate::process::wait(&mut worker.child, TIMEOUT)?;
    let status = status.context("the worker does not end")?;
    ensure!(status.code() == Some(143), "the worker ended with {status}:\n{}", worker.text());
    Ok(())
}
