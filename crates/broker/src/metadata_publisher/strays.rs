//! Deals with the logs on disk that this broker has not opened and is not assigned. Each is deleted if the metadata
//! [records that decision](crate::metadata::deletions), and is otherwise kept as a stray.

use std::sync::{Arc, mpsc};

use ottla_log::{DirKind, LogIdentity, PartitionDir, RemovalReason};
use ottla_metadata::Image;
use tracing::error;
use uuid::Uuid;

use super::{DirQueues, LocalLogs};
use crate::storage::dirs::{Dir, UNASSIGNED};

impl LocalLogs {
    /// Resolves the logs and future logs that are left once the broker has joined the cluster.
    pub(crate) fn resolve_strays(&self) {
        // A directory's queue also opens its logs, so none of these is being opened.
        let (is_running, ended) = mpsc::channel::<()>();
        for dir in self.replicas.dirs() {
            let (logs, own, is_running) = (self.clone(), dir.clone(), is_running.clone());
            dir.io().changes.run(move || {
                logs.resolve_all(&own);
                drop(is_running);
            });
        }
        drop(is_running);
        let _ = ended.recv();
        self.replicas.brokers().deletions.started();
        // If a partition has future logs in several directories, keep only one.
        self.movers.discard_cancelled(&self.replicas);
    }

    /// Resolves the logs of the offline replicas among `removed`, which `image` no longer assigns to this broker.
    pub(super) fn remove_offline(
        &self,
        queues: &DirQueues,
        image: &Arc<Image>,
        removed: &[(Arc<str>, Uuid, i32, bool)],
    ) {
        let (table, mut found) = (self.replicas.partitions(), Vec::new());
        for (topic, id, index, _) in removed.iter().filter(|(_, id, index, _)| table.is_offline(*id, *index))
        {
            table.remove(*id, *index);
            let dirs = self.replicas.dirs().iter().enumerate().filter(|(_, dir)| dir.holds(topic, *index));
            found.extend(dirs.map(|(at, _)| (at, (*id, *index), PartitionDir::current(&**topic, *index))));
        }
        let (logs, image) = (self.clone(), image.clone());
        queues.run_in(found, move |dir, names| {
            names.iter().for_each(|name| logs.resolve(&logs.replicas.dirs()[dir], name, &image));
        });
    }

    fn resolve_all(&self, dir: &Dir) {
        let image = self.replicas.image();
        // An offline replica keeps its files where they are, and must find them if it is opened again.
        let is_unused = |name: &PartitionDir| {
            let topic_id = image.topics.id_of(&name.topic);
            !topic_id.is_some_and(|id| self.replicas.partitions().is_offline(id, name.partition))
        };
        for name in dir.strays().into_iter().chain(dir.found_copies()).filter(is_unused) {
            if name.kind == DirKind::Current
                || dir.take_copy(&name.topic.as_str().into(), name.partition).is_some()
            {
                self.resolve(dir, &name, &image);
            }
        }
        dir.forget_closed();
    }

    fn resolve(&self, dir: &Dir, name: &PartitionDir, image: &Image) {
        let (replicas, index) = (&self.replicas, name.partition);
        let identity = LogIdentity::read(dir.log(), name).unwrap_or_default();
        let is_empty =
            || dir.log().disk().list(&dir.log().partition_path(name)).is_ok_and(|it| it.is_empty());
        let is_open = identity.topic_id.is_some_and(|id| replicas.partitions().by_id(id, index).is_some());
        let decision = |id| {
            replicas.brokers().deletions.decision(
                image,
                replicas.node_id(),
                (id, index),
                identity.latest_epoch,
            )
        };
        let alarms = &replicas.brokers().alarms;
        let resolved = match identity.topic_id.and_then(decision) {
            Some(reason) => dir.delete_unopened(name, reason),
            None if is_empty() => dir.delete_unopened(name, RemovalReason::Empty),
            None if is_open && name.kind != DirKind::Current => {
                dir.delete_unopened(name, RemovalReason::MoveAbandoned)
            }
            None if is_open => dir.set_aside(name, "another log directory has the current log", alarms),
            None => dir.set_aside(name, UNASSIGNED, alarms),
        };
        if let Err(error) = resolved {
            error!("failed to remove the unassigned log {name} from {}: {error}", dir.path().display());
        }
    }
}
