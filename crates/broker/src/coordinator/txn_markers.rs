//! Appends transaction markers to the partitions that this node leads, for remote and local coordinators.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_groups::{Client, Marker, Request, Response};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use ottla_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use ottla_records::control::end_transaction_batch;
use ottla_transactions::marker_error;
use tokio::time::Instant;

use super::{GroupCoordinator, GroupFuture};
use crate::lifecycle::clock::wall_ms;
use crate::metadata::topic_names;
use crate::partition::ReplicaManager;
use crate::partition::TransactionCheck;
use crate::partition::delayed_produce::DelayedProduce;

/// The state of one marker write.
enum Written {
    /// Appended, and possibly waiting for replication to the ISR.
    Appended(Option<DelayedProduce>),
    /// Submitted to the group coordinator, which owns `__consumer_offsets`.
    Offsets(GroupFuture),
    Refused(ErrorCode),
}

impl Written {
    async fn done(self, deadline: Instant) -> ErrorCode {
        match self {
            Written::Refused(error) => error,
            Written::Appended(None) => ErrorCode::None,
            Written::Appended(Some(delayed)) => delayed.wait(deadline).await.err().unwrap_or(ErrorCode::None),
            Written::Offsets(reply) => match reply.wait().await {
                Some(Response::EndTransaction(error)) => marker_error(error),
                _ => ErrorCode::NotLeaderOrFollower,
            },
        }
    }
}

/// Appends markers, and waits until they are replicated.
pub(crate) async fn write(
    replicas: &ReplicaManager,
    groups: &GroupCoordinator,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let deadline =
        Instant::now() + Duration::from_millis(replicas.config().requests.timeout_ms.max(1) as u64);
    // Append all markers before waiting for any.
    let mut written = Vec::new();
    for marker in &request.markers {
        for topic in &marker.topics {
            for &index in &topic.partition_indexes {
                let of = append(replicas, groups, marker, &topic.name, index);
                written.push((marker.producer_id, topic.name.as_str(), index, of));
            }
        }
    }
    // Coordinators expect the results to be grouped by producer id.
    let mut producers: BTreeMap<i64, BTreeMap<&str, Vec<WritableTxnMarkerPartitionResult>>> = BTreeMap::new();
    for (producer_id, name, partition_index, of) in written {
        let error_code = of.done(deadline).await.code();
        let result = WritableTxnMarkerPartitionResult { partition_index, error_code };
        producers.entry(producer_id).or_default().entry(name).or_default().push(result);
    }
    let markers = producers.into_iter().map(|(producer_id, topics)| {
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| WritableTxnMarkerTopicResult { name: name.to_owned(), partitions });
        WritableTxnMarkerResult { producer_id, topics: topics.collect() }
    });
    WriteTxnMarkersResponse { markers: markers.collect() }
}

fn append(
    replicas: &ReplicaManager,
    groups: &GroupCoordinator,
    marker: &WritableTxnMarker,
    topic: &str,
    index: i32,
) -> Written {
    let partition = match replicas.by_name(topic, index) {
        Ok(partition) => partition,
        Err(error) => return Written::Refused(error),
    };
    // It rejects transactional records, so no transaction is open there.
    if topic_names::is_mirror(topic) {
        return Written::Appended(None);
    }
    let producer = (marker.producer_id, marker.producer_epoch);
    if topic == topic_names::OFFSETS {
        let client = Client { id: "", host: "", api_version: 0 };
        let marker = Marker {
            commit: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: marker.transaction_version.into(),
        };
        let request = Request::EndTransaction { producer, marker };
        return Written::Offsets(groups.submit_request(index, client, request));
    }
    let (commit, coordinator_epoch) = (marker.transaction_result, marker.coordinator_epoch);
    let now_ms = wall_ms();
    // The leader's epoch is set when it is appended.
    let batch = end_transaction_batch(0, -1, now_ms, producer, commit, coordinator_epoch);
    let check = TransactionCheck { guard: None, version: marker.transaction_version.into() };
    match partition.append_own(&batch, None, now_ms, check) {
        Ok(appended) => Written::Appended(DelayedProduce::new((partition, appended), -1, (0, 0))),
        Err(error) => Written::Refused(error),
    }
}
