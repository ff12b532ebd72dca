//! Parses and checks the history that the workloads record. Each line is one event:
//!
//! ```text
//! EVENT TOPIC PARTITION OFFSET KEY VALUE PROCESS BEGIN END    a record; "-" for a tombstone
//! offset acked|unknown|read GROUP PARTITION OFFSET TIME       an offset commit or fetch
//! start acked|unknown|read TOPIC PARTITION OFFSET TIME        a DeleteRecords, or a log start offset
//! group GROUP COORDINATOR TIME STATE EPOCH TARGET_EPOCH ...   then ID EPOCH ASSIGNMENT TARGET of each member
//! end TOPIC PARTITION OFFSET                                  a high watermark after the last write
//! symptom NAME TOPIC PARTITION TIME                           a data loss that the client library noticed
//! error NAME: TEXT                                            another anomaly
//! finished                                                    the final read is complete
//! ```
//!
//! Times are microseconds since 1970. All reads are `read_committed`. Process 0 reads every topic from its start once
//! the cluster is healed.

mod deletions;
mod excuses;
mod stalls;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::cluster::checker::{self, Operation, Outcome, What};
pub use excuses::{ACKS_1, Exposure, Incidents, Outage};

const FINAL_READER: usize = 0;
const TOMBSTONE: &str = "-";
/// The compacted topic.
pub const TABLE: &str = "table";
/// The topic of the new idempotent producers. Each key is `PRODUCER-SEQUENCE`.
const FIRST_BATCHES: &str = "first";

/// The anomalies of a round. Each starts with its name and a colon.
#[derive(Debug, Default)]
pub struct Findings {
    /// These fail the round.
    pub failures: Vec<String>,
    /// Losses that an [`Exposure`] explains.
    pub inconclusive: Vec<String>,
    /// Records written with acks=1 that were lost in an [`Outage`].
    pub unreplicated: Vec<String>,
}

impl Findings {
    fn fail(&mut self, finding: String) {
        self.failures.push(finding);
    }

    fn fail_unless(&mut self, is_exposed: bool, finding: String) {
        if is_exposed { &mut self.inconclusive } else { &mut self.failures }.push(finding);
    }
}

/// Formats a time since 1970 as the logs do.
pub fn utc(time: Duration) -> String {
    let (seconds, millis) = (time.as_secs(), time.subsec_millis());
    format!("{:02}:{:02}:{:02}.{millis:03}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    /// The write was acknowledged, or its transaction committed.
    Acked,
    /// The write or the commit failed, and may have taken effect.
    Unknown,
    /// The producer never tried to commit the write's transaction.
    Aborted,
    Read,
    /// A ShareFetch response put the record into the client's buffer.
    Delivered,
    /// The same, after the member's previous acquisition of the record has expired, or was lost in a leader change.
    Reacquired,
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

    fn identity(&self) -> (i32, i64, (&str, &str, &str)) {
        (self.partition, self.offset, self.content())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}@{} {}={}", self.topic, self.partition, self.offset, self.key, self.value)
    }
}

/// A write or a read of a group's committed offset, or of a topic's log start offset.
#[derive(Debug)]
struct Offset {
    event: Event,
    /// The group or the topic.
    name: String,
    partition: i32,
    offset: i64,
    time: Duration,
}

#[derive(Debug)]
struct Symptom {
    name: String,
    topic: String,
    partition: i32,
    time: Duration,
}

/// The events of a round, in the order in which they completed.
#[derive(Debug, Default)]
pub struct History {
    records: Vec<Record>,
    offsets: Vec<Offset>,
    starts: Vec<Offset>,
    groups: Vec<stalls::Description>,
    symptoms: Vec<Symptom>,
    errors: Vec<String>,
    is_finished: bool,
    /// The topic and key of each record whose loss is excused.
    excused_keys: HashSet<(String, String)>,
    pub high_watermarks: BTreeMap<(String, i32), i64>,
}

fn event(word: &str) -> Result<Event> {
    Ok(match word {
        "acked" => Event::Acked,
        "unknown" => Event::Unknown,
        "aborted" => Event::Aborted,
        "read" => Event::Read,
        "delivered" => Event::Delivered,
        "reacquired" => Event::Reacquired,
        "accepted" => Event::Accepted,
        "unconfirmed" => Event::Unconfirmed,
        _ => bail!("unknown event"),
    })
}

fn time(word: &str) -> Result<Duration> {
    Ok(Duration::from_micros(word.parse()?))
}

impl History {
    /// Ignores an incomplete last line, because the workloads may still be running.
    pub fn parse(text: &str) -> Result<History> {
        let mut history = History::default();
        for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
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
            ["finished"] => self.is_finished = true,
            ["group", ref words @ ..] => self.groups.push(stalls::Description::parse(words)?),
            ["symptom", name, topic, partition, at] => self.symptoms.push(Symptom {
                name: name.to_owned(),
                topic: topic.to_owned(),
                partition: partition.parse()?,
                time: time(at)?,
            }),
            [kind @ ("offset" | "start"), word, name, partition, offset, at] => {
                let list = if kind == "offset" { &mut self.offsets } else { &mut self.starts };
                list.push(Offset {
                    event: event(word)?,
                    name: name.to_owned(),
                    partition: partition.parse()?,
                    offset: offset.parse()?,
                    time: time(at)?,
                });
            }
            [word, topic, partition, offset, key, value, process, begin, end] => self.records.push(Record {
                event: event(word)?,
                topic: topic.to_owned(),
                partition: partition.parse()?,
                offset: offset.parse()?,
                key: key.to_owned(),
                value: value.to_owned(),
                process: process.parse()?,
                begin: time(begin)?,
                end: time(end)?,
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

    /// The number of keys whose last record in the final read is no tombstone.
    pub fn live_keys(&self, topic: &str) -> usize {
        let last: HashMap<&str, &str> = self.final_reads(topic).map(|r| (&*r.key, &*r.value)).collect();
        last.values().filter(|value| **value != TOMBSTONE).count()
    }

    pub fn summary(&self) -> String {
        let count = |event| self.with(event).count();
        let written = self.with(Event::Acked).filter(|record| record.topic == TABLE).count();
        format!(
            "{} writes acknowledged, {} aborted, {} unknown, {} compacted away, {} through the chain, \
             {} share accepts, {} offset commits, {} new producers, {} DeleteRecords, {} records deleted, \
             {} group descriptions, {} over HTTP",
            count(Event::Acked),
            count(Event::Aborted),
            count(Event::Unknown),
            written.saturating_sub(self.final_reads(TABLE).count()),
            self.final_reads("sink").count(),
            count(Event::Accepted),
            self.offsets.iter().filter(|offset| offset.event == Event::Acked).count(),
            self.final_reads(FIRST_BATCHES).filter(|record| record.key.ends_with("-0")).count(),
            self.starts.iter().filter(|start| start.event == Event::Acked).count(),
            self.deleted_below().values().sum::<i64>(),
            self.groups.len(),
            self.final_reads("web").count(),
        )
    }

    /// Returns the history without its excused losses, and every anomaly. Without the final read, it runs only the
    /// checks that do not need it.
    pub fn check(mut self, incidents: &Incidents) -> (History, Findings) {
        let mut found = Findings { failures: self.errors.clone(), ..Findings::default() };
        for Symptom { name, topic, partition, time } in &self.symptoms {
            let is_exposed = incidents.exposed(topic, *partition).iter().any(|exposed| exposed <= time);
            let finding = format!("{name}: a client noticed a loss in {topic}-{partition} at {}", utc(*time));
            found.fail_unless(is_exposed, finding);
        }
        self.check_offsets(incidents, &mut found);
        self.check_deletions(&mut found);
        self.check_groups(&mut found);
        if self.is_finished {
            self.excuse_losses(incidents, &mut found);
            self.check_reads(&mut found);
            self.check_durability(&mut found);
            self.check_log(&mut found);
            self.check_first_batches(&mut found);
            self.check_chain(&mut found);
            self.check_table(&mut found);
            self.check_share_group(&mut found);
        }
        (self, found)
    }

    /// Only records that may have been committed are read, and each offset holds one record for all clients.
    fn check_reads(&self, found: &mut Findings) {
        let writes = || self.records.iter().filter(|record| record.is_write());
        let written: HashSet<_> = writes().map(Record::content).collect();
        let visible: HashSet<_> =
            writes().filter(|w| w.event != Event::Aborted).map(Record::content).collect();
        for read in self.with(Event::Read).filter(|read| !visible.contains(&read.content())) {
            let name = if written.contains(&read.content()) { "aborted-read" } else { "never-written" };
            found.fail(format!("{name}: process {} read {read}", read.process));
        }
        let (mut at_place, mut with_content) = (HashMap::new(), HashMap::new());
        for record in self.records.iter().filter(|record| record.offset >= 0) {
            let first: &Record = at_place.entry(record.place()).or_insert(record);
            if first.content() != record.content() {
                found.fail(format!("offset-reused: {first} and {record}"));
            }
            let first: &Record = with_content.entry(record.content()).or_insert(record);
            if first.place() != record.place() && record.value != TOMBSTONE {
                found.fail(format!("duplicate: {first} and {record}"));
            }
        }
    }

    /// Without compaction or a deletion, every record that was acknowledged or read is still there at the end.
    fn check_durability(&self, found: &mut Findings) {
        let mut kept: HashSet<_> =
            self.records.iter().filter(|r| r.is_final()).map(Record::content).collect();
        let deleted = self.deleted_below();
        for record in self.with(Event::Acked).chain(self.with(Event::Read)) {
            let start = deleted.get(&(&*record.topic, record.partition)).copied().unwrap_or(0);
            let may_be_gone = record.topic == TABLE || (0..start).contains(&record.offset);
            if !may_be_gone && kept.insert(record.content()) {
                let (event, time) = (record.event, utc(record.end));
                found.fail(format!("lost: {record} ({event:?} at {time}) is missing from the final read"));
            }
        }
    }

    /// The order of the idempotent writes and their reads, by the checker of `cluster-history`.
    fn check_log(&self, found: &mut Findings) {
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
        found.failures.extend(checker::anomalies(&log.filter_map(operation).collect::<Vec<_>>()));
    }

    /// The log has each new producer's batches from its first one on, without a gap. librdkafka takes the
    /// acknowledgement of a batch for that of all earlier ones, and a retry cannot fill a gap.
    fn check_first_batches(&self, found: &mut Findings) {
        let mut next: HashMap<&str, u32> = HashMap::new();
        for record in self.final_reads(FIRST_BATCHES) {
            let (producer, sequence) = record.key.split_once('-').unwrap_or_default();
            let (expected, sequence) =
                (next.entry(producer).or_default(), sequence.parse().unwrap_or(u32::MAX));
            if sequence != *expected {
                found.fail(format!("batch-overtaken: {record} is stored in place of sequence {expected}"));
            }
            *expected = sequence.saturating_add(1);
        }
    }

    /// Each stage of the chain copies every key exactly once and in order.
    fn check_chain(&self, found: &mut Findings) {
        let is_excused = |topic: &str, key: &str| self.excused_keys.contains(&(topic.into(), key.into()));
        for (from, to) in [("source", "middle"), ("middle", "sink")] {
            let inputs: HashMap<&str, &Record> =
                self.final_reads(from).map(|r| (r.key.as_str(), r)).collect();
            let (mut copied, mut positions) = (HashSet::new(), HashMap::new());
            for output in self.final_reads(to) {
                let Some(input) = inputs.get(output.key.as_str()) else {
                    let finding = format!("chain-invented: {output} has no input in {from}");
                    found.fail_unless(is_excused(from, &output.key), finding);
                    continue;
                };
                if !copied.insert(output.key.as_str()) {
                    found.fail(format!("chain-duplicate: {input} was copied again to {output}"));
                } else if positions.insert(input.partition, input.offset) > Some(input.offset) {
                    found.fail(format!("chain-reordered: {input} was copied after a later record"));
                }
            }
            // The chain is drained only of the records that the producer knows of.
            let acked = self.with(Event::Acked).filter(|record| record.topic == "source");
            for record in
                acked.filter(|r| inputs.contains_key(r.key.as_str()) && !copied.contains(r.key.as_str()))
            {
                let finding = format!("chain-skipped: {record} reached {from} but not {to}");
                found.fail_unless(is_excused(to, &record.key), finding);
            }
        }
    }

    /// Each key of the compacted topic ends with its last write that was acknowledged or read, or with a later one of
    /// unknown outcome. Every key has one writer.
    fn check_table(&self, found: &mut Findings) {
        let mut allowed: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        let read = self.with(Event::Read).filter(|record| record.value != TOMBSTONE);
        let read: HashSet<_> = read.map(Record::content).collect();
        for write in self.records.iter().filter(|record| record.topic == TABLE && record.is_write()) {
            let values = allowed.entry(&write.key).or_insert_with(|| vec![TOMBSTONE]);
            match write.event {
                Event::Acked => *values = vec![&write.value],
                Event::Unknown if read.contains(&write.content()) => *values = vec![&write.value],
                Event::Unknown => values.push(&write.value),
                _ => {}
            }
        }
        let table: HashMap<&str, &str> = self.final_reads(TABLE).map(|r| (&*r.key, &*r.value)).collect();
        for (key, values) in allowed {
            let value = table.get(key).copied().unwrap_or(TOMBSTONE);
            if !values.contains(&value) {
                found.fail(format!("table-wrong: {key} ends as {value}, expected one of {values:?}"));
            }
        }
    }

    /// The share group gets every record, and at most one acceptance of a record succeeds.
    ///
    /// A member that prefetches can reacquire a record before it accepts its first copy. It then repeats that acceptance
    /// for the second copy, which has no effect and does not count.
    fn check_share_group(&self, found: &mut Findings) {
        let mut accepted = HashSet::new();
        // The member that may hold two copies of each record.
        let mut holders = HashMap::new();
        for record in &self.records {
            let (content, member) = (record.content(), record.process);
            match record.event {
                Event::Reacquired if !accepted.contains(&content) => _ = holders.insert(content, member),
                Event::Reacquired | Event::Delivered => _ = holders.remove(&content),
                Event::Accepted => {
                    let is_holder = holders.get(&content) == Some(&member);
                    if !is_holder {
                        holders.remove(&content);
                    }
                    if !accepted.insert(content) && !is_holder {
                        found.fail(format!("share-accepted-twice: {record}"));
                    }
                }
                _ => {}
            }
        }
        accepted.extend(self.with(Event::Unconfirmed).map(Record::content));
        for record in
            self.with(Event::Acked).filter(|r| r.topic == "queue" && !accepted.contains(&r.content()))
        {
            found.fail(format!(
                "share-undelivered: {record} was never delivered, or not again after its release"
            ));
        }
    }

    /// A fetch returns the last acknowledged commit, or one of unknown outcome, which may arrive once at any later time.
    fn check_offsets(&self, incidents: &Incidents, found: &mut Findings) {
        let (mut stored, mut unknown) = (HashMap::new(), HashSet::new());
        for Offset { event, name: group, partition, offset, time } in &self.offsets {
            let (expected, since) = *stored.entry((group, partition)).or_insert((-1, Duration::ZERO));
            match event {
                Event::Unknown => {
                    unknown.insert((group, partition, offset));
                    continue;
                }
                Event::Acked => {}
                _ if *offset == expected => continue,
                _ if unknown.remove(&(group, partition, offset)) => {}
                _ => found.fail_unless(
                    incidents.offsets_exposed(group).iter().any(|exposed| (since..=*time).contains(exposed)),
                    format!(
                        "offset-commit-lost: {group} has {offset} for partition {partition} at {}, after committing {expected}",
                        utc(*time)
                    ),
                ),
            }
            stored.insert((group, partition), (*offset, *time));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a finished history. Events are separated by semicolons, and get their times here: the first begins after
    /// one second, and each takes one. `wait N` takes N seconds.
    pub(super) fn checked(events: &str, incidents: &Incidents) -> Findings {
        let (mut text, mut second) = (String::new(), 1);
        for event in events.split(';').map(str::trim) {
            match event.split_whitespace().collect::<Vec<_>>()[..] {
                ["wait", seconds] => second += seconds.parse::<u64>().unwrap() - 1,
                ["error", ..] => text += &format!("{event}\n"),
                ["offset" | "start" | "symptom", ..] => text += &format!("{event} {second}000000\n"),
                _ => text += &format!("{event} {second}000000 {second}500000\n"),
            }
            second += 1;
        }
        History::parse(&(text + "finished\n")).unwrap().check(incidents).1
    }

    /// The distinct names of the findings, sorted.
    pub(super) fn kinds(findings: &[String]) -> Vec<String> {
        let mut names: Vec<String> = findings.iter().map(|it| it.split(':').next().unwrap().into()).collect();
        names.sort();
        names.dedup();
        names
    }

    pub(super) fn names(events: &str) -> Vec<String> {
        kinds(&checked(events, &Incidents::default()).failures)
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
            "unknown first 0 -1 7-0 1 1; unknown first 0 -1 7-1 2 1; acked first 0 1 8-0 3 1;
             read first 0 0 7-0 1 0; read first 0 1 8-0 3 0",
        ] {
            assert_eq!(names(events), [""; 0], "{events}");
        }
    }

    #[test]
    fn a_member_repeats_an_acceptance_only_for_a_copy_that_it_already_had() {
        let check = |steps: &str| {
            let steps = steps.replace('@', " queue 0 0 a 1 ");
            names(&format!("acked queue 0 0 a 1 1; {steps}; read queue 0 0 a 1 0"))
        };
        assert_eq!(check("delivered@2; reacquired@2; accepted@2; accepted@2"), [""; 0]);
        for steps in [
            "delivered@2; delivered@2; accepted@2; accepted@2",
            "delivered@2; accepted@2; reacquired@2; accepted@2",
            "delivered@2; reacquired@2; accepted@2; delivered@2; accepted@2",
            "delivered@3; delivered@2; reacquired@2; accepted@2; accepted@3",
            "delivered@3; delivered@2; reacquired@2; accepted@3; accepted@2",
        ] {
            assert_eq!(check(steps), ["share-accepted-twice"], "{steps}");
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
            (
                "offset-commit-lost",
                "offset unknown g 0 4; offset read g 0 4; offset acked g 0 5; offset read g 0 4",
            ),
            (
                "offset-commit-lost",
                "offset acked g 0 4; offset unknown g 0 5; offset read g 0 5; offset read g 0 4",
            ),
            ("table-wrong", "unknown table 0 -1 a 1 1; read table 0 0 a 1 2"),
            (
                "batch-overtaken",
                "unknown first 0 -1 7-0 1 1; acked first 0 0 7-1 2 1; read first 0 0 7-1 2 0",
            ),
            (
                "batch-overtaken",
                "acked first 0 0 7-0 1 1; unknown first 0 -1 7-2 3 1; read first 0 0 7-0 1 0; read first 0 1 7-2 3 0",
            ),
            ("lost", "acked acks1 0 0 broker-1 1 1"),
            ("truncated", "symptom truncated log 0"),
            ("stuck", "error stuck: text"),
        ] {
            assert!(names(events).iter().any(|found| found == name), "{name} in {:?}", names(events));
        }
    }
}
