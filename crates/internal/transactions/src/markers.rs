//! Routes transaction markers to partition leaders, builds WriteTxnMarkers requests and interprets their
//! responses.

use std::collections::BTreeMap;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use ottla_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::{Markers, TopicPartition};

/// The leader of a partition, according to this node's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionLeader {
    /// This live broker is the leader.
    Broker(i32),
    /// There is no leader, or it is not alive.
    Nobody,
    /// The partition was deleted.
    Deleted,
}

/// The partitions of a set of markers, grouped by leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes {
    /// The partitions to send to each broker.
    pub to_write: BTreeMap<i32, Vec<TopicPartition>>,
    /// The results known without a request, to pass to [`Shard::marked`](crate::Shard::marked).
    pub known: Vec<(TopicPartition, ErrorCode)>,
}

impl Markers {
    /// Groups the partitions by leader.
    #[must_use]
    pub fn routes(&self, leader_of: impl Fn(&TopicPartition) -> PartitionLeader) -> Routes {
        let mut routes = Routes::default();
        for at in &self.partitions {
            match leader_of(at) {
                PartitionLeader::Broker(leader) => {
                    routes.to_write.entry(leader).or_default().push(at.clone())
                }
                PartitionLeader::Nobody => routes.known.push((at.clone(), ErrorCode::LeaderNotAvailable)),
                // A deleted partition needs no marker.
                PartitionLeader::Deleted => routes.known.push((at.clone(), ErrorCode::None)),
            }
        }
        routes
    }

    /// Builds the WriteTxnMarkers request for one leader's partitions.
    #[must_use]
    pub fn request(&self, partitions: &[TopicPartition]) -> WriteTxnMarkersRequest {
        let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
        for at in partitions {
            match topics.last_mut().filter(|last| *last.name == *at.topic) {
                Some(last) => last.partition_indexes.push(at.partition),
                None => topics.push(WritableTxnMarkerTopic {
                    name: at.topic.to_string(),
                    partition_indexes: vec![at.partition],
                }),
            }
        }
        let marker = WritableTxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            transaction_result: self.commit,
            topics,
            coordinator_epoch: self.coordinator_epoch,
            transaction_version: self.transaction_version as i8,
        };
        WriteTxnMarkersRequest { markers: vec![marker] }
    }
}

/// Returns each partition's result from a WriteTxnMarkers response. A partition missing from it gets an error
/// that causes a retry.
#[must_use]
pub fn marker_outcomes(
    partitions: Vec<TopicPartition>,
    response: Result<WriteTxnMarkersResponse, ErrorCode>,
) -> Vec<(TopicPartition, ErrorCode)> {
    let mut reported: BTreeMap<(&str, i32), i16> = BTreeMap::new();
    if let Ok(response) = &response {
        for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
            let of_topic =
                topic.partitions.iter().map(|p| ((topic.name.as_str(), p.partition_index), p.error_code));
            reported.extend(of_topic);
        }
    }
    // A failed request must never be taken to mean that the marker is not needed.
    let missing = if response.is_ok() { ErrorCode::UnknownServerError } else { ErrorCode::NetworkException };
    partitions
        .into_iter()
        .map(|at| {
            let code = reported.get(&(&*at.topic, at.partition));
            let error = code
                .map_or(missing, |code| ErrorCode::from_i16(*code).unwrap_or(ErrorCode::UnknownServerError));
            (at, error)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::write_txn_markers_response::{
        WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    };

    fn partitions() -> Vec<TopicPartition> {
        [("a", 0), ("a", 3), ("b", 1)].map(|(t, p)| TopicPartition::new(t, p)).to_vec()
    }

    fn markers() -> Markers {
        Markers {
            id: 1,
            transactional_id: "tx".into(),
            producer_id: 7,
            epoch: 3,
            commit: true,
            coordinator_epoch: 9,
            transaction_version: 2,
            partitions: partitions(),
        }
    }

    #[test]
    fn deleted_partitions_need_no_marker_and_leaderless_ones_wait() {
        let leader_of = |at: &TopicPartition| match (&*at.topic, at.partition) {
            ("a", 0) => PartitionLeader::Broker(4),
            ("a", _) => PartitionLeader::Nobody,
            _ => PartitionLeader::Deleted,
        };
        let [first, second, third] = &partitions()[..] else { panic!("three") };
        let expected = Routes {
            to_write: BTreeMap::from([(4, vec![first.clone()])]),
            known: vec![(second.clone(), ErrorCode::LeaderNotAvailable), (third.clone(), ErrorCode::None)],
        };
        assert_eq!(markers().routes(leader_of), expected);
    }

    #[test]
    fn a_request_has_each_topic_once() {
        let markers = markers();
        let request = markers.request(&partitions());
        let [marker] = &request.markers[..] else { panic!("{request:?}") };
        assert_eq!((marker.producer_id, marker.producer_epoch, marker.transaction_result), (7, 3, true));
        assert_eq!((marker.coordinator_epoch, marker.transaction_version), (9, 2));
        let topics: Vec<_> =
            marker.topics.iter().map(|t| (t.name.as_str(), t.partition_indexes.clone())).collect();
        assert_eq!(topics, [("a", vec![0, 3]), ("b", vec![1])]);
    }

    #[test]
    fn a_request_encodes_in_every_version() {
        use ottla_protocol::wire::Message;
        for version in WriteTxnMarkersRequest::MIN_VERSION..=WriteTxnMarkersRequest::MAX_VERSION {
            let bytes = markers().request(&partitions()).to_vec(version).unwrap();
            let marker = WriteTxnMarkersRequest::decode(&bytes, version).unwrap().markers.remove(0);
            assert_eq!(
                (marker.producer_id, marker.transaction_version),
                (7, if version < 2 { 0 } else { 2 })
            );
        }
    }

    #[test]
    fn missing_result_is_not_treated_as_written() {
        let partition = |partition_index, error: ErrorCode| WritableTxnMarkerPartitionResult {
            partition_index,
            error_code: error.code(),
        };
        let topic = WritableTxnMarkerTopicResult {
            name: "a".into(),
            partitions: vec![partition(3, ErrorCode::None), partition(0, ErrorCode::NotEnoughReplicas)],
        };
        let result = WritableTxnMarkerResult { producer_id: 7, topics: vec![topic] };
        let mut response = WriteTxnMarkersResponse { markers: vec![result] };
        let errors = |reported: Vec<(TopicPartition, ErrorCode)>| {
            reported.into_iter().map(|(_, e)| e).collect::<Vec<_>>()
        };
        assert_eq!(
            errors(marker_outcomes(partitions(), Ok(response.clone()))),
            [ErrorCode::NotEnoughReplicas, ErrorCode::None, ErrorCode::UnknownServerError]
        );
        response.markers[0].topics[0].partitions[0].error_code = 31_000;
        assert_eq!(
            errors(marker_outcomes(partitions(), Ok(response)))[1],
            ErrorCode::UnknownServerError,
            "of later releases"
        );
        let lost = errors(marker_outcomes(partitions(), Err(ErrorCode::UnsupportedVersion)));
        assert_eq!(lost, [ErrorCode::NetworkException; 3]);
    }
}
