//! Closes a connection's share sessions when the connection closes.

use std::fmt;
use std::sync::Arc;

use ottla_share::SessionOwner;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::SharePartitionManager;

/// The share sessions opened on one connection.
#[derive(Default)]
pub(crate) struct ShareConnection {
    opened: Mutex<Option<Opened>>,
}

struct Opened {
    manager: Arc<SharePartitionManager>,
    number: u64,
    owners: Vec<SessionOwner>,
}

impl ShareConnection {
    /// Records that `owner` uses a session on this connection, and returns the connection's id.
    pub(super) fn opens(&self, manager: &Arc<SharePartitionManager>, owner: &SessionOwner) -> u64 {
        let mut opened = self.opened.lock();
        let opened = opened.get_or_insert_with(|| Opened {
            manager: manager.clone(),
            number: manager.next_connection(),
            owners: Vec::new(),
        });
        if !opened.owners.contains(owner) {
            manager.retain_with_session(&mut opened.owners);
            opened.owners.push(owner.clone());
        }
        opened.number
    }
}

impl Drop for ShareConnection {
    fn drop(&mut self) {
        let Some(Opened { manager, number, owners }) = self.opened.get_mut().take() else { return };
        if Handle::try_current().is_err() {
            // The node is stopping. The partitions' next leaders will redeliver the records.
            return;
        }
        for owner in owners {
            manager.disconnected(&owner, number);
        }
    }
}

impl fmt::Debug for ShareConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShareConnection")
    }
}
