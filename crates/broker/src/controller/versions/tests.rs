//! Encodes the requests to the active controller in every version, with every field in use.

mod schema;

use ottla_metadata::features;
use ottla_protocol::ErrorCode;
use ottla_protocol::wire::Message;
use ottla_replication::leader::{InSync, Proposal, Recovery};
use uuid::Uuid;

use super::*;
use crate::controller::ControllerRequest;

/// Returns the request as a controller reads it, for each version.
fn received<R: ControllerRequest>(request: &R) -> Vec<(i16, R)> {
    let read = |version| {
        let fitted = request.fitted(version);
        let bytes = fitted.as_ref().unwrap_or(request).to_vec(version);
        let bytes = bytes.unwrap_or_else(|error| panic!("{} {version}: {error}", R::NAME));
        (version, R::decode(&bytes, version).unwrap())
    };
    (R::MIN_VERSION..=R::VERSION).map(read).collect()
}

#[test]
fn heartbeats_have_the_directories_that_the_version_knows() {
    let sent = BrokerHeartbeatRequest {
        broker_id: 1,
        broker_epoch: 40,
        current_metadata_offset: 99,
        want_fence: true,
        want_shut_down: true,
        offline_log_dirs: vec![Uuid::from_u128(101)],
        cordoned_log_dirs: Some(vec![Uuid::from_u128(102)]),
    };
    let uncordoned = BrokerHeartbeatRequest { cordoned_log_dirs: None, ..sent.clone() };
    let bare = BrokerHeartbeatRequest { offline_log_dirs: Vec::new(), ..uncordoned.clone() };
    assert_eq!(received(&sent), [(0, bare), (1, uncordoned), (2, sent)]);
}

#[test]
fn registrations_before_version_4_have_only_the_metadata_version() {
    let sent = BrokerRegistrationRequest {
        broker_id: 1,
        features: features::registered(),
        rack: Some("a".to_owned()),
        log_dirs: vec![Uuid::from_u128(101)],
        previous_broker_epoch: 7,
        ..Default::default()
    };
    for (version, read) in received(&sent) {
        let names: Vec<&str> = read.features.iter().map(|feature| &*feature.name).collect();
        match version {
            ..4 => assert_eq!(names, [features::METADATA_VERSION], "version {version}"),
            _ => assert_eq!(read, sent),
        }
    }
}

#[test]
fn an_isr_change_keeps_its_members_in_every_version() {
    let isr = vec![InSync { id: 3, broker_epoch: 30 }, InSync { id: 1, broker_epoch: 10 }];
    let proposal =
        Proposal { number: 1, leader_epoch: 4, partition_epoch: 9, isr, recovery: Recovery::Recovered };
    let sent = ottla_replica::alter_partition(3, 30, [((Uuid::from_u128(7), 2), &proposal)]);
    let [(2, old), (3, new)] = &received(&sent)[..] else { panic!("versions 2 and 3") };
    let partition = &old.topics[0].partitions[0];
    assert_eq!((&partition.new_isr[..], partition.partition_epoch), (&[3, 1][..], 9));
    assert_eq!(*new, sent);
}

#[test]
fn forwarded_requests_are_limited_to_the_controllers_versions() {
    let apis = ControllerApis::default();
    assert_eq!(apis.common(ApiKey::DescribeQuorum, (0, 2)), Some((0, 2)), "no controller is known yet");
    apis.update(&[ApiVersion { api_key: ApiKey::DescribeQuorum as i16, min_version: 0, max_version: 1 }]);
    assert_eq!(apis.common(ApiKey::DescribeQuorum, (0, 2)), Some((0, 1)));
    assert_eq!(apis.common(ApiKey::AlterUserScramCredentials, (0, 0)), None);
    assert_eq!(apis.check(ApiKey::DescribeQuorum, 1), Ok(()));
    assert_eq!(apis.check(ApiKey::DescribeQuorum, 2).unwrap_err().code(), ErrorCode::UnsupportedVersion);
}

#[test]
fn a_codec_error_is_not_blamed_on_the_controller() {
    let peer = Peer { id: 2, host: "two".to_owned(), port: 9093 };
    let unfitted = BrokerHeartbeatRequest { cordoned_log_dirs: Some(Vec::new()), ..Default::default() };
    let error = CallError::Encode(unfitted.to_vec(1).unwrap_err());
    let text = incompatibility(BrokerHeartbeatRequest::NAME, &peer, &error).unwrap().to_string();
    assert!(text.contains("controller 2 at two:9093: failed to encode the request"), "{text}");
    let timeout = CallError::Timeout(std::time::Duration::ZERO);
    assert_eq!(incompatibility(BrokerHeartbeatRequest::NAME, &peer, &timeout), None);
}
