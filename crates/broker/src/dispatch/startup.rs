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

use crate::reply::{CloseReason, Reply};
use crate::request::Call;

/// How long a client request waits for startup to finish.
const STARTUP_WAIT: Duration = Duration::from_secs(1);

/// Rejects a request that cannot wait for startup to finish.
pub(crate) fn check(call: &Call<'_>) -> Result<(), CloseReason> {
    // A Produce request may have no response (acks=0), so it cannot be deferred.
    if call.api() == ApiKey::Produce { Err(CloseReason::Starting) } else { Ok(()) }
}

/// Waits for startup to finish and returns `None`. On timeout, returns an error response for DescribeCluster
/// and closes the connection for other APIs.
pub(crate) async fn wait(call: &Call<'_>) -> Result<Option<Reply>, CloseReason> {
    if is_serving(call.services().lifecycle.serving(), startup_wait(call.api())).await {
        return Ok(None);
    }
    if call.api() != ApiKey::DescribeCluster {
        return Err(CloseReason::Starting);
    }
    let obstacles = call.services().status().obstacles;
    let reason = obstacles.into_iter().next().unwrap_or_else(|| CloseReason::Starting.to_string());
    call.reply_to().with(&unavailable(reason)).map(Some)
}

fn startup_wait(api: ApiKey) -> Option<Duration> {
    (!matches!(api, ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch))
        .then_some(STARTUP_WAIT)
}

/// Returns whether the broker starts serving within the timeout. Without a timeout, waits until the node
/// shuts down.
async fn is_serving(mut serving: watch::Receiver<bool>, limit: Option<Duration>) -> bool {
    let ready = serving.wait_for(|is_serving| *is_serving);
    match limit {
        Some(limit) => timeout(limit, ready).await.is_ok_and(|ready| ready.is_ok()),
        None => ready.await.is_ok(),
    }
}

fn unavailable(reason: String) -> DescribeClusterResponse {
    DescribeClusterResponse {
        error_code: ErrorCode::BrokerNotAvailable.code(),
        error_message: Some(reason),
        controller_id: -1,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clients_wait_briefly_and_followers_indefinitely() {
        assert_eq!(startup_wait(ApiKey::Metadata), Some(STARTUP_WAIT));
        assert_eq!(startup_wait(ApiKey::Fetch), None, "a follower has no other broker to try");
        let serving = watch::Sender::new(false);
        assert!(!is_serving(serving.subscribe(), Some(Duration::from_millis(1))).await, "the wait times out");
        let (replica, client) =
            (is_serving(serving.subscribe(), None), is_serving(serving.subscribe(), Some(STARTUP_WAIT * 60)));
        serving.send_replace(true);
        assert!(client.await && replica.await);
    }

    #[test]
    fn describe_cluster_reports_the_reason() {
        let response = unavailable("Waiting for controller quorum".to_owned());
        assert_eq!(response.error_code, ErrorCode::BrokerNotAvailable.code());
        assert_eq!(response.error_message.as_deref(), Some("Waiting for controller quorum"));
    }
}
