//! Commits the groups' offsets of the recorded points at the destination.

use ottla_base::clock::now_ms;
use ottla_import::mirror::offsets::OffsetSync;
use ottla_import::{GroupOffsets, Point};
use tokio::time::timeout;
use tracing::warn;

use super::copy::Shared;
use super::{BROKER_ACLS, HEARTBEAT, Session, with_remedy};
use crate::Result;
use crate::import::Destination;

/// `last` has the offsets of the last point of an earlier session.
pub(super) async fn run(session: &Session<'_>, shared: &Shared, last: GroupOffsets) -> Result<()> {
    let mut durable = shared.durable.subscribe();
    let mut destination = Destination::connect(&session.connect().await?).await?;
    let mut sync = OffsetSync::new(&last, now_ms());
    drop(last);
    loop {
        let recorded = durable.borrow_and_update().clone();
        let mut problem = None;
        if let Some(recorded) = recorded {
            match commit(&mut destination, &mut sync, &recorded.point.groups).await {
                Ok(lines) => {
                    lines.iter().for_each(|line| warn!("[Mirror {}] {line}", session.definition.name))
                }
                Err(why) => {
                    problem = Some(with_remedy(&format!("failed to commit offsets: {why}"), BROKER_ACLS))
                }
            }
        }
        shared.offsets.send_replace((problem, sync.warnings()));
        let _ = timeout(HEARTBEAT, durable.changed()).await;
    }
}

/// Returns the lines for the log.
async fn commit(
    destination: &mut Destination,
    sync: &mut OffsetSync,
    groups: &GroupOffsets,
) -> Result<Vec<String>> {
    let mut due = sync.due(groups, now_ms());
    let (current, failure) = destination.committed_offsets(&due).await;
    // One group that cannot be read does not keep the others from their offsets.
    due.retain(|group, _| current.contains_key(group));
    let mut planned = Point::default();
    planned.groups = sync.plan(due, &current);
    let active = destination.sync_offsets(&planned).await?;
    let lines = sync.handle_committed(planned.groups, active, now_ms());
    failure.map_or(Ok(lines), Err)
}
