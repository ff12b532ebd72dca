//! The schema registry's port: TLS, passwords, tokens, client certificates, ACLs, browsers and limits.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::revocation::CERTIFICATES;
use super::{LIMIT, run_ok};
use crate::issuer::{self, Key, now};
use crate::programs::{Program, expect_failure, until};
use crate::server::{PLAIN, Server, Site, System, free_ports};
use crate::tally::Tally;

const LISTENER: &str = "ottla.schema.registry.listener";
const SECURITY: &str = "ottla.schema.registry.security.listener.name";
const JSON: &str = "Content-Type: application/vnd.schemaregistry.v1+json";
const SCHEMA: &str = r#"{"schema":"\"long\""}"#;
const TYPES: &str = "GET /schemas/types";

pub fn run(tally: &mut Tally, _: System) {
    let ended = all(tally);
    tally.note("registry-security: the nodes keep running, and log no secret", ended);
}

/// A node with the listeners PLAINTEXT (for a super user), LOGIN (SASL), SECURE (SASL over TLS) and CERT (mTLS).
struct Setup {
    site: Site,
    port: u16,
    key: Key,
}

fn all(tally: &mut Tally) -> Result<()> {
    let setup = Setup::new()?;
    tally.check(
        "settings that would expose the registry, a mistyped key and a taken port stop the start",
        || setup.mistakes(),
    );
    setup.with_node("LOGIN", || {
        tally.check(
            "PLAIN and SCRAM passwords are checked, also after a change on an open connection",
            || setup.passwords(),
        );
        tally
            .check("a token needs a valid signature and audience, and expires on an open connection", || {
                setup.tokens()
            });
        tally.check("a topic's subjects follow its ACLs, and everything else those of the cluster", || {
            setup.acls()
        });
        tally.check("a web page can neither write nor read under a foreign name", || setup.browsers());
        tally.check("headers, bodies and connections are limited", || setup.limits());
    })?;
    setup.with_node("SECURE", || {
        tally.check("with SASL_SSL, only HTTPS with a password is served", || setup.tls())
    })?;
    setup.with_node("CERT", || {
        tally.check("a certificate names the principal until it is revoked", || setup.certificates())
    })
}

/// A keep-alive connection without TLS.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn write(&mut self, text: &str) -> Result<()> {
        Ok(self.0.get_mut().write_all(text.as_bytes())?)
    }

    /// Returns the status, and the headers and body.
    fn read(&mut self) -> Result<(u16, String)> {
        let mut text = String::new();
        while !text.ends_with("\r\n\r\n") {
            ensure!(self.0.read_line(&mut text)? > 0, "the connection was closed after '{text}'");
        }
        let length =
            text.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap_or("0").parse()?;
        self.0.by_ref().take(length).read_to_string(&mut text)?;
        Ok((text.split(' ').nth(1).context("a status")?.parse()?, text))
    }

    /// `headers` are lines. The Host is that of a Service, unless they have one.
    fn send(&mut self, request: &str, headers: &[&str], body: &str) -> Result<(u16, String)> {
        let host =
            Some("Host: registry.example").filter(|_| !headers.iter().any(|it| it.starts_with("Host")));
        let lines = headers.iter().copied().chain(host).chain(Some(JSON).filter(|_| !body.is_empty()));
        let lines: String = lines.flat_map(|line| [line, "\r\n"]).collect();
        self.write(&format!("{request} HTTP/1.1\r\n{lines}Content-Length: {}\r\n\r\n{body}", body.len()))?;
        self.read()
    }

    fn status(&mut self, header: &str) -> Result<u16> {
        Ok(self.send(TYPES, &[header], "")?.0)
    }
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

fn user(name: &str) -> String {
    basic(name, &format!("{name}-secret"))
}

impl Setup {
    fn new() -> Result<Setup> {
        let mut site = Site::fresh("it-registry-security")?;
        let (issuer_port, key) = issuer::serve(&site.dir)?;
        let [plain, quorum, login, secure, cert, port] = free_ports()?;
        (site.port, site.controller_port) = (plain, quorum);
        let dir = site.dir.clone();
        run_ok(Command::new("bash").args(["-c", CERTIFICATES]).current_dir(&dir))?;
        let path = |file: &str| dir.join(file).display().to_string();
        fs::copy(path("no-mallory.crl"), path("current.crl"))?;
        let users =
            ["admin", "alice", "bob", "carol"].map(|name| format!(" user_{name}=\"{name}-secret\"")).concat();
        let site = site
            .with_listeners(&[
                ("LOGIN", "SASL_PLAINTEXT", login),
                ("SECURE", "SASL_SSL", secure),
                ("CERT", "SSL", cert),
            ])
            .with("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER")
            .with("listener.name.login.plain.sasl.jaas.config", format!("{PLAIN}{users};"))
            .with("listener.name.secure.plain.sasl.jaas.config", format!("{PLAIN}{users};"))
            .with("sasl.oauthbearer.jwks.endpoint.url", format!("http://localhost:{issuer_port}/keys"))
            .with("sasl.oauthbearer.expected.audience", "kafka")
            .with("sasl.oauthbearer.expected.issuer", "judge")
            .with("sasl.oauthbearer.clock.skew.seconds", "0")
            .with("ssl.keystore.type", "PEM")
            .with("ssl.keystore.location", path("node.pem"))
            .with("ssl.truststore.type", "PEM")
            .with("ssl.truststore.location", path("ca.pem"))
            .with("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/")
            .with("listener.name.cert.ssl.client.auth", "required")
            .with("listener.name.cert.ottla.ssl.crl.location", path("current.crl"))
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("super.users", "User:ANONYMOUS;User:admin")
            .with("ottla.schema.registry.max.connections", "16")
            .with(LISTENER, format!("localhost:{port}"));
        Ok(Setup { site, port, key })
    }

    /// Runs `checks` while the registry has the security of `listener`. The node keeps its data.
    fn with_node(&self, listener: &str, checks: impl FnOnce()) -> Result<()> {
        let mut server = Server::start(System::Ottla, &self.site.clone().with(SECURITY, listener))?;
        checks();
        server.ensure_healthy()?;
        let log = server.log();
        ensure!(!log.contains("-secret") && !log.contains("eyJ"), "a password or a token is in the log");
        server.stop().map(drop)
    }

    fn connect(&self) -> Result<Connection> {
        let stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.set_read_timeout(Some(LIMIT))?;
        Ok(Connection(BufReader::new(stream)))
    }

    /// Waits until a request gets `status`, because ACLs and schemas are loaded in the background. Returns the response.
    fn expect(&self, status: u16, name: &str, request: &str, body: &str) -> Result<String> {
        let mut response = (0, String::new());
        let waited = until(&format!("{name}: {request} gets status {status}"), LIMIT, || {
            response = self.connect()?.send(request, &[&user(name)], body)?;
            Ok(response.0 == status || response.0 == 200)
        });
        ensure!(
            waited.is_ok() && response.0 == status,
            "{name}: {request}: expected {status}, got {}",
            response.1
        );
        Ok(response.1)
    }

    /// Runs one of Ottla's Kafka tools as a super user.
    fn tool(&self, name: &str, words: &str) -> Result<()> {
        let mut tool = System::Ottla.program(name)?;
        run_ok(tool.args(["--bootstrap-server", &self.site.bootstrap()]).args(words.split(' '))).map(drop)
    }

    fn allow(&self, name: &str, words: &str) -> Result<()> {
        self.tool("kafka-acls", &format!("--add --allow-principal User:{name} {words}"))
    }

    /// Returns the status of a request over TLS.
    fn curl(&self, path: &str, words: &str) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "-o", "response", "-w", "%{http_code}", "--cacert", "ca.pem"]);
        curl.args(words.split_whitespace()).arg(format!("https://localhost:{}{path}", self.port));
        run_ok(curl.current_dir(&self.site.dir))
    }

    fn mistakes(&self) -> Result<()> {
        let fails = |site: Site, words: &[&str]| {
            site.format(System::Ottla)?;
            expect_failure(System::Ottla.server(&[])?.arg(site.properties()).current_dir(&site.dir), words)
        };
        let login = || self.site.clone().with(SECURITY, "LOGIN");
        fails(self.site.clone(), &[SECURITY, "is missing"])?;
        fails(login().with(LISTENER, format!("0.0.0.0:{}", self.port)), &["clear text"])?;
        fails(login().with("ottla.schema.registry.topik", "other"), &["ottla.schema.registry.topic"])?;
        let mut unsigned = login().with("listener.name.login.sasl.enabled.mechanisms", "OAUTHBEARER");
        unsigned.settings.retain(|(key, _)| !key.starts_with("sasl.oauthbearer."));
        fails(unsigned, &["no mechanism"])?;
        let _taken = TcpListener::bind(("127.0.0.1", self.port))?;
        fails(login(), &[LISTENER, &self.port.to_string()])
    }

    fn passwords(&self) -> Result<()> {
        let mut connection = self.connect()?;
        let (status, text) = connection.send(TYPES, &[], "")?;
        ensure!(
            status == 401 && text.contains("www-authenticate: Basic") && text.contains("error_code"),
            "{text}"
        );
        ensure!(connection.status(&user("alice"))? == 200, "a PLAIN password is rejected");
        let malformed =
            ["Authorization: Basic !", "Authorization: Digest a", "X-Other: 1"].map(str::to_owned);
        for wrong in
            [basic("alice", "bob-secret"), basic("alice", ""), user("nobody")].iter().chain(&malformed)
        {
            ensure!(connection.status(wrong)? == 401, "{wrong} is accepted after a valid request");
        }
        let alter = |words: &str| {
            self.tool("kafka-configs", &format!("--alter --entity-type users --entity-name dave {words}"))
        };
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let mut becomes = |status: u16, password: &str| {
                until(&format!("{mechanism}: status {status}"), LIMIT, || {
                    Ok(connection.status(&basic("dave", password))? == status)
                })
            };
            alter(&format!("--add-config {mechanism}=[password=old-secret]"))?;
            becomes(200, "old-secret")?;
            alter(&format!("--add-config {mechanism}=[password=new-secret]"))?;
            becomes(401, "old-secret")?;
            becomes(200, "new-secret")?;
            alter(&format!("--delete-config {mechanism}"))?;
            becomes(401, "new-secret")?;
        }
        Ok(())
    }

    fn tokens(&self) -> Result<()> {
        let head = json!({"alg": "RS256", "kid": "judge"});
        let header = |key: &Key, claims| {
            key.token(&head, &claims).map(|token| format!("Authorization: Bearer {token}"))
        };
        let forger = Key::new(self.site.dir.join("forger.pem"))?;
        let wrong = [header(&forger, json!({}))?, header(&self.key, json!({"aud": "others"}))?];
        let (valid, mut connection) = (header(&self.key, json!({"sub": "erin"}))?, self.connect()?);
        until("a valid token is accepted", LIMIT, || Ok(connection.status(&valid)? == 200))?;
        for wrong in wrong {
            ensure!(connection.status(&wrong)? == 401, "an invalid token is accepted");
        }
        until("the token's subject is the principal", LIMIT, || {
            connection.send("POST /subjects/erin-value/versions", &[&valid], SCHEMA)?;
            Ok(self.site.log().contains("User:erin is Denied"))
        })?;
        let mut brief = String::new();
        until("a short-lived token is accepted", LIMIT, || {
            brief = header(&self.key, json!({"exp": now() + 2}))?;
            Ok(connection.status(&brief)? == 200)
        })?;
        until("the token expires", LIMIT, || Ok(connection.status(&brief)? == 401))
    }

    fn acls(&self) -> Result<()> {
        let [orders, other, shared] =
            ["orders-value", "other-value", "shared"].map(|it| format!("POST /subjects/{it}/versions"));
        self.expect(403, "alice", &orders, SCHEMA)?;
        self.allow("alice", "--operation Write --topic orders")?;
        self.allow("bob", "--operation Read --topic orders")?;
        self.allow("carol", "--operation Describe --operation Alter --cluster")?;
        self.expect(200, "carol", &shared, r#"{"schema":"\"int\""}"#)?;
        self.expect(200, "alice", &orders, SCHEMA)?;
        self.expect(200, "admin", &other, r#"{"schema":"\"string\""}"#)?;
        for name in ["alice", "bob"] {
            self.expect(200, name, "GET /schemas/ids/2", "")?;
            let listed = self.expect(200, name, "GET /subjects", "")?;
            ensure!(listed.ends_with(r#"["orders-value"]"#), "{name} lists {listed}");
            let hidden = self.connect()?.send("GET /schemas/ids/3", &[&user(name)], "")?;
            ensure!(matches!(hidden.0, 403 | 404), "{name} gets {}", hidden.1);
        }
        let level = r#"{"compatibility":"NONE"}"#;
        for (name, request, body) in [
            ("bob", &*orders, r#"{"schema":"\"double\""}"#),
            ("alice", &other, SCHEMA),
            ("alice", &shared, SCHEMA),
            ("alice", "POST /subjects/:.test:orders-value/versions", SCHEMA),
            ("alice", "DELETE /subjects/orders-value", ""),
            ("alice", "PUT /config/orders-value", level),
            ("carol", "GET /subjects/orders-value/versions/1", ""),
            ("carol", "PUT /config", level),
        ] {
            self.expect(403, name, request, body)?;
        }
        self.allow("bob", "--operation AlterConfigs --operation Delete --topic other")?;
        self.expect(200, "bob", "PUT /config/other-value", level)?;
        self.expect(200, "bob", "DELETE /subjects/other-value", "")?;
        let (mut open, bob) = (self.connect()?, user("bob"));
        let mut reads =
            || Ok::<_, anyhow::Error>(open.send("GET /subjects/orders-value/versions/1", &[&bob], "")?.0);
        ensure!(reads()? == 200, "bob cannot read");
        self.tool("kafka-acls", "--add --deny-principal User:bob --operation Read --topic orders")?;
        until("a new ACL applies to an open connection", LIMIT, || Ok(reads()? == 403))
    }

    fn browsers(&self) -> Result<()> {
        let (admin, register) = (user("admin"), "POST /subjects/page/versions");
        for (status, request, headers, body) in [
            (403, register, ["Host: localhost", "Origin: http://page.example"], SCHEMA),
            (403, "OPTIONS /subjects/page/versions", ["Host: localhost", "Origin: http://page.example"], ""),
            (403, TYPES, ["Host: page.example", "Accept-Language: en"], ""),
            (200, TYPES, ["Host: localhost", "Accept-Language: en"], ""),
        ] {
            let (got, text) = self.connect()?.send(request, &[headers[0], headers[1], &admin], body)?;
            ensure!(got == status && !text.contains("access-control"), "{request} with {headers:?}: {text}");
        }
        self.expect(404, "admin", "GET /subjects/page/versions", "").map(drop)
    }

    fn limits(&self) -> Result<()> {
        let start = format!(
            "POST /subjects/large/versions HTTP/1.1\r\nHost: localhost\r\n{JSON}\r\n{}\r\n",
            user("admin")
        );
        let mut connection = self.connect()?;
        connection.write(&format!("{start}Content-Length: 9000000\r\n\r\n"))?;
        ensure!(connection.read()?.0 == 413, "a large body is accepted");
        // The node may reset the connection before its response is read.
        let endless = self.connect()?.status(&format!("X-Padding: {}", "x".repeat(200_000)));
        ensure!(endless.is_err() || endless? == 431, "large headers are accepted");
        let padded = format!("{SCHEMA}{}", " ".repeat(1 << 20));
        self.expect(200, "admin", "POST /subjects/large/versions", &padded)?;

        let mut idle = (0..40).map(|_| self.connect()).collect::<Result<Vec<_>>>()?;
        ensure!(self.connect()?.status(&user("admin"))? == 200, "idle connections lock a client out");
        ensure!(idle[0].read().is_err(), "the oldest idle connection got a response");
        until("the limit is logged", LIMIT, || Ok(self.site.log().contains("max.connections is 16")))
    }

    fn tls(&self) -> Result<()> {
        ensure!(self.curl("/schemas/types", "-u alice:alice-secret")? == "200", "a password is rejected");
        for words in ["", "-u alice:wrong", "--cert alice.pem"] {
            ensure!(self.curl("/schemas/types", words)? == "401", "'{words}' is accepted");
        }
        let (status, _) = self.connect()?.send(TYPES, &[&user("alice")], "")?;
        ensure!(status == 400, "plain HTTP gets status {status}");
        Ok(())
    }

    fn certificates(&self) -> Result<()> {
        let (dir, mode) = (&self.site.dir, "/mode/certified-value?defaultToGlobal=true");
        self.allow("alice", "--operation DescribeConfigs --topic certified")?;
        until("alice is allowed", LIMIT, || Ok(self.curl(mode, "--cert alice.pem")? == "200"))?;
        ensure!(self.curl(mode, "--cert bob.pem -u admin:admin-secret")? == "403", "bob is allowed");
        for words in ["", "--cert mallory.pem"] {
            ensure!(self.curl("/schemas/types", words).is_err(), "the handshake with '{words}' succeeds");
        }
        let mut client = Command::new("openssl");
        client.args([
            "s_client",
            "-connect",
            &format!("localhost:{}", self.port),
            "-CAfile",
            "ca.pem",
            "-cert",
            "bob.pem",
        ]);
        client.current_dir(dir);
        let mut bob = Program::start(dir, "bob", client)?;
        until("the handshake is complete", LIMIT, || Ok(bob.output().contains("Verify return code: 0")))?;
        fs::copy(dir.join("no-bob.crl"), dir.join("current.crl"))?;
        until("the revocation is logged", LIMIT, || Ok(self.site.log().contains("'CN=bob': it is revoked")))?;
        until("bob's connection is closed", LIMIT, || Ok(bob.works().is_err()))?;
        ensure!(self.curl("/schemas/types", "--cert bob.pem").is_err(), "bob can connect again");
        Ok(())
    }
}
