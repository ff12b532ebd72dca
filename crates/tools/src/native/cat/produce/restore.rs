//! `ottla produce -J`: restores the output of `ottla consume -J` to the original partitions.

use std::io::Read;

use ottla_client::ToSend;
use ottla_protocol::messages::CreatePartitionsRequest;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_records::Header;
use serde_json::Value;

use super::super::json;
use super::{MADE, Sender, begun};
use crate::native::deeds::meaning;

impl Sender<'_> {
    /// Sends every JSON record of `input`.
    pub(super) async fn json(&mut self, input: impl Read, shown: &str) -> Result<(), String> {
        let wanted = self.wanted;
        let values = serde_json::Deserializer::from_reader(begun(input, shown, true)?).into_iter::<Value>();
        for (at, value) in values.enumerate() {
            if self.left == 0 {
                break;
            }
            let named = |why| format!("{shown}: record {}: {why}", at + 1);
            let value = value.map_err(|error| named(error.to_string()))?;
            let record = json::Read::of(&value).map_err(named)?;
            let topic = wanted.topic.as_ref().or(record.topic.as_ref());
            let topic =
                topic.ok_or_else(|| named("the record has no topic; specify one with -t".to_owned()))?;
            let partition = match (wanted.partition, record.partition) {
                (None, Some(partition)) => Some(self.place(topic, partition).await?),
                (wanted, _) => {
                    self.partitions_of(topic).await?;
                    wanted.filter(|partition| *partition >= 0)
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
    async fn place(&mut self, topic: &str, partition: i32) -> Result<i32, String> {
        let count = self.partitions_of(topic).await?;
        let known = self.topics.get_mut(topic).expect("just found");
        if partition < count {
            return Ok(partition);
        }
        if !known.is_new {
            if !known.is_told_small {
                known.is_told_small = true;
                eprintln!(
                    "{topic} has fewer partitions ({count}) than the saved records: writing partition {partition} to partition {}",
                    partition % count
                );
            }
            return Ok(partition % count);
        }
        let wanted = partition.saturating_add(1);
        let asked = CreatePartitionsTopic { name: topic.to_owned(), count: wanted, assignments: None };
        let request = CreatePartitionsRequest {
            topics: vec![asked],
            timeout_ms: MADE.as_millis() as i32,
            validate_only: false,
        };
        let answer = self.cluster.controller(&request).await.map_err(|error| error.to_string())?;
        if let Some(refused) = answer.results.iter().find(|result| result.error_code != 0) {
            let why = refused.error_message.as_deref().unwrap_or_else(|| meaning(refused.error_code));
            return Err(format!("{topic}: failed to create partition {partition}: {why}"));
        }
        known.partitions = wanted;
        Ok(partition)
    }
}
