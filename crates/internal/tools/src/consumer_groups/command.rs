//! Code shared by the consumer, share and streams group tools: parsing options, connecting, reporting errors,
//! and listing, selecting and deleting groups.

use std::io::Write;

use ottla_admin::Admin;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Reason, Stop, ToolException};
use ottla_client::{Cluster, exception};
use ottla_protocol::messages::list_groups_response::ListedGroup;

use super::options::available;
use super::{Failure, error_line, executed, rethrown, server};
use crate::to_exception;

/// The description of one group tool.
pub(crate) struct Command {
    /// The group type, as the tool's messages spell it.
    pub(crate) kind: &'static str,
    pub(crate) parser: fn() -> Parser,
    /// Validates the options, and handles `--help` and `--version`.
    pub(crate) check: fn(&Parser, &ParsedOptions, &mut Out) -> Result<(), Stop>,
    /// A hint added to the error when the cluster does not support this group type.
    pub(crate) unsupported_hint: Option<&'static str>,
}

impl Command {
    /// Parses and validates the command line. Kafka's group tools do not catch joptsimple's exceptions.
    pub(crate) fn read(&self, args: &[String], out: &mut Out) -> Result<(Parser, ParsedOptions), Stop> {
        let mut parser = (self.parser)();
        let opts = parser
            .parse(args)
            .map_err(|parse_error| Stop::error(parse_error.message()).and_err(parse_error.more()))?;
        (self.check)(&parser, &opts, out)?;
        Ok((parser, opts))
    }

    /// Connects to the cluster named by the options and runs `act`.
    pub(crate) fn on_cluster(
        &self,
        parser: &Parser,
        opts: &ParsedOptions,
        act: impl AsyncFnOnce(&Cluster) -> Result<(), Failure>,
    ) -> Result<(), Stop> {
        let mut properties = runtime::properties(opts.value("command-config"))?;
        if let Some(timeout) = opts.long("timeout") {
            properties.set("default.api.timeout.ms", &timeout.to_string());
        }
        let server = opts.value("bootstrap-server").unwrap_or_default();
        runtime::block_on(async {
            let done = async {
                let cluster = runtime::open(server, &properties).await;
                let cluster = cluster.map_err(|exception| self.unreached(exception, opts))?;
                act(&cluster).await
            };
            done.await.map_err(|failure| self.stop(failure, parser))
        })
    }

    /// Converts a connection failure to the exception that the action's first admin call throws in Kafka.
    fn unreached(&self, exception: ToolException, opts: &ParsedOptions) -> ToolException {
        if exception.class == exception::CONFIG_EXCEPTION {
            let causes = exception.text();
            return ToolException::new(KAFKA_EXCEPTION, "Failed to create new KafkaAdminClient")
                .caused(&causes);
        }
        if opts.has("list") || opts.has("all-groups") {
            let named = opts.has("state") || opts.has("type");
            let exception = no_brokers(&exception);
            return if named { executed(exception) } else { unlisted(self.kind, exception) };
        }
        // The name of each action's first admin call.
        let call = match (self.kind, opts.has("delete")) {
            (_, true) => "deleteConsumerGroups(api=FIND_COORDINATOR)".to_owned(),
            (kind, _) => format!("describe{}Groups(api=FIND_COORDINATOR)", capital(kind)),
        };
        executed(exception.calling(&call))
    }

    /// Reports an error on standard output, as Kafka's tools do. The exit status is 1, although Kafka's is 0.
    pub(crate) fn stop(&self, failure: Failure, parser: &Parser) -> Stop {
        match failure {
            Failure::Exception(exception) if exception.class == "java.lang.IllegalArgumentException" => {
                parser.usage(&exception.message)
            }
            Failure::Exception(exception) => {
                let why =
                    self.unsupported_hint.filter(|_| matches!(exception.reason, Reason::Unsupported(_)));
                let line =
                    format!("Executing {} group command failed due to {}", self.kind, exception.message);
                let stop = Stop::on_stdout(error_line(&line)).and_err(exception.causes);
                match why {
                    Some(why) => stop.and_err(why),
                    None => stop,
                }
            }
            Failure::Stop(stop) => stop,
        }
    }
}

const KAFKA_EXCEPTION: &str = "org.apache.kafka.common.KafkaException";

/// Returns the exception of ListGroups, which needs the broker list first, when no broker is reachable.
pub(crate) fn no_brokers(exception: &ToolException) -> ToolException {
    ToolException::new(KAFKA_EXCEPTION, "Failed to find brokers to send ListGroups").caused(&exception.causes)
}

/// Wraps a listing failure as the tool of this group type does. The share group tool reports the bare cause.
fn unlisted(kind: &str, exception: ToolException) -> ToolException {
    if kind.eq_ignore_ascii_case("share") { exception } else { rethrown(exception) }
}

fn capital(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

/// Lists the groups of type `of` (spelled as in ListGroups) that are in one of `states`, or in any state if
/// it is empty.
pub(crate) async fn listed(
    cluster: &Cluster,
    of: &str,
    states: &[String],
) -> Result<Vec<ListedGroup>, ToolException> {
    server::list(cluster, &[of.to_owned()], states, None).await
}

/// Implements `--list` for one group type, with or without states.
pub(crate) async fn list(
    cluster: &Cluster,
    of: &str,
    states: &[&str],
    opts: &ParsedOptions,
    out: &mut Out,
) -> Result<(), Failure> {
    use crate::share_groups::layout;
    if !opts.has("state") {
        for group in listed(cluster, of, &[]).await.map_err(|exception| unlisted(of, exception))? {
            writeln!(out, "{}", group.group_id)?;
        }
        return Ok(());
    }
    let states = layout::states(opts.value("state").unwrap_or_default(), states)?;
    let groups = listed(cluster, of, &states).await.map_err(executed)?;
    write!(out, "{}", layout::list(&groups))?;
    Ok(())
}

/// Returns the groups selected by `--all-groups` or `--group`.
pub(crate) async fn names(cluster: &Cluster, of: &str, opts: &ParsedOptions) -> Result<Vec<String>, Failure> {
    if opts.has("all-groups") {
        let groups = listed(cluster, of, &[]).await.map_err(|exception| unlisted(of, exception))?;
        return Ok(groups.into_iter().map(|group| group.group_id).collect());
    }
    Ok(opts.values("group").into_iter().map(str::to_owned).collect())
}

/// Deletes one group.
pub(crate) async fn delete(cluster: &Cluster, group: &str) -> Result<(), ToolException> {
    Admin::new(cluster).delete_group(group).await.map_err(to_exception)
}

/// The mutually exclusive views of `--describe`, for all group types.
pub(crate) const VIEWS: [&str; 3] = ["members", "offsets", "state"];

/// Runs the first checks of the share and streams group tools: dependent options, help, the server and
/// `--describe`.
pub(crate) fn check_first(
    p: &Parser,
    opts: &ParsedOptions,
    about: &str,
    views: &[&str],
    out: &mut Out,
) -> Result<(), Stop> {
    for option in views.iter().copied().chain(["verbose"]) {
        let with: &[&str] = if option == "state" { &["describe", "list"] } else { &["describe"] };
        available(opts, &[(option, with)])?;
    }
    p.help_or_version(opts, about, out)?;
    p.check_required(opts, &["bootstrap-server"])?;
    check_describe(p, opts, views)
}

/// Validates the options of `--describe`.
pub(crate) fn check_describe(p: &Parser, opts: &ParsedOptions, views: &[&str]) -> Result<(), Stop> {
    if !opts.has("describe") {
        return Ok(());
    }
    if !opts.has("group") && !opts.has("all-groups") {
        return Err(p.usage("Option [describe] takes one of these options: [all-groups], [group]"));
    }
    if views.iter().filter(|option| opts.has(option)).count() > 1 {
        let views = views.join("], [");
        return Err(p.usage(format!("Option [describe] takes at most one of these options: [{views}]")));
    }
    if opts.has_argument("state") {
        return Err(p.usage("Option [describe] does not take a value for [state]"));
    }
    Ok(())
}

/// Checks that `--reset-offsets` does not have both `--dry-run` and `--execute`, and has one unless
/// `may_be_neither`.
pub(crate) fn check_dry_or_real(p: &Parser, opts: &ParsedOptions, may_be_neither: bool) -> Result<(), Stop> {
    match (opts.has("dry-run"), opts.has("execute")) {
        (true, true) => Err(p.usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]")),
        (false, false) if !may_be_neither => {
            Err(p.usage("Option [reset-offsets] takes the option: [execute] or [dry-run]"))
        }
        _ => Ok(()),
    }
}

/// Checks that at most one of `scenarios` is given.
pub(crate) fn check_scenarios(p: &Parser, opts: &ParsedOptions, scenarios: &[&str]) -> Result<(), Stop> {
    for scenario in scenarios {
        let others: Vec<&str> = scenarios.iter().copied().filter(|other| other != scenario).collect();
        p.check_invalid(opts, scenario, &others)?;
    }
    Ok(())
}

/// Returns the first line of a tool's error for an invalid command line.
#[cfg(test)]
pub(crate) fn usage_error(tool: fn(&[String], &mut Out) -> Result<(), Stop>, line: &str) -> String {
    let words = ["--bootstrap-server", "h:1"].into_iter().chain(line.split(' '));
    let args: Vec<String> = words.map(str::to_owned).collect();
    let stop = tool(&args, &mut Out::new_for_test()).expect_err("refused");
    assert_eq!(stop.code, 1, "{line}");
    stop.err.lines().next().unwrap_or_default().to_owned()
}
