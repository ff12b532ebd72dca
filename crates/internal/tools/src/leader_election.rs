//! `kafka-leader-election`: runs preferred or unclean leader elections.

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_admin::{Admin, ElectionType};
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use serde_json::Value;

use crate::consumer_groups::{java_order, rethrown};
use crate::reassign::json;
use crate::to_exception;

const ABOUT: &str = "This tool attempts to elect a new leader for a set of topic partitions. The type of elections supported are preferred replicas and unclean replicas.";

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-leader-election", args, leader_election)
}

options! {
    OPTIONS

    Text "--bootstrap-server" <"host:port">,
        "A hostname and port for the broker to connect to, in the form host:port. Multiple comma separated \
        URLs can be given. REQUIRED.";
    Text "--admin.config" <"config file">,
        "(DEPRECATED) Configuration properties files to pass to the admin client. This option will be \
        removed in a future version. Use --command-config instead.";
    Text "--command-config" <"Config file">, "Config properties file to pass to the admin client.";
    Text "--path-to-json-file" <"Path to JSON file">,
        "The JSON file with the list  of partition for which leader elections should be performed. This is \
        an example format. \n{\"partitions\":\n\t[{\"topic\": \"foo\", \"partition\": 1},\n\t {\"topic\": \
        \"foobar\", \"partition\": 2}]\n}\nNot allowed if --all-topic-partitions or --topic flags are \
        specified.";
    Text "--topic" <"topic name">,
        "Name of topic for which to perform an election. Not allowed if --path-to-json-file or \
        --all-topic-partitions is specified.";
    Integer "--partition" <"partition id">,
        "Partition id for which to perform an election. REQUIRED if --topic is specified.";
    Flag "--all-topic-partitions",
        "Perform election on all of the eligible topic partitions based on the type of election (see the \
        --election-type flag). Not allowed if --topic or --path-to-json-file is specified.";
    Text "--election-type" <"election type">.class("[PREFERRED,UNCLEAN]"),
        "Type of election to attempt. Possible values are \"preferred\" for preferred leader election or \
        \"unclean\" for unclean leader election. If preferred election is selection, the election is only \
        performed if the current leader is not the preferred leader for the topic partition. If unclean \
        election is selected, the election is only performed if there are no leader for the topic partition. \
        REQUIRED.";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[OPTIONS])
}

fn leader_election(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    let opts = p
        .parse(args)
        .map_err(|parse_error| Stop::error(parse_error.message()).and_err(parse_error.more()))?;
    p.help_or_version(&opts, ABOUT, out)?;
    validate(&p, &opts)?;
    let text = opts.value("election-type").unwrap_or_default();
    let election = match text.to_ascii_lowercase().as_str() {
        "preferred" => ElectionType::Preferred,
        "unclean" => ElectionType::Unclean,
        _ => {
            let message = format!("Cannot parse argument '{text}' of option election-type");
            return Err(Stop::error(message)
                .and_err("    next: --election-type preferred or --election-type unclean"));
        }
    };
    let partitions = match (opts.value("path-to-json-file"), opts.value("topic"), opts.integer("partition")) {
        (Some(path), ..) => Some(from_json(&json::read(path).map_err(read_failed)?, path).map_err(failed)?),
        (None, Some(topic), Some(partition)) => Some(vec![TopicPartition::new(topic, partition)]),
        _ => None,
    };
    let config = opts.value("admin.config").inspect(|_| {
        runtime::deprecated(
            "Option --admin.config has been deprecated and will be removed in a future version. Use --command-config instead.",
        );
    });
    let mut properties = runtime::properties(config.or(opts.value("command-config")))?;
    properties.set_default("default.api.timeout.ms", "30000");
    properties.set_default("request.timeout.ms", "15000");
    let server = opts.value("bootstrap-server").unwrap_or_default();
    runtime::block_on(async {
        let cluster = match runtime::open(server, &properties).await {
            Ok(cluster) => cluster,
            Err(exception) => return Err(request_failed(exception.calling("electLeaders"), out)),
        };
        elect(&cluster, election, partitions, out).await
    })
}

fn validate(p: &Parser, opts: &ParsedOptions) -> Result<(), Stop> {
    let missing: Vec<&str> =
        ["bootstrap-server", "election-type"].into_iter().filter(|name| !opts.has(name)).collect();
    if !missing.is_empty() {
        return Err(Stop::error(format!("Missing required option(s): {}", missing.join(", "))));
    }
    p.check_invalid(opts, "admin.config", &["command-config"])?;
    let scopes = ["topic", "all-topic-partitions", "path-to-json-file"];
    if scopes.iter().filter(|name| opts.has(name)).count() != 1 {
        return Err(Stop::error(format!(
            "One and only one of the following options is required: {}",
            scopes.join(", ")
        )));
    }
    if opts.has("topic") && !opts.has("partition") {
        return Err(Stop::error("Missing required option(s): partition"));
    }
    if !opts.has("topic") && opts.has("partition") {
        return Err(Stop::error("Option partition is only allowed if topic is used"));
    }
    Ok(())
}

/// Reports an exception's message and its known causes.
fn failed(exception: ToolException) -> Stop {
    Stop::error(exception.message).and_err(exception.causes)
}

/// Reports an unreadable file as Kafka does, as a `RuntimeException` around the I/O exception.
fn read_failed(exception: ToolException) -> Stop {
    Stop::error(format!("{}: {}", exception.class, exception.message)).and_err(exception.causes)
}

/// Reports a failed request. Kafka has special messages for a timeout and for an authorization failure.
fn request_failed(exception: ToolException, out: &mut Out) -> Stop {
    let message = match exception.class {
        "org.apache.kafka.common.errors.TimeoutException" => "Timeout waiting for election results",
        "org.apache.kafka.common.errors.ClusterAuthorizationException" => {
            "Not authorized to perform leader election"
        }
        _ => return failed(rethrown(exception)),
    };
    match writeln!(out, "{message}") {
        Ok(()) => Stop::error(message).and_err(exception.text()),
        Err(error) => error.into(),
    }
}

/// Parses `{"partitions": [{"topic": "foo", "partition": 1}]}`.
fn from_json(text: &str, path: &str) -> Result<Vec<TopicPartition>, ToolException> {
    let data: Value = json::parse(text, path).map_err(|exception| ToolException {
        message: "Replica election data is empty".into(),
        ..exception
    })?;
    let data = json::object(&data)?;
    let list = data.get("partitions").ok_or_else(|| {
        ToolException::new(
            "org.apache.kafka.server.common.AdminOperationException",
            "Replica election data is missing \"partitions\" field",
        )
    })?;
    let mut partitions: Vec<TopicPartition> = Vec::new();
    let mut twice: Vec<(TopicPartition, ())> = Vec::new();
    for entry in json::array(list)? {
        let entry = json::object(entry)?;
        let topic = json::text(json::field(entry, "topic")?)?;
        let at = TopicPartition::new(topic, json::int(json::field(entry, "partition")?)?);
        if partitions.contains(&at) {
            if !twice.contains(&(at.clone(), ())) {
                twice.push((at, ()));
            }
        } else {
            partitions.push(at);
        }
    }
    if !twice.is_empty() {
        let twice = runtime::java_list(java_order(twice).into_iter().map(|(at, ())| at));
        return Err(ToolException::new(
            "org.apache.kafka.server.common.AdminOperationException",
            format!("Replica election data contains duplicate partitions: {twice}"),
        ));
    }
    Ok(partitions)
}

async fn elect(
    cluster: &Cluster,
    election: ElectionType,
    partitions: Option<Vec<TopicPartition>>,
    out: &mut Out,
) -> Result<(), Stop> {
    let results = Admin::new(cluster).elect_leaders_with_remedies(election, partitions.as_deref()).await;
    let (results, remedies) = results.map_err(|error| request_failed(to_exception(error), out))?;
    let results = results.into_iter().map(|(at, result)| (at, result.map_err(to_exception))).collect();
    let (text, failures) = report(election, results);
    write!(out, "{text}")?;
    for (topic, remedy) in remedies {
        writeln!(out, "Warning for topic {topic}: {remedy}")?;
    }
    match failures {
        0 => Ok(()),
        count => Err(Stop::error(format!("{count} replica(s) could not be elected"))),
    }
}

/// Formats the election results and returns them with the number of failures.
fn report(
    election: ElectionType,
    results: Vec<(TopicPartition, Result<(), ToolException>)>,
) -> (String, usize) {
    let (mut elected, mut unneeded, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for (at, result) in results {
        match result {
            Ok(()) => elected.push((at, ())),
            Err(error) if error.class == exception::class(ErrorCode::ElectionNotNeeded) => {
                unneeded.push((at, ()))
            }
            Err(error) => failed.push((at, error.text())),
        }
    }
    let list = |partitions: Vec<(TopicPartition, ())>| {
        let names: Vec<String> = java_order(partitions).iter().map(|(at, ())| at.to_string()).collect();
        names.join(", ")
    };
    let mut text = String::new();
    let name = if election == ElectionType::Preferred { "PREFERRED" } else { "UNCLEAN" };
    if !elected.is_empty() {
        let list = list(elected);
        text.push_str(&format!("Successfully completed leader election ({name}) for partitions {list}\n"));
    }
    if !unneeded.is_empty() {
        text.push_str(&format!("Valid replica already elected for partitions {}\n", list(unneeded)));
    }
    let failures = failed.len();
    for (at, why) in java_order(failed) {
        text.push_str(&format!("Error completing leader election ({name}) for partition: {at}: {why}\n"));
    }
    (text, failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_elected_unneeded_and_failed_partitions() {
        let at = |partition| TopicPartition::new("t", partition);
        let results = vec![
            (at(0), Ok(())),
            (at(1), ToolException::of_item(ErrorCode::ElectionNotNeeded as i16, None)),
            (at(2), ToolException::of_item(ErrorCode::PreferredLeaderNotAvailable as i16, Some("not there"))),
        ];
        let (text, failures) = report(ElectionType::Preferred, results);
        assert_eq!(
            text,
            "Successfully completed leader election (PREFERRED) for partitions t-0\n\
             Valid replica already elected for partitions t-1\n\
             Error completing leader election (PREFERRED) for partition: t-2: org.apache.kafka.common.errors.PreferredLeaderNotAvailableException: not there\n"
        );
        assert_eq!(failures, 1);
    }

    #[test]
    fn files_are_parsed_and_errors_reported() {
        let read = |text: &str| from_json(text, "f.json");
        let partitions = read(r#"{"partitions":[{"topic":"t","partition":1}]}"#).expect("a good file");
        assert_eq!(partitions, [TopicPartition::new("t", 1)]);
        let error = read("{\n  oops").expect_err("no JSON");
        assert_eq!(error.message, "Replica election data is empty");
        assert!(error.causes.contains("line 2 column 3"), "{}", error.causes);
        let error = read("{}").expect_err("no partitions");
        assert_eq!(error.message, "Replica election data is missing \"partitions\" field");
        let entry = r#"{"topic":"t","partition":1}"#;
        let error = read(&format!(r#"{{"partitions":[{entry},{entry}]}}"#)).expect_err("twice");
        assert_eq!(error.message, "Replica election data contains duplicate partitions: [t-1]");
        let error = read(r#"{"partitions":[{"topic":"t"}]}"#).expect_err("no partition");
        assert!(error.message.ends_with("No such field exists: `partition`"), "{}", error.message);
    }
}
