//! Compares `CommitLog` with commitlog, fjall, redb and a plain buffered file on the same disk.
//!
//! `TMPDIR` sets the data directory and `OTTLA_BENCH_SECONDS` the duration of each measurement (default 0.5).
//! After one warm-up round, the best of five rounds is reported. Each round uses a different order, because a
//! virtual machine's first touch of a memory page can halve any result at random. `-- NAME` runs only the
//! named store.

mod stores;

use std::time::{Duration, Instant};

use stores::{ALL, Done, Kind};

const SIZES: [usize; 3] = [100, 1_000, 10_000];
const ROUNDS: usize = 5;
/// Records per fsync.
const BATCH: usize = 100;

/// Append MB/s for each record size, fsynced batches per second, and read MB/s for the smallest size.
type Results = [f64; SIZES.len() + 2];

fn main() -> Done {
    let seconds = std::env::var("OTTLA_BENCH_SECONDS").ok().and_then(|text| text.parse().ok()).unwrap_or(0.5);
    let time = Duration::from_secs_f64(seconds);
    let names: Vec<String> = std::env::args().skip(1).filter(|name| !name.starts_with("--")).collect();
    let mut kinds = ALL.to_vec();
    kinds.retain(|(name, _)| names.is_empty() || names.iter().any(|wanted| wanted == name));
    let mut rounds = vec![[Results::default(); ROUNDS + 1]; kinds.len()];
    let (alone, together) = (durable(1, time)?, durable(16, time)?);
    // Measure fsyncs first: after the append runs, the disk is busy writing and discarding gigabytes from the
    // stores that sync on close.
    for measure in [syncs, appends] {
        #[expect(clippy::needless_range_loop, reason = "it indexes the results of every store")]
        for round in 0..=ROUNDS {
            // Each store inherits the memory and disk state of the previous one, so every other round runs in
            // reverse order.
            let mut order: Vec<usize> = (0..kinds.len()).map(|turn| (turn + round) % kinds.len()).collect();
            if round % 2 == 1 {
                order.reverse();
            }
            for at in order {
                measure(&kinds[at], time, &mut rounds[at][round])?;
            }
        }
    }
    println!(
        "| | append 100 B (MB/s) | 1,000 B | 10,000 B | 100 records of 100 B and an fsync (a second) | read 100 B (MB/s) |"
    );
    println!("| --- | --- | --- | --- | --- | --- |");
    for ((name, _), rounds) in kinds.iter().zip(&rounds) {
        let best = |column: usize| {
            let values = rounds[1..].iter().map(|round: &Results| round[column]);
            format!("{:.0}", values.fold(0.0, f64::max))
        };
        println!("| {name} | {} |", (0..SIZES.len() + 2).map(best).collect::<Vec<_>>().join(" | "));
    }
    println!(
        "\nottla-log, records that are flushed one by one: {alone:.0} a second from 1 thread, {together:.0} from 16"
    );
    Ok(())
}

/// Returns the records per second of `threads` writers that each flush after every record (group commit).
fn durable(threads: usize, time: Duration) -> Done<f64> {
    let directory = tempfile::tempdir()?;
    let log = ottla_log::CommitLogOptions::default().buffer_bytes(256 << 10).open(directory.path())?;
    let start = Instant::now();
    let write = || {
        let mut count = 0;
        while start.elapsed() < time {
            log.append([7; 100]).and_then(|_| log.flush()).expect("the disk");
            count += 1;
        }
        count
    };
    let count: u32 = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..threads).map(|_| scope.spawn(write)).collect();
        writers.into_iter().map(|writer| writer.join().expect("a count")).sum()
    });
    Ok(f64::from(count) / start.elapsed().as_secs_f64())
}

fn appends((_, open): &Kind, time: Duration, results: &mut Results) -> Done {
    for (column, size) in SIZES.into_iter().enumerate() {
        let directory = tempfile::tempdir()?;
        let mut store = open(directory.path())?;
        let (record, start, mut bytes) = (vec![7; size], Instant::now(), 0);
        while start.elapsed() < time {
            let count = 100_000 / size;
            store.append_many(&record, count)?;
            bytes += count * size;
        }
        store.write()?;
        results[column] = rate(bytes, start);
        if column == 0 {
            let start = Instant::now();
            assert_eq!(store.read()?, bytes, "everything is there");
            results[SIZES.len() + 1] = rate(bytes, start);
        }
    }
    Ok(())
}

fn syncs((_, open): &Kind, time: Duration, results: &mut Results) -> Done {
    let directory = tempfile::tempdir()?;
    let mut store = open(directory.path())?;
    let (start, mut batches) = (Instant::now(), 0);
    while start.elapsed() < time {
        store.append_many(&[7; 100], BATCH)?;
        store.sync()?;
        batches += 1;
    }
    results[SIZES.len()] = f64::from(batches) / start.elapsed().as_secs_f64();
    Ok(())
}

fn rate(bytes: usize, since: Instant) -> f64 {
    bytes as f64 / 1e6 / since.elapsed().as_secs_f64()
}
