//! `kafka-client-metrics`: lists, describes, alters and deletes client metrics subscriptions (KIP-714).

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_admin::ConfigResourceType::ClientMetrics;
use ottla_admin::{Admin, ConfigChange};
use ottla_base::uuid_text;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException, java};
use ottla_client::Cluster;

use crate::shared;
use crate::to_exception;

const ABOUT: &str = "This tool helps to manipulate and describe client metrics configurations.";

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-client-metrics", args, client_metrics)
}

options! {
    OPTIONS

    Flag "--alter", "Alter the configuration for the client metrics resource.";
    Flag "--delete", "Delete the configuration for the client metrics resource.";
    Flag "--describe", "List configurations for the client metrics resource.";
    Flag "--list", "List the client metrics resources.";
    Text "--name" <"name">, "Name of client metrics configuration resource.";
    Flag "--generate-name", "Generate a UUID to use as the name.";
    Text "--interval" <"push interval">,
        "The metrics push interval in milliseconds.\nLeave empty to reset the interval.";
    Text "--match" <"k1=v1,k2=v2">.separated_by(','),
        "Matching selector 'k1=v1,k2=v2'. The following is a list of valid selector \
        names: \n\tclient_id\n\tclient_instance_id\n\tclient_software_name\n\tclient_software_version\n\tclient_source_address\n\tclient_source_port";
    Text "--metrics" <"m1,m2">.separated_by(','), "Telemetry metric name prefixes 'm1,m2'.";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[shared::KAFKA_SERVER, shared::ADMIN_CONFIG, OPTIONS])
}

fn client_metrics(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    let opts = p.parse(args).map_err(|error| p.usage(error.message()).and_err(error.more()))?;
    check(&p, &opts, out)?;
    let properties = runtime::properties(opts.value("command-config"))?;
    let server = opts.value("bootstrap-server").unwrap_or_default();
    runtime::block_on(async {
        let call = if opts.has("alter") { "incrementalAlterConfigs" } else { "listConfigResources" };
        let cluster = runtime::open(server, &properties)
            .await
            .map_err(|exception| report_error(&exception.calling(call)))?;
        let lines = if opts.has("alter") {
            alter(&cluster, &opts).await
        } else if opts.has("describe") {
            describe(&cluster, opts.value("name")).await
        } else if opts.has("delete") {
            delete(&cluster, opts.value("name").unwrap_or_default()).await
        } else {
            names(&cluster).await.map(|names| names.join("\n"))
        };
        let lines = lines.map_err(|exception| report_error(&exception))?;
        // An empty `--describe` prints nothing, but an empty `--list` prints an empty line.
        if !(lines.is_empty() && opts.has("describe")) {
            writeln!(out, "{lines}")?;
        }
        Ok(())
    })
}

fn check(p: &Parser, opts: &ParsedOptions, out: &mut Out) -> Result<(), Stop> {
    p.help_or_version(opts, ABOUT, out)?;
    if ["alter", "delete", "describe", "list"].iter().filter(|action| opts.has(action)).count() != 1 {
        return Err(
            p.usage("Command must include exactly one action: --alter, --delete, --describe or --list.")
        );
    }
    if !opts.has("bootstrap-server") {
        return Err(Stop::error("--bootstrap-server must be specified."));
    }
    let alter_options = ["generate-name", "interval", "match", "metrics"];
    p.check_invalid(opts, "delete", &alter_options)?;
    p.check_invalid(opts, "describe", &alter_options)?;
    p.check_invalid(opts, "list", &["name", "generate-name", "interval", "match", "metrics"])?;
    if opts.has("alter") {
        if opts.has("name") == opts.has("generate-name") {
            return Err(Stop::error("One of --name or --generate-name must be specified with --alter."));
        }
        if opts
            .value("interval")
            .is_some_and(|interval| !interval.is_empty() && java::parse_int(interval).is_err())
        {
            return Err(Stop::error("Invalid interval value. Enter an integer, or leave empty to reset."));
        }
    }
    if opts.has("delete") && !opts.has("name") {
        return Err(Stop::error("A client metrics resource name must be specified with --delete."));
    }
    Ok(())
}

/// Reports an exception like Kafka's tool: the message on standard output, and the exception in the log.
fn report_error(exception: &ToolException) -> Stop {
    let line = format!("{}: {}", exception.class, exception.message);
    runtime::log("ERROR", &line, "org.apache.kafka.tools.ClientMetricsCommand");
    Stop::on_stdout(format!("Error while executing client metrics command : {}", exception.message))
        .and_err(&exception.causes)
}

async fn names(cluster: &Cluster) -> Result<Vec<String>, ToolException> {
    Admin::new(cluster).list_config_resources(ClientMetrics).await.map_err(to_exception)
}

/// Fetches the configuration of a subscription as name and value pairs.
async fn configs(cluster: &Cluster, name: &str) -> Result<Vec<(String, Option<String>)>, ToolException> {
    let configs =
        Admin::new(cluster).describe_configs(ClientMetrics, name, None).await.map_err(to_exception)?;
    Ok(java::hash_order(
        configs.into_iter().map(|config| (config.name, config.value)).collect(),
        |(name, _)| name,
    ))
}

async fn describe(cluster: &Cluster, name: Option<&str>) -> Result<String, ToolException> {
    let mut resources = names(cluster).await?;
    if let Some(name) = name {
        if !resources.iter().any(|resource| resource == name) {
            return Ok(format!(
                "The client metric resource {name} doesn't exist and doesn't have dynamic config."
            ));
        }
        resources = vec![name.to_owned()];
    }
    let mut lines = Vec::new();
    for resource in resources {
        lines.push(format!("Client metrics configs for {resource} are:"));
        for (name, value) in configs(cluster, &resource).await? {
            lines.push(format!("  {name}={}", value.as_deref().unwrap_or("null")));
        }
    }
    Ok(lines.join("\n"))
}

async fn set(
    cluster: &Cluster,
    name: &str,
    configs: Vec<(String, Option<String>)>,
) -> Result<(), ToolException> {
    let change = ConfigChange::new(ClientMetrics, name, configs);
    Admin::new(cluster).alter_configs(vec![change], false).await.map_err(to_exception)
}

async fn alter(cluster: &Cluster, opts: &ParsedOptions) -> Result<String, ToolException> {
    let generated = uuid_text::encode(&uuid_text::random());
    let name = opts.value("name").unwrap_or(&generated);
    set(cluster, name, requested_changes(opts)).await?;
    Ok(format!("Altered client metrics config for {name}."))
}

/// Returns the configuration changes. An empty value resets a key to its default.
fn requested_changes(opts: &ParsedOptions) -> Vec<(String, Option<String>)> {
    let lists = [("interval.ms", "interval"), ("metrics", "metrics"), ("match", "match")];
    let given = lists.into_iter().filter(|(_, option)| opts.has(option));
    given
        .map(|(name, option)| {
            let value = opts.values(option).join(",");
            (name.to_owned(), Some(value).filter(|value| !value.is_empty()))
        })
        .collect()
}

async fn delete(cluster: &Cluster, name: &str) -> Result<String, ToolException> {
    let old = configs(cluster, name).await?.into_iter();
    let configs = old.map(|(name, _)| (name, None));
    set(cluster, name, configs.collect()).await?;
    Ok(format!("Deleted client metrics config for {name}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_args(args: &[&str]) -> ParsedOptions {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        parser().parse(&args).expect("good arguments")
    }

    #[test]
    fn lists_are_joined_and_an_empty_value_deletes() {
        let opts = parse_args(&["--alter", "--interval", "", "--metrics", "a.,b.", "--match", "client_id=x"]);
        assert_eq!(
            requested_changes(&opts),
            [
                ("interval.ms".to_owned(), None),
                ("metrics".to_owned(), Some("a.,b.".to_owned())),
                ("match".to_owned(), Some("client_id=x".to_owned())),
            ]
        );
    }

    #[test]
    fn invalid_option_combinations_match_kafka() {
        let refused = |args: &[&str]| {
            check(&parser(), &parse_args(args), &mut Out::new_for_test()).expect_err("refused")
        };
        let err = |args: &[&str]| refused(args).err.lines().next().unwrap_or_default().to_owned();
        assert_eq!(err(&["--list"]), "--bootstrap-server must be specified.");
        assert_eq!(
            err(&["--bootstrap-server", "x", "--alter"]),
            "One of --name or --generate-name must be specified with --alter."
        );
        assert_eq!(
            err(&["--bootstrap-server", "x", "--alter", "--name", "n", "--interval", "x"]),
            "Invalid interval value. Enter an integer, or leave empty to reset."
        );
        assert_eq!(
            err(&["--bootstrap-server", "x", "--delete"]),
            "A client metrics resource name must be specified with --delete."
        );
    }
}
