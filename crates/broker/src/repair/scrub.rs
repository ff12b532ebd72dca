//! The scrub: reads every segment of a log directory once in `ottla.scrub.interval.ms`.
//!
//! Old data may not be read for months. If its damage were found only then, the other replicas might have failed too.

use std::io::IoSlice;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_log::fs::OpenMode;
use ottla_log::{CheckedSegment, SegmentCheck};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::lifecycle::clock::wall_ms;
use crate::partition::{Partition, ReplicaManager};
use crate::storage::dirs::Dir;

/// The file in the log directory that keeps the [`Progress`].
const FILE: &str = ".ottla-scrub";
/// The longest pause before the first cycle and between two looks at the settings. It is also how often the progress is saved.
const TICK: Duration = Duration::from_secs(60);
/// A small directory is read at this rate, rather than spread over days.
const MIN_BYTES_PER_SECOND: u64 = 1 << 20;
/// What a segment counts for at least, so that thousands of empty ones are paced too.
const MIN_SEGMENT_BYTES: u64 = 16 << 10;
/// How often, and for how many segments, the lengths of the files are checked.
const LENGTH_CHECK: (Duration, usize) = (Duration::from_secs(10), 200);

/// A topic, a partition and an offset.
type Position = (String, i32, i64);

/// The scrub of one directory. Losing it only repeats work, so the file is not synced.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Progress {
    /// Everything was checked or written after this time: the start of the last complete cycle, or of scrubbing.
    checked_since_ms: i64,
    /// The start of the current or last cycle, or 0.
    began_ms: i64,
    /// The next segment, while a cycle runs.
    next: Option<Position>,
}

impl Progress {
    fn parse(text: &str) -> Option<Progress> {
        let words: Vec<&str> = text.strip_suffix('\n')?.split(' ').collect();
        let next = match words[..] {
            [_, _] => None,
            [_, _, topic, index, offset] => {
                Some((topic.to_owned(), index.parse().ok()?, offset.parse().ok()?))
            }
            _ => return None,
        };
        Some(Progress { checked_since_ms: words[0].parse().ok()?, began_ms: words[1].parse().ok()?, next })
    }

    fn text(&self) -> String {
        let next = self.next.as_ref().map(|(topic, index, offset)| format!(" {topic} {index} {offset}"));
        format!("{} {}{}\n", self.checked_since_ms, self.began_ms, next.unwrap_or_default())
    }

    fn load(dir: &Dir) -> Option<Progress> {
        let mut bytes = [0; 512];
        let len = dir
            .log()
            .disk()
            .open(&dir.path().join(FILE), OpenMode::Read)
            .ok()?
            .read_at(&mut bytes, 0)
            .ok()?;
        Progress::parse(std::str::from_utf8(&bytes[..len]).ok()?)
    }

    async fn save(&self, dir: &Arc<Dir>) {
        dir.set_checked_since_ms(self.checked_since_ms);
        let (own, text) = (dir.clone(), self.text());
        let write = move || {
            let file = own.log().disk().open(&own.path().join(FILE), OpenMode::Replace)?;
            file.write_at(&mut [IoSlice::new(text.as_bytes())], 0)
        };
        if let Ok(Err(error)) = dir.io().repairs.call(write).await {
            warn!(
                "failed to save {FILE} in {}: {error}; a restart repeats a part of the scrub",
                dir.path().display()
            );
        }
    }
}

/// The segments of a directory, in the order of their [`Position`].
#[derive(Default)]
struct Walk {
    /// The partitions that are left, in reverse order.
    partitions: Vec<Weak<Partition>>,
    offset: i64,
}

impl Walk {
    fn from(replicas: &ReplicaManager, dir: usize, (topic, index, offset): &Position) -> Walk {
        let mut partitions = replicas.partitions().in_dir(dir);
        partitions.retain(|it| (it.topic(), it.index()) >= (topic, *index));
        partitions.sort_unstable_by(|a, b| (b.topic(), b.index()).cmp(&(a.topic(), a.index())));
        let is_same = partitions.last().is_some_and(|it| (it.topic(), it.index()) == (topic, *index));
        Walk {
            partitions: partitions.iter().map(Arc::downgrade).collect(),
            offset: if is_same { *offset } else { 0 },
        }
    }

    fn partition(&mut self) -> Option<Arc<Partition>> {
        loop {
            match self.partitions.last()?.upgrade() {
                None => self.advance(None),
                partition => return partition,
            }
        }
    }

    /// Moves on after the check of a segment, or to the next partition.
    fn advance(&mut self, checked: Option<&CheckedSegment>) {
        match checked.filter(|checked| !checked.is_active) {
            Some(checked) => self.offset = checked.end,
            None => {
                self.partitions.pop();
                self.offset = 0;
            }
        }
    }
}

/// Returns `ottla.scrub.interval.ms`, or `None` if scrubbing is off.
pub(super) fn interval_ms(replicas: &ReplicaManager) -> Option<i64> {
    Some(replicas.config().settings().long("ottla.scrub.interval.ms")).filter(|interval_ms| *interval_ms > 0)
}

/// Scrubs one log directory until the node stops.
pub(super) async fn run(replicas: Arc<ReplicaManager>, at: usize) {
    let dir = replicas.dirs()[at].clone();
    dir.set_checked_since_ms(wall_ms());
    let own = dir.clone();
    let saved = dir.io().maintenance.call(move || Progress::load(&own)).await.ok().flatten();
    let mut progress = saved.unwrap_or(Progress { checked_since_ms: wall_ms(), began_ms: 0, next: None });
    dir.set_checked_since_ms(progress.checked_since_ms);
    loop {
        sleep(interval_ms(&replicas).map_or(TICK, |ms| TICK.min(Duration::from_millis(ms.unsigned_abs()))))
            .await;
        let Some(interval_ms) = interval_ms(&replicas).filter(|_| dir.is_online()) else { continue };
        // A clock that was wrong must not postpone the next cycle.
        if progress.next.is_none() && !(0..interval_ms).contains(&wall_ms().saturating_sub(progress.began_ms))
        {
            (progress.began_ms, progress.next) = (wall_ms(), Some(Position::default()));
        }
        run_cycle(&replicas, at, &mut progress).await;
    }
}

/// Continues the current cycle, if there is one, until it ends or scrubbing is turned off.
async fn run_cycle(replicas: &ReplicaManager, at: usize, progress: &mut Progress) {
    let Some(next) = &progress.next else { return };
    let (dir, mut walk) = (&replicas.dirs()[at], Walk::from(replicas, at, next));
    let size: u64 = replicas.partitions().in_dir(at).iter().map(|partition| partition.size_bytes()).sum();
    let pause = |bytes: u64| {
        let limit = replicas.config().settings().long("ottla.scrub.max.bytes.per.second").unsigned_abs();
        // Half of the interval leaves time for growth and restarts.
        let needed = size.saturating_mul(2_000) / interval_ms(replicas).unwrap_or(i64::MAX).unsigned_abs();
        Duration::from_secs_f64(bytes as f64 / needed.max(MIN_BYTES_PER_SECOND).min(limit) as f64)
    };
    let mut saved_at = Instant::now();
    while let Some(partition) = walk.partition() {
        progress.next = Some((partition.topic().to_owned(), partition.index(), walk.offset));
        if interval_ms(replicas).is_none() || !dir.is_online() {
            return;
        }
        if saved_at.elapsed() >= TICK {
            progress.save(dir).await;
            saved_at = Instant::now();
        }
        let offset = walk.offset;
        let check = partition.in_repair_queue(move |it| it.with_log(|log| log.begin_check(offset))).await;
        let Ok(Some(check)) = check else {
            walk.advance(None);
            continue;
        };
        let planned = check.result().clone();
        match partition.run_check(check, pause).await {
            Ok(checked) => sleep(pause(checked.bytes.clamp(MIN_SEGMENT_BYTES, 1 << 20))).await,
            Err(why) => {
                warn!("failed to scrub {partition:?} at offset {offset}: {why}; the next cycle tries again")
            }
        }
        walk.advance(Some(&planned));
    }
    (progress.checked_since_ms, progress.next) = (progress.began_ms, None);
    progress.save(dir).await;
    if size > 0 {
        info!("scrubbed {size} bytes in {}", dir.path().display());
    }
}

/// Looks for log files that were removed or shortened under the broker, until the node stops. That needs no reads, so it need not
/// wait for the scrub.
pub(super) async fn check_lengths(replicas: Arc<ReplicaManager>, at: usize) {
    let (interval, segments) = LENGTH_CHECK;
    let mut walk = Walk::default();
    loop {
        sleep(interval).await;
        if interval_ms(&replicas).is_none() || !replicas.dirs()[at].is_online() {
            continue;
        }
        if walk.partitions.is_empty() {
            walk = Walk::from(&replicas, at, &Position::default());
        }
        let check_some = move || {
            for _ in 0..segments {
                let Some(partition) = walk.partition() else { break };
                let mut check = partition.with_log(|log| log.begin_check(walk.offset).of_lengths());
                let is_checked = check.as_mut().is_some_and(|check| check.step().is_ok());
                let checked = check.as_ref().map(SegmentCheck::result);
                if let Some(checked) = checked.filter(|it| is_checked && it.problem.is_some()) {
                    partition.take_problem(checked.clone());
                }
                walk.advance(checked);
            }
            walk
        };
        walk = replicas.dirs()[at].io().maintenance.call(check_some).await.unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_is_read_as_it_was_written_unless_it_is_cut_short() {
        for next in [None, Some(("orders".to_owned(), 3, 1_500))] {
            let progress = Progress { checked_since_ms: 5, began_ms: 70, next };
            let text = progress.text();
            assert_eq!(Progress::parse(&text), Some(progress));
            assert!((0..text.len()).all(|len| Progress::parse(&text[..len]).is_none()));
        }
    }
}
