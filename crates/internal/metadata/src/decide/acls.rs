//! ACLs: CreateAcls, DeleteAcls and DescribeAcls (Kafka's `AclControlManager`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_base::cidr::Cidr;
use ottla_base::sort::StableSort;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::create_acls_response::{AclCreationResult, CreateAclsResponse};
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse,
};
use ottla_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use ottla_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::access_control_entry_record::AccessControlEntryRecord;
use ottla_protocol::metadata_records::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use uuid::Uuid;

use super::{AclIndex, ApiError, Decision, MAX_RECORDS_PER_REQUEST, View, outcome};
use crate::image::{Acl, Image};
use crate::random::Random;

const ANY: i8 = 1;
const CLUSTER: i8 = 4;
const USER: i8 = 7;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const TWO_PHASE_COMMIT: i8 = 15;
/// The highest operation.
const LAST_OPERATION: i8 = TWO_PHASE_COMMIT;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The ACLs that one DeleteAcls may read without the index. The controller handles no heartbeat meanwhile.
const MAX_SCANNED_ACLS: usize = 20_000_000;
/// The ACLs in a DeleteAcls response, which lists an ACL again for each filter that matches it.
const MAX_LISTED_MATCHES: usize = 100_000;

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

impl View<'_> {
    /// Handles CreateAcls. An ACL that already exists succeeds without a record.
    ///
    /// This reads every ACL of the image. [`Controller::create_acls`](crate::Controller::create_acls) keeps an index instead.
    pub fn create_acls(
        &self,
        request: &CreateAclsRequest,
        random: &mut dyn Random,
    ) -> Decision<CreateAclsResponse> {
        self.create_indexed_acls(&AclIndex::of(self.image), request, random)
    }

    pub(crate) fn create_indexed_acls(
        &self,
        existing: &AclIndex,
        request: &CreateAclsRequest,
        random: &mut dyn Random,
    ) -> Decision<CreateAclsResponse> {
        let mut created = AclIndex::default();
        let mut records = Vec::new();
        let mut results = Vec::new();
        for creation in &request.creations {
            let result = validate_creation(creation)
                .and_then(|()| self.check_host(&creation.host))
                .and_then(|()| self.check_operation(creation.operation));
            if result.is_ok() {
                let record = AccessControlEntryRecord {
                    id: self.new_acl_id(random),
                    resource_type: creation.resource_type,
                    resource_name: creation.resource_name.clone(),
                    pattern_type: creation.resource_pattern_type,
                    principal: creation.principal.clone(),
                    host: creation.host.clone(),
                    operation: creation.operation,
                    permission_type: creation.permission_type,
                };
                if !existing.contains_binding(&record) && !created.contains_binding(&record) {
                    created.insert(Arc::new(record.clone()));
                    records.push((MetadataRecord::AccessControlEntryRecord(record), 0));
                }
            }
            let is_done = result.is_ok();
            let (error_code, error_message) = outcome(result);
            // On success the error message is empty, not null.
            let error_message = if is_done { Some(String::new()) } else { error_message };
            results.push(AclCreationResult { error_code, error_message });
        }
        if records.len() > MAX_RECORDS_PER_REQUEST {
            records.clear();
            for result in &mut results {
                (result.error_code, result.error_message) = outcome::<()>(Err(ApiError::too_large()));
            }
        }
        Decision::atomic(records, CreateAclsResponse { throttle_time_ms: 0, results })
    }

    /// Rejects an operation that a node at this metadata version may not know.
    fn check_operation(&self, operation: i8) -> Result<(), ApiError> {
        if operation != TWO_PHASE_COMMIT || self.image.metadata_version().has_two_phase_commit_acls() {
            return Ok(());
        }
        let message = "The ACL operation TWO_PHASE_COMMIT requires metadata.version 4.1-IV0 or higher.";
        Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
    }

    /// Validates an ACL host. CIDR blocks need a metadata version that supports them, because an older node
    /// would ignore a DENY rule with one.
    fn check_host(&self, host: &str) -> Result<(), ApiError> {
        let has_blocks = self.image.metadata_version().has_host_blocks();
        if host.is_empty() && has_blocks {
            return Err(invalid("Host pattern cannot be null or empty".to_owned()));
        }
        if !host.contains('/') {
            return Ok(());
        }
        if !has_blocks {
            return Err(ApiError::new(
                ErrorCode::UnsupportedVersion,
                "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.",
            ));
        }
        let block = Cidr::parse(host);
        block.map(drop).map_err(|why| invalid(format!("Invalid CIDR notation '{host}': {why}")))
    }

    fn new_acl_id(&self, random: &mut dyn Random) -> Uuid {
        loop {
            let id = random.uuid();
            if !self.image.acls.contains_key(&id) {
                return id;
            }
        }
    }

    /// Handles DeleteAcls: deletes every ACL that a filter matches, and returns the matches per filter.
    ///
    /// This reads every ACL of the image. [`Controller::delete_acls`](crate::Controller::delete_acls) keeps an index instead.
    pub fn delete_acls(&self, request: &DeleteAclsRequest) -> Decision<DeleteAclsResponse> {
        self.delete_indexed_acls(&AclIndex::of(self.image), request)
    }

    /// Returns the ACLs that a filter matches, in the order of their ids.
    fn matching_acls<'a>(&'a self, index: &'a AclIndex, filter: &'a DeleteAclsFilter) -> Vec<&'a Acl> {
        let is_match = |acl: &&Acl| matches(filter, acl);
        match indexed_name(filter) {
            Some(name) => {
                let candidates = index.of_resource(name, filter.principal_filter.as_deref());
                let mut acls: Vec<&Acl> = candidates.filter(is_match).collect();
                acls.stable_sort_by_key(|acl| acl.id);
                acls
            }
            _ => self.image.acls.values().map(Arc::as_ref).filter(is_match).collect(),
        }
    }

    pub(crate) fn delete_indexed_acls(
        &self,
        index: &AclIndex,
        request: &DeleteAclsRequest,
    ) -> Decision<DeleteAclsResponse> {
        let reject_all = |message: String| {
            let (error_code, error_message) = outcome::<()>(Err(invalid(message)));
            let result = DeleteAclsFilterResult { error_code, error_message, matching_acls: Vec::new() };
            let filter_results = vec![result; request.filters.len()];
            Decision::atomic(Vec::new(), DeleteAclsResponse { throttle_time_ms: 0, filter_results })
        };
        let scans = request.filters.iter().filter(|filter| indexed_name(filter).is_none()).count();
        if scans.saturating_mul(self.image.acls.len()) > MAX_SCANNED_ACLS {
            return reject_all(
                "Too many filters must read every ACL. Send fewer filters in each request.".into(),
            );
        }
        let mut gone: BTreeSet<Uuid> = BTreeSet::new();
        let (mut filter_results, mut listed) = (Vec::new(), 0);
        for filter in &request.filters {
            let mut result = DeleteAclsFilterResult { error_message: None, ..Default::default() };
            match validate_filter(filter) {
                Err(error) => (result.error_code, result.error_message) = outcome::<()>(Err(error)),
                Ok(()) => {
                    for acl in self.matching_acls(index, filter) {
                        gone.insert(acl.id);
                        result.matching_acls.push(matching(acl));
                    }
                }
            }
            listed += result.matching_acls.len();
            if gone.len() > MAX_RECORDS_PER_REQUEST {
                return reject_all(format!(
                    "Cannot remove more than {MAX_RECORDS_PER_REQUEST} acls in a single delete operation."
                ));
            } else if listed > MAX_LISTED_MATCHES {
                return reject_all(format!(
                    "The filters have more than {MAX_LISTED_MATCHES} matches. Send fewer overlapping filters."
                ));
            }
            filter_results.push(result);
        }
        let remove = |id| {
            let record = RemoveAccessControlEntryRecord { id };
            (MetadataRecord::RemoveAccessControlEntryRecord(record), 0)
        };
        let records = gone.into_iter().map(remove).collect();
        Decision::atomic(records, DeleteAclsResponse { throttle_time_ms: 0, filter_results })
    }
}

/// Returns the resource name under which the index has all matches of a filter.
fn indexed_name(filter: &DeleteAclsFilter) -> Option<&str> {
    filter.resource_name_filter.as_deref().filter(|_| filter.pattern_type_filter != MATCH)
}

/// Handles DescribeAcls: returns the matching ACLs, grouped by resource.
pub fn describe_acls(image: &Image, request: &DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter.clone(),
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter.clone(),
        host_filter: request.host_filter.clone(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    if let Err(error) = validate_filter(&filter) {
        let (error_code, error_message) = outcome::<()>(Err(error));
        return DescribeAclsResponse { error_code, error_message, ..Default::default() };
    }
    let mut resources: BTreeMap<(i8, &str, i8), Vec<AclDescription>> = BTreeMap::new();
    for acl in image.acls.values().filter(|acl| matches(&filter, acl)) {
        let resource = (acl.resource_type, acl.resource_name.as_str(), acl.pattern_type);
        resources.entry(resource).or_default().push(AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        });
    }
    let resource = |((resource_type, name, pattern_type), acls): ((i8, &str, i8), _)| DescribeAclsResource {
        resource_type,
        resource_name: name.to_owned(),
        pattern_type,
        acls,
    };
    DescribeAclsResponse {
        error_message: Some(String::new()),
        resources: resources.into_iter().map(resource).collect(),
        ..Default::default()
    }
}

fn validate_creation(acl: &AclCreation) -> Result<(), ApiError> {
    if !(ANY + 1..=USER).contains(&acl.resource_type) {
        return Err(invalid(format!("Invalid resourceType {}", acl.resource_type)));
    }
    if !matches!(acl.resource_pattern_type, LITERAL | PREFIXED) {
        return Err(invalid(format!("Invalid patternType {}", acl.resource_pattern_type)));
    }
    if !(ANY + 1..=LAST_OPERATION).contains(&acl.operation) {
        return Err(invalid(format!("Invalid operation {}", acl.operation)));
    }
    if !matches!(acl.permission_type, DENY | ALLOW) {
        return Err(invalid(format!("Invalid permissionType {}", acl.permission_type)));
    }
    if acl.resource_type == CLUSTER && acl.resource_name != "kafka-cluster" {
        return Err(invalid("The only valid name for the CLUSTER resource is kafka-cluster".to_owned()));
    }
    if acl.resource_name.is_empty() {
        return Err(invalid("Invalid empty resource name".to_owned()));
    }
    if !acl.principal.contains(':') {
        return Err(invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the \
             principal name)",
            acl.principal
        )));
    }
    Ok(())
}

fn validate_filter(filter: &DeleteAclsFilter) -> Result<(), ApiError> {
    let pattern = (ANY..=USER).contains(&filter.resource_type_filter)
        && (ANY..=PREFIXED).contains(&filter.pattern_type_filter);
    if !pattern {
        return Err(invalid("Unknown patternFilter.".to_owned()));
    }
    let entry =
        (ANY..=LAST_OPERATION).contains(&filter.operation) && (ANY..=ALLOW).contains(&filter.permission_type);
    if entry { Ok(()) } else { Err(invalid("Unknown entryFilter.".to_owned())) }
}

/// Returns whether a filter matches an ACL. Pattern type MATCH selects all ACLs that apply to the named
/// resource.
fn matches(filter: &DeleteAclsFilter, acl: &Acl) -> bool {
    let any_or = |requested: i8, is: i8| requested == ANY || requested == is;
    let unset_or =
        |requested: &Option<String>, is: &str| requested.as_deref().is_none_or(|requested| requested == is);
    let pattern = match (&filter.resource_name_filter, filter.pattern_type_filter) {
        (None, MATCH) => true,
        (None, requested) => any_or(requested, acl.pattern_type),
        (Some(name), MATCH) if acl.pattern_type == PREFIXED => name.starts_with(&acl.resource_name),
        (Some(name), MATCH) => *name == acl.resource_name || acl.resource_name == "*",
        (Some(name), requested) => any_or(requested, acl.pattern_type) && *name == acl.resource_name,
    };
    pattern
        && any_or(filter.resource_type_filter, acl.resource_type)
        && unset_or(&filter.principal_filter, &acl.principal)
        && unset_or(&filter.host_filter, &acl.host)
        && any_or(filter.operation, acl.operation)
        && any_or(filter.permission_type, acl.permission_type)
}

fn matching(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}
