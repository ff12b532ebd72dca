//! Invariants 12 and 14: ISR and ELR members have all committed records, and every record below a replica's
//! high watermark is committed.

use ottla_metadata::image::Partition as Registered;

use super::hold;
use super::records::Chapter;
use crate::cluster::partition::Partition;

/// Checks a replica on a broker whose current incarnation is registered.
pub fn has_everything(id: i32, partition: &Partition, registered: &Registered, chapter: &Chapter) {
    let member = registered.isr.contains(&id) || registered.elr().contains(&id);
    if !member || chapter.is_open() {
        return;
    }
    let end = partition.log().log_end();
    hold!(
        14,
        end >= chapter.end(),
        "{id} is in ISR {:?} or ELR {:?} of {} but ends at {end}, below the committed offset {}",
        registered.isr,
        registered.elr(),
        partition.key.1,
        chapter.end()
    );
}

/// Checks that a replica's log below its high watermark equals the committed log.
pub fn is_prefix(id: i32, partition: &Partition, chapter: &Chapter) {
    let high_watermark = partition.log().high_watermark();
    if chapter.had_unclean_election() {
        return;
    }
    let known = chapter.end();
    hold!(
        12,
        high_watermark <= known,
        "{id} has high watermark {high_watermark}, above the committed offset {known}"
    );
    if partition.is_compared {
        chapter.same(partition.log(), high_watermark, 12);
    }
}
