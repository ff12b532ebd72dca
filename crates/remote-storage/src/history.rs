//! Chooses one history of a partition from its segments in a store.
//!
//! Segments of different leaders overlap, and an unclean election leaves segments whose records were discarded. The
//! segment with the highest leader epoch decides: its leader epoch index says which parts of the others precede it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Buf;
use ottla_records::crc::crc32c;
use ottla_tiering::{Lineage, MetadataCache, MetadataRecord, RemoteSegment};
use uuid::Uuid;

use crate::read::block::entries;
use crate::store::client::Client;
use crate::verify::read_batches;
use crate::{Error, ErrorKind, IndexKind, StoredSegment};

/// The size of a producer's row in a producer snapshot.
const PRODUCER_BYTES: usize = 46;

/// The records of a partition that its segments in a store add up to.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct History {
    /// From the log start offset to the offset after the last record.
    pub offsets: Range<i64>,
    /// The offsets in between that no whole segment holds.
    pub gaps: Vec<Range<i64>>,
    /// The segments that are left out because they end before the log start offset.
    pub deleted_segments: usize,
    /// The last leader epochs of the segments that have records which an unclean election discarded.
    pub discarded_epochs: Vec<i32>,
    pub(crate) pieces: Vec<Piece>,
}

/// The part of a segment that belongs to a history.
#[derive(Debug, Clone)]
pub(crate) struct Piece {
    pub stored: StoredSegment,
    pub segment: Arc<RemoteSegment>,
    /// Earlier records of the segment are in the previous piece too. Later ones are of another history.
    pub offsets: Range<i64>,
    /// The transactions whose markers would follow, but are not in the store.
    pub undecided: OpenTransactions,
    /// The offset after its copy, which also covers a following gap and the markers for `undecided`.
    pub next_offset: i64,
}

/// The first offset and the producer epoch of each open transaction, by producer id.
pub(crate) type OpenTransactions = BTreeMap<i64, (i64, i16)>;

impl History {
    /// Returns the number of segments to copy.
    pub fn segments(&self) -> usize {
        self.pieces.len()
    }

    /// Returns the size of those segments.
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| u64::from(piece.segment.size)).sum()
    }

    /// Returns the number of transactions whose outcome is not in the store. A copy aborts them.
    pub fn undecided_transactions(&self) -> usize {
        self.pieces.iter().map(|piece| piece.undecided.len()).sum()
    }

    /// Returns the log end offset of a copy. It includes the markers that abort the last transactions.
    pub fn next_offset(&self) -> i64 {
        self.pieces.last().map_or(self.offsets.end, |piece| piece.next_offset)
    }

    /// Returns the ids of the segments of a copy in this topic. They are the same in every attempt.
    pub fn copy_ids(&self, topic_id: Uuid) -> impl Iterator<Item = Uuid> {
        self.pieces.iter().map(move |piece| self.copy_id(piece, topic_id))
    }

    /// Mixes everything that determines the bytes of a copy into the source's random id.
    pub(crate) fn copy_id(&self, piece: &Piece, topic_id: Uuid) -> Uuid {
        const ODD: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
        let offsets = [self.offsets.start, piece.offsets.end, piece.next_offset].map(|offset| offset as u128);
        let parts = offsets.into_iter().chain([piece.undecided.len() as u128, topic_id.as_u128()]);
        Uuid::from_u128(
            parts.fold(piece.segment.id.as_u128(), |id, part| (id ^ part).wrapping_mul(ODD).rotate_left(64)),
        )
    }
}

pub(crate) async fn history(
    client: &Client,
    stored: &[StoredSegment],
    include_deleted: bool,
) -> Result<Option<History>, Error> {
    let whole: HashMap<Uuid, (&StoredSegment, &Arc<RemoteSegment>)> =
        stored.iter().filter_map(|it| Some((it.id, (it, it.metadata.as_ref().ok()?)))).collect();
    let segments: Vec<&RemoteSegment> = whole.values().map(|(_, segment)| &***segment).collect();
    let Some(newest) = segments.iter().max_by_key(|it| (it.last_epoch(), it.end_offset, it.id)) else {
        return Ok(None);
    };
    let index = read_index(client, whole[&newest.id].0, IndexKind::LeaderEpoch).await?;
    let indexed = index.and_then(|text| parse_epochs(&text, newest));
    // The index begins at the log start offset of its time, so the records before it were deleted.
    let starts_at_log_start = indexed.is_some() && !include_deleted;
    let mut epochs = indexed.unwrap_or_else(|| newest.leader_epochs.clone());
    while !starts_at_log_start && prepend_earlier_epochs(&mut epochs, &segments) {}
    let (log_start, lineage) = (epochs[0].1, Lineage::new(epochs, newest.next_offset()));

    let mut cache = MetadataCache::default();
    for segment in &segments {
        // Each id is new, so no record is ignored.
        let _ = cache.apply(MetadataRecord::Segment(RemoteSegment::clone(segment)));
    }
    let log = cache.log(newest.partition.topic_id, newest.partition.partition);
    let mut pieces: Vec<Piece> = Vec::new();
    for extent in log.into_iter().flat_map(|log| log.extents(&lineage, log_start)) {
        pieces.push(Piece {
            stored: whole[&extent.segment.id].0.clone(),
            segment: extent.segment.clone(),
            next_offset: extent.offsets.end,
            offsets: extent.offsets,
            undecided: OpenTransactions::new(),
        });
    }
    let Some((first, last)) = pieces.first().zip(pieces.last()) else { return Ok(None) };
    let (offsets, mut gaps) = (first.offsets.start..last.offsets.end, Vec::new());
    let mut run_start = 0;
    for at in 0..pieces.len() {
        let (end, following) = (pieces[at].offsets.end, pieces.get(at + 1).map(|next| next.offsets.start));
        if following == Some(end) {
            continue;
        }
        let undecided = open_transactions(client, &pieces[run_start..=at]).await?;
        let markers_end = end.saturating_add(undecided.len() as i64);
        if following.is_some_and(|next| next < markers_end) {
            return Err(Error::new(
                ErrorKind::Corrupt,
                format_args!(
                    "{} transactions of {} are open at offset {end}, and the gap there has fewer offsets for their markers; restore the missing segment",
                    undecided.len(),
                    newest.partition
                ),
            ));
        }
        gaps.extend(following.map(|next| end..next));
        (pieces[at].undecided, pieces[at].next_offset) = (undecided, following.unwrap_or(markers_end));
        run_start = at + 1;
    }
    let (deleted, kept): (Vec<&RemoteSegment>, _) = segments.iter().partition(|it| it.end_offset < log_start);
    let discarded = kept.iter().filter(|it| lineage.shared_end(it) < it.next_offset());
    let mut discarded_epochs: Vec<i32> = discarded.map(|it| it.last_epoch()).collect();
    discarded_epochs.sort_unstable();
    discarded_epochs.dedup();
    Ok(Some(History { offsets, gaps, deleted_segments: deleted.len(), discarded_epochs, pieces }))
}

/// Reads an index, or returns `None` if it is damaged.
async fn read_index(
    client: &Client,
    stored: &StoredSegment,
    kind: IndexKind,
) -> Result<Option<bytes::Bytes>, Error> {
    match client.index(&*stored.manifest(client).await?, kind).await {
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
        result => result.map(Some),
    }
}

/// Parses the leader epoch index of `segment`. Returns `None` unless it agrees with the segment's metadata.
fn parse_epochs(text: &[u8], segment: &RemoteSegment) -> Option<Vec<(i32, i64)>> {
    let entry = |line: &str| {
        let (epoch, start) = line.split_once(' ')?;
        Some((epoch.parse().ok()?, start.parse().ok()?))
    };
    let epochs: Vec<(i32, i64)> =
        str::from_utf8(text).ok()?.lines().skip(2).map(entry).collect::<Option<_>>()?;
    let is_valid = epochs.is_sorted_by(|one, next| one.0 < next.0 && one.1 <= next.1)
        && (0..segment.next_offset()).contains(&epochs.first()?.1)
        && Lineage::new(epochs.clone(), segment.next_offset()).shared_end(segment) == segment.next_offset();
    is_valid.then_some(epochs)
}

/// Extends `epochs` backwards with the segment that has the highest epoch before their start. Returns false if there is none.
fn prepend_earlier_epochs(epochs: &mut Vec<(i32, i64)>, segments: &[&RemoteSegment]) -> bool {
    let (first_epoch, start) = epochs[0];
    let earlier = segments.iter().filter_map(|segment| {
        let before = &segment.leader_epochs[..segment.leader_epochs.partition_point(|(_, at)| *at < start)];
        let (last, _) = before.last().filter(|(epoch, _)| *epoch <= first_epoch)?;
        Some((*last, Reverse(before[0].1), before))
    });
    let Some((last, _, before)) = earlier.max() else { return false };
    epochs.splice(..usize::from(last == first_epoch), before.iter().copied());
    true
}

/// Returns the transactions that are open after adjacent pieces: those of the last usable producer snapshot, updated with
/// the batches after it.
async fn open_transactions(client: &Client, run: &[Piece]) -> Result<OpenTransactions, Error> {
    let (mut open, mut unread) = (OpenTransactions::new(), run);
    for (at, piece) in
        run.iter().enumerate().rev().filter(|(_, it)| it.offsets.end == it.segment.next_offset())
    {
        let snapshot = read_index(client, &piece.stored, IndexKind::ProducerSnapshot).await?;
        if let Some(found) = snapshot.and_then(|snapshot| parse_open_transactions(&snapshot)) {
            (open, unread) = (found, &run[at + 1..]);
            break;
        }
    }
    for piece in unread {
        read_batches(client, &piece.segment, &piece.stored.manifest(client).await?, |block| {
            let batches = entries(block).filter_map(|entry| entry.as_batch().map(|batch| *batch.header()));
            for batch in
                batches.filter(|it| it.is_transactional() && piece.offsets.contains(&it.last_offset()))
            {
                if batch.is_control() {
                    open.remove(&batch.producer_id);
                } else {
                    open.entry(batch.producer_id).or_insert((batch.base_offset, batch.producer_epoch));
                }
            }
            Ok(())
        })
        .await?;
    }
    Ok(open)
}

/// Parses a producer snapshot (`docs/formats/segments.md`). Returns `None` if it is damaged or empty.
fn parse_open_transactions(mut snapshot: &[u8]) -> Option<OpenTransactions> {
    let (version, crc) = (snapshot.try_get_i16().ok()?, snapshot.try_get_u32().ok()?);
    let is_intact = version == 1 && crc == crc32c(snapshot);
    let count = snapshot.try_get_u32().ok()? as usize;
    let (rows, rest) = snapshot.as_chunks::<PRODUCER_BYTES>();
    let open = rows.iter().filter_map(|row| {
        let (mut head, first_offset) = (&row[..], (&row[PRODUCER_BYTES - 8..]).get_i64());
        let (producer_id, epoch) = (head.get_i64(), head.get_i16());
        (first_offset >= 0).then_some((producer_id, (first_offset, epoch)))
    });
    (is_intact && rest.is_empty() && rows.len() == count).then(|| open.collect())
}
