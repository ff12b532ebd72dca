//! A workload for share groups (KIP-932). Whichever consumers or nodes fail, every record must be
//! acknowledged exactly once and never be delivered after that.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::peers;
use crate::programs::{self, Java, Librdkafka, Program};

pub const TOPIC: &str = "orders";
pub const GROUP: &str = "workers";
pub const PARTITIONS: i32 = 3;
/// Delivery states, as the share coordinator stores them.
const ACKNOWLEDGED: i64 = 2;
const ARCHIVING: i64 = 3;
const ARCHIVED: i64 = 4;
const LIMIT: Duration = Duration::from_secs(180);
/// Short record locks and session timeouts.
pub const SHORT: [(&str, &str); 6] = [
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.record.lock.duration.ms", "6000"),
    ("group.share.min.session.timeout.ms", "4000"),
    ("group.share.session.timeout.ms", "4000"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
];

/// Longer locks and a higher delivery limit, for tests that kill nodes. On a busy machine a member can hold a
/// record for seconds; its lock must not expire so often that the record is archived.
pub const PATIENT: [(&str, &str); 2] =
    [("group.share.record.lock.duration.ms", "20000"), ("group.share.delivery.count.limit", "10")];

/// Sets `share.auto.offset.reset=earliest` for a group.
pub fn earliest(bootstrap: &str, group: &str) -> Result<()> {
    let words = [
        "--bootstrap-server",
        bootstrap,
        "--alter",
        "--entity-type",
        "groups",
        "--entity-name",
        group,
        "--add-config",
        "share.auto.offset.reset=earliest",
    ];
    programs::tool("kafka-configs", &words).map(drop)
}

/// A producer, and members of [`GROUP`] that read what it writes.
pub struct ShareMembers {
    dir: PathBuf,
    bootstrap: String,
    producer: Librdkafka,
    members: Vec<Member>,
}

impl ShareMembers {
    /// Starts two members of the reference release and one of 4.4. [`TOPIC`] must exist, and `dir` must
    /// contain the nodes' directories.
    pub fn start(dir: &Path, bootstrap: &str) -> Result<ShareMembers> {
        let (usual, newer) = (Java::of("groups", "Members")?, peers::streams_jars_of("4.4.0")?);
        let newer = usual.running_with(newer);
        earliest(bootstrap, GROUP)?;
        let producer = Librdkafka::produce(dir, bootstrap, TOPIC, "p")?;
        let mut members = Vec::new();
        for (name, java) in [("member-1", &usual), ("member-2", &usual), ("member-3", &newer)] {
            let book = dir.join(format!("{name}.book"));
            let command = java.command(bootstrap, &["share", TOPIC, GROUP, &book.display().to_string()]);
            members.push(Member { program: Some(Program::start(dir, name, command)?), book });
        }
        Ok(ShareMembers { dir: dir.to_owned(), bootstrap: bootstrap.to_owned(), producer, members })
    }

    /// Kills the first member with SIGKILL.
    pub fn kill_one(&mut self) -> Result<()> {
        self.members[0].program.take().context("a member")?.kill()
    }

    /// Waits until the running members have acknowledged new records of every partition.
    pub fn go_on(&mut self) -> Result<()> {
        let members = &mut self.members;
        let before: BTreeSet<PartitionOffset> =
            members.iter().flat_map(Member::acknowledged).map(|it| it.0).collect();
        programs::until("new acknowledgements in every partition", LIMIT, || {
            for program in members.iter_mut().filter_map(|member| member.program.as_mut()) {
                program.works()?;
            }
            let done = members.iter().flat_map(Member::acknowledged).map(|it| it.0);
            let partitions: BTreeSet<i32> = done.filter(|it| !before.contains(it)).map(|it| it.0).collect();
            ensure!(partitions.len() == PARTITIONS as usize, "only of {partitions:?}");
            Ok(true)
        })
    }

    /// Waits until every record is acknowledged, stops the workload and returns a summary.
    pub fn end(self) -> Result<String> {
        let ShareMembers { dir, bootstrap, mut producer, mut members } = self;
        producer.works()?;
        producer.end()?;
        let written = programs::read_all(&bootstrap, TOPIC)?;
        let places: BTreeSet<PartitionOffset> = written.values().flatten().copied().collect();
        programs::until("all records acknowledged", LIMIT, || {
            let done: BTreeSet<PartitionOffset> =
                members.iter().flat_map(Member::acknowledged).map(|it| it.0).collect();
            let unheard = &places - &done;
            if unheard.is_empty() {
                return Ok(true);
            }
            // A member that is killed, or loses its broker, may never learn that its acknowledgement
            // succeeded.
            let stored = Stored::read(&dir)?;
            let lacking = &unheard - &stored.acknowledged;
            let mut reasons: BTreeMap<String, usize> = BTreeMap::new();
            lacking.iter().for_each(|place| *reasons.entry(stored.why(place)).or_default() += 1);
            ensure!(
                lacking.is_empty(),
                "{} of {} records were never acknowledged, starting with {:?}: {reasons:?}",
                lacking.len(),
                places.len(),
                lacking.first()
            );
            Ok(true)
        })?;
        for member in &mut members {
            if let Some(program) = member.program.take() {
                program.end(false)?;
            }
        }
        let mut ended: BTreeMap<PartitionOffset, i64> = BTreeMap::new();
        for (place, at) in members.iter().flat_map(Member::acknowledged) {
            ensure!(ended.insert(place, at).is_none(), "{place:?} was acknowledged twice");
        }
        let mut again = 0;
        for (place, at, count) in members.iter().flat_map(Member::given) {
            again += usize::from(count > 1);
            if let Some(end) = ended.get(&place) {
                ensure!(at <= *end, "{place:?} was redelivered {} ms after it was acknowledged", at - end);
            }
        }
        Ok(format!("{} records, {again} redelivered", places.len()))
    }
}

/// A partition and an offset.
type PartitionOffset = (i32, i64);

/// The group's state, as stored by the share coordinators.
#[derive(Debug, Default, PartialEq)]
struct Stored {
    acknowledged: BTreeSet<PartitionOffset>,
    /// Archived records, with their delivery counts.
    given_up: BTreeMap<PartitionOffset, i64>,
    /// The start offset of each partition.
    starts: BTreeMap<i32, i64>,
}

impl Stored {
    /// Reads the logs of all nodes.
    fn read(dir: &Path) -> Result<Stored> {
        let mut logs = Vec::new();
        for node in fs::read_dir(dir)?.flatten() {
            for partition in fs::read_dir(node.path().join("data")).into_iter().flatten().flatten() {
                if partition.file_name().to_string_lossy().starts_with("__share_group_state-") {
                    logs.push(partition.path().join("00000000000000000000.log").display().to_string());
                }
            }
        }
        let words = ["--share-group-state-decoder", "--files", &logs.join(",")];
        Stored::of(&programs::tool("kafka-dump-log", &words)?)
    }

    /// Parses the output of `kafka-dump-log`.
    fn of(dumped: &str) -> Result<Stored> {
        let mut stored = Stored::default();
        for (key, payload) in dumped.lines().filter_map(programs::dumped_record) {
            let (key, payload): (Value, Value) = (serde_json::from_str(key)?, serde_json::from_str(payload)?);
            let partition = key["data"]["partition"].as_i64().context("a partition")? as i32;
            let number = |of: &Value, name: &str| of[name].as_i64().unwrap_or(-1);
            let start = stored.starts.entry(partition).or_insert(-1);
            *start = number(&payload["data"], "startOffset").max(*start);
            for batch in payload["data"]["stateBatches"].as_array().into_iter().flatten() {
                let offsets = number(batch, "firstOffset")..=number(batch, "lastOffset");
                let places = offsets.map(|offset| (partition, offset));
                match number(batch, "deliveryState") {
                    ACKNOWLEDGED => stored.acknowledged.extend(places),
                    ARCHIVING | ARCHIVED => {
                        let deliveries = number(batch, "deliveryCount");
                        stored.given_up.extend(places.map(|place| (place, deliveries)));
                    }
                    _ => {}
                }
            }
        }
        Ok(stored)
    }

    /// Explains why a record is not acknowledged.
    fn why(&self, place: &PartitionOffset) -> String {
        let start = self.starts.get(&place.0).copied().unwrap_or(-1);
        match self.given_up.get(place) {
            Some(deliveries) => format!("given up after {deliveries} deliveries"),
            None if place.1 < start => "lost: the group has passed them over".to_owned(),
            None => "waiting for a member".to_owned(),
        }
    }
}

struct Member {
    program: Option<Program>,
    book: PathBuf,
}

impl Member {
    /// Returns the numbers in the journal lines that start with `letter`. An incomplete last line is skipped.
    fn lines(&self, letter: &str) -> Vec<Vec<i64>> {
        let text = fs::read(&self.book).map(|b| String::from_utf8_lossy(&b).into_owned()).unwrap_or_default();
        let whole = &text[..text.rfind('\n').map_or(0, |at| at + 1)];
        let lines = whole.lines().filter_map(|line| line.strip_prefix(letter));
        lines.map(|line| line.split_whitespace().filter_map(|word| word.parse().ok()).collect()).collect()
    }

    /// Returns the position, time and delivery count of each delivered record.
    fn given(&self) -> Vec<(PartitionOffset, i64, i64)> {
        self.lines("G").into_iter().map(|it| ((it[1] as i32, it[2]), it[0], it[3])).collect()
    }

    /// Returns the position and time of each confirmed acknowledgement.
    fn acknowledged(&self) -> Vec<(PartitionOffset, i64)> {
        self.lines("A").into_iter().map(|it| ((it[1] as i32, it[2]), it[0])).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_records_are_distinguished_from_archived_ones() {
        let line = |start: i64, batches: &str| {
            let key = r#"{"type":"1","data":{"groupId":"g","topicId":"t","partition":2}}"#;
            let payload =
                format!(r#"{{"version":"0","data":{{"startOffset":{start},"stateBatches":[{batches}]}}}}"#);
            format!("| offset: 3 key: {key} payload: {payload}\n")
        };
        let batch = |first: i64, last: i64, state: i64| {
            format!(
                r#"{{"firstOffset":{first},"lastOffset":{last},"deliveryState":{state},"deliveryCount":5}}"#
            )
        };
        let dumped = line(0, &batch(0, 1, 2)) + &line(4, &batch(4, 5, 4)) + &line(0, &batch(6, 6, 0));
        let stored = Stored::of(&dumped).expect("a dump");
        assert_eq!(stored.acknowledged, [(2, 0), (2, 1)].into());
        assert!(stored.why(&(2, 3)).starts_with("lost"), "below the start, and nobody was done with it");
        assert_eq!(stored.why(&(2, 5)), "given up after 5 deliveries");
        assert_eq!(stored.why(&(2, 6)), "waiting for a member");
    }
}
