//! `kafka-delete-records`: deletes the records below an offset in each given partition.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_admin::Admin;
use ottla_cli::args::jopt::Parser;
use ottla_cli::files;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{Cluster, TopicPartition};
use serde_json::Value;

use crate::shared;
use crate::to_exception;

options! {
    OPTIONS

    Text "--offset-json-file" <"Offset json file path">,
        "REQUIRED: The JSON file with offset per partition. The format to use is:\n{\"partitions\":\n  \
        [{\"topic\": \"foo\", \"partition\": 1, \"offset\": 1}],\n \"version\":1\n}";
    Text "--command-config" <"command config property file path">,
        "A property file containing configs to be passed to Admin Client.";
}

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-delete-records", args, delete_records)
}

fn delete_records(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = Parser::of(&[shared::BOOTSTRAP, OPTIONS]);
    let found = p.parse(args)?;
    let about = "This tool helps to delete records of the given partitions down to the specified offset.";
    p.help_or_version(&found, about, out)?;
    p.check_required(&found, &["bootstrap-server", "offset-json-file"])?;
    let properties = runtime::properties(found.value("command-config"))?;
    let file = found.value("offset-json-file").unwrap_or_default();
    let text = files::read_json(file);
    let text =
        text.map_err(|exception| Stop::error(format!("{}\n{}", exception.message, exception.causes)))?;
    let requested = offsets(&text)?;
    let server = found.value("bootstrap-server").unwrap_or_default();
    runtime::block_on(async {
        let cluster = runtime::connect(server, &properties).await?;
        writeln!(out, "Executing records delete operation")?;
        let outcomes = delete(&cluster, &requested).await?;
        writeln!(out, "Records delete operation completed:")?;
        let is_complete = outcomes.values().all(Result::is_ok);
        for (partition, outcome) in outcomes {
            match outcome {
                Ok(low_watermark) => {
                    writeln!(out, "partition: {partition}\tlow_watermark: {low_watermark}")?;
                }
                Err(error) => writeln!(out, "partition: {partition}\terror: {error}")?,
            }
        }
        if is_complete { Ok(()) } else { Err(Stop::quiet(1)) }
    })
}

/// Parses the partitions and offsets of the JSON file.
fn offsets(text: &str) -> Result<BTreeMap<TopicPartition, i64>, Stop> {
    let json: Value = files::first_json(text)
        .map_err(|error| Stop::error(format!("The input string is not a valid JSON\n    {error}")))?;
    let version = json.get("version").map_or(Some(1), Value::as_i64);
    if version != Some(1) {
        let version = json.get("version").unwrap_or(&Value::Null);
        return Err(Stop::error(format!("Not supported version field value {version}")));
    }
    let partitions = json.get("partitions").ok_or_else(|| Stop::error("Missing partitions field"))?;
    let partitions = partitions.as_array();
    let partitions =
        partitions.ok_or_else(|| Stop::error(format!("Expected JSON array, received {json}")))?;
    let mut offsets = BTreeMap::new();
    let mut twice: Vec<String> = Vec::new();
    for entry in partitions {
        let missing = |name: &str, kind: &str| match entry.get(name) {
            None => Stop::error(format!("No such field exists: `{name}`")),
            Some(value) => Stop::error(format!("Expected `{kind}` value, received {value}")),
        };
        let topic = entry.get("topic").and_then(Value::as_str).ok_or_else(|| missing("topic", "String"))?;
        let partition = entry.get("partition").and_then(Value::as_i64).and_then(|n| i32::try_from(n).ok());
        let partition = partition.ok_or_else(|| missing("partition", "Integer"))?;
        let offset = entry.get("offset").and_then(Value::as_i64).ok_or_else(|| missing("offset", "Long"))?;
        let partition = TopicPartition::new(topic, partition);
        if offsets.insert(partition.clone(), offset).is_some() && !twice.contains(&partition.to_string()) {
            twice.push(partition.to_string());
        }
    }
    if !twice.is_empty() {
        let twice = twice.join(",");
        return Err(Stop::error(format!("Offset json file contains duplicate topic partitions: {twice}")));
    }
    Ok(offsets)
}

type Outcomes = BTreeMap<TopicPartition, Result<i64, String>>;

async fn delete(cluster: &Cluster, requested: &BTreeMap<TopicPartition, i64>) -> Result<Outcomes, Stop> {
    let results = Admin::new(cluster).delete_records(requested).await.map_err(to_exception)?.into_iter();
    Ok(results.map(|(at, result)| (at, result.map_err(|error| to_exception(error).text()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_files_are_parsed_and_rejected_like_kafka() {
        let good = r#"{"partitions": [{"topic": "t", "partition": 1, "offset": -1}], "version": 1}"#;
        assert_eq!(offsets(good).expect("good")[&TopicPartition::new("t", 1)], -1);
        let error = |text: &str| offsets(text).expect_err(text).err;
        assert!(error("{").starts_with("The input string is not a valid JSON\n    EOF"));
        assert_eq!(
            offsets(&format!("{good}\nand more")).expect("the first value"),
            offsets(good).expect("good")
        );
        assert_eq!(error("{}"), "Missing partitions field");
        assert_eq!(error(r#"{"version": 2}"#), "Not supported version field value 2");
        let twice = r#"{"partitions": [{"topic":"t","partition":1,"offset":1},{"topic":"t","partition":1,"offset":2}]}"#;
        assert_eq!(error(twice), "Offset json file contains duplicate topic partitions: t-1");
    }
}
