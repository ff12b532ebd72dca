//! Tests of the options and output of `kafka-streams-groups`.

use std::collections::BTreeMap;

use ottla_cli::runtime::{Reason, ToolException};
use ottla_client::{Node, TopicPartition};
use ottla_protocol::ApiKey;
use ottla_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Member, Subtopology, TaskIds, TopicInfo, Topology, TopologyDescription,
    TopologyDescriptionGlobalStore, TopologyDescriptionNode, TopologyDescriptionSubtopology,
};

use super::layout::{self, PartitionLag};
use super::{streams_groups, topology};
use crate::consumer_groups::command::usage_error;

#[test]
fn usage_errors_match_kafka() {
    for (line, message) in [
        (
            "--group g",
            "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, or --delete-offsets.",
        ),
        ("--describe", "Option [describe] takes one of these options: [all-groups], [group]"),
        (
            "--delete --group g --input-topic t",
            "Kafka Streams does not support topic-specific offset deletion from a streams group.",
        ),
        (
            "--delete-offsets --group g",
            "Option [delete-offsets] takes the [group] and one of these options: [all-input-topics], [input-topic]",
        ),
        (
            "--delete-offsets --group g --group h --input-topic t",
            "Option [delete-offsets] supports only one [group] at a time, but found: [g, h]",
        ),
        ("--reset-offsets --group g", "Option [reset-offsets] takes the option: [execute] or [dry-run]"),
        ("--delete --group g --execute", "Only Option [reset-offsets] accepts [execute] or [dry-run]"),
        (
            "--delete-all-internal-topics --list",
            "Option [delete-all-internal-topics] takes one of these options: [delete], [reset-offsets]",
        ),
        (
            "--delete-internal-topic t --delete --group g",
            "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
        ),
        ("--list --topology", "Option(s) [topology] are unavailable given other options on the command line"),
        (
            "--describe --group g --topology --state",
            "Option [describe] takes at most one of these options: [members], [offsets], [state], [topology]",
        ),
        ("--list --verbose", "Option(s) [verbose] are unavailable given other options on the command line"),
    ] {
        assert_eq!(usage_error(streams_groups, line), message, "{line}");
    }
}

fn group() -> DescribedGroup {
    let topic = |name: &str| TopicInfo { name: name.into(), ..TopicInfo::default() };
    let part = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: vec![topic("g-store-changelog"), topic("in")],
        repartition_source_topics: vec![topic("g-x-repartition")],
        ..Subtopology::default()
    };
    let task = |partitions: &[i32]| TaskIds { subtopology_id: "0".into(), partitions: partitions.to_vec() };
    let member = Member {
        member_id: "m".into(),
        member_epoch: 2,
        client_id: "c".into(),
        process_id: "p".into(),
        assignment: Assignment {
            active_tasks: vec![task(&[0, 1])],
            standby_tasks: vec![task(&[2])],
            warmup_tasks: vec![],
        },
        target_assignment: Assignment { active_tasks: vec![task(&[0])], ..Assignment::default() },
        ..Member::default()
    };
    DescribedGroup {
        group_id: "g".into(),
        group_state: "Stable".into(),
        group_epoch: 3,
        assignment_epoch: 4,
        topology: Some(Topology { epoch: 5, subtopologies: Some(vec![part]) }),
        members: vec![member],
        assignor_name: Some("sticky".into()),
        ..DescribedGroup::default()
    }
}

#[test]
fn active_tasks_read_their_topics() {
    let read: Vec<String> =
        layout::read_by_tasks(&group()).expect("known").iter().map(ToString::to_string).collect();
    assert_eq!(read, ["g-x-repartition-0", "g-x-repartition-1", "in-0", "in-1"]);
    let mut broken = group();
    broken.members[0].assignment.active_tasks[0].subtopology_id = "9".into();
    assert!(
        layout::read_by_tasks(&broken).is_err_and(|exception| exception.message.starts_with("Subtopology 9"))
    );
    let made: Vec<String> = layout::internal_topic_names(&group()).into_iter().collect();
    assert_eq!(made, ["g-store-changelog", "g-x-repartition"]);
}

#[test]
fn groups_are_tables_of_kafkas_widths() {
    let node = Node { id: 1, host: "localhost".into(), port: 9092, rack: None, fenced: false };
    assert_eq!(
        layout::state(&group(), &node, false),
        "GROUP           COORDINATOR (ID)          ASSIGNOR        STATE                     #MEMBERS\n\
         g               localhost:9092 (1)        sticky          Stable                    1\n"
    );
    assert_eq!(
        layout::members(&group(), false),
        "GROUP           MEMBER          PROCESS         CLIENT-ID       ASSIGNMENTS\n\
         g               m               p               c               ACTIVE: 0:[0,1]; STANDBY: 0:[2]; \n"
    );
    let verbose = layout::members(&group(), true);
    assert!(verbose.contains("TOPOLOGY-EPOCH MEMBER          MEMBER-PROTOCOL"), "{verbose}");
    assert!(verbose.ends_with("STANDBY: 0:[2]; TARGET-ACTIVE: 0:[0]; \n"), "{verbose}");
    let lags = PartitionLag { committed: None, leader_epoch: Some(1), end: 7, lag: 3 };
    let lags = BTreeMap::from([(TopicPartition::new("in", 0), lags)]);
    assert_eq!(
        layout::offsets("g", &lags, false),
        "GROUP           TOPIC           PARTITION  OFFSET-LAG\n\
         g               in              0          3\n"
    );
    assert!(
        layout::offsets("g", &lags, true)
            .ends_with("0          -               1               7               3              \n")
    );
}

#[test]
fn a_topology_is_shown_as_kafka_streams_prints_it() {
    let names = |names: &[&str]| -> Vec<String> { names.iter().map(|name| (*name).to_owned()).collect() };
    let node = |node_type, name: &str, own: &[&str], after: &[&str]| TopologyDescriptionNode {
        name: name.into(),
        node_type,
        source_topics: names(own),
        sink_topic: names(own).pop(),
        stores: names(own),
        successors: names(after),
    };
    let nodes = vec![
        node(1, "read", &["b", "a"], &["write", "count"]),
        node(2, "count", &["store"], &["write"]),
        node(3, "write", &[], &[]),
    ];
    let global = TopologyDescriptionGlobalStore {
        source: node(1, "rates", &["r"], &["keep"]),
        processor: node(2, "keep", &[], &[]),
    };
    let topology_description = Some(TopologyDescription {
        subtopologies: vec![TopologyDescriptionSubtopology { subtopology_id: "0".into(), nodes }],
        global_stores: vec![global],
    });
    let described = DescribedGroup { topology_description, topology_description_status: 3, ..group() };
    let lines = [
        "Topologies:",
        "   Sub-topology: 0",
        "    Source: read (topics: [a, b])",
        "      --> count, write",
        "    Processor: count (stores: [store])",
        "      --> write",
        "      <-- read",
        "    Sink: write (topic: null)",
        "      <-- count, read",
        "",
        "   Sub-topology: 1 for global store (will not generate tasks)",
        "    Source: rates (topics: [r])",
        "      --> keep",
        "    Processor: keep (stores: [])",
        "      --> none",
        "      <-- rates",
        "",
    ];
    assert_eq!(topology::shown(&described), Ok(lines.join("\n") + "\n"));
    for (status, why) in
        [(0, "NOT_REQUESTED"), (1, "is stored for streams group 'g'"), (2, "failed to fetch")]
    {
        let without = DescribedGroup { topology_description_status: status, ..group() };
        assert!(topology::shown(&without).is_err_and(|message| message.contains(why)), "{status}");
    }
}

#[test]
fn resets_are_a_table_of_fixed_widths() {
    let one = [("g".to_owned(), vec![(TopicPartition::new("in", 0), 4)])];
    assert_eq!(
        layout::resets(&one),
        format!(
            "\n{:30} {:30} {:10} {:15}\n{:30} {:30} {:10} {:15}\n",
            "GROUP", "TOPIC", "PARTITION", "NEW-OFFSET", "g", "in", "0", "4"
        )
    );
    assert_eq!(layout::resets(&[]), "\n");
}

#[test]
fn a_cluster_without_streams_groups_is_explained() {
    let unsupported = ToolException {
        reason: Reason::Unsupported(ApiKey::StreamsGroupDescribe),
        ..ToolException::new("x", "y: The node does not support STREAMS_GROUP_DESCRIBE")
    };
    let stop = super::COMMAND.stop(unsupported.into(), &super::options::parser());
    assert!(stop.out.starts_with("\nError: Executing streams group command failed due to y: The node"));
    assert!(stop.err.contains("KIP-1071") && stop.code == 1);
}
