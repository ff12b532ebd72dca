//! The host name to advertise for listeners that have none configured.

use std::net::ToSocketAddrs;
use std::sync::OnceLock;

use tracing::warn;

/// Returns the system's host name if it resolves, otherwise `localhost`. The lookup can block on an
/// unresponsive DNS server, so it runs once and only when needed.
pub(super) fn machine_name() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| {
        let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let found = (name.as_str(), 0u16).to_socket_addrs();
        if found.is_ok_and(|mut addresses| addresses.next().is_some()) {
            return name;
        }
        warn!(
            "failed to resolve the host name {name}: advertising localhost to clients; set advertised.listeners"
        );
        "localhost".to_owned()
    })
}
