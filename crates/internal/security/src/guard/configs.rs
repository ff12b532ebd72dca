//! Authorization of the config APIs. Topic and group configs are checked against that topic or group, and all
//! others against the cluster.

use ottla_base::import::CHANGE_KEY;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListConfigResourcesRequest,
    ListConfigResourcesResponse, alter_configs_response, incremental_alter_configs_response,
};

use super::imports::{self, ImportPermission};
use super::{
    CLUSTER_DENIED, Decision, GROUP_DENIED, RequestContext, TOPIC_DENIED, default_message,
    rewrite_and_filter, take_denied,
};
use crate::authorizer::{Access, Operation, Resource};

/// Config resource types.
const TOPIC: i8 = 2;
const GROUP: i8 = 32;

/// Returns the error code if the operation on this config resource is denied.
fn denial(access: &Access, operation: Operation, kind: i8, name: &str) -> Option<i16> {
    let (on, code) = match kind {
        TOPIC => (Resource::Topic(name), TOPIC_DENIED),
        GROUP => (Resource::Group(name), GROUP_DENIED),
        _ => (Resource::Cluster, CLUSTER_DENIED),
    };
    (!access.authorize(operation, on)).then_some(code)
}

/// Removes the denied resources and returns them with their error codes.
fn denied<T>(
    resources: &mut Vec<T>,
    access: &Access,
    operation: Operation,
    of: impl Fn(&T) -> (i8, &str),
) -> Vec<(T, i16)> {
    take_denied(resources, |resource| {
        let (kind, name) = of(resource);
        denial(access, operation, kind, name)
    })
}

/// Removes the resources that may not be altered, and returns them with their error codes and messages. `of` also returns
/// whether the resource changes an import state.
fn unalterable<T>(
    resources: &mut Vec<T>,
    access: &Access,
    of: impl Fn(&T) -> (i8, &str, bool),
) -> Vec<(T, i16, Option<String>)> {
    let denied = denied(resources, access, Operation::AlterConfigs, |resource| {
        let (kind, name, _) = of(resource);
        (kind, name)
    });
    let permission = ImportPermission::of(access);
    let restricted = resources.extract_if(.., |resource| {
        let (kind, name, is_import) = of(resource);
        kind == TOPIC && (is_import || imports::is_mirror(name)) && permission.is_missing()
    });
    let denied = denied.into_iter().map(|(resource, code)| (resource, code, default_message(code)));
    denied.chain(restricted.map(|resource| (resource, CLUSTER_DENIED, imports::message()))).collect()
}

pub(super) fn describe(
    request: &mut DescribeConfigsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DescribeConfigsRequest> {
    let denied = denied(&mut request.resources, access, Operation::DescribeConfigs, |resource| {
        (resource.resource_type, &resource.resource_name)
    });
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut DescribeConfigsResponse| {
        response.results.extend(denied.into_iter().map(|(resource, error_code)| DescribeConfigsResult {
            error_code,
            error_message: default_message(error_code),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            ..Default::default()
        }));
    })
}

pub(super) fn alter(
    request: &mut AlterConfigsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<AlterConfigsRequest> {
    let denied = unalterable(&mut request.resources, access, |resource| {
        (resource.resource_type, &resource.resource_name, false)
    });
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut AlterConfigsResponse| {
        response.responses.extend(denied.into_iter().map(|(resource, error_code, error_message)| {
            alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
            }
        }));
    })
}

pub(super) fn alter_incremental(
    request: &mut IncrementalAlterConfigsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<IncrementalAlterConfigsRequest> {
    let denied = unalterable(&mut request.resources, access, |resource| {
        let is_import = resource.configs.iter().any(|config| config.name == CHANGE_KEY);
        (resource.resource_type, &resource.resource_name, is_import)
    });
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut IncrementalAlterConfigsResponse| {
        response.responses.extend(denied.into_iter().map(|(resource, error_code, error_message)| {
            incremental_alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
            }
        }));
    })
}

pub(super) fn list_resources(
    _: &mut ListConfigResourcesRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<ListConfigResourcesRequest> {
    if access.authorize(Operation::DescribeConfigs, Resource::Cluster) {
        return Decision::Allow;
    }
    Decision::Deny(ListConfigResourcesResponse { error_code: CLUSTER_DENIED, ..Default::default() })
}
