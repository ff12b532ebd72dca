//! Free TCP ports for the nodes of a test.

use std::net::TcpListener;

use anyhow::{Context, Result, ensure};

use crate::process::PORT_BASE;

/// Returns `N` currently free ports below the ephemeral port range.
pub fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let mut found = [0; N];
    let mut held = Vec::new();
    // Concurrent test runs start at different ports, so that one run's producers never reach another's nodes.
    let mut port = match std::env::var(PORT_BASE) {
        Ok(base) => base.parse().context(PORT_BASE)?,
        Err(_) => 20_000 + (std::process::id() % 1_000) as u16 * 10,
    };
    for slot in &mut found {
        loop {
            port += 1;
            ensure!(port < 32_000, "no free port");
            if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
                held.push(listener);
                break;
            }
        }
        *slot = port;
    }
    Ok(found)
}
