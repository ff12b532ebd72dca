//! Predicts the side effects of an ACL change by running the authorizer before and after it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_base::sort::CollectBTree;
use ottla_security::Principal;
use ottla_security::authorizer::{Acls, Authorizer, Operation, Rule, acl_host};
use serde::Serialize;

use super::binding::{AclBinding, AclOperation, AclPatternType, AclResourceType};
use super::check::{access, index};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Edit {
    Add,
    Delete,
}

/// The resources that an ACL names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct AclResource {
    resource_type: AclResourceType,
    resource_name: String,
    pattern_type: AclPatternType,
}

/// Operations that the caller may no longer perform.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct AclLoss {
    resource: AclResource,
    operations: Vec<AclOperation>,
}

/// The side effects of an ACL change.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AclImpact {
    /// Whether the caller loses the right to view or change ACLs, and so cannot undo the change.
    locks_out: bool,
    /// The caller's own losses.
    lost: Vec<AclLoss>,
    /// Resources that get their first ACL, so that `allow.everyone.if.no.acl.found` no longer opens them to all.
    closed: Vec<AclResource>,
    /// Resources that lose their last ACL, so that `allow.everyone.if.no.acl.found` opens them to all.
    opened: Vec<AclResource>,
}

impl AclImpact {
    /// A prefix or wildcard is tested with the resource of exactly that name.
    pub(super) fn of(
        authorizer: &Arc<Authorizer>,
        existing: &[AclBinding],
        edit: Edit,
        changed: &[AclBinding],
        caller: &Principal,
        addresses: &[IpAddr],
    ) -> AclImpact {
        let before = index(existing);
        let mut after = Acls::clone(&before);
        for acl in changed {
            match edit {
                Edit::Add => after.insert(&acl.record()),
                Edit::Delete => after.remove(&acl.record()),
            }
        }
        let states = [before, Arc::new(after)];
        let both = |principal: &Principal, host: &str| {
            states.each_ref().map(|acls| access(authorizer, acls, principal.clone(), host))
        };
        let own: Vec<_> = addresses.iter().map(|address| both(caller, &acl_host(*address))).collect();
        let stranger = both(&Principal::user(""), "");
        let resources = changed.iter().map(|acl| AclResource {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name.clone(),
            pattern_type: acl.pattern_type,
        });

        let mut impact = AclImpact::default();
        for resource in resources.collect_btree::<BTreeSet<_>>() {
            let on = resource.resource_type.resource(&resource.resource_name);
            let is_lost = |operation: Operation| {
                own.iter().any(|[before, after]| {
                    before.rule(operation, on).allows() && !after.rule(operation, on).allows()
                })
            };
            if resource.resource_type == AclResourceType::Cluster {
                impact.locks_out |= is_lost(Operation::Alter) || is_lost(Operation::Describe);
            }
            let lost = resource.resource_type.operations().filter(|(_, operation)| is_lost(*operation));
            let operations: Vec<AclOperation> = lost.map(|(operation, _)| operation).collect();
            if !operations.is_empty() {
                impact.lost.push(AclLoss { resource: resource.clone(), operations });
            }
            match stranger.each_ref().map(|access| access.rule(Operation::Describe, on) == Rule::DefaultAllow)
            {
                [true, false] => impact.closed.push(resource),
                [false, true] => impact.opened.push(resource),
                _ => {}
            }
        }
        impact
    }
}

#[cfg(test)]
mod tests {
    use super::super::binding::tests::acl;
    use super::super::check::tests::authorizer;
    use super::*;

    const ANN_ALTERS: &str = "ALLOW User:ann * ALTER CLUSTER LITERAL kafka-cluster";

    fn impact(allow_everyone: bool, user: &str, existing: &[&str], edit: Edit, changed: &str) -> AclImpact {
        let existing: Vec<_> = existing.iter().map(|text| acl(text)).collect();
        let (caller, address) = (Principal::user(user), IpAddr::from([10, 0, 0, 1]));
        AclImpact::of(&authorizer(allow_everyone), &existing, edit, &[acl(changed)], &caller, &[address])
    }

    #[test]
    fn deleting_the_only_grant_of_alter_locks_the_caller_out() {
        let only = impact(false, "ann", &[ANN_ALTERS], Edit::Delete, ANN_ALTERS);
        assert!(only.locks_out);
        assert_eq!(only.lost[0].operations, [AclOperation::Alter, AclOperation::Describe]);
        let all = "ALLOW User:* * ALL CLUSTER LITERAL kafka-cluster";
        let spare = impact(false, "ann", &[ANN_ALTERS, all], Edit::Delete, ANN_ALTERS);
        assert!(!spare.locks_out && spare.lost.is_empty());
    }

    #[test]
    fn a_deny_locks_out_only_a_caller_whom_it_matches() {
        let locks_out = |user, host| {
            let deny = format!("DENY User:* {host} ALL CLUSTER LITERAL kafka-cluster");
            impact(false, user, &[ANN_ALTERS], Edit::Add, &deny).locks_out
        };
        assert!(locks_out("ann", "*") && locks_out("ann", "10.0.0.0/8"));
        assert!(!locks_out("ann", "10.0.0.2") && !locks_out("root", "*"));
    }

    #[test]
    fn the_first_and_last_acl_of_a_resource_change_the_default() {
        let bob = "ALLOW User:bob * DESCRIBE CLUSTER LITERAL kafka-cluster";
        let first = impact(true, "ann", &[], Edit::Add, bob);
        assert!(first.locks_out && first.closed.len() == 1 && first.opened.is_empty());
        assert_eq!(impact(true, "root", &[bob], Edit::Delete, bob).opened.len(), 1);
        assert!(impact(true, "root", &[bob, ANN_ALTERS], Edit::Delete, bob).opened.is_empty());
        assert!(impact(false, "root", &[], Edit::Add, bob).closed.is_empty());
    }
}
