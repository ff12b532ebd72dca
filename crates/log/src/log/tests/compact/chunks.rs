//! A segment of a real disk that is read in many chunks.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;

use super::*;
use crate::fs::RealDisk;

const CHUNK_BYTES: usize = 4096;

/// Creates a segment of many chunks, with batches smaller and larger than a chunk. Also returns the latest
/// record of each key.
fn filled(path: &Path) -> (Log, Vec<Row>) {
    let (disk, handles, windows) = (Arc::new(RealDisk), Handles::new(32), Windows::new(0));
    let dir = LogDir::open(path, DirOptions { disk, handles, windows, lock: true }).unwrap();
    let options = OpenOptions::new(Arc::new(LogConfig { segment_bytes: 1 << 20, ..config() }), NOW, true);
    let mut log = Log::create(&dir, &partition(), None, &options).unwrap();
    let mut newest = BTreeMap::new();
    for at in 0..200 {
        let (often, seldom) = (format!("often-{}", at / 2 % 3), format!("seldom-{}", at * at % 101));
        let value = at.to_string().repeat(if at % 17 == 0 { 2_000 } else { 1 + at % 90 });
        put(&mut log, &[(&often, "1"), (&seldom, &value)]);
        newest.insert(often.clone(), (2 * at as Offset, often, Some("1".to_owned())));
        newest.insert(seldom.clone(), (2 * at as Offset + 1, seldom, Some(value)));
    }
    log.roll(NOW).unwrap();
    let flushed = log.flush_work_for_rolled_segments().unwrap().unwrap().run().unwrap();
    log.flushed(&flushed, NOW);
    let mut newest: Vec<Row> = newest.into_values().collect();
    newest.sort();
    (log, newest)
}

fn tools() -> Compactor {
    Compactor::new(1 << 20, 0.9, CHUNK_BYTES)
}

#[test]
fn the_newest_record_of_each_key_stays_wherever_chunks_end() {
    let temp = tempfile::tempdir().unwrap();
    let (mut log, newest) = filled(temp.path());
    assert!(log.size() > 20 * CHUNK_BYTES as u64);
    let counts = try_compact(&mut log, &RULES, NOW, &mut tools()).unwrap();
    assert_eq!((all(&log), counts.records_read), (newest, 400));
}

#[test]
fn both_passes_can_be_stopped_after_any_chunk() {
    let temp = tempfile::tempdir().unwrap();
    let (mut log, _) = filled(temp.path());
    for chunks in 0..24 {
        let (mut compaction, mut left) = (log.begin_compaction(&RULES, NOW).unwrap().unwrap(), 0..chunks);
        let step = compaction.step(&mut tools(), &mut |_| left.next().is_some()).unwrap();
        assert!(matches!(step, CompactionStep::Stopped), "{chunks}");
    }
}

#[test]
fn damage_is_found_by_both_passes() {
    for reported_before in [0, 1] {
        let temp = tempfile::tempdir().unwrap();
        let (mut log, _) = filled(temp.path());
        let size = log.size();
        let last = log.read(log.log_end() - 1, 1, true, ReadUpTo::LogEnd).unwrap().slice.len() as u64;
        let segment = File::options().write(true).open(log.path().join("00000000000000000000.log")).unwrap();
        // The second-to-last batch loses a record. It is corrupted before or after the first pass.
        let mut compaction = log.begin_compaction(&RULES, NOW).unwrap().unwrap();
        let mut reported = 0;
        let mut throttle = |bytes: usize| {
            reported += bytes as u64;
            if reported >= reported_before * size {
                segment.write_all_at(b"!", size - last - 3).unwrap();
            }
            true
        };
        let error = compaction.step(&mut tools(), &mut throttle).unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "{error}");
    }
}
