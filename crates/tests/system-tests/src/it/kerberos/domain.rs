//! Kerberos as it is set up in Active Directory, with Samba's domain controller.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::nodes::Cluster;
use super::{ALICE, LIMIT, kcat, tool, with_jvm_options};
use crate::kdc::{Domain, Kdc, NODE};
use crate::machine::Need;
use crate::process;
use crate::programs::{Java, expect_failure};
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Kcat, Need::Kerberos, Need::Samba];

/// The account of the nodes. Clients request tickets for [`NODE`], which is one of its names.
const ACCOUNT: &str = "svc-kafka@OTTLA.TEST";
const ALIAS: &str = "kafka/broker1.ottla.test@OTTLA.TEST";
const IN_CAPITALS: &str = "KAFKA/LOCALHOST@OTTLA.TEST";
/// The name of another account.
const STRANGER: &str = "web/localhost@OTTLA.TEST";
/// Each listener with the principal of its JAAS entry, and the principal in its keytab.
const LISTENERS: [(&str, &str, &str); 3] =
    [("ACCOUNT", ACCOUNT, ACCOUNT), ("ALIAS", ALIAS, ALIAS), ("CAPITALS", NODE, IN_CAPITALS)];

pub fn run(tally: &mut Tally, system: System) {
    let ended = one_node(tally, system);
    tally.note("the node keeps running", ended);
    tally.check("the nodes of a mixed cluster log in as their account", || mixed(system));
}

fn start_domain(name: &str) -> Result<Domain> {
    let domain = Domain::start(name)?;
    domain.add("svc-kafka", &["kafka/localhost", "kafka/broker1.ottla.test"])?;
    domain.add("alice", &[])?;
    Ok(domain)
}

/// Returns the JAAS entry of `principal` with the keytab that was written for `owner`.
fn jaas(kdc: &Kdc, principal: &str, owner: &str) -> String {
    kdc.jaas(owner).replace(&format!("principal=\"{owner}\""), &format!("principal=\"{principal}\""))
}

fn one_node(tally: &mut Tally, system: System) -> Result<()> {
    let domain = start_domain("kerberos-domain-controller")?;
    domain.add("svc-web", &["web/localhost"])?;
    for principal in [ALIAS, IN_CAPITALS, STRANGER] {
        domain.export(principal)?;
    }
    let kdc = &domain.kdc;
    let mut site = Site::fresh("it-kerberos-domain")?.brief();
    let [port, controller_port, ports @ ..] = free_ports::<5>()?;
    (site.port, site.controller_port) = (port, controller_port);
    let listeners: Vec<_> =
        LISTENERS.iter().zip(ports).map(|((name, ..), port)| (*name, "SASL_PLAINTEXT", port)).collect();
    let mut site = site.with_listeners(&listeners).with("sasl.kerberos.service.name", "kafka");
    for (name, principal, owner) in LISTENERS {
        // Only an account's own name can log in.
        let entry = jaas(kdc, principal, owner).replace(';', " isInitiator=false;");
        site = site.with(&format!("listener.name.{}.gssapi.sasl.jaas.config", name.to_lowercase()), entry);
    }
    let mut server = Server::start(system, &with_jvm_options(site, system, kdc.jvm_option()))?;

    let java = Java::of("kerberos", "Gssapi")?;
    let list = |port: u16, more: &str| -> Result<_> {
        let mut list = tool(kdc, system, "kafka-topics", port, &(kdc.client_properties(ALICE) + more))?;
        list.arg("--list");
        Ok(list)
    };
    let connect = |port: u16, cache: &Path| {
        let output = kcat(kdc, port, "kafka", cache, "60")?;
        ensure!(output.status.success(), "kcat:{}", output.tail());
        Ok(())
    };
    for ((_, principal, owner), port) in LISTENERS.into_iter().zip(ports) {
        tally.check(&format!("Java, kcat and the tools reach {principal} with a keytab of {owner}"), || {
            let keytab = kdc.keytab(ALICE).display().to_string();
            let java = java.command(&format!("localhost:{port}"), &["bare", "kafka", ALICE, &keytab]);
            process::checked(&mut kdc.configure(java), LIMIT)?;
            connect(port, &kdc.kinit(ALICE, "alice.cache", &[])?)?;
            process::checked(&mut list(port, "")?, LIMIT).map(drop)
        });
    }
    tally.check("a tool logs in with its name in capitals", || {
        let entry = format!("sasl.jaas.config={}\n", jaas(kdc, "ALICE@OTTLA.TEST", ALICE));
        process::checked(&mut list(ports[0], &entry)?, LIMIT).map(drop)
    });
    tally.check("a ticket for another account is refused, although the keytab has its key", || {
        domain.export_to(STRANGER, ALIAS)?;
        expect_failure(&mut list(ports[1], "sasl.kerberos.service.name=web\n")?, &["invalid credentials"])
    });
    tally.check("the account's password changes without a restart", || {
        let old = kdc.kinit(ALICE, "old.cache", &[])?;
        connect(ports[0], &old)?;
        domain.change_password("svc-kafka")?;
        expect_failure(&mut list(ports[0], "")?, &["invalid credentials"])?;
        domain.export(ACCOUNT)?;
        connect(ports[0], &kdc.kinit(ALICE, "new.cache", &[])?).context("the new key")?;
        connect(ports[0], &old).context("the old key")
    });
    server.ensure_healthy()
}

fn mixed(system: System) -> Result<()> {
    let kdc = start_domain("kerberos-domain-mixed-controller")?.kdc;
    let entry = kdc.jaas(ACCOUNT);
    let settings = [
        ("listener.name.controller.gssapi.sasl.jaas.config", entry.as_str()),
        ("listener.name.nodes.gssapi.sasl.jaas.config", entry.as_str()),
        ("super.users", "User:svc-kafka;User:alice"),
    ];
    Cluster::with_kdc(kdc, "kerberos-domain-mixed", &[system, System::Apache], &settings)?.replicate("mixed")
}
