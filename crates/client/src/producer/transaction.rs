//! Producer transactions (KIP-98) with transaction version 2 (KIP-890): writing to a partition adds it to the
//! transaction, and every commit or abort bumps the producer epoch.

use ottla_protocol::messages::{EndTxnRequest, InitProducerIdRequest};

use super::state::Identity;
use super::{Producer, ProducerError, Shared};
use crate::{ClusterError, CoordinatorKind};

/// The finalized feature level that the cluster must have.
const FEATURE: (&str, i16) = ("transaction.version", 2);

/// The state of a transactional producer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// Not initialized, or fenced by another producer with the same id.
    #[default]
    Unknown,
    /// A transaction may begin.
    Ready,
    /// A transaction is open. `must_abort`: a record failed, so it can only be aborted.
    Open { has_records: bool, must_abort: bool },
}

impl Producer {
    /// Gets a producer id and epoch for the `transactional.id`. This fences earlier producers with that id
    /// and aborts their open transaction.
    ///
    /// # Errors
    /// [`ProducerError::NotServed`] if the cluster lacks `transaction.version` 2, or the coordinator's error.
    pub async fn init_transactions(&self) -> Result<(), ProducerError> {
        let shared = self.shared();
        let id = shared.transactional_id()?;
        shared.check_cluster().await?;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.to_owned()),
            transaction_timeout_ms: shared.settings.transaction_timeout_ms,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let response = shared.cluster.coordinator(CoordinatorKind::Transaction, id, &request).await?;
        if response.error_code != 0 {
            return Err(ClusterError::of_code("InitProducerId", response.error_code, None).into());
        }
        let mut state = shared.state.lock();
        state.identity = Some(Identity { id: response.producer_id, epoch: response.producer_epoch });
        state.stage = Stage::Ready;
        Ok(())
    }

    /// Begins a transaction, which includes all records sent until it ends.
    ///
    /// # Errors
    /// [`ProducerError::NoTransaction`] before [`Producer::init_transactions`], and while a transaction is
    /// open.
    pub fn begin_transaction(&self) -> Result<(), ProducerError> {
        self.shared().transactional_id()?;
        let mut state = self.shared().state.lock();
        if state.stage != Stage::Ready {
            return Err(ProducerError::NoTransaction(
                "cannot begin a transaction: one is already open, or init_transactions has not succeeded",
            ));
        }
        state.stage = Stage::Open { has_records: false, must_abort: false };
        Ok(())
    }

    /// Flushes and commits the transaction, which makes its records visible to `read_committed` consumers
    /// atomically.
    ///
    /// # Errors
    /// [`ProducerError::NoTransaction`] if a record was not delivered; the transaction stays open and must be
    /// aborted. Otherwise the coordinator's error. After a timeout the outcome is unknown.
    pub async fn commit_transaction(&self) -> Result<(), ProducerError> {
        self.flush().await;
        self.end_transaction(true).await
    }

    /// Flushes and aborts the transaction. `read_committed` consumers never see its records.
    ///
    /// # Errors
    /// The coordinator's error. The coordinator itself aborts a transaction after `transaction.timeout.ms`.
    pub async fn abort_transaction(&self) -> Result<(), ProducerError> {
        self.flush().await;
        self.end_transaction(false).await
    }

    async fn end_transaction(&self, committed: bool) -> Result<(), ProducerError> {
        let shared = self.shared();
        let id = shared.transactional_id()?;
        let (has_records, identity) = {
            let state = shared.state.lock();
            match (state.stage, state.identity) {
                (Stage::Open { must_abort: true, .. }, _) if committed => {
                    return Err(ProducerError::NoTransaction(
                        "a record of the transaction was not delivered: it can only be aborted",
                    ));
                }
                (Stage::Open { has_records, .. }, Some(identity)) => (has_records, identity),
                _ => return Err(ProducerError::NoTransaction("no transaction is open")),
            }
        };
        if !has_records {
            // The coordinator does not know about an empty transaction.
            shared.state.lock().stage = Stage::Ready;
            return Ok(());
        }
        let request = EndTxnRequest {
            transactional_id: id.to_owned(),
            producer_id: identity.id,
            producer_epoch: identity.epoch,
            committed,
        };
        let response = shared.cluster.coordinator(CoordinatorKind::Transaction, id, &request).await?;
        let mut state = shared.state.lock();
        if response.error_code != 0 {
            state.stage = Stage::Unknown;
            return Err(ClusterError::of_code("EndTxn", response.error_code, None).into());
        }
        state.identity = Some(Identity { id: response.producer_id, epoch: response.producer_epoch });
        state.stage = Stage::Ready;
        Ok(())
    }
}

impl Shared {
    fn transactional_id(&self) -> Result<&str, ProducerError> {
        let id = self.settings.transactional_id.as_deref();
        id.ok_or(ProducerError::NoTransaction("the producer has no transactional.id"))
    }

    /// Requires transaction version 2. With older versions a delayed EndTxn can end the next transaction
    /// (KAFKA-17754).
    async fn check_cluster(&self) -> Result<(), ProducerError> {
        let connection = self.cluster.any_open_connection().await?;
        let features = &connection.versions().answer.finalized_features;
        let level = features.iter().find(|feature| feature.name == FEATURE.0).map(|f| f.max_version_level);
        if level.is_some_and(|level| level >= FEATURE.1) {
            return Ok(());
        }
        let text = format!(
            "transactional.id requires {} {} (Kafka 4.0 or later), which the cluster has not enabled",
            FEATURE.0, FEATURE.1
        );
        Err(ProducerError::NotServed(text))
    }
}
