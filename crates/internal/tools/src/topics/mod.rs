//! `kafka-topics`: creates, lists, describes, alters and deletes topics (Kafka's `TopicCommand`).

mod change;
mod describe;
pub(crate) mod filter;
mod options;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, exception};

pub(crate) use options::CONFIGS;

use crate::not_found;

#[cfg(test)]
pub(crate) use options::parser;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-topics", args, topics)
}

fn topics(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut parser = options::parser();
    let opts = parser.parse(args).map_err(|parse_error| {
        // Kafka's tool converts numbers only after it has started, so it reports an invalid one like a
        // runtime error.
        if parse_error.is_conversion() {
            Stop::on_stdout(format!("Error while executing topic command : {}", parse_error.message()))
        } else {
            parse_error.into()
        }
    })?;
    options::check(&parser, &opts, out)?;
    let properties = runtime::properties(opts.value("command-config"))?;
    let server = opts.value("bootstrap-server").unwrap_or_default();
    runtime::block_on(async {
        let done = async {
            let call = if opts.has("create") { "createTopics" } else { "listTopics" };
            let cluster =
                runtime::open(server, &properties).await.map_err(|exception| exception.calling(call))?;
            act(&cluster, &opts, out).await
        };
        done.await.map_err(|failure| match failure {
            Failure::Exception(exception) => report_error(&exception),
            Failure::Stop(stop) => stop,
        })
    })
}

/// Separates exceptions, which get this tool's error format, from other failures such as a broken pipe.
pub(super) enum Failure {
    Exception(ToolException),
    Stop(Stop),
}

impl<T: Into<ToolException>> From<T> for Failure {
    fn from(exception: T) -> Failure {
        Failure::Exception(exception.into())
    }
}

/// Reports an exception like Kafka's tool: the message on standard output, and the exception in the log.
fn report_error(exception: &ToolException) -> Stop {
    if exception.class == exception::CONFIG_EXCEPTION {
        // A failure to create the client is reported only on standard error.
        return Stop::error("Failed to create new KafkaAdminClient").and_err(exception.text());
    }
    runtime::log(
        "ERROR",
        &format!("{}: {}", exception.class, exception.message),
        "org.apache.kafka.tools.TopicCommand",
    );
    Stop::on_stdout(format!("Error while executing topic command : {}", exception.message))
        .and_err(&exception.causes)
}

async fn act(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    if opts.has("create") {
        change::create(cluster, opts, out).await
    } else if opts.has("alter") {
        change::alter(cluster, opts).await
    } else if opts.has("list") {
        let topics = named(cluster, opts).await?;
        written(writeln!(out, "{}", topics.join("\n")))
    } else if opts.has("describe") {
        describe::describe(cluster, opts, out).await
    } else {
        change::delete(cluster, opts).await
    }
}

/// Converts a write error, so that a closed pipe is not reported as an error of the cluster.
pub(super) fn written(result: std::io::Result<()>) -> Result<(), Failure> {
    result.map_err(|error| Failure::Stop(error.into()))
}

/// Returns the selected topics, sorted.
async fn named(cluster: &Cluster, opts: &ParsedOptions) -> Result<Vec<String>, Failure> {
    let exclude = opts.has("exclude-internal");
    let pattern = opts.value("topic").map(filter::TopicPattern::new).transpose()?;
    let all = cluster.metadata(None).await?;
    let names = all.topics.into_iter().filter(|topic| !(exclude && topic.is_internal)).filter_map(|t| t.name);
    let mut names: Vec<String> = names
        .filter(|name| match &pattern {
            Some(pattern) => pattern.allows(name, exclude),
            None => !(exclude && filter::is_internal(name)),
        })
        .collect();
    names.sort_unstable();
    Ok(names)
}

/// Fails with Kafka's error, plus a suggestion, if `--topic` matches nothing.
async fn must_exist(cluster: &Cluster, topics: &[String], opts: &ParsedOptions) -> Result<(), ToolException> {
    match opts.value("topic") {
        Some(name) if !name.is_empty() && !opts.has("if-exists") && topics.is_empty() => {
            let hint = not_found::hint(name, &not_found::topics(cluster).await);
            Err(ToolException::illegal_argument(format!("Topic '{name}' does not exist as expected"))
                .caused(hint.trim_start_matches('\n')))
        }
        _ => Ok(()),
    }
}
