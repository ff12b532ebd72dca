//! Finds the points of the topics that have transactions, with one capture for all tables of a broker.
//!
//! The capture only follows the ends of those topics, from a last stable offset on. The tables read their records themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_admin::capture::{Capture, CaptureEvent, CaptureOptions, Resume, TopicFilter};
use ottla_base::clock::now_ms;
use ottla_base::uuid_text;
use ottla_import::{PartitionId, PartitionPoint, Point, Position, SourceTopic};
use ottla_tables::PartitionCut;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, interval, sleep, timeout};
use uuid::Uuid;

use super::Agent;
use crate::error::{Error, Result};

/// A topic is followed for this long after its table has needed a point.
const KEPT: Duration = Duration::from_secs(3_600);
const WAIT: Duration = Duration::from_secs(15);
const TICK: Duration = Duration::from_millis(200);

#[derive(Clone)]
struct Wanted {
    id: Uuid,
    /// No transaction that is open began before these offsets.
    stable: Vec<i64>,
    since: Instant,
}

#[derive(Default)]
pub(super) struct Points {
    wanted: watch::Sender<BTreeMap<String, Wanted>>,
    latest: watch::Sender<Point>,
    /// Why there is no point, and why points lack a topic.
    obstacles: Mutex<(Option<String>, BTreeMap<String, String>)>,
}

impl Points {
    /// Returns the first point of a topic that is later than `after_ms`, and its time. `stable` are its last stable offsets.
    pub(super) async fn get(
        &self,
        name: &str,
        id: Uuid,
        stable: Vec<i64>,
        after_ms: i64,
    ) -> Result<(Vec<PartitionCut>, i64)> {
        let (mut latest, id_text) = (self.latest.subscribe(), uuid_text::encode(&id));
        self.wanted.send_modify(|all| {
            drop(all.insert(name.to_owned(), Wanted { id, stable, since: Instant::now() }))
        });
        let fits = |point: &Point| {
            point.time_ms > after_ms && point.topics.get(name).is_some_and(|topic| topic.id == id_text)
        };
        if let Ok(Ok(point)) = timeout(WAIT, latest.wait_for(fits)).await {
            let cut = |it: &PartitionPoint| PartitionCut {
                undecided: it.undecided.clone(),
                ..PartitionCut::at(it.end_offset)
            };
            return Ok((point.topics[name].partitions.iter().map(cut).collect(), point.time_ms));
        }
        let (of_all, of_topics) = &*self.obstacles.lock();
        let why = of_topics
            .get(name)
            .or(of_all.as_ref())
            .map_or("the coordinators' topics are being read", String::as_str);
        Err(Error(format!("waiting for a point with whole transactions: {why}")))
    }

    /// Returns the topics that are wanted, with their IDs and numbers of partitions.
    fn selection(&self, agent: &Agent) -> BTreeMap<String, (Uuid, usize)> {
        let tables = agent.tables.lock().keys().cloned().collect::<BTreeSet<_>>();
        self.wanted.send_if_modified(|all| {
            all.retain(|name, wanted| wanted.since.elapsed() < KEPT && tables.contains(name));
            false
        });
        self.wanted.borrow().iter().map(|(name, it)| (name.clone(), (it.id, it.stable.len()))).collect()
    }

    /// Begins to read the partitions that are new. One that the table does not know yet has no earlier offset than its first.
    fn seek(
        &self,
        capture: &mut Capture,
        topics: &BTreeMap<String, SourceTopic>,
        sought: &mut BTreeSet<(Uuid, i32)>,
    ) {
        let all = self.wanted.borrow().clone();
        // A topic returns if a node that was formatted again has answered for the cluster.
        sought.retain(|(id, _)| topics.values().any(|topic| topic.id == *id));
        for (name, topic) in topics {
            let stable = all.get(name).filter(|it| it.id == topic.id).map_or(&[][..], |it| &it.stable);
            for index in (0..topic.partitions).filter(|index| sought.insert((topic.id, *index))) {
                let resume = |offset: &i64| Resume {
                    position: Position { offset: *offset, last_epoch: None },
                    current_at_ms: now_ms(),
                };
                capture.seek(&PartitionId::new(name.as_str(), index), stable.get(index as usize).map(resume));
            }
        }
    }

    /// Follows the wanted topics until they change.
    async fn follow(&self, agent: &Agent) -> Result<()> {
        let selection = self.selection(agent);
        if selection.is_empty() {
            return Ok(());
        }
        let mut options = CaptureOptions::new(TopicFilter::only(selection.keys().cloned().collect()));
        options.lists_undecided = true;
        options.established = Some(BTreeSet::new());
        options.fetch_interval = Duration::from_millis(50);
        let mut capture = Capture::start(agent.cluster().await?, options);
        let (mut ticks, mut sought) = (interval(TICK), BTreeSet::new());
        loop {
            let event = tokio::select! {
                event = capture.next() => event.map_err(|error| error.to_string())?,
                _ = ticks.tick() => {
                    *self.obstacles.lock() = (capture.obstacle(), capture.left_out());
                    if self.selection(agent) == selection { continue } else { return Ok(()) }
                }
            };
            match event {
                CaptureEvent::Topics(topics) => self.seek(&mut capture, &topics, &mut sought),
                CaptureEvent::Point(point) => drop(self.latest.send_replace(point)),
                // The table finds out whether that concerns its own offsets, and wants the topic again, from a new capture.
                CaptureEvent::Diverged { partition, .. } | CaptureEvent::Stale(partition) => {
                    self.wanted.send_modify(|all| drop(all.remove(&*partition.topic)));
                    return Ok(());
                }
                _ => {}
            }
        }
    }
}

pub(super) async fn run(agent: Arc<Agent>) {
    let (points, mut wanted) = (&agent.points, agent.points.wanted.subscribe());
    while wanted.wait_for(|all| !all.is_empty()).await.is_ok() {
        if let Err(Error(why)) = points.follow(&agent).await {
            points.obstacles.lock().0 = Some(why);
            sleep(Duration::from_secs(2)).await;
        }
    }
}
