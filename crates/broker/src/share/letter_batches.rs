//! Builds dead-letter batches: one record per failed record, with its origin and cause in the headers.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_records::{BatchBuilder, Header, NewRecord};
use ottla_share::{DeadLetterCause, DeadLetters};

use super::group_config::ShareGroupConfig;
use super::originals::Originals;
use super::share_partition::LedSharePartition;
use crate::lifecycle::clock::wall_ms;

/// The bytes of a batch reserved for the batch header and a record's headers.
const HEADERS: usize = 4 * 1024;

/// Builds the dead-letter batches of one partition in order.
pub(super) struct LetterBatches {
    share: Arc<LedSharePartition>,
    config: Arc<ShareGroupConfig>,
    /// The offset ranges that are not in a batch yet.
    ranges: VecDeque<DeadLetters>,
    /// The keys and values already read for the first range.
    found: Option<Originals>,
    max_bytes: usize,
}

impl LetterBatches {
    pub(super) fn new(
        share: Arc<LedSharePartition>,
        config: Arc<ShareGroupConfig>,
        ranges: Vec<DeadLetters>,
        max_bytes: usize,
    ) -> LetterBatches {
        LetterBatches { share, config, ranges: ranges.into(), found: None, max_bytes }
    }

    /// Builds the next batch, up to the size limit.
    pub(super) async fn next_batch(&mut self) -> Option<Vec<u8>> {
        let mut batch = BatchBuilder::new(0);
        while let Some(range) = self.ranges.front().copied() {
            let found = match self.found.take().filter(|found| range.first <= found.through) {
                Some(found) => found,
                None => self.read(&range).await,
            };
            let content = found.records.get(&range.first);
            let header_values = self.header_values(&range);
            let headers = header_values.each_ref().map(|(key, value)| Header { key, value: Some(value) });
            let record = NewRecord {
                timestamp: wall_ms(),
                key: content.and_then(|(key, _)| key.as_deref()),
                value: content.and_then(|(_, value)| value.as_deref()),
                headers: &headers,
            };
            let is_full = batch.count() > 0 && batch.size() + record.size(0, batch.count()) > self.max_bytes;
            if !is_full {
                batch.append(&record);
            }
            self.found = Some(found);
            if is_full {
                break;
            }
            self.step();
        }
        (batch.count() > 0).then(|| batch.build())
    }

    /// Advances past the first record.
    fn step(&mut self) {
        let Some(range) = self.ranges.front_mut() else { return };
        range.first += 1;
        if range.first > range.last {
            self.ranges.pop_front();
            self.found = None;
        }
    }

    async fn read(&self, range: &DeadLetters) -> Originals {
        if !self.config.copies_dead_letters {
            return Originals { through: range.last, ..Default::default() };
        }
        let max_bytes = self.max_bytes.saturating_sub(HEADERS);
        let mut found = self.share.originals(range.first, range.last, max_bytes, &self.config).await;
        found.through = found.through.clamp(range.first, range.last);
        found
    }

    /// Returns the headers for the range's first record, with Kafka's names.
    fn header_values(&self, range: &DeadLetters) -> [(&'static [u8], Vec<u8>); 6] {
        let has_reached_limit = range.delivery_count >= self.config.settings.delivery_limit;
        // The cause is not persisted, so it is inferred after a leader change.
        let cause = range.cause.unwrap_or(match has_reached_limit {
            true => DeadLetterCause::Undelivered,
            false => DeadLetterCause::Rejected,
        });
        let why = match cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::Undelivered => "Offset delivery count exceeded the threshold.",
        };
        let key = &self.share.key;
        [
            (b"__dlq.errors.topic", self.share.partition.topic().into()),
            (b"__dlq.errors.partition", key.partition.to_string().into()),
            (b"__dlq.errors.offset", range.first.to_string().into()),
            (b"__dlq.errors.group", key.group_id.clone().into()),
            (b"__dlq.errors.delivery.count", range.delivery_count.to_string().into()),
            (b"__dlq.errors.message", why.into()),
        ]
    }
}
