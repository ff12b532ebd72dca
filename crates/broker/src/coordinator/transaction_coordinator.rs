//! The transaction coordinator's shards on this node's partitions of `__transaction_state`.

#[cfg(test)]
mod tests;

use ottla_config::NodeConfig;
use ottla_transactions::{Config, Request, Response, Shard};

use super::CoordinatorRuntime;

/// The transaction coordinator of this node.
pub(crate) type TransactionCoordinator = CoordinatorRuntime<Shard>;
/// The response of a transaction coordinator shard.
pub(crate) type TransactionFuture = super::ResponseFuture<Response>;

impl TransactionCoordinator {
    /// Creates the coordinator with `transaction.version` 0, until the metadata provides the finalized level.
    pub(crate) fn of(config: &NodeConfig) -> TransactionCoordinator {
        TransactionCoordinator::new(settings(config, 0))
    }

    /// Submits a request to the shard of `partition`. The response may be ready immediately.
    pub(crate) fn submit_request(&self, partition: i32, request: Request) -> TransactionFuture {
        self.schedule_operation(partition, |shard, now, token| shard.handle(now, token, request))
    }

    /// Applies a newly finalized `transaction.version` to all shards.
    pub(crate) fn set_transaction_version(&self, config: &NodeConfig, transaction_version: i16) {
        self.set_config(settings(config, transaction_version));
    }

    /// Passes the current settings to the shard of `partition`.
    pub(crate) fn configure_shard(&self, partition: i32) {
        self.send_event(partition, |shard, _| shard.configure(self.config()));
    }
}

/// The settings of shards under a finalized `transaction.version`.
fn settings(config: &NodeConfig, transaction_version: i16) -> Config {
    let transactions = &config.transactions;
    Config {
        max_timeout_ms: transactions.max_timeout_ms,
        id_expiration_ms: transactions.id_expiration_ms.into(),
        abort_check_interval_ms: transactions.abort_check_interval_ms.into(),
        expiration_check_interval_ms: transactions.expiration_check_interval_ms.into(),
        two_phase_commit: transactions.two_phase_commit,
        transaction_version,
        ..Config::default()
    }
}
