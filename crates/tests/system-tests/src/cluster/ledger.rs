//! An independent data loss checker: producers that record every acknowledgement, and kcat, which reads
//! everything back.
//!
//! Each producer owns one partition and is idempotent. It sends single-record batches with consecutive
//! sequence numbers, and retries each one on the current leader until it is acknowledged.

use std::collections::{BTreeMap, HashMap};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::nodes::Nodes;
use super::wire;
use crate::batch::{self, Batch};
use crate::frame;
use crate::machine::Need;
use crate::process;
use crate::retry::retry;

/// How long a producer retries one record. It is generous because a JVM can take half a minute to start on a
/// busy machine.
const RETRY_TIMEOUT: Duration = Duration::from_secs(180);
/// The request timeout. It is short so that a paused leader is abandoned soon.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stopping producer keeps retrying its current record.
const STOPPING: Duration = Duration::from_secs(10);
/// How long acknowledged records may take to become readable. A new leader exposes the last ones only after
/// its followers have fetched them.
const SHOWN: Duration = Duration::from_secs(60);
/// The pause between two records of one producer. Full speed would only fill the disk.
const PACE: Duration = Duration::from_millis(2);
/// Retriable errors, such as leader changes and NOT_ENOUGH_REPLICAS_AFTER_APPEND.
const RETRIABLE_ERRORS: &[i16] = &[3, 5, 6, 7, 8, 9, 13, 15, 16, 19, 20, 56, 74, 75, 76];
const DUPLICATE_SEQUENCE: i16 = 46;

/// One producer's acknowledgements.
#[derive(Default)]
struct Book {
    /// Offset (-1: acknowledged as a duplicate) of record 0, 1, 2 ...
    offsets: Vec<i64>,
    silence: Duration,
}

/// The running producers, one per partition.
pub struct Ledger {
    topic: String,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    writers: Vec<JoinHandle<Result<Book>>>,
}

/// The result of a successful verification.
pub struct Verdict {
    pub records: usize,
    /// The longest time that a partition's writer waited for an acknowledgement.
    pub silence: Duration,
}

fn value(partition: i32, number: usize) -> String {
    format!("{partition}:{number}")
}

impl Ledger {
    /// Creates `topic` and begins to write; returns once every partition has acknowledged.
    pub fn open(nodes: &Nodes, topic: &str, partitions: i32, copies: i16) -> Result<Ledger> {
        let ledger = Ledger::begin(nodes, topic, partitions, copies)?;
        ledger.until_more(20 * partitions as usize)?;
        Ok(ledger)
    }

    /// Like [`Ledger::open`], and waits until every partition has a full ISR.
    pub fn open_in_sync(nodes: &Nodes, topic: &str, partitions: i32, copies: i16) -> Result<Ledger> {
        let ledger = Ledger::open(nodes, topic, partitions, copies)?;
        nodes.whole(topic)?;
        Ok(ledger)
    }

    /// Like [`Ledger::open`], without waiting for an acknowledgement.
    pub fn begin(nodes: &Nodes, topic: &str, partitions: i32, copies: i16) -> Result<Ledger> {
        until("the topic is created", || {
            match wire::create_topic(nodes.ports()[0], topic, partitions, copies)? {
                // The topic may already exist if the response to an earlier attempt was lost.
                0 | 36 => Ok(()),
                code => bail!("CreateTopics: error {code}"),
            }
        })?;
        let stop = Arc::new(AtomicBool::new(false));
        let count = Arc::new(AtomicUsize::new(0));
        let ports = nodes.all_ports();
        let mut writers = Vec::new();
        for partition in 0..partitions {
            let (ports, topic) = (ports.clone(), topic.to_owned());
            let (stop, count) = (stop.clone(), count.clone());
            writers.push(thread::spawn(move || write(&ports, &topic, partition, &stop, &count)));
        }
        Ok(Ledger { topic: topic.to_owned(), stop, count, writers })
    }

    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Until `more` further records are acknowledged.
    pub fn until_more(&self, more: usize) -> Result<()> {
        let (start, before) = (Instant::now(), self.count.load(Ordering::Relaxed));
        while self.count.load(Ordering::Relaxed) < before + more {
            let ended = self.writers.iter().any(JoinHandle::is_finished);
            ensure!(!ended, "a producer gave up; its error is reported at the end");
            ensure!(
                start.elapsed() < RETRY_TIMEOUT,
                "no {more} acknowledgements in {} s",
                RETRY_TIMEOUT.as_secs()
            );
            thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Stops the producers and checks with kcat that every acknowledged record is at its offset, once and in
    /// order.
    pub fn close(mut self, nodes: &Nodes) -> Result<Verdict> {
        self.stop.store(true, Ordering::Relaxed);
        let mut books = BTreeMap::new();
        for (partition, writer) in std::mem::take(&mut self.writers).into_iter().enumerate() {
            let book = writer.join().map_err(|_| anyhow::anyhow!("a writer panicked"))?;
            books.insert(
                partition as i32,
                book.with_context(|| format!("the writer of partition {partition}"))?,
            );
        }
        retry(SHOWN, 200, || self.read_back(nodes, &books))
    }

    /// Like [`Ledger::close`], and prints the verdict.
    pub fn close_and_report(self, nodes: &Nodes) -> Result<()> {
        let Verdict { records, silence } = self.close(nodes)?;
        let gap = format!("the longest gap between acknowledgements was {} ms", silence.as_millis());
        println!("      {records} records acknowledged and read back; {gap}");
        Ok(())
    }

    fn read_back(&self, nodes: &Nodes, books: &BTreeMap<i32, Book>) -> Result<Verdict> {
        let mut command = Command::new(Need::Kcat.require()?);
        command.args(["-b", &nodes.bootstrap(), "-C", "-e", "-q", "-o", "beginning", "-t", &self.topic]);
        command.args(["-X", "check.crcs=true", "-f", "%p %o %s\\n"]);
        let text = process::checked(&mut command, Duration::from_secs(60))?;
        let mut read: HashMap<i32, Vec<(i64, String)>> = HashMap::new();
        for line in text.lines() {
            let mut words = line.split(' ');
            let partition = words.next().context("a partition")?.parse()?;
            let offset = words.next().context("an offset")?.parse()?;
            read.entry(partition).or_default().push((offset, words.collect::<Vec<_>>().join(" ")));
        }
        let mut verdict = Verdict { records: 0, silence: Duration::ZERO };
        for (partition, book) in books {
            verify(*partition, book, read.get(partition).map_or(&[][..], Vec::as_slice))?;
            verdict.records += book.offsets.len();
            verdict.silence = verdict.silence.max(book.silence);
        }
        Ok(verdict)
    }
}

/// Stops the producers of a failed check, so that they cannot reach the next cluster on the same ports.
impl Drop for Ledger {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for writer in std::mem::take(&mut self.writers) {
            let _ = writer.join();
        }
    }
}

/// Checks that no record is lost, duplicated, reordered or at another offset than acknowledged.
fn verify(partition: i32, book: &Book, read: &[(i64, String)]) -> Result<()> {
    let mut next = 0;
    for (offset, found) in read {
        let expected = value(partition, next);
        ensure!(
            *found == expected,
            "offset {offset} of partition {partition} is '{found}', not '{expected}'"
        );
        // The record in flight when the producer stopped may be present without an acknowledgement.
        if let Some(acknowledged) = book.offsets.get(next) {
            ensure!(
                *acknowledged == -1 || acknowledged == offset,
                "'{found}' was acknowledged at {acknowledged} but is at {offset}"
            );
        }
        next += 1;
    }
    ensure!(
        next >= book.offsets.len(),
        "partition {partition}: {} acknowledged, {next} read: '{}' is lost",
        book.offsets.len(),
        value(partition, next)
    );
    ensure!(
        next <= book.offsets.len() + 1,
        "partition {partition}: {next} read, {} written",
        book.offsets.len()
    );
    Ok(())
}

fn write(ports: &[u16], topic: &str, partition: i32, stop: &AtomicBool, count: &AtomicUsize) -> Result<Book> {
    let at = std::cell::Cell::new(0);
    let (id, epoch) = until("a producer id", || {
        at.set((at.get() + 1) % ports.len());
        wire::producer_id(ports[at.get()])
    })?;
    let mut book = Book::default();
    let mut connection: Option<TcpStream> = None;
    let mut last = None;
    while !stop.load(Ordering::Relaxed) {
        let number = book.offsets.len();
        let mut records = Batch::of(batch::record(0, value(partition, number).as_bytes()), 1);
        records.producer = (id, epoch, i32::try_from(number)?);
        let request = request(topic, partition, &records.bytes());
        let start = Instant::now();
        let offset = loop {
            match attempt(ports, topic, partition, &request, &mut connection) {
                Ok((0, offset)) => break offset,
                Ok((DUPLICATE_SEQUENCE, _)) => break -1,
                Ok((code, _)) if !RETRIABLE_ERRORS.contains(&code) => {
                    bail!("record {number} of {topic}-{partition}: error {code}")
                }
                answer => {
                    connection = None;
                    if stop.load(Ordering::Relaxed) && start.elapsed() > STOPPING {
                        return Ok(book);
                    }
                    if start.elapsed() > RETRY_TIMEOUT {
                        let cause = match answer {
                            Ok((code, _)) => format!("error {code}"),
                            Err(error) => format!("{error:#}"),
                        };
                        bail!(
                            "record {number} of {topic}-{partition} after {} s: {cause}",
                            RETRY_TIMEOUT.as_secs()
                        );
                    }
                    thread::sleep(Duration::from_millis(20));
                }
            }
        };
        let now = Instant::now();
        if let Some(last) = last.replace(now) {
            book.silence = book.silence.max(now.duration_since(last));
        }
        book.offsets.push(offset);
        count.fetch_add(1, Ordering::Relaxed);
        thread::sleep(PACE);
    }
    Ok(book)
}

/// Sends one request to the leader and returns the error code and offset.
fn attempt(
    ports: &[u16],
    topic: &str,
    partition: i32,
    request: &[u8],
    connection: &mut Option<TcpStream>,
) -> Result<(i16, i64)> {
    let stream = match connection {
        Some(stream) => stream,
        None => connection.insert(connect(ports, topic, partition)?),
    };
    batch::produce_outcome(topic, &frame::ask(stream, request, 21)?)
}

/// Connects to the leader. Queries the brokers in turn, because one may be down or have stale metadata.
fn connect(ports: &[u16], topic: &str, partition: i32) -> Result<TcpStream> {
    for port in ports {
        let Ok(view) = wire::view(*port) else { continue };
        let leader = view.partitions.get(&(topic.to_owned(), partition)).map(|p| p.leader);
        let Some(leader) = leader.and_then(|leader| view.brokers.get(&leader)) else { continue };
        if let Ok(stream) = frame::connect(*leader, REQUEST_TIMEOUT) {
            return Ok(stream);
        }
    }
    bail!("no broker knows a leader that takes connections")
}

/// Produce version 7, acks=all.
fn request(topic: &str, partition: i32, records: &[u8]) -> Vec<u8> {
    let body = frame::Bytes::new().i16(-1).i16(-1).i32(2500).i32(1).string(topic).i32(1).i32(partition);
    frame::request(frame::PRODUCE, 7, 21, false, body.i32(records.len() as i32).raw(records))
}

/// Retries until the attempt succeeds.
fn until<T>(what: &str, attempt: impl FnMut() -> Result<T>) -> Result<T> {
    retry(RETRY_TIMEOUT, 20, attempt).context(what.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(values: &[&str]) -> Vec<(i64, String)> {
        values.iter().enumerate().map(|(at, v)| (at as i64, (*v).to_owned())).collect()
    }

    #[test]
    fn detects_lost_duplicated_and_reordered_records() {
        let book = Book { offsets: vec![0, 1, 2], silence: Duration::ZERO };
        let record_summary = |values: &[&str]| verify(4, &book, &read(values)).is_ok();
        assert!(record_summary(&["4:0", "4:1", "4:2"]));
        assert!(record_summary(&["4:0", "4:1", "4:2", "4:3"]), "one more may be under way");
        assert!(!record_summary(&["4:0", "4:1"]), "the last one is lost");
        assert!(!record_summary(&["4:0", "4:2"]), "one in the middle is lost");
        assert!(!record_summary(&["4:0", "4:1", "4:1", "4:2"]), "one is doubled");
        assert!(!record_summary(&["4:1", "4:0", "4:2"]), "out of order");
        assert!(
            !record_summary(&["4:0", "4:1", "4:2", "4:3", "4:4"]),
            "more than one was never acknowledged"
        );
        let moved = vec![(0, "4:0".to_owned()), (1, "4:1".to_owned()), (7, "4:2".to_owned())];
        assert!(verify(4, &book, &moved).is_err(), "not where it was acknowledged");
    }
}
