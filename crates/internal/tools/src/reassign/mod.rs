//! `kafka-reassign-partitions`: moves replicas between brokers and between log directories.

pub(crate) mod json;
mod options;
mod plan;
mod server;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ottla_admin::{Admin, Replica, Throttles};
use ottla_base::sort::CollectBTree;
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{self, Out, Stop, java};
use ottla_client::{Cluster, TopicPartition};

use crate::consumer_groups::{Failure, executed};
#[cfg(test)]
pub(crate) use options::parser;
use plan::{DirMove, ReassignmentSpec, command_failed, join};

const EXISTING: &str = "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the current reassignment.";
const VERIFY: &str = "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.";

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-reassign-partitions", args, reassign)
}

/// Kafka's TerseException: the message alone, on standard output.
fn terse(message: impl std::fmt::Display) -> Failure {
    Failure::Stop(Stop::on_stdout(message))
}

fn reassign(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut parser = options::parser();
    let opts = parser.parse(args).map_err(|parse_error| {
        // Kafka's tool converts numbers only after it has started, so it reports an invalid one like a
        // runtime error.
        if parse_error.is_conversion() {
            Stop::on_stdout(format!("Error: {}", parse_error.message()))
        } else {
            Stop::error(parse_error.message()).and_err(parse_error.more())
        }
    })?;
    options::check(&parser, &opts, out)?;
    let mut properties = runtime::properties(opts.value("command-config"))?;
    properties.set_default("client.id", "reassign-partitions-tool");
    let done = runtime::block_on(async {
        let (server, controller) = (opts.value("bootstrap-server"), opts.value("bootstrap-controller"));
        let cluster = runtime::open_either(server, controller, &properties).await;
        let cluster =
            cluster.map_err(|exception| executed(exception.calling("listPartitionReassignments")))?;
        act(&cluster, &opts, out).await
    });
    done.map_err(|failure| match failure {
        Failure::Exception(exception) => {
            Stop::on_stdout(format!("Error: {}", exception.message)).and_err(exception.causes)
        }
        Failure::Stop(stop) => stop,
    })
}

async fn act(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    if opts.has("list") {
        writeln!(out, "{}", plan::listed(&Admin::new(cluster).list_reassignments(None).await?))?;
        return Ok(());
    }
    if opts.has("generate") {
        return generate(cluster, opts, out).await;
    }
    let path = opts.value("reassignment-json-file").unwrap_or_default();
    let spec = plan::reassignment(&json::read(path)?, path)?;
    if opts.has("verify") {
        verify(cluster, opts, &spec, out).await
    } else if opts.has("execute") {
        execute(cluster, opts, &spec, out).await
    } else {
        cancel(cluster, opts, &spec, out).await
    }
}

async fn generate(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let path = opts.value("topics-to-move-json-file").unwrap_or_default();
    let brokers = opts.value("broker-list").unwrap_or_default();
    let (brokers, topics) = plan::to_generate(&json::read(path)?, path, brokers)?;
    let current = server::replicas_of_topics(cluster, &topics.iter().map(String::as_str).collect()).await?;
    let dirs = server::dirs(cluster, &server::replicas(&current)).await?;
    let dirs: BTreeMap<Replica, String> =
        dirs.into_iter().filter_map(|(replica, dirs)| Some((replica, dirs.current?))).collect_btree();
    let proposed = server::propose(cluster, &current, &brokers, !opts.has("disable-rack-aware"))?;
    writeln!(out, "Current partition replica assignment\n{}\n", plan::to_json(&current, &dirs))?;
    let json = plan::to_json(&proposed, &BTreeMap::new());
    writeln!(out, "Proposed partition reassignment configuration\n{json}")?;
    Ok(())
}

async fn execute(
    cluster: &Cluster,
    opts: &ParsedOptions,
    spec: &ReassignmentSpec,
    out: &mut Out,
) -> Result<(), Failure> {
    let proposed = plan::executable(spec)?;
    let ongoing = Admin::new(cluster).list_reassignments(None).await?;
    if !opts.has("additional") && !ongoing.is_empty() {
        return Err(terse(EXISTING));
    }
    let known: BTreeSet<i32> = cluster.nodes().iter().map(|node| node.id).collect_btree();
    let brokers: BTreeSet<i32> = proposed.values().flatten().copied().collect_btree();
    if let Some(unknown) = brokers.iter().find(|broker| !known.contains(broker)) {
        let known: Vec<i32> = known.into_iter().collect();
        let causes = format!("    next: the brokers of this cluster are {}", join(&known, ", "));
        return Err(command_failed(format!("Unknown broker id {unknown}")).caused(&causes).into());
    }
    let current = server::replicas_of(cluster, proposed.keys().cloned().collect()).await?;
    let dirs = server::dirs(cluster, &server::replicas(&current)).await?;
    let dirs = dirs.into_iter().filter_map(|(replica, dirs)| Some((replica, dirs.current?))).collect();
    writeln!(
        out,
        "Current partition replica assignment\n\n{}\n\nSave this to use as the --reassignment-json-file option during rollback",
        plan::to_json(&current, &dirs)
    )?;
    let throttle = opts.long("throttle").unwrap_or(-1);
    let dir_throttle = opts.long("replica-alter-log-dirs-throttle").unwrap_or(-1);
    if throttle >= 0 || dir_throttle >= 0 {
        writeln!(out, "{VERIFY}")?;
    }
    if throttle >= 0 {
        let throttles = Throttles::of(&ongoing, &proposed, &current);
        server::throttle_topics(cluster, &throttles.replicas).await?;
        server::throttle_brokers(cluster, &throttles.brokers, &Throttles::REPLICATION_RATES, throttle)
            .await?;
        writeln!(out, "The inter-broker throttle limit was set to {throttle} B/s")?;
    }
    if dir_throttle >= 0 {
        let brokers = spec.dirs.keys().map(|replica| replica.broker).collect();
        server::throttle_brokers(cluster, &brokers, &[Throttles::LOG_DIR_RATE], dir_throttle).await?;
        writeln!(out, "The replica-alter-dir throttle limit was set to {dir_throttle} B/s")?;
    }
    let fixed = opts.has("disallow-replication-factor-change");
    let targets = proposed.iter().map(|(at, replicas)| (at.clone(), Some(replicas.clone()))).collect();
    let errors = server::alter(cluster, targets, !fixed).await?;
    if !errors.is_empty() {
        // No `--verify` follows a command that has started nothing.
        if (throttle >= 0 || dir_throttle >= 0) && ongoing.is_empty() && errors.len() == proposed.len() {
            clear_throttles(cluster, spec, out).await?;
        }
        return Err(terse(format!("Error reassigning partition(s):\n{}", lines(&errors))));
    }
    let names: Vec<&TopicPartition> = proposed.keys().collect();
    writeln!(
        out,
        "Successfully started partition reassignment{} for {}",
        plural(names.len()),
        join(&names, ",")
    )?;
    if spec.dirs.is_empty() {
        return Ok(());
    }
    move_dirs(cluster, opts, spec.dirs.clone(), out).await
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

fn lines(errors: &BTreeMap<TopicPartition, String>) -> String {
    errors.iter().map(|(at, why)| format!("{at}: {why}")).collect::<Vec<_>>().join("\n")
}

/// Starts moves between log directories. A broker may not have a newly assigned replica yet, so this retries
/// until `--timeout` expires.
async fn move_dirs(
    cluster: &Cluster,
    opts: &ParsedOptions,
    mut pending: BTreeMap<Replica, String>,
    out: &mut Out,
) -> Result<(), Failure> {
    let timeout = u64::try_from(opts.long("timeout").unwrap_or(10_000)).unwrap_or(0);
    let until = Instant::now() + Duration::from_millis(timeout);
    loop {
        for replica in server::alter_dirs(cluster, &pending).await? {
            let dir = pending.remove(&replica).unwrap_or_default();
            let (at, broker) = (&replica.at, replica.broker);
            writeln!(
                out,
                "Successfully started moving log directory to {dir} for replica {at} with broker {broker} "
            )?;
        }
        if pending.is_empty() {
            return Ok(());
        }
        if Instant::now() >= until {
            let names: Vec<&Replica> = pending.keys().collect();
            return Err(terse(format!(
                "Timed out before log directory move{} could be started for: {}\n    cause: the broker does not have the replica \
                 (REPLICA_NOT_AVAILABLE)",
                plural(names.len()),
                join(&names, ",")
            )));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn dir_moves(
    cluster: &Cluster,
    spec: &ReassignmentSpec,
) -> Result<BTreeMap<Replica, DirMove>, Failure> {
    let known = server::dirs(cluster, &spec.dirs.keys().cloned().collect()).await?;
    let of = |(replica, target): (&Replica, &String)| {
        let dirs = known.get(replica);
        let current = dirs.and_then(|dirs| dirs.current.as_deref());
        let future = dirs.and_then(|dirs| dirs.future.as_deref());
        (replica.clone(), DirMove::of(target, current, future))
    };
    Ok(spec.dirs.iter().map(of).collect_btree())
}

async fn verify(
    cluster: &Cluster,
    opts: &ParsedOptions,
    spec: &ReassignmentSpec,
    out: &mut Out,
) -> Result<(), Failure> {
    let ongoing = Admin::new(cluster).list_reassignments(None).await?;
    let targets: BTreeMap<&TopicPartition, &Vec<i32>> =
        spec.partitions.iter().map(|(at, replicas)| (at, replicas)).collect_btree();
    let rest: BTreeSet<&str> =
        targets.keys().filter(|at| !ongoing.contains_key(**at)).map(|at| &*at.topic).collect_btree();
    let current = server::existing_replicas(cluster, &rest).await?;
    writeln!(out, "Status of partition reassignment:")?;
    for (at, target) in targets {
        let now = current.get(at).map(Vec::as_slice).unwrap_or_default();
        let now = (!ongoing.contains_key(at)).then_some(now);
        writeln!(out, "{}", plan::verified(at, now, target))?;
    }
    let moves = dir_moves(cluster, spec).await?;
    let status_lines = moves.iter().map(|(replica, of)| of.line(replica, &spec.dirs[replica]));
    writeln!(out, "{}", status_lines.collect::<Vec<_>>().join("\n"))?;
    let moving = moves.values().any(|of| matches!(of, DirMove::Active { .. }));
    if ongoing.is_empty() && !moving && !opts.has("preserve-throttles") {
        clear_throttles(cluster, spec, out).await?;
    }
    Ok(())
}

async fn cancel(
    cluster: &Cluster,
    opts: &ParsedOptions,
    spec: &ReassignmentSpec,
    out: &mut Out,
) -> Result<(), Failure> {
    let ongoing = Admin::new(cluster).list_reassignments(None).await?;
    let named: BTreeSet<&TopicPartition> = spec.partitions.iter().map(|(at, _)| at).collect_btree();
    let active: Vec<TopicPartition> = ongoing
        .iter()
        .filter(|(at, of)| {
            named.contains(at) && !(of.adding_replicas.is_empty() && of.removing_replicas.is_empty())
        })
        .map(|(at, _)| at.clone())
        .collect();
    if active.is_empty() {
        writeln!(out, "None of the specified partition reassignments are active.")?;
    } else {
        let errors =
            server::alter(cluster, active.iter().map(|at| (at.clone(), None)).collect(), true).await?;
        if !errors.is_empty() {
            let plural = plural(errors.len());
            return Err(terse(format!(
                "Error cancelling partition reassignment{plural} for:\n{}",
                lines(&errors)
            )));
        }
        let plural = plural(active.len());
        writeln!(out, "Successfully cancelled partition reassignment{plural} for: {}", join(&active, ","))?;
    }
    let mut back = BTreeMap::new();
    for (replica, of) in dir_moves(cluster, spec).await? {
        if let DirMove::Active { current, .. } = of {
            back.insert(replica, current);
        }
    }
    if back.is_empty() {
        write!(out, "None of the specified partition moves are active.")?;
    } else {
        move_dirs(cluster, opts, back, out).await?;
    }
    if opts.has("preserve-throttles") {
        return Ok(());
    }
    clear_throttles(cluster, spec, out).await
}

/// Removes every throttle that a reassignment may have set. The source brokers are no longer known, so all
/// brokers are cleared.
async fn clear_throttles(cluster: &Cluster, spec: &ReassignmentSpec, out: &mut Out) -> Result<(), Failure> {
    let mut brokers: BTreeSet<i32> = cluster.nodes().iter().map(|node| node.id).collect_btree();
    brokers.extend(spec.partitions.iter().flat_map(|(_, replicas)| replicas));
    let named: Vec<i32> = java::hash_order_by(brokers.iter().copied().collect(), |broker| *broker as u32);
    writeln!(out, "Clearing broker-level throttles on broker{} {}", plural(named.len()), join(&named, ","))?;
    server::clear_broker_throttles(cluster, &brokers).await?;
    let topics: BTreeSet<&str> = spec.partitions.iter().map(|(at, _)| &*at.topic).collect_btree();
    let named = java::hash_order(topics.iter().copied().collect(), |topic| topic);
    writeln!(out, "Clearing topic-level throttles on topic{} {}", plural(named.len()), named.join(","))?;
    server::clear_topic_throttles(cluster, &topics).await?;
    Ok(())
}
