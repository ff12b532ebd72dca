//! A Kafka Streams word count for testing streams groups (KIP-1071). Whichever members or coordinators fail,
//! every word must be counted exactly once.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::peers;
use crate::programs::{self, Java, Librdkafka, Program};

/// The application id, which is also the group id.
pub const GROUP: &str = "words";
/// The input and output topics.
pub const TOPICS: [&str; 2] = ["lines", "counts"];
const LIMIT: Duration = Duration::from_secs(120);

/// Broker settings that quickly expire a dead member and abort its open transaction.
pub const SHORT: [(&str, &str); 7] = [
    ("group.streams.min.session.timeout.ms", "3000"),
    ("group.streams.session.timeout.ms", "3000"),
    ("group.streams.min.heartbeat.interval.ms", "300"),
    ("group.streams.heartbeat.interval.ms", "300"),
    ("group.streams.initial.rebalance.delay.ms", "500"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
    // The application's internal topics must survive the loss of a node too.
    ("default.replication.factor", "3"),
];

/// The (partition, offset) of an output record, and the count in it.
type Counted = ((i32, i64), usize);

/// A producer of lines, and members that count their words.
pub struct WordCount {
    dir: PathBuf,
    bootstrap: String,
    transaction_timeout: Duration,
    producer: Librdkafka,
    members: Vec<Program>,
}

impl WordCount {
    /// Starts two members, of the reference release and of 4.4. [`TOPICS`] must exist. `transaction_timeout` is the
    /// transaction timeout; a member whose transaction exceeds it exits.
    pub fn start(dir: &Path, bootstrap: &str, transaction_timeout: Duration) -> Result<WordCount> {
        let releases = [peers::streams_jars()?, peers::streams_jars_of("4.4.0")?];
        let releases = releases.map(|jars| Java::with(jars, "groups", "Streams"));
        let producer = Librdkafka::produce(dir, bootstrap, TOPICS[0], "p")?;
        let (dir, bootstrap) = (dir.to_owned(), bootstrap.to_owned());
        let mut words = WordCount { dir, bootstrap, transaction_timeout, producer, members: Vec::new() };
        for (java, name) in releases.into_iter().zip(["member-1", "member-2"]) {
            words.members.push(words.member(&java?, name)?);
        }
        Ok(words)
    }

    fn member(&self, java: &Java, name: &str) -> Result<Program> {
        let (state, transaction_timeout) =
            (self.dir.join(name).display().to_string(), self.transaction_timeout.as_millis().to_string());
        Program::start(
            &self.dir,
            name,
            java.command(&self.bootstrap, &["count", &state, &transaction_timeout]),
        )
    }

    /// Adds a 4.4 member without local state, and waits until one of its warm-up tasks becomes active. The
    /// group has no standby tasks.
    pub fn warm_up(&mut self) -> Result<()> {
        let java = Java::with(peers::streams_jars_of("4.4.0")?, "groups", "Streams")?;
        let mut member = self.member(&java, "member-3")?;
        programs::until("warmed up for a task", LIMIT, || {
            member.works()?;
            Ok(member.output().contains("promoted "))
        })?;
        self.members.push(member);
        Ok(())
    }

    /// Waits until the running members have counted more lines.
    pub fn goes_on(&mut self) -> Result<()> {
        let WordCount { bootstrap, members, .. } = self;
        let so_far = || -> Result<usize> { Ok(counts(bootstrap)?.get("p").map_or(0, Vec::len)) };
        let before = so_far()?;
        programs::until("counted further", LIMIT, || {
            members.iter_mut().try_for_each(Program::works)?;
            Ok(so_far()? > before)
        })
    }

    /// Kills the first member with SIGKILL.
    pub fn kill_member(&mut self) -> Result<()> {
        self.members.remove(0).kill()
    }

    /// Waits until all lines are counted, verifies the counts and returns the number of lines.
    pub fn end(mut self) -> Result<usize> {
        self.producer.works()?;
        let lines = self.producer.end()?;
        programs::until("counted", LIMIT, || {
            Ok(counts(&self.bootstrap)?.get("p").is_some_and(|it| it.len() >= lines))
        })?;
        for member in self.members {
            member.end(false)?;
        }
        let counts = counts(&self.bootstrap)?;
        let (once, all) = (vec![1], (1..=lines).collect::<Vec<usize>>());
        for (word, counted) in &counts {
            let expected = if word == "p" { &all } else { &once };
            ensure!(counted == expected, "{word} was counted as {counted:?}");
        }
        ensure!(counts.len() == lines + 1, "{} words of {lines} lines", counts.len() - 1);
        Ok(lines)
    }
}

/// Returns the successive counts of each word.
fn counts(bootstrap: &str) -> Result<BTreeMap<String, Vec<usize>>> {
    let mut counts: BTreeMap<String, Vec<Counted>> = BTreeMap::new();
    for (text, places) in programs::read_all(bootstrap, TOPICS[1])? {
        let (word, count) = text.split_once('=').context("a word and its count")?;
        let count = count.parse()?;
        counts.entry(word.to_owned()).or_default().extend(places.into_iter().map(|place| (place, count)));
    }
    let in_order = |mut of: Vec<Counted>| {
        of.sort();
        of.into_iter().map(|(_, count)| count).collect()
    };
    Ok(counts.into_iter().map(|(word, of)| (word, in_order(of))).collect())
}
