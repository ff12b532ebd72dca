//! One bit changes under an open log. Every reader then gets the right result or an error that names the segment.

use std::fmt::Debug;

use parking_lot::Mutex;

use super::compact::{RULES, try_compact};
use super::repair::{name, repair};
use super::*;
use crate::{Compactor, Suspect};

const HEADER_BYTES: usize = 61;

/// An open log with several segments and leader epochs, in which producer 2 has aborted a later value of each committed key.
struct Running {
    bench: Bench,
    log: Log,
    suspects: Arc<Mutex<Vec<Suspect>>>,
    /// Its batches by base offset.
    copy: Vec<(Offset, Vec<u8>)>,
}

impl Running {
    fn new() -> Running {
        let config =
            LogConfig { segment_bytes: 800, index_interval_bytes: 1, compact: true, ..LogConfig::default() };
        let (bench, mut log) = empty_log(config);
        log.keep_inventory();
        for round in 0..6 {
            log.begin_epoch(round / 2 * 3);
            for (producer, commits) in [(1, true), (2, false)] {
                let mut batch = BatchBuilder::new(0).producer(producer, 0, 2 * round).transactional(true);
                for key in [2 * round as u8, 2 * round as u8 + 1] {
                    batch.append(&NewRecord::new(NOW + log.log_end(), Some(&[key]), Some(&[producer as u8])));
                }
                append(&mut log, &batch.build()).unwrap();
                let epoch = log.latest_epoch().unwrap();
                let coordinator =
                    LeaderAppend { origin: Origin::Coordinator, ..LeaderAppend::from_client(NOW, epoch) };
                log.append_as_leader(&coordinator, &[accepted(&marker(producer, 0, commits, 0))]).unwrap();
            }
        }
        log.set_high_watermark(log.log_end());
        log.flush(NOW).unwrap();
        log.release().unwrap();
        let batch_at = |offset| log.read(offset, 1, true, ReadUpTo::LogEnd).unwrap().slice.to_vec().unwrap();
        let mut copy: Vec<_> =
            (0..log.log_end()).map(batch_at).map(|it| (Batch::parse(&it).unwrap().base_offset, it)).collect();
        copy.dedup();
        let suspects = Arc::new(Mutex::new(Vec::new()));
        let reported = suspects.clone();
        log.dir().observe_suspects(move |suspect| reported.lock().push(suspect));
        Running { bench, log, suspects, copy }
    }

    /// Calls `read` until it succeeds. After each error, it repairs the segments that were reported.
    fn retry<T: Debug>(&mut self, case: &str, mut read: impl FnMut(&mut Log) -> Result<T, Error>) -> T {
        for _ in 0..3 {
            let error = match read(&mut self.log) {
                Ok(result) => return result,
                Err(error) => error,
            };
            let suspects = std::mem::take(&mut *self.suspects.lock());
            assert!(!suspects.is_empty(), "{case}: no segment was reported for {error}");
            for suspect in suspects {
                let Some(mut check) = self.log.begin_check_of(&suspect) else { continue };
                while check.step().unwrap() {}
                self.log.take_problem(check.result());
            }
            repair(&mut self.log, &self.copy).unwrap();
        }
        panic!("{case}: the log was not repaired: {:?}", read(&mut self.log));
    }

    /// Returns what a `read_committed` fetch from `offset` sends, without any check of its own.
    fn fetch(&mut self, case: &str, offset: Offset, max_bytes: usize) -> (Vec<u8>, Vec<AbortedTxn>) {
        self.retry(case, |log| {
            let fetched = log.read(offset, max_bytes, true, ReadUpTo::LastStableOffset)?;
            let mut bytes = vec![0; fetched.slice.len()];
            fetched.slice.read_at(0, &mut bytes).unwrap();
            Ok((bytes, fetched.aborted))
        })
    }

    /// Returns each batch from `offset` on, and whether a consumer drops it as aborted.
    fn consume(&mut self, case: &str, mut offset: Offset, max_bytes: usize) -> Vec<(Vec<u8>, bool)> {
        let mut consumed = Vec::new();
        while offset < self.log.log_end() {
            let (bytes, aborted) = self.fetch(case, offset, max_bytes);
            assert!(!bytes.is_empty(), "{case}: nothing at offset {offset}");
            for batch in BatchIter::new(&bytes).map(Result::unwrap) {
                let is_aborted = aborted.iter().any(|it| {
                    it.producer_id == batch.producer_id
                        && (it.first_offset..=it.last_offset).contains(&batch.base_offset)
                });
                consumed.push((batch.bytes().to_vec(), is_aborted && !batch.is_control()));
                offset = batch.next_offset();
            }
        }
        consumed
    }

    /// Returns what the `reader`th kind of reader sees, if it is the first one after the damage.
    fn seen_by(&mut self, reader: usize, case: &str) -> String {
        let end = self.log.log_end();
        match reader {
            0 => format!("{:?}", self.consume(case, 0, 1 << 20)),
            1 => format!("{:?}", (0..end).rev().map(|at| self.fetch(case, at, 1).0).collect::<Vec<_>>()),
            2 => {
                let find =
                    |time| self.retry(case, |log| log.offset_for_timestamp(time, &mut Decompressor::new()));
                format!("{:?}", (NOW..=NOW + end).rev().map(find).collect::<Vec<_>>())
            }
            _ => {
                let mut compactor = Compactor::new(1 << 16, 0.9, 1 << 16);
                self.retry(case, |log| try_compact(log, &RULES, NOW, &mut compactor));
                format!("{:?}", self.consume(case, 0, 1 << 20))
            }
        }
    }
}

/// Changes each of these bits of a file in turn, once for each kind of reader.
fn assert_unnoticed_by_readers(file: &str, bits: impl Iterator<Item = usize>) {
    let expected: Vec<String> = (0..4).map(|reader| Running::new().seen_by(reader, "whole")).collect();
    for bit in bits {
        for (reader, expected) in expected.iter().enumerate() {
            let (mut running, case) = (Running::new(), format!("{file}, bit {bit}, reader {reader}"));
            running.bench.alter(file, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
            assert!(running.seen_by(reader, &case) == *expected, "{case}");
        }
    }
}

#[test]
fn no_changed_bit_of_a_batch_header_reaches_a_reader() {
    let Running { bench, log, .. } = Running::new();
    let bases = bases(&log);
    assert!(bases.len() > 2, "{bases:?}");
    for base in [bases[1], log.active_base()] {
        let file = name(base, "log");
        let sizes: Vec<usize> =
            BatchIter::new(&bench.file(&file)).map(|it| it.unwrap().bytes().len()).collect();
        for at in [0, sizes.len() / 2, sizes.len() - 1] {
            let start = sizes[..at].iter().sum::<usize>();
            // Every bit of the low bytes of the fields outside the CRC, and one of each other byte.
            let bits = (0..8 * HEADER_BYTES)
                .filter(|bit| [7, 11, 15, 16].contains(&(bit / 8)) || bit % 8 == bit / 8 % 8);
            assert_unnoticed_by_readers(&file, bits.map(|bit| 8 * start + bit));
        }
    }
}

#[test]
fn no_changed_bit_of_an_index_reaches_a_reader() {
    let Running { bench, log, .. } = Running::new();
    for base in [bases(&log)[1], log.active_base()] {
        for extension in ["index", "timeindex", "txnindex"] {
            let file = name(base, extension);
            let len = bench.file(&file).len();
            assert!(len > 0, "{file}");
            assert_unnoticed_by_readers(
                &file,
                (0..8 * len).filter(|bit| bit % 8 == bit / 8 % 5 || bit % 32 == 24),
            );
        }
    }
}

#[test]
fn a_slice_that_changes_after_its_verification_fails_the_next_one() {
    let Running { bench, log, suspects, copy } = Running::new();
    let mut slice = log.read(0, 1 << 20, true, ReadUpTo::LogEnd).unwrap().slice;
    slice.advance(10);
    let len = slice.len();
    assert_eq!(slice.verify_again(len).unwrap(), len);
    assert_eq!(slice.verify_again(1).unwrap(), copy[0].1.len() - 10);
    bench.alter(&name(0, "log"), |bytes| *bytes.last_mut().unwrap() ^= 1);
    slice.verify_again(100).unwrap();
    assert!(matches!(slice.verify_again(len), Err(Error::Corrupt { .. })));
    assert_eq!(suspects.lock().len(), 1);
}

#[test]
fn an_unverified_slice_gives_no_bytes() {
    let Running { log, .. } = Running::new();
    let mut slice = log.begin_read(0, 1 << 20, true, ReadUpTo::LogEnd).unwrap().slice;
    assert!(slice.read_at(0, &mut [0]).is_err());
    slice.verify().unwrap();
    slice.read_at(0, &mut [0]).unwrap();
}

#[test]
fn a_transaction_index_that_a_truncation_changes_under_the_cleaner_is_not_damaged() {
    let Running { mut log, suspects, .. } = Running::new();
    let segment = log.segments.last().unwrap();
    let (index, base, key) = (segment.aborted.clone(), segment.base, segment.key);
    log.truncate_to(log.log_end() - 1, NOW).unwrap();
    let segment = log.segments.last().unwrap();
    assert_eq!((segment.base, segment.key), (base, key));
    assert!(index.collect(segment.files(&log.dir, &log.path), 0, Offset::MAX, &mut Vec::new()).is_err());
    let mut check = log.begin_check_of(&suspects.lock().pop().unwrap()).unwrap();
    while check.step().unwrap() {}
    assert!(!log.take_problem(check.result()));
}
