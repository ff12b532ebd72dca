//! Generates load with the performance tools of Apache Kafka and librdkafka, and measures the brokers'
//! resource usage.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Scale;
use super::cache::PageCache;
use super::report::Figures;
use crate::librdkafka;
use crate::peers::{self, Jars};
use crate::process;
use crate::server::{Server, System, cpu_seconds, resident_mib};

const LIMIT: Duration = Duration::from_secs(900);

/// The load generator: the tools and the workload size.
pub struct Load {
    jars: Jars,
    pub scale: Scale,
    topics: AtomicU32,
    cache: Mutex<PageCache>,
}

/// The node or cluster under load.
pub struct Target {
    pub bootstrap: String,
    /// The processes whose CPU time and memory are measured.
    pub pids: Vec<u32>,
    /// The replication factor of each topic.
    pub copies: usize,
    /// The clients' properties file, for TLS and SASL settings.
    pub client: Option<PathBuf>,
}

impl Target {
    pub fn one(server: &Server) -> Target {
        Target { bootstrap: server.bootstrap(), pids: vec![server.pid()], copies: 1, client: None }
    }

    /// Returns the total CPU time of the target's processes.
    pub fn cpu_seconds(&self) -> Result<f64> {
        self.pids.iter().map(|pid| cpu_seconds(*pid)).sum()
    }

    /// Returns the total RSS of the target's processes.
    pub fn resident_mib(&self) -> Result<f64> {
        self.pids.iter().map(|pid| resident_mib(*pid)).sum()
    }
}

impl Load {
    pub fn new(jars: Jars, scale: Scale) -> Result<Load> {
        Ok(Load { jars, scale, topics: AtomicU32::new(0), cache: Mutex::new(PageCache::new()?) })
    }

    /// [Prepares](super::cache) the memory for a benchmark that writes about this many bytes.
    pub fn prepare_memory(&self, bytes: u64) -> Result<()> {
        self.cache.lock().expect("not poisoned").prepare(bytes)
    }

    /// Runs an Apache Kafka tool against the target and returns its output.
    pub fn tool(&self, target: &Target, name: &str, arguments: &[&str]) -> Result<String> {
        self.tool_of(System::Apache, target, name, arguments)
    }

    /// Runs the given system's version of a tool against the target and returns its output.
    pub fn tool_of(&self, whose: System, target: &Target, name: &str, arguments: &[&str]) -> Result<String> {
        let mut command = match whose {
            System::Apache => self.command(name)?,
            System::Ottla => whose.program(name)?,
        };
        command.args(["--bootstrap-server", &target.bootstrap]).args(arguments);
        if let Some(client) = &target.client {
            command.arg("--command-config").arg(client);
        }
        process::checked(&mut command, LIMIT)
    }

    /// Returns the command for an Apache Kafka tool.
    pub fn command(&self, name: &str) -> Result<Command> {
        peers::tool(&self.jars, name)
    }

    /// Creates a topic and returns its name.
    pub fn topic(&self, target: &Target, partitions: u64) -> Result<String> {
        let name = format!("load-{}", self.topics.fetch_add(1, Ordering::Relaxed));
        let partitions = partitions.to_string();
        let copies = target.copies.to_string();
        let create =
            ["--create", "--topic", &name, "--partitions", &partitions, "--replication-factor", &copies];
        self.tool(target, "kafka-topics", &create)?;
        thread::sleep(Duration::from_secs(1));
        Ok(name)
    }

    /// Warms up the target, because a cold JVM uses four times as much CPU. Both systems get the same
    /// warm-up.
    pub fn warm(&self, target: &Target) -> Result<()> {
        for (size, records) in [(100, self.scale.warm), (1024, self.scale.warm / 3)] {
            let mut nowhere = Figures::quiet();
            let topic = self.produce(target, size, records, "1", &mut nowhere)?;
            self.consume(target, &topic, size, records, &mut nowhere)?;
        }
        Ok(())
    }

    /// Runs `kafka-producer-perf-test` with its defaults (16 KiB batches, five in-flight requests) and
    /// returns the topic's name.
    pub fn produce(
        &self,
        target: &Target,
        size: u32,
        records: u64,
        acks: &str,
        figures: &mut Figures,
    ) -> Result<String> {
        let topic = self.topic(target, 3)?;
        self.prepare_memory(records * u64::from(size) * target.copies as u64)?;
        let before = target.cpu_seconds()?;
        let (count, bytes) = (records.to_string(), size.to_string());
        let acknowledge = format!("acks={acks}");
        let text = self.tool(
            target,
            "kafka-producer-perf-test",
            &[
                "--topic",
                &topic,
                "--num-records",
                &count,
                "--record-size",
                &bytes,
                "--throughput",
                "-1",
                "--command-property",
                &acknowledge,
            ],
        )?;
        let spent = target.cpu_seconds()? - before;
        // 1000000 records sent, 415282.4 records/sec (39.60 MB/sec), 12.3 ms avg latency, ...
        let last = text.lines().rfind(|l| l.contains("records/sec")).context("no line with records/sec")?;
        let rate = last
            .split(" records/sec")
            .next()
            .and_then(|l| l.rsplit(' ').next())
            .context("failed to parse the rate")?;
        let name = format!("produce {size} B acks={acks}");
        figures.put(&format!("{name}: rate"), "records/s", rate.parse()?);
        figures.put(&format!("{name}: broker CPU"), "s per million", spent / records as f64 * 1e6);
        Ok(topic)
    }

    /// Runs `kafka-consumer-perf-test`.
    pub fn consume(
        &self,
        target: &Target,
        topic: &str,
        size: u32,
        records: u64,
        figures: &mut Figures,
    ) -> Result<()> {
        let before = target.cpu_seconds()?;
        let count = records.to_string();
        let text = self.tool(
            target,
            "kafka-consumer-perf-test",
            &["--topic", topic, "--num-records", &count, "--timeout", "60000"],
        )?;
        let spent = target.cpu_seconds()? - before;
        let row: Vec<&str> = text.lines().last().context("no row")?.split(',').map(str::trim).collect();
        ensure!(row.len() > 9, "unexpected output of kafka-consumer-perf-test: {text}");
        let read: u64 = row[4].parse()?;
        ensure!(read >= records, "{read} records of {records} were read");
        figures.put(&format!("consume {size} B: rate"), "records/s", row[9].parse()?);
        figures.put(&format!("consume {size} B: broker CPU"), "s per million", spent / records as f64 * 1e6);
        Ok(())
    }

    /// Runs `kafka-e2e-latency`, which sends one record at a time from producer to consumer.
    pub fn latency(&self, target: &Target, figures: &mut Figures) -> Result<()> {
        let topic = self.topic(target, 1)?;
        let count = self.scale.latency.to_string();
        let text = self.tool(
            target,
            "kafka-e2e-latency",
            &["--topic", &topic, "--num-records", &count, "--producer-acks", "all", "--record-size", "100"],
        )?;
        // The output has "Percentiles: 50th = 0, 99th = 7, 99.9th = 12" and a fractional average.
        let after = |word: &str| -> Result<f64> {
            let rest = text.split(word).nth(1).with_context(|| format!("no `{word}` in: {text}"))?;
            let number: String =
                rest.trim_start().chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect();
            Ok(number.parse()?)
        };
        figures.put("end to end: average", "ms", after("Avg latency:")?);
        figures.put("end to end: p50", "ms", after(" 50th =")?);
        figures.put("end to end: p99", "ms", after(" 99th =")?);
        figures.put("end to end: p99.9", "ms", after(" 99.9th =")?);
        Ok(())
    }

    /// Runs `rdkafka_performance`, a producer fast enough not to be the bottleneck.
    pub fn foreign_producer(&self, target: &Target, acks: &[&str], figures: &mut Figures) -> Result<()> {
        let program = match librdkafka::performance() {
            Ok(program) => program,
            Err(error) => {
                println!("skipping rdkafka_performance: {error:#}");
                return Ok(());
            }
        };
        for (size, part) in [(100_u32, 1), (1024, 2)] {
            for acks in acks.iter().copied() {
                self.foreign_produce(&program, target, size, self.scale.records / part, acks, figures)?;
            }
        }
        Ok(())
    }

    /// Runs `rdkafka_performance` once and returns the topic's name.
    pub fn foreign_produce(
        &self,
        program: &Path,
        target: &Target,
        size: u32,
        records: u64,
        acks: &str,
        figures: &mut Figures,
    ) -> Result<String> {
        let topic = self.topic(target, 3)?;
        let mut command = Command::new(program);
        command.args(["-P", "-t", &topic, "-b", &target.bootstrap, "-a", acks]);
        command.args(["-s", &size.to_string(), "-c", &records.to_string(), "-q"]);
        command.args(["-X", "linger.ms=5", "-X", "queue.buffering.max.messages=1000000"]);
        self.prepare_memory(records * u64::from(size) * target.copies as u64)?;
        let before = target.cpu_seconds()?;
        let output = process::capture(&mut command, LIMIT)?;
        let spent = target.cpu_seconds()? - before;
        let text = output.stdout + &output.stderr;
        // ... % 3000000 messages produced (300000000 bytes), 3000000 delivered (offset 0, 0 failed) in 1250ms: 2400000 msgs/s and ...
        let line =
            text.lines().rfind(|l| l.contains(" msgs/s")).with_context(|| format!("no rate in: {text}"))?;
        let rate = line
            .split(" msgs/s")
            .next()
            .and_then(|l| l.rsplit(' ').next())
            .context("failed to parse the rate")?;
        let acks = if acks == "-1" { "all" } else { acks };
        let name = format!("rdkafka_performance {size} B acks={acks}");
        figures.put(&format!("{name}: rate"), "records/s", rate.parse()?);
        figures.put(&format!("{name}: broker CPU"), "s per million", spent / records as f64 * 1e6);
        Ok(topic)
    }
}
