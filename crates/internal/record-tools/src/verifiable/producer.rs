//! `kafka-verifiable-producer`: sends increasing integers and reports whether each was acknowledged.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use ottla_cli::args::argparse::Parser;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{Delivered, Producer, ProducerError, Properties, Sent, ToSend};
use ottla_records::clock::now_ms;

use super::event;
use crate::clients::{self, Signals};
use crate::perf::throttle::Throttle;
use crate::record_json::Json;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-verifiable-producer", args, produce)
}

options! {
    TOPIC

    Text "--topic" <"TOPIC">.required(), "Produce messages to this topic.";
}

options! {
    SERVER

    Text "--bootstrap-server" <"HOST1:PORT1[,HOST2:PORT2[...]]">,
        "REQUIRED: The server(s) to connect to. Comma-separated list of Kafka brokers in the form \
        HOST1:PORT1,HOST2:PORT2,...";
}

options! {
    OPTIONS

    Integer "--max-messages" <"MAX-MESSAGES"> = "-1",
        "Produce this many messages. If -1, produce messages until the process is killed externally.";
    Integer "--throughput" <"THROUGHPUT"> = "-1",
        "If set >= 0, throttle maximum message throughput to *approximately* THROUGHPUT messages/sec.";
    Integer "--acks" <"ACKS">.one_of(&["0", "1", "-1"]) = "-1",
        "Acks required on each produced message. See Kafka docs on acks for details.";
    Text "--producer.config" <"CONFIG-FILE">,
        "(DEPRECATED) Producer config properties file. This option will be removed in a future version. Use \
        --command-config instead.";
    Long "--message-create-time" <"CREATE-TIME"> = "-1",
        "Send messages with creation time starting at the arguments value, in milliseconds since epoch";
    Integer "--value-prefix" <"VALUE-PREFIX">,
        "If specified, each produced value will have this prefix with a dot separator";
    Integer "--repeating-keys" <"REPEATING-KEYS">,
        "If specified, each produced record will have a key starting at 0 increment by 1 up to the number \
        specified (exclusive), then the key is set to 0 again";
}

fn parser() -> Parser {
    let parser = Parser::new("verifiable-producer")
        .default_help()
        .description(
            "This tool produces increasing integers to the specified topic and prints JSON metadata to stdout on each \
             \"send\" request, making externally visible which messages have been acked and which have not.",
        )
        .table(TOPIC);
    super::connected(parser, SERVER).table(OPTIONS).table(super::CONFIG)
}

/// The parsed command line.
struct Options {
    topic: String,
    bootstrap: String,
    properties: Properties,
    most: Option<u64>,
    throughput: i64,
    prefix: Option<i32>,
    keys: Option<i32>,
    create_time: Option<i64>,
}

fn options(args: &[String], out: &mut Out) -> Result<Options, Stop> {
    let p = parser();
    let ns = crate::parse_or_help(&p, args, out)?;
    let (old, new) = (ns.text("producer.config"), ns.text("command_config"));
    if old.is_some() && new.is_some() {
        return Err(p.error("Options --producer.config and --command-config are mutually exclusive."));
    }
    if old.is_some() {
        runtime::deprecated(
            "Option --producer.config has been deprecated and will be removed in a future version. Use \
             --command-config instead.",
        );
    }
    let bootstrap = ns.text("bootstrap_server").unwrap_or_default().to_owned();
    let mut properties = Properties::new();
    properties.set("bootstrap.servers", &bootstrap);
    properties.set("acks", &ns.integer("acks").unwrap_or(-1).to_string());
    // Failures are reported, not retried.
    properties.set("retries", "0");
    if let Some(file) = old.or(new) {
        properties.extend(&super::properties(&p, Some(file))?);
    }
    let bootstrap = properties.get("bootstrap.servers").unwrap_or_default().to_owned();
    Ok(Options {
        topic: ns.text("topic").unwrap_or_default().to_owned(),
        bootstrap,
        properties,
        most: ns.integer("max_messages").and_then(|most| u64::try_from(most).ok()),
        throughput: ns.integer("throughput").unwrap_or(-1).into(),
        prefix: ns.integer("value_prefix"),
        keys: ns.integer("repeating_keys"),
        create_time: ns.long("message_create_time").filter(|ms| *ms != -1),
    })
}

/// A pending record.
struct PendingRecord {
    sent: Sent,
    key: Option<String>,
    value: String,
}

struct Run {
    options: Options,
    waiting: VecDeque<PendingRecord>,
    sent: u64,
    acked: u64,
}

fn produce(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let options = options(args, out)?;
    runtime::block_on(async {
        let mut signals = Signals::listen()?;
        let producer = tokio::select! {
            producer = clients::producer(&options.bootstrap, &options.properties) => producer?,
            code = signals.next() => return Err(Stop::quiet(code)),
        };
        let start_ms = now_ms();
        event("startup_complete", [], out)?;
        let mut run = Run { options, waiting: VecDeque::new(), sent: 0, acked: 0 };
        let ended = tokio::select! {
            ended = run.send(&producer, start_ms, out) => ended,
            code = signals.next() => Err(Stop::quiet(code)),
        };
        tokio::select! {
            () = producer.flush() => {}
            _ = signals.next() => producer.clone().close(Duration::ZERO).await,
        }
        run.arrived(out)?;
        event("shutdown_complete", [], out)?;
        let seconds = (now_ms() - start_ms) as f64 / 1000.0;
        event(
            "tool_data",
            [
                ("sent", Json::Int(run.sent as i64)),
                ("acked", Json::Int(run.acked as i64)),
                ("target_throughput", Json::Int(run.options.throughput)),
                ("avg_throughput", Json::Double(run.acked as f64 / seconds)),
            ],
            out,
        )?;
        ended
    })
}

/// Returns a record's key, which cycles from 0 to `keys - 1`.
fn key(keys: Option<i32>, record: u64) -> Option<String> {
    match keys? {
        // Kafka resets the counter only when it equals `keys`, which never happens here.
        keys if keys <= 0 => Some(record.to_string()),
        keys => Some((record % keys as u64).to_string()),
    }
}

fn value(prefix: Option<i32>, record: u64) -> String {
    prefix.map_or_else(|| record.to_string(), |prefix| format!("{prefix}.{record}"))
}

impl Run {
    async fn send(&mut self, producer: &Producer, start_ms: i64, out: &mut Out) -> Result<(), Stop> {
        let mut throttle = Throttle::new(self.options.throughput as f64, start_ms);
        let mut create_time = self.options.create_time;
        let mut record = 0;
        while self.options.most.is_none_or(|most| record < most) {
            let now = now_ms();
            let (key, value) = (key(self.options.keys, record), value(self.options.prefix, record));
            let to_send = ToSend {
                topic: &self.options.topic,
                timestamp: create_time,
                key: key.as_ref().map(String::as_bytes),
                value: Some(value.as_bytes()),
                ..ToSend::default()
            };
            self.sent += 1;
            match producer.send(&to_send).await {
                Ok(sent) => self.waiting.push_back(PendingRecord { sent, key, value }),
                Err(error) => failed(&self.options.topic, key, value, &error, out)?,
            }
            if let Some(time) = &mut create_time {
                *time += now_ms() - start_ms;
            }
            match throttle.pause(record as i64, now) {
                Some(Duration::ZERO) => {
                    if record % 16 == 0 {
                        tokio::task::yield_now().await;
                    }
                }
                Some(pause) => tokio::time::sleep(pause).await,
                None => std::future::pending().await,
            }
            self.arrived(out)?;
            record += 1;
        }
        // Report the remaining results as they arrive.
        while let Some(front) = self.waiting.front_mut() {
            let _ = (&mut front.sent).await;
            self.arrived(out)?;
        }
        Ok(())
    }

    /// Reports the completed records at the front of the queue.
    fn arrived(&mut self, out: &mut Out) -> Result<(), Stop> {
        while let Some(end) = self.waiting.front().and_then(|front| front.sent.poll_now()) {
            let Some(PendingRecord { key, value, .. }) = self.waiting.pop_front() else { break };
            match end {
                Ok(delivered) => {
                    self.acked += 1;
                    succeeded(&self.options.topic, key, value, delivered, out)?;
                }
                Err(error) => failed(&self.options.topic, key, value, &error, out)?,
            }
        }
        Ok(())
    }
}

fn text(text: Option<String>) -> Json {
    text.map_or(Json::Null, Json::Text)
}

fn succeeded(
    topic: &str,
    key: Option<String>,
    value: String,
    delivered: Delivered,
    out: &mut Out,
) -> Result<(), Stop> {
    let members = [
        ("key", text(key)),
        ("value", Json::Text(value)),
        ("offset", Json::Int(delivered.offset)),
        ("topic", Json::text(topic)),
        ("partition", Json::Int(delivered.partition.into())),
    ];
    Ok(event("producer_send_success", members, out)?)
}

fn failed(
    topic: &str,
    key: Option<String>,
    value: String,
    error: &ProducerError,
    out: &mut Out,
) -> Result<(), Stop> {
    let (class, message) = error.exception();
    let members = [
        ("key", text(key)),
        ("value", Json::Text(value)),
        ("topic", Json::text(topic)),
        ("exception", Json::Text(format!("class {class}"))),
        ("message", Json::Text(message)),
    ];
    Ok(event("producer_send_error", members, out)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_begin_again_and_values_have_a_prefix() {
        let keys: Vec<_> = (0..4).map(|record| key(Some(3), record).unwrap()).collect();
        assert_eq!(keys, ["0", "1", "2", "0"]);
        assert_eq!(key(None, 3), None);
        assert_eq!(value(Some(7), 12), "7.12");
        assert_eq!(value(None, 12), "12");
    }

    #[test]
    fn events_are_lines_of_json() {
        let mut out = Out::new_for_test();
        let delivered = Delivered { partition: 1, offset: 9, timestamp: 0 };
        succeeded("t", None, "5".into(), delivered, &mut out).unwrap();
        let line = String::from_utf8(out.into_test()).unwrap();
        let (head, rest) = line.split_once(",\"name\"").unwrap();
        assert!(head.starts_with("{\"timestamp\":"), "{line}");
        assert_eq!(
            rest,
            ":\"producer_send_success\",\"key\":null,\"value\":\"5\",\"offset\":9,\"topic\":\"t\",\"partition\":1}\n"
        );
    }
}
