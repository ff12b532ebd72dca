//! Copies the source's batches, and records the points that the destination has committed. [`Follower`] makes the decisions.
//!
//! Five loops share the thread, so that no batch waits for a record, the groups' offsets, the ACLs or the review of the schemas.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_base::uuid_text;
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition};
use ottla_import::importer::Event;
use ottla_import::mirror::follow::{Effect, Follower};
use ottla_import::mirror::{Topics, copies};
use ottla_import::{PartitionId, STATE_KEY};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};
use tracing::{info, warn};
use uuid::Uuid;

use super::access::{self, AccessSync};
use super::journal::Journal;
use super::{BROKER_ACLS, HEARTBEAT, Session, offsets, with_remedy};
use crate::capture::{
    Capture, CaptureEvent, CaptureOptions, Resume, SourceTopic, TopicFilter, without_coordinators,
};
use crate::import::{Destination, TopicPlan, is_local};
use crate::mirrors::logs::is_transient;
use crate::mirrors::records::{RecordedPoint, State, Status, TopicStatus};
use crate::mirrors::review::SchemaReview;
use crate::mirrors::{plan, source_config};
use crate::{Admin, Error, ErrorCode, Result, schemas};

/// Nothing more is read while the destination has not committed this much.
const MAX_QUEUED_BYTES: usize = 32 << 20;
/// How often the points that wait for their batches are checked.
const POINT_CHECK: Duration = Duration::from_millis(20);
/// How often the two registries are compared.
const REVIEW_INTERVAL: Duration = Duration::from_secs(10);
/// The time between two notices of the last point to the replicas, and the same if it has not changed.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(3);
const ADVANCE_REPEAT: Duration = Duration::from_secs(60);
/// The time before a topic that could not be created or changed is tried again.
const PREPARE_RETRY: Duration = Duration::from_secs(10);
/// Consumers read the copies, so a mirror fetches more often than a backup.
const FETCH_INTERVAL: Duration = Duration::from_micros(500);
/// An obstacle is reported once there has been no point for this long.
const PATIENCE: Duration = Duration::from_secs(3);
const SOURCE_ACLS: &str = "allow the mirror's principal at the source Read and DescribeConfigs on the topics, Read on \
    __consumer_offsets and __transaction_state, and Describe on the groups";

type SharedPoint = Option<Arc<RecordedPoint>>;

/// What the loops tell each other.
pub(super) struct Shared {
    /// What is to be recorded.
    found: watch::Sender<(Status, SharedPoint)>,
    /// The last point that this session has recorded.
    pub(super) durable: watch::Sender<SharedPoint>,
    /// Why offsets are not committed, and the warnings about groups.
    pub(super) offsets: watch::Sender<(Option<String>, Vec<String>)>,
    /// The warning about the schemas. The outer `None` means that they have not been reviewed yet.
    schemas: watch::Sender<Option<Option<String>>>,
    access: access::Channels,
}

/// Returns `Ok` if a new session must begin.
pub(super) async fn run(session: &Session<'_>, mut journal: Journal<'_>) -> Result<()> {
    let cluster = session.connect().await?;
    let mut destination = Destination::connect(&cluster).await?;
    destination.importer().isolate_failures();
    let last = journal.point().await?.map(Arc::new);
    if journal.status.inherited.is_none() {
        inherit(session, &cluster, &destination, &mut journal.status).await?;
        journal.write().await?;
    }
    let mut status = journal.status.clone();
    let shared = Shared {
        found: watch::Sender::new((status.clone(), None)),
        durable: watch::Sender::new(None),
        offsets: watch::Sender::default(),
        schemas: watch::Sender::new(None),
        access: access::Channels::new(journal.created().await?),
    };
    let last_offsets = last.as_ref().map(|last| last.point.groups.clone()).unwrap_or_default();
    let copy = async {
        let source = connect_source(session, &cluster, &mut status).await?;
        let filter = session.definition.filter()?.without(status.released.clone());
        let mut options = CaptureOptions::new(filter.clone());
        options.bytes_per_second = session.latest.borrow().throttle;
        options.awaits_schemas = true;
        options.fetch_interval = FETCH_INTERVAL;
        if let Some(topic) = schemas::find_topic(&source).await.map_err(|why| of_source(&why))? {
            options.schemas_topic = topic;
        }
        if let Some(point) = last.as_ref().map(|last| &last.point) {
            options.next_producer_id = point.next_producer_id;
            let current = point.topics.keys().filter(|name| !point.left_out.contains_key(*name));
            options.established = Some(current.cloned().collect());
        }
        let review = review_schemas(
            session,
            &shared,
            source.clone(),
            status.released.contains(&options.schemas_topic),
        );
        let access = AccessSync {
            session,
            channels: &shared.access,
            source: Admin::new(&source),
            own: Admin::new(&session.connect().await?),
            filter: filter.clone(),
            has_released: !status.released.is_empty(),
            turn: Default::default(),
        };
        if status.access_offset.is_none() && session.definition.target()?.current_at_ms.is_some() {
            access.inherit().await.map_err(|why| of_source(&why))?;
        }
        access.protect().await?;
        let copier = Copier {
            session,
            access: &access,
            shared: &shared,
            throttle: options.bytes_per_second,
            capture: Capture::start(&source, options),
            source,
            filter,
            destination,
            follower: Follower::new(&session.owner, status, last),
            selected: BTreeMap::new(),
            prepared: BTreeMap::new(),
            watched: BTreeMap::new(),
            mismatches: 0,
            retry_at: None,
            found_at: Instant::now(),
            advanced: (None, Instant::now()),
        };
        tokio::select! {
            result = copier.run() => result,
            result = review => result,
            result = access.run() => result,
        }
    };
    tokio::select! {
        result = copy => result,
        result = record(&mut journal, &shared) => result,
        result = offsets::run(session, &shared, last_offsets) => result,
    }
}

/// Notes the topics that are older than the mirror, and when they were last current.
async fn inherit(
    session: &Session<'_>,
    cluster: &Cluster,
    destination: &Destination,
    status: &mut Status,
) -> Result<()> {
    let filter = session.definition.filter()?;
    let mut topics = plan::topics(destination, |name| filter.matches(name)).await?;
    let copies = copies(topics.clone(), &session.owner);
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
    let (mut found, mut created) = (shared.found.subscribe(), shared.access.wanted.subscribe());
    loop {
        let wanted = created.borrow_and_update().clone();
        if !Arc::ptr_eq(&wanted, &shared.access.recorded.borrow()) {
            journal.write_created(wanted.clone()).await?;
            shared.access.recorded.send_replace(wanted);
        }
        tokio::select! {
            _ = timeout(HEARTBEAT, found.changed()) => {}
            _ = created.changed() => continue,
        }
        let (status, point) = found.borrow_and_update().clone();
        let Status { point_offset, access_offset, .. } = journal.status;
        journal.status = Status { point_offset, access_offset, ..status };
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

/// Keeps the warning about the schemas current. After a failure, the last one stays.
async fn review_schemas(
    session: &Session<'_>,
    shared: &Shared,
    source: Cluster,
    is_released: bool,
) -> Result<()> {
    if is_released {
        shared.schemas.send_replace(Some(None));
        return std::future::pending().await;
    }
    let own = session.connect().await?;
    let filter = session.definition.filter()?;
    let mut review = SchemaReview::default();
    loop {
        if let Ok(warning) = review.warning(&source, &own, &|name| filter.matches(name)).await {
            let previous = shared.schemas.send_replace(Some(warning.clone())).flatten();
            if let Some(warning) = warning.filter(|it| Some(it) != previous.as_ref()) {
                warn!("[Mirror {}] {warning}", session.definition.name);
            }
        }
        sleep(REVIEW_INTERVAL).await;
    }
}

struct Copier<'a> {
    session: &'a Session<'a>,
    shared: &'a Shared,
    access: &'a AccessSync<'a>,
    source: Cluster,
    filter: TopicFilter,
    capture: Capture,
    throttle: Option<u64>,
    destination: Destination,
    follower: Follower,
    /// The source's topics.
    selected: BTreeMap<String, SourceTopic>,
    prepared: BTreeMap<String, TopicPlan>,
    /// The local topics whose deletion changes what is followed, and for how many ticks one has been absent.
    watched: BTreeMap<String, Uuid>,
    mismatches: u32,
    retry_at: Option<Instant>,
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
                        Some(Event::Position(id, position)) => self.follower.handle_position(id, position),
                        Some(Event::Failed(why)) => return Err(Error::failed(why)),
                        _ => {}
                    }
                    ControlFlow::Continue(())
                }
                () = sleep_until(check_at), if self.follower.has_pending_points() => {
                    check_at = Instant::now() + POINT_CHECK;
                    if self.follower.take_point(self.destination.importer()) {
                        self.found_at = Instant::now();
                        self.publish();
                    }
                    ControlFlow::Continue(())
                }
                _ = ticks.tick() => self.tick().await?,
            };
            if flow.is_break() {
                return Ok(());
            }
            self.apply_effects();
        }
    }

    fn apply_effects(&mut self) {
        while let Some(effect) = self.follower.poll_effect() {
            match effect {
                Effect::Ignore(name) => self.capture.ignore(&name),
                Effect::Seek { id, position, current_at_ms } => {
                    self.capture.seek(&id, position.map(|position| Resume { position, current_at_ms }));
                }
                Effect::Warn { name, why } => {
                    warn!("[Mirror {}] topic {name}: {why}", self.session.definition.name)
                }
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
                if self.follower.handle_skipped(&partition, (from, to), is_gap, self.destination.importer()) {
                    // It is recorded at once, because a later session cannot see a gap that batches follow.
                    self.shared.found.send_modify(|(status, _)| {
                        status.topics.entry(partition.topic.to_string()).or_default().gaps += 1;
                    });
                }
            }
            CaptureEvent::Diverged { partition, source } => {
                let why = format!(
                    "the source has lost records of {partition} from offset {} on, as after an unclean election",
                    source.offset
                );
                self.follower.stop(&partition.topic, &why);
                self.publish();
            }
            CaptureEvent::Stale(partition) => {
                let why = format!(
                    "{partition} has lagged for longer than delete.retention.ms, and may have missed deletions"
                );
                self.follower.stop(&partition.topic, &why);
                self.publish();
            }
            CaptureEvent::Point(point) => self.follower.handle_point(point),
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Adds the import states of the source's topics to their settings, for those that are not followed yet.
    async fn read_import_states(&mut self) -> Result<()> {
        let followed = self.follower.followed();
        let names = self.selected.keys().filter(|name| !followed.contains_key(*name)).cloned().collect();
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

    /// Creates and changes the copies of the source's topics, and starts or stops reading them.
    async fn follow(&mut self) -> Result<ControlFlow<()>> {
        check_source(&self.source, &self.follower.status)?;
        let mut local = self.local_topics().await?;
        let is_replaced = |name: &String| local.get(name).map(|it| it.id) != self.watched.get(name).copied();
        if self.follower.followed().keys().any(is_replaced) {
            return Ok(ControlFlow::Break(()));
        }
        let is_selected = |name: &str| self.filter.matches(name);
        let Some(wanted) = self.follower.choose(&self.selected, &local, &is_selected, now_ms()) else {
            return Ok(ControlFlow::Break(()));
        };
        let mut plans = BTreeMap::new();
        for (name, topic) in wanted {
            let plan = self.destination.plan_mirrored(&topic);
            if self.prepared.get(&name) != Some(&plan) {
                plans.insert(name, plan);
            }
        }
        self.retry_at = None;
        if plans.keys().any(|name| !local.contains_key(name)) {
            self.access.protect().await?;
        }
        if !plans.is_empty() {
            local = self.prepare(plans).await?;
        }
        let names = self.follower.status.topics.keys();
        self.watched = names.filter_map(|name| Some((name.clone(), local.get(name)?.id))).collect();
        self.follower.seek_parked();
        if std::mem::replace(&mut self.follower.status.state, State::Mirroring) != State::Mirroring {
            let (definition, count) = (self.session.definition, self.follower.followed().len());
            info!("[Mirror {}] following {count} topics of {}", definition.name, definition.source);
        }
        self.publish();
        Ok(ControlFlow::Continue(()))
    }

    /// Brings the copies up to their plans, and returns this cluster's topics afterwards.
    async fn prepare(&mut self, plans: BTreeMap<String, TopicPlan>) -> Result<Topics> {
        let results = self.destination.prepare(&self.session.owner, &plans).await;
        // A point must not lack a topic for a passing reason: the topic's transactions would be partial.
        if let Some(error) = results.values().filter_map(|it| it.as_ref().err()).find(|it| is_transient(it)) {
            return Err(error.clone());
        }
        let local = self.await_topics(&plans, &results).await?;
        self.follower.note_copies(&self.selected, &local, now_ms());
        for ((name, plan), result) in plans.into_iter().zip(results.into_values()) {
            let failure = result.err().map(|why| format!("failed to create or change the copy: {why}"));
            let failure = failure.map(|why| with_remedy(&why, BROKER_ACLS));
            if failure.is_some() {
                self.retry_at = Some(Instant::now() + PREPARE_RETRY);
            } else {
                for note in &plan.notes {
                    info!("[Mirror {}] topic {name}: {note}", self.session.definition.name);
                }
                self.prepared.insert(name.clone(), plan);
            }
            let importer = self.destination.importer();
            self.follower.handle_prepared(&name, &self.selected[&name], &local, failure, importer);
        }
        Ok(local)
    }

    async fn local_topics(&self) -> Result<Topics> {
        self.session.local_topics(&self.destination, self.follower.status.topics.keys()).await
    }

    /// Waits until this broker shows the topics that were prepared.
    async fn await_topics(
        &self,
        plans: &BTreeMap<String, TopicPlan>,
        results: &BTreeMap<String, Result<()>>,
    ) -> Result<Topics> {
        for _ in 0..100 {
            let local = plan::topics(&self.destination, |_| false).await?;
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

    async fn tick(&mut self) -> Result<ControlFlow<()>> {
        check_source(&self.source, &self.follower.status)?;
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
        self.follower.handle_left_out(self.capture.left_out());
        self.follower.suspend_stalled(self.destination.importer());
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
            let is_changed = self.follower.followed().contains_key(name)
                && host.topic_settings(name).is_some_and(|own| has_other_settings(&own, &plan.configs));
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

    /// Returns the number of the topic's offsets that the destination has not committed.
    fn lag(&mut self, name: &str) -> Option<i64> {
        let importer = self.destination.importer();
        let topic: Arc<str> = name.into();
        let lag = |index| {
            let id = PartitionId::new(topic.clone(), index);
            // A log whose records were all deleted has nothing to commit.
            let cut = self.follower.found().and_then(|it| it.point.partition(name, index));
            let copied = importer.committed(&id)?.max(cut.map_or(0, |it| it.end_offset));
            Some(self.capture.source_end(&id)?.saturating_sub(copied).max(0))
        };
        let partitions = *self.follower.followed().get(name)?;
        Some((0..partitions).filter_map(lag).fold(0, i64::saturating_add))
    }

    /// Returns why there is no new point, if that has lasted for a while.
    fn obstacle(&mut self) -> Option<String> {
        if self.found_at.elapsed() <= PATIENCE {
            return None;
        } else if self.follower.has_only_old_copies() {
            return Some(
                "none of its topics can be copied, so it keeps its last point; the topics have the reasons"
                    .to_owned(),
            );
        }
        let obstacle = self.destination.importer().obstacle().map(|why| with_remedy(&why, BROKER_ACLS));
        obstacle.or_else(|| self.capture.obstacle())
    }

    /// Hands the status and the latest point to the loop that records them.
    fn publish(&mut self) {
        let (offsets_problem, group_warnings) = self.shared.offsets.borrow().clone();
        let problem = self.obstacle().or(offsets_problem);
        let shares = self.follower.found().map(|found| found.point.shares_problem.clone());
        let status = &mut self.follower.status;
        if problem.is_some() || status.state == State::Mirroring {
            status.problem = problem;
        }
        // Until a subject is checked again, the finding of the previous session stays.
        let (schemas, access) =
            (self.shared.schemas.borrow().clone(), self.shared.access.findings.borrow().clone());
        for (subject, finding) in [("schemas", schemas), ("acls", Some(access.acls)), ("shares", shares)] {
            match finding {
                Some(Some(why)) => _ = status.omissions.insert(subject.to_owned(), why),
                Some(None) => _ = status.omissions.remove(subject),
                None => {}
            }
        }
        status.access_ms = access.round_ms.or(status.access_ms).or(Some(0));
        let hidden = self.capture.hidden_coordinators().map(|why| without_coordinators(&why));
        let omissions = status.omissions.values().cloned();
        status.warnings =
            omissions.chain(access.warnings.into_values()).chain(hidden).chain(group_warnings).collect();
        let mut status = self.follower.report();
        for (name, topic) in &mut status.topics {
            topic.lag = self.lag(name);
        }
        self.shared.found.send_replace((status, self.follower.found().cloned()));
    }
}

/// Returns whether a copy's own settings differ from the planned ones.
fn has_other_settings(own: &BTreeMap<String, String>, planned: &BTreeMap<String, String>) -> bool {
    own.iter().filter(|(key, _)| !is_local(key)).ne(planned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_added_changed_or_removed_setting_is_a_difference() {
        let settings = |text: &str| -> BTreeMap<String, String> {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let differs = |own| has_other_settings(&settings(own), &settings("retention.ms=5"));
        assert!(!differs("ottla.import=x leader.replication.throttled.replicas=* retention.ms=5"));
        assert_eq!(["", "retention.ms=1", "cleanup.policy=compact retention.ms=5"].map(differs), [true; 3]);
    }
}
