//! The method of the paired benchmarks: interleaved runs of several sides, reported as the median and the range
//! of the ratio between runs of the same round.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::report::shown;
use super::tables;
use crate::cluster::rig::load::{Work, percentile};
use crate::cluster::rig::threads;
use crate::server::cpu_seconds;

/// The command line options of the parts `paired`, `growth`, `tiered`, `registry` and `recovery`.
#[derive(Default)]
pub struct Options {
    pub seconds: Option<Duration>,
    pub runs: Option<usize>,
    /// The longest warm-up of a new Apache Kafka cluster.
    pub warm: Option<Duration>,
    /// The selected rows; empty for all.
    pub rows: Vec<String>,
    pub baseline: Option<PathBuf>,
    pub quick: bool,
    pub write: bool,
}

impl Options {
    /// Fails if a selected row is not among `names`.
    pub fn check_rows(&self, names: &[&str]) -> Result<()> {
        let unknown = self.rows.iter().find(|row| !names.contains(&row.as_str()));
        ensure!(
            unknown.is_none(),
            "unknown row '{}'; choose from {}",
            unknown.map_or("", |r| r),
            names.join(",")
        );
        Ok(())
    }

    pub fn selects(&self, row: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|name| name == row)
    }
}

enum Value {
    Number(f64),
    /// A percentile of these latencies.
    Percentile(f64, Arc<Vec<f64>>),
}

impl Value {
    fn number(&self) -> f64 {
        match self {
            Value::Number(number) => *number,
            Value::Percentile(fraction, latencies) => percentile(latencies, *fraction),
        }
    }
}

/// The results of one run. Every run of a row must add the same names in the same order.
#[derive(Default)]
pub struct Run {
    values: Vec<(String, &'static str, Value)>,
    /// Context that is printed with the run and not compared.
    pub note: String,
}

impl Run {
    pub fn with(mut self, name: &str, unit: &'static str, value: f64) -> Run {
        self.values.push((name.to_owned(), unit, Value::Number(value)));
        self
    }

    /// Adds percentiles, given in percent, of latencies in milliseconds.
    pub fn with_latency(mut self, prefix: &str, percents: &[f64], latencies: Vec<f64>) -> Run {
        let latencies = Arc::new(latencies);
        for percent in percents {
            let value = Value::Percentile(percent / 100.0, latencies.clone());
            self.values.push((format!("{prefix}p{percent}"), "ms", value));
        }
        self
    }

    /// Adds the rate, the brokers' CPU time per record, and its inverse.
    pub fn with_throughput(mut self, prefix: &str, work: Work, cost: Cost) -> Run {
        let (records, megabytes) = (work.records as f64, work.bytes as f64 / 1e6);
        let [broker, compiler, client] =
            [cost.broker, cost.compiler, cost.client].map(|seconds| seconds / cost.elapsed * 100.0);
        self.note += &format!(
            " [{megabytes:.0} MB in {:.1} s; CPU: broker {broker:.0}%, JIT {compiler:.0}%, client {client:.0}%]",
            cost.elapsed
        );
        self.with(&format!("{prefix}rate"), "records/s", records / cost.elapsed)
            .with(&format!("{prefix}broker CPU"), "s per million", cost.broker / records * 1e6)
            .with(&format!("{prefix}rate per broker core"), "records/s", records / cost.broker)
    }

    pub fn print(&self, side: &str) {
        let values: Vec<String> =
            self.values.iter().map(|(name, _, v)| format!("{name} {}", shown(v.number()))).collect();
        println!("   {side:<13} {}{}", values.join(", "), self.note);
    }
}

/// Wall time and CPU time, in seconds.
#[derive(Clone, Copy, Default)]
pub struct Cost {
    pub elapsed: f64,
    /// The brokers' CPU time without `compiler`.
    pub broker: f64,
    /// The CPU time of a JVM's compiler threads. A broker that has run for days does not spend it.
    pub compiler: f64,
    /// The CPU time of this process.
    pub client: f64,
}

impl std::ops::AddAssign for Cost {
    fn add_assign(&mut self, other: Cost) {
        self.elapsed += other.elapsed;
        self.broker += other.broker;
        self.compiler += other.compiler;
        self.client += other.client;
    }
}

/// A reading of a process's CPU time. Its total counts in ticks of 10 ms; its threads count in nanoseconds, but
/// their time vanishes when they exit.
struct CpuClock {
    pid: u32,
    total: f64,
    threads: BTreeMap<u32, (String, f64)>,
}

impl CpuClock {
    fn read(pid: u32) -> Result<CpuClock> {
        Ok(CpuClock { pid, total: cpu_seconds(pid)?, threads: threads(pid)? })
    }

    /// Returns the CPU time since this reading, and the part of it that the JVM's compilers used.
    fn elapsed(&self) -> Result<(f64, f64)> {
        let (mut exact, mut compiler) = (0.0, 0.0);
        for (id, (name, seconds)) in threads(self.pid)? {
            let spent = seconds - self.threads.get(&id).map_or(0.0, |(_, before)| *before);
            exact += spent;
            compiler += if name.contains(" CompilerThre") { spent } else { 0.0 };
        }
        let coarse = cpu_seconds(self.pid)? - self.total;
        Ok((if coarse > exact + 0.03 { coarse } else { exact }, compiler))
    }
}

/// Runs `work` and measures it, with the CPU time of the given broker processes.
pub fn measure<T>(pids: &[u32], work: impl FnOnce() -> Result<T>) -> Result<(T, Cost)> {
    let brokers = pids.iter().map(|pid| CpuClock::read(*pid)).collect::<Result<Vec<_>>>()?;
    let (client, start) = (CpuClock::read(std::process::id())?, Instant::now());
    let result = work()?;
    let mut cost = Cost { elapsed: start.elapsed().as_secs_f64(), ..Cost::default() };
    for clock in &brokers {
        let (all, compiler) = clock.elapsed()?;
        cost += Cost { broker: all - compiler, compiler, ..Cost::default() };
    }
    cost.client = client.elapsed()?.0;
    Ok((result, cost))
}

/// Runs each side once per round, and returns each side's runs. The order is reversed in every other round, so
/// that no side always follows the same one.
pub fn interleave(
    sides: &[&str],
    rounds: usize,
    mut run: impl FnMut(usize) -> Result<Run>,
) -> Result<Vec<Vec<Run>>> {
    let mut all: Vec<Vec<Run>> = sides.iter().map(|_| Vec::new()).collect();
    for round in 0..rounds {
        for step in 0..sides.len() {
            let side = if round % 2 == 0 { step } else { sides.len() - 1 - step };
            let result = run(side)?;
            result.print(sides[side]);
            all[side].push(result);
        }
    }
    Ok(all)
}

/// What a comparison's two sides are. Each kind has its own table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Table {
    /// Apache Kafka and Ottla.
    Apache,
    /// Another Ottla binary and this one. It is never written to the docs.
    Baseline,
    /// Ottla under two conditions, or a bare loop of system calls and Ottla.
    Contrast,
    /// Ottla at the usual size and at ten times that.
    Growth,
}

impl Table {
    pub const ALL: [Table; 4] = [Table::Apache, Table::Baseline, Table::Contrast, Table::Growth];

    pub fn columns(self) -> [&'static str; 2] {
        match self {
            Table::Apache => ["Apache Kafka", "Ottla"],
            Table::Baseline => ["Baseline", "Ottla"],
            Table::Contrast => ["Reference", "Measured"],
            Table::Growth => ["Usual size", "Ten times"],
        }
    }
}

/// One measurement of two sides.
#[derive(Debug)]
pub struct Comparison {
    pub table: Table,
    /// The name with its unit.
    pub name: String,
    /// Each side's median, or its percentile over the latencies of all runs.
    pub values: [f64; 2],
    /// The second side's value divided by the first's: the median over the rounds, or the ratio of the percentiles.
    pub ratio: f64,
    /// The lowest and the highest ratio of a round.
    pub range: [f64; 2],
    /// The number and the length of the runs.
    pub runs: String,
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    (sorted[(sorted.len() - 1) / 2] + sorted[sorted.len() / 2]) / 2.0
}

/// Compares the values that both sides' runs have. `runs` describes their number and length.
pub fn compare(table: Table, title: &str, sides: [&[Run]; 2], runs: &str) -> Vec<Comparison> {
    let comparison = |(index, (name, unit, first)): (usize, &(String, &str, Value))| {
        let numbers =
            sides.map(|runs| runs.iter().map(|run| run.values[index].2.number()).collect::<Vec<_>>());
        let ratios: Vec<f64> =
            numbers[0].iter().zip(&numbers[1]).map(|(first, second)| second / first).collect();
        let mut comparison = Comparison {
            table,
            name: format!("{title}: {name} ({unit})"),
            values: [median(&numbers[0]), median(&numbers[1])],
            ratio: median(&ratios),
            range: [percentile(&ratios, 0.0), percentile(&ratios, 1.0)],
            runs: runs.to_owned(),
        };
        if let Value::Percentile(fraction, _) = first {
            let latencies = |run: &Run| match &run.values[index].2 {
                Value::Percentile(_, latencies) => latencies.to_vec(),
                Value::Number(_) => Vec::new(),
            };
            let pooled = sides.map(|runs| runs.iter().flat_map(latencies).collect::<Vec<f64>>());
            comparison.values = [percentile(&pooled[0], *fraction), percentile(&pooled[1], *fraction)];
            comparison.ratio = comparison.values[1] / comparison.values[0];
            comparison.runs += &format!(", {} samples", tables::cell(pooled[1].len() as f64));
        }
        comparison
    };
    sides[1][0].values.iter().take(sides[0][0].values.len()).enumerate().map(comparison).collect()
}

/// Prints comparisons, grouped by table.
pub fn print(comparisons: &[Comparison]) {
    let width = comparisons.iter().map(|comparison| comparison.name.len()).max().unwrap_or(0);
    for table in Table::ALL.into_iter().filter(|table| comparisons.iter().any(|c| c.table == *table)) {
        let [first, second] = table.columns();
        println!("{:width$} {first:>12} {second:>12} {:>7}  range", "", "ratio");
        for Comparison { name, values, ratio, range, runs, .. } in
            comparisons.iter().filter(|c| c.table == table)
        {
            let ([first, second], [lowest, highest], ratio) =
                (values.map(shown), range.map(shown), shown(*ratio));
            println!("{name:width$} {first:>12} {second:>12} {ratio:>7}  {lowest} to {highest} ({runs})");
        }
    }
}

/// The results of a part. Each row is printed and written as soon as it is complete, and one that fails does not
/// stop the others.
#[derive(Default)]
pub struct Results {
    pub comparisons: Vec<Comparison>,
    pub failed: Vec<&'static str>,
}

impl Results {
    /// Runs a row and returns whether it succeeded.
    pub fn row(
        &mut self,
        name: &'static str,
        options: &Options,
        row: impl FnOnce() -> Result<Vec<Comparison>>,
    ) -> Result<bool> {
        println!("-- {name}");
        let start = Instant::now();
        let comparisons = match row() {
            Ok(comparisons) => comparisons,
            Err(error) => {
                println!("FAIL  {name}: {error:#}");
                self.failed.push(name);
                return Ok(false);
            }
        };
        print(&comparisons);
        println!("   {name} took {:.0} s", start.elapsed().as_secs_f64());
        if options.write {
            tables::write_comparisons(&comparisons)?;
        }
        self.comparisons.extend(comparisons);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_pair_the_runs_of_one_round() {
        let runs = |values: [f64; 3]| values.map(|value| Run::default().with("rate", "1/s", value));
        let [comparison] =
            &compare(Table::Apache, "row", [&runs([1.0, 2.0, 4.0]), &runs([4.0, 6.0, 4.0])], "")[..]
        else {
            panic!("one value gives one comparison");
        };
        assert_eq!((comparison.values, comparison.ratio, comparison.range), ([2.0, 4.0], 3.0, [1.0, 4.0]));
    }

    #[test]
    fn percentiles_cover_the_samples_of_all_runs() {
        let runs =
            |worst: [f64; 2]| worst.map(|worst| Run::default().with_latency("", &[99.0], vec![1.0, worst]));
        let comparison = &compare(Table::Apache, "row", [&runs([2.0, 8.0]), &runs([4.0, 2.0])], "2 runs")[0];
        assert_eq!((comparison.values, comparison.ratio, comparison.range), ([8.0, 4.0], 0.5, [0.25, 2.0]));
        assert_eq!((&*comparison.name, &*comparison.runs), ("row: p99 (ms)", "2 runs, 4 samples"));
    }

    #[test]
    fn the_order_of_the_sides_alternates() {
        let mut order = Vec::new();
        let run = |side| {
            order.push(side);
            Ok(Run::default())
        };
        interleave(&["a", "b"], 3, run).unwrap();
        assert_eq!(order, [0, 1, 1, 0, 0, 1]);
    }
}
