//! 10,000 clients that start a TLS handshake or SASL exchange and then stall: their memory cost, and that
//! other clients can still connect.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::{LIMIT, Secured};
use crate::process;
use crate::server::{Server, System, resident_mib};

const STRANGERS: usize = 10_000;
/// The memory limit per unauthenticated connection.
const MOST_KIB: f64 = 64.0;

/// Raises the open file limit of this process, which the node inherits.
pub(super) fn prepare() -> Result<()> {
    let most = format!("--nofile={}:", STRANGERS + 2_000);
    let own = std::process::id().to_string();
    process::checked(Command::new("prlimit").args(["--pid", &own, &most]), LIMIT).map(drop)
}

/// Captures a ClientHello from OpenSSL.
fn hello() -> Result<Vec<u8>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = Command::new("openssl");
    client.args(["s_client", "-connect", &listener.local_addr()?.to_string()]);
    let mut client = client.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let (mut stream, _) = listener.accept()?;
    stream.set_read_timeout(Some(LIMIT))?;
    let mut message = vec![0; 5];
    stream.read_exact(&mut message)?;
    let length = u16::from_be_bytes([message[3], message[4]]);
    message.resize(5 + usize::from(length), 0);
    stream.read_exact(&mut message[5..])?;
    client.kill()?;
    client.wait()?;
    Ok(message)
}

pub(super) fn costs_little(node: &Secured, server: &Server) -> Result<()> {
    let hello = hello().context("OpenSSL's client")?;
    let [both, login, certificate] = node.ports;
    // A SASL request that declares the maximum size and is never completed.
    let announced = [&524_288i32.to_be_bytes()[..], &[0, 17, 0, 1]].concat();
    let ways: [(u16, &[u8]); 5] = [
        (both, &[]),
        (both, &hello),
        (certificate, &hello[..hello.len() / 2]),
        (certificate, &hello),
        (login, &announced),
    ];
    let before = resident_mib(server.pid())?;
    let mut held = Vec::with_capacity(STRANGERS);
    for (port, bytes) in ways.iter().cycle().take(STRANGERS) {
        let mut stream = TcpStream::connect(("127.0.0.1", *port))?;
        stream.write_all(bytes)?;
        held.push(stream);
    }
    let began = Instant::now();
    let config = node.login("patient", "SASL_SSL", "PLAIN", ["ann", "ann-secret"])?;
    // The stalled clients' handshakes are served first, and each costs a signature.
    let patience = "request.timeout.ms=60000\ndefault.api.timeout.ms=60000\n\
                    socket.connection.setup.timeout.ms=60000\nsocket.connection.setup.timeout.max.ms=60000\n";
    fs::write(&config, fs::read_to_string(&config)? + patience)?;
    let mut list = System::Ottla.program("kafka-topics")?;
    list.args(["--bootstrap-server", &node.address(0), "--list", "--command-config"]).arg(config);
    process::checked(&mut list, LIMIT).context("another client")?;
    let waited = began.elapsed();
    let each_kib = (resident_mib(server.pid())? - before) * 1024.0 / STRANGERS as f64;
    println!("      {each_kib:.1} KiB each; another client connected after {:.1} s", waited.as_secs_f64());
    // The stalled connections must still be open, not evicted.
    held[0].set_nonblocking(true)?;
    ensure!(
        held[0].read(&mut [0]).is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock),
        "it is closed"
    );
    ensure!(waited < Duration::from_secs(60), "another client waited for {waited:?}");
    // A JVM allocates its heap at startup, so the growth means nothing there.
    ensure!(server.system == System::Apache || each_kib < MOST_KIB, "{each_kib:.0} KiB for each");
    Ok(())
}
