//! Fits requests to the versions that an older controller supports: Apache Kafka from 3.3 on.
//!
//! A builder fills in the newest version. The codec drops the fields that the schema marks as ignorable, and rejects any
//! other field that the negotiated version lacks. Those are converted here, because the active controller, and with it
//! the version, can change between two attempts of one request.

#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use ottla_client::{CallError, Peer};
use ottla_metrics::line_budget::LineBudget;
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::{AlterPartitionRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest};
use ottla_protocol::{ApiKey, Listener};
use parking_lot::Mutex;
use tracing::error;

use super::Unavailable;
use crate::lifecycle::clock::wall_ms;

/// The first version of BrokerRegistration in which a feature's lowest level may be 0 (KAFKA-17492).
const LEVEL_ZERO_FROM: i16 = 4;
/// The first versions of BrokerHeartbeat with offline and with cordoned log directories.
const OFFLINE_DIRS_FROM: i16 = 1;
const CORDONED_DIRS_FROM: i16 = 2;
/// The first version of AlterPartition with the broker epochs of the ISR (KIP-903).
const ISR_EPOCHS_FROM: i16 = 3;

/// Omits the optional features for a controller before Kafka 3.9, which has none of them.
pub(super) fn registration(
    request: &BrokerRegistrationRequest,
    version: i16,
) -> Option<BrokerRegistrationRequest> {
    (version < LEVEL_ZERO_FROM).then(|| {
        let mut request = request.clone();
        request.features.retain(|feature| feature.min_supported_version > 0);
        request
    })
}

/// Omits the log directories that the controller cannot record. Its `metadata.version` is then too old for them as well,
/// so the lifecycle does not count a failed directory as reported.
pub(super) fn heartbeat(request: &BrokerHeartbeatRequest, version: i16) -> Option<BrokerHeartbeatRequest> {
    (version < CORDONED_DIRS_FROM).then(|| {
        let mut request = BrokerHeartbeatRequest { cordoned_log_dirs: None, ..request.clone() };
        if version < OFFLINE_DIRS_FROM {
            request.offline_log_dirs.clear();
        }
        request
    })
}

/// Lists the ISR without broker epochs for a controller before Kafka 3.5.
pub(super) fn alter_partition(
    request: &AlterPartitionRequest,
    version: i16,
) -> Option<AlterPartitionRequest> {
    (version < ISR_EPOCHS_FROM).then(|| {
        let mut request = request.clone();
        for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.new_isr = partition.new_isr_with_epochs.drain(..).map(|it| it.broker_id).collect();
        }
        request
    })
}

/// The APIs of the remote controller that this node last sent a request to. Empty before the first.
#[derive(Debug, Default)]
pub(super) struct ControllerApis(Mutex<Vec<ApiVersion>>);

impl ControllerApis {
    pub(super) fn update(&self, apis: &[ApiVersion]) {
        let mut known = self.0.lock();
        if *known != apis {
            *known = apis.to_vec();
        }
    }

    /// Returns the part of the inclusive range `own` that the controller supports too, if any.
    pub(super) fn common(&self, api: ApiKey, own: (i16, i16)) -> Option<(i16, i16)> {
        let known = self.0.lock();
        // A controller does not advertise an API that it serves only inside an Envelope.
        if known.is_empty() || !api.info().on(Listener::Controller) {
            return Some(own);
        }
        let theirs = known.iter().find(|it| it.api_key == api as i16)?;
        Some((own.0.max(theirs.min_version), own.1.min(theirs.max_version))).filter(|(min, max)| min <= max)
    }

    /// Fails unless the controller can read a forwarded request of this version.
    pub(super) fn check(&self, api: ApiKey, version: i16) -> Result<(), Unavailable> {
        let why = || {
            format!("The active controller runs a release without version {version} of {}.", api.name())
                .into()
        };
        self.common(api, (version, version)).map(drop).ok_or_else(|| Unavailable::Unsupported(why()))
    }
}

/// Logs a failure that lies in the message and not in the connection, and returns it. Returns `None` for any other.
pub(super) fn incompatibility(request: &str, to: &Peer, error: &CallError) -> Option<Unavailable> {
    static LINES: LazyLock<LineBudget> = LazyLock::new(|| LineBudget::new(5, 10_000));
    let why = || format!("{request} to controller {} at {}:{}: {error}", to.id, to.host, to.port).into();
    let failure = match error {
        CallError::Unsupported { .. } => Unavailable::Unsupported(why()),
        CallError::Encode(_) | CallError::Decode(_) | CallError::TooLarge { .. } => Unavailable::Codec(why()),
        CallError::Closed(_) | CallError::Timeout(_) => return None,
    };
    if let Some(suppressed) = LINES.spend(wall_ms()) {
        error!(
            "{failure}; the controller is reachable, so check which releases the two nodes run{suppressed}"
        );
    }
    Some(failure)
}
