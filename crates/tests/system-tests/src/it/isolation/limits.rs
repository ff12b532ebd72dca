//! Slow clients cannot use up a node's memory or open files.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::probes::{Probes, REQUESTS};
use super::{explained, ottla};
use crate::batch::Batch;
use crate::client::{Client, Fetch};
use crate::cluster::rig::host::Cgroup;
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{Node, Rig, allow_open_files};
use crate::frame::{self, Bytes, PRODUCE};
use crate::process::scratch;
use crate::server::private_mib;

/// A consumer that has sent a Fetch request for the same offset of many partitions, and does not read the response.
struct SlowConsumer {
    client: Client,
    partitions: i32,
    offset: i64,
}

impl SlowConsumer {
    fn start(node: &Node, topic: &str, partitions: i32, offset: i64) -> Result<SlowConsumer> {
        let mut client = Client::with_buffers(node.port, 4096)?;
        let offsets: Vec<(i32, i64)> = (0..partitions).map(|partition| (partition, offset)).collect();
        client.send(&Fetch::NOW.request(topic, &offsets))?;
        Ok(SlowConsumer { client, partitions, offset })
    }

    fn wait_for_first_byte(&self) -> Result<()> {
        let count = self.client.stream.peek(&mut [0]).context("a slow consumer gets no response")?;
        ensure!(count > 0, "the node closed a slow consumer's connection");
        Ok(())
    }

    /// Reads the response, which must have every partition, and records from the requested offset on.
    fn finish(&mut self) -> Result<()> {
        let (_, fetched) = self.client.receive().context("a slow consumer")?.fetched()?;
        ensure!(fetched.len() == self.partitions as usize, "a response has {} partitions", fetched.len());
        let firsts: Vec<i64> = fetched.iter().filter_map(|f| Some(f.batches().next()?.0)).collect();
        let is_right = !firsts.is_empty() && firsts.iter().all(|base| *base == self.offset);
        ensure!(is_right, "a fetch from offset {} returns batches at {firsts:?}", self.offset);
        Ok(())
    }
}

/// A connection that announces a Produce request of 50 MB and sends at most half of it.
struct HalfSent {
    /// `None` once the node has closed the connection, which it may do when memory is short.
    stream: Option<TcpStream>,
    sent: usize,
}

impl HalfSent {
    const LENGTH: usize = 50_000_000;

    fn start(node: &Node) -> Result<HalfSent> {
        let mut client = Client::with_buffers(node.port, 65_536)?;
        let mut header = frame::request(PRODUCE, 7, 0, false, Bytes::new());
        header[..4].copy_from_slice(&(Self::LENGTH as i32).to_be_bytes());
        client.send(&header)?;
        client.stream.set_nonblocking(true)?;
        Ok(HalfSent { stream: Some(client.stream), sent: 0 })
    }

    /// Sends what the socket takes without blocking, and returns the number of bytes.
    fn push(&mut self, zeros: &[u8]) -> usize {
        let wanted = zeros.len().min(Self::LENGTH / 2 - self.sent);
        let Some(stream) = self.stream.as_mut().filter(|_| wanted > 0) else { return 0 };
        let count = stream.write(&zeros[..wanted]).unwrap_or_else(|error| {
            self.stream.take_if(|_| error.kind() != ErrorKind::WouldBlock);
            0
        });
        self.sent += count;
        count
    }
}

fn print_usage(node: &Node) -> Result<()> {
    let pid = node.pid()?;
    let files = fs::read_dir(format!("/proc/{pid}/fd"))?.count();
    let mappings = fs::read_to_string(format!("/proc/{pid}/maps"))?.lines().count();
    println!(
        "      the node has {:.0} MiB of private memory, {files} open files and {mappings} mappings",
        private_mib(pid)?
    );
    Ok(())
}

/// 10,000 slow consumers and 1,000 unfinished requests under a memory limit of 512 MiB.
pub fn memory() -> Result<()> {
    const LIMIT: usize = 512 << 20;
    const PARTITIONS: i32 = 64;
    allow_open_files(12_000)?;
    let mut rig = Rig::new(&ottla(), &scratch("isolation-memory")?, 1)?;
    rig.cgroup.insert(Cgroup::memory()?).limit_memory(Some(LIMIT as u64))?;
    rig.start()?;
    explained(&mut rig, |rig| {
        let node = rig.node(1);
        rig.topic("wide", PARTITIONS, &[])?;
        node.client()?.produce("wide", &Vec::from_iter(0..PARTITIONS), &plain_batch(32, 1024).bytes())?;
        let mut probes = Probes::default();
        ["small", "large"].iter().try_for_each(|topic| rig.topic(topic, 1, &[]))?;
        probes.add_usual(node, "small")?;
        let batch = plain_batch(1000, 990).bytes();
        probes.add_round_trip("Produce and Fetch of 1 MB", REQUESTS / 10, node, "large", batch)?;
        let before = probes.advance()?;

        let mut consumers = Vec::new();
        while consumers.len() < 10_000 {
            // Groups of 40 stay within the listener's backlog.
            let from = consumers.len();
            for _ in 0..40 {
                consumers.push(SlowConsumer::start(node, "wide", PARTITIONS, 0)?);
            }
            let served = consumers[from..].iter().try_for_each(SlowConsumer::wait_for_first_byte);
            served.with_context(|| format!("with {from} slow consumers"))?;
        }
        probes.advance().context("beside the slow consumers")?;

        let mut senders = (0..1000).map(|_| HalfSent::start(node)).collect::<Result<Vec<_>>>()?;
        let zeros = vec![0; 1 << 18];
        let mut push = || senders.iter_mut().map(|sender| sender.push(&zeros)).sum::<usize>();
        // Send until the node stops reading, or has taken far more than it could hold.
        let (mut total, mut idle_rounds) = (0, 0);
        while total < 3 * LIMIT && idle_rounds < 20 {
            let count = push();
            (total, idle_rounds) = (total + count, if count == 0 { idle_rounds + 1 } else { 0 });
            thread::sleep(Duration::from_millis(20));
        }
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    total += push();
                    thread::sleep(Duration::from_millis(20));
                }
            });
            let outcome = probes.advance().context("beside the unfinished requests");
            stop.store(true, Ordering::Relaxed);
            outcome
        })?;
        probes.print(&before);
        let closed = senders.iter().filter(|sender| sender.stream.is_none()).count();
        println!(
            "      {} MiB of unfinished requests were sent; {closed} of their connections were closed",
            total >> 20
        );
        print_usage(node)?;
        // The budget of responses closes the connections that have waited longest. How many depends on the timing.
        for (age, consumer) in consumers.iter_mut().rev().enumerate().step_by(1000) {
            if let Err(error) = consumer.finish() {
                let is_evicted = error.root_cause().to_string() == "the node closed the connection"
                    && node.log().contains("it is slow to read its responses");
                ensure!(age > 0 && is_evicted, "with {age} newer consumers: {error:#}");
            }
        }
        drop((consumers, senders));
        probes.advance().context("after the slow clients have left")?;
        drop(probes);
        Ok(())
    })?;
    rig.kill();
    Ok(fs::remove_dir_all(rig.node(1).data())?)
}

/// 3,000 segments and 40 slow consumers, whose responses cover all of them, under a limit of 1,024 open files.
pub fn open_files() -> Result<()> {
    const PARTITIONS: i32 = 100;
    const SEGMENTS: i64 = 30;
    const BATCH_RECORDS: i32 = 16;
    let mut rig = Rig::new(&ottla(), &scratch("isolation-files")?, 1)?;
    rig.open_files = Some(1024);
    rig.start()?;
    explained(&mut rig, |rig| {
        let node = rig.node(1);
        rig.topic("segmented", PARTITIONS, &[("segment.ms", "1000")])?;
        let (mut client, template) = (node.client()?, plain_batch(BATCH_RECORDS, 1024));
        for segment in 0..SEGMENTS {
            // Each batch is 2 s younger than the last, so it starts a new segment.
            let time = template.time - (SEGMENTS - segment) * 2000;
            let batch = Batch { time, records: template.records.clone(), ..template };
            client.produce("segmented", &Vec::from_iter(0..PARTITIONS), &batch.bytes())?;
        }
        let files = fs::read_dir(node.partition_dir("segmented", 0)?)?.flatten();
        let segments = files.filter(|file| file.path().extension().is_some_and(|end| end == "log")).count();
        ensure!(segments == SEGMENTS as usize, "a partition has {segments} segments");
        rig.topic("other", 1, &[])?;
        let mut probes = Probes::default();
        probes.add_usual(node, "other")?;
        probes.add_topic_changes(node)?;
        let before = probes.advance()?;

        let offset = |index: i64| index % SEGMENTS * i64::from(BATCH_RECORDS);
        let start = |index| SlowConsumer::start(node, "segmented", PARTITIONS, offset(index));
        let mut consumers = (0..40).map(start).collect::<Result<Vec<_>>>()?;
        consumers.iter().try_for_each(SlowConsumer::wait_for_first_byte)?;
        probes.advance().context("beside the slow consumers")?;
        probes.print(&before);
        print_usage(node)?;
        consumers.iter_mut().try_for_each(SlowConsumer::finish)?;
        probes.counts().map(drop)
    })
}
