//! JSON output of `ottla status` and `ottla health`.

use ottla_client::overview::{Health, Survey};
use serde::Serialize;

use super::recovery::Copies;

/// The output of `ottla health -o json`.
#[derive(Serialize)]
pub(super) struct HealthJson {
    health: &'static str,
    complaints: Vec<String>,
    unchecked: Vec<String>,
}

impl HealthJson {
    pub(super) fn of(health: Health, complaints: Vec<String>, survey: Option<&Survey>) -> HealthJson {
        HealthJson {
            health: health.as_str(),
            complaints,
            unchecked: survey.map(unchecked).unwrap_or_default(),
        }
    }
}

fn unchecked(survey: &Survey) -> Vec<String> {
    survey.unchecked().iter().map(ToString::to_string).collect()
}

/// The output of `ottla status -o json`.
#[derive(Serialize)]
pub(super) struct StatusJson<'a> {
    cluster_id: &'a str,
    health: &'static str,
    complaints: Vec<String>,
    notices: &'a [String],
    unchecked: Vec<String>,
    repairs: Vec<&'a ottla_status::report::EndedRepair>,
    brokers: Vec<Broker<'a>>,
    quorum: Option<Quorum>,
    disks: Vec<Disk<'a>>,
    topics: usize,
    partitions: usize,
    troubles: Vec<UnhealthyPartition<'a>>,
    #[serde(flatten)]
    copies: Copies<'a>,
}

#[derive(Serialize)]
struct Broker<'a> {
    id: i32,
    address: &'a str,
    rack: Option<&'a str>,
    state: &'static str,
    fenced: bool,
    leads: usize,
    replicas: usize,
    behind: usize,
    scrub: Option<ottla_status::report::ScrubReport>,
}

#[derive(Serialize)]
struct Quorum {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    away: Vec<i32>,
    survives: Option<usize>,
    members: Vec<Member>,
}

#[derive(Serialize)]
struct Member {
    id: i32,
    votes: bool,
    lag: i64,
    caught_up_ms: i64,
}

#[derive(Serialize)]
struct Disk<'a> {
    broker: i32,
    directory: &'a str,
    failed: bool,
    total_bytes: i64,
    free_bytes: i64,
}

#[derive(Serialize)]
struct UnhealthyPartition<'a> {
    topic: &'a str,
    partition: i32,
    trouble: String,
}

impl<'a> StatusJson<'a> {
    pub(super) fn of(view: &'a Survey, notices: &'a [String], copies: Copies<'a>) -> StatusJson<'a> {
        let brokers = view.brokers.iter().map(|broker| Broker {
            id: broker.id,
            address: &broker.address,
            rack: broker.rack.as_deref(),
            state: view.state_of(broker),
            fenced: broker.fenced,
            leads: broker.leads,
            replicas: broker.replicas,
            behind: broker.behind,
            scrub: view.reports.get(&broker.id).and_then(|report| report.as_ref().ok()?.scrub),
        });
        let disks = view.disks.iter().map(|disk| Disk {
            broker: disk.broker,
            directory: &disk.dir,
            failed: disk.failed,
            total_bytes: disk.total,
            free_bytes: disk.free,
        });
        let troubles = view.troubles().map(|(topic, partition, trouble)| UnhealthyPartition {
            topic,
            partition,
            trouble: format!("{trouble:?}"),
        });
        StatusJson {
            cluster_id: &view.cluster_id,
            health: view.health().as_str(),
            complaints: view.problems().into_iter().map(|(_, message)| message).collect(),
            notices,
            unchecked: unchecked(view),
            repairs: view.repairs(),
            brokers: brokers.collect(),
            quorum: quorum(view),
            disks: disks.collect(),
            topics: view.topics,
            partitions: view.partitions,
            troubles: troubles.collect(),
            copies,
        }
    }
}

fn quorum(view: &Survey) -> Option<Quorum> {
    let quorum = view.quorum.as_ref()?;
    let members = quorum.members.iter().map(|member| Member {
        id: member.id,
        votes: member.votes,
        lag: member.lag,
        caught_up_ms: member.caught_up_ms,
    });
    Some(Quorum {
        leader: quorum.leader,
        epoch: quorum.epoch,
        high_watermark: quorum.high_watermark,
        away: view.voters_away(),
        survives: view.survives(),
        members: members.collect(),
    })
}
