//! `cargo xtask`: the commands that developers and CI jobs use to test, benchmark and package the project.

// In a binary, `pub` means "visible to the rest of this program".
#![allow(unreachable_pub)]

mod codegen;
mod dist;
mod packages;
mod sim;
mod system_tests;
mod test;
mod tidy;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::LazyLock;

use anyhow::{Result, bail};

const USAGE: &str = "\
usage: cargo xtask COMMAND

  test                run the tests that need only Rust and a C compiler (docs/internals/testing.md)
  gate                run the tests that need root and outside programs, such as Apache Kafka
  test --all          run every stage that has not yet passed at this commit; this takes hours
  test --status       print which stages have passed at this commit, and which are still open
  ci STAGE            run one test stage, such as tidy, lint, unit, sim, it or chaos
  tidy                check the project's rules: layers, file headers and lengths, stubs, private paths
  codegen [--check]   generate the protocol messages from their schema
  sim [--seeds N] [--seed S] [--minutes M] [--twice] [--mutants]
                      run the deterministic cluster simulator
  it [GROUP [WORD]]   run system tests on the release tree; --set NAME runs the groups of one stage,
                      --prove-on-apache runs a group against Apache Kafka
  chaos [--seed N] [--minutes M] [--faults N] [--program FILE] [--only KIND,...] [--spare-acks1] [--acks 1]
        [--unclean] [--self-test] [--recovery]
                      run real nodes under kills, partitions, power loss and disk faults
  compat SUITE        compare with Apache Kafka: wire, clients, disk, config, mixed, tools, librdkafka, franz-go, registry
  fuzz [--seconds N] [TARGET ...]
                      run libFuzzer on the parsers of untrusted input
  docs --check [GUIDE]
                      run the commands of the README and the guides
  bench [--quick] [--only PART]
                      benchmark Ottla beside a warm Apache Kafka
  dist [--lto | --pgo] [--static] [--deb] [--rpm] [--fixtures] [--sign KEY]
                      build the release tree in target/dist/ottla, and its packages
  peers install|up|down|kill|start|run
                      install and run Apache Kafka
";

/// The path of this program. It is read at startup, because a workspace build replaces the file.
fn own_path() -> &'static Path {
    static PATH: LazyLock<PathBuf> =
        LazyLock::new(|| std::env::current_exe().expect("the path of this program is known"));
    &PATH
}

fn main() -> ExitCode {
    own_path();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(words: &[&str]) -> Result<()> {
    match words {
        ["test"] => test::run(test::Tier::Test),
        ["gate"] => test::run(test::Tier::Gate),
        ["test", "--all"] => test::run_all(),
        ["test", "--status"] => {
            test::print_status();
            Ok(())
        }
        ["ci", stage] => test::run_stage(stage),
        ["ci", "--execute", stage] => test::execute(stage),
        ["tidy"] => tidy::run(),
        ["codegen"] => codegen::run(false),
        ["codegen", "--check"] => codegen::run(true),
        ["sim", rest @ ..] => sim::run(rest),
        ["dist", rest @ ..] => dist::command(rest),
        ["bench" | "chaos" | "compat" | "docs" | "fuzz" | "it" | "peers", ..] => system_tests::exec(words),
        ["help" | "--help" | "-h"] => {
            print!("{USAGE}");
            Ok(())
        }
        [] => bail!("a command is required\n\n{USAGE}"),
        _ => bail!("unknown command '{}'\n\n{USAGE}", words.join(" ")),
    }
}
