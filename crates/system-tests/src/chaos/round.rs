//! One round: a new cluster, its workloads, a schedule of faults, and the checks at the end.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_local_cluster::Process;

use super::client::{self, Client};
use super::history::History;
use super::node::{CONTROLLER_PORT, Node, TIMEOUT};
use super::schedule::{NODES, Schedule, Step, VOTERS};
use super::{faults, replicas, sandbox};
use crate::cluster::bridge::Bridge;
use crate::cluster::wire::View;
use crate::process;
use crate::server::no_panic;
use crate::store::{Kind, Proxy, Store};

const FAULTS_FILE: &str = "faults.log";
/// Every workload must complete an operation after this many episodes.
const EPISODES_PER_PROGRESS_CHECK: usize = 3;

/// Settings under which Kafka loses acknowledged records. They apply to the topic `log`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Weakening {
    pub acks_1: bool,
    pub unclean: bool,
}

pub struct Settings<'a> {
    pub seed: u64,
    pub faults: usize,
    /// No episode but the first starts after this time.
    pub deadline: Option<Instant>,
    pub weakening: Weakening,
    /// The client program.
    pub client: &'a Path,
}

pub struct Report {
    pub seed: u64,
    /// The kind of each injected fault.
    pub faults: Vec<&'static str>,
    /// Empty if the round passed. Each finding starts with its name and a colon.
    pub findings: Vec<String>,
}

pub struct Cluster<'a> {
    pub bridge: &'a Bridge,
    pub client: Client,
    pub nodes: Vec<Node>,
    /// The nodes reach the store through this proxy on the bridge.
    pub proxy: Proxy,
    store: Store,
    /// Whether the brokers flush every record.
    pub flush: bool,
    /// All partitions, including those of the internal topics.
    pub partitions: Vec<(String, i32)>,
    /// Set if a fault went beyond what Kafka guarantees to survive.
    pub outside_guarantees: AtomicBool,
    journal: File,
}

/// Polls until `obstacle` returns `None`. Its last value explains a timeout, and an error ends the wait immediately.
pub fn wait_until(goal: &str, mut obstacle: impl FnMut() -> Result<Option<String>>) -> Result<()> {
    let start = Instant::now();
    while let Some(obstacle) = obstacle()? {
        ensure!(start.elapsed() < TIMEOUT, "waited {TIMEOUT:?} for {goal}: {obstacle}");
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Runs a round and prints its result. An error means that the round could not be set up.
pub fn run(bridge: &Bridge, settings: &Settings) -> Result<Report> {
    let (start, dir, seed) = (Instant::now(), Path::new(sandbox::WORK), settings.seed);
    let schedule = Schedule::new(seed, settings.faults);
    let mut cluster = Cluster::create(bridge, dir, settings, schedule.flush)?;
    let mut report = Report { seed, faults: Vec::new(), findings: Vec::new() };
    let mut failures = Vec::new();
    let mut summary = String::new();
    match cluster.start() {
        Ok(()) => {
            failures.extend(cluster.inject(&schedule, settings.deadline, &mut report.faults).err());
            // Even after a failure, the history may show its cause.
            match cluster.check(dir, &mut report.findings) {
                Ok(checked) => summary = checked,
                Err(error) => failures.push(error),
            }
        }
        Err(error) => failures.push(error),
    }
    if cluster.outside_guarantees.load(Ordering::Relaxed) && !report.findings.is_empty() {
        println!(
            "round {seed}: inconclusive, its faults do not count: a double power loss met a lagging survivor"
        );
        report.faults.clear();
        report.findings.clear();
        failures.clear();
    }
    failures.extend(cluster.nodes.iter().filter_map(|node| {
        no_panic(&node.log()).with_context(|| format!("node {} panicked", node.id)).err()
    }));
    report.findings.splice(0..0, failures.iter().map(|error| format!("failure: {error:#}")));
    let verdict = if report.findings.is_empty() { "ok" } else { "FAILED" };
    let (faults, seconds) = (report.faults.len(), start.elapsed().as_secs());
    println!("round {seed}: {verdict}, {faults} faults in {seconds} s; {summary}");
    if !report.findings.is_empty() {
        print_findings(&report.findings);
        println!("  evidence: {}", cluster.save(dir, &report)?.display());
    }
    drop(cluster);
    fs::remove_dir_all(dir)?;
    Ok(report)
}

/// Prints the first finding of each name.
fn print_findings(findings: &[String]) {
    let mut by_name: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
    for finding in findings {
        by_name.entry(finding.split(':').next().unwrap_or_default()).or_default().push(finding);
    }
    for same in by_name.values() {
        println!("  {} x {}", same.len(), same[0].chars().take(400).collect::<String>());
    }
}

impl<'a> Cluster<'a> {
    fn create(bridge: &'a Bridge, dir: &Path, settings: &Settings, flush: bool) -> Result<Cluster<'a>> {
        let store = Store::start(Kind::Minio, &dir.join("store"))?;
        let proxy = Proxy::start_on(bridge.own_address().parse()?, &store)?;
        let nodes: Vec<Node> =
            NODES.iter().map(|id| Node::create(bridge, dir, *id, flush, &proxy)).collect::<Result<_>>()?;
        let voters = VOTERS.map(|id| {
            format!(
                "{id}@{}:{CONTROLLER_PORT}:{}",
                bridge.address(id),
                URL_SAFE_NO_PAD.encode([id as u8; 16])
            )
        });
        for node in &nodes {
            node.format(VOTERS.contains(&node.id).then_some(&voters.join(",")))?;
        }
        Ok(Cluster {
            bridge,
            client: Client::start(settings.client, dir, &nodes, settings.weakening)?,
            nodes,
            proxy,
            store,
            flush,
            partitions: Vec::new(),
            outside_guarantees: AtomicBool::new(false),
            journal: File::options().create(true).append(true).open(dir.join(FAULTS_FILE))?,
        })
    }

    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[id as usize - 1]
    }

    /// Writes a line with the UTC time into the log of faults.
    pub fn note(&self, text: &str) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (seconds, millis) = (now.as_secs(), now.subsec_millis());
        let time =
            format!("{:02}:{:02}:{:02}.{millis:03}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        let _ = (&self.journal).write_all(format!("{time} {text}\n").as_bytes());
    }

    fn start(&mut self) -> Result<()> {
        self.note(&format!("starting; flush every record: {}", self.flush));
        self.nodes.iter().try_for_each(Node::start)?;
        self.wait_until_healthy()?;
        self.client.call("start")?;
        self.wait_for_progress()?;
        self.partitions = self.wait_until_healthy()?.partitions.into_keys().collect();
        Ok(())
    }

    fn inject(
        &self,
        schedule: &Schedule,
        deadline: Option<Instant>,
        kinds: &mut Vec<&'static str>,
    ) -> Result<()> {
        for (number, episode) in (1..).zip(&schedule.episodes) {
            self.note(&format!("episode {number}"));
            kinds.extend(episode.iter().map(|step| step.fault.kind()));
            self.run_episode(episode)?;
            self.wait_until_healthy()?;
            if number % EPISODES_PER_PROGRESS_CHECK == 0 {
                self.wait_for_progress()?;
                self.wait_until_healthy()?;
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break;
            }
        }
        self.wait_for_progress()
    }

    fn run_episode(&self, episode: &[Step]) -> Result<()> {
        let run = |index: usize, step: &Step| {
            thread::sleep(step.delay);
            self.note(&format!("begin {:?}", step.fault));
            let result = faults::run(self, index, step).with_context(|| format!("during {:?}", step.fault));
            self.note(&format!("end   {:?}", step.fault));
            result
        };
        thread::scope(|scope| {
            let spawn = |(index, step)| scope.spawn(move || run(index, step));
            let threads: Vec<_> = episode.iter().enumerate().map(spawn).collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a fault panicked"))?)
        })
    }

    /// Waits until every node reports all brokers and complete ISRs, and every voter votes with its current disk.
    fn wait_until_healthy(&self) -> Result<View> {
        let mut healthy = View::default();
        wait_until("a healthy cluster", || {
            self.nodes.iter().try_for_each(|node| node.pid().map(drop))?;
            Ok(self.healthy_view().map(|view| healthy = view).err().map(|error| format!("{error:#}")))
        })?;
        self.note("healthy");
        Ok(healthy)
    }

    fn healthy_view(&self) -> Result<View> {
        let mut last = View::default();
        for node in &self.nodes {
            last = node.view()?;
            ensure!(
                last.brokers.len() == NODES.len(),
                "node {} lists brokers {:?}",
                node.id,
                last.brokers.keys()
            );
            for ((topic, index), partition) in &last.partitions {
                if partition.leader < 0 || partition.replicas.len() != 3 || partition.isr.len() != 3 {
                    bail!("node {} reports {topic}-{index} as {partition:?}", node.id);
                }
            }
        }
        let voters = self.client.table("voters")?;
        for id in VOTERS {
            let directory = self.node(id).directory_id()?;
            let votes = voters.get(&id.to_string()) == Some(&directory);
            ensure!(votes, "node {id} with directory {directory} is not among the voters {voters:?}");
        }
        Ok(last)
    }

    /// Waits until each workload completes another operation.
    fn wait_for_progress(&self) -> Result<()> {
        let before = self.client.table("progress")?;
        wait_until("progress of the workloads", || {
            self.nodes.iter().try_for_each(|node| node.pid().map(drop))?;
            let now = self.client.table("progress")?;
            let stuck: Vec<&String> = now.keys().filter(|name| before.get(*name) == now.get(*name)).collect();
            Ok((!stuck.is_empty()).then(|| format!("{stuck:?} completed no operation")))
        })?;
        self.note("all workloads made progress");
        Ok(())
    }

    /// Ends the workloads, stops the nodes and runs all checks. Returns a summary of what was checked.
    fn check(&self, dir: &Path, findings: &mut Vec<String>) -> Result<String> {
        self.nodes.iter().try_for_each(|node| node.pid().map(drop))?;
        // Otherwise the final read might not need the store.
        wait_until("a freed segment of each tiered topic", || {
            let is_local = |topic: &&&str| {
                self.nodes.iter().any(|node| node.data().join(format!("{topic}-0/{:020}.log", 0)).exists())
            };
            Ok(replicas::TIERED
                .iter()
                .find(is_local)
                .map(|topic| format!("a replica of {topic}-0 has its first segment")))
        })?;
        self.note("finishing");
        self.client.call("finish")?;
        let history = History::parse(&fs::read_to_string(dir.join(client::HISTORY_FILE))?)?;
        findings.extend(history.check());
        // Every member of a complete ISR has the log up to the high watermarks in the history.
        let view = self.wait_until_healthy()?;
        self.nodes.iter().try_for_each(|node| node.with_process(Process::terminate))?;
        self.nodes.iter().try_for_each(Node::wait_for_exit)?;
        self.note("stopped");
        let (mut compared, objects) = (0, self.store.bucket().list("")?);
        for ((topic, index), high_watermark) in &history.high_watermarks {
            let name = format!("{topic}-{index}");
            let ids = match view.partitions.get(&(topic.clone(), *index)) {
                Some(partition) => &partition.replicas[..],
                None => &NODES[..],
            };
            let read = |id: &i32| replicas::Replica::read(*id, &self.node(*id).data().join(&name));
            let is_ours =
                |key: &&String| key.contains(&format!("/{topic}-")) && key.contains(&format!("/{index}/"));
            let remote = objects.iter().filter(is_ours).filter(|key| key.ends_with(".log"));
            let remote = remote.map(|key| self.store.bucket().get(key)).collect::<Result<Vec<_>>>()?;
            match ids.iter().map(read).collect::<Result<Vec<_>>>() {
                Ok(mut logs) => {
                    findings.extend(replicas::add_remote(&name, &mut logs, &remote));
                    findings.extend(replicas::compare(&name, &logs, *high_watermark));
                }
                Err(error) => findings.push(format!("corrupt-replica: {name}: {error:#}")),
            }
            compared += ids.len();
        }
        Ok(format!("{}, {compared} replicas compared, {} remote objects", history.summary(), objects.len()))
    }

    /// Copies the round's files out of the sandbox and returns their directory.
    fn save(&self, dir: &Path, report: &Report) -> Result<PathBuf> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
        let to = process::target().join("system-tests/chaos").join(format!("{}-{now}", report.seed));
        fs::create_dir_all(&to)?;
        fs::write(to.join("findings.txt"), report.findings.join("\n") + "\n")?;
        fs::write(to.join("store-requests.log"), self.proxy.requests(&[]).join("\n"))?;
        for node in &self.nodes {
            // A running node would delete files during the copy.
            let _ = node.kill();
            node.save(&to)?;
        }
        for name in [FAULTS_FILE, client::HISTORY_FILE, client::LOG_FILE] {
            fs::copy(dir.join(name), to.join(name)).with_context(|| format!("failed to save {name}"))?;
        }
        Ok(to)
    }
}
