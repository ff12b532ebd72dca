//! Checks a point against the truth of the source (invariants 75 to 77).

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_import::Point;

use super::World;
use super::source::{ACCOUNTS, Batch, Kind, TABLE, committed};
use super::workload::PIPELINES;

fn number(bytes: &[u8]) -> i64 {
    i64::from_be_bytes(bytes.try_into().expect("SIM: a number has eight bytes"))
}

/// Returns each key and value of the batches as numbers.
fn numbers<'a>(batches: &'a [&'a Batch]) -> impl Iterator<Item = (i64, i64)> + 'a {
    let records = batches.iter().flat_map(|batch| &batch.records);
    records.map(|(_, (key, value))| (number(key), value.as_deref().map_or(0, number)))
}

/// Returns the latest value of each key, with its offset.
pub fn table<'a>(
    records: impl Iterator<Item = &'a (i64, (Bytes, Option<Bytes>))>,
) -> BTreeMap<Bytes, (i64, Bytes)> {
    let mut table = BTreeMap::new();
    for (offset, (key, value)) in records {
        match value {
            Some(value) => table.insert(key.clone(), (*offset, value.clone())),
            None => table.remove(key),
        };
    }
    table
}

impl World {
    /// Checks a new point, whose survey began at `began`.
    pub(super) fn check_point(&self, point: &Point, began: i64) {
        let mut visible: Vec<Vec<&Batch>> = Vec::new();
        for (at, log) in self.source.logs.iter().enumerate() {
            let id = &log.id;
            let Some(cut) = point.partition(&id.topic, id.index) else {
                visible.push(Vec::new());
                continue;
            };
            let end = cut.end_offset;
            let is_boundary = log.truth_from(end).first().map_or(log.end(), |batch| batch.base) == end;
            assert!(is_boundary, "invariant 75 broken: the cut of {id} at {end} is not between two batches");
            let before = self.points.last().and_then(|it| it.partition(&id.topic, id.index));
            assert!(
                before.is_none_or(|it| it.end_offset <= end && it.log_start <= cut.log_start),
                "invariant 75 broken: the cut of {id} goes back from {before:?} to {cut:?}"
            );
            let batches = committed(&log.truth, end, &cut.commits);
            if *id.topic == *TABLE {
                let copied = committed(self.copy[at].values(), end, &cut.commits);
                let state = |batches: &[&Batch]| table(batches.iter().flat_map(|batch| &batch.records));
                assert!(
                    state(&copied) == state(&batches),
                    "invariant 77 broken: the copy of {id} has other values at {end} than the source had"
                );
            }
            visible.push(batches);
        }
        self.check_transactions(point, &visible, began);
        self.check_pipelines(point, &visible);
    }

    fn check_transactions(&self, point: &Point, visible: &[Vec<&Batch>], began: i64) {
        let mut counts = vec![0; self.transactions.len()];
        for batch in visible.iter().flatten() {
            if let Kind::Transactional(number) = batch.kind {
                counts[number] += 1;
            }
        }
        // A transaction is whole if it has its batches in the topics that the point does not leave out.
        let mut left_out = vec![0; self.transactions.len()];
        let logs = self.source.logs.iter().filter(|log| point.left_out.contains_key(&*log.id.topic));
        for batch in logs.flat_map(|log| &log.truth) {
            if let Kind::Transactional(number) = batch.kind {
                left_out[number] += 1;
            }
        }
        for (number, (transaction, count)) in self.transactions.iter().zip(counts).enumerate() {
            let is_whole = transaction.is_prepared && count + left_out[number] == transaction.batches;
            let may_be_absent = transaction.committed_at.is_none_or(|at| at >= began);
            assert!(
                is_whole || (count == 0 && may_be_absent),
                "invariant 75 broken: the point commits {count} batches of transaction {number}, {transaction:?}: {:?}",
                self.places_of(number)
            );
        }
        let accounts = self.source.partitions(ACCOUNTS);
        let sum: i64 =
            accounts.iter().flat_map(|log| numbers(&visible[*log])).map(|(_, amount)| amount).sum();
        assert!(sum == 0, "invariant 75 broken: the accounts add up to {sum}");
    }

    fn places_of(&self, transaction: usize) -> Vec<String> {
        let batches = self.source.logs.iter().flat_map(|log| log.truth.iter().map(move |batch| (log, batch)));
        let own = batches.filter(|(_, batch)| batch.kind == Kind::Transactional(transaction));
        own.map(|(log, batch)| format!("{:?} {}@{}", batch.producer, log.id, batch.base)).collect()
    }

    fn check_pipelines(&self, point: &Point, visible: &[Vec<&Batch>]) {
        for pipeline in PIPELINES {
            let group = pipeline.output;
            let offsets = point.groups.get(group).and_then(|topics| topics.get(pipeline.input));
            let mut consumed = Vec::new();
            for (index, log) in (0..).zip(self.source.partitions(pipeline.input)) {
                let offset = offsets.and_then(|it| it.get(&index)).map_or(0, |it| it.offset);
                let end = point.partition(pipeline.input, index).map_or(0, |it| it.end_offset);
                assert!(
                    offset <= end,
                    "invariant 76 broken: group {group} is at {offset}, after the end {end}"
                );
                let records = visible[log].iter().flat_map(|batch| &batch.records);
                consumed.extend(records.map(|(at, _)| (log as i64, *at)).take_while(|(_, at)| *at < offset));
            }
            let outputs = self.source.partitions(pipeline.output);
            let mut written: Vec<_> = outputs.iter().flat_map(|log| numbers(&visible[*log])).collect();
            written.sort_unstable();
            consumed.sort_unstable();
            if consumed == written {
                continue;
            }
            let skipped = consumed.iter().find(|it| written.binary_search(it).is_err());
            assert!(skipped.is_none(), "invariant 76 broken: group {group} skips the record {skipped:?}");
            assert!(
                !pipeline.is_exactly_once,
                "invariant 76 broken: {group} has output for {:?}, which is twice there, absent or after {offsets:?}",
                written.iter().find(|it| consumed.binary_search(it).is_err())
            );
        }
    }
}
