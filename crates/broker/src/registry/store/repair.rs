//! Writes the repairs that the records of other writers need, before compaction makes their harm permanent.

use std::sync::Arc;
use std::time::Duration;

use ottla_registry::consistency::Failure;
use tracing::{info, warn};

use super::SchemaStore;
use super::driver::NAME;
use crate::lifecycle::supervise::Supervised;

/// The pause between two attempts. It doubles for as long as repairs are left.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Runs until the copy is invalid.
pub(super) async fn run(store: Arc<SchemaStore>) {
    let _supervised = Supervised::new(store.replicas.lifecycle(), NAME);
    let name = &store.settings.topic;
    loop {
        store.has_changed.notified().await;
        let (mut pause, mut has_warned) = (MIN_PAUSE, false);
        loop {
            tokio::time::sleep(pause).await;
            match attempt(&store).await {
                Ok(false) => break,
                Ok(true) => info!("repaired records of another writer in {name}"),
                Err(_) if store.halt.get().is_some() => return,
                Err(_) if has_warned => {}
                Err(failure) => {
                    has_warned = true;
                    warn!("failed to repair records of another writer in {name}, and will retry: {failure}");
                }
            }
            pause = MAX_PAUSE.min(pause * 2);
        }
    }
}

/// Returns whether repairs were needed.
async fn attempt(store: &Arc<SchemaStore>) -> Result<bool, Failure> {
    if store.decide(None).await?.proposal.is_none() {
        return Ok(false);
    }
    // A copy that is behind may not have read their repair yet.
    store.barrier(false).await?;
    if store.decide(None).await?.proposal.is_none() {
        return Ok(false);
    }
    store.decide_and_write(None).await.map(|_| true)
}
