//! `ottla produce`: sends each input line or file as a record, or restores the output of `ottla consume -J`.

mod restore;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use ottla_admin::registry::Part;
use ottla_cli::files::Beginning;
use ottla_client::{Cluster, Producer, Role, ToSend};
use ottla_protocol::ErrorCode;
use ottla_records::Header;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::super::{block_on, end};
use super::encode::{Encoders, SchemaOptions};
use super::format::delimiter;
use super::{connect, no_partition};
use crate::not_found;

/// Produce one record for each line of standard input that is not empty. The options follow kcat.
#[derive(Debug, Parser)]
#[command(
    after_help = "Examples:\n  seq 1000 | ottla produce -t orders\n  echo 'k1:hello' | ottla produce -t orders -K: -H source=shell\n  ottla produce -t images picture.png        send the file as one record\n  ottla produce -J orders.jsonl              restore the output of ottla consume -J\n  ottla produce -t orders --value-schema -l orders.txt   encode each line of JSON with orders-value"
)]
pub(in super::super) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// The topic. With -J, defaults to the topic named in each record.
    #[arg(short, long, required_unless_present = "json")]
    topic: Option<String>,
    /// Produce to this partition; -1 partitions by key.
    #[arg(short, long, allow_negative_numbers = true)]
    partition: Option<i32>,
    /// Read the output of ottla consume -J, keeping each record's key, value, headers, timestamp and
    /// partition. A missing topic is created with the same partition count and unlimited retention. Records that are
    /// marked as aborted or as part of an open transaction are skipped.
    #[arg(short = 'J', long, conflicts_with_all = ["key", "key_delimiter", "delimiter", "null", "header", "lines"])]
    json: bool,
    /// With -J, also restore the records of aborted and open transactions. They become ordinary records.
    #[arg(long, requires = "json")]
    include_uncommitted: bool,
    /// With -J, also restore records that are older than the retention of an existing topic, which then deletes them.
    #[arg(long, requires = "json")]
    include_expired: bool,
    /// Use this key for every record.
    #[arg(short, long)]
    key: Option<String>,
    /// Separator between key and value in each line.
    #[arg(short = 'K', value_name = "DELIMITER")]
    key_delimiter: Option<String>,
    /// Record delimiter. Defaults to a Unix or Windows line ending.
    #[arg(short = 'D', value_name = "DELIMITER")]
    delimiter: Option<String>,
    /// Send empty values and keys as null (a null value is a tombstone).
    #[arg(short = 'Z')]
    null: bool,
    /// Add this header to every record.
    #[arg(short = 'H', value_name = "NAME=VALUE")]
    header: Vec<String>,
    /// Compression codec: none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', value_name = "CODEC")]
    compression: Option<String>,
    /// Exit after N records.
    #[arg(short = 'c', value_name = "N")]
    count: Option<u64>,
    /// Read the files line by line, like standard input.
    #[arg(short = 'l')]
    lines: bool,
    /// Set a producer configuration property.
    #[arg(short = 'X', value_name = "KEY=VALUE")]
    settings: Vec<String>,
    #[command(flatten)]
    schemas: SchemaOptions,
    /// Files to send, each as one record unless -l or -J is given.
    files: Vec<PathBuf>,
}

/// The most bytes read from one file. No broker accepts a record this large, so there is no need to read
/// more.
const MAX_RECORD_BYTES: u64 = 1 << 30;

pub(in super::super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async {
        // Reading a pipe blocks, so do it on another thread. This one keeps sending the earlier records.
        let here = Handle::current();
        let done = tokio::task::spawn_blocking(move || here.block_on(work(&arguments))).await;
        end(done.unwrap_or_else(|error| Err(error.to_string())).map(|()| ExitCode::SUCCESS))
    })
}

/// How long to wait for a topic to be auto-created, or for new partitions.
const TOPIC_CREATION_TIMEOUT: Duration = Duration::from_secs(10);

async fn work(arguments: &Arguments) -> Result<(), String> {
    let mut settings = arguments.settings.clone();
    settings.extend(arguments.compression.iter().map(|codec| format!("compression.type={codec}")));
    let (cluster, properties) = connect(&arguments.bootstrap, &settings, Role::Producer).await?;
    let encoders =
        arguments.schemas.load(arguments.topic.as_deref().unwrap_or_default(), &properties).await?;
    let producer = Producer::new(cluster.clone(), &properties).await.map_err(|error| error.to_string())?;
    let headers = arguments
        .header
        .iter()
        .map(|pair| {
            let (key, value) =
                pair.split_once('=').ok_or_else(|| format!("-H {pair}: expected NAME=VALUE"))?;
            Ok(Header { key: key.as_bytes(), value: Some(value.as_bytes()) })
        })
        .collect::<Result<Vec<_>, String>>()?;
    let mut sender = Sender {
        arguments,
        cluster: &cluster,
        producer: &producer,
        headers: &headers,
        encoders,
        left: arguments.count.unwrap_or(u64::MAX),
        waiting: VecDeque::new(),
        failed: 0,
        skipped: restore::Skipped::default(),
        destinations: BTreeMap::new(),
    };
    if let Some(topic) = arguments.topic.as_ref().filter(|_| !arguments.json) {
        sender.is_missing(topic).await?;
        sender.partitions_of(topic).await?;
    }
    let read = sender.read().await;
    // Records accepted before an error are still sent.
    producer.flush().await;
    sender.await_deliveries(0).await;
    sender.skipped.report();
    let failed = sender.failed;
    let sent = producer.stats().delivered;
    producer.close(Duration::from_secs(10)).await;
    match read {
        Err(why) if sent > 0 => Err(format!("{why}\n    {sent} records were written before the error")),
        Err(why) => Err(why),
        Ok(()) if failed > 0 => Err(format!("{failed} records were not delivered")),
        Ok(()) => Ok(()),
    }
}

/// Returns `input` without its byte order mark, which is not part of the first record.
///
/// # Errors
/// Fails if `is_text` and the input is UTF-16, which cannot be split into lines. Binary input may start with
/// the same bytes and is accepted.
fn skip_bom(mut input: impl Read, source: &str, is_text: bool) -> Result<impl BufRead, String> {
    let mut first = Vec::new();
    while Beginning::of(&first) == Beginning::Unknown {
        let read = input.by_ref().take(1).read_to_end(&mut first);
        if read.map_err(|error| format!("{source}: {error}"))? == 0 {
            break;
        }
    }
    match Beginning::of(&first) {
        Beginning::Wide if is_text => Err(format!(
            "{source}: UTF-16 input is not supported\n    \
             next: save it as UTF-8, or run: iconv -f UTF-16 -t UTF-8 FILE | ottla produce ..."
        )),
        Beginning::Marked => Ok(BufReader::new(Cursor::new(Vec::new()).chain(input))),
        _ => Ok(BufReader::new(Cursor::new(first).chain(input))),
    }
}

struct Sender<'a> {
    arguments: &'a Arguments,
    cluster: &'a Cluster,
    producer: &'a Producer,
    headers: &'a [Header<'a>],
    encoders: Encoders,
    left: u64,
    waiting: VecDeque<ottla_client::Sent>,
    failed: u64,
    skipped: restore::Skipped,
    destinations: BTreeMap<String, restore::Destination>,
}

impl Sender<'_> {
    /// Sends the contents of the files, or of standard input if there are none.
    async fn read(&mut self) -> Result<(), String> {
        let arguments = self.arguments;
        let end = arguments.delimiter.as_deref().unwrap_or("\\n");
        let end = delimiter(end).map_err(|why| format!("-D: {why}"))?;
        let separator = arguments
            .key_delimiter
            .as_deref()
            .map(delimiter)
            .transpose()
            .map_err(|why| format!("-K: {why}"))?;
        if arguments.files.is_empty() {
            return match arguments.json {
                true => self.json(io::stdin().lock(), "standard input").await,
                false => self.lines(io::stdin().lock(), "standard input", &end, separator.as_deref()).await,
            };
        }
        for path in &arguments.files {
            let source = path.display().to_string();
            let file = std::fs::File::open(path).map_err(|error| format!("{source}: {error}"))?;
            if arguments.json {
                self.json(file, &source).await?;
            } else if arguments.lines {
                self.lines(file, &source, &end, separator.as_deref()).await?;
            } else {
                let mut whole = Vec::new();
                file.take(MAX_RECORD_BYTES)
                    .read_to_end(&mut whole)
                    .map_err(|error| format!("{source}: {error}"))?;
                self.send(&whole, None).await?;
            }
        }
        Ok(())
    }

    /// Returns whether the topic does not exist, and then names a similar one.
    async fn is_missing(&self, topic: &str) -> Result<bool, String> {
        let metadata = self.cluster.metadata(Some(&[topic])).await.map_err(|error| error.to_string())?;
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let is_missing = metadata.topics.iter().any(|found| found.error_code == unknown);
        if is_missing {
            let hint = not_found::hint(topic, &not_found::topics(self.cluster).await);
            if !hint.is_empty() {
                eprintln!("{topic}: the topic did not exist{hint}");
            }
        }
        Ok(is_missing)
    }

    /// Returns the topic's partition count, waiting for auto-creation if needed. Fails if `-p` is out of
    /// range.
    async fn partitions_of(&self, topic: &str) -> Result<i32, String> {
        let count = match timeout(TOPIC_CREATION_TIMEOUT, self.producer.partitions_of(topic)).await {
            Ok(count) => count.map_err(|error| error.to_string())?,
            Err(_) => {
                return Err(format!(
                    "{topic}: the topic does not exist and was not auto-created\n    \
                     next: ottla topic create {topic}"
                ));
            }
        };
        if let Some(partition) = self.arguments.partition.filter(|partition| *partition >= count) {
            return Err(no_partition(topic, partition, count));
        }
        Ok(count)
    }

    /// Sends each delimited record of `input`. The last record needs no delimiter.
    async fn lines(
        &mut self,
        input: impl Read,
        source: &str,
        end: &[u8],
        separator: Option<&[u8]>,
    ) -> Result<(), String> {
        let mut input = skip_bom(input, source, self.arguments.delimiter.is_none())?;
        let last = *end.last().expect("not empty");
        let mut line = Vec::new();
        while self.left > 0 {
            line.clear();
            loop {
                let read = input.read_until(last, &mut line).map_err(|error| format!("{source}: {error}"))?;
                if read == 0 || line.ends_with(end) {
                    break;
                }
            }
            if line.is_empty() {
                break;
            }
            let mut record = line.strip_suffix(end).unwrap_or(&line);
            if self.arguments.delimiter.is_none() {
                record = record.strip_suffix(b"\r").unwrap_or(record);
            }
            // With -Z and -k, an empty line is that key's tombstone.
            if !record.is_empty() || self.arguments.null && self.arguments.key.is_some() {
                self.send(record, separator).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, record: &[u8], separator: Option<&[u8]>) -> Result<(), String> {
        if self.left == 0 {
            return Ok(());
        }
        let split = separator.and_then(|separator| {
            let at = record.windows(separator.len()).position(|window| window == separator)?;
            Some((&record[..at], &record[at + separator.len()..]))
        });
        let (key, value) = match split {
            Some((key, value)) => (Some(key), value),
            None => (None, record),
        };
        // A blank line is no JSON, and files often end with one.
        if self.encoders.encodes_values() && !self.arguments.null && record.trim_ascii().is_empty() {
            return Ok(());
        }
        let none = |bytes: &&[u8]| !(self.arguments.null && bytes.is_empty());
        let key = key.filter(none).or(self.arguments.key.as_deref().map(str::as_bytes));
        let value = Some(value).filter(none);
        let number = self.arguments.count.unwrap_or(u64::MAX) - self.left + 1;
        let encode =
            |part, json| self.encoders.encode(part, json).map_err(|why| format!("record {number}: {why}"));
        let (encoded_key, encoded_value) = (encode(Part::Key, key)?, encode(Part::Value, value)?);
        self.take(&ToSend {
            topic: self.arguments.topic.as_deref().unwrap_or_default(),
            partition: self.arguments.partition.filter(|partition| *partition >= 0),
            timestamp: None,
            key: encoded_key.as_deref().or(key),
            value: encoded_value.as_deref().or(value),
            headers: self.headers,
        })
        .await
    }

    async fn take(&mut self, record: &ToSend<'_>) -> Result<(), String> {
        self.left -= 1;
        let sent = self.producer.send(record).await.map_err(|error| error.to_string())?;
        self.waiting.push_back(sent);
        self.await_deliveries(10_000).await;
        Ok(())
    }

    /// Reports failed deliveries, and waits until at most `max_pending` records are unacknowledged.
    async fn await_deliveries(&mut self, max_pending: usize) {
        while let Some(first) = self.waiting.pop_front() {
            let ended = match first.poll_now() {
                Some(ended) => ended,
                None if self.waiting.len() < max_pending => return self.waiting.push_front(first),
                None => first.await,
            };
            if let Err(error) = ended {
                self.failed += 1;
                if self.failed <= 5 {
                    eprintln!("not delivered: {error}");
                }
            }
        }
    }
}
