//! The outcomes of a broker's last repairs. They are kept in its log directories, so that a restart does not hide a loss.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use ottla_log::fs::{read_file, replace_file};
use ottla_status::report::EndedRepair;
use tracing::warn;

use crate::partition::ReplicaManager;

/// The file in a log directory, with one JSON object per line.
const FILE: &str = ".ottla-repairs";
/// The most repairs of each outcome that are kept, so that many harmless ones do not displace a loss.
const MAX_KEPT: usize = 50;

/// Adds the repairs that a log directory has saved.
pub(super) async fn load(replicas: Arc<ReplicaManager>, dir: usize) {
    merge(&replicas, dir, None).await;
}

/// Adds a repair, and saves the history in the replica's log directory.
pub(super) async fn record(replicas: &Arc<ReplicaManager>, dir: usize, repair: EndedRepair) {
    merge(replicas, dir, Some(repair)).await;
}

async fn merge(replicas: &Arc<ReplicaManager>, at: usize, new: Option<EndedRepair>) {
    let (own, dir, is_changed) = (replicas.clone(), replicas.dirs()[at].clone(), new.is_some());
    replicas.brokers().repairs.history.lock().extend(new);
    let job = move || -> io::Result<()> {
        let (disk, path) = (&**dir.log().disk(), dir.path().join(FILE));
        let saved = read_file(disk, &path)?.unwrap_or_default();
        let mut history = own.brokers().repairs.history.lock();
        history.extend(
            saved
                .split(|byte| *byte == b'\n')
                .filter_map(|line| serde_json::from_slice::<EndedRepair>(line).ok()),
        );
        trim(&mut history);
        let lines = history.iter().map(|repair| serde_json::to_string(repair).map(|line| line + "\n"));
        let text = lines.collect::<Result<String, _>>()?;
        drop(history);
        if is_changed { replace_file(disk, &path, text.as_bytes()) } else { Ok(()) }
    };
    let dir = &replicas.dirs()[at];
    if let Ok(Err(error)) = dir.io().repairs.call(job).await {
        trim(&mut replicas.brokers().repairs.history.lock());
        warn!(
            "failed to update {FILE} in {}: {error}; the list of repairs may be incomplete",
            dir.path().display()
        );
    }
}

fn trim(history: &mut BTreeSet<EndedRepair>) {
    for is_loss in [false, true] {
        let mut left = history.iter().filter(|repair| repair.has_lost_records == is_loss).count();
        history.retain(|repair| {
            let is_surplus = repair.has_lost_records == is_loss && left > MAX_KEPT;
            left -= usize::from(is_surplus);
            !is_surplus
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn harmless_repairs_do_not_displace_a_loss() {
        let repair = |time_ms| EndedRepair {
            time_ms,
            node: 1,
            topic: "t".to_owned(),
            partition: 0,
            has_lost_records: time_ms == 0,
        };
        let mut history = (0..200).map(repair).collect();
        trim(&mut history);
        assert!(history.iter().map(|it| it.time_ms).eq([0].into_iter().chain(150..200)));
    }
}
