//! The state that scrapes keep between them.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use parking_lot::Mutex;

use super::{Histogram, Window};

/// A family name and a constant that tells its series apart. That bounds the number of windows.
type Key = (&'static str, &'static str);

/// The windows of a node's quantiles and rates.
#[derive(Debug)]
pub struct Windows {
    /// When the node started.
    pub started: Instant,
    histograms: Mutex<HashMap<Key, Window<Histogram>>>,
    counters: Mutex<HashMap<Key, Window<u64>>>,
    /// The last known number of classic groups, by shard and state.
    pub group_counts: Mutex<BTreeMap<i32, BTreeMap<&'static str, usize>>>,
}

impl Default for Windows {
    fn default() -> Windows {
        Windows {
            started: Instant::now(),
            histograms: Mutex::default(),
            counters: Mutex::default(),
            group_counts: Mutex::default(),
        }
    }
}

impl Windows {
    /// Returns the recent values of a histogram.
    pub fn recent(&self, key: Key, current: &Histogram, now: Instant) -> Histogram {
        self.histograms.lock().entry(key).or_insert_with(|| Window::new(self.started)).recent(current, now)
    }

    /// Returns the recent increase of a counter per second.
    pub fn rate(&self, key: Key, current: u64, now: Instant) -> f64 {
        self.counters.lock().entry(key).or_insert_with(|| Window::new(self.started)).rate(current, now)
    }
}
