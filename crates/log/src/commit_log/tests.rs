//! Tests of the public API: appended records are read back, by any reader and after any kind of shutdown.

mod damage;
mod faults;
mod full;

use std::time::Duration;

use ottla_base::random::Random;
use ottla_records::{Compression, Header, NewRecord};
use tempfile::tempdir;

use super::*;
use crate::error::Error;

fn values(log: &CommitLog, from: Offset) -> Vec<String> {
    let value = |record: Result<CommitLogRecord, _>| {
        String::from_utf8(record.unwrap().value().unwrap_or(b"-").to_vec()).unwrap()
    };
    log.read(from).map(value).collect()
}

#[test]
fn missing_records_are_an_error_until_their_loss_is_accepted() {
    let dir = tempdir().unwrap();
    let log = CommitLog::open(dir.path()).unwrap();
    log.append("flushed").unwrap();
    log.close().unwrap();
    std::fs::write(dir.path().join("log-0/00000000000000000000.log"), "").unwrap();
    for _ in 0..2 {
        let error = CommitLog::open(dir.path()).unwrap_err();
        assert!(matches!(error, CommitLogError::RecordsMissing { end: 0, flushed: 1, .. }), "{error}");
    }
    std::fs::remove_file(dir.path().join("recovery-point-offset-checkpoint")).unwrap();
    assert_eq!(CommitLog::open(dir.path()).unwrap().end().unwrap(), 0);
}

#[test]
fn records_round_trip_in_every_codec() {
    for codec in Compression::ALL {
        let temp_dir = tempdir().unwrap();
        let options = buffered().compression(codec);
        let log = options.open(temp_dir.path().join("deep/down")).unwrap();
        let headers = [Header { key: b"a", value: None }, Header { key: b"a", value: Some(b"1") }];
        let record = NewRecord { timestamp: 5, key: Some(b"k"), value: None, headers: &headers };
        assert_eq!(log.append("zero").unwrap(), 0);
        assert_eq!(log.append_all([record, NewRecord::new(9, Some(b""), Some(b"two"))]).unwrap(), 1..3);
        let read: Vec<CommitLogRecord> = log.read(1).collect::<Result<_, _>>().unwrap();
        assert_eq!(read.iter().map(|record| record.offset).collect::<Vec<_>>(), [1, 2]);
        assert_eq!((read[0].timestamp_ms, read[0].key(), read[0].value()), (5, Some(&b"k"[..]), None));
        let read_headers: Vec<(&[u8], Option<&[u8]>)> = read[0].headers().collect();
        assert_eq!(read_headers, [(&b"a"[..], None), (&b"a"[..], Some(&b"1"[..]))]);
        assert_eq!((read[1].key(), read[1].value()), (Some(&b""[..]), Some(&b"two"[..])));
        assert_eq!(
            log.read_since(9).unwrap().next().unwrap().unwrap().offset,
            0,
            "the first record's timestamp matches"
        );
    }
}

#[test]
fn random_operations_read_back_all_records() {
    for seed in 0..8 {
        let mut random = Random::new(seed);
        let temp_dir = tempdir().unwrap();
        let options = buffered()
            .segment_bytes(2000 + random.below(3000) as u32)
            .buffer_bytes(random.below(1500) as usize);
        let mut log = options.open(temp_dir.path()).unwrap();
        let mut expected: Vec<String> = Vec::new();
        for step in 0..200 {
            match random.below(12) {
                0 => assert_eq!(log.flush().unwrap(), expected.len() as i64),
                1 => {
                    drop(log);
                    log = options.open(temp_dir.path()).unwrap();
                    assert_eq!(log.report(), &LoadReport::default(), "it was closed");
                }
                2 => {
                    let from = random.below(expected.len() as i64 + 1) as usize;
                    assert_eq!(values(&log, from as i64), expected[from..], "seed {seed}, step {step}");
                }
                _ => {
                    let value = format!("{step} {}", "x".repeat(random.below(700) as usize));
                    assert_eq!(log.append(&value).unwrap(), expected.len() as i64);
                    expected.push(value);
                }
            }
        }
        assert_eq!(values(&log, 0), expected);
    }
}

#[test]
fn flushed_records_survive_a_crash() {
    let temp_dir = tempdir().unwrap();
    let options = buffered().segment_bytes(4000);
    let log = options.open(temp_dir.path().join("log")).unwrap();
    for n in 0..500 {
        log.append(format!("record {n}")).unwrap();
    }
    assert_eq!(log.flush().unwrap(), 500);
    log.append("never written").unwrap();
    // The state after a kill: the log was not closed.
    let copy = temp_dir.path().join("copy");
    for (from, to) in [("log", "copy"), ("log/log-0", "copy/log-0")]
        .map(|(a, b)| (temp_dir.path().join(a), temp_dir.path().join(b)))
    {
        std::fs::create_dir_all(&to).unwrap();
        for file in std::fs::read_dir(from).unwrap().flatten().filter(|file| file.path().is_file()) {
            std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
    let log = options.open(&copy).unwrap();
    assert_eq!(values(&log, 0), (0..500).map(|n| format!("record {n}")).collect::<Vec<_>>());
    assert!(log.report().segments_checked < 3, "recovery starts at the checkpoint: {:?}", log.report());
}

#[test]
fn a_tail_gets_everything_from_writers_that_share_their_flushes() {
    let temp_dir = tempdir().unwrap();
    let log = buffered().open(temp_dir.path()).unwrap();
    let mut tail = log.tail(0);
    assert!(tail.next_within(Duration::from_millis(5)).unwrap().is_none());
    std::thread::scope(|scope| {
        let write = |writer: usize| {
            for n in 0..50 {
                let offset = log.append(format!("{writer} {n}")).unwrap();
                assert!(log.flush().unwrap() > offset);
            }
        };
        let writers = [0, 1, 2, 3].map(|writer| scope.spawn(move || write(writer)));
        let mut next = [0; 4];
        for offset in 0..200 {
            let record = tail.next().unwrap().unwrap();
            assert_eq!(record.offset, offset);
            let value = std::str::from_utf8(record.value().unwrap()).unwrap();
            let (writer, n) = value.split_once(' ').unwrap();
            let expected = &mut next[writer.parse::<usize>().unwrap()];
            assert_eq!(n.parse::<i32>().unwrap(), *expected, "each writer's records are in order");
            *expected += 1;
        }
        writers.into_iter().for_each(|writer| writer.join().unwrap());
        let closer = log.clone();
        scope.spawn(move || closer.close().unwrap());
        assert!(tail.next().is_none(), "the log is closed");
    });
    assert!(matches!(log.append("late"), Err(CommitLogError::Closed)));
}

#[test]
fn segments_are_deleted_by_size_and_on_request() {
    let temp_dir = tempdir().unwrap();
    let options = buffered().segment_bytes(10_000).retain_bytes(30_000).buffer_bytes(0);
    let log = options.open(temp_dir.path()).unwrap();
    for _ in 0..1000 {
        log.append([7; 100]).unwrap();
    }
    let start = log.start().unwrap();
    assert!((700..900).contains(&start), "about 30,000 bytes are left: {start}");
    assert!(matches!(log.read(0).next(), Some(Err(CommitLogError::Storage(Error::OffsetOutOfRange { .. })))));
    log.delete_before(950).unwrap();
    drop(log);
    let log = options.open(temp_dir.path()).unwrap();
    assert_eq!((log.start().unwrap(), log.read(950).count()), (950, 50));
}

#[test]
fn invalid_operations_fail_with_clear_errors() {
    let temp_dir = tempdir().unwrap();
    let log = buffered().segment_bytes(1000).open(temp_dir.path()).unwrap();
    let error = log.append([0; 1000]).unwrap_err().to_string();
    assert!(error.starts_with("a record of 10") && error.ends_with("raise segment_bytes"), "{error}");
    let error = buffered().open(temp_dir.path()).unwrap_err().to_string();
    assert!(error.contains("a process using this directory is running"), "{error}");
    assert_eq!(log.append("it goes on").unwrap(), 0);

    let node = tempdir().unwrap();
    std::fs::write(node.path().join("meta.properties"), "version=1\nnode.id=1\ncluster.id=x\n").unwrap();
    let error = buffered().open(node.path()).unwrap_err().to_string();
    assert!(error.contains("a Kafka node") && error.ends_with("a directory of its own"), "{error}");
}

#[test]
fn directory_with_other_files_is_rejected_unchanged() {
    for (directory, file) in [("", "letter.txt"), ("photos-2024", "photos-2024/sea.jpg")] {
        let temp_dir = tempdir().unwrap();
        std::fs::create_dir_all(temp_dir.path().join(directory)).unwrap();
        std::fs::write(temp_dir.path().join(file), "mine").unwrap();
        let error = buffered().open(temp_dir.path()).unwrap_err();
        assert!(matches!(error, CommitLogError::ForeignDirectory { .. }), "{error}");
        assert_eq!(std::fs::read_dir(temp_dir.path()).unwrap().count(), 1);
    }
    let volume = tempdir().unwrap();
    std::fs::create_dir(volume.path().join("lost+found")).unwrap();
    std::fs::write(volume.path().join(".keep"), "").unwrap();
    buffered().open(volume.path()).unwrap().close().unwrap();
    std::fs::write(volume.path().join("notes.txt"), "beside a log").unwrap();
    buffered().open(volume.path()).unwrap();
}

#[test]
fn append_all_iterator_may_use_the_log() {
    let temp_dir = tempdir().unwrap();
    let log = buffered().open(temp_dir.path()).unwrap();
    let records = (0..3).map(|_| {
        assert!(!log.shared.accumulator.is_locked());
        NewRecord::new(log.end().unwrap(), None, None)
    });
    assert_eq!(log.append_all(records).unwrap(), 0..3);
}

#[cfg(not(feature = "zstd"))]
#[test]
fn disabled_codec_is_rejected_before_any_write() {
    let temp_dir = tempdir().unwrap();
    let path = temp_dir.path().join("log");
    let error = buffered().compression(Compression::Zstd).open(&path).unwrap_err().to_string();
    assert!(error.starts_with("this program was built without zstd"), "{error}");
    assert!(!path.exists());
}

#[test]
fn preallocation_is_invisible_and_bounded_by_the_segment() {
    use std::os::unix::fs::MetadataExt;

    const SEGMENT_BYTES: u32 = 16 << 20;
    let temp_dir = tempdir().unwrap();
    let options = buffered().segment_bytes(SEGMENT_BYTES);
    let log = options.open(temp_dir.path()).unwrap();
    for _ in 0..2_600 {
        log.append([7; 10_000]).unwrap();
    }
    log.close().unwrap();
    let log = options.open(temp_dir.path()).unwrap();
    assert_eq!((log.report(), log.read(0).map(Result::unwrap).count()), (&LoadReport::default(), 2_600));
    for file in std::fs::read_dir(log.shared.dir.partition_path(&log.shared.partition)).unwrap() {
        let file = file.unwrap().metadata().unwrap();
        let most = (file.len() + file.len() / 4).min(SEGMENT_BYTES.into());
        assert!(file.blocks() * 512 <= most + (1 << 20), "{} blocks for {} bytes", file.blocks(), file.len());
    }
}

#[test]
fn append_all_without_a_buffer_writes_few_batches_before_it_returns() {
    let temp_dir = tempfile::tempdir().unwrap();
    let log = CommitLog::open(temp_dir.path()).unwrap();
    let value = [7; 100];
    assert_eq!(log.append_all((0..5_000).map(|_| NewRecord::new(0, None, Some(&value)))).unwrap(), 0..5_000);
    let written = log.shared.with_writer(|writer| Ok((writer.log.log_end(), writer.log.size()))).unwrap();
    assert!(written.0 == 5_000 && written.1 < 5_000 * 112, "{written:?}");
    assert_eq!(
        log.read(0).map(|record| record.unwrap().offset).collect::<Vec<_>>(),
        Vec::from_iter(0..5_000)
    );
}

/// Options with a write buffer, which has the most states to test.
fn buffered() -> CommitLogOptions {
    CommitLogOptions::default().buffer_bytes(256 << 10)
}
