//! Ports of this machine: free at this moment, or held.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result, ensure};

/// The next port to look at; clusters of one process never look at the same one twice.
static NEXT: AtomicU16 = AtomicU16::new(0);

const FIRST: u16 = 20_000;
/// Linux takes the ports of outgoing connections from 32768 on.
const END: u16 = 32_000;

/// `count` ports that are free at this moment, below those that outgoing connections take. Another program may take one before it
/// is used: see [`HeldPorts`].
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    // Different programs at the same time begin at different places.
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

/// Ports that the system gave. As long as this lives it gives them to nobody else, neither to listen nor to connect from; servers
/// that are told of them listen there, end, and listen there again.
///
/// Each is bound by a socket that never listens: Linux lets another that sets `SO_REUSEADDR`, as servers do, listen beside it, and
/// refuses connections while none does. Other systems don't; there the ports are free at this moment, and no more.
#[derive(Debug)]
pub struct HeldPorts {
    ports: ottla_platform::ReservedPorts,
}

impl HeldPorts {
    /// As many as that, on 127.0.0.1.
    pub fn take(count: usize) -> Result<HeldPorts> {
        Ok(HeldPorts { ports: ottla_platform::reserve_ports(count).context("no free port")? })
    }

    /// Their numbers.
    pub fn numbers(&self) -> &[u16] {
        self.ports.numbers()
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn a_held_port_is_a_servers_again_and_again_and_nobody_elses() {
        if ottla_platform::IS_PORTABLE {
            // Only Linux can reserve a port.
            return;
        }
        let held = HeldPorts::take(3).expect("ports");
        assert_eq!(held.numbers().len(), 3);
        for port in held.numbers() {
            for _ in 0..2 {
                assert!(TcpStream::connect(("127.0.0.1", *port)).is_err(), "nobody listens");
                let server = TcpListener::bind(("127.0.0.1", *port)).expect("it is the server's");
                TcpStream::connect(("127.0.0.1", *port)).expect("it listens");
                // Closing is not enough: a child that another test is starting has a copy of it until its program runs.
                rustix::net::shutdown(&server, rustix::net::Shutdown::Both).expect("it ends");
            }
        }
        // Whoever asks the system for any port gets another.
        let others: Vec<TcpListener> =
            (0..200).map(|_| TcpListener::bind(("127.0.0.1", 0)).expect("a port")).collect();
        let given = others.iter().filter_map(|other| other.local_addr().ok()).map(|at| at.port());
        assert!(given.into_iter().all(|port| !held.numbers().contains(&port)));
    }
}
