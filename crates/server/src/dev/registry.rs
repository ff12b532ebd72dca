//! The ports of the brokers' schema registries.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use ottla_local_cluster::HeldPorts;

use super::Arguments;
use crate::port_owner;

pub(super) const LISTENER: &str = "ottla.schema.registry.listener";
pub(super) const SECURITY: &str = "ottla.schema.registry.security.listener.name";
/// Without `--schema-registry-port`, the first free ones of these are used.
const DEFAULT_PORTS: std::ops::Range<u16> = 8081..8281;

/// One port for each broker, or none if `ottla dev` does not set up the registry.
#[derive(Default)]
pub(super) struct RegistryPorts {
    pub(super) numbers: Vec<u16>,
    /// Whether the usual port belongs to another program.
    is_displaced: bool,
    _held: Option<HeldPorts>,
    _claims: Vec<UdpSocket>,
}

impl RegistryPorts {
    /// Chooses the ports of `brokers` nodes. `taken` are the cluster's other ports.
    pub(super) fn of(arguments: &Arguments, brokers: u16, taken: &[u16]) -> Result<RegistryPorts, String> {
        let is_overridden = arguments.overrides.iter().any(|(key, _)| key == LISTENER);
        let first = match arguments.schema_registry_port {
            Some(_) if is_overridden => {
                return Err(format!("use either --schema-registry-port or --override {LISTENER}"));
            }
            Some(first) => first,
            None if is_overridden || !cfg!(feature = "schema-registry") => {
                return Ok(RegistryPorts::default());
            }
            None if arguments.port == 0 => 0,
            None => {
                return RegistryPorts::first_free(
                    DEFAULT_PORTS.filter(|port| !taken.contains(port)),
                    brokers,
                );
            }
        };
        if first == 0 {
            return RegistryPorts::reserved(brokers);
        }
        let last = first.checked_add(brokers - 1);
        let last = last.ok_or_else(|| {
            format!("--schema-registry-port is too high: each of the {brokers} brokers needs a port")
        })?;
        if let Some(port) = taken.iter().find(|port| (first..=last).contains(port)) {
            return Err(format!(
                "--port and --schema-registry-port both use port {port}; choose ports that are further apart"
            ));
        }
        Ok(RegistryPorts { numbers: (first..=last).collect(), ..RegistryPorts::default() })
    }

    fn reserved(count: u16) -> Result<RegistryPorts, String> {
        let held = HeldPorts::take(count.into()).map_err(|error| format!("{error:#}"))?;
        Ok(RegistryPorts { numbers: held.numbers().to_vec(), _held: Some(held), ..RegistryPorts::default() })
    }

    /// The nodes bind their ports later, and again after a restart. Meanwhile the UDP port of the same number keeps other
    /// runs of `ottla dev` from choosing them.
    fn first_free(candidates: impl Iterator<Item = u16>, count: u16) -> Result<RegistryPorts, String> {
        let claim = |port: u16| {
            let claim = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok().map(|_| (port, claim))
        };
        let (numbers, claims): (Vec<u16>, Vec<UdpSocket>) =
            candidates.filter_map(claim).take(count.into()).unzip();
        let mut ports = match numbers.len() == usize::from(count) {
            true => RegistryPorts { numbers, _claims: claims, ..RegistryPorts::default() },
            false => RegistryPorts::reserved(count)?,
        };
        ports.is_displaced = ports.numbers.first() != Some(&DEFAULT_PORTS.start);
        Ok(ports)
    }

    /// Fails if another program listens on one of the ports.
    pub(super) fn check_free(&self) -> Result<(), String> {
        let is_in_use = |port: &&u16| {
            TcpListener::bind((Ipv4Addr::LOCALHOST, **port))
                .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
        };
        let in_use = self.numbers.iter().find(is_in_use);
        in_use.map_or(Ok(()), |port| {
            Err(port_owner::explain(*port, "ottla dev --schema-registry-port ANOTHER_PORT"))
        })
    }

    /// Prints the banner's line.
    pub(super) fn print(&self, url: Option<&str>) {
        let note = if self.is_displaced {
            format!("   (port {} is in use)", DEFAULT_PORTS.start)
        } else {
            String::new()
        };
        if let Some(url) = url {
            outln!("  registry     {url}{note}");
        }
    }
}

/// Returns the setting that makes the registry follow the brokers' listener, if an override has renamed that.
pub(super) fn settings(arguments: &Arguments) -> Vec<(String, String)> {
    let renamed = arguments.overrides.iter().rfind(|(key, _)| key == "inter.broker.listener.name");
    renamed.map(|(_, name)| (SECURITY.to_owned(), name.clone())).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn ports(words: &str, taken: &[u16]) -> Result<Vec<u16>, String> {
        let arguments = Arguments::try_parse_from(words.split(' ')).unwrap();
        RegistryPorts::of(&arguments, 3, taken).map(|ports| ports.numbers)
    }

    #[test]
    fn chosen_ports_are_consecutive() {
        assert_eq!(ports("dev --schema-registry-port 18081", &[9092]), Ok(vec![18081, 18082, 18083]));
        assert!(ports("dev --schema-registry-port 9090", &[9092]).unwrap_err().contains("port 9092"));
        assert!(ports("dev --schema-registry-port 65534", &[]).unwrap_err().contains("too high"));
        assert_eq!(ports("dev --schema-registry-port 0", &[]).unwrap().len(), 3);
        assert_eq!(ports(&format!("dev --override {LISTENER}=off"), &[]), Ok(Vec::new()));
    }

    #[test]
    fn two_clusters_never_choose_the_same_port() {
        let candidates = HeldPorts::take(5).unwrap();
        let _listening = TcpListener::bind((Ipv4Addr::LOCALHOST, candidates.numbers()[0])).unwrap();
        let choose = || RegistryPorts::first_free(candidates.numbers().iter().copied(), 2).unwrap();
        let clusters = [choose(), choose(), choose()];
        let mut all: Vec<u16> =
            clusters.iter().flat_map(|it| it.numbers.clone()).chain([candidates.numbers()[0]]).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 7);
    }
}
