//! Fault injection (full disk, I/O errors, power loss at every call) and concurrent writers: acknowledged
//! records are never lost.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use super::*;
use crate::dir::{DirOptions, LogDir};
use crate::fs::{Disk, Fault, SimDisk};

const DIR: &str = "/log";

pub(super) fn open(disk: &SimDisk, options: &CommitLogOptions) -> Result<CommitLog, CommitLogError> {
    let disk = Arc::new(disk.clone());
    options.open_in(LogDir::open(Path::new(DIR), DirOptions { disk, ..DirOptions::default() })?)
}

pub(super) fn disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIR)).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk
}

#[test]
fn full_disk_rejects_new_records_and_keeps_accepted_ones() {
    let (disk, options) = (disk(), buffered().buffer_bytes(1000));
    let log = open(&disk, &options).unwrap();
    let mut taken = Vec::new();
    let append = |taken: &mut Vec<String>, size: usize| {
        let value = format!("{} {}", taken.len(), "x".repeat(size));
        match log.append(&value) {
            Ok(offset) => {
                assert_eq!(offset, taken.len() as i64);
                taken.push(value);
                true
            }
            Err(CommitLogError::Storage(Error::DiskFull { .. })) => false,
            Err(error) => panic!("{error}"),
        }
    };
    for free_bytes in [3_000, 0, 700, 9_000] {
        disk.set_free_space(Some(free_bytes));
        // Some are smaller than the buffer, some larger.
        let refused = (0..400).filter(|n| !append(&mut taken, n * 37 % 1500)).count();
        assert!(refused > 300, "{refused} at {free_bytes}");
        // The remaining records may just fit.
        match log.flush() {
            Ok(end) => assert_eq!(end, taken.len() as i64),
            Err(error) => {
                assert!(matches!(error, CommitLogError::Storage(Error::DiskFull { .. })), "{error}")
            }
        }
    }
    disk.set_free_space(None);
    assert!(append(&mut taken, 5));
    assert_eq!(log.flush().unwrap(), taken.len() as i64);
    assert_eq!(values(&log, 0), taken);
    log.close().unwrap();
    assert_eq!(values(&open(&disk, &options).unwrap(), 0), taken);
}

#[test]
fn power_loss_at_any_call_keeps_flushed_records_in_order() {
    let mut cuts = 0;
    for seed in 0..300 {
        let (disk, mut random) = (disk(), Random::new(seed));
        let options = buffered()
            .segment_bytes(2000 + random.below(9000) as u32)
            .buffer_bytes(random.below(1500) as usize);
        let log = open(&disk, &options).unwrap();
        let fault = if seed % 3 == 0 { Fault::Error(ErrorKind::Other) } else { Fault::PowerCut };
        disk.fail_at(disk.calls() + random.below(60) as u64, fault);
        let (mut appended, mut flushed) = (Vec::new(), 0);
        for step in 0..300 {
            if random.below(20) == 0 {
                match log.flush() {
                    Ok(end) => flushed = end as usize,
                    Err(_) => break,
                }
            } else {
                let value = format!("{step} {}", "x".repeat(random.below(400) as usize));
                match log.append(&value) {
                    Ok(offset) => assert_eq!(offset, appended.len() as i64),
                    Err(_) => break,
                }
                appended.push(value);
            }
        }
        // After a failure nothing is acknowledged any more.
        match log.flush() {
            Ok(end) => flushed = end as usize,
            Err(_) => cuts += 1,
        }
        drop(log);
        disk.power_off();
        disk.power_on(seed);
        let log = open(&disk, &options).unwrap();
        let left = values(&log, 0);
        assert!(left.len() >= flushed, "seed {seed}: {flushed} were flushed, {} are left", left.len());
        // A rejected record may still have reached the disk, at most once.
        let both = left.len().min(appended.len());
        assert_eq!(left[..both], appended[..both], "seed {seed}");
        assert!(left.len() <= appended.len() + 1, "seed {seed}");
    }
    assert!(cuts > 150, "{cuts}");
}

#[test]
fn concurrent_append_all_calls_stay_contiguous() {
    for buffer_bytes in [0, 300, 5_000] {
        let temp_dir = tempdir().unwrap();
        let options = buffered().buffer_bytes(buffer_bytes).segment_bytes(50_000);
        let log = options.open(temp_dir.path()).unwrap();
        let write = |writer: usize| {
            for row in 0..40 {
                let values: Vec<String> =
                    (0..30).map(|n| format!("{writer} {row} {n} {}", "x".repeat(n * 13 % 200))).collect();
                if row % 5 == 0 {
                    for value in &values {
                        log.append(value).unwrap();
                    }
                    continue;
                }
                let records = values.iter().map(|value| NewRecord::new(0, None, Some(value.as_bytes())));
                let offsets = log.append_all(records).unwrap();
                assert_eq!(offsets.end - offsets.start, 30);
                let read = log.read(offsets.start).take(30).map(|record| record.unwrap());
                assert!(
                    read.map(|record| record.value().unwrap().to_vec())
                        .eq(values.iter().map(|v| v.as_bytes()))
                );
            }
        };
        std::thread::scope(|scope| {
            let writers = [0, 1, 2, 3].map(|writer| scope.spawn(move || write(writer)));
            writers.into_iter().for_each(|writer| writer.join().unwrap());
        });
        assert_eq!(log.flush().unwrap(), 4 * 40 * 30);
        assert_eq!(log.read(0).count(), 4 * 40 * 30);
    }
}

#[test]
fn retained_record_is_unchanged_by_later_reads() {
    for codec in [Compression::None, Compression::Lz4].into_iter().filter(|codec| codec.is_built_in()) {
        let temp_dir = tempdir().unwrap();
        let log = buffered().compression(codec).open(temp_dir.path()).unwrap();
        let value = |n: i64| format!("{n} {}", "x".repeat(n as usize % 300));
        for n in 0..20_050 {
            log.append(value(n)).unwrap();
        }
        let (mut records, mut kept, mut next) = (log.read(7), Vec::new(), 7);
        loop {
            if next % 100 == 0 {
                kept.push(records.next().unwrap().unwrap());
            } else {
                let Some(record) = records.next_borrowed() else { break };
                let record = record.unwrap();
                assert_eq!((record.offset, record.value), (next, Some(value(next).as_bytes())));
            }
            next += 1;
        }
        assert_eq!((next, kept.len()), (20_050, 200));
        assert!(kept.iter().all(|record| record.value().unwrap() == value(record.offset).as_bytes()));
    }
}

#[test]
fn flushed_records_in_a_new_directory_survive_a_power_loss() {
    for seed in 0..20 {
        let (disk, options) = (SimDisk::new(), buffered());
        disk.create_dir(Path::new(DIR)).unwrap();
        let log = open(&disk, &options).unwrap();
        log.append("a").unwrap();
        log.flush().unwrap();
        disk.power_off();
        drop(log);
        disk.power_on(seed);
        assert_eq!(values(&open(&disk, &options).unwrap(), 0), ["a"], "seed {seed}");
    }
}

#[test]
fn a_shutdown_marker_that_a_killed_process_removed_does_not_come_back() {
    let (disk, options) = (disk(), buffered());
    open(&disk, &options).unwrap().close().unwrap();
    let marker = Path::new(DIR).join(".kafka_cleanshutdown");
    disk.remove(&marker).unwrap();
    let _log = open(&disk, &options).unwrap();
    assert_eq!(disk.durable(&marker, <[u8]>::len), None);
}
