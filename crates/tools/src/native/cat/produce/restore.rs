//! `ottla produce -J`: restores the output of `ottla consume -J` to the original partitions.

use std::io::Read;

use ottla_admin::{Admin, NewPartitions, all_ok};
use ottla_client::ToSend;
use ottla_records::Header;
use serde_json::Value;

use super::super::json::{self, Uncommitted};
use super::{Sender, TOPIC_CREATION_TIMEOUT, skip_bom};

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
            let partition = match (arguments.partition, record.partition) {
                (None, Some(partition)) => Some(self.destination_partition(topic, partition).await?),
                (arguments, _) => {
                    self.partitions_of(topic).await?;
                    arguments.filter(|partition| *partition >= 0)
                }
            };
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

    /// Returns the destination for a record saved from `partition`.
    ///
    /// A topic that this run auto-created is expanded to fit. An existing topic is never changed: if it has
    /// too few partitions, the partition number wraps around, which keeps the order within each source
    /// partition.
    async fn destination_partition(&mut self, topic: &str, partition: i32) -> Result<i32, String> {
        let count = self.partitions_of(topic).await?;
        let known = self.topics.get_mut(topic).expect("just found");
        if partition < count {
            return Ok(partition);
        }
        if !known.is_new {
            if !known.warned_too_few_partitions {
                known.warned_too_few_partitions = true;
                eprintln!(
                    "{topic} has fewer partitions ({count}) than the saved records: writing partition {partition} to partition {}",
                    partition % count
                );
            }
            return Ok(partition % count);
        }
        let new_count = partition.saturating_add(1);
        let admin = Admin::new(self.cluster).broker_timeout(TOPIC_CREATION_TIMEOUT);
        let results =
            admin.create_partitions(vec![NewPartitions::new(topic, new_count, None)], false).await?;
        all_ok(results).map_err(|why| format!("{topic}: failed to create partition {partition}: {why}"))?;
        known.partitions = new_count;
        Ok(partition)
    }
}
