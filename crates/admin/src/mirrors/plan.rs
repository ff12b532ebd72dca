//! Reads the destination's state for the plan of a failover or a promotion.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_import::mirror::release::{self, ReleasePlan, ReleasedTopic, Scope};
use ottla_import::mirror::{Reports, Topics, inspect_leaders};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::definition::{ReleaseOptions, Selection};
use super::logs::retried;
use super::records::{RecordedPoint, Status};
use super::{POLL_INTERVAL, groups};
use crate::import::Destination;
use crate::{Admin, Error, Result};

/// How long a copy must be offline before a release goes on without it. A planned change of leaders takes less.
const OFFLINE_FOR: Duration = Duration::from_secs(2);
/// How long the leaders get for their reports. After each, a dead leader may have been fenced, so its topic is offline.
const INSPECT_TIMEOUTS: [Duration; 4] =
    [Duration::from_secs(3), Duration::from_secs(6), Duration::from_secs(12), Duration::from_secs(40)];
/// How long `--latest` waits for the last appends to commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the groups are read if that is only needed to name some of them.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(5);
const MIN_ISR_KEY: &str = "min.insync.replicas";

/// What a failover would do now.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct FailoverPlan {
    /// The time of the last consistent point, in milliseconds since the Unix epoch.
    pub point_ms: Option<i64>,
    /// The topics that become writable.
    pub topics: Vec<ReleasedTopic>,
    /// The source's topics that have no copy, and so are not released.
    pub missing: Vec<String>,
    /// The topics that the mirror stopped following before the point, with the time of their own last point, or 0 if they
    /// are in none. Later transactions lack their records in these topics.
    pub outdated: BTreeMap<String, i64>,
    /// Up to 50 topics that a failback has deleted, and that are not copied again yet. Only its saved files have all their records.
    pub incomplete: Vec<String>,
    /// The number of groups whose offsets are set.
    pub groups: usize,
    /// The groups that have members at the destination, or no coordinator, so that their offsets cannot be set.
    pub active_groups: Vec<String>,
    /// The destination's own groups that have consumed removed records. Their offsets are lowered.
    pub local_groups: Vec<String>,
    /// The groups that are further at the destination than in the point, and are moved backwards.
    pub rewound_groups: Vec<String>,
    /// The groups that also have offsets in topics that stay read-only. Once they run here, those are no longer mirrored.
    pub split_groups: Vec<String>,
    /// The selected copies that stay read-only because the destination cannot write them now, each with the reason. A later
    /// failover releases them.
    pub offline: BTreeMap<String, String>,
    /// The topics that are not selected, and that the mirror goes on with.
    pub remaining: Vec<String>,
    /// The warnings of the mirror's status.
    pub warnings: Vec<String>,
    /// Those of them for which a failover needs [`ReleaseOptions::allow_incomplete`].
    pub omissions: Vec<String>,
}

impl FailoverPlan {
    pub(super) fn new(status: &Status, Planned { scope, plan, .. }: Planned) -> FailoverPlan {
        FailoverPlan {
            point_ms: status.point_ms,
            topics: plan.topics,
            missing: plan.missing,
            outdated: plan.outdated,
            incomplete: Vec::new(),
            groups: plan.at.point.groups.len(),
            active_groups: plan.active_groups,
            local_groups: plan.local_groups,
            rewound_groups: plan.rewound_groups,
            split_groups: if scope.is_partial() { plan.split_groups } else { Vec::new() },
            offline: scope.offline,
            remaining: scope.remaining,
            warnings: status.warnings.clone(),
            omissions: status.omissions.values().cloned().collect(),
        }
    }

    /// Fails if a group's members would hold up the release.
    pub fn check_groups(&self, options: ReleaseOptions) -> Result<()> {
        Ok(release::check_groups(&self.active_groups, options)?)
    }
}

/// Fails if the copy lacks something that the operator has not accepted.
pub(super) fn check_complete(status: &Status, options: ReleaseOptions) -> Result<()> {
    if status.omissions.is_empty() || options.allow_incomplete {
        return Ok(());
    }
    let omissions: Vec<&str> = status.omissions.values().map(String::as_str).collect();
    Err(Error::failed(format!(
        "nothing was released, because {}\n    next: correct that while the source is there, or add --allow-incomplete",
        omissions.join("\n    and ")
    )))
}

/// The plan of a release, with what it was made from.
pub(super) struct Planned {
    pub(super) scope: Scope,
    pub(super) reports: Reports,
    pub(super) plan: ReleasePlan,
}

/// The destination of a mirror that is about to release topics.
pub(super) struct Planner<'a> {
    pub(super) admin: &'a Admin,
    pub(super) destination: &'a Destination,
    pub(super) status: &'a Status,
    pub(super) recorded: Option<&'a RecordedPoint>,
}

impl Planner<'_> {
    /// Returns an error if a request has failed, and the inner one if the release must be refused.
    pub(super) async fn plan(
        &self,
        releasable: Topics,
        selection: &Selection,
        latest: bool,
    ) -> Result<Result<Planned>> {
        let filter = match selection.filter() {
            Ok(filter) => filter,
            Err(why) => return Ok(Err(why)),
        };
        let mut selected = releasable.clone();
        selected.retain(|name, _| filter.matches(name));
        let (reports, offline) = self.inspect(&selected, latest).await?;
        let planned = {
            let matches = |name: &str| filter.matches(name);
            let is_selected = (!selection.is_all()).then_some(&matches as &dyn Fn(&str) -> bool);
            Scope::new(self.status, releasable, is_selected, offline).and_then(|scope| {
                Ok((ReleasePlan::new(self.status, self.recorded, &scope, &reports, latest)?, scope))
            })
        };
        let (mut plan, scope) = match planned {
            Ok(planned) => planned,
            Err(refusal) => return Ok(Err(refusal.into())),
        };
        plan.active_groups = self.destination.active_groups(&plan.at.point).await?;
        if let Some(recorded) = self.recorded {
            let shares = plan.at.point.clamp(&recorded.point.shares);
            plan.active_groups.extend(retried(|| self.admin.active_share_groups(&shares)).await?);
        }
        let local = retried(|| groups::authorized(self.admin));
        let local = match plan.removes_records() {
            true => local.await?,
            false => timeout(GROUPS_TIMEOUT, local).await.ok().and_then(Result::ok).unwrap_or_default(),
        };
        plan.add_local_groups(local);
        Ok(Ok(Planned { scope, reports, plan }))
    }

    /// Returns the reports of the copies that are online, and the reason for each of the others.
    async fn inspect(&self, copies: &Topics, latest: bool) -> Result<(Reports, BTreeMap<String, String>)> {
        for limit in INSPECT_TIMEOUTS {
            let offline = offline(self.admin, copies).await?;
            let online = copies.iter().filter(|(name, _)| !offline.contains_key(*name));
            let requests = inspect_leaders(online);
            let until = Instant::now() + COMMIT_TIMEOUT;
            while let Ok(reports) = timeout(limit, self.destination.ask_leaders(requests.clone())).await {
                let reports = reports?;
                let is_committed = reports.values().all(|it| it.high_watermark >= it.end_offset);
                if !latest || is_committed || Instant::now() > until {
                    return Ok((reports, offline));
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Err(Error::transient(
            "a leader of the copies does not respond\n    next: check the brokers, or leave its topics out with --exclude".to_owned(),
        ))
    }
}

/// Returns the copies that cannot be released, because a partition has no leader or too few in-sync replicas.
pub(super) async fn offline(admin: &Admin, copies: &Topics) -> Result<BTreeMap<String, String>> {
    let until = Instant::now() + OFFLINE_FOR;
    loop {
        let offline = offline_now(admin, copies).await?;
        if offline.is_empty() || Instant::now() > until {
            return Ok(offline);
        }
        sleep(OFFLINE_FOR / 8).await;
    }
}

async fn offline_now(admin: &Admin, copies: &Topics) -> Result<BTreeMap<String, String>> {
    let mut offline = BTreeMap::new();
    // For each under-replicated topic, its partition with the fewest in-sync replicas, and their number.
    let mut weakest = BTreeMap::new();
    for topic in admin.cluster.metadata(None).await?.topics {
        let Some(name) = topic.name.filter(|name| copies.contains_key(name)) else { continue };
        let shrunk = topic.partitions.iter().filter(|it| it.isr_nodes.len() < it.replica_nodes.len());
        if let Some(partition) = topic.partitions.iter().find(|it| it.leader_id < 0) {
            offline.insert(name.clone(), format!("{name}-{} has no leader", partition.partition_index));
        } else if let Some(partition) = shrunk.min_by_key(|it| it.isr_nodes.len()) {
            weakest.insert(name, (partition.partition_index, partition.isr_nodes.len()));
        }
    }
    if weakest.is_empty() {
        return Ok(offline);
    }
    for (name, entries) in
        admin.describe_topic_configs(weakest.keys().cloned().collect(), Some(&[MIN_ISR_KEY])).await?
    {
        let minimum = entries?.into_iter().find_map(|entry| entry.value?.parse::<usize>().ok());
        if let Some((index, _)) = weakest.get(&name).filter(|(_, in_sync)| Some(*in_sync) < minimum) {
            offline.insert(
                name.clone(),
                format!("{name}-{index} has fewer in-sync replicas than {MIN_ISR_KEY}"),
            );
        }
    }
    Ok(offline)
}

/// Describes the destination's topics. One that cannot be described is an error only if it `is_needed`.
pub(super) async fn topics(destination: &Destination, is_needed: impl Fn(&str) -> bool) -> Result<Topics> {
    let topics = destination.each_topic().await?.into_iter();
    topics
        .filter(|(name, topic)| topic.is_ok() || is_needed(name))
        .map(|(name, topic)| Ok((name, topic?)))
        .collect()
}
