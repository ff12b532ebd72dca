//! Log cleaner metrics, named as in Apache Kafka's `LogCleaner` and `LogCleanerManager`.

use ottla_status::{Family, MetricSink, gauge};

use super::LogCleaner;
use crate::lifecycle::clock::wall_ms;
use crate::partition::ReplicaManager;

impl LogCleaner {
    pub(crate) fn report(&self, replicas: &ReplicaManager, sink: &mut MetricSink<'_>) {
        const USED: Family = gauge(
            "kafka_log_logcleaner_max_buffer_utilization_percent",
            "Utilization of the dedupe buffer in the last compaction.",
        );
        const RECOPIED: Family = gauge(
            "kafka_log_logcleaner_cleaner_recopy_percent",
            "Bytes that the last compaction retained, as a percentage of the bytes it read.",
        );
        const TOOK: Family =
            gauge("kafka_log_logcleaner_max_clean_time_secs", "Seconds that the last compaction took.");
        const OVERDUE: Family = gauge(
            "kafka_log_logcleaner_max_compaction_delay_secs",
            "Seconds by which a log has passed max.compaction.lag.ms.",
        );
        const DEAD: Family =
            gauge("kafka_log_logcleaner_deadthreadcount", "Log cleaner threads that are not running.");
        const DIRTY: Family = gauge(
            "kafka_log_logcleanermanager_max_dirty_percent",
            "Highest dirty ratio of any log, in percent.",
        );
        const SINCE: Family = gauge(
            "kafka_log_logcleanermanager_time_since_last_run_ms",
            "Milliseconds since a compaction has ended; 0 before the first one.",
        );
        const FAILED: Family = gauge(
            "kafka_log_logcleanermanager_uncleanable_partitions_count",
            "Partitions that could not be compacted.",
        );
        const FAILED_BYTES: Family = gauge(
            "kafka_log_logcleanermanager_uncleanable_bytes",
            "Bytes of partitions that could not be compacted.",
        );
        // The lock is held while the threads are being restarted.
        let dead = self.threads.try_lock().map_or(0, |threads| {
            let wanted = threads.settings.as_ref().filter(|settings| settings.enabled);
            let running = threads.running.iter().filter(|thread| !thread.is_finished()).count();
            (wanted.map_or(0, |settings| settings.threads.max(1) as usize)).saturating_sub(running)
        });
        let state = self.shared.state.lock();
        let percent = |share: f64| (share * 100.0).round();
        let last = state.last;
        let recopied = last
            .map_or(0.0, |last| last.counts.bytes_written as f64 / (last.counts.bytes_read as f64).max(1.0));
        sink(&USED, &[], percent(last.map_or(0.0, |last| last.counts.map_used)));
        sink(&RECOPIED, &[], percent(recopied));
        sink(&TOOK, &[], last.map_or(0.0, |last| last.took.as_secs_f64().round()));
        sink(&OVERDUE, &[], (state.most_overdue_ms / 1000) as f64);
        sink(&DEAD, &[], dead as f64);
        sink(&DIRTY, &[], percent(state.most_dirty));
        sink(&SINCE, &[], last.map_or(0, |last| (wall_ms() - last.ended_ms).max(0)) as f64);
        let mut failed = vec![(0_usize, 0_u64); replicas.dirs().len()];
        for ((topic, index), failure) in state.failed() {
            let bytes =
                replicas.partitions().by_id(*topic, *index).map_or(0, |partition| partition.size_bytes());
            let (count, all) = &mut failed[failure.dir];
            (*count, *all) = (*count + 1, *all + bytes);
        }
        drop(state);
        let paths: Vec<String> = replicas.dirs().iter().map(|dir| dir.path().display().to_string()).collect();
        for (path, (count, _)) in paths.iter().zip(&failed) {
            sink(&FAILED, &[("logdirectory", path)], *count as f64);
        }
        for (path, (_, bytes)) in paths.iter().zip(&failed) {
            sink(&FAILED_BYTES, &[("logdirectory", path)], *bytes as f64);
        }
    }
}
