//! Answers "may this principal do that?" by running the brokers' own authorizer on the cluster's ACLs.

use std::net::IpAddr;
use std::sync::Arc;

use ottla_protocol::ApiKey;
use ottla_security::authorizer::{Access, Acls, Authorizer, Operation, Rule, acl_host};
use ottla_security::{Principal, SuperUsers};
use serde::{Deserialize, Serialize};

use super::acls::{authorizer, fetch};
use super::binding::{
    AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME, WILDCARD,
    user_name,
};
use super::{ClusterRights, in_background, own_principal};
use crate::api::{ApiError, Call};

/// The most related ACLs in a response.
const MAX_RELATED: usize = 100;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AccessQuery {
    /// `User:NAME`.
    principal: String,
    /// The client's IP address. Without it, only ACLs for every host apply.
    host: Option<String>,
    operation: AclOperation,
    resource_type: AclResourceType,
    /// Not needed for the cluster.
    resource_name: Option<String>,
}

/// The kind of rule that decides a request.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum AccessReason {
    /// The principal is in `super.users`.
    SuperUser,
    /// The resource has no ACLs, and `allow.everyone.if.no.acl.found` is true.
    AllowEveryone,
    /// An ACL allows or denies this operation, or ALL.
    Acl,
    /// An ACL allows another operation that implies this one.
    ImpliedOperation,
    /// No ACL allows the operation.
    NoMatchingAcl,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AccessDecision {
    allowed: bool,
    reason: AccessReason,
    /// The ACL that decides.
    acl: Option<AclBinding>,
    /// The ACL that would allow the operation. There is none against a DENY, which must be deleted.
    suggestion: Option<AclBinding>,
    /// Up to 100 ACLs on this resource for this principal or `User:*`, whatever their host and operation.
    related: Vec<AclBinding>,
    /// Whether no host was given, and the result is different from some address.
    depends_on_host: bool,
    /// Whether `super.users` was ignored. Kafka does not reveal it, so it counts only for the caller's own principal
    /// and for callers with ALTER on the cluster.
    ignores_super_users: bool,
}

/// A validated query.
struct Attempt {
    principal: Principal,
    host: Option<String>,
    operation: (AclOperation, Operation),
    resource_type: AclResourceType,
    resource_name: String,
}

impl AccessQuery {
    fn validated(self) -> Result<Attempt, ApiError> {
        let host = self.host.filter(|host| host != WILDCARD).map(|host| host.parse::<IpAddr>()).transpose();
        let host =
            host.map_err(|_| ApiError::bad_request("the host must be the client's IP address, or empty"))?;
        let resource_name = match self.resource_type {
            AclResourceType::Cluster => CLUSTER_NAME.to_owned(),
            _ => self.resource_name.ok_or_else(|| ApiError::bad_request("the resource name is missing"))?,
        };
        Ok(Attempt {
            principal: Principal::user(user_name(&self.principal)?),
            host: host.map(acl_host),
            operation: (self.operation, self.resource_type.operation(self.operation)?),
            resource_type: self.resource_type,
            resource_name,
        })
    }
}

pub(super) async fn check(call: Call, query: AccessQuery) -> Result<AccessDecision, ApiError> {
    let attempt = query.validated()?;
    let (authorizer, cluster) = (authorizer(&call)?, call.brokers().await?);
    let acls = fetch(&cluster, Some((attempt.resource_type, &attempt.resource_name))).await?;
    let sees_super_users =
        attempt.principal == own_principal(&call) || ClusterRights::of(&cluster).await?.has(Operation::Alter);
    in_background(move || decide(&authorizer, sees_super_users, acls, &attempt)).await
}

pub(super) fn index(acls: &[AclBinding]) -> Arc<Acls> {
    let records: Vec<_> = acls.iter().map(AclBinding::record).collect();
    Arc::new(Acls::new(records.iter()))
}

pub(super) fn access(
    authorizer: &Arc<Authorizer>,
    acls: &Arc<Acls>,
    principal: Principal,
    host: &str,
) -> Access {
    let (authorizer, acls) = (authorizer.clone(), acls.clone());
    Access {
        keeps_http_state: false,
        authorizer,
        acls,
        principal,
        host: host.into(),
        client_id: String::new(),
        api: ApiKey::DescribeAcls,
    }
}

/// `acls` must include all that apply to the resource.
fn decide(
    authorizer: &Arc<Authorizer>,
    sees_super_users: bool,
    mut acls: Vec<AclBinding>,
    attempt: &Attempt,
) -> AccessDecision {
    let authorizer = match sees_super_users {
        true => authorizer.clone(),
        false => Arc::new(Authorizer {
            super_users: SuperUsers::default(),
            allows_without_entries: authorizer.allows_without_entries,
            audit: Box::new(|_| {}),
            on_denial: None,
            audit_allowed: None,
        }),
    };
    acls.sort_unstable();
    let indexed = index(&acls);
    acls.retain(|acl| acl.principal == attempt.principal.as_str() || acl.principal == "User:*");
    let from = |host: &str| access(&authorizer, &indexed, attempt.principal.clone(), host);
    let ((asked, operation), host) = (attempt.operation, attempt.host.as_deref().unwrap_or(WILDCARD));
    let on = attempt.resource_type.resource(&attempt.resource_name);

    let client = from(host);
    let rule = client.rule(operation, on);
    let (reason, acl) = match rule {
        Rule::SuperUser => (AccessReason::SuperUser, None),
        Rule::DefaultAllow => (AccessReason::AllowEveryone, None),
        Rule::DefaultDeny => (AccessReason::NoMatchingAcl, None),
        Rule::Entry(entry) => {
            let is_direct = [asked as i8, AclOperation::All as i8].contains(&entry.operation);
            let reason = if is_direct { AccessReason::Acl } else { AccessReason::ImpliedOperation };
            (reason, acls.iter().find(|acl| acl.record() == *entry).cloned())
        }
    };
    let suggestion = (rule == Rule::DefaultDeny).then(|| AclBinding {
        principal: attempt.principal.to_string(),
        resource_type: attempt.resource_type,
        resource_name: attempt.resource_name.clone(),
        pattern_type: AclPatternType::Literal,
        host: host.to_owned(),
        permission: AclPermission::Allow,
        operation: asked,
    });
    // The address in a CIDR pattern lies in its block. Each test reads the principal's ACLs, so their number is limited.
    let hosts = acls.iter().filter(|acl| acl.host != WILDCARD).filter_map(|acl| acl.host.split('/').next());
    let depends_on_host = attempt.host.is_none()
        && hosts.take(10 * MAX_RELATED).any(|host| from(host).rule(operation, on).allows() != rule.allows());
    acls.truncate(MAX_RELATED);
    AccessDecision {
        allowed: rule.allows(),
        reason,
        acl,
        suggestion,
        related: acls,
        depends_on_host,
        ignores_super_users: !sees_super_users,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::binding::tests::acl;
    use super::*;

    /// An authorizer whose super user is `root`. A check must not write to the authorizer log.
    pub(in crate::api::security) fn authorizer(allows_without_entries: bool) -> Arc<Authorizer> {
        Arc::new(Authorizer {
            super_users: SuperUsers::parse("User:root").expect("a principal"),
            allows_without_entries,
            audit: Box::new(|line| panic!("logged {line}")),
            on_denial: None,
            audit_allowed: Some(Box::new(|line| panic!("logged {line}"))),
        })
    }

    fn attempt(user: &str, host: Option<&str>, operation: AclOperation) -> Result<Attempt, ApiError> {
        let (principal, host) = (format!("User:{user}"), host.map(str::to_owned));
        let (resource_type, resource_name) = (AclResourceType::Topic, Some("orders".to_owned()));
        AccessQuery { principal, host, operation, resource_type, resource_name }.validated()
    }

    fn ask(acls: &[&str], user: &str, host: Option<&str>, operation: AclOperation) -> AccessDecision {
        let acls = acls.iter().map(|text| acl(text)).collect();
        decide(&authorizer(true), true, acls, &attempt(user, host, operation).expect("valid"))
    }

    const READS: &str = "ALLOW User:ann * READ TOPIC PREFIXED ord";

    #[test]
    fn each_rule_is_reported_with_its_acl() {
        let deny = "DENY User:* * ALL TOPIC LITERAL *";
        for (acls, user, operation, allowed, reason, decisive) in [
            (vec![deny], "root", AclOperation::Read, true, AccessReason::SuperUser, None),
            (vec![], "ann", AclOperation::Read, true, AccessReason::AllowEveryone, None),
            (vec![READS], "ann", AclOperation::Read, true, AccessReason::Acl, Some(READS)),
            (vec![READS], "ann", AclOperation::Describe, true, AccessReason::ImpliedOperation, Some(READS)),
            (vec![READS, deny], "ann", AclOperation::Read, false, AccessReason::Acl, Some(deny)),
            (vec![READS], "bob", AclOperation::Read, false, AccessReason::NoMatchingAcl, None),
        ] {
            let decision = ask(&acls, user, None, operation);
            assert_eq!(
                (decision.allowed, decision.reason, decision.acl),
                (allowed, reason, decisive.map(acl))
            );
            assert_eq!(decision.suggestion.is_some(), reason == AccessReason::NoMatchingAcl);
        }
    }

    #[test]
    fn the_suggested_acl_allows_the_operation() {
        let attempt = attempt("bob", Some("::1"), AclOperation::Write).expect("valid");
        let denied = decide(&authorizer(false), true, Vec::new(), &attempt);
        let suggestion = denied.suggestion.expect("a suggestion");
        assert!(decide(&authorizer(false), true, vec![suggestion], &attempt).allowed);
    }

    #[test]
    fn a_result_that_depends_on_the_host_is_marked() {
        let acls = [READS, "DENY User:ann 10.0.0.0/8 READ TOPIC LITERAL orders"];
        let anywhere = ask(&acls, "ann", None, AclOperation::Read);
        assert!(anywhere.allowed && anywhere.depends_on_host);
        let inside = ask(&acls, "ann", Some("10.1.2.3"), AclOperation::Read);
        assert!(!inside.allowed && !inside.depends_on_host);
        assert!(!ask(&acls, "ann", None, AclOperation::Describe).depends_on_host);
    }

    #[test]
    fn super_users_can_be_kept_secret() {
        let attempt = attempt("root", None, AclOperation::Read).expect("valid");
        let decision = decide(&authorizer(false), false, Vec::new(), &attempt);
        assert!(!decision.allowed && decision.ignores_super_users);
    }

    #[test]
    fn a_request_that_no_client_could_send_is_rejected() {
        assert!(attempt("ann", Some("example.com"), AclOperation::Read).is_err());
        assert!(attempt("ann", None, AclOperation::All).is_err());
        assert!(attempt("ann", None, AclOperation::ClusterAction).is_err());
    }
}
