//! The cluster's offsets and groups, and their metrics. No I/O.
//!
//! A snapshot is the previous one updated with whatever the brokers returned. A value that could not be
//! refreshed is kept until it is [`STALE`], because a series that vanishes resets the alerts on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_admin::lag;
use ottla_client::TopicPartition;
use tokio::time::Instant;

use super::history::History;
use crate::observed::{MetricSample, MetricType};

/// A value older than this is not reported.
pub(super) const STALE: Duration = Duration::from_secs(10 * 60);
/// How long a group without any assignment keeps the lag of partitions in which it never committed. This bridges a rebalance
/// or a crash loop, and ends before the lag alert would fire for a consumer that ran only once.
const UNASSIGNED: Duration = Duration::from_secs(4 * 60);
/// A position counts as stalled if it has not changed for longer than the usual commit intervals, and its record is a minute old.
const STALLED: Duration = Duration::from_secs(40);
const STALLED_RECORD_SECONDS: i64 = 60;
/// The limit for the label text of all groups' partitions, which bounds the size of a scrape.
const MAX_LABEL_BYTES: usize = 16 << 20;
/// The label text of a partition, without the names of its group and topic.
const LABEL_OVERHEAD: usize = 48;

const CURRENT: &str = "kafka_topic_partition_current_offset";
const OLDEST: &str = "kafka_topic_partition_oldest_offset";

/// A group's progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Committed(i64),
    /// The partition is assigned and has no committed offset, so all its records count as lag.
    Uncommitted,
    /// The records after the start offset may be completed too, so only the broker knows the lag.
    Share {
        start: i64,
        lag: i64,
    },
}

impl Position {
    fn offset(self) -> Option<i64> {
        match self {
            Position::Committed(offset) | Position::Share { start: offset, .. } => Some(offset),
            Position::Uncommitted => None,
        }
    }

    fn lag(self, partition: Option<&Partition>) -> Option<i64> {
        match self {
            Position::Committed(offset) => lag(Some(&partition?.end), offset),
            Position::Uncommitted => lag(Some(&partition?.end), partition?.start?),
            Position::Share { lag, .. } => Some(lag),
        }
    }

    /// Returns the oldest unconsumed offset in the log. A share group's records are taken to be completed in order.
    fn next(self, partition: &Partition) -> i64 {
        partition.in_log(partition.end - self.lag(Some(partition)).unwrap_or(0))
    }
}

/// What a coordinator returned about a group. `None` marks the result of a failed request.
#[derive(Debug, Default)]
pub(super) struct GroupReport {
    pub(super) group_type: String,
    pub(super) members: Option<usize>,
    pub(super) positions: Option<BTreeMap<TopicPartition, Option<Position>>>,
    /// The members' partitions. Empty if they are unknown, as during a rebalance.
    pub(super) assigned: Vec<TopicPartition>,
}

/// What the coordinators returned.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) groups: BTreeMap<String, GroupReport>,
    /// Whether every coordinator listed its groups.
    pub(super) is_complete: bool,
    /// The number of groups that were omitted because of the limits.
    pub(super) left_out: usize,
}

#[derive(Debug, Clone)]
struct Group {
    group_type: String,
    members: Option<usize>,
    /// Each position with the time at which it was read.
    positions: BTreeMap<TopicPartition, (Position, Instant)>,
    /// Since when each position has been unchanged while the group had members.
    unchanged: BTreeMap<TopicPartition, Instant>,
    listed: Instant,
    /// Whether the last complete listing lacked the group.
    is_missing: bool,
}

#[derive(Debug, Clone)]
struct Partition {
    start: Option<i64>,
    end: i64,
    read: Instant,
    /// Records per second between the last two readings.
    rate: Option<f64>,
    history: History,
}

impl Partition {
    /// Returns `offset`, or the log start offset if that record is deleted. Deleted records have no age.
    fn in_log(&self, offset: i64) -> i64 {
        offset.max(self.start.unwrap_or(offset))
    }
}

/// A group's lag in the partitions whose end offset is known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct GroupLag {
    pub(crate) records: i64,
    /// The estimated age of the oldest unconsumed record.
    pub(crate) seconds: i64,
    pub(crate) members: Option<usize>,
}

/// A partition with lag in which a group with members makes no progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stall<'a> {
    pub(crate) at: &'a TopicPartition,
    /// The oldest unconsumed offset, and the estimated age of its record.
    pub(crate) offset: i64,
    pub(crate) seconds: i64,
    pub(crate) lag: i64,
    /// How long it has been observed.
    pub(crate) period_ms: i64,
    /// Without a commit, the consumer may also have started at the end of the log.
    pub(crate) is_committed: bool,
}

impl Stall<'_> {
    /// Returns a key that is highest for the stall that matters most.
    pub(crate) fn rank(&self) -> (bool, bool, i64) {
        (self.is_committed, self.lag > 1, self.seconds)
    }
}

/// The cluster's offsets and groups, as far as they are known.
#[derive(Debug, Clone)]
pub(crate) struct OffsetSnapshot {
    pub(super) at: Instant,
    /// The wall-clock time at which the end offsets were read.
    pub(super) at_ms: i64,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// Whether `partitions` covers the cluster, rather than only the partitions that groups consume.
    has_all_partitions: bool,
    /// The last reports of the backups.
    pub(super) backups: Vec<ottla_status::recovery::BackupStatus>,
    groups: BTreeMap<String, Group>,
    left_out: usize,
}

impl OffsetSnapshot {
    pub(super) fn new(at: Instant) -> OffsetSnapshot {
        let (partitions, groups) = (BTreeMap::new(), BTreeMap::new());
        OffsetSnapshot {
            at,
            at_ms: 0,
            partitions,
            has_all_partitions: false,
            groups,
            left_out: 0,
            backups: Vec::new(),
        }
    }

    /// Applies a listing. Call [`OffsetSnapshot::update_partitions`] afterwards.
    pub(super) fn update_groups(&mut self, listing: Listing, now: Instant) {
        // A group that is moving to another coordinator can be absent from one complete listing.
        self.groups.retain(|id, group| {
            let is_absent = listing.is_complete && !listing.groups.contains_key(id);
            let was_missing = group.is_missing;
            group.is_missing |= is_absent;
            !(is_absent && was_missing) && now - group.listed < STALE
        });
        for (id, GroupReport { group_type, members, positions, assigned }) in listing.groups {
            let (earlier_members, earlier, mut unchanged) = self
                .groups
                .remove(&id)
                .map(|it| (it.members, it.positions, it.unchanged))
                .unwrap_or_default();
            let members = members.or(earlier_members);
            let positions = match positions {
                None => earlier,
                Some(positions) => {
                    let mut found: BTreeMap<_, _> = (positions.into_iter())
                        .filter_map(|(at, new)| {
                            let position = new.map(|new| (new, now)).or_else(|| earlier.get(&at).copied())?;
                            Some((at, position))
                        })
                        .collect();
                    let kept = earlier.iter().map(|(at, position)| (at.clone(), *position)).filter(
                        |(_, (position, read))| {
                            assigned.is_empty()
                                && *position == Position::Uncommitted
                                && now - *read < UNASSIGNED
                        },
                    );
                    let kept: Vec<_> = kept.collect();
                    for (at, position) in kept
                        .into_iter()
                        .chain(assigned.iter().map(|at| (at.clone(), (Position::Uncommitted, now))))
                    {
                        found.entry(at).or_insert(position);
                    }
                    unchanged.retain(|at, _| {
                        found.get(at).zip(earlier.get(at)).is_some_and(|(new, old)| new.0 == old.0)
                    });
                    found
                }
            };
            match members {
                Some(1..) => assigned.into_iter().for_each(|at| _ = unchanged.entry(at).or_insert(now)),
                _ => unchanged.clear(),
            }
            self.groups.insert(
                id,
                Group { group_type, members, positions, unchanged, listed: now, is_missing: false },
            );
        }
        let (count, mut budget) = (self.groups.len(), MAX_LABEL_BYTES);
        self.groups.retain(|id, group| {
            group.positions.retain(|_, (_, read)| now - *read < STALE);
            let topics: usize = group.positions.keys().map(|at| at.topic.len()).sum();
            let bytes = topics + (group.positions.len() + 1) * (id.len() + LABEL_OVERHEAD);
            budget.checked_sub(bytes).map(|left| budget = left).is_some()
        });
        self.left_out = listing.left_out + count - self.groups.len();
    }

    /// Returns the partitions in which a group has a position.
    pub(super) fn consumed(&self) -> BTreeSet<TopicPartition> {
        self.groups.values().flat_map(|group| group.positions.keys().cloned()).collect()
    }

    /// Applies the offsets that the leaders returned for `wanted`, and forgets all other partitions. `has_all` is false
    /// in a cluster that is too large for metrics of every partition.
    pub(super) fn update_partitions(
        &mut self,
        (wanted, has_all): (&BTreeSet<TopicPartition>, bool),
        (starts, ends): (BTreeMap<TopicPartition, i64>, BTreeMap<TopicPartition, i64>),
        (now, now_ms): (Instant, i64),
    ) {
        (self.at, self.at_ms, self.has_all_partitions) = (now, now_ms, has_all);
        self.partitions.retain(|at, partition| wanted.contains(at) && now - partition.read < STALE);
        for (at, end) in ends {
            let start = starts.get(&at).copied();
            let new = || Partition { start, end, read: now, rate: None, history: History::default() };
            let partition = self.partitions.entry(at).or_insert_with(new);
            let (records, seconds) =
                (end.saturating_sub(partition.end), (now - partition.read).as_secs_f64());
            partition.rate = (seconds > 0.0).then(|| records.max(0) as f64 / seconds);
            (partition.start, partition.end, partition.read) = (start.or(partition.start), end, now);
            partition.history.observe(end, now_ms);
        }
        let mut offsets: BTreeMap<TopicPartition, Vec<i64>> = BTreeMap::new();
        for (at, _, next) in self.next_offsets() {
            offsets.entry(at.clone()).or_default().push(next);
        }
        for (at, partition) in &mut self.partitions {
            partition.history.trim(offsets.get(at).map_or(&[], Vec::as_slice), now_ms);
        }
    }

    /// Returns the oldest unconsumed offset of each group in each known partition.
    fn next_offsets(&self) -> impl Iterator<Item = (&TopicPartition, &Partition, i64)> {
        self.groups.values().flat_map(|group| &group.positions).filter_map(|(at, (position, _))| {
            self.partitions.get(at).map(|partition| (at, partition, position.next(partition)))
        })
    }

    /// Returns up to `limit` timestamps to look up, one per partition, to learn the age of unconsumed records.
    pub(super) fn wanted_lookups(&self, limit: usize) -> BTreeMap<TopicPartition, i64> {
        // A leader that has just failed to respond would only delay the others.
        let reachable = self.next_offsets().filter(|(_, partition, _)| partition.read == self.at);
        let lookups = reachable.filter_map(|(at, partition, next)| {
            Some((at.clone(), partition.history.wanted_lookup(next, self.at_ms)?))
        });
        lookups.take(limit).collect()
    }

    /// Adds the result of a lookup: the offset and timestamp of the record that was found, if any.
    pub(super) fn looked_up(&mut self, at: &TopicPartition, time_ms: i64, found: Option<(i64, i64)>) {
        if let Some(partition) = self.partitions.get_mut(at) {
            partition.history.looked_up(time_ms, found);
        }
    }

    /// Returns whether this snapshot supersedes a family that the node also reports for its own partitions.
    pub(crate) fn replaces(&self, family: &str) -> bool {
        self.has_all_partitions && !self.partitions.is_empty() && [CURRENT, OLDEST].contains(&family)
    }

    fn lag(&self, at: &TopicPartition, position: Position) -> Option<i64> {
        position.lag(self.partitions.get(at))
    }

    /// Returns each group's lag by topic, counting only partitions whose lag is known.
    pub(crate) fn lags(&self) -> BTreeMap<String, BTreeMap<String, i64>> {
        let of = |group: &Group| {
            let mut lags: BTreeMap<String, i64> = BTreeMap::new();
            for (at, (position, _)) in &group.positions {
                if let Some(records) = self.lag(at, *position) {
                    *lags.entry(at.topic.to_string()).or_default() += records;
                }
            }
            lags
        };
        self.groups.iter().map(|(id, group)| (id.clone(), of(group))).collect()
    }

    /// Estimates the age of the first record from an offset on. It is 0 if there is none.
    pub(crate) fn age_ms(&self, at: &TopicPartition, offset: i64) -> Option<i64> {
        let partition = self.partitions.get(at)?;
        Some(partition.history.age_ms(partition.in_log(offset), self.at_ms))
    }

    pub(crate) fn has_group(&self, id: &str) -> bool {
        self.groups.contains_key(id)
    }

    /// Returns the lag of each group, by id.
    pub(crate) fn group_lags(&self) -> impl Iterator<Item = (&str, GroupLag)> {
        self.groups.iter().map(|(id, group)| {
            let mut lag = GroupLag { members: group.members, ..GroupLag::default() };
            for (at, (position, _)) in &group.positions {
                let Some(partition) = self.partitions.get(at) else { continue };
                lag.records = lag.records.saturating_add(position.lag(Some(partition)).unwrap_or(0));
                lag.seconds = lag.seconds.max(self.age_ms(at, position.next(partition)).unwrap_or(0) / 1_000);
            }
            (id.as_str(), lag)
        })
    }

    /// Returns each group with the partitions in which it has stalled.
    pub(crate) fn stalled_groups(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = Stall<'_>>)> {
        self.groups.iter().map(|(id, group)| {
            let stalls = group.unchanged.iter().filter_map(|(at, since)| {
                let (&(position, read), partition) = (group.positions.get(at)?, self.partitions.get(at)?);
                let (offset, period) = (position.next(partition), read - *since);
                let stall = Stall {
                    at,
                    offset,
                    seconds: self.age_ms(at, offset)? / 1_000,
                    lag: position.lag(Some(partition))?,
                    period_ms: period.as_millis() as i64,
                    is_committed: position != Position::Uncommitted,
                };
                (period >= STALLED && stall.seconds >= STALLED_RECORD_SECONDS).then_some(stall)
            });
            (id.as_str(), stalls)
        })
    }

    /// Returns the records per second of each topic whose end offsets have been read twice.
    pub(crate) fn record_rates(&self) -> BTreeMap<String, f64> {
        let mut rates = BTreeMap::new();
        for (at, rate) in self.partitions.iter().filter_map(|(at, partition)| Some((at, partition.rate?))) {
            *rates.entry(at.topic.to_string()).or_default() += rate;
        }
        rates
    }

    /// Emits every sample, grouped by family.
    pub(crate) fn emit(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
        let gauge: &mut Gauge<'_> = &mut |(name, help), labels, value| {
            emit(MetricSample { name, help, kind: MetricType::Gauge, labels, value });
        };
        if self.has_all_partitions {
            self.emit_partitions(gauge);
        }
        for (id, group) in &self.groups {
            let family = ("ottla_consumergroup_info", "Always 1; the label gives the group's type.");
            gauge(family, &[("consumergroup", id), ("type", &group.group_type)], 1.0);
        }
        for (id, members) in self.groups.iter().filter_map(|(id, group)| Some((id, group.members?))) {
            let family = ("kafka_consumergroup_members", "Amount of members in a consumer group");
            gauge(family, &[("consumergroup", id)], members as f64);
        }
        self.emit_positions(gauge);
        self.emit_backups(gauge);
        let help = "Groups omitted from the metrics because there are too many or their IDs are too long.";
        gauge(("ottla_metrics_groups_without_figures", help), &[], self.left_out as f64);
        let positions =
            self.groups.values().flat_map(|group| group.positions.values().map(|(_, read)| *read));
        let oldest = positions.chain(self.partitions.values().map(|partition| partition.read)).min();
        let help = "Age of the oldest offset in the metrics. It grows while a broker does not respond.";
        let age = oldest.unwrap_or(self.at).elapsed().as_secs();
        gauge(("ottla_metrics_groups_age_seconds", help), &[], age as f64);
    }

    /// A scheduled backup has no process to scrape between its runs.
    fn emit_backups(&self, gauge: &mut Gauge<'_>) {
        const AGE: Family = (
            "ottla_cluster_backup_point_age_seconds",
            "The age of the last restore point that a backup has reported.",
        );
        const OVERDUE: Family =
            ("ottla_cluster_backup_overdue", "1 if a backup has stopped, or has missed a scheduled run.");
        for (backup, age_ms) in self.backups.iter().filter_map(|it| Some((it, it.point_age_ms(self.at_ms)?)))
        {
            gauge(AGE, &[("backup", &backup.name)], (age_ms / 1000) as f64);
        }
        for backup in &self.backups {
            gauge(OVERDUE, &[("backup", &backup.name)], backup.is_overdue(self.at_ms).into());
        }
    }

    fn emit_partitions(&self, gauge: &mut Gauge<'_>) {
        let mut each = |family, value: fn(&Partition) -> Option<i64>| {
            for (at, value) in self.partitions.iter().filter_map(|(at, it)| Some((at, value(it)?))) {
                gauge(
                    family,
                    &[("topic", &at.topic), ("partition", &at.partition.to_string())],
                    value as f64,
                );
            }
        };
        each((CURRENT, "Current Offset of a Broker at Topic/Partition"), |partition| Some(partition.end));
        each((OLDEST, "Oldest Offset of a Broker at Topic/Partition"), |partition| partition.start);
    }

    fn emit_positions(&self, gauge: &mut Gauge<'_>) {
        const OFFSET: Family =
            ("kafka_consumergroup_current_offset", "Current Offset of a ConsumerGroup at Topic/Partition");
        const OFFSET_SUM: Family = (
            "kafka_consumergroup_current_offset_sum",
            "Current Offset of a ConsumerGroup at Topic for all partitions",
        );
        const LAG: Family =
            ("kafka_consumergroup_lag", "Current Approximate Lag of a ConsumerGroup at Topic/Partition");
        const LAG_SUM: Family = (
            "kafka_consumergroup_lag_sum",
            "Current Approximate Lag of a ConsumerGroup at Topic for all partitions",
        );
        const SECONDS: Family = (
            "ottla_consumergroup_lag_seconds",
            "Estimated age of the oldest record that a group has not consumed.",
        );
        self.by_partition((OFFSET, Some(OFFSET_SUM)), |_, position| position.offset(), gauge);
        self.by_partition((LAG, Some(LAG_SUM)), |at, position| self.lag(at, position), gauge);
        let seconds = |at: &TopicPartition, position: Position| {
            let partition = self.partitions.get(at)?;
            Some(partition.history.age_ms(position.next(partition), self.at_ms) / 1_000)
        };
        self.by_partition((SECONDS, None), seconds, gauge);
    }

    /// Emits one sample per group and partition, then the sums by topic.
    fn by_partition(
        &self,
        (family, sum): (Family, Option<Family>),
        value: impl Fn(&TopicPartition, Position) -> Option<i64>,
        gauge: &mut Gauge<'_>,
    ) {
        let mut sums: Vec<((&str, &str), f64)> = Vec::new();
        for (id, group) in &self.groups {
            for (at, (position, _)) in &group.positions {
                let Some(value) = value(at, *position).map(|value| value as f64) else { continue };
                match sums.last_mut() {
                    Some((key, total)) if *key == (id.as_str(), &*at.topic) => *total += value,
                    _ => sums.push(((id, &at.topic), value)),
                }
                let partition = at.partition.to_string();
                gauge(
                    family,
                    &[("consumergroup", id), ("topic", &at.topic), ("partition", &partition)],
                    value,
                );
            }
        }
        let Some(sum) = sum else { return };
        for ((id, topic), value) in sums {
            gauge(sum, &[("consumergroup", id), ("topic", topic)], value);
        }
    }
}

/// A gauge's name and help text.
type Family = (&'static str, &'static str);
/// A callback that receives a gauge's family, labels and value.
type Gauge<'a> = dyn FnMut(Family, &[(&str, &str)], f64) + 'a;
