//! Seals: the checksums of transaction indexes, kept in the names of empty files.
//!
//! A segment without aborted transactions has no `.txnindex`, and the format has no checksum. So a lost, shortened or altered
//! index would show aborted records to `read_committed` consumers. An index that does not match its seal,
//! `BASE.aborted-CHECKSUM.deleted`, is rebuilt when the log is opened. An outdated seal costs only that rebuild.
//!
//! As with [boundary files](super::boundaries), the suffix makes other programs delete a seal when they load the log.

use ottla_records::ids::Offset;

use super::Log;
use crate::error::Error;
use crate::fs::OpenMode;

const PREFIX: &str = "aborted-";
const SUFFIX: &str = ".deleted";

/// One seal file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seal {
    base: Offset,
    checksum: u32,
}

impl Seal {
    /// Parses a file name that was split into its offset and the text after the first dot.
    pub(super) fn parse(base: Offset, rest: &str) -> Option<Seal> {
        let checksum = rest.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()?;
        Some(Seal { base, checksum })
    }

    /// Whether it belongs to the segment at `base`, whose transaction index has another checksum.
    pub(super) fn is_broken(self, base: Offset, checksum: u32) -> bool {
        self.base == base && self.checksum != checksum
    }

    fn file_name(self) -> String {
        format!("{:020}.{PREFIX}{}{SUFFIX}", self.base, self.checksum)
    }
}

impl Log {
    /// Whether the transaction index of the segment at index `at` differs from its seal.
    pub(super) fn has_broken_seal(&self, at: usize) -> bool {
        let segment = &self.segments[at];
        self.seals.iter().any(|seal| seal.is_broken(segment.base, segment.aborted.checksum()))
    }

    /// Makes the seals match the transaction indexes, as far as disk space and file descriptors allow.
    pub(super) fn update_seals(&mut self) -> Result<(), Error> {
        let sealed = self.segments.iter().filter(|segment| !segment.aborted.is_empty());
        let due: Vec<Seal> =
            sealed.map(|it| Seal { base: it.base, checksum: it.aborted.checksum() }).collect();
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
            self.seals.swap_remove(at);
        }
        Ok(())
    }
}
