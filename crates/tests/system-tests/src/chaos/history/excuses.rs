//! The only two excuses for a lost write. Each is a limit of `docs/GUARANTEES.md`, and needs evidence of its cause, in that partition and
//! at that time.
//!
//! * A record written with acks=1 that no consumer has read, if the broker that acknowledged it had an [`Outage`] before
//!   another record took its place.
//! * The end of a log as it was at a double power loss, if the third replica left the ISR: an [`Exposure`].
//!
//! An excused write counts as one of unknown outcome, and all checks run on what remains.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::{Event, Findings, History, Record, utc};

/// The topic that is written with acks=1. Each key names the broker that received the record.
pub const ACKS_1: &str = "acks1";
/// `offsets.topic.num.partitions`.
const OFFSETS_PARTITIONS: i32 = 3;
/// The limits of `docs/GUARANTEES.md` that excuse an [`Outage`] and an [`Exposure`].
const OUTAGE_LIMIT: &str = "Weaker acknowledgements";
const EXPOSURE_LIMIT: &str = "Too many storage faults";

/// A broker was killed, was stopped during another fault, or its session expired. All times count from 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    pub node: i32,
    pub from: Duration,
    /// The time by which the broker knew what had become of its leaderships.
    pub until: Duration,
}

/// Two replicas of a partition lost their unsynced data at `time`, and the third left the ISR before they were back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exposure {
    pub topic: String,
    pub partition: i32,
    pub time: Duration,
}

/// What happened in a round that Kafka does not guarantee to survive.
#[derive(Debug, Clone, Default)]
pub struct Incidents {
    pub outages: Vec<Outage>,
    pub exposures: Vec<Exposure>,
}

impl Incidents {
    /// The times of a partition's exposures.
    pub(super) fn exposed(&self, topic: &str, partition: i32) -> Vec<Duration> {
        let of_partition = self.exposures.iter().filter(|it| it.topic == topic && it.partition == partition);
        of_partition.map(|exposure| exposure.time).collect()
    }

    /// The times at which a group's partition of `__consumer_offsets` was exposed.
    pub(super) fn offsets_exposed(&self, group: &str) -> Vec<Duration> {
        let java_hash =
            group.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        self.exposed("__consumer_offsets", java_hash.checked_abs().unwrap_or(0) % OFFSETS_PARTITIONS)
    }
}

impl History {
    /// Moves the excusable losses from the history to the findings.
    pub(super) fn excuse_losses(&mut self, incidents: &Incidents, found: &mut Findings) {
        let excused = self.excusable(incidents, found);
        let mut records = Vec::new();
        for (index, record) in std::mem::take(&mut self.records).into_iter().enumerate() {
            if !excused.contains(&index) {
                records.push(record);
                continue;
            }
            self.excused_keys.insert((record.topic.clone(), record.key.clone()));
            if record.is_write() {
                records.push(Record { event: Event::Unknown, offset: -1, ..record });
            }
        }
        self.records = records;
    }

    /// Returns the indexes of the events that concern an excusably lost record.
    fn excusable(&self, incidents: &Incidents, found: &mut Findings) -> HashSet<usize> {
        let kept: HashSet<_> = self.records.iter().filter(|r| r.is_final()).map(Record::identity).collect();
        let read: HashSet<_> = self.with(Event::Read).map(Record::identity).collect();
        let survivors: Vec<&Record> =
            self.with(Event::Acked).filter(|r| kept.contains(&r.identity())).collect();
        let mut sent = HashMap::new();
        for write in self.records.iter().filter(|record| record.is_write()) {
            sent.entry(write.content()).or_insert(write.begin);
        }
        let deleted = self.deleted_below();
        let (mut excused, mut reported) = (HashSet::new(), HashSet::new());
        for (index, record) in self.records.iter().enumerate() {
            let start = deleted.get(&(&*record.topic, record.partition)).copied().unwrap_or(0);
            let is_lost = record.offset >= start && !kept.contains(&record.identity());
            let Some(&sent) = sent.get(&record.content()).filter(|_| is_lost) else { continue };
            // The first acknowledgement of a record that is still there, at this offset or a later one.
            let successors = survivors.iter().filter(|later| {
                later.topic == record.topic
                    && later.partition == record.partition
                    && later.offset >= record.offset
            });
            let replaced = successors.map(|later| later.end).min().unwrap_or(Duration::MAX);
            let explains = |outage: &&Outage| {
                let is_uncommitted = record.topic == ACKS_1 && !read.contains(&record.identity());
                let is_its_leader = record.key == format!("broker-{}", outage.node);
                is_uncommitted && is_its_leader && sent <= outage.until && outage.from <= replaced
            };
            let exposures = incidents.exposed(&record.topic, record.partition);
            let (list, reason) = if let Some(outage) = incidents.outages.iter().find(explains) {
                (
                    &mut found.unreplicated,
                    format!("the outage of its leader from {} (limit: {OUTAGE_LIMIT})", utc(outage.from)),
                )
            } else if let Some(time) = exposures.iter().find(|time| (sent..=replaced).contains(*time)) {
                (
                    &mut found.inconclusive,
                    format!("the double power loss at {} (limit: {EXPOSURE_LIMIT})", utc(*time)),
                )
            } else {
                continue;
            };
            excused.insert(index);
            if reported.insert(record.identity()) {
                list.push(format!("lost: {record}, sent at {}, with {reason}", utc(sent)));
            }
        }
        excused
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{checked, kinds};
    use super::*;

    /// The names of the failures and of the excused findings, with an exposure just after the event `after`.
    fn exposed(topic: &str, partition: i32, after: u64, events: &str) -> [Vec<String>; 2] {
        let time = Duration::from_millis(after * 1000 + 700);
        let exposures = vec![Exposure { topic: topic.into(), partition, time }];
        let found = checked(events, &Incidents { exposures, ..Incidents::default() });
        [kinds(&found.failures), kinds(&found.inconclusive)]
    }

    #[test]
    fn each_excuse_is_a_limit_of_the_guarantee() {
        let page = std::fs::read_to_string(crate::process::root().join("docs/GUARANTEES.md")).unwrap();
        for limit in [OUTAGE_LIMIT, EXPOSURE_LIMIT] {
            assert!(page.contains(&format!("| **{limit}**")), "docs/GUARANTEES.md has no limit \"{limit}\"");
        }
    }

    const LOST_END: &str = "acked sink 0 0 a 1 1; read sink 0 0 a 1 2; symptom truncated sink 0";

    #[test]
    fn double_power_loss_excuses_the_end_of_an_exposed_log() {
        assert_eq!(exposed("sink", 0, 2, LOST_END), [vec![], vec!["lost", "truncated"]]);
        let reused = "acked log 0 0 a 1 1; read log 0 0 a 1 2; acked log 0 0 b 2 1; read log 0 0 b 2 2; read log 0 0 b 2 0";
        assert_eq!(exposed("log", 0, 2, reused), [vec![], vec!["lost"]]);
        let copied = "acked middle 0 0 a 1 1; acked sink 0 0 a 2 2; read sink 0 0 a 2 0";
        assert_eq!(exposed("middle", 0, 2, copied), [vec![], vec!["chain-invented", "lost"]]);
    }

    #[test]
    fn double_power_loss_excuses_nothing_else() {
        assert_eq!(exposed("sink", 1, 2, LOST_END), [vec!["lost", "truncated"], vec![]], "another partition");
        assert_eq!(exposed("log", 0, 2, LOST_END), [vec!["lost", "truncated"], vec![]], "another topic");
        assert_eq!(exposed("sink", 0, 0, LOST_END)[0], ["lost"], "it was written afterwards");
        assert_eq!(exposed("sink", 0, 3, LOST_END)[0], ["truncated"], "the log was truncated before");
        let hole = "acked trimmed 0 0 a 1 1; acked trimmed 0 1 b 2 1; read trimmed 0 1 b 2 0";
        assert_eq!(exposed("trimmed", 0, 2, hole), [vec!["lost"], vec![]], "a later record survived");
        let other = format!("{LOST_END}; aborted sink 0 -1 b 2 1; read sink 0 1 b 2 2");
        assert_eq!(exposed("sink", 0, 2, &other)[0], ["aborted-read", "lost"]);
    }

    #[test]
    fn double_power_loss_excuses_only_the_commits_of_its_offsets_partition() {
        // The hash of "g" is 103.
        let events = "offset acked g 0 4; offset acked g 0 5; offset read g 0 4";
        let lost = vec!["offset-commit-lost"];
        assert_eq!(exposed("__consumer_offsets", 1, 2, events), [vec![], lost.clone()]);
        assert_eq!(exposed("__consumer_offsets", 0, 2, events), [lost.clone(), vec![]]);
        assert_eq!(exposed("__consumer_offsets", 1, 1, events), [lost, vec![]]);
    }

    #[test]
    fn acks_1_is_excused_only_by_an_outage_of_the_acknowledging_leader() {
        let is_excused = |node, from, until, second: &str| {
            let events = format!(
                "wait 1; acked acks1 0 0 broker-2 1 1; {second}; acked acks1 0 0 broker-3 2 1; read acks1 0 0 broker-3 2 0"
            );
            let outage = Outage { node, from: Duration::from_secs(from), until: Duration::from_secs(until) };
            let found = checked(&events, &Incidents { outages: vec![outage], ..Incidents::default() });
            assert_ne!(found.failures.is_empty(), found.unreplicated.is_empty(), "{found:?}");
            found.failures.is_empty()
        };
        assert!(is_excused(2, 3, 9, "wait 5"));
        assert!(is_excused(2, 1, 9, "wait 5"), "it did not know yet that it had been replaced");
        assert!(!is_excused(3, 3, 9, "wait 5"), "another broker");
        assert!(!is_excused(2, 0, 1, "wait 5"), "the outage was over");
        assert!(!is_excused(2, 12, 15, "wait 5"), "the record was lost before the outage");
        assert!(!is_excused(2, 3, 9, "read acks1 0 0 broker-2 1 2"), "the record was committed");
    }
}
