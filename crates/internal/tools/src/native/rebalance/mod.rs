//! `ottla rebalance`: balances replicas, leaders and disk usage over the live brokers with as few moves as
//! possible.
//!
//! It uses Kafka's partition reassignment, and its JSON plan is valid input for kafka-reassign-partitions.

mod balancer;
pub(super) mod progress;
pub(super) mod show;

use std::process::ExitCode;

use clap::Parser;
use ottla_admin::Admin;
use ottla_admin::moves::{Goal, Plan};

use super::{Output, OutputFormat, block_on, end, join};

use progress::Terminal;

/// Balance replicas, leaders and disk usage over the brokers, for example after adding a broker.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    /// Show the plan without moving anything (the default).
    #[arg(long, conflicts_with = "execute")]
    plan: bool,
    /// Execute the plan, wait for it, and elect the preferred leaders. Resumes an interrupted run.
    #[arg(long)]
    execute: bool,
    /// Show the moves of the continuous balancer (ottla.balancer.enable): those in progress, or the next ones.
    #[arg(long, conflicts_with_all = ["execute", "topic", "output", "json"])]
    balancer: bool,
    /// Limit copying from, to and within each broker to this many bytes per second, as in 50M.
    #[arg(long, value_name = "BYTES", value_parser = rate, requires = "execute")]
    throttle: Option<i64>,
    /// Rebalance only these topics. Defaults to all.
    #[arg(short, long, value_name = "NAME")]
    topic: Vec<String>,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    // The JSON output is the input format of kafka-reassign-partitions.
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla rebalance --plan
  ottla rebalance --execute --throttle 50M
  ottla rebalance --balancer
  ottla rebalance --plan -o json > plan.json    for kafka-reassign-partitions";

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async { end(work(&arguments).await.map(|()| ExitCode::SUCCESS)) })
}

async fn work(arguments: &Arguments) -> Result<(), String> {
    let cluster = join(&arguments.bootstrap).await?;
    cluster.describe_listed(false).await.map_err(|error| error.to_string())?;
    if arguments.balancer {
        return balancer::show(&cluster).await;
    }
    if !arguments.execute {
        let goal = Goal::Rebalance { topics: arguments.topic.clone() };
        let plan = Plan::fetch(&cluster, goal, &mut Terminal::default()).await?;
        let (moving, changes) = (plan.awaited(), plan.changes());
        if !moving.is_empty() {
            return Err(format!(
                "cannot plan while {} partitions are being moved\n    next: wait for them \
                 (kafka-reassign-partitions --list shows them), or resume with ottla rebalance --execute",
                moving.len()
            ));
        }

        match arguments.output.form() {
            OutputFormat::Json => println!("{}", plan.reassignment_json()),
            OutputFormat::Text => {
                print!("{}", show::plan(changes));
                if !changes.partitions().is_empty() {
                    println!("\nnext: ottla rebalance --execute");
                }
            }
        }
        return Ok(());
    }
    Ok(Admin::new(&cluster).rebalance(&arguments.topic, arguments.throttle, &mut Terminal::default()).await?)
}

/// Parses a rate in bytes per second: `50000000`, `50M` or `50MB`.
pub(super) fn rate(text: &str) -> Result<i64, String> {
    let short = text.trim_end_matches(['B', 'b']);
    let number = short.trim_end_matches(['k', 'K', 'M', 'G']);
    let factor = match &short[number.len()..] {
        "" => 1,
        "k" | "K" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        _ => 0,
    };
    let bytes = number.parse::<i64>().ok().and_then(|number| number.checked_mul(factor));
    bytes
        .filter(|bytes| *bytes > 0)
        .ok_or_else(|| "expected bytes per second, as in 50000000 or 50M".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_rates_with_suffixes() {
        assert_eq!(
            ["1", "50M", "50MB", "2G", "7k"].map(|text| rate(text).ok()),
            [Some(1), Some(50_000_000), Some(50_000_000), Some(2_000_000_000), Some(7_000)]
        );
        assert!(["", "0", "-5", "M", "5MM", "5T", "9999999999G"].iter().all(|text| rate(text).is_err()));
    }
}
