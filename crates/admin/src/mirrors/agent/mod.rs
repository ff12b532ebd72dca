//! Runs a mirror, in the broker that leads its topic.
//!
//! The agent works in sessions. Each one begins by reading the last records and appending to them, and keeps nothing of the
//! previous one, so a failure, a new definition and a new broker are all handled alike.

mod access;
mod copy;
mod journal;
mod offsets;
mod release;

use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ottla_client::{Cluster, Properties, Security};
use ottla_import::STATE_KEY;
use ottla_import::mirror::Topics;
use ottla_status::recovery::MirrorStatus;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::warn;
use uuid::Uuid;

use super::definition::{Definition, owner};
use super::plan;
use super::records::{State, describe};
use crate::import::Destination;
use crate::{Error, Result};
use journal::Journal;

/// The longest time between two status records.
const HEARTBEAT: Duration = Duration::from_secs(5);
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// A session that has lasted this long resets the backoff.
const STABLE: Duration = Duration::from_secs(60);
/// An agent that has not run for this long may have a successor.
const MAX_STALL: Duration = Duration::from_secs(4);

/// The remedy for a denied request to the destination.
pub(super) const BROKER_ACLS: &str = "make the brokers' principal a super user, or allow it Alter, Describe, DescribeConfigs and \
    ClusterAction on the cluster, All on the mirrored topics and on the topics with the prefix __ottla_mirror., and Read and \
    AlterConfigs on the groups";

/// The broker that runs an agent.
pub trait Host {
    /// Returns its ID.
    fn broker_id(&self) -> i32;

    /// Returns the address of its inter-broker listener, and its credentials for that.
    fn listener(&self) -> (String, Security);

    /// Returns the settings with which a connection to the source is made.
    fn outbound(&self, security: Security) -> Security;

    /// Returns the files and URLs that a source's properties may name.
    fn allowed_locations(&self) -> Vec<String>;

    /// Returns the ID of a topic in its metadata.
    fn topic_id(&self, name: &str) -> Option<Uuid>;

    /// Returns a topic's own settings in its metadata.
    fn topic_settings(&self, name: &str) -> Option<Arc<BTreeMap<String, String>>>;

    /// Marks a batch so that it is appended only if the log ends at `end_offset`.
    fn make_conditional(&self, batch: &mut [u8], end_offset: i64);

    /// Takes the latest status, for the metrics.
    fn report(&self, status: MirrorStatus);

    /// Counts batches that were read from the source.
    fn count_bytes(&self, bytes: usize);
}

/// Runs the mirror whose topic has the ID `topic_id`, until the future is dropped.
pub async fn run(host: &dyn Host, topic_id: Uuid, mut definitions: watch::Receiver<Definition>) {
    let (mut failure, mut backoff) = (None, Duration::ZERO);
    loop {
        let definition = definitions.borrow_and_update().clone();
        let latest = definitions.clone();
        let session =
            Session { host, topic_id, owner: owner(&definition.name), definition: &definition, latest };
        let began = Instant::now();
        let work = async {
            let result = unless_stalled(MAX_STALL, session.run(failure.clone(), backoff)).await;
            sleep(backoff.clamp(FIRST_BACKOFF, Duration::from_secs(1))).await;
            result
        };
        let result = tokio::select! {
            result = work => result,
            changed = definitions.wait_for(|new| !new.is_same_work(&definition)) => match changed {
                Ok(_) => Ok(()),
                Err(_) => return,
            },
        };
        let Err(error) = result else {
            (failure, backoff) = (None, Duration::ZERO);
            continue;
        };
        let why = with_remedy(&error, BROKER_ACLS);
        let is_first = began.elapsed() > STABLE;
        if is_first || failure.as_ref() != Some(&why) {
            warn!("[Mirror {}] {why}; trying again", definition.name);
        }
        failure = Some(why);
        backoff = if is_first { FIRST_BACKOFF } else { (backoff * 2).clamp(FIRST_BACKOFF, MAX_BACKOFF) };
    }
}

/// Ends a session whose thread has not run for `limit`, before it takes another step. A group coordinator cannot tell a deposed
/// agent from its successor, so a session that woke up after a failover would set the groups' offsets back.
async fn unless_stalled(limit: Duration, session: impl Future<Output = Result<()>>) -> Result<()> {
    let (mut session, mut ticks, mut ran_at) = (pin!(session), interval(limit / 4), Instant::now());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    poll_fn(|cx| {
        if std::mem::replace(&mut ran_at, Instant::now()).elapsed() > limit {
            return Poll::Ready(Ok(()));
        }
        while ticks.poll_tick(cx).is_ready() {}
        session.as_mut().poll(cx)
    })
    .await
}

/// Returns the error's message, with the ACLs if it is about authorization and does not name them yet.
fn with_remedy(error: &dyn std::fmt::Display, acls: &str) -> String {
    let why = error.to_string();
    let lower = why.to_lowercase();
    if lower.contains("authoriz") && !lower.contains("allow ") { format!("{why}; {acls}") } else { why }
}

struct Session<'a> {
    host: &'a dyn Host,
    topic_id: Uuid,
    owner: String,
    definition: &'a Definition,
    /// Has the current throttle.
    latest: watch::Receiver<Definition>,
}

impl Session<'_> {
    /// Records the previous session's failure, and waits for `backoff`. Returns `Ok` if a new session must begin.
    async fn run(&self, failure: Option<String>, backoff: Duration) -> Result<()> {
        let cluster = self.connect().await?;
        let mut journal = Journal::open(self, &cluster).await?;
        if journal.status.state == State::Stopped {
            self.host.report(describe(&journal.status, self.definition));
            self.remove_secrets(&cluster).await?;
            cluster.close();
            return pending().await;
        }
        journal.status.state = match &failure {
            _ if journal.status.release_offset.is_some() => State::Stopping,
            Some(_) => State::Failed,
            None if self.definition.target().is_ok_and(|target| target.paused) => State::Paused,
            None => State::Starting,
        };
        journal.status.problem = failure;
        // Once this is appended, the records that were read are known to be the last ones.
        journal.write().await?;
        sleep(if journal.status.release_offset.is_some() { Duration::ZERO } else { backoff }).await;

        if let Some(offset) = journal.status.release_offset {
            let release = journal.log.record(offset).await?;
            return self.finish(&mut journal, &release).await;
        }
        let target = self.definition.target()?;
        if let Some(request) = journal.status.open_request(target.release.as_ref())
            && let Some(release) = self.decide(&mut journal, request).await?
        {
            return self.finish(&mut journal, &release).await;
        }
        if !target.paused {
            return copy::run(self, journal).await;
        }
        (journal.status.state, journal.status.problem) = (State::Paused, None);
        loop {
            journal.write().await?;
            sleep(HEARTBEAT).await;
        }
    }

    /// Connects to this cluster. The responses of a connection are ordered, so work that must not wait connects again.
    async fn connect(&self) -> Result<Cluster> {
        let (address, security) = self.host.listener();
        let properties = Properties::new()
            .with("client.id", &format!("ottla-mirror-{}", self.definition.name))
            .with("request.timeout.ms", "15000")
            .with("default.api.timeout.ms", "20000");
        Ok(Cluster::connect_secured(&address, &properties, security).await?)
    }

    /// Describes this cluster's topics. Fails if one of `known` is read-only and is not listed, as for a missing ACL.
    async fn local_topics(
        &self,
        destination: &Destination,
        mut known: impl Iterator<Item = &String>,
    ) -> Result<Topics> {
        // The settings of another topic may not be readable, which does not matter.
        let is_imported =
            |name: &str| self.host.topic_settings(name).is_some_and(|own| own.contains_key(STATE_KEY));
        let topics = plan::topics(destination, is_imported).await?;
        match known.find(|name| !topics.contains_key(*name) && is_imported(name)) {
            Some(name) => Err(Error::failed(format!(
                "the topic {name} is not listed, perhaps for lack of authorization"
            ))),
            None => Ok(topics),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_session_takes_no_step_after_a_stall() {
        let session = |stall| async move {
            std::thread::sleep(stall);
            sleep(Duration::from_millis(1)).await;
            Err(Error::failed("it went on".to_owned()))
        };
        let short = Duration::from_millis(20);
        assert!(unless_stalled(short, session(short * 2)).await.is_ok());
        assert!(unless_stalled(STABLE, session(short)).await.is_err());
    }
}
