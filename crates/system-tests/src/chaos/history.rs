//! Parses and checks the history that the workloads record. Each line is one event:
//!
//! ```text
//! EVENT TOPIC PARTITION OFFSET KEY VALUE PROCESS BEGIN END    a record; times in microseconds, "-" for a tombstone
//! offset acked|unknown|read GROUP PARTITION OFFSET            an offset commit or fetch
//! end TOPIC PARTITION OFFSET                                  a high watermark after the last write
//! error NAME: TEXT                                            an anomaly that the client library noticed
//! ```
//!
//! All reads are `read_committed`. Process 0 reads every topic from its start once the cluster is healed.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::cluster::checker::{self, Operation, Outcome, What};

const FINAL_READER: usize = 0;
const TOMBSTONE: &str = "-";
/// The compacted topic.
pub const TABLE: &str = "table";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    /// The write was acknowledged, or its transaction committed.
    Acked,
    /// The write or the commit failed, and may have taken effect.
    Unknown,
    /// The producer never tried to commit the write's transaction.
    Aborted,
    Read,
    /// A share consumer accepted the record, and the broker confirmed that.
    Accepted,
    /// A share consumer accepted the record without a confirmation.
    Unconfirmed,
}

#[derive(Debug)]
struct Record {
    event: Event,
    topic: String,
    partition: i32,
    /// Negative if unknown.
    offset: i64,
    key: String,
    value: String,
    process: usize,
    begin: Duration,
    end: Duration,
}

impl Record {
    fn is_write(&self) -> bool {
        matches!(self.event, Event::Acked | Event::Unknown | Event::Aborted)
    }

    fn is_final(&self) -> bool {
        self.event == Event::Read && self.process == FINAL_READER
    }

    fn place(&self) -> (&str, i32, i64) {
        (&self.topic, self.partition, self.offset)
    }

    fn content(&self) -> (&str, &str, &str) {
        (&self.topic, &self.key, &self.value)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}@{} {}={}", self.topic, self.partition, self.offset, self.key, self.value)
    }
}

#[derive(Debug)]
struct GroupOffset {
    event: Event,
    group: String,
    partition: i32,
    offset: i64,
}

/// The events of a round, in the order in which they completed.
#[derive(Debug, Default)]
pub struct History {
    records: Vec<Record>,
    offsets: Vec<GroupOffset>,
    errors: Vec<String>,
    pub high_watermarks: BTreeMap<(String, i32), i64>,
}

fn event(word: &str) -> Result<Event> {
    Ok(match word {
        "acked" => Event::Acked,
        "unknown" => Event::Unknown,
        "aborted" => Event::Aborted,
        "read" => Event::Read,
        "accepted" => Event::Accepted,
        "unconfirmed" => Event::Unconfirmed,
        _ => bail!("unknown event"),
    })
}

impl History {
    pub fn parse(text: &str) -> Result<History> {
        let mut history = History::default();
        for line in text.lines() {
            history.add(line).with_context(|| format!("invalid line in the history: {line}"))?;
        }
        Ok(history)
    }

    fn add(&mut self, line: &str) -> Result<()> {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["error", ref text @ ..] => self.errors.push(text.join(" ")),
            ["end", topic, partition, offset] => {
                self.high_watermarks.insert((topic.to_owned(), partition.parse()?), offset.parse()?);
            }
            ["offset", word, group, partition, offset] => self.offsets.push(GroupOffset {
                event: event(word)?,
                group: group.to_owned(),
                partition: partition.parse()?,
                offset: offset.parse()?,
            }),
            [word, topic, partition, offset, key, value, process, begin, end] => self.records.push(Record {
                event: event(word)?,
                topic: topic.to_owned(),
                partition: partition.parse()?,
                offset: offset.parse()?,
                key: key.to_owned(),
                value: value.to_owned(),
                process: process.parse()?,
                begin: Duration::from_micros(begin.parse()?),
                end: Duration::from_micros(end.parse()?),
            }),
            _ => bail!("wrong number of fields"),
        }
        Ok(())
    }

    fn with(&self, event: Event) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(move |record| record.event == event)
    }

    fn final_reads<'h>(&'h self, topic: &'h str) -> impl Iterator<Item = &'h Record> {
        self.records.iter().filter(move |record| record.is_final() && record.topic == topic)
    }

    pub fn summary(&self) -> String {
        let count = |event| self.with(event).count();
        let written = self.with(Event::Acked).filter(|record| record.topic == TABLE).count();
        format!(
            "{} writes acknowledged, {} aborted, {} unknown, {} compacted away, {} through the chain, \
             {} share accepts, {} offset commits",
            count(Event::Acked),
            count(Event::Aborted),
            count(Event::Unknown),
            written.saturating_sub(self.final_reads(TABLE).count()),
            self.final_reads("sink").count(),
            count(Event::Accepted),
            self.offsets.iter().filter(|offset| offset.event == Event::Acked).count(),
        )
    }

    /// Returns every anomaly, each starting with its name.
    pub fn check(&self) -> Vec<String> {
        let mut found = self.errors.clone();
        self.check_reads(&mut found);
        self.check_durability(&mut found);
        self.check_log(&mut found);
        self.check_chain(&mut found);
        self.check_table(&mut found);
        self.check_share_group(&mut found);
        self.check_offsets(&mut found);
        found
    }

    /// Only records that may have been committed are read, and each offset holds one record for all clients.
    fn check_reads(&self, found: &mut Vec<String>) {
        let writes = || self.records.iter().filter(|record| record.is_write());
        let written: HashSet<_> = writes().map(Record::content).collect();
        let visible: HashSet<_> =
            writes().filter(|w| w.event != Event::Aborted).map(Record::content).collect();
        for read in self.with(Event::Read).filter(|read| !visible.contains(&read.content())) {
            let name = if written.contains(&read.content()) { "aborted-read" } else { "never-written" };
            found.push(format!("{name}: process {} read {read}", read.process));
        }
        let (mut at_place, mut with_content) = (HashMap::new(), HashMap::new());
        for record in self.records.iter().filter(|record| record.offset >= 0) {
            let first: &Record = at_place.entry(record.place()).or_insert(record);
            if first.content() != record.content() {
                found.push(format!("offset-reused: {first} and {record}"));
            }
            let first: &Record = with_content.entry(record.content()).or_insert(record);
            if first.place() != record.place() && record.value != TOMBSTONE {
                found.push(format!("duplicate: {first} and {record}"));
            }
        }
    }

    /// Without compaction, every record that was acknowledged or read is still there at the end.
    fn check_durability(&self, found: &mut Vec<String>) {
        let mut kept: HashSet<_> =
            self.records.iter().filter(|r| r.is_final()).map(Record::content).collect();
        for record in self.with(Event::Acked).chain(self.with(Event::Read)) {
            if record.topic != TABLE && kept.insert(record.content()) {
                found.push(format!("lost: {record} ({:?}) is missing from the final read", record.event));
            }
        }
    }

    /// The order of the idempotent writes and their reads, by the checker of `cluster-history`.
    fn check_log(&self, found: &mut Vec<String>) {
        let operation = |record: &Record| {
            let value = record.value.parse().ok()?;
            let what = match record.event {
                Event::Acked => {
                    What::Send { value, outcome: Outcome::Taken(Some(record.offset).filter(|at| *at >= 0)) }
                }
                Event::Read => What::Poll { records: vec![(record.offset, value)] },
                _ => What::Send { value, outcome: Outcome::Unknown },
            };
            let Record { process, partition, begin, end, .. } = *record;
            Some(Operation { process, partition, begin, end, what })
        };
        let log = self.records.iter().filter(|record| record.topic == "log");
        found.extend(checker::anomalies(&log.filter_map(operation).collect::<Vec<_>>()));
    }

    /// Each stage of the chain copies every key exactly once and in order.
    fn check_chain(&self, found: &mut Vec<String>) {
        for (from, to) in [("source", "middle"), ("middle", "sink")] {
            let inputs: HashMap<&str, &Record> =
                self.final_reads(from).map(|r| (r.key.as_str(), r)).collect();
            let (mut copied, mut positions) = (HashSet::new(), HashMap::new());
            for output in self.final_reads(to) {
                let Some(input) = inputs.get(output.key.as_str()) else {
                    found.push(format!("chain-invented: {output} has no input in {from}"));
                    continue;
                };
                if !copied.insert(output.key.as_str()) {
                    found.push(format!("chain-duplicate: {input} was copied again to {output}"));
                } else if positions.insert(input.partition, input.offset) > Some(input.offset) {
                    found.push(format!("chain-reordered: {input} was copied after a later record"));
                }
            }
            // The chain is drained only of the records that the producer knows of.
            let acked = self.with(Event::Acked).filter(|record| record.topic == "source");
            for record in
                acked.filter(|r| inputs.contains_key(r.key.as_str()) && !copied.contains(r.key.as_str()))
            {
                found.push(format!("chain-skipped: {record} reached {from} but not {to}"));
            }
        }
    }

    /// Each key of the compacted topic ends with its last acknowledged write, or with a later one of unknown outcome.
    /// Every key has one writer.
    fn check_table(&self, found: &mut Vec<String>) {
        let mut allowed: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for write in self.records.iter().filter(|record| record.topic == TABLE && record.is_write()) {
            let values = allowed.entry(&write.key).or_insert_with(|| vec![TOMBSTONE]);
            match write.event {
                Event::Acked => *values = vec![&write.value],
                Event::Unknown => values.push(&write.value),
                _ => {}
            }
        }
        let table: HashMap<&str, &str> = self.final_reads(TABLE).map(|r| (&*r.key, &*r.value)).collect();
        for (key, values) in allowed {
            let value = table.get(key).copied().unwrap_or(TOMBSTONE);
            if !values.contains(&value) {
                found.push(format!("table-wrong: {key} ends as {value}, expected one of {values:?}"));
            }
        }
    }

    /// The share group gets every record, and at most one acceptance of a record succeeds.
    fn check_share_group(&self, found: &mut Vec<String>) {
        let mut accepted = HashSet::new();
        for record in self.with(Event::Accepted).filter(|record| !accepted.insert(record.content())) {
            found.push(format!("share-accepted-twice: {record}"));
        }
        accepted.extend(self.with(Event::Unconfirmed).map(Record::content));
        for record in
            self.with(Event::Acked).filter(|r| r.topic == "queue" && !accepted.contains(&r.content()))
        {
            found.push(format!(
                "share-undelivered: {record} was never delivered, or not again after its release"
            ));
        }
    }

    /// A fetch returns the last acknowledged commit, or one of unknown outcome, which may arrive at any later time.
    fn check_offsets(&self, found: &mut Vec<String>) {
        let (mut acked, mut unknown) = (HashMap::new(), HashSet::new());
        for GroupOffset { event, group, partition, offset } in &self.offsets {
            let expected = acked.entry((group, partition)).or_insert(-1);
            match event {
                Event::Acked => *expected = *offset,
                Event::Unknown => drop(unknown.insert((group, partition, offset))),
                _ if offset == expected || unknown.contains(&(group, partition, offset)) => {}
                _ => found.push(format!(
                    "offset-commit-lost: {group} has {offset} for partition {partition} after committing {expected}"
                )),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names of the anomalies. Events are separated by semicolons, and records get their times here.
    fn names(events: &str) -> Vec<String> {
        let line = |(time, event): (usize, &str)| match event.split_whitespace().count() {
            7 => format!("{} {1}0 {1}5\n", event.trim(), time + 1),
            _ => format!("{}\n", event.trim()),
        };
        let history = History::parse(&events.split(';').enumerate().map(line).collect::<String>()).unwrap();
        history.check().iter().map(|finding| finding.split(':').next().unwrap().to_owned()).collect()
    }

    const SOURCE: &str =
        "acked source 0 0 a 1 1; acked source 0 1 b 2 1; read source 0 0 a 1 0; read source 0 1 b 2 0";

    #[test]
    fn valid_histories_have_no_anomaly() {
        for events in [
            "acked log 0 0 a 1 1; unknown log 0 -1 b 2 1; unknown log 0 -1 c 3 1; read log 0 0 a 1 0; read log 0 1 c 3 0",
            "acked source 0 0 a 1 1; aborted middle 0 -1 a 2 2; unknown middle 0 -1 a 3 2; acked sink 0 0 a 4 3;
             read source 0 0 a 1 0; read middle 0 2 a 3 0; read sink 0 0 a 4 0",
            "acked table 0 0 a 1 1; acked table 0 1 a 2 1; aborted table 0 -1 a 3 1; read table 0 1 a 2 0",
            "acked table 0 0 a 1 1; acked table 0 1 a - 1; acked table 0 2 a - 1",
            "acked table 0 0 a 1 1; unknown table 0 -1 a 2 1; read table 0 1 a 2 0",
            "acked queue 0 0 a 1 1; unconfirmed queue 0 0 a 1 2; accepted queue 0 0 a 1 3; read queue 0 0 a 1 0",
            "offset read g 0 -1; offset unknown g 0 4; offset acked g 0 5; offset read g 0 5; offset read g 0 4",
        ] {
            assert_eq!(names(events), [""; 0], "{events}");
        }
    }

    #[test]
    fn each_anomaly_is_detected() {
        let chain = |rest: &str| format!("{SOURCE}; {rest}");
        let (repeated, swapped) = (
            chain(
                "acked middle 0 0 a 3 2; acked middle 0 1 a 4 2; read middle 0 0 a 3 0; read middle 0 1 a 4 0",
            ),
            chain(
                "acked middle 0 0 b 3 2; acked middle 0 1 a 4 2; read middle 0 0 b 3 0; read middle 0 1 a 4 0",
            ),
        );
        for (name, events) in [
            ("lost", "acked log 0 0 a 1 1; read log 0 0 a 1 2"),
            ("lost", "unknown sink 0 -1 a 1 1; read sink 0 0 a 1 2"),
            ("duplicate", "acked source 0 0 a 1 1; read source 0 0 a 1 0; read source 0 1 a 1 0"),
            ("offset-reused", "acked table 0 0 a 1 1; acked table 0 0 b 2 1"),
            ("aborted-read", "aborted table 0 -1 a 1 1; read table 0 0 a 1 2"),
            ("never-written", "read queue 0 0 a 1 2"),
            ("nonmonotonic-send", "acked log 0 1 a 1 1; acked log 0 0 b 2 1"),
            ("chain-skipped", SOURCE),
            ("chain-duplicate", &repeated),
            ("chain-reordered", &swapped),
            ("chain-invented", "acked sink 0 0 a 1 1; read sink 0 0 a 1 0"),
            ("table-wrong", "acked table 0 0 a 1 1"),
            ("table-wrong", "acked table 0 0 a 1 1; acked table 0 1 a - 1; read table 0 0 a 1 0"),
            ("share-accepted-twice", "accepted queue 0 0 a 1 2; accepted queue 0 0 a 1 3"),
            ("share-undelivered", "acked queue 0 0 a 1 1; read queue 0 0 a 1 2; read queue 0 0 a 1 0"),
            ("offset-commit-lost", "offset acked g 0 4; offset acked g 0 5; offset read g 0 4"),
            ("truncated", "error truncated: text"),
        ] {
            assert!(names(events).iter().any(|found| found == name), "{name} in {:?}", names(events));
        }
    }
}
