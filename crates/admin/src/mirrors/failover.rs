//! Asks a mirror's agent to release the topics, and waits for that.

use std::time::Duration;

use ottla_import::mirror::releasable;
use ottla_import::{ImportState, Phase, STATE_KEY};
use tokio::time::{sleep, timeout};

use super::definition::{ReleaseOptions, ReleaseRequest, Selection, Target, owner};
use super::plan::{self, FailoverPlan, Planned, Planner};
use super::records::{RecordedPoint, Release, State, Status};
use super::{Mirror, POLL_INTERVAL, Progress};
use crate::import::Destination;
use crate::{Admin, Error, Result};

/// How long a broker has to learn that the topics are writable.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

impl Mirror {
    pub(super) async fn point(&self, status: &Status) -> Result<Option<RecordedPoint>> {
        let Some(offset) = status.point_offset else { return Ok(None) };
        self.log.record(offset).await.map(Some)
    }

    pub(super) async fn release(&self, status: &Status) -> Result<Option<Release>> {
        let Some(offset) = status.release_offset else { return Ok(None) };
        self.log.record(offset).await.map(Some)
    }
}

impl Admin {
    /// Returns what a failover would do now, or `None` if the release has begun already. It does not contact the source.
    pub async fn plan_failover(&self, name: &str, options: ReleaseOptions) -> Result<Option<FailoverPlan>> {
        self.plan_failover_of(name, &Selection::default(), options).await
    }

    /// Like [`Admin::plan_failover`], for some of the topics.
    pub async fn plan_failover_of(
        &self,
        name: &str,
        selection: &Selection,
        options: ReleaseOptions,
    ) -> Result<Option<FailoverPlan>> {
        let mirror = self.mirror(name).await?;
        let status = mirror.status().await?;
        let Some(planned) = self.plan_release(&mirror, &status, selection, options).await? else {
            return Ok(None);
        };
        let target = mirror.definition.target().cloned().unwrap_or_default();
        let recorded = if target.recopied.is_empty() { None } else { mirror.point(&status).await? };
        let is_in_no_point = |name: &String| {
            recorded
                .as_ref()
                .is_none_or(|it| !it.copies.contains_key(name) && status.topics.contains_key(name))
        };
        let mut plan = FailoverPlan::new(&status, planned);
        plan.incomplete = target.recopied;
        plan.incomplete.retain(|name| {
            !plan.remaining.contains(name) && (target.offsets_pending || is_in_no_point(name))
        });
        Ok(Some(plan))
    }

    /// Returns `None` if a release has begun already.
    pub(super) async fn plan_release(
        &self,
        mirror: &Mirror,
        status: &Status,
        selection: &Selection,
        options: ReleaseOptions,
    ) -> Result<Option<Planned>> {
        if status.release_offset.is_some() {
            return Ok(None);
        }
        let owner = owner(&mirror.definition.name);
        let recorded = mirror.point(status).await?;
        let destination = Destination::connect(&self.cluster).await?;
        let topics = plan::topics(&destination, |name| status.topics.contains_key(name)).await?;
        let planner = Planner { admin: self, destination: &destination, status, recorded: recorded.as_ref() };
        match planner.plan(releasable(topics, &owner), selection, options.latest).await? {
            Err(_) if mirror.status().await?.release_offset.is_some() => Ok(None),
            planned => planned.map(Some),
        }
    }

    /// Releases the mirror's topics without the source, and returns their names once they are writable. If a release has begun
    /// already, it waits for that one. A copy that is offline stays read-only, and the mirror keeps it for a later failover.
    pub async fn failover(
        &self,
        name: &str,
        options: ReleaseOptions,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<Vec<String>> {
        self.failover_of(name, &Selection::default(), options, limit, progress).await
    }

    /// Like [`Admin::failover`], for some of the topics. The mirror goes on with the others.
    pub async fn failover_of(
        &self,
        name: &str,
        selection: &Selection,
        options: ReleaseOptions,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<Vec<String>> {
        let filter = selection.filter()?;
        let request = selection.request(options, false);
        let mirror = self.mirror(name).await?;
        let status = mirror.status().await?;
        if status.release_offset.is_none() {
            plan::check_complete(&status, options)?;
        }
        let release = self.release_mirror(&mirror, request, limit, progress).await?;
        Ok(release.at.copies.into_keys().filter(|name| filter.matches(name)).collect())
    }

    /// Returns the record of the release, which includes the earlier partial ones.
    pub(super) async fn release_mirror(
        &self,
        mirror: &Mirror,
        request: ReleaseRequest,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<Release> {
        let name = &mirror.definition.name;
        let id = request.id.clone();
        let had_stopped = mirror.status().await?.state == State::Stopped;
        if !had_stopped {
            self.set_target(name, &Target { release: Some(request), ..mirror.definition.target()?.clone() })
                .await?;
        }
        let mut shown = None;
        let outcome = mirror.wait(limit, "released its topics", |status| {
            if let Some((_, why)) = status.refusal.as_ref().filter(|(refused, _)| *refused == id) {
                return Ok(Some(Err(Error::failed(format!("nothing was released: {why}")))));
            } else if status.state == State::Stopping && status.problem.is_some() && shown != status.problem {
                shown = status.problem.clone();
                progress(shown.as_deref().unwrap_or_default());
            }
            let is_done = status.state == State::Stopped || status.finished.as_ref() == Some(&id);
            Ok(is_done.then(|| Ok(status.clone())))
        });
        let status = outcome.await.map_err(|why| {
            Error::failed(format!(
                "{why}\n    next: the brokers keep trying; run the command again to wait for them"
            ))
        })??;
        let offset = status.release_offset.or(status.released_offset);
        let offset =
            offset.ok_or_else(|| Error::failed(format!("the mirror {name} has no release record")))?;
        let release: Release = mirror.log.record(offset).await?;
        if had_stopped
            && let Some(why) = release.superseded(&Destination::connect(&self.cluster).await?.topics().await?)
        {
            return Err(Error::failed(format!(
                "the mirror {name} had stopped already, and another cluster has taken over since: the {why}\n    next: if that \
                 cluster is lost, run ottla mirror unfence with this cluster as both --bootstrap-server and --source; this \
                 cluster has none of the later records"
            )));
        }
        if status.state == State::Stopped {
            self.remove_source_config(name).await?;
        }
        for node in self.cluster.nodes() {
            let _ = timeout(METADATA_TIMEOUT, self.await_writable(node.id, &release)).await;
        }
        Ok(release)
    }

    /// Waits until the broker no longer shows the topics as being released.
    async fn await_writable(&self, node: i32, release: &Release) -> Result<()> {
        let (admin, names) = (self.clone().configs_on(node), release.at.copies.keys());
        // A broker that is down learns it before it serves again.
        self.cluster.connection(node).await?;
        loop {
            let topics =
                admin.describe_topic_configs(names.clone().cloned().collect(), Some(&[STATE_KEY])).await?;
            let mut states = topics
                .into_iter()
                .flat_map(|(_, configs)| configs.unwrap_or_default())
                .filter_map(|it| it.value);
            if !states.any(|text| text.parse::<ImportState>().is_ok_and(|state| state.phase > Phase::Copying))
            {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
