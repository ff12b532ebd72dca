//! Imports and mirrors need ALTER on the cluster in addition to the permission on the topic.

use ottla_base::import::{CHANGE_KEY, STATE_KEY};
use ottla_protocol::messages::create_topics_request::CreatableTopicConfig;
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;

use super::*;

const ALL: i8 = 2;
const CREATE: i8 = 5;
const ALTER: i8 = 7;
const CLUSTER: &str = "cluster:kafka-cluster";
pub(super) const MIRROR: &str = "__ottla_mirror.dr";
pub(super) const MIRROR_ID: u128 = 51;

/// Sends a request whose first `restricted` items need the permission, and whose last one does not. `handled` counts the items
/// that reach the handler, and `codes` lists the errors that the guard adds.
fn check<R: Request<Response: Default>>(
    version: i16,
    request: &R,
    restricted: usize,
    handled: impl Fn(&R) -> usize,
    codes: impl Fn(R::Response) -> Vec<i16>,
) {
    let run = |entries: &[(i8, &str, i8, &str)]| {
        let mut count = 0;
        let response = authorize_request(version, request, entries, |request| {
            count = handled(&request);
            R::Response::default()
        });
        (count, codes(response.unwrap()))
    };
    let [topics, alter, create, delete] =
        [(ALL, "*"), (ALTER, CLUSTER), (CREATE, CLUSTER), (DELETE, CLUSTER)]
            .map(|(operation, resource)| (ALLOW, "alice", operation, resource));
    for entries in [&[topics][..], &[topics, create, delete]] {
        assert_eq!(run(entries), (1, vec![CLUSTER_DENIED; restricted]));
    }
    assert_eq!(run(&[alter]), (0, vec![TOPIC_DENIED; restricted + 1]));
    assert_eq!(run(&[topics, alter]), (restricted + 1, Vec::new()));
}

#[test]
fn creating() {
    let topic = |(name, key): (&str, &str)| CreatableTopic {
        name: name.into(),
        configs: vec![CreatableTopicConfig { name: key.into(), value: Some("1".into()) }],
        ..Default::default()
    };
    let topics = [("a", STATE_KEY), (MIRROR, "retention.ms"), ("b", "retention.ms")].map(topic).into();
    let request = CreateTopicsRequest { topics, ..Default::default() };
    check(7, &request, 2, |it| it.topics.len(), |it| it.topics.iter().map(|it| it.error_code).collect());
}

#[test]
fn altering_incrementally() {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let resource = |(name, key): (&str, &str)| AlterConfigsResource {
        resource_type: 2,
        resource_name: name.into(),
        configs: vec![AlterableConfig { name: key.into(), ..Default::default() }],
    };
    let resources = [("t", CHANGE_KEY), (MIRROR, "retention.ms"), ("u", "retention.ms")].map(resource).into();
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    check(
        1,
        &request,
        2,
        |it| it.resources.len(),
        |it| it.responses.iter().map(|it| it.error_code).collect(),
    );
}

#[test]
fn replacing_settings() {
    let resource = |name: &str| alter_configs_request::AlterConfigsResource {
        resource_type: 2,
        resource_name: name.into(),
        configs: Vec::new(),
    };
    let request = AlterConfigsRequest { resources: [MIRROR, "t"].map(resource).into(), validate_only: false };
    check(
        2,
        &request,
        1,
        |it| it.resources.len(),
        |it| it.responses.iter().map(|it| it.error_code).collect(),
    );
}

#[test]
fn deleting_by_name_or_id() {
    let codes = |it: DeleteTopicsResponse| it.responses.iter().map(|it| it.error_code).collect();
    let request = DeleteTopicsRequest { topic_names: vec![MIRROR.into(), "t".into()], ..Default::default() };
    check(5, &request, 1, |it| it.topic_names.len(), codes);
    let topics = [(Some(MIRROR), 0), (None, MIRROR_ID), (None, 1)]
        .map(|(name, id)| DeleteTopicState { name: name.map(str::to_owned), topic_id: Uuid::from_u128(id) });
    let request = DeleteTopicsRequest { topics: topics.into(), ..Default::default() };
    check(6, &request, 2, |it| it.topics.len(), codes);
}
