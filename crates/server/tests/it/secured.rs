//! Tests of a node process with authentication: JAAS files and log filters from the environment, and its
//! operations port.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::support::{LIMIT, OTTLA, Process, http};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../internal/security/tests/stores");
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A node with an authorizer and the SASL listener `LOGIN`. All operations are allowed and logged.
struct Node {
    process: Process,
    port: u16,
    ops_port: u16,
    dir: TempDir,
}

impl Node {
    fn start(jaas: &str, more: &str) -> Result<Node> {
        let dir = tempfile::tempdir()?;
        let free = || TcpListener::bind("127.0.0.1:0");
        let [port, controller, ops_port] =
            [free()?, free()?, free()?].map(|it| it.local_addr().map(|at| at.port()));
        let (port, controller, ops_port) = (port?, controller?, ops_port?);
        fs::write(dir.path().join("jaas.conf"), jaas)?;
        let properties = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n\
             listeners=LOGIN://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
             listener.security.protocol.map=LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             controller.listener.names=CONTROLLER\ninter.broker.listener.name=LOGIN\n\
             log.dirs=data\nottla.ops.listener=127.0.0.1:{ops_port}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:ANONYMOUS;User:admin\nallow.everyone.if.no.acl.found=true\n{more}\n"
        );
        fs::write(dir.path().join("server.properties"), properties)?;
        let command = |words: &[&str]| {
            let mut command = Command::new(OTTLA);
            command.args(words).arg("server.properties").current_dir(dir.path()).stdin(Stdio::null());
            command.env("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config=jaas.conf");
            command.env("OTTLA_LOG", "kafka.authorizer.logger=debug,info").env("LOG_DIR", dir.path());
            command
        };
        let formatted =
            command(&["kafka-storage", "format", "-t", "jZ3QJ0zQTCmBbVGpf0eZzg", "-c"]).output()?;
        ensure!(formatted.status.success(), "{formatted:?}");
        let out = File::create(dir.path().join("stdout"))?;
        let process = command(&["kafka-server-start"]).stdout(out.try_clone()?).stderr(out).spawn()?;
        let (mut node, began) = (Node { process: Process(process), port, ops_port, dir }, Instant::now());
        while !node.log().contains("Kafka Server started") {
            ensure!(node.process.0.try_wait()?.is_none() && began.elapsed() < LIMIT, "{}", node.log());
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(node)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("stdout")).unwrap_or_default()
    }

    /// Returns whether the user, whose credentials are in a JAAS file too, can create a topic with the user's
    /// name.
    fn authenticates(&self, user: &str, password: &str) -> Result<bool> {
        let dir = self.dir.path();
        let login = format!("KafkaClient {{ {PLAIN} username=\"{user}\" password=\"{password}\"; }};");
        fs::write(dir.join("client.conf"), login)?;
        fs::write(dir.join("client.properties"), "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n")?;
        let mut command = self.create_topic(user);
        command.env("KAFKA_OPTS", "-Djava.security.auth.login.config=client.conf");
        Ok(command.output()?.status.success())
    }

    /// Returns a command that creates a topic, configured by `client.properties` in the node's directory.
    fn create_topic(&self, name: &str) -> Command {
        let mut command = Command::new(OTTLA);
        command.args(["kafka-topics", "--create", "--topic", name, "--command-config", "client.properties"]);
        command.args(["--bootstrap-server", &format!("127.0.0.1:{}", self.port)]).current_dir(&self.dir);
        command
    }

    /// Returns the complete HTTP response of the operations port.
    fn http(&self, request: &str, header: &str) -> Result<String> {
        http(&format!("127.0.0.1:{}", self.ops_port), request, header)
    }
}

#[test]
fn jaas_file_users_authenticate_and_authorizations_are_logged() -> Result<()> {
    let jaas = format!(
        "KafkaServer {{ {PLAIN} user_other=\"o\"; }};\n\
         // The listener's own section counts.\n\
         login.KafkaServer {{\n  {PLAIN}\n  username=\"admin\" password=\"admin-secret\"\n  \
         user_admin=\"admin-secret\"\n  user_ann=\"ann-secret\";\n}};\n"
    );
    let node =
        Node::start(&jaas, "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN")?;
    ensure!(!node.authenticates("ann", "wrong")? && !node.authenticates("other", "o")?, "{}", node.log());
    for (user, rule) in [("ann", "DefaultAllow"), ("admin", "SuperUser")] {
        ensure!(node.authenticates(user, &format!("{user}-secret"))?, "{}", node.log());
        let allowed =
            format!("DEBUG Principal = User:{user} is Allowed operation = CREATE from host = 127.0.0.1");
        let log = node.log();
        ensure!(log.lines().any(|line| line.contains(&allowed) && line.contains(rule)), "{log}");
    }
    ensure!(!node.log().contains("-secret"), "{}", node.log());
    Ok(())
}

#[test]
fn a_debug_bundle_has_the_cluster_and_the_node_and_no_secret() -> Result<()> {
    let jaas =
        format!("KafkaServer {{ {PLAIN} username=\"admin\" password=\"hush-1\" user_admin=\"hush-1\"; }};");
    let more = format!(
        "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\nottla.ops.open=health,metrics\n\
         delegation.token.secret.key=hush-2\n# ssl.key.password=hush-3\nvault.word=hush-4\nssl.truststore.pwd=hush-5\n\
         sasl.oauthbearer.token.endpoint.url=https://me:hush-6@localhost/token\n\
         listener.name.other.plain.sasl.jaas.config={PLAIN}\n  user_ann=\"hush-7\"\n  \"hush-8\";"
    );
    let mut node = Node::start(&jaas, &more)?;
    ensure!(node.authenticates("admin", "hush-1")?, "{}", node.log());
    let (dir, bootstrap) = (node.dir.path().to_owned(), format!("127.0.0.1:{}", node.port));
    let run = |program: &str, line: &str| {
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(&dir).env("OTTLA_BOOTSTRAP", &bootstrap);
        let out = command.env("KAFKA_OPTS", "-Djava.security.auth.login.config=client.conf").output()?;
        ensure!(out.status.success(), "{line}: {out:?}");
        Ok(String::from_utf8(out.stdout)?)
    };
    let reach = format!("--bootstrap-server {bootstrap} --command-config client.properties");
    let user = "--entity-type users --entity-name bob --add-config SCRAM-SHA-256=[password=hush-9]";
    run(OTTLA, &format!("kafka-configs {reach} --alter {user}"))?;
    let token = run(OTTLA, &format!("kafka-delegation-tokens {reach} --create --max-life-time-period -1"))?;
    let hmac = token.lines().last().and_then(|line| line.split_whitespace().nth(1)).unwrap_or_default();
    ensure!(hmac.len() > 40, "{token}");

    let bundle =
        "debug bundle --command-config client.properties --config server.properties --log-dir . --to";
    let out = run(OTTLA, &format!("{bundle} up.tar.gz"))?;
    ensure!(!out.contains("missing"), "{out}");
    let all = run("tar", "-xzOf up.tar.gz")?;
    for there in [
        "Topic: admin",
        "user-principal 'bob'",
        "kafka_server_",
        "Kafka Server started",
        "admin-0/00000000000000000000.log",
        "\ndelegation.token.secret.key=[hidden]",
        "https://[hidden]@localhost/token",
    ] {
        ensure!(all.contains(there), "no {there} in {out}");
    }
    let leaks: Vec<&str> = all.lines().filter(|line| line.contains("hush") || line.contains(hmac)).collect();
    ensure!(leaks.is_empty(), "{leaks:#?}");
    ensure!(run(OTTLA, &format!("{bundle} up.tar.gz")).is_err(), "a file that is there stays");

    node.process.0.kill()?;
    node.process.0.wait()?;
    let out = run(OTTLA, &format!("{bundle} down.tar.gz"))?;
    ensure!(out.contains("missing  cluster: ") && out.contains("node/logs/server.log"), "{out}");
    Ok(())
}

#[test]
fn a_token_opens_the_port_of_a_node_that_takes_no_password() -> Result<()> {
    let jaas =
        "KafkaServer { org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required; };";
    let more = format!(
        "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
         sasl.oauthbearer.jwks.endpoint.url=file://{STORES}/issuer.jwks\n\
         sasl.oauthbearer.token.endpoint.url=file://{STORES}/alice.jwt"
    );
    let node = Node::start(jaas, &more)?;
    let token = fs::read_to_string(format!("{STORES}/alice.jwt"))?;
    let token = token.trim();
    let (claims, signature) = token.split_at(token.rfind('.').map_or(0, |at| at + 1));
    let forged = format!("{claims}{}", "A".repeat(signature.len()));
    for header in ["accept: */*".to_owned(), format!("authorization: Bearer {forged}")] {
        let response = node.http("GET /api/overview", &header)?;
        ensure!(
            response.starts_with("HTTP/1.1 401") && response.contains("www-authenticate: Bearer"),
            "{response}"
        );
        ensure!(!response.contains("Basic"), "no password would help: {response}");
    }
    let bearer = format!("authorization: Bearer {token}");
    let welcome = node.http("POST /login", &format!("{bearer}\r\nx-ottla-console: 1"))?;
    let cookie = welcome.lines().find_map(|line| line.strip_prefix("set-")).unwrap_or_default();
    ensure!(cookie.starts_with("cookie: "), "{welcome}");
    for header in [&*bearer, cookie] {
        let response = node.http("GET /api/overview", header)?;
        ensure!(
            response.starts_with("HTTP/1.1 200") && response.contains("\"user\":\"alice\""),
            "{response}"
        );
    }
    let log = node.log();
    ensure!(log.contains("User:alice is Allowed"), "the brokers must check the user's own ACLs: {log}");
    ensure!(!log.contains(signature), "{log}");
    Ok(())
}

/// Returns the PEM text with this name among the unusual certificates or keys, as the value of a property.
fn pem(file: &str, name: &str) -> Result<String> {
    let text = fs::read_to_string(format!("{STORES}/variants/{file}"))?;
    let found = text.split("name: ").find_map(|entry| entry.strip_prefix(name)?.strip_prefix('\n'));
    Ok(found.ok_or_else(|| anyhow::anyhow!("no {name} in {file}"))?.replace('\n', "\\n"))
}

#[test]
fn a_certificate_with_an_empty_subject_has_an_empty_user_name() -> Result<()> {
    let stores = |own: &str, trusted: &str| -> Result<String> {
        Ok(format!(
            "ssl.keystore.type=PEM\nssl.keystore.key={}\nssl.keystore.certificate.chain={}\n\
             ssl.truststore.type=PEM\nssl.truststore.certificates={}{}\n",
            pem("keys.pem", own)?,
            pem("chains.pem", own)?,
            pem("chains.pem", "root")?,
            pem("chains.pem", trusted)?,
        ))
    };
    let listener =
        "listener.security.protocol.map=LOGIN:SSL,CONTROLLER:PLAINTEXT\nssl.client.auth=required\n";
    let unchecked = "ssl.endpoint.identification.algorithm=\n";
    let node = Node::start("", &format!("{listener}{unchecked}{}", stores("leaf", "rsa-ca")?))?;
    let client = node.dir.path().join("client.properties");
    fs::write(client, format!("security.protocol=SSL\n{unchecked}{}", stores("spiffe", "rsa-ca")?))?;
    let output = node.create_topic("t").output()?;
    ensure!(output.status.success(), "{output:?}\n{}", node.log());
    ensure!(node.log().contains("Principal = User: is Allowed operation = CREATE"), "{}", node.log());
    Ok(())
}
