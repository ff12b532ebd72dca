//! `%020d.txnindex`: aborted transactions, in the order of their markers. Entries of 34 bytes: version 0 i16,
//! producer id i64, first offset i64, last offset (of the marker) i64, last stable offset at that moment i64.
//! The file is created when the first transaction is aborted.

use ottla_records::crc::crc32c;
use ottla_records::ids::{Offset, ProducerId};

use super::{FileKind, SegmentFiles};
use crate::error::Error;

const SIZE: u64 = 34;
const KIND: FileKind = FileKind::TxnIndex;
/// The number of entries per read.
const CHUNK: usize = 120;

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

/// The transaction index of a segment; most segments have none.
#[derive(Debug, Default, Clone)]
pub(crate) struct AbortedIndex {
    /// Entries in the file.
    entries: u32,
    /// Old entries after those in the file, which recovery overwrites.
    stale: u32,
    /// Entries that are not written yet because the disk was full.
    pending: Vec<AbortedTxn>,
    /// The sum of the entries' CRCs.
    checksum: u32,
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
        let index = AbortedIndex { entries: (len / SIZE) as u32, ..AbortedIndex::default() };
        let (mut previous, mut checksum) = (files.base - 1, 0);
        let sound = index.visit(files, |txn| {
            let ascending = txn.last_offset > previous && txn.first_offset <= txn.last_offset;
            (previous, checksum) = (txn.last_offset, txn.add_to(checksum));
            ascending
        });
        match sound {
            Ok(sound) => Ok(sound.then_some(AbortedIndex { checksum, ..index })),
            Err(Error::Corrupt { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries == 0 && self.pending.is_empty()
    }

    /// Whether a flush must sync the file.
    pub(crate) fn needs_sync(&self) -> bool {
        !self.is_empty() || self.may_be_truncated
    }

    pub(crate) fn checksum(&self) -> u32 {
        self.checksum
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(crate) fn push(&mut self, files: SegmentFiles<'_>, txn: &AbortedTxn) -> Result<(), Error> {
        self.checksum = txn.add_to(self.checksum);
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
        let written = self.pending.len() as u32;
        self.entries += written;
        self.stale = self.stale.saturating_sub(written);
        self.pending = Vec::new();
        Ok(())
    }

    /// Starts rebuilding the index. The old entries stay in the file until [`AbortedIndex::finish`], so that
    /// a power loss meanwhile cannot make aborted records visible.
    pub(crate) fn restart(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        let len = files.len(KIND)?;
        let stale = u32::try_from(len.unwrap_or(0).div_ceil(SIZE)).unwrap_or(u32::MAX);
        *self = AbortedIndex { stale, may_be_truncated: len.is_some(), ..AbortedIndex::default() };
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
        let (mut keep, mut checksum) = (0, 0);
        self.visit(files, |txn| {
            let before = txn.last_offset < offset;
            if before {
                (keep, checksum) = (keep + 1, txn.add_to(checksum));
            }
            before
        })?;
        self.checksum = checksum;
        if keep < self.entries {
            files.truncate(KIND, u64::from(keep) * SIZE)?;
            self.entries = keep;
            self.may_be_truncated = true;
        }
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
        let go_on = self.visit(files, |txn| {
            if txn.last_offset >= from && txn.first_offset < to {
                into.push(*txn);
            }
            // Followers of earlier releases may have stored an offset beyond the marker.
            txn.last_stable_offset.min(txn.last_offset.saturating_add(1)) < to
        })?;
        Ok(!go_on)
    }

    /// Calls `each` with the entries in order until it returns false. Returns whether it never did.
    fn visit(
        &self,
        files: SegmentFiles<'_>,
        mut each: impl FnMut(&AbortedTxn) -> bool,
    ) -> Result<bool, Error> {
        let mut bytes = [0; CHUNK * SIZE as usize];
        let mut at = 0;
        while at < self.entries {
            let count = (self.entries - at).min(CHUNK as u32);
            let page = &mut bytes[..count as usize * SIZE as usize];
            let position = u64::from(at) * SIZE;
            if files.read(KIND, page, position)? < page.len() {
                return Err(files.corrupt(KIND, position, "the index file was truncated while in use"));
            }
            for (n, entry) in page.chunks_exact(SIZE as usize).enumerate() {
                let txn = AbortedTxn::decode(entry)
                    .map_err(|reason| files.corrupt(KIND, position + n as u64 * SIZE, reason))?;
                if !each(&txn) {
                    return Ok(false);
                }
            }
            at += count;
        }
        Ok(self.pending.iter().all(&mut each))
    }
}
