//! Topic policies (`ottla.policy.*`) apply to every request that creates or changes a topic.

use std::net::TcpListener;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, CreatePartitionsRequest, CreateTopicsRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, alter_configs_request,
    incremental_alter_configs_request,
};

use crate::offsets::find_group;
use crate::replicas::register;
use crate::support::{Client, Server, TOPIC, wait_until};

const VIOLATION: i16 = ErrorCode::PolicyViolation as i16;

#[track_caller]
fn assert_breaks(rule: &str, error_code: i16, message: Option<&str>) {
    assert!(
        error_code == VIOLATION && message.is_some_and(|it| it.contains(rule)),
        "{error_code}: {message:?}"
    );
}

#[test]
fn new_topics_and_partitions_are_checked() {
    let server = Server::with("ottla.policy.name.pattern=ok-.*\nottla.policy.partitions.max=1");
    let mut client = server.client();
    let topic = |name: &str, num_partitions| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: -1,
        ..Default::default()
    };
    let on_one = |partition_index| CreatableReplicaAssignment { partition_index, broker_ids: vec![1] };
    let assigned = CreatableTopic { assignments: vec![on_one(0), on_one(1)], ..topic("ok-assigned", -1) };
    for validate_only in [true, false] {
        let topics = vec![topic("bad", 1), topic("ok-large", 2), assigned.clone(), topic("ok-1", -1)];
        let results =
            client.call(7, &CreateTopicsRequest { topics, timeout_ms: 60_000, validate_only }).topics;
        for (result, rule) in
            results.iter().zip(["name.pattern=ok-.*", "partitions.max=1", "partitions.max=1"])
        {
            assert_breaks(rule, result.error_code, result.error_message.as_deref());
        }
        assert_eq!(results[3].error_code, 0);
    }
    let topics = vec![CreatePartitionsTopic { name: "ok-1".into(), count: 2, assignments: None }];
    let grown = client.call(3, &CreatePartitionsRequest { topics, timeout_ms: 60_000, validate_only: false });
    assert_breaks("partitions.max=1", grown.results[0].error_code, grown.results[0].error_message.as_deref());

    let topics = Some(vec![MetadataRequestTopic { name: Some("automatic".into()), ..Default::default() }]);
    let automatic = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    assert_eq!(client.call(12, &automatic).topics[0].error_code, VIOLATION);
    // The offsets topic breaks both rules.
    find_group(&mut client, "g");
    let all = client.call(12, &MetadataRequest { topics: None, ..Default::default() }).topics;
    assert_eq!(
        all.iter().filter_map(|it| it.name.as_deref()).collect::<Vec<_>>(),
        ["__consumer_offsets", "ok-1"]
    );
}

#[test]
fn both_config_requests_are_checked_also_when_they_delete_a_setting() {
    let server = Server::with("ottla.policy.config.retention.ms.max=1000");
    for topic in ["a", "b"] {
        server.topic(topic, 1, &[("retention.ms", "1000")]);
    }
    let mut client = server.client();
    for (value, is_allowed) in [(Some("-1"), false), (None, false), (Some("999"), true)] {
        let (name, value) = ("retention.ms".to_owned(), value.map(str::to_owned));
        let config = incremental_alter_configs_request::AlterableConfig {
            name: name.clone(),
            config_operation: value.is_none().into(),
            value: value.clone(),
        };
        let resources = vec![incremental_alter_configs_request::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: "a".into(),
            configs: vec![config],
        }];
        let changed = client
            .call(1, &IncrementalAlterConfigsRequest { resources, validate_only: false })
            .responses
            .remove(0);
        let configs = value.map(|value| alter_configs_request::AlterableConfig { name, value: Some(value) });
        let resources = vec![alter_configs_request::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: "b".into(),
            configs: configs.into_iter().collect(),
        }];
        let replaced =
            client.call(2, &AlterConfigsRequest { resources, validate_only: false }).responses.remove(0);
        for (code, message) in
            [(changed.error_code, changed.error_message), (replaced.error_code, replaced.error_message)]
        {
            match is_allowed {
                true => assert_eq!(code, 0, "{message:?}"),
                false => assert_breaks("retention.ms.max=1000", code, message.as_deref()),
            }
        }
    }
}

#[test]
fn a_reassignment_is_checked_if_it_changes_the_replication_factor() {
    let server = Server::with("ottla.policy.replication.factor.max=1\nbroker.session.timeout.ms=600000")
        .with_topic("t", 1);
    let (listener, mut control) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), Client::connect(server.at("CONTROLLER")));
    let heartbeat = register(&mut control, 2, &listener);
    wait_until("the second broker is unfenced", || !control.call(1, &heartbeat).is_fenced);
    let reassign = |replicas: Option<Vec<i32>>| {
        let partitions = vec![ReassignablePartition { partition_index: 0, replicas }];
        let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: 60_000,
            allow_replication_factor_change: true,
            topics,
        };
        server.client().call(1, &request).responses.remove(0).partitions.remove(0)
    };
    let grown = reassign(Some(vec![1, 2]));
    assert_breaks("replication.factor.max=1", grown.error_code, grown.error_message.as_deref());
    // A move has two replicas until it ends, and can be cancelled.
    assert_eq!([reassign(Some(vec![2])).error_code, reassign(None).error_code], [0, 0]);
}
