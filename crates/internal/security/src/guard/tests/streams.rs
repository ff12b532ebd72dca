//! Streams groups: topics are authorized in all four places where a topology names them.

use super::*;

/// A subtopology that names `t` everywhere but in one place.
macro_rules! subtopology {
    ($module:ident, $place:expr, $other:expr) => {{
        let name = |place: usize| if place == $place { $other.to_owned() } else { "t".to_owned() };
        let internal = |place| vec![$module::TopicInfo { name: name(place), ..Default::default() }];
        $module::Subtopology {
            source_topics: vec![name(0)],
            repartition_sink_topics: vec![name(1)],
            repartition_source_topics: internal(2),
            state_changelog_topics: internal(3),
            ..Default::default()
        }
    }};
}

#[test]
fn heartbeat_requires_describe_on_all_topology_topics() {
    let join = |in_group, place: usize, topic: &str| {
        let subtopologies = vec![subtopology!(streams_group_heartbeat_request, place, topic)];
        let request = StreamsGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            topology: Some(streams_group_heartbeat_request::Topology { epoch: 0, subtopologies }),
            ..Default::default()
        };
        authorize_request(0, &request, &rights(in_group, DESCRIBE), |_| Default::default())
            .unwrap()
            .error_code
    };
    assert_eq!((join(READ, 0, "t"), join(DESCRIBE, 0, "t")), (0, 30));
    assert_eq!([0, 1, 2, 3].map(|place| join(READ, place, "u")), [29; 4]);
}

#[test]
fn topology_update_requires_group_read() {
    let request =
        StreamsGroupTopologyDescriptionUpdateRequest { group_id: "g".to_owned(), ..Default::default() };
    let denial = |in_group| {
        authorize_request(0, &request, &rights(in_group, READ), |_| Default::default()).unwrap().error_code
    };
    assert_eq!((denial(READ), denial(DESCRIBE)), (0, 30));
}

#[test]
fn topology_is_hidden_if_any_topic_is_denied() {
    use streams_group_describe_response::{DescribedGroup, Topology};
    let describe = |group: &str, place: usize, topic: &str| {
        let request = StreamsGroupDescribeRequest { group_ids: vec![group.to_owned()], ..Default::default() };
        let response = authorize_request(1, &request, &rights(DESCRIBE, DESCRIBE), |request| {
            let group = |group_id| DescribedGroup {
                group_id,
                members: vec![Default::default()],
                topology: Some(Topology {
                    epoch: 0,
                    subtopologies: Some(vec![subtopology!(streams_group_describe_response, place, topic)]),
                }),
                topology_description: Some(Default::default()),
                ..Default::default()
            };
            let groups = request.group_ids.into_iter().map(group).collect();
            StreamsGroupDescribeResponse { groups, ..Default::default() }
        });
        let group = response.unwrap().groups.remove(0);
        (
            group.error_code,
            [!group.members.is_empty(), group.topology.is_some(), group.topology_description.is_some()],
        )
    };
    assert_eq!(describe("g", 0, "t"), (0, [true; 3]));
    assert_eq!([0, 1, 2, 3].map(|place| describe("g", place, "u")), [(29, [false; 3]); 4]);
    assert_eq!(describe("h", 0, "t").0, 30);
}
