//! `ottla audit`: searches the audit log.

use std::process::ExitCode;

use clap::Parser;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use ottla_admin::Admin;
use ottla_admin::audit::{AuditEvent, AuditOutcome, AuditQuery};
use ottla_base::AUDIT_TOPIC;
use ottla_records::clock::now_ms;
use time::OffsetDateTime;

use super::backup::{duration_ms, time_ms};
use super::status::plain;
use super::{Output, OutputFormat, block_on, end, join};

/// Search the audit log: administrative changes, failed logins and denied requests. It prints the last matching events, oldest first.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// Only this user's events.
    #[arg(short, long, value_name = "NAME")]
    user: Option<String>,
    /// Only resources whose name contains this, such as a topic, group, user or subject.
    #[arg(short, long, visible_alias = "topic", short_alias = 't', value_name = "TEXT")]
    resource: Option<String>,
    /// Only operations whose name contains this, such as delete, CreateAcls or Authenticate.
    #[arg(long, value_name = "TEXT")]
    operation: Option<String>,
    /// Only this outcome.
    #[arg(long, value_parser = PossibleValuesParser::new(AuditOutcome::ALL.map(AuditOutcome::name)).try_map(outcome))]
    outcome: Option<AuditOutcome>,
    /// The earliest time: an age such as 2h or 7d, or 2026-03-01T09:30:00Z.
    #[arg(long, value_name = "TIME", value_parser = moment_ms)]
    since: Option<i64>,
    /// The latest time.
    #[arg(long, value_name = "TIME", value_parser = moment_ms)]
    until: Option<i64>,
    /// The most events to print.
    #[arg(short = 'n', long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla audit --resource orders --operation delete
  ottla audit --user alice --since 1d
  ottla audit --outcome denied -o json          the events in OCSF's format";

fn outcome(name: String) -> Result<AuditOutcome, &'static str> {
    AuditOutcome::ALL.into_iter().find(|outcome| outcome.name() == name).ok_or("no such outcome")
}

fn moment_ms(text: &str) -> Result<i64, &'static str> {
    let moment = duration_ms(text).map(|age_ms| now_ms() - age_ms).or_else(|_| time_ms(text));
    moment.map_err(
        |_| "expected an age such as 90m, 12h or 7d, or a time with a zone, as in 2026-03-01T09:30:00Z",
    )
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async { end(search(arguments).await) })
}

async fn search(arguments: Arguments) -> Result<ExitCode, String> {
    let admin = Admin::new(&join(&arguments.bootstrap).await?);
    let (mut query, limit) = (AuditQuery::default(), arguments.limit as usize);
    query.user = arguments.user;
    query.resource = arguments.resource;
    query.operation = arguments.operation;
    query.outcome = arguments.outcome;
    query.since_ms = arguments.since;
    query.until_ms = arguments.until;
    let (mut events, mut unreadable) = (Vec::new(), 0);
    // One more event shows whether the limit has cut the result.
    let has_topic = loop {
        let page = admin.search_audit_log(&query, limit + 1 - events.len()).await?;
        events.extend(page.events);
        unreadable += page.unreadable;
        query.before = page.next;
        if page.next.is_none() || events.len() > limit {
            break page.has_topic;
        }
    };
    let shown = events.iter().take(limit).rev();
    match arguments.output.form() {
        OutputFormat::Json => {
            println!("[{}]", shown.map(|event| &*event.ocsf).collect::<Vec<_>>().join(",\n"))
        }
        OutputFormat::Text => shown.for_each(|event| print!("{}", text(event))),
    }
    if !has_topic {
        eprintln!(
            "{AUDIT_TOPIC} does not exist: nothing was recorded yet, ottla.audit.enable is false, or ottla status has the reason"
        );
    } else if events.is_empty() {
        eprintln!("no event matches");
    } else if events.len() > limit {
        eprintln!("there are earlier events; raise --limit, or narrow the search");
    }
    if unreadable > 0 {
        eprintln!("warning: skipped {unreadable} records of {AUDIT_TOPIC} that no Ottla node has written");
    }
    Ok(ExitCode::SUCCESS)
}

fn text(event: &AuditEvent) -> String {
    let AuditEvent {
        user, address, client, service, operation, resource_type, resource, detail, count, ..
    } = event;
    let time =
        OffsetDateTime::from_unix_timestamp(event.time_ms / 1000).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let time = format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second());
    let user = if user.is_empty() { "(unknown user)" } else { user };
    let action = format!("{operation} {resource_type} {resource}");
    let mut line = format!("{time}  {user}  {}: {}", action.trim_end(), event.outcome.name());
    line.extend((!detail.is_empty()).then(|| format!(" ({detail})")));
    line.extend((*count > 1).then(|| format!(", {count} times")));
    line += &format!("  from {address} over {service}");
    line.extend((!client.is_empty()).then(|| format!(", client {client}")));
    let values = [("before", &event.before), ("after", &event.after)];
    let values =
        values.into_iter().filter_map(|(name, json)| Some(format!("    {name:<6} {}", json.as_ref()?)));
    std::iter::once(line).chain(values).map(|line| plain(&line) + "\n").collect()
}
