//! Every exemption from a check. A rule that excuses something calls [`Exemption::applies`], so this list is complete.
//!
//! An exemption is no wider than a limit that Apache Kafka states for its guarantees. The table in `docs/SIMULATOR.md` is
//! generated from this file.

macro_rules! exemptions {
    ($($name:ident: $invariants:literal, $excuses:literal;)+) => {
        /// A situation in which a check does not hold.
        #[derive(Debug, Clone, Copy)]
        pub enum Exemption {
            $(#[doc = $excuses] $name,)+
        }

        #[cfg(test)]
        const TABLE: &str = concat!($("| `", stringify!($name), "` | ", $invariants, " | ", $excuses, " |\n",)+);
    };
}

exemptions! {
    LastKnownLeader: "13", "When no member of the ISR or ELR is left, a former member is elected although unclean elections are disabled (KIP-966). That counts as an unclean election.";
    UncleanElection: "13, 14, 18, 71", "An unclean election loses the records that the new leader lacks, and brings back those that it has not deleted. The replaced leader's later acknowledgements are lost too. Everything that the new leader commits is checked.";
    NotCompared: "12, 19, 23, 40", "A replica may have other records, and lower its high watermark, until its first matching fetch after a restart or an unclean election.";
    EmptyLog: "19, 23", "A log without records lowers its high watermark when it restarts at its leader's log start offset.";
    LostSequences: "24, 25", "A producer that wrote before an unclean election which lost records may get a sequence error, or continue after the gap if its earlier batches were deleted.";
    DeletedBatch: "24, 25", "A leader that never had one of a producer's last five batches, because it was deleted, may store a retry of a deleted batch or reject that producer's sequence. No log has both copies.";
    LostCoordinatorState: "24, 27-29, 33, 34, 37", "Once an unclean election has lost records, or brought back truncated ones, the groups on that partition are not checked. Nor are transactions, their producer ids and share groups, whose state spans all partitions.";
    ExpiredTombstone: "40", "A replica may miss a tombstone that another one has removed while its metadata showed a full ISR. This is an open bug.";
    DeposedController: "57", "With several controllers, a fenced leader may acknowledge `acks=1` records, because the simulator's short sessions can expire while a deposed controller still renews leases.";
    LostRemoteEpochs: "51, 52, 54", "A replica that has lost its leader epochs keeps its remote records, but does not serve them until the epochs are restored. After an unclean election that may be impossible, and the operator deletes them.";
    LostJournal: "55", "An upload whose journal is lost with its disk may leave objects.";
    UndoneRetention: "51", "A crash may undo a deletion that no client was told of. The records that return are compared only as far as the reference has them.";
}

impl Exemption {
    /// Returns `is_met`, the condition of this exemption.
    pub fn applies(self, is_met: bool) -> bool {
        is_met
    }
}

#[cfg(test)]
mod tests {
    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/SIMULATOR.md");

    #[test]
    fn the_documentation_lists_them() {
        let page = std::fs::read_to_string(PAGE).expect("docs/SIMULATOR.md");
        let table =
            format!("| Exemption | Invariants | What it excuses |\n| --- | --- | --- |\n{}\n", super::TABLE);
        assert!(page.contains(&table), "docs/SIMULATOR.md must have this table:\n{table}");
    }
}
