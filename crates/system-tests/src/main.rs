//! The command line of the system tests. `cargo xtask` builds this program and passes its arguments on.

use std::process::ExitCode;

use anyhow::{Result, bail};
use ottla_system_tests::{bench, chaos, compat, docs, fuzz, it, peers};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(words: &[&str]) -> Result<()> {
    match words {
        ["compat", "mixed", "--short"] => compat::mixed::short(),
        ["compat", rest @ ..] => compat::run(rest),
        ["bench", "--serve-echo"] => bench::serve_echo(),
        ["bench", "--serve-floor", port, data] => bench::serve_floor(port, data),
        ["bench", rest @ ..] => bench::run(rest),
        ["fuzz", rest @ ..] => fuzz::run(rest),
        ["chaos", "--short"] => chaos::stage(),
        ["chaos", rest @ ..] => chaos::run(rest),
        ["it"] => it::run_sets(&["basic", "features", "clusters"]),
        ["it", "--set", set] => it::run_sets(&[set]),
        ["it", "--prove-on-apache"] => it::prove_on_apache(None, None),
        ["it", "--prove-on-apache", group] => it::prove_on_apache(Some(group), None),
        ["it", "--prove-on-apache", group, word] => it::prove_on_apache(Some(group), Some(word)),
        ["it", "--relay", outside, inside, ports @ ..] => it::relay(outside, inside, ports),
        ["it", group] => it::run_group(group, None),
        ["it", group, word] => it::run_group(group, Some(word)),
        ["docs", rest @ ..] => docs::run(rest),
        ["peers", rest @ ..] => peers::run(rest),
        _ => bail!("unknown command '{}'; see `cargo xtask --help`", words.join(" ")),
    }
}
