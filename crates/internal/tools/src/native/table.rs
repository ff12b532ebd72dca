//! `ottla table`: shows the Iceberg tables, and sends commands to the brokers that write them.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand};
use ottla_admin::{Admin, ConfigChange, ConfigResourceType};
use ottla_client::overview::Tables;
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition};
use ottla_records::clock::now_ms;
use ottla_status::table::{TableAction, TableCheck, TableCommand, TableStatus};
use serde_json::json;

use super::status::{ago, plain, table};
use super::{Output, OutputFormat, block_on, confirm, end, join};

const POLL: Duration = Duration::from_millis(100);
/// How long a command waits for a table to have a writer, and for a failure of that writer to end.
const PATIENCE: Duration = Duration::from_secs(20);

/// Show and check the Iceberg tables of topics. A topic becomes a table with ottla.iceberg.mode=auto.
#[derive(Debug, Parser)]
#[command(
    disable_help_subcommand = true,
    after_help = "Examples:\n  ottla table list\n  ottla table flush orders\n  ottla table check orders"
)]
pub(super) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092", global = true)]
    bootstrap: String,
    #[command(flatten)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the tables.
    List,
    /// Show a table's location, lag and problems.
    Describe {
        /// The topic.
        topic: String,
    },
    /// Commit now, and wait until the table has every record that a consumer can read.
    Flush {
        /// The topic.
        topic: String,
    },
    /// Flush, and compare every row with the topic's records. The table takes no new records meanwhile. The exit status is 1 if they differ.
    Check {
        /// The topic.
        topic: String,
    },
    /// Remove a table from the catalog, and keep its files. If the topic's mode is still set, a new table is built from the topic.
    Drop {
        /// The topic.
        topic: String,
        /// Do not ask for confirmation.
        #[arg(short, long)]
        yes: bool,
    },
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async { end(execute(arguments).await) })
}

async fn execute(Arguments { bootstrap, output, command }: Arguments) -> Result<ExitCode, String> {
    let (cluster, form) = (join(&bootstrap).await?, output.form());
    let status = match command {
        Command::List => return list(&cluster, form).await,
        Command::Check { topic } => return check(&cluster, &topic, form).await,
        Command::Drop { topic, yes } => return drop_table(&cluster, &topic, yes).await,
        Command::Describe { topic } => find(&cluster, &topic).await?,
        Command::Flush { topic } => flush(&cluster, &topic).await?,
    };
    match form {
        OutputFormat::Json => println!("{}", json!(status)),
        OutputFormat::Text => print!("{}", describe(&status)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a table's status. It waits for a writer that is starting.
async fn find(cluster: &Cluster, topic: &str) -> Result<TableStatus, String> {
    let began = Instant::now();
    loop {
        let mut found = Tables::fetch(cluster).await?;
        if let Some(index) = found.tables.iter().position(|table| table.topic == topic) {
            return Ok(found.tables.swap_remove(index));
        } else if !found.unknown.contains(topic) && began.elapsed() > PATIENCE / 20 {
            return Err(format!(
                "there is no table {topic}\n    next: ottla topic set {topic} ottla.iceberg.mode=auto"
            ));
        } else if began.elapsed() > PATIENCE {
            return Err(format!("no broker writes the table {topic}: {}", found.why()));
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn list(cluster: &Cluster, form: OutputFormat) -> Result<ExitCode, String> {
    let found = Tables::fetch(cluster).await?;
    let row = |it: &TableStatus| {
        let lag = it.lag_ms(now_ms()).map_or("-".to_owned(), |ms| format!("{} s", ms / 1_000));
        let numbers = [it.rows, it.dead_letters, it.gaps, it.files].map(|number| number.to_string());
        [it.topic.clone(), it.state().to_owned(), it.kind.clone(), lag].into_iter().chain(numbers).collect()
    };
    match form {
        OutputFormat::Json => println!("{}", json!(found.tables)),
        OutputFormat::Text if found.tables.is_empty() && found.unknown.is_empty() => {
            println!("no topic is a table; set ottla.iceberg.mode=auto on one");
        }
        OutputFormat::Text => {
            let mut out = String::new();
            table(
                &mut out,
                &["TABLE", "STATE", "KIND", "LAG", "ROWS", "DEAD LETTERS", "GAPS", "FILES"],
                found.tables.iter().map(row).collect(),
            );
            print!("{out}");
        }
    }
    match found.unknown.iter().map(String::as_str).collect::<Vec<_>>().join(", ") {
        names if names.is_empty() => Ok(ExitCode::SUCCESS),
        names => Err(format!("no broker writes {names}: {}", found.why())),
    }
}

fn describe(status: &TableStatus) -> String {
    let complete = status.complete_ms.map(|ms| format!("as of {}", ago(ms, now_ms())));
    let lines = [
        ("table", Some(format!("kafka.{}", status.topic))),
        ("state", Some(format!("{}, on broker {}", status.state(), status.broker))),
        ("kind", Some(status.kind.clone())),
        ("rows", Some(status.rows.to_string())),
        (
            "dead letters",
            (status.dead_letters > 0)
                .then(|| format!("{}, in dead_letters.{}", status.dead_letters, status.topic)),
        ),
        ("files", Some(format!("{}, with {} bytes", status.files, status.bytes))),
        ("complete", complete),
        ("offsets", Some(status.offsets.iter().map(i64::to_string).collect::<Vec<_>>().join(","))),
        ("metadata", status.metadata_location.clone()),
        ("gaps", status.last_gap.as_ref().map(|last| format!("{}; the last: {last}", status.gaps))),
        ("problem", status.problem.clone()),
    ];
    let lines =
        lines.into_iter().chain(status.warnings.iter().map(|warning| ("warning", Some(warning.clone()))));
    lines.filter_map(|(name, value)| Some(format!("{name:<14}{}\n", plain(&value?)))).collect()
}

/// Sends a command to a table's writer, and returns the status before it.
async fn send(cluster: &Cluster, topic: &str, action: TableAction) -> Result<TableStatus, String> {
    let status = find(cluster, topic).await?;
    let value = json!(TableCommand { topic: topic.to_owned(), action }).to_string();
    let change = ConfigChange::new(
        ConfigResourceType::Broker,
        &status.broker.to_string(),
        [(TableCommand::KEY, Some(value))],
    );
    Admin::new(cluster)
        .alter_configs(vec![change], false)
        .await
        .map(|()| status)
        .map_err(|error| error.to_string())
}

/// Sends a command, again if the writer changes, and waits until `outcome` returns a result or the table keeps failing.
async fn await_command<T>(
    cluster: &Cluster,
    topic: &str,
    action: TableAction,
    outcome: impl Fn(&TableStatus) -> Option<T>,
) -> Result<T, String> {
    let (mut writer, mut healthy_at) = (send(cluster, topic, action).await?.broker, Instant::now());
    loop {
        let status = find(cluster, topic).await?;
        match (outcome(&status), &status.problem) {
            _ if status.broker != writer || status.is_stopped => {
                writer = send(cluster, topic, action).await?.broker
            }
            (Some(result), _) => return Ok(result),
            (None, Some(why)) if healthy_at.elapsed() > PATIENCE => {
                return Err(format!("the table {topic} fails: {why}"));
            }
            (None, Some(_)) => {}
            (None, None) => healthy_at = Instant::now(),
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn flush(cluster: &Cluster, topic: &str) -> Result<TableStatus, String> {
    find(cluster, topic).await?;
    let described = cluster.metadata(Some(&[topic])).await.map_err(|error| error.to_string())?;
    let count = described.topics.first().map_or(0, |it| it.partitions.len()) as i32;
    let wanted: Vec<_> =
        (0..count).map(|index| (TopicPartition::new(topic, index), OffsetSpec::Latest)).collect();
    let ends =
        cluster.list_offsets(&wanted, Isolation::ReadCommitted).await.map_err(|error| error.to_string())?;
    let ends = ends.into_iter().map(|(at, end)| {
        end.map(|it| it.offset).map_err(|code| format!("failed to find the end of {at}: {}", code.name()))
    });
    let ends: Vec<i64> = ends.collect::<Result<_, _>>()?;
    let has_all = |status: &TableStatus| {
        let is_complete =
            ends.iter().enumerate().all(|(index, end)| status.offsets.get(index).unwrap_or(&0) >= end);
        (is_complete && status.metadata_location.is_some()).then(|| status.clone())
    };
    await_command(cluster, topic, TableAction::Flush, has_all).await
}

async fn check(cluster: &Cluster, topic: &str, form: OutputFormat) -> Result<ExitCode, String> {
    let ended = |status: &TableStatus| match &status.check {
        Some(check) => check.is_done.then(|| (check.clone(), status.gaps)),
        None => Some((
            TableCheck { error: Some("its broker has restarted".to_owned()), ..TableCheck::default() },
            0,
        )),
    };
    flush(cluster, topic).await?;
    let (check, gaps) = await_command(cluster, topic, TableAction::Check, ended).await?;
    let TableCheck { error, records, rows, dead_letters, unverified, faults, examples, .. } = &check;
    if let Some(why) = error {
        return Err(format!("failed to check the table {topic}: {why}"));
    } else if form == OutputFormat::Json {
        println!("{}", json!(check));
    } else {
        println!("compared {rows} rows and {dead_letters} dead letters with {records} records");
        examples.iter().for_each(|example| println!("  {}", plain(example)));
        if *unverified > 0 {
            println!(
                "{unverified} of them were not compared, because the topic no longer has their records or their schemas have changed"
            );
        }
    }
    match (faults, gaps) {
        (0, 0) if form == OutputFormat::Json => {}
        (0, 0) if *unverified == 0 => println!("the table equals the topic"),
        (0, 0) => println!("the table has every record that the topic has"),
        (0, _) => {
            return Err(format!(
                "the table has the topic's records, but lacks some that were deleted earlier\n    next: ottla table describe {topic}"
            ));
        }
        _ => {
            return Err(format!(
                "the table differs from the topic in {faults} rows\n    next: ottla table drop {topic}, which builds it again"
            ));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn drop_table(cluster: &Cluster, topic: &str, is_confirmed: bool) -> Result<ExitCode, String> {
    let before = find(cluster, topic).await?;
    let location = before.metadata_location.as_deref().map_or("it has no files".into(), plain);
    println!("kafka.{topic} and its dead letters will leave the catalog. Their files stay: {location}");
    if !before.is_stopped {
        println!("A new table will be built. It will lack the records that the topic no longer has.");
    }
    if !is_confirmed {
        confirm()?;
    }
    send(cluster, topic, TableAction::Drop).await?;
    let began = Instant::now();
    loop {
        let found = Tables::fetch(cluster).await?;
        let old = found.tables.iter().find(|it| it.topic == topic);
        if old.map_or(!found.unknown.contains(topic), |it| {
            it.id != before.id || (it.id.is_empty() && it.problem.is_none())
        }) {
            println!("dropped the table {topic}");
            return Ok(ExitCode::SUCCESS);
        } else if began.elapsed() > PATIENCE {
            return Err(format!(
                "the table {topic} is not dropped yet: {}",
                old.and_then(|it| it.problem.clone()).unwrap_or_else(|| found.why())
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}
