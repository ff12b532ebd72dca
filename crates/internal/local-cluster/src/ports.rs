//! Finding and reserving free TCP ports.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result, ensure};

/// The next port to try. It is shared, so that clusters in one process get different ports.
static NEXT: AtomicU16 = AtomicU16::new(0);

const FIRST: u16 = 20_000;
/// Linux assigns ephemeral ports from 32768 upwards.
const END: u16 = 32_000;

/// Returns `count` ports below the ephemeral range that are free at the moment.
///
/// Another program can take one before it is used; [`HeldPorts`] prevents that.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    // Concurrent programs start at different ports.
    let start = FIRST + (std::process::id() % 1_000) as u16 * 10;
    let _ = NEXT.compare_exchange(0, start, Ordering::Relaxed, Ordering::Relaxed);
    let mut held = Vec::new();
    let mut tried = 0;
    while held.len() < count {
        tried += 1;
        ensure!(tried < END - FIRST, "no free port between {FIRST} and {END}");
        let step = |port: u16| Some(if port + 1 >= END { FIRST } else { port + 1 });
        let port = NEXT.fetch_update(Ordering::Relaxed, Ordering::Relaxed, step).unwrap_or(start);
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            held.push((port, listener));
        }
    }
    Ok(held.into_iter().map(|(port, _)| port).collect())
}

/// Reserved TCP ports on 127.0.0.1.
///
/// While this value lives, Linux does not assign the ports to other sockets, so a server can listen on one,
/// exit and listen again. Each port is bound by a socket that never listens. A server that sets
/// `SO_REUSEADDR` can bind it too, and connections are refused while no server listens.
///
/// Other systems do not allow this. There the ports are only known to be free when they are taken.
#[derive(Debug)]
pub struct HeldPorts {
    ports: ottla_platform::ReservedPorts,
}

impl HeldPorts {
    /// Reserves `count` ports.
    pub fn take(count: usize) -> Result<HeldPorts> {
        Ok(HeldPorts {
            ports: ottla_platform::reserve_ports(count).context("failed to reserve a free port")?,
        })
    }

    /// Returns the port numbers.
    pub fn numbers(&self) -> &[u16] {
        self.ports.numbers()
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn reserved_port_can_be_rebound_and_is_not_reassigned() {
        if ottla_platform::IS_PORTABLE {
            // Only Linux can reserve a port.
            return;
        }
        let held = HeldPorts::take(3).expect("ports");
        assert_eq!(held.numbers().len(), 3);
        for port in held.numbers() {
            for _ in 0..2 {
                assert!(TcpStream::connect(("127.0.0.1", *port)).is_err(), "no server is listening");
                let server = TcpListener::bind(("127.0.0.1", *port)).expect("a server can bind the port");
                TcpStream::connect(("127.0.0.1", *port)).expect("the server accepts connections");
                // Closing is not enough: a child that another test has forked holds a copy of the socket
                // until it calls exec.
                rustix::net::shutdown(&server, rustix::net::Shutdown::Both).expect("the operation completes");
            }
        }
        // Binding port 0 never yields a reserved port.
        let others: Vec<TcpListener> =
            (0..200).map(|_| TcpListener::bind(("127.0.0.1", 0)).expect("a port")).collect();
        let given = others.iter().filter_map(|other| other.local_addr().ok()).map(|at| at.port());
        assert!(given.into_iter().all(|port| !held.numbers().contains(&port)));
    }
}
