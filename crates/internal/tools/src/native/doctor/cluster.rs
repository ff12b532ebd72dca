//! `ottla doctor` for a running cluster: connects to every advertised listener from this machine and reports
//! the cluster's health.

use std::time::Duration;

use ottla_client::Cluster;
use ottla_client::overview::{Health, Survey};
use ottla_config::node::fault_tolerance;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::Findings;
use crate::native::{base_properties, notices};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The address that VirtualBox's NAT assigns to every guest.
const NAT: &str = "10.0.2.15";

/// Runs the checks and returns the findings and the cluster's health.
pub(super) async fn check(bootstrap: &str) -> (Findings, Health) {
    let mut findings = Findings::default();
    let properties =
        base_properties().with("default.api.timeout.ms", "5000").with("request.timeout.ms", "5000");
    let cluster = match Cluster::connect(bootstrap, &properties).await {
        Ok(cluster) => cluster,
        Err(error) => {
            findings.block(error);
            return (findings, Health::Unreachable);
        }
    };
    for (_, address, error) in cluster.bootstrap_failures() {
        findings.warn(format_args!("{address}: {error}"));
    }
    let mut health = Health::Unreachable;
    match Survey::fetch(&cluster).await {
        Ok(view) => {
            health = view.health();
            for broker in view.brokers.iter().filter(|broker| !broker.fenced) {
                if let Some(node) = cluster.nodes().iter().find(|node| node.id == broker.id) {
                    advertised(&mut findings, node.id, &node.host, node.port, bootstrap).await;
                }
            }
            let complaints = view.problems();
            for (health, message) in &complaints {
                if *health == Health::Down { findings.block(message) } else { findings.warn(message) }
            }
            notices::of_all(&view)
                .iter()
                .chain(&notices::unchecked(&view))
                .for_each(|notice| findings.warn(notice));
            voters(&mut findings, &view);
            super::guarantee::check(&mut findings, &cluster, &view).await;
            super::tier::check(&mut findings, &cluster).await;
            findings.good(format_args!(
                "cluster {}: {} brokers, {} partitions",
                view.cluster_id,
                view.brokers.len(),
                view.partitions
            ));
        }
        Err(error) => findings.block(error),
    }
    cluster.close();
    (findings, health)
}

/// Checks that clients on this machine can reach the broker's advertised address.
async fn advertised(findings: &mut Findings, id: i32, host: &str, port: u16, bootstrap: &str) {
    let shown = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    if host == NAT {
        findings.warn(format_args!(
            "broker {id} advertises {shown}: VirtualBox's NAT gives every machine this address; give the machine a \
             host-only or bridged network, and advertise that address"
        ));
    }
    let addresses: Vec<_> = match timeout(CONNECT_TIMEOUT, lookup_host((host, port))).await {
        Ok(Ok(addresses)) => addresses.collect(),
        Ok(Err(error)) => {
            return findings.block(format_args!(
                "bootstrap {bootstrap} works but broker {id} advertises {shown} which does not resolve here ({error})\n        \
                 next: add it to DNS or /etc/hosts, or change advertised.listeners"
            ));
        }
        Err(_) => {
            return findings
                .block(format_args!("broker {id} advertises {shown}, but the DNS lookup timed out"));
        }
    };
    let mut cause = "the name resolves to no address".to_owned();
    for address in &addresses {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => {
                let only = if address.ip().is_loopback() { " (from this machine only)" } else { "" };
                return findings.good(format_args!("broker {id} is reachable at {shown}{only}"));
            }
            Ok(Err(error)) => cause = format!("{address}: {error}"),
            Err(_) => cause = format!("{address}: timed out after {} s", CONNECT_TIMEOUT.as_secs()),
        }
    }
    findings.block(format_args!(
        "broker {id} advertises {shown}, which is unreachable from here ({cause})\n        \
         next: check that the broker is up, that no firewall blocks it, and that advertised.listeners is an address on this network"
    ));
}

/// Warns if the number of voters gives poor fault tolerance.
fn voters(findings: &mut Findings, view: &Survey) {
    let Some(quorum) = &view.quorum else { return };
    let voters = quorum.members.iter().filter(|member| member.votes).count();
    // A single node is a test setup and needs no warning. A cluster of several brokers is expected to survive
    // a failure.
    if let Some(warning) = fault_tolerance(voters).filter(|_| voters > 1 || view.brokers.len() > 1) {
        findings.warn(warning);
    }
}
