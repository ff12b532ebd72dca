//! Tests of the batches that filtering produces.

use super::*;
use crate::builder::NewRecord;
use crate::record::Header;
use crate::{Compression, legacy::LegacyMessage};

const HORIZON: DeleteHorizon = DeleteHorizon { at: 90_000, always: false };

/// Records with keys `k0`, `k1` ... and values as given, one per offset from 100 on.
fn batch(codec: Compression, values: &[Option<&str>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(100)
        .leader_epoch(5)
        .producer(7, 1, 40)
        .compression(codec, None)
        .transactional(true);
    for (n, value) in values.iter().enumerate() {
        let key = format!("k{n}");
        let headers = [Header { key: b"h", value: Some(b"x") }];
        let record = NewRecord::new(1000 + n as i64 * 200, Some(key.as_bytes()), value.map(str::as_bytes));
        builder.append(&NewRecord { headers: &headers[..n % 2], ..record });
    }
    builder.build()
}

fn filter(
    bytes: &[u8],
    horizon: DeleteHorizon,
    keep: impl FnMut(&Record<'_>) -> bool,
) -> (FilterResult, Vec<u8>) {
    let mut out = b"before".to_vec();
    let entry = Entry::parse(bytes).unwrap();
    let filtered = RecordFilter::new().filter(&entry, 1 << 20, horizon, keep, &mut out).unwrap();
    assert_eq!(&out[..6], b"before");
    (filtered, out.split_off(6))
}

/// Offset, timestamp, sequence, key and value of each record.
type RecordFields = Vec<(i64, i64, i32, Vec<u8>, Option<Vec<u8>>, usize)>;

fn records(bytes: &[u8]) -> RecordFields {
    let batch = Batch::parse(bytes).unwrap();
    batch.verify().unwrap();
    let mut decompressor = Decompressor::new();
    let records = decompressor.records(&batch, 1 << 20).unwrap();
    records
        .map(|record| {
            let r = record.unwrap();
            let (key, value) = (r.key.unwrap().to_vec(), r.value.map(<[u8]>::to_vec));
            (r.offset, r.timestamp, r.sequence, key, value, r.headers.len())
        })
        .collect()
}

#[test]
fn retained_records_and_the_batch_keep_their_offsets() {
    for codec in Compression::ALL {
        let bytes = batch(codec, &[Some("a"), Some("b"), Some("c"), Some("d")]);
        let all = records(&bytes);
        for kept in [vec![1], vec![0, 2], vec![3], vec![1, 2, 3]] {
            let (filtered, out) = filter(&bytes, HORIZON, |record| kept.contains(&(record.offset - 100)));
            assert_eq!(filtered, FilterResult::Rebuilt);
            let expected: RecordFields = kept.iter().map(|at| all[*at as usize].clone()).collect();
            assert_eq!(records(&out), expected, "{codec} {kept:?}");
            let (old, new) = (Batch::parse(&bytes).unwrap(), Batch::parse(&out).unwrap());
            assert_eq!((new.base_offset, new.last_offset()), (100, 103));
            assert_eq!((new.last_sequence(), new.producer_epoch), (old.last_sequence(), 1));
            assert_eq!((new.partition_leader_epoch, new.compression()), (5, Some(codec)));
            assert_eq!(new.max_timestamp, expected.last().unwrap().1);
            assert_eq!(new.base_timestamp, expected[0].1, "as Apache Kafka does it");
        }
    }
}

#[test]
fn unchanged_batch_is_copied() {
    for codec in Compression::ALL {
        let bytes = batch(codec, &[Some("a"), Some("b")]);
        assert_eq!(filter(&bytes, HORIZON, |_| true), (FilterResult::Unchanged, bytes.clone()));
        assert_eq!(filter(&bytes, HORIZON, |_| false), (FilterResult::Empty, vec![]));
    }
}

#[test]
fn first_retained_tombstone_sets_the_delete_horizon_once() {
    let bytes = batch(Compression::None, &[Some("a"), None, Some("c")]);
    let (filtered, dated) = filter(&bytes, HORIZON, |_| true);
    assert_eq!(filtered, FilterResult::Rebuilt);
    assert_eq!(records(&dated), records(&bytes), "the records' times stay");
    assert_eq!(Batch::parse(&dated).unwrap().delete_horizon(), Some(90_000));
    let later = DeleteHorizon { at: 120_000, always: true };
    assert_eq!(filter(&dated, later, |_| true), (FilterResult::Unchanged, dated.clone()));
    let (_, fewer) = filter(&dated, later, |record| record.offset != 100);
    assert_eq!(Batch::parse(&fewer).unwrap().delete_horizon(), Some(90_000));
    assert_eq!(records(&fewer), records(&bytes)[1..]);
    // The tombstone itself is removed, so no horizon is needed.
    let (_, without) = filter(&bytes, HORIZON, |record| record.value.is_some());
    assert_eq!(Batch::parse(&without).unwrap().delete_horizon(), None);
}

#[test]
fn marker_gets_a_delete_horizon_on_request() {
    let marker = crate::control::end_transaction_batch(9, 1, 5000, (7, 1), true, 3);
    assert_eq!(filter(&marker, HORIZON, |_| true), (FilterResult::Unchanged, marker.clone()));
    let (filtered, dated) = filter(&marker, DeleteHorizon { always: true, ..HORIZON }, |_| true);
    assert_eq!(filtered, FilterResult::Rebuilt);
    let batch = Batch::parse(&dated).unwrap();
    assert_eq!((batch.delete_horizon(), batch.max_timestamp, batch.is_control()), (Some(90_000), 5000, true));
}

#[test]
fn append_time_stays() {
    let mut builder = BatchBuilder::new(0).append_time(7777);
    for key in [b"a", b"b"] {
        builder.append(&NewRecord::new(12, Some(key), Some(b"v")));
    }
    let (_, out) = filter(&builder.build(), HORIZON, |record| record.offset == 1);
    let batch = Batch::parse(&out).unwrap();
    assert_eq!((batch.max_timestamp, batch.timestamp_type()), (7777, TimestampType::LogAppendTime));
    assert_eq!(records(&out)[0].1, 7777);
}

/// A message of magic 1.
fn message(offset: i64, attributes: u8, key: Option<&[u8]>, value: &[u8]) -> Vec<u8> {
    let mut body = vec![1, attributes];
    body.extend_from_slice(&(5000 + offset).to_be_bytes());
    body.extend_from_slice(&key.map_or(-1, |key| key.len() as i32).to_be_bytes());
    body.extend_from_slice(key.unwrap_or_default());
    body.extend_from_slice(&(value.len() as i32).to_be_bytes());
    body.extend_from_slice(value);
    let crc = crate::crc::crc32(&body);
    let mut out = offset.to_be_bytes().to_vec();
    out.extend_from_slice(&(body.len() as i32 + 4).to_be_bytes());
    out.extend_from_slice(&crc.to_be_bytes());
    out.extend_from_slice(&body);
    out
}

#[test]
fn old_messages_stay_as_they_are_or_become_a_batch() {
    let plain = message(40, 0, Some(b"k"), b"v");
    assert_eq!(filter(&plain, HORIZON, |_| true), (FilterResult::Unchanged, plain.clone()));
    assert_eq!(filter(&plain, HORIZON, |_| false), (FilterResult::Empty, vec![]));
    let inner: Vec<u8> = (0..3).flat_map(|n| message(n, 0, Some(&[b'a' + n as u8]), b"v")).collect();
    let mut packed = Vec::new();
    Compressor::new().compress(Compression::Gzip, None, &inner, &mut packed);
    let wrapper = message(42, 1, None, &packed);
    LegacyMessage::parse(&wrapper).unwrap().verify().unwrap();
    assert_eq!(filter(&wrapper, HORIZON, |_| true).0, FilterResult::Unchanged);
    let (filtered, out) = filter(&wrapper, HORIZON, |record| record.offset != 40);
    assert_eq!(filtered, FilterResult::Rebuilt);
    let found = records(&out);
    assert_eq!(found.iter().map(|r| (r.0, r.3[0])).collect::<Vec<_>>(), [(41, b'b'), (42, b'c')]);
    assert_eq!(Batch::parse(&out).unwrap().compression(), Some(Compression::Gzip));
}

#[test]
fn damaged_records_are_rejected_and_leave_nothing() {
    let mut bytes = batch(Compression::None, &[Some("a"), Some("b")]);
    bytes[HEADER_SIZE] = 0x7e;
    let mut out = vec![1];
    let entry = Entry::parse(&bytes).unwrap();
    RecordFilter::new().filter(&entry, 1 << 20, HORIZON, |_| true, &mut out).unwrap_err();
    assert_eq!(out, [1]);
}

#[test]
fn a_streamed_batch_is_filtered_like_one_in_memory() {
    let long = "v".repeat(300_000);
    let values =
        [Some("a"), Some(&*long), None, Some(""), Some(&*long), Some("f"), None, Some("h"), Some("i")];
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        if !codec.is_built_in() {
            continue;
        }
        let bytes = batch(codec, &values);
        for wanted in [0, 0b1_1111_1111, 0b1_0011_1010, 0b0_0100_0101, 0b1] {
            let [held, streamed] = [1 << 20, 1_000].map(|held| {
                let (mut out, mut seen) = (Vec::new(), Vec::new());
                let keep = |record: &Record<'_>| {
                    let fields = (record.offset, record.timestamp, record.sequence, record.size_in_bytes);
                    seen.push((fields, record.key.map(<[u8]>::to_vec), record.value.is_some()));
                    wanted >> (record.offset - 100) & 1 == 1
                };
                let entry = Entry::parse(&bytes).unwrap();
                let result = RecordFilter::new().filter(&entry, held, HORIZON, keep, &mut out).unwrap();
                let rebuilt = Batch::parse(&out).ok().map(|batch| {
                    batch.verify().unwrap();
                    let body = Decompressor::new().body(&batch, 1 << 20).unwrap().to_vec();
                    (batch.attributes, batch.count, batch.base_timestamp, batch.max_timestamp, body)
                });
                (result, seen, rebuilt)
            });
            assert!(held == streamed, "{codec:?}, records {wanted:b}");
        }
    }
}
