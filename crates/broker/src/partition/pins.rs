//! The topics whose leaderships this broker keeps for its whole session when it falls silent.
//!
//! Replacing a leader loses the records that only it has, and Apache Kafka would keep them through a pause of a few seconds. So a topic is
//! *pinned* by its first write with `acks=0` or `acks=1`: the broker adds it to its registration. Until the metadata shows that, `acks=1`
//! waits for the ISR. A pin lasts as long as the process.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_metadata::features;
use ottla_metadata::image::Broker;
use ottla_protocol::messages::broker_registration_request::Feature;
use parking_lot::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

use super::Partition;

/// With more topics than this, all are pinned.
const MAX_TOPICS: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Pins {
    state: Mutex<State>,
    /// Signals a new topic.
    pub(crate) added: Notify,
}

#[derive(Debug, Default)]
struct State {
    topics: BTreeSet<Uuid>,
    /// This broker's registration, if the controller may replace it early.
    registration: Option<Arc<Broker>>,
}

impl Pins {
    /// Requests a pin, and returns whether the controller respects it already.
    fn request(&self, topic: Uuid) -> bool {
        let mut state = self.state.lock();
        if state.topics.len() <= MAX_TOPICS && state.topics.insert(topic) {
            self.added.notify_one();
        }
        state.registration.as_ref().is_none_or(|own| features::is_pinned(own, topic))
    }

    /// Sets this broker's registration, or `None` if the controller never replaces it early.
    pub(crate) fn set_registration(&self, registration: Option<Arc<Broker>>) {
        self.state.lock().registration = registration;
    }

    /// Returns the number of pins that the registration needs. It grows with each change of [`Pins::features`].
    pub(crate) fn needed(&self) -> usize {
        let state = self.state.lock();
        state.registration.as_ref().map_or(0, |_| state.topics.len())
    }

    pub(crate) fn features(&self) -> Vec<Feature> {
        match &self.state.lock().topics {
            topics if topics.len() > MAX_TOPICS => vec![features::pin(None)],
            topics => topics.iter().map(|topic| features::pin(Some(*topic))).collect(),
        }
    }
}

impl Partition {
    /// Requests the pin of this partition's topic, and returns whether it holds.
    pub(super) fn pin(&self) -> bool {
        if !self.is_pinned.load(Ordering::Relaxed) && self.brokers.pins.request(self.topic_id) {
            self.is_pinned.store(true, Ordering::Relaxed);
        }
        self.is_pinned.load(Ordering::Relaxed)
    }
}
