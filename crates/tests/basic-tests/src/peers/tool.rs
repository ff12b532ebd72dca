//! Runs Apache Kafka's tools by the names of their scripts.

use std::process::Command;

use anyhow::{Result, bail};

use super::{Jars, class_archive};
use crate::process;

/// The heap size that Kafka's scripts give a broker.
pub const HEAP_OF_SERVER: &[&str] = &["-Xmx1G", "-Xms1G"];
const HEAP_OF_TOOL: &[&str] = &["-Xmx256M"];

const TOOLS: &[(&str, &str)] = &[
    ("kafka-acls", "org.apache.kafka.tools.AclCommand"),
    ("kafka-broker-api-versions", "org.apache.kafka.tools.BrokerApiVersionsCommand"),
    ("kafka-client-metrics", "org.apache.kafka.tools.ClientMetricsCommand"),
    ("kafka-cluster", "org.apache.kafka.tools.ClusterTool"),
    ("kafka-configs", "kafka.admin.ConfigCommand"),
    ("kafka-console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer"),
    ("kafka-console-producer", "org.apache.kafka.tools.ConsoleProducer"),
    ("kafka-console-share-consumer", "org.apache.kafka.tools.consumer.ConsoleShareConsumer"),
    ("kafka-consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"),
    ("kafka-consumer-perf-test", "org.apache.kafka.tools.ConsumerPerformance"),
    ("kafka-delegation-tokens", "org.apache.kafka.tools.DelegationTokenCommand"),
    ("kafka-delete-records", "org.apache.kafka.tools.DeleteRecordsCommand"),
    ("kafka-dump-log", "org.apache.kafka.tools.DumpLogSegments"),
    ("kafka-e2e-latency", "org.apache.kafka.tools.EndToEndLatency"),
    ("kafka-features", "org.apache.kafka.tools.FeatureCommand"),
    ("kafka-get-offsets", "org.apache.kafka.tools.GetOffsetShell"),
    ("kafka-groups", "org.apache.kafka.tools.GroupsCommand"),
    ("kafka-jmx", "org.apache.kafka.tools.JmxTool"),
    ("kafka-leader-election", "org.apache.kafka.tools.LeaderElectionCommand"),
    ("kafka-log-dirs", "org.apache.kafka.tools.LogDirsCommand"),
    ("kafka-metadata-quorum", "org.apache.kafka.tools.MetadataQuorumCommand"),
    ("kafka-metadata-shell", "org.apache.kafka.shell.MetadataShell"),
    ("kafka-producer-perf-test", "org.apache.kafka.tools.ProducerPerformance"),
    ("kafka-reassign-partitions", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"),
    ("kafka-replica-verification", "org.apache.kafka.tools.ReplicaVerificationTool"),
    ("kafka-server-start", "kafka.Kafka"),
    ("kafka-share-consumer-perf-test", "org.apache.kafka.tools.ShareConsumerPerformance"),
    ("kafka-share-groups", "org.apache.kafka.tools.consumer.group.ShareGroupCommand"),
    ("kafka-storage", "kafka.tools.StorageTool"),
    ("kafka-streams-application-reset", "org.apache.kafka.tools.StreamsResetter"),
    ("kafka-streams-groups", "org.apache.kafka.tools.streams.StreamsGroupCommand"),
    ("kafka-topics", "org.apache.kafka.tools.TopicCommand"),
    ("kafka-transactions", "org.apache.kafka.tools.TransactionsCommand"),
    ("kafka-verifiable-consumer", "org.apache.kafka.tools.VerifiableConsumer"),
    ("kafka-verifiable-producer", "org.apache.kafka.tools.VerifiableProducer"),
    ("kafka-verifiable-share-consumer", "org.apache.kafka.tools.VerifiableShareConsumer"),
    ("trogdor-agent", "org.apache.kafka.trogdor.agent.Agent"),
    ("trogdor-coordinator", "org.apache.kafka.trogdor.coordinator.Coordinator"),
];

/// The main class of `kafka-configs` since Kafka 4.4.
const CONFIGS_FROM_4_4: &str = "org.apache.kafka.tools.ConfigCommand";

/// Returns the main class of a tool. A class name is returned unchanged.
pub fn class(name: &str) -> Result<&str> {
    let bare = name.strip_suffix(".sh").unwrap_or(name);
    if bare == "kafka-configs" && super::newer().is_some() {
        return Ok(CONFIGS_FROM_4_4);
    }
    match TOOLS.iter().find(|(tool, _)| *tool == bare) {
        Some((_, class)) => Ok(class),
        None if name.contains('.') && !name.ends_with(".sh") => Ok(name),
        None => bail!("Apache Kafka has no tool '{name}'"),
    }
}

/// The JVM flags of Kafka's own scripts.
const OF_THE_RELEASE: &[&str] = &[
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
];
/// JVM flags for short-lived programs. They halve the CPU time by skipping the optimizing compiler.
const QUICK: &[&str] = &["-XX:+UseSerialGC", NO_OPTIMIZING_COMPILER];
const NO_OPTIMIZING_COMPILER: &str = "-XX:TieredStopAtLevel=1";

/// Returns the command for a Kafka tool, with the JVM tuned for peak throughput. It logs WARN and above to
/// standard error.
pub fn tool(jars: &Jars, name: &str) -> Result<Command> {
    tool_with(OF_THE_RELEASE, jars, name)
}

/// Like [`tool`], with the JVM tuned for a short run.
pub fn quick_tool(jars: &Jars, name: &str) -> Result<Command> {
    tool_with(QUICK, jars, name)
}

fn tool_with(flags: &[&str], jars: &Jars, name: &str) -> Result<Command> {
    let bare = name.strip_suffix(".sh").unwrap_or(name);
    let class = class(name)?;
    let heap = if bare == "kafka-server-start" { HEAP_OF_SERVER } else { HEAP_OF_TOOL };
    let mut command = java_with(flags, jars, heap, "WARN", &jars.class_path());
    command.arg(class);
    Ok(command)
}

/// Returns a `java` command with Kafka's JVM flags and class path. The caller appends the main class.
pub fn java(jars: &Jars, heap: &[&str], level: &str) -> Command {
    java_with(OF_THE_RELEASE, jars, heap, level, &jars.class_path())
}

/// Returns the command that starts a node, without its configuration file.
pub fn server(jars: &Jars, heap: &[&str]) -> Command {
    let mut command = java(jars, heap, "INFO");
    command.arg("kafka.Kafka");
    command
}

/// Like [`java`], with the JVM tuned for a short run. The class archive is used only if `class_path` starts with the jars.
pub fn quick_java(jars: &Jars, heap: &[&str], class_path: &str) -> Command {
    java_with(QUICK, jars, heap, "WARN", class_path)
}

fn java_with(flags: &[&str], jars: &Jars, heap: &[&str], level: &str, class_path: &str) -> Command {
    let logging = process::root().join("crates/tests/system-tests/programs/peers/log4j2.properties");
    let mut command = Command::new(jars.java());
    if flags.iter().chain(heap).any(|flag| *flag == NO_OPTIMIZING_COMPILER)
        && class_archive::archive(jars).exists()
    {
        command.args(class_archive::flags(jars));
    }
    command
        .args(heap)
        .args(flags)
        .arg("-Djava.awt.headless=true")
        .arg(format!("-Dpeer.log.level={level}"))
        .arg(format!("-Dlog4j2.configurationFile={}", logging.display()))
        .args(["-cp", class_path]);
    command
}
