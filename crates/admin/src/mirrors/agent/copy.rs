//! Copies the source's batches, and records the points that the destination has committed.
//!
//! Three loops share the thread, so that neither the records nor the groups' offsets delay a batch.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_base::uuid_text;
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition};
use ottla_import::importer::Event;
use ottla_import::{PartitionId, Point, Position, STATE_KEY};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};
use tracing::{info, warn};
use uuid::Uuid;

use super::journal::Journal;
use super::{BROKER_ACLS, HEARTBEAT, Session, topics, with_remedy};
use crate::capture::{Capture, CaptureEvent, CaptureOptions, Resume, SourceTopic};
use crate::import::{Destination, TopicPlan};
use crate::mirrors::logs::is_transient;
use crate::mirrors::plan::{self, COPY_AGAIN, Topics};
use crate::mirrors::records::{RecordedPoint, State, Status, TopicStatus};
use crate::mirrors::source_config;
use crate::{Admin, Error, ErrorCode, Result};

/// Nothing more is read while the destination has not committed this much.
const MAX_QUEUED_BYTES: usize = 32 << 20;
/// The number of points that wait for their batches to commit, and how often they are checked.
const MAX_PENDING_POINTS: usize = 4;
const POINT_CHECK: Duration = Duration::from_millis(20);
/// The time between two notices of the last point to the replicas, and the same if it has not changed.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(3);
const ADVANCE_REPEAT: Duration = Duration::from_secs(60);
/// The time before a topic that could not be created or changed is tried again.
const PREPARE_RETRY: Duration = Duration::from_secs(10);
/// An obstacle is reported once there has been no point for this long.
const PATIENCE: Duration = Duration::from_secs(3);
const SOURCE_ACLS: &str = "allow the mirror's principal at the source Read and DescribeConfigs on the topics, Read on \
    __consumer_offsets and __transaction_state, and Describe on the groups";

type SharedPoint = Option<Arc<RecordedPoint>>;

/// What the loops tell each other.
struct Shared {
    /// What is to be recorded.
    found: watch::Sender<(Status, SharedPoint)>,
    /// The last point that this session has recorded.
    durable: watch::Sender<SharedPoint>,
    offsets_problem: watch::Sender<Option<String>>,
}

/// Returns `Ok` if a new session must begin.
pub(super) async fn run(session: &Session<'_>, mut journal: Journal<'_>) -> Result<()> {
    let cluster = session.connect().await?;
    let destination = Destination::connect(&cluster).await?;
    let last = journal.point().await?.map(Arc::new);
    if journal.status.inherited.is_none() {
        inherit(session, &cluster, &destination, &mut journal.status).await?;
        journal.write().await?;
    }
    let status = journal.status.clone();
    let shared = Shared {
        found: watch::Sender::new((status.clone(), None)),
        durable: watch::Sender::new(None),
        offsets_problem: watch::Sender::new(None),
    };
    let copy = async {
        let mut status = status;
        let source = connect_source(session, &cluster, &mut status).await?;
        let mut options = CaptureOptions::new(session.definition.filter()?);
        options.bytes_per_second = session.latest.borrow().throttle;
        options.awaits_schemas = true;
        options.next_producer_id = last.as_ref().map_or(0, |last| last.point.next_producer_id);
        let now = Instant::now();
        let copier = Copier {
            session,
            shared: &shared,
            throttle: options.bytes_per_second,
            capture: Capture::start(&source, options),
            source,
            destination,
            status,
            last,
            found: None,
            selected: BTreeMap::new(),
            followed: BTreeMap::new(),
            prepared: BTreeMap::new(),
            dropped: BTreeSet::new(),
            parked: BTreeMap::new(),
            watched: BTreeMap::new(),
            mismatches: 0,
            retry_at: None,
            pending: VecDeque::new(),
            found_at: now,
            advanced: (None, now),
        };
        copier.run().await
    };
    tokio::select! {
        result = copy => result,
        result = record(&mut journal, &shared) => result,
        result = sync_offsets(session, &shared) => result,
    }
}

/// Notes the topics that are older than the mirror, and when they were last current.
async fn inherit(
    session: &Session<'_>,
    cluster: &Cluster,
    destination: &Destination,
    status: &mut Status,
) -> Result<()> {
    let (mut topics, filter) = (destination.topics().await?, session.definition.filter()?);
    let copies = plan::copies(topics.clone(), &session.owner);
    let known_ms = session.definition.target()?.current_at_ms;
    let mut wanted = Vec::new();
    for (name, copy) in &copies {
        let (id, current_at_ms) = (Some(uuid_text::encode(&copy.id)), known_ms.unwrap_or_else(now_ms));
        status.topics.insert(
            name.clone(),
            TopicStatus { id, partitions: copy.partitions, current_at_ms, ..Default::default() },
        );
        let partitions = (0..copy.partitions)
            .map(|index| (TopicPartition::new(name.as_str(), index), OffsetSpec::MaxTimestamp));
        wanted.extend(partitions.filter(|_| known_ms.is_none()));
    }
    if !wanted.is_empty() {
        // What the source has after a copy is no older than the copy's newest record.
        for (at, found) in cluster.list_offsets(&wanted, Isolation::ReadUncommitted).await? {
            let found = found.map_err(|code| Error::rejected(code, None))?;
            if let Some(topic) = status.topics.get_mut(&*at.topic).filter(|_| found.timestamp >= 0) {
                topic.current_at_ms = topic.current_at_ms.min(found.timestamp);
            }
        }
    }
    // A failback may hand over any of them later, with its records.
    topics.retain(|name, _| filter.matches(name) || copies.contains_key(name));
    status.inherited = Some(topics.values().map(|topic| uuid_text::encode(&topic.id)).collect());
    Ok(())
}

async fn connect_source(session: &Session<'_>, own: &Cluster, status: &mut Status) -> Result<Cluster> {
    let Session { host, definition, .. } = session;
    let text = definition.source_config.as_deref().unwrap_or_default();
    let mut properties = source_config::decode(text, &host.allowed_locations())?;
    properties.set_default("client.id", &format!("ottla-mirror-{}", definition.name));
    let security = host.outbound(properties.security().map_err(|why| of_source(&why))?);
    let source = Cluster::connect_secured(&definition.source, &properties, security)
        .await
        .map_err(|why| of_source(&why))?;
    if source.cluster_id() == own.cluster_id() {
        return Err(Error::failed(format!("{} is this cluster; delete the mirror", definition.source)));
    }
    let pinned = definition.target()?.source_cluster.clone();
    status.source_cluster.get_or_insert_with(|| pinned.unwrap_or_else(|| source.cluster_id()));
    check_source(&source, status).map(|()| source)
}

fn check_source(source: &Cluster, status: &Status) -> Result<()> {
    match &status.source_cluster {
        Some(pinned) if *pinned != source.cluster_id() => Err(Error::failed(format!(
            "the source's address leads to the cluster {}, but the mirror copies {pinned}; correct the address, or fail over",
            source.cluster_id()
        ))),
        _ => Ok(()),
    }
}

fn of_source(why: &dyn std::fmt::Display) -> Error {
    Error::failed(format!("failed to read the source: {}", with_remedy(why, SOURCE_ACLS)))
}

/// Appends the latest status, with its point if that is new.
async fn record(journal: &mut Journal<'_>, shared: &Shared) -> Result<()> {
    let mut found = shared.found.subscribe();
    loop {
        let _ = timeout(HEARTBEAT, found.changed()).await;
        let (status, point) = found.borrow_and_update().clone();
        journal.status = Status { point_offset: journal.status.point_offset, ..status };
        match point.filter(|point| !shared.durable.borrow().as_ref().is_some_and(|it| Arc::ptr_eq(it, point)))
        {
            Some(point) => {
                journal.write_point(point.clone()).await?;
                shared.durable.send_replace(Some(point));
            }
            None => journal.write().await?,
        }
    }
}

/// Commits the offsets of the recorded points.
async fn sync_offsets(session: &Session<'_>, shared: &Shared) -> Result<()> {
    let mut durable = shared.durable.subscribe();
    let mut destination = Destination::connect(&session.connect().await?).await?;
    loop {
        let point = durable.borrow_and_update().clone();
        let result = match point {
            Some(recorded) => destination.sync_offsets(&recorded.point).await,
            None => Ok(Vec::new()),
        };
        let problem = result
            .as_ref()
            .err()
            .map(|why| with_remedy(&format!("failed to commit offsets: {why}"), BROKER_ACLS));
        shared.offsets_problem.send_replace(problem);
        if result.is_ok_and(|active| active.is_empty()) {
            let _ = durable.changed().await;
        } else {
            let _ = timeout(HEARTBEAT, durable.changed()).await;
        }
    }
}

struct Copier<'a> {
    session: &'a Session<'a>,
    shared: &'a Shared,
    source: Cluster,
    capture: Capture,
    throttle: Option<u64>,
    destination: Destination,
    status: Status,
    /// The latest point, and the same if this session has found it.
    last: SharedPoint,
    found: SharedPoint,
    /// The source's topics.
    selected: BTreeMap<String, SourceTopic>,
    /// The topics that are read, with their number of partitions at the source.
    followed: BTreeMap<String, i32>,
    prepared: BTreeMap<String, TopicPlan>,
    /// The topics that were followed earlier in this session.
    dropped: BTreeSet<String>,
    /// The ends of partitions that the source does not have.
    parked: BTreeMap<PartitionId, Option<Position>>,
    /// The local topics whose deletion changes what is followed, and for how many ticks one has been absent.
    watched: BTreeMap<String, Uuid>,
    mismatches: u32,
    retry_at: Option<Instant>,
    pending: VecDeque<Point>,
    found_at: Instant,
    advanced: (SharedPoint, Instant),
}

impl Copier<'_> {
    async fn run(mut self) -> Result<()> {
        let mut ticks = interval(Duration::from_secs(1));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut check_at = Instant::now();
        loop {
            let has_room = self.destination.importer().queued_bytes() < MAX_QUEUED_BYTES;
            let flow = tokio::select! {
                event = self.capture.next(), if has_room => self.handle(event.map_err(|why| of_source(&why))?).await?,
                event = self.destination.next() => {
                    match event {
                        Some(Event::Position(id, position)) => self.seek(id, position),
                        Some(Event::Failed(why)) => return Err(Error::failed(why)),
                        _ => {}
                    }
                    ControlFlow::Continue(())
                }
                () = sleep_until(check_at), if !self.pending.is_empty() => {
                    check_at = Instant::now() + POINT_CHECK;
                    self.take_point();
                    ControlFlow::Continue(())
                }
                _ = ticks.tick() => self.tick().await?,
            };
            if flow.is_break() {
                return Ok(());
            }
        }
    }

    async fn handle(&mut self, event: CaptureEvent) -> Result<ControlFlow<()>> {
        match event {
            CaptureEvent::Topics(topics) => {
                self.selected = topics;
                self.read_import_states().await?;
                return self.follow().await;
            }
            CaptureEvent::Batches { partition, from, batches, .. } => {
                self.session.host.count_bytes(batches.len());
                let appended = self.destination.importer().append(&partition, from, batches);
                appended.map_err(|why| Error::failed(why.to_string()))?;
            }
            CaptureEvent::Skipped { partition, from, to, is_gap } => {
                let is_gap =
                    is_gap || topics::is_missed(self.last.as_deref(), &self.status.topics, &partition, to);
                if self.destination.importer().skip(&partition, from, to) && is_gap {
                    warn!(
                        "[Mirror {}] the source has deleted the offsets {from} to {} of {partition} before they were copied",
                        self.session.definition.name,
                        to - 1
                    );
                    // It is recorded at once, because a later session cannot see a gap that batches follow.
                    let count = |status: &mut Status| {
                        status.topics.entry(partition.topic.to_string()).or_default().gaps += 1;
                    };
                    count(&mut self.status);
                    self.shared.found.send_modify(|(status, _)| count(status));
                }
            }
            CaptureEvent::Diverged { partition, source } => {
                let why = format!(
                    "the source has lost records of {partition} from offset {} on, as after an unclean election",
                    source.offset
                );
                self.stop(&partition.topic, &why);
            }
            CaptureEvent::Stale(partition) => {
                let why = format!(
                    "{partition} has lagged for longer than delete.retention.ms, and may have missed deletions"
                );
                self.stop(&partition.topic, &why);
            }
            CaptureEvent::Point(mut point) => {
                if !point.topics.keys().all(|name| self.followed.contains_key(name)) {
                    point = point.renamed(|name| self.followed.contains_key(name).then(|| name.to_owned()));
                }
                self.pending.truncate(MAX_PENDING_POINTS - 1);
                self.pending.push_back(point);
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Adds the import states of the source's topics to their settings, for those that are not followed yet.
    async fn read_import_states(&mut self) -> Result<()> {
        let names = self.selected.keys().filter(|name| !self.followed.contains_key(*name)).cloned().collect();
        let admin = Admin::new(&self.source);
        for (name, entries) in
            admin.describe_topic_configs(names, Some(&[STATE_KEY])).await.map_err(|why| of_source(&why))?
        {
            let state = match entries {
                Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => None,
                entries => {
                    entries.map_err(|why| of_source(&why))?.into_iter().find(|it| it.name == STATE_KEY)
                }
            };
            if let Some(topic) = self.selected.get_mut(&name) {
                topic.configs.extend(state.and_then(|state| Some((state.name, state.value?))));
            }
        }
        Ok(())
    }

    fn seek(&mut self, id: PartitionId, position: Option<Position>) {
        // Batches that are fetched again may have been compacted because of records after a waiting point.
        self.pending.clear();
        if self.followed.get(&*id.topic).is_none_or(|partitions| id.index >= *partitions) {
            self.parked.insert(id, position);
            return;
        }
        let current_at_ms = self.status.topics.get(&*id.topic).map_or(0, |topic| topic.current_at_ms);
        self.capture.seek(&id, position.map(|position| Resume { position, current_at_ms }));
    }

    /// Stops following a topic until its copy is deleted.
    fn stop(&mut self, name: &str, why: &str) {
        self.status.topics.entry(name.to_owned()).or_default().is_stopped = true;
        self.set_problem(name, Some(format!("{why}; {COPY_AGAIN}")));
        self.unfollow(name);
        self.publish();
    }

    fn unfollow(&mut self, name: &str) {
        self.capture.ignore(name);
        if self.followed.remove(name).is_some() {
            self.dropped.insert(name.to_owned());
            self.pending.clear();
        }
    }

    fn set_problem(&mut self, name: &str, problem: Option<String>) {
        let topic = self.status.topics.entry(name.to_owned()).or_default();
        if let Some(why) = problem.as_ref().filter(|_| topic.problem != problem) {
            warn!("[Mirror {}] topic {name}: {why}", self.session.definition.name);
        }
        topic.problem = problem;
    }

    /// Creates and changes the copies of the source's topics, and starts or stops reading them.
    async fn follow(&mut self) -> Result<ControlFlow<()>> {
        check_source(&self.source, &self.status)?;
        let owner = &self.session.owner;
        let mut local = self.local_topics().await?;
        let mut names: BTreeSet<String> = plan::copies(local.clone(), owner).into_keys().collect();
        names.extend(self.selected.keys().cloned());
        if self.followed.keys().any(|name| local.get(name).map(|it| it.id) != self.watched.get(name).copied())
        {
            return Ok(ControlFlow::Break(()));
        }
        self.status.topics.retain(|name, _| names.contains(name));
        self.note_copies(&names, &local);

        let mut plans = BTreeMap::new();
        for name in &names {
            let (source, status) = (self.selected.get(name), &self.status.topics[name]);
            let lasting = status.problem.clone().filter(|_| status.is_stopped);
            match (topics::problem(name, source, &local, owner).or(lasting), source) {
                (None, _) if self.dropped.contains(name) => return Ok(ControlFlow::Break(())),
                (None, Some(source)) => {
                    let mut source = source.clone();
                    source.configs.remove(STATE_KEY);
                    // After a failback, the copy may have partitions that the source never had.
                    source.partitions =
                        source.partitions.max(local.get(name).map_or(0, |copy| copy.partitions));
                    plans.insert(name.clone(), self.destination.plan_mirrored(&source));
                }
                (problem, _) => {
                    self.set_problem(name, problem);
                    self.unfollow(name);
                }
            }
        }
        plans.retain(|name, plan| self.prepared.get(name) != Some(&*plan));
        self.retry_at = None;
        if !plans.is_empty() {
            let results = self.destination.prepare(owner, &plans).await;
            // A point must not lack a topic for a passing reason: the topic's transactions would be partial.
            if let Some(error) =
                results.values().filter_map(|it| it.as_ref().err()).find(|it| is_transient(it))
            {
                return Err(error.clone());
            }
            local = self.await_topics(&plans, &results).await?;
            self.note_copies(&names, &local);
            for ((name, plan), result) in plans.into_iter().zip(results.into_values()) {
                self.start(name, plan, result, &local);
            }
        }
        self.watched = names
            .into_iter()
            .filter_map(|name| Some((local.get(&name)?.id, name)))
            .map(|(id, name)| (name, id))
            .collect();
        for (id, position) in std::mem::take(&mut self.parked) {
            self.seek(id, position);
        }
        if std::mem::replace(&mut self.status.state, State::Mirroring) != State::Mirroring {
            let definition = self.session.definition;
            info!(
                "[Mirror {}] following {} topics of {}",
                definition.name,
                self.followed.len(),
                definition.source
            );
        }
        self.publish();
        Ok(ControlFlow::Continue(()))
    }

    async fn local_topics(&self) -> Result<Topics> {
        self.session.local_topics(&self.destination, self.status.topics.keys()).await
    }

    /// Waits until this broker shows the topics that were prepared.
    async fn await_topics(
        &self,
        plans: &BTreeMap<String, TopicPlan>,
        results: &BTreeMap<String, Result<()>>,
    ) -> Result<Topics> {
        for _ in 0..100 {
            let local = self.destination.topics().await?;
            let is_shown =
                |name: &String| local.get(name).is_some_and(|copy| copy.partitions >= plans[name].partitions);
            if plans.keys().eq(results.keys())
                && results.iter().all(|(name, result)| result.is_err() || is_shown(name))
            {
                return Ok(local);
            }
            sleep(Duration::from_millis(50)).await;
        }
        Err(Error::failed("the new topics are not listed, perhaps for lack of authorization".to_owned()))
    }

    /// Starts a new status for each topic whose copy is new or gone.
    fn note_copies(&mut self, names: &BTreeSet<String>, local: &Topics) {
        let copies = plan::copies(local.clone(), &self.session.owner);
        for name in names {
            let (copy, topic) = (copies.get(name), self.status.topics.entry(name.clone()).or_default());
            let id = copy.map(|copy| uuid_text::encode(&copy.id));
            if topic.id != id {
                *topic = TopicStatus { id, current_at_ms: now_ms(), ..TopicStatus::default() };
            }
            topic.partitions =
                copy.map(|it| it.partitions).or(self.selected.get(name).map(|it| it.partitions)).unwrap_or(0);
        }
    }

    /// Follows a topic if its copy has all partitions, even if its settings were rejected.
    fn start(&mut self, name: String, plan: TopicPlan, result: Result<()>, local: &Topics) {
        let source = self.selected.get(&name);
        let (partitions, problem) = (
            source.map_or(0, |it| it.partitions),
            topics::problem(&name, source, local, &self.session.owner),
        );
        match local.get(&name).filter(|copy| problem.is_none() && copy.partitions >= partitions) {
            Some(copy) if let Some(state) = copy.state.clone() => {
                self.destination.importer().add_topic(&name, copy.id, state, copy.partitions);
                self.followed.insert(name.clone(), partitions);
            }
            _ => self.unfollow(&name),
        }
        let failure = result
            .err()
            .map(|why| with_remedy(&format!("failed to create or change the copy: {why}"), BROKER_ACLS));
        if failure.is_some() {
            self.retry_at = Some(Instant::now() + PREPARE_RETRY);
        } else {
            plan.notes
                .iter()
                .for_each(|note| info!("[Mirror {}] topic {name}: {note}", self.session.definition.name));
            self.prepared.insert(name.clone(), plan);
        }
        self.set_problem(&name, problem.or(failure));
    }

    /// Hands the newest point that the destination has committed to the journal.
    fn take_point(&mut self) {
        let importer = self.destination.importer();
        let Some(newest) = self.pending.iter().rposition(|point| importer.has(point)) else { return };
        let Some(point) = self.pending.drain(..=newest).next_back() else { return };
        let (time_ms, names): (_, Vec<String>) = (point.time_ms, point.topics.keys().cloned().collect());
        let Some(next) = topics::next_point(point, self.last.as_deref(), &self.status.topics) else { return };
        if !self.found.as_ref().is_some_and(|found| topics::is_unchanged(found, &next)) {
            self.found = Some(Arc::new(next));
            self.last = self.found.clone();
        }
        for name in names {
            self.status.topics.entry(name).and_modify(|topic| topic.current_at_ms = time_ms);
        }
        (self.status.point_ms, self.found_at) = (Some(time_ms), Instant::now());
        self.publish();
    }

    async fn tick(&mut self) -> Result<ControlFlow<()>> {
        check_source(&self.source, &self.status)?;
        let is_current = self.watched.iter().all(|(name, id)| self.session.host.topic_id(name) == Some(*id));
        self.mismatches = if is_current { 0 } else { self.mismatches + 1 };
        if self.mismatches > 1 {
            return Ok(ControlFlow::Break(()));
        }
        let throttle = self.session.latest.borrow().throttle;
        if std::mem::replace(&mut self.throttle, throttle) != throttle {
            self.capture.set_throttle(throttle);
        }
        let durable = self.shared.durable.borrow().clone();
        if let Some(recorded) = durable {
            let is_known = self.advanced.0.as_ref().is_some_and(|it| Arc::ptr_eq(it, &recorded));
            if self.advanced.1.elapsed() >= if is_known { ADVANCE_REPEAT } else { ADVANCE_INTERVAL } {
                self.destination.importer().advance(&recorded.point);
                self.advanced = (Some(recorded), Instant::now());
            }
        }
        if self.found_at.elapsed() > Duration::from_millis(1_500) {
            self.publish();
        }
        if self.forget_changed_copies() || self.retry_at.is_some_and(|at| at <= Instant::now()) {
            self.follow().await
        } else {
            Ok(ControlFlow::Continue(()))
        }
    }

    /// Forgets the plans of the followed copies whose settings were changed here. Returns whether there are any.
    fn forget_changed_copies(&mut self) -> bool {
        let (Session { host, definition, .. }, count) = (self.session, self.prepared.len());
        self.prepared.retain(|name, plan| {
            let is_changed = self.followed.contains_key(name)
                && host.topic_settings(name).is_some_and(|own| topics::has_other_settings(&own, &plan.configs));
            if is_changed {
                warn!(
                    "[Mirror {}] topic {name}: its settings differ from the source's, and are set back; change them at the source",
                    definition.name
                );
            }
            !is_changed
        });
        self.prepared.len() < count
    }

    fn publish(&mut self) {
        let importer = self.destination.importer();
        for (name, topic) in &mut self.status.topics {
            let shared: Arc<str> = name.as_str().into();
            let lag = |index| {
                let id = PartitionId::new(shared.clone(), index);
                // A log whose records were all deleted has nothing to commit.
                let cut = self
                    .found
                    .as_ref()
                    .and_then(|it| it.point.partition(name, index))
                    .map_or(0, |it| it.end_offset);
                Some(self.capture.source_end(&id)?.saturating_sub(importer.committed(&id)?.max(cut)).max(0))
            };
            topic.lag = self
                .followed
                .get(name)
                .map(|partitions| (0..*partitions).filter_map(lag).fold(0, i64::saturating_add));
        }
        let obstacle = importer.obstacle().map(|why| with_remedy(&why, BROKER_ACLS));
        let obstacle =
            obstacle.or_else(|| self.capture.obstacle()).filter(|_| self.found_at.elapsed() > PATIENCE);
        let problem = obstacle.or_else(|| self.shared.offsets_problem.borrow().clone());
        if problem.is_some() || self.status.state == State::Mirroring {
            self.status.problem = problem;
        }
        self.shared.found.send_replace((self.status.clone(), self.found.clone()));
    }
}
