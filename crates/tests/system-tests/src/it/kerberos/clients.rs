//! One node with several Kerberos listeners, and every kind of client.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{ALICE, AUTHORIZER, LIMIT, kcat, tool, with_jvm_options};
use crate::certificates::certificates;
use crate::frame::{self, Bytes, Reader};
use crate::it::Background;
use crate::kdc::{KERBEROS, Kdc, NODE, REALM, TYPES};
use crate::process::{self, Output};
use crate::programs::{Java, expect_failure, until};
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;

/// A user of the trusted realm whom a rule maps, one whom none does, and a user without ACLs.
const BOB: &str = "Bob@PARTNER.TEST";
const OTHER_ALICE: &str = "alice@PARTNER.TEST";
const MALLORY: &str = "mallory@OTTLA.TEST";
/// A service whose first key, which the KDC uses for tickets, is RC4.
const LEGACY: &str = "legacy/localhost@OTTLA.TEST";
/// The listeners `T0` to `T3` each have a service with keys of one of [`TYPES`].
const LISTENERS: [&str; 8] = ["MAIN", "AGAIN", "TLS", "LEGACY", "T0", "T1", "T2", "T3"];

struct Setup {
    system: System,
    kdc: Kdc,
    site: Site,
    ports: [u16; LISTENERS.len()],
    java: Java,
}

pub(super) fn run(tally: &mut Tally, system: System) -> Result<()> {
    let mut setup = Setup::new(system)?;
    let mut server = Server::start(system, &setup.site)?;
    tally.check("the Java client and the tools write and read with a keytab, also over TLS", || {
        setup.keytabs()
    });
    tally.check("kcat and the tools use a ticket cache, and the tools a JAAS file", || setup.caches());
    tally.check("each AES type works with Java, kcat and the tools", || setup.types());
    tally.check("bare tokens after SaslHandshake 0, and re-authentication", || {
        setup.java("MAIN", "bare", "kafka", ALICE)?;
        setup.java("AGAIN", "again", "kafka", ALICE).map(drop)
    });
    tally.check("the rules map users, also of another realm, and ACLs apply to the result", || setup.rules());
    tally.check("a token works once, on whichever listener", || setup.replay());
    tally.check("an authenticator outside the clock skew is refused", || setup.skew());
    tally.check("keys rotate without a restart", || setup.rotation());
    if system == System::Ottla {
        tally.check("RC4 is refused by name", || setup.rc4());
        tally.check("a tool renews the ticket of its cache", || setup.renewal());
    }
    tally.check("the node accepts tickets while the KDC is down", || {
        let cache = setup.kdc.kinit(ALICE, "last.cache", &[])?;
        setup.kcat_succeeds("MAIN", "kafka", &cache)?;
        setup.kdc.stop();
        setup.kcat_succeeds("MAIN", "kafka", &cache)
    });
    server.ensure_healthy()
}

/// Sends a first token, and returns the error message, or `None` if the server continues the exchange.
fn refusal(port: u16, token: &[u8]) -> Result<Option<String>> {
    let mut stream = frame::connect(port, LIMIT)?;
    frame::ask(&mut stream, &frame::request(17, 1, 1, false, Bytes::new().string("GSSAPI")), 1)?;
    let request = frame::request(36, 1, 2, false, Bytes::new().i32(token.len() as i32).raw(token));
    let response = frame::ask(&mut stream, &request, 2)?;
    let mut response = Reader(&response);
    let (code, message) = (response.i16()?, response.string()?);
    Ok((code != 0).then(|| message.to_owned()))
}

impl Setup {
    fn new(system: System) -> Result<Setup> {
        let kdc = Kdc::start("kerberos-kdc")?;
        for principal in [NODE, ALICE, BOB, OTHER_ALICE, MALLORY] {
            kdc.add(principal, "")?;
        }
        kdc.add(LEGACY, "-e arcfour-hmac:normal,aes256-cts-hmac-sha1-96:normal")?;
        let mut site = Site::fresh("it-kerberos")?.brief();
        let [port, controller_port, ports @ ..] = free_ports::<10>()?;
        (site.port, site.controller_port) = (port, controller_port);
        certificates(&site.dir)?;
        let protocol = |name| if name == "TLS" { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let listeners: Vec<_> =
            LISTENERS.into_iter().zip(ports).map(|(name, port)| (name, protocol(name), port)).collect();
        let key_store = site.dir.join("server.p12").display().to_string();
        let mut site = site
            .with_listeners(&listeners)
            .with("ssl.keystore.location", key_store)
            .with("ssl.keystore.password", "store-secret")
            .with("sasl.kerberos.service.name", "kafka")
            .with(
                "sasl.kerberos.principal.to.local.rules",
                "RULE:[1:$0-$1](PARTNER.TEST-B.*)s/[.]TEST//L,DEFAULT",
            )
            .with("listener.name.again.gssapi.connections.max.reauth.ms", "600000")
            .with(
                "listener.name.legacy.gssapi.sasl.jaas.config",
                kdc.jaas(LEGACY).replace(';', " isInitiator=false;"),
            )
            .with("authorizer.class.name", AUTHORIZER)
            .with("super.users", "User:ANONYMOUS;User:alice;User:partner-bob");
        for (at, etype) in TYPES.iter().enumerate() {
            let service = format!("t{at}/localhost@{REALM}");
            for principal in [&service, &format!("user{at}@{REALM}")] {
                kdc.add(principal, &format!("-e {etype}:normal"))?;
            }
            kdc.admin(REALM, &format!("setstr {service} session_enctypes {etype}"))?;
            site = site.with(&format!("listener.name.t{at}.gssapi.sasl.jaas.config"), kdc.jaas(&service));
        }
        // The other listeners take their entry from the JAAS file.
        let jaas = kdc.dir.join("jaas.conf");
        let client = format!("{KERBEROS} useTicketCache=true serviceName=kafka;");
        fs::write(
            &jaas,
            format!("KafkaServer {{\n{}\n}};\nKafkaClient {{\n{client}\n}};\n", kdc.jaas(NODE)),
        )?;
        let options = format!("{} -Djava.security.auth.login.config={}", kdc.jvm_option(), jaas.display());
        let site = with_jvm_options(site, system, options);
        Ok(Setup { system, kdc, site, ports, java: Java::of("kerberos", "Gssapi")? })
    }

    fn port(&self, listener: &str) -> u16 {
        self.ports[LISTENERS.iter().position(|name| *name == listener).expect("a listener of this node")]
    }

    /// Returns `kafka-topics` of the system under test, which logs in with `user`'s keytab.
    fn topics(&self, listener: &str, service: &str, user: &str) -> Result<Command> {
        let properties =
            format!("{}sasl.kerberos.service.name={service}\n", self.kdc.client_properties(user));
        tool(&self.kdc, self.system, "kafka-topics", self.port(listener), &properties)
    }

    fn java(&self, listener: &str, mode: &str, service: &str, user: &str) -> Result<String> {
        let keytab = self.kdc.keytab(user).display().to_string();
        let java =
            self.java.command(&format!("localhost:{}", self.port(listener)), &[mode, service, user, &keytab]);
        process::checked(&mut self.kdc.configure(java), LIMIT)
    }

    fn token(&self) -> Result<Vec<u8>> {
        let printed = self.java("MAIN", "token", "kafka", ALICE)?;
        Ok(STANDARD.decode(printed.lines().last().context("no token")?)?)
    }

    fn kcat(&self, listener: &str, service: &str, cache: &Path, seconds: &str) -> Result<Output> {
        kcat(&self.kdc, self.port(listener), service, cache, seconds)
    }

    fn kcat_succeeds(&self, listener: &str, service: &str, cache: &Path) -> Result<()> {
        let output = self.kcat(listener, service, cache, "60")?;
        ensure!(output.status.success() && output.stdout.contains("1 brokers"), "kcat:{}", output.tail());
        Ok(())
    }

    /// Waits for a line in Ottla's log. Apache Kafka's has other words.
    fn expect_logged(&self, words: &str) -> Result<()> {
        until(words, LIMIT, || Ok(self.system == System::Apache || self.site.log().contains(words)))
    }

    fn keytabs(&self) -> Result<()> {
        process::checked(self.topics("MAIN", "kafka", ALICE)?.args(["--create", "--topic", "t"]), LIMIT)?;
        let plain = self.kdc.client_properties(ALICE);
        let tls = format!(
            "{plain}security.protocol=SASL_SSL\nssl.truststore.location={}\nssl.truststore.password=store-secret\n",
            self.site.dir.join("trust.jks").display()
        );
        let mut write = tool(&self.kdc, System::Apache, "kafka-console-producer", self.port("MAIN"), &plain)?;
        let written = process::fed(write.args(["--topic", "t"]), "by Kerberos\n", LIMIT)?;
        ensure!(written.status.success(), "the producer:{}", written.tail());
        for system in [System::Apache, self.system] {
            let mut read = tool(&self.kdc, system, "kafka-console-consumer", self.port("TLS"), &tls)?;
            read.args(["--topic", "t", "--partition", "0", "--offset", "earliest", "--max-messages", "1"]);
            let records = process::checked(&mut read, LIMIT)?;
            ensure!(records.contains("by Kerberos"), "{} read {records:?}", system.name());
        }
        Ok(())
    }

    fn caches(&self) -> Result<()> {
        let cache = self.kdc.kinit(ALICE, "alice.cache", &[])?;
        self.kcat_succeeds("MAIN", "kafka", &cache)?;
        let mut list = tool(
            &self.kdc,
            self.system,
            "kafka-topics",
            self.port("MAIN"),
            "security.protocol=SASL_PLAINTEXT",
        )?;
        list.arg("--list").envs(self.site.environment.iter().cloned()).env("KRB5CCNAME", &cache);
        process::checked(&mut list, LIMIT)?;
        if self.system == System::Ottla {
            expect_failure(list.env("KRB5CCNAME", self.kdc.dir.join("none")), &["run kinit"])?;
            let mut write = System::Ottla.program("kafka-console-producer")?;
            write.args([
                "--bootstrap-server",
                &format!("localhost:{}", self.port("MAIN")),
                "--topic",
                "cached",
            ]);
            write.args(["--command-property", "security.protocol=SASL_PLAINTEXT"]);
            write.envs(self.site.environment.iter().cloned()).env("KRB5CCNAME", &cache);
            let written = process::fed(&mut write, "x\n", LIMIT)?;
            ensure!(written.status.success(), "without a properties file:{}", written.tail());
        }
        Ok(())
    }

    fn types(&self) -> Result<()> {
        for (at, etype) in TYPES.iter().enumerate() {
            let (listener, service, user) = (format!("T{at}"), format!("t{at}"), format!("user{at}@{REALM}"));
            self.java(&listener, "bare", &service, &user).context(*etype)?;
            self.kcat_succeeds(&listener, &service, &self.kdc.kinit(&user, "type.cache", &[])?)
                .context(*etype)?;
            if self.system == System::Ottla {
                process::checked(self.topics(&listener, &service, &user)?.arg("--list"), LIMIT)
                    .context(*etype)?;
            }
            let issued = format!("tkt={etype}({0}), ses={etype}({0})", 17 + at);
            ensure!(self.kdc.log().contains(&issued), "the KDC's log lacks {issued}");
        }
        Ok(())
    }

    fn rules(&self) -> Result<()> {
        let create = |user: &str| -> Result<Command> {
            let mut create = self.topics("MAIN", "kafka", user)?;
            create.args(["--create", "--topic", &user.replace('@', "-")]);
            Ok(create)
        };
        process::checked(&mut create(BOB)?, LIMIT)?;
        self.java("MAIN", "bare", "kafka", BOB)?;
        expect_failure(&mut create(MALLORY)?, &["Authorization failed"])?;
        ensure!(
            self.java("MAIN", "bare", "kafka", OTHER_ALICE).is_err(),
            "a user without a rule was accepted"
        );
        self.expect_logged("gives no user for alice@PARTNER.TEST: No rules apply")
    }

    fn replay(&self) -> Result<()> {
        let token = self.token()?;
        ensure!(refusal(self.port("MAIN"), &token)?.is_none(), "a new token was refused");
        for listener in ["MAIN", "AGAIN"] {
            let message = refusal(self.port(listener), &token)?.context("a used token was accepted")?;
            ensure!(message.contains("due to invalid credentials with SASL mechanism GSSAPI"), "{message}");
        }
        self.expect_logged("Request is a replay")
    }

    /// Returns the site of a second node with these JVM options, and the port of its listener, which has the entry `jaas`.
    fn second_node(&self, options: String, jaas: String) -> Result<(Site, u16)> {
        let mut site = Site::fresh("it-kerberos-second")?.brief();
        let port;
        [site.port, site.controller_port, port] = free_ports()?;
        let site = site
            .with_listeners(&[("MAIN", "SASL_PLAINTEXT", port)])
            .with("sasl.kerberos.service.name", "kafka")
            .with("listener.name.main.gssapi.sasl.jaas.config", jaas);
        Ok((with_jvm_options(site, self.system, options), port))
    }

    /// A token that is held back looks like one from a client whose clock is late.
    fn skew(&self) -> Result<()> {
        let config = self.kdc.write_config("strict.conf", "clockskew = 1")?;
        let (site, port) =
            self.second_node(format!("-Djava.security.krb5.conf={}", config.display()), self.kdc.jaas(NODE))?;
        let (_server, token) = (Server::start(self.system, &site)?, self.token()?);
        thread::sleep(Duration::from_millis(2_100));
        let message = refusal(port, &token)?.context("the token was accepted")?;
        ensure!(self.system == System::Apache || message.contains("Clock skew too great"), "{message}");
        ensure!(refusal(self.port("MAIN"), &token)?.is_none(), "the default skew allows this token");
        Ok(())
    }

    fn rotation(&self) -> Result<()> {
        let [old, new] = [self.kdc.kinit(ALICE, "old.cache", &[])?, self.kdc.kinit(ALICE, "new.cache", &[])?];
        // This stores a service ticket for the present key in the first cache.
        self.kcat_succeeds("MAIN", "kafka", &old)?;
        self.kdc.rotate(NODE)?;
        self.kcat_succeeds("MAIN", "kafka", &new).context("the new key")?;
        self.kcat_succeeds("MAIN", "kafka", &old).context("the old key")?;
        self.kdc.remove_old_keys(NODE)?;
        self.kcat_succeeds("MAIN", "kafka", &new).context("the only key")?;
        ensure!(!self.kcat("MAIN", "kafka", &old, "3")?.status.success(), "a removed key still works");
        self.expect_logged("in version 1; the keytab's newest version is 2")
    }

    fn rc4(&self) -> Result<()> {
        self.expect_logged("the keytab has an RC4 key of legacy/localhost")?;
        expect_failure(
            self.topics("LEGACY", "legacy", ALICE)?.arg("--list"),
            &["the service ticket uses RC4"],
        )?;
        let only_rc4 = format!("old/localhost@{REALM}");
        self.kdc.add(&only_rc4, "-e arcfour-hmac:normal")?;
        let (site, _) = self.second_node(self.kdc.jvm_option(), self.kdc.jaas(&only_rc4))?;
        ensure!(Server::start(System::Ottla, &site).is_err(), "the node started with only an RC4 key");
        ensure!(site.log().contains("uses RC4 (arcfour-hmac), which is not supported"), "{}", site.log());
        Ok(())
    }

    fn renewal(&self) -> Result<()> {
        let cache = self.kdc.kinit(ALICE, "short.cache", &["-l", "20s", "-r", "1h"])?;
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.min.time.before.relogin=1000\n\
             sasl.kerberos.ticket.renew.window.factor=0.1\n\
             sasl.jaas.config={KERBEROS} useTicketCache=true ticketCache=\"{}\" serviceName=kafka;\n",
            cache.display()
        );
        let mut read =
            tool(&self.kdc, System::Ottla, "kafka-console-consumer", self.port("MAIN"), &properties)?;
        let _reader = Background::spawn(read.args(["--topic", "renewed"]), self.kdc.dir.join("reader.out"))?;
        let renewal = format!("{ALICE} for krbtgt/{REALM}@{REALM}");
        let is_renewal =
            |line: &&str| line.contains("TGS_REQ") && line.contains("ISSUE") && line.contains(&renewal);
        until("two renewals", LIMIT, || Ok(self.kdc.log().lines().filter(is_renewal).count() >= 2))
    }
}
