//! Takes up the segments in which a read has failed, ahead of the scrub.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_log::Suspect;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::debug;

use super::Repairer;

/// The most suspects that wait. One that is dropped is reported again by the next attempt to read it.
const MAX_WAITING: usize = 256;
/// How long a suspect is ignored after its check.
const QUIET_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Queue {
    waiting: Mutex<VecDeque<Suspect>>,
    has_more: Notify,
}

impl Queue {
    fn push(&self, suspect: Suspect) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < MAX_WAITING && !waiting.contains(&suspect) {
            waiting.push_back(suspect);
            self.has_more.notify_one();
        }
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
            debug!("failed to check {} at offset {}: {why}", suspect.partition, suspect.base);
        }
        checked.insert(suspect, Instant::now());
    }
}

async fn check(repairer: &Repairer, suspect: &Suspect) -> Result<(), String> {
    let (name, suspect) = (&suspect.partition, suspect.clone());
    let partition =
        repairer.replicas.partitions().by_name(&name.topic, name.partition).ok_or("it is not open")?;
    let check = partition.in_repair_queue(move |it| it.with_log(|log| log.begin_check_of(&suspect))).await?;
    // Work that runs without the lock also fails on a segment that retention, compaction or a repair has replaced.
    if let Some(check) = check.flatten() {
        partition.run_check(check, |_| Duration::ZERO).await?;
    }
    if !partition.in_repair_queue(|it| it.needs_repair()).await? {
        (repairer.on_whole)(&partition);
    }
    Ok(())
}
