//! One round: a new cluster, its workloads, a schedule of faults, and the checks at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_harness::machine::now_ms;
use ottla_local_cluster::Process;

use super::client::{self, Client};
use super::history::{ACKS_1, Findings, History, Incidents, Outage, utc};
use super::node::{CONTROLLER_PORT, DEFAULT_SESSION, Node, SHORT_SESSION, TIMEOUT};
use super::schedule::{NODES, Schedule, Step, VOTERS};
use super::{faults, replicas, sandbox, tables};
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
    /// The kinds of faults to inject.
    pub kinds: &'a [&'static str],
    /// No episode but the first starts after this time.
    pub deadline: Option<Instant>,
    pub weakening: Weakening,
    /// Whether reassignments and preferred elections leave out the acks=1 topic.
    pub spare_acks_1: bool,
    /// The client program.
    pub client: &'a Path,
}

pub struct Report {
    pub seed: u64,
    /// The kind of each injected fault.
    pub faults: Vec<&'static str>,
    pub findings: Findings,
}

/// What the checks need to know of a round's faults. All times count from 1970.
#[derive(Default)]
pub struct Timeline {
    /// `broker.session.timeout.ms`.
    session: Duration,
    /// The kills and the exposures.
    pub incidents: Incidents,
    /// The times of controlled shutdowns and frozen disks.
    spared: Vec<Outage>,
    /// The brokers that a fault cut off for longer than a session, with the end of that session.
    cut_off: Vec<(i32, Duration)>,
    /// The partitions that kept a broker from a peer for longer than a session, with that peer.
    separated: Vec<(Outage, i32)>,
    /// The start of each check that found the cluster healthy.
    healthy: Vec<Duration>,
}

impl Timeline {
    /// Adds an outage for each expired session: a pause, a partition or an overloaded machine cut the broker off. It
    /// lasts from the last heartbeat until the cluster was healthy again.
    fn with_fencings(&self, fencings: impl IntoIterator<Item = (i32, Duration, Option<i32>)>) -> Incidents {
        let mut incidents = self.incidents.clone();
        let counts = |&(node, time, controller): &(i32, Duration, Option<i32>)| {
            let covers = |span: &Outage| span.node == node && (span.from..=span.until).contains(&time);
            !self.spared.iter().any(covers)
                || self.separated.iter().any(|(span, peer)| covers(span) && controller == Some(*peer))
        };
        let fenced = fencings.into_iter().filter(counts).map(|(node, time, _)| (node, time));
        for (node, time) in fenced.chain(self.cut_off.iter().copied()) {
            let until = self.healthy.iter().copied().find(|began| *began > time).unwrap_or(Duration::MAX);
            incidents.outages.push(Outage { node, from: time.saturating_sub(self.session), until });
        }
        incidents
    }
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
    /// The partitions that may be reassigned, including those of the internal topics.
    pub partitions: Vec<(String, i32)>,
    timeline: Mutex<Timeline>,
    /// The start of the round, on the monotonic clock and since 1970.
    started: (Instant, Duration),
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
    let schedule = Schedule::new(seed, settings.faults, settings.kinds);
    let mut cluster = Cluster::create(bridge, dir, settings, &schedule)?;
    let mut report = Report { seed, faults: Vec::new(), findings: Findings::default() };
    let mut failures = Vec::new();
    let mut summary = String::new();
    match cluster.start(settings) {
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
    failures.extend(cluster.nodes.iter().filter_map(|node| {
        no_panic(&node.log()).with_context(|| format!("node {} panicked", node.id)).err()
    }));
    let found = &mut report.findings;
    found.failures.splice(0..0, failures.iter().map(|error| format!("failure: {error:#}")));
    let verdict = match (found.failures.is_empty(), found.inconclusive.is_empty()) {
        (false, _) => "FAILED",
        (true, false) => "inconclusive",
        (true, true) => "ok",
    };
    let (faults, seconds) = (report.faults.len(), start.elapsed().as_secs());
    println!("round {seed}: {verdict}, {faults} faults in {seconds} s; {summary}");
    for (label, findings) in labelled(&report.findings) {
        print_findings(label, findings);
    }
    if verdict != "ok" {
        println!("  evidence: {}", cluster.save(dir, &report)?.display());
    }
    drop(cluster);
    fs::remove_dir_all(dir)?;
    Ok(report)
}

fn labelled(found: &Findings) -> [(&str, &[String]); 3] {
    [("", &found.failures), ("excused: ", &found.inconclusive), ("excused by acks=1: ", &found.unreplicated)]
}

/// Prints the first finding of each name.
fn print_findings(label: &str, findings: &[String]) {
    let mut by_name: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
    for finding in findings {
        by_name.entry(finding.split(':').next().unwrap_or_default()).or_default().push(finding);
    }
    for same in by_name.values() {
        println!("  {label}{} x {}", same.len(), same[0].chars().take(800).collect::<String>());
    }
}

impl<'a> Cluster<'a> {
    fn create(
        bridge: &'a Bridge,
        dir: &Path,
        settings: &Settings,
        schedule: &Schedule,
    ) -> Result<Cluster<'a>> {
        let Schedule { flush, has_short_sessions, .. } = *schedule;
        let session = if has_short_sessions { SHORT_SESSION } else { DEFAULT_SESSION };
        let store = Store::start(Kind::Minio, &dir.join("store"))?;
        let proxy = Proxy::start_on(bridge.own_address().parse()?, &store)?;
        let mut extra = vec![format!("auto.leader.rebalance.enable={}", !settings.spare_acks_1)];
        extra.extend(flush.then(|| "log.flush.interval.messages=1".to_owned()));
        extra
            .extend(has_short_sessions.then(|| format!("broker.session.timeout.ms={}", session.as_millis())));
        let nodes: Vec<Node> =
            NODES.iter().map(|id| Node::create(bridge, dir, *id, &extra, &proxy)).collect::<Result<_>>()?;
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
            client: Client::start(settings, dir, &nodes)?,
            nodes,
            proxy,
            store,
            flush,
            partitions: Vec::new(),
            timeline: Mutex::new(Timeline { session, ..Timeline::default() }),
            started: (Instant::now(), SystemTime::now().duration_since(UNIX_EPOCH)?),
            journal: File::options().create(true).append(true).open(dir.join(FAULTS_FILE))?,
        })
    }

    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[id as usize - 1]
    }

    pub fn timeline(&self) -> MutexGuard<'_, Timeline> {
        self.timeline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The time since 1970. Like the workloads' clock, it ignores steps of the wall clock.
    pub fn now(&self) -> Duration {
        self.started.1 + self.started.0.elapsed()
    }

    /// Runs a fault during which the broker must lose no acks=1 record, even if it is fenced.
    pub fn spare(&self, node: i32, fault: impl FnOnce() -> Result<()>) -> Result<()> {
        let (from, result) = (self.now(), fault());
        self.timeline().spared.push(Outage { node, from, until: self.now() });
        result
    }

    /// Writes a line with the UTC time into the log of faults.
    pub fn note(&self, text: &str) {
        let _ = (&self.journal).write_all(format!("{} {text}\n", utc(self.now())).as_bytes());
    }

    fn start(&mut self, settings: &Settings) -> Result<()> {
        let session = self.timeline().session;
        self.note(&format!("starting; flush every record: {}; sessions last {session:?}", self.flush));
        self.nodes.iter().try_for_each(Node::start)?;
        self.wait_until_healthy()?;
        self.client.call("start")?;
        self.wait_for_progress()?;
        self.partitions = self.wait_until_healthy()?.partitions.into_keys().collect();
        self.partitions.retain(|(topic, _)| !settings.spare_acks_1 || topic != ACKS_1);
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
            let from = self.now();
            let result = faults::run(self, index, step).with_context(|| format!("during {:?}", step.fault));
            self.note(&format!("end   {:?}", step.fault));
            let (until, mut timeline) = (self.now(), self.timeline());
            // A stopping leader waits only briefly for a follower that another fault holds up.
            let stopped = if episode.len() > 1 { step.fault.stops() } else { Vec::new() };
            let ended = step.fault.kills().into_iter().chain(stopped).chain(step.fault.disguises(episode));
            timeline.incidents.outages.extend(ended.map(|node| Outage { node, from, until }));
            let session = timeline.session;
            let cut_off = step.fault.cuts_off().filter(|_| until - from > session);
            timeline.cut_off.extend(cut_off.map(|node| (node, from + session)));
            if let Some((node, peers)) = step.fault.separates().filter(|_| until - from > session) {
                timeline.separated.extend(peers.iter().map(|peer| (Outage { node, from, until }, *peer)));
            }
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
    pub fn wait_until_healthy(&self) -> Result<View> {
        let (mut healthy, mut began) = (View::default(), Duration::ZERO);
        wait_until("a healthy cluster", || {
            began = self.now();
            self.nodes.iter().try_for_each(|node| node.pid().map(drop))?;
            Ok(self.healthy_view().map(|view| healthy = view).err().map(|error| format!("{error:#}")))
        })?;
        self.note("healthy");
        self.timeline().healthy.push(began);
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

    /// Ends the workloads with the final read.
    fn finish(&self) -> Result<()> {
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
        self.client.call("finish").map(drop)
    }

    /// Ends the workloads, stops the nodes and runs all checks. Returns a summary of what was checked.
    fn check(&self, dir: &Path, found: &mut Findings) -> Result<String> {
        let finished = self.finish();
        let fencings = self.nodes.iter().flat_map(|node| replicas::fencings(node.id, &node.data()));
        let incidents = self.timeline().with_fencings(fencings.collect::<BTreeSet<_>>());
        for Outage { node, from, until } in &incidents.outages {
            self.note(&format!(
                "node {node} had an outage from {} to {}",
                utc(*from),
                utc(*until.min(&self.now()))
            ));
        }
        let history;
        (history, *found) =
            History::parse(&fs::read_to_string(dir.join(client::HISTORY_FILE))?)?.check(&incidents);
        finished?;
        let differences = tables::check(&self.nodes[0], &history);
        // A table stops if its topic loses records that it has.
        if found.inconclusive.is_empty() { &mut found.failures } else { &mut found.inconclusive }
            .extend(differences);
        let findings = &mut found.failures;
        // Every member of a complete ISR has the log up to the high watermarks in the history.
        let view = self.wait_until_healthy()?;
        self.nodes.iter().try_for_each(|node| node.with_process(Process::terminate))?;
        self.nodes.iter().try_for_each(Node::wait_for_exit)?;
        self.note("stopped");
        let stopped = self.now();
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
                    let deletable = history.deletable_below(topic, *index, stopped);
                    findings.extend(replicas::compare(&name, &logs, deletable, *high_watermark));
                }
                Err(error) => findings.push(format!("corrupt-replica: {name}: {error:#}")),
            }
            compared += ids.len();
        }
        Ok(format!("{}, {compared} replicas compared, {} remote objects", history.summary(), objects.len()))
    }

    /// Copies the round's files out of the sandbox and returns their directory.
    fn save(&self, dir: &Path, report: &Report) -> Result<PathBuf> {
        let now = now_ms();
        let to = process::target().join("system-tests/chaos").join(format!("{}-{now}", report.seed));
        fs::create_dir_all(&to)?;
        let mut file = File::create(to.join("findings.txt"))?;
        for (label, findings) in labelled(&report.findings) {
            findings.iter().try_for_each(|finding| writeln!(file, "{label}{finding}"))?;
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frozen_broker_has_an_outage_if_it_is_cut_off_from_the_controller_that_fences_it() {
        let at = Duration::from_secs;
        let spared = vec![Outage { node: 1, from: at(10), until: at(20) }];
        let separated = vec![(Outage { node: 1, from: at(12), until: at(16) }, 2)];
        let timeline = Timeline { spared, separated, ..Timeline::default() };
        let outages = |(time, controller)| timeline.with_fencings([(1, at(time), controller)]).outages.len();
        assert_eq!([(15, Some(2)), (15, Some(3)), (15, None), (18, Some(2))].map(outages), [1, 0, 0, 0]);
    }

    #[test]
    fn fencing_is_an_outage_unless_the_broker_was_shut_down_or_frozen() {
        let at = Duration::from_secs;
        let spared = vec![Outage { node: 1, from: at(10), until: at(20) }];
        let healthy = vec![at(5), at(25), at(40)];
        let timeline = Timeline { session: SHORT_SESSION, spared, healthy, ..Timeline::default() };
        assert_eq!(
            timeline.with_fencings([(1, at(15), Some(3)), (2, at(15), Some(3)), (1, at(30), None)]).outages,
            [
                Outage { node: 2, from: at(13), until: at(25) },
                Outage { node: 1, from: at(28), until: at(40) }
            ]
        );
        let cut_off_too = Timeline { cut_off: vec![(1, at(14))], ..timeline };
        assert_eq!(
            cut_off_too.with_fencings([(1, at(15), Some(3))]).outages,
            [Outage { node: 1, from: at(12), until: at(25) }]
        );
    }
}
