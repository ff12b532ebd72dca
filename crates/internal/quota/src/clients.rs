//! Tracks client quota usage on this broker (Kafka's `ClientQuotaManager`).
//!
//! If no quota is configured, a request costs one atomic load.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use arc_swap::ArcSwap;
use ottla_config::NodeConfig;
use ottla_metadata::Image;
use parking_lot::Mutex;
use tracing::warn;

use super::addresses::AddressQuotas;
use super::limits::{ClientLimits, QuotaType, SharedBy};
use super::listener_metrics::ListenerMetrics;
use super::rate::{Mean, Rate, TokenBucket, Windows};
use super::storage::ThrottleFactor;
use super::totals::Totals;

/// Usage that has been inactive for this long is dropped.
const USAGE_EXPIRY_MS: i64 = 3_600_000;

/// The configured client quotas and their usage.
pub struct ClientQuotas {
    /// Changes with the limits; 0 while there are none.
    generation: AtomicU64,
    /// How often the limits have changed.
    changes: AtomicU64,
    limits: ArcSwap<ClientLimits>,
    /// The quotas of Strimzi's plug-in, which replace `limits`.
    pub(super) totals: Option<Totals>,
    usages: Mutex<HashMap<QuotaEntity, Arc<Usage>>>,
    /// The per-IP connection rate quotas.
    pub addresses: AddressQuotas,
    /// The connection metrics of each listener.
    pub listener_metrics: ListenerMetrics,
    windows: Windows,
    mutation_windows: Windows,
    started: Instant,
}

/// The entity whose usage is counted together. A field is `None` if the quota does not distinguish by it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct QuotaEntity {
    pub(super) kind: QuotaType,
    pub(super) user: Option<Box<str>>,
    pub(super) client: Option<Box<str>>,
}

/// The usage of one entity.
#[derive(Debug, Default)]
pub(super) struct Usage(Mutex<Used>);

#[derive(Debug, Default)]
struct Used {
    rate: Rate,
    /// The token bucket and limit of a controller mutation quota.
    bucket: Option<(TokenBucket, f64)>,
    /// The average throttle time.
    throttle_times_ms: Mean,
    last_ms: i64,
}

/// A client's quota: the limit and the usage that it shares with other connections.
#[derive(Debug, Clone)]
pub struct Quota {
    limit: f64,
    windows: Windows,
    usage: Arc<Usage>,
}

impl Quota {
    /// Records usage and returns the throttle time in milliseconds.
    pub fn spend(&self, value: f64, now_ms: i64) -> f64 {
        let mut used = self.usage.0.lock();
        used.last_ms = now_ms;
        used.rate.record(value, self.windows, now_ms);
        used.rate.throttle_ms(self.limit, self.windows, now_ms)
    }

    /// Reverts recorded usage.
    pub(crate) fn unrecord(&self, value: f64, now_ms: i64) {
        self.usage.0.lock().rate.record(-value, self.windows, now_ms);
    }

    /// Records a throttle time for the metrics.
    pub fn record_throttle_time(&self, throttle_ms: f64, now_ms: i64) {
        self.usage.0.lock().throttle_times_ms.record(throttle_ms, self.windows, now_ms);
    }

    /// Returns the largest allowed burst.
    pub fn burst(&self) -> f64 {
        self.windows.burst(self.limit)
    }

    /// The length of a window.
    pub fn window_ms(&self) -> f64 {
        self.windows.size_ms as f64
    }

    /// Takes `count` tokens, overdrawing the bucket if necessary. With `is_strict`, an already overdrawn
    /// bucket grants nothing. Returns whether the tokens were granted, and the throttle time.
    fn draw(&self, count: f64, is_strict: bool, now_ms: i64) -> (bool, f64) {
        let mut used = self.usage.0.lock();
        let Used { rate, bucket, last_ms, .. } = &mut *used;
        *last_ms = now_ms;
        let full = || (TokenBucket::full(self.limit, self.windows, now_ms), self.limit);
        let (bucket, limit) = bucket.get_or_insert_with(full);
        *limit = self.limit;
        if bucket.tokens(self.limit, self.windows, now_ms) < 0.0 && is_strict {
            return (false, bucket.throttle_ms(self.limit));
        }
        bucket.take(count);
        rate.record(count, self.windows, now_ms);
        (true, if is_strict { 0.0 } else { bucket.throttle_ms(self.limit) })
    }
}

/// The controller mutation quota of one request (KIP-599, Kafka's `ControllerMutationQuota`).
#[derive(Debug)]
pub struct MutationQuota {
    quotas: Arc<ClientQuotas>,
    /// `None` if there is no limit.
    quota: Option<Quota>,
    /// Whether the client understands THROTTLING_QUOTA_EXCEEDED and retries. Older clients' requests succeed
    /// and are throttled afterwards.
    is_strict: bool,
    throttle_ms: f64,
}

impl MutationQuota {
    /// Records created or deleted partitions. Returns `false` if the quota is exhausted.
    pub fn spend(&mut self, partitions: usize) -> bool {
        let Some(quota) = &self.quota else { return true };
        let (is_given, throttle_ms) = quota.draw(partitions as f64, self.is_strict, self.quotas.now_ms());
        self.throttle_ms = self.throttle_ms.max(throttle_ms);
        is_given
    }

    /// Returns the throttle time for the response and records it in the metrics.
    pub fn throttle_time_ms(&self) -> i32 {
        if let Some(quota) = self.quota.as_ref().filter(|_| self.throttle_ms > 0.0) {
            quota.record_throttle_time(self.throttle_ms, self.quotas.now_ms());
        }
        self.throttle_ms as i32
    }
}

impl std::fmt::Debug for ClientQuotas {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientQuotas").field("generation", &self.generation).finish_non_exhaustive()
    }
}

impl ClientQuotas {
    /// Creates the quotas of a node, with only the totals of Strimzi's plug-in until [`ClientQuotas::apply_image`].
    /// Check [`NodeConfig::static_quotas`] for errors first.
    pub fn new(config: &NodeConfig) -> ClientQuotas {
        let windows = |prefix: &str| {
            let int = |name: &str| config.settings().int(&format!("{prefix}.window.{name}"));
            Windows::new(int("num"), int("size.seconds"))
        };
        let totals = config.static_quotas().ok().flatten().map(Totals::new);
        let generation = u64::from(totals.as_ref().is_some_and(Totals::has_limits));
        ClientQuotas {
            generation: AtomicU64::new(generation),
            changes: AtomicU64::new(generation),
            totals,
            limits: ArcSwap::default(),
            usages: Mutex::default(),
            addresses: AddressQuotas::new(windows("quota")),
            listener_metrics: ListenerMetrics::new(windows("quota")),
            windows: windows("quota"),
            mutation_windows: windows("controller.quota"),
            started: Instant::now(),
        }
    }

    /// Loads the quotas of the `changed` entities from a metadata image, and keeps the recorded usage.
    pub fn apply_image<'a>(
        &self,
        image: &Image,
        changed: impl IntoIterator<Item = &'a ottla_metadata::image::QuotaEntity>,
    ) {
        self.addresses.apply_image(image);
        let mut limits = ClientLimits::clone(&self.limits.load());
        changed.into_iter().for_each(|entity| limits.update(image, entity));
        let is_empty = limits.is_empty();
        self.limits.store(Arc::new(limits));
        if self.totals.is_none() {
            self.next_generation(!is_empty);
        } else if !is_empty {
            warn!(
                "the quotas of users and client ids have no effect, because client.quota.callback.class is set"
            );
        }
        self.forget();
    }

    /// Call this after the limits are stored: a reader that sees the new generation then sees limits at least as new.
    fn next_generation(&self, has_limits: bool) {
        let next = self.changes.fetch_add(1, Ordering::Relaxed) + 1;
        self.generation.store(if has_limits { next } else { 0 }, Ordering::Release);
    }

    /// Applies the result of the storage check. It has no effect without Strimzi's plug-in.
    pub fn set_throttle_factor(&self, factor: ThrottleFactor) {
        if let Some(totals) = &self.totals {
            totals.set_factor(factor);
            self.next_generation(totals.has_limits());
        }
    }

    /// Returns whether the storage limit stops the producers of the principal with this name.
    #[inline]
    pub fn stops_producer(&self, user: &str) -> bool {
        self.totals.as_ref().is_some_and(|totals| totals.stops(user))
    }

    /// Describes how and why the storage check restricts producers, if it does.
    pub fn storage_notice(&self) -> Option<String> {
        self.totals.as_ref()?.notice()
    }

    /// Returns a number that changes whenever the limits change, or 0 while there are none.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Returns the time on the monotonic clock that all quotas use.
    pub fn now_ms(&self) -> i64 {
        self.started.elapsed().as_millis() as i64
    }

    /// Returns the quota for a user and client id.
    pub(crate) fn quota(&self, kind: QuotaType, user: &str, client: &str) -> Option<Quota> {
        let (limit, shared_by) = match &self.totals {
            Some(totals) => (totals.limit(kind, user)?, SharedBy::Broker),
            None => self.limits.load().find(kind, user, client)?,
        };
        let entity = QuotaEntity {
            kind,
            user: matches!(shared_by, SharedBy::UserAndClient | SharedBy::User).then(|| user.into()),
            client: matches!(shared_by, SharedBy::UserAndClient | SharedBy::Client).then(|| client.into()),
        };
        let windows = match kind {
            QuotaType::ControllerMutation => self.mutation_windows,
            _ => self.windows,
        };
        let mut usages = self.usages.lock();
        if usages.len() == usages.capacity() {
            retain_used(&mut usages, self.now_ms());
        }
        let usage = usages.entry(entity).or_insert_with(|| self.fresh()).clone();
        Some(Quota { limit, windows, usage })
    }

    /// Returns the controller mutation quota for one request.
    pub fn mutations(self: &Arc<Self>, user: &str, client: &str, is_strict: bool) -> MutationQuota {
        let is_on = self.generation() != 0;
        let quota = if is_on { self.quota(QuotaType::ControllerMutation, user, client) } else { None };
        MutationQuota { quotas: self.clone(), quota, is_strict, throttle_ms: 0.0 }
    }

    fn fresh(&self) -> Arc<Usage> {
        Arc::new(Usage(Mutex::new(Used { last_ms: self.now_ms(), ..Used::default() })))
    }

    fn forget(&self) {
        retain_used(&mut self.usages.lock(), self.now_ms());
    }

    /// Returns each entity's rate per second, average throttle time and remaining tokens.
    pub(super) fn usages(&self) -> Vec<(QuotaEntity, [f64; 3])> {
        self.forget();
        let (usages, now_ms) = (self.usages.lock(), self.now_ms());
        let values = |(entity, usage): (&QuotaEntity, &Arc<Usage>)| {
            let mut used = usage.0.lock();
            let rate = used.rate.measure(self.windows, now_ms).0;
            let mean_ms = used.throttle_times_ms.measure(self.windows, now_ms);
            let tokens = used.bucket.as_mut();
            let tokens = tokens.map(|(bucket, limit)| bucket.tokens(*limit, self.mutation_windows, now_ms));
            (entity.clone(), [rate, mean_ms, tokens.unwrap_or(0.0)])
        };
        usages.iter().map(values).collect()
    }
}

fn retain_used(usages: &mut HashMap<QuotaEntity, Arc<Usage>>, now_ms: i64) {
    // Keep usage that a connection still references, or it would record into a detached entry.
    let is_held = |usage: &Arc<Usage>| Arc::strong_count(usage) > 1;
    usages.retain(|_, usage| is_held(usage) || now_ms - usage.0.lock().last_ms < USAGE_EXPIRY_MS);
}

#[cfg(test)]
mod tests {
    use ottla_metadata::image::QuotaEntity;

    use super::*;

    fn quotas(entity: &[(&str, Option<&str>)], key: &str, limit: f64) -> Arc<ClientQuotas> {
        let text = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                    controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n";
        let quotas =
            ClientQuotas::new(&NodeConfig::load("f", text.as_bytes(), &[]).expect("a good file").config);
        assert_eq!(quotas.generation(), 0);
        let mut image = Image::default();
        let entity = entity.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned)));
        image.quotas.insert(QuotaEntity(entity.collect()), Arc::new([(key.to_owned(), limit)].into()));
        quotas.apply_image(&image, image.quotas.keys());
        assert_ne!(quotas.generation(), 0);
        Arc::new(quotas)
    }

    #[test]
    fn user_quota_is_shared_and_user_client_quota_is_not() {
        let of_user = quotas(&[("user", Some("bob"))], "producer_byte_rate", 1_000.0);
        let spend = |quotas: &ClientQuotas, user: &str, client: &str, bytes: f64| {
            quotas.quota(QuotaType::Produce, user, client).map(|quota| quota.spend(bytes, 0))
        };
        assert_eq!(spend(&of_user, "bob", "a", 10_000.0), Some(0.0));
        assert_eq!(spend(&of_user, "bob", "b", 10_000.0), Some(10_000.0));
        assert_eq!(spend(&of_user, "eve", "b", 10_000.0), None);
        let pairs = quotas(&[("user", None), ("client-id", None)], "producer_byte_rate", 1_000.0);
        for (user, client) in [("bob", "a"), ("bob", "b"), ("eve", "a")] {
            assert_eq!(spend(&pairs, user, client, 10_000.0), Some(0.0));
        }
        assert_eq!(spend(&pairs, "eve", "a", 10_000.0), Some(10_000.0));
        let entity = ottla_metadata::image::QuotaEntity(
            [("user".to_owned(), None), ("client-id".to_owned(), None)].into(),
        );
        pairs.apply_image(&Image::default(), [&entity]);
        assert_eq!((pairs.generation(), spend(&pairs, "eve", "a", 1.0)), (0, None));
    }

    #[test]
    fn mutation_quota_throttles_or_rejects() {
        let quotas = quotas(&[("user", None)], "controller_mutation_rate", 1.0);
        let mut first = quotas.mutations("bob", "", true);
        assert!(first.spend(60) && first.throttle_time_ms() == 0, "it may overdraw");
        let mut next = quotas.mutations("bob", "", true);
        assert!(!next.spend(1));
        assert!((48_000..=49_000).contains(&next.throttle_time_ms()));
        let mut old = quotas.mutations("bob", "", false);
        assert!(old.spend(1) && old.throttle_time_ms() > 49_000);
        assert!(quotas.mutations("eve", "", true).spend(1));
    }
}
