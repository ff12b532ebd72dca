//! Maps the registry's operations to Kafka's ACLs, or to the queries of Open Policy Agent.
//!
//! A subject `T-key` or `T-value` of the default context follows topic `T` alone, so that no permission on the cluster
//! overrides a DENY on the topic. Everything else follows the cluster.

use std::sync::Arc;

use ottla_audit::{Caller, Service};

use ottla_registry::{Authorizer, Operation, Request, Response};
use ottla_security::Principal;

use ottla_security::authorizer::{Access, Operation as Acl, Resource};
use parking_lot::Mutex;

use super::Registry;
use super::exchange::unavailable;
use crate::http_port::Client;
use crate::registry::store::auditing;
use crate::security::opa::{OpaRequest, Undecided};

/// The most denials that one execution keeps for OPA. A listing that needs more decisions fails.
const MAX_DENIALS: usize = 100_000;
/// The most executions of one request with OPA.
const MAX_ROUNDS: usize = 32;

/// The permissions of one request. The default allows everything.
#[derive(Default)]
pub(super) struct Permissions {
    access: Option<Access>,
    /// The number of denials to keep. Beyond it, each replaces the last.
    capacity: usize,
    denied: Mutex<Vec<(Operation, Option<String>)>>,
}

impl Authorizer for Permissions {
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool {
        if self.access.as_ref().is_none_or(|access| is_allowed(access, operation, subject)) {
            return true;
        }
        let mut denied = self.denied.lock();
        denied.truncate(self.capacity.saturating_sub(1));
        denied.push((operation, subject.map(str::to_owned)));
        false
    }
}

impl Permissions {
    fn of(access: Access, capacity: usize) -> Arc<Permissions> {
        Arc::new(Permissions { access: Some(access), capacity, denied: Mutex::default() })
    }

    /// Logs the denial that failed a request. One that only filters a listing is not logged, as in Kafka.
    fn audit(&self, response: &Response) {
        let Some(access) = self.access.as_ref().filter(|_| response.status == 403) else { return };
        let Some((operation, subject)) = self.denied.lock().pop() else { return };
        let (operations, resource) = required(operation, subject.as_deref());
        let (principal, host) = (&access.principal, &access.host);
        (access.authorizer.audit)(format_args!(
            "Principal = {principal} is Denied operation = {operation:?} from host = {host} in the schema registry for subject = {}, which needs one of {operations:?} on resource = {resource}",
            subject.as_deref().unwrap_or("none")
        ));
    }
}

/// Returns the topic that a subject is named after. The colons of a context cannot occur in a topic's name.
fn topic_of(subject: &str) -> Option<&str> {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"))?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    ((1..=249).contains(&topic.len()) && topic.bytes().all(is_legal)).then_some(topic)
}

/// Returns the ACL operations of which one is needed, and their resource.
fn required(operation: Operation, subject: Option<&str>) -> (&'static [Acl], Resource<'_>) {
    let topic = subject.and_then(topic_of);
    let operations: &[Acl] = match (operation, topic) {
        // Producers look schemas up too.
        (Operation::Read, Some(_)) => &[Acl::Read, Acl::Write],
        (Operation::Write, Some(_)) => &[Acl::Write],
        (Operation::Delete, Some(_)) => &[Acl::Delete],
        (Operation::Read, None) => &[Acl::Describe],
        (Operation::Write | Operation::Delete, None) => &[Acl::Alter],
        (Operation::DescribeConfig, _) => &[Acl::DescribeConfigs],
        (Operation::AlterConfig, _) => &[Acl::AlterConfigs],
        _ => &[],
    };
    (operations, topic.map_or(Resource::Cluster, Resource::Topic))
}

fn is_allowed(access: &Access, operation: Operation, subject: Option<&str>) -> bool {
    let (operations, resource) = required(operation, subject);
    operations.iter().any(|operation| access.authorize_silently(*operation, resource))
}

/// Executes a request with the permissions of `principal`. `agent` names the client's program in the audit log.
pub(super) async fn execute(
    (registry, client): (&Registry, &Client),
    principal: Principal,
    agent: &str,
    request: Request,
) -> Response {
    let caller = || Caller::new(Service::Registry, principal.as_str(), Some(client.address.ip()), agent);
    let access = request.access();
    let writer = (access == ottla_registry::Access::Write).then(caller);
    // The request is consumed, and may be large.
    let denial = client.shared.node.authorization.as_ref().map(|_| auditing::event(caller(), &request, 403));
    let response = execute_as((registry, client), principal.clone(), writer, request).await;
    if let Some(denial) = denial.filter(|_| response.status == 403) {
        client.shared.node.audit.record(denial);
    }
    response
}

async fn execute_as(
    (registry, client): (&Registry, &Client),
    principal: Principal,
    writer: Option<Caller>,
    request: Request,
) -> Response {
    let store = &registry.store;
    let Some(access) = client.access(principal) else {
        return store.execute(request, registry.unrestricted.clone(), writer).await;
    };
    if let Some(decisions) = client.opa(&access, "schema-registry") {
        let executed = Box::pin(execute_with_opa(registry, decisions, writer, request)).await;
        return executed.unwrap_or_else(|why| {
            unavailable(&format!("Open Policy Agent could not authorize the request: {why}"))
        });
    }
    let permissions = Permissions::of(access, 1);
    let response = store.execute(request, permissions.clone(), writer).await;
    permissions.audit(&response);
    response
}

/// The registry's checks cannot wait for OPA, so a decision that is not cached counts as a denial. The denied checks are
/// then sent to OPA, and the request runs again if it allows one of them.
async fn execute_with_opa(
    registry: &Registry,
    decisions: OpaRequest,
    writer: Option<Caller>,
    request: Request,
) -> Result<Response, Undecided> {
    for _ in 0..MAX_ROUNDS {
        // Outside its attempt, the clone denies what is not decided.
        let access = decisions.settle(0, Access::clone).await?;
        let permissions = Permissions::of(access, MAX_DENIALS);
        let response = registry.store.execute(request.clone(), permissions.clone(), writer.clone()).await;
        // A write that was not rejected may have taken effect, so it must not run again.
        let is_final = match request.access() {
            ottla_registry::Access::Write => !(400..500).contains(&response.status),
            ottla_registry::Access::ReadById => response.status == 200,
            _ => false,
        };
        if is_final {
            return Ok(response);
        }
        let denied = permissions.denied.lock().clone();
        if denied.len() >= MAX_DENIALS {
            break;
        }
        let count_allowed = |access: &Access| {
            denied
                .iter()
                .filter(|(operation, subject)| is_allowed(access, *operation, subject.as_deref()))
                .count()
        };
        if decisions.settle(size_of_val(&denied[..]), count_allowed).await? > 0 {
            continue;
        }
        if decisions.has_failed() {
            return Ok(unavailable("Open Policy Agent returned no decision"));
        }
        permissions.audit(&response);
        return Ok(response);
    }
    Ok(unavailable("the request needs too many decisions from Open Policy Agent"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_subject_that_is_named_after_a_topic_follows_it() {
        for (subject, topic) in
            [("orders-value", "orders"), ("orders-key", "orders"), ("a-key-value", "a-key")]
        {
            assert_eq!(
                required(Operation::Write, Some(subject)),
                (&[Acl::Write][..], Resource::Topic(topic))
            );
        }
        for other in
            ["orders", "-value", "*-value", ":.test:orders-value", "com.example.Order", "orders-Value"]
        {
            assert_eq!(
                required(Operation::Write, Some(other)),
                (&[Acl::Alter][..], Resource::Cluster),
                "{other}"
            );
        }
        assert_eq!(required(Operation::Read, None), (&[Acl::Describe][..], Resource::Cluster));
    }
}
