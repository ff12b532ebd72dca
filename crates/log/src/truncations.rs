//! The recent truncations of segment files. A [`Slice`](crate::Slice) of removed batches must not return the bytes that were
//! written in their place.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;

/// The number of truncations that are remembered. A slice that is older than all of them counts as truncated.
const REMEMBERED: usize = 16_384;

/// The truncations of all files that share a [`Windows`](crate::map::Windows).
#[derive(Debug, Default)]
pub(crate) struct Truncations {
    /// Wraps around. It changes only under the lock of `recent`.
    count: AtomicU32,
    /// The key and the new length of each file, oldest first.
    recent: Mutex<VecDeque<(u64, u32)>>,
}

impl Truncations {
    #[inline]
    pub(crate) fn count(&self) -> u32 {
        self.count.load(Ordering::Acquire)
    }

    /// Call this before the file is truncated.
    pub(crate) fn record(&self, key: u64, len: u32) {
        let mut recent = self.recent.lock();
        if recent.len() == REMEMBERED {
            recent.pop_front();
        }
        recent.push_back((key, len));
        self.count.fetch_add(1, Ordering::Release);
    }

    /// Whether the file may have been truncated below `end` since [`Truncations::count`] returned `seen`.
    #[inline]
    pub(crate) fn have_removed(&self, seen: u32, key: u64, end: u64) -> bool {
        if self.count() == seen {
            return false;
        }
        let recent = self.recent.lock();
        let since = self.count().wrapping_sub(seen) as usize;
        since > recent.len()
            || recent.iter().rev().take(since).any(|(file, len)| *file == key && u64::from(*len) < end)
    }
}
