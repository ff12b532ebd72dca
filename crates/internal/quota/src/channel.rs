//! The quota state of one connection. A throttled client gets its response immediately, with the throttle
//! time. The connection is then muted for that long (KIP-219), which also slows down clients that ignore the
//! field.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{ClientQuotas, Quota, QuotaType};

/// The cached quotas and the mute state of a connection.
#[derive(Debug, Default)]
pub struct Channel {
    cached: Mutex<CachedQuotas>,
    /// The time until which the connection is not read.
    muted: Mutex<Option<Instant>>,
    /// Whether a follower fetches on this connection. Followers are exempt from client quotas.
    is_follower: AtomicBool,
}

/// The cached quota lookup, valid until the quotas or the client id change.
#[derive(Debug, Default)]
struct CachedQuotas {
    generation: u64,
    client_id: String,
    quotas: Option<Arc<Quotas>>,
}

/// The quotas that apply to a client.
#[derive(Debug)]
pub struct Quotas {
    /// `producer_byte_rate`.
    pub produce: Option<Quota>,
    /// `consumer_byte_rate`.
    pub fetch: Option<Quota>,
    /// `request_percentage`.
    pub request: Option<Quota>,
}

impl Channel {
    /// Returns the client's quotas, or `None` if it has none.
    #[inline]
    pub fn quotas(&self, all: &ClientQuotas, user: &str, client_id: &str) -> Option<Arc<Quotas>> {
        let generation = all.generation();
        if generation == 0 || self.is_follower.load(Ordering::Relaxed) {
            return None;
        }
        self.look_up(all, generation, user, client_id)
    }

    fn look_up(
        &self,
        all: &ClientQuotas,
        generation: u64,
        user: &str,
        client_id: &str,
    ) -> Option<Arc<Quotas>> {
        let mut cached = self.cached.lock();
        if cached.generation != generation || cached.client_id != client_id {
            let of = |kind| all.quota(kind, user, client_id);
            let quotas = Quotas {
                produce: of(QuotaType::Produce),
                fetch: of(QuotaType::Fetch),
                request: of(QuotaType::Request),
            };
            let is_limited = quotas.produce.is_some() || quotas.fetch.is_some() || quotas.request.is_some();
            let quotas = is_limited.then(|| Arc::new(quotas));
            *cached = CachedQuotas { generation, client_id: client_id.to_owned(), quotas };
        }
        cached.quotas.clone()
    }

    /// Records whether a follower fetches on this connection.
    #[inline]
    pub fn set_is_follower(&self, is_follower: bool) {
        self.is_follower.store(is_follower, Ordering::Relaxed);
    }

    /// Stops reading from the connection for at least `ms` milliseconds.
    pub fn mute(&self, ms: i32) {
        let until = Instant::now() + Duration::from_millis(ms.max(0) as u64);
        let mut muted = self.muted.lock();
        *muted = (*muted).max(Some(until));
    }

    /// Returns whether the connection is muted.
    #[inline]
    pub fn is_muted(&self) -> bool {
        self.muted.lock().is_some()
    }

    /// Returns the remaining throttle time.
    pub fn remaining_mute(&self) -> Duration {
        self.muted.lock().map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    /// Resumes reading from the connection.
    pub fn unmute(&self) {
        *self.muted.lock() = None;
    }
}

/// The approximate size of a Fetch response without its records.
const HEAD_BYTES: usize = 60;

/// The quotas of one fetch.
pub struct FetchQuotas {
    all: Arc<ClientQuotas>,
    client_quotas: Arc<Quotas>,
}

impl FetchQuotas {
    /// Combines the node's quotas with those that apply to the client.
    pub fn new(all: Arc<ClientQuotas>, client_quotas: Arc<Quotas>) -> FetchQuotas {
        FetchQuotas { all, client_quotas }
    }

    /// Returns the maximum record bytes in one response.
    pub fn max_bytes(&self) -> usize {
        self.client_quotas
            .fetch
            .as_ref()
            .map_or(usize::MAX, |quota| (quota.burst() as usize).saturating_sub(HEAD_BYTES))
    }

    /// Records a response with `record_bytes` of records and returns the throttle time. A throttled client
    /// gets an empty response, so its usage is reverted; a later fetch returns the records.
    pub fn throttle_ms(&self, record_bytes: usize) -> i32 {
        let bytes = (record_bytes + HEAD_BYTES) as f64;
        let (now_ms, Quotas { fetch, request, .. }) = (self.all.now_ms(), &*self.client_quotas);
        // This request's own time is recorded after it completes.
        let by_time = request.as_ref().map_or(0.0, |quota| quota.spend(0.0, now_ms).min(quota.window_ms()));
        let by_bytes = fetch.as_ref().map_or(0.0, |quota| {
            let is_over = quota.spend(0.0, now_ms) > 0.0;
            let throttle_ms = quota.spend(bytes, now_ms);
            // A batch larger than the maximum burst could never be fetched. Let it through if the client is
            // within its quota, and throttle the following fetches.
            if !is_over && bytes > quota.burst() { 0.0 } else { throttle_ms }
        });
        let throttle_ms = by_time.max(by_bytes);
        if throttle_ms > 0.0 {
            if let Some(quota) = fetch {
                quota.unrecord(bytes, now_ms);
            }
            if let Some(quota) = if by_bytes > by_time { fetch } else { request } {
                quota.record_throttle_time(throttle_ms, now_ms);
            }
        }
        throttle_ms as i32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_stays_muted_for_the_longest_throttle_time() {
        let channel = Channel::default();
        assert!(!channel.is_muted() && channel.remaining_mute().is_zero());
        channel.mute(3_600_000);
        channel.mute(5);
        assert!(channel.is_muted() && channel.remaining_mute() > Duration::from_secs(3_000));
        channel.unmute();
        assert!(!channel.is_muted());
    }
}
