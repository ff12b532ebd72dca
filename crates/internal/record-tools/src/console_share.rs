//! `kafka-console-share-consumer`: prints the records acquired from a share group to standard output.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ottla_cli::args::jopt::Parser;
use ottla_cli::args::shared;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{AcknowledgeType, ConsumerRecord, ShareConsumer, SharedRecords};

use crate::clients::{self, Signals};
use crate::console_consumer::formatter::Formatter;
use crate::console_consumer::options::{configured, formatter};

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-console-share-consumer", args, consume)
}

const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
/// The default group id.
const GROUP: &str = "console-share-consumer";

options! {
    OPTIONS

    Text "--consumer-config" <"config file">,
        "(DEPRECATED) Consumer config properties file. Note that [command-property] takes precedence over \
        this config. This option will be removed in a future version. Use --command-config instead.";
    Text "--formatter" <"class"> = "org.apache.kafka.tools.consumer.DefaultMessageFormatter",
        "The name of a class to use for formatting Kafka messages for display.";
    Text "--property" <"prop">,
        "(DEPRECATED) The properties to initialize the message formatter. Default properties include: \n \
        print.timestamp=true|false\n print.key=true|false\n print.offset=true|false\n \
        print.delivery=true|false\n print.epoch=true|false\n print.partition=true|false\n \
        print.headers=true|false\n print.value=true|false\n key.separator=<key.separator>\n \
        line.separator=<line.separator>\n headers.separator=<headers.separator>\n \
        null.literal=<null.literal>\n key.deserializer=<key.deserializer>\n \
        value.deserializer=<value.deserializer>\n header.deserializer=<header.deserializer>\n\nUsers can \
        also pass in customized properties for their formatter; more specifically, users can pass in \
        properties keyed with 'key.deserializer.', 'value.deserializer.' and 'headers.deserializer.' \
        prefixes to configure their deserializers. \nThis option will be removed in a future version. Use \
        --formatter-property instead.";
    Text "--formatter-property" <"prop">,
        "The properties to initialize the message formatter. Default properties include: \n \
        print.timestamp=true|false\n print.key=true|false\n print.offset=true|false\n \
        print.delivery=true|false\n print.epoch=true|false\n print.partition=true|false\n \
        print.headers=true|false\n print.value=true|false\n key.separator=<key.separator>\n \
        line.separator=<line.separator>\n headers.separator=<headers.separator>\n \
        null.literal=<null.literal>\n key.deserializer=<key.deserializer>\n \
        value.deserializer=<value.deserializer>\n header.deserializer=<header.deserializer>\n\nUsers can \
        also pass in customized properties for their formatter; more specifically, users can pass in \
        properties keyed with 'key.deserializer.', 'value.deserializer.' and 'headers.deserializer.' \
        prefixes to configure their deserializers.";
    Integer "--timeout-ms" <"timeout_ms">,
        "If specified, exit if no message is available for consumption for the specified interval.";
    Flag "--reject", "If specified, messages are rejected as they are consumed.";
    Flag "--release", "If specified, messages are released as they are consumed.";
    Flag "--reject-message-on-error",
        "If there is an error when processing a message, reject it instead of halting.";
    Text "--group" <"share group id">, "The share group id of the consumer.";
    Flag "--enable-systest-events",
        "Log lifecycle events of the share consumer in addition to logging consumed messages. (This is \
        specific for system tests.)";
}

fn parser() -> Parser {
    Parser::of(&[shared::SERVER, shared::TOPIC, shared::CONSOLE, OPTIONS])
}

fn consume(args: &[String], out: &mut Out) -> Result<(), Stop> {
    out.keep_controls();
    let mut p = parser();
    let found = p.parse(args).map_err(|misuse| p.usage(misuse))?;
    p.help_or_version(
        &found,
        "This tool helps to read data from Kafka topics using share groups and outputs it to standard output.",
        out,
    )?;
    if !found.has("topic") {
        return Err(p.usage("--topic is a required argument"));
    }
    p.check_required(&found, &["bootstrap-server"])?;
    if found.has("reject") && found.has("release") {
        return Err(p.usage("At most one of --reject and --release may be specified."));
    }
    for (old, new) in [
        ("consumer-property", "command-property"),
        ("consumer-config", "command-config"),
        ("property", "formatter-property"),
    ] {
        if found.has(old) && found.has(new) {
            return Err(p.usage(format!("Options --{old} and --{new} cannot be specified together.")));
        }
    }
    let text = |name: &str| found.value(name).unwrap_or_default().to_owned();
    let mut console = Console {
        topic: text("topic"),
        most: found.integer("max-messages").and_then(|most| u64::try_from(most).ok()),
        timeout: found.integer("timeout-ms").and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
        acknowledge_type: match (found.has("reject"), found.has("release")) {
            (true, _) => AcknowledgeType::Reject,
            (_, true) => AcknowledgeType::Release,
            _ => AcknowledgeType::Accept,
        },
        rejects_unreadable: found.has("reject-message-on-error"),
        formatter: formatter(&p, &found)?,
        count: 0,
        lines: Vec::new(),
    };
    let (mut properties, group) = configured(&p, &found, "consumer-config")?;
    properties.set("group.id", group.as_deref().unwrap_or(GROUP));
    properties.set_default("client.id", GROUP);
    if let Some(most) = console.most.filter(|_| properties.get("max.poll.records").is_none()) {
        // Acquiring more records than are printed would increase their delivery count.
        properties.set("max.poll.records", &most.clamp(1, 500).to_string());
        properties.set_default("share.acquire.mode", "record_limit");
    }
    let bootstrap = text("bootstrap-server");
    let prints_events = found.has("enable-systest-events");
    runtime::block_on(async {
        let mut signals = Signals::listen()?;
        let mut consumer = tokio::select! {
            consumer = clients::share_consumer(&bootstrap, &properties) => consumer?,
            code = signals.next() => return Err(Stop::quiet(code)),
        };
        let ended = tokio::select! {
            ended = console.read(&mut consumer, out) => ended,
            code = signals.next() => Err(Stop::quiet(code)),
        };
        let closed = tokio::select! {
            closed = consumer.close() => closed.map(drop).map_err(|error| clients::close_failed(&error, LOGGER)),
            _ = signals.next() => Ok(()),
        };
        eprintln!("Processed a total of {} messages", console.count);
        if prints_events {
            writeln!(out, "shutdown_complete")?;
        }
        out.flush()?;
        ended.and(closed)
    })
}

struct Console {
    topic: String,
    /// `--max-messages`; `None` is unlimited.
    most: Option<u64>,
    /// Exit after this long without a record.
    timeout: Option<Duration>,
    /// The acknowledgement for each printed record.
    acknowledge_type: AcknowledgeType,
    rejects_unreadable: bool,
    formatter: Formatter,
    count: u64,
    /// Lines that are not written yet.
    lines: Vec<u8>,
}

/// The reason to stop processing records.
enum StopReason {
    /// `--max-messages` was reached.
    Counted,
    /// A record cannot be formatted.
    Unreadable(String),
}

impl Console {
    async fn read(&mut self, consumer: &mut ShareConsumer, out: &mut Out) -> Result<(), Stop> {
        consumer.subscribe(&[&self.topic]);
        let mut since = Instant::now();
        while self.most.is_none_or(|most| self.count < most) {
            let poll_timeout = match self.timeout {
                Some(timeout) => timeout.saturating_sub(since.elapsed()),
                None => Duration::from_secs(3600),
            };
            match consumer.poll(poll_timeout).await {
                Ok(Some(mut records)) => {
                    let ended = self.show(&mut records);
                    // Acknowledge the records only after they have been written.
                    let written = out.write_all(&self.lines).and_then(|()| out.flush());
                    self.lines.clear();
                    match written {
                        Ok(()) => consumer.acknowledge(records),
                        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                        Err(error) => return Err(error.into()),
                    }
                    ended?;
                    since = Instant::now();
                }
                Ok(None) => {}
                Err(error) => return Err(clients::poll_failed(&error, LOGGER)),
            }
            if self.timeout.is_some_and(|timeout| since.elapsed() >= timeout) {
                runtime::log("ERROR", "Error processing message, terminating consumer process: ", LOGGER);
                return clients::timed_out(consumer.cluster(), &consumer.unavailable());
            }
        }
        Ok(())
    }

    fn show(&mut self, records: &mut SharedRecords) -> Result<(), Stop> {
        let ended = records.for_each(|record, delivery_count| {
            if self.most.is_some_and(|most| self.count >= most) {
                return Err(StopReason::Counted);
            }
            self.one(record, delivery_count)
        })?;
        match ended {
            Ok(()) | Err(StopReason::Counted) => Ok(()),
            Err(StopReason::Unreadable(why)) => {
                Err(Stop::error(format!("Unknown error when running consumer: {why}"))
                    .and_err("    next: add --reject-message-on-error to go on with the next record"))
            }
        }
    }

    fn one(
        &mut self,
        record: &ConsumerRecord<'_>,
        delivery_count: i16,
    ) -> Result<AcknowledgeType, StopReason> {
        self.count += 1;
        let before = self.lines.len();
        match self.formatter.show(record, Some(delivery_count), &mut self.lines) {
            Ok(()) => Ok(self.acknowledge_type),
            Err(why) if self.rejects_unreadable => {
                self.lines.truncate(before);
                runtime::log(
                    "ERROR",
                    &format!("Error processing message, rejecting this message: {why}"),
                    LOGGER,
                );
                Ok(AcknowledgeType::Reject)
            }
            Err(why) => Err(StopReason::Unreadable(why)),
        }
    }
}
