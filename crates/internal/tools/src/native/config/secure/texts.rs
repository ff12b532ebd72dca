//! The contents of a secured cluster's files. No I/O.

use std::num::NonZeroU32;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_admin::scram::{Hash, credential};
use ottla_security::jaas::{PLAIN_MODULE, SCRAM_MODULE};

use super::super::certificates::Authority;
use super::super::init::{Cluster, Node, Section, initial_controllers};
use super::{AUTHORITY, KEY_STORE, SECRETS};

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).unwrap();

pub(super) const PLATFORM: &str = r#"# The user with which Prometheus scrapes the nodes. It can list topics and groups, and read no records.
# Apply this file with: ottla apply -f platform.yaml
users:
  - name: prometheus
    password: {file: prometheus.password}
acls:
  - {user: prometheus, cluster: true, operations: [Describe, DescribeConfigs]}
  - {user: prometheus, topic: "*", operations: [Describe]}
  - {user: prometheus, group: "*", operations: [Describe]}
"#;

pub(super) const GITIGNORE: &str = "/ca.key\n/admin.properties\n/node-*/\n/data/\n*.password\n";

/// Returns the security settings of a node whose files are in `home`.
pub(in super::super) fn node_settings(node: &Node, home: &str) -> Vec<Section> {
    let secret = |key: &str| format!("${{file:{home}/{SECRETS}:{key}}}");
    let login = format!("{PLAIN_MODULE} required {} {};", secret("login"), secret("accepted"));
    let bound = if node.is_local() { &node.host } else { "0.0.0.0" };
    let mut ports = vec![("ottla.ops.listener", format!("{bound}:{}", node.port + Node::CONSOLE))];
    if node.broker {
        ports.push(("ottla.schema.registry.listener", format!("{bound}:{}", node.port + Node::REGISTRY)));
        ports.push(("ottla.schema.registry.security.listener.name", "SECURE".to_owned()));
    }
    let tls = vec![
        ("ssl.keystore.type", "PEM".to_owned()),
        ("ssl.keystore.location", format!("{home}/{KEY_STORE}")),
        ("ssl.truststore.type", "PEM".to_owned()),
        ("ssl.truststore.location", format!("{home}/{AUTHORITY}")),
    ];
    let sasl = vec![
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512,SCRAM-SHA-256".to_owned()),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN".to_owned()),
        ("sasl.mechanism.controller.protocol", "PLAIN".to_owned()),
        ("listener.name.secure.plain.sasl.jaas.config", login.clone()),
        ("listener.name.controller.plain.sasl.jaas.config", login),
        ("config.providers", "file".to_owned()),
        (
            "config.providers.file.class",
            "org.apache.kafka.common.config.provider.FileConfigProvider".to_owned(),
        ),
    ];
    let acls = vec![
        ("authorizer.class.name", ottla_security::authorizer::STANDARD_AUTHORIZER.to_owned()),
        ("super.users", "User:node_a;User:node_b;User:admin".to_owned()),
    ];
    vec![
        ("TLS. A changed file is reloaded without a restart.", tls),
        (
            "Clients authenticate with SCRAM. The nodes use PLAIN, which works before the metadata is loaded.",
            sasl,
        ),
        (
            "ACLs. Everything is denied unless one allows it. The nodes change between two users to change their password.",
            acls,
        ),
        ("HTTPS: the console with the metrics, and the schema registry.", ports),
    ]
}

pub(super) fn secrets(password: &str) -> String {
    format!(
        "# The user as which this node connects to the others.\n\
         login=username=\"node_a\" password=\"{password}\"\n\
         # The users that it accepts from them, separated by spaces.\n\
         accepted=user_node_a=\"{password}\"\n"
    )
}

pub(super) fn later_format(cluster_id: &str) -> String {
    format!("# For ottla config format.\ncluster.id={cluster_id}\n")
}

pub(super) fn first_format(cluster: &Cluster, node: &Node, admin_password: &str) -> String {
    let mut text = later_format(&cluster.id);
    if node.controller {
        text.extend(
            (!cluster.is_static)
                .then(|| format!("initial.controllers={}\n", initial_controllers(&cluster.nodes))),
        );
        let admin = credential("admin", Hash::Sha512, admin_password, ITERATIONS);
        let (salt, salted) = (STANDARD.encode(admin.salt), STANDARD.encode(admin.salted_password));
        text += &format!(
            "scram.user=SCRAM-SHA-512=[name=admin,iterations={ITERATIONS},salt=\"{salt}\",saltedpassword=\"{salted}\"]\n"
        );
    }
    text
}

/// Returns a client file that needs no other file.
fn client(cluster: &Cluster, authority: &Authority, user: &str, password: &str) -> String {
    let brokers = || cluster.nodes.iter().filter(|node| node.broker);
    let servers = brokers().map(|node| format!("{}:{}", node.host, node.port)).collect::<Vec<_>>().join(",");
    let registries = brokers().map(|node| node.url(Node::REGISTRY)).collect::<Vec<_>>().join(",");
    let certificates = authority.certificates.trim().replace('\\', "").replace('\n', "\\n");
    format!(
        "bootstrap.servers={servers}\n\
         security.protocol=SASL_SSL\n\
         sasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config={SCRAM_MODULE} required username=\"{user}\" password=\"{password}\";\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.certificates={certificates}\n\
         schema.registry.url={registries}\n\
         basic.auth.credentials.source=SASL_INHERIT\n\
         schema.registry.ssl.truststore.type=PEM\n\
         schema.registry.ssl.truststore.certificates={certificates}\n"
    )
}

pub(super) fn admin_client(cluster: &Cluster, authority: &Authority, password: &str) -> String {
    format!(
        "# The super user, for --command-config or OTTLA_COMMAND_CONFIG.\n{}",
        client(cluster, authority, "admin", password)
    )
}

pub(super) fn any_client(cluster: &Cluster, authority: &Authority) -> String {
    format!(
        "# Any user, from the environment variables KAFKA_USER and KAFKA_PASSWORD. This file has no secret.\n\
         config.providers=env\n\
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n{}",
        client(cluster, authority, "${env:KAFKA_USER}", "${env:KAFKA_PASSWORD}")
    )
}

pub(super) fn scrape_config(cluster: &Cluster, dir: &Path) -> String {
    let targets: Vec<String> =
        cluster.nodes.iter().map(|node| format!("{}:{}", node.host, node.port + Node::CONSOLE)).collect();
    let path = |name: &str| serde_json::json!(dir.join(name).display().to_string());
    format!(
        "scrape_configs:\n  - job_name: ottla\n    scheme: https\n    tls_config: {{ca_file: {}}}\n    \
         basic_auth: {{username: prometheus, password_file: {}}}\n    static_configs:\n      - targets: {}\n",
        path(AUTHORITY),
        path("prometheus.password"),
        serde_json::json!(targets)
    )
}
