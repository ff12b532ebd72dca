//! Limits the consumers on this broker. Each has connections and buffers of its own.

use std::sync::Arc;

use foldhash::HashMap;
use parking_lot::Mutex;

use crate::error::{Error, OVER_LIMIT, Result};
use crate::gateway::Gateway;
use crate::host::Settings;

pub(crate) struct Slots {
    max: usize,
    max_per_principal: usize,
    counts: Mutex<HashMap<String, usize>>,
}

/// The right to one consumer.
pub(super) struct Slot {
    slots: Arc<Slots>,
    principal: String,
}

impl Slots {
    pub(crate) fn new(settings: &Settings) -> Slots {
        Slots {
            max: settings.max_consumers,
            max_per_principal: settings.max_consumers_per_principal,
            counts: Mutex::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.counts.lock().values().sum()
    }

    fn check(&self, principal: &str) -> Result<()> {
        let counts = self.counts.lock();
        let why = if counts.get(principal).is_some_and(|count| *count > self.max_per_principal) {
            format!(
                "{principal} has {} consumers on this broker (ottla.http.max.consumers.per.principal)",
                self.max_per_principal
            )
        } else if counts.values().sum::<usize>() > self.max {
            format!("this broker has {} consumers (ottla.http.max.consumers)", self.max)
        } else {
            return Ok(());
        };
        Err(Error::new(OVER_LIMIT, format!("{why}; delete instances or close streams, or raise the limit")))
    }
}

impl Slot {
    pub(super) fn take(gateway: &Gateway, principal: &str) -> Result<Slot> {
        let slot = Slot::force(gateway, principal);
        if gateway.slots.check(principal).is_err() {
            gateway.bookmarks.clear();
        }
        gateway.slots.check(principal).map(|()| slot)
    }

    /// Ignores the limits, for an instance that another broker has admitted.
    pub(super) fn force(gateway: &Gateway, principal: &str) -> Slot {
        *gateway.slots.counts.lock().entry(principal.to_owned()).or_default() += 1;
        Slot { slots: gateway.slots.clone(), principal: principal.to_owned() }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = self.slots.counts.lock();
        match counts.get_mut(&self.principal) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = counts.remove(&self.principal),
        }
    }
}
