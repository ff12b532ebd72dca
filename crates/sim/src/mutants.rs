//! Bugs put in on purpose. Each must be found within its budget of seeds, or the simulator is blind to its kind.

use crate::case::Kind;

/// A bug that can be put in.
#[derive(Debug, Clone, Copy)]
pub struct Mutant {
    /// Its name, as the machines ask for it.
    pub name: &'static str,
    /// What is wrong.
    pub bug: &'static str,
    /// In how many seeds it must show.
    pub seeds: u64,
    /// In which kind of world.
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

const fn in_streams(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Streams }
}

const fn in_shares(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Shares }
}

const fn in_principals(name: &'static str, bug: &'static str, seeds: u64) -> Mutant {
    Mutant { name, bug, seeds, kind: Kind::Principals }
}

/// All of them. `docs/SIMULATOR.md` lists them for people.
pub const MUTANTS: &[Mutant] = &[
    mutant("vote-unsynced", "quorum: a vote is written and not synced", 200),
    mutant("vote-unwritten", "raft: a vote is answered and never written", 200),
    mutant("vote-twice", "raft: a second candidate of an epoch gets a vote, too", 400),
    mutant("vote-for-stale-log", "raft: a vote for a candidate whose log is behind", 400),
    mutant("half-is-a-majority", "raft: half of the votes win an election", 200),
    mutant("fetch-unsynced", "quorum: a follower fetches on without a sync", 200),
    mutant("leader-unsynced", "quorum: a leader counts itself without a sync", 200),
    mutant("commit-before-majority", "raft: the watermark follows the fastest voter", 200),
    mutant("commit-old-epoch", "raft: records of an older epoch are committed by counting", 2000),
    mutant("count-observers", "raft: what is not a voter counts for the watermark", 400),
    mutant("truncate-too-little", "raft: after divergence one record too many is left", 400),
    mutant("divergence-unchecked", "raft: a follower's position is taken as valid", 400),
    mutant("epoch-forgotten", "raft: a restarted node takes its epoch from the log alone", 400),
    mutant("resumes-lead", "raft: a restarted leader goes on in its epoch", 400),
    mutant("two-changes", "raft: a voter change on top of one that is not committed", 2000),
    mutant("acknowledge-early", "quorum: a proposal is answered when it is appended", 200),
    mutant("lost-lead-acknowledged", "quorum: proposals are acknowledged when the lead is lost", 400),
    mutant("snapshot-skipped", "quorum: a snapshot is put in place and not given to the state machine", 400),
    mutant(
        "cut-batches-delivered",
        "quorum: batches that were cut off are given to the state machine all the same",
        2000,
    ),
    in_cluster("ack-before-watermark", "replication: acks=all is answered when it is appended", 200),
    in_cluster("watermark-one-ahead", "replication: the watermark counts one record a follower has not", 200),
    in_cluster(
        "joining-not-awaited",
        "replication: the watermark does not wait for who is joining the ISR",
        2000,
    ),
    in_cluster(
        "joins-behind-watermark",
        "replication: who lacks committed records is proposed for the ISR",
        400,
    ),
    in_cluster(
        "joins-behind-epoch-start",
        "replication: who lacks records of before the epoch is proposed",
        2000,
    ),
    in_cluster("shrinks-at-once", "replication: a shrink of the ISR counts before it is committed", 400),
    in_cluster("divergence-unseen", "replication: a fetch behind a divergence is served", 400),
    in_cluster("cut-to-watermark", "replication: a new follower cuts its log to its own watermark", 400),
    in_cluster("cut-too-little", "replication: after divergence one record too many is left", 400),
    in_cluster(
        "duplicate-acknowledged-at-once",
        "replica: a write that is sent again is answered before it is committed",
        400,
    ),
    in_cluster("watermark-unheard", "replica: who waits is not woken by the high watermark", 200),
    in_cluster(
        "truncation-leaves-waiters",
        "replica: a write waits on at a leader that was deposed, and for an offset that was cut off",
        400,
    ),
    in_cluster(
        "former-leader-heard",
        "replica: who follows another leader takes an answer of the one before",
        400,
    ),
    in_cluster(
        "checkpoint-outlives-truncation",
        "replica: the checkpoint goes on to vouch for what was cut off",
        400,
    ),
    in_cluster(
        "checkpoint-of-before-a-cut",
        "replica: what a log said before it was cut is written to the checkpoint",
        2000,
    ),
    in_cluster("duplicates-unknown", "log: a batch that is sent again is not known again", 200),
    in_cluster("sequences-unchecked", "log: any sequence follows on any other", 2000),
    in_cluster(
        "producers-outlive-truncation",
        "log: a truncation leaves the sequences of what it cut off",
        400,
    ),
    in_cluster(
        "ineligible-joins",
        "metadata: AlterPartition brings a fenced or former broker into the ISR",
        2000,
    ),
    in_cluster("unclean-stays-eligible", "metadata: who may have lost records stays in the ELR", 400),
    in_cluster(
        "every-stop-is-clean",
        "metadata: a broker without a clean stop is taken for one with it",
        400,
    ),
    in_cluster(
        "anybody-is-elected",
        "metadata: a replica outside of ISR and ELR is elected as if it were in",
        400,
    ),
    in_cluster("fenced-stays-in-sync", "metadata: a fenced broker stays in the ISR", 200),
    in_cluster("epoch-not-raised", "metadata: a new leader goes on in the old leader epoch", 200),
    in_cluster("snapshot-without-elr", "metadata: a snapshot leaves out the ELR", 2000),
    in_cluster(
        "uncommitted-kept",
        "metadata: a controller that lost its lead keeps what was not committed",
        2000,
    ),
    in_cluster(
        "answered-before-commit",
        "controller: an answer leaves before its records are committed",
        200,
    ),
    in_cluster(
        "uncommitted-told",
        "controller: an answer without records tells of what is not committed",
        400,
    ),
    in_cluster("standby-answers", "controller: who does not lead decides all the same", 200),
    in_cluster("lost-lead-answered", "controller: what is lost with the lead is answered as committed", 400),
    in_cluster("lost-lead-unnoticed", "controller: it goes on when its records are refused", 200),
    in_groups("stored-before-committed", "coordinator: what groups append counts as committed", 200),
    in_groups("lost-lead-stores", "groups: who loses the partition acknowledges what was on its way", 400),
    in_groups("loading-stops-early", "replica: a new coordinator reads its log up to its own watermark", 400),
    in_groups("tail-not-awaited", "coordinator: a new one serves before what it found is committed", 400),
    in_groups("offsets-shown-early", "groups: an offset is shown before it is committed", 200),
    in_groups("generation-unwritten", "groups: an assignment is handed out and never written", 200),
    in_groups("generation-forgotten", "groups: a new coordinator begins with generation 0", 200),
    in_groups("old-generation-commits", "groups: commits of an older generation are taken", 2000),
    in_transactions(
        "stored-before-committed",
        "coordinator: a step of a transaction counts when its record is appended",
        200,
    ),
    in_transactions(
        "decided-not-resumed",
        "transactions: a new coordinator leaves decided transactions without their markers",
        200,
    ),
    in_transactions(
        "refused-marker-counts",
        "transactions: a marker that was refused is not sent again",
        200,
    ),
    in_transactions("timeout-unseen", "transactions: nobody ends what a dead worker has left open", 200),
    in_transactions("old-process-not-fenced", "transactions: who takes an id over gets the old epoch", 200),
    in_transactions(
        "fenced-goes-on",
        "transactions: a fenced producer is given the epoch of the old client that has its place",
        2000,
    ),
    in_transactions(
        "late-end-counts",
        "transactions: an EndTxn that comes late ends the next transaction",
        400,
    ),
    in_transactions("aborted-offsets-count", "groups: offsets of an aborted transaction count", 200),
    in_transactions(
        "marker-counts-at-once",
        "coordinator: a new one takes the end of a transaction for committed",
        2000,
    ),
    in_transactions("uncommitted-shown", "replica: clients read to the log's end", 200),
    in_transactions("marker-not-awaited", "log: readers see a transaction before its end is replicated", 200),
    in_transactions("aborted-unlisted", "log: readers are not told of aborted transactions", 200),
    in_cluster("follower-roll-unflushed", "replica: a follower does not flush a segment when it rolls", 200),
    in_compaction("lost-tail-taken-for-gap", "log: recovery accepts every gap in a compacted log", 400),
    in_compaction("tombstone-too-early", "log: deletions are compacted away before their time", 200),
    in_compaction("marker-by-key", "log: compaction takes the end of a transaction for a key's record", 200),
    in_compaction("aborted-is-newest", "log: a key's older record goes for one that was aborted", 200),
    in_compaction("undecided-compacted", "log: what lies in open transactions is compacted, too", 400),
    in_compaction("producer-compacted-away", "log: the last batch of a producer leaves no trace", 4000),
    in_compaction(
        "compaction-outlives-truncation",
        "replica: the cleaner's checkpoint goes on to vouch for what was cut off",
        2000,
    ),
    in_consumers("given-while-owned", "groups: a partition is given to the next before it is free", 200),
    in_consumers("revocation-not-awaited", "groups: what a member is to give up counts as given up", 200),
    in_consumers("stranger-commits", "groups: offsets are taken from who is no member any more", 200),
    in_consumers("silent-member-stays", "groups: who is silent keeps its partitions for ever", 200),
    in_consumers("clock-believed", "groups: nothing is assigned until a wrong clock's time has come", 400),
    in_streams("revoked-task-is-free", "groups: a task is free as soon as its member is to give it up", 200),
    in_streams("task-twice-in-process", "groups: a process has a task, and a copy of its state", 200),
    in_streams("orphans-left", "groups: tasks of who is gone are given to nobody", 200),
    in_streams("copy-outlives-its-use", "groups: who is active for a task keeps its copy, too", 200),
    in_streams(
        "warm-up-without-end",
        "groups: a task never moves to the member that has warmed up for it",
        200,
    ),
    in_shares("given-while-held", "share: records that a member has are given to the next", 200),
    in_shares("acknowledged-unstored", "share: what a member says is acknowledged before it is stored", 400),
    in_shares("deliveries-forgotten", "share: a new leader counts deliveries from 0 on", 200),
    in_shares("former-leader-stores", "share: the coordinator takes the state of a former leader", 2000),
    in_shares("late-write-counts", "share: a write that comes late takes back what was stored since", 2000),
    in_shares("locks-never-end", "share: who is silent keeps its records for ever", 200),
    in_principals("denial-overlooked", "security: an entry that denies counts as none", 200),
    in_principals("prefixes-overlooked", "security: entries for the beginning of a name do not count", 200),
    in_principals("snapshot-without-acls", "metadata: a snapshot leaves out access control", 400),
];

/// Puts one in on this thread.
#[cfg(feature = "mutants")]
pub fn choose(name: Option<&'static str>) {
    ottla_records::mutant::choose(name);
}

/// There are none in this build.
#[cfg(not(feature = "mutants"))]
pub fn choose(name: Option<&'static str>) {
    assert!(name.is_none(), "this build has no mutants: cargo build --features mutants");
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::MUTANTS;

    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/SIMULATOR.md");
    const BEGIN: &str = "<!-- mutants: begin; UPDATE_DOCS=1 cargo test -p ottla-sim mutants -->\n";
    const END: &str = "<!-- mutants: end -->";

    /// The table of the page is this one. `UPDATE_DOCS=1` writes it.
    #[test]
    fn the_documentation_lists_them() {
        let mut table = "| Mutant | In | The bug | Found within |\n| --- | --- | --- | --- |\n".to_owned();
        for mutant in MUTANTS {
            let (place, bug) = mutant.bug.split_once(": ").expect("the crate in front of the bug");
            writeln!(table, "| `{}` | {place} | {bug} | {} seeds |", mutant.name, mutant.seeds).unwrap();
        }
        let page = std::fs::read_to_string(PAGE).expect("docs/SIMULATOR.md");
        let (head, rest) = page.split_once(BEGIN).expect("the mark in front of the table");
        let (said, tail) = rest.split_once(END).expect("the mark behind the table");
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(PAGE, format!("{head}{BEGIN}{table}{END}{tail}")).unwrap();
            return;
        }
        assert!(said == table, "docs/SIMULATOR.md has another table; UPDATE_DOCS=1 writes it");
    }
}
