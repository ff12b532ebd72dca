//! Collects and formats the record browser's results, with a bounded size for any input.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use ottla_client::ConsumerRecord;
use schemars::JsonSchema;
use serde::Serialize;

/// The display limit of one key or value.
const MAX_FIELD_BYTES: usize = 16 << 10;
/// The display limit of the whole response.
const MAX_RESPONSE_BYTES: usize = 2 << 20;
/// The maximum number of headers shown per record.
const HEADERS: usize = 64;

/// The response to a browse request.
#[derive(Debug, Serialize, JsonSchema)]
pub(in crate::api) struct Messages {
    messages: Vec<DisplayRecord>,
    scanned: u64,
    matched: u64,
    is_filtered: bool,
    is_whole: bool,
    partitions_left_out: usize,
    troubles: Vec<String>,
    note: &'static str,
}

/// The records collected so far.
pub(super) struct Results {
    limit: usize,
    /// A min-heap by timestamp. With `newest`, newer records evict older ones; otherwise the first records
    /// are kept.
    kept: BinaryHeap<Reverse<DisplayRecord>>,
    newest: bool,
    pub(super) scanned: u64,
    matched: u64,
    bytes: usize,
    /// Whether the whole requested range was read.
    pub(super) is_whole: bool,
    /// Errors that left the result incomplete.
    pub(super) troubles: Vec<String>,
}

/// A record formatted for display. Sorted by timestamp, partition and offset. This is only a display order:
/// Kafka orders records only within a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub(super) struct DisplayRecord {
    timestamp: i64,
    partition: i32,
    offset: i64,
    size: usize,
    key: Option<Text>,
    value: Option<Text>,
    headers: Vec<Header>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
struct Header {
    key: String,
    value: Option<Text>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
enum Encoding {
    #[serde(rename = "utf-8")]
    Utf8,
    #[serde(rename = "hex")]
    Hex,
}

/// Bytes formatted for display.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub(super) struct Text {
    text: String,
    encoding: Encoding,
    /// The size before truncation.
    size: usize,
    is_cut: bool,
}

impl Text {
    /// Formats printable UTF-8 as text and anything else as hexadecimal, truncating long values.
    fn of(bytes: &[u8]) -> Text {
        let cut = &bytes[..bytes.len().min(MAX_FIELD_BYTES)];
        let is_cut = cut.len() < bytes.len();
        // Truncation may split a multi-byte character.
        let text = match std::str::from_utf8(cut) {
            Ok(text) => Some(text),
            Err(error) if is_cut && error.error_len().is_none() => {
                std::str::from_utf8(&cut[..error.valid_up_to()]).ok()
            }
            Err(_) => None,
        };
        let readable =
            |text: &&str| !text.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\r' | '\t'));
        match text.filter(readable) {
            Some(text) => Text { text: text.to_owned(), encoding: Encoding::Utf8, size: bytes.len(), is_cut },
            None => {
                let cut = &bytes[..bytes.len().min(MAX_FIELD_BYTES / 2)];
                let text = cut.iter().map(|byte| format!("{byte:02x}")).collect();
                Text { text, encoding: Encoding::Hex, size: bytes.len(), is_cut: cut.len() < bytes.len() }
            }
        }
    }
}

impl DisplayRecord {
    pub(super) fn of(record: &ConsumerRecord<'_>) -> DisplayRecord {
        let of = |bytes: Option<&[u8]>| bytes.map(Text::of);
        let headers = record.record.headers.iter().take(HEADERS);
        DisplayRecord {
            timestamp: record.record.timestamp,
            partition: record.partition,
            offset: record.record.offset,
            size: record.record.size_in_bytes,
            key: of(record.record.key),
            value: of(record.record.value),
            headers: headers
                .map(|header| Header { key: Text::of(header.key).text, value: of(header.value) })
                .collect(),
        }
    }

    fn bytes(&self) -> usize {
        let of = |text: &Option<Text>| text.as_ref().map_or(0, |text| text.text.len());
        let headers: usize = self.headers.iter().map(|header| header.key.len() + of(&header.value)).sum();
        of(&self.key) + of(&self.value) + headers
    }
}

impl Results {
    pub(super) fn new(limit: usize, newest: bool) -> Results {
        Results {
            limit,
            kept: BinaryHeap::new(),
            newest,
            scanned: 0,
            matched: 0,
            bytes: 0,
            is_whole: false,
            troubles: Vec::new(),
        }
    }

    /// Adds a record. Returns false once the result is full.
    pub(super) fn take(&mut self, record: DisplayRecord) -> bool {
        self.matched += 1;
        self.bytes += record.bytes();
        self.kept.push(Reverse(record));
        while self.kept.len() > self.limit || self.bytes > MAX_RESPONSE_BYTES && self.kept.len() > 1 {
            if !self.newest {
                break;
            }
            if let Some(Reverse(oldest)) = self.kept.pop() {
                self.bytes -= oldest.bytes();
            }
        }
        self.newest || self.kept.len() < self.limit && self.bytes < MAX_RESPONSE_BYTES
    }

    pub(super) fn into_response(self, is_filtered: bool, partitions_left_out: usize) -> Messages {
        let mut messages: Vec<DisplayRecord> = self.kept.into_iter().map(|Reverse(record)| record).collect();
        messages.sort_by(|a, b| b.cmp(a));
        Messages {
            messages,
            scanned: self.scanned,
            matched: self.matched,
            is_filtered,
            is_whole: self.is_whole,
            partitions_left_out,
            troubles: self.troubles,
            note: "Newest first by timestamp; only within a partition is this the order in which records were written",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(timestamp: i64, value: &str) -> DisplayRecord {
        DisplayRecord {
            timestamp,
            partition: 0,
            offset: timestamp,
            size: value.len(),
            key: None,
            value: Some(Text::of(value.as_bytes())),
            headers: Vec::new(),
        }
    }

    #[test]
    fn newest_records_evict_the_oldest() {
        let mut results = Results::new(2, true);
        for time in [5, 1, 9, 7] {
            assert!(results.take(shown(time, "v")), "newer ones may come yet");
        }
        let mut times: Vec<i64> = results.kept.into_iter().map(|Reverse(record)| record.timestamp).collect();
        times.sort_unstable();
        assert_eq!((times, results.matched, results.bytes), (vec![7, 9], 4, 2));
    }

    #[test]
    fn forward_scan_keeps_the_first_records_and_stops() {
        let mut results = Results::new(2, false);
        assert!(results.take(shown(3, "v")));
        assert!(!results.take(shown(4, "v")));
    }

    #[test]
    fn response_size_is_bounded() {
        let long = "x".repeat(MAX_FIELD_BYTES * 4);
        let text = Text::of(long.as_bytes());
        assert_eq!((text.text.len(), text.size, text.is_cut), (MAX_FIELD_BYTES, MAX_FIELD_BYTES * 4, true));
        let mut newest = Results::new(500, true);
        let mut first = Results::new(500, false);
        let mut taken = 0;
        for time in 0..500 {
            newest.take(shown(time, &long));
            taken += 1;
            if !first.take(shown(time, &long)) {
                break;
            }
        }
        assert!(newest.bytes <= MAX_RESPONSE_BYTES && first.bytes <= MAX_RESPONSE_BYTES + MAX_FIELD_BYTES);
        assert_eq!(taken, MAX_RESPONSE_BYTES / MAX_FIELD_BYTES, "the first look ended for its bytes");
    }

    #[test]
    fn bytes_are_shown_as_text_or_as_digits() {
        let of = |bytes: &[u8]| {
            let text = Text::of(bytes);
            (text.text, text.encoding == Encoding::Hex)
        };
        assert_eq!(of("{\"a\": \"한\"}\n".as_bytes()), ("{\"a\": \"한\"}\n".to_owned(), false));
        assert_eq!(of(&[0, 0xff, 0x10]), ("00ff10".to_owned(), true));
        assert_eq!(of(b"a\x1b[31m"), ("611b5b33316d".to_owned(), true), "no control characters");
        let mut cut = vec![b'x'; MAX_FIELD_BYTES - 1];
        cut.extend("한".as_bytes());
        assert_eq!(Text::of(&cut).text.len(), MAX_FIELD_BYTES - 1, "cut before the character");
    }

    #[test]
    fn newest_record_comes_first() {
        let mut results = Results::new(5, false);
        for time in [3, 9, 5] {
            results.take(shown(time, "v"));
        }
        let into_response = results.into_response(true, 2);
        assert_eq!(
            into_response.messages.iter().map(|record| record.timestamp).collect::<Vec<_>>(),
            [9, 5, 3]
        );
        assert_eq!((into_response.partitions_left_out, into_response.is_filtered), (2, true));
    }
}
