//! Runs the tests of each package in `fixtures/`, in its published form and with a real client of its
//! language.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};

use crate::clients::go;
use crate::machine::Need;
use crate::server::System;
use crate::tally::Tally;
use crate::{dist, fixtures, process};

pub const NEEDS: &[Need] = &[Need::Python, Need::Node, Need::Go, Need::Jdk, Need::Maven];

/// Packages are fetched the first time.
const LIMIT: Duration = Duration::from_secs(300);

type Suite = fn(&Path) -> Result<()>;
const SUITES: [(&str, Suite); 4] = [
    ("pytest: the wheel's own program, kafka-python; ruff, mypy --strict", python),
    ("jest, vitest, node:test: the package's own program, kafkajs; tsc --strict", node),
    ("go test: the program of OTTLA and of the PATH, franz-go; go vet", golang),
    ("JUnit: the jar's own program, Apache Kafka's client; javac -Werror", java),
];

/// Runs the suites concurrently, because they mostly wait. They only apply to Ottla.
pub fn run(tally: &mut Tally, _: System) {
    let program = dist::tree().join("bin/ottla");
    let outcomes: Vec<Result<()>> = thread::scope(|scope| {
        let program = &program;
        let all: Vec<_> = SUITES.iter().map(|(_, suite)| scope.spawn(move || suite(program))).collect();
        all.into_iter()
            .map(|one| one.join().unwrap_or_else(|_| Err(anyhow!("the suite's thread panicked"))))
            .collect()
    });
    for ((name, _), outcome) in SUITES.iter().zip(outcomes) {
        tally.note(name, outcome);
    }
}

/// Runs a suite's command without the `OTTLA` variable, so that the package must find the binary itself.
fn run_ok(command: &mut Command) -> Result<()> {
    process::checked(command.env_remove("OTTLA"), LIMIT).map(drop)
}

fn python(program: &Path) -> Result<()> {
    let (python, sources) = (fixtures::python_with_wheel(program)?, fixtures::sources("python"));
    let module = |words: &[&str]| {
        let mut command = Command::new(&python);
        command.args(["-B", "-m"]).args(words).current_dir(&sources);
        command
    };
    run_ok(&mut module(&["pytest", "-q", "-p", "no:cacheprovider", "tests"]))?;
    let written = ["src", "tests", "wheels.py"];
    run_ok(module(&["ruff", "check", "--no-cache"]).args(written))?;
    run_ok(module(&["ruff", "format", "--no-cache", "--check"]).args(written))?;
    run_ok(module(&["mypy", "--cache-dir"]).arg(process::target().join("peers/python-fixtures/mypy")))
}

fn node(program: &Path) -> Result<()> {
    let dir = fixtures::npm_directory(program)?;
    let run = |words: &[&str]| {
        let mut command = Command::new(dir.join("node_modules/.bin").join(words[0]));
        run_ok(command.args(&words[1..]).current_dir(&dir))
    };
    let node = Need::Node.require()?;
    run_ok(Command::new(node).args(["--test", "test/cluster.test.js"]).current_dir(&dir))?;
    run(&["jest"])?;
    run(&["vitest", "run"])
}

fn golang(program: &Path) -> Result<()> {
    let sources = fixtures::sources("go");
    for words in [&["vet", "./..."][..], &["test", "-count=1", "./..."]] {
        process::checked(go::go(&sources)?.args(words).env("OTTLA", program), LIMIT)?;
        let dirs = std::env::var_os("PATH").unwrap_or_default();
        let with_ours = program.parent().map(Path::to_owned).into_iter().chain(std::env::split_paths(&dirs));
        run_ok(go::go(&sources.join("client"))?.args(words).env("PATH", std::env::join_paths(with_ours)?))?;
    }
    Ok(())
}

fn java(program: &Path) -> Result<()> {
    fixtures::maven(&["test"], program.parent().unwrap_or(program)).map(drop)
}
