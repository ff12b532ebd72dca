//! Reads a replica's batches for the checks. Those that a fault has damaged come from the file's former content.

use std::collections::BTreeMap;

use ottla_log::{Log, ReadUpTo};
use ottla_records::{Batch, BatchIter};

use crate::cluster::damage::{read_whole, try_read};
use crate::cluster::partition::Partition;
use crate::cluster::segment_damage::Original;

/// The batches that a log should have.
#[derive(Debug, Clone, Copy)]
pub struct Stored<'a> {
    pub log: &'a Log,
    original: Option<&'a Original>,
}

impl<'a> From<&'a Log> for Stored<'a> {
    fn from(log: &'a Log) -> Stored<'a> {
        Stored { log, original: None }
    }
}

impl<'a> From<&'a Partition> for Stored<'a> {
    fn from(partition: &'a Partition) -> Stored<'a> {
        Stored { log: partition.log(), original: partition.original.as_deref() }
    }
}

impl Stored<'_> {
    /// Visits the batches that have an offset between `from` and `to`.
    pub fn each(self, from: i64, to: i64, mut see: impl FnMut(&Batch<'_>)) {
        let mut at = from.max(self.log.local_log_start());
        if self.original.is_some() || self.log.is_damaged() {
            return self.each_of_damaged(at, to, see);
        }
        while at < to {
            let read = self.log.read(at, 1 << 20, true, ReadUpTo::LogEnd);
            let bytes = read.ok().and_then(|read| read.slice.to_vec().ok());
            let (bytes, before) = (bytes.expect("invariant 17 broken: a log cannot be read"), at);
            for batch in BatchIter::verified(&bytes).map_while(Result::ok) {
                at = batch.header().next_offset();
                if at > from && batch.header().base_offset < to {
                    see(&batch);
                }
            }
            assert!(at > before, "invariant 22 broken: no whole batch at {before}");
        }
    }

    fn each_of_damaged(self, from: i64, to: i64, mut see: impl FnMut(&Batch<'_>)) {
        let path = |(base, _)| self.log.path().join(format!("{base:020}.log"));
        let files = self.log.segments().filter_map(|it| try_read(&**self.log.dir().disk(), &path(it)).ok());
        let files: Vec<Vec<u8>> =
            files.chain(self.original.and_then(|it| read_whole(&*it.file).ok())).collect();
        let original: BTreeMap<usize, Batch<'_>> =
            valid_batches(self.original.map_or(&[][..], |it| &it.bytes)).collect();
        // No CRC covers the base offset, so a fault can leave a valid batch with another one.
        let is_moved = |(position, batch): &(usize, Batch<'_>)| {
            let (now, former) = (batch.header(), original.get(position).map(Batch::header));
            former.is_some_and(|it| it.crc == now.crc && it.base_offset != now.base_offset)
        };
        let stored = files.iter().flat_map(|file| valid_batches(file)).filter(|it| !is_moved(it));
        let mut batches = BTreeMap::new();
        for batch in stored.map(|(_, batch)| batch).chain(original.values().copied()) {
            let header = batch.header();
            let is_wanted = header.next_offset() > from && header.base_offset < to.min(self.log.log_end());
            if is_wanted && self.log.epoch_at(header.last_offset()) == Some(header.partition_leader_epoch) {
                batches.insert(header.base_offset, batch);
            }
        }
        batches.values().for_each(&mut see);
    }
}

/// Returns the batches with a valid CRC and their positions, wherever they are in `bytes`.
fn valid_batches(bytes: &[u8]) -> impl Iterator<Item = (usize, Batch<'_>)> {
    let mut next = 0;
    std::iter::from_fn(move || {
        while next < bytes.len() {
            let (position, batch) = (next, BatchIter::verified(&bytes[next..]).next().and_then(Result::ok));
            next += batch.as_ref().map_or(1, |batch| batch.bytes().len());
            if let Some(batch) = batch {
                return Some((position, batch));
            }
        }
        None
    })
}
