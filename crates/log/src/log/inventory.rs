//! The inventory: which segments a log should have, kept in the names of empty files.
//!
//! Kafka's files do not show that a segment is missing. A lost first segment looks like retention, and a lost or shortened one
//! in the middle looks like compaction. So a rolled segment is listed once it is durable, and taken off the list before it is
//! deleted, truncated or replaced. A directory keeps the order of its name changes, so a listed segment that is missing or has
//! another size was damaged.
//!
//! As with [boundary files](super::boundaries), the suffix makes other programs delete the entries when they load the log. They
//! therefore never describe segments that another program has changed since.

use std::collections::BTreeSet;

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::Log;
use crate::error::Error;
use crate::fs::OpenMode;

const PREFIX: &str = "segment-";
const SUFFIX: &str = ".deleted";

/// One file of the inventory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Listing {
    /// The segment's base offset.
    pub(super) base: Offset,
    pub(super) state: Listed,
}

/// What is known about a listed segment. A damaged one keeps its `Durable` entry too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Listed {
    /// `segment-BASE-END-SIZE-TIMES.deleted`: it has `size` bytes, its time index has at least `times` entries, and the recovery
    /// point has reached the next segment at `end`. A `times` of 0 is left out.
    Durable { end: Offset, size: u32, times: u32 },
    /// `segment-BASE-damaged.deleted`: it has holes, which every start must find again.
    Damaged,
    /// `segment-BASE-replacing.deleted`: it is one of several segments that must all come from the same replica.
    Replacing,
}

impl Listing {
    pub(super) fn parse(name: &str) -> Option<Listing> {
        let (base, rest) = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split_once('-')?;
        let state = match rest {
            "damaged" => Listed::Damaged,
            "replacing" => Listed::Replacing,
            _ => {
                let (end, sizes) = rest.split_once('-')?;
                let (size, times) = sizes.split_once('-').unwrap_or((sizes, "0"));
                Listed::Durable {
                    end: end.parse().ok()?,
                    size: size.parse().ok()?,
                    times: times.parse().ok()?,
                }
            }
        };
        Some(Listing { base: base.parse().ok()?, state }).filter(|listing| listing.file_name() == name)
    }

    pub(super) fn file_name(self) -> String {
        let base = self.base;
        match self.state {
            Listed::Durable { end, size, times: 0 } => format!("{PREFIX}{base}-{end}-{size}{SUFFIX}"),
            Listed::Durable { end, size, times } => format!("{PREFIX}{base}-{end}-{size}-{times}{SUFFIX}"),
            Listed::Damaged => format!("{PREFIX}{base}-damaged{SUFFIX}"),
            Listed::Replacing => format!("{PREFIX}{base}-replacing{SUFFIX}"),
        }
    }

    pub(super) fn is_durable(self) -> bool {
        matches!(self.state, Listed::Durable { .. })
    }
}

/// The entries of a log that are on disk.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) listings: BTreeSet<Listing>,
    /// Whether new segments are listed. Only [`Log::open_repairable`] uses the entries.
    pub(super) is_kept: bool,
}

impl Inventory {
    /// Returns the entries of the segment at `base`.
    pub(super) fn of(&self, base: Offset) -> impl Iterator<Item = Listing> {
        let first = Listing { base, state: Listed::Durable { end: Offset::MIN, size: 0, times: 0 } };
        self.listings.range(first..=Listing { base, state: Listed::Replacing }).copied()
    }

    /// Returns whether the time index of the segment at `base` had more than `entries` entries.
    pub(super) fn had_more_times(&self, base: Offset, entries: u32) -> bool {
        self.of(base).any(|listing| matches!(listing.state, Listed::Durable { times, .. } if times > entries))
    }

    /// Returns the size that the segment at `base` should have, if it is known.
    pub(super) fn size_of(&self, base: Offset) -> Option<u32> {
        self.of(base).find_map(|listing| match listing.state {
            Listed::Durable { size, .. } => Some(size),
            _ => None,
        })
    }
}

impl Log {
    /// Makes a log that was just created, or opened in another way, list its segments for [`Log::open_repairable`].
    pub fn keep_inventory(&mut self) {
        self.inventory.is_kept = true;
    }

    /// Returns the entries that the rolled segments have once they are all durable.
    pub(super) fn full_inventory(&self) -> impl Iterator<Item = Listing> {
        self.segments.windows(2).map(|pair| Listing {
            base: pair[0].base,
            state: Listed::Durable { end: pair[1].base, size: pair[0].size, times: pair[0].times.written() },
        })
    }

    /// Lists the segments that have become durable, as far as disk space and file descriptors allow.
    pub(super) fn update_inventory(&mut self) -> Result<(), Error> {
        if !self.inventory.is_kept || mutant::is("segments-not-listed") {
            return Ok(());
        }
        let durable = self.stored_recovery_point().min(self.stored_end());
        let missing: Vec<Listing> = self
            .full_inventory()
            .zip(self.segments.windows(2))
            .filter(|(_, pair)| pair[1].base <= durable && pair[0].damage.is_none() && pair[0].swapped == 0)
            .map(|(listing, _)| listing)
            .filter(|listing| !self.inventory.listings.contains(listing))
            .collect();
        for listing in missing {
            let outdated: Vec<Listing> =
                self.inventory.of(listing.base).filter(|it| it.is_durable()).collect();
            match self.remove_listings(outdated).and_then(|()| self.list(listing)) {
                Err(error) if error.is_transient() => return Ok(()),
                listed => listed?,
            }
        }
        Ok(())
    }

    /// Creates an entry. It becomes durable with the next sync of the directory.
    pub(super) fn list(&mut self, listing: Listing) -> Result<(), Error> {
        if !self.inventory.listings.contains(&listing) {
            self.dir
                .failing_when_full()
                .open_file(&self.path.join(listing.file_name()), OpenMode::Replace)?;
            self.inventory.listings.insert(listing);
        }
        Ok(())
    }

    /// Removes entries. Returns whether there were any.
    pub(super) fn unlist(&mut self, is_removed: impl Fn(Listing) -> bool) -> Result<bool, Error> {
        let removed: Vec<Listing> =
            self.inventory.listings.iter().copied().filter(|it| is_removed(*it)).collect();
        let has_any = !removed.is_empty();
        self.remove_listings(removed).map(|()| has_any)
    }

    fn remove_listings(&mut self, listings: Vec<Listing>) -> Result<(), Error> {
        for listing in listings {
            self.dir.remove_file(&self.path.join(listing.file_name()))?;
            self.dir_changes += 1;
            self.inventory.listings.remove(&listing);
        }
        Ok(())
    }
}
