//! Authorizes [conditional appends](AppendCondition). They are for brokers: any other client's batch is rejected for its base
//! offset, as by Apache Kafka.

use ottla_protocol::messages::ProduceRequestView;
use ottla_records::BatchHeader;
use ottla_security::authorizer::{Access, Operation, Resource};

use super::import;
use crate::audit::BATCH_MARK;
use crate::partition::AppendCondition;
use crate::request::Call;

fn is_broker(access: &Access) -> bool {
    access.authorize(Operation::ClusterAction, Resource::Cluster)
}

fn has_audit_mark(records: &[u8]) -> bool {
    BatchHeader::parse(records).is_ok_and(|header| header.partition_leader_epoch == BATCH_MARK)
}

/// Returns whether a node's audit log has sent the batch.
pub(super) fn is_audit_batch(call: &Call<'_>, records: &[u8]) -> bool {
    has_audit_mark(records) && call.access().is_none_or(|access| is_broker(&access))
}

/// Returns the batch's condition, if it has one and the client may set it.
#[inline]
pub(super) fn condition(call: &Call<'_>, records: &[u8]) -> Option<AppendCondition> {
    AppendCondition::of(records).filter(|_| call.access().is_none_or(|access| is_broker(&access)))
}

/// Makes the checks that [`condition`] and [`import::handle`] will make, so that Open Policy Agent is queried first.
pub(crate) fn check_conditions(call: &Call<'_>, access: &Access) {
    let Ok(request) = call.view::<ProduceRequestView<'_>>() else { return };
    let mut partitions = request.topic_data.iter().flat_map(|topic| topic.partition_data.iter());
    if import::is_import(call, &request) {
        import::may_import(access);
    } else if partitions
        .any(|data| data.records.is_some_and(|it| AppendCondition::of(it).is_some() || has_audit_mark(it)))
    {
        is_broker(access);
    }
}
