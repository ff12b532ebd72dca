//! Reading, deleting and closing on a full disk.

use std::io::ErrorKind;

use super::faults::{disk, open};
use super::*;
use crate::fs::{Fault, SimDisk};

fn value(n: Offset) -> String {
    format!("{n:0100}")
}

fn all(offsets: Range<Offset>) -> Vec<String> {
    offsets.map(value).collect()
}

fn append(log: &CommitLog) -> Result<Offset, CommitLogError> {
    let n = log.end()?;
    log.append_record(&NewRecord::new(n, None, Some(value(n).as_bytes())))
}

/// Writes 200 records, fills the disk, then buffers as many records as the log accepts. Returns the log end
/// offset.
fn filled(options: &CommitLogOptions) -> (SimDisk, CommitLog, Offset) {
    let disk = disk();
    let log = open(&disk, &options.clone().buffer_bytes(1_000)).unwrap();
    (0..200).for_each(|_| _ = append(&log).unwrap());
    log.flush().unwrap();
    disk.set_free_space(Some(0));
    // Until the first failed write, a lagging writer thread lets the log accept more than a deletion frees.
    append(&log).unwrap();
    assert!(log.flush().unwrap_err().is_disk_full());
    while append(&log).is_ok() {}
    assert!(log.flush().unwrap_err().is_disk_full());
    let end = log.end().unwrap();
    (disk, log, end)
}

fn after_power_loss(disk: &SimDisk, seed: u64) -> CommitLog {
    disk.power_off();
    disk.power_on(seed);
    disk.set_free_space(None);
    open(disk, &buffered()).unwrap()
}

#[test]
fn unwritten_records_are_readable_on_a_full_disk() {
    for codec in [Compression::None, Compression::Lz4].into_iter().filter(|codec| codec.is_built_in()) {
        let (disk, log, end) = filled(&buffered().compression(codec));
        for from in [0, 200, 201, end - 1, end] {
            assert_eq!(values(&log, from), all(from..end));
        }
        assert!(log.read(end + 1).next().unwrap().is_err());
        assert_eq!(log.read_since(end - 1).unwrap().next().unwrap().unwrap().offset, end - 1);
        let mut tail = log.tail(end - 1);
        assert_eq!(tail.next().unwrap().unwrap().offset, end - 1);
        disk.set_free_space(None);
        assert_eq!(append(&log).unwrap(), end);
        assert_eq!(tail.next().unwrap().unwrap().offset, end);
    }
}

#[test]
fn deletion_frees_space() {
    for (segment_bytes, before) in [(5_000, Some(190)), (5_000, None), (1 << 20, Some(200)), (1 << 20, None)]
    {
        let (disk, log, end) = filled(&buffered().segment_bytes(segment_bytes));
        // Includes records that never reached the disk.
        let before = before.unwrap_or(end - 1);
        log.delete_before(before).unwrap();
        assert_eq!(append(&log).unwrap(), end);
        assert_eq!(log.flush().unwrap(), end + 1);
        disk.power_off();
        drop(log);
        let log = after_power_loss(&disk, 1);
        assert_eq!((log.start().unwrap(), values(&log, before)), (before, all(before..end + 1)));
    }
}

#[test]
fn retention_frees_space() {
    let disk = disk();
    let options = buffered().segment_bytes(5_000).buffer_bytes(1_000);
    let log = open(&disk, &options).unwrap();
    (0..200).for_each(|_| _ = append(&log).unwrap());
    log.close().unwrap();
    let log = open(&disk, &options.retain_bytes(5_000)).unwrap();
    disk.set_free_space(Some(0));
    append(&log).unwrap();
    log.retain().unwrap();
    assert!(log.start().unwrap() > 100);
    assert_eq!(log.flush().unwrap(), 201);
}

#[test]
fn failed_first_write_of_a_segment_triggers_retention() {
    let disk = disk();
    let options = buffered().segment_bytes(5_000).retain_bytes(8_000).buffer_bytes(0);
    let log = open(&disk, &options).unwrap();
    // One record fills a segment. For the fourth, there is space for the roll but not for the record.
    for _ in 0..3 {
        log.append([7; 3_000]).unwrap();
    }
    disk.set_free_space(Some(1_000));
    assert!(log.append([7; 3_000]).unwrap_err().is_disk_full());
    disk.set_free_space(None);
    log.append([7; 3_000]).unwrap();
    assert_eq!(log.start().unwrap(), 1);
}

#[test]
fn retried_deletion_becomes_durable() {
    let (disk, log, _) = filled(&buffered());
    assert!(log.delete_before(7).unwrap_err().is_disk_full());
    disk.set_free_space(None);
    log.delete_before(7).unwrap();
    disk.power_off();
    drop(log);
    assert_eq!(after_power_loss(&disk, 1).start().unwrap(), 7);
}

#[test]
fn close_on_a_full_disk_syncs_written_records() {
    for seed in 0..8 {
        let disk = disk();
        let log = open(&disk, &buffered()).unwrap();
        (0..20).for_each(|_| _ = append(&log).unwrap());
        assert_eq!(log.read(0).count(), 20, "they are in the file");
        disk.set_free_space(Some(0));
        let has_more = seed % 2 == 0 && append(&log).is_ok();
        assert_eq!(log.close().is_err(), has_more);
        assert_eq!(values(&after_power_loss(&disk, seed), 0), all(0..20));
    }
}

#[test]
fn failed_close_is_reported_to_every_handle() {
    let mut failures = 0;
    for call in 0..30 {
        let disk = disk();
        let log = open(&disk, &buffered()).unwrap();
        append(&log).unwrap();
        disk.fail_at(disk.calls() + call, Fault::Error(ErrorKind::Other));
        let has_failed = log.clone().close().is_err();
        assert_eq!(log.close().is_err(), has_failed, "at call {call}");
        failures += usize::from(has_failed);
    }
    assert!((3..30).contains(&failures), "{failures}");
}
