//! One writer's right to change a table.
//!
//! A writer begins by appending the table's state unchanged, which is its *claim*. Every append is conditional: it succeeds only if
//! the table's last record is the one that the writer knows. So after a claim, no earlier writer can commit, not even with a request
//! that is still on its way.
//!
//! The offset of the claim is the writer's *epoch*, and is in the name of each file that it writes. That makes garbage provable
//! without a clock. A later writer can only reference its own files and those of the state that it has claimed.

use ottla_base::mutant;

use super::Ledger;

const PREFIX: &str = "ottla-";

/// The result of a conditional append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Appended {
    /// The record is committed.
    Committed,
    /// Nothing was appended, because the log ends elsewhere. Read it, and try again.
    Rejected,
    /// The record may be committed now or later.
    Unknown,
}

/// The tenure is over, because another writer has changed the table or the result of a commit is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deposed;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Every file that the writer has named is committed or abandoned.
    Settled,
    /// The next commit may reference new files.
    Writing,
    /// An append at this offset is in flight.
    Committing(i64),
    Ended,
}

/// The time from one writer's claim to its first failure.
#[derive(Debug)]
pub struct Tenure {
    table: String,
    /// The offset of the record on which the next commit builds.
    version: Option<i64>,
    epoch: Option<i64>,
    phase: Phase,
}

impl Tenure {
    /// Begins with the table's state in `ledger`. The first commit is the claim.
    pub fn new(table: &str, ledger: &Ledger) -> Tenure {
        Tenure { table: table.to_owned(), version: ledger.version(table), epoch: None, phase: Phase::Settled }
    }

    /// Returns the name of the table.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Returns the name for a new file, which ends with `unique`.
    ///
    /// # Panics
    /// The claim has not succeeded, or a commit is in flight.
    pub fn name_file(&mut self, unique: &str) -> String {
        assert!(
            matches!(self.phase, Phase::Settled | Phase::Writing),
            "TABLE-2 files are written between commits"
        );
        self.phase = Phase::Writing;
        format!("{PREFIX}{}-{unique}", self.epoch.expect("TABLE-3 files are written after the claim"))
    }

    /// Begins a commit. Append the state on the condition that the log ends at the returned offset, and then call
    /// [`Tenure::handle_appended`].
    ///
    /// # Errors
    /// The writer must begin again with a new tenure.
    pub fn begin_commit(&mut self, ledger: &Ledger) -> Result<i64, Deposed> {
        let is_current = ledger.version(&self.table) == self.version || mutant::is("table-writer-unfenced");
        if !is_current || !matches!(self.phase, Phase::Settled | Phase::Writing) {
            self.phase = Phase::Ended;
            return Err(Deposed);
        }
        self.phase = Phase::Committing(ledger.end());
        Ok(ledger.end())
    }

    /// Ends the commit that is in flight.
    pub fn handle_appended(&mut self, appended: Appended) {
        self.phase = match (self.phase, appended) {
            (Phase::Committing(offset), Appended::Committed) => {
                self.version = Some(offset);
                self.epoch.get_or_insert(offset);
                Phase::Settled
            }
            (Phase::Committing(_), Appended::Rejected) => Phase::Writing,
            _ => Phase::Ended,
        };
    }

    /// Returns whether the files that the last commit references are known, and no others are needed.
    pub fn is_settled(&self) -> bool {
        self.phase == Phase::Settled && self.epoch.is_some()
    }

    /// Returns whether a file of the table's folder may be deleted, given that the writer's last commit does not reference it. That
    /// stays true after the writer is deposed.
    pub fn is_garbage(&self, file_name: &str) -> bool {
        let written_in =
            file_name.strip_prefix(PREFIX).and_then(|rest| rest.split_once('-')?.0.parse::<i64>().ok());
        self.is_settled()
            && written_in.is_some()
            && (written_in <= self.epoch || mutant::is("table-sweeps-successor"))
    }
}
