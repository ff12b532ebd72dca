//! `%020d.txnindex`: aborted transactions, in the order of their markers. Entries of 34 bytes: version 0 i16,
//! producer id i64, first offset i64, last offset (of the marker) i64, last stable offset at that moment i64.
//! The file is created when the first transaction is aborted.
//!
//! The format has no checksum, and no few batches can confirm an entry. So a checksum of each page stays in memory, and every
//! read compares it. Their sum is the index's [seal](crate::log), which covers the time when the log is closed.

use ottla_base::ids::{Offset, ProducerId};
use ottla_base::mutant;
use ottla_records::crc::crc32c;

use super::{FileKind, SegmentFiles};
use crate::error::Error;

const SIZE: u64 = 34;
const KIND: FileKind = FileKind::TxnIndex;
/// The number of entries in a page, which is the unit of reading.
const PAGE: usize = 120;

/// An aborted transaction, as stored in the transaction index (Kafka: `AbortedTxn`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTxn {
    /// Its producer.
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub last_offset: Offset,
    /// The last stable offset when the marker was written: no transaction that is aborted later has its first
    /// record before it.
    pub last_stable_offset: Offset,
}

impl AbortedTxn {
    fn encode(&self) -> [u8; SIZE as usize] {
        let mut out = [0; SIZE as usize];
        out[2..10].copy_from_slice(&self.producer_id.to_be_bytes());
        out[10..18].copy_from_slice(&self.first_offset.to_be_bytes());
        out[18..26].copy_from_slice(&self.last_offset.to_be_bytes());
        out[26..34].copy_from_slice(&self.last_stable_offset.to_be_bytes());
        out
    }

    /// Adds this entry to a checksum.
    fn add_to(&self, checksum: u32) -> u32 {
        checksum.wrapping_add(crc32c(&self.encode()))
    }

    fn decode(bytes: &[u8]) -> Result<AbortedTxn, String> {
        let long = |at: usize| i64::from_be_bytes(bytes[at..at + 8].try_into().expect("LOG-8: 8 bytes"));
        match i16::from_be_bytes([bytes[0], bytes[1]]) {
            0 => Ok(AbortedTxn {
                producer_id: long(2),
                first_offset: long(10),
                last_offset: long(18),
                last_stable_offset: long(26),
            }),
            version => Err(format!("unexpected aborted transaction version {version}")),
        }
    }
}

/// Returns the sum of the CRCs of these entries.
pub(crate) fn checksum_of(entries: &[u8]) -> u32 {
    entries.chunks(SIZE as usize).map(crc32c).fold(0, u32::wrapping_add)
}

/// What is remembered of [`PAGE`] entries of the file, or of its last ones.
#[derive(Debug, Clone, Copy)]
struct Page {
    checksum: u32,
    /// The offset of the last entry's marker.
    last_offset: Offset,
}

/// The transaction index of a segment; most segments have none.
#[derive(Debug, Default, Clone)]
pub(crate) struct AbortedIndex {
    /// Entries in the file.
    entries: u32,
    pages: Vec<Page>,
    /// Old entries after those in the file, which recovery overwrites.
    stale: u32,
    /// Entries that are not written yet because the disk was full.
    pending: Vec<AbortedTxn>,
    /// Whether a power loss may bring back entries that this process or an earlier one has truncated.
    may_be_truncated: bool,
}

impl AbortedIndex {
    /// Loads and validates the index. Returns `None` if the file is corrupt.
    pub(crate) fn load(files: SegmentFiles<'_>) -> Result<Option<AbortedIndex>, Error> {
        let Some(len) = files.len(KIND)? else { return Ok(Some(AbortedIndex::default())) };
        if len % SIZE != 0 || len / SIZE > i32::MAX as u64 {
            return Ok(None);
        }
        let (mut index, mut buffer) = (AbortedIndex::default(), [0; PAGE * SIZE as usize]);
        let mut previous = files.base - 1;
        for position in (0..len).step_by(buffer.len()) {
            let page = &mut buffer[..(len - position).min(PAGE as u64 * SIZE) as usize];
            if files.read(KIND, page, position)? < page.len() {
                return Ok(None);
            }
            for entry in page.chunks_exact(SIZE as usize) {
                let is_next =
                    |txn: &AbortedTxn| txn.last_offset > previous && txn.first_offset <= txn.last_offset;
                let Some(txn) = AbortedTxn::decode(entry).ok().filter(is_next) else { return Ok(None) };
                previous = txn.last_offset;
                index.count_written(&txn);
            }
        }
        Ok(Some(index))
    }

    /// Counts an entry that is now the last one in the file.
    fn count_written(&mut self, txn: &AbortedTxn) {
        let page = self.pages.pop_if(|_| !(self.entries as usize).is_multiple_of(PAGE));
        let checksum = txn.add_to(page.map_or(0, |page| page.checksum));
        self.pages.push(Page { checksum, last_offset: txn.last_offset });
        self.entries += 1;
    }

    /// Returns the length that the file should have, and the [checksum](checksum_of) of those bytes.
    pub(crate) fn written(&self) -> (u64, u32) {
        (
            u64::from(self.entries) * SIZE,
            self.pages.iter().map(|page| page.checksum).fold(0, u32::wrapping_add),
        )
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries == 0 && self.pending.is_empty()
    }

    /// Whether a flush must sync the file.
    pub(crate) fn needs_sync(&self) -> bool {
        !self.is_empty() || self.may_be_truncated
    }

    /// Returns the sum of the entries' CRCs.
    pub(crate) fn checksum(&self) -> u32 {
        self.pending.iter().fold(self.written().1, |checksum, txn| txn.add_to(checksum))
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(crate) fn push(&mut self, files: SegmentFiles<'_>, txn: &AbortedTxn) -> Result<(), Error> {
        self.pending.push(*txn);
        match self.write(files) {
            // The marker is already in the log, so keep the entry in memory, as the other indexes do.
            Err(error) if error.is_transient() || error.is_not_found() => Ok(()),
            result => result,
        }
    }

    /// Writes the pending entries.
    pub(crate) fn write(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        if self.pending.is_empty() {
            return Ok(());
        }
        if self.entries == 0 && self.stale == 0 {
            files.create(KIND)?;
        }
        let bytes: Vec<u8> = self.pending.iter().flat_map(AbortedTxn::encode).collect();
        let position = u64::from(self.entries) * SIZE;
        // During a rebuild, the old entries after `position` must stay.
        files.write(KIND, &bytes, position).map_err(|error| match self.stale {
            0 => files.undo_write(KIND, position, error),
            _ => error,
        })?;
        self.stale = self.stale.saturating_sub(self.pending.len() as u32);
        std::mem::take(&mut self.pending).iter().for_each(|txn| self.count_written(txn));
        Ok(())
    }

    /// Adds an entry in memory.
    pub(crate) fn add(&mut self, txn: AbortedTxn) {
        self.pending.push(txn);
    }

    /// Starts rebuilding the index. The old entries stay in the file until [`AbortedIndex::finish`], so that
    /// a power loss meanwhile cannot make aborted records visible.
    pub(crate) fn restart(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        *self = AbortedIndex::default();
        self.replace_file(files)
    }

    /// Has the entries of an index that is only in memory overwrite those in the file, as after [`AbortedIndex::restart`].
    pub(crate) fn replace_file(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        let len = files.len(KIND)?;
        self.stale = u32::try_from(len.unwrap_or(0).div_ceil(SIZE)).unwrap_or(u32::MAX);
        self.may_be_truncated = len.is_some();
        Ok(())
    }

    /// Truncates the old entries that the rebuild did not overwrite.
    pub(crate) fn finish(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        match std::mem::take(&mut self.stale) {
            0 => Ok(()),
            _ => files.truncate(KIND, u64::from(self.entries) * SIZE),
        }
    }

    /// Removes the transactions whose marker is at or after `offset`.
    pub(crate) fn truncate_to(&mut self, files: SegmentFiles<'_>, offset: Offset) -> Result<(), Error> {
        self.pending.retain(|txn| txn.last_offset < offset);
        let whole = self.pages.partition_point(|page| page.last_offset < offset);
        if whole == self.pages.len() {
            return Ok(());
        }
        let mut rest = Vec::new();
        self.visit(files, whole, |txn| {
            rest.extend((txn.last_offset < offset).then_some(*txn));
            txn.last_offset < offset
        })?;
        files.truncate(KIND, (whole * PAGE + rest.len()) as u64 * SIZE)?;
        self.pages.truncate(whole);
        self.entries = (whole * PAGE) as u32;
        rest.iter().for_each(|txn| self.count_written(txn));
        self.may_be_truncated = true;
        Ok(())
    }

    /// Collects the aborted transactions that overlap `from..to`. Returns true if no later entry can overlap
    /// it.
    pub(crate) fn collect(
        &self,
        files: SegmentFiles<'_>,
        from: Offset,
        to: Offset,
        into: &mut Vec<AbortedTxn>,
    ) -> Result<bool, Error> {
        let first_page = self.pages.partition_point(|page| page.last_offset < from);
        let go_on = self.visit(files, first_page, |txn| {
            if txn.last_offset >= from && txn.first_offset < to {
                into.push(*txn);
            }
            // Followers of earlier releases may have stored an offset beyond the marker.
            txn.last_stable_offset.min(txn.last_offset.saturating_add(1)) < to
        })?;
        Ok(!go_on)
    }

    /// Calls `each` with the entries from a page on, in order, until it returns false. Returns whether it never did.
    fn visit(
        &self,
        files: SegmentFiles<'_>,
        first_page: usize,
        mut each: impl FnMut(&AbortedTxn) -> bool,
    ) -> Result<bool, Error> {
        let mut buffer = [0; PAGE * SIZE as usize];
        for (number, page) in self.pages.iter().enumerate().skip(first_page) {
            let count = (self.entries as usize - number * PAGE).min(PAGE);
            let (bytes, position) = (&mut buffer[..count * SIZE as usize], (number * PAGE) as u64 * SIZE);
            if files.read(KIND, bytes, position)? < bytes.len() {
                return Err(files.corrupt(KIND, position, "the index file was truncated while in use"));
            }
            if checksum_of(bytes) != page.checksum && !mutant::is("transaction-index-trusted") {
                return Err(files.corrupt(KIND, position, "its entries have changed"));
            }
            for entry in bytes.chunks_exact(SIZE as usize) {
                if !each(&AbortedTxn::decode(entry).map_err(|reason| files.corrupt(KIND, position, reason))?)
                {
                    return Ok(false);
                }
            }
        }
        Ok(self.pending.iter().all(&mut each))
    }
}
