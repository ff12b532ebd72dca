//! Checks the places where a read has failed, or that a reader keeps fetching, ahead of the scrub.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_log::Suspect;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::Repairer;

/// The most suspects that wait. One that is dropped is reported again by the next attempt to read it.
const MAX_WAITING: usize = 256;
/// How long a suspect is ignored after its check.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// The limit for the ranges that readers repeat, because most of those are whole. A failed read is checked at full speed.
const RANGE_BYTES_PER_SECOND: f64 = (32 << 20) as f64;
/// What one such check counts for at least.
const MIN_RANGE_BYTES: u64 = 256 << 10;

#[derive(Default)]
struct Queue {
    waiting: Mutex<VecDeque<Suspect>>,
    has_more: Notify,
}

impl Queue {
    fn push(&self, suspect: Suspect) {
        let mut waiting = self.waiting.lock();
        if waiting.contains(&suspect) {
            return;
        }
        match suspect.bytes {
            None => waiting.push_front(suspect),
            Some(_) => waiting.push_back(suspect),
        }
        waiting.truncate(MAX_WAITING);
        self.has_more.notify_one();
    }
}

/// Checks the suspects of one log directory until the node stops.
pub(super) async fn run(repairer: Arc<Repairer>, dir: usize) {
    let queue = Arc::new(Queue::default());
    let observer = queue.clone();
    repairer.replicas.dirs()[dir].log().observe_suspects(move |suspect| observer.push(suspect));
    let mut checked: HashMap<Suspect, Instant> = HashMap::new();
    loop {
        let next = queue.waiting.lock().pop_front();
        let Some(suspect) = next else {
            queue.has_more.notified().await;
            continue;
        };
        checked.retain(|_, at| at.elapsed() < QUIET_TIME);
        if checked.contains_key(&suspect) {
            continue;
        }
        if let Err(why) = check(&repairer, &suspect).await {
            debug!("failed to check {} at offset {}: {why}", suspect.partition, suspect.offset);
        }
        checked.insert(suspect, Instant::now());
    }
}

async fn check(repairer: &Repairer, suspect: &Suspect) -> Result<(), String> {
    let Suspect { partition: name, offset, bytes, .. } = suspect.clone();
    let partition =
        repairer.replicas.partitions().by_name(&name.topic, name.partition).ok_or("it is not open")?;
    let check =
        partition.in_repair_queue(move |it| it.with_log(|log| log.begin_check(offset, bytes))).await?;
    // Work that runs without the lock also fails on a segment that retention or compaction has removed.
    let check = check.filter(|check| bytes.is_some() || check.result().base == offset).ok_or("it is gone")?;
    let checked = partition.run_check(check, |_| Duration::ZERO).await?;
    if !partition.is_damaged() {
        (repairer.on_whole)(&partition);
    }
    if bytes.is_some() {
        sleep(Duration::from_secs_f64(checked.bytes.max(MIN_RANGE_BYTES) as f64 / RANGE_BYTES_PER_SECOND))
            .await;
    }
    Ok(())
}
