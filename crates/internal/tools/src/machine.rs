//! This machine's addresses, for messages that suggest a listener address.

use std::net::Ipv4Addr;

/// Returns the IPv4 addresses of this machine, without loopback addresses.
pub fn addresses() -> Vec<Ipv4Addr> {
    ottla_platform::local_addresses()
}
