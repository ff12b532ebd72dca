//! Opening or creating a partition's log (Kafka's `LogManager.getOrCreateLog`).

use std::sync::Arc;

use ottla_base::mutant;
use ottla_config::TopicConfig;
use ottla_log::{ClosedLogs, Error, LoadReport, Log, LogConfig, LogDir, OpenOptions, PartitionDir, Repair};
use uuid::Uuid;

use crate::{Checkpoints, partial_copy};

/// The parameters for opening or creating a partition's log.
#[derive(Debug, Clone)]
pub struct Opening<'a> {
    /// The log directory.
    pub dir: &'a LogDir,
    /// The partition's directory within it.
    pub partition: PartitionDir,
    /// The topic id, which distinguishes the topic from earlier ones of the same name.
    pub topic_id: Uuid,
    /// The log configuration.
    pub config: Arc<LogConfig>,
    /// The wall-clock time in milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// Whether the log directory was shut down cleanly.
    pub clean: bool,
    /// The partition's checkpoints, or `None` if it does not exist yet and must be created.
    pub found: Option<Checkpoints>,
    /// The log summaries saved at the last clean shutdown.
    pub closed: Option<&'a ClosedLogs>,
}

/// The result of opening a log.
#[derive(Debug)]
pub enum Opened {
    /// The log and the report of its loading and recovery.
    Log(Box<Log>, LoadReport),
    /// The log belongs to an earlier topic of the same name. The caller must move it out of the way.
    OfAnother {
        /// The id of that topic.
        topic_id: Uuid,
    },
}

impl Opening<'_> {
    /// Opens or creates the log. Call [`CheckpointFiles::opened`](crate::CheckpointFiles::opened) before
    /// appending to it.
    ///
    /// # Errors
    /// An I/O error, or corruption that recovery does not repair.
    pub fn open(&self) -> Result<Opened, Error> {
        let mut opened = self.open_tiered()?;
        if let Opened::Log(log, _) = &mut opened {
            log.set_tiered(false);
            log.drop_empty_epoch();
        }
        Ok(opened)
    }

    /// Like [`Opening::open`], for a topic that may be tiered ([`Log::open_tiered`]). A [`Replica`](crate::Replica) applies
    /// the topic's configuration to the log.
    ///
    /// # Errors
    /// As [`Opening::open`].
    pub fn open_tiered(&self) -> Result<Opened, Error> {
        self.open_log(false, None)
    }

    /// Like [`Opening::open_tiered`], but a log that ends below its recovery point is damaged. That holds if only a
    /// [`Replica`](crate::Replica) truncates it, and if checkpoints are [reset](crate::CheckpointFiles::reset) before a log is
    /// created under their name.
    ///
    /// # Errors
    /// As [`Opening::open`]. The caller must keep the checkpoints for the next attempt.
    pub fn open_whole(&self) -> Result<Opened, Error> {
        self.open_log(true, None)
    }

    /// Like [`Opening::open_whole`], but a log of a tiered `topic` is also damaged if it has lost the producer state of its
    /// remote records, and that cannot be restored. The files alone do not tell: after a crash, any log may seem to start
    /// before its first segment.
    ///
    /// # Errors
    /// As [`Opening::open_whole`].
    pub fn open_for(&self, topic: &TopicConfig) -> Result<Opened, Error> {
        self.check_remote_producers(topic)?;
        self.open_whole()
    }

    /// Like [`Opening::open_for`], but a log with damaged or missing segments opens with [holes](Log::holes), if the other files
    /// show which offsets they had. The caller must then [repair](crate::Replica::next_repair_step) the replica.
    ///
    /// # Errors
    /// As [`Opening::open_whole`].
    pub fn open_repairable(&self, topic: &TopicConfig) -> Result<Opened, Error> {
        self.check_remote_producers(topic)?;
        match self.open_log(true, Some(topic)) {
            Err(Error::Corrupt { .. }) if mutant::is("damaged-log-opened-as-new") => {
                Opening { found: Some(Checkpoints::default()), ..self.clone() }.open_whole()
            }
            opened => opened,
        }
    }

    fn check_remote_producers(&self, topic: &TopicConfig) -> Result<(), Error> {
        if let Some(found) = self.found.filter(|_| topic.remote_storage) {
            let (dir, partition) = (self.dir, &self.partition);
            match Log::check_remote_producers(dir, partition, found.log_start.unwrap_or(0)) {
                Err(Error::Corrupt { path, .. })
                    if Log::restore_remote_producers(dir, partition, &self.options())? =>
                {
                    tracing::warn!(
                        "rebuilt {} from a later snapshot: it was missing or damaged",
                        path.display()
                    );
                }
                checked => checked?,
            }
        }
        Ok(())
    }

    fn options(&self) -> OpenOptions {
        let found = self.found.unwrap_or_default();
        OpenOptions {
            config: self.config.clone(),
            now_ms: self.now_ms,
            clean: self.clean,
            recovery_point: found.recovery_point,
            log_start: found.log_start.unwrap_or(0),
            high_watermark: found.high_watermark,
        }
    }

    /// With `repairable`, the topic's configuration, the log may have holes.
    fn open_log(&self, must_be_whole: bool, repairable: Option<&TopicConfig>) -> Result<Opened, Error> {
        let Opening { dir, partition, .. } = self;
        let (found, mut options) = (self.found.unwrap_or_default(), self.options());
        // The cleaner's checkpoint stays when `cleanup.policy` changes. The gaps of Apache Kafka's compaction are no lost
        // records, even if they are above its recovery point or have the producer snapshot of a shutdown.
        let was_compacted = !self.config.compact && found.first_dirty.is_some();
        if was_compacted {
            options.config =
                Arc::new(LogConfig { compact: true, delete: false, ..LogConfig::clone(&self.config) });
        }
        let (mut log, mut report) = if self.found.is_none() {
            (Log::create(dir, partition, Some(self.topic_id), &options)?, LoadReport::default())
        } else if let Some(topic) = repairable {
            Log::open_repairable(dir, partition, &options, self.closed, topic.remote_storage)?
        } else {
            Log::open_tiered(dir, partition, &options, self.closed)?
        };
        if repairable.is_some() {
            log.keep_inventory();
        }
        match log.topic_id() {
            Some(topic_id) if topic_id != self.topic_id => return Ok(Opened::OfAnother { topic_id }),
            _ => {}
        }
        let (end, durable) = (log.log_end(), found.recovery_point);
        if must_be_whole && end < durable {
            let reason =
                format!("the log ends at offset {end}, but the records up to {durable} were durable");
            return Err(Error::Corrupt { path: log.path().to_owned(), position: log.size(), reason });
        }
        if was_compacted {
            // That file may get lost. So raise the recovery point, and let retention remove such snapshots.
            let settled = log.flush(self.now_ms).and_then(|_| log.apply_retention(self.now_ms)).map(drop);
            settled.or_else(|error| if error.is_transient() { Ok(()) } else { Err(error) })?;
            log.set_config(self.config.clone());
        }
        if log.topic_id().is_none() {
            let lost = Repair::LostTopicId { file: log.path().join("partition.metadata") };
            if log.size() > 0 && !report.repairs.contains(&lost) {
                report.repairs.push(lost);
            }
            log.set_topic_id(self.topic_id)?;
        }
        // A crash can bring back deleted records without their epochs, and no divergence would be found among them.
        if !log.is_tiered() && !log.is_damaged() {
            log.restore_leader_epochs()
                .or_else(|error| if error.is_transient() { Ok(()) } else { Err(error) })?;
        }
        log.set_first_dirty(found.first_dirty.unwrap_or(0));
        log.set_partial_copy(partial_copy::is_partial(&log, found.high_watermark));
        Ok(Opened::Log(Box::new(log), report))
    }
}
