//! `cargo xtask compat franz-go`: franz-go's own tests of a broker.
//!
//! Its ETL chains pass every record through three groups while members join and leave, and expect each record
//! once and in order. They cover classic and consumer groups, static members, transactions and share groups.
//! Only tests that use a broker are counted.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::clients::go::{BUILD_TIMEOUT, go};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::peers::HEAP_OF_SERVER;
use crate::process;
use crate::server::{self, System};
use crate::tally::Tally;

const MODULE: &str = "github.com/twmb/franz-go";

/// The records per chain unless `KGO_TEST_RECORDS` is set. franz-go's default is 500,000.
const RECORDS: &str = "50000";

/// Each of these runs alone. The other tests share one process, because some rely on an earlier test having
/// detected the broker's features.
const CHAINS: [&str; 3] = ["TestGroupETL", "TestShareGroupETL", "TestTxnEtl"];

/// This test stops polling after records of any two topics, although it subscribes to `__consumer_offsets` as well as to its
/// own two. It fails if that topic is not fetched last, so it runs alone, up to [`RACY_ATTEMPTS`] times.
const RACY: &str = "Test848RegexBrokerResolves";
const RACY_ATTEMPTS: usize = 10;

/// How long a chain may take, or all the others.
const LIMIT: Duration = Duration::from_secs(600);

/// A test that calls one of these talks to a broker.
const TO_A_BROKER: [&str; 5] = ["tmpTopic", "tmpNamedTopic", "tmpGroup(", "tmpShareGroup(", "adm()"];

/// A chain prints this and passes unchecked if a revoking member's commit was rejected as stale.
const UNCHECKED: &str = "skipping validation";

/// What to run.
pub struct Choice {
    pub against: System,
    /// One node, or three with three replicas of everything.
    pub nodes: usize,
    /// Tests whose name contains this.
    pub only: Option<String>,
}

/// The test program, and the tests of it that talk to a broker.
struct Built {
    program: PathBuf,
    version: String,
    tests: Vec<String>,
}

/// Runs the test.
pub fn run(choice: &Choice) -> Result<()> {
    let mut built = build()?;
    built.tests.retain(|test| choice.only.as_ref().is_none_or(|only| test.contains(only)));
    ensure!(!built.tests.is_empty(), "no such test");
    if choice.against == System::Ottla {
        server::build()?;
    }
    println!("franz-go {}: {} tests that talk to a broker", built.version, built.tests.len());
    let copies = choice.nodes.to_string();
    let settings = [
        ("transaction.state.log.num.partitions", "5"),
        ("share.coordinator.state.topic.num.partitions", "5"),
        ("share.coordinator.state.topic.replication.factor", &copies),
        ("share.coordinator.state.topic.min.isr", if choice.nodes == 1 { "1" } else { "2" }),
        // As in franz-go's own setup, because one share group member releases every record it gets.
        ("group.share.delivery.count.limit", "10"),
    ];
    let (name, shape) = (format!("franz-go-{:?}-{copies}", choice.against), Shape::Combined(choice.nodes));
    let mut nodes =
        Nodes::of_kinds(&[choice.against], HEAP_OF_SERVER, &name, shape, Voters::Static, &settings)?;
    nodes.start_and_wait()?;
    let mut tally = Tally::new("compat franz-go");
    let (chains, others): (Vec<&str>, Vec<&str>) =
        built.tests.iter().map(String::as_str).partition(|test| CHAINS.contains(test) || *test == RACY);
    let others = Some(("others", others.join("|"))).filter(|(_, tests)| !tests.is_empty());
    for (name, tests) in others.into_iter().chain(chains.into_iter().map(|chain| (chain, chain.to_owned()))) {
        let file = nodes.dir().join(format!("{name}.log"));
        let mut output = one(&built.program, &tests, &nodes, &file);
        for _ in 1..if name == RACY { RACY_ATTEMPTS } else { 1 } {
            if output.as_ref().is_ok_and(|output| output.contains("did not consume from")) {
                output = one(&built.program, &tests, &nodes, &file);
            }
        }
        match output {
            Ok(printed) => note(&mut tally, &printed, &file),
            Err(error) => tally.note(name, Err(error)),
        }
    }
    let alive = (1..=choice.nodes as i32).all(|id| nodes.is_there(id));
    ensure!(alive, "a node ended during the tests: see {}", nodes.dir().display());
    nodes.no_panic()?;
    if choice.only.is_none() && choice.against == System::Ottla {
        crate::results::record_summary(&format!("compat franz-go --nodes {copies}"), &tally.summary())?;
    }
    tally.close()
}

fn build() -> Result<Built> {
    let module = process::root().join("crates/tests/system-tests/programs/franz-go");
    let program = process::target().join("peers/franz-go-tests");
    let mut compile = go(&module)?;
    compile.args(["test", "-vet=off", "-c", "-o"]).arg(&program).arg(format!("{MODULE}/pkg/kgo"));
    process::checked(&mut compile, BUILD_TIMEOUT)
        .context("franz-go's tests cannot be built (they need Go 1.26 or newer)")?;
    let listed =
        process::checked(go(&module)?.args(["list", "-m", "-f", "{{.Version}} {{.Dir}}", MODULE]), LIMIT)?;
    let (version, dir) =
        listed.trim().split_once(' ').context("go list did not print franz-go's directory")?;
    let mut tests = Vec::new();
    for entry in fs::read_dir(Path::new(dir).join("pkg/kgo"))? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with("_test.go") {
            tests.extend(with_a_broker(&fs::read_to_string(&path)?));
        }
    }
    tests.sort();
    for chain in CHAINS {
        ensure!(tests.iter().any(|test| test == chain), "franz-go {version} has no {chain}");
    }
    Ok(Built { program, version: version.to_owned(), tests })
}

/// The tests of one file that talk to a broker.
fn with_a_broker(source: &str) -> Vec<String> {
    let functions = source.split("\nfunc ").filter(|function| function.starts_with("Test"));
    let talking = functions.filter(|function| TO_A_BROKER.iter().any(|call| function.contains(call)));
    talking.filter_map(|function| Some(function.split_once('(')?.0.to_owned())).collect()
}

/// Runs the tests that match an expression and returns their output, which is also in `file`.
fn one(program: &Path, tests: &str, nodes: &Nodes, file: &Path) -> Result<String> {
    let output = File::create(file)?;
    let mut command = Command::new(program);
    command
        .args(["-test.v", &format!("-test.run=^({tests})$"), &format!("-test.timeout={}s", LIMIT.as_secs())])
        .env("KGO_SEEDS", nodes.bootstrap())
        .env("KGO_TEST_RF", nodes.all.len().to_string())
        .env("KGO_TEST_RECORDS", std::env::var("KGO_TEST_RECORDS").as_deref().unwrap_or(RECORDS))
        .current_dir(nodes.dir())
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output);
    let status = command.status().with_context(|| format!("cannot start {}", program.display()))?;
    let printed = String::from_utf8_lossy(&fs::read(file)?).into_owned();
    let told = verdicts(&printed);
    if told.is_empty() || !status.success() && told.iter().all(|(word, _)| *word != "FAIL") {
        bail!("it ended without a verdict ({status}): see {}", file.display());
    }
    Ok(printed)
}

/// Counts a test and its parts.
fn note(tally: &mut Tally, printed: &str, file: &Path) {
    for (word, name) in verdicts(printed) {
        let failed = |why: &str| Err(anyhow::anyhow!("{why}: see {}", file.display()));
        match word {
            "SKIP" => println!("skip  {name}"),
            "PASS" if !name.contains('/') && printed.contains(UNCHECKED) => {
                tally.note(name, failed("a commit was refused as stale, and a chain left unchecked"));
            }
            "PASS" => tally.note(name, Ok(())),
            _ => tally.note(name, failed("it fails")),
        }
    }
}

/// Returns `PASS`, `FAIL` or `SKIP` with the name of each test.
fn verdicts(printed: &str) -> Vec<(&str, &str)> {
    let told = printed.lines().filter_map(|line| line.trim_start().strip_prefix("--- ")?.split_once(": "));
    told.filter_map(|(word, rest)| Some((word, rest.split_once(" (")?.0))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_without_a_broker_do_not_count() {
        let source = "package kgo\n\nfunc TestA(t *testing.T) {\n\ttmpTopic(t)\n}\n\nfunc TestB(t *testing.T) {\n}\n\n\
            func helper() {\n\tadm()\n}\n";
        assert_eq!(with_a_broker(source), ["TestA"]);
    }

    #[test]
    fn verdicts_are_read() {
        let printed =
            "=== RUN   TestA\n--- FAIL: TestA (2.00s)\n    --- PASS: TestA/range/848 (1.00s)\nFAIL\n";
        assert_eq!(verdicts(printed), [("FAIL", "TestA"), ("PASS", "TestA/range/848")]);
    }
}
