//! An HTTP proxy in front of a store, which records requests and injects faults.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::Result;

use super::Store;

const MAX_HEAD_BYTES: u64 = 64 << 10;
const MAX_RECORDED_REQUESTS: usize = 100_000;

/// The treatment of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The connection is closed.
    Down,
    /// The request is read, but neither forwarded nor answered.
    Hang,
    /// The store executes the request, and then the connection hangs.
    LoseResponse,
    /// The request is forwarded after this delay.
    Latency(Duration),
    /// The response has this HTTP status.
    Status(u16),
}

#[derive(Default)]
struct State {
    fault: Option<Fault>,
    /// The fault applies to requests that contain all of these.
    filter: Vec<String>,
    affected: usize,
    requests: VecDeque<String>,
    hanging: Vec<TcpStream>,
    closed: bool,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<State>>);

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A request is recorded and matched as its request line, followed by its range if it has one.
pub struct Proxy {
    pub address: SocketAddr,
    state: Shared,
}

impl Proxy {
    /// Listens on loopback.
    pub fn start(store: &Store) -> Result<Proxy> {
        Proxy::start_on(Ipv4Addr::LOCALHOST.into(), store)
    }

    /// Listens on another address of this host, for nodes in network namespaces.
    pub fn start_on(host: IpAddr, store: &Store) -> Result<Proxy> {
        let listener = TcpListener::bind((host, 0))?;
        let proxy = Proxy { address: listener.local_addr()?, state: Shared::default() };
        let (state, port) = (proxy.state.clone(), store.port);
        thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !state.lock().closed).flatten() {
                let state = state.clone();
                thread::spawn(move || serve(&client, port, &state));
            }
        });
        Ok(proxy)
    }

    /// Applies the fault to new requests that contain every word of `filter`.
    pub fn inject(&self, fault: Fault, filter: &[&str]) {
        let mut state = self.state.lock();
        (state.fault, state.affected) = (Some(fault), 0);
        state.filter = filter.iter().map(|word| (*word).to_owned()).collect();
    }

    /// Forwards new requests. Connections that hang go on hanging.
    pub fn forward_new_requests(&self) {
        self.state.lock().fault = None;
    }

    /// Forwards new requests, and closes the connections that hang.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.fault = None;
        for stream in state.hanging.drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Returns the number of requests that the last fault has affected.
    pub fn affected(&self) -> usize {
        self.state.lock().affected
    }

    /// Returns the requests that contain every word of `filter`.
    pub fn requests(&self, filter: &[&str]) -> Vec<String> {
        let state = self.state.lock();
        state.requests.iter().filter(|line| filter.iter().all(|word| line.contains(word))).cloned().collect()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.heal();
        self.state.lock().closed = true;
        // This wakes the listener's thread.
        let _ = TcpStream::connect(self.address);
    }
}

fn connect(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn serve(client: &TcpStream, port: u16, state: &Shared) -> io::Result<()> {
    client.set_nodelay(true)?;
    let store = connect(port)?;
    thread::scope(|scope| {
        // The store closes idle connections, which must not end a hang.
        let responses = scope.spawn(|| {
            let _ = transfer(&store, client, u64::MAX);
            let peer = client.peer_addr().ok();
            if !state.lock().hanging.iter().any(|stream| stream.peer_addr().ok() == peer) {
                let _ = client.shutdown(Shutdown::Both);
            }
        });
        let result = serve_requests(client, &store, state);
        let _ = (store.shutdown(Shutdown::Both), client.shutdown(Shutdown::Both), responses.join());
        result
    })
}

fn serve_requests(mut client: &TcpStream, store: &TcpStream, state: &Shared) -> io::Result<()> {
    let mut input = BufReader::new(client);
    loop {
        let head = read_head(&mut input)?;
        // S3 requires the length of every request body.
        let length = header(&head, "content-length").and_then(|value| value.parse().ok()).unwrap_or(0_u64);
        let mut forward = |mut to: &TcpStream| {
            let buffered = input.buffer().len().min(length as usize);
            to.write_all(&[head.as_bytes(), &input.buffer()[..buffered]].concat())?;
            input.consume(buffered);
            transfer(client, to, length - buffered as u64)
        };
        match admit(&head, client, state)? {
            None => forward(store)?,
            Some(Fault::Latency(delay)) => {
                thread::sleep(delay);
                forward(store)?;
            }
            Some(Fault::Down) => return Ok(()),
            Some(Fault::Hang) => break,
            Some(Fault::LoseResponse) => {
                let unheard = connect(store.peer_addr()?.port())?;
                forward(&unheard)?;
                read_head(&mut BufReader::new(unheard))?;
                state.lock().affected += 1;
                break;
            }
            Some(Fault::Status(status)) => {
                io::copy(&mut input.take(length), &mut io::sink())?;
                let response =
                    format!("HTTP/1.1 {status} Injected\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
                return client.write_all(response.as_bytes());
            }
        }
    }
    io::copy(&mut input, &mut io::sink()).map(drop)
}

/// Records a request and returns its fault.
fn admit(head: &str, client: &TcpStream, state: &Shared) -> io::Result<Option<Fault>> {
    let line =
        format!("{} {}", head.lines().next().unwrap_or_default(), header(head, "range").unwrap_or_default());
    let mut state = state.lock();
    let fault = state.fault.filter(|_| state.filter.iter().all(|word| line.contains(word)));
    if state.requests.len() == MAX_RECORDED_REQUESTS {
        state.requests.pop_front();
    }
    state.requests.push_back(line);
    if matches!(fault, Some(Fault::Hang | Fault::LoseResponse)) {
        state.hanging.push(client.try_clone()?);
    }
    // A lost response counts once the store has sent it.
    state.affected += usize::from(fault.is_some_and(|fault| fault != Fault::LoseResponse));
    Ok(fault)
}

/// Reads the start line and the headers of an HTTP message.
pub(super) fn read_head(input: &mut impl BufRead) -> io::Result<String> {
    let (mut input, mut head) = (input.take(MAX_HEAD_BYTES), String::new());
    while !head.ends_with("\r\n\r\n") {
        if input.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(head)
}

fn header<'h>(head: &'h str, name: &str) -> Option<&'h str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

/// Moves up to `length` bytes without copying them, so that the proxy takes little CPU time from a benchmark.
#[cfg(target_os = "linux")]
fn transfer(from: &TcpStream, to: &TcpStream, mut length: u64) -> io::Result<()> {
    use rustix::io::retry_on_intr;
    use rustix::pipe::{SpliceFlags, fcntl_setpipe_size, splice};
    const STEP: usize = 256 << 10;
    let (output, input) = io::pipe()?;
    // The default size works too.
    let _ = fcntl_setpipe_size(&input, STEP);
    while length > 0 {
        let wanted = length.min(STEP as u64) as usize;
        let mut piped = retry_on_intr(|| splice(from, None, &input, None, wanted, SpliceFlags::empty()))?;
        if piped == 0 {
            break;
        }
        length -= piped as u64;
        while piped > 0 {
            piped -= retry_on_intr(|| splice(&output, None, to, None, piped, SpliceFlags::empty()))?;
        }
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn transfer(from: &TcpStream, mut to: &TcpStream, length: u64) -> io::Result<()> {
    io::copy(&mut from.take(length), &mut to).map(drop)
}
