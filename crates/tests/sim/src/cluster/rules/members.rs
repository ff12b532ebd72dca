//! Invariants 12 and 14: ISR and ELR members have all committed records, and every record below a replica's
//! high watermark is committed. Their log start offsets are checked too (70 and 71).

use ottla_metadata::image::Partition as Registered;

use super::hold;
use super::records::PartitionHistory;
use crate::cluster::partition::Partition;

/// Checks a replica on a broker whose current incarnation is registered.
pub fn has_everything(id: i32, partition: &Partition, registered: &Registered, history: &PartitionHistory) {
    // Without ELR, the last member stays in the ISR even after a crash. It is checked when it is elected.
    let member = (registered.isr.contains(&id) && registered.has_leader()) || registered.elr().contains(&id);
    if !member || history.is_open() {
        return;
    }
    let end = partition.log().log_end();
    hold!(
        14,
        end >= history.end(),
        "{id} is in ISR {:?} or ELR {:?} of {} but ends at {end}, below the committed offset {}",
        registered.isr,
        registered.elr(),
        partition.key.1,
        history.end()
    );
    history.check_start(partition.log());
    // A member of the ELR applies a recorded deletion when it is elected, which puts it in the ISR first.
    let is_elected = registered.leader == id && partition.replica.leader_epoch() < registered.leader_epoch;
    if registered.isr.contains(&id) && !is_elected {
        history.deletions.check_deleted(partition.log());
    }
}

/// Checks that a replica's log below its high watermark equals the committed log.
pub fn is_prefix(id: i32, partition: &Partition, history: &PartitionHistory) {
    let high_watermark = partition.log().high_watermark();
    if !history.is_compared(partition) {
        return;
    }
    let known = history.highest_watermark();
    hold!(
        12,
        high_watermark <= known,
        "{id} has high watermark {high_watermark}, above the committed offset {known}"
    );
    history.same(partition, high_watermark.min(history.end()), 12);
}
