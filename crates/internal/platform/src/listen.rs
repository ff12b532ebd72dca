//! Listening sockets that accept the same address families as a JVM's. The systems' defaults for `IPV6_V6ONLY` differ.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use socket2::{Domain, Protocol, Socket, Type};

/// Opens a non-blocking listening socket. Returns it with `address`, in which port 0 is replaced by the bound port.
///
/// The wildcard `::` also accepts IPv4. With `dual_stack`, `0.0.0.0` also accepts IPv6 if the machine has it. IPv4 peers
/// of either have IPv4-mapped addresses.
///
/// # Errors
/// Returns the operating system's error.
pub fn listen(
    mut address: SocketAddr,
    backlog: i32,
    dual_stack: bool,
) -> io::Result<(TcpListener, SocketAddr)> {
    let socket = match dual_stack && address.ip() == Ipv4Addr::UNSPECIFIED {
        true => bind((Ipv6Addr::UNSPECIFIED, address.port()).into(), backlog)
            .or_else(|_| bind(address, backlog))?,
        false => bind(address, backlog)?,
    };
    address.set_port(socket.local_addr()?.port());
    Ok((socket, address))
}

fn bind(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    const WILDCARD: (Ipv4Addr, u16) = (Ipv4Addr::UNSPECIFIED, 0);

    #[test]
    fn the_ipv4_wildcard_accepts_every_family_that_the_machine_has() {
        let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        let (_socket, address) = listen(WILDCARD.into(), 8, true).unwrap();
        assert_eq!(address.ip(), Ipv4Addr::UNSPECIFIED);
        TcpStream::connect((Ipv4Addr::LOCALHOST, address.port())).unwrap();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, address.port())).is_ok(), has_ipv6);
        assert_eq!(listen(address, 8, true).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn other_sockets_have_the_family_of_their_address() {
        for (address, dual_stack) in [(WILDCARD, false), ((Ipv4Addr::LOCALHOST, 0), true)] {
            let (socket, address) = listen(address.into(), 8, dual_stack).unwrap();
            assert_eq!(socket.local_addr().unwrap(), address);
        }
    }
}
