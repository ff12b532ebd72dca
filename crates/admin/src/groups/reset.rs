//! Plans offset resets for all group types.

use std::collections::BTreeMap;

use ottla_client::{Isolation, OffsetAndTimestamp, OffsetSpec, TopicPartition};
use ottla_protocol::ErrorCode;

use crate::{Admin, Error, Offsets, Result, Results};

/// The position to which a partition's offset is reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResetTarget {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The current offset, even if it is outside the log. Without one, the high watermark.
    Current,
    /// This offset.
    Offset(i64),
    /// The current offset plus this number. A partition without a current offset fails.
    Shift(i64),
    /// The first record at or after this Unix time in milliseconds. Without one, the high watermark.
    Time(i64),
}

/// The planned reset of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetReset {
    /// The current offset.
    pub from: Option<i64>,
    /// The offset that the target stands for.
    pub requested: i64,
    /// The new offset: `requested`, or the start or end of the log if that is outside it.
    pub to: i64,
    /// The log start offset. It is not looked up if [`ResetTarget::Current`] keeps the offset.
    pub log_start: Option<i64>,
    /// The high watermark. It is looked up only if the target depends on it, because a new leader may have none for a long time.
    pub high_watermark: Option<i64>,
    /// Whether no record is at or after the time of [`ResetTarget::Time`].
    pub is_after_last_record: bool,
}

impl OffsetReset {
    /// Returns the number of offsets in the log that are skipped or, if it is negative, read again.
    pub fn skipped(&self) -> Option<i64> {
        let from = self.from?;
        Some(self.to - within(from, self.log_start, self.high_watermark))
    }
}

/// The two bounds come from separate requests, so `start` may exceed `end`, where `clamp` would panic.
fn within(offset: i64, start: Option<i64>, end: Option<i64>) -> i64 {
    offset.min(end.unwrap_or(i64::MAX)).max(start.unwrap_or(i64::MIN))
}

/// Plans one partition. `lookup` returns the results of ListOffsets.
fn resolve(
    target: ResetTarget,
    from: Option<i64>,
    lookup: &dyn Fn(OffsetSpec) -> Result<i64>,
) -> Result<OffsetReset> {
    let end = || lookup(OffsetSpec::Latest);
    let (requested, high_watermark) = match (target, from) {
        (ResetTarget::Current, Some(from)) => (Some(from), None),
        (ResetTarget::Earliest, _) => (Some(lookup(OffsetSpec::Earliest)?), None),
        (ResetTarget::Latest | ResetTarget::Current, _) => (None, Some(end()?)),
        (ResetTarget::Offset(offset), _) => (Some(offset), Some(end()?)),
        (ResetTarget::Time(ms), _) => match lookup(OffsetSpec::Timestamp(ms))? {
            found @ 0.. => (Some(found), None),
            _ => (None, Some(end()?)),
        },
        (ResetTarget::Shift(shift), Some(from)) => (Some(from.saturating_add(shift)), Some(end()?)),
        (ResetTarget::Shift(_), None) => {
            return Err(Error::failed(
                "cannot shift the offset: the group has none in this partition".to_owned(),
            ));
        }
    };
    let is_kept = matches!((target, from), (ResetTarget::Current, Some(_)));
    let log_start = if is_kept { None } else { Some(lookup(OffsetSpec::Earliest)?) };
    let is_after_last_record = matches!(target, ResetTarget::Time(_)) && requested.is_none();
    let requested = requested.map_or_else(end, Ok)?;
    let to = within(requested, log_start, high_watermark);
    Ok(OffsetReset { from, requested, to, log_start, high_watermark, is_after_last_record })
}

impl Admin {
    /// Computes new offsets from a group's `current` ones and from the logs, without changing anything.
    /// [`Admin::alter_group_offsets`] commits them.
    ///
    /// The results are sorted by partition. A partition whose offsets cannot be looked up gets an error, never a guess.
    pub async fn plan_offset_reset(
        &self,
        targets: &BTreeMap<TopicPartition, ResetTarget>,
        current: &Offsets,
    ) -> Result<Results<TopicPartition, OffsetReset>> {
        let (mut times, mut starts, mut ends) = (Vec::new(), Vec::new(), Vec::new());
        for (at, target) in targets {
            match *target {
                ResetTarget::Current if current.contains_key(at) => continue,
                // ListOffsets gives negative times other meanings: -1 would skip every record.
                ResetTarget::Time(ms) => times.push((at.clone(), OffsetSpec::Timestamp(ms.max(0)))),
                _ => {}
            }
            starts.push((at.clone(), OffsetSpec::Earliest));
            if !matches!(target, ResetTarget::Earliest) {
                ends.push((at.clone(), OffsetSpec::Latest));
            }
        }
        // The bounds are read last. A partition with a record at the time does not need its end.
        let times = self.look_up(times).await?;
        ends.retain(|(at, _)| !matches!(times.get(at), Some(Ok(found)) if found.offset >= 0));
        let (starts, ends) = tokio::try_join!(self.look_up(starts), self.look_up(ends))?;
        let plan = targets.iter().map(|(at, target)| {
            let lookup = |spec| {
                let found = match spec {
                    OffsetSpec::Earliest => &starts,
                    OffsetSpec::Latest => &ends,
                    _ => &times,
                };
                let found = found.get(at).copied().unwrap_or(Err(ErrorCode::UnknownTopicOrPartition));
                found.map(|found| found.offset).map_err(|code| Error::rejected(code, None))
            };
            (at.clone(), resolve(*target, current.get(at).copied(), &lookup))
        });
        Ok(plan.collect())
    }

    async fn look_up(
        &self,
        wanted: Vec<(TopicPartition, OffsetSpec)>,
    ) -> Result<BTreeMap<TopicPartition, Result<OffsetAndTimestamp, ErrorCode>>> {
        if wanted.is_empty() {
            return Ok(BTreeMap::new());
        }
        Ok(self.cluster.list_offsets(&wanted, Isolation::ReadUncommitted).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::ResetTarget::*;
    use super::*;

    #[test]
    fn resets_stay_in_the_log_and_count_only_its_records() {
        let of = |target, from, (start, end), at_time: Option<i64>| {
            let lookup = |spec| match spec {
                OffsetSpec::Earliest => Ok(start),
                OffsetSpec::Latest => Ok(end),
                _ => at_time.ok_or(Error::rejected(ErrorCode::NetworkException, None)),
            };
            let reset = resolve(target, from, &lookup).ok()?;
            Some((reset.to, reset.skipped(), reset.to != reset.requested))
        };
        assert_eq!(of(Latest, Some(2), (10, 20), None), Some((20, Some(10), false)));
        assert_eq!(of(Earliest, None, (10, 20), None), Some((10, None, false)));
        assert_eq!(of(Shift(-9), Some(15), (10, 20), None), Some((10, Some(-5), true)));
        assert_eq!(of(Shift(i64::MAX), Some(15), (10, 20), None), Some((20, Some(5), true)));
        assert_eq!(of(Shift(1), None, (10, 20), None), None);
        assert_eq!(of(Time(1), Some(15), (10, 20), Some(12)), Some((12, Some(-3), false)));
        assert_eq!(of(Time(1), Some(15), (10, 20), Some(-1)), Some((20, Some(5), false)));
        assert_eq!(of(Time(1), Some(15), (10, 20), None), None);
        assert_eq!(of(Offset(0), Some(15), (21, 20), None), Some((21, Some(0), true)));
        assert_eq!(of(Current, Some(2), (10, 20), None), Some((2, Some(0), false)));
        assert_eq!(of(Current, None, (10, 20), None), Some((20, None, false)));
    }

    #[test]
    fn a_reset_to_the_start_or_to_a_record_needs_no_high_watermark() {
        let lookup = |spec| match spec {
            OffsetSpec::Earliest => Ok(10),
            OffsetSpec::Timestamp(_) => Ok(12),
            _ => Err(Error::rejected(ErrorCode::OffsetNotAvailable, None)),
        };
        for (target, from, to, skipped) in [(Earliest, 15, 10, -5), (Earliest, 2, 10, 0), (Time(1), 2, 12, 2)]
        {
            let reset = resolve(target, Some(from), &lookup).unwrap();
            assert_eq!((reset.to, reset.skipped()), (to, Some(skipped)));
        }
    }
}
