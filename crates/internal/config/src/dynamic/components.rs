//! Component-specific validation of dynamic updates (Kafka's `BrokerReconfigurable` and
//! `ListenerReconfigurable` implementations).

use crate::endpoint::Listener;
use crate::key::Update;
use crate::keys::{listener_base, node_key};
use crate::node::NodeConfig;
use crate::node::plugins::CRUISE_CONTROL_CLASS;
use crate::topic::Overrides;
use crate::value::Value;

use super::{CLUSTER_LISTENER_KEYS, STORES};

/// Connection limits. A limit of 0 would block the connection needed to revert it.
const QUOTAS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

/// Thread pools: a change may at most halve or double them.
const POOLS: [&str; 8] = [
    "background.threads",
    "num.io.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// The default JMX reporter. Cruise Control's is the only other reporter class that is accepted.
const REPORTER: &str = "org.apache.kafka.common.metrics.JmxReporter";

/// Rejects a connection limit that would lock out all clients.
pub(super) fn admits_connections(name: &str, value: &str) -> Result<(), String> {
    let base = listener_base(name).unwrap_or(name);
    let is_closed = QUOTAS.contains(&base) && value.trim().parse::<i64>().is_ok_and(|limit| limit <= 0);
    if is_closed { Err(format!("Invalid {base} {}", value.trim())) } else { Ok(()) }
}

/// Validates the change from `now` to `next`; `after` holds the new values of the updated level.
pub(super) fn check(now: &NodeConfig, next: &NodeConfig, after: &Overrides) -> Result<(), String> {
    for (name, value) in after.iter().filter(|(name, _)| QUOTAS.contains(&name.as_str())) {
        admits_connections(name, value)?;
    }
    // Only existing listeners have connection limits and threads to validate.
    for listener in now.listeners.brokers() {
        let of = |config: &NodeConfig, key: &str| match config
            .settings()
            .value_for_listener(&listener.name, key)
        {
            Ok(Some(Value::Integer(value))) => value,
            _ => 0,
        };
        for key in QUOTAS {
            let limit = of(next, key);
            if limit <= 0 && limit != of(now, key) {
                return Err(format!("Invalid {key} {limit}"));
            }
        }
        let threads = "num.network.threads";
        pool(threads, of(now, threads), of(next, threads))?;
    }
    for key in POOLS {
        pool(key, now.settings().long(key), next.settings().long(key))?;
    }
    cleaners(now.settings().int("log.cleaner.threads"), next.settings().int("log.cleaner.threads"))?;
    reporters(now, next)?;
    listeners(now, next)
}

fn pool(key: &str, old: i64, new: i64) -> Result<(), String> {
    let why = if new == old {
        return Ok(());
    } else if new <= 0 {
        "value should be at least 1".to_owned()
    } else if new < old / 2 {
        format!("value should be at least half the current value {old}")
    } else if new > old * 2 {
        format!("value should not be greater than double the current value {old}")
    } else {
        return Ok(());
    };
    Err(format!("Dynamic thread count update validation failed for {key}={new}, {why}"))
}

fn cleaners(old: i32, new: i32) -> Result<(), String> {
    if new == old {
        return Ok(());
    }
    if new < 1 {
        return Err("Log cleaner threads should be at least 1".to_owned());
    }
    if new < old / 2 {
        return Err(format!(
            "Log cleaner threads cannot be reduced to less than half the current value {old}"
        ));
    }
    if i64::from(new) > i64::from(old) * 2 {
        return Err(format!(
            "Log cleaner threads cannot be increased to more than double the current value {old}"
        ));
    }
    Ok(())
}

fn reporters(now: &NodeConfig, next: &NodeConfig) -> Result<(), String> {
    let of = |config: &NodeConfig| config.settings().list("metric.reporters");
    let new = of(next);
    if new == of(now) || new.iter().all(|class| class == REPORTER || class == CRUISE_CONTROL_CLASS) {
        return Ok(());
    }
    Err("Validation of dynamic config update of Set(metric.reporters) failed with class class \
         kafka.server.DynamicMetricsReporters"
        .to_owned())
}

/// Validates a listener update. Listeners may be added or removed, but advertised ones must remain, and an
/// existing listener keeps its security protocol and its listener-prefixed settings.
fn listeners(now: &NodeConfig, next: &NodeConfig) -> Result<(), String> {
    let names = |list: &[Listener]| {
        format!(
            "Set({})",
            list.iter().map(|l| format!("ListenerName({})", l.name)).collect::<Vec<_>>().join(", ")
        )
    };
    let (old, new) = (&now.listeners, &next.listeners);
    if !old
        .advertised
        .iter()
        .all(|advertised_entry| new.bound.iter().any(|bound| bound.name == advertised_entry.name))
    {
        let (advertised_entry, bound) = (names(&old.advertised), names(&new.bound));
        return Err(format!(
            "Advertised listeners '{advertised_entry}' must be a subset of listeners '{bound}'"
        ));
    }
    let moves = changes_shared_listener_key(now, next);
    for listener in &new.bound {
        let Some(before) = old.bound.iter().find(|before| before.name == listener.name) else { continue };
        if moves && fixed(now, &listener.name) != fixed(next, &listener.name) {
            return Err(format!(
                "Configs cannot be updated dynamically for existing listener ListenerName({}), restart broker or create \
                 a new listener for update",
                listener.name
            ));
        }
        if before.protocol != listener.protocol {
            return Err(format!(
                "Security protocol cannot be updated for existing listener ListenerName({})",
                listener.name
            ));
        }
    }
    Ok(())
}

/// Returns whether a key shared by all listeners changes. Listener-prefixed keys are not considered.
fn changes_shared_listener_key(now: &NodeConfig, next: &NodeConfig) -> bool {
    let of_listeners = |name: &str| {
        let per_broker = node_key(name).is_some_and(|key| key.update == Update::PerBroker);
        (per_broker && name != "cordoned.log.dirs") || CLUSTER_LISTENER_KEYS.contains(&name)
    };
    let differs = |a: &NodeConfig, b: &NodeConfig| {
        a.settings()
            .iter()
            .any(|(name, set)| of_listeners(name) && b.settings().raw(name) != Some(&set.value))
    };
    differs(now, next) || differs(next, now)
}

/// Returns the listener-prefixed settings that are fixed once the listener has started.
fn fixed<'a>(config: &'a NodeConfig, listener: &str) -> Vec<(&'a str, &'a str)> {
    let prefix = format!("listener.name.{}.", listener.to_lowercase());
    let own = config.settings().iter().filter_map(|(name, set)| Some((name.strip_prefix(&prefix)?, set)));
    own.filter(|(key, _)| !STORES.contains(key) && !CLUSTER_LISTENER_KEYS.contains(key))
        .map(|(key, set)| (key, set.value.as_str()))
        .collect()
}
