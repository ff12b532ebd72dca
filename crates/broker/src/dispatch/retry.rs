//! Runs the handlers that read partitions without changing them, so that they never keep a network thread waiting for a disk.

use std::time::Instant;

use super::Call;
use crate::reply::{CloseReason, Outcome};
use crate::storage::nonblocking::{MAX_WAIT, Retry};

/// Runs an idempotent handler in [nonblocking attempts](Retry) until one succeeds. After [`MAX_WAIT`], a partition
/// behind a stuck disk gets KAFKA_STORAGE_ERROR, so that the client learns the results of the others.
pub(super) fn until_unblocked(
    call: &Call<'_>,
    handler: fn(&Call<'_>, &mut Retry) -> Result<Outcome, CloseReason>,
) -> Result<Outcome, CloseReason> {
    let mut retry = Retry::default();
    let outcome = retry.attempt(|retry| handler(call, retry));
    if !retry.is_blocked() {
        return outcome;
    }
    let (owned, started) = (call.to_owned_call(), Instant::now());
    Ok(Outcome::Delayed(Box::pin(async move {
        let outcome = loop {
            retry.wait().await;
            let outcome = retry.attempt(|retry| handler(&owned.call(), retry));
            if !retry.is_blocked() || (!retry.is_cold() && started.elapsed() >= MAX_WAIT) {
                break outcome?;
            }
        };
        outcome.reply(Err(CloseReason::Other("the request produced no response"))).await
    })))
}
