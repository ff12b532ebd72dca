//! `CommitLog`, commitlog, fjall, redb and a plain buffered file, in turn, on the same disk.
//!
//! `TMPDIR` is where they write, `OTTLA_BENCH_SECONDS` the time for each figure (0.5). A first round warms up; the best of the
//! next five is shown, each in another order: memory that a virtual machine touches for the first time halves any figure, at random.
//! `-- NAME` leaves the others out.

mod stores;

use std::time::{Duration, Instant};

use stores::{ALL, Done, Kind};

const SIZES: [usize; 3] = [100, 1_000, 10_000];
const ROUNDS: usize = 5;
/// Records that are made durable at once.
const BATCH: usize = 100;

/// MB/s for each size, durable batches a second, MB/s of reading the smallest.
type Figures = [f64; SIZES.len() + 2];

fn main() -> Done {
    let seconds = std::env::var("OTTLA_BENCH_SECONDS").ok().and_then(|text| text.parse().ok()).unwrap_or(0.5);
    let time = Duration::from_secs_f64(seconds);
    let names: Vec<String> = std::env::args().skip(1).filter(|name| !name.starts_with("--")).collect();
    let mut kinds = ALL.to_vec();
    kinds.retain(|(name, _)| names.is_empty() || names.iter().any(|wanted| wanted == name));
    let mut rounds = vec![[Figures::default(); ROUNDS + 1]; kinds.len()];
    let (alone, together) = (durable(1, time)?, durable(16, time)?);
    // Fsyncs first: afterwards the disk has gigabytes to store and to forget, of those stores that close durably.
    for measure in [syncs, appends] {
        for round in 0..=ROUNDS {
            // Whoever comes behind another finds the memory and the disk as that one has left them: every other round goes backwards.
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
        let best = |figure: usize| {
            let values = rounds[1..].iter().map(|round: &Figures| round[figure]);
            format!("{:.0}", values.fold(0.0, f64::max))
        };
        println!("| {name} | {} |", (0..SIZES.len() + 2).map(best).collect::<Vec<_>>().join(" | "));
    }
    println!(
        "\nottla-log, records that are flushed one by one: {alone:.0} a second from 1 thread, {together:.0} from 16"
    );
    Ok(())
}

/// Records a second of so many threads, each of which waits until its own is on the disk: they share their fsyncs.
fn durable(threads: usize, time: Duration) -> Done<f64> {
    let directory = tempfile::tempdir()?;
    let log = ottla_log::CommitLog::open(directory.path())?;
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

fn appends((_, open): &Kind, time: Duration, figures: &mut Figures) -> Done {
    for (figure, size) in SIZES.into_iter().enumerate() {
        let directory = tempfile::tempdir()?;
        let mut store = open(directory.path())?;
        let (record, start, mut bytes) = (vec![7; size], Instant::now(), 0);
        while start.elapsed() < time {
            let count = 100_000 / size;
            store.append_many(&record, count)?;
            bytes += count * size;
        }
        store.write()?;
        figures[figure] = rate(bytes, start);
        if figure == 0 {
            let start = Instant::now();
            assert_eq!(store.read()?, bytes, "everything is there");
            figures[SIZES.len() + 1] = rate(bytes, start);
        }
    }
    Ok(())
}

fn syncs((_, open): &Kind, time: Duration, figures: &mut Figures) -> Done {
    let directory = tempfile::tempdir()?;
    let mut store = open(directory.path())?;
    let (start, mut batches) = (Instant::now(), 0);
    while start.elapsed() < time {
        store.append_many(&[7; 100], BATCH)?;
        store.sync()?;
        batches += 1;
    }
    figures[SIZES.len()] = f64::from(batches) / start.elapsed().as_secs_f64();
    Ok(())
}

fn rate(bytes: usize, since: Instant) -> f64 {
    bytes as f64 / 1e6 / since.elapsed().as_secs_f64()
}
