//! The requests and files of a failback.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use ottla_base::clock::now_ms;
use ottla_client::{Cluster, Isolation, OffsetSpec};
use ottla_import::command::{Report, Request};
use ottla_import::mirror::failback::{Cleanup, Clusters, OffsetQuery, Side, Tail};
use ottla_import::mirror::{Group, Offsets, Reports, Topics};
use ottla_import::{PartitionId, TopicChange};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{Failback, STEP_TIMEOUT};
use crate::import::Destination;
use crate::mirrors::definition::Target;
use crate::mirrors::groups::{self, partition_id, topic_partition};
use crate::mirrors::logs::{self, Log, Preferred};
use crate::mirrors::records::State;
use crate::mirrors::{POLL_INTERVAL, Progress, tail};
use crate::progress::Countdown;
use crate::{Admin, Error, ErrorCode, Result};

const FETCH_BYTES: i32 = 8 << 20;

/// One run of the command.
pub(super) struct Run<'a, 'p> {
    failback: &'a Failback,
    primary: Destination,
    /// The directory of `--save-tail`.
    dir: &'a Path,
    limit: Duration,
    progress: Progress<'p>,
    countdown: Countdown,
    began: Instant,
}

impl<'a, 'p> Run<'a, 'p> {
    pub(super) async fn new(
        failback: &'a Failback,
        dir: &'a Path,
        limit: Duration,
        progress: Progress<'p>,
    ) -> Result<Run<'a, 'p>> {
        let primary = Destination::connect(&failback.primary).await?;
        Ok(Run {
            failback,
            primary,
            dir,
            limit,
            progress,
            countdown: Countdown::default(),
            began: Instant::now(),
        })
    }

    fn cluster(&self, side: Side) -> &'a Cluster {
        match side {
            Side::Old => &self.failback.old.cluster,
            Side::Primary => &self.failback.primary,
        }
    }

    fn destination(&self, side: Side) -> &Destination {
        match side {
            Side::Old => &self.failback.destination,
            Side::Primary => &self.primary,
        }
    }

    fn log(&self, side: Side, id: &PartitionId, topic_id: Uuid) -> Log {
        Log { cluster: self.cluster(side).clone(), at: topic_partition(id), topic_id }
    }
}

impl Clusters for Run<'_, '_> {
    type Error = Error;

    fn now_ms(&self) -> i64 {
        self.began.elapsed().as_millis() as i64
    }

    fn wall_ms(&self) -> i64 {
        now_ms()
    }

    async fn pause(&mut self) {
        sleep(POLL_INTERVAL).await;
    }

    fn report(&mut self, step: &str) {
        (self.progress)(step);
    }

    fn report_rest(&mut self, step: &str, offsets: i64) {
        if let Some(time_left) =
            self.countdown.observe(step, offsets.unsigned_abs(), Instant::now().into_std())
        {
            self.report(&format!("{step}: {offsets} offsets to go{time_left}"));
        }
    }

    async fn topics(&mut self, side: Side) -> Result<Topics> {
        let id = self.cluster(side).cluster_id();
        let topics = self.destination(side).topics().await;
        topics.map_err(|why| Error::failed(format!("failed to read the topics of the cluster {id}: {why}")))
    }

    async fn cleanups(&mut self, side: Side, names: Vec<String>) -> Result<BTreeMap<String, Cleanup>> {
        let admin = Admin::new(self.cluster(side));
        let described = admin.describe_topic_configs(names.clone(), Some(&Cleanup::KEYS)).await?;
        let mut described: BTreeMap<_, _> = described.into_iter().collect();
        let mut found = BTreeMap::new();
        for name in names {
            let entries = described.remove(&name).transpose()?.unwrap_or_default();
            let get = |key: &str| entries.iter().find(|it| it.name == key)?.value.as_deref();
            let cleanup = Cleanup::parse(&get).ok_or_else(|| {
                Error::failed(format!(
                    "the cluster {} has not reported {} of {name}\n    next: check them with kafka-configs --describe --all",
                    admin.cluster.cluster_id(),
                    Cleanup::KEYS.join(", ")
                ))
            })?;
            found.insert(name, cleanup);
        }
        Ok(found)
    }

    async fn change_topic(&mut self, name: &str, change: &TopicChange) -> Result<()> {
        self.failback.destination.change_topic(name, change).await
    }

    async fn delete_topic(&mut self, topic_id: Uuid) -> Result<()> {
        match self.failback.old.delete_topic_by_id(topic_id).await {
            Err(why) if why.is(ErrorCode::UnknownTopicId) => Ok(()),
            result => result,
        }
    }

    async fn ask_leaders(&mut self, side: Side, requests: Vec<(PartitionId, Request)>) -> Result<Reports> {
        self.destination(side).ask_leaders(requests).await
    }

    async fn ask_replicas(
        &mut self,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<BTreeMap<PartitionId, Vec<Report>>> {
        self.failback.destination.ask_replicas(requests).await
    }

    async fn list_offsets(
        &mut self,
        side: Side,
        queries: Vec<(PartitionId, OffsetQuery)>,
    ) -> Result<Offsets> {
        let needs_stable = queries.iter().any(|(_, query)| *query == OffsetQuery::Stable);
        let isolation = if needs_stable { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let spec = |query: &OffsetQuery| match query {
            OffsetQuery::Start => OffsetSpec::Earliest,
            OffsetQuery::Stable => OffsetSpec::Latest,
            OffsetQuery::Since(time_ms) => OffsetSpec::Timestamp(*time_ms),
        };
        let wanted: Vec<_> = queries.iter().map(|(id, query)| (topic_partition(id), spec(query))).collect();
        let cluster = self.cluster(side);
        let found = logs::retried(|| logs::list_offsets(cluster, wanted.clone(), isolation)).await?;
        Ok(found.iter().map(|(at, offset)| (partition_id(at), *offset)).collect())
    }

    async fn epoch_ends(
        &mut self,
        side: Side,
        epochs: &BTreeMap<PartitionId, i32>,
    ) -> Result<BTreeMap<PartitionId, (i32, i64)>> {
        let epochs = epochs.iter().map(|(id, epoch)| (topic_partition(id), *epoch)).collect();
        let ends = logs::epoch_ends(self.cluster(side), &epochs).await?;
        Ok(ends.iter().map(|(at, end)| (partition_id(at), *end)).collect())
    }

    async fn aborted_across(
        &mut self,
        id: &PartitionId,
        topic_id: Uuid,
        offset: i64,
    ) -> Result<BTreeMap<i64, i64>> {
        self.log(Side::Primary, id, topic_id).aborted_across(offset).await
    }

    async fn fetch_uploaded(
        &mut self,
        id: &PartitionId,
        topic_id: Uuid,
        offset: i64,
    ) -> Result<(Bytes, i64)> {
        self.log(Side::Old, id, topic_id).fetch_from(Preferred::Uploaded, offset, FETCH_BYTES).await
    }

    async fn has_only_markers(&mut self, id: &PartitionId, topic_id: Uuid, offsets: Range<i64>) -> bool {
        self.log(Side::Old, id, topic_id).has_only_markers(offsets.start, offsets.end).await
    }

    async fn groups(&mut self) -> Result<Vec<Group>> {
        let old = &self.failback.old;
        groups::all(old, &old.topic_index().await?).await
    }

    async fn commit(&mut self, groups: &[Group]) -> Result<()> {
        groups::commit(&self.failback.old, groups).await
    }

    async fn save(&mut self, id: &PartitionId, topic_id: Uuid, tail: &Tail) -> Result<Vec<PathBuf>> {
        let log = self.log(Side::Old, id, topic_id);
        let step = format!("saving {id} below {}", self.dir.display());
        tail::save(&log, tail, self.dir, |left| self.report_rest(&step, left)).await
    }

    async fn hold_mirror(&mut self, has_topics: bool) -> Result<()> {
        let Failback { name, old, reverse, existing, steps, .. } = self.failback;
        match existing {
            Some((_, true)) if has_topics => return old.pause_mirror(name, self.limit).await,
            Some((_, true)) => return Ok(()),
            Some((earlier, false)) => self.delete_topic(earlier.log.topic_id).await?,
            None => {}
        }
        old.create_mirror_topic(name, reverse, Some(steps.release.time_ms), false).await
    }

    async fn record_deletions(&mut self, names: Vec<&str>, groups: &[Group]) -> Result<()> {
        let offsets = self.failback.saved_offsets(self.dir);
        names.iter().try_for_each(|name| offsets.save(name, groups))?;
        let mut target = self.failback.reverse_mirror(STEP_TIMEOUT).await?.unreleased_target().await?;
        target.paused = true;
        target.offsets_pending = true;
        target.add_recopied(names);
        self.failback.store_target(&target).await
    }

    async fn start_mirror(&mut self) -> Result<()> {
        let Failback { name, old, reverse, .. } = self.failback;
        let mirror = self.failback.reverse_mirror(self.limit).await?;
        old.resume_mirror(name, reverse.throttle, Some(&reverse.properties)).await?;
        let is_running = |state| (state == State::Mirroring).then_some(());
        mirror.wait(self.limit, "begun to copy", |status| Ok(is_running(status.state))).await?;
        self.failback.saved_offsets(self.dir).restore(old, self.limit).await?;
        let mirror = old.mirror(name).await?;
        if !mirror.definition.target()?.offsets_pending {
            return Ok(());
        }
        let target = mirror.unreleased_target().await?;
        self.failback.store_target(&Target { paused: false, offsets_pending: false, ..target }).await
    }
}
