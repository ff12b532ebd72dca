//! Sends transaction markers (WriteTxnMarkers) to partition leaders, local or remote.

use std::sync::Arc;

use crate::event_loop;
use ottla_protocol::ErrorCode;
use ottla_transactions::{Markers, PartitionLeader, TopicPartition, marker_outcomes};

use super::{GroupCoordinator, InterBrokerChannel, TransactionCoordinator, txn_markers};
use crate::partition::ReplicaManager;

/// The sender of transaction markers (Kafka's `TransactionMarkerChannelManager`).
#[derive(Clone)]
pub(crate) struct TransactionMarkerWriter {
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) inter_broker: Arc<InterBrokerChannel>,
}

impl TransactionMarkerWriter {
    /// Sends the markers that the shards emit, until the node stops.
    pub(crate) async fn run(self) {
        let Some(mut background_tasks) = self.transactions.background_tasks() else { return };
        while let Some((index, markers)) = background_tasks.recv().await {
            self.send(index, markers);
        }
    }

    /// Sends markers to their partitions' leaders and reports each result to the shard.
    fn send(&self, index: i32, markers: Markers) {
        let image = self.replicas.image();
        let listener = &self.replicas.config().listeners.inter_broker_name;
        let routes = markers.routes(|at| match image.partition(&at.topic, at.partition) {
            None => PartitionLeader::Deleted,
            Some(partition) if image.is_alive(partition.leader, listener) => {
                PartitionLeader::Broker(partition.leader)
            }
            Some(_) => PartitionLeader::Nobody,
        });
        let markers = Arc::new(markers);
        for (leader, partitions) in routes.to_write {
            let (channel, markers) = (self.clone(), markers.clone());
            event_loop::spawn(async move {
                let request = markers.request(&partitions);
                let response = if leader == channel.replicas.node_id() {
                    Ok(txn_markers::write(&channel.replicas, &channel.groups, request).await)
                } else {
                    channel.inter_broker.call(leader, request).await
                };
                channel.report(index, &markers, marker_outcomes(partitions, response)).await;
            });
        }
        if !routes.known.is_empty() {
            let channel = self.clone();
            event_loop::spawn(async move { channel.report(index, &markers, routes.known).await });
        }
    }

    async fn report(&self, index: i32, markers: &Markers, outcomes: Vec<(TopicPartition, ErrorCode)>) {
        if !outcomes.is_empty() {
            let id = &markers.transactional_id;
            self.transactions
                .deliver_event(index, |shard, now| shard.marked(now, id, markers.id, outcomes))
                .await;
        }
    }
}
