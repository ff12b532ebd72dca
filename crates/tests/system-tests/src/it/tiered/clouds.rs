//! GCS and Azure on their emulators, and stores behind TLS.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use super::cluster::{Env, client, ottla};
use super::outages::outlasts_slow_down;
use super::topic::Topic;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::it::disaster::store::on_cloud;
use crate::it::{expect_failure, run_ok};
use crate::process;
use crate::store::{AZURE_ACCOUNT, BUCKET, SECRET_KEY, Settings, Store, azure_sas};

const PART_BYTES: &str = "5242880";

/// Uploads whole objects and parts, reads them after a restart, lists them and deletes them. `requests` has a word of the
/// requests for a segment's parts, and one of the request that completes them.
fn life_cycle(env: &Env, settings: &Settings, requests: [&str; 2]) -> Result<()> {
    let mut nodes = env.format_for(settings)?;
    let findings = run_ok(&mut ottla(&nodes, "doctor --config"))?;
    ensure!(findings.contains("accepts the credentials"), "{findings}");
    nodes.start_and_wait()?;
    let topics = [Topic::offloaded(&nodes, "small", 3)?, outlasts_slow_down(env, &nodes, requests)?];
    nodes.stop(1)?;
    nodes.start_and_wait()?;
    topics.iter().try_for_each(|topic| topic.verify_from(0))?;
    let verify = |word: &str| {
        wait_for(word, || {
            let output = run_ok(&mut ottla(&nodes, "tier verify --records --config"))?;
            ensure!(output.contains(word), "{output}");
            Ok(())
        })
    };
    verify("checked 4 ")?;
    topics.iter().try_for_each(|topic| client(&nodes, 1)?.delete_topic_if_present(&topic.name).map(drop))?;
    // Objects that were left would be reported as orphaned.
    verify("checked 0 ")
}

fn gcs_settings(env: &Env, endpoint: String, token: &str) -> Result<Settings> {
    let file = env.dir.join("token.json");
    fs::write(&file, format!(r#"{{"access_token": "{token}"}}"#))?;
    Ok(vec![
        ("ottla.tiered.url", format!("gs://{BUCKET}/{}", env.prefix)),
        ("rsm.config.storage.gcs.endpoint.url", endpoint),
        ("rsm.config.storage.gcs.credentials.path", file.display().to_string()),
        ("rsm.config.storage.gcs.resumable.upload.chunk.size", PART_BYTES.into()),
    ])
}

pub fn gcs(env: &Env) -> Result<()> {
    let settings = gcs_settings(env, format!("http://{}", env.proxy.address), SECRET_KEY)?;
    life_cycle(env, &settings, ["partNumber=2", "POST "])
}

pub fn gcs_backup(env: &Env) -> Result<()> {
    on_cloud("gcs", &gcs_settings(env, format!("http://{}", env.proxy.address), SECRET_KEY)?, &env.proxy)
}

fn azure_settings(env: &Env, container: &str, credentials: Settings) -> Settings {
    let location = vec![
        ("ottla.tiered.url", format!("az://{container}/{}", env.prefix)),
        ("rsm.config.storage.azure.upload.block.size", PART_BYTES.into()),
    ];
    [location, credentials].concat()
}

fn connection_string(env: &Env, key: &str) -> Settings {
    let endpoint = format!("http://{}/{AZURE_ACCOUNT}", env.proxy.address);
    let text = format!("AccountName={AZURE_ACCOUNT};AccountKey={key};BlobEndpoint={endpoint}");
    vec![("rsm.config.storage.azure.connection.string", text)]
}

pub fn azure_key(env: &Env) -> Result<()> {
    life_cycle(
        env,
        &azure_settings(env, BUCKET, connection_string(env, SECRET_KEY)),
        ["blockid=", "blocklist"],
    )
}

pub fn azure_backup(env: &Env) -> Result<()> {
    on_cloud("azure", &azure_settings(env, BUCKET, connection_string(env, SECRET_KEY)), &env.proxy)
}

pub fn azure_signature(env: &Env) -> Result<()> {
    let credentials = vec![
        ("rsm.config.storage.azure.endpoint.url", format!("http://{}/{AZURE_ACCOUNT}", env.proxy.address)),
        ("rsm.config.storage.azure.account.name", AZURE_ACCOUNT.into()),
        ("rsm.config.storage.azure.sas.token", azure_sas()?),
    ];
    life_cycle(env, &azure_settings(env, BUCKET, credentials), ["blockid=", "blocklist"])
}

/// Checks that `ottla doctor` and a first start fail with `cause`.
fn expect_refusal(
    env: &Env,
    settings: &Settings,
    environment: &[(&'static str, String)],
    cause: &str,
) -> Result<()> {
    let mut nodes = env.format_for(settings)?;
    nodes.environment = environment.to_vec();
    expect_failure(&mut ottla(&nodes, "doctor --config"), &[cause])?;
    let log = nodes.refuses(1, TIMEOUT)?;
    ensure!(log.contains(cause), "the error does not name `{cause}`: {log}");
    Ok(())
}

pub fn gcs_refusals(env: &Env) -> Result<()> {
    let endpoint = || format!("http://{}", env.proxy.address);
    expect_refusal(env, &gcs_settings(env, endpoint(), "wrong")?, &[], "HTTP 401")?;
    expect_refusal(env, &gcs_settings(env, endpoint(), "")?, &[], "access_token is invalid")
}

pub fn azure_refusals(env: &Env) -> Result<()> {
    expect_refusal(
        env,
        &azure_settings(env, BUCKET, connection_string(env, "d3Jvbmc=")),
        &[],
        "access denied",
    )?;
    let absent = azure_settings(env, "absent", connection_string(env, SECRET_KEY));
    expect_refusal(env, &absent, &[], "absent does not exist")
}

pub fn certificates(env: &Env) -> Result<()> {
    let openssl = |name: &str, options: &str| {
        let line = format!(
            "req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem{options}"
        );
        process::checked(Command::new("openssl").args(line.split(' ')).current_dir(&env.dir), TIMEOUT)
    };
    let path = |name: &str| env.dir.join(name).display().to_string();
    let java = |name: &str| {
        let options = format!("-Djavax.net.ssl.trustStore={} -Djavax.net.ssl.trustStoreType=PEM", path(name));
        vec![("KAFKA_OPTS", options)]
    };
    let (address, issued) = (" -addext subjectAltName=IP:127.0.0.1", " -CA ca.pem -CAkey ca.key");
    openssl("ca", "")?;
    openssl("issued", &format!("{address}{issued} -addext basicConstraints=CA:FALSE"))?;
    openssl("other-host", issued)?;
    // OpenSSL marks this one as a CA.
    openssl("self-signed", address)?;
    for (name, environment, cause) in [
        ("issued", java("ca.pem"), None),
        ("self-signed", java("self-signed.pem"), None),
        ("self-signed", vec![("SSL_CERT_FILE", path("self-signed.pem"))], None),
        ("issued", [java("self-signed.pem"), vec![("SSL_CERT_FILE", path("ca.pem"))]].concat(), None),
        ("self-signed", java("ca.pem"), Some("is not trusted")),
        ("other-host", java("ca.pem"), Some("is not trusted")),
        ("issued", java("absent.pem"), Some("javax.net.ssl.trustStore: cannot read")),
    ] {
        let store =
            Store::gcs(&env.dir, &["pem", "key"].map(|suffix| env.dir.join(format!("{name}.{suffix}"))))?;
        let settings = gcs_settings(env, format!("https://127.0.0.1:{}", store.port), SECRET_KEY)?;
        if let Some(cause) = cause {
            expect_refusal(env, &settings, &environment, cause)?;
            continue;
        }
        let mut nodes = env.format_for(&settings)?;
        nodes.environment = environment;
        nodes.start_and_wait()?;
        Topic::offloaded(&nodes, "orders", 1)?.verify_from(0)?;
    }
    Ok(())
}
