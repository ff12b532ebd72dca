//! Validates GetTelemetrySubscriptions and PushTelemetry requests (Kafka's `ClientMetricsManager`). A pure
//! state machine: the caller supplies the time.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_base::uuid_text;
use ottla_protocol::ErrorCode;
use ottla_records::Compression;
use parking_lot::Mutex;
use uuid::Uuid;

use super::last_values::LastValues;
use super::subscription::{ClientMetadata, Subscribed, Subscription};

/// The capacity of the client instance cache, which evicts the least recently used.
const MAX_CLIENTS: usize = 16_384;
/// A client instance expires after three idle push intervals, but no sooner than this.
const MIN_TTL_MS: i64 = 60_000;
/// The interval between scans for expired instances.
const SWEEP_MS: i64 = 10_000;
/// A timestamp earlier than any real one.
const NEVER: i64 = i64::MIN / 2;

/// Client instance ids up to this value are reserved.
const RESERVED: u128 = 1;

/// A PushTelemetry request.
#[derive(Debug, Clone, Copy)]
pub struct Push<'a> {
    /// The client's instance id.
    pub id: Uuid,
    /// The subscription that the client last received.
    pub subscription_id: i32,
    /// Whether this is the client's final push.
    pub is_terminating: bool,
    /// The id of the compression codec.
    pub compression: i8,
    /// The compressed `MetricsData`.
    pub metrics: &'a [u8],
}

impl Push<'_> {
    pub(super) fn compression(&self) -> Option<Compression> {
        Compression::from_id(u8::try_from(self.compression).ok()?)
    }
}

/// A client whose push was accepted.
pub(super) struct PushingClient {
    pub(super) id: Uuid,
    pub(super) client: Arc<ClientMetadata>,
    pub(super) values: Arc<Mutex<LastValues>>,
}

impl PushingClient {
    pub(super) fn id_text(&self) -> String {
        uuid_text::encode(&self.id)
    }
}

/// The state of one client instance.
struct Instance {
    client: Arc<ClientMetadata>,
    subscribed: Subscribed,
    /// The subscription version from which `subscribed` was computed.
    version: u64,
    got_ms: i64,
    pushed_ms: i64,
    is_terminating: bool,
    /// Set after an error that makes the client refetch its subscription, which is then not throttled.
    skips_throttle: bool,
    expires_ms: i64,
    /// The position in the LRU order.
    turn: u64,
    /// The connection of its last request.
    connection: u64,
    /// Whether a push has been accepted.
    is_seen: bool,
    values: Arc<Mutex<LastValues>>,
}

/// The clients that push metrics here.
pub(super) struct ClientMetricsManager {
    /// `telemetry.max.bytes`
    most_bytes: usize,
    subscriptions: Vec<Subscription>,
    version: u64,
    instances: HashMap<Uuid, Instance>,
    turns: BTreeMap<u64, Uuid>,
    next_turn: u64,
    swept_ms: i64,
}

impl ClientMetricsManager {
    pub(super) fn new(most_bytes: usize) -> ClientMetricsManager {
        ClientMetricsManager {
            most_bytes,
            subscriptions: Vec::new(),
            version: 0,
            instances: HashMap::new(),
            turns: BTreeMap::new(),
            next_turn: 0,
            swept_ms: NEVER,
        }
    }

    /// Replaces the subscriptions. Each client gets the new ones on its next request, without throttling.
    pub(super) fn subscribe(&mut self, subscriptions: Vec<Subscription>) {
        self.subscriptions = subscriptions;
        self.version += 1;
    }

    pub(super) fn has_subscriptions(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Handles GetTelemetrySubscriptions.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` within one push interval of the client's last request.
    pub(super) fn get(
        &mut self,
        now_ms: i64,
        client_key: (Uuid, u64),
        client: impl FnOnce() -> ClientMetadata,
    ) -> Result<Subscribed, ErrorCode> {
        let instance = self.instance(now_ms, client_key, client);
        let last_ms = instance.got_ms.max(instance.pushed_ms);
        if now_ms - last_ms >= i64::from(instance.subscribed.interval_ms) {
            instance.got_ms = now_ms;
        } else if !instance.skips_throttle {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        instance.skips_throttle = false;
        Ok(instance.subscribed.clone())
    }

    /// Validates a PushTelemetry request. The caller decodes the payload afterwards.
    ///
    /// # Errors
    /// The error code for the response.
    pub(super) fn push(
        &mut self,
        now_ms: i64,
        connection: u64,
        push: &Push<'_>,
        client: impl FnOnce() -> ClientMetadata,
    ) -> Result<PushingClient, ErrorCode> {
        if push.id.as_u128() <= RESERVED {
            return Err(ErrorCode::InvalidRequest);
        }
        let most_bytes = self.most_bytes;
        let instance = self.instance(now_ms, (push.id, connection), client);
        let checked = instance.check(now_ms, push, most_bytes);
        instance.is_terminating = push.is_terminating;
        let refetch_errors = [ErrorCode::UnknownSubscriptionId, ErrorCode::UnsupportedCompressionType];
        instance.skips_throttle = checked.is_err_and(|error| refetch_errors.contains(&error));
        checked?;
        instance.is_seen = true;
        Ok(PushingClient { id: push.id, client: instance.client.clone(), values: instance.values.clone() })
    }

    /// Forgets a client whose connection has closed, unless it has used another connection since.
    pub(super) fn disconnected(&mut self, id: Uuid, connection: u64) {
        if self.instances.get(&id).is_some_and(|instance| instance.connection == connection) {
            self.forget(id);
        }
    }

    /// Returns the clients that have pushed, ordered by instance id.
    pub(super) fn seen(&self) -> Vec<PushingClient> {
        let seen = self.instances.iter().filter(|(_, instance)| instance.is_seen);
        let mut seen: Vec<PushingClient> = seen
            .map(|(id, of)| PushingClient { id: *id, client: of.client.clone(), values: of.values.clone() })
            .collect();
        seen.sort_unstable_by_key(|pushed| pushed.id);
        seen
    }

    /// Looks up or creates a client instance with its current subscription, and marks it as recently used.
    fn instance(
        &mut self,
        now_ms: i64,
        (id, connection): (Uuid, u64),
        client: impl FnOnce() -> ClientMetadata,
    ) -> &mut Instance {
        self.sweep(now_ms);
        let turn = self.next_turn;
        self.next_turn += 1;
        let kept = self.instances.remove(&id);
        if let Some(instance) = &kept {
            self.turns.remove(&instance.turn);
        }
        let mut instance = match kept {
            Some(instance) if instance.version == self.version => instance,
            // New subscriptions reset the instance, except for its metadata and pushed values.
            kept => {
                let (client, is_seen, values) = match kept {
                    Some(instance) => (instance.client, instance.is_seen, instance.values),
                    None => (Arc::new(client()), false, Arc::default()),
                };
                Instance {
                    subscribed: Subscribed::of(&self.subscriptions, id, &client),
                    client,
                    version: self.version,
                    got_ms: NEVER,
                    pushed_ms: NEVER,
                    is_terminating: false,
                    skips_throttle: false,
                    expires_ms: 0,
                    turn,
                    connection,
                    is_seen,
                    values,
                }
            }
        };
        let ttl_ms = MIN_TTL_MS.max(3 * i64::from(instance.subscribed.interval_ms));
        (instance.expires_ms, instance.turn, instance.connection) = (now_ms + ttl_ms, turn, connection);
        if self.instances.len() >= MAX_CLIENTS
            && let Some((_, silent)) = self.turns.pop_first()
        {
            self.instances.remove(&silent);
        }
        self.turns.insert(turn, id);
        self.instances.entry(id).or_insert(instance)
    }

    /// Removes expired instances.
    fn sweep(&mut self, now_ms: i64) {
        if (0..SWEEP_MS).contains(&(now_ms - self.swept_ms)) {
            return;
        }
        self.swept_ms = now_ms;
        let silent = self.instances.iter().filter(|(_, instance)| instance.expires_ms <= now_ms);
        for id in silent.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.forget(id);
        }
    }

    fn forget(&mut self, id: Uuid) {
        if let Some(instance) = self.instances.remove(&id) {
            self.turns.remove(&instance.turn);
        }
    }
}

impl Instance {
    fn check(&mut self, now_ms: i64, push: &Push<'_>, most_bytes: usize) -> Result<(), ErrorCode> {
        if self.is_terminating {
            return Err(ErrorCode::InvalidRequest);
        }
        // Clients jitter their first push, so it may arrive at any time.
        let is_first = self.got_ms > self.pushed_ms;
        if is_first || now_ms - self.pushed_ms >= i64::from(self.subscribed.interval_ms) {
            self.pushed_ms = now_ms;
        } else if !push.is_terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if push.subscription_id != self.subscribed.id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        if push.compression().is_none() {
            return Err(ErrorCode::UnsupportedCompressionType);
        }
        if push.metrics.len() > most_bytes {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
