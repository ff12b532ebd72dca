//! The memory for requests that are still arriving (`queued.max.request.bytes`).
//!
//! A connection reserves the whole size of a request before it reads more than the beginning, so a request that has its
//! memory can always be completed. Requests are split by size into pools, so that large ones cannot starve small ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// The bytes that a connection may always buffer.
pub(crate) const FREE_BYTES: usize = 8 * 1024;
/// The largest requests of each pool but the last. With its defaults, a producer's requests are tiny if it writes to a few
/// partitions, and otherwise small.
const TINY_BYTES: usize = 128 << 10;
const SMALL_BYTES: usize = 2 << 20;
const MEDIUM_BYTES: usize = 16 << 20;
/// The number of empty buffers that a network thread keeps. Memory returned to the OS costs a page fault per page when it
/// is used again.
const SPARE_BUFFERS: usize = 8;
/// The unit in which a pool counts.
const UNIT_BYTES: usize = 1024;

/// Memory for requests of one size class, handed out in order of arrival.
pub(crate) struct Pool {
    free: Arc<Semaphore>,
    units: u32,
    /// The number of connections that are waiting.
    waiting: watch::Sender<usize>,
}

impl Pool {
    fn new(bytes: usize) -> Arc<Pool> {
        let units = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX).max(1);
        Arc::new(Pool {
            free: Arc::new(Semaphore::new(units as usize)),
            units,
            waiting: watch::Sender::new(0),
        })
    }

    /// A request that is larger than the pool takes all of it.
    fn units_of(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX).min(self.units)
    }

    /// Reserves memory if that is possible at once. Dropping the result releases it.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.free.clone().try_acquire_many_owned(self.units_of(bytes)).ok()
    }

    /// Waits for memory. Dropping the result releases it.
    pub(crate) async fn reserve(self: Arc<Self>, bytes: usize) -> OwnedSemaphorePermit {
        struct Waiting<'a>(&'a Pool);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.waiting.send_modify(|waiting| *waiting -= 1);
            }
        }
        self.waiting.send_modify(|waiting| *waiting += 1);
        let _waiting = Waiting(&self);
        let reserved = self.free.clone().acquire_many_owned(self.units_of(bytes)).await;
        reserved.expect("MEMORY-1 a pool is never closed")
    }

    /// Returns whether a connection is waiting for this pool.
    pub(crate) fn is_contended(&self) -> bool {
        *self.waiting.borrow() > 0
    }

    async fn until_contended(&self) {
        let _ = self.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }
}

/// The pools that network threads share. Requests of their sizes are too few to make them contended.
#[derive(Clone)]
pub(crate) struct SharedPools {
    medium: Arc<Pool>,
    large: Arc<Pool>,
    /// The memory that the threads divide among themselves.
    small_bytes: usize,
}

impl SharedPools {
    pub(crate) fn new(bytes: usize) -> SharedPools {
        SharedPools { medium: Pool::new(bytes / 4), large: Pool::new(bytes / 2), small_bytes: bytes / 4 }
    }

    /// Returns the memory of one of `threads` network threads.
    pub(crate) fn for_thread(&self, threads: usize) -> RequestMemory {
        let bytes = self.small_bytes / threads.max(1);
        RequestMemory {
            handshakes: Pool::new(bytes / 16),
            pools: [Pool::new(bytes * 3 / 16), Pool::new(bytes / 2), self.medium.clone(), self.large.clone()],
            unreserved: AtomicUsize::new(0),
            max_unreserved: bytes / 4,
            spare: Mutex::default(),
        }
    }
}

/// The request memory of one network thread.
pub(crate) struct RequestMemory {
    pools: [Arc<Pool>; 4],
    /// The pool for SASL messages, so that unauthenticated clients cannot exhaust the other pools.
    pub(crate) handshakes: Arc<Pool>,
    /// The bytes in connections' buffers that exceed [`FREE_BYTES`] and have no reservation. They were read together with
    /// earlier requests, before their size was known.
    unreserved: AtomicUsize,
    max_unreserved: usize,
    spare: Mutex<Vec<Vec<u8>>>,
}

impl RequestMemory {
    /// Returns the pool for a request of this size.
    pub(crate) fn pool(&self, bytes: usize) -> &Arc<Pool> {
        &self.pools[[TINY_BYTES, SMALL_BYTES, MEDIUM_BYTES].partition_point(|largest| *largest < bytes)]
    }

    /// Waits until a connection, on any thread, is waiting for one of this thread's pools.
    pub(crate) async fn until_contended(&self) {
        let [tiny, small, medium, large] = &self.pools;
        tokio::select! {
            () = tiny.until_contended() => {}
            () = small.until_contended() => {}
            () = medium.until_contended() => {}
            () = large.until_contended() => {}
        }
    }

    /// Returns whether connections must not read more than [`FREE_BYTES`] without a reservation.
    pub(crate) fn is_tight(&self) -> bool {
        self.unreserved.load(Ordering::Relaxed) > self.max_unreserved
    }

    /// Replaces what a connection has `charged` for its unreserved buffer with the charge for `capacity`.
    pub(crate) fn charge(&self, charged: &mut usize, capacity: usize) {
        let now = capacity.saturating_sub(FREE_BYTES);
        if now != *charged {
            self.unreserved.fetch_add(now.wrapping_sub(std::mem::replace(charged, now)), Ordering::Relaxed);
        }
    }

    /// Returns an empty buffer for `bytes`, with less than twice the capacity.
    pub(crate) fn take_buffer(&self, bytes: usize) -> Vec<u8> {
        let mut spare = self.spare.lock();
        match spare.iter().rposition(|buffer| (bytes..2 * bytes).contains(&buffer.capacity())) {
            Some(at) => spare.remove(at),
            // Rounded up, so that the buffer also fits the client's next request.
            None if bytes <= SMALL_BYTES => {
                Vec::with_capacity(bytes.next_multiple_of(bytes.next_power_of_two().div_ceil(8)))
            }
            None => Vec::with_capacity(bytes),
        }
    }

    /// Keeps a buffer for reuse, in place of the one that was unused for longest.
    pub(crate) fn give_back(&self, mut buffer: Vec<u8>) {
        if buffer.capacity() <= SMALL_BYTES {
            buffer.clear();
            let mut spare = self.spare.lock();
            if spare.len() == SPARE_BUFFERS {
                spare.remove(0);
            }
            spare.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[tokio::test]
    async fn large_requests_wait_for_each_other_and_not_small_ones() {
        let shared = SharedPools::new(120 * MIB);
        let (first, second) = (shared.for_thread(2), shared.for_thread(2));
        let oversized = first.pool(100 * MIB).try_reserve(100 * MIB).expect("it takes the whole pool");
        assert!(second.pool(50 * MIB).try_reserve(50 * MIB).is_none());
        let waiting = tokio::spawn(second.pool(50 * MIB).clone().reserve(50 * MIB));
        first.until_contended().await;
        assert!([MIB, 10 * MIB].iter().all(|bytes| second.pool(*bytes).try_reserve(*bytes).is_some()));
        drop(oversized);
        let _reserved = waiting.await.unwrap();
        assert!(!first.pool(50 * MIB).is_contended());
    }

    #[test]
    fn unreserved_buffers_make_a_thread_tight_until_they_are_released() {
        let (memory, mut charged) = (SharedPools::new(16 * MIB).for_thread(1), [0; 2]);
        memory.charge(&mut charged[0], MIB);
        assert!(!memory.is_tight());
        memory.charge(&mut charged[1], 3 * FREE_BYTES);
        assert!(memory.is_tight());
        memory.charge(&mut charged[0], 0);
        assert!(!memory.is_tight());
    }
}
