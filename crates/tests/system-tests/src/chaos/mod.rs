//! `cargo xtask chaos`: real nodes, each with its own network namespace and file system, under random faults.
//!
//! A run is a series of rounds. Each round starts a new cluster and the workloads, injects the faults that its seed
//! determines, heals the cluster, and then checks the clients' history and compares the replicas on disk.

mod client;
mod faults;
mod files;
mod history;
mod mistakes;
mod node;
mod recovery;
mod replicas;
mod round;
mod sandbox;
mod schedule;
mod tables;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};

use crate::clients::go;
use crate::cluster::bridge::Bridge;
use crate::machine::{self, Need};
use crate::tally::Tally;
use crate::{process, server, store};
use round::Weakening;
use schedule::{KINDS, Random};

pub const NEEDS: &[Need] = &[
    Need::Namespaces,
    Need::Sandbox,
    Need::Xfs,
    Need::Nftables,
    Need::Strace,
    Need::NewerGo,
    Need::Micromamba,
];

const USAGE: &str = "usage: cargo xtask chaos [--seed N] [--minutes M] [--faults N] [--program FILE] \
                     [--only KIND,...] [--spare-acks1] [--acks 1] [--unclean] [--self-test] [--recovery]";

const CLIENT_SOURCES: &str = "crates/tests/system-tests/programs/chaos";
/// Faults in a round. Short rounds keep the logs of a failure small.
const ROUND_FAULTS: usize = 50;
/// The round of the CI stage. Its seed is chosen for a short schedule with most kinds of faults, whose result does not
/// depend on chance: it has no double power loss, and no broker gives up its leaderships while a follower is made to lag.
const STAGE_SEED: u64 = 1_044_245;
const STAGE_FAULTS: usize = 28;
const STAGE_KINDS: &[&str] = KINDS.split_at(KINDS.len() - 3).0;
/// A run stops after this many failed rounds, each of which keeps its files.
const MAX_FAILED_ROUNDS: usize = 5;
/// The self-test fails if a weakened cluster survives this many faults.
const SELF_TEST_FAULTS: usize = 400;

#[derive(Debug, Clone, Default)]
struct Options {
    seed: u64,
    duration: Option<Duration>,
    faults: Option<usize>,
    program: Option<String>,
    kinds: Vec<&'static str>,
    weakening: Weakening,
    spare_acks_1: bool,
    self_test: bool,
    /// Whether to test backup, restore and mirror instead.
    recovery: bool,
    /// The built client program. Only the process inside the sandbox has it.
    client: Option<PathBuf>,
}

impl Options {
    fn parse(mut words: &[&str]) -> Result<Options> {
        let seed = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let mut options = Options { seed, kinds: KINDS.into(), ..Options::default() };
        while let [flag, rest @ ..] = words {
            words = rest;
            let mut value =
                || words.split_off_first().copied().with_context(|| format!("{flag} needs a value"));
            let invalid = || format!("{flag} needs a number that is not negative");
            match *flag {
                "--seed" => options.seed = value()?.parse().with_context(invalid)?,
                "--faults" => options.faults = Some(value()?.parse().with_context(invalid)?),
                "--minutes" => {
                    let minutes: f64 = value()?.parse().with_context(invalid)?;
                    options.duration =
                        Some(Duration::try_from_secs_f64(minutes * 60.0).with_context(invalid)?);
                }
                "--program" => options.program = Some(value()?.to_owned()),
                "--only" => {
                    let known = |name| {
                        let kind = KINDS.into_iter().find(|kind| *kind == name);
                        kind.with_context(|| {
                            format!("unknown kind of fault '{name}'; use {}", KINDS.join(", "))
                        })
                    };
                    options.kinds = value()?.split(',').map(known).collect::<Result<_>>()?;
                }
                "--acks" => match value()? {
                    "1" => options.weakening.acks_1 = true,
                    "all" | "-1" => options.weakening.acks_1 = false,
                    other => bail!("--acks takes 1 or all, not '{other}'"),
                },
                "--spare-acks1" => options.spare_acks_1 = true,
                "--unclean" => options.weakening.unclean = true,
                "--self-test" => options.self_test = true,
                "--recovery" => options.recovery = true,
                "--sandboxed-client" => options.client = Some(value()?.into()),
                other => bail!("unknown option '{other}'\n{USAGE}"),
            }
        }
        let is_empty = options.faults == Some(0) || options.duration == Some(Duration::ZERO);
        ensure!(!is_empty, "--faults and --minutes must be above 0");
        let is_plain = options.kinds == KINDS && !options.weakening.acks_1 && !options.weakening.unclean;
        ensure!(
            !options.recovery || (is_plain && !options.spare_acks_1 && !options.self_test),
            "--recovery takes only --seed, --minutes, --faults and --program"
        );
        if options.faults.is_none() && options.duration.is_none() {
            match options.self_test {
                true => options.faults = Some(SELF_TEST_FAULTS),
                false => options.duration = Some(Duration::from_secs(5 * 60)),
            }
        }
        Ok(options)
    }
}

/// Runs the command. It builds the programs and then runs itself again inside a sandbox.
pub fn run(words: &[&str]) -> Result<()> {
    if let ["--help" | "-h"] = words {
        println!("{USAGE}");
        return Ok(());
    }
    let options = Options::parse(words)?;
    if let Some(program) = &options.program {
        server::take_program(program)?;
    }
    if options.recovery {
        return recovery::run(options.seed, options.duration, options.faults);
    }
    if options.client.is_some() {
        sandbox::enter()?;
        let bridge = Bridge::create(schedule::NODES.len() as i32)?;
        return if options.self_test { self_test(&bridge, &options) } else { soak(&bridge, &options) };
    }
    let missing: Vec<&str> = machine::lacking(NEEDS).into_iter().map(Need::how).collect();
    ensure!(missing.is_empty(), "chaos lacks {}", missing.join("; "));
    server::build()?;
    // The sandbox has no network.
    store::Kind::Minio.install()?;
    let client = go::program(&process::root().join(CLIENT_SOURCES), "chaos-client")?;
    sandbox::run(&[&["chaos"], words, &["--sandboxed-client", &client.to_string_lossy()]].concat())
}

/// The CI stage: one short round.
pub fn stage() -> Result<()> {
    if machine::skip_unless("chaos", NEEDS) {
        return Ok(());
    }
    let mut tally = Tally::new("chaos");
    tally.check("go vet of the workloads", || {
        let mut vet = go::go(&process::root().join(CLIENT_SOURCES))?;
        process::checked(vet.args(["vet", "."]), Duration::from_secs(600)).map(drop)
    });
    tally.check(&format!("{STAGE_FAULTS} faults: no anomaly, equal replicas"), || {
        let (seed, faults, kinds) = (STAGE_SEED.to_string(), STAGE_FAULTS.to_string(), STAGE_KINDS.join(","));
        run(&["--seed", &seed, "--faults", &faults, "--only", &kinds, "--spare-acks1"])
    });
    tally.close()
}

fn soak(bridge: &Bridge, options: &Options) -> Result<()> {
    let mut failed = Vec::new();
    rounds(bridge, options, |report| {
        if !report.findings.failures.is_empty() {
            failed.push(report.seed);
        }
        failed.len() < MAX_FAILED_ROUNDS
    })?;
    ensure!(
        failed.is_empty(),
        "the rounds with seeds {failed:?} failed; --seed N repeats a round's schedule"
    );
    Ok(())
}

/// Shows that the checks detect data loss: with acks=1, and with unclean elections, acknowledged records must get lost.
fn self_test(bridge: &Bridge, options: &Options) -> Result<()> {
    for (name, weakening) in [
        ("acks=1", Weakening { acks_1: true, unclean: false }),
        ("unclean leader election", Weakening { acks_1: false, unclean: true }),
    ] {
        println!("self-test with {name}: a round must fail");
        let mut detected = false;
        rounds(bridge, &Options { weakening, ..options.clone() }, |report| {
            detected = report.findings.failures.iter().any(|finding| finding.starts_with("lost: log-"));
            !detected
        })?;
        ensure!(detected, "no lost record was detected with {name}; the faults or the checks are too weak");
        println!("self-test with {name}: passed, the loss was detected");
    }
    Ok(())
}

/// Runs rounds until a limit of `options` is reached or `proceed` returns false.
fn rounds(bridge: &Bridge, options: &Options, mut proceed: impl FnMut(&round::Report) -> bool) -> Result<()> {
    let client = options.client.as_deref().context("rounds run inside the sandbox")?;
    let start = Instant::now();
    let deadline = options.duration.and_then(|duration| start.checked_add(duration));
    let (mut seed, mut injected, mut count, mut failed) = (options.seed, 0, 0, 0);
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    loop {
        let faults = options.faults.map_or(ROUND_FAULTS, |limit| (limit - injected).min(ROUND_FAULTS));
        let settings = round::Settings {
            seed,
            faults,
            kinds: &options.kinds,
            deadline,
            weakening: options.weakening,
            spare_acks_1: options.spare_acks_1,
            client,
        };
        let report = round::run(bridge, &settings)?;
        report.faults.iter().for_each(|kind| *kinds.entry(kind).or_default() += 1);
        injected += report.faults.len();
        count += 1;
        failed += usize::from(!report.findings.failures.is_empty());
        let done = options.faults.is_some_and(|limit| injected >= limit)
            || deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if !proceed(&report) || done {
            break;
        }
        seed = Random::new(seed).next() >> 32;
    }
    let kinds: Vec<String> = kinds.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
    let seconds = start.elapsed().as_secs();
    println!(
        "{injected} faults in {count} rounds and {seconds} s, {failed} rounds failed: {}",
        kinds.join(", ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_parsed() {
        let options =
            Options::parse(&["--seed", "7", "--minutes", "0.5", "--acks", "1", "--unclean"]).unwrap();
        assert_eq!(
            (options.seed, options.duration, options.faults),
            (7, Some(Duration::from_secs(30)), None)
        );
        assert!(options.weakening.acks_1 && options.weakening.unclean);
        assert_eq!(Options::parse(&["--faults", "9"]).unwrap().duration, None);
        assert_eq!(Options::parse(&["--only", "pause,kill"]).unwrap().kinds, ["pause", "kill"]);
    }

    #[test]
    fn stage_has_most_kinds_of_faults() {
        let steps = schedule::Schedule::new(STAGE_SEED, STAGE_FAULTS, STAGE_KINDS).episodes.concat();
        let is_missing = |kind: &&str| steps.iter().all(|step| step.fault.kind() != *kind);
        assert_eq!(
            STAGE_KINDS.iter().copied().filter(is_missing).collect::<Vec<_>>(),
            ["double-power-loss", "stalled-fsync", "damaged-segment", "rolling-restart"]
        );
    }

    #[test]
    fn invalid_options_are_rejected() {
        for words in [
            &["--seed"][..],
            &["--minutes", "-1"],
            &["--faults", "0"],
            &["--acks", "0"],
            &["--only", "x"],
            &["--x"],
            &["--recovery", "--unclean"],
        ] {
            assert!(Options::parse(words).is_err(), "{words:?}");
        }
    }
}
