//! A bounded queue and a writer thread for each destination, so that a stalled disk or an unread pipe blocks
//! neither the threads that log nor the other destination.
//!
//! `tracing-appender` limits its queue in lines instead of bytes, and can be flushed only by closing it.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tracing::{Level, Metadata, warn};
use tracing_subscriber::fmt::MakeWriter;

/// The number of queued bytes from which DEBUG and TRACE lines are dropped.
const QUEUE_BYTES: usize = 4 << 20;
/// The additional space for INFO and WARN lines, and the same again for ERROR lines. A flood of less
/// important lines therefore cannot displace the reason for an exit.
const RESERVE_BYTES: usize = 1 << 20;

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    /// The lines dropped since the writer last took the queue.
    dropped: u64,
    /// The total bytes that were ever queued.
    accepted: u64,
    /// The total bytes that the writer has written or failed to write.
    finished: u64,
}

/// One destination.
#[derive(Default)]
pub(super) struct Appender {
    queue: Mutex<Queue>,
    has_lines: Condvar,
    has_written: Condvar,
}

impl Appender {
    /// Starts the writer thread, which runs until the process exits.
    pub(super) fn start(name: String, mut out: impl Write + Send + 'static) -> io::Result<Arc<Appender>> {
        let appender = Arc::new(Appender::default());
        let own = appender.clone();
        std::thread::Builder::new().name("log-writer".into()).spawn(move || own.run(&name, &mut out))?;
        Ok(appender)
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn append(&self, line: &[u8], level: Level) {
        let limit = match level {
            Level::ERROR => QUEUE_BYTES + 2 * RESERVE_BYTES,
            Level::WARN | Level::INFO => QUEUE_BYTES + RESERVE_BYTES,
            _ => QUEUE_BYTES,
        };
        let mut queue = self.lock();
        let was_empty = queue.bytes.is_empty();
        if !was_empty && queue.bytes.len() + line.len() > limit {
            queue.dropped += 1;
            return;
        }
        queue.bytes.extend_from_slice(line);
        queue.accepted += line.len() as u64;
        drop(queue);
        if was_empty {
            self.has_lines.notify_one();
        }
    }

    fn run(&self, name: &str, out: &mut impl Write) {
        // The lines of the writes that have failed in a row. Only the first failure is reported, because the
        // report is itself a line to write.
        let mut failed = 0;
        loop {
            let (batch, dropped) = {
                let queue = self.has_lines.wait_while(self.lock(), |queue| queue.bytes.is_empty());
                let mut queue = queue.unwrap_or_else(PoisonError::into_inner);
                (std::mem::take(&mut queue.bytes), std::mem::take(&mut queue.dropped))
            };
            if dropped > 0 {
                warn!("dropped {dropped} log lines because {name} was too slow; check it, or log less");
            }
            match out.write_all(&batch) {
                Ok(()) if failed > 0 => {
                    warn!("writing to {name} works again; up to {failed} log lines were lost");
                    failed = 0;
                }
                Ok(()) => {}
                Err(error) => {
                    if failed == 0 {
                        warn!("cannot write log lines to {name}: {error}; they are dropped until it works");
                    }
                    failed += batch.split_inclusive(|byte| *byte == b'\n').count();
                }
            }
            self.lock().finished += batch.len() as u64;
            self.has_written.notify_all();
        }
    }

    /// Waits until the lines that are queued now have been written, at most until `deadline`.
    fn flush(&self, deadline: Instant) {
        let queue = self.lock();
        let (wanted, left) = (queue.accepted, deadline.saturating_duration_since(Instant::now()));
        drop(self.has_written.wait_timeout_while(queue, left, |queue| queue.finished < wanted));
    }
}

/// All destinations.
#[derive(Clone)]
pub(super) struct Appenders(Arc<[Arc<Appender>]>);

impl Appenders {
    pub(super) fn new(appenders: Vec<Arc<Appender>>) -> Appenders {
        Appenders(appenders.into())
    }

    pub(super) fn flush(&self, deadline: Instant) {
        self.0.iter().for_each(|appender| appender.flush(deadline));
    }
}

/// The writer of one event. The subscriber passes it the whole line in one call.
pub(super) struct Line<'a> {
    appenders: &'a Appenders,
    level: Level,
}

impl<'a> MakeWriter<'a> for Appenders {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line { appenders: self, level: Level::INFO }
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> Line<'a> {
        Line { appenders: self, level: *metadata.level() }
    }
}

impl Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.appenders.0.iter().for_each(|appender| appender.append(line, self.level));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_stalled_destination_drops_debug_lines_first_and_recovers() {
        let (reader, writer) = io::pipe().unwrap();
        let appender = Appender::start("a pipe".into(), writer).unwrap();
        let line = format!("{}\n", "x".repeat(1023));
        for _ in 0..4 * QUEUE_BYTES / line.len() {
            appender.append(line.as_bytes(), Level::DEBUG);
            assert!(appender.lock().bytes.len() <= QUEUE_BYTES);
        }
        assert!(appender.lock().accepted < 3 * QUEUE_BYTES as u64);
        appender.append(b"important\n", Level::WARN);
        appender.flush(Instant::now());
        let lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.take_while(|read| read != "important").all(|read| read == line.trim_end()));
    }
}
