//! The controller's ACL index gives the same results as a scan of the image, after every way in which the image can change.

use crate::support::Cluster;
use ottla_metadata::decide::{Bootstrap, Decision};
use ottla_metadata::features::MetadataVersion;
use ottla_metadata::image::Acl;
use ottla_metadata::random::Seeded;
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_protocol::metadata_records::MetadataRecord;
use proptest::prelude::*;

const NAMES: [&str; 3] = ["*", "orders", "orders-eu"];
const PRINCIPALS: [&str; 2] = ["User:a", "User:ab"];

#[derive(Debug, Clone)]
enum Step {
    Create(AclCreation),
    Delete(DeleteAclsFilter),
    Commit,
    /// Reverts to the last commit.
    LoseLeadership,
    LoadSnapshot,
    /// Creates the ACL in a metadata transaction that aborts.
    Abort(AclCreation),
}

fn creation() -> impl Strategy<Value = AclCreation> {
    (2..4i8, 0..NAMES.len(), 3..5i8, 0..PRINCIPALS.len(), 2..4i8).prop_map(
        |(resource_type, name, resource_pattern_type, principal, permission_type)| AclCreation {
            resource_type,
            resource_name: NAMES[name].into(),
            resource_pattern_type,
            principal: PRINCIPALS[principal].into(),
            host: "*".into(),
            operation: 3,
            permission_type,
        },
    )
}

fn filter() -> impl Strategy<Value = DeleteAclsFilter> {
    (1..4i8, 0..NAMES.len(), 3..5i8, 0..=PRINCIPALS.len(), 1..4i8).prop_map(
        |(resource_type_filter, name, pattern_type_filter, principal, permission_type)| DeleteAclsFilter {
            resource_type_filter,
            resource_name_filter: Some(NAMES[name].into()),
            pattern_type_filter,
            principal_filter: PRINCIPALS.get(principal).map(|&principal| principal.into()),
            host_filter: None,
            operation: 1,
            permission_type,
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => creation().prop_map(Step::Create),
        3 => filter().prop_map(Step::Delete),
        2 => Just(Step::Commit),
        1 => Just(Step::LoseLeadership),
        1 => Just(Step::LoadSnapshot),
        1 => creation().prop_map(Step::Abort),
    ]
}

fn is_created_by(acl: &Acl, creation: &AclCreation) -> bool {
    acl.resource_type == creation.resource_type
        && acl.resource_name == creation.resource_name
        && acl.pattern_type == creation.resource_pattern_type
        && acl.principal == creation.principal
        && acl.permission_type == creation.permission_type
}

fn is_deleted_by(acl: &Acl, filter: &DeleteAclsFilter) -> bool {
    [1, acl.resource_type].contains(&filter.resource_type_filter)
        && filter.resource_name_filter.as_ref() == Some(&acl.resource_name)
        && filter.pattern_type_filter == acl.pattern_type
        && filter.principal_filter.as_ref().is_none_or(|principal| *principal == acl.principal)
        && [1, acl.permission_type].contains(&filter.permission_type)
}

fn append(cluster: &mut Cluster, record: MetadataRecord) {
    cluster.append(Decision::of(vec![(record, 0)], ()));
}

fn create(cluster: &mut Cluster, creation: AclCreation, random: &mut Seeded) {
    let exists = cluster.image().acls.values().any(|acl| is_created_by(acl, &creation));
    let request = CreateAclsRequest { creations: vec![creation.clone(), creation] };
    let decision = cluster.controller.create_acls(&request, random);
    assert_eq!(decision.records.len(), usize::from(!exists));
    let without_index = cluster.controller.view().create_acls(&request, random);
    assert_eq!(without_index.records.len(), decision.records.len());
    cluster.append(decision);
}

fn delete(cluster: &mut Cluster, filter: DeleteAclsFilter) {
    let mut expected = Vec::from_iter(cluster.image().acls.values().cloned());
    let before = expected.len();
    expected.retain(|acl| !is_deleted_by(acl, &filter));
    let request = DeleteAclsRequest { filters: vec![filter] };
    let decision = cluster.controller.delete_acls(&request);
    assert_eq!(cluster.controller.view().delete_acls(&request).reply, decision.reply);
    let response = cluster.append(decision);
    assert_eq!(response.filter_results[0].matching_acls.len(), before - expected.len());
    assert_eq!(Vec::from_iter(cluster.image().acls.values().cloned()), expected);
}

fn lose_leadership(cluster: &mut Cluster) {
    cluster.controller.deactivate();
    let committed = cluster.committed;
    cluster.log.truncate(committed as usize + 1);
    cluster.ends.retain(|end| *end <= committed);
}

fn activate(cluster: &mut Cluster) {
    let decision =
        cluster.controller.activate(&Bootstrap::formatted(MetadataVersion::LATEST), cluster.now_ms);
    cluster.run(decision);
}

proptest! {
    #[test]
    fn the_index_follows_the_image(steps in prop::collection::vec(step(), 1..80)) {
        let (mut cluster, mut random) = (Cluster::latest(), Seeded(1));
        for step in steps {
            match step {
                Step::Create(creation) => create(&mut cluster, creation, &mut random),
                Step::Delete(filter) => delete(&mut cluster, filter),
                Step::Commit => cluster.commit(),
                Step::LoseLeadership => {
                    lose_leadership(&mut cluster);
                    activate(&mut cluster);
                }
                Step::LoadSnapshot => {
                    lose_leadership(&mut cluster);
                    cluster.controller.load_snapshot(cluster.image().clone());
                    activate(&mut cluster);
                }
                Step::Abort(creation) => {
                    append(&mut cluster, MetadataRecord::BeginTransactionRecord(Default::default()));
                    create(&mut cluster, creation, &mut random);
                    append(&mut cluster, MetadataRecord::AbortTransactionRecord(Default::default()));
                }
            }
        }
    }
}
