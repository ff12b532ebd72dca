//! Lists, adds and deletes ACLs.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use hyper::StatusCode;
use ottla_admin::Admin;
use ottla_admin::acl::{Pattern, Resource, ResourcePattern};
use ottla_base::sort::CollectBTree;
use ottla_client::Cluster;
use ottla_security::authorizer::Authorizer;
use serde::{Deserialize, Serialize};

use super::binding::{AclBinding, AclOperation, AclPermission, AclResourceType, commands};
use super::impact::{AclImpact, Edit};
use super::{NO_AUTHORIZER, TextFilter, failure, in_background, own_principal, paginate, require_alter};
use crate::api::{ApiError, Call, Change, Empty};

const MAX_ACLS_PER_CHANGE: usize = 100;

/// Returns this node's authorizer settings.
pub(super) fn authorizer(call: &Call) -> Result<Arc<Authorizer>, ApiError> {
    call.shared.node.authorizer().ok_or_else(|| ApiError::new(StatusCode::CONFLICT, NO_AUTHORIZER))
}

/// Fetches all ACLs, or those that apply to one resource, with the caller's rights.
pub(super) async fn fetch(
    cluster: &Cluster,
    resource: Option<(AclResourceType, &str)>,
) -> Result<Vec<AclBinding>, ApiError> {
    let filter = resource.map(|(kind, name)| ResourcePattern {
        resource: Resource::of(kind as i8),
        name: name.to_owned(),
        pattern: Pattern::Match,
    });
    let acls = Admin::new(cluster).describe_acls(filter.as_ref()).await;
    let acls = acls.map_err(|error| failure(error, "read the ACLs", "DESCRIBE"))?;
    let acls = in_background(move || {
        acls.iter()
            .flat_map(|(resource, entries)| {
                entries.iter().map(|entry| AclBinding::described(resource, entry))
            })
            .collect::<Option<Vec<_>>>()
    });
    acls.await?.ok_or_else(|| {
        let why =
            "the cluster has an ACL of a type that this node does not know: use a node with a newer version";
        ApiError::new(StatusCode::BAD_GATEWAY, why)
    })
}

#[derive(Clone, Copy, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum AclSort {
    #[default]
    Principal,
    Resource,
}

#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AclFilter {
    /// Text in the principal, the resource name or the host, in any case.
    search: Option<String>,
    /// An exact principal.
    principal: Option<String>,
    resource_type: Option<AclResourceType>,
    operation: Option<AclOperation>,
    permission: Option<AclPermission>,
    sort: Option<AclSort>,
    descending: Option<bool>,
    offset: Option<usize>,
    /// 50 by default, at most 1000.
    limit: Option<usize>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AclList {
    /// The number of ACLs that match the filter.
    all: usize,
    acls: Vec<AclBinding>,
}

pub(super) async fn list(call: Call, filter: AclFilter) -> Result<AclList, ApiError> {
    let acls = fetch(&call.brokers().await?, None).await?;
    in_background(move || select(acls, &filter)).await
}

fn select(mut acls: Vec<AclBinding>, filter: &AclFilter) -> AclList {
    let search = TextFilter::new(filter.search.as_deref());
    acls.retain(|acl| {
        filter.principal.as_ref().is_none_or(|principal| *principal == acl.principal)
            && filter.resource_type.is_none_or(|kind| kind == acl.resource_type)
            && filter.operation.is_none_or(|operation| operation == acl.operation)
            && filter.permission.is_none_or(|permission| permission == acl.permission)
            && search.matches([&*acl.principal, &*acl.resource_name, &*acl.host])
    });
    match filter.sort.unwrap_or_default() {
        AclSort::Principal => acls.sort_unstable(),
        AclSort::Resource => acls.sort_unstable_by(|a, b| {
            (a.resource_type, &a.resource_name, a).cmp(&(b.resource_type, &b.resource_name, b))
        }),
    }
    if filter.descending == Some(true) {
        acls.reverse();
    }
    let (all, acls) = paginate(acls, filter.offset, filter.limit);
    AclList { all, acls }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AclChangeRequest {
    /// From 1 to 100 ACLs.
    acls: Vec<AclBinding>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AclChange {
    /// The ACLs that are added or deleted.
    acls: Vec<AclBinding>,
    /// The requested ACLs that exist already, or that do not exist in a deletion.
    unchanged: Vec<AclBinding>,
    impact: AclImpact,
}

pub(super) async fn create(
    call: Call,
    _: Empty,
    body: AclChangeRequest,
) -> Result<Change<AclChange>, ApiError> {
    const ACTION: &str = "add ACLs";
    let acls = body.acls.into_iter().map(AclBinding::validated).collect::<Result<_, _>>()?;
    let cluster = call.brokers().await?;
    let change = plan(&call, &cluster, Edit::Add, acls, ACTION).await?;
    let requested = [&change.acls[..], &change.unchanged[..]].concat();
    let command = commands(&call.command("kafka-acls.sh").await?.flag("--add"), &requested);
    if !call.dry_run {
        // The broker's view may lag behind a deletion, so the ACLs that seem to exist are sent too.
        let acls = requested.iter().map(AclBinding::parts).collect();
        all_done(Admin::new(&cluster).create_acls(acls).await?, ACTION)?;
    }
    Ok(call.change(command, change))
}

pub(super) async fn delete(
    call: Call,
    _: Empty,
    body: AclChangeRequest,
) -> Result<Change<AclChange>, ApiError> {
    const ACTION: &str = "delete ACLs";
    let cluster = call.brokers().await?;
    let change = plan(&call, &cluster, Edit::Delete, body.acls, ACTION).await?;
    if change.acls.is_empty() {
        return Err(ApiError::not_found("the ACL does not exist; it may have been deleted already"));
    }
    let base = call.command("kafka-acls.sh").await?.flag("--remove").flag("--force");
    let command = commands(&base, &change.acls);
    if !call.dry_run {
        let filters =
            change.acls.iter().map(AclBinding::parts).map(|(resource, entry)| (resource, Some(entry)));
        all_done(Admin::new(&cluster).delete_acls(filters.collect()).await?, ACTION)?;
    }
    Ok(call.change(command, change))
}

/// Returns the first error, which says so if a part of the change has taken effect.
fn all_done(results: Vec<ottla_admin::Result<()>>, action: &str) -> Result<(), ApiError> {
    let (requested, succeeded) = (results.len(), results.iter().flatten().count());
    let Some(error) = results.into_iter().find_map(Result::err) else { return Ok(()) };
    let error = failure(error, action, "ALTER");
    Err(match succeeded {
        0 => error,
        _ => ApiError::new(error.status, format!("{} ({succeeded} of the {requested} succeeded)", error.why)),
    })
}

/// Compares the requested ACLs with the cluster's, and works out the consequences.
async fn plan(
    call: &Call,
    cluster: &Cluster,
    edit: Edit,
    requested: Vec<AclBinding>,
    action: &str,
) -> Result<AclChange, ApiError> {
    if !(1..=MAX_ACLS_PER_CHANGE).contains(&requested.len()) {
        return Err(ApiError::bad_request(format!("a change needs from 1 to {MAX_ACLS_PER_CHANGE} ACLs")));
    }
    let authorizer = authorizer(call)?;
    require_alter(cluster, action).await?;
    let existing = fetch(cluster, None).await?;
    let (principal, addresses) = (own_principal(call), own_addresses(call, cluster));
    in_background(move || {
        let known: BTreeSet<&AclBinding> = existing.iter().collect_btree();
        let (acls, unchanged): (Vec<_>, Vec<_>) = BTreeSet::from_iter(requested)
            .into_iter()
            .partition(|acl| known.contains(acl) == (edit == Edit::Delete));
        let impact = AclImpact::of(&authorizer, &existing, edit, &acls, &principal, &addresses);
        AclChange { acls, unchanged, impact }
    })
    .await
}

/// Returns the addresses that decide the caller's access: the caller's own, and this node's, from which the
/// console's requests reach the brokers. The latter is known only if the node advertises an IP address.
fn own_addresses(call: &Call, cluster: &Cluster) -> Vec<IpAddr> {
    let node_id = call.shared.node.status().node_id;
    let node = cluster.nodes().into_iter().find(|node| node.id == node_id);
    node.and_then(|node| node.host.parse::<IpAddr>().ok()).into_iter().chain([call.peer]).collect()
}

#[cfg(test)]
mod tests {
    use super::super::binding::tests::acl;
    use super::*;

    #[test]
    fn filters_combine_and_apply_before_paging() {
        let acls = [
            acl("ALLOW User:bob * READ TOPIC LITERAL audit"),
            acl("ALLOW User:ann * READ TOPIC LITERAL Orders"),
            acl("DENY User:anna * READ GROUP LITERAL orders"),
        ];
        let principals = |filter: AclFilter| {
            let list = select(acls.to_vec(), &filter);
            (list.all, list.acls.into_iter().map(|acl| acl.principal).collect::<Vec<_>>().join(" "))
        };
        let search = || AclFilter { search: Some("ORD".into()), ..AclFilter::default() };
        assert_eq!(principals(search()), (2, "User:ann User:anna".into()));
        assert_eq!(principals(AclFilter { offset: Some(1), ..search() }), (2, "User:anna".into()));
        assert_eq!(principals(AclFilter { principal: Some("User:ann".into()), ..search() }).0, 1);
        assert_eq!(
            principals(AclFilter { permission: Some(AclPermission::Deny), ..search() }).1,
            "User:anna"
        );
        let by_resource =
            AclFilter { sort: Some(AclSort::Resource), descending: Some(true), ..AclFilter::default() };
        assert_eq!(principals(by_resource).1, "User:anna User:bob User:ann");
    }
}
