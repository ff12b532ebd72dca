//! The options of `kafka-topics` and their validation.

use std::io::Write;

use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{Out, Stop};

use crate::shared;

const ABOUT: &str = "This tool helps to create, delete, describe, or change a topic.";
const OTHER_TOOL: &str = " (To alter topic configurations, the kafka-configs tool can be used.)";
/// The topic configurations that users may set, as the help lists them.
pub(crate) const CONFIGS: [&str; 33] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "preallocate",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
    "unclean.leader.election.enable",
];
const ACTIONS: [&str; 5] = ["alter", "create", "describe", "list", "delete"];
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

options! {
    OPTIONS

    Flag "--list", "List all available topics.";
    Flag "--create", "Create a new topic.";
    Flag "--delete", "Delete a topic.";
    Flag "--alter", {about_alter};
    Flag "--describe", "List details for the given topics.";
    Text "--topic" <"topic">,
        "The topic to create, alter, describe or delete. It also accepts a regular expression, except for \
        --create option.";
    Text "--topic-id" <"topic-id">, "The topic-id to describe.";
    Text "--config" <"name=value">, {about_config};
    Text "--delete-config" <"name">, "This option is no longer supported and has been deprecated since 4.0";
    Integer "--partitions" <"# of partitions">,
        "The number of partitions for the topic being created or altered. If not supplied with --create, the \
        topic uses the cluster default. (WARNING: If partitions are increased for a topic that has a key, \
        the partition logic or ordering of the messages will be affected).";
    Integer "--replication-factor" <"replication factor">,
        "The replication factor for each partition in the topic being created. If not supplied, the topic \
        uses the cluster default.";
    Text "--replica-assignment" <"broker_id_for_part1_replica1 : broker_id_for_part1_replica2 , broker_id_for_part2_replica1 : broker_id_for_part2_replica2 , ...">,
        "A list of manual partition-to-broker assignments for the topic being created or altered.";
    Flag "--under-replicated-partitions",
        "If set when describing topics, only show under-replicated partitions.";
    Flag "--unavailable-partitions",
        "If set when describing topics, only show partitions whose leader is not available.";
    Flag "--under-min-isr-partitions",
        "If set when describing topics, only show partitions whose isr count is less than the configured \
        minimum.";
    Flag "--at-min-isr-partitions",
        "If set when describing topics, only show partitions whose isr count is equal to the configured \
        minimum.";
    Flag "--topics-with-overrides",
        "If set when describing topics, only show topics that have overridden configs.";
    Flag "--if-exists",
        "If set when altering or deleting or describing topics, the action will only execute if the topic \
        exists.";
    Flag "--if-not-exists",
        "If set when creating topics, the create request will not fail if the topic already exists, but the \
        request will still be sent.";
    Flag "--exclude-internal",
        "Exclude internal topics when listing or describing topics. By default, the internal topics are \
        included.";
    Integer "--partition-size-limit-per-response" <"maximum number of partitions per response">,
        "The maximum partition size to be included in one DescribeTopicPartitions response.";
}

fn about_alter() -> String {
    format!("Alter the number of partitions and replica assignment.{OTHER_TOOL}")
}

fn about_config() -> String {
    let configs: String = CONFIGS.iter().map(|name| format!("\t{name}\n")).collect();
    format!(
        "A topic configuration override for the topic being created. The following is a list of valid \
         configurations: \n{configs}See the Kafka documentation for full details on the topic configs. It is supported \
         only in combination with --create.{OTHER_TOOL}"
    )
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[shared::KAFKA_SERVER, shared::ADMIN_CONFIG, OPTIONS])
}

/// Performs the checks that Kafka's tool makes before it connects.
pub(super) fn check(p: &Parser, opts: &ParsedOptions, out: &mut Out) -> Result<(), Stop> {
    p.help_or_version(
        opts,
        if opts.is_empty() { "Create, delete, describe, or change a topic." } else { ABOUT },
        out,
    )?;
    if ACTIONS.iter().filter(|action| opts.has(action)).count() != 1 {
        return Err(p.usage(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete",
        ));
    }
    if opts.has("delete-config") {
        eprintln!(
            "delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases."
        );
    }
    if !opts.has("bootstrap-server") {
        return Err(Stop::error("--bootstrap-server must be specified"));
    }
    if opts.has("describe") && opts.has("if-exists") {
        if !opts.has("topic") && !opts.has("topic-id") {
            return Err(p.usage("--topic or --topic-id is required to describe a topic"));
        }
        if opts.has("topic") && opts.has("topic-id") {
            writeln!(
                out,
                "Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID"
            )?;
        }
    }
    if !opts.has("list") && !opts.has("describe") {
        p.check_required(opts, &["topic"])?;
    }
    if opts.has("alter") {
        p.check_invalid_set(opts, &["config", "bootstrap-server"], &["alter"], OTHER_TOOL)?;
        p.check_required(opts, &["partitions"])?;
    }
    check_combinations(p, opts)
}

fn check_combinations(p: &Parser, opts: &ParsedOptions) -> Result<(), Stop> {
    let without = |allowed: &[&str]| -> Vec<&str> {
        ACTIONS.iter().copied().filter(|action| !allowed.contains(action)).collect()
    };
    p.check_invalid(opts, "config", &without(&["alter", "create"]))?;
    p.check_invalid(opts, "partitions", &without(&["alter", "create"]))?;
    p.check_invalid(opts, "replication-factor", &without(&["create"]))?;
    p.check_invalid(opts, "replica-assignment", &without(&["alter", "create"]))?;
    if opts.has("create") {
        p.check_invalid(opts, "replica-assignment", &["partitions", "replication-factor"])?;
    }
    for report in REPORTS {
        let mut invalid = without(&["describe"]);
        invalid.push("topics-with-overrides");
        p.check_invalid(opts, report, &invalid)?;
    }
    let mut invalid = without(&["describe"]);
    invalid.extend(REPORTS);
    p.check_invalid(opts, "topics-with-overrides", &invalid)?;
    p.check_invalid(opts, "if-exists", &without(&["alter", "delete", "describe"]))?;
    p.check_invalid(opts, "if-not-exists", &without(&["create"]))?;
    p.check_invalid(opts, "exclude-internal", &without(&["list", "describe"]))
}
