//! The clients of the isolation tests: probes that must keep completing requests during a fault, and writers
//! that record their acknowledgements.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::batch::{Batch, record};
use crate::client::{BATCH_HEADER, Client, Fetch, Layout};
use crate::cluster::rig::load::{percentile, plain_batch};
use crate::cluster::rig::{Node, Rig, wait_for};
use crate::it::{LIMIT, ops};

/// The requests that a probe must complete during a fault.
pub const REQUESTS: usize = 200;
/// The connections of a probe. It uses them in turn, so that it meets every network thread.
const CONNECTIONS: usize = 4;
const PAUSE: Duration = Duration::from_millis(10);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Default)]
struct Progress {
    /// The milliseconds that each completed request took.
    latencies: Vec<f64>,
    error: Option<String>,
}

struct Probe {
    name: String,
    /// The number of requests that [`Probes::advance`] waits for.
    goal: usize,
    progress: Arc<Mutex<Progress>>,
}

/// Threads that each repeat a request until they are dropped or the request fails.
#[derive(Default)]
pub struct Probes {
    all: Vec<Probe>,
    stop: Arc<AtomicBool>,
}

impl Probes {
    /// Adds a probe. One with a lower goal than [`REQUESTS`] pauses longer between its requests.
    pub fn add(&mut self, name: &str, goal: usize, mut request: impl FnMut() -> Result<()> + Send + 'static) {
        let (progress, stop) = (Arc::<Mutex<Progress>>::default(), self.stop.clone());
        self.all.push(Probe { name: name.to_owned(), goal, progress: progress.clone() });
        thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                let start = Instant::now();
                if let Err(error) = request() {
                    lock(&progress).error = Some(format!("{error:#}"));
                    return;
                }
                lock(&progress).latencies.push(start.elapsed().as_secs_f64() * 1000.0);
                thread::sleep(PAUSE * (REQUESTS / goal) as u32);
            }
        });
    }

    /// Adds a probe that sends its request over several connections to a port.
    pub fn add_client(
        &mut self,
        name: &str,
        port: u16,
        mut request: impl FnMut(&mut Client) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let mut clients = (0..CONNECTIONS).map(|_| Client::connect(port)).collect::<Result<Vec<_>>>()?;
        self.add(name, REQUESTS, move || {
            clients.rotate_left(1);
            request(&mut clients[0])
        });
        Ok(())
    }

    /// Adds the probes of ordinary clients and monitoring. `topic` must have a partition 0 that `node` leads.
    /// The Metadata probe fails if a broker is fenced or that partition gets a new leader epoch.
    pub fn add_usual(&mut self, node: &Node, topic: &str) -> Result<()> {
        let (port, ops_port, name) = (node.port, node.ops_port, topic.to_owned());
        let first = node.client()?.metadata(topic)?;
        self.add_client("Metadata", port, move |client| {
            let now = client.metadata(&name)?;
            ensure!(
                now.brokers.len() == first.brokers.len(),
                "a broker is fenced; left are {:?}",
                now.brokers
            );
            ensure!(now.partitions == first.partitions, "{:?} became {:?}", first.partitions, now.partitions);
            Ok(())
        })?;
        self.add_round_trip("Produce and Fetch", REQUESTS, node, topic, plain_batch(1, 100).bytes())?;
        self.add_client("the controller listener", node.controller_port, Client::api_versions)?;
        self.add("a new connection", REQUESTS, move || Client::connect(port)?.api_versions());
        for (path, goal) in [("/livez", REQUESTS), ("/readyz", REQUESTS), ("/metrics", REQUESTS / 10)] {
            self.add(path, goal, move || {
                let response = ops::get(ops_port, path)?;
                ensure!(response.status == 200, "status {}: {}", response.status, response.body);
                Ok(())
            });
        }
        Ok(())
    }

    /// Adds a probe that appends a batch to partition 0 and reads it back on another connection.
    pub fn add_round_trip(
        &mut self,
        name: &str,
        goal: usize,
        node: &Node,
        topic: &str,
        batch: Vec<u8>,
    ) -> Result<()> {
        let mut clients = (0..CONNECTIONS).map(|_| node.client()).collect::<Result<Vec<_>>>()?;
        let topic = topic.to_owned();
        self.add(name, goal, move || {
            clients.rotate_left(1);
            let offset = clients[0].produce(&topic, &[0], &batch)?;
            let fetched =
                clients[1].fetch(Fetch { wait_ms: 60_000, ..Fetch::NOW }, &topic, &[(0, offset)])?;
            let (base, _, read) =
                fetched.first().and_then(|f| f.batches().next()).context("Fetch is empty")?;
            ensure!(
                base == offset && read[BATCH_HEADER..] == batch[BATCH_HEADER..],
                "Fetch returns other records"
            );
            Ok(())
        });
        Ok(())
    }

    /// Adds a probe that creates a topic and deletes it, and waits for each change to appear in Metadata.
    pub fn add_topic_changes(&mut self, node: &Node) -> Result<()> {
        let (mut client, mut number) = (node.client()?, 0);
        self.add("CreateTopics and DeleteTopics", REQUESTS / 20, move || {
            number += 1;
            let name = format!("transient-{number}");
            client.create_topic(&name, Layout::Spread(2, 1), &[])?;
            wait_for("the new topic", || client.partition(&name, 0))?;
            client.delete_topic(&name)?;
            wait_for("the deletion", || {
                ensure!(client.metadata(&name)?.partitions.is_empty(), "Metadata still lists {name}");
                Ok(())
            })
        });
        Ok(())
    }

    /// Returns the number of requests that each probe has completed, or the errors of those that failed.
    pub fn counts(&self) -> Result<Vec<usize>> {
        let failure =
            |probe: &Probe| Some(format!("{}: {}", probe.name, lock(&probe.progress).error.as_ref()?));
        let failures: Vec<String> = self.all.iter().filter_map(failure).collect();
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(self.all.iter().map(|probe| lock(&probe.progress).latencies.len()).collect())
    }

    pub fn name(&self, index: usize) -> &str {
        &self.all[index].name
    }

    /// Waits until every probe has completed its goal of further requests, and returns the counts. It fails
    /// only if a request fails or hangs.
    pub fn advance(&self) -> Result<Vec<usize>> {
        let from = self.counts()?;
        let mut last: Vec<(usize, Instant)> = from.iter().map(|count| (*count, Instant::now())).collect();
        loop {
            let counts = self.counts()?;
            if (0..counts.len()).all(|index| counts[index] >= from[index] + self.all[index].goal) {
                return Ok(counts);
            }
            for (count, last) in counts.iter().zip(&mut last).filter(|(count, last)| **count > last.0) {
                *last = (*count, Instant::now());
            }
            let silent =
                |limit| (0..last.len()).filter(|index| last[*index].1.elapsed() > limit).collect::<Vec<_>>();
            if !silent(LIMIT).is_empty() {
                let names: Vec<&str> = silent(LIMIT / 2).into_iter().map(|index| self.name(index)).collect();
                bail!("these probes hang: {}", names.join("; "));
            }
            thread::sleep(PAUSE);
        }
    }

    /// Prints each probe's p99 before the fault, which began at these counts, and since then.
    pub fn print(&self, before: &[usize]) {
        for (probe, before) in self.all.iter().zip(before) {
            let progress = lock(&probe.progress);
            let (usual, during) = progress.latencies.split_at(*before);
            let [usual_p99, p99, longest] =
                [(usual, 0.99), (during, 0.99), (during, 1.0)].map(|(of, q)| percentile(of, q));
            println!(
                "      {:<46} p99 {usual_p99:7.1} ms before, {p99:7.1} ms during ({} requests, longest {longest:.0} ms)",
                probe.name,
                during.len()
            );
        }
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        // The threads are not joined: after a failure they may hang until their node is killed.
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// The offset and the value of a record.
type Acknowledged = (i64, Vec<u8>);

/// Producers that write distinct records to partition 0 of a topic with acks=all, and follow its leader. They
/// never resend a record, so none may appear twice.
pub struct Writers {
    pub topic: String,
    /// The offset and the encoded record of each acknowledgement.
    acknowledged: Arc<Mutex<Vec<Acknowledged>>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Writers {
    pub fn start(rig: &Rig, topic: &str, count: usize) -> Writers {
        let mut writers = Writers {
            topic: topic.to_owned(),
            acknowledged: Arc::default(),
            stop: Arc::default(),
            threads: Vec::new(),
        };
        for writer in 0..count {
            let ports: Vec<u16> = rig.nodes.iter().map(|node| node.port).collect();
            let (topic, acknowledged, stop) =
                (topic.to_owned(), writers.acknowledged.clone(), writers.stop.clone());
            writers.threads.push(thread::spawn(move || {
                let mut connection = None;
                for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let record = record(0, format!("{writer}:{number}").as_bytes());
                    let leader = connection.take().map_or_else(|| leader(&topic, &ports, number), Ok);
                    if let Ok(mut client) = leader
                        && let Ok(offset) =
                            client.produce(&topic, &[0], &Batch::of(record.clone(), 1).bytes())
                    {
                        lock(&acknowledged).push((offset, record));
                        connection = Some(client);
                    }
                    thread::sleep(PAUSE * count.div_ceil(5) as u32);
                }
            }));
        }
        writers
    }

    pub fn count(&self) -> usize {
        lock(&self.acknowledged).len()
    }

    /// Waits for [`REQUESTS`] further acknowledgements.
    pub fn advance(&self) -> Result<()> {
        let from = self.count();
        wait_for(&format!("acks=all writes to {}", self.topic), || {
            let more = self.count() - from;
            ensure!(more >= REQUESTS, "{more} of {REQUESTS} were acknowledged");
            Ok(())
        })
    }

    /// Stops writing, and checks that each acknowledged record is at its offset and that none is there twice.
    pub fn verify(mut self, rig: &Rig) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.threads
            .drain(..)
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a writer panicked")))?;
        let topic = &self.topic;
        let (mut client, end) = wait_for(&format!("the leader of {topic}"), || {
            let mut client = leader(topic, &rig.nodes.iter().map(|node| node.port).collect::<Vec<_>>(), 0)?;
            let end = client.latest_offsets(topic, &[0])?[0].1;
            Ok((client, end))
        })?;
        let (mut offsets, mut offset) = (HashMap::new(), 0);
        while offset < end {
            let fetched = client.fetch(Fetch { wait_ms: 5000, ..Fetch::NOW }, topic, &[(0, offset)])?;
            let fetched = fetched.first().context("Fetch is empty")?;
            for (base, _, batch) in fetched.batches() {
                if let Some(first) = offsets.insert(batch[BATCH_HEADER..].to_vec(), base) {
                    bail!("{topic} has the same record at offsets {first} and {base}");
                }
            }
            offset =
                fetched.next_offset().with_context(|| format!("{topic} has no record at offset {offset}"))?;
        }
        for (offset, record) in lock(&self.acknowledged).iter() {
            let found = offsets.get(record);
            ensure!(
                found == Some(offset),
                "{topic}: the record acknowledged at offset {offset} is at {found:?}"
            );
        }
        Ok(())
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Connects to the leader of partition 0. `attempt` selects the node that is asked for it.
fn leader(topic: &str, ports: &[u16], attempt: usize) -> Result<Client> {
    // As `request.timeout.ms` does, this makes a writer give up on a stalled leader.
    let connect = |port| Client::connect_within(port, Duration::from_secs(15));
    let leader = connect(ports[attempt % ports.len()])?.partition(topic, 0)?.leader;
    connect(*usize::try_from(leader - 1).ok().and_then(|index| ports.get(index)).context("no leader")?)
}
