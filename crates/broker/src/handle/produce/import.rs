//! Produce requests whose `acks` is [`ACKS`]: each partition's records are a command of a restore or a mirror, and its
//! `error_message` is the report. They need ALTER on the cluster, besides WRITE on the topic.

use std::time::Duration;

use crate::event_loop;
use ottla_import::command::ACKS;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceRequestView;
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_security::authorizer::{Access, Operation, Resource};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::partition_error::PartitionError;
use super::{MIN_DISK_TIMEOUT, Results, STOPPING, partition, reject, request_checks, storage_limit};
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// Earlier versions are rejected for their `acks`, as by Apache Kafka.
const IMPORT_FROM: i16 = 9;

#[inline]
pub(super) fn is_import(call: &Call<'_>, request: &ProduceRequestView<'_>) -> bool {
    request.acks == ACKS && call.version() >= IMPORT_FROM
}

pub(super) fn may_import(access: &Access) -> bool {
    access.authorize(Operation::Alter, Resource::Cluster)
}

pub(super) fn handle(call: &Call<'_>, request: &ProduceRequestView<'_>) -> Result<Outcome, CloseReason> {
    if !call.access().is_none_or(|access| may_import(&access)) {
        let why = "an import needs the permission ALTER on the cluster";
        return reject(call, request, ErrorCode::ClusterAuthorizationFailed, Some(why));
    }
    let (now, timeout) = (Instant::now(), Duration::from_millis(request.timeout_ms.max(0) as u64));
    let (disk_deadline, deadline) = (now + timeout.max(MIN_DISK_TIMEOUT), now + timeout);
    let (mut results, mut running) = (Results::default(), Vec::new());
    for topic in request.topic_data {
        let at = request_checks::push_topic(&mut results.response.responses, &topic);
        for data in topic.partition_data {
            let responses = &mut results.response.responses[at].partition_responses;
            let position = (at, responses.len());
            responses.push(PartitionProduceResponse {
                index: data.index,
                base_offset: -1,
                ..Default::default()
            });
            let found = partition(call, &topic, data.index).map_err(PartitionError::before_append);
            let queued = found.and_then(|partition| {
                let failed = |reason| PartitionError::from_append(&partition, reason, 0);
                let queued = partition.queue_import(data.records.unwrap_or_default()).map_err(failed)?;
                if queued.is_append() {
                    partition.traffic().produce_requests.add(1);
                    if let Some(reason) = storage_limit::rejection(call, partition.topic(), ACKS) {
                        return Err(failed(reason));
                    }
                }
                Ok((partition, queued))
            });
            match queued {
                Ok((partition, queued)) => {
                    // Each command has a task, so that none waits for another partition or for the client to read.
                    let (done, result) = oneshot::channel();
                    event_loop::spawn(
                        async move { drop(done.send(queued.run(disk_deadline, deadline).await)) },
                    );
                    running.push((position, partition, result));
                }
                Err(error) => results.fail(call, position, error, None)?,
            }
        }
    }
    let (owned, to) = (call.to_owned_head(), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        for (position, partition, result) in running {
            match result.await.map_err(|_| STOPPING)? {
                Ok(report) => {
                    let response =
                        &mut results.response.responses[position.0].partition_responses[position.1];
                    response.log_start_offset = report.log_start;
                    response.error_message = Some(report.to_string());
                }
                Err(reason) => {
                    let error = PartitionError::from_append(&partition, reason, 0);
                    results.fail(&owned.call(), position, error, None)?;
                }
            }
        }
        to.with(&results.response)
    })))
}
