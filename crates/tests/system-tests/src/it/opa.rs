//! The Open Policy Agent authorizer with a real OPA over TLS: its decisions, and what happens when it fails.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::certificates::certificates;
use crate::install::conda_program;
use crate::machine::Need;
use crate::process::{self, KillOnDrop};
use crate::programs::{expect_failure, until};
use crate::server::{PLAIN, Server, Site, System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Micromamba];

const PACKAGE: &str = "opa=1.17.0";
const LIMIT: Duration = Duration::from_secs(90);
const DENIED: &str = "Authorization failed";

/// Ann owns the names that start with `ann-`. Two other names get no Boolean decision.
const POLICY: &str = r#"package kafka.authz

resource := input.action.resourcePattern

default allow := false

allow if {
	input.requestContext.principal == {"principalType": "User", "name": "ann"}
	input.requestContext.clientAddress in {"/127.0.0.1", "/0:0:0:0:0:0:0:1"}
	is_number(input.requestContext.header.name.requestApiKey)
	is_anns
}

is_anns if startswith(resource.name, "ann-")

# An idempotent producer must be allowed to write to some topic.
is_anns if [resource.patternType, input.action.operation] == ["PREFIXED", "WRITE"]

allow := "yes" if resource.name == "text"

allow := true if resource.name == "conflict"

allow := false if resource.name == "conflict"
"#;

pub fn run(tally: &mut Tally, _: System) {
    let ended = all(tally);
    tally.note("opa: the node keeps running", ended);
}

/// A node whose listener `LOGIN` knows Ann, and the files of its OPA.
struct Setup {
    site: Site,
    program: PathBuf,
    login_port: u16,
    opa_port: u16,
}

fn all(tally: &mut Tally) -> Result<()> {
    let program = conda_program("opa", PACKAGE)?;
    let site = Site::fresh("it-opa")?;
    let [_, _, login_port, opa_port] = free_ports::<4>()?;
    certificates(&site.dir)?;
    fs::write(site.dir.join("policy.rego"), POLICY)?;
    let jaas = format!("sasl.jaas.config={PLAIN} username=\"ann\" password=\"a\";");
    fs::write(
        site.dir.join("ann.properties"),
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{jaas}\n"),
    )?;
    let trust = site.dir.join("trust.jks").display().to_string();
    let site = site
        .with_listeners(&[("LOGIN", "SASL_PLAINTEXT", login_port)])
        .with("sasl.enabled.mechanisms", "PLAIN")
        .with("listener.name.login.plain.sasl.jaas.config", format!("{PLAIN} user_ann=\"a\";"))
        .with("authorizer.class.name", "org.openpolicyagent.kafka.OpaAuthorizer")
        .with("opa.authorizer.url", format!("https://localhost:{opa_port}/v1/data/kafka/authz/allow"))
        .with("opa.authorizer.truststore.path", trust)
        .with("opa.authorizer.truststore.type", "JKS")
        .with("opa.authorizer.truststore.password", "store-secret")
        .with("allow.everyone.if.no.acl.found", "true")
        .with("super.users", "User:ANONYMOUS");
    let mut server = Server::start(System::Ottla, &site)?;
    let setup = Setup { site, program, login_port, opa_port };
    tally.check("the node starts without OPA, and denies everything", || setup.is_denied("ann-early"));
    let opa = setup.start_opa()?;
    tally.check("Java clients may do what the policy allows, and nothing else", || setup.clients());
    tally.check("a result that is not Boolean, and an evaluation error, deny", || {
        ["text", "conflict"].into_iter().try_for_each(|topic| setup.is_denied(topic))?;
        let reasons = ["neither true nor false", "HTTP status 500"];
        until("both reasons are logged", LIMIT, || Ok(reasons.iter().all(|it| server.log().contains(it))))
    });
    tally.check("a frozen OPA denies what is not cached, until it thaws", || {
        ensure!(process::signal(opa.0.id(), "STOP"), "OPA has exited");
        let frozen = setup.is_denied("ann-frozen").and_then(|()| setup.write(System::Ottla));
        process::signal(opa.0.id(), "CONT");
        frozen?;
        process::checked(&mut setup.create("ann-frozen")?, LIMIT).map(drop)
    });
    drop(opa);
    tally.check("a stopped OPA denies what is not cached, until it is back", || {
        setup.is_denied("ann-stopped")?;
        setup.write(System::Ottla)?;
        let _opa = setup.start_opa()?;
        process::checked(&mut setup.create("ann-stopped")?, LIMIT).map(drop)
    });
    server.ensure_healthy()
}

impl Setup {
    fn start_opa(&self) -> Result<KillOnDrop> {
        let mut command = Command::new(&self.program);
        command.args([
            "run",
            "--server",
            "--skip-version-check",
            "--addr",
            &format!("127.0.0.1:{}", self.opa_port),
        ]);
        command.args(["--tls-cert-file", "curve.pem", "--tls-private-key-file", "curve.key", "policy.rego"]);
        process::log_to(command.current_dir(&self.site.dir), &self.site.dir.join("opa.log"))?;
        let opa = KillOnDrop(command.spawn()?);
        until("OPA listens", LIMIT, || Ok(TcpStream::connect(("127.0.0.1", self.opa_port)).is_ok()))?;
        Ok(opa)
    }

    /// Returns a tool that connects as Ann.
    fn tool(&self, whose: System, name: &str) -> Result<Command> {
        let mut tool = whose.program(name)?;
        tool.args(["--bootstrap-server", &format!("localhost:{}", self.login_port), "--command-config"]);
        tool.arg(self.site.dir.join("ann.properties"));
        Ok(tool)
    }

    fn create(&self, topic: &str) -> Result<Command> {
        let mut create = self.tool(System::Ottla, "kafka-topics")?;
        create.args(["--create", "--topic", topic]);
        Ok(create)
    }

    fn is_denied(&self, topic: &str) -> Result<()> {
        expect_failure(&mut self.create(topic)?, &[DENIED])
    }

    fn write(&self, whose: System) -> Result<()> {
        let mut write = self.tool(whose, "kafka-console-producer")?;
        let sent = process::fed(write.args(["--topic", "ann-orders"]), "one\n", LIMIT)?;
        ensure!(sent.status.success() && !sent.stderr.contains("uthoriz"), "the producer:{}", sent.tail());
        Ok(())
    }

    fn clients(&self) -> Result<()> {
        process::checked(&mut self.create("ann-orders")?, LIMIT)?;
        self.is_denied("bob-orders")?;
        let mut create = System::Ottla.program("kafka-topics")?;
        create.args(["--bootstrap-server", &self.site.bootstrap(), "--create", "--topic", "bob-orders"]);
        process::checked(&mut create, LIMIT)?;
        let listed = process::checked(self.tool(System::Ottla, "kafka-topics")?.arg("--list"), LIMIT)?;
        ensure!(listed.trim() == "ann-orders", "Ann sees {listed}");
        self.write(System::Apache)?;
        self.write(System::Ottla)?;
        let mut read = self.tool(System::Apache, "kafka-console-consumer")?;
        read.args(["--include", ".*-orders", "--group", "ann-readers", "--from-beginning"]);
        let got = process::checked(read.args(["--max-messages", "2", "--timeout-ms", "60000"]), LIMIT)?;
        ensure!(got == "one\none\n", "{got:?}");
        Ok(())
    }
}
