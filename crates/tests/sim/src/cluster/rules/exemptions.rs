//! Every exemption from a check. A rule that excuses something calls [`Exemption::applies`], so this list is complete.
//!
//! An exemption that affects a promise of `docs/GUARANTEES.md` names the limit on that page which allows it. The others have `-`: they
//! relax an invariant that is stricter than the promises. The table in `docs/internals/simulator.md` is
//! generated from this file.

macro_rules! exemptions {
    ($($name:ident: $limit:literal, $invariants:literal, $excuses:literal;)+) => {
        /// A situation in which a check does not hold.
        #[derive(Debug, Clone, Copy)]
        pub enum Exemption {
            $(#[doc = $excuses] $name,)+
        }

        #[cfg(test)]
        const TABLE: &str = concat!($("| `", stringify!($name), "` | ", $limit, " | ", $invariants, " | ", $excuses, " |\n",)+);
        #[cfg(test)]
        const LIMITS: &[&str] = &[$($limit),+];
    };
}

exemptions! {
    TooManyStorageFaults: "Too many storage faults", "13", "An election after a crash of all in-sync replicas counts as an unclean one if at least `min.insync.replicas` replicas have had a storage fault, and have not been in a full ISR since.";
    UncleanElection: "Unclean election", "13, 14, 18, 71", "An unclean election loses the records that the new leader lacks, and brings back those that it has not deleted. The replaced leader's later acknowledgements are lost too. Everything that the new leader commits is checked.";
    NotCompared: "-", "12, 19, 23, 40", "A replica may have other records, and lower its high watermark, until its first matching fetch after a restart or an unclean election.";
    EmptyLog: "-", "19, 23", "A log without records lowers its high watermark when it restarts at its leader's log start offset.";
    RestartedCopy: "-", "19, 23", "A replica of a compacted topic that has not been in sync yet empties its log to copy it again.";
    DamagedFollower: "-", "19, 23", "A damaged replica outside the ISR and the ELR truncates its log at a hole that its leader cannot fill.";
    LostSequences: "Unclean election", "24, 25", "A producer that wrote before an unclean election which lost records may get a sequence error, or continue after the gap if its earlier batches were deleted.";
    DeletedBatch: "Short retention", "24, 25", "A leader that never had one of a producer's last five batches, because it was deleted, may store a retry of a deleted batch or reject that producer's sequence. No log has both copies.";
    LostCoordinatorState: "Unclean election", "24, 27-29, 33, 34, 37", "Once an unclean election has lost records, or brought back truncated ones, the groups on that partition are not checked. Nor are transactions, their producer ids and share groups, whose state spans all partitions.";
    LostRemoteEpochs: "Unclean election", "51, 52, 54", "A replica that has lost its leader epochs keeps its remote records, but does not serve them until the epochs are restored. After an unclean election that may be impossible, and the operator deletes them.";
    LostJournal: "-", "55", "An upload whose journal is lost with its disk may leave objects.";
    UndoneRetention: "-", "51", "A crash may undo a deletion that no client was told of. The records that return are compared only as far as the reference has them.";
}

impl Exemption {
    /// Returns `is_met`, the condition of this exemption.
    pub fn applies(self, is_met: bool) -> bool {
        is_met
    }
}

#[cfg(test)]
mod tests {
    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/internals/simulator.md");

    #[test]
    fn each_one_names_a_limit_of_the_guarantee() {
        let page = std::fs::read_to_string(PAGE.replace("internals/simulator", "GUARANTEES"))
            .expect("docs/GUARANTEES.md");
        for limit in super::LIMITS.iter().filter(|limit| **limit != "-") {
            assert!(page.contains(&format!("| **{limit}**")), "docs/GUARANTEES.md has no limit \"{limit}\"");
        }
    }

    #[test]
    fn the_documentation_lists_them() {
        let page = std::fs::read_to_string(PAGE).expect("docs/internals/simulator.md");
        let table = format!(
            "| Exemption | Limit | Invariants | What it excuses |\n| --- | --- | --- | --- |\n{}\n",
            super::TABLE
        );
        assert!(page.contains(&table), "docs/internals/simulator.md must have this table:\n{table}");
    }
}
