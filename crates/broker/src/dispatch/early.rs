//! Client requests that arrive during startup, while the broker waits for the controller quorum or to be
//! registered and unfenced.
//!
//! Apache Kafka is not listening at that point. Ottla binds its ports first, so that a port conflict is
//! reported immediately. ApiVersions is always answered. Other requests wait briefly, which is enough for
//! most startups. After that the connection is closed, so that the client tries another broker as it would
//! after "connection refused". DescribeCluster has an error message field and returns the reason instead.
//! Requests that followers send wait indefinitely, because a follower has no other broker to try.

use std::time::Duration;

use ottla_protocol::messages::DescribeClusterResponse;
use ottla_protocol::{ApiKey, ErrorCode};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::reply::{Refusal, Reply};
use crate::request::Call;

/// How long a client request waits for startup to finish.
const PATIENCE: Duration = Duration::from_secs(1);

/// Rejects a request that cannot wait for startup to finish.
pub(crate) fn check(call: &Call<'_>) -> Result<(), Refusal> {
    // A Produce request may have no response (acks=0), so it cannot be deferred.
    if call.api() == ApiKey::Produce { Err(Refusal::NotYet) } else { Ok(()) }
}

/// Waits for startup to finish and returns `None`. On timeout, returns an error response for DescribeCluster
/// and closes the connection for other APIs.
pub(crate) async fn wait(call: &Call<'_>) -> Result<Option<Reply>, Refusal> {
    if serves(call.services().life.serving(), patience(call.api())).await {
        return Ok(None);
    }
    if call.api() != ApiKey::DescribeCluster {
        return Err(Refusal::NotYet);
    }
    let obstacles = call.services().observe().obstacles;
    let why = obstacles.into_iter().next().unwrap_or_else(|| Refusal::NotYet.to_string());
    call.reply_to().with(&unavailable(why)).map(Some)
}

fn patience(api: ApiKey) -> Option<Duration> {
    (!matches!(api, ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch)).then_some(PATIENCE)
}

/// Returns whether the broker starts serving within the timeout. Without a timeout, waits until the node
/// shuts down.
async fn serves(mut serving: watch::Receiver<bool>, patience: Option<Duration>) -> bool {
    let there = serving.wait_for(|serves| *serves);
    match patience {
        Some(patience) => timeout(patience, there).await.is_ok_and(|there| there.is_ok()),
        None => there.await.is_ok(),
    }
}

fn unavailable(why: String) -> DescribeClusterResponse {
    DescribeClusterResponse {
        error_code: ErrorCode::BrokerNotAvailable.code(),
        error_message: Some(why),
        controller_id: -1,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clients_wait_a_moment_and_replicas_for_as_long_as_it_takes() {
        assert_eq!(patience(ApiKey::Metadata), Some(PATIENCE));
        assert_eq!(patience(ApiKey::Fetch), None, "a follower has no other broker to try");
        let serving = watch::Sender::new(false);
        assert!(!serves(serving.subscribe(), Some(Duration::from_millis(1))).await, "the wait times out");
        let (replica, client) =
            (serves(serving.subscribe(), None), serves(serving.subscribe(), Some(PATIENCE * 60)));
        serving.send_replace(true);
        assert!(client.await && replica.await);
    }

    #[test]
    fn the_reason_is_in_the_answer() {
        let answer = unavailable("Waiting for controller quorum".to_owned());
        assert_eq!(answer.error_code, ErrorCode::BrokerNotAvailable.code());
        assert_eq!(answer.error_message.as_deref(), Some("Waiting for controller quorum"));
    }
}
