//! Appends that are conditional on the end of the log, which the schema registry sends.

use ottla_protocol::ErrorCode;

use crate::authentication::{logged_in, server};
use crate::support::{Server, batch, code, wait_until};

/// A batch of two records for a log that ends at `end_offset`, with a batch of `last_epoch`.
pub(crate) fn conditional(end_offset: i64, last_epoch: i32) -> Vec<u8> {
    let mut bytes = batch(&["a", "b"]);
    bytes[..8].copy_from_slice(&end_offset.to_be_bytes());
    bytes[..2].copy_from_slice(b"OT");
    bytes[12..16].copy_from_slice(&last_epoch.to_be_bytes());
    bytes
}

#[test]
fn a_batch_is_appended_only_at_its_offset_and_epoch() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    assert_eq!(client.append("t", 0, conditional(0, -1)), 0);
    for (end_offset, last_epoch) in [(0, -1), (1, 0), (3, 0), (2, 1)] {
        let response = client.produce("t", 0, conditional(end_offset, last_epoch));
        assert_eq!(response.error_code, code(ErrorCode::OutOfOrderSequenceNumber), "{end_offset}");
    }
    assert_eq!(client.append("t", 0, conditional(2, 0)), 2);
    assert_eq!(client.append("t", 0, batch(&["c"])), 4);
}

#[test]
fn one_of_several_concurrent_batches_is_appended() {
    let server = Server::start().with_topic("t", 1);
    for round in 0..20 {
        let append = || server.client().produce("t", 0, conditional(2 * round, -1)).error_code == 0;
        let appended = std::thread::scope(|scope| {
            let threads = [(); 4].map(|()| scope.spawn(append));
            threads.map(|thread| thread.join().unwrap())
        });
        assert_eq!(appended.iter().filter(|it| **it).count(), 1);
    }
}

#[test]
fn a_client_without_cluster_action_gets_the_error_of_apache_kafka() {
    let server = server(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\nallow.everyone.if.no.acl.found=true",
    );
    server.topic("t", 1, &[]);
    let mut ann = logged_in(&server).0;
    assert_eq!(ann.append("t", 0, conditional(0, -1)), 0, "the cluster has no ACLs");
    let mut acl = crate::authentication::bob_may_read(4, "kafka-cluster");
    // CLUSTER_ACTION
    acl.operation = 9;
    let request = ottla_protocol::messages::CreateAclsRequest { creations: vec![acl] };
    assert_eq!(server.client().call(2, &request).results[0].error_code, 0);
    let is_rejected = || ann.produce("t", 0, conditional(0, -1)).error_code == code(ErrorCode::InvalidRecord);
    wait_until("another principal's ACL denies ann", is_rejected);
    assert_eq!(ann.produce("t", 0, conditional(2, 0)).error_code, code(ErrorCode::InvalidRecord));
    assert_eq!(ann.append("t", 0, batch(&["c"])), 2);
}
