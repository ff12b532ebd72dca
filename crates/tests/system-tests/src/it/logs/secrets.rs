//! Sends every kind of secret, and marked records, to a node that logs everything, and searches its log.

use std::fs;
use std::io::{Read as _, Write as _};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::node::{LIMIT, Node, logs, object_in, site, succeeded};
use crate::frame;
use crate::process::{self, Output};
use crate::server::{PLAIN, SCRAM, System, free_ports};

/// The start of every password and of every record key, value and header.
const MARK: &str = "Zq7secret";
/// Requests that carry secrets or records, or whose responses do. The SASL exchange at the start of a connection
/// is not in the request log; the line about a failed authentication shows that it was covered.
const APIS: [&str; 10] = [
    "ALTER_USER_SCRAM_CREDENTIALS",
    "INCREMENTAL_ALTER_CONFIGS",
    "DESCRIBE_CONFIGS",
    "CREATE_DELEGATION_TOKEN",
    "DESCRIBE_DELEGATION_TOKEN",
    "RENEW_DELEGATION_TOKEN",
    "EXPIRE_DELEGATION_TOKEN",
    "PRODUCE",
    "FETCH",
    "SHARE_FETCH",
];

struct Secured {
    node: Node,
    /// The address of the SASL_SSL listener.
    address: String,
    ops_port: u16,
}

pub(super) fn never_logged() -> Result<()> {
    let mut secured = Secured::start()?;
    let node = &secured.node;
    let everything: Vec<String> = node.levels()?.keys().map(|logger| format!("{logger}=TRACE")).collect();
    node.set(&everything.join(","))?;
    secured.users()?;
    let hmac = secured.tokens()?;
    secured.records()?;
    secured.configs()?;
    let basic = secured.console()?;
    secured.node.stop()?;

    let (dir, output) = (&secured.node.site.dir, secured.node.output());
    let key = fs::read_to_string(dir.join("key.pem"))?;
    let mut secrets = spellings(MARK.as_bytes());
    secrets.extend(spellings(&STANDARD.decode(&hmac)?));
    secrets.extend([basic, key.lines().nth(2).context("a short private key")?.to_owned()]);
    for log in [&output, &fs::read_to_string(logs(&secured.node.site).join("server.log"))?] {
        let log = log.to_lowercase();
        for secret in &secrets {
            let leak = log.lines().find(|line| line.contains(&secret.to_lowercase()));
            ensure!(leak.is_none(), "`{secret}` is in the log: {}", leak.unwrap_or_default());
        }
    }
    // The search means something only if the log covers those requests and failures.
    ensure!(!output.contains("log lines because"), "lines were dropped");
    for text in ["Failed authentication", "rejected a dynamic configuration change", "cannot read [hidden]"] {
        ensure!(output.contains(text), "the log lacks `{text}`");
    }
    let objects = |logger: &str| -> Result<Vec<serde_json::Value>> {
        output.lines().filter(|line| line.ends_with(&format!("}} ({logger})"))).map(object_in).collect()
    };
    let requests = objects("kafka.request.logger")?;
    for api in APIS {
        let is_logged = requests.iter().any(|it| it["requestHeader"]["requestApiKeyName"] == api);
        ensure!(is_logged, "the request log lacks {api}");
    }
    let slow = objects("ottla.slow.request.logger")?;
    ensure!(!slow.is_empty(), "no request is logged as slow");
    for request in slow {
        let phases = ["requestQueue", "local", "remote", "responseQueue", "send"];
        let has_phases = phases.iter().all(|phase| request[format!("{phase}TimeMs")].is_number());
        ensure!(has_phases && request["totalTimeMs"].as_f64() >= Some(1.0), "a slow request: {request}");
    }
    Ok(())
}

/// Returns the ways in which a log could show the start of these bytes: as text, in hexadecimal, as a list of
/// numbers, and in Base64 at each alignment.
fn spellings(secret: &[u8]) -> Vec<String> {
    let secret = &secret[..secret.len().min(12)];
    let numbers: Vec<String> = secret.iter().map(u8::to_string).collect();
    let hex = secret.iter().map(|byte| format!("{byte:02x}")).collect();
    let base64 = (0..3).map(|skipped| STANDARD.encode(&secret[skipped..skipped + 6]));
    let text = String::from_utf8(secret.to_vec()).ok();
    [hex, numbers.join(","), numbers.join(", ")].into_iter().chain(text).chain(base64).collect()
}

impl Secured {
    fn start() -> Result<Secured> {
        let site = site("secrets")?;
        let script = format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -days 2 -subj /CN=Authority
             openssl req -newkey rsa:2048 -nodes -keyout key.pem -out node.csr -subj /CN=node
             echo subjectAltName=DNS:localhost >names
             openssl x509 -req -in node.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile names -out node.pem
             openssl pkcs12 -export -inkey key.pem -in node.pem -out node.p12 -passout pass:{MARK}-store
             echo value={MARK}-provided >provided.properties"
        );
        process::checked(Command::new("sh").args(["-ec", &script]).current_dir(&site.dir), LIMIT)?;
        let taken = [site.port, site.controller_port];
        let mut ports = free_ports::<4>()?.into_iter().filter(|port| !taken.contains(port));
        let (port, ops_port) = ports.next().zip(ports.next()).context("two more ports")?;
        let site = site
            .with_listeners(&[("SECURE", "SASL_SSL", port)])
            .with("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256")
            .with("listener.name.secure.plain.sasl.jaas.config", format!("{PLAIN} user_ann=\"{MARK}-ann\";"))
            .with("listener.name.secure.scram-sha-256.sasl.jaas.config", format!("{SCRAM};"))
            .with("ssl.keystore.location", "node.p12")
            .with("ssl.keystore.password", format!("{MARK}-store"))
            .with("ssl.key.password", format!("{MARK}-store"))
            .with("ssl.keystore.pasword", format!("{MARK}-misspelled"))
            .with("delegation.token.secret.key", format!("{MARK}-tokens"))
            .with("config.providers", "file")
            .with("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider")
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("allow.everyone.if.no.acl.found", "true")
            .with("share.coordinator.state.topic.replication.factor", "1")
            .with("share.coordinator.state.topic.min.isr", "1")
            .with("ottla.ops.listener", format!("127.0.0.1:{ops_port}"))
            .with("ottla.slow.request.ms", "1");
        let variables =
            [("KAFKA_LOG4J_ROOT_LOGLEVEL", "TRACE"), ("KAFKA_LOG4J_LOGGERS", "kafka.request.logger=TRACE")];
        let node = Node::start(site, &variables)?;
        Ok(Secured { node, address: format!("localhost:{port}"), ops_port })
    }

    /// Writes the client configuration `NAME.properties`.
    fn client(&self, name: &str, mechanism: &str, user: &str, password: &str) -> Result<()> {
        let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
        let token = if name == "token" { " tokenauth=\"true\"" } else { "" };
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n\
             sasl.mechanism={mechanism}\nsasl.jaas.config={module} username=\"{user}\" password=\"{password}\"{token};\n"
        );
        Ok(fs::write(self.node.site.dir.join(format!("{name}.properties")), text)?)
    }

    /// Runs a tool as `client`. `line` is its name and its arguments, separated by spaces.
    fn tool(&self, client: &str, line: &str, input: &str) -> Result<Output> {
        let (name, arguments) = line.split_once(' ').context("a tool and its arguments")?;
        let mut tool = System::Ottla.program(name)?;
        tool.args(["--bootstrap-server", &self.address, "--command-config", &format!("{client}.properties")]);
        process::fed(tool.args(arguments.split(' ')).current_dir(&self.node.site.dir), input, LIMIT)
    }

    fn run(&self, client: &str, line: &str) -> Result<String> {
        succeeded(self.tool(client, line, "")?).with_context(|| line.to_owned())
    }

    /// Runs a tool until it succeeds, because a new credential reaches the listener a moment after its creation.
    fn wait_for_login(&self, client: &str) -> Result<()> {
        crate::programs::until(client, LIMIT, || self.run(client, "kafka-topics --list").map(|_| true))
    }

    fn users(&self) -> Result<()> {
        self.client("ann", "PLAIN", "ann", &format!("{MARK}-ann"))?;
        self.client("bob", "SCRAM-SHA-256", "bob", &format!("{MARK}-bob"))?;
        self.run(
            "ann",
            &format!("kafka-configs --alter --user bob --add-config SCRAM-SHA-256=[password={MARK}-bob]"),
        )?;
        self.wait_for_login("bob")?;
        for (mechanism, user) in [("PLAIN", "ann"), ("SCRAM-SHA-256", "bob")] {
            self.client("wrong", mechanism, user, &format!("{MARK}-wrong"))?;
            let output = self.tool("wrong", "kafka-topics --list", "")?;
            ensure!(!output.status.success(), "a wrong {mechanism} password is accepted");
        }
        Ok(())
    }

    /// Creates, uses, renews and expires a delegation token. Returns its HMAC in Base64.
    fn tokens(&self) -> Result<String> {
        let created = self.run("bob", "kafka-delegation-tokens --create --max-life-time-period -1")?;
        let mut words = created.trim_end().lines().last().unwrap_or_default().split_whitespace();
        let (id, hmac) = words.next().zip(words.next()).with_context(|| created.clone())?;
        self.client("token", "SCRAM-SHA-256", id, hmac)?;
        self.wait_for_login("token")?;
        ensure!(self.run("bob", "kafka-delegation-tokens --describe")?.contains(hmac), "no token is listed");
        self.run("bob", &format!("kafka-delegation-tokens --renew --renew-time-period -1 --hmac {hmac}"))?;
        self.run("bob", &format!("kafka-delegation-tokens --expire --expiry-time-period -1 --hmac {hmac}"))?;
        Ok(hmac.to_owned())
    }

    fn records(&self) -> Result<()> {
        self.run("ann", "kafka-topics --create --topic marked --config cleanup.policy=compact")?;
        self.run(
            "ann",
            "kafka-configs --alter --group shared --add-config share.auto.offset.reset=earliest",
        )?;
        let produce = "kafka-console-producer --topic marked --sync";
        let parsed =
            format!("{produce} --reader-property parse.key=true --reader-property parse.headers=true");
        let record = format!("{MARK}-name:{MARK}-header\t{MARK}-key\t{MARK}-value\n");
        succeeded(self.tool("bob", &parsed, &record)?)?;
        // A compacted topic rejects a record without a key.
        let output = self.tool("bob", produce, &format!("{MARK}-rejected\n"))?;
        ensure!(output.stderr.contains("InvalidRecord"), "a record without a key:{}", output.tail());
        for consumer in ["console-consumer --from-beginning", "console-share-consumer --group shared"] {
            let read = self.run("bob", &format!("kafka-{consumer} --topic marked --max-messages 1"))?;
            ensure!(read == format!("{MARK}-value\n"), "{consumer} read {read:?}");
        }
        Ok(())
    }

    fn configs(&self) -> Result<()> {
        let alter = |value: &str| {
            fs::write(self.node.site.dir.join("change.properties"), value)?;
            self.tool("ann", "kafka-configs --alter --broker 1 --add-config-file change.properties", "")
        };
        let provided = "${file:provided.properties:value}";
        for rejected in [
            format!("ssl.keystore.password={MARK}-wrong"),
            format!("ssl.keystore.password={provided}"),
            format!("ssl.keystore.location={provided}"),
            format!("ssl.keystore.type={provided}"),
            format!("ssl.enabled.protocols={provided}"),
            format!("plain.sasl.jaas.config={PLAIN} user_ann=\"{MARK}-unterminated"),
        ] {
            let output = alter(&format!("listener.name.secure.{rejected}"))?;
            ensure!(output.stderr.contains("InvalidRequestException"), "{rejected}:{}", output.tail());
        }
        succeeded(alter(&format!(
            "listener.name.secure.ssl.keystore.password={MARK}-store\ncustom.password={MARK}-custom\n\
             listener.name.secure.plain.sasl.jaas.config={PLAIN} user_ann=\"{MARK}-ann\" user_eve=\"{MARK}-eve\";"
        ))?)?;
        self.run("ann", "kafka-configs --describe --all --broker 1").map(drop)
    }

    /// Sends a password to the operations port. Returns the credentials as the header spells them.
    fn console(&self) -> Result<String> {
        let (port, basic) = (self.ops_port, STANDARD.encode(format!("ann:{MARK}-console")));
        let mut stream = frame::connect(port, LIMIT)?;
        write!(
            stream,
            "GET /metrics HTTP/1.1\r\nHost: localhost:{port}\r\nAuthorization: Basic {basic}\r\n\
             Connection: close\r\n\r\n"
        )?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        ensure!(response.starts_with(b"HTTP/1.1 "), "the operations port did not respond");
        Ok(basic)
    }
}
