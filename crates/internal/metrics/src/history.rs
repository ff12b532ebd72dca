//! A broker's last hour of traffic, latency and disk usage, in a ring of fixed size. No I/O and no clock.
//!
//! Slots begin at multiples of [`STEP_MS`] on the wall clock, so those of different brokers line up. The traffic between
//! two readings is added to the slot of the earlier one.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use uuid::Uuid;

use super::{Histogram, TopicTraffic};

/// The length of a slot.
pub const STEP_MS: i64 = 10_000;
const SLOTS: usize = 360;
/// Current rates are averages over this many slots.
const RECENT_SLOTS: usize = 6;
/// Readings are at least this far apart, however many clients request reports.
const MIN_INTERVAL_MS: i64 = 1_000;

/// Bytes in, bytes out and records in.
pub type Traffic = [u64; 3];

/// Reads the counters that the history keeps.
pub fn traffic_of(counters: &TopicTraffic) -> Traffic {
    [counters.bytes_in.get(), counters.bytes_out.get(), counters.messages_in.get()]
}

/// The node's counters at one time.
#[derive(Debug, Clone, Default)]
pub struct Reading {
    /// The time on the wall clock.
    pub time_ms: i64,
    /// The node's totals.
    pub traffic: Traffic,
    /// The number of requests that can move records.
    pub requests: u64,
    /// The total times of Produce requests and of consumers' Fetch requests.
    pub latencies: [Histogram; 2],
    /// The used share of the fullest disk, from 0 to 1.
    pub disk_used: Option<f32>,
}

/// One step of the history.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Slot {
    /// The start on the wall clock.
    pub start_ms: i64,
    /// The time over which `traffic` was counted.
    covered_ms: i64,
    traffic: Traffic,
    /// The median and the 99th percentile in milliseconds, in the order of [`Reading::latencies`].
    pub latencies: [Option<[f32; 2]>; 2],
    /// The last [`Reading::disk_used`].
    pub disk_used: Option<f32>,
}

impl Slot {
    /// Returns the traffic per second.
    pub fn rates(&self) -> [f64; 3] {
        rates([&self.traffic], self.covered_ms)
    }
}

/// A topic's counters, and its traffic in the recent slots with the newest first.
#[derive(Debug)]
struct Topic {
    name: Arc<str>,
    total: Traffic,
    recent: [Traffic; RECENT_SLOTS],
}

/// The slots of the last hour, and the recent traffic of each topic.
#[derive(Debug, Default)]
pub struct NodeHistory {
    slots: VecDeque<Slot>,
    last: Option<Reading>,
    /// The latencies at the start of the newest slot.
    slot_latencies: [Histogram; 2],
    /// The local topics that have had traffic.
    topics: HashMap<Uuid, Topic>,
    /// The number of slots that have begun since `topics` was last updated.
    topics_behind: usize,
}

impl NodeHistory {
    /// Returns whether a new slot has begun since the last reading.
    pub fn is_due(&self, now_ms: i64) -> bool {
        self.last.as_ref().is_none_or(|last| slot_of(last.time_ms) != slot_of(now_ms))
    }

    /// Returns whether the last reading is too recent for another.
    pub fn is_fresh(&self, now_ms: i64) -> bool {
        self.last.as_ref().is_some_and(|last| (0..MIN_INTERVAL_MS).contains(&(now_ms - last.time_ms)))
    }

    /// Returns whether no request since the last reading can have moved records.
    pub fn is_idle(&self, requests: u64) -> bool {
        self.last.as_ref().is_some_and(|last| last.requests == requests)
    }

    /// Adds the traffic since the last reading.
    pub fn record(&mut self, reading: Reading) {
        let Some(last) = self.last.replace(reading.clone()) else { return };
        let start_ms = slot_of(last.time_ms);
        // The clock was set back.
        while self.slots.back().is_some_and(|slot| slot.start_ms > reading.time_ms) {
            self.slots.pop_back();
        }
        if reading.time_ms <= last.time_ms {
            return;
        }
        if self.slots.back().is_none_or(|slot| slot.start_ms != start_ms) {
            if self.slots.len() == SLOTS {
                self.slots.pop_front();
            }
            self.slots.push_back(Slot { start_ms, ..Slot::default() });
            self.slot_latencies = last.latencies;
            self.topics_behind += 1;
        }
        let Some(slot) = self.slots.back_mut() else { return };
        slot.covered_ms += reading.time_ms - last.time_ms;
        add_increase(&mut slot.traffic, last.traffic, reading.traffic);
        slot.latencies = std::array::from_fn(|at| {
            let times = reading.latencies[at].since(&self.slot_latencies[at]);
            (times.count() > 0).then(|| [0.5, 0.99].map(|quantile| times.quantile_ms(quantile) as f32))
        });
        slot.disk_used = reading.disk_used;
    }

    /// Records the counters of all local topics. Call it after [`NodeHistory::record`], unless the node was idle.
    pub fn record_topics(&mut self, totals: HashMap<Uuid, (Arc<str>, Traffic)>) {
        let behind = std::mem::take(&mut self.topics_behind).min(RECENT_SLOTS);
        self.topics.retain(|id, _| totals.contains_key(id));
        for (id, (name, total)) in totals {
            let new = || Topic { name, total: Traffic::default(), recent: Default::default() };
            let topic = self.topics.entry(id).or_insert_with(new);
            topic.recent.rotate_right(behind);
            topic.recent[..behind].fill(Traffic::default());
            add_increase(&mut topic.recent[0], std::mem::replace(&mut topic.total, total), total);
        }
    }

    /// Returns the slots, oldest first. One that has only just begun would give arbitrary rates, and is omitted.
    pub fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(|slot| slot.covered_ms >= MIN_INTERVAL_MS)
    }

    fn recent(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().rev().take(RECENT_SLOTS)
    }

    fn recent_ms(&self) -> i64 {
        self.recent().map(|slot| slot.covered_ms).sum()
    }

    /// Returns the node's traffic per second in the last minute.
    pub fn rates(&self) -> [f64; 3] {
        rates(self.recent().map(|slot| &slot.traffic), self.recent_ms())
    }

    /// Returns the same for each topic that had traffic.
    pub fn topic_rates(&self) -> Vec<(Arc<str>, [f64; 3])> {
        let (count, time_ms) = (RECENT_SLOTS.saturating_sub(self.topics_behind), self.recent_ms());
        let all = self.topics.values().map(|topic| (&topic.name, rates(&topic.recent[..count], time_ms)));
        all.filter(|(_, rates)| *rates != [0.0; 3]).map(|(name, rates)| (name.clone(), rates)).collect()
    }
}

fn slot_of(time_ms: i64) -> i64 {
    time_ms - time_ms.rem_euclid(STEP_MS)
}

fn add_increase(sum: &mut Traffic, before: Traffic, after: Traffic) {
    for ((sum, before), after) in sum.iter_mut().zip(before).zip(after) {
        *sum += after.saturating_sub(before);
    }
}

fn rates<'a>(traffic: impl IntoIterator<Item = &'a Traffic>, time_ms: i64) -> [f64; 3] {
    let mut sum = Traffic::default();
    traffic.into_iter().for_each(|part| add_increase(&mut sum, Traffic::default(), *part));
    sum.map(|count| count as f64 * 1e3 / time_ms.max(MIN_INTERVAL_MS) as f64)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A reading of a node that receives 100 bytes and one record per second.
    fn reading(second: i64) -> Reading {
        let count = second.unsigned_abs();
        Reading { time_ms: second * 1_000, traffic: [count * 100, 0, count], ..Reading::default() }
    }

    #[test]
    fn the_ring_holds_one_hour_however_often_it_is_read() {
        let mut history = NodeHistory::default();
        (0..=7_200).step_by(2).for_each(|second| history.record(reading(second)));
        let starts: Vec<i64> = history.slots().map(|slot| slot.start_ms).collect();
        assert_eq!(starts, (3_600_000..7_200_000).step_by(10_000).collect::<Vec<_>>());
        assert!(history.slots().all(|slot| slot.rates() == [100.0, 0.0, 1.0]));
        assert_eq!(history.rates(), [100.0, 0.0, 1.0]);
        assert_eq!([7_209_999, 7_210_000].map(|now_ms| history.is_due(now_ms)), [false, true]);
    }

    #[test]
    fn latencies_are_those_of_the_slot() {
        let (mut history, mut latencies) = (NodeHistory::default(), <[Histogram; 2]>::default());
        for (second, ms) in [(0, None), (10, Some(900)), (15, Some(2)), (20, Some(2)), (30, None)] {
            ms.into_iter().for_each(|ms| latencies[0].record(Duration::from_millis(ms)));
            history.record(Reading { latencies: latencies.clone(), ..reading(second) });
        }
        let medians: Vec<_> = history.slots().map(|slot| slot.latencies[0].map(|times| times[0])).collect();
        assert_eq!(medians, [Some(850.0), Some(1.75), None]);
    }

    #[test]
    fn slots_stay_in_order_when_the_clock_is_set_back() {
        let mut history = NodeHistory::default();
        [100, 110, 120, 130, 105, 110, 120].into_iter().for_each(|second| history.record(reading(second)));
        assert_eq!(history.slots().map(|slot| slot.start_ms).collect::<Vec<_>>(), [100_000, 110_000]);
    }

    #[test]
    fn topic_rates_cover_the_last_minute_and_expire_while_the_node_is_idle() {
        let mut history = NodeHistory::default();
        let topic = |second| HashMap::from([(Uuid::nil(), ("t".into(), reading(second).traffic))]);
        let bytes_in = |history: &NodeHistory| history.topic_rates().first().map(|(_, rates)| rates[0]);
        for second in (0..=120).step_by(5) {
            history.record(reading(second));
            history.record_topics(topic(second));
        }
        assert_eq!(bytes_in(&history), Some(100.0));
        [130, 140, 150].into_iter().for_each(|second| history.record(reading(second)));
        assert_eq!(bytes_in(&history), Some(50.0));
        [160, 170, 180, 190, 200].into_iter().for_each(|second| history.record(reading(second)));
        assert_eq!(bytes_in(&history), None);
        history.record_topics(topic(126));
        assert_eq!(bytes_in(&history), Some(10.0));
        history.record_topics(HashMap::new());
        assert!(history.topics.is_empty(), "the topic was deleted");
    }
}
