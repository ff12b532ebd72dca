//! Disk usage of the brokers' log directories.

use std::time::Duration;

use ottla_base::sort::StableSort;
use ottla_status::problem::ProblemDetails;
use ottla_status::report::{DiskLevel, NodeDisk};
use tokio::time::timeout;

use crate::{Cluster, TaskSet};

const TIMEOUT: Duration = Duration::from_secs(1);

/// A broker's log directory and the usage of its disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disk {
    /// Node id.
    pub broker: i32,
    /// The directory.
    pub dir: String,
    /// Whether the log directory has failed, which takes its replicas offline.
    pub failed: bool,
    /// The disk size in bytes, or -1 if unknown.
    pub total: i64,
    /// The usable bytes, or -1 if unknown.
    pub free: i64,
}

impl Disk {
    /// Rates the disk usage of a broker that provides no report, by the default `ottla.disk.*` thresholds.
    pub(super) fn problem(&self) -> Option<ProblemDetails> {
        let Disk { broker: node, total, free, .. } = *self;
        if self.failed {
            return Some(ProblemDetails::DirectoryOffline { node, dir: self.dir.clone() });
        }
        let is_below = |percent: i64, most: i64| total > 0 && free < (total / 100 * percent).min(most);
        let mut disk = NodeDisk::default();
        disk.level = if is_below(3, 1 << 30) { DiskLevel::Full } else { DiskLevel::Low };
        disk.dirs = vec![self.dir.clone()];
        disk.total_bytes = total.unsigned_abs();
        disk.free_bytes = free.max(0).unsigned_abs();
        is_below(10, 10 << 30).then_some(ProblemDetails::DiskSpace { node, disk })
    }
}

/// Sends DescribeLogDirs to every unfenced broker. Unresponsive brokers are skipped; other checks report
/// them.
pub(super) async fn fetch(cluster: &Cluster) -> Vec<Disk> {
    let mut asked = TaskSet::default();
    for broker in cluster.nodes().iter().filter(|broker| !broker.fenced && !cluster.of_controllers()) {
        let (cluster, id) = (cluster.clone(), broker.id);
        asked.spawn(async move {
            // An empty topic list returns only the directories.
            let response = cluster.log_dirs(id, Some(Vec::new()), true);
            let response = timeout(TIMEOUT, response).await.ok()?.ok()?;
            Some(response.results.into_iter().map(move |dir| Disk {
                broker: id,
                dir: dir.log_dir,
                failed: dir.error_code != 0,
                total: dir.total_bytes,
                free: dir.usable_bytes,
            }))
        });
    }
    let mut disks: Vec<Disk> = asked.join_all().await.into_iter().flatten().flatten().collect();
    disks.stable_sort_by(|a, b| (a.broker, &a.dir).cmp(&(b.broker, &b.dir)));
    disks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overview::Health;

    #[test]
    fn a_disk_is_complained_of_before_it_is_full() {
        let problem = |free: i64, failed| {
            Disk { broker: 2, dir: "/data".into(), failed, total: 100_000_000_000, free }
                .problem()
                .map(ProblemDetails::rated)
                .map(|it| (Health::from(it.severity), it.details.to_string()))
        };
        assert_eq!(problem(50_000_000_000, false), None);
        let low = "broker 2: the disk of /data is nearly full: 9.0 GB of 100.0 GB free";
        assert_eq!(problem(9_000_000_000, false), Some((Health::Healthy, low.to_owned())));
        let (health, what) = problem(900_000_000, false).unwrap();
        assert!(health == Health::Down && what.contains("is full: 0.9 GB of 100.0 GB free"), "{what}");
        assert!(problem(0, true).unwrap().1.contains("/data is offline"));
    }
}
