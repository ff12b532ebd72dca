//! Runs the actions of an [`Importer`] concurrently, and gives it exactly one result for each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Cluster, TaskSet};
use ottla_import::command::{Report, Verdict};
use ottla_import::importer::{Action, Event};
use ottla_import::{GroupOffsets, Importer, PartitionId, TopicChange};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::changes;
use super::offsets::{self, Committer};
use super::outbox::{Kind, Outbox, Reports};
use super::produce::Item;
use super::routes::Routes;
use crate::links::{Attempt, Brokers};

/// The least time between refreshes of the routes.
const REFRESH_PAUSE: Duration = Duration::from_millis(50);
/// The age at which the routes are refreshed if they are in use. Notices have no response that would show a moved replica.
const ROUTES_AGE: Duration = Duration::from_secs(5);

/// The result of a task. It returns the connections that it has borrowed.
enum Done {
    Routes(Brokers, Attempt<Routes>),
    Changes(Brokers, Vec<(Arc<str>, Attempt<()>)>),
    Offsets(Committer, Attempt<()>),
}

pub(super) struct Driver {
    pub(super) importer: Importer,
    cluster: Cluster,
    /// The importer's times count from here, so that a change of the system's clock cannot delay a retry.
    started: Instant,
    routes: Routes,
    refreshed_at: Instant,
    needs_refresh: bool,
    /// The commands that wait for the next refresh to begin, and those that wait for it to end.
    unrouted: Vec<Item>,
    refreshing: Vec<Item>,
    /// The partitions whose next command goes to [`Kind::Slow`].
    slow: BTreeSet<PartitionId>,
    changes: VecDeque<(Arc<str>, TopicChange)>,
    /// These are `None` while a task has them.
    metadata_brokers: Option<Brokers>,
    change_brokers: Option<Brokers>,
    /// The groups that an earlier attempt of the release has committed may have members by now.
    committer: Option<Committer>,
    outboxes: BTreeMap<(i32, Kind), Outbox>,
    senders: TaskSet<()>,
    tasks: TaskSet<Done>,
    reports: (mpsc::UnboundedSender<Reports>, mpsc::UnboundedReceiver<Reports>),
}

/// Returns a task's result, and continues its panic. Returns `None` if the runtime is shutting down.
fn joined<T>(result: Result<T, tokio::task::JoinError>) -> Option<T> {
    result.map_err(|error| error.try_into_panic().map(std::panic::resume_unwind)).ok()
}

impl Driver {
    pub(super) fn new(cluster: &Cluster) -> Driver {
        Driver {
            importer: Importer::new(),
            cluster: cluster.clone(),
            started: Instant::now(),
            routes: Routes::default(),
            refreshed_at: Instant::now().checked_sub(REFRESH_PAUSE).unwrap_or_else(Instant::now),
            needs_refresh: false,
            unrouted: Vec::new(),
            refreshing: Vec::new(),
            slow: BTreeSet::new(),
            changes: VecDeque::new(),
            metadata_brokers: Some(Brokers::new(cluster)),
            change_brokers: Some(Brokers::new(cluster)),
            committer: None,
            outboxes: BTreeMap::new(),
            senders: TaskSet::default(),
            tasks: TaskSet::default(),
            reports: mpsc::unbounded_channel(),
        }
    }

    pub(super) fn live_brokers(&self) -> usize {
        self.routes.nodes.len()
    }

    fn now_ms(&self) -> i64 {
        self.started.elapsed().as_millis() as i64
    }

    pub(super) async fn next(&mut self) -> Option<Event> {
        loop {
            self.dispatch();
            if let Some(event) = self.importer.next_event() {
                return Some(event);
            }
            let deadline =
                self.importer.deadline_ms().map(|ms| self.started + Duration::from_millis(ms.max(0) as u64));
            tokio::select! {
                Some(reports) = self.reports.1.recv() => self.handle_reports(reports),
                Some(done) = self.tasks.join_next() => joined(done).into_iter().for_each(|done| self.handle(done)),
                Some(ended) = self.senders.join_next() => joined(ended).unwrap_or_default(),
                () = sleep_until(deadline.unwrap_or(self.started)), if deadline.is_some() => continue,
            }
            self.dispatch();
            return self.importer.next_event();
        }
    }

    fn dispatch(&mut self) {
        let actions = self.importer.poll(self.now_ms());
        if actions.iter().any(|action| matches!(action, Action::TellReplicas(..))) {
            // The new notices replace those that a slow broker has not received yet.
            let notices = self.outboxes.iter().filter(|((_, kind), _)| *kind == Kind::Notices);
            notices.for_each(|(_, outbox)| drop(outbox.take()));
        }
        self.needs_refresh |= !actions.is_empty()
            && self.metadata_brokers.is_some()
            && self.refreshed_at.elapsed() >= ROUTES_AGE;
        for action in actions {
            match action {
                Action::AskLeader(id, request) => self.route((id, request)),
                Action::TellReplicas(id, request) => {
                    let replicas = self.routes.replicas(&id, request.topic_id).map(<[i32]>::to_vec);
                    self.needs_refresh |= replicas.is_err();
                    for broker in replicas.unwrap_or_default() {
                        self.push(broker, Kind::Notices, (id.clone(), request.clone()));
                    }
                }
                Action::ChangeTopic(name, change) => self.changes.push_back((name, change)),
                Action::CommitOffsets(groups) => self.commit(groups),
            }
        }
        self.send_changes();
        self.refresh();
    }

    /// Queues a command for a live broker.
    fn push(&mut self, broker: i32, kind: Kind, item: Item) {
        let Ok(node) = self.routes.node(broker) else { return };
        let new = || Outbox::new(&self.cluster, (node, kind), &mut self.senders, &self.reports.0);
        self.outboxes.entry((broker, kind)).or_insert_with(new).push(node, item);
    }

    fn leader(&self, (id, request): &Item) -> Attempt<i32> {
        self.routes.leader(id, request.topic_id).map(|node| node.id)
    }

    fn ask(&mut self, leader: i32, item: Item) {
        self.push(leader, if self.slow.contains(&item.0) { Kind::Slow } else { Kind::Normal }, item);
    }

    fn refresh(&mut self) {
        let is_needed = self.needs_refresh || !self.unrouted.is_empty();
        let Some(mut brokers) = self.metadata_brokers.take_if(|_| is_needed) else { return };
        self.needs_refresh = false;
        self.refreshing = std::mem::take(&mut self.unrouted);
        let mut expected = BTreeMap::new();
        for (id, request) in &self.refreshing {
            expected.entry(request.topic_id).or_insert_with(|| id.topic.to_string());
        }
        let not_before = self.refreshed_at + REFRESH_PAUSE;
        self.tasks.spawn(async move {
            sleep_until(not_before).await;
            let routes = Routes::read(&mut brokers, expected).await;
            Done::Routes(brokers, routes)
        });
    }

    fn send_changes(&mut self) {
        let Some(mut brokers) = self.change_brokers.take_if(|_| !self.changes.is_empty()) else { return };
        let records = self.changes.iter().map(|(name, change)| match change.epoch_step {
            0 => 1 + change.min_epochs.len(),
            // The routes may be empty when a release begins. Ottla's controller accepts a request that is larger than estimated.
            _ => 1 + self.routes.partition_count(name).unwrap_or(1),
        });
        let batch: Vec<_> = self.changes.drain(..changes::fitting(records)).collect();
        self.tasks.spawn(async move {
            let results = changes::send(&mut brokers, &batch).await;
            Done::Changes(brokers, batch.into_iter().map(|(name, _)| name).zip(results).collect())
        });
    }

    fn commit(&mut self, groups: GroupOffsets) {
        let mut committer = self
            .committer
            .take()
            .unwrap_or_else(|| Committer::new(&self.cluster, Some(ottla_import::Phase::Releasing)));
        self.tasks.spawn(async move {
            let active = committer.commit(&groups).await;
            let result =
                active.and_then(|it| if it.is_empty() { Ok(()) } else { Err(offsets::blocked_by(&it)) });
            Done::Offsets(committer, result)
        });
    }

    fn handle_reports(&mut self, reports: Reports) {
        let now_ms = self.now_ms();
        for (id, result) in reports {
            let is_committed = |report: &Report| {
                report.verdict != Verdict::Unsettled && report.high_watermark >= report.end_offset
            };
            if result.as_ref().is_ok_and(is_committed) {
                self.slow.remove(&id);
            } else {
                self.slow.insert(id.clone());
            }
            self.needs_refresh |= result.is_err();
            self.importer.handle_report(&id, result, now_ms);
        }
    }

    fn handle(&mut self, done: Done) {
        let now_ms = self.now_ms();
        match done {
            Done::Routes(brokers, routes) => {
                (self.metadata_brokers, self.refreshed_at) = (Some(brokers), Instant::now());
                let result = routes.map(|routes| self.routes = routes);
                for item in std::mem::take(&mut self.refreshing) {
                    match result.clone().and_then(|()| self.leader(&item)) {
                        Ok(leader) => self.ask(leader, item),
                        Err(failure) => self.importer.handle_report(&item.0, Err(failure), now_ms),
                    }
                }
                self.reroute();
            }
            Done::Changes(brokers, results) => {
                self.change_brokers = Some(brokers);
                for (name, result) in results {
                    self.importer.handle_topic_changed(&name, result, now_ms);
                }
            }
            Done::Offsets(committer, result) => {
                self.committer = result.is_err().then_some(committer);
                self.importer.handle_offsets_committed(result, now_ms);
            }
        }
    }

    fn route(&mut self, item: Item) {
        match self.leader(&item) {
            Ok(leader) => self.ask(leader, item),
            Err(_) => self.unrouted.push(item),
        }
    }

    /// Moves the commands that wait behind a stalled broker to their new leaders.
    fn reroute(&mut self) {
        let outboxes = self.outboxes.iter().filter(|((_, kind), _)| *kind != Kind::Notices);
        let items: Vec<Item> = outboxes.flat_map(|(_, outbox)| outbox.take()).collect();
        items.into_iter().for_each(|item| self.route(item));
    }
}
