//! Keeps `ottla consume -J` from exporting a record that was never committed as an ordinary one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use ottla_client::{
    Cluster, Consumer, ConsumerError, ConsumerRecord, Fetched, Isolation, OffsetSpec, Polled, Properties,
    Start, TopicPartition,
};

use super::json::Uncommitted;

/// A topic with transactional producers nearly always has an open transaction, which ends in a moment.
const OPEN_TRANSACTION_WAIT: Duration = Duration::from_secs(5);

/// Finds the outcomes of the transactions that a `read_uncommitted` consumer reads. Brokers report them only to a
/// `read_committed` consumer, so one reads the same offsets again.
pub(super) struct Outcomes {
    consumer: Consumer,
    /// The transactional batches of the current poll that are not known to be committed, by partition and end offset.
    uncommitted: BTreeMap<(i32, i64), (Range<i64>, Uncommitted)>,
}

impl Outcomes {
    pub(super) fn new(cluster: Cluster) -> Result<Outcomes, ConsumerError> {
        let properties = Properties::new()
            .with("isolation.level", "read_committed")
            .with("auto.offset.reset", "none")
            .with("fetch.max.wait.ms", "10");
        Ok(Outcomes { consumer: Consumer::new(cluster, &properties)?, uncommitted: BTreeMap::new() })
    }

    /// Looks up the transactional batches of one poll of one topic.
    pub(super) async fn look_up(&mut self, fetched: &Fetched) -> Result<(), ConsumerError> {
        self.uncommitted.clear();
        let mut spans: BTreeMap<TopicPartition, Range<i64>> = BTreeMap::new();
        for (tp, offsets) in fetched.transactional_batches() {
            spans.entry(tp.clone()).or_insert(offsets.clone()).end = offsets.end;
        }
        if spans.is_empty() {
            return Ok(());
        }
        let stable = self.consumer.end_offsets(&spans.keys().cloned().collect::<Vec<_>>()).await?;
        let stable_of = |tp: &TopicPartition| stable.get(tp).copied().unwrap_or(0);
        for (tp, offsets) in fetched.transactional_batches() {
            let outcome =
                if offsets.start < stable_of(tp) { Uncommitted::Aborted } else { Uncommitted::Unstable };
            self.uncommitted.insert((tp.partition, offsets.end), (offsets, outcome));
        }
        spans.retain(|tp, span| {
            span.end = span.end.min(stable_of(tp));
            !span.is_empty()
        });
        let starts = spans.iter().map(|(tp, span)| (tp.clone(), Start::Offset(span.start)));
        self.consumer.assign(starts.collect()).await?;
        while !spans.is_empty() {
            if let Polled::Records(mut committed) = self.consumer.poll(Duration::from_millis(200)).await? {
                let Ok(()) = committed.for_each(|record| {
                    if let Some((end, _)) = self.batch_of(record) {
                        self.uncommitted.remove(&(record.partition, end));
                    }
                    Ok::<(), std::convert::Infallible>(())
                })?;
            }
            spans.retain(|tp, span| {
                let is_read = self.consumer.position(tp).is_some_and(|position| position >= span.end);
                if is_read {
                    self.consumer.pause(std::slice::from_ref(tp));
                }
                !is_read
            });
        }
        Ok(())
    }

    /// Returns the state of a record of that poll, or `None` if it is committed or not part of a transaction.
    pub(super) fn of(&self, record: &ConsumerRecord<'_>) -> Option<Uncommitted> {
        self.batch_of(record).map(|(_, outcome)| outcome)
    }

    /// Returns the end offset and the state of the uncommitted batch that contains the record.
    fn batch_of(&self, record: &ConsumerRecord<'_>) -> Option<(i64, Uncommitted)> {
        let (partition, offset) = (record.partition, record.record.offset);
        let (_, (offsets, outcome)) =
            self.uncommitted.range((partition, offset.saturating_add(1))..=(partition, i64::MAX)).next()?;
        offsets.contains(&offset).then_some((offsets.end, *outcome))
    }
}

/// Waits briefly for the transactions that are open now. Returns the offsets that they still hide from a `read_committed`
/// consumer, in each partition that has one.
pub(super) async fn unstable_offsets(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<Vec<(TopicPartition, Range<i64>)>, String> {
    let latest: Vec<_> = partitions.iter().map(|tp| (tp.clone(), OffsetSpec::Latest)).collect();
    let list =
        async |isolation| cluster.list_offsets(&latest, isolation).await.map_err(|error| error.to_string());
    // In this order, records that arrive in between are not taken for hidden ones.
    let high = list(Isolation::ReadUncommitted).await?;
    let start = Instant::now();
    loop {
        let stable = list(Isolation::ReadCommitted).await?;
        let hidden = stable.into_iter().filter_map(|(tp, stable)| {
            let offsets = stable.ok()?.offset..high.get(&tp)?.as_ref().ok()?.offset;
            (!offsets.is_empty()).then_some((tp, offsets))
        });
        let hidden: Vec<_> = hidden.collect();
        if hidden.is_empty() || start.elapsed() > OPEN_TRANSACTION_WAIT {
            return Ok(hidden);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
