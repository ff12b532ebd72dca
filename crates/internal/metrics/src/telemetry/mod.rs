//! Client metrics (KIP-714): subscriptions, pushed values and forwarding.
//!
//! `ClientMetricsManager` validates the requests. Apache Kafka passes pushed metrics to a plug-in, and hides the two
//! APIs if there is none. Ottla decodes them, exposes them on `/metrics` and can forward them to a collector.

mod client_metrics_manager;
mod connection;
mod last_values;
mod metrics;
mod otlp;
mod subscription;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use ottla_metadata::Image;
use ottla_metadata::image::config::CLIENT_METRICS;
use ottla_protocol::ErrorCode;
use ottla_records::{Compression, DecompressError, Decompressor};
use parking_lot::Mutex;
use tracing::{info, warn};
use uuid::Uuid;

use crate::Count;
use crate::line_budget::{LineBudget, sanitize};
use client_metrics_manager::{ClientMetricsManager, PushingClient};
use last_values::Budget;
use otlp::Malformed;
use subscription::Subscription;

pub use client_metrics_manager::Push;
pub use connection::TelemetryConnection;
pub use subscription::{ClientMetadata, Subscribed};

/// A receiver of pushed OpenTelemetry `MetricsData`. Returns false if it had to drop the push.
type Forward = dyn Fn(Vec<u8>) -> bool + Send + Sync;

/// The reason why a pushed payload cannot be decoded.
#[derive(Debug, thiserror::Error)]
enum Unreadable {
    #[error("{0}; next: a larger telemetry.max.bytes, or fewer metrics in the subscription")]
    TooLarge(DecompressError),
    #[error("{0}")]
    Corrupt(DecompressError),
    #[error("{0}")]
    Malformed(#[from] Malformed),
}

/// The telemetry of this node's clients.
pub struct ClientTelemetry {
    manager: Mutex<ClientMetricsManager>,
    /// `telemetry.max.bytes`
    most_bytes: usize,
    budget: Arc<Budget>,
    lines: Arc<LineBudget>,
    forward: OnceLock<Box<Forward>>,
    connections: AtomicU64,
    counts: Counts,
}

/// Push counters by outcome.
#[derive(Default)]
struct Counts {
    accepted: Count,
    throttled: Count,
    unknown_subscription: Count,
    refused: Count,
    forwarded: Count,
    lost: Count,
}

impl ClientTelemetry {
    /// Creates a receiver that accepts pushes of up to `most_bytes` (`telemetry.max.bytes`).
    pub fn new(most_bytes: i32, lines: Arc<LineBudget>) -> ClientTelemetry {
        let most_bytes = most_bytes.max(0) as usize;
        ClientTelemetry {
            manager: Mutex::new(ClientMetricsManager::new(most_bytes)),
            most_bytes,
            budget: Arc::default(),
            lines,
            forward: OnceLock::new(),
            connections: AtomicU64::new(0),
            counts: Counts::default(),
        }
    }

    /// Forwards all further pushes to `take`. Only the first call has an effect.
    pub fn forward_to(&self, take: Box<Forward>) {
        if self.forward.set(take).is_err() {
            warn!("ignoring a second receiver of client metrics: they are already being forwarded");
        }
    }

    /// `telemetry.max.bytes`
    pub fn most_bytes(&self) -> i32 {
        i32::try_from(self.most_bytes).unwrap_or(i32::MAX)
    }

    /// Reloads the client metrics subscriptions from `image`.
    pub fn subscribe(&self, image: &Image) {
        let own = image.configs.iter().filter(|(resource, _)| resource.kind == CLIENT_METRICS);
        let read = own.filter_map(|(resource, values)| {
            Subscription::read(values)
                // An Apache Kafka node may have accepted a regular expression that only Java supports.
                .map_err(|error| warn!("ignoring the client metrics subscription {}: {error}", resource.name))
                .ok()
        });
        self.manager.lock().subscribe(read.collect());
    }

    /// Returns whether any client metrics subscription exists.
    pub fn has_subscriptions(&self) -> bool {
        self.manager.lock().has_subscriptions()
    }

    /// Handles GetTelemetrySubscriptions.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if the client asks again too soon.
    pub fn get(
        self: &Arc<Self>,
        now_ms: i64,
        (id, connection): (Uuid, &TelemetryConnection),
        client: impl FnOnce() -> ClientMetadata,
    ) -> Result<Subscribed, ErrorCode> {
        let connection = connection.attach(self, id);
        let result = self.manager.lock().get(now_ms, (id, connection), client);
        if result.is_err() {
            self.counts.throttled.add(1);
        }
        result
    }

    /// Handles PushTelemetry.
    ///
    /// # Errors
    /// The error code for the response.
    pub fn push(
        self: &Arc<Self>,
        now_ms: i64,
        connection: &TelemetryConnection,
        push: &Push<'_>,
        client: impl FnOnce() -> ClientMetadata,
    ) -> Result<(), ErrorCode> {
        let connection = connection.attach(self, push.id);
        let pushed = self.manager.lock().push(now_ms, connection, push, client);
        let pushed = pushed.inspect_err(|error| {
            let count = match error {
                ErrorCode::ThrottlingQuotaExceeded => &self.counts.throttled,
                ErrorCode::UnknownSubscriptionId => &self.counts.unknown_subscription,
                _ => &self.counts.refused,
            };
            count.add(1);
        })?;
        if let Err(why) = self.take(now_ms, &pushed, push) {
            self.counts.refused.add(1);
            if let Some(leave) = self.lines.spend(now_ms) {
                let name = sanitize(pushed.client.client_id.as_deref().unwrap_or_default());
                info!(
                    "metrics of the client '{name}' at {} cannot be read: {why}{leave}",
                    pushed.client.address
                );
            }
            return Err(ErrorCode::InvalidRecord);
        }
        self.counts.accepted.add(1);
        Ok(())
    }

    fn take(&self, now_ms: i64, pushed: &PushingClient, push: &Push<'_>) -> Result<(), Unreadable> {
        let mut decompressor = Decompressor::new();
        let codec = push.compression().unwrap_or(Compression::None);
        let data =
            decompressor.decompress(codec, push.metrics, self.most_bytes).map_err(|error| match error {
                DecompressError::TooLarge { .. } => Unreadable::TooLarge(error),
                _ => Unreadable::Corrupt(error),
            })?;
        let mut values = pushed.values.lock();
        values.pushed(now_ms);
        otlp::points(data, |point| values.record(point, &self.budget))?;
        drop(values);
        if let Some(forward) = self.forward.get().filter(|_| !data.is_empty()) {
            let id = pushed.id_text();
            let is_taken = forward(otlp::of_client(data, &pushed.client.attributes(&id))?);
            (if is_taken { &self.counts.forwarded } else { &self.counts.lost }).add(1);
        }
        Ok(())
    }

    /// Handles the close of a connection that client instance `id` used.
    fn disconnected(&self, id: Uuid, connection: u64) {
        self.manager.lock().disconnected(id, connection);
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::Compressor;

    use super::subscription::tests::{client, subscription};
    use super::*;

    /// Builds a compressed message with one unknown field of `size` zeros, whose encoded length is `varint`.
    fn packed(codec: Compression, size: usize, varint: &[u8]) -> Vec<u8> {
        let (mut data, mut out) = ([&[0x7a][..], varint].concat(), Vec::new());
        data.resize(data.len() + size, 0);
        Compressor::new().compress(codec, None, &data, &mut out);
        out
    }

    #[test]
    fn the_size_limit_applies_after_decompression() {
        let telemetry = Arc::new(ClientTelemetry::new(10_000, Arc::new(LineBudget::new(9, 1_000))));
        telemetry.manager.lock().subscribe(vec![subscription(&[("metrics", "a"), ("interval.ms", "5000")])]);
        let (id, connection) = (Uuid::from_u128(7), TelemetryConnection::default());
        let subscription_id = telemetry.get(0, (id, &connection), client).expect("a subscription").id;
        let mut now_ms = 0;
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            let mut push = |metrics: &[u8]| {
                now_ms += 10_000;
                assert!(metrics.len() < 10_000);
                let push =
                    Push { id, subscription_id, is_terminating: false, compression: codec as i8, metrics };
                telemetry.push(now_ms, &connection, &push, client)
            };
            assert_eq!(push(&packed(codec, 1_000, &[0xe8, 0x07])), Ok(()));
            assert_eq!(push(&packed(codec, 100_000, &[0xa0, 0x8d, 0x06])), Err(ErrorCode::InvalidRecord));
        }
    }
}
