//! Pages through generated logs, served by a model of a broker's Fetch, and compares with the logs' contents.

use ottla_base::random::Random;
use ottla_records::control::end_transaction_batch;
use ottla_records::{BatchBuilder, BatchHeader, Compression, NewRecord};

use super::*;

/// The log of one partition.
#[derive(Default)]
struct Log {
    /// Each batch with the offset after it.
    batches: Vec<(i64, Vec<u8>)>,
    /// The first offset, producer and marker offset of each aborted transaction.
    aborted: Vec<(i64, i64, i64)>,
    /// The offset of each record, whether it is aborted, and whether it contains `needle`.
    records: Vec<(i64, bool, bool)>,
    end: i64,
}

impl Log {
    fn push(&mut self, batch: Vec<u8>) {
        self.end = BatchHeader::parse(&batch).unwrap().next_offset();
        self.batches.push((self.end, batch));
    }

    /// Generates a log with gaps, transactions, unordered timestamps and batches larger than a first read.
    fn generate(below: &mut impl FnMut(i64) -> i64, gap: i64) -> Log {
        let mut log = Log::default();
        for _ in 0..below(12) {
            let first = log.end + [0, 0, 3, gap][below(4) as usize];
            let (is_transactional, is_aborted) =
                [(false, false), (true, false), (true, true)][below(3) as usize];
            let mut batch = BatchBuilder::new(first).producer(7, 0, 0).transactional(is_transactional);
            let mut offset = first;
            for _ in 0..=below(9) {
                let is_match = below(4) == 0;
                let mut value = vec![b'x'; if below(60) == 0 { 300_000 } else { 10 }];
                value.splice(..0, if is_match { *b"needle" } else { *b"thread" });
                batch.append_at(offset, &NewRecord::new(below(50), None, Some(&value)));
                log.records.push((offset, is_aborted, is_match));
                offset += 1 + below(2);
            }
            log.push(batch.build());
            if is_aborted {
                log.aborted.push((first, 7, log.end));
            }
            if is_transactional {
                log.push(end_transaction_batch(log.end, 0, 1, (7, 0), !is_aborted, 0));
            }
        }
        log
    }

    fn fetch(&self, read: &Read, is_first: bool) -> Chunk {
        let mut bytes = Vec::new();
        for (_, batch) in self.batches.iter().filter(|(next, _)| *next > read.from) {
            if bytes.len() + batch.len() > read.max_bytes as usize && !(is_first && bytes.is_empty()) {
                break;
            }
            bytes.extend_from_slice(batch);
        }
        let aborted = self.aborted.iter().filter(|(.., marker)| *marker >= read.from);
        let aborted = aborted.map(|(first, producer, _)| (*first, *producer)).collect();
        Chunk {
            bytes: bytes.into(),
            aborted,
            is_committed: true,
            end: self.end,
            is_first,
            has_diverged: false,
        }
    }
}

fn selection(is_backward: bool, limit: usize) -> Selection {
    Selection {
        is_backward,
        is_committed: false,
        filter: None,
        period: None,
        limit,
        field_bytes: 100,
        page_bytes: 1 << 20,
        decodes: false,
    }
}

/// Reads all pages. Like a request whose time is up, a page ends after `rounds` rounds once it has made progress.
fn pages(logs: &[Log], selection: &Selection, rounds: usize) -> Vec<Vec<RecordRow>> {
    let ends = |log: &Log| if selection.is_backward { (log.end, 0) } else { (0, log.end) };
    let mut positions: Vec<(i64, i64)> = logs.iter().map(ends).collect();
    let mut pages = Vec::new();
    while positions.iter().any(|(position, bound)| position != bound) {
        let lane = |index: usize| {
            Lane::new(index as i32 % 2, logs[index].end, positions[index].0, positions[index].1)
        };
        let mut merge = Merge::new(selection.clone(), (0..logs.len()).map(|i| (i as i32, lane(i))).collect());
        for round in 0.. {
            assert!(round < 5_000 && pages.len() < 5_000, "no progress");
            let has_moved = merge.lanes.values().any(|lane| lane.position != lane.start);
            let Some(plan) = merge.plan().filter(|_| round < rounds || !has_moved) else { break };
            let (mut chunks, mut is_first) = (BTreeMap::new(), true);
            for read in &plan.reads {
                let chunk = logs[read.partition as usize].fetch(read, is_first);
                is_first &= chunk.bytes.is_empty();
                chunks.insert(read.partition, Ok(chunk));
            }
            let opened = merge.open(&plan, chunks);
            merge.absorb(opened, &Decoders::default());
        }
        for (partition, lane) in &merge.lanes {
            assert_eq!(lane.failure, None);
            positions[*partition as usize].0 = lane.position;
        }
        pages.push(merge.into_rows());
    }
    pages
}

#[test]
fn paging_neither_skips_nor_repeats_a_record() {
    for seed in 0..64_u64 {
        let mut random = Random::new(seed);
        let mut below = |bound: i64| random.below(bound);
        // Crossing a wide gap backward takes several rounds of one request.
        let (rounds, gap) = if seed & 16 != 0 { (1, 100) } else { (usize::MAX, 1_000_000) };
        let logs: Vec<Log> = (0..=below(5)).map(|_| Log::generate(&mut below, gap)).collect();
        let selection = Selection {
            is_committed: seed & 2 != 0,
            filter: (seed & 4 != 0).then(|| Filter::containing("needle")),
            page_bytes: if seed & 8 != 0 { 400 } else { 1 << 20 },
            ..selection(seed & 1 != 0, 3 + below(20) as usize)
        };
        let pages = pages(&logs, &selection, rounds);
        assert!(pages.iter().all(|page| page.len() <= selection.limit), "seed {seed}");
        for (partition, log) in logs.iter().enumerate() {
            let rows = pages.iter().flatten().filter(|row| row.partition == partition as i32);
            let mut found: Vec<_> =
                rows.map(|row| (row.offset, row.transaction == Some(TransactionOutcome::Aborted))).collect();
            if selection.is_backward {
                found.reverse();
            }
            let expected: Vec<_> = log
                .records
                .iter()
                .filter(|(_, is_aborted, _)| !(*is_aborted && selection.is_committed))
                .filter(|(.., is_match)| *is_match || selection.filter.is_none())
                .map(|(offset, is_aborted, _)| (*offset, *is_aborted))
                .collect();
            assert_eq!(found, expected, "seed {seed}, partition {partition}");
        }
    }
}

#[test]
fn many_partitions_are_interleaved_by_timestamp() {
    let log = |partition: i64| {
        let (mut log, mut batch) = (Log::default(), BatchBuilder::new(0));
        for round in 0..3 {
            batch.append(&NewRecord::new(round * 300 + partition * 7 % 300, None, None));
        }
        log.push(batch.build());
        log
    };
    let logs: Vec<Log> = (0..300).map(log).collect();
    let times = |is_backward| -> Vec<i64> {
        pages(&logs, &selection(is_backward, 200), usize::MAX)
            .iter()
            .flatten()
            .map(|row| row.timestamp)
            .collect()
    };
    assert_eq!(times(false), (0..900).collect::<Vec<_>>());
    assert_eq!(times(true), (0..900).rev().collect::<Vec<_>>());
}

/// A log with one batch of these timestamps.
fn stamped(times: impl Iterator<Item = i64>) -> Log {
    let (mut log, mut batch) = (Log::default(), BatchBuilder::new(0));
    times.for_each(|time| _ = batch.append(&NewRecord::new(time, None, None)));
    log.push(batch.build());
    log
}

#[test]
fn one_odd_timestamp_does_not_push_its_partition_off_the_page() {
    for (is_backward, at) in [(true, 99), (true, 97), (false, 0), (false, 2)] {
        for odd in [0, 1 << 50] {
            let logs =
                [stamped(1_000..1_100), stamped((0..100).map(|it| if it == at { odd } else { 1_000 + it }))];
            let page = &pages(&logs, &selection(is_backward, 20), usize::MAX)[0];
            let shown = page.iter().filter(|row| row.partition == 1).count();
            assert!((9..=11).contains(&shown), "{shown} with {odd} at {at}");
        }
    }
}

#[test]
fn a_period_selects_its_records_wherever_they_are() {
    let logs = [stamped([5, 10, 900, 19, 20, 3, 15].into_iter())];
    let rows = pages(&logs, &Selection { period: Some(10..20), ..selection(false, 2) }, usize::MAX).concat();
    assert_eq!(rows.iter().map(|row| row.offset).collect::<Vec<_>>(), [1, 3, 6]);
}

#[test]
fn paging_goes_past_a_large_record_and_a_compression_bomb() {
    let huge = vec![0; MAX_DECOMPRESSED_BYTES + 1];
    let mut log = Log::default();
    for (codec, value) in [
        (Compression::None, &b"before"[..]),
        (Compression::Zstd, &huge[..]),
        (Compression::None, &huge[..2 << 20]),
        (Compression::None, &b"after"[..]),
    ] {
        let mut batch = BatchBuilder::new(log.end).compression(codec, None);
        batch.append(&NewRecord::new(1, None, Some(value)));
        log.push(batch.build());
    }
    let logs = [log];
    for is_backward in [false, true] {
        let mut rows = pages(&logs, &selection(is_backward, 2), usize::MAX).concat();
        rows.sort_by_key(|row| row.offset);
        let seen: Vec<_> =
            rows.iter().map(|row| (row.offset, row.unreadable.is_some(), row.is_cut)).collect();
        assert_eq!(seen, [(0, false, false), (1, true, true), (2, false, true), (3, false, false)]);
        assert!(rows.iter().all(|row| row.weight() < 1_000));
    }
}
