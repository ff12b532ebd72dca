//! Segments with magic 0 and 1 messages. These use a real disk, because their tombstones expire by file
//! modification time.

use std::time::{Duration, SystemTime};

use ottla_records::{Compressor, Entry, crc};

use super::*;
use crate::fs::RealDisk;

fn message(magic: u8, codec: u8, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
    let mut body = vec![magic, codec];
    if magic == 1 {
        body.extend(NOW.to_be_bytes());
    }
    for field in [key, value] {
        body.extend(field.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
        body.extend(field.unwrap_or_default());
    }
    let size = body.len() as i32 + 4;
    [&offset.to_be_bytes()[..], &size.to_be_bytes(), &crc::crc32(&body).to_be_bytes(), &body].concat()
}

/// An empty value means a tombstone.
fn plain(magic: u8, offset: Offset, key: &str, value: &str) -> Vec<u8> {
    message(magic, 0, offset, Some(key.as_bytes()), Some(value.as_bytes()).filter(|value| !value.is_empty()))
}

/// Builds a magic 1 wrapper message, whose offset is that of its last inner message.
fn wrapper(last: Offset, rows: &[(&str, &str)]) -> Vec<u8> {
    let inner: Vec<u8> = (0..).zip(rows).flat_map(|(at, (key, value))| plain(1, at, key, value)).collect();
    let mut compressed = Vec::new();
    Compressor::default().compress(Compression::Gzip, None, &inner, &mut compressed);
    message(1, 1, last, None, Some(&compressed))
}

/// The records of the first segment, each with its format: `3 key=value (magic)`.
fn first_segment(log: &Log) -> Vec<String> {
    let bytes = log.read(0, usize::MAX, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
    let (mut found, mut rest, mut decompressor) = (Vec::new(), &bytes[..], Decompressor::new());
    while !rest.is_empty() {
        let entry = Entry::parse(rest).unwrap();
        entry.verify().unwrap();
        for record in entry.records(&mut decompressor, 1 << 20).unwrap().map(Result::unwrap) {
            let [key, value] =
                [record.key, record.value].map(|it| String::from_utf8_lossy(it.unwrap_or_default()));
            found.push(format!("{} {key}={value} ({})", record.offset, entry.magic()));
        }
        rest = &rest[entry.bytes().len()..];
    }
    found
}

/// Rolls the active segment and sets its modification time.
fn complete(log: &mut Log, modified_ms: i64) {
    let file = log.path.join(format!("{:020}.log", bases(log).last().unwrap()));
    log.set_high_watermark(log.log_end());
    log.roll(NOW).unwrap();
    let modified = SystemTime::UNIX_EPOCH + Duration::from_millis(modified_ms.unsigned_abs());
    std::fs::File::options().write(true).open(file).unwrap().set_modified(modified).unwrap();
}

/// The first segment of [`legacy_log`] after a compaction that keeps the tombstone.
const KEPT: [&str; 4] = ["1 b=1 (0)", "3 a= (1)", "4 c=2 (2)", "6 e=1 (2)"];

/// Returns a log with one segment of old messages, last modified at `NOW`.
fn legacy_log() -> (tempfile::TempDir, Log) {
    let temp = tempfile::tempdir().unwrap();
    let options = DirOptions {
        disk: Arc::new(RealDisk),
        handles: Handles::new(32),
        windows: Windows::new(0),
        lock: true,
    };
    let dir = LogDir::open(temp.path(), options).unwrap();
    let options = OpenOptions::new(Arc::new(config()), NOW, true);
    let mut log = Log::create(&dir, &partition(), None, &options).unwrap();
    let old = [
        plain(0, 0, "a", "1"),
        plain(0, 1, "b", "1"),
        plain(1, 2, "c", "1"),
        plain(1, 3, "a", ""),
        wrapper(6, &[("c", "2"), ("d", "1"), ("e", "1")]),
    ];
    log.append_as_follower(NOW, 0, &old.concat()).unwrap();
    complete(&mut log, NOW);
    (temp, log)
}

/// Adds a segment that is too large to be merged with another.
fn add_segment(log: &mut Log, key: &str, modified_ms: i64) {
    put(log, &[(key, &"x".repeat(450))]);
    complete(log, modified_ms);
}

/// Adds a segment, compacts much later, and returns the first segment.
fn add_and_compact(log: &mut Log, key: &str, modified_ms: i64) -> Vec<String> {
    add_segment(log, key, modified_ms);
    compact(log, NOW + 1_000_000);
    first_segment(log)
}

#[test]
fn legacy_messages_are_compacted_and_tombstones_expire_by_segment_age() {
    let (_temp, mut log) = legacy_log();
    let mut go_on = |key, modified_ms| add_and_compact(&mut log, key, modified_ms);
    assert_eq!(go_on("d", NOW + 999), KEPT, "only messages that lose a record become magic 2");
    assert_eq!(go_on("f", NOW + 1000), KEPT, "the last compacted segment is not delete.retention.ms younger");
    assert_eq!(go_on("b", NOW + 1001), ["4 c=2 (2)", "6 e=1 (2)"], "now it is");
}

#[test]
fn legacy_tombstone_stays_if_its_segment_has_no_modification_time() {
    let (_temp, mut log) = legacy_log();
    assert_eq!(add_and_compact(&mut log, "d", NOW + 1), KEPT);
    // The log still reads the segment through its open file.
    std::fs::remove_file(log.path.join("00000000000000000000.log")).unwrap();
    assert_eq!(add_and_compact(&mut log, "f", NOW + 2), KEPT);
}

#[test]
fn expired_legacy_tombstone_stays_for_a_replica_that_is_behind() {
    let (_temp, mut log) = legacy_log();
    assert_eq!(add_and_compact(&mut log, "d", NOW + 5000), KEPT);
    add_segment(&mut log, "f", NOW + 5000);
    let flushed = log.flush_work_for_rolled_segments().unwrap().unwrap().run().unwrap();
    log.flushed(&flushed, NOW);
    let mut compaction = log.begin_compaction(&RULES, NOW + 1_000_000).unwrap().unwrap();
    compaction.keep_expired();
    super::complete(&mut log, compaction, &mut Compactor::new(1000, 0.9, 1)).unwrap();
    assert_eq!(first_segment(&log), KEPT);
    assert_eq!(add_and_compact(&mut log, "g", NOW + 5000), ["1 b=1 (0)", "4 c=2 (2)", "6 e=1 (2)"]);
}
