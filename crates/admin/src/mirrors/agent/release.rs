//! Decides on a release, records it, and carries it out. It never contacts the source.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_client::{Cluster, TopicPartition};
use ottla_import::importer::Event;
use ottla_import::mirror::release::{ReleasePlan, check_groups, next_topics};
use ottla_import::mirror::{Reports, copies, releasable};
use ottla_import::{PartitionId, Phase, Point, TopicChange, TopicPoint};
use tokio::time::{Instant, interval_at, sleep, timeout};
use tracing::{info, warn};

use super::journal::Journal;
use super::{BROKER_ACLS, Session, with_remedy};
use crate::import::Destination;
use crate::mirrors::definition::{ReleaseOptions, ReleaseRequest, Selection};
use crate::mirrors::groups;
use crate::mirrors::logs::epoch_ends;
use crate::mirrors::plan::{self, Planned, Planner};
use crate::mirrors::records::{Release, State};
use crate::{Admin, Error, Result};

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
        let name = &self.definition.name;
        let admin = Admin::new(&journal.log.cluster);
        let Planned { scope, reports, plan } = match self.plan_release(journal, &admin, request).await? {
            Ok(planned) => planned,
            Err(why) => {
                warn!("[Mirror {name}] refused to release the topics: {why}");
                journal.status.refusal = Some((request.id.clone(), why.to_string()));
                return journal.write().await.map(|()| None);
            }
        };
        let mut release = Release {
            time_ms: now_ms(),
            request: ReleaseRequest { is_partial: scope.is_partial(), ..request.clone() },
            last_epochs: last_epochs(&admin.cluster, &plan.at.point, &reports).await,
            at: plan.at,
            ..Release::default()
        };
        if let Some(offset) = journal.status.released_offset.take() {
            release.include(journal.log.record(offset).await?);
        }
        journal.status.state = State::Stopping;
        journal.status.problem = None;
        journal.write_release(&release).await?;
        let (topics, removed) = (plan.topics.len(), plan.topics.iter().map(|it| it.removed).sum::<i64>());
        info!(
            "[Mirror {name}] releasing {topics} topics, and removing {removed} copied records after the point"
        );
        for group in &plan.rewound_groups {
            warn!(
                "[Mirror {name}] the release moves the group {group} backwards, to its offsets at the source"
            );
        }
        for (topic, why) in &scope.offline {
            warn!("[Mirror {name}] topic {topic} stays read-only: {why}");
        }
        Ok(Some(release))
    }

    /// Returns an error if a request has failed, and the inner one if the release is refused.
    async fn plan_release(
        &self,
        journal: &Journal<'_>,
        admin: &Admin,
        request: &ReleaseRequest,
    ) -> Result<Result<Planned>> {
        let status = &journal.status;
        let selection = Selection::of(request);
        let filter = selection.filter().unwrap_or_default();
        if let Some(problem) = status.topic_problem(&|name| request.is_promotion && filter.matches(name)) {
            return Ok(Err(Error::failed(problem)));
        }
        let destination = Destination::connect(&admin.cluster).await?;
        let recorded = journal.point().await?;
        let topics = releasable(self.local_topics(&destination, status.topics.keys()).await?, &self.owner);
        let planner = Planner { admin, destination: &destination, status, recorded: recorded.as_ref() };
        let planned = planner.plan(topics, &selection, request.options.latest).await?;
        let prepare = async {
            let planned = planned?;
            if let Some((_, why)) = planned.scope.offline.first_key_value().filter(|_| request.is_promotion) {
                return Err(Error::failed(format!(
                    "{why}\n    next: start its brokers, or leave it out with --exclude"
                )));
            }
            self.prepare_groups(admin, &planned.plan, request.options).await?;
            let mut shares = planned
                .plan
                .at
                .point
                .clamp(&recorded.as_ref().map(|it| it.point.shares.clone()).unwrap_or_default());
            shares.retain(|group, _| !planned.plan.active_groups.contains(group));
            match admin.set_share_offsets(&shares).await {
                Err(why) if request.options.skip_active_groups => {
                    warn!("[Mirror {}] {why}", self.definition.name)
                }
                set => set.map_err(|why| {
                    Error::failed(format!("{why}\n    next: correct that, or add --skip-active-groups"))
                })?,
            }
            Ok(planned)
        };
        Ok(prepare.await)
    }

    /// Checks the groups, and lowers the offsets of the destination's own.
    async fn prepare_groups(&self, admin: &Admin, plan: &ReleasePlan, options: ReleaseOptions) -> Result<()> {
        check_groups(&plan.active_groups, options)?;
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
        Ok(())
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
            let topics = releasable(topics, &self.owner);
            let offline = plan::offline(&Admin::new(&cluster), &topics).await?;
            let (copies, mut point) = next_topics(&journal.status, release, topics, &offline)?;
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
                destination.importer().add_topic(&name, copy.id, state, copy.partitions);
            }
            destination.importer().release(&point).map_err(|why| Error::failed(why.to_string()))?;
            drive(&mut destination, journal).await?;
            self.await_metadata(&destination, &point).await?;
        }
        journal.status.finish(release);
        journal.write().await?;
        match release.request.is_partial {
            true => {
                info!("[Mirror {}] the selected topics are writable, and it goes on", self.definition.name)
            }
            false => info!("[Mirror {}] has stopped, and its topics are writable", self.definition.name),
        }
        Ok(())
    }

    /// Waits until this broker shows the topics as ordinary ones.
    async fn await_metadata(&self, destination: &Destination, point: &Point) -> Result<()> {
        for _ in 0..100 {
            let copies =
                copies(plan::topics(destination, |name| point.topics.contains_key(name)).await?, &self.owner);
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
