//! `kafka-console-producer`: sends each line of standard input as a record.
//!
//! Every line that was read is either sent or reported. At the end of the input, on Ctrl-C and after a parse
//! error, buffered records are flushed and each failed record is logged.

mod options;
mod reader;

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use ottla_cli::files::Beginning;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{Producer, ProducerError, Sent, ToSend};
use tokio::sync::mpsc;

use crate::clients::{self, Signals};
use options::Options;

pub use options::{BootstrapError, check_bootstrap};
use reader::{Lines, Reader};

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-console-producer", args, produce)
}

/// The read buffer size in bytes.
const CHUNK: usize = 128 * 1024;
/// The number of pending records at which completed ones are collected.
const MANY: usize = 1024;
/// The number of lines after which the task yields.
const TURN: usize = 256;

fn produce(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let options = Options::parse(args, out)?;
    let reader = Reader::new(&options.reader)
        .map_err(|why| Stop::error(format!("org.apache.kafka.common.KafkaException: {why}")))?;
    runtime::block_on(async {
        let mut signals = Signals::listen()?;
        let producer = tokio::select! {
            producer = clients::producer(&options.bootstrap, &options.producer) => producer?,
            code = signals.next() => return Err(Stop::quiet(code)),
        };
        let prompt = io::stdin().is_terminal() && io::stdout().is_terminal();
        let mut console = Console {
            producer,
            options,
            reader,
            lines: Lines::default(),
            waiting: VecDeque::new(),
            prompt,
            begun: false,
            failed: 0,
        };
        console.run(&mut signals, out).await
    })
}

/// A pending record with the sizes of its key and value.
struct PendingRecord {
    sent: Sent,
    key: Option<usize>,
    value: Option<usize>,
}

struct Console {
    producer: Producer,
    options: Options,
    reader: Reader,
    lines: Lines,
    waiting: VecDeque<PendingRecord>,
    /// Whether to show a prompt.
    prompt: bool,
    /// Whether the input has been checked for a byte-order mark.
    begun: bool,
    failed: u64,
}

/// Reads standard input until its end, a piece at a time.
fn read(to: &mpsc::Sender<io::Result<Vec<u8>>>) {
    let mut input = io::stdin().lock();
    let mut buffer = vec![0; CHUNK];
    loop {
        let read = match input.read(&mut buffer) {
            Ok(0) => return,
            Ok(n) => Ok(buffer[..n].to_vec()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Err(error),
        };
        let failed = read.is_err();
        if to.blocking_send(read).is_err() || failed {
            return;
        }
    }
}

impl Console {
    async fn run(&mut self, signals: &mut Signals, out: &mut Out) -> Result<(), Stop> {
        let (to, mut input) = mpsc::channel(2);
        std::thread::spawn(move || read(&to));
        let ended = tokio::select! {
            ended = self.lines_until_end(&mut input, out) => ended,
            code = signals.next() => Err(Stop::quiet(code)),
        };
        let code = ended.as_ref().err().map_or(0, |stop| stop.code);
        if code >= 128 {
            // Lines read before the signal are still sent, unless a second signal arrives.
            let rest = tokio::select! {
                rest = self.send_lines(out) => rest,
                code = signals.next() => Err(Stop::quiet(code)),
            };
            if let Err(stop) = rest
                && !stop.err.is_empty()
            {
                eprintln!("{}", stop.err);
            }
        }
        let flushed = tokio::select! {
            () = self.producer.flush() => true,
            _ = signals.next() => false,
        };
        if !flushed {
            self.producer.clone().close(Duration::ZERO).await;
        }
        let unsent = self.lines.waiting();
        for waiting in std::mem::take(&mut self.waiting) {
            self.ended(&waiting, waiting.sent.poll_now().unwrap_or(Err(ProducerError::Closed)).err());
        }
        if code >= 128 && (unsent > 0 || self.failed > 0) {
            eprintln!("{} messages were typed but not sent.", unsent as u64 + self.failed);
        }
        // Each failure has been logged. Kafka's tool exits with 0 after them.
        ended.and(if self.failed > 0 { Err(Stop::quiet(1)) } else { Ok(()) })
    }

    async fn lines_until_end(
        &mut self,
        input: &mut mpsc::Receiver<io::Result<Vec<u8>>>,
        out: &mut Out,
    ) -> Result<(), Stop> {
        self.show_prompt(out)?;
        loop {
            let read = match self.waiting.front_mut() {
                None => input.recv().await,
                // Report failures immediately, not only when the next line arrives.
                Some(front) => tokio::select! {
                    biased;
                    read = input.recv() => read,
                    end = &mut front.sent => {
                        if let Some(waiting) = self.waiting.pop_front() {
                            self.ended(&waiting, end.err());
                        }
                        continue;
                    }
                },
            };
            match read {
                Some(Ok(bytes)) => {
                    self.lines.feed(&bytes);
                    if !self.begin()? {
                        continue;
                    }
                }
                Some(Err(error)) => {
                    return Err(Stop::error(format!("org.apache.kafka.common.KafkaException: {error}")));
                }
                None => {
                    self.lines.finish();
                    return self.send_lines(out).await;
                }
            }
            self.send_lines(out).await?;
        }
    }

    /// Checks for a byte-order mark and rejects UTF-16 input. Returns false if more bytes are needed to
    /// decide.
    fn begin(&mut self) -> Result<bool, Stop> {
        if self.begun {
            return Ok(true);
        }
        match self.lines.begin() {
            Beginning::Unknown => return Ok(false),
            Beginning::Text => {}
            Beginning::Marked => runtime::warn("the byte-order mark before the first line is not sent"),
            Beginning::Wide => {
                return Err(Stop::error(
                    "the input is UTF-16, of which no line can be sent as it is; nothing was sent\n    next: save it as UTF-8, or: iconv -f UTF-16 -t UTF-8 FILE | kafka-console-producer.sh ...",
                ));
            }
        }
        self.begun = true;
        Ok(true)
    }

    fn show_prompt(&self, out: &mut Out) -> io::Result<()> {
        if !self.prompt {
            return Ok(());
        }
        out.write_all(b">")?;
        out.flush()
    }

    /// Sends all complete lines. Cancel-safe: each line is either in the producer or still buffered.
    async fn send_lines(&mut self, out: &mut Out) -> Result<(), Stop> {
        let mut turn = 0;
        loop {
            let Console { lines, reader, producer, options, waiting, .. } = self;
            let Some(line) = lines.next() else { return Ok(()) };
            let parsed = reader
                .parse(line)
                .map_err(|why| Stop::error(format!("org.apache.kafka.common.KafkaException: {why}")));
            let parsed = match parsed {
                Ok(parsed) => parsed,
                Err(stop) => {
                    lines.done();
                    return Err(stop);
                }
            };
            let record = ToSend {
                topic: &options.topic,
                key: parsed.key,
                value: parsed.value,
                headers: &parsed.headers,
                ..ToSend::default()
            };
            let (key, value) = (parsed.key.map(<[u8]>::len), parsed.value.map(<[u8]>::len));
            let sent = loop {
                if let Some(sent) = producer.try_send(&record) {
                    break sent;
                }
                // The topic is unknown or the buffer is full. Wait for both without `send`, to stay
                // cancel-safe.
                if let Err(error) = producer.partitions_of(&options.topic).await {
                    break Err(error);
                }
                match waiting.front_mut() {
                    Some(front) => drop((&mut front.sent).await),
                    None => tokio::task::yield_now().await,
                }
                if waiting.front().is_some_and(|front| front.sent.poll_now().is_some()) {
                    drain_completed(waiting, &options.topic, &mut self.failed);
                }
            };
            lines.done();
            match sent {
                Ok(sent) if options.sync => {
                    sent.await.map_err(|error| {
                        let (class, message) = error.exception();
                        Stop::error(format!("java.util.concurrent.ExecutionException: {class}: {message}"))
                    })?;
                }
                Ok(sent) => self.waiting.push_back(PendingRecord { sent, key, value }),
                Err(error) if options.sync => {
                    let (class, message) = error.exception();
                    return Err(Stop::error(format!(
                        "java.util.concurrent.ExecutionException: {class}: {message}"
                    )));
                }
                Err(error) => {
                    self.failed += 1;
                    log_failure(&self.options.topic, key, value, &error);
                }
            }
            self.show_prompt(out)?;
            if self.waiting.len() >= MANY {
                drain_completed(&mut self.waiting, &self.options.topic, &mut self.failed);
            }
            turn += 1;
            if turn % TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    fn ended(&mut self, waiting: &PendingRecord, error: Option<ProducerError>) {
        if let Some(error) = error {
            self.failed += 1;
            log_failure(&self.options.topic, waiting.key, waiting.value, &error);
        }
    }
}

/// Removes the completed records at the front of the queue and logs the failed ones.
fn drain_completed(waiting: &mut VecDeque<PendingRecord>, topic: &str, failed: &mut u64) {
    while let Some(end) = waiting.front().and_then(|front| front.sent.poll_now()) {
        let Some(front) = waiting.pop_front() else { return };
        if let Err(error) = end {
            *failed += 1;
            log_failure(topic, front.key, front.value, &error);
        }
    }
}

/// Logs a failure like Kafka's `ErrorLoggingCallback`, without the stack trace.
fn log_failure(topic: &str, key: Option<usize>, value: Option<usize>, error: &ProducerError) {
    let size = |size: Option<usize>| size.map_or("null".to_owned(), |size| format!("{size} bytes"));
    let message = format!(
        "Error when sending message to topic {topic} with key: {}, value: {} with error:",
        size(key),
        size(value)
    );
    runtime::log("ERROR", &message, "org.apache.kafka.clients.producer.internals.ErrorLoggingCallback");
    let (class, message) = error.exception();
    eprintln!("{class}: {message}");
}
