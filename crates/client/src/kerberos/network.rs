//! Finds the KDCs of a realm, and exchanges messages with them over TCP. Every function blocks.

use std::cmp::Reverse;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use ottla_base::sort::StableSort;
use ottla_kerberos::{ErrorKind, KdcExchange, KerberosError, Krb5Config};
use ottla_security::kerberos::{InitiatorIo, name_servers};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};

/// The size limit of a reply. One with Active Directory's largest ticket has less than a tenth of this.
const MAX_REPLY_BYTES: usize = 1 << 20;
/// The most KDCs that one request tries, and the most failed ones that are remembered.
const MAX_KDCS: usize = 16;
const DNS_PORT: u16 = 53;
/// The size of the length prefix of a Kerberos message, and of a DNS message.
const KERBEROS_PREFIX: usize = 4;
const DNS_PREFIX: usize = 2;

type Address = (String, u16);

/// The system's clock, randomness and network.
#[derive(Default)]
pub(super) struct Network {
    /// The KDCs that have failed, the latest last. They are tried after the others, in this order.
    failed: Vec<Address>,
}

impl InitiatorIo for Network {
    fn now_ms(&self) -> i64 {
        ottla_base::clock::now_ms()
    }

    fn random(&self, out: &mut [u8]) {
        super::random(out);
    }

    fn send(&mut self, config: &Krb5Config, realm: &str, request: &[u8]) -> super::Result<Vec<u8>> {
        let timeout = config.kdc_timeout();
        let mut kdcs = config.kdcs(realm);
        let unknown = |kind, why: &str| {
            let advice = format!("add `kdc = HOST` for {} to [realms] in krb5.conf", realm.escape_debug());
            KerberosError::new(kind, format!("Cannot locate KDC{why}: {advice}"))
        };
        if kdcs.is_empty() && config.finds_kdcs_in_dns() {
            let found = name_servers().and_then(|servers| {
                let servers: Vec<Address> = servers.into_iter().map(|server| (server, DNS_PORT)).collect();
                kdcs_in_dns(&servers, realm, timeout)
            });
            kdcs = found.map_err(|error| unknown(ErrorKind::Temporary, &format!(" in DNS ({error})")))?;
        }
        if kdcs.is_empty() {
            return Err(unknown(ErrorKind::Invalid, ""));
        }
        kdcs.stable_sort_by_key(|kdc| self.failed.iter().position(|failed| failed == kdc));
        let mut errors = Vec::new();
        for kdc in kdcs.into_iter().take(MAX_KDCS) {
            self.failed.retain(|failed| *failed != kdc);
            match exchange(&kdc, KERBEROS_PREFIX, request, timeout, check_kdc_reply) {
                Ok(reply) => return Ok(reply),
                Err(error) => errors.push(format!("{}:{}: {error}", kdc.0, kdc.1)),
            }
            if self.failed.len() == MAX_KDCS {
                self.failed.remove(0);
            }
            self.failed.push(kdc);
        }
        let why = format!("no KDC of {} is available over TCP ({})", realm.escape_debug(), errors.join("; "));
        Err(KerberosError::new(ErrorKind::Temporary, why))
    }
}

fn check_kdc_reply(reply: &[u8]) -> io::Result<()> {
    KdcExchange::check_available(reply).map_err(io::Error::other)
}

/// Sends a message with a length of `prefix` bytes to each address of a server in turn, until a reply passes `check`.
fn exchange(
    server: &Address,
    prefix: usize,
    request: &[u8],
    timeout: Duration,
    check: fn(&[u8]) -> io::Result<()>,
) -> io::Result<Vec<u8>> {
    let framed = [&(request.len() as u32).to_be_bytes()[4 - prefix..], request].concat();
    let mut result = Err(io::Error::other("the name has no address"));
    for address in server.to_socket_addrs()? {
        result =
            exchange_with(address, prefix, &framed, timeout).and_then(|reply| check(&reply).map(|()| reply));
        if result.is_ok() {
            break;
        }
    }
    result
}

fn exchange_with(
    address: SocketAddr,
    prefix: usize,
    framed: &[u8],
    timeout: Duration,
) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + timeout;
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_write_timeout(Some(timeout))?;
    stream.write_all(framed)?;
    let mut stream = ReadUntil(stream, deadline);
    let mut length = [0; 4];
    stream.read_exact(&mut length[4 - prefix..])?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_REPLY_BYTES {
        return Err(io::Error::other(format!("the reply has {length} bytes")));
    }
    let mut reply = vec![0; length];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}

/// A stream whose reads share one deadline, so that a trickle of bytes cannot extend it.
struct ReadUntil(TcpStream, Instant);

impl Read for ReadUntil {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.1.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
        self.0.set_read_timeout(Some(left.ok_or(io::ErrorKind::TimedOut)?))?;
        self.0.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
            _ => error,
        })
    }
}

/// Returns the KDCs in a realm's SRV records (RFC 4120, section 7.2.3), in the order of their priority and weight.
fn kdcs_in_dns(servers: &[Address], realm: &str, timeout: Duration) -> io::Result<Vec<Address>> {
    let query = |server: &Address, protocol: &str| {
        let name = format!("_kerberos._{protocol}.{realm}");
        let mut query = Packet::new_query(0);
        query.set_flags(PacketFlag::RECURSION_DESIRED);
        let name = Name::new(&name).map_err(io::Error::other)?;
        query.questions.push(Question::new(name, TYPE::SRV.into(), CLASS::IN.into(), false));
        let query = query.build_bytes_vec().map_err(io::Error::other)?;
        let response = exchange(server, DNS_PREFIX, &query, timeout, |_| Ok(()))?;
        let response = Packet::parse(&response).map_err(io::Error::other)?;
        if !matches!(response.rcode(), RCODE::NoError | RCODE::NameError) {
            return Err(io::Error::other(format!("the name server returned {:?}", response.rcode())));
        }
        let mut found = Vec::new();
        for answer in &response.answers {
            if let RData::SRV(record) = &answer.rdata {
                found.push((
                    (record.priority, Reverse(record.weight)),
                    (record.target.to_string(), record.port),
                ));
            }
        }
        found.stable_sort_by_key(|(order, _)| *order);
        // The root as the target means that there is no such service.
        Ok(found.into_iter().map(|(_, kdc)| kdc).filter(|(host, _)| !matches!(&**host, "" | ".")).collect())
    };
    let mut result = Err(io::Error::other("/etc/resolv.conf has no name server"));
    for server in servers {
        // Many realms publish only the records for UDP, although their KDCs also listen on TCP.
        result = query(server, "tcp")
            .and_then(|kdcs: Vec<Address>| if kdcs.is_empty() { query(server, "udp") } else { Ok(kdcs) });
        if result.is_ok() {
            break;
        }
    }
    result
}

/// Returns the host name in the principal of the node that is reached as `host` at `address`, as Java chooses it.
pub(super) fn principal_host(host: &str, address: IpAddr, config: &Krb5Config) -> String {
    let resolves_back = |name: &String| {
        (name.as_str(), 0).to_socket_addrs().is_ok_and(|mut all| all.any(|found| found.ip() == address))
    };
    choose_host(host, config.canonicalizes_hosts(), &|| {
        dns_lookup::lookup_addr(&address).ok().filter(resolves_back)
    })
}

/// The address's name replaces an IP address, or completes a short name. It never replaces another name, because DNS
/// is not authenticated.
fn choose_host(host: &str, canonicalizes: bool, name_of_address: &dyn Fn() -> Option<String>) -> String {
    let normal = |name: &str| name.trim_end_matches('.').to_ascii_lowercase();
    let (host, is_address) = (normal(host), host.parse::<IpAddr>().is_ok());
    let name = (is_address || canonicalizes).then(name_of_address).flatten().map(|name| normal(&name));
    name.filter(|name| is_address || name.starts_with(&format!("{host}."))).unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;

    use super::*;

    /// Serves `count` connections on a loopback port, and returns the port.
    fn serve(count: usize, prefix: usize, reply: fn(Vec<u8>) -> Vec<u8>) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        thread::spawn(move || {
            for mut stream in listener.incoming().take(count).map(Result::unwrap) {
                let mut length = [0; 4];
                stream.read_exact(&mut length[4 - prefix..]).unwrap();
                let mut request = vec![0; u32::from_be_bytes(length) as usize];
                stream.read_exact(&mut request).unwrap();
                let reply = reply(request);
                let _ =
                    stream.write_all(&[&(reply.len() as u32).to_be_bytes()[4 - prefix..], &reply].concat());
            }
        });
        port
    }

    fn config(ports: &[u16], timeout_ms: u32) -> Krb5Config {
        let kdcs: String = ports.iter().map(|port| format!("kdc = 127.0.0.1:{port}\n")).collect();
        let text = format!(
            "[libdefaults]\ndns_lookup_kdc = false\nkdc_timeout = {timeout_ms}\n[realms]\nA = {{\n{kdcs}}}"
        );
        Krb5Config::parse(&text).unwrap()
    }

    /// Returns a KRB-ERROR of the realm `A` with this code.
    fn refusal(code: u8) -> Vec<u8> {
        let start =
            b"\x7e\x3d\x30\x3b\xa0\x03\x02\x01\x05\xa1\x03\x02\x01\x1e\xa4\x11\x18\x0f20260101000000Z\
                      \xa5\x03\x02\x01\x00\xa6\x03\x02\x01";
        let names = b"\xa9\x03\x1b\x01A\xaa\x0d\x30\x0b\xa0\x03\x02\x01\x00\xa1\x04\x30\x02\x1b\x00";
        [&start[..], &[code], &names[..]].concat()
    }

    #[test]
    fn a_kdc_that_failed_is_tried_last() {
        let oversized = serve(1, KERBEROS_PREFIX, |_| vec![0; MAX_REPLY_BYTES + 1]);
        let malformed = serve(1, KERBEROS_PREFIX, |request| request);
        let unavailable = serve(1, KERBEROS_PREFIX, |_| refusal(29));
        let (working, mut network) = (serve(2, KERBEROS_PREFIX, |_| refusal(25)), Network::default());
        let config = config(&[oversized, malformed, unavailable, working], 60_000);
        assert_eq!(network.send(&config, "A", &[7; 70_000]).unwrap(), refusal(25));
        assert_eq!(
            network.failed,
            [oversized, malformed, unavailable].map(|port| ("127.0.0.1".to_owned(), port))
        );
        assert_eq!(network.send(&config, "A", b"again").unwrap(), refusal(25));
        assert!(network.send(&config, "B", b"").unwrap_err().to_string().contains("Cannot locate KDC"));
    }

    #[test]
    fn a_silent_kdc_times_out() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let error = Network::default()
            .send(&config(&[silent.local_addr().unwrap().port()], 20), "A", b"x")
            .unwrap_err();
        assert!(error.kind() == ErrorKind::Temporary && error.to_string().contains("timed out"), "{error}");
    }

    #[test]
    fn kdcs_are_found_in_srv_records() {
        let port = serve(2, DNS_PREFIX, |query| {
            let mut reply = Packet::parse(&query).unwrap().into_reply();
            let name = reply.questions[0].qname.clone();
            for (priority, weight, target) in
                [(5, 9, "last.a.test"), (0, 1, "second.a.test"), (0, 2, "first.a.test")]
            {
                let record = SRV { priority, weight, port: 88, target: Name::new_unchecked(target) };
                reply.answers.push(ResourceRecord::new(name.clone(), CLASS::IN, 60, RData::SRV(record)));
            }
            if name.to_string() != "_kerberos._udp.A.TEST" {
                reply.answers.clear();
            }
            reply.build_bytes_vec_compressed().unwrap()
        });
        let kdcs = kdcs_in_dns(&[("127.0.0.1".to_owned(), port)], "A.TEST", Duration::from_secs(60)).unwrap();
        assert_eq!(kdcs, ["first", "second", "last"].map(|host| (format!("{host}.a.test"), 88)));
    }

    #[test]
    fn dns_completes_a_host_name_but_never_replaces_it() {
        let chosen =
            |host, canonicalizes| choose_host(host, canonicalizes, &|| Some("B1.a.test.".to_owned()));
        assert_eq!(["b1", "10.0.0.1", "B1.A.TEST."].map(|host| chosen(host, true)), ["b1.a.test"; 3]);
        assert_eq!([chosen("b", true), chosen("b1", false)], ["b", "b1"]);
        assert_eq!(choose_host("10.0.0.1", true, &|| None), "10.0.0.1");
    }
}
