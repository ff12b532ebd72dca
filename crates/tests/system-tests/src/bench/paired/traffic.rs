//! The rows with the traffic of a production cluster: small batches at a fixed rate, three replicas, and consumer groups
//! at the tail. The client is Kafka's own for Java (`Traffic.java`).
//!
//! These rows do not prepare memory as the throughput rows do. On a virtual machine that reports free pages to its host,
//! freeing much memory stalls both cores two seconds later, which would decide the tail latency.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::{Bench, Topic};
use crate::bench::method::{Comparison, Run, measure};
use crate::certificates::certificates;
use crate::cluster::rig::load::percentile;
use crate::cluster::rig::{Rig, host};
use crate::peers;
use crate::process::{scratch, target};
use crate::programs::Java;
use crate::server::free_ports;

/// The records per second of the fixed-rate rows. Each has 1 KiB.
const RATE: f64 = 10_000.0;
/// The p99 that the highest rate must keep, in milliseconds.
const MAX_P99_MS: f64 = 10.0;
/// The range in which the highest rate is searched, and the number of times that it is halved.
const RATES: [f64; 2] = [500.0, 256_000.0];
const SEARCH_STEPS: usize = 6;
/// A run that precedes each measured one. It wakes the clients and nodes, which were idle while the other side ran.
const LEAD_IN: Duration = Duration::from_millis(300);

/// The topic and the clients of a row.
#[derive(Clone, Copy)]
pub(super) struct Traffic {
    pub title: &'static str,
    pub partitions: i32,
    pub groups: usize,
    /// The length of a transaction, or 0 without transactions.
    pub transaction_ms: u32,
}

pub(super) const USUAL: Traffic =
    Traffic { title: "16 partitions", partitions: 16, groups: 1, transaction_ms: 0 };
pub(super) const WIDE: Traffic = Traffic { title: "1,000 partitions", partitions: 1000, ..USUAL };
pub(super) const TRANSACTIONS: Traffic = Traffic { title: "transactions", transaction_ms: 100, ..USUAL };
pub(super) const GROUPS: Traffic = Traffic { title: "three groups", groups: 3, ..USUAL };

/// A running `Traffic.java` with its topic. It is killed on drop.
struct Clients<'r> {
    child: Child,
    output: BufReader<ChildStdout>,
    /// Where the program reads the brokers' request counts.
    sources: String,
    topic: Topic<'r>,
}

impl<'r> Clients<'r> {
    /// Starts the clients. They produce until the JVMs' compilers, their own among them, are nearly idle.
    fn start(
        bench: &Bench,
        rig: &'r Rig,
        traffic: Traffic,
        port: u16,
        properties: &[String],
    ) -> Result<Clients<'r>> {
        let (topic, java) = (Topic::create(rig, traffic.partitions, &[])?, Java::of("traffic", "Traffic")?);
        let mut command =
            peers::java(&peers::install()?, &["-Xms768M", "-Xmx768M", "-XX:+AlwaysPreTouch"], "ERROR");
        command.args(["-cp", &java.class_path(), "Traffic", &format!("127.0.0.1:{port}"), &topic.name]);
        command.args([traffic.groups.to_string(), traffic.transaction_ms.to_string()]).args(properties);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("the clients have no stdout pipe")?);
        let mut clients = Clients { child, output, sources: rig.metric_sources()?.join(" "), topic };
        // Attaching to a JVM makes it load classes, which must not happen between the measured runs.
        clients.requests()?;
        let (start, pids) = (Instant::now(), [rig.pids()?, vec![clients.child.id()]].concat());
        loop {
            let (_, cost) = measure(&pids, || clients.run(RATE, bench.seconds.min(Duration::from_secs(3))))?;
            if cost.compiler < cost.elapsed / 20.0 || start.elapsed() > bench.warm {
                let share = cost.compiler / cost.elapsed * 100.0;
                println!(
                    "-- after {:.0?} of traffic, the JVMs' compilers use {share:.0}% of a core",
                    start.elapsed()
                );
                return Ok(clients);
            }
        }
    }

    /// Sends a command and returns the numbers of its result.
    fn call(&mut self, command: &str) -> Result<Vec<f64>> {
        writeln!(self.child.stdin.as_mut().context("the clients have no stdin pipe")?, "{command}")?;
        loop {
            let mut line = String::new();
            ensure!(self.output.read_line(&mut line)? > 0, "the clients exited during `{command}`");
            match line.strip_prefix("= ") {
                Some(numbers) => {
                    return numbers.split_whitespace().map(|number| Ok(number.parse()?)).collect();
                }
                None => print!("{line}"),
            }
        }
    }

    /// Produces at this rate, and returns the number of records once every group has them.
    fn run(&mut self, rate: f64, time: Duration) -> Result<f64> {
        Ok(self.call(&format!("run {rate:.0} {}", time.as_millis()))?[0])
    }

    /// Returns the end-to-end latencies of the last run, in milliseconds.
    fn latencies(&mut self) -> Result<Vec<f64>> {
        Ok(self.call("latencies")?.into_iter().map(|micros| micros / 1000.0).collect())
    }

    /// Returns the brokers' counts of Produce and Fetch requests.
    fn requests(&mut self) -> Result<Vec<f64>> {
        self.call(&format!("requests {}", self.sources))
    }

    /// Measures a run at [`RATE`]. Counting system calls costs CPU time, so that has a shorter run of its own.
    fn fixed_rate(&mut self, time: Duration) -> Result<Run> {
        let pids = self.topic.rig.pids()?;
        self.run(RATE, LEAD_IN)?;
        let (records, cost) = measure(&pids, || self.run(RATE, time))?;
        let (latencies, before) = (self.latencies()?, self.requests()?);
        let (counted, calls) =
            host::count_events(&pids, "raw_syscalls:sys_enter", || self.run(RATE, time / 5))?;
        let after = self.requests()?;
        let (produces, fetches) = (after[0] - before[0], after[1] - before[1]);
        ensure!(produces > 0.0 && fetches > 0.0, "the brokers counted no requests");
        let slowest =
            (0..latencies.len()).max_by(|a, b| latencies[*a].total_cmp(&latencies[*b])).unwrap_or(0);
        let slowest_at = time.mul_f64(slowest as f64 / latencies.len() as f64);
        let mut run = Run::default()
            .with("broker CPU", "s per million", cost.broker / records * 1e6)
            .with_latency("", &[50.0, 99.0, 99.9], latencies)
            .with("records", "per produce request", counted / produces)
            .with("system calls", "per produce request", calls / produces)
            .with("fetches", "per produce request", fetches / produces);
        let [broker, compiler] = [cost.broker, cost.compiler].map(|seconds| seconds / cost.elapsed * 100.0);
        run.note =
            format!(" [CPU: broker {broker:.0}%, JIT {compiler:.0}%; slowest record after {slowest_at:.1?}]");
        Ok(run)
    }

    /// Searches the highest rate that keeps [`MAX_P99_MS`]. If no tried rate does, the result is the lower end of [`RATES`].
    fn highest_rate(&mut self, time: Duration) -> Result<Run> {
        let ([mut kept, mut missed], mut note) = (RATES, String::new());
        for _ in 0..SEARCH_STEPS {
            let (rate, step) = ((kept * missed).sqrt(), time / 5);
            host::sync(&target())?;
            self.run(RATES[0], LEAD_IN)?;
            self.run(rate, step)?;
            let p99 = percentile(&self.latencies()?, 0.99);
            *(if p99 < MAX_P99_MS { &mut kept } else { &mut missed }) = rate;
            note += &format!(" [{rate:.0}: {p99:.1} ms]");
        }
        let mut run = Run::default().with("highest rate with a p99 under 10 ms", "records/s", kept.round());
        run.note = note;
        Ok(run)
    }
}

impl Drop for Clients<'_> {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}

fn title(traffic: Traffic) -> String {
    format!("small batches, {}", traffic.title)
}

pub(super) fn fixed_rate(bench: &Bench, rigs: &[Rig], traffic: Traffic) -> Result<Vec<Comparison>> {
    let start = |rig| Clients::start(bench, rig, traffic, rig.node(1).port, &[]);
    bench.row(&title(traffic), rigs, start, |_, clients, time| clients.fixed_rate(time))
}

pub(super) fn highest_rate(bench: &Bench, rigs: &[Rig]) -> Result<Vec<Comparison>> {
    let start = |rig| Clients::start(bench, rig, USUAL, rig.node(1).port, &[]);
    bench.row(&title(USUAL), rigs, start, |_, clients, time| clients.highest_rate(time))
}

/// [`USUAL`] and [`WIDE`] with zstd, on clusters whose clients and followers use TLS.
pub(super) fn secured(bench: &Bench) -> Result<Vec<Comparison>> {
    let dir = scratch("bench-traffic-tls")?;
    certificates(&dir)?;
    let store = |kind: &str, file: &str| {
        [
            format!("ssl.{kind}.location={}", dir.join(file).display()),
            format!("ssl.{kind}.password=store-secret"),
        ]
    };
    let (trust, key) = (store("truststore", "trust.jks"), store("keystore", "server.p12"));
    let (mut rigs, mut first_ports) = (Vec::new(), Vec::new());
    for (index, side) in bench.sides.iter().enumerate() {
        let mut rig = Rig::new(&side.program, &dir.join(index.to_string()), 3)?;
        // The rig has chosen the first nine.
        let ports = &free_ports::<12>()?[9..];
        for (node, port) in rig.nodes.iter_mut().zip(ports) {
            let advertised = format!("PLAINTEXT://127.0.0.1:{},SSL://127.0.0.1:{port}", node.port);
            node.set("listeners", format!("{advertised},CONTROLLER://127.0.0.1:{}", node.controller_port));
            node.set("advertised.listeners", advertised);
            node.set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT");
            node.set("inter.broker.listener.name", "SSL");
            node.set("ssl.keystore.type", "PKCS12");
            node.set("ottla.ops.open", "metrics");
            for (name, value) in trust.iter().chain(&key).filter_map(|line| line.split_once('=')) {
                node.set(name, value);
            }
        }
        rig.start()?;
        rigs.push(rig);
        first_ports.push(ports[0]);
    }
    let properties = [trust, ["security.protocol=SSL", "compression.type=zstd"].map(String::from)].concat();
    let mut comparisons = Vec::new();
    for traffic in [USUAL, WIDE] {
        let mut ports = first_ports.iter();
        let start = |rig| {
            Clients::start(bench, rig, traffic, *ports.next().context("a port for each side")?, &properties)
        };
        let title = format!("{}, TLS and zstd", title(traffic));
        comparisons.extend(bench.row(&title, &rigs, start, |_, clients, time| clients.fixed_rate(time))?);
    }
    rigs.iter_mut().try_for_each(Rig::check)?;
    Ok(comparisons)
}
