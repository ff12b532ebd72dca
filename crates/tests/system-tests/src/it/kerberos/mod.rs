//! SASL GSSAPI with a KDC of MIT Kerberos: the Java client, kcat and Ottla's tools on one node, then clusters whose
//! nodes authenticate each other.

mod clients;
pub mod domain;
mod nodes;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::kdc::Kdc;
use crate::machine::Need;
use crate::process::{self, Output};
use crate::server::{Site, System};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Kcat, Need::Kerberos];

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
const ALICE: &str = "alice@OTTLA.TEST";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

pub fn run(tally: &mut Tally, system: System) {
    let ended = clients::run(tally, system);
    tally.note("the node keeps running", ended);
    if system == System::Ottla {
        tally.check(
            "three nodes renew short tickets, and one rejoins after a key rotation",
            nodes::short_tickets,
        );
    }
    tally.check("a mixed cluster authenticates in both directions", || nodes::mixed(system));
}

/// Gives the node these JVM options, whether it runs Ottla or Apache Kafka.
fn with_jvm_options(mut site: Site, system: System, options: String) -> Site {
    let variable = if system == System::Ottla { "KAFKA_OPTS" } else { "JAVA_TOOL_OPTIONS" };
    site.environment = vec![(variable.to_owned(), options)];
    site
}

/// Returns a tool of `system` that connects to `port` with these client properties.
fn tool(kdc: &Kdc, system: System, name: &str, port: u16, properties: &str) -> Result<Command> {
    let file = kdc.dir.join("client.properties");
    fs::write(&file, properties)?;
    let mut tool = kdc.configure(system.program(name)?);
    tool.args(["--bootstrap-server", &format!("localhost:{port}"), "--command-config"]).arg(file);
    Ok(tool)
}

/// Requests the metadata with kcat and a ticket cache, and waits for it for `seconds`.
fn kcat(kdc: &Kdc, port: u16, service: &str, cache: &Path, seconds: &str) -> Result<Output> {
    let mut kcat = kdc.configure(Command::new(Need::Kcat.require()?));
    kcat.args(["-L", "-m", seconds, "-b", &format!("localhost:{port}")]);
    kcat.args([
        "-X",
        "security.protocol=SASL_PLAINTEXT",
        "-X",
        &format!("sasl.kerberos.service.name={service}"),
    ]);
    // With 0, librdkafka does not run kinit.
    kcat.args(["-X", "sasl.kerberos.min.time.before.relogin=0"]).env("KRB5CCNAME", cache);
    process::capture(&mut kcat, LIMIT)
}
