//! `kafka-configs`: describes and alters dynamic configurations, quotas and SCRAM credentials (Kafka's
//! `ConfigCommand`).

mod names;
mod options;
mod pairs;
mod quotas;
mod resource;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{self, Out, Reason, Stop, ToolException};
use ottla_client::{Cluster, ClusterError};
use ottla_protocol::ApiKey;

use options::{CLIENTS, Entities, IPS, USERS};

const ABOUT: &str = "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group";
const UNSUPPORTED: &str = "org.apache.kafka.common.errors.UnsupportedVersionException";

#[cfg(test)]
pub(crate) use options::parser;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-configs", args, configs)
}

/// A failure: a local validation error, or an exception from the cluster.
enum Failure {
    Stop(Stop),
    Exception(ToolException),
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

impl From<ToolException> for Failure {
    fn from(exception: ToolException) -> Failure {
        Failure::Exception(exception)
    }
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Failure {
        Failure::Exception(error.into())
    }
}

impl From<ottla_admin::Error> for Failure {
    fn from(error: ottla_admin::Error) -> Failure {
        Failure::Exception(crate::to_exception(error))
    }
}

/// Fails with the message alone, as Kafka's tool does for an `IllegalArgumentException`.
fn reject<T>(message: impl std::fmt::Display) -> Result<T, Failure> {
    Err(Failure::Stop(Stop::error(message)))
}

fn configs(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut parser = options::parser();
    let opts = parser.parse(args)?;
    parser.help_or_version(&opts, ABOUT, out)?;
    let entities = Entities::of(&opts);
    options::check(&parser, &opts, &entities)?;
    let properties = runtime::properties(opts.value("command-config"))?;
    let done = runtime::block_on(async {
        let (server, controller) = (opts.value("bootstrap-server"), opts.value("bootstrap-controller"));
        let cluster = runtime::open_either(server, controller, &properties)
            .await
            .map_err(|exception| exception.calling("listTopics"))?;
        if opts.has("alter") {
            alter(&cluster, &opts, &entities, out).await
        } else {
            describe(&cluster, &opts, &entities, out).await
        }
    });
    done.map_err(|failure| match failure {
        Failure::Stop(stop) => stop,
        // Only brokers serve topic metadata: Kafka's admin client fails without contacting the controller.
        Failure::Exception(exception)
            if opts.has("bootstrap-controller")
                && exception.reason == Reason::Unsupported(ApiKey::Metadata) =>
        {
            let unsupported = ToolException::new(
                "org.apache.kafka.common.errors.UnsupportedEndpointTypeException",
                "This Admin API is not yet supported when communicating directly with the controller quorum.",
            );
            while_executing(args, &unsupported)
        }
        Failure::Exception(exception) => while_executing(args, &exception),
    })
}

/// Prints the arguments before the exception, as Kafka's tool does, but hides passwords.
fn while_executing(args: &[String], exception: &ToolException) -> Stop {
    let hide = |arg: String, key: &str| match arg.split_once(key) {
        Some((before, _)) => format!("{before}{key}[hidden]"),
        None => arg,
    };
    let secrets = ["password=", "ottla.mirror.source.config="];
    let shown = args.iter().map(|arg| secrets.into_iter().fold(arg.clone(), hide));
    let args: Vec<String> = shown.collect();
    Stop::error(format!(
        "Error while executing config command with args '{}'\njava.util.concurrent.ExecutionException: {}",
        args.join(" "),
        exception.text()
    ))
}

async fn alter(
    cluster: &Cluster,
    opts: &ParsedOptions,
    entities: &Entities,
    out: &mut Out,
) -> Result<(), Failure> {
    let add = pairs::to_add(opts)?;
    let delete = pairs::to_delete(opts);
    let kind = entities.types[0].as_str();
    match kind {
        USERS | CLIENTS | IPS => quotas::alter(cluster, entities, &add, &delete).await?,
        _ => resource::alter(cluster, kind, &entities.names[0], &add, &delete).await?,
    }
    let name = &entities.names[0];
    if name.is_empty() {
        writeln!(out, "Completed updating default config for {kind} in the cluster.")?;
    } else {
        writeln!(out, "Completed updating config for {} {name}.", singular(kind))?;
    }
    Ok(())
}

async fn describe(
    cluster: &Cluster,
    opts: &ParsedOptions,
    entities: &Entities,
    out: &mut Out,
) -> Result<(), Failure> {
    match entities.types[0].as_str() {
        USERS | CLIENTS => quotas::describe_users_and_clients(cluster, entities, out).await,
        IPS => quotas::describe(cluster, entities, out).await,
        kind => {
            let name = entities.names.first().map(String::as_str);
            resource::describe(cluster, kind, name, opts.has("all"), out).await
        }
    }
}

/// Drops the last letter of an entity type, which is how Kafka forms the singular.
fn singular(kind: &str) -> &str {
    &kind[..kind.len() - 1]
}
