//! `ottla apply` and `ottla export`: a cluster's topics, users, ACLs, quotas and schemas as YAML files.
//!
//! [`input`] reads the files into a [`Desired`](desired::Desired). [`observe`] reads the cluster, [`plan`] and [`schemas`] compare the
//! two, and [`execute`] has the cluster validate the steps before it carries any out.

mod desired;
mod execute;
mod export;
mod input;
mod native;
mod observe;
mod plan;
mod schemas;
mod strimzi;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use ottla_admin::registry::RegistryClient;
use ottla_client::Cluster;
use serde_json::json;

use super::schema::RegistryOption;
use super::status::plain;
use super::{Output, OutputFormat, block_on, end, join};
use desired::{Desired, Errors};
pub(super) use export::export;
use plan::{Permission, Step};

/// The exit status of `--check` if the cluster differs.
const DRIFT: u8 = 3;
/// How long the brokers may take to show the changes.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Make a cluster's topics, users, ACLs, quotas and schemas match YAML files. It also reads Strimzi's KafkaTopic and KafkaUser.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    /// A file, a directory with .yaml and .yml files, or - for standard input. Can be repeated.
    #[arg(short, long, value_name = "PATH", required = true)]
    file: Vec<PathBuf>,
    /// Show the changes and have the cluster validate them, but make none.
    #[arg(long)]
    dry_run: bool,
    /// Show the differences, and exit with status 3 if there is any. It needs only the permissions to describe.
    #[arg(long, conflicts_with = "dry_run")]
    check: bool,
    /// Delete what the files manage but do not list, including topics with their records.
    #[arg(long)]
    prune: bool,
    /// Permit a lower retention or replication factor, and another cleanup policy. They delete records or replicas.
    #[arg(long)]
    allow_lowering: bool,
    /// Set every given password, even if it cannot be compared with the current one.
    #[arg(long, conflicts_with = "check")]
    reset_passwords: bool,
    /// Reject anything outside this prefix, whatever the files say.
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla apply -f shop.yaml --dry-run
  ottla apply -f shop.yaml
  ottla apply -f teams/ --check

A file:
  prefix: shop.
  topics:
    - {name: shop.orders, partitions: 6, config: {retention.ms: 604800000}}
  users:
    - {name: shop.app, password: {env: SHOP_PASSWORD}}
  acls:
    - {user: shop.app, topic: shop., pattern: prefixed, operations: [Read, Write]}
  quotas:
    - {user: shop.app, producerByteRate: 10000000}
  schemas:
    - {subject: shop.orders-value, file: order.avsc}";

pub(super) fn apply(arguments: Arguments) -> ExitCode {
    block_on(async { end(run(&arguments).await) })
}

/// The cluster that the files are applied to.
struct Target {
    bootstrap: String,
    cluster: Cluster,
    registry: Option<RegistryClient>,
}

async fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let desired = input::read(&arguments.file, arguments.prefix.as_deref(), &|name| std::env::var(name).ok())
        .map_err(unchanged)?;
    desired.notes.iter().for_each(|note| eprintln!("note: {}", plain(note)));
    let cluster = join(&arguments.bootstrap).await?;
    let registry = match desired.subjects.is_empty() && desired.owned.subjects.is_empty() {
        true => None,
        false => Some(arguments.registry.connect_to_own(&cluster, &arguments.bootstrap).await?.ok_or(
            "the files have schemas, but no broker serves a schema registry; nothing was changed\n    next: name one with --registry",
        )?),
    };
    let target = Target { bootstrap: arguments.bootstrap.clone(), cluster, registry };
    let (all, notes) = compare(&target, &desired, arguments.reset_passwords).await.map_err(unchanged)?;
    notes.iter().for_each(|note| eprintln!("note: {}", plain(note)));
    let is_wanted = |step: &Step| arguments.prune || !step.needs(Permission::Prune);
    let (steps, kept): (Vec<Step>, Vec<Step>) = all.into_iter().partition(is_wanted);
    let report = Report { steps: &steps, kept: &kept, form: arguments.output.form() };
    report.begin();
    if arguments.check {
        report.end(false);
        return Ok(ExitCode::from(if steps.is_empty() && kept.is_empty() { 0 } else { DRIFT }));
    }
    let lowering = steps.iter().filter(|step| step.needs(Permission::Lower) && !arguments.allow_lowering);
    let mut errors = Errors(
        lowering
            .map(|step| step.failure(&"it deletes records or replicas, and needs --allow-lowering"))
            .collect(),
    );
    errors.0.extend(execute::validate(&target, &steps).await?.0);
    errors.into_result().map_err(unchanged)?;
    if !arguments.dry_run && !steps.is_empty() {
        execute::run(&target, &steps).await.map_err(|errors| {
            format!("{errors}\nsome of the changes may have been made\n    next: fix the cause, and run this command again")
        })?;
        settle(&target, &desired, is_wanted).await?;
    }
    report.end(!arguments.dry_run);
    Ok(ExitCode::SUCCESS)
}

fn unchanged(errors: Errors) -> String {
    format!("{errors}\nnothing was changed")
}

/// Returns all differences, and notes on what could not be compared.
async fn compare(
    target: &Target,
    desired: &Desired,
    reset_passwords: bool,
) -> Result<(Vec<Step>, Vec<String>), Errors> {
    let mut observed = observe::observe(target, desired).await?;
    if reset_passwords {
        observed.same_passwords.clear();
        observed.notes.clear();
    }
    let mut errors = Errors::default();
    let mut steps = plan::steps(desired, &observed, &mut errors);
    if let Some(registry) = &target.registry {
        steps.extend(schemas::steps(registry, desired, &mut errors).await?);
    }
    errors.into_result().map(|()| (steps, observed.notes))
}

/// Waits until the cluster shows the changes, so that the next command finds them.
async fn settle(target: &Target, desired: &Desired, is_wanted: impl Fn(&Step) -> bool) -> Result<(), String> {
    let start = Instant::now();
    loop {
        let remaining = match compare(target, desired, false).await {
            Ok((steps, _)) => Errors(
                steps
                    .iter()
                    .filter(|step| is_wanted(step))
                    .map(|step| step.failure(&"it still differs"))
                    .collect(),
            ),
            Err(errors) => errors,
        };
        if remaining.0.is_empty() {
            return Ok(());
        } else if start.elapsed() > SETTLE_TIMEOUT {
            return Err(format!(
                "{remaining}\nthe cluster accepted the changes, but does not show them\n    next: look for a client that creates topics automatically, or another run of this command"
            ));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

struct Report<'a> {
    steps: &'a [Step],
    /// The steps that need `--prune`, which was not given.
    kept: &'a [Step],
    form: OutputFormat,
}

impl Report<'_> {
    fn begin(&self) {
        if self.form == OutputFormat::Text {
            let steps = self.steps.iter().map(|step| format!("{} {}", step.sign(), step.text));
            let kept = self.kept.iter().map(|step| format!("? {}: not in the files", step.text));
            print!("{}", steps.chain(kept).map(|line| plain(&line) + "\n").collect::<String>());
        }
    }

    fn end(&self, is_applied: bool) {
        let Report { steps, kept, form } = *self;
        if form == OutputFormat::Json {
            let list = |steps: &[Step]| {
                steps.iter().map(|it| json!({"action": it.verb(), "what": it.text})).collect::<Vec<_>>()
            };
            return println!(
                "{:#}",
                json!({"applied": is_applied, "changes": list(steps), "kept": list(kept)})
            );
        }
        let plural = if steps.len() == 1 { "" } else { "s" };
        match (steps.len(), is_applied) {
            (0, _) => println!("no changes"),
            (count, true) => println!("made {count} change{plural}"),
            (count, false) => println!("would make {count} change{plural}"),
        }
        if !kept.is_empty() {
            println!("kept {} not in the files; add them, or delete them with --prune", kept.len());
        }
        if is_applied && steps.iter().any(|step| matches!(step.action, plan::Action::SetReplicas(..))) {
            println!("replicas are being copied; ottla status shows the partitions until that ends");
        }
    }
}
