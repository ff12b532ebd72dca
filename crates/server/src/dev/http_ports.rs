//! The ports of the brokers' schema registries and HTTP APIs.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use ottla_local_cluster::HeldPorts;

use super::Arguments;
use crate::port_owner;

/// What differs between the two.
#[derive(Clone, Copy, Default)]
struct Kind {
    listener_key: &'static str,
    security_key: &'static str,
    option: &'static str,
    label: &'static str,
    /// Without the option, the first free ports from this one on are used.
    usual_port: u16,
}

const REGISTRY: Kind = Kind {
    listener_key: "ottla.schema.registry.listener",
    security_key: "ottla.schema.registry.security.listener.name",
    option: "--schema-registry-port",
    label: "registry",
    usual_port: 8081,
};
const HTTP_API: Kind = Kind {
    listener_key: "ottla.http.listener",
    security_key: "ottla.http.security.listener.name",
    option: "--http-port",
    label: "HTTP API",
    usual_port: 8091,
};
const CANDIDATES: u16 = 200;

/// One port for each broker, or none if `ottla dev` does not set them up.
#[derive(Default)]
pub(super) struct HttpPorts {
    kind: Kind,
    pub(super) numbers: Vec<u16>,
    /// Whether the usual port belongs to another program.
    is_displaced: bool,
    _held: Option<HeldPorts>,
    _claims: Vec<UdpSocket>,
}

impl HttpPorts {
    /// Chooses the ports of the registries and of the HTTP APIs of `brokers` nodes. `taken` are the cluster's other ports.
    pub(super) fn both(
        arguments: &Arguments,
        brokers: u16,
        taken: &[u16],
    ) -> Result<(HttpPorts, HttpPorts), String> {
        let choose = |kind, first, other: &[u16]| {
            HttpPorts::of(kind, first, arguments, brokers, &[taken, other].concat())
                .map(|ports| HttpPorts { kind, ..ports })
        };
        // Ports that the user has named come before the defaults.
        if arguments.http_port.is_some() {
            let http = choose(HTTP_API, arguments.http_port, &[])?;
            return Ok((choose(REGISTRY, arguments.schema_registry_port, &http.numbers)?, http));
        }
        let registry = choose(REGISTRY, arguments.schema_registry_port, &[])?;
        choose(HTTP_API, None, &registry.numbers).map(|http| (registry, http))
    }

    fn of(
        kind: Kind,
        first: Option<u16>,
        arguments: &Arguments,
        brokers: u16,
        taken: &[u16],
    ) -> Result<HttpPorts, String> {
        let Kind { listener_key, option, usual_port, .. } = kind;
        let is_overridden = arguments.overrides.iter().any(|(key, _)| key == listener_key);
        let first = match first {
            Some(_) if is_overridden => {
                return Err(format!("use either {option} or --override {listener_key}"));
            }
            Some(first) => first,
            None if is_overridden || !cfg!(feature = "schema-registry") => return Ok(HttpPorts::default()),
            None if arguments.port == 0 => 0,
            None => {
                let candidates = (usual_port..usual_port + CANDIDATES).filter(|port| !taken.contains(port));
                let ports = HttpPorts::first_free(candidates, brokers)?;
                return Ok(HttpPorts { is_displaced: ports.numbers.first() != Some(&usual_port), ..ports });
            }
        };
        if first == 0 {
            return HttpPorts::reserved(brokers);
        }
        let last = first.checked_add(brokers - 1);
        let last =
            last.ok_or_else(|| format!("{option} is too high: each of the {brokers} brokers needs a port"))?;
        if let Some(port) = taken.iter().find(|port| (first..=last).contains(port)) {
            let is_of_api = arguments
                .http_port
                .is_some_and(|api| option != HTTP_API.option && port.wrapping_sub(api) < brokers);
            let other = if is_of_api { HTTP_API.option } else { "--port" };
            return Err(format!(
                "{other} and {option} both use port {port}; choose ports that are further apart"
            ));
        }
        Ok(HttpPorts { numbers: (first..=last).collect(), ..HttpPorts::default() })
    }

    fn reserved(count: u16) -> Result<HttpPorts, String> {
        let held = HeldPorts::take(count.into()).map_err(|error| format!("{error:#}"))?;
        Ok(HttpPorts { numbers: held.numbers().to_vec(), _held: Some(held), ..HttpPorts::default() })
    }

    /// The nodes bind their ports later, and again after a restart. Meanwhile the UDP port of the same number keeps other
    /// runs of `ottla dev` from choosing them.
    fn first_free(candidates: impl Iterator<Item = u16>, count: u16) -> Result<HttpPorts, String> {
        let claim = |port: u16| {
            let claim = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok().map(|_| (port, claim))
        };
        let (numbers, claims): (Vec<u16>, Vec<UdpSocket>) =
            candidates.filter_map(claim).take(count.into()).unzip();
        match numbers.len() == usize::from(count) {
            true => Ok(HttpPorts { numbers, _claims: claims, ..HttpPorts::default() }),
            false => HttpPorts::reserved(count),
        }
    }

    /// Returns the settings of a node that runs in this process.
    pub(super) fn single_node_settings(&self) -> Vec<(String, String)> {
        let Kind { listener_key, security_key, .. } = self.kind;
        let settings =
            |port| [(listener_key, format!("localhost:{port}")), (security_key, "PLAINTEXT".to_owned())];
        self.numbers.iter().flat_map(settings).map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Fails if another program listens on one of the ports.
    pub(super) fn check_free(&self) -> Result<(), String> {
        let is_in_use = |port: &&u16| {
            TcpListener::bind((Ipv4Addr::LOCALHOST, **port))
                .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
        };
        let in_use = self.numbers.iter().find(is_in_use);
        in_use.map_or(Ok(()), |port| {
            Err(port_owner::explain(*port, &format!("ottla dev {} ANOTHER_PORT", self.kind.option)))
        })
    }

    /// Prints the banner's line.
    pub(super) fn print(&self, url: Option<&str>) {
        let note = if self.is_displaced {
            format!("   (port {} is in use)", self.kind.usual_port)
        } else {
            String::new()
        };
        if let Some(url) = url {
            outln!("  {:<13}{url}{note}", self.kind.label);
        }
    }
}

/// Ends the commands to try with a request to the first of the HTTP API's URLs.
pub(super) fn print_hint(urls: Option<&str>) {
    if let Some(url) = urls.and_then(|urls| urls.split(',').next()) {
        outln!("  curl {url}/topics/greetings/records -d hello");
    }
    outln!("");
}

/// Returns the settings that make both follow the brokers' listener, if an override has renamed that.
pub(super) fn settings(arguments: &Arguments) -> Vec<(String, String)> {
    let renamed = arguments.overrides.iter().rfind(|(key, _)| key == "inter.broker.listener.name");
    renamed
        .into_iter()
        .flat_map(|(_, name)| [REGISTRY, HTTP_API].map(|kind| (kind.security_key.to_owned(), name.clone())))
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn ports(words: &str, taken: &[u16]) -> Result<Vec<u16>, String> {
        let arguments = Arguments::try_parse_from(words.split(' ')).unwrap();
        HttpPorts::of(REGISTRY, arguments.schema_registry_port, &arguments, 3, taken)
            .map(|ports| ports.numbers)
    }

    #[test]
    fn chosen_ports_are_consecutive() {
        assert_eq!(ports("dev --schema-registry-port 18081", &[9092]), Ok(vec![18081, 18082, 18083]));
        assert!(ports("dev --schema-registry-port 9090", &[9092]).unwrap_err().contains("port 9092"));
        assert!(ports("dev --schema-registry-port 65534", &[]).unwrap_err().contains("too high"));
        assert_eq!(ports("dev --schema-registry-port 0", &[]).unwrap().len(), 3);
        assert_eq!(ports(&format!("dev --override {}=off", REGISTRY.listener_key), &[]), Ok(Vec::new()));
    }

    #[test]
    fn two_clusters_never_choose_the_same_port() {
        let candidates = HeldPorts::take(5).unwrap();
        let _listening = TcpListener::bind((Ipv4Addr::LOCALHOST, candidates.numbers()[0])).unwrap();
        let choose = || HttpPorts::first_free(candidates.numbers().iter().copied(), 2).unwrap();
        let clusters = [choose(), choose(), choose()];
        let mut all: Vec<u16> =
            clusters.iter().flat_map(|it| it.numbers.clone()).chain([candidates.numbers()[0]]).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 7);
    }
}
