//! Periodic removal of expired delegation tokens by the active controller.

use std::sync::Arc;
use std::time::Duration;

use super::ControllerHost;
use crate::lifecycle::clock::wall_ms;

/// The timeout for committing one sweep.
const TIMEOUT_MS: i32 = 30_000;

/// Removes expired tokens every `every_ms` while this node is the active controller.
pub(crate) async fn run(host: Arc<ControllerHost>, every_ms: u64) {
    loop {
        tokio::time::sleep(Duration::from_millis(every_ms)).await;
        while host.is_active() {
            let now_ms = wall_ms();
            let sweep =
                host.committed(TIMEOUT_MS, move |cx| cx.controller.view().sweep_delegation_tokens(now_ms));
            if !sweep.await.is_ok_and(|(is_full, _)| is_full) {
                break;
            }
        }
    }
}
