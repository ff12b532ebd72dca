//! Reads the keys and values of failed records back from the log for the dead-letter queue.

use std::collections::BTreeMap;

use ottla_records::{BatchIter, Compression, Decompressor};
use tracing::debug;

use super::group_config::ShareGroupConfig;
use super::share_partition::LedSharePartition;

/// The maximum size of one log read.
const READ_BYTES: usize = 1024 * 1024;
/// The pause between reads while the records are being loaded from tiered storage.
const REMOTE_RECHECK: std::time::Duration = std::time::Duration::from_millis(50);

/// Key and value of a record.
pub(super) type Content = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The records read for an offset range.
#[derive(Debug, Default)]
pub(super) struct Originals {
    /// By offset. A missing record has been deleted from the log or is too large to copy.
    pub(super) records: BTreeMap<i64, Content>,
    /// The last offset that the read covered.
    pub(super) through: i64,
}

impl LedSharePartition {
    /// Reads up to `max_bytes` bytes of the records from `first` to `last`. The caller reads again for the
    /// rest.
    pub(super) async fn originals(
        &self,
        first: i64,
        last: i64,
        max_bytes: usize,
        config: &ShareGroupConfig,
    ) -> Originals {
        let none = Originals { records: BTreeMap::new(), through: last };
        let read = loop {
            match self.read(first, READ_BYTES, config).map_err(|it| it.code()) {
                Ok(read) if read.slice.is_none() && self.partition.is_remote(first) => {
                    tokio::time::sleep(REMOTE_RECHECK).await
                }
                read => break read.map_err(|error| error.to_string()),
            }
        };
        let bytes = read.and_then(|read| match read.slice {
            Some(slice) => slice.to_vec().map_err(|error| error.to_string()),
            None => Ok(Vec::new()),
        });
        match bytes {
            Ok(bytes) => pick(&bytes, first, last, max_bytes),
            Err(why) => {
                debug!("failed to read {} from offset {first} for its dead-letter queue: {why}", self.key);
                none
            }
        }
    }
}

/// Extracts up to `max_bytes` bytes of the records from `first` to `last` from these batches.
fn pick(bytes: &[u8], first: i64, last: i64, max_bytes: usize) -> Originals {
    let mut found = Originals { records: BTreeMap::new(), through: last };
    let (mut decompressor, mut taken, mut end) = (Decompressor::new(), 0, first);
    for batch in BatchIter::new(bytes).map_while(Result::ok) {
        let header = batch.header();
        if header.base_offset > last {
            return found;
        }
        end = end.max(header.next_offset());
        let is_plain = header.compression() == Some(Compression::None);
        // Bound the decompressed size, which is not known in advance.
        let cap = if is_plain { bytes.len() } else { max_bytes };
        if header.is_control() {
            continue;
        }
        let Ok(records) = decompressor.records(&batch, cap) else { continue };
        let wanted = |offset: &i64| (first..=last).contains(offset);
        for record in records.map_while(Result::ok).filter(|record| wanted(&record.offset)) {
            let size = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
            if size > max_bytes {
                // The queue would reject it.
                continue;
            }
            if taken + size > max_bytes {
                found.through = record.offset - 1;
                return found;
            }
            taken += size;
            let content = (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec));
            found.records.insert(record.offset, content);
        }
    }
    // If the log no longer has the records, nothing was read and the whole range counts as covered.
    if end > first {
        found.through = last.min(end - 1);
    }
    found
}

#[cfg(test)]
mod tests {
    use ottla_records::{BatchBuilder, NewRecord};

    use super::*;

    fn batch(base: i64, values: &[&str], codec: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(base).compression(codec, None);
        for value in values {
            builder.append(&NewRecord::new(0, None, Some(value.as_bytes())));
        }
        builder.build()
    }

    fn values(found: &Originals) -> Vec<(i64, &str)> {
        let text = |bytes| std::str::from_utf8(bytes).expect("text");
        let all = found.records.iter();
        all.map(|(offset, (_, value))| (*offset, text(value.as_deref().expect("a value")))).collect()
    }

    #[test]
    fn records_are_found_by_offset() {
        let log =
            [batch(4, &["a", "b", "c"], Compression::Lz4), batch(9, &["d"], Compression::None)].concat();
        let found = pick(&log, 5, 9, 100);
        assert_eq!((values(&found), found.through), (vec![(5, "b"), (6, "c"), (9, "d")], 9));
        let found = pick(&log, 5, 5, 100);
        assert_eq!((values(&found), found.through), (vec![(5, "b")], 5));
    }

    #[test]
    fn records_over_the_limit_are_left_for_the_next_read() {
        let log = batch(0, &["aaaa", "bbbb", "cccc"], Compression::None);
        let max_bytes = log.len();
        assert_eq!(pick(&log, 0, 2, max_bytes).records.len(), 3);
        let log = [log, batch(3, &[&"d".repeat(max_bytes - 5)], Compression::None)].concat();
        let found = pick(&log, 0, 3, max_bytes);
        assert_eq!((found.records.len(), found.through), (3, 2));
        let found = pick(&log, 3, 3, max_bytes);
        assert_eq!((found.records.len(), found.through), (1, 3));
    }

    #[test]
    fn truncated_or_deleted_records_are_skipped() {
        let log = [batch(0, &["a"], Compression::None), batch(1, &["b"], Compression::None)].concat();
        let cut = pick(&log[..log.len() - 1], 0, 1, 100);
        assert_eq!((values(&cut), cut.through), (vec![(0, "a")], 0));
        let gone = pick(&[], 0, 7, 100);
        assert_eq!((gone.records.len(), gone.through), (0, 7));
        let too_large = pick(&batch(0, &[&"x".repeat(1_000)], Compression::Gzip), 0, 0, 100);
        assert_eq!((too_large.records.len(), too_large.through), (0, 0));
    }
}
