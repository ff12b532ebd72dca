//! Appends to a mirror's topic, on the condition that nobody else has.

use std::sync::Arc;

use ottla_base::clock::now_ms;
use ottla_client::{Cluster, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::wire::Records;

use super::{BROKER_ACLS, Session};
use crate::error::{check, only};
use crate::mirrors::definition::topic_name;
use crate::mirrors::logs::Log;
use crate::mirrors::records::{self, Created, RecordedPoint, Release, Status};
use crate::{Error, Result};

/// How long the leader waits for its followers.
const PRODUCE_TIMEOUT_MS: i32 = 12_000;

/// After a failed write, the end of the log is unknown and the session must end.
pub(super) struct Journal<'a> {
    session: &'a Session<'a>,
    pub(super) log: Log,
    end: i64,
    /// What the next write records.
    pub(super) status: Status,
}

impl<'a> Journal<'a> {
    pub(super) async fn open(session: &'a Session<'a>, cluster: &Cluster) -> Result<Journal<'a>> {
        let at = TopicPartition::new(topic_name(&session.definition.name), 0);
        let log = Log { cluster: cluster.clone(), at, topic_id: session.topic_id };
        let (status, end) = log.status().await?;
        Ok(Journal { session, log, end, status })
    }

    /// Reads the last point.
    pub(super) async fn point(&self) -> Result<Option<RecordedPoint>> {
        let Some(offset) = self.status.point_offset else { return Ok(None) };
        self.log.record(offset).await.map(Some)
    }

    pub(super) async fn created(&self) -> Result<Created> {
        let Some(offset) = self.status.access_offset else { return Ok(Created::default()) };
        self.log.record(offset).await
    }

    pub(super) async fn write_created(&mut self, created: Arc<Created>) -> Result<()> {
        self.status.access_offset = Some(self.end);
        let record = in_background(move || records::encode(&*created)).await?;
        self.append(vec![record]).await
    }

    pub(super) async fn write(&mut self) -> Result<()> {
        self.append(Vec::new()).await
    }

    pub(super) async fn write_point(&mut self, point: Arc<RecordedPoint>) -> Result<()> {
        self.status.point_offset = Some(self.end);
        let record = in_background(move || records::encode(&*point)).await?;
        self.append(vec![record]).await
    }

    pub(super) async fn write_release(&mut self, release: &Release) -> Result<()> {
        self.status.release_offset = Some(self.end);
        self.append(vec![records::encode(release)]).await
    }

    async fn append(&mut self, mut entries: Vec<(&'static str, Vec<u8>)>) -> Result<()> {
        let (host, broker) = (self.session.host, self.session.host.broker_id());
        (self.status.broker, self.status.reported_ms) = (broker, now_ms());
        let (status, count) = (self.status.clone(), entries.len() as i64 + 1);
        let mut batch = in_background(move || {
            entries.push(records::encode(&status));
            records::batch(&entries, status.reported_ms)
        })
        .await?;
        host.make_conditional(&mut batch, self.end);
        let partition_data =
            vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch.into())) }];
        let (name, topic_id) = (self.log.at.topic.to_string(), self.log.topic_id);
        let topic_data = vec![TopicProduceData { name, topic_id, partition_data }];
        let request =
            ProduceRequest { acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data, ..Default::default() };
        let response = self.log.cluster.node(broker, &request).await?;
        let result =
            only(response.responses.into_iter().flat_map(|topic| topic.partition_responses).collect())?;
        check(result.error_code, result.error_message).map_err(|error| {
            let why = match error.code() {
                Some(ErrorCode::OutOfOrderSequenceNumber) => {
                    "it has records that were not read yet".to_owned()
                }
                Some(ErrorCode::InvalidRecord) => format!("{error}; {BROKER_ACLS}"),
                _ => error.to_string(),
            };
            Error::failed(format!("failed to append to {}: {why}", self.log.at))
        })?;
        self.end += count;
        host.report(records::describe(&self.status, self.session.definition));
        Ok(())
    }
}

/// Keeps work that grows with the number of partitions from delaying the copy.
async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|why| Error::failed(format!("failed to encode a record: {why}")))
}
