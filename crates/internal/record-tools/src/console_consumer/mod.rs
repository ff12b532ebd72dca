//! `kafka-console-consumer`: records as lines on standard output.

mod deserializer;
pub(crate) mod formatter;
pub(crate) mod options;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{
    ConsumedOffsets, Consumer, ConsumerError, ConsumerRecord, Fetched, Polled, TopicPartition,
};

use crate::clients::{self, Signals};
use options::Options;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-console-consumer", args, consume)
}

const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";
/// Output is written in chunks of about this size.
const PIECE: usize = 64 * 1024;

fn consume(args: &[String], out: &mut Out) -> Result<(), Stop> {
    out.keep_controls();
    let options = Options::parse(args, out)?;
    let mut console = Console { options, count: 0, line: Vec::with_capacity(2 * PIECE) };
    runtime::block_on(async {
        let mut signals = Signals::listen()?;
        let (_, mut consumer) = tokio::select! {
            consumer = clients::consumer(&console.options.bootstrap, &console.options.properties) => consumer?,
            code = signals.next() => {
                eprintln!("Processed a total of 0 messages");
                return stopped(code, io::stdin().is_terminal());
            }
        };
        let ended = tokio::select! {
            ended = console.read(&mut consumer, out) => ended,
            code = signals.next() => stopped(code, io::stdin().is_terminal()),
        };
        let written = out.flush();
        let closed = tokio::select! {
            closed = consumer.close() => closed.map_err(|error| clients::close_failed(&error, LOGGER)),
            _ = signals.next() => Ok(()),
        };
        eprintln!("Processed a total of {} messages", console.count);
        if console.options.system_test_events && written.is_ok() {
            writeln!(out, "shutdown_complete")?;
        }
        out.flush().or_else(closed_pipe)?;
        ended.and(closed)
    })
}

/// Chooses the exit status after a signal. Ctrl-C at a terminal is the normal way to stop and counts as
/// success. Otherwise the status is the JVM's, which Kafka's tool uses in both cases.
fn stopped(code: u8, at_terminal: bool) -> Result<(), Stop> {
    if at_terminal && code == clients::INTERRUPTED { Ok(()) } else { Err(Stop::quiet(code)) }
}

/// Treats a closed pipe as success.
fn closed_pipe(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) }
}

struct Console {
    options: Options,
    /// Records that were processed.
    count: u64,
    /// Lines that are not written yet.
    line: Vec<u8>,
}

/// The reason to stop processing records.
enum StopReason {
    /// `--max-messages` was reached.
    Counted,
    /// A record cannot be formatted.
    Unreadable(String),
    /// A batch is corrupt.
    Corrupt(ConsumerError),
    /// Standard output is closed or failed.
    Output(io::Error),
}

impl Console {
    async fn read(&mut self, consumer: &mut Consumer, out: &mut Out) -> Result<(), Stop> {
        match (&self.options.topic, self.options.partition, &self.options.include) {
            (Some(topic), Some((partition, start)), _) => {
                consumer.assign(vec![(TopicPartition::new(topic.as_str(), partition), start)]).await?;
            }
            (Some(topic), None, _) => consumer.subscribe(&[topic])?,
            (None, _, include) => {
                clients::subscribe_matching(consumer, include.as_deref().unwrap_or_default())?
            }
        }
        let mut since = Instant::now();
        while self.options.max_messages.is_none_or(|most| self.count < most) {
            let poll_timeout = match self.options.timeout_ms {
                Some(ms) => Duration::from_millis(ms).saturating_sub(since.elapsed()),
                None => Duration::from_secs(3600),
            };
            match consumer.poll(poll_timeout).await {
                Ok(Polled::Records(mut fetched)) => {
                    let before = self.count;
                    if self.show(consumer, &mut fetched, out)? {
                        return Ok(());
                    }
                    if self.count > before {
                        since = Instant::now();
                    }
                }
                Ok(_) => {}
                Err(error) => return Err(clients::poll_failed(&error, LOGGER)),
            }
            if let Some(ms) = self.options.timeout_ms
                && since.elapsed() > Duration::from_millis(ms)
            {
                runtime::log("ERROR", "Error processing message, terminating consumer process: ", LOGGER);
                eprintln!("org.apache.kafka.common.errors.TimeoutException");
                return clients::timed_out(consumer.cluster(), &consumer.unavailable());
            }
        }
        Ok(())
    }

    /// Prints the fetched records. Returns true if the tool should stop.
    fn show(&mut self, consumer: &mut Consumer, fetched: &mut Fetched, out: &mut Out) -> Result<bool, Stop> {
        // Only printed records count as consumed.
        let mut shown = ConsumedOffsets::default();
        let seen = fetched.for_each(|record| {
            if self.options.max_messages.is_some_and(|most| self.count >= most) {
                return Err(StopReason::Counted);
            }
            self.one(record, out).map(|()| shown.note(record))
        });
        let mut stop = seen.unwrap_or_else(|error| Err(StopReason::Corrupt(error))).err();
        // The next poll may commit the offsets of these records.
        if let Err(error) = self.write(out) {
            stop = Some(StopReason::Output(error));
        }
        let Some(stop) = stop else { return Ok(false) };
        if matches!(stop, StopReason::Output(_)) {
            shown = ConsumedOffsets::default();
        }
        consumer.rewind(fetched, &shown)?;
        match stop {
            StopReason::Counted => Ok(true),
            StopReason::Output(error) => Self::closed(error),
            StopReason::Corrupt(error) => Err(error.into()),
            StopReason::Unreadable(why) => {
                Err(Stop::error(format!("Unknown error when running consumer: {why}"))
                    .and_err("    next: add --skip-message-on-error to go on with the next record"))
            }
        }
    }

    fn closed(error: io::Error) -> Result<bool, Stop> {
        closed_pipe(error)?;
        eprintln!("Unable to write to standard out, closing consumer.");
        Ok(true)
    }

    fn one(&mut self, record: &ConsumerRecord<'_>, out: &mut Out) -> Result<(), StopReason> {
        self.count += 1;
        let before = self.line.len();
        if let Err(why) = self.options.formatter.show(record, None, &mut self.line) {
            if !self.options.skip_on_error {
                return Err(StopReason::Unreadable(why));
            }
            self.line.truncate(before);
            runtime::log("ERROR", &format!("Error processing message, skipping this message: {why}"), LOGGER);
        }
        if self.line.len() >= PIECE {
            return self.hand_over(out).map_err(StopReason::Output);
        }
        Ok(())
    }

    fn hand_over(&mut self, out: &mut Out) -> io::Result<()> {
        let written = out.write_all(&self.line);
        self.line.clear();
        written
    }

    /// Writes and flushes the buffered lines.
    fn write(&mut self, out: &mut Out) -> io::Result<()> {
        self.hand_over(out)?;
        out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ctrl_c_at_a_terminal_is_no_failure() {
        assert_eq!(stopped(130, true), Ok(()));
        assert_eq!(stopped(130, false), Err(Stop::quiet(130)));
        assert_eq!(stopped(143, true), Err(Stop::quiet(143)), "somebody else ended it");
    }
}
