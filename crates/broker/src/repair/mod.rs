//! Finds damaged replicas, and repairs them from the others.
//!
//! Damage is found when a log is opened, by the [`scrub`] of each log directory, and by the check of [`suspects`]. Each damaged
//! replica then gets a task that carries out the steps of [`ottla_replica::Repairing`].

mod fetch;
mod history;
mod report;
mod scrub;
mod suspects;

use std::sync::Arc;
use std::time::Duration;

use ottla_replica::{RepairStep, Repairing};
use ottla_status::report::EndedRepair;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

pub(crate) use fetch::REPAIR_REPLICA_ID;
pub(crate) use report::{accept_loss, check_replica, damaged_replicas, report_metrics, scrub_report};

use crate::alarms::Alarm;
use crate::controller::ControllerHost;
use crate::coordinator::InterBrokerChannel;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::supervise;
use crate::partition::{Partition, RepairProgress, ReplicaManager, Stuck};

/// The most repairs that copy at the same time. Each holds two files and one response.
const MAX_ACTIVE: usize = 8;
/// The pause after a round in which no replica had the batch.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The pause after an error of the local disk.
const ERROR_PAUSE: Duration = Duration::from_secs(5);
/// How long replicas that do not respond are awaited before the alarm offers to go on without them.
const PATIENCE: Duration = Duration::from_secs(30);

type PartitionObserver = Box<dyn Fn(&Arc<Partition>) + Send + Sync>;

/// What the repairs of a broker need.
pub(crate) struct Repairer {
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) controller: Arc<ControllerHost>,
    pub(crate) inter_broker: Arc<InterBrokerChannel>,
    /// Called for a replica that is whole after a repair or a suspicion. A coordinator may have failed to load it.
    pub(crate) on_whole: PartitionObserver,
}

impl Repairer {
    /// Starts the tasks, which run until the node stops.
    pub(crate) fn start(self) {
        let repairer = Arc::new(self);
        let lifecycle = repairer.replicas.lifecycle();
        for dir in 0..repairer.replicas.dirs().len() {
            supervise::spawn(lifecycle, "scrubber", scrub::run(repairer.replicas.clone(), dir));
            supervise::spawn(lifecycle, "file check", scrub::check_lengths(repairer.replicas.clone(), dir));
            supervise::spawn(lifecycle, "suspect check", suspects::run(repairer.clone(), dir));
        }
        supervise::spawn(lifecycle, "repair manager", repairer.clone().run());
    }

    async fn run(self: Arc<Self>) {
        let active = Arc::new(Semaphore::new(MAX_ACTIVE));
        let mut tasks = tokio::task::JoinSet::new();
        for dir in 0..self.replicas.dirs().len() {
            tasks.spawn(history::load(self.replicas.clone(), dir));
        }
        loop {
            tokio::select! {
                partition = self.replicas.brokers().repairs.next() => {
                    tasks.spawn(self.clone().repair(partition, active.clone()));
                }
                Some(ended) = tasks.join_next() => match ended {
                    Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    _ => {}
                },
            }
        }
    }

    /// Repairs one replica, until it is whole or closed.
    async fn repair(self: Arc<Self>, partition: Arc<Partition>, active: Arc<Semaphore>) {
        let (brokers, id) = (self.replicas.brokers(), (partition.topic_id(), partition.index()));
        let (repairs, began) = (&brokers.repairs, Instant::now());
        repairs.found.add(1);
        repairs.running.lock().insert(id, RepairProgress::default());
        self.report(&partition, None).await;
        let (mut repair, mut is_first_run) = (Repairing::default(), true);
        loop {
            let permit = active.acquire().await;
            let paused;
            (paused, repair) =
                match self.run_until_pause(&partition, repair, std::mem::take(&mut is_first_run)).await {
                    Ok(ran) => ran,
                    Err(_) => return,
                };
            drop(permit);
            match paused {
                Ok(RepairStep::Done) => break,
                Ok(RepairStep::Wait { offset, unavailable }) => {
                    let stuck = Stuck { offset, unavailable };
                    let is_final = stuck.unavailable.is_empty() || began.elapsed() >= PATIENCE;
                    repairs.running.lock().entry(id).or_default().stuck = Some(stuck.clone());
                    self.report(&partition, is_final.then_some(&stuck)).await;
                }
                Ok(_) => self.controller.report_directory(&self.replicas.image(), id),
                Err(error) => {
                    warn!("failed to repair {partition:?}: {error}; retrying");
                    sleep(ERROR_PAUSE).await;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
        // The next repair may have begun.
        if !partition.is_damaged() {
            repairs.running.lock().remove(&id);
            brokers.alarms.clear(Alarm::DamagedLog, format!("{partition:?}"));
        }
        repairs.fetched_bytes.add(repair.fetched_bytes());
        if partition.metrics().is_none() {
            return;
        }
        let has_lost_records = repair.has_lost_records();
        repairs.repaired.add(u64::from(!has_lost_records));
        info!(
            "{} {partition:?} in {} ms, with {} bytes from other replicas",
            if has_lost_records { "gave up records of" } else { "repaired" },
            began.elapsed().as_millis(),
            repair.fetched_bytes()
        );
        for file in repair.kept_files() {
            warn!(
                "{partition:?} goes on without its lost records; the damaged file is kept as {}",
                file.display()
            );
        }
        self.controller.report_directory(&self.replicas.image(), id);
        (self.on_whole)(&partition);
        let (node, topic) = (brokers.node_id(), partition.topic().to_owned());
        let ended =
            EndedRepair { time_ms: wall_ms(), node, topic, partition: partition.index(), has_lost_records };
        history::record(&self.replicas, partition.dir(), ended).await;
    }

    /// Runs steps until one needs a pause. Fails if the node stops.
    async fn run_until_pause(
        &self,
        partition: &Arc<Partition>,
        mut repair: Repairing,
        is_first_run: bool,
    ) -> Result<(Result<RepairStep, ottla_log::Error>, Repairing), String> {
        let id = (partition.topic_id(), partition.index());
        let mut response: Option<fetch::Response> = None;
        let (mut is_reported, mut was_damaged) = (!is_first_run, false);
        loop {
            let image = self.replicas.image();
            let registered = image.topics.by_id(id.0).and_then(|topic| topic.partition(id.1));
            // The image that clients see follows the one that has opened the log.
            let replicas = match (registered, partition.metrics()) {
                (Some(registered), _) => registered.replicas.to_vec(),
                (None, None) => Vec::new(),
                (None, Some(_)) => return Ok((Ok(RepairStep::Resign), repair)),
            };
            let accepted =
                self.replicas.brokers().repairs.running.lock().get_mut(&id).and_then(|it| it.accepted.take());
            let received = response.take();
            let advance = move |partition: &Arc<Partition>| {
                let step = || {
                    received.map_or(Ok(()), |it| repair.fetched(it.source, it.fetched()))?;
                    match partition.next_repair_step(&mut repair, &replicas, accepted, wall_ms())? {
                        RepairStep::Work => repair.work().map(|()| RepairStep::Work),
                        step => Ok(step),
                    }
                };
                (step(), repair)
            };
            let step;
            (step, repair) = partition.in_repair_queue(advance).await?;
            match step {
                Ok(RepairStep::Work) => {
                    self.replicas.brokers().repairs.running.lock().entry(id).or_default().stuck = None;
                    // The examination of a wrong index may find damaged batches, and so may a reader meanwhile.
                    if !std::mem::replace(&mut was_damaged, partition.is_damaged()) && was_damaged {
                        self.controller.report_directory(&image, id);
                    }
                }
                Ok(RepairStep::Fetch { source, fetch }) => {
                    // The holes are known only after the examination.
                    if !std::mem::replace(&mut is_reported, true) {
                        self.report(partition, None).await;
                    }
                    response = Some(fetch::send(&self.inter_broker, source, partition, &fetch).await);
                }
                paused => return Ok((paused, repair)),
            }
        }
    }

    /// Withdraws the replica if another can take its place, and raises the alarm. With `stuck`, that names the way out.
    async fn report(&self, partition: &Arc<Partition>, stuck: Option<&Stuck>) {
        self.controller.report_directory(&self.replicas.image(), (partition.topic_id(), partition.index()));
        let Ok(Some(damage)) = partition.in_repair_queue(|partition| partition.describe_damage()).await
        else {
            return;
        };
        let Some(hole) = damage.holes.first() else { return };
        let (first, last, cause) = (hole.first_offset, hole.last_offset, &hole.cause);
        let more = if damage.holes.len() > 1 { ", and so are later ones" } else { "" };
        let command = format!("`ottla repair -t {} -p {}`", partition.topic(), partition.index());
        let next = match stuck.map(|stuck| &stuck.unavailable[..]) {
            None => "looking for them on the other replicas".to_owned(),
            Some([]) => format!(
                "no replica has them, so consumers stop there; restore the file and restart the node, or give them up with {command}"
            ),
            Some(brokers) => {
                format!("start the brokers {brokers:?}, which may have them, or give them up with {command}")
            }
        };
        let message =
            format!("the offsets {first} to {last} of {partition:?} are damaged{more} ({cause}); {next}");
        self.replicas.brokers().alarms.raise(Alarm::DamagedLog, format!("{partition:?}"), message);
    }
}
