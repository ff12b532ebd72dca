//! Writes another cluster's batches into an Ottla cluster: the requests of an [`Importer`], for a restore or a mirror.
//!
//! | Module | Job |
//! |---|---|
//! | `driver` | runs the importer's actions concurrently, and returns each result to it |
//! | `routes`, `produce`, `outbox` | the partitions' leaders, the Produce requests that carry commands, and each broker's queues |
//! | `changes`, `offsets` | the requests to the controller and to the group coordinators |
//! | `plan`, `describe`, `prepare` | adapts, describes and creates topics |
//! | `ask` | commands outside an importer, as for a promotion or a failback |

mod ask;
mod changes;
mod describe;
mod driver;
mod offsets;
mod outbox;
mod plan;
mod prepare;
mod produce;
mod routes;
mod shares;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ottla_client::Cluster;
use ottla_import::command::{Report, Request};
use ottla_import::importer::{Event, Failure};
use ottla_import::{GroupOffsets, Importer, PartitionId, Point, TopicChange};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::capture::SourceTopic;
use crate::links::{self, Attempt, Brokers, join_all};
use crate::{Admin, ConfigResourceType, Error, Result};
use driver::Driver;
use offsets::Committer;
pub use ottla_import::DestinationTopic;
pub(crate) use plan::is_local;

/// The supported feature of the nodes that can import.
const FEATURE: &str = "ottla.import";
/// The broker setting that enables tiered storage.
const TIER_KEY: &str = "remote.log.storage.system.enable";
/// How long an operation is repeated, and the delay between its attempts.
const RETRY_FOR: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a periodic commit of offsets is repeated. The next one follows anyway.
const SYNC_FOR: Duration = Duration::from_secs(3);

/// How a topic of the source is created in the destination.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicPlan {
    /// The ID of the source's topic.
    pub source_topic_id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The source's replication factor, or the number of brokers if that is lower.
    pub replication_factor: i16,
    /// The settings.
    pub configs: BTreeMap<String, String>,
    /// A sentence for each setting that was changed or left out, because the destination cannot have it.
    pub notes: Vec<String>,
}

/// The deadline of an operation's attempts.
struct Retries(Instant);

impl Retries {
    fn new(within: Duration) -> Retries {
        Retries(Instant::now() + within)
    }

    /// Waits for the next attempt, or returns the failure if there is none.
    async fn after(&self, failure: Failure) -> Result<()> {
        if !matches!(failure, Failure::Retriable(_)) || Instant::now() >= self.0 {
            return Err(links::error(failure));
        }
        sleep(RETRY_DELAY).await;
        Ok(())
    }
}

/// An Ottla cluster that imports topics. The principal needs ALTER on the cluster.
pub struct Destination {
    cluster: Cluster,
    /// The number of registered brokers. One that is down for a moment must not lower a replication factor.
    brokers: usize,
    has_tier: bool,
    /// A broker's retention settings. It is empty if they are unknown.
    defaults: BTreeMap<String, String>,
    driver: Driver,
    synced: Committer,
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Destination").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

/// Fails if a broker cannot import, or none responds. The controller also checks those that are down.
async fn check_brokers(cluster: &Cluster) -> Attempt<()> {
    async fn can_import(link: &mut links::Link) -> Attempt<(i32, bool)> {
        let connection = link.connection().await?;
        let features = &connection.versions().answer.supported_features;
        Ok((
            link.id(),
            features.iter().any(|it| it.name == FEATURE && it.min_version <= 1 && 1 <= it.max_version),
        ))
    }
    let mut brokers = Brokers::new(cluster);
    let calls: Vec<_> = brokers.links().map(can_import).collect();
    let results = join_all(calls).await;
    if let Some((id, _)) = results.iter().flatten().find(|(_, can)| !can) {
        return Err(Failure::Fatal(format!(
            "broker {id} of the destination cannot import topics: it is an Apache Kafka broker, or an earlier release of \
             Ottla. Run this release of Ottla on every node"
        )));
    }
    results.into_iter().reduce(Attempt::or).transpose().map(drop)
}

impl Destination {
    /// Fails if a node of the cluster cannot import, such as an Apache Kafka node.
    pub async fn connect(cluster: &Cluster) -> Result<Destination> {
        let listed = cluster.describe_listed(false).await?.brokers;
        check_brokers(cluster).await.map_err(links::error)?;
        let (mut has_tier, mut defaults) = (true, BTreeMap::new());
        let keys = [&[TIER_KEY][..], &plan::DEFAULT_KEYS].concat();
        for broker in listed.iter().filter(|broker| !broker.is_fenced) {
            let (admin, name) = (Admin::new(cluster), broker.broker_id.to_string());
            let described = admin.describe_configs(ConfigResourceType::Broker, &name, Some(&keys));
            match tokio::time::timeout(Duration::from_secs(2), described).await {
                Ok(Ok(entries)) => {
                    defaults.extend(entries.into_iter().filter_map(|it| Some((it.name, it.value?))));
                    has_tier = defaults.remove(TIER_KEY).is_some_and(|value| value == "true");
                }
                // If it is unknown, a tiered topic keeps its settings, and CreateTopics decides.
                Ok(Err(error)) if error.rejection().is_some() => {}
                Ok(Err(_)) | Err(_) => continue,
            }
            break;
        }
        Ok(Destination {
            cluster: cluster.clone(),
            brokers: listed.len(),
            has_tier,
            defaults,
            driver: Driver::new(cluster),
            synced: Committer::new(cluster, Some(ottla_import::Phase::Copying)),
        })
    }

    /// Describes all topics. Fails if an import state is invalid or cannot be read. A broker responds, so the latest changes may
    /// be missing.
    pub async fn topics(&self) -> Result<BTreeMap<String, DestinationTopic>> {
        self.each_topic().await?.into_iter().map(|(name, topic)| Ok((name, topic?))).collect()
    }

    /// Like [`Destination::topics`], with an error for each topic whose import state is invalid or may not be read.
    pub async fn each_topic(&self) -> Result<BTreeMap<String, Result<DestinationTopic>>> {
        let (mut brokers, retries) = (Brokers::new(&self.cluster), Retries::new(RETRY_FOR));
        loop {
            match describe::all(&mut brokers).await {
                Ok(topics) => {
                    return Ok(topics
                        .into_iter()
                        .map(|(name, it)| (name, it.map_err(links::error)))
                        .collect());
                }
                Err(failure) => retries.after(failure).await?,
            }
        }
    }

    /// Adapts a topic to this cluster: its number of brokers, the settings that it knows, its default retention, and whether it
    /// has tiered storage.
    pub fn plan(&self, topic: &SourceTopic) -> TopicPlan {
        let mut plan = plan::plan(topic, self.brokers.max(self.driver.live_brokers()), self.has_tier);
        plan::keep_records(&mut plan, &self.defaults);
        plan
    }

    /// Like [`Destination::plan`], but inherits no default retention, because that may change while a mirror runs.
    pub(crate) fn plan_mirrored(&self, topic: &SourceTopic) -> TopicPlan {
        let mut plan = self.plan(topic);
        let notes = std::mem::take(&mut plan.notes);
        plan::keep_records(&mut plan, &BTreeMap::new());
        TopicPlan { notes, ..plan }
    }

    /// Creates the topics in the phase `Copying`, or gives those that `owner` is copying from the same source topic the plan's
    /// partitions and settings. Adds them to the importer. Any other existing topic is an error, and is not changed.
    ///
    /// An importer keeps a topic's first ID, so a topic that was deleted here needs a new `Destination`.
    pub async fn prepare(
        &mut self,
        owner: &str,
        topics: &BTreeMap<String, TopicPlan>,
    ) -> BTreeMap<String, Result<()>> {
        let mut results = BTreeMap::new();
        for (name, result) in prepare::prepare(&self.cluster, owner, topics).await {
            let result = result
                .map(|(id, state)| self.importer().add_topic(&name, id, state, topics[&name].partitions));
            results.insert(name, result.map_err(links::error));
        }
        results
    }

    /// Returns the state machine. Its requests are sent by [`Destination::next`].
    pub fn importer(&mut self) -> &mut Importer {
        &mut self.driver.importer
    }

    /// Sends the importer's requests. Returns its next event, or `None` after any response. It is cancel safe, and stays pending
    /// while there is nothing to do. Requests in flight continue between calls.
    pub async fn next(&mut self) -> Option<Event> {
        self.driver.next().await
    }

    /// Returns the groups of the point that have members here, or whose coordinator is offline. Their offsets cannot be set, so a
    /// release would wait for them.
    pub async fn active_groups(&self, point: &Point) -> Result<Vec<String>> {
        let retries = Retries::new(RETRY_FOR);
        loop {
            match offsets::active(&self.cluster, &point.groups).await {
                Ok(groups) => return Ok(groups),
                Err(failure) => retries.after(failure).await?,
            }
        }
    }

    /// Commits the point's offsets for the groups without members, and returns the others. Unchanged offsets may be skipped.
    pub async fn sync_offsets(&mut self, point: &Point) -> Result<Vec<String>> {
        let retries = Retries::new(SYNC_FOR);
        loop {
            match self.synced.commit(&point.groups).await {
                Ok(active) => return Ok(active),
                Err(failure) => retries.after(failure).await?,
            }
        }
    }

    /// Reads the offsets that the groups have here, in the same partitions. A group that cannot be read is missing from the
    /// result, which then has an error too.
    pub async fn committed_offsets(&mut self, groups: &GroupOffsets) -> (GroupOffsets, Option<Error>) {
        let retries = Retries::new(SYNC_FOR);
        loop {
            let (found, failure) = self.synced.fetch(groups).await;
            let Some(failure) = failure else { return (found, None) };
            if let Err(error) = retries.after(failure).await {
                return (found, Some(error));
            }
        }
    }

    /// Commits offsets in ordinary topics for the groups without members, and returns the other groups.
    pub async fn commit_offsets(&self, groups: &GroupOffsets) -> Result<Vec<String>> {
        let (mut committer, retries) = (Committer::new(&self.cluster, None), Retries::new(RETRY_FOR));
        loop {
            match committer.commit(groups).await {
                Ok(active) => return Ok(active),
                Err(failure) => retries.after(failure).await?,
            }
        }
    }

    /// Sends requests to their partitions' leaders, with retries. The caller repeats one whose verdict is not final.
    pub async fn ask_leaders(
        &self,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<BTreeMap<PartitionId, Report>> {
        let mut reports = BTreeMap::new();
        let all = ask::ask(&self.cluster, requests, ask::Target::Leader).await?;
        reports.extend(all.into_iter().filter_map(|(id, mut reports)| Some((id, reports.pop()?))));
        Ok(reports)
    }

    /// Sends requests to every replica of their partitions, with retries. Fails if a replica does not respond.
    pub async fn ask_replicas(
        &self,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<BTreeMap<PartitionId, Vec<Report>>> {
        ask::ask(&self.cluster, requests, ask::Target::Replicas).await
    }

    /// Changes a topic's import state, with retries.
    pub async fn change_topic(&self, name: &str, change: &TopicChange) -> Result<()> {
        let (mut brokers, retries) = (Brokers::new(&self.cluster), Retries::new(RETRY_FOR));
        let changes = [(name.into(), change.clone())];
        loop {
            match changes::send(&mut brokers, &changes).await.pop() {
                Some(Ok(())) => return Ok(()),
                Some(Err(failure)) => retries.after(failure).await?,
                None => return Err(Error::failed(format!("failed to change {name}: there is no result"))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::Capture;

    /// A mirror runs them in a task of a broker.
    #[expect(dead_code, reason = "it only needs to compile")]
    fn futures_are_send(it: &mut Destination, capture: &mut Capture, point: &Point, change: &TopicChange) {
        fn check(_: impl Future + Send) {}
        check(capture.next());
        check(Destination::connect(&it.cluster));
        check(it.topics());
        check(it.prepare("", &BTreeMap::new()));
        check(it.next());
        check(it.active_groups(point));
        check(it.sync_offsets(point));
        check(it.ask_leaders(Vec::new()));
        check(it.ask_replicas(Vec::new()));
        check(it.change_topic("", change));
    }
}
