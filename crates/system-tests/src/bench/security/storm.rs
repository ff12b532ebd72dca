//! Short conversations on new connections, as fast as a server takes them. One thread that never sleeps has many under way, so that
//! the server neither waits for it nor pays for waking it; and a loop that only echoes, for what the kernel takes of that.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketType, bind, connect, socket};

use super::{LIMIT, cores};
use crate::frame;

/// Connections at a time: fewer than Apache Kafka lets wait to be accepted.
const AT_ONCE: usize = 48;
/// They come from so many addresses: the ports of one are used up in a second, and the search for a free one is then all there is
/// to measure.
const ADDRESSES: u32 = 200;

/// A connection, how many requests were sent on it, and what has come of the last one's answer.
struct Talk {
    stream: TcpStream,
    turn: usize,
    answer: Vec<u8>,
}

/// How many conversations end in this time. `next` has the request of a turn for the answer before it, or nothing at the end.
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

/// The places of those that have something to say, the last one first.
fn readable(mut sockets: Vec<PollFd<'_>>, patience: Option<&Timespec>) -> io::Result<Vec<usize>> {
    rustix::io::retry_on_intr(|| poll(&mut sockets, patience))?;
    Ok((0..sockets.len()).rev().filter(|at| !sockets[*at].revents().is_empty()).collect())
}

/// Conversations a second, of so many turns, with a process that does nothing but echo, on a broker's core.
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

/// That process: its standard input listens. It ends when nothing has come for long.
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
