//! `kafka-cluster`: prints the cluster ID, endpoints and API versions, and unregisters brokers and
//! controllers.

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_base::sort::StableSort;
use ottla_cli::args::argparse::{Arg, Namespace, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, ClusterError, Properties};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterControllerRequest};

use crate::broker_api_versions;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-cluster", args, cluster)
}

/// Returns the cluster ID from the controllers at `addresses` (comma-separated `host:port`), or `None` if
/// none responds.
#[must_use]
pub fn id_of(addresses: &str) -> Option<String> {
    let properties = Properties::default();
    runtime::block_on(async {
        let cluster = runtime::connect_either(None, Some(addresses), &properties).await.ok()?;
        Some(cluster.cluster_id().to_string())
    })
}

options! {
    SERVERS

    Text "--bootstrap-server" | "-b" <>,
        "A list of host/port pairs to use for establishing the connection to the Kafka cluster.";
    Text "--bootstrap-controller" | "-C" <>,
        "A list of host/port pairs to use for establishing the connection to the KRaft controllers.";
}

options! {
    CONFIG

    Text "--config" <>,
        "(DEPRECATED) A property file containing configurations for the Admin client. This option will be \
        removed in a future version. Use --command-config instead.";
    Text "--command-config" | "-c" <>, "Config properties file for the Admin client.";
}

options! {
    UNREGISTER

    Integer "--id" | "-i" <>.required(), "The ID of the broker to unregister.";
}

options! {
    UNREGISTER_CONTROLLER

    Integer "--id" | "-i" <>.required(), "The ID of the controller to unregister.";
}

options! {
    ENDPOINTS

    Flag "--include-fenced-brokers", "Whether to include fenced brokers when listing broker endpoints";
}

/// Adds the connection options that all subcommands share.
fn connected(parser: Parser) -> Parser {
    parser.exclusive(true, Arg::all(SERVERS)).table(CONFIG)
}

pub(crate) fn parser() -> Parser {
    let cluster_id = Parser::sub("cluster-id").about("Get information about the ID of a cluster.");
    let unregister = Parser::sub("unregister").about("Unregister a broker.");
    let of_controller = Parser::sub("unregister-controller").about("Unregister a controller.");
    let endpoints = Parser::sub("list-endpoints").about("List endpoints");
    let versions = Parser::sub("api-versions")
        .about("Get information about the api versions of the brokers or controllers.");
    Parser::new("kafka-cluster")
        .default_help()
        .description("The Kafka cluster tool.")
        .subcommands("command")
        .subcommand(connected(cluster_id))
        .subcommand(connected(unregister).table(UNREGISTER))
        .subcommand(connected(of_controller).table(UNREGISTER_CONTROLLER))
        .subcommand(connected(endpoints).table(ENDPOINTS))
        .subcommand(connected(versions))
}

fn cluster(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let ns = parser().parse(args, out)?;
    let file = match (ns.text("config"), ns.text("command_config")) {
        (Some(_), Some(_)) => {
            return Err(Stop::error("--config and --command-config cannot be specified together."));
        }
        (Some(old), None) => {
            runtime::deprecated(
                "Option --config has been deprecated and will be removed in a future version. Use --command-config instead.",
            );
            Some(old)
        }
        (None, file) => file,
    };
    let properties = runtime::properties(file)?;
    let of_controllers = ns.given("bootstrap_controller");
    if ns.flag("include_fenced_brokers") && of_controllers {
        return Err(Stop::error(
            "The option --include-fenced-brokers is only supported with --bootstrap-server option",
        ));
    }
    runtime::block_on(async {
        let (server, controller) = (ns.text("bootstrap_server"), ns.text("bootstrap_controller"));
        let cluster = runtime::connect_either(server, controller, &properties).await?;
        match ns.text("command").unwrap_or_default() {
            "cluster-id" => Ok(writeln!(out, "Cluster ID: {}", cluster.cluster_id())?),
            "unregister" => unregister(&cluster, &ns, out).await,
            "unregister-controller" => unregister_controller(&cluster, &ns, out).await,
            "api-versions" => broker_api_versions::print_api_versions(&cluster, out).await,
            _ => list_endpoints(&cluster, ns.flag("include_fenced_brokers"), out).await,
        }
    })
}

async fn unregister(cluster: &Cluster, ns: &Namespace, out: &mut Out) -> Result<(), Stop> {
    let id = ns.integer("id").unwrap_or_default();
    let response = match cluster.controller(&UnregisterBrokerRequest { broker_id: id }).await {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            return Ok(writeln!(out, "The target cluster does not support the broker unregistration API.")?);
        }
        other => other?,
    };
    ToolException::of_item(response.error_code, response.error_message.as_deref())?;
    Ok(writeln!(out, "Broker {id} is no longer registered.")?)
}

async fn unregister_controller(cluster: &Cluster, ns: &Namespace, out: &mut Out) -> Result<(), Stop> {
    let id = ns.integer("id").unwrap_or_default();
    let response = match cluster.controller(&UnregisterControllerRequest { controller_id: id }).await {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            let text = "The target cluster does not support the controller unregistration API.";
            return Ok(writeln!(out, "{text}")?);
        }
        other => other?,
    };
    ToolException::of_item(response.error_code, response.error_message.as_deref())?;
    Ok(writeln!(out, "Controller {id} is no longer registered.")?)
}

async fn list_endpoints(cluster: &Cluster, fenced: bool, out: &mut Out) -> Result<(), Stop> {
    let response = match cluster.describe(fenced, false).await {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            return Ok(writeln!(out, "{}", ClusterError::exception(&error).1)?);
        }
        other => other?,
    };
    let mut nodes = response.brokers;
    nodes.stable_sort_by_key(|node| node.broker_id);
    let widest = |texts: Vec<&str>, none: usize| texts.iter().map(|text| text.len()).max().unwrap_or(none);
    let host = widest(nodes.iter().map(|node| node.host.as_str()).collect(), 100);
    let rack = widest(nodes.iter().filter_map(|node| node.rack.as_deref()).collect(), 10);
    if cluster.of_controllers() {
        writeln!(
            out,
            "{:<10} {:<host$} {:<10} {:<rack$} {:<15}",
            "ID", "HOST", "PORT", "RACK", "ENDPOINT_TYPE"
        )?;
    } else {
        writeln!(
            out,
            "{:<10} {:<host$} {:<10} {:<rack$} {:<10} {:<15}",
            "ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"
        )?;
    }
    for node in &nodes {
        let own_rack = node.rack.as_deref().unwrap_or("null");
        write!(out, "{:<10} {:<host$} {:<10} {own_rack:<rack$} ", node.broker_id, node.host, node.port)?;
        if cluster.of_controllers() {
            writeln!(out, "{:<15}", "controller")?;
        } else {
            writeln!(out, "{:<10} {:<15}", if node.is_fenced { "fenced" } else { "unfenced" }, "broker")?;
        }
    }
    Ok(())
}
