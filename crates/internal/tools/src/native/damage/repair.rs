//! `ottla repair`: lets a partition go on without the damaged records that no replica can provide.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use ottla_admin::{Admin, ConfigChange, ConfigResourceType};
use ottla_client::Cluster;
use ottla_status::report::{AcceptedLoss, ReplicaCheck};

use super::{Assigned, offsets, partitions, query};
use crate::native::status::plain;
use crate::native::{block_on, confirm, end, join};

/// How long a repair that makes progress is awaited.
const REPAIR_WAIT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Give up the damaged records of a partition that no replica has, and serve the rest at their offsets. Other damage is repaired without this command.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:\n  ottla repair -t orders -p 3\n  ottla repair -t orders -p 3 --yes")]
pub(in crate::native) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// The topic.
    #[arg(short, long)]
    topic: String,
    /// The number of the partition.
    #[arg(short, long)]
    partition: i32,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
}

pub(in crate::native) fn run(arguments: Arguments) -> ExitCode {
    block_on(async { end(repair(&arguments).await) })
}

async fn repair(arguments: &Arguments) -> Result<ExitCode, String> {
    let cluster = join(&arguments.bootstrap).await?;
    let found =
        partitions(&cluster, std::slice::from_ref(&arguments.topic), Some(arguments.partition)).await?;
    let (partition, name) = (&found[0], found[0].name());
    let (mut stuck, mut unknown) = (Vec::new(), Vec::new());
    for broker in partition.replicas.iter().copied() {
        match await_replica(&cluster, partition, broker, |state| state.awaited_brokers.is_some()).await {
            Ok(state) if state.is_damaged => stuck.push((broker, state)),
            Ok(_) => {}
            Err(why) => unknown.push(format!("broker {broker}: {why}")),
        }
    }
    if stuck.is_empty() && unknown.is_empty() {
        println!(
            "no replica of {name} is known to be damaged; ottla check -t {} reads them all",
            partition.topic
        );
        return Ok(ExitCode::SUCCESS);
    }
    if stuck.is_empty() {
        return Err(format!(
            "cannot tell whether {name} is damaged: {}\n    next: ottla status",
            unknown.join("; ")
        ));
    }
    print_plan(&name, &stuck);
    if !arguments.yes {
        confirm()?;
    }
    for (broker, state) in &stuck {
        let mut loss = AcceptedLoss::default();
        (loss.topic, loss.partition) = (partition.topic.clone(), partition.index);
        loss.offsets = state.holes.iter().map(|hole| (hole.first_offset, hole.last_offset)).collect();
        let value = serde_json::to_string(&loss).map_err(|why| why.to_string())?;
        let change = ConfigChange::new(
            ConfigResourceType::Broker,
            &broker.to_string(),
            [(AcceptedLoss::KEY, Some(value))],
        );
        let accepted = Admin::new(&cluster).alter_configs(vec![change], false).await;
        // A replica also takes the loss over from one that has accepted it.
        let has_other_damage = |now: &ReplicaCheck| {
            let is_accepted =
                |offset| loss.offsets.iter().any(|(first, last)| (first..=last).contains(&offset));
            now.awaited_brokers.is_some()
                && (accepted.is_err() || now.holes.first().is_some_and(|it| !is_accepted(&it.first_offset)))
        };
        if await_replica(&cluster, partition, *broker, has_other_damage).await?.is_damaged {
            let more = "it has more damage\n    next: run this command again";
            let why = accepted.map_or_else(|why| why.to_string(), |()| more.to_owned());
            return Err(format!("the replica on broker {broker} is not repaired: {why}"));
        }
    }
    println!(
        "{name} serves its other records again; the damaged files are kept in its directory as damaged-*.kept"
    );
    Ok(ExitCode::SUCCESS)
}

fn print_plan(name: &str, stuck: &[(i32, ReplicaCheck)]) {
    for (broker, state) in stuck {
        println!("{name} on broker {broker} will lose:");
        for hole in &state.holes {
            println!("  {} ({})", offsets(hole.first_offset, hole.last_offset), plain(&hole.cause));
        }
        if let Some(awaited) = state.awaited_brokers.as_ref().filter(|awaited| !awaited.is_empty()) {
            println!(
                "  The brokers {awaited:?} do not respond, and may still have these records. Start them instead if you can."
            );
        }
    }
    println!(
        "Consumers will skip these offsets. A transaction that has records or its marker there can be split,"
    );
    println!("and in a compacted topic a key can return to an earlier value.");
}

/// Returns the state of a replica once it is whole or `is_settled`.
async fn await_replica(
    cluster: &Cluster,
    partition: &Assigned,
    broker: i32,
    is_settled: impl Fn(&ReplicaCheck) -> bool,
) -> Result<ReplicaCheck, String> {
    let deadline = Instant::now() + REPAIR_WAIT;
    loop {
        let state = query(cluster, broker, &partition.request()).await?;
        if !state.is_damaged || is_settled(&state) {
            return Ok(state);
        }
        if Instant::now() >= deadline {
            return Err("its repair is still running".to_owned());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
