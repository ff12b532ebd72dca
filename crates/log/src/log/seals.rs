//! Seals: the checksums of transaction indexes, kept in the names of empty files.
//!
//! A segment without aborted transactions has no `.txnindex`, and the format has no checksum. So a lost, shortened or altered
//! index would show aborted records to `read_committed` consumers. An index that does not match its seal,
//! `BASE.aborted-CHECKSUM.deleted`, is rebuilt when the log is opened. An outdated seal costs only that rebuild.
//!
//! Recovery trusts the indexes below the recovery point, and an incomplete one looks valid. So while they are rebuilt, their
//! segment has a seal that nothing matches, `BASE.rebuilding.deleted`.
//!
//! A producer snapshot that was [restored](Log::restore_remote_producers) from the one at `END` gives an incomplete state before
//! that offset. The seal `END.restored.deleted` records that.
//!
//! As with [boundary files](super::boundaries), the suffix makes other programs delete a seal when they load the log.

use ottla_base::ids::Offset;

use super::Log;
use crate::error::Error;
use crate::fs::OpenMode;

const PREFIX: &str = "aborted-";
const REBUILDING: &str = "rebuilding.deleted";
const RESTORED: &str = "restored.deleted";
const SUFFIX: &str = ".deleted";

/// One seal file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seal {
    kind: Kind,
    base: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Restored,
    Rebuilding,
    Checksum(u32),
}

impl Seal {
    /// Parses a file name that was split into its offset and the text after the first dot.
    pub(super) fn parse(base: Offset, rest: &str) -> Option<Seal> {
        let kind = match rest {
            REBUILDING => Kind::Rebuilding,
            RESTORED => Kind::Restored,
            _ => Kind::Checksum(rest.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()?),
        };
        Some(Seal { kind, base })
    }

    /// Returns the seal of a log whose producer state is incomplete before `end`.
    pub(super) fn restored(end: Offset) -> Seal {
        Seal { base: end, kind: Kind::Restored }
    }

    /// Whether it belongs to the segment at `base`, whose transaction index has another checksum.
    pub(super) fn is_broken(self, base: Offset, checksum: u32) -> bool {
        self.base == base && self.kind != Kind::Restored && self.kind != Kind::Checksum(checksum)
    }

    pub(super) fn file_name(self) -> String {
        match self.kind {
            Kind::Checksum(checksum) => format!("{:020}.{PREFIX}{checksum}{SUFFIX}", self.base),
            Kind::Rebuilding => format!("{:020}.{REBUILDING}", self.base),
            Kind::Restored => format!("{:020}.{RESTORED}", self.base),
        }
    }
}

impl Log {
    /// Returns whether a truncation to `offset` may forget producers, because their state was
    /// [restored](Log::restore_remote_producers) from a later snapshot.
    pub fn lacks_producers_at(&self, offset: Offset) -> bool {
        // Followers ask before each fetch. These seals sort first.
        self.seals.iter().take_while(|seal| seal.kind == Kind::Restored).any(|seal| offset < seal.base)
    }

    /// Returns why the indexes of the segment at index `at` do not match its seal, if they do not.
    pub(super) fn broken_seal(&self, at: usize) -> Option<&'static str> {
        let segment = &self.segments[at];
        let seal = self.seals.iter().find(|seal| seal.is_broken(segment.base, segment.aborted.checksum()))?;
        Some(match seal.kind {
            Kind::Rebuilding => "an earlier rebuild did not finish",
            _ => "the transaction index is missing or has changed",
        })
    }

    /// Durably records that the indexes of the segment at index `at` are incomplete.
    pub(super) fn begin_rebuild(&mut self, at: usize) -> Result<(), Error> {
        let seal = Seal { base: self.segments[at].base, kind: Kind::Rebuilding };
        if !self.seals.contains(&seal) {
            match self.dir.open_file(&self.path.join(seal.file_name()), OpenMode::Replace) {
                // A log that does not open cannot free space.
                Err(Error::DiskFull { .. }) => return Ok(()),
                created => drop(created?),
            }
            self.seals.push(seal);
        }
        self.dir.sync_dir(&self.path)
    }

    /// Removes that record once the indexes are synced. If a full disk has left entries in memory, the next start rebuilds them.
    /// Indexes from an [incomplete state](Log::is_state_incomplete) keep it too.
    pub(super) fn end_rebuild(&mut self, at: usize) -> Result<(), Error> {
        let segment = &self.segments[at];
        let seal = Seal { base: segment.base, kind: Kind::Rebuilding };
        if self.seals.contains(&seal) && !segment.has_unwritten_entries() && !segment.is_index_partial {
            match self.dir.remove_file(&self.path.join(seal.file_name())) {
                Err(error) if error.is_transient() => return Ok(()),
                removed => removed?,
            }
            self.dir_changes += 1;
            self.seals.retain(|it| *it != seal);
        }
        Ok(())
    }

    /// Makes the seals match the transaction indexes, as far as disk space and file descriptors allow.
    pub(super) fn update_seals(&mut self) -> Result<(), Error> {
        let sealed = self.segments.iter().filter(|segment| !segment.aborted.is_empty());
        let mut due: Vec<Seal> =
            sealed.map(|it| Seal { base: it.base, kind: Kind::Checksum(it.aborted.checksum()) }).collect();
        let has_segment = |seal: &Seal| self.segments.binary_search_by_key(&seal.base, |it| it.base).is_ok();
        due.extend(self.seals.iter().filter(|seal| match seal.kind {
            Kind::Rebuilding => has_segment(seal),
            Kind::Restored => self.has_remote_records() && self.segments[0].base < seal.base,
            Kind::Checksum(_) => false,
        }));
        due.sort_unstable();
        self.seals.sort_unstable();
        let missing: Vec<Seal> =
            due.iter().copied().filter(|it| self.seals.binary_search(it).is_err()).collect();
        for seal in missing {
            match self.dir.failing_when_full().open_file(&self.path.join(seal.file_name()), OpenMode::Replace)
            {
                Err(error) if error.is_transient() => return Ok(()),
                created => drop(created?),
            }
            self.dir_changes += 1;
            self.seals.push(seal);
        }
        while let Some(at) = self.seals.iter().position(|seal| due.binary_search(seal).is_err()) {
            match self.dir.remove_file(&self.path.join(self.seals[at].file_name())) {
                Err(error) if error.is_transient() => return Ok(()),
                removed => removed?,
            }
            self.dir_changes += 1;
            self.seals.remove(at);
        }
        Ok(())
    }
}
