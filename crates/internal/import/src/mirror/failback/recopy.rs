//! Decides whether a failback can cut a log of the old source and continue it, or must copy its topic again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_base::mutant;

use super::{Clusters, OffsetQuery, Side};
use crate::PartitionId;
use crate::command::{Command, Report, Request};
use crate::mirror::{Offsets, Refusal, Topics};

const POLICY: &str = "cleanup.policy";
const RETENTION: &str = "retention.ms";
const DELETE_RETENTION: &str = "delete.retention.ms";

type Ranges = BTreeMap<PartitionId, Range<i64>>;

/// How a cluster removes the records of a topic, with its defaults applied.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cleanup {
    pub(super) is_compacted: bool,
    /// `None` if records do not expire.
    retention_ms: Option<i64>,
    delete_retention_ms: i64,
}

impl Cleanup {
    /// The settings that [`Cleanup::parse`] needs.
    pub const KEYS: [&str; 3] = [POLICY, RETENTION, DELETE_RETENTION];

    /// Reads a topic's effective settings. Returns `None` if one is missing or invalid.
    pub fn parse<'a>(get: &dyn Fn(&str) -> Option<&'a str>) -> Option<Cleanup> {
        let policy = get(POLICY)?;
        let number = |key| get(key)?.trim().parse::<i64>().ok();
        Some(Cleanup {
            is_compacted: policy.contains("compact"),
            retention_ms: Some(number(RETENTION)?).filter(|ms| *ms >= 0 && policy.contains("delete")),
            delete_retention_ms: number(DELETE_RETENTION)?,
        })
    }

    /// Returns whether a tombstone of this age may be gone.
    pub(super) fn may_lack_tombstones(&self, age_ms: i64) -> bool {
        self.is_compacted && age_ms > self.delete_retention_ms
    }
}

/// Returns the new primary's first offset of each partition that retention may not delete yet. Two clusters delete different
/// segments, so the older records are no reason to copy a topic again.
pub(super) async fn unexpired_starts<C: Clusters>(
    clusters: &mut C,
    starts: Offsets,
    cleanups: &BTreeMap<String, Cleanup>,
) -> Result<Offsets, C::Error> {
    let now_ms = clusters.wall_ms();
    let expiry = |id: &PartitionId| Some((now_ms - cleanups.get(&*id.topic)?.retention_ms?).max(0));
    let times = starts.keys().filter_map(|id| Some((id.clone(), OffsetQuery::Since(expiry(id)?))));
    let found = clusters.list_offsets(Side::Primary, times.collect()).await?;
    // Records without a timestamp are never found, whatever their age.
    let any_time = found.keys().map(|id| (id.clone(), OffsetQuery::Since(0)));
    let dated = clusters.list_offsets(Side::Primary, any_time.collect()).await?;
    let unexpired = |(id, start)| match (dated.get(&id), found.get(&id)) {
        (Some(0..), Some(..0)) => (id, i64::MAX),
        (Some(&first), Some(&offset)) if first >= 0 && first < offset => (id, offset),
        _ => (id, start),
    };
    Ok(starts.into_iter().map(unexpired).collect())
}

fn measure(topics: &Topics, ranges: &Ranges) -> Vec<(PartitionId, Request)> {
    let request = |(id, range): (&PartitionId, &Range<i64>)| {
        let command = Command::Measure { from: range.start, to: range.end };
        (id.clone(), Request::new(topics[&*id.topic].id, "", command))
    };
    ranges.iter().map(request).collect()
}

/// Returns the partitions in which a replica of the old source has other bytes than the new primary, below the cut. A mirror
/// copies batches unchanged, so one side was compacted. Equal or unknown sizes prove nothing: see [`super::gaps`].
pub(super) async fn resized<C: Clusters>(
    clusters: &mut C,
    old: &Topics,
    primary: &Topics,
    cuts: &Offsets,
) -> Result<BTreeSet<PartitionId>, C::Error> {
    let mut ranges: Ranges =
        cuts.iter().filter(|(_, cut)| **cut > 0).map(|(id, cut)| (id.clone(), 0..*cut)).collect();
    let mut resized = BTreeSet::new();
    while !ranges.is_empty() {
        let own = clusters.ask_replicas(measure(old, &ranges)).await?;
        let theirs = clusters.ask_leaders(Side::Primary, measure(primary, &ranges)).await?;
        for (id, range) in std::mem::take(&mut ranges) {
            let (Some(own), Some(theirs)) = (own.get(&id), theirs.get(&id)) else {
                return Err(Refusal::unreported(&id).into());
            };
            // Only the offsets that every log still has can be compared.
            let start = own.iter().map(|it| it.log_start).fold(theirs.log_start, i64::max);
            if start <= range.start {
                resized.extend(differs_in_size(own, theirs).then_some(id));
            } else if start < range.end {
                ranges.insert(id, start..range.end);
            }
        }
    }
    Ok(resized)
}

/// A follower that is behind has no size for the range. Nor has a log whose start is in tiered storage.
fn differs_in_size(own: &[Report], theirs: &Report) -> bool {
    own.iter()
        .any(|it| it.measured_bytes.zip(theirs.measured_bytes).is_some_and(|(own, theirs)| own != theirs))
}

/// A partition of the old source, beside that of the new primary.
pub(super) struct Comparison<'a> {
    /// The offset from which the two logs differ.
    pub(super) cut: i64,
    /// Where the transactions begin that the new primary has aborted across the cut. The tail may have committed them.
    pub(super) aborted_from: Option<i64>,
    /// The first record that the new primary must still keep.
    pub(super) primary_start: i64,
    pub(super) replicas: &'a [Report],
    /// Whether [`resized`] has found it.
    pub(super) is_resized: bool,
    pub(super) own: Cleanup,
    pub(super) primary: Cleanup,
}

impl Comparison<'_> {
    /// Returns why the log cannot be cut and continued.
    pub(super) fn obstacle(&self) -> Option<&'static str> {
        let is_beyond =
            |limit: i64, offset: fn(&Report) -> i64| self.replicas.iter().any(|it| offset(it) > limit);
        if mutant::is("failback-never-copies-again") && !is_beyond(self.cut, |it| it.min_truncation) {
            None
        } else if self.own.is_compacted && !self.primary.is_compacted {
            Some("is compacted only here")
        } else if self.primary.is_compacted && is_beyond(self.cut, |it| it.end_offset) {
            // No replica can rule that out: the cleaner's checkpoint follows the swap of the segments, and is not replicated.
            Some("is compacted, so its tail may have replaced earlier values")
        } else if is_beyond(self.cut, |it| it.min_truncation) {
            Some("was compacted or uploaded beyond the cut")
        } else if self.aborted_from.is_some_and(|first| is_beyond(first, |it| it.min_truncation)) {
            Some("may have been compacted with a transaction that the failover has aborted")
        } else if is_beyond(self.cut, |it| it.log_start) {
            Some("has lost a part of its tail to retention")
        } else if is_beyond(self.primary_start, |it| it.log_start) {
            Some("has deleted records that the new primary still keeps")
        } else if self.is_resized && !self.primary.is_compacted {
            Some("differs in size from the new primary's log before the cut")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPACTED: Cleanup = Cleanup { is_compacted: true, retention_ms: None, delete_retention_ms: 0 };

    /// The cut is at 7. The first replica has exactly the offsets before it, and the second one has these.
    fn is_copied(log_start: i64, min_truncation: i64, end: i64, change: fn(&mut Comparison<'_>)) -> bool {
        let mut replicas = [Report::default(); 2];
        (replicas[0].end_offset, replicas[1].end_offset) = (7, end);
        (replicas[1].log_start, replicas[1].min_truncation) = (log_start, min_truncation);
        let (own, primary) = Default::default();
        let mut comparison = Comparison {
            cut: 7,
            aborted_from: None,
            primary_start: 9,
            replicas: &replicas,
            is_resized: false,
            own,
            primary,
        };
        change(&mut comparison);
        comparison.obstacle().is_some()
    }

    #[test]
    fn one_replica_that_cannot_be_cut_decides() {
        assert!(!is_copied(7, 7, 9, |_| {}));
        assert!(is_copied(0, 8, 9, |_| {}) && is_copied(8, 0, 9, |_| {}));
        assert_eq!(
            [4, 5].map(|lowest| is_copied(0, lowest, 9, |it| it.aborted_from = Some(4))),
            [false, true]
        );
    }

    #[test]
    fn a_compacted_log_is_kept_only_without_a_tail() {
        assert_eq!(
            [7, 8].map(|end| is_copied(0, 0, end, |it| (it.own, it.primary) = (COMPACTED, COMPACTED))),
            [false, true]
        );
        assert_eq!([7, 8].map(|end| is_copied(0, 0, end, |it| it.primary = COMPACTED)), [false, true]);
        assert!(is_copied(0, 0, 7, |it| it.own = COMPACTED));
    }

    #[test]
    fn a_log_that_starts_after_the_primarys_is_copied_again() {
        assert_eq!([3, 4].map(|start| is_copied(start, 0, 7, |it| it.primary_start = 3)), [false, true]);
    }

    #[test]
    fn only_a_compacted_primary_explains_another_size() {
        assert!(is_copied(0, 0, 7, |it| it.is_resized = true));
        assert!(!is_copied(0, 0, 7, |it| (it.is_resized, it.primary) = (true, COMPACTED)));
        let [behind, small, whole] =
            [None, Some(60), Some(90)].map(|measured_bytes| Report { measured_bytes, ..Report::default() });
        assert!(differs_in_size(&[whole, small], &whole) && differs_in_size(&[whole], &small));
        assert!(!differs_in_size(&[whole, behind], &whole));
    }

    #[test]
    fn records_expire_only_under_a_time_limit() {
        let retention = |policy: &'static str, ms: &'static str| {
            let get = |key: &str| Some(if key == POLICY { policy } else { ms });
            Cleanup::parse(&get).map(|it| it.retention_ms)
        };
        assert_eq!(retention("compact,delete", "5"), Some(Some(5)));
        assert_eq!([retention("compact", "5"), retention("delete", "-1")], [Some(None); 2]);
        assert_eq!(retention("delete", "soon"), None);
        assert!(Cleanup::parse(&|_| None).is_none());
    }
}
