//! `GET /api/nodes/{id}/log-dirs`: a broker's log directories.

use std::cmp::Reverse;

use ottla_admin::Admin;
use ottla_base::sort::StableSort;
use ottla_client::{Cluster, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use serde::Serialize;

use super::{NodePath, check_reachable, failure};
use crate::api::{ApiError, Call};

/// The number of partitions listed per directory.
const MAX_LISTED_PARTITIONS: usize = 100;

/// A log directory of a broker.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "NodeLogDir"))]
pub(super) struct LogDir {
    path: String,
    /// The error, if the directory is offline.
    pub(super) error: Option<String>,
    /// Whether it takes no new replicas.
    pub(super) is_cordoned: bool,
    /// The size of its disk in bytes, if the broker reports it.
    total: Option<u64>,
    /// The usable bytes of its disk.
    free: Option<u64>,
    /// The size of its replicas in bytes.
    pub(super) size: u64,
    replicas: usize,
    /// Its 100 largest replicas, the largest first.
    largest: Vec<LogDirReplica>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LogDirReplica {
    topic: String,
    partition: i32,
    size: u64,
    /// Its lag in records behind the high watermark or, for a future replica, behind the current one.
    offset_lag: i64,
    /// Whether it is a copy that is being moved into this directory.
    is_future: bool,
}

pub(super) async fn get(call: Call, NodePath { id }: NodePath) -> Result<Vec<LogDir>, ApiError> {
    let cluster = call.brokers().await?;
    check_reachable(&cluster, id).await?;
    fetch(&cluster, id, MAX_LISTED_PARTITIONS).await
}

/// Fetches a broker's log directories, each with its `listed` largest replicas.
pub(super) async fn fetch(cluster: &Cluster, id: i32, listed: usize) -> Result<Vec<LogDir>, ApiError> {
    let dirs = Admin::new(cluster).describe_log_dirs(id, None).await;
    let dirs = dirs.map_err(|error| failure("DescribeLogDirs", error))?;
    let mut dirs: Vec<LogDir> = dirs.iter().map(|dir| LogDir::of(dir, listed)).collect();
    dirs.stable_sort_by(|a, b| a.path.cmp(&b.path));
    Ok(dirs)
}

impl LogDir {
    fn of(dir: &DescribeLogDirsResult, listed: usize) -> LogDir {
        let bytes = |count: i64| u64::try_from(count).ok();
        let topics = dir.topics.iter();
        let mut all: Vec<_> =
            topics.flat_map(|topic| topic.partitions.iter().map(move |one| (&topic.name, one))).collect();
        if listed > 0 {
            all.sort_unstable_by_key(|(topic, one)| {
                (Reverse(one.partition_size), *topic, one.partition_index)
            });
        }
        let largest = all.iter().take(listed).map(|(topic, one)| LogDirReplica {
            topic: (*topic).clone(),
            partition: one.partition_index,
            size: bytes(one.partition_size).unwrap_or(0),
            offset_lag: one.offset_lag,
            is_future: one.is_future_key,
        });
        let code = ErrorCode::from_i16(dir.error_code).unwrap_or(ErrorCode::UnknownServerError);
        LogDir {
            path: dir.log_dir.clone(),
            error: (dir.error_code != 0).then(|| exception::message(code).to_owned()),
            is_cordoned: dir.is_cordoned,
            total: bytes(dir.total_bytes),
            free: bytes(dir.usable_bytes),
            size: all.iter().filter_map(|(_, one)| bytes(one.partition_size)).fold(0, u64::saturating_add),
            replicas: all.len(),
            largest: largest.collect(),
        }
    }

    /// Returns the used fraction of the directory's disk.
    pub(super) fn disk_usage(&self) -> Option<f64> {
        let total = self.total.filter(|total| *total > 0)?;
        Some(total.saturating_sub(self.free?) as f64 / total as f64)
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::describe_log_dirs_response::{
        DescribeLogDirsPartition, DescribeLogDirsTopic,
    };

    use super::*;

    #[test]
    fn totals_include_the_replicas_that_are_not_listed() {
        let partitions = (0..).zip([5, 70, 20]).map(|(partition_index, partition_size)| {
            DescribeLogDirsPartition { partition_index, partition_size, ..Default::default() }
        });
        let topics = vec![DescribeLogDirsTopic { name: "t".to_owned(), partitions: partitions.collect() }];
        let dir = LogDir::of(
            &DescribeLogDirsResult { topics, total_bytes: 400, usable_bytes: 100, ..Default::default() },
            2,
        );
        assert_eq!(dir.largest.iter().map(|one| one.partition).collect::<Vec<_>>(), [1, 2]);
        assert_eq!((dir.size, dir.replicas, dir.disk_usage()), (95, 3, Some(0.75)));
    }

    #[test]
    fn an_offline_directory_has_an_error_and_no_usage() {
        let failed =
            DescribeLogDirsResult { error_code: 56, total_bytes: -1, usable_bytes: -1, ..Default::default() };
        let dir = LogDir::of(&failed, 2);
        assert!(dir.disk_usage().is_none() && dir.error.is_some_and(|error| error.contains("Disk error")));
    }
}
