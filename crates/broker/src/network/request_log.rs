//! Kafka's request log (`kafka.request.logger`) and the slow-request log. Both write one JSON object per request.

use ottla_metrics::line_budget::sanitize;
use ottla_metrics::network::PhaseTimes;
use serde_json::{Value, json};
use tracing::{Level, debug, enabled, warn};

use super::request_timer::TimedRequest;
use super::schema_walk;
use crate::config::loggers::SLOW_REQUEST_LOGGER;
use crate::reply::{Reply, ReplyTo};
use crate::request::thread::NetThread;
use crate::request::{Call, RequestContext};

const REQUEST_LOGGER: &str = "kafka.request.logger";

/// Kafka's names for [`PhaseTimes`].
const PHASE_FIELDS: [&str; 6] =
    ["totalTimeMs", "requestQueueTimeMs", "localTimeMs", "remoteTimeMs", "responseQueueTimeMs", "sendTimeMs"];

/// A request and its response as JSON, without secrets and records.
pub(super) struct LoggedBodies {
    request: String,
    response: String,
}

impl LoggedBodies {
    pub(super) fn of_request(call: &Call<'_>) -> LoggedBodies {
        let request = schema_walk::request_json(call.api(), call.version(), call.body).to_string();
        LoggedBodies { request, response: "\"\"".to_owned() }
    }

    pub(super) fn set_response(&mut self, to: ReplyTo, reply: &Reply) {
        self.response = schema_walk::response_json(to, reply).to_string();
    }

    pub(super) fn len(&self) -> usize {
        self.request.len() + self.response.len()
    }
}

pub(super) fn is_enabled() -> bool {
    enabled!(target: REQUEST_LOGGER, Level::DEBUG)
}

/// Logs a completed request if the request log is enabled, and also if it was slow.
pub(super) fn log(
    thread: &NetThread,
    context: &RequestContext,
    client_id: &str,
    request: &TimedRequest,
    times: PhaseTimes,
) {
    let summary = || summary(thread, context, client_id, request.to, times).to_string();
    if let Some(LoggedBodies { request, response }) = request.bodies.as_deref() {
        let summary = summary();
        let open = summary.strip_suffix('}').unwrap_or(&summary);
        debug!(target: REQUEST_LOGGER, "Completed request:{open},\"request\":{request},\"response\":{response}}}");
    }
    let [total, _, _, remote, ..] = times;
    if thread.services.config.is_slow_request(total - remote.min(request.max_wait))
        && let Some(suppressed) = thread.services.network.slow_lines.spend(thread.now_ms())
    {
        warn!(target: SLOW_REQUEST_LOGGER, "Slow request:{}{suppressed}", summary());
    }
}

fn summary(
    thread: &NetThread,
    context: &RequestContext,
    client_id: &str,
    to: ReplyTo,
    times: PhaseTimes,
) -> Value {
    let (name, version) = context.telemetry.software();
    let config = thread.services.config.peek();
    let listener = config.listeners.bound.iter().find(|it| *it.name == *context.listener_name);
    let mut summary = json!({
        "requestHeader": {
            "requestApiKey": to.api as i16,
            "requestApiVersion": to.version,
            "correlationId": to.correlation_id,
            "clientId": sanitize(client_id),
            "requestApiKeyName": constant_name(to.api.name()),
        },
        "connection": context.address.to_string(),
        "securityProtocol": listener.map(|it| it.protocol.name()),
        "principal": sanitize(&context.principal_text()),
        "listener": *context.listener_name,
        "clientInformation": { "softwareName": sanitize(&name), "softwareVersion": sanitize(&version) },
    });
    for (field, time) in PHASE_FIELDS.into_iter().zip(times) {
        summary[field] = json!(time.as_micros() as f64 / 1000.0);
    }
    summary
}

/// Converts `ListOffsets` to `LIST_OFFSETS`, as in Kafka's `ApiKeys`.
fn constant_name(name: &str) -> String {
    let mut constant = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !constant.is_empty() {
            constant.push('_');
        }
        constant.push(letter.to_ascii_uppercase());
    }
    constant
}
