//! A queue of commands for one broker, and the tasks that send them.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_client::{Cluster, Node, TaskSet};
use ottla_import::PartitionId;
use ottla_import::command::Report;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::produce::{self, Item};
use crate::links::{Attempt, Link};

/// The results of one request. The channel has at most one for each partition, as the importer has one command in flight.
pub(super) type Reports = Vec<(PartitionId, Attempt<Report>)>;

/// A broker handles the requests of a connection in order, so each kind has connections of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Normal,
    /// For partitions whose last command failed or waited in vain for the ISR. They would delay the others again.
    Slow,
    /// For commands that may get lost.
    Notices,
}

struct Queue {
    items: Mutex<(Node, VecDeque<Item>)>,
    has_items: Notify,
}

pub(super) struct Outbox(Arc<Queue>);

impl Outbox {
    /// Starts the senders. They connect when they have a request.
    pub(super) fn new(
        cluster: &Cluster,
        (node, kind): (&Node, Kind),
        tasks: &mut TaskSet<()>,
        results: &mpsc::UnboundedSender<Reports>,
    ) -> Outbox {
        let queue =
            Arc::new(Queue { items: Mutex::new((node.clone(), VecDeque::new())), has_items: Notify::new() });
        for _ in 0..if kind == Kind::Normal { 4 } else { 1 } {
            let results = (kind != Kind::Notices).then(|| results.clone());
            tasks.spawn(send(queue.clone(), Link::new(cluster, node.clone()), results));
        }
        Outbox(queue)
    }

    pub(super) fn push(&self, node: &Node, item: Item) {
        let (known, items) = &mut *self.0.items.lock();
        if known != node {
            *known = node.clone();
        }
        items.push_back(item);
        if items.len() == 1 {
            self.0.has_items.notify_one();
        }
    }

    /// Takes the commands that are not in flight yet.
    pub(super) fn take(&self) -> VecDeque<Item> {
        std::mem::take(&mut self.0.items.lock().1)
    }
}

async fn send(queue: Arc<Queue>, mut link: Link, results: Option<mpsc::UnboundedSender<Reports>>) {
    loop {
        let batch = {
            let (node, items) = &mut *queue.items.lock();
            link.set_node(node);
            let batch = produce::take_batch(items);
            if !items.is_empty() {
                queue.has_items.notify_one();
            }
            batch
        };
        if batch.is_empty() {
            queue.has_items.notified().await;
            continue;
        }
        let reports = produce::send(&mut link, &batch).await;
        if let Some(results) = &results {
            // The receiver is dropped together with this task.
            _ = results.send(batch.into_iter().map(|(id, _)| id).zip(reports).collect());
        }
    }
}
