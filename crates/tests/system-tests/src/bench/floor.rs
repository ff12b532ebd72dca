//! The baseline for any broker: a process that receives frames of the same size, writes them to a file and
//! responds without parsing them, or sends that file back. Its cost is the kernel's cost.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use rustix::event::{PollFd, PollFlags, poll};

use super::load::Load;
use super::report::Figures;
use crate::cluster::rig::load::{Template, Work};
use crate::cluster::rig::wait_for;
use crate::frame::{self, Bytes};
use crate::process;
use crate::server::cpu_seconds;

/// The producer's default `batch.size`.
const BATCH: usize = 16_384;
/// The bytes of a request besides its batch. `ANSWER` is the size of a whole response.
const AROUND: usize = 90;
const ANSWER: usize = 60;
/// The number of in-flight requests.
const FLIGHT: usize = 5;
/// The overhead per record in bytes: offset, timestamp and lengths.
const FRAME_OF_RECORD: usize = 8;
const HEAD_OF_BATCH: usize = 61;
/// The size of the response to an empty frame, which stands for a Fetch request of three partitions.
const FETCH_BYTES: usize = 3 << 20;

/// Measures the baseline's throughput and CPU seconds per million records, for records of 100 bytes and 1
/// KiB.
pub fn measure(load: &Load) -> Result<Figures> {
    let mut figures = Figures::default();
    for (size, part) in [(100, 1), (1024, 2)] {
        let records = load.scale.records / part;
        // Report the median of three runs.
        let mut runs: Vec<(f64, f64)> = (0..3)
            .map(|_| {
                load.prepare_memory(records * size as u64)?;
                one(size, records)
            })
            .collect::<Result<_>>()?;
        runs.sort_by(|a, b| a.1.total_cmp(&b.1));
        figures.put(&format!("baseline loop {size} B: rate"), "records/s", runs[1].0);
        figures.put(&format!("baseline loop {size} B: CPU"), "s per million", runs[1].1);
    }
    Ok(figures)
}

fn one(size: usize, records: u64) -> Result<(f64, f64)> {
    let per_batch = (BATCH - HEAD_OF_BATCH) / (size + FRAME_OF_RECORD);
    let requests = records.div_ceil(per_batch as u64);
    let payload = HEAD_OF_BATCH + per_batch * (size + FRAME_OF_RECORD) + AROUND;
    let floor = Floor::start()?;
    let mut stream = TcpStream::connect(("127.0.0.1", floor.port))?;
    stream.set_nodelay(true)?;
    let mut frame = (payload as u32).to_be_bytes().to_vec();
    frame.resize(4 + payload, 7);
    let mut answer = [0; ANSWER];
    let before = cpu_seconds(floor.pid())?;
    let start = Instant::now();
    let (mut sent, mut answered) = (0, 0);
    while answered < requests {
        while sent < requests && sent - answered < FLIGHT as u64 {
            stream.write_all(&frame)?;
            sent += 1;
        }
        stream.read_exact(&mut answer)?;
        answered += 1;
    }
    let took = start.elapsed().as_secs_f64();
    let spent = cpu_seconds(floor.pid())? - before;
    let records = (requests * per_batch as u64) as f64;
    Ok((records / took, spent / records * 1e6))
}

/// A consumer of the baseline server. It reads the same bytes again and again.
pub struct Consumer {
    stream: TcpStream,
    buffer: Vec<u8>,
    records_per_fetch: u64,
}

impl Consumer {
    /// Writes this many bytes, which the server then has in its page cache. They count as batches of the template.
    pub fn new(floor: &Floor, bytes: u64, template: &Template) -> Result<Consumer> {
        let mut stream = TcpStream::connect(("127.0.0.1", floor.port))?;
        stream.set_nodelay(true)?;
        let frame = frame::framed(&[7; BATCH]);
        for _ in 0..bytes / BATCH as u64 {
            stream.write_all(&frame)?;
            stream.read_exact(&mut [0; ANSWER])?;
        }
        let records_per_fetch = FETCH_BYTES as u64 * template.records / template.size() as u64;
        Ok(Consumer { stream, buffer: vec![0; FETCH_BYTES], records_per_fetch })
    }

    pub fn consume(&mut self, deadline: Instant) -> Result<Work> {
        let mut work = Work::default();
        while Instant::now() < deadline {
            self.stream.write_all(&frame::framed(&[]))?;
            self.stream.read_exact(&mut self.buffer)?;
            work += Work { requests: 1, records: self.records_per_fetch, bytes: FETCH_BYTES as u64 };
        }
        Ok(work)
    }
}

/// The baseline server's process. It exits, and its files vanish, on drop.
pub struct Floor {
    child: Child,
    pub port: u16,
}

impl Floor {
    pub fn start() -> Result<Floor> {
        let dir = process::target().join("system-tests/bench-floor");
        fs::create_dir_all(&dir)?;
        let (port_file, data) = (dir.join("port"), dir.join("data"));
        let _ = fs::remove_file(&port_file);
        let child = Command::new(std::env::current_exe()?)
            .args(["bench", "--serve-floor"])
            .args([&port_file, &data])
            .stdin(Stdio::piped())
            .spawn()
            .context("failed to start the baseline loop")?;
        let mut floor = Floor { child, port: 0 };
        floor.port = wait_for("the baseline loop", || Ok(fs::read_to_string(&port_file)?.parse()?))?;
        Ok(floor)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Floor {
    fn drop(&mut self) {
        // This closes its standard input first.
        let _ = self.child.wait();
    }
}

/// A connection of the baseline server, with its file.
struct Connection {
    file: File,
    position: u64,
    /// Where the next response to an empty frame starts.
    read_position: u64,
    buffer: Vec<u8>,
    /// The number of bytes in `buffer`.
    end: usize,
}

impl Connection {
    /// Reads what is available, writes every complete frame, and sends their responses together. Returns false
    /// if the client has closed the connection.
    fn serve(&mut self, mut stream: &TcpStream, answers: &[u8]) -> Result<bool> {
        let Ok(read @ 1..) = stream.read(&mut self.buffer[self.end..]) else { return Ok(false) };
        self.end += read;
        let (mut begin, mut count) = (0, 0);
        while let Some(length) = self.buffer[begin..self.end].first_chunk::<4>() {
            let whole = 4 + u32::from_be_bytes(*length) as usize;
            if self.end - begin < whole {
                break;
            }
            if whole == 4 {
                self.send_file(stream)?;
            } else {
                self.file.write_all_at(&self.buffer[begin + 4..begin + whole], self.position)?;
                self.position += whole as u64 - 4;
                count += 1;
            }
            begin += whole;
        }
        stream.write_all(&answers[..count * ANSWER])?;
        self.buffer.copy_within(begin..self.end, 0);
        self.end -= begin;
        Ok(true)
    }

    /// Sends the file's next [`FETCH_BYTES`] with `sendfile`, and starts again at its end.
    fn send_file(&mut self, stream: &TcpStream) -> Result<()> {
        if self.read_position + FETCH_BYTES as u64 > self.position {
            self.read_position = 0;
        }
        let mut left = FETCH_BYTES;
        while left > 0 {
            let sent = sendfile(stream, &self.file, self.read_position, left)?;
            ensure!(sent > 0, "the file is shorter than one response");
            self.read_position += sent as u64;
            left -= sent;
        }
        Ok(())
    }
}

/// Runs the baseline server, on one thread of its own process, until standard input is closed. It appends each
/// length-prefixed frame to its connection's file with one positioned write, the cheapest equivalent of a `pwritev`
/// of header and body, and sends a constant Produce response. A client may have [`FLIGHT`] requests in flight.
pub fn serve(port_file: &str, data: &str) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let temporary = format!("{port_file}.part");
    fs::write(&temporary, listener.local_addr()?.port().to_string())?;
    fs::rename(temporary, port_file)?;
    // One topic with one partition, whose fields are all zero.
    let answer = Bytes::new().i32(0).i32(1).string("baseline").i32(1).raw(&[0; 34]);
    let (answers, input) = (frame::framed(&answer.0).repeat(FLIGHT), io::stdin());
    let (mut streams, mut connections) = (Vec::<TcpStream>::new(), Vec::<Connection>::new());
    loop {
        let mut sockets: Vec<PollFd> =
            streams.iter().map(|stream| PollFd::new(stream, PollFlags::IN)).collect();
        sockets.extend([PollFd::new(&listener, PollFlags::IN), PollFd::new(&input, PollFlags::IN)]);
        let event = 'events: loop {
            poll(&mut sockets, None)?;
            for index in 0..sockets.len() {
                let is_ready = !sockets[index].revents().is_empty();
                if is_ready
                    && (index >= streams.len() || !connections[index].serve(&streams[index], &answers)?)
                {
                    break 'events index;
                }
            }
        };
        if event < streams.len() {
            drop((streams.remove(event), connections.remove(event)));
        } else if event == streams.len() {
            let (stream, _) = listener.accept()?;
            stream.set_nodelay(true)?;
            streams.push(stream);
            connections.push(Connection {
                file: File::options().read(true).write(true).create(true).truncate(true).open(data)?,
                position: 0,
                read_position: 0,
                buffer: vec![0; 1 << 20],
                end: 0,
            });
            fs::remove_file(data)?;
        } else {
            return Ok(());
        }
    }
}

#[cfg(target_os = "linux")]
fn sendfile(stream: &TcpStream, file: &File, mut position: u64, length: usize) -> Result<usize> {
    Ok(rustix::fs::sendfile(stream, file, Some(&mut position), length)?)
}

#[cfg(not(target_os = "linux"))]
fn sendfile(_stream: &TcpStream, _file: &File, _position: u64, _length: usize) -> Result<usize> {
    anyhow::bail!("the bare loop of consuming needs Linux")
}
