//! A broker rejects a whole batch for one invalid record, which may be that of another request. This finds out whose it was.

use std::collections::HashSet;

use ottla_client::{Delivered, Producer};

use super::{Destination, Record, send};
use crate::error::{Error, INVALID_RECORD, Result};

/// The most attempts for one request. It finds about a hundred invalid records among a thousand.
const MAX_ATTEMPTS: usize = 1_000;
/// A smaller request rarely spans two batches, so that its retry gets a clear result.
const SMALL_REQUEST_BYTES: usize = 32 << 10;

/// What fails for an invalid record.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Blame {
    /// Its request's records in the same batch.
    Request,
    /// Only the record itself.
    Record,
}

pub(super) fn is_rejected(outcome: &Result<Delivered>) -> bool {
    outcome.as_ref().is_err_and(|error| error.code == INVALID_RECORD)
}

/// Returns those of `indexes` that were rejected, and that no written record follows in their partition.
fn resendable(records: &[Record], outcomes: &[Result<Delivered>], indexes: &[usize]) -> Vec<usize> {
    let (mut written, mut found) = (HashSet::new(), Vec::new());
    for &index in indexes.iter().rev() {
        if outcomes[index].is_ok() {
            written.insert(records[index].partition);
        } else if is_rejected(&outcomes[index]) && !written.contains(&records[index].partition) {
            found.push(index);
        }
    }
    found.reverse();
    found
}

/// Sends the rejected records again without those of other requests, and updates their outcomes.
pub(super) async fn resend(
    destination: &Destination<'_>,
    records: &[Record],
    outcomes: &mut [Result<Delivered>],
    blame: Blame,
) -> Result<()> {
    let Destination { call, client, topic, .. } = destination;
    let mut groups = vec![resendable(records, outcomes, &Vec::from_iter(0..records.len()))];
    if records.iter().map(Record::batch_size).sum::<usize>() < SMALL_REQUEST_BYTES {
        for outcome in outcomes.iter_mut().filter(|outcome| is_rejected(outcome)) {
            *outcome = Err(Error::unavailable("the record was in a batch that the broker rejected"));
        }
    }
    let mut idle = client.solo_producer.lock().await;
    // If this request is cancelled, the producer is not put back, because it may still have the records.
    let producer = match idle.take() {
        Some(producer) => producer,
        None => Producer::new(client.cluster.clone(), &call.gateway.clients.properties).await?,
    };
    for _ in 0..MAX_ATTEMPTS {
        let Some(group) = groups.pop() else { break };
        let again = send(&producer, topic, group.iter().map(|index| &records[*index]).collect()).await;
        group.iter().zip(again).for_each(|(index, outcome)| outcomes[*index] = outcome.map_err(Error::from));
        let mut first = resendable(records, outcomes, &group);
        if blame == Blame::Record && group.len() > 1 && !first.is_empty() {
            let second = first.split_off(first.len() / 2);
            groups.extend([second, first].into_iter().filter(|half| !half.is_empty()));
        }
    }
    *idle = Some(producer);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_record_is_sent_again_behind_a_later_one_of_its_partition() {
        let records =
            [0, 1, 0, 0].map(|partition| Record { partition: Some(partition), ..Record::default() });
        let rejected = || Err(Error::new(INVALID_RECORD, ""));
        let outcomes =
            [rejected(), rejected(), Ok(Delivered { partition: 0, offset: 0, timestamp: 0 }), rejected()];
        assert_eq!(resendable(&records, &outcomes, &[0, 1, 2, 3]), [1, 3]);
    }
}
