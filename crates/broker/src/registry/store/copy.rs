//! The registry's state with its position in the log, and the conversions between its records and batches.

use bytes::Bytes;
use ottla_records::{BatchBuilder, Compression, Decompressor, Entry, EntryError, NewRecord};
use ottla_registry::consistency::{Failure, Position, Proposal, Reply, digest};
use ottla_registry::{Authorizer, Decision, Registry, Request, Response};

use crate::lifecycle::clock::wall_ms;
use crate::partition::AppendCondition;

/// Larger batches are compressed, so that large schemas fit into `max.message.bytes`.
const COMPRESS_FROM_BYTES: usize = 16 << 10;
const MAX_DECOMPRESSED_BYTES: usize = 128 << 20;

pub(super) struct LocalCopy {
    pub(super) registry: Registry,
    pub(super) position: Position,
}

/// A decision, with its records as a conditional batch.
pub(super) struct Prepared {
    pub(super) response: Response,
    /// `None` if there are no records.
    pub(super) proposal: Option<Proposal>,
    pub(super) batch: Bytes,
    /// The response to a read of what the records replace, or nothing.
    pub(super) before: Bytes,
}

struct Unrestricted;

impl Authorizer for Unrestricted {
    fn allows(&self, _: ottla_registry::Operation, _: Option<&str>) -> bool {
        true
    }
}

impl LocalCopy {
    pub(super) fn new(registry: Registry) -> LocalCopy {
        LocalCopy { registry, position: Position::START }
    }

    pub(super) fn prepare(&self, request: &Request, authorizer: &dyn Authorizer) -> Prepared {
        let mut prepared = self.encode(self.registry.decide(request, authorizer, wall_ms()));
        if let Some(read) = prepared.proposal.and_then(|_| request.reading_back()) {
            let before = self.registry.decide(&read, &Unrestricted, wall_ms()).response;
            prepared.before = if before.status == 200 { before.body } else { Bytes::new() };
        }
        prepared
    }

    pub(super) fn prepare_repair(&self) -> Prepared {
        self.encode(self.registry.repair())
    }

    fn encode(&self, decision: Decision) -> Prepared {
        let now_ms = wall_ms();
        let proposal = Proposal::of(&decision, self.position);
        if proposal.is_none() {
            return Prepared {
                response: decision.response,
                proposal,
                batch: Bytes::new(),
                before: Bytes::new(),
            };
        }
        let records = decision.records.iter();
        let size: usize = records.map(|it| it.key.len() + it.value.as_ref().map_or(0, Vec::len)).sum();
        // Every client that another registry may use reads gzip.
        let codec = if size < COMPRESS_FROM_BYTES { Compression::None } else { Compression::Gzip };
        let mut builder = BatchBuilder::new(0).compression(codec, None);
        for record in &decision.records {
            builder.append(&NewRecord::new(now_ms, Some(&record.key), record.value.as_deref()));
        }
        let mut batch = builder.build();
        AppendCondition { end_offset: self.position.offset, last_epoch: self.position.leader_epoch }
            .write(&mut batch);
        Prepared { response: decision.response, proposal, batch: batch.into(), before: Bytes::new() }
    }

    /// Applies the complete batches of a Fetch response, each one entirely or not at all.
    pub(super) fn apply(&mut self, mut bytes: &[u8]) -> Reply {
        let (mut decompressor, mut first_batch) = (Decompressor::new(), None);
        while !bytes.is_empty() {
            let mut offset = self.position.offset;
            let applied = Entry::parse(bytes).and_then(|entry| {
                offset = entry.last_offset();
                bytes = &bytes[entry.bytes().len()..];
                self.apply_entry(&entry, &mut decompressor, &mut first_batch)
            });
            match applied {
                Ok(()) => {}
                // The next fetch starts with this batch.
                Err(error) if error.is_torn() || first_batch.is_some() => break,
                Err(error) => {
                    let message = format!(
                        "the batch with offset {offset} in the schema registry's topic cannot be read: {error}; it may \
                         have IDs, so it is not skipped. To remove it, produce a tombstone for each of its keys, set the \
                         topic's max.compaction.lag.ms=1000, and produce the tombstones again until it is compacted"
                    );
                    return Reply::Refused(Failure::new(Failure::STORE, message));
                }
            }
        }
        Reply::Applied { position: self.position, first_batch }
    }

    fn apply_entry(
        &mut self,
        entry: &Entry<'_>,
        decompressor: &mut Decompressor,
        first_batch: &mut Option<u64>,
    ) -> Result<(), EntryError> {
        entry.verify()?;
        if entry.last_offset() < self.position.offset {
            return Ok(());
        }
        // Records of aborted transactions count, as they do for Confluent's registry.
        let mut records = match entry.as_batch().is_some_and(|batch| batch.header().is_control()) {
            true => Vec::new(),
            false => entry.records(decompressor, MAX_DECOMPRESSED_BYTES)?.collect::<Result<_, _>>()?,
        };
        records.retain(|record| record.offset >= self.position.offset);
        // After a gap that compaction has left, the records are of a later write, even if they equal this node's.
        let is_next = records.first().is_some_and(|record| record.offset == self.position.offset);
        let next = records.iter().filter(|_| is_next);
        first_batch.get_or_insert_with(|| digest(next.filter_map(|it| Some((it.key?, it.value)))));
        for record in records {
            if let Some(key) = record.key {
                self.registry.apply(record.offset, record.timestamp, key, record.value);
            }
        }
        self.position =
            Position { offset: entry.last_offset().saturating_add(1), leader_epoch: entry.leader_epoch() };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_after_a_gap_is_not_taken_for_the_write_at_the_position() {
        let key = &b"key"[..];
        for base_offset in [0, 1] {
            let mut builder = BatchBuilder::new(base_offset);
            builder.append(&NewRecord::new(0, Some(key), None));
            let reply =
                LocalCopy::new(Registry::new(ottla_schemas::Compatibility::None)).apply(&builder.build());
            let Reply::Applied { first_batch, .. } = reply else { panic!("{reply:?}") };
            assert_eq!(first_batch == Some(digest([(key, None)])), base_offset == 0);
        }
    }
}
