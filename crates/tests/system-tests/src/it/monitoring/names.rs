//! The names, types and labels that dashboards for Apache Kafka expect, in each spelling of `ottla.metrics.names`.

use anyhow::{Context, Result, ensure};

use super::cluster::commit;
use super::prometheus::promtool;
use crate::batch::{self, Batch};
use crate::client::{Fetch, Layout};
use crate::cluster::rig::{Node, Program, Rig, TIMEOUT, wait_for};
use crate::it::ops;
use crate::process::{self, scratch};
use crate::server::System;

/// Each line has a type, a name without `kafka_`, and labels that one series must have. `{a,b}` stands for each
/// alternative. A label without `=` may have any value, `-` means no labels, and `>0` requires a positive value.
const COMMON: &str = "
gauge network_requestmetrics_{total,requestqueue,local,remote,responsequeue,responsesend}timems request={Produce,FetchConsumer,FetchFollower,Metadata} quantile={0.50,0.75,0.95,0.98,0.99,0.999}
gauge network_requestmetrics_totaltimems request=Produce quantile=0.99 >0
gauge network_requestchannel_{request,response}queuesize -
gauge server_kafkaserver_linux_disk_{read,write}_bytes -
gauge controller_kafkacontroller_{metadataerrorcount,lastappliedrecordlagms} -
gauge controller_controllereventmanager_eventqueue{,processing}timems quantile={0.50,0.99}
gauge server_replicafetchermanager_{maxlag,minfetchrate} clientId=Replica
gauge server_replicamanager_{offlinereplicacount,reassigningpartitions} -
gauge server_fetchsessioncache_numincrementalfetchsessions -
gauge coordinator_group_groupmetadatamanager_numgroups{,stable,empty,dead,preparingrebalance,completingrebalance} -
gauge coordinator_group_groupmetadatamanager_numgroups{,empty} >0
";

/// Kafka's meters, whose type and suffix (`*`) depend on the spelling.
const METERS: &str = "
* network_requestmetrics_errors* request=Produce error={NONE,MESSAGE_TOO_LARGE} >0
* network_requestmetrics_requests* request={Produce,Fetch,FetchConsumer,FetchFollower} version >0
* controller_controllerstats_uncleanleaderelections* -
* server_brokertopicmetrics_{bytesin,bytesout,messagesin,bytesrejected}* {-,topic} >0
* server_brokertopicmetrics_messagesin* topic=__consumer_offsets >0
* server_replicamanager_isr{shrinks,expands}* -
* server_fetchsessioncache_incrementalfetchsessionevictions* -
";

struct Spelling {
    name: &'static str,
    meter_type: &'static str,
    meter_suffix: &'static str,
    series: &'static str,
}

const SPELLINGS: [Spelling; 3] = [
    Spelling {
        name: "strimzi",
        meter_type: "counter",
        meter_suffix: "_total",
        series: "
gauge network_socketserver_networkprocessoravgidle_percent -
gauge server_kafkarequesthandlerpool_requesthandleravgidle_percent -
gauge server_raftmetrics_{current_vote,commit_latency_avg,append_records_rate,fetch_records_rate,election_latency_avg} -
gauge server_raftmetrics_current_state current_state
counter server_raftchannelmetrics_{incoming_byte,outgoing_byte,request,response}_total -
counter server_socket_server_metrics_connection_{creation,close}_total listener=PLAINTEXT networkProcessor >0
gauge server_socket_server_metrics_connections_software listener networkProcessor clientSoftwareName clientSoftwareVersion
gauge server_quota_{byte_rate,throttle_time} resource={Produce,Fetch} user clientId
gauge server_quota_{request_time,throttle_time} resource=Request user clientId
",
    },
    Spelling {
        name: "confluent",
        meter_type: "untyped",
        meter_suffix: "persec",
        series: "
gauge network_socketserver_networkprocessoravgidlepercent -
gauge server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate -
gauge server_raft_metrics_{current_vote,commit_latency_avg,append_records_rate,fetch_records_rate,election_latency_avg} -
gauge server_raft_metrics_current_state current_state
gauge server_socketservermetrics_connection_count listener
gauge server_socketservermetrics_connection_{creation,close}_rate listener network_processor
gauge server_socketservermetrics_connections listener network_processor client_software_name client_software_version
gauge server_{produce,fetch}_{byte_rate,throttle_time} user client_id
gauge server_request_{request_time,throttle_time} user client_id
",
    },
    Spelling {
        name: "strimzi-reporter",
        meter_type: "counter",
        meter_suffix: "persec_total",
        series: "
gauge network_socketserver_networkprocessoravgidlepercent -
counter server_kafkarequesthandlerpool_requesthandleravgidlepercent_total -
gauge server_raft_metrics_{current_vote,commit_latency_avg,append_records_rate,fetch_records_rate,election_latency_avg} -
gauge server_raft_metrics_current_state_info current_state
untyped server_raft_channel_metrics_{incoming_byte,outgoing_byte,request,response} -
",
    },
];

pub fn run() -> Result<()> {
    let dir = scratch("monitoring-names")?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 3)?;
    for (node, spelling) in rig.nodes.iter_mut().zip(&SPELLINGS) {
        node.set("ottla.metrics.names", spelling.name);
    }
    rig.start()?;
    let mut quotas = System::Ottla.program("kafka-configs")?;
    quotas.args(["--bootstrap-server", &format!("127.0.0.1:{}", rig.node(1).port), "--alter"]);
    quotas.args(["--entity-type", "clients", "--entity-default", "--add-config"]);
    quotas.arg("producer_byte_rate=100000000,consumer_byte_rate=100000000,request_percentage=1000");
    process::checked(&mut quotas, TIMEOUT)?;
    for node in &rig.nodes {
        let layout = Layout::On(&[node.id, node.id % 3 + 1]);
        node.client()?.create_topic(&topic(node), layout, &[("max.message.bytes", "1000")])?;
        rig.wait_for_topic(&topic(node), 1)?;
    }
    // Consecutive ids hash to consecutive partitions, so every node coordinates one of these groups.
    (0..4).try_for_each(|group| commit(&rig, &format!("group-{group}"), "led-by-1", 0))?;
    for (node, spelling) in rig.nodes.iter().zip(&SPELLINGS) {
        wait_for(spelling.name, || check(node, spelling))?;
        let text = ops::get(node.ops_port, "/metrics")?.body;
        let checked = process::fed(promtool()?.args(["check", "metrics"]), &text, TIMEOUT)?;
        // Status 3 is advice on style, which Kafka's names do not follow.
        ensure!(matches!(checked.status.code(), Some(0 | 3)), "{}: {}", spelling.name, checked.tail());
        ensure!(!text.contains(" -0\n"), "{} has a negative zero", spelling.name);
        for other in SPELLINGS.iter().filter(|other| other.name != spelling.name) {
            let name = format!("\nkafka_server_brokertopicmetrics_bytesin{} ", other.meter_suffix);
            ensure!(!text.contains(&name), "{} also has the names of {}", spelling.name, other.name);
        }
    }
    rig.check()
}

fn topic(node: &Node) -> String {
    format!("led-by-{}", node.id)
}

/// Sends the node some requests, and checks its metrics.
fn check(node: &Node, spelling: &Spelling) -> Result<()> {
    let (mut client, topic) = (node.client()?, topic(node));
    let offset = client.produce(&topic, &[0], &Batch::plain(3).bytes())?;
    client.fetch(Fetch::NOW, &topic, &[(0, offset)])?;
    let too_large = Batch::of(batch::record(0, &[b'x'; 2_000]), 1).bytes();
    ensure!(client.produce(&topic, &[0], &too_large).is_err(), "a batch above the limit was accepted");
    let text = ops::get(node.ops_port, "/metrics")?.body;
    let meters = METERS.replace("\n*", &format!("\n{}", spelling.meter_type));
    let expected = [COMMON, &meters.replace('*', spelling.meter_suffix), spelling.series].concat();
    let expected = expected.lines().filter(|line| !line.is_empty()).flat_map(expand);
    let missing: Vec<String> = expected.filter(|line| has(&text, line).is_none()).collect();
    missing.is_empty().then_some(()).with_context(|| format!("missing:\n{}", missing.join("\n")))
}

/// Expands `{a,b}`, as a shell does.
fn expand(line: &str) -> Vec<String> {
    let braces = line.split_once('{').and_then(|(start, rest)| Some((start, rest.split_once('}')?)));
    let Some((start, (choices, end))) = braces else { return vec![line.to_owned()] };
    choices.split(',').flat_map(|choice| expand(&format!("{start}{choice}{end}"))).collect()
}

/// Looks for a series that matches a line of the tables.
fn has(text: &str, expected: &str) -> Option<()> {
    let mut words = expected.split(' ');
    let (kind, name) = (words.next()?, format!("kafka_{}", words.next()?));
    let family = text.split_once(&format!("# TYPE {name} {kind}\n"))?.1;
    let mut series = family.lines().map_while(|line| line.strip_prefix(&name)?.rsplit_once(' '));
    let matches = |(labels, value): (&str, &str)| {
        let labels = labels.replacen('{', ",", 1);
        words.clone().all(|word| match (word, word.split_once('=')) {
            ("-", _) => labels.is_empty(),
            (">0", _) => value.parse::<f64>().is_ok_and(|value| value > 0.0),
            (_, Some((key, value))) => labels.contains(&format!(",{key}=\"{value}\"")),
            (key, None) => labels.contains(&format!(",{key}=")),
        })
    };
    series.any(matches).then_some(())
}
