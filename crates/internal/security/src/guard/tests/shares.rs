//! Share groups: permissions on the group and on the topic are both required.

use super::*;

const T: Uuid = Uuid::from_u128(1);
const U: Uuid = Uuid::from_u128(2);

#[test]
fn heartbeat_requires_group_read_and_topic_describe() {
    let join = |in_group, group: &str, topics: &[&str]| {
        let request = ShareGroupHeartbeatRequest {
            group_id: group.to_owned(),
            subscribed_topic_names: Some(topics.iter().map(|&name| name.to_owned()).collect()),
            ..Default::default()
        };
        authorize_request(1, &request, &rights(in_group, DESCRIBE), |_| Default::default())
            .unwrap()
            .error_code
    };
    assert_eq!((join(READ, "g", &["t"]), join(READ, "g", &["t", "u"])), (0, 29));
    assert_eq!((join(READ, "h", &["t"]), join(DESCRIBE, "g", &["t"])), (30, 30));
}

#[test]
fn describe_requires_describe_on_group_and_topics() {
    use share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
    let describe = |group: &str, topic: &str| {
        let request = ShareGroupDescribeRequest { group_ids: vec![group.to_owned()], ..Default::default() };
        let response = authorize_request(1, &request, &rights(DESCRIBE, DESCRIBE), |request| {
            let topic = TopicPartitions { topic_name: topic.to_owned(), ..Default::default() };
            let member =
                Member { assignment: Assignment { topic_partitions: vec![topic] }, ..Default::default() };
            let group =
                |group_id| DescribedGroup { group_id, members: vec![member.clone()], ..Default::default() };
            let groups = request.group_ids.into_iter().map(group).collect();
            ShareGroupDescribeResponse { groups, ..Default::default() }
        });
        response.unwrap().groups.iter().map(|it| (it.error_code, it.members.len())).collect::<Vec<_>>()
    };
    assert_eq!(
        [describe("g", "t"), describe("g", "u"), describe("h", "t")],
        [[(0, 1)], [(29, 0)], [(30, 0)]]
    );
}

#[test]
fn fetch_requires_group_read() {
    let request = ShareFetchRequest { group_id: Some("g".to_owned()), ..Default::default() };
    let denial = |in_group| {
        authorize_request(1, &request, &rights(in_group, READ), |_| Default::default()).unwrap().error_code
    };
    assert_eq!((denial(READ), denial(DESCRIBE)), (0, 30));
}

#[test]
fn acknowledge_requires_group_and_topic_read() {
    // Returns the top-level error, the topics that reach the handler, and the denied topics.
    let context = |in_group, with_topic| {
        let topic = |topic_id| share_acknowledge_request::AcknowledgeTopic {
            topic_id,
            partitions: vec![Default::default()],
        };
        let (group_id, topics) = (Some("g".to_owned()), vec![topic(T), topic(U)]);
        let request = ShareAcknowledgeRequest { group_id, topics, ..Default::default() };
        let mut handled = Vec::new();
        let response = authorize_request(1, &request, &rights(in_group, with_topic), |request| {
            handled.extend(request.topics.iter().map(|topic| topic.topic_id));
            Default::default()
        });
        let response = response.unwrap();
        let denied = response.responses.iter().filter(|topic| topic.partitions[0].error_code == 29);
        (response.error_code, handled, denied.map(|topic| topic.topic_id).collect::<Vec<_>>())
    };
    assert_eq!(context(READ, READ), (0, vec![T], vec![U]));
    assert_eq!(context(READ, DESCRIBE), (0, vec![], vec![T, U]));
    assert_eq!(context(DESCRIBE, READ), (30, vec![], vec![]));
}

#[test]
fn describe_offsets_requires_topic_describe() {
    use describe_share_group_offsets_request::{
        DescribeShareGroupOffsetsRequestGroup as Group, DescribeShareGroupOffsetsRequestTopic as Topic,
    };
    use describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
        DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
    };
    let both = || ["t", "u"].map(|name| Topic { topic_name: name.to_owned(), partitions: vec![0] }).to_vec();
    let denial = |group: &str, topics| {
        let request =
            DescribeShareGroupOffsetsRequest { groups: vec![Group { group_id: group.to_owned(), topics }] };
        let response = authorize_request(0, &request, &rights(DESCRIBE, DESCRIBE), |request| {
            let topic = |topic: Topic| ResponseTopic {
                topic_name: topic.topic_name,
                partitions: vec![Default::default()],
                ..Default::default()
            };
            let group = |group: Group| ResponseGroup {
                group_id: group.group_id,
                topics: group.topics.unwrap_or_else(both).into_iter().map(topic).collect(),
                ..Default::default()
            };
            let groups = request.groups.into_iter().map(group).collect();
            DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
        });
        let group = response.unwrap().groups.remove(0);
        let topics =
            group.topics.iter().map(|it| format!("{} {}", it.topic_name, it.partitions[0].error_code));
        (group.error_code, topics.collect::<Vec<_>>().join(", "))
    };
    assert_eq!(denial("g", Some(both())), (0, "t 0, u 29".to_owned()));
    assert_eq!(denial("g", None), (0, "t 0".to_owned()), "others are left out in silence");
    assert_eq!(denial("h", Some(both())), (30, String::new()));
}

#[test]
fn alter_offsets_requires_group_and_topic_read() {
    use alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as Topic;
    let moved = |in_group, with_topic| {
        let topics = vec![Topic { topic_name: "t".to_owned(), partitions: vec![Default::default()] }];
        let request = AlterShareGroupOffsetsRequest { group_id: "g".to_owned(), topics };
        let mut handled = 0;
        let response = authorize_request(0, &request, &rights(in_group, with_topic), |request| {
            handled = request.topics.len();
            Default::default()
        });
        let response = response.unwrap();
        (response.error_code, handled, response.responses.first().map(|topic| topic.partitions[0].error_code))
    };
    assert_eq!(moved(READ, READ), (0, 1, None));
    assert_eq!((moved(READ, DESCRIBE), moved(DESCRIBE, READ)), ((0, 0, Some(29)), (30, 0, None)));
}

#[test]
fn delete_offsets_requires_group_delete_and_topic_read() {
    use delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic as Topic;
    let deleted = |in_group, with_topic| {
        let topics = vec![Topic { topic_name: "t".to_owned() }];
        let request = DeleteShareGroupOffsetsRequest { group_id: "g".to_owned(), topics };
        let mut handled = 0;
        let response = authorize_request(0, &request, &rights(in_group, with_topic), |request| {
            handled = request.topics.len();
            Default::default()
        });
        let response = response.unwrap();
        (response.error_code, handled, response.responses.first().map(|topic| topic.error_code))
    };
    assert_eq!(deleted(DELETE, READ), (0, 1, None));
    assert_eq!((deleted(DELETE, DESCRIBE), deleted(READ, READ)), ((0, 0, Some(29)), (30, 0, None)));
}
