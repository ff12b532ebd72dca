//! Delegation tokens: permissions and expiry.

use crate::support::Cluster;
use bytes::Bytes;
use ottla_metadata::decide::{TokenTimes, is_expired};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::CreateDelegationTokenRequest;
use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;

const DAY: i64 = 86_400_000;

fn at(now_ms: i64) -> TokenTimes {
    TokenTimes { max_lifetime_ms: 7 * DAY, renewal_ms: DAY, now_ms }
}

fn create(cluster: &mut Cluster, id: &str, renewers: &[(&str, &str)], longest_ms: i64) -> (i16, [i64; 3]) {
    let renewers = renewers.iter().map(|(kind, name)| CreatableRenewers {
        principal_type: (*kind).to_owned(),
        principal_name: (*name).to_owned(),
    });
    let request = CreateDelegationTokenRequest {
        renewers: renewers.collect(),
        max_lifetime_ms: longest_ms,
        ..Default::default()
    };
    let secret = (id.to_owned(), Bytes::from_static(b"hmac"));
    let decision =
        cluster.controller.view().create_delegation_token(&request, ("User", "bob"), secret, at(1_000));
    let made = cluster.run(decision);
    (made.error_code, [made.issue_timestamp_ms, made.expiry_timestamp_ms, made.max_timestamp_ms])
}

fn renew(cluster: &mut Cluster, id: &str, who: &str, period_ms: i64, now_ms: i64) -> (i16, i64) {
    let decision = cluster.controller.view().renew_delegation_token(Some(id), who, period_ms, at(now_ms));
    let answer = cluster.run(decision);
    (answer.error_code, answer.expiry_timestamp_ms)
}

fn expire(cluster: &mut Cluster, id: &str, who: &str, period_ms: i64, now_ms: i64) -> (i16, i64) {
    let decision = cluster.controller.view().expire_delegation_token(Some(id), who, period_ms, at(now_ms));
    let answer = cluster.run(decision);
    (answer.error_code, answer.expiry_timestamp_ms)
}

#[test]
fn a_token_lives_until_it_is_not_renewed_any_more() {
    let mut cluster = Cluster::latest();
    assert_eq!(create(&mut cluster, "t", &[("User", "eve")], -1), (0, [1_000, 1_000 + DAY, 1_000 + 7 * DAY]));
    assert_eq!(create(&mut cluster, "short", &[], 500), (0, [1_000, 1_500, 1_500]));
    let wrong = ErrorCode::InvalidPrincipalType.code();
    assert_eq!(create(&mut cluster, "x", &[("Group", "g")], -1).0, wrong);
    assert_eq!(cluster.image().tokens.len(), 2);
    let mismatch = (ErrorCode::DelegationTokenOwnerMismatch.code(), 0);
    assert_eq!(renew(&mut cluster, "t", "User:mallory", -1, 2_000), mismatch);
    assert_eq!(renew(&mut cluster, "t", "User:eve", -1, 2_000), (0, 2_000 + DAY));
    assert_eq!(renew(&mut cluster, "t", "User:bob", 10, 2_000), (0, 2_010));
    let expired = (ErrorCode::DelegationTokenExpired.code(), 0);
    assert_eq!(renew(&mut cluster, "t", "User:bob", -1, 2_011), expired);
    assert_eq!(
        renew(&mut cluster, "none", "User:bob", -1, 0),
        (ErrorCode::DelegationTokenNotFound.code(), 0)
    );
}

#[test]
fn ending_a_token_may_also_prolong_it() {
    let mut cluster = Cluster::latest();
    create(&mut cluster, "t", &[], -1);
    assert_eq!(expire(&mut cluster, "t", "User:bob", 3 * DAY, 5_000), (0, 5_000 + 3 * DAY));
    assert_eq!(expire(&mut cluster, "t", "User:bob", i64::MAX, 5_000), (0, 1_000 + 7 * DAY));
    let mismatch = (ErrorCode::DelegationTokenOwnerMismatch.code(), 0);
    assert_eq!(expire(&mut cluster, "t", "User:eve", -1, 5_000), mismatch);
    assert_eq!(expire(&mut cluster, "t", "User:bob", -1, 6_000), (0, 6_000));
    assert!(cluster.image().tokens.is_empty());
}

#[test]
fn expired_tokens_are_removed() {
    let mut cluster = Cluster::latest();
    create(&mut cluster, "short", &[], 500);
    create(&mut cluster, "long", &[], -1);
    let decision = cluster.controller.view().sweep_delegation_tokens(1_501);
    assert!(!cluster.run(decision));
    assert_eq!(cluster.image().tokens.keys().collect::<Vec<_>>(), ["long"]);
    assert!(cluster.image().tokens.values().all(|token| !is_expired(token, 1_501)));
}
