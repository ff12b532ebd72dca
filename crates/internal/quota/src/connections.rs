//! Connection count and creation rate limits (Kafka's `ConnectionQuotas`).
//!
//! As in Kafka, when no slot is free or the rate is exceeded, the listener stops accepting and new
//! connections wait in the kernel's backlog. Only a connection over the per-IP limit is rejected. Controller
//! listeners, and the inter-broker listener if clients have another one, are counted separately so that
//! clients cannot block them.
//!
//! If `max.connections` is lowered below the number of open connections, or inter-broker connections push the
//! count over it, client connections are closed, least recently used first. The other limits apply only to
//! new connections.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ottla_config::NodeConfig;
use ottla_config::value::Value;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// The longest delay of one connection for the rate limit: Kafka's quota window.
const LONGEST_WAIT_MS: f64 = 1_000.0;
/// The period over which the rate is measured, which sets the allowed burst (Kafka's ten full windows).
const RATE_WINDOW_MS: f64 = 10_000.0;

/// The current connection limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// `max.connections`.
    pub(crate) max: usize,
    pub(crate) per_ip: PerIp,
    /// The per-IP limits of controller listeners, from the static configuration only. Kafka also applies
    /// dynamic limits there, which can lock brokers out of their controller.
    pub(crate) controller_per_ip: PerIp,
    /// `max.connection.creation.rate`.
    pub(crate) rate: i32,
    /// `max.connections` and `max.connection.creation.rate` per listener. A controller listener uses a
    /// dynamic value only if it is set for that listener by name, because a limit that is too low could
    /// otherwise never be reverted.
    pub(crate) of_listener: HashMap<Arc<str>, (usize, i32)>,
    /// The inter-broker listener, if clients have another one.
    pub(crate) protected: Option<Arc<str>>,
    /// The controller listeners. They are counted separately, like the socket server of Kafka's controller.
    pub(crate) controller_listeners: HashSet<Arc<str>>,
}

/// The connection limits per IP address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PerIp {
    /// `max.connections.per.ip`.
    pub(crate) max: usize,
    /// `max.connections.per.ip.overrides`.
    pub(crate) of: HashMap<IpAddr, usize>,
}

impl PerIp {
    fn new(config: &NodeConfig) -> PerIp {
        let of = config.sockets.max_connections_overrides.iter().filter_map(|(host, count)| {
            let address = (host.as_str(), 0).to_socket_addrs().ok()?.next()?;
            Some((address.ip().to_canonical(), count_of(*count)))
        });
        PerIp { max: count_of(config.sockets.max_connections_per_ip), of: of.collect() }
    }

    fn limit(&self, ip: &IpAddr) -> usize {
        self.of.get(ip).copied().unwrap_or(self.max)
    }
}

impl Limits {
    /// Computes the limits from the current configuration and the static one (`file`).
    pub fn of(config: &NodeConfig, file: &NodeConfig) -> Limits {
        let of = |listener: &str, key: &str, otherwise: fn(&NodeConfig) -> i32| {
            let own = format!("listener.name.{}.{key}", listener.to_lowercase());
            let is_own = !config.listeners.is_controller(listener) || config.settings().is_set(&own);
            let config = if is_own { config } else { file };
            match config.settings().value_for_listener(listener, key) {
                Ok(Some(Value::Integer(value))) => i32::try_from(value).unwrap_or(i32::MAX),
                _ => otherwise(config),
            }
        };
        let of_listener = config.listeners.bound.iter().map(|listener| {
            let max = of(&listener.name, "max.connections", |of| of.sockets.max_connections);
            let rate = of(&listener.name, "max.connection.creation.rate", |of| of.sockets.max_creation_rate);
            (listener.name.as_str().into(), (count_of(max), rate))
        });
        let controller_listeners: HashSet<Arc<str>> = (config.listeners.bound.iter())
            .filter(|listener| config.listeners.is_controller(&listener.name))
            .map(|listener| listener.name.as_str().into())
            .collect();
        let protected = Some(config.listeners.inter_broker_name.as_str().into());
        Limits {
            max: count_of(config.sockets.max_connections),
            per_ip: PerIp::new(config),
            controller_per_ip: PerIp::new(file),
            rate: config.sockets.max_creation_rate,
            of_listener: of_listener.collect(),
            protected: protected.filter(|_| config.listeners.bound.len() - controller_listeners.len() > 1),
            controller_listeners,
        }
    }
}

fn count_of(value: i32) -> usize {
    usize::try_from(value).unwrap_or(0)
}

/// Counts the open connections and enforces the limits.
#[derive(Debug)]
pub struct ConnectionQuotas {
    state: Mutex<State>,
    /// Notified when a slot is freed or the limits change.
    freed: Notify,
    /// Notified when the count may exceed `max.connections`.
    surplus: Notify,
    started: Instant,
}

#[derive(Debug)]
struct State {
    limits: Limits,
    all: usize,
    /// The number of connections that are being closed to get under the limit.
    closing: usize,
    by_ip: HashMap<Source, usize>,
    by_listener: HashMap<Arc<str>, usize>,
    pace: RateLimiter,
    pace_of_listener: HashMap<Arc<str>, RateLimiter>,
}

/// The key of a per-IP count: the address, and the listener if that is counted separately.
type Source = (IpAddr, Option<Arc<str>>);

/// A rate limiter that tracks when the next connection would be due at the maximum rate.
#[derive(Debug, Default, Clone, Copy)]
struct RateLimiter {
    due_ms: f64,
}

impl RateLimiter {
    /// Records one connection and returns its delay.
    fn wait_ms(&mut self, now_ms: f64, rate: i32) -> f64 {
        if rate == i32::MAX {
            return 0.0;
        }
        let step_ms = if rate > 0 { 1_000.0 / f64::from(rate) } else { LONGEST_WAIT_MS };
        let due_ms = self.due_ms.max(now_ms - RATE_WINDOW_MS + step_ms);
        let wait_ms = (due_ms - now_ms).clamp(0.0, LONGEST_WAIT_MS);
        self.due_ms = due_ms.min(now_ms + LONGEST_WAIT_MS) + step_ms;
        wait_ms
    }
}

/// The slot of one open connection, released on drop.
pub struct Permit {
    of: Arc<ConnectionQuotas>,
    source: Source,
    listener: Arc<str>,
    closing: AtomicBool,
    is_controller: bool,
}

impl Permit {
    /// Returns whether this connection must close to get under `max.connections`. Returns `true` at most once
    /// per connection, and for no more connections than necessary.
    #[inline]
    pub fn must_close(&self) -> bool {
        let mut state = self.of.state.lock();
        let stays = state.all - state.closing <= state.limits.max || state.is_protected(&self.listener);
        if stays || self.closing.swap(true, Ordering::Relaxed) {
            return false;
        }
        state.closing += 1;
        true
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.of.state.lock();
        state.all -= usize::from(!self.is_controller);
        state.closing -= usize::from(*self.closing.get_mut());
        decrement(&mut state.by_ip, &self.source);
        decrement(&mut state.by_listener, &self.listener);
        drop(state);
        self.of.freed.notify_waiters();
    }
}

fn decrement<K: std::hash::Hash + Eq>(counts: &mut HashMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

impl State {
    fn has_free_slot(&self, listener: &str) -> bool {
        let here = self.by_listener.get(listener).copied().unwrap_or(0);
        let limit = self.limits.of_listener.get(listener).map_or(usize::MAX, |of| of.0);
        here < limit && (self.is_protected(listener) || self.all < self.limits.max)
    }

    fn is_protected(&self, listener: &str) -> bool {
        self.limits.protected.as_deref() == Some(listener)
            || self.limits.controller_listeners.contains(listener)
    }

    /// Records a new connection and returns its delay under the broker-wide and listener rates.
    fn pace_ms(&mut self, listener: &Arc<str>, now_ms: f64) -> f64 {
        let rate = self.limits.rate;
        let all_ms = if self.is_protected(listener) { 0.0 } else { self.pace.wait_ms(now_ms, rate) };
        let rate = self.limits.of_listener.get(listener).map_or(i32::MAX, |of| of.1);
        all_ms.max(self.pace_of_listener.entry(listener.clone()).or_default().wait_ms(now_ms, rate))
    }
}

impl ConnectionQuotas {
    /// Creates the quotas of a node that has no connections yet.
    pub fn new(limits: Limits) -> Arc<ConnectionQuotas> {
        let state = State {
            limits,
            all: 0,
            closing: 0,
            by_ip: HashMap::new(),
            by_listener: HashMap::new(),
            pace: RateLimiter::default(),
            pace_of_listener: HashMap::new(),
        };
        Arc::new(ConnectionQuotas {
            state: Mutex::new(state),
            freed: Notify::new(),
            surplus: Notify::new(),
            started: Instant::now(),
        })
    }

    /// Replaces the limits. They apply to new connections; a lower `max.connections` also closes existing
    /// ones.
    pub fn configure(&self, limits: Limits) {
        self.state.lock().limits = limits;
        self.freed.notify_waiters();
        self.surplus.notify_waiters();
    }

    /// Returns the number of open connections per listener.
    pub fn open(&self) -> Vec<(Arc<str>, usize)> {
        let state = self.state.lock();
        state.by_listener.iter().map(|(listener, count)| (listener.clone(), *count)).collect()
    }

    /// Returns a future that completes when the count may exceed the limit. It sees every notification after
    /// this call.
    pub fn surplus(&self) -> Notified<'_> {
        self.surplus.notified()
    }

    /// Waits for a free slot on `listener` and returns the rate limit delay in milliseconds. Only the
    /// listener's accept task may call it.
    pub async fn wait_for_slot(&self, listener: &Arc<str>) -> f64 {
        let now_ms = self.started.elapsed().as_secs_f64() * 1_000.0;
        let wait_ms = self.state.lock().pace_ms(listener, now_ms);
        if wait_ms > 0.0 {
            tokio::time::sleep(Duration::from_secs_f64(wait_ms / 1_000.0)).await;
        }
        loop {
            // Created before the check, so that a slot freed in between is not missed.
            let freed = self.freed.notified();
            if self.state.lock().has_free_slot(listener) {
                return wait_ms;
            }
            freed.await;
        }
    }

    /// Takes a slot for a connection from `ip`.
    ///
    /// # Errors
    /// Returns the per-IP limit if the address has reached it.
    pub fn admit(self: &Arc<Self>, listener: &Arc<str>, ip: IpAddr) -> Result<Permit, usize> {
        let ip = ip.to_canonical();
        let mut state = self.state.lock();
        let is_controller = state.limits.controller_listeners.contains(listener);
        let per_ip = if is_controller { &state.limits.controller_per_ip } else { &state.limits.per_ip };
        let limit = per_ip.limit(&ip);
        let source = (ip, state.is_protected(listener).then(|| listener.clone()));
        if state.by_ip.get(&source).copied().unwrap_or(0) >= limit {
            return Err(limit);
        }
        *state.by_ip.entry(source.clone()).or_default() += 1;
        *state.by_listener.entry(listener.clone()).or_default() += 1;
        state.all += usize::from(!is_controller);
        let crowded = state.all > state.limits.max;
        drop(state);
        if crowded {
            self.surplus.notify_waiters();
        }
        Ok(Permit {
            of: self.clone(),
            source,
            listener: listener.clone(),
            closing: AtomicBool::new(false),
            is_controller,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::{BrokerConfigs, Overrides};

    fn limits(max: usize) -> Limits {
        Limits {
            max,
            per_ip: PerIp { max: 2, of: HashMap::new() },
            controller_per_ip: PerIp { max: 3, of: HashMap::new() },
            rate: i32::MAX,
            of_listener: HashMap::new(),
            protected: None,
            controller_listeners: HashSet::new(),
        }
    }

    fn has_free_slot(admission: &ConnectionQuotas, listener: &str) -> bool {
        admission.state.lock().has_free_slot(listener)
    }

    #[test]
    fn dynamic_limits_do_not_apply_to_controller_listeners() {
        let text = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                    controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n";
        let file = NodeConfig::load("f", text.as_bytes(), &[]).expect("a good file").config;
        let limit = |set: &[(&str, &str)]| {
            let set: Overrides =
                set.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
            let mut configs = BrokerConfigs::new(file.clone());
            assert!(configs.set_dynamic(&set, &Overrides::new()).is_empty());
            let limits = Limits::of(configs.current(), &file);
            ["PLAINTEXT", "CONTROLLER"].map(|listener| limits.of_listener[listener])
        };
        let any = (i32::MAX as usize, i32::MAX);
        assert_eq!(limit(&[("max.connections", "1"), ("max.connection.creation.rate", "2")]), [(1, 2), any]);
        let own = ("listener.name.controller.max.connections", "7");
        assert_eq!(
            limit(&[("max.connections", "1"), own])[1],
            (7, i32::MAX),
            "a listener-specific limit applies"
        );
    }

    #[test]
    fn per_ip_slots_are_limited_and_released() {
        let one: IpAddr = "10.0.0.1".parse().unwrap();
        let two: IpAddr = "10.0.0.2".parse().unwrap();
        let admission = ConnectionQuotas::new(Limits {
            per_ip: PerIp { max: 2, of: HashMap::from([(two, 1)]) },
            ..limits(9)
        });
        let client: Arc<str> = "CLIENT".into();
        let (first, _second) =
            (admission.admit(&client, one).unwrap(), admission.admit(&client, one).unwrap());
        assert!(admission.admit(&client, one).is_err());
        let _third = admission.admit(&client, two).unwrap();
        assert!(admission.admit(&client, two).is_err());
        drop(first);
        assert!(admission.admit(&client, "::ffff:10.0.0.1".parse().unwrap()).is_ok());
    }

    #[test]
    fn clients_cannot_use_up_broker_and_controller_slots() {
        let ip: IpAddr = "10.0.0.1".parse().unwrap();
        let [client, broker, controller] = ["CLIENT", "BROKER", "CONTROLLER"].map(Arc::<str>::from);
        let admission = ConnectionQuotas::new(Limits {
            protected: Some(broker.clone()),
            controller_listeners: HashSet::from([controller.clone()]),
            ..limits(9)
        });
        let mut held = Vec::new();
        for (listener, places) in [(client, 2), (broker, 2), (controller, 3)] {
            held.extend(std::iter::repeat_with(|| admission.admit(&listener, ip)).take(places));
            assert!(admission.admit(&listener, ip).is_err(), "{listener}: all {places} are taken");
        }
        assert!(held.iter().all(Result::is_ok));
    }

    #[test]
    fn listeners_share_slots_except_the_protected_one() {
        let (client, broker): (Arc<str>, Arc<str>) = ("CLIENT".into(), "BROKER".into());
        let admission = ConnectionQuotas::new(Limits {
            of_listener: HashMap::from([(broker.clone(), (2, i32::MAX))]),
            protected: Some(broker.clone()),
            ..limits(2)
        });
        let address = |n: u8| IpAddr::from([10, 0, 0, n]);
        let _held =
            [admission.admit(&client, address(1)).unwrap(), admission.admit(&client, address(2)).unwrap()];
        assert!(!has_free_slot(&admission, "CLIENT") && has_free_slot(&admission, "BROKER"));
        let more =
            [admission.admit(&broker, address(3)).unwrap(), admission.admit(&broker, address(4)).unwrap()];
        assert!(!has_free_slot(&admission, "BROKER"), "the listener's own limit");
        drop(more);
        assert!(has_free_slot(&admission, "BROKER") && !has_free_slot(&admission, "CLIENT"));
        admission.configure(limits(3));
        assert!(has_free_slot(&admission, "CLIENT"));
    }

    #[test]
    fn only_excess_unprotected_connections_are_closed() {
        let (client, broker): (Arc<str>, Arc<str>) = ("CLIENT".into(), "BROKER".into());
        let protected = Some(broker.clone());
        let admission = ConnectionQuotas::new(Limits { protected: protected.clone(), ..limits(9) });
        let address = |n: u8| IpAddr::from([10, 0, 0, n]);
        let own = admission.admit(&broker, address(9)).unwrap();
        let mut held: Vec<Permit> = (1..=4).map(|n| admission.admit(&client, address(n)).unwrap()).collect();
        assert!(!held.iter().any(Permit::must_close));
        admission.configure(Limits { protected, ..limits(3) });
        assert!(!own.must_close(), "the brokers' listener is protected");
        let closed: Vec<bool> = held.iter().map(Permit::must_close).collect();
        assert_eq!(closed, [true, true, false, false]);
        assert!(!held.iter().any(Permit::must_close), "each connection is chosen once");
        drop(held.drain(..2));
        assert!(!held.iter().any(Permit::must_close), "three are left, which is the limit");
        let _second = admission.admit(&broker, address(9)).unwrap();
        assert!(
            held[0].must_close() && !held[1].must_close(),
            "a client connection is closed in favor of a broker"
        );
    }

    #[tokio::test(flavor = "current_thread")]
    async fn full_node_accepts_when_a_slot_is_freed() {
        let client: Arc<str> = "CLIENT".into();
        let admission = ConnectionQuotas::new(limits(1));
        let held = admission.admit(&client, IpAddr::from([10, 0, 0, 1])).unwrap();
        let waiting = tokio::spawn({
            let (admission, client) = (admission.clone(), client.clone());
            async move { admission.wait_for_slot(&client).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        drop(held);
        waiting.await.unwrap();
    }

    #[test]
    fn a_rate_lets_a_burst_through_and_then_holds_back() {
        let mut pace = RateLimiter::default();
        let at_once = (0..200).take_while(|_| pace.wait_ms(50_000.0, 10) == 0.0).count();
        assert_eq!(at_once, 100, "ten seconds' worth");
        let mut now_ms = 60_000.0;
        let mut taken = 0;
        while now_ms < 120_000.0 {
            now_ms += pace.wait_ms(now_ms, 10).max(0.001);
            taken += 1;
        }
        assert!((600..=710).contains(&taken), "{taken} in a minute");
        assert_eq!(pace.wait_ms(now_ms, i32::MAX), 0.0);
        assert_eq!((0..100).map(|_| pace.wait_ms(500_000.0, 0)).fold(0.0, f64::max), LONGEST_WAIT_MS);
    }
}
