//! `ottla produce -J`: restores the output of `ottla consume -J` to the original partitions.

use std::io::Read;

use ottla_admin::{Admin, ConfigResourceType, ErrorCode, NewPartitions, NewTopic, all_ok};
use ottla_client::ToSend;
use ottla_records::Header;
use ottla_records::clock::now_ms;
use serde_json::Value;

use super::super::json::{self, Uncommitted};
use super::{Sender, TOPIC_CREATION_TIMEOUT, skip_bom};

/// Kafka's default. It is assumed for a topic whose settings the principal may not read.
const DEFAULT_RETENTION_MS: i64 = 7 * 24 * 3_600_000;

/// A topic that gets restored records.
pub(super) struct Destination {
    partitions: i32,
    /// Whether this run has created it.
    is_new: bool,
    /// The age at which its retention deletes records by their own timestamps, if it does.
    retention_ms: Option<i64>,
}

/// The numbers of records that were not restored because their transactions were not committed.
#[derive(Default)]
pub(super) struct Skipped {
    aborted: u64,
    unstable: u64,
}

impl Skipped {
    pub(super) fn report(&self) {
        let kinds = [
            (self.aborted, "of aborted transactions"),
            (
                self.unstable,
                "of transactions that may have been open during the export; export again to get those that were committed",
            ),
        ];
        for (count, kind) in kinds.into_iter().filter(|(count, _)| *count > 0) {
            eprintln!("skipped {count} {} {kind}", if count == 1 { "record" } else { "records" });
        }
        if self.aborted + self.unstable > 0 {
            eprintln!("    --include-uncommitted restores such records as ordinary ones");
        }
    }
}

impl Sender<'_> {
    /// Sends every JSON record of `input`.
    pub(super) async fn json(&mut self, input: impl Read, source: &str) -> Result<(), String> {
        let arguments = self.arguments;
        let values =
            serde_json::Deserializer::from_reader(skip_bom(input, source, true)?).into_iter::<Value>();
        for (at, value) in values.enumerate() {
            if self.left == 0 {
                break;
            }
            let named = |why| format!("{source}: record {}: {why}", at + 1);
            let value = value.map_err(|error| named(error.to_string()))?;
            if let Some(mark) = Uncommitted::of(&value).filter(|_| !arguments.include_uncommitted) {
                match mark {
                    Uncommitted::Aborted => self.skipped.aborted += 1,
                    Uncommitted::Unstable => self.skipped.unstable += 1,
                }
                continue;
            }
            let record = json::Read::of(&value).map_err(named)?;
            let topic = arguments.topic.as_ref().or(record.topic.as_ref());
            let topic =
                topic.ok_or_else(|| named("the record has no topic; specify one with -t".to_owned()))?;
            let partition = self.place(topic, &record).await?;
            let headers = record.headers.iter();
            let headers: Vec<Header<'_>> =
                headers.map(|(key, value)| Header { key, value: value.as_deref() }).collect();
            self.take(&ToSend {
                topic,
                partition,
                timestamp: record.timestamp,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &headers,
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the record's partition, once the topic has it. Fails if the topic would not keep the record as its source did.
    async fn place(&mut self, topic: &str, record: &json::Read) -> Result<Option<i32>, String> {
        let partition = self.arguments.partition.or(record.partition).filter(|partition| *partition >= 0);
        let needed = record.partitions.max(partition.map(|partition| partition.saturating_add(1)));
        if !self.destinations.contains_key(topic) {
            let destination = self.open(topic, needed).await?;
            self.destinations.insert(topic.to_owned(), destination);
        }
        let admin = Admin::new(self.cluster).broker_timeout(TOPIC_CREATION_TIMEOUT);
        let destination = self.destinations.get_mut(topic).expect("just added");
        let has_own_partition = self.arguments.partition.is_none() && partition.is_some();
        if let Some(needed) = needed.filter(|needed| has_own_partition && *needed > destination.partitions) {
            if !destination.is_new {
                return Err(format!(
                    "{topic} has {} partition(s), but the export has {needed}, so keys would be in the wrong partitions\n    \
                     next: add partitions, restore to a new topic, or add -p -1 to partition the records by key",
                    destination.partitions
                ));
            }
            let results =
                admin.create_partitions(vec![NewPartitions::new(topic, needed, None)], false).await?;
            all_ok(results)
                .map_err(|why| format!("{topic}: failed to grow to {needed} partitions: {why}"))?;
            destination.partitions = needed;
        }
        if let (Some(retention_ms), Some(timestamp)) = (destination.retention_ms, record.timestamp)
            && now_ms().saturating_sub(timestamp) > retention_ms
        {
            return Err(format!(
                "{topic} would soon delete a record of the export, which is older than its retention of {retention_ms} ms\n    \
                 next: ottla topic set {topic} retention.ms=-1, restore to a new topic, or add --include-expired"
            ));
        }
        Ok(partition)
    }

    /// Creates the topic with so many partitions if it is missing.
    async fn open(&self, topic: &str, partitions: Option<i32>) -> Result<Destination, String> {
        let admin = Admin::new(self.cluster).broker_timeout(TOPIC_CREATION_TIMEOUT);
        let mut is_new = self.is_missing(topic).await?;
        if is_new {
            let configs = ["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "-1".to_owned()));
            let new = NewTopic::new(topic, partitions, None).configs(configs.into());
            match all_ok(admin.create_topics(vec![new], false).await?) {
                Ok(_) => eprintln!(
                    "created {topic} with unlimited retention, because the records keep their timestamps"
                ),
                Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => is_new = false,
                Err(why) => {
                    return Err(format!(
                        "{topic}: failed to create the topic: {why}\n    next: create it first"
                    ));
                }
            }
        }
        let partitions = self.partitions_of(topic).await?;
        let retention_ms =
            if is_new || self.arguments.include_expired { None } else { retention_ms(&admin, topic).await? };
        Ok(Destination { partitions, is_new, retention_ms })
    }
}

async fn retention_ms(admin: &Admin, topic: &str) -> Result<Option<i64>, String> {
    let keys = ["cleanup.policy", "message.timestamp.type", "retention.ms"];
    let entries = match admin.describe_configs(ConfigResourceType::Topic, topic, Some(&keys)).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Ok(Some(DEFAULT_RETENTION_MS));
        }
        entries => entries.map_err(|why| format!("{topic}: failed to read its retention: {why}"))?,
    };
    let [policy, timestamp_type, retention] = keys.map(|key| {
        entries.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref()).unwrap_or_default()
    });
    let expires = policy.contains("delete") && timestamp_type != "LogAppendTime";
    Ok(retention.parse().ok().filter(|ms| expires && *ms >= 0))
}
