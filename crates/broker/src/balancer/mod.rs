//! Hosts the continuous balancer, whose decisions are in [`ottla_metadata::balance::continuous`].
//!
//! The live broker with the lowest id runs it. It needs only what every broker has: the metadata image, the inter-broker
//! listener for DescribeLogDirs, and the channel to the active controller. Every broker times the outages of the others,
//! so that a takeover does not restart the rebuild delay.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::sort::CollectBTree;
use ottla_metadata::Image;
use ottla_metadata::balance::continuous::{
    Goal, Move, Progress, Reassignments, STATE_KEY, Settings, State, next_batch, supervise,
};
use ottla_metadata::balance::{Broker, Layout, PartitionAssignment};
use ottla_metadata::image::ConfigResource;
use ottla_protocol::messages::{DescribeLogDirsRequest, IncrementalAlterConfigsRequest};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::controller::ControllerHost;
use crate::coordinator::InterBrokerChannel;
use crate::partition::ReplicaManager;

/// The interval at which the metadata image is examined.
const TICK: Duration = Duration::from_secs(1);
/// The timeout of a controller request, and for its result to reach the local image.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between log lines about a batch in progress.
const REMINDER: Duration = Duration::from_secs(300);

/// Runs the balancer until the node stops. It does nothing unless `ottla.balancer.enable` is set.
pub(crate) async fn run(
    replicas: Arc<ReplicaManager>,
    controller: Arc<ControllerHost>,
    brokers: Arc<InterBrokerChannel>,
) {
    let mut balancer = Balancer {
        replicas,
        controller,
        brokers,
        down_since: BTreeMap::new(),
        paused_at: None,
        reminded_at: Instant::now(),
        logged: Vec::new(),
    };
    loop {
        sleep(TICK).await;
        if let Err(why) = balancer.tick().await {
            balancer.warn_once(vec![format!("{why}; trying again")]);
            balancer.paused_at = Some(Instant::now());
        }
    }
}

struct Balancer {
    replicas: Arc<ReplicaManager>,
    controller: Arc<ControllerHost>,
    brokers: Arc<InterBrokerChannel>,
    /// When this broker first saw each of the others down.
    down_since: BTreeMap<i32, Instant>,
    /// The next batch is planned no sooner than one interval after this.
    paused_at: Option<Instant>,
    reminded_at: Instant,
    /// The latest warnings, which are not repeated.
    logged: Vec<String>,
}

impl Balancer {
    async fn tick(&mut self) -> Result<(), String> {
        let image = self.replicas.image();
        self.down_since.retain(|id, _| !image.is_active(*id));
        for id in image.brokers.keys().filter(|id| !image.is_active(**id)) {
            self.down_since.entry(*id).or_insert_with(Instant::now);
        }
        let (config, state) = (self.replicas.config(), stored_state(&image));
        if !self.is_in_charge(&image)
            || state.is_none() && !config.settings().boolean("ottla.balancer.enable")
        {
            return Ok(());
        }
        let settings = Settings::read(|key| Some(config.settings().value(key).ok()??.to_java()));
        let ongoing = reassignments(&image);
        if let Some(state) = state {
            return self.follow(&settings, &image, State::parse(state), &ongoing).await;
        }
        if !ongoing.is_empty() {
            self.remind(format_args!("waiting for {} reassignments that it did not start", ongoing.len()));
            self.paused_at = Some(Instant::now());
        } else if self.paused_at.is_none_or(|at| at.elapsed() >= Duration::from_millis(settings.interval_ms))
        {
            self.paused_at = Some(Instant::now());
            self.start_batch(settings, image.clone()).await?;
        }
        Ok(())
    }

    fn is_in_charge(&self, image: &Image) -> bool {
        image.brokers.keys().find(|id| image.is_active(**id)) == Some(&self.replicas.node_id())
    }

    /// Returns the brokers that have been down for the rebuild delay.
    fn dead(&self, settings: &Settings) -> BTreeSet<i32> {
        let is_dead = |since: &Instant| {
            settings.rebuild_delay_ms.is_some_and(|ms| since.elapsed() >= Duration::from_millis(ms))
        };
        self.down_since.iter().filter(|(_, since)| is_dead(since)).map(|(id, _)| *id).collect_btree()
    }

    async fn start_batch(&mut self, settings: Settings, image: Arc<Image>) -> Result<(), String> {
        let layout = self.survey(image.clone()).await?;
        // Unregistered brokers appear only in the assignment.
        let down = layout.brokers.iter().filter(|broker| broker.is_fenced);
        self.down_since =
            down.map(|b| (b.id, self.down_since.get(&b.id).copied().unwrap_or_else(Instant::now))).collect();
        let (dead, throttle) = (self.dead(&settings), settings.throttle);
        let batch = in_background(move || next_batch(&settings, layout, &dead)).await?;
        let waiting = matches!(batch.goal, Goal::AwaitBroker(_)).then(|| batch.goal.to_string());
        self.warn_once(batch.warnings().chain(waiting).collect());
        if batch.moves.is_empty() {
            return Ok(());
        }
        let mut state = State::default();
        state.moves = batch.moves.iter().filter(|one| one.adding().next().is_some()).cloned().collect();
        state.throttle = (!state.moves.is_empty() && !requests::has_rates(&image)).then_some(throttle);
        self.store(requests::begin(&image, &state), Some(&state)).await?;
        // The image now shows the state, so it is current. If the plan is outdated, the next tick removes the state.
        let image = self.replicas.image();
        let is_current = |one: &Move| {
            image
                .partition(&one.topic, one.partition)
                .is_some_and(|partition| *partition.replicas == *one.from)
                && one.adding().all(|id| image.is_active(id))
        };
        if !self.is_in_charge(&image)
            || !reassignments(&image).is_empty()
            || !batch.moves.iter().all(is_current)
        {
            return Ok(());
        }
        info!("[Balancer] {}: moving {} partitions", batch.goal, batch.moves.len());
        for one in &batch.moves {
            info!("[Balancer] moving {one}");
        }
        self.reassign(&image, &batch.moves, false).await?;
        (self.paused_at, self.reminded_at) = (None, Instant::now());
        Ok(())
    }

    /// Builds the planner's input from the image and every live broker's log directories.
    async fn survey(&self, image: Arc<Image>) -> Result<Layout, String> {
        let mut layout = in_background(move || {
            let brokers = image.brokers.values().map(|b| Broker::new(b.id, b.rack.clone(), !b.is_active()));
            let partitions = image.partitions().map(|(topic, index, partition)| {
                PartitionAssignment::new(&topic.name, index, &partition.replicas)
                    .with_state(partition.leader, &partition.isr)
            });
            Layout::new(brokers.collect(), partitions.collect())
        })
        .await?;
        for id in layout.live_brokers() {
            let failed =
                |code: i16| format!("DescribeLogDirs failed on broker {id}: {}", requests::explain(code));
            let response = self.brokers.call(id, DescribeLogDirsRequest { topics: None }).await;
            let response = response.map_err(|code| failed(code.code()))?;
            if response.error_code != 0 {
                return Err(failed(response.error_code));
            }
            layout = in_background(move || {
                layout.add_log_dirs(id, &response.results);
                layout
            })
            .await?;
        }
        Ok(layout)
    }

    /// Continues the batch in progress, which another broker may have started.
    async fn follow(
        &mut self,
        settings: &Settings,
        image: &Image,
        mut state: State,
        ongoing: &Reassignments,
    ) -> Result<(), String> {
        let is_closed = |id: &i32| image.broker(*id).is_none_or(|broker| !broker.has_uncordoned_dirs());
        let mut lost = self.dead(settings);
        lost.extend(state.moves.iter().flat_map(Move::adding).filter(is_closed));
        match supervise(settings, &state, ongoing, &lost) {
            Progress::Cancel(moves) => {
                self.reassign(image, &moves, true).await?;
                let why = if settings.is_enabled { "its target is dead, cordoned or full" } else { "the balancer is disabled" };
                for one in &moves {
                    info!("[Balancer] cancelled the move of {one}: {why}");
                }
                self.paused_at = Some(Instant::now());
            }
            Progress::Finished => {
                self.store(requests::end(image, &state), None).await?;
                info!("[Balancer] the batch has ended, and its throttles are removed");
            }
            Progress::Running(moves) if moves.is_empty() => self.paused_at = Some(Instant::now()),
            Progress::Running(_) if state.throttle.is_some_and(|rate| rate != settings.throttle) => {
                state.throttle = Some(settings.throttle);
                self.store(requests::begin(image, &state), Some(&state)).await?;
            }
            Progress::Running(moves) => self.remind(format_args!(
                "{} partitions are still moving; if they do not catch up, raise ottla.balancer.throttle.bytes",
                moves.len()
            )),
            _ => {}
        }
        Ok(())
    }

    /// Changes the throttles and the state, and waits until the image has `state`.
    async fn store(
        &self,
        request: IncrementalAlterConfigsRequest,
        state: Option<&State>,
    ) -> Result<(), String> {
        let failed = |why: String| format!("failed to change the replication throttles: {why}");
        let response = self.controller.send_to_controller(request, REQUEST_TIMEOUT).await;
        let response = response.map_err(|why| failed(why.to_string()))?;
        if let Some(error) = response.responses.iter().find(|resource| resource.error_code != 0) {
            return Err(failed(requests::explain(error.error_code)));
        }
        let text = state.map(State::to_string);
        self.until(|image| stored_state(image) == text.as_deref()).await
    }

    /// Starts or cancels moves, and waits until the image shows that.
    async fn reassign(&self, before: &Image, moves: &[Move], cancel: bool) -> Result<(), String> {
        let failed = |why: String| format!("AlterPartitionReassignments failed: {why}");
        let response =
            self.controller.send_to_controller(requests::reassign(moves, cancel), REQUEST_TIMEOUT).await;
        let response = response.map_err(|why| failed(why.to_string()))?;
        if response.error_code != 0 {
            return Err(failed(requests::explain(response.error_code)));
        }
        let results = || {
            response.responses.iter().flat_map(|topic| topic.partitions.iter().map(move |p| (&topic.name, p)))
        };
        let has_changed = |image: &Image, topic: &str, index: i32| {
            image.partition(topic, index).map(|p| &p.replicas)
                != before.partition(topic, index).map(|p| &p.replicas)
        };
        self.until(|image| {
            results().all(|(topic, p)| p.error_code != 0 || has_changed(image, topic, p.partition_index))
        })
        .await?;
        match results().find(|(_, partition)| partition.error_code != 0) {
            Some((topic, p)) => {
                Err(failed(format!("{topic}-{}: {}", p.partition_index, requests::explain(p.error_code))))
            }
            None => Ok(()),
        }
    }

    async fn until(&self, condition: impl Fn(&Image) -> bool) -> Result<(), String> {
        let mut changes = self.replicas.image_changes();
        match timeout(REQUEST_TIMEOUT, changes.wait_for(|_| condition(&self.replicas.image()))).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err("a change did not reach this broker's metadata in time".to_owned()),
        }
    }

    fn warn_once(&mut self, lines: Vec<String>) {
        for line in lines.iter().filter(|line| !self.logged.contains(line)) {
            warn!("[Balancer] {line}");
        }
        self.logged = lines;
    }

    fn remind(&mut self, line: std::fmt::Arguments<'_>) {
        if self.reminded_at.elapsed() >= REMINDER {
            self.reminded_at = Instant::now();
            info!("[Balancer] {line}");
        }
    }
}

fn stored_state(image: &Image) -> Option<&str> {
    image.configs.get(&ConfigResource::cluster(), STATE_KEY)
}

fn reassignments(image: &Image) -> Reassignments {
    let moving = image.partitions().filter(|(_, _, partition)| partition.is_reassigning());
    moving
        .map(|(topic, index, partition)| {
            let target = partition.replicas.iter().copied().filter(|id| !partition.removing().contains(id));
            ((topic.name.to_string(), index), target.collect())
        })
        .collect()
}

/// Runs work that grows with the number of partitions off the node's timer thread.
async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| format!("planning failed: {error}"))
}
