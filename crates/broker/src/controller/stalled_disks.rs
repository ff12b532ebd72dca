//! Reacts to stalled log directories: reports this broker's and moves their leaderships, and shrinks the ISRs of
//! followers whose directory another broker has reported.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::Image;
use tracing::{error, info};

use super::ControllerHost;
use crate::partition::ReplicaManager;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a follower in a cordoned directory may lack records without fetching them.
const FOLLOWER_GRACE_MS: i64 = 2_000;

/// Checks the directories until the node stops. Calls `on_tick` at the start, and then once a second.
pub(crate) async fn watch(controller: Arc<ControllerHost>, on_tick: impl Fn()) {
    let replicas = &controller.replicas;
    let mut were_stalled = vec![false; replicas.dirs().len()];
    loop {
        on_tick();
        tokio::time::sleep(CHECK_INTERVAL).await;
        for (dir, was_stalled) in replicas.dirs().iter().zip(&mut were_stalled) {
            let (path, is_stalled) = (dir.path().display(), dir.is_stalled());
            match (std::mem::replace(was_stalled, is_stalled), is_stalled) {
                (false, true) => error!(
                    "log directory {path} is stalled: a read, write or fsync is taking longer than ottla.disk.stall.ms \
                     allows; leaderships move to other in-sync replicas where possible; check the disk (dmesg, iostat)"
                ),
                (true, false) => info!("log directory {path} is responding again"),
                _ => {}
            }
        }
        if were_stalled.contains(&true) {
            controller.report_unwritable_dirs();
        }
        shrink_stalled_followers(replicas, &replicas.image());
    }
}

/// A broker reports a stalled directory as cordoned. A follower there that has also stopped fetching would keep
/// `acks=all` producers waiting for `replica.lag.time.max.ms`, so it leaves the ISR now.
fn shrink_stalled_followers(replicas: &ReplicaManager, image: &Image) {
    let since_ms = replicas.brokers().now_ms() - FOLLOWER_GRACE_MS;
    for broker in image.brokers.values().filter(|broker| broker.id != replicas.node_id()) {
        let Some(cordoned) = broker.cordoned.as_ref().filter(|dirs| !dirs.is_empty()) else { continue };
        for partition in replicas.partitions().all() {
            let known =
                image.topics.by_id(partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
            let led =
                known.filter(|known| known.leader == replicas.node_id() && known.isr.contains(&broker.id));
            if led.and_then(|led| led.directory(broker.id)).is_some_and(|dir| cordoned.contains(&dir)) {
                partition.follower_stalled(broker.id, since_ms);
            }
        }
    }
}
