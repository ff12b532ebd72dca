//! `kafka-share-consumer-perf-test`.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ottla_cli::args::jopt::Parser;
use ottla_cli::args::shared;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{AcknowledgeType, Properties, ShareConsumer};
use ottla_records::clock::now_ms;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::consumer::{check_shared, properties};
use crate::clients::{self, Signals};
use crate::java_format::{DateFormat, fixed};

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-share-consumer-perf-test", args, consume)
}

options! {
    OPTIONS

    Text "--bootstrap-server" <"server to connect to">, "REQUIRED. The server(s) to connect to.";
    Text "--topic" <"topic">, "REQUIRED: The topic to consume from.";
    Text "--group" <"gid"> = "perf-share-consumer", "The group id to consume on.";
    Integer "--fetch-size" <"size"> = "1048576", "The amount of data to fetch in a single request.";
    Text "--command-property" <"prop1=val1">,
        "Kafka share consumer related configuration properties like client.id. These configs take precedence \
        over those passed via --command-config or --consumer.config.";
    Text "--consumer.config" <"config file">,
        "(DEPRECATED) Share consumer config properties file. This option will be removed in a future \
        version. Use --command-config instead.";
    Integer "--threads" <"count"> = "1", "The number of share consumers to use for sharing the load.";
    Flag "--show-consumer-stats",
        "If set, stats are reported for each share consumer depending on the no. of threads.";
}

fn parser() -> Parser {
    Parser::of(&[shared::MEASURED, OPTIONS])
}

fn consume(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    let found = p.parse(args).map_err(|misuse| p.usage(misuse))?;
    p.help_or_version(&found, "This tool is used to verify the share consumer performance.", out)?;
    p.check_required(&found, &["topic", "bootstrap-server"])?;
    let interval_ms = check_shared(&p, &found)?;
    let dates = DateFormat::parse(found.value("date-format").unwrap_or("yyyy-MM-dd HH:mm:ss:SSS"));
    let run = Run {
        bootstrap: found.value("bootstrap-server").unwrap_or_default().to_owned(),
        topic: found.value("topic").unwrap_or_default().to_owned(),
        properties: properties(&found, "fetch.max.bytes", "perf-share-consumer-client")?,
        records: found.long("messages").or(found.long("num-records")).unwrap_or(0),
        interval: Duration::from_millis(interval_ms as u64),
        timeout_ms: found.long("timeout").unwrap_or(10_000),
        members: usize::try_from(found.integer("threads").unwrap_or(1)).unwrap_or(1).max(1),
        is_detailed: found.has("show-detailed-stats"),
        prints_member_stats: found.has("show-consumer-stats"),
        dates: dates.map_err(Stop::error)?,
    };
    if !found.has("hide-header") {
        writeln!(
            out,
            "start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, data.consumed.in.nMsg, fetch.time.ms"
        )?;
        out.flush()?;
    }
    run.go(out)
}

/// The totals of one member.
#[derive(Debug, Default)]
struct Read {
    records: AtomicI64,
    bytes: AtomicI64,
}

impl Read {
    fn now(&self) -> (i64, i64) {
        (self.records.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }
}

/// The totals of all members.
#[derive(Debug)]
struct All {
    members: Vec<Read>,
    /// The time of the last record.
    last_ms: AtomicI64,
}

impl All {
    fn now(&self) -> (i64, i64) {
        let each = self.members.iter().map(Read::now);
        each.fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1))
    }
}

/// The parsed command line.
struct Run {
    bootstrap: String,
    topic: String,
    properties: Properties,
    records: i64,
    interval: Duration,
    timeout_ms: i64,
    members: usize,
    is_detailed: bool,
    prints_member_stats: bool,
    dates: DateFormat,
}

impl Run {
    fn go(&self, out: &mut Out) -> Result<(), Stop> {
        runtime::block_on(async {
            let mut signals = Signals::listen()?;
            let start_ms = now_ms();
            let members = (0..self.members).map(|_| Read::default()).collect();
            let all = Arc::new(All { members, last_ms: AtomicI64::new(start_ms) });
            let mut reading = JoinSet::new();
            let client_id = self.properties.get("client.id").unwrap_or_default();
            let client_id = |index: usize| match self.members {
                1 => client_id.to_owned(),
                _ => format!("{client_id}-{}", index + 1),
            };
            for index in 0..self.members {
                let mut properties = self.properties.clone();
                properties.set("client.id", &client_id(index));
                let member = clients::share_consumer(&self.bootstrap, &properties).await?.reading_ahead();
                let (topic, all) = (self.topic.clone(), all.clone());
                let (records, timeout_ms) = (self.records, self.timeout_ms);
                reading.spawn(async move { read(member, &topic, &all, index, records, timeout_ms).await });
            }
            let mut beat = interval(self.interval);
            beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
            beat.tick().await;
            let mut last: Vec<(i64, i64)> = vec![(0, 0); self.members];
            let (mut last_ms, mut ended) = (start_ms, Ok(()));
            loop {
                tokio::select! {
                    member = reading.join_next() => match member {
                        Some(Ok(read)) => ended = ended.and(read?),
                        Some(Err(gone)) => std::panic::resume_unwind(gone.into_panic()),
                        None => break,
                    },
                    _ = beat.tick() => {
                        let now = now_ms();
                        for (index, (member, last)) in all.members.iter().zip(&mut last).enumerate() {
                            let read = member.now();
                            let new = (read.0 - last.0, read.1 - last.1);
                            if self.is_detailed && new.0 > 0 {
                                let line = self.line(last_ms, now, read, new);
                                writeln!(out, "{line} for share consumer {}", index + 1)?;
                            }
                            *last = read;
                        }
                        out.flush()?;
                        last_ms = now;
                    }
                    code = signals.next() => return Err(Stop::quiet(code)),
                }
            }
            let (end_ms, read) = (now_ms(), all.now());
            if self.prints_member_stats {
                for (index, member) in all.members.iter().enumerate() {
                    let (client_id, read) = (client_id(index), member.now());
                    writeln!(
                        out,
                        "Share consumer {} having client id {client_id} consumption metrics- {}",
                        index + 1,
                        self.line(start_ms, end_ms, read, read)
                    )?;
                }
            }
            if read.0 < self.records {
                writeln!(
                    out,
                    "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. You can \
                     use the --timeout option to increase the timeout.",
                    self.timeout_ms
                )?;
            }
            writeln!(out, "{}", self.line(start_ms, end_ms, read, read))?;
            out.flush()?;
            ended
        })
    }

    /// Formats a report line: totals from `read`, rates from `new`.
    fn line(&self, start_ms: i64, end_ms: i64, read: (i64, i64), new: (i64, i64)) -> String {
        let mb = |bytes: i64| bytes as f64 / (1024.0 * 1024.0);
        let (ms, seconds) = (end_ms - start_ms, (end_ms - start_ms) as f64 / 1000.0);
        format!(
            "{}, {}, {}, {}, {}, {}, {ms}",
            self.dates.format(start_ms),
            self.dates.format(end_ms),
            fixed(mb(read.1), 4),
            fixed(mb(new.1) / seconds, 4),
            fixed(new.0 as f64 / seconds, 4),
            read.0
        )
    }
}

/// Runs one member until all members together have consumed `records`, or the timeout expires. The inner error is the cause of
/// a timeout.
async fn read(
    mut member: ShareConsumer,
    topic: &str,
    all: &All,
    index: usize,
    records: i64,
    timeout_ms: i64,
) -> Result<Result<(), Stop>, Stop> {
    member.subscribe(&[topic]);
    while all.now().0 < records && now_ms() - all.last_ms.load(Ordering::Relaxed) <= timeout_ms {
        let Some(mut fetched) = member.poll(Duration::from_millis(100)).await? else { continue };
        let mut read = (0, 0);
        fetched
            .for_each(|record, _| {
                let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len) as i64;
                read.0 += 1;
                read.1 += length(record.record.key) + length(record.record.value);
                Ok::<_, std::convert::Infallible>(AcknowledgeType::Accept)
            })?
            .unwrap_or_else(|never| match never {});
        member.acknowledge(fetched);
        all.members[index].records.fetch_add(read.0, Ordering::Relaxed);
        all.members[index].bytes.fetch_add(read.1, Ordering::Relaxed);
        all.last_ms.store(now_ms(), Ordering::Relaxed);
    }
    let ended = if all.now().0 < records {
        clients::timed_out(member.cluster(), &member.unavailable())
    } else {
        Ok(())
    };
    member.close().await?;
    Ok(ended)
}
