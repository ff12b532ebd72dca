//! OAUTHBEARER: Kafka's Java client and librdkafka authenticate with tokens from an issuer, and invalid
//! tokens are rejected.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;

use super::{LIMIT, fed};
use crate::clients::python;
use crate::issuer::{self, Key, now};
use crate::machine::Need;
use crate::process;
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let site = Site::fresh("it-logins-tokens")?;
    let (port, key) = issuer::serve(&site.dir)?;
    let taken = [site.port, site.controller_port];
    let login = free_ports::<5>()?.into_iter().find(|port| !taken.contains(port)).context("one more port")?;
    let (dir, issuer) = (site.dir.clone(), format!("http://localhost:{port}"));
    let handler = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
    let site = site
        .with_listeners(&[("LOGIN", "SASL_PLAINTEXT", login)])
        .with("sasl.enabled.mechanisms", "OAUTHBEARER")
        .with("listener.name.login.oauthbearer.sasl.jaas.config", format!("{MODULE};"))
        .with("listener.name.login.oauthbearer.sasl.server.callback.handler.class", handler)
        .with("sasl.oauthbearer.jwks.endpoint.url", format!("{issuer}/keys"))
        .with("sasl.oauthbearer.expected.audience", "kafka")
        .with("sasl.oauthbearer.expected.issuer", "judge");
    let mut server = Server::start(System::Ottla, &site)?;
    let address = format!("localhost:{login}");
    for whose in [System::Apache, System::Ottla] {
        tally.check(&format!("{}'s client fetches a token and authenticates", whose.name()), || {
            java(whose, &dir, &address, &issuer)
        });
    }
    tally.check("librdkafka fetches a token and authenticates", || librdkafka(&dir, &address, &issuer));
    tally.check("tokens with a wrong key, algorithm, audience, issuer or time are rejected", || {
        refused(&dir, &address, &key)
    });
    ensure!(server.alive(), "the node exited");
    let log = server.log();
    ensure!(!log.contains("eyJ") && !log.contains("issuer-secret"), "a token or a secret is in the log");
    crate::it::no_panic(&log)
}

fn login(dir: &Path, name: &str, endpoint: &str) -> Result<String> {
    let file = dir.join(format!("{name}.properties"));
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={endpoint}\n\
         sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler\n\
         sasl.jaas.config={MODULE} clientId=\"judge\" clientSecret=\"issuer-secret\";\ndefault.api.timeout.ms=60000\n"
    );
    fs::write(&file, text)?;
    Ok(file.display().to_string())
}

fn java(whose: System, dir: &Path, address: &str, issuer: &str) -> Result<()> {
    let endpoint = format!("{issuer}/token");
    let file = login(dir, "issuer", &endpoint)?;
    let topic = format!("{whose:?}");
    // Kafka's Java client only contacts URLs on its allow list.
    let allowed = format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={endpoint}");
    let tool = |name: &str| -> Result<Command> {
        let mut tool = whose.program(name)?;
        tool.args(["--bootstrap-server", address, "--topic", &topic, "--command-config", &file]);
        tool.env("KAFKA_OPTS", &allowed).env("JAVA_TOOL_OPTIONS", &allowed);
        Ok(tool)
    };
    let sent = fed(&mut tool("kafka-console-producer")?, "one\ntwo\n")?;
    ensure!(sent.status.success() && !sent.stderr.contains("ERROR"), "the producer:{}", sent.tail());
    let mut read = tool("kafka-console-consumer")?;
    read.args(["--from-beginning", "--max-messages", "2", "--timeout-ms", "60000"]);
    let got = process::checked(&mut read, LIMIT)?;
    ensure!(got == "one\ntwo\n", "{got:?}");
    Ok(())
}

const LIBRDKAFKA: &str = r#"
import sys
from confluent_kafka import Producer
address, issuer = sys.argv[1:]
failures = []
producer = Producer({
    "bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanisms": "OAUTHBEARER",
    "sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.token.endpoint.url": issuer + "/token",
    "sasl.oauthbearer.client.id": "judge", "sasl.oauthbearer.client.secret": "issuer-secret",
    "message.timeout.ms": 60000,
})
producer.produce("librdkafka", "one", on_delivery=lambda error, _: failures.append(error) if error else None)
left = producer.flush(70)
sys.exit(f"not sent: {left}, {failures}" if left or failures else 0)
"#;

fn librdkafka(dir: &Path, address: &str, issuer: &str) -> Result<()> {
    let script = dir.join("librdkafka.py");
    fs::write(&script, LIBRDKAFKA)?;
    let inside = python::newest_environment(&Need::Python.require()?)?;
    process::checked(Command::new(inside).arg("-B").arg(script).args([address, issuer]), LIMIT).map(drop)
}

fn refused(dir: &Path, address: &str, key: &Key) -> Result<()> {
    let head = json!({"alg": "RS256", "kid": "judge"});
    let part = |value: serde_json::Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let body =
        part(json!({"sub": "alice", "iss": "judge", "aud": "kafka", "iat": now(), "exp": now() + 300}));
    let other = Key::new(dir.join("other.pem"))?;
    let tokens = [
        ("good", key.token(&head, &json!({}))?, true),
        ("other-key", other.token(&head, &json!({}))?, false),
        ("none", format!("{}.{body}.", part(json!({"alg": "none"}))), false),
        ("shared", key.token(&json!({"alg": "HS256", "kid": "judge"}), &json!({}))?, false),
        ("audience", key.token(&head, &json!({"aud": "others"}))?, false),
        ("issuer", key.token(&head, &json!({"iss": "others"}))?, false),
        ("late", key.token(&head, &json!({"exp": now() - 60}))?, false),
        ("early", key.token(&head, &json!({"iat": now() + 200, "nbf": now() + 200}))?, false),
    ];
    for (name, token, comes_in) in tokens {
        let place = dir.join(format!("{name}.jwt"));
        fs::write(&place, &token)?;
        let file = login(dir, name, &format!("file://{}", place.display()))?;
        let mut list = System::Ottla.program("kafka-topics")?;
        list.args(["--bootstrap-server", address, "--list", "--command-config", &file]);
        let output = process::capture(&mut list, LIMIT)?;
        ensure!(output.status.success() == comes_in, "{name}:{}", output.tail());
        let all = format!("{}{}", output.stdout, output.stderr);
        ensure!(comes_in || all.contains("invalid_token"), "{name} does not say why:{}", output.tail());
        ensure!(!all.contains(&token), "{name}: the token is shown");
    }
    Ok(())
}
