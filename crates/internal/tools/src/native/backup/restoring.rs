//! `ottla restore`: prints the plan, the progress and the result.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use ottla_admin::moves::bytes;
use ottla_admin::progress::Countdown;
use ottla_backup::{Plan, Progress, Restore, RestoreOptions, Restored};
use serde::Serialize;

use super::RestoreArguments;
use super::commands::{Outcome, print_lines};
use crate::json_output::json;
use crate::native::status::{plain, table};
use crate::native::{COMMAND_CONFIG_FILE, OutputFormat, join};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(1_950);

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    plan: &'a Plan,
    executed: bool,
    /// The commands that set the raised retention back.
    retention_commands: Vec<String>,
}

fn options(arguments: &RestoreArguments) -> Result<RestoreOptions, String> {
    let mut options = RestoreOptions::default();
    options.at_ms = arguments.at;
    options.topics.clone_from(&arguments.topics);
    options.exclude.clone_from(&arguments.exclude);
    (options.acls, options.no_acls) = (arguments.acls, arguments.no_acls);
    options.allow_outdated_topics = arguments.allow_outdated_topics;
    options.allow_incomplete = arguments.allow_incomplete;
    options.quotas = !arguments.no_quotas;
    options.overwrites_quotas = arguments.quotas;
    options.offsets = !arguments.no_offsets;
    options.offsets_only = arguments.offsets_only;
    options.groups.clone_from(&arguments.groups);
    options.skip_active_groups = arguments.skip_active_groups;
    options.replication_factor = arguments.replication_factor;
    for (old, new) in &arguments.rename {
        if options.renames.insert(old.clone(), new.clone()).is_some() {
            return Err(format!("--rename names {old} twice"));
        }
    }
    Ok(options)
}

pub(super) async fn run(arguments: &RestoreArguments) -> Outcome {
    let (options, bootstrap) = (options(arguments)?, &arguments.cluster.bootstrap);
    let backup = arguments.store.open(&arguments.from, "planning").await?;
    let cluster = join(bootstrap).await?;
    let restore = Restore::prepare(&backup, &cluster, &options).await.map_err(|error| error.to_string())?;
    let (plan, is_text) = (restore.plan().clone(), arguments.output.form() == OutputFormat::Text);
    if is_text {
        print_plan(&plan);
    }
    let mut restored = Restored::default();
    if arguments.yes {
        let total = plan.topics.iter().map(|topic| topic.offsets).fold(0, i64::saturating_add);
        let mut shown: Option<(Instant, bool)> = None;
        let mut countdown = Countdown::default();
        let mut observe = |progress: &Progress| {
            if shown.is_none_or(|(at, was)| at.elapsed() >= PROGRESS_INTERVAL || was != progress.is_releasing)
            {
                shown = Some((Instant::now(), progress.is_releasing));
                let left = total.saturating_sub(progress.offsets).unsigned_abs();
                // An interrupted restore reports its first positions as a jump.
                let step = if progress.bytes == 0 { "starting" } else { "copying" };
                let time_left = countdown.observe(step, left, Instant::now()).unwrap_or_default();
                eprintln!("{}", progress_line(progress, total, &time_left));
            }
        };
        restored = restore.execute(&mut observe).await.map_err(|error| error.to_string())?;
    }
    cluster.close();
    let config =
        COMMAND_CONFIG_FILE.get().map(|file| format!(" --command-config {file}")).unwrap_or_default();
    let command =
        |rest: &String| format!("ottla kafka-configs --bootstrap-server {bootstrap}{config} {rest}");
    let retention_commands: Vec<String> = restored.retention_reversals.iter().map(command).collect();
    if !is_text {
        println!("{}", json(&Report { plan: &plan, executed: arguments.yes, retention_commands }));
    } else if plan.topics.is_empty() && !plan.restored_already.is_empty() {
        println!("\nno topic was changed: they were restored to {} earlier", plan.time);
    } else if !plan.refusals.is_empty() {
        println!(
            "\nnothing was changed, and --yes would refuse, because {}",
            plan.refusals.join("\n    and ").lines().map(plain).collect::<Vec<_>>().join("\n")
        );
    } else if !arguments.yes {
        println!("\nnothing was changed\n    next: the same command with --yes");
    } else if arguments.offsets_only {
        println!("\nset the offsets of {} group(s) to those of {}", plan.groups.len(), plan.time);
    } else {
        println!("\nrestored {} topic(s) to {}; they are writable", plan.topics.len(), plan.time);
        if !retention_commands.is_empty() {
            println!("retention was raised to keep the old records; once they may be deleted, set it back:");
        }
        retention_commands.iter().for_each(|command| println!("  {}", plain(command)));
    }
    Ok(ExitCode::SUCCESS)
}

fn progress_line(progress: &Progress, total: i64, time_left: &str) -> String {
    let percent = if total > 0 { (100.0 * progress.offsets as f64 / total as f64).floor() } else { 100.0 };
    let step = match progress.is_releasing {
        true => "completing transactions, setting offsets and releasing the topics".to_owned(),
        false => format!("copying: {percent}% of {total} offsets, {} sent{time_left}", bytes(progress.bytes)),
    };
    plain(&progress.obstacle.as_ref().map_or(step.clone(), |why| format!("{step}; retrying: {why}")))
}

fn print_plan(plan: &Plan) {
    let resumes = if plan.resumes { "; resuming the interrupted restore" } else { "" };
    println!("restore point {} of cluster {}{resumes}", plan.time, plain(&plan.source_cluster_id));
    if !plan.topics.is_empty() {
        let rows = plan.topics.iter().map(|topic| {
            let (partitions, replicas) = (topic.partitions.to_string(), topic.replication_factor.to_string());
            let (name, source_name) = (topic.name.clone(), topic.source_name.clone());
            vec![name, source_name, partitions, replicas, topic.offsets.to_string(), bytes(topic.bytes)]
        });
        let mut text = String::new();
        table(&mut text, &["TOPIC", "FROM", "PARTITIONS", "REPLICAS", "OFFSETS", "SIZE"], rows.collect());
        println!("\n{text}");
    }
    for topic in &plan.topics {
        topic.changes.iter().for_each(|change| println!("{}", plain(&format!("{}: {change}", topic.name))));
    }
    plan.restored_already.iter().for_each(|name| println!("{}: restored already", plain(name)));
    if !plan.groups.is_empty() {
        println!("offsets of {} group(s): {}", plan.groups.len(), plain(&plan.groups.join(", ")));
    }
    for (count, what) in [(plan.acls, "ACLs"), (plan.quotas, "entities with quotas")] {
        if count > 0 {
            println!("{what}: {count}");
        }
    }
    plan.changes.iter().for_each(|change| println!("  {}", plain(change)));
    print_lines("left out", &plan.left_out);
    print_lines("warning", &plan.warnings);
}
