//! Names the topics and settings that are outside the configuration of `docs/GUARANTEES.md`.

use std::collections::BTreeMap;

use ottla_admin::Admin;
use ottla_client::Cluster;
use ottla_client::overview::Survey;
use ottla_metadata::features::ELIGIBLE_LEADER_REPLICAS;
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_status::report::MissingReason;

use super::Findings;

const MIN_REPLICAS: usize = 3;
const MIN_INSYNC_REPLICAS: i64 = 2;
const MIN_VOTERS: usize = 3;
/// The producers' default `delivery.timeout.ms`, for which they may retry a batch.
const DELIVERY_TIMEOUT_MS: i64 = 120_000;
/// The most topics that one finding names.
const MAX_NAMES: usize = 20;
const KEYS: &[&str] = &[
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "cleanup.policy",
    "retention.ms",
    "delete.retention.ms",
];

/// A reason why a topic is outside the guarantee.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shortfall {
    Replicas,
    InSyncReplicas,
    UncleanElections,
    Retention,
    TombstoneRetention,
}

impl Shortfall {
    /// Returns the setting, and the remedy.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Shortfall::Replicas => {
                ("a replication factor below 3", "add replicas with kafka-reassign-partitions")
            }
            Shortfall::InSyncReplicas => {
                ("min.insync.replicas below 2", "set min.insync.replicas=2 with kafka-configs")
            }
            Shortfall::UncleanElections => {
                ("unclean.leader.election.enable=true", "set it to false with kafka-configs")
            }
            Shortfall::Retention => {
                ("a retention.ms of two minutes or less", "keep it above the producers' delivery.timeout.ms")
            }
            Shortfall::TombstoneRetention => (
                "a delete.retention.ms of two minutes or less",
                "keep it above the producers' delivery.timeout.ms",
            ),
        }
    }
}

/// Returns the shortfalls among a topic's effective settings.
fn of_settings<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Vec<Shortfall> {
    let number = |key| setting(key).and_then(|value| value.trim().parse::<i64>().ok());
    let is_short = |key| number(key).is_some_and(|ms| (0..=DELIVERY_TIMEOUT_MS).contains(&ms));
    let has_policy =
        |name| setting("cleanup.policy").is_some_and(|list| list.split(',').any(|it| it.trim() == name));
    let is_unclean =
        setting("unclean.leader.election.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
    let checks = [
        (Shortfall::InSyncReplicas, number("min.insync.replicas").is_some_and(|it| it < MIN_INSYNC_REPLICAS)),
        (Shortfall::UncleanElections, is_unclean),
        (Shortfall::Retention, has_policy("delete") && is_short("retention.ms")),
        (Shortfall::TombstoneRetention, has_policy("compact") && is_short("delete.retention.ms")),
    ];
    checks.into_iter().filter_map(|(shortfall, applies)| applies.then_some(shortfall)).collect()
}

fn list(names: &[String]) -> String {
    let shown = names[..names.len().min(MAX_NAMES)].join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

pub(super) async fn check(findings: &mut Findings, cluster: &Cluster, view: &Survey) {
    let voters = view.quorum.iter().flat_map(|quorum| &quorum.members).filter(|member| member.votes).count();
    if (1..MIN_VOTERS).contains(&voters) {
        findings.warn(format_args!(
            "outside the guarantee: the metadata quorum has {voters} voter(s); use 3 controllers"
        ));
    }
    check_releases(findings, view);
    check_elr(findings, cluster).await;
    if let Err(why) = check_topics(findings, cluster).await {
        findings.warn(format_args!("failed to check which topics are outside the guarantee: {why}"));
    }
}

fn check_releases(findings: &mut Findings, survey: &Survey) {
    let mut releases: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut has_foreign = false;
    for (id, report) in &survey.reports {
        let release = match report {
            Ok(report) => format!("Ottla {}", report.version),
            Err(missing) if missing.reason == MissingReason::Unsupported => {
                has_foreign = true;
                "Apache Kafka or Ottla 0.1".to_owned()
            }
            Err(_) => continue,
        };
        releases.entry(release).or_default().push(id.to_string());
    }
    if has_foreign || releases.len() > 1 {
        let each: Vec<String> =
            releases.iter().map(|(release, ids)| format!("{release} on {}", list(ids))).collect();
        findings.warn(format_args!(
            "outside the guarantee: the brokers run {}; run one release of Ottla on all",
            each.join(", and ")
        ));
    }
}

async fn check_elr(findings: &mut Findings, cluster: &Cluster) {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    match cluster.any(&request).await {
        Ok(versions) if has_elr(&versions) => {}
        Ok(_) => findings.warn(format_args!(
            "{ELIGIBLE_LEADER_REPLICAS} is 0, so a partition whose last in-sync replica crashes waits for all its replicas; raise it \
             with kafka-features.sh upgrade"
        )),
        Err(why) => findings.warn(format_args!("failed to describe the features: {why}")),
    }
}

fn has_elr(versions: &ApiVersionsResponse) -> bool {
    versions
        .finalized_features
        .iter()
        .any(|it| it.name == ELIGIBLE_LEADER_REPLICAS && it.max_version_level > 0)
}

async fn check_topics(findings: &mut Findings, cluster: &Cluster) -> Result<(), String> {
    let mut outside: BTreeMap<Shortfall, Vec<String>> = BTreeMap::new();
    let mut names = Vec::new();
    for topic in cluster.metadata(None).await.map_err(|why| why.to_string())?.topics {
        let Some(name) = topic.name else { continue };
        if topic.partitions.iter().any(|partition| partition.replica_nodes.len() < MIN_REPLICAS) {
            outside.entry(Shortfall::Replicas).or_default().push(name.clone());
        }
        names.push(name);
    }
    let mut unread = Vec::new();
    let described = Admin::new(cluster).describe_topic_configs(names, Some(KEYS)).await;
    for (name, entries) in described.map_err(|why| why.to_string())? {
        let Ok(entries) = entries else {
            unread.push(name);
            continue;
        };
        for shortfall in of_settings(|key| entries.iter().find(|it| it.name == key)?.value.as_deref()) {
            outside.entry(shortfall).or_default().push(name.clone());
        }
    }
    for (shortfall, mut topics) in outside {
        // The users' topics come before the internal ones.
        topics.sort_unstable_by(|a, b| (a.starts_with('_'), a).cmp(&(b.starts_with('_'), b)));
        let (setting, remedy) = shortfall.describe();
        findings.warn(format_args!("outside the guarantee, with {setting}: {}; {remedy}", list(&topics)));
    }
    if unread.is_empty() { Ok(()) } else { Err(format!("the settings of {} cannot be read", list(&unread))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortfalls(changes: &[(&'static str, &'static str)]) -> Vec<Shortfall> {
        let mut settings = BTreeMap::from([
            ("min.insync.replicas", "2"),
            ("unclean.leader.election.enable", "false"),
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("delete.retention.ms", "0"),
        ]);
        settings.extend(changes.iter().copied());
        of_settings(|key| settings.get(key).copied())
    }

    #[test]
    fn a_retention_counts_only_under_its_cleanup_policy() {
        assert_eq!(shortfalls(&[]), []);
        assert_eq!(shortfalls(&[("retention.ms", "120001")]), []);
        assert_eq!(shortfalls(&[("retention.ms", "120000")]), [Shortfall::Retention]);
        assert_eq!(
            shortfalls(&[("retention.ms", "1"), ("cleanup.policy", "compact")]),
            [Shortfall::TombstoneRetention]
        );
        assert_eq!(shortfalls(&[("retention.ms", "1"), ("cleanup.policy", "compact, delete")]).len(), 2);
    }

    #[test]
    fn one_in_sync_replica_and_unclean_elections_are_outside() {
        let changes = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "TRUE")];
        assert_eq!(shortfalls(&changes), [Shortfall::InSyncReplicas, Shortfall::UncleanElections]);
    }
}
