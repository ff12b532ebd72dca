//! Transactional consume-transform-produce workers of one client library, and their longest stalls.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::clients::{go, python};
use crate::machine::Need;
use crate::process;
use crate::programs::{Java, Program};

const WORKERS: usize = 3;
/// The longest that one worker may go without a commit.
const WORKER_STANDS: Duration = Duration::from_secs(75);
/// The longest that a whole group may go without a commit.
const GROUP_STANDS: Duration = Duration::from_secs(60);
/// The time allowed for the first commit, when nine programs start together on a busy machine.
const STARTS: Duration = Duration::from_secs(90);

/// Builds a worker's command from the bootstrap servers and further arguments.
pub type Maker = Box<dyn Fn(&str, &[&str]) -> Command>;

/// A library that has workers.
pub struct Library {
    pub name: &'static str,
    /// The output topic of its workers, which is also their group id.
    pub output: &'static str,
    build: fn() -> Result<Maker>,
}

impl Library {
    /// Builds or installs what its workers need.
    pub fn maker(&self) -> Result<Maker> {
        (self.build)()
    }
}

pub static LIBRARIES: [Library; 3] = [
    Library { name: "franz-go", output: "parcels-franz", build: franz },
    Library { name: "Java client", output: "parcels-java", build: java },
    Library { name: "confluent-kafka (librdkafka)", output: "parcels-librdkafka", build: librdkafka },
];

fn sources() -> PathBuf {
    process::root().join("crates/tests/system-tests/programs/transactions")
}

fn java() -> Result<Maker> {
    let java = Java::of("transactions", "Worker")?;
    Ok(Box::new(move |bootstrap, words| java.command(bootstrap, words)))
}

fn librdkafka() -> Result<Maker> {
    let python = Need::Python.require()?;
    let python = python::newest_environment(&python)?;
    Ok(Box::new(move |bootstrap, words| {
        let mut command = Command::new(&python);
        command.arg("-B").arg(sources().join("worker.py")).arg(bootstrap).args(words);
        command
    }))
}

fn franz() -> Result<Maker> {
    let worker = go::program(&sources().join("franz"), "test-franz")?;
    Ok(Box::new(move |bootstrap, words| {
        let mut command = Command::new(&worker);
        command.arg(bootstrap).args(words);
        command
    }))
}

/// The commit progress of a worker or group.
struct Pace {
    committed: usize,
    since: Instant,
    longest: Duration,
}

impl Pace {
    fn new(now: Instant) -> Pace {
        Pace { committed: 0, since: now, longest: Duration::ZERO }
    }

    /// Records the current commit count. Fails if there was no progress for longer than `limit`.
    fn note(&mut self, committed: usize, now: Instant, limit: Duration) -> Result<()> {
        let still = now - self.since;
        let limit = if self.committed == 0 { limit.max(STARTS) } else { limit };
        // The time to the first commit is startup time, not a stall.
        if self.committed > 0 {
            self.longest = self.longest.max(still);
        }
        if committed > self.committed {
            (self.committed, self.since) = (committed, now);
        }
        ensure!(still <= limit, "stalled for {} s, after {} records", still.as_secs(), self.committed);
        Ok(())
    }
}

pub struct Crew {
    pub library: &'static Library,
    group: Pace,
    workers: Vec<(Program, Pace)>,
}

impl Crew {
    pub fn begin(
        dir: &Path,
        bootstrap: &str,
        library: &'static Library,
        make: &Maker,
        input: &str,
    ) -> Result<Crew> {
        let now = Instant::now();
        let worker = |at: usize| {
            let name = format!("{}-{at}", library.output);
            let command = make(bootstrap, &[input, library.output, library.output, &name]);
            Ok((Program::start(dir, &name, command)?, Pace::new(now)))
        };
        let workers = (0..WORKERS).map(worker).collect::<Result<_>>()?;
        Ok(Crew { library, group: Pace::new(now), workers })
    }

    /// Reads the workers' output. Fails if one has exited or stalled for too long.
    pub fn look(&mut self) -> Result<()> {
        let now = Instant::now();
        let mut all = 0;
        for (at, (program, pace)) in self.workers.iter_mut().enumerate() {
            program.works()?;
            let committed = committed(&program.output());
            all += committed;
            pace.note(committed, now, WORKER_STANDS).with_context(|| format!("worker {at}"))?;
        }
        self.group.note(all, now, GROUP_STANDS).context("the group")
    }

    /// What each worker has committed.
    pub fn committed(&self) -> Vec<usize> {
        self.workers.iter().map(|(_, pace)| pace.committed).collect()
    }

    /// Returns the longest stall of any worker, and of the whole group.
    pub fn longest(&self) -> (Duration, Duration) {
        let workers = self.workers.iter().map(|(_, pace)| pace.longest);
        (workers.max().unwrap_or_default(), self.group.longest)
    }

    /// Stops the workers, which must exit successfully.
    pub fn end(mut self) -> Result<()> {
        self.workers.iter_mut().for_each(|(program, _)| program.close_stdin());
        let mut ended = self.workers.into_iter().map(|(program, _)| program.end(false));
        ended.try_for_each(|output| output.map(drop))
    }
}

/// Returns the number of committed records in a worker's output.
fn committed(output: &str) -> usize {
    let counts = output.lines().filter_map(|line| line.strip_prefix("committed ")?.parse::<usize>().ok());
    counts.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_records_are_counted() {
        assert_eq!(committed("committed 5\nnoise\ncommitted 12\ncommit"), 17);
    }

    #[test]
    fn a_stall_is_detected() {
        let (start, limit) = (Instant::now(), Duration::from_secs(30));
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut pace = Pace::new(start);
        assert!(pace.note(5, at(29), limit).is_ok());
        assert!(pace.note(5, at(59), limit).is_ok());
        assert!(pace.note(5, at(60), limit).is_err());
        assert_eq!(pace.longest, Duration::from_secs(31));
        assert!(pace.note(6, at(61), limit).is_err() && pace.note(6, at(62), limit).is_ok());
    }
}
