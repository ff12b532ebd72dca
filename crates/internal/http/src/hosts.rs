//! Decides whether a Host header names this node, which defeats DNS rebinding.

use std::net::IpAddr;

/// The lower-case host names accepted in the Host header, in addition to IP addresses and `localhost`.
#[derive(Debug, Clone, Default)]
pub struct HostNames(Vec<String>);

impl HostNames {
    /// Creates the list, without empty names.
    pub fn new(names: impl IntoIterator<Item = String>) -> HostNames {
        HostNames(names.into_iter().map(|name| canonical(&name)).filter(|name| !name.is_empty()).collect())
    }

    /// Returns whether `host` is accepted. Any IP address is, because DNS rebinding needs a name.
    pub fn has(&self, host: &str) -> bool {
        canonical(host).parse::<IpAddr>().is_ok() || is_loopback(host) || self.lists(host)
    }

    /// Returns whether `host` is one of the names.
    pub fn lists(&self, host: &str) -> bool {
        self.0.contains(&canonical(host))
    }
}

fn canonical(name: &str) -> String {
    let bare = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    bare.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns whether a host without a port names the local machine.
pub fn is_loopback(host: &str) -> bool {
    let name = canonical(host);
    name == "localhost"
        || name.ends_with(".localhost")
        || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Strips the port from a host.
pub fn name_of(host: &str) -> &str {
    if host.starts_with('[') {
        return host.find(']').map_or(host, |end| &host[..=end]);
    }
    host.rsplit_once(':').map_or(host, |(name, _)| name)
}
