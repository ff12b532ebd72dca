//! How the process's limit of open files is shared between connections and log files.

use std::sync::{Arc, Weak};

use ottla_log::Handles;
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

/// The most log files that a node keeps open for later use.
const MAX_CACHED_FILES: u64 = 131_072;
/// The most descriptors that client connections leave free: for log files and outgoing connections.
const MAX_RESERVE: u64 = 196_608;

/// The file cache that has borrowed descriptors of the connections. Of several nodes in one process, only one may.
static BORROWER: Mutex<Weak<Handles>> = Mutex::new(Weak::new());

/// The soft limit of open files. It can change while the process runs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DescriptorLimit(pub(crate) u64);

impl DescriptorLimit {
    pub(crate) fn current() -> DescriptorLimit {
        DescriptorLimit(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    /// How many log files to keep open. Others are opened when they are needed, so partitions are not limited by it.
    pub(crate) fn cached_files(self) -> usize {
        (self.0 / 6).min(MAX_CACHED_FILES) as usize
    }

    /// Creates a node's file cache. It may triple its size with descriptors that connections do not need.
    pub(crate) fn file_cache(self) -> Arc<Handles> {
        let (cache, mut borrower) = (Handles::new(self.cached_files()), BORROWER.lock());
        if borrower.strong_count() == 0 {
            cache.set_extra_files(2 * self.cached_files());
            *borrower = Arc::downgrade(&cache);
        }
        cache
    }

    /// Returns a job that gives a quarter of the borrowed descriptors back for good, if a new connection with this descriptor
    /// shows that they will soon be needed. The job may block.
    pub(crate) fn reclaim(self, descriptor: i32) -> Option<impl FnOnce() + Send + use<>> {
        let used = u64::from(descriptor.unsigned_abs());
        let cache = (used >= self.0 / 8).then(|| BORROWER.lock().upgrade())??;
        if !self.is_short(used, cache.extra_files(), cache.open_files()) {
            return None;
        }
        // Connections that arrive before the job has run choose the same number.
        let (extra, step) = (cache.extra_files(), self.cached_files().div_ceil(2));
        (extra > 0)
            .then_some(move || cache.set_extra_files(extra.saturating_sub(step).min(cache.extra_files())))
    }

    /// Returns whether descriptors run short once a cache that holds `open` files has grown to its full size.
    fn is_short(self, used: u64, extra: usize, open: usize) -> bool {
        used + (self.cached_files() + extra).saturating_sub(open) as u64 >= self.0 / 8 * 5
    }

    /// How many log files may be open besides the borrowed ones, including those that unsent responses refer to.
    pub(crate) fn open_files(self) -> usize {
        self.cached_files() + self.cached_files() / 4
    }

    /// Whether an incoming connection may keep this descriptor. The system always assigns the lowest free number, so
    /// keeping connections off the highest numbers reserves those without any counting. Connections to a controller may
    /// use a quarter of the reserve, so that clients cannot block connections between nodes.
    pub(crate) fn admits(self, descriptor: i32, is_controller: bool) -> bool {
        let reserve = (self.0 / 4).min(MAX_RESERVE);
        let reserve = if is_controller { reserve - reserve / 4 } else { reserve };
        u64::from(descriptor.unsigned_abs()) < self.0 - reserve
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_more_descriptors_than_the_cached_files_need() {
        for limit in [256, 1_024, 8_192, 12_288, 1_048_576] {
            let of = DescriptorLimit(limit);
            let free = |is_controller| (0..limit as i32).filter(|fd| !of.admits(*fd, is_controller)).count();
            assert!(of.cached_files() < free(true) && free(true) < free(false), "{limit}");
            assert!(of.open_files() < free(false), "{limit}");
            assert!(free(false) as u64 <= limit / 4);
        }
    }

    #[test]
    fn connections_take_descriptors_back_before_the_cache_has_used_them() {
        let limit = DescriptorLimit(1_024);
        let extra = 2 * limit.cached_files();
        assert!(!limit.is_short(100, extra, 0) && !limit.is_short(610, extra, 510));
        assert!(limit.is_short(540, extra, 0) && limit.is_short(650, extra, 510));
    }
}
