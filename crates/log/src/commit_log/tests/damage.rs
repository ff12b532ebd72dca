//! Corrupted files: a reader never returns a wrong record, silently skips one, or loops forever.

use std::os::unix::fs::FileExt;

use super::*;

/// Three records each. The positions of the later batches are cached; the earlier ones are looked up in the
/// file.
const BATCHES: usize = 12;

#[test]
fn a_damaged_batch_is_an_error_with_its_file_and_position() {
    let temp_dir = tempdir().unwrap();
    let log = buffered().open(temp_dir.path()).unwrap();
    for n in 0..3 * BATCHES {
        log.append_record(&NewRecord::new(0, None, Some(format!("{n:02}").as_bytes()))).unwrap();
        if n % 3 == 2 {
            assert!(log.read(n as i64 + 1).next().is_none(), "reading at the end writes the buffer");
        }
    }
    let segment = temp_dir.path().join("log-0/00000000000000000000.log");
    let sound = std::fs::read(&segment).unwrap();
    let file = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    let size = sound.len() / BATCHES;
    for batch in 0..BATCHES {
        let (start, base) = (batch * size, 3 * batch as i64);
        let offsets = [-100, -3, -1, 1, 3, 100].map(|by| (0, (base + by).to_be_bytes().to_vec()));
        let lengths = [-1, 1, 1 << 20].map(|by| (8, (size as i32 - 12 + by).to_be_bytes().to_vec()));
        for (at, bytes) in offsets.into_iter().chain(lengths).chain([(size - 2, b"x".to_vec())]) {
            file.write_all_at(&bytes, (start + at) as u64).unwrap();
            for from in [0, base, base + 1, base + 2] {
                let case = format!("batch {batch}, {bytes:?} at {at}, from {from}");
                let mut read: Vec<_> = log.tail(from).take(3 * BATCHES - from as usize).collect();
                let Some(Err(CommitLogError::Storage(Error::Corrupt { path, position, .. }))) = read.pop()
                else {
                    panic!("{case}: no error")
                };
                assert_eq!(path, segment, "{case}");
                // A reader that starts at a batch whose base offset was lowered detects it at the next batch.
                let may_be_behind = from >= base && at == 0 && position as usize == start + size;
                assert!(position as usize == start || may_be_behind, "{case}: {position}");
                for (offset, record) in (from..).zip(read) {
                    let record = record.unwrap();
                    assert_eq!(record.offset, offset, "{case}");
                    assert_eq!(record.value().unwrap(), format!("{offset:02}").as_bytes(), "{case}");
                }
            }
            file.write_all_at(&sound, 0).unwrap();
        }
    }
    assert_eq!(log.read(0).map(Result::unwrap).count(), 3 * BATCHES);
}

#[test]
fn batches_larger_than_the_read_buffer_are_valid() {
    let temp_dir = tempdir().unwrap();
    let log = buffered().open(temp_dir.path()).unwrap();
    for size in [10, 300_000, 300_000, 10] {
        log.append(vec![7; size]).unwrap();
    }
    for from in 0..4 {
        assert_eq!(log.read(from).map(Result::unwrap).count() as i64, 4 - from);
    }
}

#[test]
fn a_tail_ends_after_an_error() {
    let temp_dir = tempdir().unwrap();
    let log = buffered().open(temp_dir.path()).unwrap();
    (0..9).for_each(|_| _ = log.append("x").unwrap());
    log.delete_before(5).unwrap();
    let mut tail = log.tail(0);
    assert!(matches!(tail.next(), Some(Err(CommitLogError::Storage(Error::OffsetOutOfRange { .. })))));
    assert!(tail.next().is_none());
}
