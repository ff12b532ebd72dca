//! WriteTxnMarkers (key 27): appends commit and abort markers to the partitions that this node leads.

use ottla_protocol::messages::WriteTxnMarkersRequest;

use crate::coordinator::write_markers;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The memory that one marker and its result use until the response is sent.
const MARKER_BYTES: usize = 300;

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: WriteTxnMarkersRequest = call.owned()?;
    let topics = request.markers.iter().flat_map(|marker| &marker.topics);
    call.check_name_copies(topics.clone().map(|it| (&*it.name, it.partition_indexes.len())))?;
    call.check_response_size(topics.map(|topic| topic.partition_indexes.len()).sum(), MARKER_BYTES)?;
    let (services, to) = (call.services().clone(), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        to.with(&write_markers(&services.replicas, &services.groups, request).await)
    })))
}
