//! Rejects records while the storage limit of Strimzi's quota plug-in stops producers.
//!
//! Replication, committed offsets and transaction markers do not use Produce, so the limit never applies to them.

use ottla_metadata::image::ConfigResource;

use crate::metadata::topic_names;
use crate::partition::AppendRejection;
use crate::request::Call;
use crate::services::Services;

/// How long the connection of a producer with `acks=0` is not read after each request.
const PAUSE_MS: i32 = 10_000;

/// Returns the retriable error for this client's records, if they are stopped. A producer with `acks=0` would not retry, so it
/// is slowed down instead.
#[inline]
pub(super) fn rejection(call: &Call<'_>, topic: &str, acks: i16) -> Option<AppendRejection> {
    let services = call.services();
    if !services.quotas.stops_producer(&call.context.principal.name) || is_written_by_brokers(services, topic)
    {
        return None;
    }
    if acks == 0 {
        call.context.channel.mute(PAUSE_MS);
        return None;
    }
    services.quotas.storage_notice().map(AppendRejection::Full)
}

/// Tiered storage and Cruise Control need their topics to free the volume, and a rejected dead letter would be lost.
#[cold]
fn is_written_by_brokers(services: &Services, topic: &str) -> bool {
    // The stored value, because parsing a topic's whole configuration is too slow for each retried batch.
    let image = services.metadata.image();
    let stored = image.configs.of(&ConfigResource::topic(topic));
    let takes_dead_letters = stored.and_then(|stored| stored.get("errors.deadletterqueue.group.enable"));
    topic_names::is_needed_to_free_space(topic)
        || services.config.peek().cruise_control_topic() == Some(topic)
        || takes_dead_letters.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
