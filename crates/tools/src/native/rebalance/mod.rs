//! `ottla rebalance`: balances replicas, leaders and disk usage over the live brokers with as few moves as
//! possible.
//!
//! It uses Kafka's partition reassignment, and its JSON plan is valid input for kafka-reassign-partitions.

mod carry;
mod changes;
mod disks;
mod layout;
mod limit;
mod plan;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Parser;
use ottla_client::TopicPartition;

use super::{Form, Output, block_on, end, join, parse};
use crate::answer;
use changes::{BALANCED, Changes};
use layout::Layout;

/// Balance replicas, leaders and disk usage over the brokers, for example after adding a broker.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES)]
struct Arguments {
    /// Show the plan without moving anything (the default).
    #[arg(long, conflicts_with = "execute")]
    plan: bool,
    /// Execute the plan, wait for it, and elect the preferred leaders. Resumes an interrupted run.
    #[arg(long)]
    execute: bool,
    /// Limit copying from, to and within each broker to this many bytes per second, as in 50M.
    #[arg(long, value_name = "BYTES", value_parser = limit::rate, requires = "execute")]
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
  ottla rebalance --plan -o json > plan.json    for kafka-reassign-partitions";

pub(super) fn run(args: &[OsString]) -> ExitCode {
    let wanted: Arguments = match parse("rebalance", args) {
        Ok(wanted) => wanted,
        Err(code) => return code,
    };
    block_on(async { end(work(&wanted).await.map(|()| ExitCode::SUCCESS)) })
}

async fn work(wanted: &Arguments) -> Result<(), String> {
    let cluster = join(&wanted.bootstrap).await?;
    cluster.describe(true, false).await.map_err(|error| error.to_string())?;
    if !wanted.execute {
        let moving = carry::moving(&cluster).await?;
        if !moving.is_empty() {
            return Err(format!(
                "cannot plan while {} partitions are being moved\n    next: wait for them \
                 (kafka-reassign-partitions --list shows them), or resume with ottla rebalance --execute",
                moving.len()
            ));
        }
        let changes = Changes::plan(Layout::ask(&cluster, &wanted.topic).await?);
        match wanted.output.form() {
            Form::Json => println!("{}", answer::json(&changes.for_kafka())),
            Form::Text => print!("{}", changes.shown()),
        }
        return Ok(());
    }
    if let Some(rate) = wanted.throttle {
        let ongoing = carry::ongoing(&cluster).await?;
        if !ongoing.is_empty() {
            limit::set(&cluster, &ongoing, None, rate).await?;
        }
    }
    let mut moved = carry::finish_earlier(&cluster).await?;
    let changes = Changes::plan(Layout::ask(&cluster, &wanted.topic).await?);
    let partitions = changes.partitions();
    let mut carried = Ok(());
    if !partitions.is_empty() {
        if let Some(rate) = wanted.throttle {
            limit::set(&cluster, &Default::default(), Some(&changes), rate).await?;
        }
        println!("moving {}", changes.summary());
        carried = carry::out(&cluster, &changes, &wanted.topic).await;
        // Keep the throttles while any move is in progress.
        if carried.is_err() && !carry::moving(&cluster).await?.is_empty() {
            return carried;
        }
    }
    let led_by_another = partitions.iter().filter(|at| {
        let [now, then] = [&changes.now, &changes.then].map(|placed| placed[**at].replicas.first());
        now != then
    });
    moved.extend(led_by_another.map(|at| {
        let placed = &changes.then[*at];
        TopicPartition::new(placed.topic.as_str(), placed.partition)
    }));
    let is_balanced = partitions.is_empty() && moved.is_empty();
    carry::lead(&cluster, moved).await?;
    if limit::clear(&cluster).await? {
        println!("removed the replication throttle");
    }
    carried?;
    println!("{}", if is_balanced { BALANCED } else { "done" });
    Ok(())
}
