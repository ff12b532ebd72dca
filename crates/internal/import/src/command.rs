//! The importer's requests to a partition, and their responses.
//!
//! They travel in a Produce request whose `acks` is [`ACKS`], which Apache Kafka and earlier releases reject. Each partition's
//! `records` field holds a [`Request`]. If its error code is 0, the response's `error_message` holds a [`Report`].
//! `docs/formats/import.md` describes both.

use std::fmt;
use std::str::FromStr;

use bytes::{Buf, BufMut, Bytes};
use ottla_base::ids::{LeaderEpoch, Offset, ProducerId};
use ottla_records::{Decompressor, Entry};
use uuid::Uuid;

use crate::{PartitionPoint, Phase, Position};

/// The `acks` of a Produce request that carries import requests.
pub const ACKS: i16 = i16::from_be_bytes(*b"OI");
const VERSION: u8 = 1;

/// Returns the generation of an OffsetCommit request that applies only to topics in this phase. It keeps an importer that was
/// paused from moving a group's offsets back after the release.
pub fn commit_generation(phase: Phase) -> i32 {
    -(i32::from(ACKS) << 8 | phase as i32)
}

/// Returns the phase for which [`commit_generation`] gives this generation.
pub fn commit_phase(generation: i32) -> Option<Phase> {
    [Phase::Copying, Phase::Releasing].into_iter().find(|phase| commit_generation(*phase) == generation)
}

/// What a partition is asked to do. Every command may be repeated, or arrive late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Changes nothing. Any replica responds, in any phase, and also for an ordinary topic.
    Inspect,
    /// In the phase `Copying`, appends batches unchanged if the leader's log ends at `end_offset`. The response waits until the
    /// high watermark has reached the log end offset, as with `acks=all`, also if there are no batches.
    Append {
        /// Where the log must end.
        end_offset: Offset,
        /// Whole batches, in ascending order, with leader epochs below the leader's. There may be gaps before and between them.
        batches: Vec<Bytes>,
    },
    /// In the phase `Copying`, tells any replica that no release goes back behind `end_offset`, so that it may compact and
    /// upload the records before it. The leader also raises its log start offset, past the log end offset if necessary.
    Advance {
        /// The source's log start offset at that point.
        log_start: Offset,
        /// The end offset of a consistent point that is recorded durably.
        end_offset: Offset,
    },
    /// In the phase `Truncating`, removes the leader's records from `end_offset` on. It is settled once all replicas have
    /// done so, not only the ISR.
    Truncate {
        /// The new log end offset.
        end_offset: Offset,
    },
    /// In the phase `Releasing`, brings the leader's log to the point: removes the copied batches after it, ends every open
    /// transaction with a marker, and raises the log start offset. It is settled once every replica that can be elected has
    /// exactly the leader's log.
    Finish(PartitionPoint),
    /// Like `Inspect`, and also reports [`Report::measured_bytes`].
    Measure {
        /// The first offset to measure.
        from: Offset,
        /// The offset after the last one.
        to: Offset,
    },
    /// Like `Inspect`, and also reads a few megabytes of the local log to report [`Report::gapless`].
    Scan {
        /// The offset to read from. The replica skips those that it has deleted, or has only in tiered storage.
        from: Offset,
    },
}

impl Command {
    /// Returns whether only the partition's leader accepts the command.
    pub fn needs_leader(&self) -> bool {
        !matches!(
            self,
            Command::Inspect | Command::Measure { .. } | Command::Scan { .. } | Command::Advance { .. }
        )
    }
}

/// A command, and the import that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request {
    /// The ID of the topic in the destination cluster.
    pub topic_id: Uuid,
    /// The owner that the topic's import state must have.
    pub owner: String,
    /// The command.
    pub command: Command,
    /// For `Append`, whether the source has deleted everything before the batches. The markers of the transactions that are open in
    /// the copy may be among that, so the leader then deletes its earlier records too.
    pub follows_deletion: bool,
}

/// A request or report that cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the import message is malformed, or is from a newer release")]
pub struct Malformed;

impl From<bytes::TryGetError> for Malformed {
    fn from(_: bytes::TryGetError) -> Malformed {
        Malformed
    }
}

impl Request {
    /// Creates a request.
    pub fn new(topic_id: Uuid, owner: impl Into<String>, command: Command) -> Request {
        Request { topic_id, owner: owner.into(), command, follows_deletion: false }
    }

    /// Returns the encoded request in pieces, which share the batches' memory.
    pub fn encode(&self) -> Vec<Bytes> {
        let (kind, offsets, rest): (u8, [Offset; 2], &[ProducerId]) = match &self.command {
            Command::Inspect => (0, [0, 0], &[]),
            Command::Append { end_offset, .. } if self.follows_deletion => (1, [*end_offset; 2], &[]),
            Command::Append { end_offset, .. } => (1, [0, *end_offset], &[]),
            Command::Advance { log_start, end_offset } => (2, [*log_start, *end_offset], &[]),
            Command::Truncate { end_offset } => (3, [0, *end_offset], &[]),
            Command::Finish(point) => (4, [point.log_start, point.end_offset], &point.commits),
            Command::Measure { from, to } => (5, [*from, *to], &[]),
            Command::Scan { from } => (6, [0, *from], &[]),
        };
        let mut head = vec![VERSION, kind];
        head.put_u128(self.topic_id.as_u128());
        head.put_u32(self.owner.len() as u32);
        head.put_slice(self.owner.as_bytes());
        offsets.iter().chain(rest).for_each(|number| head.put_i64(*number));
        let mut pieces = vec![Bytes::from(head)];
        if let Command::Append { batches, .. } = &self.command {
            pieces.extend(batches.iter().cloned());
        }
        pieces
    }

    /// Decodes a request. The batches of an append are one piece, and are not validated.
    pub fn decode(mut bytes: Bytes) -> Result<Request, Malformed> {
        let (version, kind) = (bytes.try_get_u8()?, bytes.try_get_u8()?);
        let (topic_id, length) = (Uuid::from_u128(bytes.try_get_u128()?), bytes.try_get_u32()? as usize);
        let owner = str::from_utf8(bytes.get(..length).ok_or(Malformed)?).map_err(|_| Malformed)?.to_owned();
        bytes.advance(length);
        let (log_start, end_offset) = (bytes.try_get_i64()?, bytes.try_get_i64()?);
        if version != VERSION || !(0..=end_offset).contains(&log_start) || end_offset == Offset::MAX {
            return Err(Malformed);
        }
        let command = match kind {
            0 => Command::Inspect,
            1 => Command::Append { end_offset, batches: vec![bytes] },
            2 => Command::Advance { log_start, end_offset },
            3 => Command::Truncate { end_offset },
            4 => {
                let mut point = PartitionPoint::new(log_start, end_offset);
                while bytes.has_remaining() {
                    point.commits.push(bytes.try_get_i64()?);
                }
                Command::Finish(point)
            }
            5 => Command::Measure { from: log_start, to: end_offset },
            6 => Command::Scan { from: end_offset },
            _ => return Err(Malformed),
        };
        let follows_deletion = matches!(command, Command::Append { .. }) && log_start > 0;
        Ok(Request { topic_id, owner, command, follows_deletion })
    }
}

/// The result of a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Verdict {
    /// The command is done. For `Truncate` and `Finish`, it is settled.
    #[default]
    Done,
    /// `Truncate` or `Finish` is not settled yet, and must be repeated.
    Unsettled,
    /// `Append` appended nothing, because the log ends elsewhere or the leader epoch is too low.
    Mismatch,
    /// The topic's import state, as this broker knows it, does not allow the command.
    WrongState,
    /// The log cannot be brought to the offset: it ends before it, or records after it were compacted or uploaded.
    Unreachable,
    /// `Truncate` or `Finish` has removed records in the reported leader epoch, and must be repeated in a later one. Until then, a
    /// late Fetch response can bring them back to a follower, and a late Fetch request can hide that it still has them.
    NeedsEpoch,
}

const VERDICTS: [Verdict; 6] = [
    Verdict::Done,
    Verdict::Unsettled,
    Verdict::Mismatch,
    Verdict::WrongState,
    Verdict::Unreachable,
    Verdict::NeedsEpoch,
];

/// A replica's state after a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The result of the command.
    pub verdict: Verdict,
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub end_offset: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The leader epoch of the last batch; `None` if there is no batch, or it has no epoch.
    pub last_epoch: Option<LeaderEpoch>,
    /// The partition's current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The log cannot be truncated below this offset, because it was compacted or uploaded up to there.
    pub min_truncation: Offset,
    /// A producer ID above those that the log's producer state has. Only `Finish` reports it.
    pub next_producer_id: ProducerId,
    /// The size of the batches that end in the range of a `Measure`, if the local log covers it.
    pub measured_bytes: Option<u64>,
    /// The offset at which a `Scan` began, and the [`gapless_end`] of what it has read.
    pub gapless: Option<(Offset, Offset)>,
}

/// Returns the offset up to which `batches` have a record at every offset, beginning at `from`. It stops at a batch that is
/// partial or malformed, or from which compaction has removed a record.
pub fn gapless_end(mut batches: &[u8], from: Offset) -> Offset {
    /// A compressed message of magic 0 or 1 has no record count, so it is decompressed, up to this size.
    const MAX_LEGACY_BYTES: usize = 64 << 20;
    let (mut end, mut decompressor) = (from, Decompressor::new());
    while let Ok(entry) = Entry::parse(batches) {
        let (first, count) = match &entry {
            Entry::Batch(batch) => (batch.base_offset, i64::from(batch.count)),
            Entry::Legacy(message) => {
                let Ok(records) = message.messages(&mut decompressor, MAX_LEGACY_BYTES) else { break };
                records.fold((Offset::MAX, 0), |(first, count), it| (first.min(it.offset), count + 1))
            }
        };
        let next = entry.last_offset().saturating_add(1);
        if first > end || first.saturating_add(count) != next {
            break;
        }
        (end, batches) = (end.max(next), &batches[entry.bytes().len()..]);
    }
    end
}

impl Report {
    /// Returns the end of the log.
    pub fn position(&self) -> Position {
        Position { offset: self.end_offset, last_epoch: self.last_epoch }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { log_start, end_offset, high_watermark, leader_epoch, .. } = self;
        let (verdict, last_epoch) = (self.verdict as u8, self.last_epoch.unwrap_or(-1));
        write!(f, "{verdict} {log_start} {end_offset} {high_watermark} {last_epoch} {leader_epoch} ")?;
        let measured_bytes = self.measured_bytes.map_or(-1, u64::cast_signed);
        let (from, to) = self.gapless.unwrap_or((-1, -1));
        write!(f, "{} {} {measured_bytes} {from} {to}", self.min_truncation, self.next_producer_id)
    }
}

impl FromStr for Report {
    type Err = Malformed;

    /// Ignores the fields that a later release appends.
    fn from_str(text: &str) -> Result<Report, Malformed> {
        let mut words = text.split(' ');
        let mut next = || words.next().and_then(|word| word.parse::<i64>().ok()).ok_or(Malformed);
        let epoch = |number: i64| LeaderEpoch::try_from(number).map_err(|_| Malformed);
        Ok(Report {
            verdict: *usize::try_from(next()?).ok().and_then(|at| VERDICTS.get(at)).ok_or(Malformed)?,
            log_start: next()?,
            end_offset: next()?,
            high_watermark: next()?,
            last_epoch: Some(epoch(next()?)?).filter(|epoch| *epoch >= 0),
            leader_epoch: epoch(next()?)?,
            min_truncation: next()?,
            next_producer_id: next()?,
            measured_bytes: u64::try_from(next()?).ok(),
            gapless: Some((next()?, next()?)).filter(|(from, _)| *from >= 0),
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn requests_round_trip_and_short_ones_are_rejected() {
        let point = PartitionPoint { commits: vec![7, 9], ..PartitionPoint::new(3, 8) };
        for command in [
            Command::Inspect,
            Command::Append { end_offset: 5, batches: vec![Bytes::from_static(b"batch")] },
            Command::Advance { log_start: 1, end_offset: 2 },
            Command::Truncate { end_offset: 4 },
            Command::Finish(point),
            Command::Measure { from: 2, to: 6 },
            Command::Scan { from: 2 },
        ] {
            let request = Request::new(Uuid::from_u128(3), "mirror.dr", command);
            let bytes = Bytes::from(request.encode().concat());
            assert!((0..47).all(|length| Request::decode(bytes.slice(..length)).is_err()));
            assert_eq!(Request::decode(bytes), Ok(request));
        }
    }

    #[test]
    fn gaps_are_found_between_and_inside_batches() {
        let batch = |base: Offset, offsets: &[Offset]| {
            let mut batch = BatchBuilder::new(base).last_offset(base + 2);
            offsets.iter().for_each(|offset| batch.append_at(*offset, &NewRecord::new(1, None, None)));
            batch.build()
        };
        let first = batch(1, &[1, 2, 3]);
        let whole = [first.clone(), batch(4, &[4, 5, 6])].concat();
        assert_eq!([0, 1, 2].map(|from| gapless_end(&whole, from)), [0, 7, 7]);
        assert_eq!(gapless_end(&whole[..whole.len() - 1], 1), 4);
        for second in [batch(5, &[5, 6, 7]), batch(4, &[5, 6]), batch(4, &[4, 6]), batch(4, &[4, 5])] {
            assert_eq!(gapless_end(&[first.clone(), second].concat(), 1), 4);
        }
    }

    #[test]
    fn reports_round_trip() {
        for verdict in VERDICTS {
            let report = Report { verdict, end_offset: 9, last_epoch: Some(2), ..Report::default() };
            for report in [report, Report { measured_bytes: Some(0), gapless: Some((0, 4)), ..report }] {
                assert_eq!(format!("{report} 77").parse(), Ok(report));
            }
        }
        assert_eq!("9 0 0 0 0 0 0 0 0 0 0".parse::<Report>(), Err(Malformed));
    }
}
