//! GetTelemetrySubscriptions and PushTelemetry (keys 71 and 72): client metrics (KIP-714).

use ottla_base::uuid_text;
use ottla_metrics::telemetry::{ClientMetadata, Push};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequestView,
    PushTelemetryResponse,
};
use ottla_records::Compression;

use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::security::principal::java_address;

/// The accepted compression codecs, in order of preference.
const ACCEPTED: [Compression; 4] =
    [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

pub(crate) fn get_subscriptions(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: GetTelemetrySubscriptionsRequest = call.owned()?;
    let telemetry = &call.services().telemetry;
    let requested = request.client_instance_id;
    let id = if requested.is_nil() { uuid_text::random() } else { requested };
    let subscribed = telemetry.get(call.now_ms(), (id, &call.context.telemetry), || metadata(call));
    call.reply(&match subscribed {
        Ok(subscribed) => GetTelemetrySubscriptionsResponse {
            client_instance_id: id,
            subscription_id: subscribed.id,
            accepted_compression_types: ACCEPTED.map(|codec| codec.id() as i8).to_vec(),
            push_interval_ms: subscribed.interval_ms,
            telemetry_max_bytes: telemetry.most_bytes(),
            delta_temporality: true,
            requested_metrics: subscribed.metrics,
            ..Default::default()
        },
        Err(error) => GetTelemetrySubscriptionsResponse { error_code: error.code(), ..Default::default() },
    })
}

pub(crate) fn push(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: PushTelemetryRequestView<'_> = call.view()?;
    let push = Push {
        id: request.client_instance_id,
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        compression: request.compression_type,
        metrics: request.metrics,
    };
    let pushed =
        call.services().telemetry.push(call.now_ms(), &call.context.telemetry, &push, || metadata(call));
    let error = pushed.err().unwrap_or(ErrorCode::None);
    call.reply(&PushTelemetryResponse { error_code: error.code(), ..Default::default() })
}

/// Returns the client attributes that subscriptions can match.
fn metadata(call: &Call<'_>) -> ClientMetadata {
    let (software_name, software_version) = call.context.telemetry.software();
    let address = call.context.address;
    ClientMetadata {
        client_id: call.head.client_id.map(str::to_owned),
        software_name,
        software_version,
        address: java_address(address.ip()),
        port: address.port().to_string(),
    }
}
