//! A log segment with its indexes (Kafka: `LogSegment`). It handles offsets and positions, not producers or
//! epochs.

use std::ops::Range;

use ottla_base::ids::{NO_LEADER_EPOCH, NO_TIMESTAMP, Offset, TimestampMs};

use crate::config::LogConfig;
use crate::dir::{LogDir, RemovalReason};
use crate::error::Error;
use crate::holes::{Doubt, Hole, SegmentDamage};
use crate::index::{AbortedIndex, Entry, FileKind, Index, OffsetEntry, SegmentFiles, TimeEntry};
use crate::verify::{Bounds, LARGE_BATCH, Previous, base_offset};
use crate::walk::{Batches, Head, Heads};

/// The largest segment size, limited by the position field of an index entry.
pub(crate) const MAX_SIZE: u32 = i32::MAX as u32;

/// The read size of a lookup that verifies the batches from an index entry on.
const SEEK_CHUNK: usize = 8 << 10;

/// The size of the smallest log entry: a magic 0 message without key or value.
const SMALLEST_BATCH: u32 = 26;

/// One segment of a log. It stores no path: methods take the [`SegmentFiles`] that the log builds for it.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base: Offset,
    pub(crate) key: u64,
    /// Bytes of the log file.
    pub(crate) size: u32,
    bytes_since_index: u32,
    pub(crate) offsets: Index<OffsetEntry>,
    pub(crate) times: Index<TimeEntry>,
    pub(crate) aborted: AbortedIndex,
    latest: Option<Latest>,
    /// The first batch's largest timestamp, once it has been read.
    first_timestamp: Option<TimestampMs>,
    created_ms: i64,
    /// Whether all its files are durable. Never true for the active segment.
    pub(crate) synced: bool,
    /// The files that are still named `.swap` because the disk was full; see [`SegmentFiles::swapped`].
    pub(crate) swapped: u8,
    /// Whether [`Segment::check_time_index`] has passed.
    is_time_index_checked: bool,
    /// Whether this process has truncated it, so that a reader without the log's lock may have seen other batches than it expected.
    pub(crate) was_truncated: bool,
    /// Its holes, if it is damaged. The indexes cover the valid batches.
    pub(crate) damage: Option<Box<SegmentDamage>>,
    /// Why it awaits an [examination](crate::Examination).
    pub(crate) doubt: Option<Doubt>,
    /// Whether its transaction index was built from an [incomplete state](crate::Log::is_state_incomplete).
    pub(crate) is_index_partial: bool,
}

/// The largest timestamp of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Latest {
    timestamp: TimestampMs,
    /// Last offset of the batch that has it.
    offset: Offset,
    /// Timestamp of the last entry of the time index.
    indexed: TimestampMs,
}

/// The position and size of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Located {
    pub(crate) position: u32,
    /// Bytes of the batch.
    pub(crate) size: u32,
    pub(crate) previous: Previous,
}

impl Segment {
    pub(crate) fn files<'a>(&self, dir: &'a LogDir, path: &'a std::path::Path) -> SegmentFiles<'a> {
        SegmentFiles { dir, path, base: self.base, key: self.key, suffix: "", swapped: self.swapped }
    }

    /// Creates the files of a new segment, truncating any that exist.
    pub(crate) fn create(files: SegmentFiles<'_>, now_ms: i64) -> Result<Segment, Error> {
        const KINDS: [FileKind; 3] = [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::Log];
        let mut created = 0;
        let result = KINDS
            .iter()
            .try_for_each(|kind| files.create(*kind).map(|_| created += 1))
            .and_then(|()| files.dir.remove_file(&files.path_of(FileKind::TxnIndex)));
        // The next roll may be at another offset. An index without a log file would then look like a lost segment.
        if result.as_ref().is_err_and(Error::is_transient) && files.suffix.is_empty() {
            for kind in KINDS[..created].iter().rev() {
                files.close(*kind);
                let removed = files.dir.remove_file(&files.path_of(*kind));
                removed.inspect_err(|error| files.dir.mark_offline(|| error.to_string()))?;
            }
        }
        result?;
        Ok(Segment::empty(files, now_ms))
    }

    /// A segment without batches, whose files are not touched.
    pub(crate) fn empty(files: SegmentFiles<'_>, now_ms: i64) -> Segment {
        let mut segment = Segment::unchecked(files, 0, now_ms);
        segment.latest = Some(segment.no_timestamp());
        segment
    }

    /// A segment whose log file has `size` bytes, with empty indexes.
    pub(crate) fn unchecked(files: SegmentFiles<'_>, size: u32, now_ms: i64) -> Segment {
        Segment {
            base: files.base,
            key: files.key,
            size,
            bytes_since_index: 0,
            offsets: Index::default(),
            times: Index::default(),
            aborted: AbortedIndex::default(),
            latest: None,
            first_timestamp: None,
            created_ms: now_ms,
            synced: false,
            swapped: files.swapped,
            is_time_index_checked: false,
            was_truncated: false,
            damage: None,
            doubt: None,
            is_index_partial: false,
        }
    }

    pub(crate) fn holes(&self) -> &[Hole] {
        self.damage.as_ref().map_or(&[], |damage| &damage.holes)
    }

    /// Loads the indexes, including the transaction index if `transactions` is set. Returns the reason if
    /// they must be rebuilt. Checks their lengths and, with `check_entries`, their first and last entries.
    pub(crate) fn load_indexes(
        &mut self,
        files: SegmentFiles<'_>,
        transactions: bool,
        check_entries: bool,
    ) -> Result<Option<&'static str>, Error> {
        // A batch has at most one index entry, which bounds the entry count.
        let max_entries = self.size / SMALLEST_BATCH;
        let Some(offsets) = Index::<OffsetEntry>::load(files)?.filter(|index| index.len() <= max_entries)
        else {
            return Ok(Some("the offset index is missing or has a wrong length"));
        };
        // The last entry of a time index may come without one in the offset index.
        let Some(times) = Index::<TimeEntry>::load(files)?.filter(|index| index.len() <= max_entries + 1)
        else {
            return Ok(Some("the time index is missing or has a wrong length"));
        };
        let aborted = if transactions { AbortedIndex::load(files)? } else { Some(AbortedIndex::default()) };
        let Some(aborted) = aborted else {
            return Ok(Some("the transaction index is damaged"));
        };
        if check_entries {
            if let Some(last) = offsets.last(files)? {
                let first = offsets.get(files, 0)?;
                let ascending = last.offset > first.offset && last.position > first.position;
                if last.position >= self.size || (offsets.len() > 1 && !ascending) {
                    return Ok(Some("the offset index does not belong to the log file"));
                }
            }
            if let Some(last) = times.last(files)? {
                let first = times.get(files, 0)?;
                if last.timestamp < first.timestamp || last.offset < first.offset {
                    return Ok(Some("the time index is not in order"));
                }
            }
        }
        (self.offsets, self.times, self.aborted) = (offsets, times, aborted);
        Ok(None)
    }

    fn no_timestamp(&self) -> Latest {
        Latest { timestamp: NO_TIMESTAMP, offset: self.base, indexed: NO_TIMESTAMP }
    }

    /// The offset relative to the base, if an index can hold it.
    fn relative(&self, offset: Offset) -> Option<u32> {
        u32::try_from(offset.checked_sub(self.base)?).ok().filter(|relative| *relative <= i32::MAX as u32)
    }

    /// Whether a batch of this size and last offset fits within the format's limits.
    pub(crate) fn can_hold(&self, size: usize, last_offset: Offset) -> bool {
        self.size as usize + size <= MAX_SIZE as usize && self.relative(last_offset).is_some()
    }

    fn entry(&self, offset: Offset) -> u32 {
        match self.relative(offset) {
            Some(relative) => relative,
            None => panic!("LOG-12: offset {offset} cannot be in the segment at {}", self.base),
        }
    }

    /// Whether an append with this size, largest timestamp and last offset needs a new segment.
    pub(crate) fn should_roll(
        &mut self,
        files: SegmentFiles<'_>,
        config: &LogConfig,
        now_ms: i64,
        bytes: usize,
        max_timestamp: TimestampMs,
        last_offset: Offset,
    ) -> Result<bool, Error> {
        // Load this now, so that indexing cannot fail on a read after the batch is written.
        self.latest(files)?;
        let max_size = config.segment_bytes.min(MAX_SIZE) as usize;
        if self.size as usize + bytes > max_size
            || self.relative(last_offset).is_none()
            || self.offsets.len() >= config.segment_index_bytes / 8
            // Reserve the last entry for the roll.
            || self.times.len() >= (config.segment_index_bytes / 12).saturating_sub(1)
        {
            return Ok(true);
        }
        if self.size == 0 {
            return Ok(false);
        }
        let waited = match self.first_timestamp(files)? {
            first if first >= 0 => max_timestamp.saturating_sub(first),
            _ => now_ms.saturating_sub(self.created_ms),
        };
        let directory = files.path.file_name().and_then(|name| name.to_str()).unwrap_or("");
        Ok(waited > config.segment_ms - config.jitter(directory, self.base))
    }

    /// Whether [`Segment::should_roll`] would return false without reading. Ignores the rare roll for offset overflow.
    pub(crate) fn has_room(&self, config: &LogConfig, bytes: usize, max_timestamp: TimestampMs) -> bool {
        let is_young = |first: TimestampMs| {
            first < 0
                || max_timestamp.saturating_sub(first)
                    <= config.segment_ms.saturating_sub(config.segment_jitter_ms)
        };
        self.latest.is_some()
            && self.size as usize + bytes <= config.segment_bytes.min(MAX_SIZE) as usize
            && self.offsets.len() < config.segment_index_bytes / 8
            && self.times.len() < (config.segment_index_bytes / 12).saturating_sub(1)
            && (self.size == 0 || self.first_timestamp.is_some_and(is_young))
    }

    /// Largest timestamp of the first batch; −1 if there is none.
    pub(crate) fn first_timestamp(&mut self, files: SegmentFiles<'_>) -> Result<TimestampMs, Error> {
        if let Some(first) = self.first_timestamp {
            return Ok(first);
        }
        let file = files.file(FileKind::Log)?;
        let head = Heads::new(files, &*file, 0, self.size).next()?;
        let first = head.map_or(NO_TIMESTAMP, |head| head.max_timestamp);
        self.first_timestamp = Some(first);
        Ok(first)
    }

    /// Updates the size and indexes for a batch written at the end of the log file.
    pub(crate) fn appended(
        &mut self,
        files: SegmentFiles<'_>,
        interval: u32,
        size: u32,
        last_offset: Offset,
        max_timestamp: TimestampMs,
    ) -> Result<(), Error> {
        self.latest(files)?;
        self.index_batch(interval, size, last_offset, max_timestamp);
        self.offsets.write_if_due(files)?;
        self.times.write_if_due(files)
    }

    /// Does what [`Segment::appended`] does in memory, for a segment that began [empty](Segment::empty).
    pub(crate) fn index_batch(
        &mut self,
        interval: u32,
        size: u32,
        last_offset: Offset,
        max_timestamp: TimestampMs,
    ) {
        if self.size == 0 {
            self.first_timestamp = Some(max_timestamp);
        }
        if let Some(latest) = self.latest.as_mut().filter(|latest| max_timestamp > latest.timestamp) {
            *latest = Latest { timestamp: max_timestamp, offset: last_offset, ..*latest };
        }
        let position = self.size;
        self.size += size;
        self.synced = false;
        if self.bytes_since_index > interval {
            self.bytes_since_index = 0;
            self.offsets.push(OffsetEntry { offset: self.entry(last_offset), position });
            self.index_time();
        }
        self.bytes_since_index = self.bytes_since_index.saturating_add(size);
    }

    /// Adds the largest timestamp to the time index, if it is larger than the last one there.
    fn index_time(&mut self) {
        if let Some(latest) = self.latest.filter(|latest| latest.timestamp > latest.indexed) {
            self.times.push(TimeEntry { timestamp: latest.timestamp, offset: self.entry(latest.offset) });
            self.latest = Some(Latest { indexed: latest.timestamp, ..latest });
        }
    }

    /// Replaces the index files with the entries of a segment that was [indexed](Segment::index_batch) in memory.
    pub(crate) fn replace_indexes(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        self.index_time();
        files.create(FileKind::OffsetIndex)?;
        files.create(FileKind::TimeIndex)?;
        self.aborted.replace_file(files)?;
        // On a full disk the entries stay in memory. The log can still be read, and its segments deleted.
        match self.aborted.write(files).and_then(|()| self.finish(files)) {
            Err(Error::DiskFull { .. }) => Ok(()),
            written => written,
        }
    }

    /// Completes the indexes of a segment that is no longer active.
    pub(crate) fn finish(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        files.cached(FileKind::Log).and_then(|file| file.upgrade()).inspect(|file| file.appends_ended());
        self.index_time();
        self.aborted.finish(files)?;
        self.write_indexes(files)
    }

    /// Whether some index entries are only in memory.
    pub(crate) fn has_unwritten_entries(&self) -> bool {
        self.offsets.has_pending() || self.times.has_pending() || self.aborted.has_pending()
    }

    pub(crate) fn write_indexes(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        self.offsets.write(files)?;
        self.times.write(files)?;
        self.aborted.write(files)
    }

    fn latest(&mut self, files: SegmentFiles<'_>) -> Result<Latest, Error> {
        if let Some(latest) = self.latest {
            return Ok(latest);
        }
        let latest = match self.times.last(files)? {
            None => self.no_timestamp(),
            Some(entry) => Latest {
                timestamp: entry.timestamp,
                offset: self.base + i64::from(entry.offset),
                indexed: entry.timestamp,
            },
        };
        self.latest = Some(latest);
        Ok(latest)
    }

    /// The largest timestamp (−1 if no record has one), and the last offset of the batch that has it.
    pub(crate) fn max_timestamp(&mut self, files: SegmentFiles<'_>) -> Result<(TimestampMs, Offset), Error> {
        self.latest(files).map(|latest| (latest.timestamp, latest.offset))
    }

    /// Returns the largest timestamp, or the file's modification time if no record has one.
    pub(crate) fn age_timestamp(&mut self, files: SegmentFiles<'_>) -> Result<TimestampMs, Error> {
        match self.max_timestamp(files)? {
            (timestamp, _) if timestamp >= 0 => Ok(timestamp),
            _ => self.modified_ms(files),
        }
    }

    /// Returns the time of the last write to the log file.
    pub(crate) fn modified_ms(&self, files: SegmentFiles<'_>) -> Result<TimestampMs, Error> {
        let path = files.path_of(FileKind::Log);
        let stat = files.dir.disk().stat(&path).map_err(|source| Error::io("stat", &path, source))?;
        Ok(stat.map_or(self.created_ms, |stat| stat.modified_ms))
    }

    /// Returns the largest timestamp in the batches that the time index should reflect last: the one that its last entry
    /// names, and those at the end of the file. Damaged batches are skipped.
    pub(crate) fn sampled_timestamp(
        &mut self,
        files: SegmentFiles<'_>,
    ) -> Result<Option<TimestampMs>, Error> {
        let (_, named) = self.max_timestamp(files)?;
        let (file, mut largest) = (files.file(FileKind::Log)?, None);
        for offset in [named, Offset::MAX] {
            let position = self.floor(files, offset)?;
            let mut heads = Heads::new(files, &*file, position, self.size);
            loop {
                let head = match heads.next() {
                    Ok(Some(head)) => head,
                    Ok(None) | Err(Error::Corrupt { .. }) => break,
                    Err(error) => return Err(error),
                };
                largest = largest.max(Some(head.max_timestamp).filter(|timestamp| *timestamp >= 0));
                if head.last_offset >= offset {
                    break;
                }
            }
        }
        Ok(largest)
    }

    /// Returns whether a batch after the one that the time index names last has a larger timestamp. Usually there is no such batch
    /// to read.
    pub(crate) fn has_unindexed_timestamp(&mut self, files: SegmentFiles<'_>) -> Result<bool, Error> {
        if self.size == 0 {
            return Ok(false);
        }
        let (indexed, named) = self.max_timestamp(files)?;
        let file = files.file(FileKind::Log)?;
        let mut heads = Heads::new(files, &*file, self.floor(files, named)?, self.size);
        loop {
            match heads.next() {
                Ok(Some(head)) if head.max_timestamp > indexed => return Ok(true),
                Ok(Some(_)) => {}
                Ok(None) | Err(Error::Corrupt { .. }) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }

    /// Fails if the time index does not end with the largest timestamp of some batches. Reads them only the first time.
    pub(crate) fn check_time_index(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        if !self.is_time_index_checked && self.size > 0 && self.damage.is_none() {
            let indexed = Some(self.max_timestamp(files)?.0).filter(|timestamp| *timestamp != NO_TIMESTAMP);
            if self.sampled_timestamp(files)? != indexed {
                return Err(files.corrupt(
                    FileKind::TimeIndex,
                    0,
                    "its last entry is not the largest timestamp",
                ));
            }
            self.is_time_index_checked = true;
        }
        Ok(())
    }

    /// Returns the position of the last indexed batch that ends at or before `offset`, as the index has it.
    pub(crate) fn floor(&self, files: SegmentFiles<'_>, offset: Offset) -> Result<u32, Error> {
        Ok(self.entry_before(files, offset.saturating_add(1))?.map_or(0, |entry| entry.position))
    }

    fn entry_before(&self, files: SegmentFiles<'_>, offset: Offset) -> Result<Option<OffsetEntry>, Error> {
        let Some(target) = offset.checked_sub(self.base).filter(|target| *target > 0) else {
            return Ok(None);
        };
        self.offsets.last_before(files, |entry| i64::from(entry.offset) < target)
    }

    /// The first batch whose last offset is `offset` or larger. Fails if that one may be in a hole.
    ///
    /// The offset index is only a hint. It names a batch before `offset`, so that a wrong entry cannot skip the wanted batch unnoticed.
    pub(crate) fn locate(
        &self,
        files: SegmentFiles<'_>,
        bounds: Bounds<'_>,
        offset: Offset,
    ) -> Result<Option<Located>, Error> {
        let entry = self.entry_before(files, offset)?.filter(|entry| entry.position > 0);
        let mut position = entry.map_or(0, |entry| entry.position);
        if position >= self.size.max(1) {
            return Err(files.corrupt(FileKind::OffsetIndex, 0, "an entry leads beyond the log file"));
        }
        let find = |bytes: Range<u32>| {
            let found = self.find(files, bounds, bytes, offset)?;
            // Kafka 1 and earlier indexed a batch's first offset, which a compressed message of the old formats does not state.
            match found.zip(entry) {
                Some(((located, Some(base)), entry))
                    if located.position == entry.position && base != self.base + i64::from(entry.offset) =>
                {
                    Err(files.corrupt(FileKind::OffsetIndex, 0, "an entry leads to a later batch"))
                }
                _ => Ok(found.map(|(located, _)| located)),
            }
        };
        for hole in self.holes() {
            if hole.offsets.end > offset {
                if let Some(located) = find(position..hole.bytes.start)? {
                    return Ok(Some(located));
                }
                if !hole.offsets.is_empty() {
                    let path = files.path_of(FileKind::Log);
                    return Err(Error::corrupt(&path, hole.bytes.start.into(), hole.to_string()));
                }
            }
            position = position.max(hole.bytes.end);
        }
        find(position..self.size)
    }

    /// Finds that batch in `bytes`, and returns it with its base offset if it states one.
    ///
    /// The headers alone are trusted if they show a batch that begins at `offset`, where the previous one ends. Any other result
    /// could come from a damaged header, so the batches on the way are then verified.
    fn find(
        &self,
        files: SegmentFiles<'_>,
        bounds: Bounds<'_>,
        bytes: Range<u32>,
        offset: Offset,
    ) -> Result<Option<(Located, Option<Offset>)>, Error> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let file = files.file(FileKind::Log)?;
        let mut heads = Heads::new(files, &*file, bytes.start, bytes.end);
        while let (previous, Some(head)) = (heads.previous(), heads.next()?) {
            if [previous.end, head.base_offset] == [offset; 2] && head.size as usize <= LARGE_BATCH {
                return Ok(Some((
                    Located { position: head.position, size: head.size, previous },
                    Some(offset),
                )));
            }
            if head.last_offset >= offset {
                break;
            }
        }
        let mut batches = Batches::new(&files, &*file, bytes, bounds).reading(SEEK_CHUNK, Vec::new());
        while let (previous, Some((position, entry))) = (batches.previous(), batches.next()?) {
            if entry.last_offset() >= offset {
                let located = Located { position, size: entry.bytes().len() as u32, previous };
                return Ok(Some((located, entry.as_batch().map(|_| base_offset(&entry)))));
            }
        }
        Ok(None)
    }

    /// Returns the segment's end offset, or its base offset if it is empty. Fails with [`Error::Corrupt`] if
    /// the file ends in a partial batch or the last index entry does not point to its batch.
    ///
    /// Apache Kafka 3 writes one entry for all batches of a follower's or the cleaner's append: the last one's offset with the
    /// first one's position. Kafka 1 and earlier wrote the first offset.
    pub(crate) fn next_offset(&self, files: SegmentFiles<'_>) -> Result<Offset, Error> {
        self.tail(files).map(|(end, _)| end)
    }

    /// Like [`Segment::next_offset`], and also returns whether the last batch follows a gap.
    pub(crate) fn tail(&self, files: SegmentFiles<'_>) -> Result<(Offset, bool), Error> {
        if let Some(damage) = &self.damage {
            return Ok((damage.end, false));
        }
        if self.size == 0 {
            return Ok((self.base, false));
        }
        let indexed = self.offsets.last(files)?;
        let position = indexed.map_or(0, |entry| entry.position);
        let file = files.file(FileKind::Log)?;
        let mut heads = Heads::new(files, &*file, position, self.size);
        let mut unmatched = indexed.map(|entry| self.base + i64::from(entry.offset));
        let (mut next, mut follows_gap) = (self.base, false);
        while let Some(Head { base_offset, last_offset, leader_epoch, .. }) = heads.next()? {
            // A compressed message of the old formats does not state its first offset.
            let is_legacy = leader_epoch == NO_LEADER_EPOCH && base_offset == last_offset;
            unmatched
                .take_if(|it| [base_offset, last_offset].contains(it) || (is_legacy && *it < last_offset));
            follows_gap = base_offset > next && !is_legacy && (next > self.base || position == 0);
            next = last_offset.saturating_add(1);
        }
        // An entry for position 0 is the padding of an index that Apache Kafka did not close.
        if unmatched.is_some() || (indexed.is_some() && position == 0) {
            return Err(files.corrupt(FileKind::OffsetIndex, 0, "its last entry leads to another batch"));
        }
        Ok((next, follows_gap))
    }

    /// Returns an offset before which no record has `timestamp` or a later one.
    ///
    /// One wrong entry of the time index must not skip records. So this takes the entry before the one that the search finds, and
    /// only if the two are in order and its batch has its timestamp.
    pub(crate) fn floor_of_time(
        &self,
        files: SegmentFiles<'_>,
        bounds: Bounds<'_>,
        timestamp: TimestampMs,
    ) -> Result<Offset, Error> {
        let earlier = self.times.partition_point(files, |entry| entry.timestamp < timestamp)?;
        let Some(at) = earlier.checked_sub(2) else { return Ok(self.base) };
        let (entry, next) = (self.times.get(files, at)?, self.times.get(files, at + 1)?);
        let offset = self.base + i64::from(entry.offset);
        if entry.timestamp < next.timestamp
            && entry.offset < next.offset
            && let Some(located) = self.locate(files, bounds, offset)?
        {
            let file = files.file(FileKind::Log)?;
            let head = Heads::new(files, &*file, located.position, self.size).next()?;
            if head.is_some_and(|head| head.max_timestamp == entry.timestamp) {
                return Ok(offset);
            }
        }
        let position = u64::from(at) * TimeEntry::SIZE as u64;
        Err(files.corrupt(FileKind::TimeIndex, position, "an entry does not match the log file"))
    }

    /// Returns the last offset of the first indexed batch at or after `position`.
    pub(crate) fn offset_from_position(
        &self,
        files: SegmentFiles<'_>,
        position: u32,
    ) -> Result<Option<Offset>, Error> {
        let at = self.offsets.partition_point(files, |entry| entry.position < position)?;
        if at >= self.offsets.len() {
            return Ok(None);
        }
        self.offsets.get(files, at).map(|entry| Some(self.base + i64::from(entry.offset)))
    }

    /// Truncates from the batch that contains `offset`. Returns the number of bytes removed.
    pub(crate) fn truncate_to(
        &mut self,
        files: SegmentFiles<'_>,
        bounds: Bounds<'_>,
        offset: Offset,
        now_ms: i64,
    ) -> Result<u32, Error> {
        let located = self.locate(files, bounds, offset)?;
        let target = offset - self.base;
        let offsets = self.offsets.partition_point(files, |entry| i64::from(entry.offset) < target)?;
        let times = self.times.partition_point(files, |entry| i64::from(entry.offset) < target)?;
        self.aborted.truncate_to(files, offset)?;
        self.offsets.truncate(files, offsets)?;
        self.times.truncate(files, times)?;
        self.synced = false;
        self.bytes_since_index = 0;
        self.latest = None;
        self.is_time_index_checked = false;
        self.was_truncated = true;
        let cut = match located {
            None => 0,
            Some(Located { position, .. }) => {
                let (file, reason) = (files.path_of(FileKind::Log), RemovalReason::Truncation);
                files.dir.report_removal(&file, Some(position.into()), reason);
                files.dir.windows().truncations.record(self.key, position);
                files.truncate_log(position.into())?;
                std::mem::replace(&mut self.size, position) - position
            }
        };
        if self.size == 0 {
            self.created_ms = now_ms;
            self.first_timestamp = None;
        }
        self.find_latest(files, bounds)?;
        Ok(cut)
    }

    /// Recomputes the largest timestamp from the last time index entry and the batches after it.
    fn find_latest(&mut self, files: SegmentFiles<'_>, bounds: Bounds<'_>) -> Result<(), Error> {
        let mut latest = self.latest(files)?;
        if let Some(first) = self.locate(files, bounds, latest.offset)? {
            let file = files.file(FileKind::Log)?;
            let mut batches =
                Batches::new(&files, &*file, first.position..self.size, bounds).after(first.previous);
            while let Some((_, entry)) = batches.next()? {
                if entry.max_timestamp() > latest.timestamp {
                    latest =
                        Latest { timestamp: entry.max_timestamp(), offset: entry.last_offset(), ..latest };
                }
            }
        }
        self.latest = Some(latest);
        Ok(())
    }

    /// Resets the indexes and the size. Recovery then calls [`Segment::appended`] for each batch in the file.
    pub(crate) fn start_recovery(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        self.offsets.reset(files)?;
        self.times.reset(files)?;
        self.aborted.restart(files)?;
        self.size = 0;
        self.bytes_since_index = 0;
        self.latest = Some(self.no_timestamp());
        self.first_timestamp = None;
        Ok(())
    }

    /// Whether the files have the expected lengths.
    pub(crate) fn has_known_lengths(&self, files: SegmentFiles<'_>) -> Result<bool, Error> {
        let known = [
            (FileKind::Log, u64::from(self.size)),
            (FileKind::OffsetIndex, u64::from(self.offsets.len()) * OffsetEntry::SIZE as u64),
            (FileKind::TimeIndex, u64::from(self.times.len()) * TimeEntry::SIZE as u64),
        ];
        for (kind, length) in known {
            if files.len(kind)? != Some(length) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the segment and its indexes are empty, so that there is nothing to recover. This avoids
    /// opening the files of thousands of unused partitions.
    pub(crate) fn recover_blank(&mut self, files: SegmentFiles<'_>) -> Result<bool, Error> {
        let has_no_index = |kind| Ok::<bool, Error>(files.len(kind)? == Some(0));
        if self.size > 0
            || !has_no_index(FileKind::OffsetIndex)?
            || !has_no_index(FileKind::TimeIndex)?
            || files.len(FileKind::TxnIndex)?.is_some()
        {
            return Ok(false);
        }
        self.latest = Some(self.no_timestamp());
        Ok(true)
    }

    /// Frees the buffers and file descriptors of an idle segment.
    pub(crate) fn release(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        self.write_indexes(files)?;
        self.close(files);
        Ok(())
    }

    /// Closes the files. They are reopened on demand.
    pub(crate) fn close(&self, files: SegmentFiles<'_>) {
        FileKind::ALL.into_iter().for_each(|kind| files.close(kind));
    }
}
