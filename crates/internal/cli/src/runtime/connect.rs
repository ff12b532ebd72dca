//! Loads `--command-config`, connects to the cluster and reports failures.

use std::net::IpAddr;

use ottla_client::{Cluster, ClusterError, ConnectError, ConsumerError, ProducerError, Properties, Role};

use super::elsewhere::{self, ProcessEnvironment};
use super::{Stop, ToolException, failure, log, warn};

const BOTH: &str = "You cannot specify both --bootstrap-controller and --bootstrap-server.";
const NEITHER: &str = "You must specify either --bootstrap-controller or --bootstrap-server.";

impl From<ClusterError> for Stop {
    fn from(error: ClusterError) -> Stop {
        Stop::error(failure(&error))
    }
}

impl From<ProducerError> for Stop {
    fn from(error: ProducerError) -> Stop {
        match error {
            ProducerError::Cluster(error) => Stop::from(error),
            error => exception_exit(error.exception()),
        }
    }
}

impl From<ConsumerError> for Stop {
    fn from(error: ConsumerError) -> Stop {
        match error {
            ConsumerError::Cluster(error) => Stop::from(error),
            error => exception_exit(error.exception()),
        }
    }
}

fn exception_exit((class, message): (&'static str, String)) -> Stop {
    Stop::error(format!("{class}: {message}"))
}

/// Loads the `--command-config` file, or returns an empty configuration for `None`.
pub fn properties(file: Option<&str>) -> Result<Properties, Stop> {
    let Some(file) = file else { return Ok(Properties::new()) };
    let bytes = std::fs::read(file).map_err(|error| {
        Stop::error(format!("{file}: {error}\n    next: check the path given with --command-config"))
    })?;
    let properties = Properties::parse(file, &bytes).map_err(Stop::error)?;
    let mut properties = properties.provided(&ProcessEnvironment).map_err(Stop::error)?;
    use_jaas_file(&mut properties)?;
    properties.odd_texts().for_each(|(key, cause)| warn(format!("{file}: {key}: {cause}")));
    Ok(properties)
}

/// Takes `sasl.jaas.config` from the JAAS file if the properties use SASL and lack that key. [`properties`] does this, so
/// call it only after adding properties from the command line.
pub fn use_jaas_file(properties: &mut Properties) -> Result<(), Stop> {
    if let Some((key, line)) = elsewhere::client_jaas_config(properties).map_err(Stop::error)? {
        properties.set(key, &line);
    }
    Ok(())
}

/// Connects to `--bootstrap-server`. Errors are returned as exceptions, for tools that format them
/// themselves.
pub async fn open(bootstrap: &str, properties: &Properties) -> Result<Cluster, ToolException> {
    check(properties)?;
    Ok(warn_of_bootstrap_failures(Cluster::connect(bootstrap, properties).await?))
}

/// Like [`open`], for whichever of `--bootstrap-server` and `--bootstrap-controller` was given.
pub async fn open_either(
    server: Option<&str>,
    controller: Option<&str>,
    properties: &Properties,
) -> Result<Cluster, ToolException> {
    match (server, controller) {
        (Some(_), Some(_)) => Err(ToolException::illegal_argument(BOTH)),
        (Some(server), None) => open(server, properties).await,
        (None, Some(controller)) => {
            check(properties)?;
            Ok(warn_of_bootstrap_failures(Cluster::connect_controllers(controller, properties).await?))
        }
        (None, None) => Err(ToolException::illegal_argument(NEITHER)),
    }
}

/// Connects to `--bootstrap-server`.
pub async fn connect(bootstrap: &str, properties: &Properties) -> Result<Cluster, Stop> {
    Ok(open(bootstrap, properties).await?)
}

/// Connects to `--bootstrap-controller`.
pub async fn connect_controllers(bootstrap: &str, properties: &Properties) -> Result<Cluster, Stop> {
    Ok(open_either(None, Some(bootstrap), properties).await?)
}

/// Connects to `--bootstrap-server` or `--bootstrap-controller`. As in Kafka, exactly one must be given.
pub async fn connect_either(
    server: Option<&str>,
    controller: Option<&str>,
    properties: &Properties,
) -> Result<Cluster, Stop> {
    match (server, controller) {
        (Some(_), Some(_)) => Err(Stop::error(BOTH)),
        (None, None) => Err(Stop::error(NEITHER)),
        _ => Ok(open_either(server, controller, properties).await?),
    }
}

/// Warns about unknown keys and rejects invalid values.
fn check(properties: &Properties) -> Result<(), ToolException> {
    let unknown = properties.check(Role::Admin).map_err(ClusterError::from)?;
    unknown.into_iter().for_each(warn);
    Ok(())
}

/// Logs each failed bootstrap address with the Java client's warning.
fn warn_of_bootstrap_failures(cluster: Cluster) -> Cluster {
    for (node, address, why) in cluster.bootstrap_failures() {
        let at = java_address(&address, &why);
        log(
            "WARN",
            &format!(
                "[AdminClient clientId=adminclient-1] Connection to node {node} ({at}) could not be established. Node may not be available."
            ),
            "org.apache.kafka.clients.NetworkClient",
        );
    }
    cluster
}

/// An address as Java shows it: `name/10.0.0.1:9092`, and nothing before the slash where an address was given.
fn java_address(given: &str, why: &ConnectError) -> String {
    let host = given.rsplit_once(':').map_or(given, |(host, _)| host);
    let numeric = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    match why {
        ConnectError::Refused { at } if !numeric => format!("{host}/{at}"),
        _ if numeric => format!("/{given}"),
        _ => given.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn invalid_client_configuration_is_an_error() {
        for (key, value) in [("security.protocol", "NONE"), ("request.timeout.ms", "soon")] {
            let properties = Properties::new().with(key, value);
            for (server, controller) in [(Some("localhost:1"), None), (None, Some("localhost:1"))] {
                let thrown = open_either(server, controller, &properties).await.expect_err(key);
                assert_eq!(thrown.class, "org.apache.kafka.common.config.ConfigException");
                assert!(thrown.message.contains(key), "{thrown:?}");
            }
        }
    }

    #[test]
    fn dead_servers_are_shown_as_java_shows_addresses() {
        let refused = ConnectError::Refused { at: "192.168.57.101:9092".parse().unwrap() };
        assert_eq!(java_address("192.168.57.101:9092", &refused), "/192.168.57.101:9092");
        assert_eq!(java_address("kafka2:9092", &refused), "kafka2/192.168.57.101:9092");
        let nameless = ConnectError::Unresolved { host: "kafka2".to_owned(), why: None };
        assert_eq!(java_address("kafka2:9092", &nameless), "kafka2:9092");
        assert_eq!(java_address("[::1]:9092", &nameless), "/[::1]:9092");
    }
}
