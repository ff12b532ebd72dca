//! `ottla top`: the users and clients that load the cluster most.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use ottla_admin::moves::bytes;
use ottla_cli::stdio;
use ottla_client::overview::reports;
use ottla_status::usage::{Grouping, Load, UsageReport, rank};

use super::status::{connect, table};
use super::{Output, OutputFormat, block_on, end, unreachable};
use crate::json_output::json;

/// Show bytes, requests and errors per second by user, client ID or topic, over the last 10 to 20 seconds. Exits with status 1 if a
/// broker is left out.
#[derive(Debug, Parser)]
#[command(
    after_help = "Examples:\n  ottla top\n  ottla top --by topic --watch\n  ottla top --by user -o json"
)]
pub(super) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// What each row stands for.
    #[arg(long, value_enum, default_value = "client")]
    by: By,
    /// The most rows.
    #[arg(short = 'n', long, default_value_t = 20)]
    limit: usize,
    /// Repeat at this interval until Ctrl-C.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2")]
    watch: Option<u32>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum By {
    /// A user.
    User,
    /// A user's client ID.
    Client,
    /// The records of a client ID in one topic.
    Topic,
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async {
        loop {
            let code = end(show(&arguments).await);
            match arguments.watch {
                Some(seconds) if stdio::is_read() => {
                    tokio::time::sleep(Duration::from_secs(seconds.max(1).into())).await
                }
                _ => return code,
            }
        }
    })
}

async fn show(arguments: &Arguments) -> Result<ExitCode, String> {
    let cluster =
        connect(&arguments.bootstrap).await.map_err(|error| unreachable(&arguments.bootstrap, &error))?;
    let reports = reports::fetch_all::<UsageReport>(&cluster).await;
    cluster.close();
    let by = match arguments.by {
        By::User => Grouping::User,
        By::Client => Grouping::Client,
        By::Topic => Grouping::Topic,
    };
    let mut rows = rank(reports.values().flatten(), by);
    rows.truncate(arguments.limit);
    let missing: Vec<_> = reports.values().filter_map(|report| report.as_ref().err()).collect();
    match arguments.output.form() {
        OutputFormat::Json => println!("{}", json(&serde_json::json!({"rows": rows, "missing": missing}))),
        OutputFormat::Text if missing.len() == reports.len() => {}
        OutputFormat::Text => {
            if arguments.watch.is_some() {
                stdio::clear_screen();
            }
            print!("{}", text(&rows));
        }
    }
    let lines: Vec<String> = missing.iter().map(|it| format!("not counted: {}", it.detail)).collect();
    if lines.is_empty() { Ok(ExitCode::SUCCESS) } else { Err(lines.join("\n")) }
}

fn text(rows: &[Load]) -> String {
    let rows = rows.iter().map(|Load { user, client_id, topics, rates }| {
        vec![
            user.clone(),
            client_id.clone().unwrap_or_else(|| "*".to_owned()),
            bytes(rates.bytes_in_per_second as u64),
            bytes(rates.bytes_out_per_second as u64),
            format!("{:.1}", rates.requests_per_second),
            format!("{:.1}", rates.errors_per_second),
            topics.join(", "),
        ]
    });
    let mut out = String::new();
    table(
        &mut out,
        &["user", "client ID", "in/s", "out/s", "requests/s", "errors/s", "topics"],
        rows.collect(),
    );
    out
}
