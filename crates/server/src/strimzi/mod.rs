//! `ottla strimzi-start AGENT_CONFIG OPS_ADDRESS FILE [--override property=value]*`: runs a node with the HTTP endpoints of
//! Strimzi's Kafka agent. Only the Strimzi image's start script calls it.

mod agent;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use ottla_cli::eprintln;
use ottla_cli::runtime::elsewhere::ProcessEnvironment;
use ottla_config::Properties;
use ottla_config::providers::ProviderEnvironment;
use ottla_security::tls::{self, ClientAuth};
use tokio_rustls::rustls::ServerConfig;

use crate::start;

const USAGE: &str =
    "usage: ottla strimzi-start AGENT_CONFIG OPS_ADDRESS server.properties [--override property=value]*";

pub(crate) fn run(args: &[OsString]) -> ExitCode {
    match start_agent(args) {
        Ok(rest) => start::run(rest),
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(1)
        }
    }
}

/// Starts the agent's thread, and returns the node's arguments.
fn start_agent(args: &[OsString]) -> Result<&[OsString]> {
    let [file, ops, rest @ ..] = args else { bail!(USAGE) };
    let ops: SocketAddr = ops.to_string_lossy().parse().context(USAGE)?;
    let name = file.to_string_lossy();
    let bytes = std::fs::read(file).with_context(|| format!("cannot read {name}"))?;
    let config = Properties::parse(&name, &bytes)?;
    let tls =
        tls_config(&config, &ProcessEnvironment).with_context(|| format!("{name}: cannot set up TLS"))?;
    agent::start(ops, tls)?;
    Ok(rest)
}

/// Loads the certificates from the Secrets that the agent's configuration names. The operator restarts the pod when
/// they change.
fn tls_config(config: &Properties, cluster: &dyn ProviderEnvironment) -> Result<Option<Arc<ServerConfig>>> {
    let entries = |name: &str, wanted: &dyn Fn(&str) -> bool, description: &str| -> Result<String> {
        let secret = cluster.kubernetes_secret(config.get("namespace"), name);
        let secret = secret.with_context(|| format!("cannot read the Kubernetes Secret {name}"))?;
        let found =
            secret.iter().filter(|(key, _)| wanted(key)).map(|(_, value)| String::from_utf8_lossy(value));
        let text = found.collect::<Vec<_>>().join("\n");
        // An empty trust store would mean the system's certificate authorities.
        ensure!(!text.trim().is_empty(), "the Kubernetes Secret {name} has no {description}");
        Ok(text)
    };
    let trusted = config.get("sslTrustStoreSecretName");
    let Some(own) = config.get("sslKeyStoreSecretName") else {
        // Serving plain HTTP instead would drop the client authentication that was requested.
        ensure!(
            trusted.is_none(),
            "sslTrustStoreSecretName is set, so sslKeyStoreSecretName must be set too"
        );
        return Ok(None);
    };
    let own_entry = |key: String| entries(own, &|other| other == key, &key);
    let (key, chain) = (own_entry(format!("{own}.key"))?, own_entry(format!("{own}.crt"))?);
    let trusted = trusted.map(|name| entries(name, &|key| key.ends_with(".crt"), "*.crt")).transpose()?;
    let client_auth = if trusted.is_some() { ClientAuth::Required } else { ClientAuth::None };
    let settings = |name: &str| match name {
        "ssl.keystore.type" => Some("PEM".to_owned()),
        "ssl.keystore.key" => Some(key.clone()),
        "ssl.keystore.certificate.chain" => Some(chain.clone()),
        "ssl.truststore.type" => trusted.as_ref().map(|_| "PEM".to_owned()),
        "ssl.truststore.certificates" => trusted.clone(),
        _ => None,
    };
    Ok(Some(tls::server(&settings, client_auth)?))
}
