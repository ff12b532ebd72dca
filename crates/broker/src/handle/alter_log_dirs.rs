//! AlterReplicaLogDirs (key 34): moves replicas between this broker's log directories (KIP-113).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ottla_log::{DirKind, PartitionDir};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use tokio::sync::oneshot;
use tracing::error;
use uuid::Uuid;

use crate::partition::Relocation;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::services::Services;

/// The maximum length of a directory name.
const MAX_NAME: usize = 255;

/// Starts the moves. A move that is reported as successful is recorded on disk and resumes after a restart.
pub(crate) fn alter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: AlterReplicaLogDirsRequest = call.owned()?;
    let topics = request.dirs.iter().flat_map(|dir| &dir.topics);
    call.check_partition_results(topics.map(|it| (&*it.name, it.partitions.len())))?;
    call.check_name_copies(
        request.dirs.iter().map(|dir| (&*dir.path, dir.topics.iter().map(|it| it.partitions.len()).sum())),
    )?;
    let (services, to) = (call.services().clone(), call.reply_to());
    let (done, result) = oneshot::channel();
    call.services().replicas.background().run(move || drop(done.send(relocate_all(&services, &request))));
    Ok(Outcome::Exclusive(Box::pin(async move {
        to.with(&result.await.map_err(|_| CloseReason::Other("the node is shutting down"))?)
    })))
}

fn relocate_all(
    services: &Arc<Services>,
    request: &AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    // If a replica is listed twice, the last directory wins.
    let mut wanted: BTreeMap<&str, BTreeMap<i32, &str>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let partitions = topic.partitions.iter().map(|&index| (index, dir.path.as_str()));
            wanted.entry(&topic.name).or_default().extend(partitions);
        }
    }
    let results = wanted.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(partition_index, path)| {
            let moved = relocate(services, path, topic, partition_index);
            let error_code = moved.err().map_or(0, ErrorCode::code);
            AlterReplicaLogDirPartitionResult { partition_index, error_code }
        });
        AlterReplicaLogDirTopicResult { topic_name: topic.to_owned(), partitions: partitions.collect() }
    });
    let results = results.collect();
    services.movers.discard_cancelled(&services.replicas);
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}

fn relocate(services: &Arc<Services>, path: &str, topic: &str, index: i32) -> Result<(), ErrorCode> {
    let to = services.replicas.dirs().iter().position(|dir| dir.path() == Path::new(path));
    let Some(to) = to else {
        let failed = services.replicas.failed_dirs().iter().any(|dir| dir.path == Path::new(path));
        return Err(if failed { ErrorCode::KafkaStorageError } else { ErrorCode::LogDirNotFound });
    };
    let dir = &services.replicas.dirs()[to];
    if !dir.is_online() {
        return Err(ErrorCode::KafkaStorageError);
    }
    let partition = services.replicas.partitions().by_name(topic, index);
    // Naming the replica's current directory cancels a move.
    if partition.as_ref().is_some_and(|partition| partition.cancel_move_if_in(to)) {
        return Ok(());
    }
    if dir.is_cordoned() {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    let name = PartitionDir::current(topic, index).with_kind(DirKind::Future(Uuid::new_v4()));
    if name.to_string().len() > MAX_NAME {
        return Err(ErrorCode::InvalidTopicException);
    }
    let Some(partition) = partition else {
        let image = services.metadata.image();
        let known = image.topics.by_name(topic);
        if known.is_some_and(|topic| services.replicas.partitions().is_offline(topic.id, index)) {
            return Err(ErrorCode::KafkaStorageError);
        }
        // The replica may be about to be assigned to this broker, so remember the preferred directory.
        services.replicas.set_preferred_dir(topic, index, to);
        return Err(ErrorCode::ReplicaNotAvailable);
    };
    if services.replicas.has_offline_dir() || !services.replicas.dirs()[partition.dir()].is_online() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if partition.relocation().is_none_or(|now| now.to != to) {
        let relocation = Relocation::new(to, name);
        if let Err(why) = partition.create_future_log(&relocation, dir) {
            error!(
                "failed to move {partition:?} to {path}: {why}; the replica stays in its current directory"
            );
            return Err(ErrorCode::KafkaStorageError);
        }
        services.begin_move(partition, relocation);
    }
    Ok(())
}
