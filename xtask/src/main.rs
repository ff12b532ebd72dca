//! The workspace's own commands: everything that a person or a CI job types is one of these.

// A binary has no outside: `pub` here means "for the rest of this program".
#![allow(unreachable_pub)]

mod ci;
mod codegen;
mod dist;
mod fuzz;
mod packages;
mod promise;
mod sim;
mod test;
mod tidy;

use std::process::ExitCode;

use anyhow::{Result, bail};
use ottla_system_tests::{bench, chaos, compat, docs, it, order, peers};

const USAGE: &str = "\
usage: cargo xtask COMMAND

  test [--all]             everything this machine can test; with --all a missing program is a failure
  ci STAGE                 one stage of it: tidy, lint, unit, sim, it, chaos, wire, config, clients, disk, mixed, docs, fuzz,
                           members, packages, promise, deny
  tidy                     the project's rules: arrows, file heads, lengths, no stubs, no leaks
  codegen [--check]        the protocol crate's messages from its schema
  compat JUDGE             wire, clients, disk, config, librdkafka, mixed, tools: judges that nobody here wrote, beside Apache Kafka
  fuzz [--seconds N] [TARGET ...]
                           libFuzzer on every family of bytes from outside
  sim [--seeds N] [--seed S] [--minutes M] [--twice] [--mutants]
                           a simulated cluster in trouble, from seeds
  chaos [--seed N] [--minutes M] [--faults N] [--program FILE] [--acks 1] [--unclean] [--self-test]
                           real nodes under kills, partitions, power loss and disk faults; checks histories and replicas
  it [GROUP [WORD]]        the program as a user meets it; --prove-on-apache runs its judges against Apache Kafka
  bench [--quick] [--only PART]
                           what a node costs and gives, beside a warm Apache Kafka in the same run
  dist [--static] [--ordered] [--deb] [--sign KEY]
                           the release tree in target/dist/ottla/, and as a .tgz; as a Debian package too
  order [TARGET]           the program with the functions that nodes run side by side, in target/order/
  docs --check [GUIDE]     every block of the README and the guides, run as a reader types it
  peers install|up|down|kill|start|run
                           the real Apache Kafka beside ours
";

fn main() -> ExitCode {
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
        ["test"] => test::run(false),
        ["test", "--all"] => test::run(true),
        ["ci", stage] => ci::run(stage),
        ["tidy"] => tidy::run(),
        ["codegen"] => codegen::run(false),
        ["codegen", "--check"] => codegen::run(true),
        ["compat", rest @ ..] => compat::run(rest),
        ["bench", "--serve-echo"] => bench::serve_echo(),
        ["bench", "--serve-floor", port, data] => bench::serve_floor(port, data),
        ["bench", rest @ ..] => bench::run(rest),
        ["fuzz", rest @ ..] => fuzz::run(rest),
        ["sim", rest @ ..] => sim::run(rest),
        ["chaos", rest @ ..] => chaos::run(rest),
        ["it"] => it::run(None, None),
        ["it", "--prove-on-apache"] => it::prove_on_apache(None, None),
        ["it", "--prove-on-apache", group] => it::prove_on_apache(Some(group), None),
        ["it", "--prove-on-apache", group, word] => it::prove_on_apache(Some(group), Some(word)),
        ["it", "--relay", outside, inside, ports @ ..] => it::relay(outside, inside, ports),
        ["it", group] => it::run(Some(group), None),
        ["it", group, word] => it::run(Some(group), Some(word)),
        ["dist", rest @ ..] => dist::command(rest),
        ["order"] => order::run(None),
        ["order", target] => order::run(Some(target)),
        ["docs", rest @ ..] => docs::run(rest),
        ["peers", rest @ ..] => peers::run(rest),
        ["help" | "--help" | "-h"] => {
            print!("{USAGE}");
            Ok(())
        }
        [] => bail!("no command\n\n{USAGE}"),
        [other, ..] => bail!("no command '{other}'\n\n{USAGE}"),
    }
}
