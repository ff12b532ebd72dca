//! Diagnostics for listeners whose host is not a usable address of this machine.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use ottla_config::NodeConfig;

/// Returns the lines that are appended to a bind error when the listener's address does not belong to this
/// machine.
pub(crate) fn explain_foreign_address(config: &str, listener: &str, address: SocketAddr) -> String {
    let have: Vec<String> = ottla_platform::local_addresses().iter().map(ToString::to_string).collect();
    let have = if have.is_empty() { "only loopback".to_owned() } else { have.join(", ") };
    format!(
        "\n    cannot bind {config}: {} is not an address of this machine (have: {have})\n    next: use {listener}://:{} to \
         listen on all",
        address.ip(),
        address.port()
    )
}

/// Returns a warning for each listener whose host name resolves to a loopback address. Debian maps the
/// machine's own name to one in /etc/hosts.
pub(crate) fn loopback_names(config: &NodeConfig) -> Vec<String> {
    let mut lines = Vec::new();
    for listener in &config.listeners.bound {
        let Some(host) = listener.host.as_deref() else { continue };
        if host == "localhost" || host.parse::<IpAddr>().is_ok() {
            continue;
        }
        let at = (host, listener.port).to_socket_addrs().ok().and_then(|mut all| all.next());
        if let Some(at) = at.filter(|at| at.ip().is_loopback()) {
            lines.push(format!(
                "{listener}: {host} resolves to {} on this machine: other nodes and clients on other machines cannot \
                 connect; give {host} its own address in /etc/hosts",
                at.ip()
            ));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_address_error_suggests_a_fix() {
        let message = explain_foreign_address(
            "PLAINTEXT://kafka3:9092",
            "PLAINTEXT",
            "10.20.0.3:9092".parse().unwrap(),
        );
        assert!(
            message.contains("cannot bind PLAINTEXT://kafka3:9092: 10.20.0.3 is not an address"),
            "{message}"
        );
        assert!(message.contains("use PLAINTEXT://:9092 to listen on all"), "{message}");
    }
}
