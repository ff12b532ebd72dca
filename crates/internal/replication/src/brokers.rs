//! Broker registrations from the latest metadata image.

/// A broker's id, as in `node.id`.
pub type BrokerId = i32;
/// The epoch of a broker's registration. It increases each time the broker restarts.
pub type BrokerEpoch = i64;
/// The version of a partition's registration. It increases with every change.
pub type PartitionEpoch = i32;

/// The broker epoch of a follower whose Fetch version is below 15. It is not checked (KIP-903).
pub(crate) const UNKNOWN_BROKER_EPOCH: BrokerEpoch = -1;

/// A registered broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The epoch of its registration.
    pub epoch: BrokerEpoch,
    /// Whether it is fenced: its heartbeats have stopped, or it has not caught up with the metadata yet.
    pub fenced: bool,
    /// Whether it is in controlled shutdown.
    pub shutting_down: bool,
}

/// The brokers of the latest metadata image. Implemented for closures from id to broker.
pub trait Brokers {
    /// Returns the broker with this id, if it is registered.
    fn broker(&self, id: BrokerId) -> Option<Broker>;

    /// Returns the epoch of a broker that is registered and not fenced.
    fn alive_epoch(&self, id: BrokerId) -> Option<BrokerEpoch> {
        self.broker(id).filter(|broker| !broker.fenced).map(|broker| broker.epoch)
    }

    /// Returns the time in ms of a broker's last follower fetch for any partition. Implement it if
    /// [`crate::Leader::follower_fetched`] is called only for the partitions that changed, as with fetch
    /// sessions.
    fn last_fetch_ms(&self, _: BrokerId) -> Option<i64> {
        None
    }
}

impl<F: Fn(BrokerId) -> Option<Broker>> Brokers for F {
    fn broker(&self, id: BrokerId) -> Option<Broker> {
        self(id)
    }
}
