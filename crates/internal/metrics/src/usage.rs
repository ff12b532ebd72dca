//! Bytes, requests and errors by user, client ID and topic.
//!
//! Each connection counts in a [`Meter`] of its own, so that requests share no lock or cache line. [`ClientUsage::collect`] moves those
//! counts into a table. Clients choose their IDs, so the table is bounded: a busier client takes the row of a quieter one, and a client
//! without a row is counted with its user's others.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::AddAssign;
use std::sync::Arc;

use ottla_status::usage::OTHER;
use parking_lot::Mutex;
use uuid::Uuid;

const MAX_CLIENT_ROWS: usize = 200;
const MAX_TOPIC_ROWS: usize = 500;
/// The further rows of each kind for the clients that have none.
const MAX_OTHER_ROWS: usize = 50;
const MAX_NAME_BYTES: usize = 200;
const COLLECT_INTERVAL_MS: u64 = 5_000;
/// The rates cover between one and two slots.
const SLOT_MS: u64 = 10_000;
/// A row ends after this long without a request.
const IDLE_MS: u64 = 600_000;
/// The most connections that may open between two collections before the closed ones go uncounted.
const MAX_NEW_METERS: usize = 100_000;

/// Counts of traffic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The bytes received.
    pub bytes_in: u64,
    /// The bytes sent.
    pub bytes_out: u64,
    /// The requests.
    pub requests: u64,
    /// The errors.
    pub errors: u64,
}

impl AddAssign for Usage {
    #[inline]
    fn add_assign(&mut self, other: Usage) {
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.requests += other.requests;
        self.errors += other.errors;
    }
}

impl Usage {
    fn load(self) -> u64 {
        self.bytes_in + self.bytes_out + ottla_status::usage::REQUEST_BYTES * (self.requests + self.errors)
    }
}

/// A client, or a client in one topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The principal's name.
    pub user: Arc<str>,
    /// The client ID.
    pub client_id: Arc<str>,
    /// `None` for all requests of the client.
    pub topic: Option<Arc<str>>,
}

/// The traffic of one connection since the last collection.
#[derive(Debug, Default)]
pub struct Meter(Mutex<Metered>);

#[derive(Debug, Default)]
struct Metered {
    key: Key,
    all: Usage,
    topics: BTreeMap<Uuid, Usage>,
}

impl Meter {
    /// Names the connection's client.
    pub fn identify(&self, user: &str, client_id: &str) {
        let short = |name: &str| name[..name.floor_char_boundary(MAX_NAME_BYTES)].into();
        self.0.lock().key = Key { user: short(user), client_id: short(client_id), topic: None };
    }

    /// Counts for the client as a whole.
    #[inline]
    pub fn add(&self, usage: Usage) {
        self.0.lock().all += usage;
    }

    /// Counts for one topic, which must exist.
    #[inline]
    pub fn add_to_topic(&self, topic_id: Uuid, usage: Usage) {
        *self.0.lock().topics.entry(topic_id).or_default() += usage;
    }
}

/// One row of the table.
#[derive(Debug, Clone)]
pub struct Row {
    /// Its client and topic.
    pub key: Key,
    /// The traffic since the row began.
    pub total: Usage,
    /// The traffic in the window of the rates.
    pub recent: Usage,
}

#[derive(Debug, Default)]
struct Counts {
    total: Usage,
    /// The previous slot and the current one.
    slots: [Usage; 2],
    active_ms: u64,
}

impl Counts {
    fn recent(&self) -> Usage {
        let [mut recent, current] = self.slots;
        recent += current;
        recent
    }
}

#[derive(Debug, Default)]
struct Table {
    /// The rows of clients, and those of topics.
    rows: [BTreeMap<Key, Counts>; 2],
    slot_starts_ms: [u64; 2],
    collected_ms: u64,
}

#[derive(Debug, Default)]
struct Meters {
    all: Vec<Arc<Meter>>,
    added: usize,
}

/// The traffic of a broker's clients. Times are those of a monotonic clock.
#[derive(Debug, Default)]
pub struct ClientUsage {
    meters: Mutex<Meters>,
    table: Mutex<Table>,
}

impl ClientUsage {
    /// Collects a meter until its connection has dropped it.
    pub fn watch(&self, meter: Arc<Meter>) {
        let mut meters = self.meters.lock();
        meters.all.push(meter);
        meters.added += 1;
        if meters.added >= MAX_NEW_METERS {
            meters.all.retain(|meter| Arc::strong_count(meter) > 1);
            meters.added = 0;
        }
    }

    /// Returns whether it is time to collect.
    pub fn is_due(&self, now_ms: u64) -> bool {
        now_ms >= self.table.lock().collected_ms + COLLECT_INTERVAL_MS
    }

    /// Moves the counts of all connections into the table.
    pub fn collect(&self, now_ms: u64, topic_name: impl Fn(Uuid) -> Option<Arc<str>>) {
        let mut table = self.table.lock();
        // New connections must not wait for this.
        let mut meters = std::mem::take(&mut *self.meters.lock()).all;
        let mut sums: [HashMap<Key, Usage>; 2] = Default::default();
        meters.retain(|meter| {
            let (is_open, mut metered) = (Arc::strong_count(meter) > 1, meter.0.lock());
            if metered.all != Usage::default() {
                *sums[0].entry(metered.key.clone()).or_default() += std::mem::take(&mut metered.all);
            }
            for (id, usage) in std::mem::take(&mut metered.topics) {
                if let topic @ Some(_) = topic_name(id) {
                    *sums[1].entry(Key { topic, ..metered.key.clone() }).or_default() += usage;
                }
            }
            is_open
        });
        self.meters.lock().all.append(&mut meters);
        table.add(sums, now_ms);
    }

    /// Returns the rows as of the last collection, and the length of the window of their rates.
    pub fn rows(&self) -> (Vec<Row>, u64) {
        let table = self.table.lock();
        let row = |(key, counts): (&Key, &Counts)| Row {
            key: key.clone(),
            total: counts.total,
            recent: counts.recent(),
        };
        (
            table.rows.iter().flatten().map(row).collect(),
            (table.collected_ms - table.slot_starts_ms[0]).max(1),
        )
    }
}

impl Table {
    fn add(&mut self, sums: [HashMap<Key, Usage>; 2], now_ms: u64) {
        let now_ms = now_ms.max(self.collected_ms);
        for ((rows, sums), max_rows) in self.rows.iter_mut().zip(sums).zip([MAX_CLIENT_ROWS, MAX_TOPIC_ROWS])
        {
            rows.retain(|_, counts| now_ms - counts.active_ms < IDLE_MS);
            let (known, mut new): (Vec<_>, Vec<_>) =
                sums.into_iter().partition(|(key, _)| rows.contains_key(key));
            known.into_iter().for_each(|(key, usage)| count(rows, key, usage, now_ms));
            new.sort_unstable_by_key(|(_, usage)| Reverse(usage.load()));
            let named = rows.iter().filter(|(key, _)| &*key.client_id != OTHER);
            let mut quietest: Vec<_> =
                named.map(|(key, counts)| (counts.recent().load(), key.clone())).collect();
            quietest.sort_unstable_by(|a, b| b.cmp(a));
            let mut free = max_rows.saturating_sub(quietest.len());
            for (mut key, usage) in new {
                if free > 0 {
                    free -= 1;
                } else if let Some((_, replaced)) = quietest.pop_if(|(load, _)| *load < usage.load()) {
                    rows.remove(&replaced);
                } else {
                    key.client_id = OTHER.into();
                    if rows.len() >= max_rows + MAX_OTHER_ROWS && !rows.contains_key(&key) {
                        key.user = OTHER.into();
                        key.topic = key.topic.map(|_| OTHER.into());
                    }
                }
                count(rows, key, usage, now_ms);
            }
        }
        self.collected_ms = now_ms;
        if now_ms - self.slot_starts_ms[1] >= SLOT_MS {
            self.slot_starts_ms = [self.slot_starts_ms[1], now_ms];
            for counts in self.rows.iter_mut().flat_map(BTreeMap::values_mut) {
                counts.slots = [counts.slots[1], Usage::default()];
            }
        }
    }
}

fn count(rows: &mut BTreeMap<Key, Counts>, key: Key, usage: Usage, now_ms: u64) {
    let counts = rows.entry(key).or_default();
    counts.total += usage;
    counts.slots[1] += usage;
    counts.active_ms = now_ms;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(usage: &ClientUsage, user: &str, client_id: &str, bytes_in: u64) {
        let meter = Arc::<Meter>::default();
        usage.watch(meter.clone());
        meter.identify(user, client_id);
        meter.add(Usage { bytes_in, requests: 1, ..Usage::default() });
    }

    #[test]
    fn a_busy_client_has_a_row_among_any_number_of_others() {
        let usage = ClientUsage::default();
        for round in 1..=4 {
            (0..3_000).for_each(|it| send(&usage, &format!("u{}", it % 400), &format!("c{round}-{it}"), 100));
            if round == 4 {
                send(&usage, "ann", "loud", 1 << 20);
            }
            usage.collect(round * 5_000, |_| None);
            assert!(usage.rows().0.len() <= MAX_CLIENT_ROWS + MAX_OTHER_ROWS + 1);
        }
        let (rows, _) = usage.rows();
        assert_eq!(rows.iter().find(|row| &*row.key.client_id == "loud").unwrap().total.bytes_in, 1 << 20);
        // The window is the last two rounds.
        assert_eq!(rows.iter().map(|row| row.recent.requests).sum::<u64>(), 6_001);
        assert!(usage.meters.lock().all.is_empty());
    }

    #[test]
    fn a_steady_client_has_a_steady_rate_and_its_row_ends_after_it() {
        let usage = ClientUsage::default();
        for seconds in 1..=45 {
            send(&usage, "ann", "steady", 2_000);
            usage.collect(seconds * 1_000, |_| None);
            let (rows, window_ms) = usage.rows();
            assert_eq!(rows[0].recent.bytes_in * 1_000 / window_ms, 2_000);
        }
        usage.collect(45_000 + IDLE_MS, |_| None);
        assert!(usage.rows().0.is_empty());
    }
}
