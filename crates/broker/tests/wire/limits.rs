//! Small requests that would cost far more than their size, and large ones that must be served.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::*;
use ottla_protocol::wire::Request;

use crate::offsets::{commit, committed, find_group, moment};
use crate::support::{BROKER, Server, TEST_TIMEOUT, TOPIC, code, produce};

const WITH_ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true";

/// Returns `count` equal entries.
fn many<T: Clone + Default>(count: usize, set: impl FnOnce(&mut T)) -> Vec<T> {
    let mut entry = T::default();
    set(&mut entry);
    vec![entry; count]
}

/// Returns one entry, as an array.
macro_rules! one {
    ($module:ident :: $name:ident { $($field:ident: $value:expr),* }) => {
        many(1, |entry: &mut $module::$name| { $(entry.$field = $value;)* })
    };
}

fn defaults<T: Clone + Default>(count: usize) -> Vec<T> {
    vec![T::default(); count]
}

/// Expects a response for the first value, and a closed connection for the second.
fn limited<V, R: Request>(server: &Server, version: i16, [below, above]: [V; 2], set: impl Fn(&mut R, V)) {
    for (value, is_closed) in [(below, false), (above, true)] {
        let (mut client, mut request) = (server.client(), R::default());
        // A request near a limit takes seconds in an unoptimised build.
        client.stream.set_read_timeout(Some(5 * TEST_TIMEOUT)).unwrap();
        set(&mut request, value);
        client.send(version, &request);
        assert_eq!(client.is_closed(), is_closed, "{}", R::NAME);
    }
}

#[test]
fn a_long_name_is_not_copied_for_many_entries() {
    let server = Server::with("auto.create.topics.enable=false");
    let (name, counts) = (|| "n".repeat(30_000), [10, 1_000]);
    limited(&server, 0, counts, |it: &mut DescribeProducersRequest, n| {
        it.topics =
            one!(describe_producers_request::TopicRequest { name: name(), partition_indexes: defaults(n) });
    });
    limited(&server, 2, counts, |it: &mut ElectLeadersRequest, n| {
        it.topic_partitions =
            Some(one!(elect_leaders_request::TopicPartitions { topic: name(), partitions: defaults(n) }));
    });
    limited(&server, 1, counts, |it: &mut AlterPartitionReassignmentsRequest, n| {
        it.topics = one!(alter_partition_reassignments_request::ReassignableTopic {
            name: name(),
            partitions: defaults(n)
        });
    });
    limited(&server, 1, counts, |it: &mut IncrementalAlterConfigsRequest, n| {
        it.resources = one!(incremental_alter_configs_request::AlterConfigsResource {
            resource_name: name(),
            configs: defaults(n)
        });
    });
    limited(&server, 2, counts, |it: &mut AlterReplicaLogDirsRequest, n| {
        let topics =
            one!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic { partitions: defaults(n) });
        it.dirs = one!(alter_replica_log_dirs_request::AlterReplicaLogDir { path: name(), topics: topics });
    });
    limited(&server, 1, counts, |it: &mut WriteTxnMarkersRequest, n| {
        let topics = one!(write_txn_markers_request::WritableTxnMarkerTopic {
            name: name(),
            partition_indexes: defaults(n)
        });
        it.markers = one!(write_txn_markers_request::WritableTxnMarker { topics: topics });
    });
    limited(&server, 7, counts, |it: &mut OffsetCommitRequest, n| {
        it.group_id = name();
        it.topics = one!(offset_commit_request::OffsetCommitRequestTopic { partitions: defaults(n) });
    });
    limited(&server, 3, counts, |it: &mut TxnOffsetCommitRequest, n| {
        it.group_id = name();
        it.topics = one!(txn_offset_commit_request::TxnOffsetCommitRequestTopic { partitions: defaults(n) });
    });
    limited(&server, 0, counts, |it: &mut OffsetDeleteRequest, n| {
        it.group_id = name();
        it.topics = one!(offset_delete_request::OffsetDeleteRequestTopic { partitions: defaults(n) });
    });
    limited(&server, 9, counts, |it: &mut ProduceRequest, n| {
        *it = produce(&name(), 0, 1, Vec::new());
        it.topic_data[0].partition_data = defaults(n);
    });
    limited(&server, 7, counts, |it: &mut ListOffsetsRequest, n| {
        *it = moment(&name(), 0, -1);
        it.topics[0].partitions = defaults(n);
    });
    limited(&server, 12, counts, |it: &mut FetchRequest, n| {
        it.topics = one!(fetch_request::FetchTopic { topic: name(), partitions: defaults(n) });
    });
}

#[test]
fn stored_ids_and_short_lists_have_a_limit() {
    let server = Server::start();
    let (ids, counts) = (|| [1024, 1025].map(|length| "i".repeat(length)), [100, 101]);
    limited(&server, 1, ids(), |it: &mut ShareGroupHeartbeatRequest, id| it.group_id = id);
    limited(&server, 1, ids(), |it: &mut ShareFetchRequest, id| it.group_id = Some(id));
    limited(&server, 0, ids(), |it: &mut InitializeShareGroupStateRequest, id| it.group_id = id);
    limited(&server, 0, ids(), |it: &mut StreamsGroupHeartbeatRequest, id| it.member_id = id);
    limited(&server, 2, counts, |it: &mut JoinGroupRequest, n| it.protocols = defaults(n));
    limited(&server, 5, counts, |it: &mut ListGroupsRequest, n| it.states_filter = defaults(n));
    limited(&server, 0, [10_000, 10_001], |it: &mut StreamsGroupHeartbeatRequest, n| {
        it.topology = one!(streams_group_heartbeat_request::Topology { subtopologies: defaults(n) }).pop();
    });
}

#[test]
fn a_topology_cannot_have_any_number_of_tasks() {
    let server = Server::start().with_topic("t", 50);
    let mut client = server.client();
    find_group(&mut client, "g");
    for (count, error) in [(4_001, ErrorCode::StreamsInvalidTopology), (10, ErrorCode::None)] {
        let parts = (0..count).flat_map(|id: i32| {
            one!(streams_group_heartbeat_request::Subtopology {
                subtopology_id: id.to_string(),
                source_topics: vec!["t".into()]
            })
        });
        let request = StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            process_id: Some("p".into()),
            rebalance_timeout_ms: 60_000,
            topology: one!(streams_group_heartbeat_request::Topology { subtopologies: parts.collect() })
                .pop(),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        };
        assert_eq!(client.call(0, &request).error_code, code(error));
    }
}

#[test]
fn stored_state_is_returned_once() {
    let server = Server::start().with_topic("t", 1);
    let (mut client, ids) = (server.client(), || vec!["g".to_owned(); 100]);
    find_group(&mut client, "g");
    assert_eq!(commit(&mut client, "g", "t", 0, 5), 0);
    assert_eq!(
        client.call(5, &DescribeGroupsRequest { groups: ids(), ..Default::default() }).groups.len(),
        1
    );
    assert_eq!(
        client.call(0, &ConsumerGroupDescribeRequest { group_ids: ids(), ..Default::default() }).groups.len(),
        1
    );
    assert_eq!(
        client.call(0, &DescribeTransactionsRequest { transactional_ids: ids() }).transaction_states.len(),
        1
    );
    let topics =
        one!(describe_producers_request::TopicRequest { name: "t".into(), partition_indexes: defaults(100) });
    assert_eq!(client.call(0, &DescribeProducersRequest { topics }).topics[0].partitions.len(), 1);
    let named = one!(offset_fetch_request::OffsetFetchRequestTopics {
        name: "t".into(),
        partition_indexes: defaults(100)
    });
    for topics in [None, Some(named)] {
        let groups = many(100, |it: &mut offset_fetch_request::OffsetFetchRequestGroup| {
            (it.group_id, it.topics) = ("g".into(), topics)
        });
        let response = client.call(8, &OffsetFetchRequest { groups, ..Default::default() });
        let partitions = response.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
        assert_eq!(partitions.map(|it| it.committed_offset).collect::<Vec<_>>(), [5]);
    }
}

#[test]
fn the_last_commit_of_a_repeated_partition_wins() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    find_group(&mut client, "g");
    let partitions = (0..=1_000)
        .flat_map(|at| one!(offset_commit_request::OffsetCommitRequestPartition { committed_offset: at }));
    let topics = one!(offset_commit_request::OffsetCommitRequestTopic {
        name: "t".into(),
        partitions: partitions.collect()
    });
    client.call(7, &OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() });
    assert_eq!(committed(&mut client, "g", "t", 0), 1_000);
}

#[test]
fn configurations_are_not_described_without_end() {
    const GROUP: i8 = 32;
    let server = Server::start().with_topic("t", 1);
    for (kind, counts) in [(BROKER, [1_000, 1_001]), (TOPIC, [101, 102]), (GROUP, [10, 60_000])] {
        limited(&server, 4, counts, |it: &mut DescribeConfigsRequest, count: i32| {
            let resources = (0..count).flat_map(|n| {
                one!(describe_configs_request::DescribeConfigsResource {
                    resource_type: kind,
                    resource_name: if kind == TOPIC { "t".into() } else { n.to_string() }
                })
            });
            (it.resources, it.include_synonyms, it.include_documentation) = (resources.collect(), true, true);
        });
    }
}

#[test]
fn an_appended_value_is_measured_in_bytes() {
    const APPEND: i8 = 2;
    let server = Server::start().with_topic("t", 1);
    // The value fits into the request, but not into a record together with the default.
    let configs = one!(incremental_alter_configs_request::AlterableConfig {
        name: "cleanup.policy".into(),
        config_operation: APPEND,
        value: Some("가".repeat(10_922))
    });
    let resources = one!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: "t".into(),
        configs: configs
    });
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let result = server.client().call(1, &request).responses.remove(0);
    assert_eq!(result.error_code, code(ErrorCode::InvalidConfig));
    assert!(result.error_message.unwrap().contains("exceeds the maximum value size"));
}

#[test]
fn too_many_acl_filters_delete_nothing() {
    let server = Server::with(WITH_ACLS);
    let mut client = server.client();
    let creations = (0..1_000).map(|n| create_acls_request::AclCreation {
        resource_type: TOPIC,
        resource_name: format!("t{n}"),
        resource_pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    });
    client.call(3, &CreateAclsRequest { creations: creations.collect() });
    let rejected = (code(ErrorCode::InvalidRequest), 0);
    for (principal, count, expected) in
        [("User:a", 101, rejected), ("User:b", 20_001, rejected), ("User:a", 2, (0, 1_000))]
    {
        let filter = delete_acls_request::DeleteAclsFilter {
            resource_type_filter: TOPIC,
            resource_name_filter: None,
            pattern_type_filter: 1,
            principal_filter: Some(principal.into()),
            host_filter: None,
            operation: 1,
            permission_type: 1,
        };
        let results = client.call(3, &DeleteAclsRequest { filters: vec![filter; count] }).filter_results;
        let results: Vec<_> = results.iter().map(|it| (it.error_code, it.matching_acls.len())).collect();
        assert!(results == vec![expected; count], "{count} filters: {:?}", results.first());
    }
}

#[test]
fn a_request_may_have_many_short_topic_names() {
    let names = || (0..20_000).map(|n: i32| n.to_string());
    for settings in ["", WITH_ACLS] {
        let server = Server::with(settings);
        let mut client = server.client();
        find_group(&mut client, "g");
        let topics = names()
            .map(|name| offset_fetch_request::OffsetFetchRequestTopic { name, partition_indexes: vec![0] });
        let request =
            OffsetFetchRequest { group_id: "g".into(), topics: Some(topics.collect()), ..Default::default() };
        assert_eq!(client.call(7, &request).topics.len(), 20_000);
        let topics = names().map(|name| write_txn_markers_request::WritableTxnMarkerTopic {
            name,
            partition_indexes: vec![0],
        });
        let markers = one!(write_txn_markers_request::WritableTxnMarker { topics: topics.collect() });
        assert_eq!(client.call(1, &WriteTxnMarkersRequest { markers }).markers[0].topics.len(), 20_000);
    }
}

#[test]
fn a_subscription_with_many_short_names_is_loaded_again() {
    let server = Server::start();
    let mut client = server.client();
    find_group(&mut client, "g");
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some((0..20_000).map(|n: i32| format!("{n:x}")).collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    assert_eq!(client.call(1, &join).error_code, 0);
    let server = server.restart();
    let mut client = server.client();
    find_group(&mut client, "g");
    let described =
        client.call(0, &ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() });
    assert_eq!(described.groups[0].members[0].subscribed_topic_names.len(), 20_000);
}
