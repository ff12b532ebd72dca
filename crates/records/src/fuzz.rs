//! Entry points for fuzzers. Each function processes arbitrary bytes as a broker would, and must not panic or
//! hang. Memory use stays below four times the input plus the decompressor's `cap`.

use crate::batch::{BatchIter, LeaderFields};
use crate::builder::recompress;
use crate::compress::{Compressor, Decompressor};
use crate::control::ControlRecord;
use crate::entry::Entry;
use crate::record::Record;
use crate::validate::{Rules, check_stored_records, produced};
use crate::{Compression, TimestampType};
use ottla_base::uuid_text;

/// Reads the bytes as a segment file with batches of any format. Returns the number of records and verified
/// batches read.
pub fn log(bytes: &[u8], decompressor: &mut Decompressor, cap: usize) -> usize {
    let (mut at, mut count) = (0, 0);
    while let Ok(entry) = Entry::parse(&bytes[at..]) {
        // Read invalid entries too, because they are the ones that find bugs.
        let _ = entry.verify();
        let _ = entry.base_offset(decompressor, cap);
        if let Ok(records) = entry.records(decompressor, cap) {
            for record in records.map_while(Result::ok) {
                std::hint::black_box(bytes_of(&record));
                count += 1;
            }
        }
        if let Some(batch) = entry.as_batch() {
            let _ = check_stored_records(batch, decompressor, cap);
        }
        at += entry.bytes().len();
    }
    count + BatchIter::verified(bytes).filter(Result::is_ok).count()
}

/// Validates the bytes as one partition's produce data, under default, strict and LogAppendTime rules.
/// Returns whether any accepted them.
pub fn produce(bytes: &[u8], decompressor: &mut Decompressor, cap: usize) -> bool {
    let now_ms = 1_700_000_000_000;
    let loose = Rules { max_decompressed_bytes: cap, ..Rules::default() };
    let strict = Rules {
        require_keys: true,
        inspect_compressed: true,
        timestamp_before_max_ms: 1000,
        timestamp_after_max_ms: 1000,
        ..loose
    };
    let append_time =
        Rules { timestamp_type: TimestampType::LogAppendTime, inspect_compressed: true, ..loose };
    let mut accepted = false;
    for rules in [loose, strict, append_time] {
        match produced(bytes, &rules, now_ms, decompressor) {
            Ok(taken) => {
                accepted = true;
                let fields =
                    LeaderFields { base_offset: 7, leader_epoch: 1, timestamp: Some(taken.timestamp) };
                let stored = [&taken.batch.patched_header(&fields)[..], taken.batch.body()].concat();
                let stored = crate::Batch::parse(&stored).expect("RECORDS-24: an accepted batch is whole");
                stored.verify().expect("RECORDS-25: an accepted and patched batch is sound");
            }
            Err(rejected) => drop(rejected.to_string()),
        }
    }
    accepted
}

/// Decompresses the bytes with each codec. Returns how many codecs succeeded within `cap`.
pub fn decompress(bytes: &[u8], decompressor: &mut Decompressor, cap: usize) -> usize {
    Compression::ALL
        .into_iter()
        .filter(|codec| decompressor.decompress(*codec, bytes, cap).is_ok_and(|output| output.len() <= cap))
        .count()
}

/// Recompresses the first batch with each codec. Returns how many succeeded.
pub fn recompressed(
    bytes: &[u8],
    decompressor: &mut Decompressor,
    compressor: &mut Compressor,
    cap: usize,
) -> usize {
    let Ok(batch) = crate::Batch::parse(bytes) else { return 0 };
    Compression::ALL
        .into_iter()
        .filter(|codec| recompress(&batch, *codec, None, decompressor, compressor, cap).is_ok())
        .count()
}

/// Parses the bytes as a control record's key and value, and as a UUID string. Returns whether a control
/// record was parsed.
pub fn control(bytes: &[u8]) -> bool {
    let _ = std::str::from_utf8(bytes).map(uuid_text::decode);
    let (key, value) = bytes.split_at(bytes.len().min(4));
    match ControlRecord::parse_parts(Some(key), Some(value)) {
        Ok(ControlRecord::Unknown { .. }) | Err(_) => false,
        Ok(record) => {
            let again = ControlRecord::parse_parts(Some(&record.control_type().key()), Some(&record.value()));
            // An unknown marker version is read as version 0, so compare the parsed records, not the bytes.
            assert_eq!(again, Ok(record), "RECORDS-21: a control record is read as it was written");
            true
        }
    }
}

fn bytes_of(record: &Record<'_>) -> usize {
    record.key.map_or(0, <[u8]>::len)
        + record.value.map_or(0, <[u8]>::len)
        + record
            .headers
            .iter()
            .map(|header| header.key.len() + header.value.map_or(0, <[u8]>::len))
            .sum::<usize>()
}
