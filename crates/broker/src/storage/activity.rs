//! Tracks the system calls in progress in a log directory, to tell whether its disk is slow or stalled.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::event_loop;
use crossbeam_utils::CachePadded;
use ottla_metrics::{Histogram, thread_number};
use parking_lot::Mutex;

/// The most calls that are tracked at once. When all slots are taken, the oldest calls are among them.
const SLOTS: usize = 64;
/// A write that is in progress for this long makes the directory slow.
const WAITING_US: u64 = 2_000;
/// A write that took this long keeps the directory slow for [`SLOW_FACTOR`] times as long, up to [`MAX_SLOW_US`]. A thread
/// that was only preempted takes less, but a pause of the whole machine does not, and queued appends are slower.
const SLOW_WRITE_US: u64 = 20_000;
const SLOW_FACTOR: u64 = 3;
const MAX_SLOW_US: u64 = 1_000_000;
/// While a write is in progress for this long, no further writes are started.
const HANGING_US: u64 = 100_000;
/// The same for reads, which take longer on a healthy but busy disk.
const READ_HANGING_US: u64 = 1_000_000;
/// How many times longer than a read or write a [`Call::Bulk`] may take.
const BULK_FACTOR: u64 = 6;

/// The kind of a system call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    Read = 1,
    /// A change that normally only touches the page cache.
    Write = 2,
    /// A call that waits for the disk even when that is healthy, such as an fsync.
    Bulk = 3,
}

/// The durations of reads, writes and bulk calls.
type Latencies = [Histogram; 3];

/// The durations of one thread, allocated at its first call.
type ThreadLatencies = CachePadded<Mutex<Option<Box<Latencies>>>>;

/// The calls in progress in one log directory. Each thread writes to a cache line of its own.
#[derive(Debug)]
pub(crate) struct Activity {
    origin: Instant,
    /// Zero if free; otherwise the call's start time, shifted left by two bits, and its [`Call`].
    slots: Box<[CachePadded<AtomicU64>]>,
    /// The durations of completed calls, by thread.
    latencies: Box<[ThreadLatencies]>,
    /// The durations of the fsyncs of files, which are also among the bulk calls.
    fsyncs: Mutex<Histogram>,
    /// The time until which the directory counts as slow, or zero.
    slow_until_us: AtomicU64,
    /// `ottla.disk.stall.ms`
    stall_ms: AtomicU64,
}

impl Default for Activity {
    fn default() -> Activity {
        Activity {
            origin: Instant::now(),
            slots: (0..SLOTS).map(|_| CachePadded::default()).collect(),
            latencies: (0..SLOTS).map(|_| CachePadded::default()).collect(),
            fsyncs: Mutex::default(),
            slow_until_us: AtomicU64::new(0),
            stall_ms: AtomicU64::new(u64::MAX),
        }
    }
}

impl Activity {
    fn now_us(&self) -> u64 {
        self.origin.elapsed().as_micros() as u64
    }

    /// Runs a system call and tracks it meanwhile.
    pub(super) fn track<T>(&self, kind: Call, call: impl FnOnce() -> T) -> T {
        event_loop::may_block();
        let (started_us, first) = (self.now_us(), thread_number());
        let entry = started_us << 2 | kind as u64;
        let claim =
            |slot: &&AtomicU64| slot.compare_exchange(0, entry, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        let slot = (first..first + SLOTS).map(|at| &*self.slots[at % SLOTS]).find(claim);
        let result = call();
        slot.inspect(|slot| slot.store(0, Ordering::Relaxed));
        let now_us = self.now_us();
        let took = Duration::from_micros(now_us - started_us);
        self.latencies[first % SLOTS].lock().get_or_insert_default()[kind as usize - 1].record(took);
        if kind == Call::Write && now_us - started_us >= SLOW_WRITE_US {
            let slow_for_us = ((now_us - started_us) * SLOW_FACTOR).min(MAX_SLOW_US);
            self.slow_until_us.fetch_max(now_us + slow_for_us, Ordering::Relaxed);
        }
        result
    }

    /// Like [`Activity::track`], for the fsync of a file.
    pub(super) fn track_fsync<T>(&self, call: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let result = self.track(Call::Bulk, call);
        self.fsyncs.lock().record(started.elapsed());
        result
    }

    /// Returns the durations of the completed fsyncs of files.
    pub(crate) fn fsyncs(&self) -> Histogram {
        self.fsyncs.lock().clone()
    }

    /// Returns the durations of the completed calls, each kind with its label. Fsyncs dominate the bulk calls.
    pub(crate) fn latencies(&self) -> impl Iterator<Item = (&'static str, Histogram)> {
        let mut sums = Latencies::default();
        for thread in &self.latencies {
            sums.iter_mut()
                .zip(thread.lock().iter().flat_map(|it| it.iter()))
                .for_each(|(sum, own)| sum.add(own));
        }
        ["read", "write", "sync"].into_iter().zip(sums)
    }

    /// Returns for how long the oldest call of this kind has been in progress.
    fn oldest_us(&self, kind: Call) -> u64 {
        let entries = self.slots.iter().map(|slot| slot.load(Ordering::Relaxed));
        let oldest = entries.filter(|entry| entry & 3 == kind as u64).min();
        oldest.map_or(0, |entry| self.now_us().saturating_sub(entry >> 2))
    }

    /// Returns whether writes have been waiting for the disk, so that a network thread should not make one.
    pub(crate) fn is_slow(&self) -> bool {
        let until_us = self.slow_until_us.load(Ordering::Relaxed);
        if until_us == 0 && !event_loop::has_blocked_thread() {
            return false;
        }
        let now_us = self.now_us();
        if now_us < until_us {
            return true;
        }
        let is_waiting = self.oldest_us(Call::Write) >= WAITING_US;
        let next_us = if is_waiting { now_us + WAITING_US } else { 0 };
        // This fails if a slow write has just ended, whose deadline must stay.
        let _ = self.slow_until_us.compare_exchange(until_us, next_us, Ordering::Relaxed, Ordering::Relaxed);
        is_waiting
    }

    /// Returns whether a write is stuck right now. Further writes would only tie up more threads.
    pub(crate) fn is_hanging(&self) -> bool {
        self.oldest_write_us() >= HANGING_US
    }

    /// Returns whether a read is stuck right now.
    pub(super) fn are_reads_hanging(&self) -> bool {
        self.oldest_us(Call::Read) >= READ_HANGING_US
    }

    /// Returns the age of the oldest write. If it hangs, [`Activity::is_slow`] then returns true on every event loop, also
    /// on those without a blocked thread.
    fn oldest_write_us(&self) -> u64 {
        let oldest_us = self.oldest_us(Call::Write);
        if oldest_us >= HANGING_US {
            self.slow_until_us.fetch_max(self.now_us() + WAITING_US, Ordering::Relaxed);
        }
        oldest_us
    }

    /// Returns how long the disk has kept its oldest call waiting. An fsync counts for a sixth of its time.
    pub(crate) fn delay(&self) -> Duration {
        let plain = self.oldest_us(Call::Read).max(self.oldest_write_us());
        Duration::from_micros(plain.max(self.oldest_us(Call::Bulk) / BULK_FACTOR))
    }

    /// Returns whether the [delay](Activity::delay) has reached `ottla.disk.stall.ms`.
    pub(crate) fn is_stalled(&self) -> bool {
        self.delay() >= self.stall_time()
    }

    /// Like [`Activity::is_stalled`], but only for reads, which continue on a frozen file system.
    pub(super) fn are_reads_stalled(&self) -> bool {
        Duration::from_micros(self.oldest_us(Call::Read)) >= self.stall_time()
    }

    fn stall_time(&self) -> Duration {
        Duration::from_millis(self.stall_ms.load(Ordering::Relaxed))
    }

    pub(super) fn set_stall_ms(&self, ms: u64) {
        self.stall_ms.store(ms, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_stalled_only_while_a_call_is_in_progress() {
        let activity = Activity::default();
        activity.set_stall_ms(100);
        activity.track(Call::Write, || {
            std::thread::sleep(Duration::from_millis(101));
            // The end of another call does not hide it.
            activity.track(Call::Read, || ());
            assert!(activity.is_stalled() && activity.is_hanging() && !activity.are_reads_stalled());
        });
        assert!(!activity.is_stalled() && !activity.is_hanging());
        assert!(activity.slow_until_us.load(Ordering::Relaxed) > 400_000, "it stays slow for a while");
    }

    #[test]
    fn a_long_fsync_does_not_divert_writes() {
        let activity = Activity::default();
        activity.track(Call::Bulk, || {
            std::thread::sleep(Duration::from_millis(120));
            assert!(!activity.is_hanging() && activity.delay() >= Duration::from_millis(20));
        });
        assert!(!activity.is_slow());
    }
}
