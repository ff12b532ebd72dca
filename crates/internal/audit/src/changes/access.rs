//! Changes to ACLs, users and delegation tokens.

use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, CreateDelegationTokenRequest, DeleteAclsRequest,
    ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};
use serde_json::{Value, json};

use super::{Codes, Exchange};
use crate::{Activity, Change};

// The names of Kafka's enum constants, by their codes.
const RESOURCE_TYPES: &str = "UNKNOWN ANY TOPIC GROUP CLUSTER TRANSACTIONAL_ID DELEGATION_TOKEN USER";
const PATTERN_TYPES: &str = "UNKNOWN ANY MATCH LITERAL PREFIXED";
const OPERATIONS: &str = "UNKNOWN ANY ALL READ WRITE CREATE DELETE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS \
                          ALTER_CONFIGS IDEMPOTENT_WRITE CREATE_TOKENS DESCRIBE_TOKENS TWO_PHASE_COMMIT";
const PERMISSIONS: &str = "UNKNOWN ANY DENY ALLOW";
const MECHANISMS: &str = "UNKNOWN SCRAM-SHA-256 SCRAM-SHA-512";

const TOKEN: &str = "delegation-token";

fn name(names: &'static str, code: i8) -> &'static str {
    usize::try_from(code).ok().and_then(|at| names.split(' ').nth(at)).unwrap_or("UNKNOWN")
}

/// Describes an ACL or a filter.
fn acl(
    [resource_type, pattern_type, operation, permission]: [i8; 4],
    principal: Option<&str>,
    host: Option<&str>,
) -> Value {
    json!({
        "principal": principal,
        "permission": name(PERMISSIONS, permission),
        "operation": name(OPERATIONS, operation),
        "resource_type": name(RESOURCE_TYPES, resource_type),
        "pattern_type": name(PATTERN_TYPES, pattern_type),
        "host": host,
    })
}

pub(super) fn create_acls(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<CreateAclsRequest>()?;
    let changes = request.creations.iter().enumerate().map(|(at, it)| {
        let codes = [it.resource_type, it.resource_pattern_type, it.operation, it.permission_type];
        let code = response.as_ref().and_then(|it| it.results.get(at)).map(|it| it.error_code);
        let change = Change::new(Activity::Create, "acl", &it.resource_name);
        change.values((), acl(codes, Some(&it.principal), Some(&it.host))).with_code(code)
    });
    Some(changes.collect())
}

pub(super) fn delete_acls(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<DeleteAclsRequest>()?;
    let mut changes = Vec::new();
    for (at, filter) in request.filters.iter().enumerate() {
        match response.as_ref().and_then(|it| it.filter_results.get(at)) {
            Some(result) if result.error_code == 0 => changes.extend(result.matching_acls.iter().map(|it| {
                let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
                let change = Change::new(Activity::Delete, "acl", &it.resource_name);
                change
                    .values(acl(codes, Some(&it.principal), Some(&it.host)), ())
                    .with_code(Some(it.error_code))
            })),
            result => {
                let codes = [
                    filter.resource_type_filter,
                    filter.pattern_type_filter,
                    filter.operation,
                    filter.permission_type,
                ];
                let before = acl(codes, filter.principal_filter.as_deref(), filter.host_filter.as_deref());
                let change = Change::new(
                    Activity::Delete,
                    "acl",
                    filter.resource_name_filter.as_deref().unwrap_or("*"),
                );
                changes.push(change.values(before, ()).with_code(result.map(|it| it.error_code)));
            }
        }
    }
    Some(changes)
}

pub(super) fn alter_users(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<AlterUserScramCredentialsRequest>()?;
    let codes =
        Codes::new(None, response.into_iter().flat_map(|it| it.results).map(|it| (it.user, it.error_code)));
    let deleted = request.deletions.into_iter().map(|it| (it.name, it.mechanism, None));
    let set = request.upsertions.into_iter().map(|it| (it.name, it.mechanism, Some(it.iterations)));
    let changes = deleted.chain(set).map(|(user, mechanism, after)| {
        let before = exchange.image.scram.get(&(mechanism, user.clone())).map(|it| it.iterations);
        let activity = match (before, after) {
            (_, None) => Activity::Delete,
            (None, _) => Activity::Create,
            _ => Activity::Update,
        };
        let credential =
            |iterations: i32| json!({"mechanism": name(MECHANISMS, mechanism), "iterations": iterations});
        Change::new(activity, "user", &user)
            .values(before.map(credential), after.map(credential))
            .with_code(codes.of(&user))
    });
    Some(changes.collect())
}

pub(super) fn create_token(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<CreateDelegationTokenRequest>()?;
    let created = response.as_ref().filter(|it| it.error_code == 0);
    let after = json!({
        "owner": created.map(|it| &it.principal_name).or(request.owner_principal_name.as_ref()),
        "renewers": request.renewers.iter().map(|it| &it.principal_name).collect::<Vec<_>>(),
        "expiry_ms": created.map(|it| it.expiry_timestamp_ms),
    });
    let change = Change::new(Activity::Create, TOKEN, created.map_or("", |it| &it.token_id));
    Some(vec![change.values((), after).with_code(response.map(|it| it.error_code))])
}

/// These requests identify the token only by its secret, so the event cannot name it.
fn token_expiry(activity: Activity, result: Option<(i16, i64)>) -> Vec<Change> {
    let after = result.filter(|(code, _)| *code == 0).map(|(_, expiry_ms)| json!({"expiry_ms": expiry_ms}));
    vec![Change::new(activity, TOKEN, "").values((), after).with_code(result.map(|(code, _)| code))]
}

pub(super) fn renew_token(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (_, response) = exchange.decode::<RenewDelegationTokenRequest>()?;
    Some(token_expiry(Activity::Update, response.map(|it| (it.error_code, it.expiry_timestamp_ms))))
}

pub(super) fn expire_token(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (_, response) = exchange.decode::<ExpireDelegationTokenRequest>()?;
    Some(token_expiry(Activity::Delete, response.map(|it| (it.error_code, it.expiry_timestamp_ms))))
}
