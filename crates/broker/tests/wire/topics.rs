//! Metadata in all its versions, and automatic topic creation.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{DeleteTopicsRequest, MetadataRequest, MetadataResponse};
use uuid::Uuid;

use crate::support::{Client, Server, batch, code};

pub(crate) fn delete(client: &mut Client, topic: &str) {
    let state = DeleteTopicState { name: Some(topic.into()), ..Default::default() };
    let response = client
        .call(6, &DeleteTopicsRequest { topics: vec![state], timeout_ms: 60_000, ..Default::default() });
    assert_eq!(response.responses[0].error_code, 0);
}

fn named(name: &str) -> MetadataRequestTopic {
    MetadataRequestTopic { name: Some(name.into()), ..Default::default() }
}

fn about(topics: &[&str]) -> MetadataRequest {
    let topics = Some(topics.iter().map(|name| named(name)).collect());
    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }
}

/// Only from version 4 on a client can forbid that topics are created.
fn about_in(version: i16, topics: &[&str]) -> MetadataRequest {
    MetadataRequest { allow_auto_topic_creation: version < 4, ..about(topics) }
}

fn listed_in(response: &MetadataResponse) -> Vec<(String, i16)> {
    response.topics.iter().map(|t| (t.name.clone().unwrap_or_default(), t.error_code)).collect()
}

#[test]
fn every_version_returns_the_same_metadata() {
    let server = Server::with("auto.create.topics.enable=false");
    let id = server.topic("t", 2, &[]);
    let mut client = server.client();
    crate::offsets::find_group(&mut client, "g");
    let port = i32::from(server.at("PLAINTEXT").port());
    for version in 0..=13 {
        let response = client.call(version, &about_in(version, &["t", "none", "a/b", "t"]));
        assert_eq!((response.brokers[0].node_id, response.brokers[0].port), (1, port), "version {version}");
        let mut topics = listed_in(&response);
        topics.sort();
        let invalid = code(ErrorCode::InvalidTopicException);
        assert_eq!(
            topics,
            [("a/b".into(), invalid), ("none".into(), 3), ("t".into(), 0)],
            "version {version}"
        );
        let topic = response.topics.iter().find(|t| t.error_code == 0).unwrap();
        let partition = &topic.partitions[0];
        assert_eq!(
            (partition.leader_id, &*partition.replica_nodes, &*partition.isr_nodes),
            (1, &[1][..], &[1][..])
        );
        assert_eq!(topic.topic_id, if version >= 10 { id } else { Uuid::nil() });
        if version >= 1 {
            assert_eq!((response.controller_id, topic.is_internal), (1, false));
        }
        if version >= 2 {
            assert_eq!(response.cluster_id.as_deref(), Some(server.node.cluster_id()));
        }
        // All topics: an empty list at first, null later.
        let all = MetadataRequest {
            topics: if version == 0 { Some(vec![]) } else { None },
            ..about_in(version, &[])
        };
        let response = client.call(version, &all);
        assert_eq!(response.topics.len(), 2, "version {version}");
        if version >= 1 {
            let internal =
                |t: &&ottla_protocol::messages::metadata_response::MetadataResponseTopic| t.is_internal;
            assert_eq!(response.topics.iter().filter(internal).count(), 1);
            assert!(client.call(version, &about_in(version, &[])).topics.is_empty());
        }
        // Authorized operations are returned for the cluster in versions 8 to 10, and for topics from version
        // 8.
        if version >= 8 {
            let mut request = MetadataRequest {
                include_cluster_authorized_operations: version <= 10,
                include_topic_authorized_operations: true,
                ..about(&["t"])
            };
            let response = client.call(version, &request);
            if version <= 10 {
                assert!(response.cluster_authorized_operations > 0);
            }
            let there = response.topics[0].topic_authorized_operations;
            assert!(there > 0);
            // Also for a nonexistent topic.
            request.topics = about(&["nothing"]).topics;
            assert_eq!(client.call(version, &request).topics[0].topic_authorized_operations, there);
            assert_eq!(client.call(version, &about(&["t"])).topics[0].topic_authorized_operations, i32::MIN);
        }
    }
}

#[test]
fn topics_may_be_named_by_id_from_version_12_on() {
    let server = Server::start();
    let id = server.topic("t", 1, &[]);
    let mut client = server.client();
    let by_id = |topic_id| MetadataRequestTopic { topic_id, name: None };
    let unknown = Uuid::from_u128(5);
    let request = MetadataRequest { topics: Some(vec![by_id(id), by_id(unknown), by_id(id)]), ..about(&[]) };
    for version in 12..=13 {
        let response = client.call(version, &request);
        let found: Vec<_> =
            response.topics.iter().map(|t| (t.topic_id, t.name.as_deref(), t.error_code)).collect();
        assert_eq!(found, [(id, Some("t"), 0), (unknown, None, code(ErrorCode::UnknownTopicId))]);
    }
    for version in 10..=11 {
        let response = client.call(version, &request);
        assert!(response.topics.iter().all(|t| t.error_code == code(ErrorCode::InvalidRequest)));
    }
}

#[test]
fn topics_are_auto_created() {
    let server = Server::with("num.partitions=3");
    let mut client = server.client();
    assert_eq!(
        listed_in(&client.call(9, &about(&["wanted"]))),
        [("wanted".to_owned(), 3)],
        "not unless it is allowed"
    );
    let request = MetadataRequest { allow_auto_topic_creation: true, ..about(&["wanted", "b/d"]) };
    let response = client.call(9, &request);
    let made = response.topics.iter().find(|t| t.name.as_deref() == Some("wanted")).unwrap();
    assert_eq!((made.error_code, made.partitions.len()), (0, 3), "at once, with its leaders");
    assert_eq!(client.append("wanted", 2, batch(&["x"])), 0);
    // Concurrent requests create one topic.
    let ids: Vec<Uuid> = std::thread::scope(|scope| {
        let send = || {
            let request = MetadataRequest { allow_auto_topic_creation: true, ..about(&["together"]) };
            let response = server.client().call(12, &request);
            assert_eq!(response.topics[0].error_code, 0);
            response.topics[0].topic_id
        };
        let requested: Vec<_> = (0..8).map(|_| scope.spawn(send)).collect();
        requested.into_iter().map(|a| a.join().unwrap()).collect()
    });
    assert!(!ids[0].is_nil() && ids.iter().all(|id| *id == ids[0]));
    // A deleted and recreated topic is a new, empty topic.
    delete(&mut client, "wanted");
    let response = client.call(12, &request);
    let again = response.topics.iter().find(|t| t.name.as_deref() == Some("wanted")).unwrap();
    assert_ne!(again.topic_id, made.topic_id);
    assert_eq!(client.append("wanted", 2, batch(&["x"])), 0);
}
