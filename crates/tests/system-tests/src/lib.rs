#![doc = include_str!("../README.md")]
// Only `run` is public, so that the compiler reports unused items.
#![allow(unreachable_pub)]

mod bench;
mod certificates;
mod chaos;
mod clients;
mod cluster;
mod compat;
mod disaster;
mod docs;
mod fuzz;
mod guide;
mod issuer;
mod it;
mod kdc;
mod librdkafka;
mod registry;
mod releases;
mod results;
mod share_members;
mod store;
mod table_readers;
mod word_count;

use anyhow::{Result, bail};
use ottla_basic_tests::{batch, client, frame, peers, ports, programs, retry, server};
use ottla_harness::{build, dist, fixtures, install, machine, process, schema, tally};

/// Runs the command that `words` name.
pub fn run(words: &[&str]) -> Result<()> {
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
        ["it", "--set", sets @ ..] => it::run_sets(sets),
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
