//! librdkafka's TLS and SASL tests, and a sample of the others, on listeners that require a certificate,
//! password or token.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Verdicts;
use super::suite::{Endpoint, Suite, Unit};
use crate::certificates::certificates;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::peers::HEAP_OF_SERVER;
use crate::server::{PLAIN, SCRAM, System, free_ports};
use crate::{issuer, process};

const BEARER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const VALIDATOR: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

/// The tests to run with a certificate and with a password: security, records, groups and transactions.
pub(super) const TESTS: &[&str] = &[
    "0097_ssl_verify",
    "0135_sasl_credentials",
    "0142_reauthentication",
    "0081_admin/do_test_UserScramCredentials",
    "0011_produce_batch",
    "0012_produce_consume",
    "0030_offset_commit",
    "0033_regex_subscribe",
    "0103_transactions",
];

/// The tests to run with tokens.
pub(super) const WITH_TOKENS: &[&str] =
    &["0126_oauthbearer_oidc", "0142_reauthentication", "0012_produce_consume"];

/// The ports of the three nodes' listeners, by authentication method.
struct Ports<'p> {
    /// A password, or a token of the issuer.
    login: &'p [u16],
    certificate: &'p [u16],
    /// Unsigned tokens, whose lifetime the tests can set.
    unsigned: &'p [u16],
}

/// Runs the tests on three nodes with each authentication method. With `each`, every test runs with every
/// method.
pub(super) fn at(suite: &Suite, system: System, units: &[Unit], each: bool) -> Result<Verdicts> {
    let name = format!("librdkafka-secured-{system:?}");
    let issuer =
        format!("http://localhost:{}", issuer::serve(&process::scratch(&format!("{name}-issuer"))?)?.0);
    // Apache Kafka only contacts URLs on its allow list.
    let allowed: &str = format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={issuer}/keys").leak();
    let jvm = [HEAP_OF_SERVER, &[allowed]].concat().leak();
    let mut nodes = Nodes::of_kinds(&[system], jvm, &name, Shape::Combined(3), Voters::Static, &[])?;
    let dir = nodes.dir().to_path_buf();
    certificates(&dir)?;
    let taken: Vec<Option<u16>> =
        nodes.all.iter().flat_map(|node| [node.port, node.controller_port]).collect();
    let free: Vec<u16> =
        free_ports::<15>()?.into_iter().filter(|port| !taken.contains(&Some(*port))).collect();
    let ports = Ports { login: &free[..3], certificate: &free[3..6], unsigned: &free[6..9] };
    for id in 1..=3 {
        configure(&mut nodes, id, &dir, &ports, &issuer)?;
    }
    nodes.start_and_wait()?;
    let mut alter = System::Apache.program("kafka-configs")?;
    alter.args(["--bootstrap-server", &nodes.bootstrap(), "--alter", "--entity-type", "users"]);
    alter.args(["--entity-name", "ann", "--add-config", "SCRAM-SHA-512=[password=ann-secret]"]);
    process::checked(&mut alter, Duration::from_secs(90))?;

    let mut verdicts = Verdicts::new();
    for (method, tests, endpoint) in auth_methods(&dir, &ports, &issuer)? {
        let units: Vec<&Unit> = units
            .iter()
            .filter(|unit| unit.scenario == "default" && (each || unit.is_among(tests)))
            .collect();
        let told = suite.run(&endpoint, &dir.join(method), &units)?;
        verdicts.extend(told.into_iter().map(|(name, verdict)| (format!("{name} ({method})"), verdict)));
    }
    let alive = (1..=3).all(|id| nodes.is_there(id));
    ensure!(alive, "a node of {} ended during the tests: see {}", system.name(), dir.display());
    nodes.no_panic()?;
    Ok(verdicts)
}

/// A node with a listener of each kind.
fn configure(nodes: &mut Nodes, id: i32, dir: &Path, ports: &Ports<'_>, issuer: &str) -> Result<()> {
    let [login, certificate, unsigned] =
        [ports.login, ports.certificate, ports.unsigned].map(|of| of[id as usize - 1]);
    let node = nodes.node(id);
    let (port, controller) = (node.port.context("a broker")?, node.controller_port.context("a controller")?);
    let listeners = format!(
        "PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller},LOGIN://localhost:{login},\
         CERT://localhost:{certificate},UNSIGNED://localhost:{unsigned}"
    );
    let store = |file: &str| dir.join(file).display().to_string();
    nodes.configure(
        id,
        &[
            ("listeners", &listeners),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_SSL,CERT:SSL,UNSIGNED:SASL_SSL",
            ),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512,OAUTHBEARER"),
            ("listener.name.login.plain.sasl.jaas.config", &format!("{PLAIN} user_ann=\"ann-secret\";")),
            ("listener.name.login.scram-sha-512.sasl.jaas.config", &format!("{SCRAM};")),
            ("listener.name.login.oauthbearer.sasl.jaas.config", &format!("{BEARER};")),
            ("listener.name.login.oauthbearer.sasl.server.callback.handler.class", VALIDATOR),
            ("listener.name.login.sasl.oauthbearer.jwks.endpoint.url", &format!("{issuer}/keys")),
            ("listener.name.login.sasl.oauthbearer.expected.audience", "kafka"),
            ("listener.name.login.sasl.oauthbearer.expected.issuer", "judge"),
            ("listener.name.unsigned.sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("listener.name.unsigned.oauthbearer.sasl.jaas.config", &format!("{BEARER};")),
            ("ssl.keystore.location", &store("server.p12")),
            ("ssl.keystore.password", "store-secret"),
            ("ssl.truststore.location", &store("trust.jks")),
            ("ssl.truststore.password", "store-secret"),
            ("listener.name.cert.ssl.client.auth", "required"),
            // The re-authentication test takes about fifteen times this long.
            ("connections.max.reauth.ms", "5000"),
            ("num.partitions", "4"),
            ("share.coordinator.state.topic.num.partitions", "4"),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS;User:ann;User:alice;User:admin;User:CN=Alice,O=Acme"),
        ],
    )
}

/// An authentication method: its name, tests and settings.
type AuthMethod = (&'static str, &'static [&'static str], Endpoint);

/// Returns the authentication methods, with the files and variables that librdkafka's own test environment
/// provides.
fn auth_methods(dir: &Path, ports: &Ports<'_>, issuer: &str) -> Result<Vec<AuthMethod>> {
    let script = "set -e
openssl pkcs12 -export -inkey client.key -in client.pem -certfile ca.pem -out client.p12 -passout pass:store-secret
openssl x509 -in client.pem -outform der -out client.der
openssl rsa -in client.key -outform der -out client-key.der 2>/dev/null
openssl x509 -in ca.pem -outform der -out ca.der";
    let mut shell = Command::new("bash");
    process::checked(shell.args(["-c", script]).current_dir(dir), Duration::from_secs(120))
        .context("openssl")?;
    let file = |name: &str| dir.join(name).display().to_string();
    let variables = [
        ("SSL_pkcs", file("client.p12")),
        ("SSL_password", "store-secret".to_owned()),
        ("SSL_pub_pem", file("client.pem")),
        ("SSL_pub_der", file("client.der")),
        ("SSL_priv_pem", file("client.key")),
        ("SSL_priv_der", file("client-key.der")),
        ("SSL_ca_pem", file("ca.pem")),
        ("SSL_ca_der", file("ca.der")),
        ("SSL_all_cas_pem", file("ca.pem")),
        ("SSL_client_auth", "required".to_owned()),
        ("VALID_OIDC_URL", format!("{issuer}/token")),
        ("INVALID_OIDC_URL", format!("{issuer}/token/foreign")),
        ("EXPIRED_TOKEN_OIDC_URL", format!("{issuer}/token/expired")),
    ];
    let environment = variables.map(|(name, value)| (name.to_owned(), value));
    let own = format!(
        "ssl.ca.location={}\nssl.certificate.location={}\nssl.key.location={}\nssl.key.password=store-secret\n",
        file("ca.pem"),
        file("client.pem"),
        file("client.key")
    );
    let endpoint = |ports: &[u16], settings: String| Endpoint {
        bootstrap: ports.iter().map(|port| format!("localhost:{port}")).collect::<Vec<_>>().join(","),
        settings: format!("{settings}{own}"),
        environment: environment.to_vec(),
    };
    let by = |ports: &[u16], mechanism: &str, who: &str| {
        endpoint(ports, format!("security.protocol=sasl_ssl\nsasl.mechanism={mechanism}\n{who}"))
    };
    let ann = "sasl.username=ann\nsasl.password=ann-secret\n";
    let issued = format!(
        "sasl.oauthbearer.method=oidc\nsasl.oauthbearer.token.endpoint.url={issuer}/token\n\
         sasl.oauthbearer.client.id=judge\nsasl.oauthbearer.client.secret=issuer-secret\n"
    );
    let unsigned = "enable.sasl.oauthbearer.unsecure.jwt=true\nsasl.oauthbearer.config=principal=admin\n";
    Ok(vec![
        ("certificate", TESTS, endpoint(ports.certificate, "security.protocol=ssl\n".to_owned())),
        ("PLAIN", TESTS, by(ports.login, "PLAIN", ann)),
        ("SCRAM", TESTS, by(ports.login, "SCRAM-SHA-512", ann)),
        ("OIDC", WITH_TOKENS, by(ports.login, "OAUTHBEARER", &issued)),
        ("unsigned", WITH_TOKENS, by(ports.unsigned, "OAUTHBEARER", unsigned)),
    ])
}
