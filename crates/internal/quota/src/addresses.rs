//! Per-IP connection rate quotas (`connection_creation_rate`, KIP-612). A connection over the quota is
//! accepted, left unread for the throttle time and then closed. On controller listeners, the cluster's own
//! nodes are exempt.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_metadata::Image;
use parking_lot::Mutex;
use tracing::warn;

use super::rate::{Rate, Windows};

const KEY: &str = "connection_creation_rate";

/// The per-IP quotas and the measured connection rates.
#[derive(Debug)]
pub struct AddressQuotas {
    is_on: AtomicBool,
    windows: Windows,
    state: Mutex<State>,
    nodes: Arc<Mutex<Nodes>>,
}

/// The hosts of the cluster's nodes and their IP addresses.
#[derive(Debug, Default)]
struct Nodes {
    hosts: BTreeSet<String>,
    /// `None` until the first DNS lookup completes.
    at: Option<HashSet<IpAddr>>,
}

#[derive(Debug, Default)]
struct State {
    of: HashMap<IpAddr, f64>,
    default: Option<f64>,
    rates: HashMap<IpAddr, Rate>,
}

impl AddressQuotas {
    pub(super) fn new(windows: Windows) -> AddressQuotas {
        AddressQuotas {
            is_on: AtomicBool::new(false),
            windows,
            state: Mutex::default(),
            nodes: Arc::default(),
        }
    }

    /// Loads the quotas from a metadata image. As in Kafka, host names are resolved at this point.
    pub(super) fn apply_image(&self, image: &Image) {
        let (mut of, mut default) = (HashMap::new(), None);
        // An entity with an address has no other part, so they are adjacent.
        let first = ottla_metadata::image::QuotaEntity([("ip".to_owned(), None)].into());
        for (entity, values) in image.quotas.iter_from(&first).take_while(|(it, _)| it.0.contains_key("ip")) {
            let (Some(name), Some(&limit)) = (entity.0.get("ip"), values.get(KEY)) else { continue };
            match name {
                None => default = Some(limit),
                Some(name) => of.extend(address(name).map(|address| (address, limit))),
            }
        }
        self.is_on.store(default.is_some() || !of.is_empty(), Ordering::Relaxed);
        let mut state = self.state.lock();
        (state.of, state.default) = (of, default);
        drop(state);
        self.find_nodes(image);
    }

    /// Resolves the nodes' host names on a background thread, if any per-IP quota is set.
    pub fn find_nodes(&self, image: &Image) {
        let endpoints = image.brokers.values().flat_map(|broker| &broker.endpoints);
        let endpoints = endpoints.chain(image.controllers.values().flat_map(|node| &node.endpoints));
        let hosts: BTreeSet<String> = endpoints.map(|endpoint| endpoint.host.clone()).collect();
        if !self.is_on.load(Ordering::Relaxed) || self.nodes.lock().hosts == hosts {
            return;
        }
        self.nodes.lock().hosts.clone_from(&hosts);
        let nodes = self.nodes.clone();
        let lookup = std::thread::Builder::new().name("node-addresses".into()).spawn(move || {
            let found = hosts.iter().filter_map(|host| (host.as_str(), 0).to_socket_addrs().ok()).flatten();
            let at = found.map(|address| address.ip().to_canonical()).collect();
            let mut nodes = nodes.lock();
            if nodes.hosts == hosts {
                nodes.at = Some(at);
            }
        });
        if let Err(error) = lookup {
            warn!(
                "failed to start resolving node addresses: {error}; per-IP quotas are not enforced on controller listeners"
            );
        }
    }

    /// Returns whether the address may belong to a cluster node. Localhost always may, and so does every
    /// address before the first lookup.
    pub fn is_cluster_node(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        let own = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
        own.contains(&ip) || self.nodes.lock().at.as_ref().is_none_or(|at| at.contains(&ip))
    }

    /// Records a new connection. Returns the throttle time if it exceeds the quota.
    pub fn throttle_time(&self, ip: IpAddr, now_ms: i64) -> Option<Duration> {
        if !self.is_on.load(Ordering::Relaxed) {
            return None;
        }
        let (ip, windows) = (ip.to_canonical(), self.windows);
        let mut state = self.state.lock();
        let limit = state.of.get(&ip).copied().or(state.default)?;
        if state.rates.len() == state.rates.capacity() {
            state.rates.retain(|_, rate| rate.measure(windows, now_ms).0 > 0.0);
        }
        let rate = state.rates.entry(ip).or_default();
        rate.record(1.0, windows, now_ms);
        let throttle_ms = rate.throttle_ms(limit, windows, now_ms).min(windows.size_ms as f64);
        if throttle_ms <= 0.0 {
            return None;
        }
        // A rejected connection does not count toward the rate.
        rate.record(-1.0, windows, now_ms);
        Some(Duration::from_millis(throttle_ms as u64))
    }
}

fn address(name: &str) -> Option<IpAddr> {
    let found = name.parse().ok().or_else(|| Some((name, 0).to_socket_addrs().ok()?.next()?.ip()));
    found.map(|address: IpAddr| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use ottla_metadata::image::QuotaEntity;

    use super::*;

    #[test]
    fn an_address_connects_no_faster_than_it_may() {
        let quotas = AddressQuotas::new(Windows::new(11, 1));
        let [slow, other]: [IpAddr; 2] = ["10.0.0.1", "10.0.0.2"].map(|ip| ip.parse().unwrap());
        assert_eq!(quotas.throttle_time(slow, 0), None);
        let mut image = Image::default();
        let entity = QuotaEntity([("ip".to_owned(), Some("10.0.0.1".to_owned()))].into());
        image.quotas.insert(entity, Arc::new([(KEY.to_owned(), 5.0)].into()));
        quotas.apply_image(&image);
        let came = |ip: IpAddr| {
            (0..20_000).step_by(10).filter(|now| quotas.throttle_time(ip, *now).is_none()).count()
        };
        assert!((95..=160).contains(&came(slow)), "5 a second, and ten seconds' worth at once");
        assert_eq!(came(other), 2_000);
        assert!(quotas.throttle_time("::ffff:10.0.0.1".parse().unwrap(), 19_990).is_some());
        assert!(quotas.throttle_time(slow, 19_990).unwrap() <= Duration::from_secs(1));
    }
}
