//! Checks the two clusters of a failback, and runs [`steps::Failback`] against them.

mod clusters;

use std::path::Path;
use std::time::Duration;

use ottla_client::Cluster;
use ottla_import::mirror::failback::{self as steps, FailbackPlan, check_primary};
use tokio::time::{Instant, sleep};

use super::definition::{Target, owner};
use super::records::State;
use super::saved_offsets::SavedOffsets;
use super::{Mirror, NewMirror, POLL_INTERVAL, Progress, tail};
use crate::capture::TopicFilter;
use crate::import::Destination;
use crate::{Admin, Error, ErrorCode, Result, schemas};
use clusters::Run;

/// How long a change of the reverse mirror may take to reach the brokers.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A failback whose clusters have been checked.
pub struct Failback {
    name: String,
    steps: steps::Failback,
    old: Admin,
    destination: Destination,
    primary: Cluster,
    reverse: NewMirror,
    /// The old source's mirror of the same name, and whether it is the reverse mirror.
    existing: Option<(Mirror, bool)>,
}

impl Admin {
    /// Prepares the failback of this cluster, which was the source of the mirror `name` on `primary`. `reverse` says how this
    /// cluster's brokers reach `primary`; the topics are those of the first mirror.
    pub async fn failback(&self, name: &str, primary: &Cluster, mut reverse: NewMirror) -> Result<Failback> {
        let destination = Destination::connect(&self.cluster).await?;
        let forward = Admin::new(primary).find_mirror(name).await?.ok_or_else(|| {
            Error::failed(format!(
                "{} has no mirror {name}\n    next: give the cluster that has taken over as --source, and the old source as \
                 --bootstrap-server",
                reverse.source
            ))
        })?;
        let status = forward.status().await?;
        let Some(release) = forward.release(&status).await?.filter(|_| status.state == State::Stopped) else {
            return Err(Error::failed(format!(
                "the mirror {name} of {} has not released all of its topics\n    next: fail over or promote the rest first, and \
                 give that cluster as --source",
                reverse.source
            )));
        };
        let pinned = status.source_cluster.or(forward.definition.target()?.source_cluster.clone());
        if let Some(pinned) = pinned.filter(|id| *id != self.cluster.cluster_id()) {
            return Err(Error::failed(format!(
                "the mirror {name} has copied the cluster {pinned}, and this is {}",
                self.cluster.cluster_id()
            )));
        }
        let mut existing = None;
        if let Some(mirror) = self.find_mirror(name).await? {
            let status = mirror.status().await?;
            let is_reverse = mirror.definition.target()?.current_at_ms == Some(release.time_ms);
            let is_later = mirror.release(&status).await?.is_some_and(|own| own.time_ms > release.time_ms);
            if status.release_offset.is_some() && (is_reverse || is_later || status.state != State::Stopped) {
                return Err(Error::failed(format!(
                    "this cluster has taken over again since that release\n    next: to mirror it to {}, swap the two addresses",
                    reverse.source
                )));
            } else if status.release_offset.is_none() && !is_reverse {
                return Err(Error::failed(format!(
                    "this cluster has another mirror {name}\n    next: delete it first"
                )));
            }
            existing = Some((mirror, is_reverse));
        }
        let primary_topics = async { Destination::connect(primary).await?.topics().await };
        let primary_topics = primary_topics.await.map_err(|why| {
            Error::failed(format!("failed to read the topics of {}: {why}", reverse.source))
        })?;
        check_primary(&release, &reverse.source, &primary_topics)?;
        reverse.no_acls |= forward.definition.target().is_ok_and(|target| target.no_acls);
        reverse.topics = forward.definition.topics;
        reverse.exclude = forward.definition.exclude;
        reverse.source_cluster_id = Some(primary.cluster_id());
        match self.create_mirror_topic(name, &reverse, None, true).await {
            Err(error) if error.is(ErrorCode::TopicAlreadyExists) => {}
            result => result?,
        }
        let filter = TopicFilter::new(reverse.topics.as_deref(), reverse.exclude.as_deref())?;
        let steps = steps::Failback {
            owner: owner(name),
            primary_address: reverse.source.clone(),
            primary_topics,
            release,
            schemas_topic: schemas::find_topic(&self.cluster)
                .await?
                .unwrap_or(schemas::DEFAULT_TOPIC.to_owned()),
            is_selected: Box::new(move |name| filter.matches(name)),
        };
        let (name, old, primary) = (name.to_owned(), self.clone(), primary.clone());
        Ok(Failback { name, steps, old, destination, primary, reverse, existing })
    }
}

impl Failback {
    /// Compares the two clusters. It changes nothing, but reads the records that the old source would keep.
    pub async fn plan(&self) -> Result<FailbackPlan> {
        self.plan_with(&mut |_| {}).await
    }

    /// Like [`Failback::plan`], and reports how far that reading is.
    pub async fn plan_with(&self, progress: Progress<'_>) -> Result<FailbackPlan> {
        self.steps.plan(&mut Run::new(self, Path::new(""), STEP_TIMEOUT, progress).await?).await
    }

    /// Saves the tails below `dir`, removes them, and returns what it has done once the reverse mirror runs.
    pub async fn run(&self, dir: &Path, limit: Duration, progress: Progress<'_>) -> Result<FailbackPlan> {
        if let Some((mirror, true)) = &self.existing
            && let Target { offsets_pending: true, recopied, .. } = mirror.definition.target()?
        {
            self.saved_offsets(dir).check_saved(recopied)?;
        }
        let mut clusters = Run::new(self, dir, limit, progress).await?;
        self.steps.check(&mut clusters).await?;
        tail::check_dir(dir)?;
        let limit_ms = i64::try_from(limit.as_millis()).unwrap_or(i64::MAX / 2);
        let topics = self.steps.freeze(&mut clusters, limit_ms).await.map_err(|why| {
            Error::failed(format!(
                "{why}\nthis cluster's topics may be frozen now; the same command continues the failback. To give up, run ottla \
                 mirror unfence {} with this cluster as both --bootstrap-server and --source",
                self.name
            ))
        })?;
        self.steps.hand_over(&mut clusters, &topics).await.map_err(|why| {
            Error::failed(format!(
                "{why}\nthis cluster's topics may be read-only now; the same command continues the failback. If {} is lost, \
                 ottla mirror failover {} --latest makes them writable",
                self.reverse.source, self.name
            ))
        })
    }

    fn saved_offsets(&self, dir: &Path) -> SavedOffsets {
        SavedOffsets::new(dir, self.steps.release.time_ms)
    }

    /// Sets the target, and waits until it can be read, because the next command writes the target that it reads.
    async fn store_target(&self, target: &Target) -> Result<()> {
        self.old.set_target(&self.name, target).await?;
        let until = Instant::now() + STEP_TIMEOUT;
        while self.old.mirror(&self.name).await?.definition.target()? != target {
            if Instant::now() > until {
                return Err(Error::failed(format!(
                    "the settings of the mirror {} have not reached the brokers",
                    self.name
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until the old source shows the reverse mirror, and its topic has a leader.
    async fn reverse_mirror(&self, limit: Duration) -> Result<Mirror> {
        let until = Instant::now() + limit;
        let mirror = loop {
            match self.old.mirror(&self.name).await {
                Ok(mirror)
                    if mirror.definition.target()?.current_at_ms == Some(self.steps.release.time_ms) =>
                {
                    break mirror;
                }
                result if Instant::now() > until => break result?,
                _ => sleep(POLL_INTERVAL).await,
            }
        };
        mirror.wait(limit, "started", |_| Ok(Some(()))).await?;
        Ok(mirror)
    }
}
