//! Client quota enforcement (KIP-13, KIP-124, KIP-219). When a response is ready, the request's usage is
//! recorded, `throttle_time_ms` is set in the response, and the connection is muted for that long. If no
//! quota is configured, the cost is one atomic load.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use ottla_protocol::{ApiKey, Listener};
use ottla_quota::channel::Quotas;

use super::forwarding;
use crate::reply::{CloseReason, Outcome, Pending, Reply, ReplyTo};
use crate::request::thread::NetThread;
use crate::request::{Call, RequestContext};

/// Handles one request and applies the client's quotas to it.
pub(crate) fn serve(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let (thread, context) = (call.thread, call.context);
    if thread.services.quotas.generation() == 0 {
        return forwarding::serve(call);
    }
    let started = Instant::now();
    let outcome = forwarding::serve(call)?;
    let thread_time = started.elapsed();
    let client_quotas = match context.listener {
        Listener::Broker => {
            let (user, client_id) = (&context.principal.name, call.head.client_id.unwrap_or_default());
            context.channel.quotas(&thread.services.quotas, user, client_id)
        }
        Listener::Controller => None,
    };
    if client_quotas.is_none() && !has_mutation_quota(call.api()) {
        return Ok(outcome);
    }
    let (thread, context, to) = (thread.clone(), context.clone(), call.reply_to());
    let mut usage =
        RequestUsage { thread, context, to, client_quotas, produce_throttle_ms: 0.0, thread_time };
    if call.api() == ApiKey::Produce {
        usage.record_produce(call.frame().len());
    }
    Ok(match outcome {
        Outcome::Reply(reply) => Outcome::Reply(usage.throttle(reply)?),
        Outcome::Delayed(pending) => Outcome::Delayed(usage.throttle_when_ready(pending)),
        Outcome::Exclusive(pending) => Outcome::Exclusive(usage.throttle_when_ready(pending)),
        Outcome::NoResponse => {
            // As in Kafka, a request without a response (acks=0) is exempt from the request time quota.
            usage.thread_time = Duration::ZERO;
            let throttle_ms = usage.record(0);
            usage.mute(throttle_ms);
            Outcome::NoResponse
        }
    })
}

/// Returns whether the API is subject to the controller mutation quota, for which the controller sets the
/// throttle time.
fn has_mutation_quota(api: ApiKey) -> bool {
    matches!(api, ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions)
}

/// The quota usage of one request.
struct RequestUsage {
    thread: Arc<NetThread>,
    context: Arc<RequestContext>,
    to: ReplyTo,
    client_quotas: Option<Arc<Quotas>>,
    /// The throttle time that the bytes of a Produce request have caused.
    produce_throttle_ms: f64,
    /// Network thread time spent on the request.
    thread_time: Duration,
}

impl RequestUsage {
    /// Records a Produce request and mutes the connection at once, because further ones are appended while it waits.
    fn record_produce(&mut self, bytes: usize) {
        let Some(quota) = self.client_quotas.as_ref().and_then(|quotas| quotas.produce.as_ref()) else {
            return;
        };
        self.produce_throttle_ms = quota.spend(bytes as f64, self.thread.services.quotas.now_ms());
        self.mute(self.produce_throttle_ms as i32);
    }

    fn throttle_when_ready(mut self, mut pending: Pending) -> Pending {
        Box::pin(async move {
            let reply = poll_fn(|cx| -> Poll<_> {
                let started = Instant::now();
                let polled = pending.as_mut().poll(cx);
                self.thread_time += started.elapsed();
                polled
            });
            let reply = reply.await?;
            self.throttle(reply)
        })
    }

    /// Records the usage, sets `throttle_time_ms` in the response and mutes the connection.
    fn throttle(&self, reply: Reply) -> Result<Reply, CloseReason> {
        let quota_ms = self.record(reply.size());
        let (quota_ms, response_ms) = match self.to.api {
            // Fetch decides on throttling before it builds the response, which is empty if throttled.
            ApiKey::Fetch => (0, reply.throttle_time_ms(self.to)),
            api if has_mutation_quota(api) => (quota_ms, reply.throttle_time_ms(self.to)),
            _ => (quota_ms, 0),
        };
        self.mute(quota_ms.max(response_ms));
        if quota_ms > response_ms { reply.with_throttle_time(self.to, quota_ms) } else { Ok(reply) }
    }

    /// Records the usage, given the size of the response, and returns the throttle time in milliseconds.
    fn record(&self, response_bytes: usize) -> i32 {
        let Some(client_quotas) = &self.client_quotas else { return 0 };
        let now_ms = self.thread.services.quotas.now_ms();
        let (bytes, by_bytes) = match (self.to.api, &client_quotas.fetch) {
            (ApiKey::Produce, _) => (client_quotas.produce.as_ref(), self.produce_throttle_ms),
            // The member has already acquired the records, so they are returned and the throttling follows.
            (ApiKey::ShareFetch, Some(quota)) => (Some(quota), quota.spend(response_bytes as f64, now_ms)),
            _ => (None, 0.0),
        };
        // Inter-broker requests are exempt from the request time quota.
        let is_exempt = self.thread_time.is_zero() || self.to.api == ApiKey::WriteTxnMarkers;
        let time = client_quotas.request.as_ref().filter(|_| !is_exempt);
        let percent = self.thread_time.as_secs_f64() * 100.0;
        let by_time = time.map_or(0.0, |quota| quota.spend(percent, now_ms).min(quota.window_ms()));
        let throttle_ms = by_bytes.max(by_time);
        if throttle_ms > 0.0
            && self.to.api != ApiKey::Fetch
            && let Some(quota) = if by_bytes > by_time { bytes } else { time }
        {
            quota.record_throttle_time(throttle_ms, now_ms);
        }
        throttle_ms as i32
    }

    fn mute(&self, throttle_ms: i32) {
        if throttle_ms > 0 {
            self.context.channel.mute(throttle_ms);
        }
    }
}
