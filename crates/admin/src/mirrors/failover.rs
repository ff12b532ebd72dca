//! Asks a mirror's agent to release the topics, and waits for that.

use std::time::Duration;

use ottla_import::{ImportState, Phase, STATE_KEY};
use tokio::time::{sleep, timeout};

use super::definition::{ReleaseOptions, ReleaseRequest, Target, owner};
use super::plan::{self, FailoverPlan, Topics};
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

impl Release {
    /// Names a released topic that a later promotion or failback has made read-only again.
    pub(super) fn superseded(&self, topics: &Topics) -> Option<String> {
        self.at.copies.keys().find_map(|name| {
            let state = topics.get(name)?.state.as_ref().filter(|state| state.phase < Phase::Copying)?;
            Some(format!("topic {name} is {} for {}", state.phase, state.owner))
        })
    }
}

impl Admin {
    /// Returns what a failover would do now, or `None` if the release has begun already. It does not contact the source.
    pub async fn plan_failover(&self, name: &str, options: ReleaseOptions) -> Result<Option<FailoverPlan>> {
        let (mirror, owner) = (self.mirror(name).await?, owner(name));
        let status = mirror.status().await?;
        if status.release_offset.is_some() {
            return Ok(None);
        }
        let (recorded, destination) =
            (mirror.point(&status).await?, Destination::connect(&self.cluster).await?);
        let copies = plan::releasable(destination.topics().await?, &owner);
        let reports = plan::inspect(&destination, &copies, &owner).await?;
        match FailoverPlan::new(&status, recorded.as_ref(), &copies, &reports, options.latest) {
            Ok(mut plan) => {
                let target = mirror.definition.target().cloned().unwrap_or_default();
                let is_incomplete = |name: &&String| {
                    target.offsets_pending
                        || recorded.as_ref().is_none_or(|it| {
                            !it.copies.contains_key(*name) && status.topics.contains_key(*name)
                        })
                };
                plan.incomplete = target.recopied.iter().filter(is_incomplete).cloned().collect();
                plan.find_groups(self, &destination).await.map(|()| Some(plan))
            }
            Err(_) if mirror.status().await?.release_offset.is_some() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Releases the mirror's topics without the source, and returns their names once they are writable. If a release has begun
    /// already, it waits for that one.
    pub async fn failover(
        &self,
        name: &str,
        options: ReleaseOptions,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<Vec<String>> {
        let release = self
            .release_mirror(&self.mirror(name).await?, ReleaseRequest::new(options, false), limit, progress)
            .await?;
        Ok(release.at.copies.into_keys().collect())
    }

    pub(super) async fn release_mirror(
        &self,
        mirror: &Mirror,
        request: ReleaseRequest,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<Release> {
        let (name, id) = (&mirror.definition.name, request.id.clone());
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
            Ok((status.state == State::Stopped).then(|| Ok(status.clone())))
        });
        let status = outcome.await.map_err(|why| {
            Error::failed(format!(
                "{why}\n    next: the brokers keep trying; run the command again to wait for them"
            ))
        })??;
        let release = mirror.release(&status).await?;
        let release =
            release.ok_or_else(|| Error::failed(format!("the mirror {name} has no release record")))?;
        if had_stopped
            && let Some(why) = release.superseded(&Destination::connect(&self.cluster).await?.topics().await?)
        {
            return Err(Error::failed(format!(
                "the mirror {name} had stopped already, and another cluster has taken over since: the {why}\n    next: if that \
                 cluster is lost, run ottla mirror unfence with this cluster as both --bootstrap-server and --source; this \
                 cluster has none of the later records"
            )));
        }
        self.remove_source_config(name).await?;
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
