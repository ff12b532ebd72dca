//! The memory of responses that wait for their clients.
//!
//! The size of a response is known only once it is built, so nothing is reserved. While the budget is exceeded, new requests
//! wait, and the connections whose responses have waited longest are closed. A thread may use more than its share as long as
//! the node is within the budget.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a response may wait for its client while requests wait for its memory.
const GRACE: Duration = Duration::from_millis(500);

/// The budget of all network threads.
pub(crate) struct ResponseBudget {
    used: AtomicUsize,
    bytes: usize,
}

impl ResponseBudget {
    pub(crate) fn new(bytes: usize) -> Arc<ResponseBudget> {
        Arc::new(ResponseBudget { used: AtomicUsize::new(0), bytes })
    }
}

/// The unsent responses of one network thread.
pub(crate) struct Unsent {
    node: Arc<ResponseBudget>,
    share: usize,
    charged: Mutex<Charged>,
    /// Keeps waiting requests in order, so that only the first one polls.
    line: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Charged {
    /// Oldest first.
    queues: BTreeMap<u64, Queue>,
    next: u64,
    bytes: usize,
}

struct Queue {
    bytes: usize,
    since: Instant,
    evicted: Arc<Notify>,
}

/// The memory of one connection's send queue. Dropping it releases the memory.
pub(crate) struct Charge<'a> {
    unsent: &'a Unsent,
    number: u64,
    evicted: Arc<Notify>,
}

impl Unsent {
    pub(crate) fn new(node: Arc<ResponseBudget>, threads: usize) -> Unsent {
        let share = node.bytes / threads.max(1);
        Unsent { node, share, charged: Mutex::default(), line: tokio::sync::Mutex::new(()) }
    }

    /// Returns whether new requests must wait.
    pub(crate) fn is_full(&self) -> bool {
        self.node.used.load(Ordering::Relaxed) > self.node.bytes && self.charged.lock().bytes > self.share
    }

    /// Counts a send queue of `bytes`.
    pub(crate) fn charge(&self, bytes: usize) -> Charge<'_> {
        // A response that is larger than the budget can still be sent.
        let bytes = bytes.min(self.node.bytes / 2);
        let used = self.node.used.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let evicted = Arc::new(Notify::new());
        let mut charged = self.charged.lock();
        let number = charged.next;
        charged.next += 1;
        charged.bytes += bytes;
        charged.queues.insert(number, Queue { bytes, since: Instant::now(), evicted: evicted.clone() });
        // Requests that never wait, and those that were already admitted, must not add to it without end.
        self.evict(&charged, used.saturating_sub(self.node.bytes / 2 * 3), Duration::ZERO);
        Charge { unsent: self, number, evicted }
    }

    /// Waits until a request may be handled.
    pub(crate) async fn until_room(&self) {
        let _first = self.line.lock().await;
        while self.is_full() {
            let excess = self.node.used.load(Ordering::Relaxed).saturating_sub(self.node.bytes);
            self.evict(&self.charged.lock(), excess, GRACE);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Evicts up to `excess` bytes of the queues that have waited for `age`, but nothing within the thread's share.
    fn evict(&self, charged: &Charged, excess: usize, age: Duration) {
        let mut excess = excess.min(charged.bytes.saturating_sub(self.share));
        for queue in charged.queues.values() {
            if excess == 0 || queue.since.elapsed() < age {
                break;
            }
            queue.evicted.notify_one();
            excess = excess.saturating_sub(queue.bytes);
        }
    }
}

impl Charge<'_> {
    /// Completes when the connection must be closed to free its memory.
    pub(crate) async fn evicted(&self) {
        self.evicted.notified().await;
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        let mut charged = self.unsent.charged.lock();
        let bytes = charged.queues.remove(&self.number).map_or(0, |queue| queue.bytes);
        charged.bytes -= bytes;
        self.unsent.node.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    async fn is_evicted(charge: &Charge<'_>) -> bool {
        timeout(Duration::ZERO, charge.evicted()).await.is_ok()
    }

    #[tokio::test]
    async fn a_waiting_request_evicts_the_oldest_response_after_its_grace_period() {
        let unsent = Unsent::new(ResponseBudget::new(100), 1);
        let started = Instant::now();
        let [oldest, second, _third] = [40, 40, 40].map(|bytes| unsent.charge(bytes));
        assert!(unsent.is_full());
        tokio::join!(unsent.until_room(), async move {
            oldest.evicted().await;
            drop(oldest);
        });
        assert!(started.elapsed() >= GRACE && !unsent.is_full() && !is_evicted(&second).await);
    }

    #[tokio::test]
    async fn responses_far_above_the_budget_are_evicted_at_once() {
        let unsent = Unsent::new(ResponseBudget::new(100), 1);
        let charges = [40, 40, 40, 40].map(|bytes| unsent.charge(bytes));
        assert!(is_evicted(&charges[0]).await && !is_evicted(&charges[1]).await);
    }

    #[tokio::test]
    async fn a_thread_within_its_share_is_not_held_up() {
        let node = ResponseBudget::new(100);
        let (busy, other) = (Unsent::new(node.clone(), 2), Unsent::new(node, 2));
        let _oversized = busy.charge(1_000);
        let _second = busy.charge(40);
        assert!(!busy.is_full(), "it borrows what the other does not use");
        let _small = other.charge(20);
        assert!(busy.is_full() && !other.is_full());
    }
}
