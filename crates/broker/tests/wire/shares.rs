//! What a member of a share group gets with one fetch.

use std::os::unix::fs::FileExt as _;

use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use ottla_protocol::messages::{DeleteAclsRequest, ShareFetchRequest};
use ottla_records::Compression;
use uuid::Uuid;

use crate::authentication::allow_bob_to_read;
use crate::dead_letters::{Member, NODE, joined, set};
use crate::support::{Server, batch, large, wait_until};

#[test]
fn max_bytes_0_returns_nothing_and_1_returns_a_batch() {
    let (server, mut member) = joined(NODE, &[], &["first"]);
    // From here on the partition is ready for the group.
    assert_eq!(member.get(), [(0, 0, 1)]);
    server.client().append("t", 0, batch(&["second", "third"]));
    assert_eq!(member.fetch_up_to(0), []);
    assert_eq!(member.fetch_up_to(1), [(1, 2, 1)]);
}

#[test]
fn a_damaged_batch_is_never_delivered() {
    let (server, mut member) = joined(NODE, &[], &["first"]);
    assert_eq!(member.get(), [(0, 0, 1)]);
    // The most recent batches are served from memory.
    (0..100).for_each(|_| _ = server.client().append("t", 0, large(20_000, Compression::None)));
    let segment =
        std::fs::File::options().write(true).open(server.path().join("t-0/00000000000000000000.log"));
    segment.unwrap().write_all_at(b"damage", 1_000).unwrap();
    assert_eq!(member.fetch_up_to(1 << 20), []);
}

#[test]
fn without_a_persister_a_share_group_needs_no_state_topic() {
    // The topic could not be created: its default replication factor is 3.
    let (_server, mut member) = joined("group.share.persister.class.name=", &[], &["first"]);
    assert_eq!(member.get(), [(0, 0, 1)]);
}

#[test]
fn session_keeps_its_partitions_while_read_access_is_revoked_and_restored() {
    let server = Server::newest(&format!(
        "{NODE}authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         allow.everyone.if.no.acl.found=true"
    ));
    set(&server, &[("share.auto.offset.reset", "earliest")]);
    let topic_id = server.topic("t", 1, &[]);
    let mut client = server.client();
    client.append("t", 0, batch(&["first"]));
    Member::join(&server, "t", topic_id);
    // An ACL that allows Bob to read denies everyone else.
    allow_bob_to_read(&mut client, "t");
    wait_until("the ACL applies", || client.produce("t", 1, batch(&["nowhere"])).error_code == 29);
    let mut epochs = 0..;
    // For the one partition in the response: the fetch error, the acknowledge error and the number of
    // acquired ranges.
    let mut fetch = |named: Option<(Uuid, Vec<AcknowledgementBatch>)>| {
        let topic = |(topic_id, acknowledgement_batches)| FetchTopic {
            topic_id,
            partitions: vec![FetchPartition { acknowledgement_batches, ..Default::default() }],
        };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("member".into()),
            share_session_epoch: epochs.next().unwrap(),
            max_wait_ms: 20,
            max_bytes: 1 << 20,
            max_records: 100,
            topics: named.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let response = client.call(1, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        let actual = response.responses.iter().flat_map(|topic| &topic.partitions);
        actual
            .map(|it| (it.error_code, it.acknowledge_error_code, it.acquired_records.len()))
            .collect::<Vec<_>>()
    };
    assert_eq!(fetch(Some((topic_id, vec![]))), [(29, 0, 0)]);
    let accepted = AcknowledgementBatch { first_offset: 0, last_offset: 0, acknowledge_types: vec![1] };
    assert_eq!(fetch(Some((topic_id, vec![accepted]))), [(29, 29, 0)]);
    assert_eq!(fetch(None), [(29, 0, 0)], "as long as it holds");
    let all = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    };
    server.client().call(2, &DeleteAclsRequest { filters: vec![all] });
    wait_until("the session still has its partition", || fetch(None) == [(0, 0, 1)]);
    assert_eq!(fetch(Some((Uuid::new_v4(), vec![]))), [(100, 0, 0)]);
}

#[test]
fn a_session_with_more_than_1000_unknown_partitions_is_closed() {
    let server = Server::newest(NODE);
    let topic_id = server.topic("t", 1, &[]);
    let mut client = server.client();
    // Returns the top-level error and the number of partitions with UNKNOWN_TOPIC_OR_PARTITION.
    let mut fetch = |share_session_epoch, added: std::ops::Range<i32>| {
        let partitions =
            added.map(|partition_index| FetchPartition { partition_index, ..Default::default() }).collect();
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("member".into()),
            share_session_epoch,
            topics: vec![FetchTopic { topic_id, partitions }],
            ..Default::default()
        };
        let response = client.call(1, &request);
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        (response.error_code, partitions.filter(|it| it.error_code == 3).count())
    };
    assert_eq!(fetch(0, 0..1001), (0, 1000));
    assert_eq!(fetch(1, 1001..1002), (0, 1001));
    assert_eq!(fetch(2, 0..0), (122, 0), "SHARE_SESSION_NOT_FOUND");
    assert_eq!(fetch(0, 0..2), (0, 1));
}
