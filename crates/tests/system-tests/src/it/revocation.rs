//! Certificate revocation, with CRLs from OpenSSL, for the Java client, kcat, `openssl s_client` and a second node.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::Background;
use crate::machine::Need;
use crate::process;
use crate::programs::{Program, expect_failure, until};
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Kcat, Need::Jdk, Need::Maven];

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);

/// Creates a CA and four certificates with their keys. `no-NAME.crl` revokes NAME and those before it.
pub(super) const CERTIFICATES: &str = r#"
set -e
key="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
openssl req -x509 $key -keyout ca.key -out ca.pem -days 30 -subj /CN=Authority
printf '%s\n' '[ca]' default_ca=own '[own]' database=index crlnumber=number default_md=sha256 default_crl_days=30 >ca.conf
touch index
echo 01 >number
echo subjectAltName=DNS:localhost >names
ca="openssl ca -config ca.conf -cert ca.pem -keyfile ca.key"
for name in mallory bob node alice; do
    openssl req $key -keyout $name.key -subj /CN=$name |
        openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -days 30 -extfile names -out $name.crt
    cat $name.key $name.crt >$name.pem
    $ca -revoke $name.crt
    $ca -gencrl -out no-$name.crl
done
openssl crl -in no-bob.crl -outform DER -out no-bob.der
"#;

pub fn run(tally: &mut Tally, _: System) {
    let ended = all(tally);
    tally.note("revocation: the node keeps running", ended);
}

fn all(tally: &mut Tally) -> Result<()> {
    let mut site = Site::fresh("it-revocation")?;
    let [plain, quorum, port, other_port] = free_ports()?;
    (site.port, site.controller_port) = (plain, quorum);
    let dir = site.dir.clone();
    process::checked(Command::new("bash").args(["-c", CERTIFICATES]).current_dir(&dir), LIMIT)?;
    let path = |file: &str| dir.join(file).display().to_string();
    let list = path("current.crl");
    fs::copy(path("no-mallory.crl"), &list)?;
    let unchecked = site
        .with_listeners(&[("CERT", "SSL", port)])
        .with("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,CERT:SSL")
        .with("ssl.keystore.type", "PEM")
        .with("ssl.keystore.location", path("node.pem"))
        .with("ssl.truststore.type", "PEM")
        .with("ssl.truststore.location", path("ca.pem"))
        .with("listener.name.cert.ssl.client.auth", "required");
    let site = unchecked.clone().with("listener.name.cert.ottla.ssl.crl.location", &*list);
    let mut server = Server::start(System::Ottla, &site)?;
    let address = format!("localhost:{port}");
    let logged = |words: &str| until(words, LIMIT, || Ok(site.log().contains(words)));
    let accepts = |name: &str| kcat(&dir, &address, name, "60");
    let rejects = |name: &str| {
        let count = || site.log().matches(&format!("'CN={name}': it is revoked")).count();
        let before = count();
        ensure!(kcat(&dir, &address, name, "5").is_err(), "{name} is accepted");
        until("the revocation is logged", LIMIT, || Ok(count() > before))
    };

    tally.check("kcat and the Java client are rejected with a revoked certificate only", || {
        accepts("bob")?;
        rejects("mallory")?;
        process::checked(&mut java(&dir, &address, "bob")?, LIMIT)?;
        // The alert may be lost when the node closes the connection, and the client then retries until its timeout.
        let mut revoked = java(&dir, &address, "mallory")?;
        ensure!(!process::capture(&mut revoked, LIMIT)?.status.success(), "mallory is accepted");
        Ok(())
    });
    tally.check(
        "a new CRL closes the connections that it revokes, and a broken or older file does not undo it",
        || {
            let (mut alice, mut bob) = (connect(&dir, &address, "alice")?, connect(&dir, &address, "bob")?);
            accepts("bob")?;
            let new = fs::read(path("no-bob.der"))?;
            fs::write(&list, &new)?;
            logged("closing connection from")?;
            until("bob's connection is closed", LIMIT, || Ok(bob.works().is_err()))?;
            let older = fs::read(path("no-mallory.crl"))?;
            for (contents, warning) in
                [(&new[..new.len() / 2], "keeping the previous CRLs"), (&older[..], "stays in use")]
            {
                fs::write(&list, contents)?;
                logged(warning)?;
                rejects("bob")?;
                accepts("alice")?;
            }
            alice.works()
        },
    );
    tally.check("a broker does not connect to a controller with a revoked certificate", || {
        let mut broker = unchecked.clone();
        broker.dir = process::scratch("revocation-broker")?;
        let broker = broker
            .with("process.roles", "broker")
            .with("node.id", "2")
            .with("listeners", format!("PLAINTEXT://localhost:{other_port}"))
            .with("ottla.ssl.crl.location", path("no-node.crl"));
        broker.format(System::Ottla)?;
        let mut start = System::Ottla.server(&[])?;
        start.arg(broker.properties()).current_dir(&broker.dir);
        Background::spawn(&mut start, broker.dir.join("out"))?.until("'CN=node': it is revoked")
    });
    server.ensure_healthy()?;
    server.kill()?;
    tally.check("JVM options for revocation stop the start unless there is a CRL file", || {
        let run = |tool: &[&str]| -> Result<Command> {
            let mut command = System::Ottla.program(tool[0])?;
            command.args(&tool[1..]).arg(site.properties()).current_dir(&dir);
            command.env("KAFKA_OPTS", "-Dcom.sun.net.ssl.checkRevocation=true");
            Ok(command)
        };
        unchecked.write_properties()?;
        for tool in [&["kafka-server-start"][..], &["config", "check"]] {
            expect_failure(&mut run(tool)?, &["checkRevocation", "accept revoked certificates"])?;
        }
        // The connections to the controller need a CRL too.
        site.write_properties()?;
        expect_failure(&mut run(&["kafka-server-start"])?, &["checkRevocation"])?;
        unchecked.clone().with("ottla.ssl.crl.location", path("no-bob.crl")).write_properties()?;
        process::checked(&mut run(&["config", "check"])?, LIMIT).map(drop)
    });
    Ok(())
}

/// Requests the metadata with kcat.
fn kcat(dir: &Path, address: &str, name: &str, seconds: &str) -> Result<()> {
    let mut kcat = Command::new(Need::Kcat.require()?);
    kcat.args([
        "-L",
        "-b",
        address,
        "-m",
        seconds,
        "-X",
        "security.protocol=ssl",
        "-X",
        "ssl.ca.location=ca.pem",
    ]);
    kcat.args([
        "-X",
        &format!("ssl.key.location={name}.key"),
        "-X",
        &format!("ssl.certificate.location={name}.crt"),
    ]);
    process::checked(kcat.current_dir(dir), LIMIT).map(drop)
}

/// Returns the command that lists the topics with the Java client.
fn java(dir: &Path, address: &str, name: &str) -> Result<Command> {
    let text = format!(
        "security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location={name}.pem\nssl.truststore.type=PEM\n\
         ssl.truststore.location=ca.pem\ndefault.api.timeout.ms=30000\n"
    );
    fs::write(dir.join("client.properties"), text)?;
    let mut list = System::Apache.program("kafka-topics")?;
    list.args(["--bootstrap-server", address, "--list", "--command-config", "client.properties"])
        .current_dir(dir);
    Ok(list)
}

/// Opens an idle connection. The program exits when the node closes it.
fn connect(dir: &Path, address: &str, name: &str) -> Result<Program> {
    let mut client = Command::new("openssl");
    client.args(["s_client", "-connect", address, "-CAfile", "ca.pem", "-cert", &format!("{name}.pem")]);
    client.current_dir(dir);
    let client = Program::start(dir, name, client)?;
    until("the handshake is complete", LIMIT, || Ok(client.output().contains("Verify return code: 0")))?;
    Ok(client)
}
