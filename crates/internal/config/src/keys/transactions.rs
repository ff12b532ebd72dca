//! Transactions and the transaction state topic.

keys! {
    TRANSACTIONS

    Int "add.partitions.to.txn.retry.backoff.max.ms" = "100", AtLeast(0.0), High, ReadOnly,
        Served,
        "Maximum backoff in ms before a failed AddPartitionsToTxn request is retried.";
    Int "add.partitions.to.txn.retry.backoff.ms" = "20", AtLeast(1.0), High, ReadOnly, Served,
        "Initial backoff in ms before a failed AddPartitionsToTxn request is retried.";
    Int "transaction.abort.timed.out.transaction.cleanup.interval.ms" = "10000", AtLeast(1.0), Low, ReadOnly,
        Served,
        "Interval in ms between checks that abort timed-out transactions.";
    Int "transaction.max.timeout.ms" = "900000", AtLeast(1.0), High, ReadOnly, Served,
        "Maximum transaction timeout in ms that a producer may request.";
    Boolean "transaction.partition.verification.enable" = "true", Any, Low, ClusterWide,
        Served,
        "Whether the leader verifies that a partition was added to the transaction before appending its records.";
    Int "transaction.remove.expired.transaction.cleanup.interval.ms" = "3600000", AtLeast(1.0), Low, ReadOnly,
        Served,
        "Interval in ms between checks for expired transactional ids.";
    Int "transaction.state.log.load.buffer.size" = "5242880", AtLeast(1.0), High, ReadOnly,
        NoEffect("the log is read in fixed-size chunks"),
        "Read buffer size in bytes for loading transactions from __transaction_state.";
    Int "transaction.state.log.min.isr" = "2", AtLeast(1.0), High, ReadOnly, Served,
        "min.insync.replicas of __transaction_state.";
    Int "transaction.state.log.num.partitions" = "50", AtLeast(1.0), High, ReadOnly, Served,
        "Partition count of __transaction_state. Do not change it after the topic is created.";
    Short "transaction.state.log.replication.factor" = "3", AtLeast(1.0), High, ReadOnly,
        Served,
        "Replication factor of __transaction_state. The topic is not created until that many brokers are available.";
    Int "transaction.state.log.segment.bytes" = "104857600", AtLeast(1.0), High, ReadOnly,
        Served,
        "Segment size in bytes of __transaction_state. Smaller segments speed up compaction and loading.";
    Boolean "transaction.two.phase.commit.enable" = "false", Any, Low, ReadOnly, Served,
        "Whether producers may keep a transaction open for an external two-phase commit coordinator.";
    Int "transactional.id.expiration.ms" = "604800000", AtLeast(1.0), High, ReadOnly, Served,
        "A transactional id expires after this many ms without use.";
}
