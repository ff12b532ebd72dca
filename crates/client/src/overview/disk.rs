//! Disk usage of the brokers' log directories.

use ottla_base::sort::StableSort;
use tokio::time::timeout;

use super::{Broker, Health, PROBE_TIMEOUT};
use crate::{Cluster, TaskSet};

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
    /// Reports an offline, full or nearly full disk, using the default `ottla.disk.*` thresholds.
    pub fn problem(&self) -> Option<(Health, String)> {
        let Disk { broker, dir, total, free, .. } = self;
        if self.failed {
            return Some((Health::Degraded, format!("broker {broker}: the log directory {dir} is offline")));
        }
        let gb = |bytes: &i64| format!("{:.1} GB", *bytes as f64 / 1e9);
        let left = format!("{} of {} free", gb(free), gb(total));
        let below = |percent: i64, most: i64| *total > 0 && *free < (total / 100 * percent).min(most);
        if below(3, 1 << 30) {
            return Some((
                Health::Degraded,
                format!(
                    "broker {broker}: the disk of {dir} is full: {left}; delete topics, lower retention.ms, or enlarge the disk"
                ),
            ));
        }
        // This is only a notice and must not trigger an alert.
        below(10, 10 << 30)
            .then(|| (Health::Healthy, format!("broker {broker}: the disk of {dir} is nearly full: {left}")))
    }
}

/// Sends DescribeLogDirs to every unfenced broker. Unresponsive brokers are skipped; other checks report
/// them.
pub(super) async fn fetch(cluster: &Cluster, brokers: &[Broker]) -> Vec<Disk> {
    let mut asked = TaskSet::default();
    for broker in brokers.iter().filter(|broker| !broker.fenced) {
        let (cluster, id) = (cluster.clone(), broker.id);
        asked.spawn(async move {
            // An empty topic list returns only the directories.
            let response = cluster.log_dirs(id, Some(Vec::new()), true);
            let response = timeout(PROBE_TIMEOUT, response).await.ok()?.ok()?;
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

    #[test]
    fn a_disk_is_complained_of_before_it_is_full() {
        let problem = |free: i64, failed| {
            Disk { broker: 2, dir: "/data".into(), failed, total: 100_000_000_000, free }.problem()
        };
        assert_eq!(problem(50_000_000_000, false), None);
        let low = "broker 2: the disk of /data is nearly full: 9.0 GB of 100.0 GB free";
        assert_eq!(problem(9_000_000_000, false), Some((Health::Healthy, low.to_owned())));
        let (health, what) = problem(900_000_000, false).unwrap();
        assert!(health == Health::Degraded && what.contains("is full: 0.9 GB of 100.0 GB free"), "{what}");
        assert!(problem(0, true).unwrap().1.contains("/data is offline"));
    }
}
