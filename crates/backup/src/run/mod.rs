//! A running backup: reads the source, uploads packs of batches, and lists them in manifests, all at the same time.

mod hidden;
pub(crate) mod monitor;
mod recorder;
mod selection;
pub(crate) mod source;
pub(crate) mod writer;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use ottla_admin::capture::{CaptureEvent, CaptureOptions, TopicFilter};
use ottla_admin::{Admin, schemas};
use ottla_base::clock::now_ms;
use ottla_client::Cluster;
use ottla_import::PartitionId;
use ottla_remote_storage::Objects;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::format::names::{DataId, Origin};
use crate::task::{Task, finish};
use crate::{Backup, Error, ErrorKind, Key, Result};
use hidden::Hidden;
use monitor::Monitor;
use recorder::{Recorder, Update};
use selection::Selection;
use source::{ClusterSource, Source};
use writer::{Writer, upload};

const MAX_UPLOADS: usize = 4;
/// The number of data objects at which uploads wait for a manifest.
const MAX_UNLISTED_OBJECTS: usize = 256;
/// The longest time between manifests. They renew the lease, and save the progress of a copy that has no point yet.
const HEARTBEAT: Duration = Duration::from_millis(3_500);
const TICK: Duration = Duration::from_millis(250);
/// The time that the last uploads get after a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The time to find the topic of the schemas.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// With `once`, the time without a stored batch after which the run gives up.
const ONCE_PATIENCE: Duration = Duration::from_secs(300);

/// The settings of [`run`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RunOptions {
    /// The topics to copy, as for [`TopicFilter::new`].
    pub topics: Option<String>,
    /// The topics to leave out.
    pub exclude: Option<String>,
    /// The topic of the schema registry, which is always copied. With the default, the cluster's own is found.
    pub schemas_topic: String,
    /// Whether to stop at the first new restore point.
    pub once: bool,
    /// With `once`, the time until the next run, after which the backup is overdue. The default is a day.
    pub interval: Duration,
    /// Whether to compress the batches that the producers have not compressed.
    pub compress: bool,
    /// The key, for an encrypted backup.
    pub key: Option<Key>,
    /// Whether to use a store without conditional writes. Two runs at the same time can then destroy the backup.
    pub allow_unconditional_writes: bool,
    /// Whether to copy no ACLs and no SCRAM users.
    pub no_acls: bool,
    /// How long a process that writes no manifest keeps the backup.
    pub(crate) lease: Duration,
    pub(crate) checkpoint_interval: u64,
}

impl Default for RunOptions {
    fn default() -> RunOptions {
        RunOptions {
            topics: None,
            exclude: None,
            schemas_topic: schemas::DEFAULT_TOPIC.to_owned(),
            once: false,
            interval: Duration::from_secs(86_400),
            compress: true,
            key: None,
            allow_unconditional_writes: false,
            no_acls: false,
            lease: 2 * HEARTBEAT,
            checkpoint_interval: 256,
        }
    }
}

impl RunOptions {
    fn filter(&self) -> Result<TopicFilter> {
        let filter = TopicFilter::new(self.topics.as_deref(), self.exclude.as_deref());
        Ok(filter.map_err(Error::refused)?.with_topic(&self.schemas_topic))
    }
}

/// Copies the cluster until `stop` completes. It continues an earlier backup of the same cluster, and waits out failures of the
/// cluster and the store, apart from those that need the operator.
pub async fn run(
    cluster: &Cluster,
    objects: &Objects,
    options: &RunOptions,
    monitor: &Arc<Monitor>,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    options.filter()?;
    let (cluster_id, mut stop) = (cluster.cluster_id(), pin!(stop));
    let open = async {
        loop {
            match Writer::open(objects, &cluster_id, options, monitor.clone()).await {
                // A continuous backup outlasts an outage at its start too.
                Err(error) if error.kind() == crate::ErrorKind::Outage && !options.once => {
                    monitor.log(&format!("{error}; trying again"));
                    tokio::time::sleep(HEARTBEAT).await;
                }
                opened => return opened,
            }
        }
    };
    let writer = tokio::select! {
        writer = open => writer?,
        () = &mut stop => return Ok(()),
    };
    let verb = if writer.origin == Origin::Run(0) { "beginning" } else { "continuing" };
    monitor.set_interval(options.once.then_some(options.interval));
    monitor.log(&format!("{verb} the backup of cluster {cluster_id} in {}", objects.location()));
    let mut options = options.clone();
    let schemas_denial = find_schemas(cluster, &mut options.schemas_topic, monitor).await;
    let mut capture = CaptureOptions::new(options.filter()?);
    let last = &writer.state.point;
    if let Some(head) = &last.head {
        capture.next_producer_id = head.next_producer_id;
        let current = last.topics.keys().filter(|name| !last.left_out.contains_key(*name));
        // A single run must wait for every topic, because there is no later point.
        capture.established = (!options.once).then(|| current.cloned().collect());
    }
    let known = last.topics.keys().chain(last.left_out.keys()).cloned().collect();
    let hidden = Hidden::new(options.filter()?, known, schemas_denial);
    let source = ClusterSource::start(cluster, capture, hidden, &options, monitor);
    let result = copy(writer, source, &options, monitor, stop).await;
    if result.is_ok() {
        source::report(&Admin::new(cluster), monitor).await;
    }
    result
}

/// The updates on their way into the store.
struct Pipeline {
    backup: Backup,
    monitor: Arc<Monitor>,
    compress: bool,
    next_data: DataId,
    uploads: FuturesOrdered<Task<Result<Update>>>,
    /// The updates whose data objects are stored.
    ready: Update,
    /// The writer is in one of these two.
    idle: Option<Writer>,
    writing: Option<Task<Result<Writer>>>,
    written_at: Instant,
    uploaded_at: Instant,
}

impl Pipeline {
    fn push(&mut self, recorder: &mut Recorder) {
        let (mut update, pack) = recorder.take();
        let (backup, monitor, id) = (self.backup.clone(), self.monitor.clone(), self.next_data);
        let compress = self.compress;
        self.next_data.sequence += u64::from(!pack.is_empty());
        self.uploads.push_back(Task::spawn(async move {
            if !pack.is_empty() {
                update.data.push(upload(backup, monitor, id, pack, compress).await?);
            }
            Ok(update)
        }));
    }

    /// Returns whether a manifest or an upload is taking long. Their retries report an error only after a minute.
    fn is_waiting(&self) -> bool {
        self.writing.is_some() && self.written_at.elapsed() > HEARTBEAT
            || self.uploads.len() >= MAX_UPLOADS && self.uploaded_at.elapsed() > HEARTBEAT
    }

    fn needs_manifest(&self) -> bool {
        self.ready.point.is_some() || self.ready.data.len() >= MAX_UNLISTED_OBJECTS
    }

    /// Starts a manifest if one is due, and waits for the end of an upload or a manifest. It is cancel safe.
    async fn advance(&mut self) -> Result<()> {
        if (self.needs_manifest() || self.written_at.elapsed() >= HEARTBEAT)
            && let Some(mut writer) = self.idle.take()
        {
            let update = std::mem::take(&mut self.ready);
            self.written_at = Instant::now();
            self.writing =
                Some(Task::spawn(async move { writer.commit(update, false).await.map(|()| writer) }));
        }
        let has_space = !self.needs_manifest();
        tokio::select! {
            writer = finish(&mut self.writing) => self.idle = Some(writer?),
            Some(update) = self.uploads.next(), if has_space => {
                let update = update?;
                if !update.data.is_empty() {
                    self.uploaded_at = Instant::now();
                }
                self.ready.extend(update);
            }
        }
        Ok(())
    }

    /// Stores the rest, and gives up the lease.
    async fn close(mut self) -> Result<()> {
        loop {
            match self.idle.take_if(|_| self.uploads.is_empty()) {
                Some(mut writer) => return writer.commit(self.ready, true).await,
                None => self.advance().await?,
            }
        }
    }
}

/// Replaces the default `topic` with the cluster's. Returns the built-in registry's topic with the reason, if it cannot be seen.
async fn find_schemas(cluster: &Cluster, topic: &mut String, monitor: &Monitor) -> Option<(String, String)> {
    let configured = timeout(SEARCH_TIMEOUT, schemas::configured_topic(cluster)).await.ok().flatten();
    if *topic == schemas::DEFAULT_TOPIC
        && let Ok(Ok(found)) = timeout(SEARCH_TIMEOUT, schemas::find_topic(cluster)).await
        && let Some(found) = found.or(configured.clone()).filter(|found| found != topic)
    {
        monitor.log(&format!("the cluster's schemas are in the topic {found}"));
        *topic = found;
    }
    if configured.as_ref() == Some(topic) {
        return Some((
            topic.clone(),
            format!("it has the schemas, but {}", schemas::denial(cluster, topic).await?),
        ));
    } else if let Some(warning) = schemas::unknown_registry_warning(cluster, topic).await {
        monitor.log(&warning);
    }
    None
}

pub(crate) async fn copy(
    writer: Writer,
    mut source: impl Source,
    options: &RunOptions,
    monitor: &Arc<Monitor>,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let mut recorder = Recorder::new(&writer.state, &options.schemas_topic, options.filter()?);
    let (mut selection, earlier_gaps) = (Selection::new(options)?, writer.state.counters.gaps);
    let mut pipeline = Pipeline {
        backup: writer.backup.clone(),
        monitor: monitor.clone(),
        compress: options.compress,
        next_data: DataId { origin: writer.origin, sequence: 0 },
        uploads: FuturesOrdered::new(),
        ready: Update::default(),
        idle: Some(writer),
        writing: None,
        written_at: Instant::now(),
        uploaded_at: Instant::now(),
    };
    let (mut stop, mut ticks) = (pin!(stop), interval(TICK));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut taken_at, mut observed_at) = (Instant::now(), Instant::now());
    let result = loop {
        let has_space = pipeline.uploads.len() < MAX_UPLOADS;
        if has_space && taken_at.elapsed() >= HEARTBEAT {
            pipeline.push(&mut recorder);
            taken_at = Instant::now();
            continue;
        }
        tokio::select! {
            biased;
            () = &mut stop => break Ok(()),
            result = pipeline.advance() => {
                result?;
                if options.once && monitor.has_own_point() {
                    let gaps = monitor.status().gaps.saturating_sub(earlier_gaps);
                    let why = "the source has deleted records before they were copied; run the backup more often, or raise the retention";
                    let omission = (gaps > 0).then(|| why.to_owned()).or_else(|| source.omission());
                    break selection.finish().and(omission.map_or(Ok(()), |why| Err(Error::refused(why))));
                }
            }
            _ = ticks.tick() => {
                if observed_at.elapsed() >= 4 * TICK {
                    observed_at = Instant::now();
                    observe(&recorder, &source, pipeline.is_waiting(), monitor);
                }
                if options.once && pipeline.uploaded_at.elapsed() > ONCE_PATIENCE {
                    let why = monitor.status().problem.unwrap_or("the source has yielded none".to_owned());
                    break Err(Error::new(ErrorKind::Cluster, format_args!("failed to reach a restore point: {why}")));
                }
            }
            event = source.next(), if has_space => {
                let event = match event {
                    Ok(event) => event,
                    Err(error) => break Err(error),
                };
                if matches!(event, CaptureEvent::Point(_)) {
                    recorder.access = source.access();
                    recorder.hidden_groups = source.hidden_groups();
                } else if let CaptureEvent::Topics(topics) = &event {
                    match selection.check(topics, &recorder) {
                        Ok(warnings) => warnings.iter().for_each(|warning| monitor.log(warning)),
                        Err(error) => break Err(error),
                    }
                }
                // After an error here, the recorder's pack is incomplete and must not be stored.
                let effects = recorder.handle(event, now_ms())?;
                effects.seeks.iter().for_each(|(partition, resume)| source.seek(partition, *resume));
                effects.warnings.iter().for_each(|warning| monitor.log(warning));
                if recorder.is_due() {
                    pipeline.push(&mut recorder);
                    taken_at = Instant::now();
                }
            }
        }
    };
    drop(source);
    pipeline.push(&mut recorder);
    match timeout(STOP_TIMEOUT, pipeline.close()).await {
        Ok(closed) => result.and(closed),
        Err(_) => {
            monitor.log(
                "the store has not taken the last objects in time; the next run copies their records again",
            );
            result
        }
    }
}

fn observe(recorder: &Recorder, source: &impl Source, waits_for_store: bool, monitor: &Monitor) {
    let lags = recorder.tails().iter().filter_map(|((topic, index), tail)| {
        Some(source.end(&PartitionId::new(topic.as_str(), *index))?.saturating_sub(tail.end).max(0))
    });
    let store = waits_for_store.then(|| "the store is slow, or does not respond".to_owned());
    let problem = store.or_else(|| source.obstacle()).or(recorder.obstacle.clone());
    monitor.observe(lags.fold(0, i64::saturating_add), problem);
}
