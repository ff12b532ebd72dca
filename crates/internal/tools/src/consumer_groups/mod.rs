//! `kafka-consumer-groups`: lists, describes and deletes groups, and resets and deletes their offsets
//! (Kafka's `ConsumerGroupCommand`).

pub(crate) mod command;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod layout;
mod list;
pub(crate) mod options;
pub(crate) mod plan;
pub(crate) mod reset;
pub(crate) mod server;
#[cfg(test)]
pub(crate) mod tests;

#[cfg(test)]
pub(crate) use options::parser;
pub(crate) use plan::java_order;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, ClusterError};

use crate::to_exception;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-consumer-groups", args, consumer_groups)
}

const COMMAND: command::Command = command::Command {
    kind: "consumer",
    parser: options::parser,
    check: options::check,
    unsupported_hint: None,
};

fn consumer_groups(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let (parser, opts) = COMMAND.read(args, out)?;
    if let Some(pattern) = opts.value("validate-regex") {
        return validate(pattern, out);
    }
    COMMAND.on_cluster(&parser, &opts, async |cluster| act(cluster, &parser, &opts, out).await)
}

async fn act(cluster: &Cluster, parser: &Parser, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    if opts.has("list") {
        list::list(cluster, opts, out).await
    } else if opts.has("describe") {
        describe::describe(cluster, opts, out).await
    } else if opts.has("delete") {
        delete::groups(cluster, opts, out).await
    } else if opts.has("reset-offsets") {
        reset::reset(cluster, parser, opts, out).await
    } else {
        delete::offsets(cluster, opts, out).await
    }
}

/// The failure of an action.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An exception thrown by the action. An `IllegalArgumentException` prints the usage.
    Exception(ToolException),
    /// A failure whose output and exit status are already determined.
    Stop(Stop),
}

impl From<ToolException> for Failure {
    fn from(exception: ToolException) -> Failure {
        Failure::Exception(exception)
    }
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Failure {
        Failure::Stop(stop)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::Stop(error.into())
    }
}

impl From<ClusterError> for Failure {
    /// Converts the error to the exception that Java's `Future.get` throws.
    fn from(error: ClusterError) -> Failure {
        executed(error.into()).into()
    }
}

impl From<ottla_admin::Error> for Failure {
    fn from(error: ottla_admin::Error) -> Failure {
        got(error).into()
    }
}

/// Converts an error to the exception that Java's `Future.get` throws.
pub(crate) fn got(error: ottla_admin::Error) -> ToolException {
    executed(to_exception(error))
}

/// Wraps `cause` in an `ExecutionException`, whose message is the text of the cause.
pub(crate) fn executed(cause: ToolException) -> ToolException {
    cause.within("java.util.concurrent.ExecutionException")
}

/// Wraps the result of [`executed`] in a `RuntimeException`.
pub(crate) fn rethrown(cause: ToolException) -> ToolException {
    executed(cause).within("java.lang.RuntimeException")
}

/// Formats an error as the group tools print it on standard output, after an empty line.
pub(crate) fn error_line(message: &str) -> String {
    format!("\nError: {message}")
}

fn validate(pattern: &str, out: &mut Out) -> Result<(), Stop> {
    match ottla_pattern::Re2Pattern::for_topics(pattern) {
        Ok(_) => writeln!(out, "The regular expression `{pattern}` is valid.")?,
        Err(why) => writeln!(out, "The regular expression `{pattern}` is invalid: {why}.")?,
    }
    Ok(())
}
