//! AlterPartition requests and responses.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AlterPartitionResponse;
use ottla_protocol::messages::alter_partition_response::{PartitionData, TopicData};
use ottla_replica::{alter_partition, altered_partitions};
use ottla_replication::leader::{AlterIsrError, AlterPartitionResult, InSync, Proposal, Recovery};
use uuid::Uuid;

const TOPIC: Uuid = Uuid::from_u128(0x70);

fn proposal(number: u64, isr: &[i32]) -> Proposal {
    let isr = isr.iter().map(|id| InSync { id: *id, broker_epoch: i64::from(*id) * 10 }).collect();
    Proposal { number, leader_epoch: 3, partition_epoch: 4, isr, recovery: Recovery::Recovering }
}

#[test]
fn of_each_partition_the_newest_proposal_is_sent() {
    let proposals = [
        ((TOPIC, 1), proposal(1, &[1, 2])),
        ((TOPIC, 0), proposal(1, &[1])),
        ((TOPIC, 1), proposal(2, &[1])),
    ];
    let request = alter_partition(1, 10, proposals.iter().map(|(key, proposal)| (*key, proposal)));
    assert_eq!((request.broker_id, request.broker_epoch, request.topics.len()), (1, 10, 1));
    let sent: Vec<_> = request.topics[0]
        .partitions
        .iter()
        .map(|it| {
            let isr: Vec<_> =
                it.new_isr_with_epochs.iter().map(|it| (it.broker_id, it.broker_epoch)).collect();
            (it.partition_index, it.leader_epoch, it.partition_epoch, it.leader_recovery_state, isr)
        })
        .collect();
    assert_eq!(sent, [(0, 3, 4, 1, vec![(1, 10)]), (1, 3, 4, 1, vec![(1, 10)])]);
}

#[test]
fn a_response_has_partition_results_or_a_top_level_error() {
    let partition = |partition_index, error: ErrorCode| PartitionData {
        partition_index,
        error_code: error.code(),
        leader_epoch: 3,
        partition_epoch: 5,
        isr: vec![1],
        ..Default::default()
    };
    let partitions = vec![partition(0, ErrorCode::None), partition(1, ErrorCode::InvalidUpdateVersion)];
    let mut response = AlterPartitionResponse {
        topics: vec![TopicData { topic_id: TOPIC, partitions }],
        ..Default::default()
    };
    let responses = altered_partitions(&response);
    let committed = AlterPartitionResult::Committed {
        leader_epoch: 3,
        partition_epoch: 5,
        isr: vec![1],
        recovery: Recovery::Recovered,
    };
    assert_eq!(responses[&(TOPIC, 0)], committed);
    assert_eq!(responses[&(TOPIC, 1)], AlterPartitionResult::Refused(AlterIsrError::InvalidUpdateVersion));
    response.error_code = ErrorCode::StaleBrokerEpoch.code();
    assert!(altered_partitions(&response).is_empty(), "nothing is known of any");
}
