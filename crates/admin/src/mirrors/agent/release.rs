//! Decides on a release, records it, and carries it out. It never contacts the source.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_base::uuid_text;
use ottla_client::{Cluster, TopicPartition};
use ottla_import::importer::Event;
use ottla_import::{PartitionId, PartitionPoint, Phase, Point, TopicChange, TopicPoint};
use tokio::time::{Instant, interval_at, sleep, timeout};
use tracing::{info, warn};

use super::journal::Journal;
use super::{BROKER_ACLS, Session, with_remedy};
use crate::import::Destination;
use crate::mirrors::definition::{ReleaseOptions, ReleaseRequest};
use crate::mirrors::groups;
use crate::mirrors::logs::epoch_ends;
use crate::mirrors::plan::{self, FailoverPlan, Reports, Topics};
use crate::mirrors::records::{Release, State};
use crate::{Admin, Error, Result};

/// How long `--latest` waits for the last appends to commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a release waits for exact leader epochs. A failback can do with later ones.
const EPOCH_TIMEOUT: Duration = Duration::from_secs(2);
/// A release that has had an obstacle for this many seconds begins again, with current metadata and groups.
const MAX_STALLED_SECONDS: u32 = 15;

impl Session<'_> {
    /// Records either the release, and returns it, or the reason for its refusal.
    pub(super) async fn decide(
        &self,
        journal: &mut Journal<'_>,
        request: &ReleaseRequest,
    ) -> Result<Option<Release>> {
        let (cluster, options) = (journal.log.cluster.clone(), request.options);
        let destination = Destination::connect(&cluster).await?;
        let recorded = journal.point().await?;
        let copies = plan::releasable(
            self.local_topics(&destination, journal.status.topics.keys()).await?,
            &self.owner,
        );
        let until = Instant::now() + COMMIT_TIMEOUT;
        let reports = loop {
            let reports = plan::inspect(&destination, &copies, &self.owner).await?;
            if !options.latest
                || reports.values().all(|it| it.high_watermark >= it.end_offset)
                || Instant::now() > until
            {
                break reports;
            }
            sleep(Duration::from_millis(50)).await;
        };
        let mut plan = match journal.status.topic_problem().filter(|_| request.is_promotion) {
            Some(problem) => Err(Error::failed(problem)),
            None => FailoverPlan::new(&journal.status, recorded.as_ref(), &copies, &reports, options.latest),
        };
        let admin = Admin::new(&cluster);
        if let Ok(plan) = &mut plan {
            plan.find_groups(&admin, &destination).await?;
        }
        let prepared = async { self.prepare_groups(&admin, plan?, options).await };
        let at = match prepared.await {
            Ok(plan) => plan.at,
            Err(why) => {
                warn!("[Mirror {}] refused to release the topics: {why}", self.definition.name);
                journal.status.refusal = Some((request.id.clone(), why.to_string()));
                return journal.write().await.map(|()| None);
            }
        };
        let last_epochs = last_epochs(&cluster, &at.point, &reports).await;
        let release = Release { time_ms: now_ms(), request: request.clone(), at, last_epochs };
        (journal.status.state, journal.status.problem) = (State::Stopping, None);
        journal.write_release(&release).await?;
        let removed = reports.iter().filter_map(|(id, report)| {
            Some((report.end_offset - release.at.point.partition(&id.topic, id.index)?.end_offset).max(0))
        });
        let (name, topics, removed) = (&self.definition.name, copies.len(), removed.sum::<i64>());
        info!(
            "[Mirror {name}] releasing {topics} topics, and removing {removed} copied records after the point"
        );
        Ok(Some(release))
    }

    /// Checks the groups, and lowers the offsets of the destination's own.
    async fn prepare_groups(
        &self,
        admin: &Admin,
        plan: FailoverPlan,
        options: ReleaseOptions,
    ) -> Result<FailoverPlan> {
        plan.check_groups(options)?;
        match groups::commit(admin, &plan.lowered).await {
            Ok(()) => {}
            Err(why) if options.skip_active_groups => {
                warn!("[Mirror {}] {why}; it will skip records unless you reset it", self.definition.name);
            }
            Err(why) => {
                return Err(Error::failed(format!(
                    "{why}\n    next: reset that group yourself, or add --skip-active-groups to leave its offsets as they are"
                )));
            }
        }
        Ok(plan)
    }

    /// Releases the topics that are still read-only, at the recorded point.
    pub(super) async fn finish(&self, journal: &mut Journal<'_>, release: &Release) -> Result<()> {
        let cluster = self.connect().await?;
        let requested = self.definition.target().ok().and_then(|target| target.release.as_ref());
        let skips_groups =
            requested.into_iter().chain([&release.request]).any(|it| it.options.skip_active_groups);
        loop {
            let mut destination = Destination::connect(&cluster).await?;
            let topics = self.local_topics(&destination, release.at.copies.keys()).await?;
            // A topic whose creation was in flight is released afterwards, because the others may be steps ahead.
            let (recorded, mut late): (Topics, Topics) = plan::releasable(topics, &self.owner)
                .into_iter()
                .partition(|(name, copy)| release.at.copies.get(name) == Some(&uuid_text::encode(&copy.id)));
            // Those are released empty, so one that the mirror has not created stays read-only instead.
            late.retain(|_, copy| !journal.status.may_predate(&uuid_text::encode(&copy.id)));
            let (copies, mut point) = if recorded.is_empty() {
                (late, Point::default())
            } else {
                (recorded, release.at.point.clone())
            };
            if copies.is_empty() {
                break;
            }
            if skips_groups {
                for group in destination.active_groups(&point).await? {
                    point.groups.remove(&group);
                }
            }
            for (name, copy) in copies {
                let Some(mut state) = copy.state else { continue };
                if state.phase == Phase::Truncating {
                    let copying = state.in_phase(Phase::Copying);
                    let change = TopicChange::new(copy.id, Some(state), Some(copying.clone()));
                    destination.change_topic(&name, &change).await?;
                    state = copying;
                }
                let source_id = uuid_text::encode(&state.source_topic_id);
                let cut = point
                    .topics
                    .entry(name.clone())
                    .or_insert_with(|| TopicPoint::new(source_id, Vec::new()));
                if cut.partitions.len() > copy.partitions as usize {
                    return Err(Error::failed(format!(
                        "a broker does not list all partitions of {name} yet"
                    )));
                }
                cut.partitions.resize(copy.partitions as usize, PartitionPoint::new(0, 0));
                destination.importer().add_topic(&name, copy.id, state, copy.partitions);
            }
            destination.importer().release(&point).map_err(|why| Error::failed(why.to_string()))?;
            drive(&mut destination, journal).await?;
            self.await_metadata(&destination, &point).await?;
        }
        (journal.status.state, journal.status.problem) = (State::Stopped, None);
        journal.status.topics.retain(|name, _| release.at.copies.contains_key(name));
        journal.write().await?;
        info!("[Mirror {}] has stopped, and its topics are writable", self.definition.name);
        Ok(())
    }

    /// Waits until this broker shows the topics as ordinary ones.
    async fn await_metadata(&self, destination: &Destination, point: &Point) -> Result<()> {
        for _ in 0..100 {
            let copies = plan::copies(destination.topics().await?, &self.owner);
            if !copies.keys().any(|name| point.topics.contains_key(name)) {
                return Ok(());
            }
            sleep(Duration::from_millis(50)).await;
        }
        Err(Error::failed("the release has not reached this broker's metadata".to_owned()))
    }

    pub(super) async fn remove_secrets(&self, cluster: &Cluster) -> Result<()> {
        if self.definition.source_config.is_none() {
            return Ok(());
        }
        Admin::new(cluster).remove_source_config(&self.definition.name).await
    }
}

/// Runs the importer's release to its end, and records its obstacles.
async fn drive(destination: &mut Destination, journal: &mut Journal<'_>) -> Result<()> {
    let second = Duration::from_secs(1);
    let (mut ticks, mut stalled) = (interval_at(Instant::now() + second, second), 0);
    loop {
        tokio::select! {
            event = destination.next() => match event {
                Some(Event::Released) => return Ok(()),
                Some(Event::Failed(why)) => return Err(Error::failed(why)),
                _ => {}
            },
            _ = ticks.tick() => {
                journal.status.problem = destination.importer().obstacle().map(|why| with_remedy(&why, BROKER_ACLS));
                stalled = if journal.status.problem.is_some() { stalled + 1 } else { 0 };
                if let Some(why) = journal.status.problem.clone().filter(|_| stalled >= MAX_STALLED_SECONDS) {
                    return Err(Error::failed(why));
                }
                journal.write().await?;
            }
        }
    }
}

/// Finds the leader epoch of the last batch before each cut, by going back from the log's last one.
async fn last_epochs(
    cluster: &Cluster,
    point: &Point,
    reports: &Reports,
) -> BTreeMap<String, Vec<Option<i32>>> {
    let cut = |at: &TopicPartition| point.partition(&at.topic, at.partition).map_or(0, |it| it.end_offset);
    let (mut epochs, mut earlier) = (BTreeMap::new(), BTreeMap::new());
    for (PartitionId { topic, index }, report) in reports {
        let at = TopicPartition::new(topic.clone(), *index);
        let Some(epoch) = report.last_epoch.filter(|_| cut(&at) > report.log_start) else { continue };
        if epoch > 0 && cut(&at) < report.end_offset {
            earlier.insert(at.clone(), epoch - 1);
        }
        epochs.insert(at, epoch);
    }
    let walk = async {
        while !earlier.is_empty()
            && let Ok(mut ends) = epoch_ends(cluster, &earlier).await
        {
            ends.retain(|at, (epoch, end)| {
                *end >= cut(at) && earlier.get(at).is_some_and(|asked| *epoch <= *asked)
            });
            epochs.extend(ends.iter().map(|(at, (epoch, _))| (at.clone(), *epoch)));
            earlier = ends
                .into_iter()
                .filter(|(_, (epoch, _))| *epoch > 0)
                .map(|(at, (epoch, _))| (at, epoch - 1))
                .collect();
        }
    };
    let _ = timeout(EPOCH_TIMEOUT, walk).await;
    let of_topic = |(name, topic): (&String, &TopicPoint)| {
        let epoch = |index| epochs.get(&TopicPartition::new(name.as_str(), index)).copied();
        (name.clone(), (0..topic.partitions.len() as i32).map(epoch).collect())
    };
    point.topics.iter().map(of_topic).collect()
}
