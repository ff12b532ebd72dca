//! Runs short request sequences on new connections as fast as the server accepts them. One busy-polling
//! thread keeps many in flight, so the server neither waits for the client nor pays for waking it. An echo
//! server provides the baseline for the kernel's share of the cost.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketType, bind, connect, socket};

use super::{LIMIT, cores};
use crate::frame;

/// The number of concurrent connections, below Apache Kafka's default listen backlog.
const AT_ONCE: usize = 48;
/// The number of loopback source addresses. A single address runs out of ports within a second, and the
/// search for a free port would then dominate the result.
const ADDRESSES: u32 = 200;

/// A connection, the number of requests sent on it, and the part of the current response received so far.
struct Talk {
    stream: TcpStream,
    turn: usize,
    answer: Vec<u8>,
}

/// Opens connections for `time` and returns how many sequences completed. `next` returns the request for a
/// step, given the previous response, or `None` at the end.
pub fn run(
    port: u16,
    time: Duration,
    mut next: impl FnMut(usize, &[u8]) -> Result<Option<Vec<u8>>>,
) -> Result<f64> {
    let first = next(0, &[])?.context("no initial request")?;
    let (mut talks, mut begun, began) = (Vec::new(), 0, Instant::now());
    let mut piece = [0; 4096];
    while began.elapsed() < time || !talks.is_empty() {
        ensure!(began.elapsed() < time + LIMIT, "{} connections received no response", talks.len());
        while talks.len() < AT_ONCE && began.elapsed() < time {
            let mut stream =
                dial(Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + 1 + begun % ADDRESSES), port)?;
            stream.write_all(&first)?;
            talks.push(Talk { stream, turn: 1, answer: Vec::new() });
            begun += 1;
        }
        let streams = talks.iter().map(|talk| PollFd::new(&talk.stream, PollFlags::IN));
        for at in readable(streams.collect(), Some(&Timespec::default()))? {
            let Talk { stream, turn, answer } = &mut talks[at];
            let read = stream.read(&mut piece)?;
            ensure!(read > 0, "the server closed the connection");
            answer.extend_from_slice(&piece[..read]);
            if answer
                .first_chunk()
                .is_none_or(|length| answer.len() < 4 + u32::from_be_bytes(*length) as usize)
            {
                continue;
            }
            match next(*turn, answer.get(8..).context("truncated response")?)? {
                Some(request) => {
                    stream.write_all(&request)?;
                    answer.clear();
                    *turn += 1;
                }
                None => drop(talks.swap_remove(at)),
            }
        }
    }
    Ok(begun.into())
}

fn dial(from: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    bind(&socket, &SocketAddrV4::new(from, 0))?;
    connect(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
    Ok(socket.into())
}

/// Returns the indexes of the readable sockets, in descending order.
fn readable(mut sockets: Vec<PollFd<'_>>, patience: Option<&Timespec>) -> io::Result<Vec<usize>> {
    rustix::io::retry_on_intr(|| poll(&mut sockets, patience))?;
    Ok((0..sockets.len()).rev().filter(|at| !sockets[*at].revents().is_empty()).collect())
}

/// Returns the sequences of `turns` requests per second that an echo server achieves on the broker's core.
pub fn bare(turns: usize, time: Duration) -> Result<f64> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = listener.local_addr()?.port();
    let mut echo = Command::new(std::env::current_exe()?);
    echo.args(["bench", "--serve-echo"]).stdin(Stdio::from(std::os::fd::OwnedFd::from(listener)));
    let mut echo = echo.spawn().context("failed to start the baseline loop")?;
    let request = frame::framed(&[0; 100]);
    let count =
        cores::apart(&[echo.id()], || run(port, time, |turn, _| Ok((turn < turns).then(|| request.clone()))));
    echo.kill()?;
    echo.wait()?;
    Ok(count? / time.as_secs_f64())
}

/// Runs the echo server. Its standard input is the listening socket. It exits after a long idle period.
pub fn echo() -> Result<()> {
    let listener = TcpListener::from(rustix::io::dup(io::stdin())?);
    listener.set_nonblocking(true)?;
    let (mut streams, mut piece) = (Vec::<TcpStream>::new(), [0; 4096]);
    loop {
        let all = streams.iter().map(|stream| PollFd::new(stream, PollFlags::IN));
        let all = all.chain([PollFd::new(&listener, PollFlags::IN)]).collect();
        let ready = readable(all, Some(&LIMIT.try_into()?))?;
        ensure!(!ready.is_empty(), "no client connected");
        for at in ready {
            match streams.get_mut(at) {
                None => streams.extend(listener.incoming().map_while(Result::ok)),
                Some(stream) => match stream.read(&mut piece)? {
                    0 => drop(streams.swap_remove(at)),
                    read => stream.write_all(&piece[..read])?,
                },
            }
        }
    }
}
