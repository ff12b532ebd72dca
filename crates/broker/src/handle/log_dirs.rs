//! DescribeLogDirs (key 35): the replicas and free space of each log directory (KIP-113, KIP-827).

use std::collections::{BTreeMap, HashMap, HashSet};

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeLogDirsRequest = call.owned()?;
    let requested: Option<HashMap<String, HashSet<i32>>> = request
        .topics
        .map(|topics| topics.into_iter().map(|t| (t.topic, t.partitions.into_iter().collect())).collect());
    let services = call.services();
    let mut by_dir: Vec<BTreeMap<String, Vec<DescribeLogDirsPartition>>> =
        services.replicas.dirs().iter().map(|_| BTreeMap::new()).collect();
    for partition in services.replicas.partitions().all() {
        let wanted = requested.as_ref().is_none_or(|requested| {
            requested.get(partition.topic()).is_some_and(|indexes| indexes.contains(&partition.index()))
        });
        if wanted {
            by_dir[partition.dir()].entry(partition.topic().to_owned()).or_default().push(
                DescribeLogDirsPartition {
                    partition_index: partition.index(),
                    partition_size: partition.size_bytes() as i64,
                    offset_lag: 0,
                    is_future_key: false,
                },
            );
            // A replica that is moving between directories is listed in both.
            if let Some(relocation) = partition.relocation() {
                let end = partition.metrics().map_or(0, |metrics| metrics.log_end);
                let (size, lag) = relocation.progress(end);
                by_dir[relocation.to].entry(partition.topic().to_owned()).or_default().push(
                    DescribeLogDirsPartition {
                        partition_index: partition.index(),
                        partition_size: size as i64,
                        offset_lag: lag,
                        is_future_key: true,
                    },
                );
            }
        }
    }
    let results = services
        .replicas
        .dirs()
        .iter()
        .zip(by_dir)
        .map(|(dir, topics)| {
            let space = dir.space();
            DescribeLogDirsResult {
                error_code: if dir.is_online() { 0 } else { ErrorCode::KafkaStorageError.code() },
                log_dir: dir.path().display().to_string(),
                topics: topics
                    .into_iter()
                    .map(|(name, partitions)| DescribeLogDirsTopic { name, partitions })
                    .collect(),
                total_bytes: space.map_or(-1, |s| s.0 as i64),
                usable_bytes: space.map_or(-1, |s| s.1 as i64),
                is_cordoned: dir.is_cordoned(),
            }
        })
        .chain(services.replicas.failed_dirs().iter().map(|failed| DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError.code(),
            log_dir: failed.path.display().to_string(),
            ..Default::default()
        }))
        .collect();
    call.reply(&DescribeLogDirsResponse { results, ..Default::default() })
}
