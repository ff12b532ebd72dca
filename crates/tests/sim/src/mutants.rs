//! Mutants: deliberately injected bugs. The simulator must detect each one within its budget of seeds; otherwise it
//! cannot detect that kind of bug.

use crate::case::Kind;

/// A bug that can be injected.
#[derive(Debug, Clone, Copy)]
pub struct Mutant {
    /// The name that the production code checks at the place of the bug.
    pub name: &'static str,
    /// The affected crate and a description, as `crate: description`.
    pub bug: &'static str,
    /// The number of seeds within which the bug must be detected.
    pub seeds: u64,
    /// The kind of world that detects the bug.
    pub kind: Kind,
}

const fn mutant(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Quorum }
}

const fn in_cluster(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Cluster }
}

const fn in_groups(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Groups }
}

const fn in_transactions(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Transactions }
}

const fn in_compaction(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Compaction }
}

const fn in_consumers(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Consumers }
}

const fn in_tiered(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Tiered }
}

const fn in_streams(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Streams }
}

const fn in_shares(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Shares }
}

const fn in_principals(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Principals }
}

const fn in_registry(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Registry }
}

const fn in_tables(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Tables }
}

const fn in_recovery(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Recovery }
}

/// All mutants. `cargo xtask sim --mutants` runs and lists them.
pub const MUTANTS: &[Mutant] = &[
    mutant("vote-unsynced", "quorum: a vote is written but not fsynced", 200),
    mutant("vote-unwritten", "raft: a vote is granted but never written", 200),
    mutant("vote-twice", "raft: a voter votes for two candidates in one epoch", 400),
    mutant("vote-for-stale-log", "raft: a voter votes for a candidate whose log is behind its own", 400),
    mutant("half-is-a-majority", "raft: half of the votes win an election", 200),
    mutant("fetch-unsynced", "quorum: a follower reports records that it has not fsynced", 200),
    mutant("leader-unsynced", "quorum: a leader counts its own records before the fsync", 200),
    mutant("commit-before-majority", "raft: the high watermark follows the fastest voter", 200),
    mutant("commit-old-epoch", "raft: records of an older epoch are committed by counting replicas", 2000),
    mutant("count-observers", "raft: observers count towards the high watermark", 400),
    mutant("truncate-too-little", "raft: truncation leaves one diverging record", 400),
    mutant("divergence-unchecked", "raft: the leader does not validate a follower's fetch position", 400),
    mutant(
        "same-epoch-same-history",
        "raft: a batch with the same offset and epoch is taken for the same batch",
        2000,
    ),
    mutant("address-unchecked", "raft: the leader stores a voter's new address without reaching it", 400),
    mutant("epoch-forgotten", "raft: a restarted node takes its epoch from the log alone", 400),
    mutant("resumes-lead", "raft: a restarted leader resumes leading in its old epoch", 400),
    mutant("two-changes", "raft: a voter change starts before the previous one is committed", 2000),
    mutant("acknowledge-early", "quorum: a proposal is acknowledged when it is appended", 200),
    mutant(
        "lost-lead-acknowledged",
        "quorum: pending proposals are acknowledged when leadership is lost",
        400,
    ),
    mutant("snapshot-skipped", "quorum: a snapshot is installed but not applied to the state machine", 400),
    mutant("cut-batches-delivered", "quorum: truncated batches are applied to the state machine", 2000),
    in_cluster(
        "acks-1-without-lease",
        "replica: a leader that may have been replaced acknowledges acks=1 at once",
        400,
    ),
    in_cluster(
        "batch-overtakes-failed-one",
        "replica: a new producer's batch is written after an earlier one failed",
        200,
    ),
    in_cluster(
        "silent-broker-keeps-lease",
        "controller: a silent broker is replaced before its lease has ended",
        400,
    ),
    in_cluster(
        "lease-outlives-offer",
        "controller: acks=1 is acknowledged at once after the leadership was offered",
        2000,
    ),
    in_cluster(
        "lease-outlives-shutdown",
        "controller: acks=1 is acknowledged at once during a controlled shutdown",
        2000,
    ),
    in_cluster(
        "lease-ignores-metadata-lag",
        "controller: a lease is renewed before the broker has seen its successor",
        2000,
    ),
    in_cluster(
        "leadership-unconfirmed",
        "replica: a former leader reports a gap in a producer's sequence",
        2000,
    ),
    in_cluster("late-offer-deposes", "metadata: a repeated offer deposes the successor", 2000),
    in_cluster("proxy-taken-for-broker", "controller: the exit of a proxy causes early fencing", 400),
    in_cluster("ack-before-watermark", "replication: acks=all is acknowledged on append", 200),
    in_cluster(
        "watermark-one-ahead",
        "replication: the high watermark covers one record that a follower lacks",
        200,
    ),
    in_cluster(
        "joining-not-awaited",
        "replication: the high watermark ignores a replica that is joining the ISR",
        2000,
    ),
    in_cluster(
        "joins-behind-watermark",
        "replication: a replica that lacks committed records is proposed for the ISR",
        400,
    ),
    in_cluster(
        "joins-behind-epoch-start",
        "replication: a replica behind the leader epoch's start offset is proposed for the ISR",
        2000,
    ),
    in_cluster("shrinks-at-once", "replication: an ISR shrink takes effect before it is committed", 400),
    in_cluster("divergence-unseen", "replication: the leader serves a fetch from a diverged follower", 400),
    in_cluster("cut-to-watermark", "replication: a new follower truncates to its own high watermark", 400),
    in_cluster("cut-too-little", "replication: truncation leaves one diverging record", 400),
    in_cluster(
        "duplicate-acknowledged-at-once",
        "replica: a retried batch is acknowledged before it is committed",
        400,
    ),
    in_cluster(
        "append-taken-for-watermark",
        "replica: an append does not wake the fetches of followers",
        200,
    ),
    in_cluster("watermark-unheard", "replica: a high watermark advance does not wake delayed requests", 200),
    in_cluster(
        "truncation-leaves-waiters",
        "replica: a delayed produce keeps waiting at a deposed leader, for a truncated offset",
        400,
    ),
    in_cluster("former-leader-heard", "replica: a follower accepts a response from its previous leader", 400),
    in_cluster(
        "empty-log-unverified",
        "replica: an empty log joins the ISR without the records that reuse its offsets",
        2000,
    ),
    in_cluster(
        "log-start-outlives-truncation",
        "replica: a truncation does not lower the log start offset checkpoint",
        2000,
    ),
    in_cluster(
        "watermark-outlives-truncation",
        "replica: a truncation does not lower the high watermark checkpoint",
        2000,
    ),
    in_cluster(
        "deletion-not-durable",
        "replica: DeleteRecords is acknowledged before it is checkpointed",
        400,
    ),
    in_cluster(
        "deletion-ignores-elr",
        "replication: DeleteRecords is acknowledged while the ELR has the records",
        2000,
    ),
    in_cluster(
        "deletion-awaits-dead-replica",
        "replication: DeleteRecords waits for a replica outside the ISR",
        200,
    ),
    in_cluster(
        "recorded-deletion-ignored",
        "replica: a leader from the ELR serves the records of a recorded deletion",
        2000,
    ),
    in_cluster("retention-too-early", "replica: retention deletes records a second before they expire", 400),
    in_cluster(
        "damaged-log-opened-as-new",
        "replica: a log that fails to open is opened again without its checkpoints",
        2000,
    ),
    in_cluster("crc-alone-trusted", "log: a reader checks nothing that the CRC does not cover", 400),
    in_transactions(
        "transaction-index-trusted",
        "log: a reader does not notice a changed transaction index",
        2000,
    ),
    in_compaction("segments-not-listed", "log: a missing segment is taken for retention or compaction", 2000),
    in_compaction(
        "repair-mixes-compactions",
        "replica: a repair mixes logs that were compacted differently",
        2000,
    ),
    in_cluster(
        "checkpoint-outlives-truncation",
        "replica: the checkpoint still covers truncated records",
        400,
    ),
    in_cluster(
        "checkpoint-of-before-a-cut",
        "replica: an offset read before a truncation is written to the checkpoint",
        2000,
    ),
    in_cluster("duplicates-unknown", "log: a retried batch is not recognized as a duplicate", 200),
    in_cluster("sequences-unchecked", "log: producer sequence numbers are not checked", 2000),
    in_cluster(
        "producers-outlive-truncation",
        "log: truncation keeps the producer state of removed batches",
        400,
    ),
    in_cluster(
        "ineligible-joins",
        "metadata: AlterPartition adds a fenced broker or a stale broker epoch to the ISR",
        2000,
    ),
    in_cluster(
        "unclean-stays-eligible",
        "metadata: a broker that may have lost records stays in the ELR",
        400,
    ),
    in_cluster(
        "logs-not-compared",
        "metadata: the last leader is elected after a crash of all replicas, although it has lost records",
        2000,
    ),
    in_cluster(
        "last-in-sync-trusted",
        "metadata: without ELR, the last in-sync replica is elected after a crash, although it has lost records",
        2000,
    ),
    in_cluster("every-stop-is-clean", "metadata: an unclean shutdown is treated as clean", 400),
    in_cluster(
        "anybody-is-elected",
        "metadata: a replica outside the ISR and ELR is elected as if it were in sync",
        400,
    ),
    in_cluster("fenced-stays-in-sync", "metadata: a fenced broker stays in the ISR", 200),
    in_cluster("epoch-not-raised", "metadata: a new leader keeps the old leader epoch", 200),
    in_cluster("snapshot-without-elr", "metadata: a snapshot omits the ELR", 2000),
    in_cluster("uncommitted-kept", "metadata: a deposed controller keeps its uncommitted state", 2000),
    in_cluster(
        "answered-before-commit",
        "controller: a response is sent before its records are committed",
        200,
    ),
    in_cluster(
        "uncommitted-told",
        "controller: a response that writes no records exposes uncommitted state",
        400,
    ),
    in_cluster("standby-answers", "controller: a standby controller handles requests", 200),
    in_cluster(
        "lost-lead-answered",
        "controller: records lost with the leadership are reported as committed",
        400,
    ),
    in_cluster(
        "lost-lead-unnoticed",
        "controller: the controller stays active after its append is rejected",
        200,
    ),
    in_groups("stored-before-committed", "coordinator: a group's records count as committed on append", 200),
    in_groups("lost-lead-stores", "groups: a deposed coordinator acknowledges its in-flight writes", 400),
    in_groups(
        "loading-stops-early",
        "replica: a new coordinator loads its log only up to its own high watermark",
        400,
    ),
    in_groups(
        "tail-not-awaited",
        "coordinator: a new coordinator serves before the loaded records are committed",
        400,
    ),
    in_groups(
        "offsets-shown-early",
        "groups: OffsetFetch returns an offset before its record is committed",
        200,
    ),
    in_groups("generation-unwritten", "groups: an assignment is sent to members but never written", 200),
    in_groups("generation-forgotten", "groups: a new coordinator restarts at generation 0", 200),
    in_groups("old-generation-commits", "groups: offset commits from an older generation are accepted", 2000),
    in_transactions(
        "stored-before-committed",
        "coordinator: a transaction state change takes effect on append",
        200,
    ),
    in_transactions(
        "decided-not-resumed",
        "transactions: a new coordinator writes no markers for prepared transactions",
        200,
    ),
    in_transactions("refused-marker-counts", "transactions: a rejected marker is not retried", 200),
    in_transactions(
        "timeout-unseen",
        "transactions: a dead producer's open transaction never times out",
        200,
    ),
    in_transactions(
        "old-process-not-fenced",
        "transactions: a new producer of a transactional id gets the old epoch",
        200,
    ),
    in_transactions(
        "fenced-goes-on",
        "transactions: a fenced producer gets the epoch of the older client that replaced it",
        2000,
    ),
    in_transactions("late-end-counts", "transactions: a late EndTxn ends the next transaction", 400),
    in_transactions("aborted-offsets-count", "groups: offsets of an aborted transaction take effect", 200),
    in_transactions(
        "marker-counts-at-once",
        "coordinator: a new coordinator treats a loaded transaction marker as committed",
        2000,
    ),
    in_transactions("uncommitted-shown", "replica: consumers read up to the log end offset", 200),
    in_transactions(
        "marker-not-awaited",
        "log: a transaction is visible before its marker is replicated",
        200,
    ),
    in_transactions("aborted-unlisted", "log: fetches do not list aborted transactions", 200),
    in_cluster("follower-roll-unflushed", "replica: a follower does not flush a segment when it rolls", 200),
    in_cluster(
        "log-start-raises-recovery-point",
        "log: DeleteRecords raises the recovery point over unsynced segments",
        2000,
    ),
    in_cluster(
        "syncfs-reaches-nothing",
        "log: a flush of four or more files syncs none, like `syncfs` on FUSE",
        400,
    ),
    in_compaction("lost-tail-taken-for-gap", "log: recovery accepts every gap in a compacted log", 400),
    in_compaction("tombstone-too-early", "log: tombstones are removed before their delete horizon", 200),
    in_compaction(
        "copy-mixes-leaders",
        "replica: a new replica continues its copy from another leader, and misses a tombstone",
        4000,
    ),
    in_compaction("marker-by-key", "log: compaction treats a transaction marker as a keyed record", 200),
    in_compaction("aborted-is-newest", "log: an aborted record supersedes a key's older record", 200),
    in_compaction("undecided-compacted", "log: records of open transactions are compacted", 400),
    in_compaction(
        "producer-compacted-away",
        "log: compaction removes a producer's last batch entirely",
        4000,
    ),
    in_compaction(
        "compaction-outlives-truncation",
        "replica: the cleaner checkpoint still covers truncated records",
        2000,
    ),
    in_consumers(
        "given-while-owned",
        "groups: a partition is assigned before its owner has released it",
        200,
    ),
    in_consumers("revocation-not-awaited", "groups: a revocation counts before the member confirms it", 200),
    in_consumers("stranger-commits", "groups: offset commits from a removed member are accepted", 200),
    in_consumers("silent-member-stays", "groups: a member's session never expires", 200),
    in_consumers(
        "clock-believed",
        "groups: an assignment timestamp in the future delays all assignments",
        400,
    ),
    in_streams(
        "revoked-task-is-free",
        "groups: a task is reassigned before its revocation is confirmed",
        200,
    ),
    in_streams("task-twice-in-process", "groups: one process has a task as both active and standby", 200),
    in_streams("orphans-left", "groups: the tasks of a departed member are not reassigned", 200),
    in_streams(
        "copy-outlives-its-use",
        "groups: a member that becomes active for a task keeps its standby",
        200,
    ),
    in_streams(
        "warm-up-without-end",
        "groups: a task never moves to the member that has warmed up for it",
        200,
    ),
    in_shares("given-while-held", "share: acquired records are delivered to another member", 200),
    in_shares("acknowledged-unstored", "share: an acknowledgement succeeds before it is persisted", 400),
    in_shares("deliveries-forgotten", "share: a new leader resets delivery counts to 0", 200),
    in_shares(
        "former-leader-stores",
        "share: the share coordinator accepts state from a former leader",
        2000,
    ),
    in_shares("late-write-counts", "share: a late write overwrites newer state", 2000),
    in_shares("locks-never-end", "share: acquisition locks never expire", 200),
    in_principals("denial-overlooked", "security: DENY ACLs are ignored", 200),
    in_principals("prefixes-overlooked", "security: prefixed ACLs are ignored", 200),
    in_principals("snapshot-without-acls", "metadata: a snapshot omits the ACLs", 400),
    in_tiered(
        "tier-deletes-before-upload",
        "replica: local retention deletes segments that are not uploaded",
        400,
    ),
    in_tiered("tier-trusts-started-upload", "tiering: an unfinished upload counts as finished", 400),
    in_tiered("tier-uploads-unstable", "tiering: a segment above the last stable offset is uploaded", 400),
    in_tiered(
        "tier-epochs-not-restored",
        "log: records that a crash brings back stay without leader epochs",
        2000,
    ),
    in_tiered("tier-ignores-epochs", "tiering: remote segments are matched by offset alone", 400),
    in_tiered(
        "tier-counts-size-twice",
        "tiering: retention counts segments twice that are both local and remote",
        400,
    ),
    in_tiered("tier-forgets-deletion", "tiering: an interrupted deletion is not resumed", 400),
    in_tiered(
        "tier-ignores-journal",
        "tiering: the objects of an interrupted upload are not cleaned up",
        400,
    ),
    in_tiered(
        "tier-skips-confirmation",
        "tiering: an upload finishes although its leadership or its segment is gone",
        400,
    ),
    in_tiered(
        "tier-misses-later-aborts",
        "replica: a remote fetch ignores abort markers in later segments",
        400,
    ),
    in_tiered(
        "tier-follower-forgets-producers",
        "log: a follower that starts from the tier has no producer state",
        400,
    ),
    in_tiered(
        "tier-deletes-unflushed",
        "log: an uploaded segment is deleted before its leader epochs are durable",
        400,
    ),
    in_tiered(
        "tier-truncation-raises-start",
        "log: truncation to a remote offset raises the log start offset",
        2000,
    ),
    in_tiered(
        "tier-lost-epochs-raise-start",
        "log: without its leader epochs, a tiered log starts at its first segment",
        400,
    ),
    in_tiered(
        "tier-leader-shadows-store",
        "replica: an empty leader reuses the offsets of remote records",
        400,
    ),
    in_tiered(
        "tier-deletes-unreferenced",
        "tiering: segments outside the leader's history are deleted at once",
        2000,
    ),
    in_tiered(
        "tier-gap-raises-start",
        "tiering: the log start offset passes offsets whose metadata is lost",
        400,
    ),
    in_tiered("tier-deletes-unknown-topic", "tiering: the segments of an unknown topic are deleted", 400),
    in_tiered("tier-deletion-awaits-write", "tiering: nothing is deleted from a full store", 400),
    in_tiered(
        "tier-expiry-awaits-upload",
        "replica: expired local segments stay until they are uploaded",
        400,
    ),
    in_registry(
        "schemas-append-unconditional",
        "sim: the leader appends a conditional batch wherever its log ends",
        200,
    ),
    in_registry(
        "schemas-leader-unconfirmed",
        "registry: a read trusts the high watermark of a leader that may be deposed",
        200,
    ),
    in_registry(
        "schemas-join-running-barrier",
        "registry: a read uses a barrier that began before it arrived",
        200,
    ),
    in_registry(
        "schemas-lease-not-awaited",
        "registry: a hard delete is acknowledged while other nodes serve its ID by lease",
        200,
    ),
    in_registry(
        "schemas-doubt-acknowledged",
        "registry: a write whose response was lost counts as committed",
        200,
    ),
    in_registry(
        "schemas-miss-tombstones",
        "registry: a copy that was behind for longer than `delete.retention.ms` is kept",
        400,
    ),
    in_tables("table-writer-unfenced", "tables: a writer commits after another has claimed the table", 100),
    in_tables("table-sweeps-successor", "tables: a deposed writer deletes the files of its successor", 1000),
    in_tables("table-ignores-points", "tables: a commit may end inside a transaction", 100),
    in_recovery(
        "point-ignores-late-records",
        "import: a cut leaves out records of a transaction that it commits",
        200,
    ),
    in_recovery(
        "point-guesses-markers",
        "import: markers are matched with commits although that is ambiguous",
        200,
    ),
    in_recovery(
        "point-ignores-consumed",
        "import: a cut leaves out what its transactions have consumed",
        2000,
    ),
    in_recovery(
        "point-ignores-compaction",
        "import: a point lies in the part of a log that was compacted",
        400,
    ),
    in_recovery(
        "point-reads-offsets-last",
        "import: group offsets are read after the ends of the partitions",
        200,
    ),
    in_recovery(
        "point-without-pending-offsets",
        "import: a point omits the offsets of a commit without a marker",
        200,
    ),
    in_recovery(
        "point-counts-revoked-commit",
        "import: a PrepareCommit counts although an abort follows it",
        2000,
    ),
    in_recovery(
        "importer-awaits-its-state",
        "import: an importer waits for a phase that its topic has left",
        400,
    ),
    in_recovery(
        "release-ignores-followers",
        "replica: a release is settled before the followers have the point",
        200,
    ),
    in_recovery(
        "release-keeps-producers",
        "replica: a released partition remembers the copied producers",
        200,
    ),
    in_recovery(
        "gap-leaves-transaction-open",
        "replica: a later marker decides a transaction whose own marker was in a gap",
        400,
    ),
    in_recovery("copy-elected-uncleanly", "metadata: a copy has automatic unclean elections", 400),
    in_recovery("advance-lifts-hold", "replica: a mirror's records are compacted beyond its last point", 400),
    in_recovery(
        "hold-ignores-open-transactions",
        "log: a transaction that is open at a mirror's last point is compacted",
        400,
    ),
    in_recovery(
        "truncation-lowers-stable-offset",
        "log: after a truncation, replicated markers hold back the last stable offset",
        200,
    ),
    in_recovery(
        "truncation-misses-forgotten",
        "log: a truncation does not reopen the transaction of a forgotten producer",
        200,
    ),
    in_recovery(
        "unreleased-tail-compacted",
        "log: a replica that missed a release compacts the records after the point",
        1_000,
    ),
    in_recovery(
        "point-forgets-sick-topic",
        "import: a mirror's point drops the last cut of a topic that it leaves out",
        400,
    ),
    in_recovery(
        "failback-saves-only-tail",
        "import: a failback does not save the start of a transaction that the failover aborted",
        400,
    ),
    in_recovery(
        "failback-never-copies-again",
        "import: a failback keeps every log that can be truncated",
        400,
    ),
    in_recovery(
        "failback-keeps-offsets",
        "import: a failback leaves a group after the offsets of the release",
        400,
    ),
    in_recovery(
        "failback-trusts-former-leader",
        "import: a failback plans with the log of a leader that has restarted",
        2_000,
    ),
    in_recovery(
        "failback-awaits-no-replica",
        "import: a failback goes on before every replica has removed its tail",
        2_000,
    ),
    in_recovery(
        "release-aborts-all",
        "import: a release aborts the open transactions that the point commits",
        200,
    ),
];

/// Enables the named mutant on this thread, or disables it for `None`.
#[cfg(feature = "mutants")]
pub fn choose(name: Option<&'static str>) {
    ottla_base::mutant::choose(name);
}

/// Panics if a mutant is named, because this build has none.
#[cfg(not(feature = "mutants"))]
pub fn choose(name: Option<&'static str>) {
    assert!(name.is_none(), "this build has no mutants: cargo build --features mutants");
}
