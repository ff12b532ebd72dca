//! `/api/recovery`: the cluster's backups and mirrors.

use std::time::Duration;

use ottla_admin::Admin;
use ottla_records::clock::now_ms;
use ottla_status::recovery::{BackupStatus, MirrorStatus};
use serde::Serialize;

use super::{ApiError, Call, Empty, Route};

/// Shorter than the route's limit, so that one list is returned even if the other is late.
const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of failed topics listed for a mirror.
const MAX_LISTED_TOPICS: usize = 20;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/api/recovery", "backups and mirrors, with the age of their last points", get)]
}

/// The backups and mirrors that the user may describe.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Recovery {
    backups: Vec<BackupRow>,
    mirrors: Vec<MirrorRow>,
    /// Why the backups are unknown, if they are.
    backups_error: Option<String>,
    /// Why the mirrors are unknown, if they are.
    mirrors_error: Option<String>,
}

/// A backup of this cluster, as its process last reported it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct BackupRow {
    name: String,
    /// The age of the last restore point. Null before the first.
    point_age_ms: Option<i64>,
    /// Whether there has been no restore point for five minutes, or a scheduled run is missing.
    is_overdue: bool,
    /// The number of times that retention or DeleteRecords has overtaken the backup.
    gaps: u64,
    /// Why there is no newer restore point.
    problem: Option<String>,
    /// What a restore would lack, such as the topics that the restore points go on without.
    warnings: Vec<String>,
}

/// A mirror into this cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct MirrorRow {
    name: String,
    /// The source's bootstrap servers.
    source: String,
    /// `starting`, `mirroring`, `paused`, `stopping`, `stopped`, `failed` or `unknown`.
    state: String,
    /// The number of offsets that the source has and this cluster lacks.
    lag: Option<i64>,
    /// The age of the last consistent point. Null before the first.
    point_age_ms: Option<i64>,
    /// Whether there has been no point for five minutes, although the mirror is neither paused nor stopped.
    is_overdue: bool,
    /// Why there is no newer point, or why the release does not proceed.
    problem: Option<String>,
    /// The number of topics that are no longer followed.
    failed_topics: usize,
    /// The first of them.
    failures: Vec<MirrorFailure>,
    /// What else a failover would lack or change, such as schemas and the offsets of groups.
    warnings: Vec<String>,
}

/// A topic that a mirror no longer follows.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct MirrorFailure {
    topic: String,
    problem: String,
}

async fn get(call: Call, _: Empty) -> Result<Recovery, ApiError> {
    let found = Admin::new(&call.brokers().await?).describe_recovery(QUERY_TIMEOUT).await;
    let now = now_ms();
    Ok(Recovery {
        backups_error: found.backups.as_ref().err().map(ToString::to_string),
        mirrors_error: found.mirrors.as_ref().err().map(ToString::to_string),
        backups: found.backups.into_iter().flatten().map(|it| backup_row(it, now)).collect(),
        mirrors: found.mirrors.into_iter().flatten().map(|it| mirror_row(it, now)).collect(),
    })
}

fn backup_row(status: BackupStatus, now_ms: i64) -> BackupRow {
    BackupRow {
        point_age_ms: status.point_age_ms(now_ms),
        is_overdue: status.is_overdue(now_ms),
        name: status.name,
        gaps: status.gaps,
        problem: status.problem,
        warnings: status.warnings,
    }
}

fn mirror_row(status: MirrorStatus, now_ms: i64) -> MirrorRow {
    MirrorRow {
        point_age_ms: status.point_age_ms(now_ms),
        is_overdue: status.is_overdue(now_ms),
        failed_topics: status.failed_topics(),
        failures: (status.topics.into_iter())
            .filter_map(|topic| Some(MirrorFailure { topic: topic.name, problem: topic.problem? }))
            .take(MAX_LISTED_TOPICS)
            .collect(),
        name: status.name,
        source: status.source,
        state: status.state,
        lag: status.lag,
        problem: status.problem,
        warnings: status.warnings,
    }
}
