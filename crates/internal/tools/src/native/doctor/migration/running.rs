//! `ottla doctor --before-move --bootstrap-server`: checks a running cluster with requests that change nothing, and
//! returns the steps of its migration.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::{Admin, ConfigEntry, ConfigResourceType};
use ottla_base::sort::StableSort;
use ottla_client::Cluster;
use ottla_client::overview::{Health, ProblemDetails, Survey, View};
use ottla_config::node::fault_tolerance;
use ottla_config::older::check_stored_settings;
use ottla_config::settings::Settings;
use ottla_config::{NodeConfig, Problem};
use ottla_metadata::MetadataVersion;
use ottla_metadata::features::{self, METADATA_VERSION};
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::{Findings, abbreviate, report_stored};
use crate::native::join;

/// The sources of a value in DescribeConfigs.
const TOPIC_SOURCE: i8 = 1;
const BROKER_SOURCE: i8 = 2;
const CLUSTER_SOURCE: i8 = 3;
const FILE_SOURCE: i8 = 4;
/// The number of topics in one DescribeConfigs request, whose response has about 3 KB for each.
const TOPICS_PER_REQUEST: usize = 500;
/// The first `metadata.version` of Apache Kafka 4.0, which no longer serves the oldest clients (KIP-896).
const KAFKA_4_LEVEL: i16 = 22;

/// The client software to which an Ottla broker reports a feature of its own in ApiVersions.
const PROBE_SOFTWARE: &str = "ottla-liveness";

/// What a broker runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Program {
    Ottla,
    /// Apache Kafka, with the highest `metadata.version` that it supports.
    Apache(i16),
}

pub(in crate::native::doctor) async fn check(findings: &mut Findings, bootstrap: &str) {
    let checked = match join(bootstrap).await {
        Ok(cluster) => {
            let checked = check_cluster(findings, &cluster).await;
            cluster.close();
            checked
        }
        Err(why) => Err(why),
    };
    if let Err(why) = checked {
        findings.block(why);
    }
}

async fn check_cluster(findings: &mut Findings, cluster: &Cluster) -> Result<(), String> {
    let request = ApiVersionsRequest {
        client_software_name: PROBE_SOFTWARE.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let versions =
        cluster.any(&request).await.map_err(|error| format!("failed to describe the features: {error}"))?;
    let Some(version) = check_features(findings, &versions) else { return Ok(()) };
    let survey =
        Survey::fetch(cluster).await.map_err(|error| format!("failed to describe the cluster: {error}"))?;
    for finding in survey.findings() {
        let problem = finding.details;
        match finding.severity.into() {
            Health::Healthy if !matches!(problem, ProblemDetails::PartitionsMoving { .. }) => {
                findings.warn(problem)
            }
            _ => findings.block(format_args!("{problem}; a node can stop safely only in a healthy cluster")),
        }
    }
    let admin = Admin::new(cluster);
    let mut programs = BTreeMap::new();
    for broker in survey.brokers.iter().filter(|broker| !broker.fenced) {
        let id = broker.id;
        let failed = |error: &dyn std::fmt::Display| format!("failed to describe broker {id}: {error}");
        let versions = cluster.node(id, &request).await.map_err(|error| failed(&error))?;
        let entries = admin.describe_configs(ConfigResourceType::Broker, &id.to_string(), None).await;
        let entries = entries.map_err(|error| failed(&error))?;
        let program =
            match versions.supported_features.iter().any(|feature| feature.name.starts_with("ottla.")) {
                true => Program::Ottla,
                false => {
                    let supported =
                        versions.supported_features.iter().find(|feature| feature.name == METADATA_VERSION);
                    Program::Apache(supported.map_or(0, |feature| feature.max_version))
                }
            };
        if program != Program::Ottla {
            check_broker(findings, id, &entries, version);
        }
        programs.insert(id, program);
    }
    if programs.values().any(|program| matches!(program, Program::Apache(level) if *level < KAFKA_4_LEVEL)) {
        findings.warn(
            "like Apache Kafka 4, Ottla does not serve clients older than 2.1 (KIP-896), and these brokers still do; from 3.7 on, \
             their metric DeprecatedRequestsPerSec shows such clients",
        );
    }
    check_topics(findings, cluster, version).await?;
    let Some(quorum) = &survey.quorum else {
        return Err(
            "failed to describe the metadata quorum; the principal needs DESCRIBE on the cluster".to_owned()
        );
    };
    let voters = quorum.members.iter().filter(|member| member.votes).count();
    if voters < 3 {
        let tolerance = fault_tolerance(voters).unwrap_or_default();
        findings
            .warn(format_args!("metadata cannot change while a controller is being migrated ({tolerance})"));
    }
    findings.steps = steps(&survey, &programs);
    Ok(())
}

/// Reports the features that Ottla does not support. Returns the `metadata.version` if it is supported.
fn check_features(findings: &mut Findings, versions: &ApiVersionsResponse) -> Option<MetadataVersion> {
    let (supported, mut version) = (features::supported(), None);
    for feature in &versions.finalized_features {
        let (name, level) = (&feature.name, feature.max_version_level);
        if level != 0 && !supported.get(name).is_some_and(|range| range.contains(level)) {
            let next = match name == METADATA_VERSION && level < MetadataVersion::MINIMUM.level() {
                true => "raise it to 3.3 or later with kafka-features.sh upgrade",
                false => "use a newer release of Ottla",
            };
            findings
                .block(format_args!("Ottla does not support level {level} of {name}\n        next: {next}"));
        } else if name == METADATA_VERSION {
            version = MetadataVersion::from_level(level);
        }
    }
    if versions.finalized_features.iter().all(|feature| feature.name != METADATA_VERSION) {
        findings.block(
            "the cluster has no metadata.version, so it uses ZooKeeper or is older than 3.3\n        \
             next: migrate it to KRaft with Apache Kafka 3.9 first",
        );
    }
    version.inspect(|version| findings.good(format_args!("metadata.version {} is supported", version.name())))
}

/// Validates the settings that a broker shows. Those that it hides, and its files, are left to the check on its machine.
fn check_broker(findings: &mut Findings, id: i32, entries: &[ConfigEntry], version: MetadataVersion) {
    let set = || entries.iter().filter(|entry| entry.config_source == FILE_SOURCE);
    let mut hidden: BTreeSet<&str> =
        set().filter(|entry| entry.value.is_none()).map(|entry| &*entry.name).collect();
    let shown: Vec<(String, String)> =
        set().filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect();
    let is_about_hidden = |problem: &Problem| {
        problem.key.as_ref().is_some_and(|key| {
            !shown.iter().any(|(name, _)| name == key) && set().any(|entry| entry.name == *key)
        })
    };
    // A hidden key gets a placeholder, so that it counts as set, unless the placeholder is invalid for it.
    let mut file = Settings::default();
    let problems = loop {
        let placeholders = hidden.iter().map(|name| ((*name).to_owned(), "hidden".to_owned()));
        let pairs: Vec<(String, String)> = shown.iter().cloned().chain(placeholders).collect();
        match NodeConfig::load("", b"", &pairs) {
            Ok(loaded) => {
                file = loaded.config.settings().clone();
                let lost = loaded.warnings.into_iter().filter(super::weakens_protection);
                break loaded.unserved.into_iter().chain(lost).collect();
            }
            Err(problems) => {
                let before = hidden.len();
                hidden.retain(|name| {
                    !problems.errors.iter().any(|problem| problem.key.as_deref() == Some(name))
                });
                if hidden.len() == before {
                    break problems.errors;
                }
            }
        }
    };
    let mut is_fine = true;
    for problem in problems.into_iter().filter(|problem| !is_about_hidden(problem)) {
        findings.block(Problem { place: Some(format!("broker {id}")), ..problem });
        is_fine = false;
    }
    let [cluster, own] = [CLUSTER_SOURCE, BROKER_SOURCE].map(|source| values(entries, source));
    report_stored(
        findings,
        &format!("broker {id}: "),
        check_stored_settings(&file, &cluster, &own, &[], version.level()),
    );
    if is_fine {
        findings.good(format_args!("broker {id}: the settings that it shows are supported"));
    }
}

/// Returns the visible values that come from one source.
fn values(entries: &[ConfigEntry], source: i8) -> BTreeMap<String, String> {
    let own = entries.iter().filter(|entry| entry.config_source == source);
    own.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
}

async fn check_topics(
    findings: &mut Findings,
    cluster: &Cluster,
    version: MetadataVersion,
) -> Result<(), String> {
    let metadata =
        cluster.metadata(None).await.map_err(|error| format!("failed to list the topics: {error}"))?;
    let replicas: BTreeMap<String, usize> = metadata
        .topics
        .iter()
        .filter_map(|topic| {
            Some((topic.name.clone()?, topic.partitions.iter().map(|it| it.replica_nodes.len()).min()?))
        })
        .collect();
    let names: Vec<String> = replicas.keys().cloned().collect();
    let (mut offline, mut read_only, mut found) = (Vec::new(), Vec::new(), Vec::new());
    for names in names.chunks(TOPICS_PER_REQUEST) {
        let described = Admin::new(cluster).describe_topic_configs(names.to_vec(), None).await;
        for (topic, entries) in
            described.map_err(|error| format!("failed to describe the topics: {error}"))?
        {
            let entries = entries.map_err(|error| format!("failed to describe topic {topic}: {error}"))?;
            let (own, none) = (values(&entries, TOPIC_SOURCE), BTreeMap::new());
            let stored =
                check_stored_settings(&Settings::default(), &none, &none, &[(&topic, &own)], version.level());
            found.extend(stored.into_iter().filter(|finding| finding.topic.is_some()));
            let min_isr = entries.iter().find(|entry| entry.name == "min.insync.replicas");
            let min_isr: usize =
                min_isr.and_then(|entry| entry.value.as_ref()?.trim().parse().ok()).unwrap_or(1);
            match replicas.get(&topic) {
                Some(1) => offline.push(topic),
                Some(count) if *count <= min_isr => read_only.push(topic),
                _ => {}
            }
        }
    }
    report_stored(findings, "", found);
    for (topics, what) in [
        (offline, "topics with one replica are offline while its node is being migrated"),
        (
            read_only,
            "topics with no more replicas than min.insync.replicas reject acks=all while a node is being migrated",
        ),
    ] {
        if !topics.is_empty() {
            findings.warn(format_args!("{what}: {}", abbreviate(&topics)));
        }
    }
    findings.good(format_args!(
        "checked the settings of the {} topics that this principal may describe",
        names.len()
    ));
    Ok(())
}

/// Orders the nodes: brokers rack by rack, then the standby controllers, and the active controller last. Leadership of the
/// quorum then changes only once.
fn steps(view: &View, programs: &BTreeMap<i32, Program>) -> Vec<String> {
    let Some(quorum) = &view.quorum else { return Vec::new() };
    let votes = |id: i32| quorum.members.iter().any(|member| member.votes && member.id == id);
    let broker = |id: i32| view.brokers.iter().find(|broker| broker.id == id);
    let voters = quorum.members.iter().filter(|member| member.votes).map(|member| member.id);
    let all: BTreeSet<i32> = view.brokers.iter().map(|broker| broker.id).chain(voters).collect();
    let mut ids: Vec<i32> = all.into_iter().filter(|id| programs.get(id) != Some(&Program::Ottla)).collect();
    ids.stable_sort_by_key(|id| {
        (*id == quorum.leader, votes(*id), broker(*id).and_then(|broker| broker.rack.clone()))
    });
    let step = |id: &i32| {
        let controller = if *id == quorum.leader { "active controller" } else { "controller" };
        let Some(broker) = broker(*id) else {
            return format!("node {id} ({controller}), unless it already runs Ottla");
        };
        let roles = if votes(*id) { format!("broker and {controller}") } else { "broker".to_owned() };
        let rack = broker.rack.as_ref().map_or_else(String::new, |rack| format!(", rack {rack}"));
        let release = match programs.get(id) {
            Some(Program::Apache(level)) => {
                MetadataVersion::from_level(*level).and_then(|it| it.name().split('-').next())
            }
            _ => None,
        };
        let release = release.map_or_else(String::new, |release| format!(", Apache Kafka {release}"));
        format!("node {id} ({roles}, {}{rack}{release})", broker.address)
    };
    ids.iter().map(step).collect()
}

#[cfg(test)]
mod tests {
    use ottla_client::overview::{Broker, Member, Quorum};
    use ottla_protocol::messages::api_versions_response::FinalizedFeatureKey;

    use super::*;

    #[test]
    fn brokers_come_first_and_the_active_controller_last() {
        let broker = |(id, rack): (i32, &str)| Broker {
            id,
            address: format!("h{id}:9092"),
            rack: Some(rack.to_owned()),
            fenced: false,
            leads: 0,
            replicas: 0,
            behind: 0,
        };
        let members = [1, 2, 3].map(|id| Member { id, votes: true, lag: 0, caught_up_ms: 0 }).to_vec();
        let view = View {
            cluster_id: String::new(),
            brokers: [(1, "a"), (4, "b"), (5, "a"), (6, "b")].map(broker).to_vec(),
            quorum: Some(Quorum { leader: 1, epoch: 1, high_watermark: 1, members }),
            no_quorum: None,
            topics: 0,
            partitions: 0,
        };
        let old = Program::Apache(21);
        let steps = steps(&view, &[(1, old), (4, old), (5, old), (6, Program::Ottla)].into());
        let ids: Vec<&str> = steps.iter().map(|step| &step[5..6]).collect();
        assert_eq!(ids, ["5", "4", "2", "3", "1"]);
        assert_eq!(steps[4], "node 1 (broker and active controller, h1:9092, rack a, Apache Kafka 3.9)");
    }

    #[test]
    fn unsupported_features_block() {
        let text = |levels: &[(&str, i16)]| {
            let feature = |(name, level): &(&str, i16)| FinalizedFeatureKey {
                name: (*name).to_owned(),
                max_version_level: *level,
                min_version_level: *level,
            };
            let versions = ApiVersionsResponse {
                finalized_features: levels.iter().map(feature).collect(),
                ..Default::default()
            };
            let mut findings = Findings::default();
            check_features(&mut findings, &versions);
            findings.lines(false).join("\n")
        };
        assert!(!text(&[(METADATA_VERSION, 7), ("kraft.version", 1), ("new.version", 0)]).contains("error"));
        assert!(text(&[]).contains("uses ZooKeeper"));
        assert!(text(&[(METADATA_VERSION, 6)]).contains("raise it to 3.3"));
        assert!(text(&[(METADATA_VERSION, 99)]).contains("newer release"));
        assert!(text(&[(METADATA_VERSION, 21), ("new.version", 1)]).contains("level 1 of new.version"));
    }

    #[test]
    fn a_broker_is_judged_by_the_settings_that_it_shows() {
        let text = |more: &[(&str, Option<&str>)]| {
            let usual = [
                ("process.roles", Some("broker")),
                ("node.id", Some("4")),
                ("controller.quorum.voters", Some("1@c:9093")),
                ("controller.listener.names", Some("CONTROLLER")),
                ("listeners", Some("SSL://h:9092")),
                ("inter.broker.listener.name", Some("SSL")),
                ("listener.security.protocol.map", Some("SSL:SSL,CONTROLLER:PLAINTEXT")),
                ("ssl.keystore.key", None),
                ("listener.name.ssl.max.connections", None),
                ("a.key.of.a.plug.in", None),
            ];
            let entry = |(name, value): &(&str, Option<&str>)| ConfigEntry {
                name: (*name).to_owned(),
                value: value.map(str::to_owned),
                config_source: 4,
                ..Default::default()
            };
            let mut findings = Findings::default();
            check_broker(
                &mut findings,
                4,
                &usual.iter().chain(more).map(entry).collect::<Vec<_>>(),
                MetadataVersion::LATEST,
            );
            findings.lines(false).join("\n")
        };
        assert!(!text(&[]).contains("error"), "{}", text(&[]));
        for (key, value) in [("authorizer.class.name", "com.example.Rules"), ("ssl.provider", "BCJSSE")] {
            let text = text(&[(key, Some(value))]);
            assert!(text.starts_with("error   broker 4") && text.contains(key), "{text}");
        }
    }
}
