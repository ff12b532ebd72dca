//! `kafka-streams-application-reset`: resets a Kafka Streams application's offsets and deletes its internal
//! topics, so that it reprocesses its input (Kafka's `StreamsResetter`).

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_admin::{Admin, Offsets, ResetTarget};
use ottla_base::sort::CollectBTree;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::files;
use ottla_cli::runtime::{self, Out, Stop, ToolException, java};
use ottla_client::{Cluster, OffsetSpec, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_records::clock::now_ms;

use crate::consumer_groups::{Failure, command, executed, got, plan, reset, server};
use crate::shared;
use crate::to_exception;

const ABOUT: &str = "This tool helps to quickly reset an application in order to reprocess its data from scratch.
* This tool resets offsets of input topics to the earliest available offset (by default), or to a specific defined position* This tool deletes the internal topics that were created by Kafka Streams (topics starting with \"<application.id>-\").
The tool finds these internal topics automatically. If the topics flagged automatically for deletion by the dry-run are unsuitable, you can specify a subset with the \"--internal-topics\" option.
* This tool will not delete output topics (if you want to delete them, you need to do it yourself with the bin/kafka-topics.sh command).
* This tool will not clean up the local state on the stream application instances (the persisted stores used to cache aggregation results).
You need to call KafkaStreams#cleanUp() in your application or manually delete them from the directory specified by \"state.dir\" configuration (${java.io.tmpdir}/kafka-streams/<application.id> by default).
* When long session timeout has been configured, active members could take longer to get expired on the broker thus blocking the reset job to complete. Use the \"--force\" option could remove those left-over members immediately. Make sure to stop all stream applications when this option is specified to avoid unexpected disruptions.

*** Important! You will get wrong output if you don't clean up the local stores after running the reset tool!

*** Warning! This tool makes irreversible changes to your application. It is strongly recommended that you run this once with \"--dry-run\" to preview your changes before making them.

";
/// The mutually exclusive reset scenarios.
const SCENARIOS: [&str; 7] =
    ["to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "from-file", "shift-by"];

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-streams-application-reset", args, application_reset)
}

options! {
    OPTIONS

    Text "--application-id" <"id">.required(), "REQUIRED: The Kafka Streams application ID (application.id).";
    Text "--bootstrap-server" <"server to connect to">,
        "The server(s) to connect to. The broker list string in the form HOST1:PORT1,HOST2:PORT2. (default: \
        localhost:9092)";
    Text "--input-topics" <"list">.separated_by(','),
        "Comma-separated list of user input topics. For these topics, the tool by default will reset the \
        offset to the earliest available offset. Reset to other offset position by appending other reset \
        offset option, ex: --input-topics foo --shift-by 5";
    Text "--intermediate-topics" <"list">.separated_by(','),
        "[deprecated] Comma-separated list of intermediate user topics (topics that are input and output \
        topics). For these topics, the tool will skip to the end.";
    Text "--internal-topics" <"list">.separated_by(','),
        "Comma-separated list of internal topics to delete. Must be a subset of the internal topics marked \
        for deletion by the default behaviour (do a dry-run without this option to view these topics).";
    Long "--to-offset" <>, "Reset offsets to a specific offset.";
    Text "--to-datetime" <>, "Reset offsets to offset from datetime. Format: 'YYYY-MM-DDThh:mm:ss.sss'";
    Text "--by-duration" <>,
        "Reset offsets to offset by duration from current timestamp. Format: 'PnDTnHnMnS'";
    Text "--from-file" <>, "Reset offsets to values defined in CSV file.";
    Long "--shift-by" <"number-of-offsets">,
        "Reset offsets shifting current offset by 'n', where 'n' can be positive or negative";
    Text "--config-file" <"file name">,
        "(DEPRECATED) Property file containing configs to be passed to admin clients and embedded consumer. \
        This option will be removed in a future version. Use --command-config instead.";
    Text "--command-config" <"file name">,
        "Config properties file to be passed to admin clients and embedded consumer.";
    Flag "--force",
        "Force the removal of members of the consumer group (intended to remove stopped members if a long \
        session timeout was used). Make sure to shut down all stream applications when this option is \
        specified to avoid unexpected rebalances.";
    Flag "--dry-run", "Display the actions that would be performed without executing the reset commands.";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[shared::TO_AN_END, OPTIONS])
}

fn application_reset(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    let opts =
        p.parse(args).map_err(|parse_error| p.usage(parse_error.message()).and_err(parse_error.more()))?;
    p.help_or_version(&opts, ABOUT, out)?;
    command::check_scenarios(&p, &opts, &SCENARIOS)?;
    p.check_invalid(&opts, "config-file", &["command-config"])?;
    let config = opts.value("config-file").inspect(|_| {
        runtime::deprecated("Option --config-file has been deprecated and will be removed in a future version. Use --command-config instead.");
    });
    let properties = runtime::properties(config.or(opts.value("command-config")))?;
    let server = opts.value("bootstrap-server").unwrap_or("localhost:9092");
    runtime::block_on(async {
        let cluster = runtime::open(server, &properties).await;
        let cluster = cluster.map_err(|exception| failed(&exception.calling("findCoordinator")))?;
        let mut application = Application { cluster: &cluster, opts: &opts, topics: Vec::new() };
        match application.reset(out).await {
            Ok(true) => Ok(()),
            // A topic was missing; the others have been reset.
            Ok(false) => Err(Stop::quiet(1)),
            Err(Failure::Stop(stop)) => Err(stop),
            Err(Failure::Exception(exception)) => Err(failed(&exception)),
        }
    })
}

fn failed(exception: &ToolException) -> Stop {
    Stop::error(format!("ERROR: {}", exception.text()))
}

struct Application<'a> {
    cluster: &'a Cluster,
    opts: &'a ParsedOptions,
    /// All topics of the cluster except Kafka's internal ones.
    topics: Vec<String>,
}

impl Application<'_> {
    fn id(&self) -> &str {
        self.opts.value("application-id").unwrap_or_default()
    }

    fn is_dry(&self) -> bool {
        self.opts.has("dry-run")
    }

    /// Runs the reset and returns whether all named topics exist.
    async fn reset(&mut self, out: &mut Out) -> Result<bool, Failure> {
        self.empty_group(out).await?;
        let metadata = self.cluster.metadata(None).await.map_err(ToolException::from)?;
        let topics = metadata.topics.into_iter().filter(|topic| !topic.is_internal);
        self.topics = java::hash_order(topics.filter_map(|topic| topic.name).collect(), |name| name);
        if self.is_dry() {
            writeln!(
                out,
                "----Dry run displays the actions which will be performed when running Streams Reset Tool----"
            )?;
        }
        let moved = self.move_offsets(out).await;
        // Kafka's tool prints this line only for the I/O and parse errors that it expects.
        if let Err(Failure::Exception(exception)) = &moved
            && ["java.io.IOException", "java.text.ParseException"].contains(&exception.class)
        {
            eprintln!("ERROR: Resetting offsets failed.");
        }
        let all_exist = moved?;
        self.delete_topics(out).await?;
        Ok(all_exist)
    }

    /// Ensures that the group has no members, because a running application would continue from its current
    /// position.
    async fn empty_group(&self, out: &mut Out) -> Result<(), Failure> {
        let id = self.id();
        let group = match server::describe(self.cluster, id).await {
            Ok(group) => group,
            Err(exception) if exception.class == exception::class(ErrorCode::GroupIdNotFound) => {
                return Ok(());
            }
            Err(exception) => return Err(executed(exception).into()),
        };
        if group.members.is_empty() {
            return Ok(());
        }
        if !self.opts.has("force") {
            let members: Vec<String> =
                group.members.iter().map(|member| format!("{} ({})", member.id, member.client)).collect();
            return Err(ToolException::new(
                "java.lang.IllegalStateException",
                format!(
                    "Consumer group '{id}' is still active and has following members: {}. Make sure to stop all running application instances before running the reset tool. You can use option '--force' to remove active members from the group.",
                    runtime::java_list(members)
                ),
            )
            .into());
        }
        writeln!(out, "Force deleting all active members in the group: {id}")?;
        Admin::new(self.cluster).remove_group_members(&group).await.map_err(|error| match error.rejection() {
            Some(_) => to_exception(error).into(),
            None => got(error).into(),
        })
    }

    async fn move_offsets(&self, out: &mut Out) -> Result<bool, Failure> {
        let (inputs, intermediate) =
            (self.opts.values("input-topics"), self.opts.values("intermediate-topics"));
        if self.opts.has("intermediate-topics") {
            runtime::deprecated(
                "WARN: `--intermediate-topics` is deprecated and will be removed in a future release",
            );
        }
        if inputs.is_empty() && intermediate.is_empty() {
            writeln!(out, "No input or intermediate topics specified. Skipping seek.")?;
            return Ok(true);
        }
        if !inputs.is_empty() {
            writeln!(out, "Reset-offsets for input topics {}", runtime::java_list(&inputs))?;
        }
        if !intermediate.is_empty() {
            writeln!(out, "Seek-to-end for intermediate topics {}", runtime::java_list(&intermediate))?;
        }
        let exists = |topic: &&str| self.topics.iter().any(|known| known == topic);
        let missing = |topics: &[&str]| -> Vec<String> {
            topics.iter().filter(|topic| !exists(topic)).map(|topic| (*topic).to_owned()).collect()
        };
        let (missing_inputs, missing_intermediate) = (missing(&inputs), missing(&intermediate));
        if !missing_inputs.is_empty() {
            writeln!(out, "Following input topics are not found, skipping them")?;
            missing_inputs.iter().try_for_each(|topic| writeln!(out, "Topic: {topic}"))?;
        }
        if !missing_intermediate.is_empty() {
            writeln!(out, "Following intermediate topics are not found, skipping them")?;
            missing_intermediate.iter().try_for_each(|topic| writeln!(out, "Topic:{topic}"))?;
        }
        let all_exist = missing_inputs.is_empty() && missing_intermediate.is_empty();
        let topics: BTreeSet<&str> =
            inputs.iter().chain(&intermediate).copied().filter(|topic| exists(topic)).collect_btree();
        if topics.is_empty() {
            return Ok(all_exist);
        }
        let known = server::topics(self.cluster, &topics).await?;
        let (mut input_partitions, mut intermediate_partitions) = (Vec::new(), Vec::new());
        for topic in &known.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let own = topic.partitions.iter().map(|at| TopicPartition::new(name, at.partition_index));
            if inputs.contains(&name) {
                input_partitions.extend(own)
            } else {
                intermediate_partitions.extend(own)
            }
        }
        let mut offsets = Offsets::new();
        if !input_partitions.is_empty() {
            writeln!(
                out,
                "Following input topics offsets will be reset to (for consumer group {})",
                self.id()
            )?;
            let moved = self.targets(&input_partitions, out).await?;
            for (at, ()) in plan::java_order(input_partitions.into_iter().map(|at| (at, ())).collect()) {
                let Some(offset) = moved.get(&at) else {
                    let message = format!("no offset is given for partition {at}");
                    return Err(ToolException::new("java.lang.NullPointerException", message)
                        .caused(
                            "    next: add a line TOPIC,PARTITION,OFFSET for every partition of the input topics",
                        )
                        .into());
                };
                writeln!(out, "Topic: {} Partition: {} Offset: {offset}", at.topic, at.partition)?;
                offsets.insert(at, *offset);
            }
        }
        if !intermediate_partitions.is_empty() {
            writeln!(
                out,
                "Following intermediate topics offsets will be reset to end (for consumer group {})",
                self.id()
            )?;
            for at in &intermediate_partitions {
                writeln!(out, "Topic: {}", at.topic)?;
            }
            offsets
                .extend(server::offsets(self.cluster, &intermediate_partitions, OffsetSpec::Latest).await?);
        }
        if !self.is_dry() {
            reset::commit(self.cluster, self.id(), &offsets, known).await?;
        }
        writeln!(out, "Done.")?;
        Ok(all_exist)
    }

    /// Computes the new offsets of the input topics.
    async fn targets(&self, partitions: &[TopicPartition], out: &mut Out) -> Result<Offsets, Failure> {
        let (opts, mut current) = (self.opts, Offsets::new());
        let all = |target| partitions.iter().map(|at| (at.clone(), target)).collect();
        let targets: reset::Targets = if opts.has("to-latest") {
            all(ResetTarget::Latest)
        } else if let Some(offset) = opts.long("to-offset") {
            all(ResetTarget::Offset(offset))
        } else if let Some(by) = opts.long("shift-by") {
            // Shift from the committed offset, or without one from the end, like a consumer's default
            // auto.offset.reset.
            let committed = server::committed(self.cluster, self.id()).await?.offsets;
            current = server::offsets(self.cluster, partitions, OffsetSpec::Latest).await?;
            current.extend(committed);
            all(ResetTarget::Shift(by))
        } else if let Some(file) = opts.value("from-file") {
            let requested = from_csv(&files::read(file)?)?;
            if let Some(other) = requested.keys().find(|at| !partitions.contains(at)) {
                let message =
                    format!("the file has a line for {other}, which is not a partition of the input topics");
                let next = "    next: name its topic with --input-topics, or remove the line";
                return Err(ToolException::illegal_argument(message).caused(next).into());
            }
            reset::exactly(requested)
        } else if let Some(text) = opts.value("to-datetime") {
            all(ResetTarget::Time(plan::date_time(text).map_err(unwrapped)?))
        } else if let Some(text) = opts.value("by-duration") {
            all(ResetTarget::Time(now_ms().saturating_sub(plan::duration_ms(text)?)))
        } else {
            all(ResetTarget::Earliest)
        };
        let resets = reset::planned(self.cluster, &targets, &current).await?;
        for (at, reset) in &resets {
            if reset.is_after_last_record {
                writeln!(
                    out,
                    "Partition {} from topic {} is empty, without a committed record. Falling back to latest known offset.",
                    at.partition, at.topic
                )?;
            } else if matches!(targets[at], ResetTarget::Offset(_) | ResetTarget::Shift(_))
                && let Some(notice) =
                    reset.log_start.zip(reset.high_watermark).and_then(|log| notice(reset.requested, log))
            {
                writeln!(out, "{notice}")?;
            }
        }
        Ok(resets.into_iter().map(|(at, reset)| (at, reset.to)).collect())
    }

    async fn delete_topics(&self, out: &mut Out) -> Result<(), Failure> {
        let (inputs, intermediate) =
            (self.opts.values("input-topics"), self.opts.values("intermediate-topics"));
        let named_by_user = |topic: &str| inputs.contains(&topic) || intermediate.contains(&topic);
        let inferred: Vec<&str> = self
            .topics
            .iter()
            .map(String::as_str)
            .filter(|topic| !named_by_user(topic) && is_internal(topic, self.id()))
            .collect();
        let requested = self.opts.values("internal-topics");
        let (kind, topics) = if requested.is_empty() {
            ("inferred", inferred)
        } else {
            if !requested.iter().all(|topic| inferred.contains(topic)) {
                return Err(ToolException::illegal_argument("Invalid topic specified in the --internal-topics option. Ensure that the topics specified are all internal topics. Do a dry run without the --internal-topics option to see the list of all internal topics that can be deleted.").into());
            }
            ("specified", requested)
        };
        writeln!(out, "Deleting {kind} internal topics {}", runtime::java_list(&topics))?;
        if !self.is_dry() && !topics.is_empty() {
            self.delete(&topics).await?;
        }
        writeln!(out, "Done.")?;
        Ok(())
    }

    async fn delete(&self, topics: &[&str]) -> Result<(), Failure> {
        let topics = topics.iter().map(|name| (*name).to_owned()).collect();
        let mut has_failed = false;
        for (name, result) in Admin::new(self.cluster).delete_topics(topics).await.map_err(to_exception)? {
            if let Err(error) = result {
                eprintln!("ERROR: deleting topic {name}\n{}", to_exception(error).text());
                has_failed = true;
            }
        }
        if has_failed {
            let message = "Encountered an error deleting one or more topics";
            return Err(ToolException::new("java.lang.RuntimeException", message).into());
        }
        Ok(())
    }
}

/// Unwraps a timestamp parse error: the group tools wrap it in another exception, but this tool does not.
fn unwrapped(exception: ToolException) -> ToolException {
    match exception.cause {
        Some(cause) => cause.caused(&exception.causes),
        None => exception,
    }
}

/// Parses lines of `TOPIC,PARTITION,OFFSET`.
fn from_csv(text: &str) -> Result<Offsets, ToolException> {
    const PARSE: &str = "java.text.ParseException";
    if text.is_empty() {
        return Err(ToolException::new(PARSE, "Error parsing reset plan CSV file. It is empty,"));
    }
    let mut offsets = Offsets::new();
    for (at, line) in files::csv_lines(text) {
        let parts = plan::fields(line);
        let [topic, partition, offset] = parts.as_slice() else {
            let message = "Reset plan CSV file is not following the format `TOPIC,PARTITION,OFFSET`.";
            return Err(
                ToolException::new(PARSE, message).caused(&format!("    cause: line {at} is {line:?}"))
            );
        };
        let number = |text: &str| {
            text.trim().parse::<i64>().map_err(|_| {
                let message = format!("For input string: \"{text}\"");
                ToolException::new("java.lang.NumberFormatException", message)
                    .caused(&format!("    cause: line {at} is {line:?}"))
            })
        };
        let partition = i32::try_from(number(partition)?).unwrap_or(-1);
        let (partition, offset) = (TopicPartition::new(topic.trim(), partition), number(offset)?);
        if offsets.insert(partition.clone(), offset).is_some_and(|other| other != offset) {
            return Err(ToolException::illegal_argument(format!(
                "line {at}: an earlier line has another offset for {partition}"
            )));
        }
    }
    Ok(offsets)
}

/// Returns Kafka's notice for an offset that is at or beyond an end of the log.
fn notice(offset: i64, (start, end): (i64, i64)) -> Option<String> {
    let (bound, to) =
        if offset >= end { ("higher than latest", end) } else { ("lower than earliest", start) };
    (offset >= end || offset <= start)
        .then(|| format!("New offset ({offset}) is {bound} offset. Value will be set to {to}"))
}

/// Returns whether `topic` is named like an internal topic of the Kafka Streams application.
pub(crate) fn is_internal(topic: &str, application: &str) -> bool {
    let of_application = topic.strip_prefix(application).is_some_and(|rest| rest.starts_with('-'));
    let ends =
        ["-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    let numbered = |middle: &str| {
        topic.strip_suffix("-topic").and_then(|rest| rest.rsplit_once(middle)).is_some_and(
            |(before, number)| {
                !before.is_empty() && !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
            },
        )
    };
    of_application
        && (ends.iter().any(|end| topic.ends_with(end))
            || numbered("-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-")
            || numbered("-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    #[test]
    fn internal_topics_are_those_of_the_application() {
        assert!(is_internal("app-store-changelog", "app") && is_internal("app-x-repartition", "app"));
        assert!(is_internal("app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic", "app"));
        assert!(is_internal("app-x-subscription-response-topic", "app"));
        assert!(!is_internal("application-store-changelog", "app") && !is_internal("app-orders", "app"));
        assert!(!is_internal("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic", "app"));
    }

    #[test]
    fn offsets_at_an_end_of_the_log_get_a_notice() {
        let of = |offset| notice(offset, (2, 9)).unwrap_or_default();
        assert_eq!(of(50), "New offset (50) is higher than latest offset. Value will be set to 9");
        assert_eq!(of(-1), "New offset (-1) is lower than earliest offset. Value will be set to 2");
        assert!(of(9).contains("higher") && of(2).contains("lower") && of(5).is_empty());
    }

    #[test]
    fn plans_are_parsed_or_rejected_with_the_line_number() {
        let read = from_csv("t,0,5\nt,1,7\n").expect("a plan");
        assert_eq!(read, Offsets::from([(at(0), 5), (at(1), 7)]));
        assert_eq!(from_csv("t,0,5,\r\nt,1,7,\r\n,,\r\n").expect("a spreadsheet's"), read);
        assert!(from_csv("").is_err_and(|exception| exception.message.ends_with("It is empty,")));
        assert!(from_csv("t,0,5\nt,1").is_err_and(|exception| exception.causes.contains("line 2")));
        assert!(from_csv("t,x,5").is_err_and(|exception| exception.message == "For input string: \"x\""));
    }

    #[test]
    fn reset_scenarios_are_mutually_exclusive() {
        let refused = |line: &str| {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let stop = application_reset(&args, &mut Out::new_for_test()).expect_err("refused");
            stop.err.lines().next().unwrap_or_default().to_owned()
        };
        assert_eq!(
            refused("--application-id a --to-offset 1 --to-latest"),
            "Option \"[to-offset]\" can't be used with option \"[to-latest]\""
        );
        assert_eq!(refused("--to-latest"), "Missing required option(s) [application-id]");
        assert_eq!(
            refused("--application-id a --to-offset x"),
            "Cannot parse argument 'x' of option to-offset"
        );
    }
}
