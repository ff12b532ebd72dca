//! TLS and SASL listeners, with key stores from keytool and OpenSSL, tested with Kafka's tools, kcat and
//! Ottla's commands. Includes clients that must be rejected.

mod nodes;
mod rights;
mod silence;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::certificates::certificates;
use crate::machine::Need;
use crate::process::{self, Output, fed};
use crate::programs::until;
use crate::server::{PLAIN, SCRAM, Server, Site, System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Kcat, Need::Jdk, Need::Maven];

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
/// Hang guard for things that the node does immediately.
const SOON: Duration = Duration::from_secs(60);
/// Passwords that must never appear in a log or an error.
const SECRETS: [&str; 4] = ["bob-secret", "ann-secret", "store-secret", "wrong-secret"];

pub fn run(tally: &mut Tally, system: System) {
    let ended = all(tally, system);
    tally.note("security: the node keeps running, with no panic or secret in its log", ended);
    let ended = rights::run(tally, system);
    tally.note("security: the node with an authorizer keeps running", ended);
    tally.check("three nodes with TLS, SASL and ACLs between them survive the loss of one", || {
        nodes::lose_one([system; 3])
    });
    if system == System::Ottla {
        tally.check("the same with Apache Kafka among them", || {
            nodes::lose_one([System::Apache, system, system])
        });
    }
}

/// A node with one listener per security protocol, and its clients' files.
struct Secured {
    system: System,
    dir: PathBuf,
    internal: String,
    /// The SASL_SSL, SASL_PLAINTEXT and mutual TLS ports.
    ports: [u16; 3],
}

fn all(tally: &mut Tally, system: System) -> Result<()> {
    silence::prepare()?;
    let site = Site::fresh(&format!("it-security-{system:?}"))?;
    let ports: [u16; 3] = free_ports::<5>()?[2..].try_into().context("three more ports")?;
    let dir = site.dir.clone();
    certificates(&dir)?;
    let store = |file: &str| dir.join(file).display().to_string();
    let site = site
        .with_listeners(&[
            ("BOTH", "SASL_SSL", ports[0]),
            ("LOGIN", "SASL_PLAINTEXT", ports[1]),
            ("CERT", "SSL", ports[2]),
        ])
        .with("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
        .with("listener.name.login.sasl.enabled.mechanisms", "SCRAM-SHA-256")
        .with("listener.name.both.plain.sasl.jaas.config", format!("{PLAIN} user_ann=\"ann-secret\";"))
        .with("listener.name.both.scram-sha-256.sasl.jaas.config", format!("{SCRAM};"))
        .with("listener.name.both.scram-sha-512.sasl.jaas.config", format!("{SCRAM};"))
        .with("listener.name.login.scram-sha-256.sasl.jaas.config", format!("{SCRAM};"))
        .with("ssl.keystore.location", store("server.p12"))
        .with("ssl.keystore.password", "store-secret")
        .with("ssl.truststore.location", store("trust.jks"))
        .with("ssl.truststore.password", "store-secret")
        .with("listener.name.cert.ssl.client.auth", "required")
        .with("ssl.principal.mapping.rules", "RULE:^CN=([a-zA-Z]+),O=Acme$/$1/L")
        .with("config.providers", "file")
        .with("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider");
    let mut server = Server::start(system, &site)?;
    let node = Secured { system, dir, internal: site.bootstrap(), ports };
    tally.check("kafka-configs creates SCRAM users and describes them without secrets", || node.users());
    for whose in [System::Apache, System::Ottla] {
        let name = whose.name();
        tally.check(&format!("{name}'s console tools: SASL_SSL with SCRAM, PLAIN and a certificate"), || {
            node.consoles(whose)
        });
        tally.check(&format!("{name}'s tools: a wrong password fails with the reason"), || {
            node.wrong_password(whose)
        });
    }
    tally.check("kcat: SASL_SSL with PLAIN, and with a certificate", || node.kcat());
    tally.check("an expired, untrusted or missing client certificate is rejected", || node.certificates());
    tally.check("a certificate that matches no principal mapping rule is rejected", || node.nobody(&server));
    tally.check("a key store is replaced with a password from a config provider", || node.renewed(&server));
    tally.check("a disabled SASL mechanism is rejected with the list of enabled ones", || node.mechanism());
    tally.check("a client with the wrong security protocol is disconnected and logged", || {
        node.strangers(&server)
    });
    tally.check("10,000 stalled handshakes use little memory and do not block other clients", || {
        silence::costs_little(&node, &server)
    });
    server.ensure_healthy()?;
    let log = server.log();
    // Apache Kafka hides JAAS options in its log too.
    let shown = SECRETS.iter().find(|secret| log.contains(**secret));
    ensure!(shown.is_none(), "a secret is in the log: {shown:?}");
    Ok(())
}

impl Secured {
    fn address(&self, at: usize) -> String {
        format!("localhost:{}", self.ports[at])
    }

    /// Writes a client properties file.
    fn client(&self, name: &str, lines: &[&str]) -> Result<PathBuf> {
        let file = self.dir.join(format!("{name}.properties"));
        let trust = format!(
            "ssl.truststore.location={}\nssl.truststore.password=store-secret\ndefault.api.timeout.ms=60000\nrequest.timeout.ms=30000\n",
            self.dir.join("trust.jks").display()
        );
        fs::write(&file, trust + &lines.join("\n") + "\n")?;
        Ok(file)
    }

    fn login(&self, name: &str, protocol: &str, mechanism: &str, user: [&str; 2]) -> Result<PathBuf> {
        let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
        let jaas = format!("sasl.jaas.config={module} username=\"{}\" password=\"{}\";", user[0], user[1]);
        let (protocol, mechanism) =
            (format!("security.protocol={protocol}"), format!("sasl.mechanism={mechanism}"));
        self.client(name, &[&protocol, &mechanism, &jaas])
    }

    fn users(&self) -> Result<()> {
        // Use Kafka's tool for one credential and Ottla's for the other. Kafka accepts one mechanism per
        // request.
        for (whose, mechanism) in [(System::Apache, "SCRAM-SHA-256"), (System::Ottla, "SCRAM-SHA-512")] {
            let mut alter = whose.program("kafka-configs")?;
            alter.args(["--bootstrap-server", &self.internal, "--alter", "--entity-type", "users"]);
            alter.args(["--entity-name", "bob", "--add-config"]);
            alter.arg(format!("{mechanism}=[iterations=8192,password=bob-secret]"));
            process::checked(&mut alter, LIMIT)?;
        }
        let mut describe = System::Ottla.program("kafka-configs")?;
        describe.args(["--bootstrap-server", &self.internal, "--describe", "--entity-type", "users"]);
        let output = process::capture(describe.args(["--entity-name", "bob"]), LIMIT)?;
        // Ignore the exit status: the tool also requests quotas, separately from the credentials.
        let all = format!("{}{}", output.stdout, output.stderr);
        ensure!(!SECRETS.iter().any(|secret| all.contains(secret)), "a secret is shown:\n{all}");
        Ok(())
    }

    fn consoles(&self, whose: System) -> Result<()> {
        let certificate = self.client(
            "alice",
            &[
                "security.protocol=SSL",
                "ssl.keystore.type=PEM",
                &format!("ssl.keystore.location={}", self.dir.join("client-store.pem").display()),
            ],
        )?;
        let ways = [
            (0, self.login("bob256", "SASL_SSL", "SCRAM-SHA-256", ["bob", "bob-secret"])?),
            (0, self.login("bob512", "SASL_SSL", "SCRAM-SHA-512", ["bob", "bob-secret"])?),
            (0, self.login("ann", "SASL_SSL", "PLAIN", ["ann", "ann-secret"])?),
            (1, self.login("bob", "SASL_PLAINTEXT", "SCRAM-SHA-256", ["bob", "bob-secret"])?),
            (2, certificate),
        ];
        for (at, config) in &ways {
            let topic = format!("{whose:?}-{}", config.file_stem().unwrap_or_default().to_string_lossy());
            let address = self.address(*at);
            let mut write = whose.program("kafka-console-producer")?;
            write.args(["--bootstrap-server", &address, "--topic", &topic, "--command-config"]).arg(config);
            let sent = fed(&mut write, "one\ntwo\n", LIMIT)?;
            ensure!(sent.status.success(), "{topic}: the producer:{}", sent.tail());
            let mut read = whose.program("kafka-console-consumer")?;
            read.args(["--bootstrap-server", &address, "--topic", &topic, "--from-beginning"]);
            read.args(["--max-messages", "2", "--timeout-ms", "60000", "--command-config"]).arg(config);
            let got = process::checked(&mut read, LIMIT).with_context(|| topic.clone())?;
            ensure!(got == "one\ntwo\n", "{topic}: {got:?}");
        }
        Ok(())
    }

    fn wrong_password(&self, whose: System) -> Result<()> {
        for (mechanism, expected) in [
            ("PLAIN", "Authentication failed: Invalid username or password"),
            ("SCRAM-SHA-512", "due to invalid credentials with SASL mechanism SCRAM-SHA-512"),
        ] {
            let config = self.login("wrong", "SASL_SSL", mechanism, ["ann", "wrong-secret"])?;
            // Make a retrying client run longer than a slow JVM start, so that the two can be told apart.
            fs::write(&config, fs::read_to_string(&config)? + "default.api.timeout.ms=85000\n")?;
            let mut list = whose.program("kafka-topics")?;
            list.args(["--bootstrap-server", &self.address(0), "--list", "--command-config"]).arg(config);
            let started = Instant::now();
            let output = process::capture(&mut list, LIMIT)?;
            let all = format!("{}{}", output.stdout, output.stderr);
            ensure!(
                !output.status.success() && all.contains(expected),
                "the output lacks `{expected}`:{}",
                output.tail()
            );
            ensure!(!all.contains("wrong-secret"), "the password is shown:{}", output.tail());
            ensure!(
                started.elapsed() < Duration::from_secs(60),
                "the tool kept retrying for {:?}",
                started.elapsed()
            );
        }
        Ok(())
    }

    fn kcat(&self) -> Result<()> {
        let file = |name: &str| self.dir.join(name).display().to_string();
        let ca = format!("ssl.ca.location={}", file("ca.pem"));
        let (key, own) = (
            format!("ssl.key.location={}", file("client.key")),
            format!("ssl.certificate.location={}", file("client.pem")),
        );
        let login = [
            "security.protocol=sasl_ssl",
            "sasl.mechanisms=PLAIN",
            "sasl.username=ann",
            "sasl.password=ann-secret",
            &ca,
        ];
        let certificate = ["security.protocol=ssl", &ca, &key, &own];
        for (at, settings) in [(0, &login[..]), (2, &certificate[..])] {
            let program = || {
                let mut kcat = Command::new("kcat");
                kcat.args(["-b", &self.address(at), "-t", &format!("kcat-{at}")]);
                settings.iter().for_each(|setting| _ = kcat.args(["-X", setting]));
                kcat
            };
            let sent = fed(program().arg("-P"), "one\ntwo\n", LIMIT)?;
            ensure!(sent.status.success(), "kcat -P:{}", sent.tail());
            let got = process::checked(program().args(["-C", "-o", "beginning", "-e", "-q"]), LIMIT)?;
            ensure!(got == "one\ntwo\n", "{got:?}");
        }
        Ok(())
    }

    /// Connects with `openssl s_client` and the given certificate options, stays connected for `seconds`, and
    /// returns its output.
    fn shake(&self, own: &[&str], seconds: u32) -> Result<Output> {
        let mut client = Command::new("openssl");
        client.args(["s_client", "-connect", &self.address(2), "-CAfile", "ca.pem", "-verify_return_error"]);
        client.args(own).current_dir(&self.dir);
        let mut shell = Command::new("bash");
        let words = process::shown(&client);
        shell.args(["-c", &format!("(sleep {seconds}; echo Q) | {words}")]).current_dir(&self.dir);
        process::capture(&mut shell, LIMIT)
    }

    fn certificates(&self) -> Result<()> {
        let refused = |output: &Output| format!("{}{}", output.stdout, output.stderr).contains("alert");
        let good = self.shake(&["-cert", "client.pem", "-key", "client.key"], 1)?;
        ensure!(!refused(&good), "a good certificate is refused:{}", good.tail());
        for (what, own) in [
            ("an expired certificate", &["-cert", "late.pem", "-key", "late.key"][..]),
            ("a foreign certificate", &["-cert", "foreign.pem", "-key", "foreign.key"]),
            ("a client without a certificate", &[]),
        ] {
            // A busy node may take longer than a second to send the alert.
            let told = self.shake(own, 1)?;
            let told = if refused(&told) { told } else { self.shake(own, 15)? };
            ensure!(refused(&told), "{what} is accepted:{}", told.tail());
        }
        Ok(())
    }

    /// Lists topics with the named client certificate.
    fn lists(&self, name: &str) -> Result<Output> {
        let store = format!("ssl.keystore.location={}", self.dir.join(format!("{name}-store.pem")).display());
        let config = self.client(name, &["security.protocol=SSL", "ssl.keystore.type=PEM", &store])?;
        let mut list = System::Ottla.program("kafka-topics")?;
        list.args(["--bootstrap-server", &self.address(2), "--list", "--command-config"]).arg(config);
        process::capture(&mut list, LIMIT)
    }

    fn nobody(&self, server: &Server) -> Result<()> {
        let output = self.lists("client")?;
        ensure!(output.status.success(), "a mapped certificate is rejected:{}", output.tail());
        let output = self.lists("nobody")?;
        ensure!(!output.status.success(), "an unmapped certificate is accepted:{}", output.tail());
        // Apache Kafka logs this below the configured level.
        let named =
            || server.system == System::Apache || server.log().contains("No rules apply to CN=Nobody");
        until("named in the log", LIMIT, || Ok(named()))
    }

    /// Replaces the key store. Its password is in a file on the node's machine and never in the cluster
    /// metadata.
    fn renewed(&self, server: &Server) -> Result<()> {
        let secrets = self.dir.join("secrets.properties");
        fs::write(&secrets, "store=store-secret\nwrong=wrong-secret\n")?;
        let store = self.dir.join("renewed.p12");
        fs::copy(self.dir.join("server.p12"), &store)?;
        let alter = |key: &str| -> Result<Output> {
            let mut alter = System::Apache.program("kafka-configs")?;
            alter.args(["--bootstrap-server", &self.internal, "--alter", "--entity-type", "brokers"]);
            alter.args(["--entity-name", "1", "--add-config"]).arg(format!(
                "listener.name.cert.ssl.keystore.location={},listener.name.cert.ssl.keystore.password=${{file:{}:{key}}}",
                store.display(),
                secrets.display()
            ));
            process::capture(&mut alter, LIMIT)
        };
        let output = alter("wrong")?;
        let all = format!("{}{}", output.stdout, output.stderr);
        ensure!(
            !output.status.success() && !all.contains("wrong-secret"),
            "a wrong password:{}",
            output.tail()
        );
        let output = alter("store")?;
        ensure!(output.status.success(), "the right one:{}", output.tail());
        let output = self.lists("client")?;
        ensure!(output.status.success(), "with the new store:{}", output.tail());
        let mut describe = System::Apache.program("kafka-configs")?;
        describe.args(["--bootstrap-server", &self.internal, "--describe", "--entity-type", "brokers"]);
        let output = process::checked(describe.args(["--entity-name", "1"]), LIMIT)?;
        ensure!(output.contains("renewed.p12") && !output.contains("store-secret"), "{output}");
        ensure!(!server.log().contains("store-secret"), "the password is in the log");
        if self.system == System::Ottla { self.written_anew(&store) } else { Ok(()) }
    }

    /// Overwrites the key store file and checks that the node reloads it without any request.
    fn written_anew(&self, store: &Path) -> Result<()> {
        let mut pack = Command::new("openssl");
        pack.args(["pkcs12", "-export", "-inkey", "nobody.key", "-in", "nobody.pem", "-passout"]);
        pack.args(["pass:store-secret", "-out"]).arg(store).current_dir(&self.dir);
        process::checked(&mut pack, LIMIT)?;
        let started = Instant::now();
        loop {
            let shown = self.shake(&["-cert", "client.pem", "-key", "client.key"], 1)?;
            if shown.stdout.contains("Nobody") {
                return Ok(());
            }
            let waits = started.elapsed() < LIMIT;
            ensure!(waits, "the listener still shows its old certificate:{}", shown.tail());
        }
    }

    fn mechanism(&self) -> Result<()> {
        for whose in [System::Apache, System::Ottla] {
            let config = self.login("plain", "SASL_PLAINTEXT", "PLAIN", ["ann", "ann-secret"])?;
            let mut list = whose.program("kafka-topics")?;
            list.args(["--bootstrap-server", &self.address(1), "--list", "--command-config"]).arg(config);
            let output = process::capture(&mut list, LIMIT)?;
            let expected = "not enabled in the server, enabled mechanisms are [SCRAM-SHA-256]";
            let all = format!("{}{}", output.stdout, output.stderr);
            ensure!(
                all.contains(expected),
                "{}: the output lacks `{expected}`:{}",
                whose.name(),
                output.tail()
            );
        }
        Ok(())
    }

    fn strangers(&self, server: &Server) -> Result<()> {
        // A plaintext ApiVersions request, and the start of a TLS handshake.
        let clear = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
        let tls = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
        for (at, bytes, expected) in [
            (self.ports[0], &clear[..], "SSL handshake failed"),
            (self.ports[1], &tls[..], "invalid receive"),
        ] {
            let before = server.log().matches(expected).count();
            let mut stream = TcpStream::connect(("localhost", at))?;
            stream.set_read_timeout(Some(SOON))?;
            stream.write_all(bytes)?;
            let mut answer = Vec::new();
            let ended = stream.read_to_end(&mut answer);
            ensure!(
                ended.is_ok() || ended.is_err_and(|e| e.kind() == std::io::ErrorKind::ConnectionReset),
                "port {at} did not close the connection"
            );
            ensure!(answer.len() < 20, "port {at} answers {} bytes", answer.len());
            until(&format!("`{expected}` in the log of {:?}", self.system), SOON, || {
                Ok(server.log().matches(expected).count() > before)
            })?;
        }
        Ok(())
    }
}
