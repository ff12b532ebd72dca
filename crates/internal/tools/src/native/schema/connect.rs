//! Finds the schema registry and its credentials, in the options and in the keys of Confluent's clients.

use ottla_admin::registry::{Credentials, RegistryClient, RegistryError, SettingNames};
use ottla_admin::{Admin, ConfigResourceType};
use ottla_client::{Cluster, Properties};
use ottla_config::endpoint::{HostPort, host_port};
use ottla_security::jaas;
use serde::de::IgnoredAny;

const DEFAULT_URL: &str = "http://localhost:8081";
const PREFIX: &str = "schema.registry.";
const NAMES: SettingNames = SettingNames::new(
    "--registry or schema.registry.url",
    "basic.auth.user.info or bearer.auth.token in the file of --command-config",
);

// A `///` comment here would replace the help text of the whole command.
#[derive(Debug, clap::Args)]
pub(in super::super) struct RegistryOption {
    /// The schema registry, or a comma-separated list. Defaults to schema.registry.url in the client properties, or else
    /// to port 8081 of localhost.
    #[arg(long, value_name = "URL", env = "OTTLA_SCHEMA_REGISTRY", global = true)]
    registry: Option<String>,
}

impl RegistryOption {
    /// Returns a client of the given registry, or else of the one that a broker serves, or `None` if there is neither. The default port of
    /// this machine could be another cluster's, and so could the URL in a client file whose brokers `bootstrap` has replaced.
    pub(in super::super) async fn connect_to_own(
        &self,
        cluster: &Cluster,
        bootstrap: &str,
    ) -> Result<Option<RegistryClient>, String> {
        const LISTENER: &str = "ottla.schema.registry.listener";
        let properties = cluster.properties();
        let is_this_cluster = properties.get("bootstrap.servers").is_none_or(|servers| {
            let is_known = |server: &str| cluster.nodes().iter().any(|node| node.address() == server.trim());
            servers == bootstrap || servers.split(',').any(is_known)
        });
        if self.registry.is_some() || is_this_cluster && properties.get("schema.registry.url").is_some() {
            return self.connect(properties).await.map(Some);
        }
        for node in cluster.nodes().into_iter().filter(|node| !node.fenced) {
            let entries = Admin::new(cluster)
                .describe_configs(ConfigResourceType::Broker, &node.id.to_string(), Some(&[LISTENER]))
                .await;
            let entries = entries.map_err(|error| {
                format!("failed to find the schema registry: {error}\n    next: name it with --registry")
            })?;
            if let Some(at) = entries.into_iter().find_map(|it| HostPort::parse(&it.value?).ok()) {
                let is_encrypted =
                    properties.get("security.protocol").is_some_and(|it| it.to_uppercase().ends_with("SSL"));
                let registry = Some(format!(
                    "{}://{}",
                    if is_encrypted { "https" } else { "http" },
                    host_port(&node.host, at.port)
                ));
                return RegistryOption { registry }.connect(properties).await.map(Some);
            }
        }
        Ok(None)
    }

    /// Returns a client for the first of the URLs that responds.
    pub(in super::super) async fn connect(&self, properties: &Properties) -> Result<RegistryClient, String> {
        let urls = self.registry.as_deref().or(properties.get("schema.registry.url")).unwrap_or(DEFAULT_URL);
        let credentials = credentials(properties)?;
        let tls = |key: &str| properties.get(&format!("{PREFIX}{key}")).map(|value| value.trim().to_owned());
        let client = |url: &str| RegistryClient::new(url, &tls, credentials.clone(), NAMES);
        let urls = urls.trim_end().trim_end_matches(',');
        let (others, last) = urls.rsplit_once(',').unwrap_or(("", urls));
        for url in others.split_terminator(',') {
            let client = client(url)?;
            match client.get::<IgnoredAny>("/schemas/types").await {
                Err(RegistryError::Unavailable(why)) => eprintln!("{why}; trying the next URL"),
                _ => return Ok(client),
            }
        }
        Ok(client(last)?)
    }
}

fn credentials(properties: &Properties) -> Result<Option<Credentials>, String> {
    let get = |key: &str| {
        let value = properties.get(&format!("{PREFIX}{key}")).or(properties.get(key));
        value.map(str::trim).filter(|value| !value.is_empty())
    };
    if let Some(source) = get("bearer.auth.credentials.source").filter(|source| *source != "STATIC_TOKEN") {
        return Err(format!(
            "bearer.auth.credentials.source={source} is not supported\n    next: use STATIC_TOKEN with bearer.auth.token"
        ));
    }
    let basic = match get("basic.auth.credentials.source") {
        None | Some("URL" | "USER_INFO") => get("basic.auth.user.info").map(str::to_owned),
        Some("SASL_INHERIT") => {
            let entry = properties.get("sasl.jaas.config").and_then(|line| jaas::Entry::parse(line).ok());
            let user_info =
                entry.and_then(|it| Some(format!("{}:{}", it.option("username")?, it.option("password")?)));
            Some(user_info.ok_or("basic.auth.credentials.source=SASL_INHERIT needs a user name and password in sasl.jaas.config")?)
        }
        Some(source) => {
            return Err(format!(
                "basic.auth.credentials.source={source} is not supported\n    next: use USER_INFO or SASL_INHERIT"
            ));
        }
    };
    match (basic, get("bearer.auth.token")) {
        (Some(_), Some(_)) => {
            Err("the client properties have both a password and a token for the schema registry\n    next: remove basic.auth.* or bearer.auth.*".to_owned())
        }
        (Some(user_info), None) => Ok(Some(Credentials::Basic(user_info))),
        (None, token) => Ok(token.map(|token| Credentials::Bearer(token.to_owned()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        Ok(match credentials(&Properties::parse("test", text.as_bytes()).unwrap())? {
            Some(Credentials::Basic(user_info)) => format!("basic {user_info}"),
            Some(Credentials::Bearer(token)) => format!("bearer {token}"),
            _ => "none".to_owned(),
        })
    }

    #[test]
    fn the_sasl_password_is_sent_only_on_request() {
        let sasl = "sasl.jaas.config=M required username=\"ann\" password=\"secret\";\n";
        assert_eq!(read(sasl).unwrap(), "none");
        assert_eq!(
            read(&format!("{sasl}basic.auth.credentials.source=SASL_INHERIT")).unwrap(),
            "basic ann:secret"
        );
        assert_eq!(read(&format!("{sasl}basic.auth.user.info=bob:x")).unwrap(), "basic bob:x");
        assert_eq!(read("schema.registry.bearer.auth.token=a.b.c").unwrap(), "bearer a.b.c");
    }

    #[test]
    fn unusable_credentials_are_an_error() {
        for text in [
            "basic.auth.credentials.source=SASL_INHERIT",
            "bearer.auth.credentials.source=OAUTHBEARER",
            "basic.auth.user.info=a:secret\nbearer.auth.token=secret",
        ] {
            assert!(!read(text).unwrap_err().contains("secret"), "{text}");
        }
    }
}
