//! `ottla status` (a one-screen cluster overview) and `ottla health` (a health check for scripts).

mod json_output;
mod recovery;

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use ottla_admin::{Admin, Recovery};
use ottla_cli::stdio::{self, Colour};
use ottla_client::overview::{Health, Survey};
use ottla_client::{Cluster, ClusterError};
use ottla_records::clock::now_ms;
use ottla_status::report::{EndedRepair, ScrubReport};

use super::{Output, OutputFormat, base_properties, block_on, notices, unreachable};
use crate::json_output::json;
use json_output::{HealthJson, StatusJson};
use recovery::Copies;

/// Show the cluster's brokers, controller quorum, problems, backups and mirrors.
#[derive(Debug, Parser)]
#[command(
    after_help = "Examples:\n  ottla status -b kafka1:9092,kafka2:9092\n  ottla status --watch 1\n  ottla status -o json"
)]
pub(super) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    #[command(flatten)]
    output: Output,
    /// Repeat at this interval until Ctrl-C.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2")]
    watch: Option<f64>,
}

/// Check the cluster's health. Exit status: 0 healthy, 1 degraded, 2 down, 3 unreachable.
#[derive(Debug, Parser)]
#[command(
    after_help = "Examples:\n  ottla health || echo unhealthy\n  ottla health --wait 30      wait up to 30 s for a healthy cluster"
)]
pub(super) struct HealthArguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// Wait up to this many seconds for the cluster to become healthy.
    #[arg(long, value_name = "SECONDS", default_value_t = 0.0)]
    wait: f64,
    #[command(flatten)]
    output: Output,
}

/// The most repairs of each outcome that the text lists.
const MAX_REPAIRS: usize = 5;

/// Reports a hung cluster sooner than the one-minute timeout of Kafka's tools.
const REQUEST_TIMEOUT_MS: u64 = 5_000;
/// Shorter than the request timeout, so that a server that accepts the connection but never responds is
/// reported first.
const CONNECT_MS: &str = "4000";
/// How long `status` waits for the backups and mirrors. It omits them after that.
const RECOVERY_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Connects with the short timeouts of `status` and `health`.
pub(super) async fn connect(bootstrap: &str) -> Result<Cluster, ClusterError> {
    let timeout_ms = REQUEST_TIMEOUT_MS.to_string();
    let properties = base_properties()
        .with("default.api.timeout.ms", &timeout_ms)
        .with("request.timeout.ms", &timeout_ms)
        .with("socket.connection.setup.timeout.ms", CONNECT_MS)
        .with("socket.connection.setup.timeout.max.ms", CONNECT_MS)
        .with("client.id", "ottla-status");
    Cluster::connect(bootstrap, &properties).await
}

async fn survey(bootstrap: &str) -> Result<Survey, ClusterError> {
    let cluster = connect(bootstrap).await?;
    let view = Survey::fetch(&cluster).await;
    cluster.close();
    view
}

/// Like [`survey`], but also fetches the backups and mirrors.
async fn survey_with_recovery(bootstrap: &str) -> Result<(Survey, Recovery), ClusterError> {
    let cluster = connect(bootstrap).await?;
    let admin = Admin::new(&cluster);
    let (survey, recovery) = tokio::join!(Survey::fetch(&cluster), admin.describe_recovery(RECOVERY_TIMEOUT));
    cluster.close();
    Ok((survey?, recovery))
}

pub(super) fn status(arguments: Arguments) -> ExitCode {
    block_on(async {
        loop {
            let code = match survey_with_recovery(&arguments.bootstrap).await {
                Ok((view, Recovery { backups, mirrors, .. })) => {
                    let notices = notices::of_all(&view);
                    let copies = Copies::of(backups.as_deref().ok(), mirrors.as_deref().ok(), now_ms());
                    let shown = match arguments.output.form() {
                        OutputFormat::Text => {
                            text(&view, &notices, now_ms()) + &scrub_text(&view, now_ms()) + &copies.text()
                        }
                        OutputFormat::Json => json(&StatusJson::of(&view, &notices, copies)) + "\n",
                    };
                    if arguments.watch.is_some() && arguments.output.form() == OutputFormat::Text {
                        stdio::clear_screen();
                    }
                    print!("{shown}");
                    ExitCode::SUCCESS
                }
                Err(error) => {
                    eprintln!("{}", unreachable(&arguments.bootstrap, &error));
                    ExitCode::from(1)
                }
            };
            match arguments.watch {
                Some(seconds) if stdio::is_read() => {
                    tokio::time::sleep(Duration::from_secs_f64(seconds.clamp(0.1, 3600.0))).await
                }
                _ => return code,
            }
        }
    })
}

pub(super) fn health(arguments: HealthArguments) -> ExitCode {
    block_on(async {
        let end = tokio::time::Instant::now() + Duration::from_secs_f64(arguments.wait.clamp(0.0, 86_400.0));
        loop {
            let found = survey(&arguments.bootstrap).await;
            let health = found.as_ref().map_or(Health::Unreachable, Survey::health);
            if health != Health::Healthy && tokio::time::Instant::now() < end {
                tokio::time::sleep(Duration::from_millis(200)).await;
                continue;
            }
            let complaints: Vec<String> = match &found {
                Ok(view) => view.problems().into_iter().map(|(_, message)| message).collect(),
                Err(error) => vec![unreachable(&arguments.bootstrap, error)],
            };
            let unchecked = found.as_ref().map(notices::unchecked).unwrap_or_default();
            match arguments.output.form() {
                OutputFormat::Text => {
                    println!("{}", coloured(health));
                    for complaint in complaints.into_iter().chain(unchecked) {
                        println!("  {complaint}");
                    }
                }
                OutputFormat::Json => {
                    println!("{}", json(&HealthJson::of(health, complaints, found.ok().as_ref())))
                }
            }
            return ExitCode::from(health as u8);
        }
    })
}

/// Returns the name of the health state, colored on a terminal.
pub(super) fn coloured(health: Health) -> String {
    let colour = match health {
        Health::Healthy => Colour::Green,
        Health::Degraded => Colour::Yellow,
        Health::Down | Health::Unreachable => Colour::Red,
    };
    stdio::coloured(health.as_str(), colour)
}

fn text(view: &Survey, notices: &[String], now_ms: i64) -> String {
    let mut out = String::new();
    let health = view.health();
    let _ = writeln!(out, "cluster {}: {}", view.cluster_id, coloured(health));
    for message in
        view.problems().iter().map(|(_, message)| message).chain(notices).chain(&notices::unchecked(view))
    {
        let _ = writeln!(out, "  {message}");
    }
    let _ = writeln!(out, "\nbrokers");
    let rows = view.brokers.iter().map(|broker| {
        vec![
            broker.id.to_string(),
            broker.address.clone(),
            view.state_of(broker).to_owned(),
            broker.leads.to_string(),
            broker.replicas.to_string(),
            broker.behind.to_string(),
            broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    });
    table(&mut out, &["id", "address", "state", "leads", "replicas", "behind", "rack"], rows.collect());
    match &view.quorum {
        Some(quorum) => {
            let _ = writeln!(
                out,
                "\nquorum: leader {}, epoch {}, high watermark {}",
                quorum.leader, quorum.epoch, quorum.high_watermark
            );
            let away = view.voters_away();
            let rows = quorum.members.iter().map(|member| {
                let role = match (member.votes, member.id == quorum.leader) {
                    (true, true) => "leader",
                    (true, false) if away.contains(&member.id) => "voter, unavailable",
                    (true, false) => "voter",
                    (false, _) => "observer",
                };
                vec![
                    member.id.to_string(),
                    role.to_owned(),
                    member.lag.to_string(),
                    ago(member.caught_up_ms, now_ms),
                ]
            });
            table(&mut out, &["id", "role", "lag", "caught up"], rows.collect());
        }
        None => {
            let why = view.no_quorum.as_deref().unwrap_or("not reported");
            let _ = writeln!(out, "\nquorum: {why}");
        }
    }
    let _ = writeln!(out, "\n{} topics, {} partitions", view.topics, view.partitions);
    if view.topics == 0 {
        let _ = writeln!(out, "  none yet: ottla topic create orders");
    }
    out
}

/// Sums up the damage that the brokers have found since they started, and lists the last repairs.
fn scrub_text(survey: &Survey, now_ms: i64) -> String {
    let scrubs: Vec<ScrubReport> = survey.node_reports().filter_map(|(_, report)| report.scrub).collect();
    let Some(age_ms) = scrubs.iter().map(|scrub| scrub.unchecked_age_ms).max() else {
        return String::new();
    };
    let sum = |count: fn(&ScrubReport) -> u64| scrubs.iter().map(count).sum::<u64>();
    let (found, repaired) = (sum(|it| it.damage_found), sum(|it| it.repairs));
    let mut out =
        format!("damage: {found} found, {repaired} repaired; oldest unchecked data: {}\n", span(age_ms));
    let (losses, whole): (Vec<_>, Vec<_>) = survey.repairs().into_iter().partition(|it| it.has_lost_records);
    for (outcome, repairs) in [("gave up records of", losses), ("repaired", whole)] {
        for EndedRepair { time_ms, node, topic, partition, .. } in repairs.into_iter().take(MAX_REPAIRS) {
            let age = span(now_ms.saturating_sub(*time_ms).max(0).unsigned_abs());
            let _ = writeln!(out, "  broker {node} {outcome} {}-{partition}, {age} ago", plain(topic));
        }
    }
    out
}

fn span(ms: u64) -> String {
    match ms / 60_000 {
        minutes @ ..120 => format!("{minutes} min"),
        minutes @ ..2_880 => format!("{} h", minutes / 60),
        minutes => format!("{} days", minutes / 1_440),
    }
}

pub(super) fn ago(at_ms: i64, now_ms: i64) -> String {
    match (at_ms, (now_ms - at_ms).max(0)) {
        (..=0, _) => "unknown".to_owned(),
        (_, ..=1_999) => "now".to_owned(),
        (_, ms) if ms < 120_000 => format!("{} s ago", ms / 1_000),
        (_, ms) => format!("{} min ago", ms / 60_000),
    }
}

/// Replaces control characters, so that client-chosen names cannot break a line or control the terminal.
pub(super) fn plain(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

/// Writes a table. Numeric columns are right-aligned, the others left-aligned.
pub(super) fn table(out: &mut String, head: &[&str], rows: Vec<Vec<String>>) {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| plain(cell)).collect()).collect();
    let width = |column: usize| {
        rows.iter().map(|row| row[column].chars().count()).chain([head[column].len()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let numbers =
        |column: usize| !rows.is_empty() && rows.iter().all(|row| row[column].parse::<i64>().is_ok());
    let right: Vec<bool> = (0..head.len()).map(numbers).collect();
    let head: Vec<String> = head.iter().map(|name| (*name).to_owned()).collect();
    for row in std::iter::once(&head).chain(&rows) {
        let mut line = String::from(" ");
        for (column, cell) in row.iter().enumerate() {
            let width = widths[column];
            let _ =
                if right[column] { write!(line, " {cell:>width$}") } else { write!(line, " {cell:<width$}") };
        }
        let _ = writeln!(out, "{}", line.trim_end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_right_aligned() {
        let mut out = String::new();
        table(
            &mut out,
            &["id", "name"],
            vec![vec!["1".into(), "a".into()], vec!["100".into(), "bcd".into()]],
        );
        assert_eq!(out, "   id name\n    1 a\n  100 bcd\n");
    }

    #[test]
    fn formats_relative_times() {
        assert_eq!(ago(-1, 5), "unknown");
        assert_eq!(ago(1_000, 2_000), "now");
        assert_eq!(ago(1_000, 31_000), "30 s ago");
        assert_eq!(ago(1_000, 601_000), "10 min ago");
    }
}
