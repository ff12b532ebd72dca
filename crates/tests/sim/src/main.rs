//! The simulator's command line, which `cargo xtask sim` runs.

use std::hash::{BuildHasher, RandomState};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use ottla_sim::case::{Case, Kind, Reduction};
use ottla_sim::mutants::{self, MUTANTS};
use ottla_sim::run::{self, RunOptions, RunResult, Summary};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs a simulated cluster with fault injection, seed by seed, and stops at the first failure.
#[derive(Parser, Debug)]
#[command(name = "ottla-sim")]
struct Arguments {
    /// Number of seeds to run
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Start at a randomly drawn seed, and print the seeds that were run
    #[arg(long, conflicts_with_all = ["first", "seed", "mutants"])]
    random: bool,
    /// Replay one seed and print the tail of its trace
    #[arg(long)]
    seed: Option<u64>,
    /// Run only this kind of simulation [default: all]
    #[arg(long)]
    only: Option<Kind>,
    /// With --seed: disable these fault types
    #[arg(long, value_delimiter = ',')]
    without: Vec<String>,
    /// With --seed: stop injecting faults at this simulated time
    #[arg(long)]
    until_ms: Option<i64>,
    /// With --seed: limit the number of clients, partitions and extra brokers
    #[arg(long)]
    most: Option<usize>,
    /// Run seeds for this long instead of a fixed number
    #[arg(long)]
    minutes: Option<f64>,
    /// Run every seed twice and check that the traces are identical
    #[arg(long)]
    twice: bool,
    /// Number of seeds to run in parallel [default: one per CPU]
    #[arg(long)]
    threads: Option<usize>,
    /// Number of trace lines to print for a failed or replayed seed
    #[arg(long, default_value_t = 80)]
    tail: usize,
    /// Inject each known bug in turn and check that it is found
    #[arg(long)]
    mutants: bool,
    /// Inject one bug
    #[arg(long)]
    mutant: Option<String>,
}

fn main() -> ExitCode {
    let mut arguments = Arguments::parse();
    if arguments.random {
        // The only entropy in the simulator. 48 bits keep the ranges of two runs apart and cannot overflow.
        arguments.first = RandomState::new().hash_one(()) >> 16;
        println!("starting at the random seed {}", arguments.first);
    }
    let chosen = match &arguments.mutant {
        None => None,
        Some(name) => match MUTANTS.iter().find(|mutant| mutant.name == name) {
            Some(mutant) => Some(mutant.name),
            None => {
                eprintln!("unknown mutant '{name}'");
                return ExitCode::from(2);
            }
        },
    };
    let passed = if let Some(seed) = arguments.seed {
        let reduction = Reduction {
            without: arguments.without.clone(),
            until_ms: arguments.until_ms,
            most: arguments.most,
        };
        let cases =
            kinds(&arguments).into_iter().map(|kind| Case { kind, seed, reduction: reduction.clone() });
        cases.map(|case| replay(&case, chosen, arguments.tail)).filter(|passed| !passed).count() == 0
    } else if arguments.mutants {
        hunt(&arguments)
    } else {
        search(&arguments, chosen)
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn kinds(arguments: &Arguments) -> Vec<Kind> {
    arguments.only.map_or_else(|| Kind::value_variants().to_vec(), |kind| vec![kind])
}

fn options(arguments: &Arguments, kinds: Vec<Kind>, mutant: Option<&'static str>) -> RunOptions {
    let processors = std::thread::available_parallelism().map_or(1, |count| count.get());
    RunOptions {
        kinds,
        first: arguments.first,
        seeds: if arguments.minutes.is_some() { u64::MAX } else { arguments.seeds },
        time: arguments.minutes.map(|minutes| Duration::from_secs_f64(minutes * 60.0)),
        twice: arguments.twice,
        threads: arguments.threads.unwrap_or(processors),
        mutant,
    }
}

/// Replays one seed and prints the tail of its trace.
fn replay(case: &Case, mutant: Option<&'static str>, tail: usize) -> bool {
    mutants::choose(mutant);
    let result = run::case(case, tail);
    result.tail.iter().for_each(|line| println!("{line}"));
    println!("{case}: {} events, trace {:016x}", result.events, result.digest);
    match result.failure {
        Some(failure) => {
            println!("FAILED: {failure}");
            false
        }
        None => {
            println!("passed; {} writes were acknowledged", result.acknowledged);
            true
        }
    }
}

fn search(arguments: &Arguments, mutant: Option<&'static str>) -> bool {
    let kinds = kinds(arguments);
    let options = options(arguments, kinds.clone(), mutant);
    if arguments.first == 0 {
        let cases: Vec<Case> = run::corpus().into_iter().filter(|case| kinds.contains(&case.kind)).collect();
        if let Some(result) = run::run_cases(&cases, mutant, options.threads) {
            return report_failure(&result, mutant, arguments.tail);
        }
        println!("{} cases of the corpus passed", cases.len());
    }
    let summary = run::seeds(options);
    report(&summary);
    if arguments.random {
        println!("to repeat this run: cargo xtask sim --first {} --seeds {}", arguments.first, summary.seeds);
    }
    match summary.failed.first() {
        Some(first) => report_failure(first, mutant, arguments.tail),
        None => true,
    }
}

/// Reports a failed seed, how to replay it, and a minimized case with the same failure.
fn report_failure(failed: &RunResult, mutant: Option<&'static str>, tail: usize) -> bool {
    println!("\n{} fails: {}", failed.case, failed.failure.as_deref().unwrap_or_default());
    let option = mutant.map_or(String::new(), |name| format!(" --mutant {name}"));
    println!("to replay it: cargo xtask sim {}{option}", failed.case);
    mutants::choose(mutant);
    let smaller = run::minimise(failed);
    println!("\nthe minimized case fails with: {}", smaller.failure.as_deref().unwrap_or_default());
    println!("to replay that: cargo xtask sim {}{option}\n", smaller.case);
    for line in run::case(&smaller.case, tail).tail {
        println!("{line}");
    }
    false
}

fn report(summary: &Summary) {
    let (real, simulated) = (summary.took.as_secs_f64(), summary.simulated_ms as f64 / 1000.0);
    println!(
        "{} seeds in {real:.1} s: {:.0} seeds a second, {:.1} simulated hours, {:.0} x real time",
        summary.seeds,
        summary.seeds as f64 / real,
        simulated / 3600.0,
        simulated / real
    );
    println!("{} events, {} writes acknowledged", summary.events, summary.acknowledged);
}

/// Runs every mutant and reports whether it was found. Mutants are enabled only on the threads of [`run::seeds`].
fn hunt(arguments: &Arguments) -> bool {
    let (mut found, mut hunted) = (0, 0);
    let kinds = kinds(arguments);
    for mutant in MUTANTS.iter().filter(|mutant| kinds.contains(&mutant.kind)) {
        hunted += 1;
        let options =
            RunOptions { seeds: mutant.seeds, ..options(arguments, vec![mutant.kind], Some(mutant.name)) };
        let summary = run::seeds(options);
        match summary.failed.first() {
            Some(first) if run::case(&first.case, 0).failure.is_some() => {
                println!("FAILED {:<24} {} fails without the mutant too", mutant.name, first.case);
            }
            Some(first) => {
                found += 1;
                let failure = first.failure.as_deref().and_then(|failure| failure.lines().next());
                let failure: String = failure.unwrap_or_default().chars().take(150).collect();
                println!("found  {:<24} seed {:>5}  {failure}", mutant.name, first.case.seed);
            }
            None => println!("MISSED {:<24} {} seeds  {}", mutant.name, summary.seeds, mutant.bug),
        }
    }
    println!("{found} of {hunted} mutants found");
    found == hunted
}
