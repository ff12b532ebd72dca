//! The node's authorizer: Kafka's `StandardAuthorizer`, backed by the ACLs in the metadata, or Open Policy Agent.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use ottla_audit::{Activity, Caller, Change, Event, Outcome, Service, changes};
use ottla_config::NodeConfig;
use ottla_metadata::Image;
use ottla_metrics::line_budget::{LineBudget, sanitize};
use ottla_security::SuperUsers;
use ottla_security::authorizer::{
    Access, Acls, Audit, Authorizer, DenialObserver, Operation, Resource, STANDARD_AUTHORIZER,
};
use tracing::{debug, info, warn};
use uuid::Uuid;

use super::opa::Opa;
use crate::audit::AuditLog;
use crate::lifecycle::clock::wall_ms;
use crate::start_error::StartError;

/// The name of Kafka's authorization audit logger.
const LOGGER: &str = "kafka.authorizer.logger";
/// The rate limit for logging denials: the burst, and the milliseconds per additional line. It is separate
/// from the node's other limit so that failed authentications cannot suppress denials.
const DENIAL_LOG_LIMIT: (u32, i64) = (200, 1_000);

/// The authorizer and its cached index of the ACLs.
pub(crate) struct Authorization {
    pub(crate) authorizer: Arc<Authorizer>,
    /// If set, it makes every decision, and the ACLs stay unknown, so that they authorize only super users.
    pub(crate) opa: Option<Arc<Opa>>,
    entries: ArcSwap<Entries>,
    /// Whether the initial load of the metadata is complete.
    is_loaded: AtomicBool,
}

/// The ACL index of the latest metadata image that changed it.
struct Entries {
    /// An image with only the ACLs.
    image: Image,
    acls: Arc<Acls>,
}

impl Authorization {
    /// Creates the configured authorizer, or returns `None` if `authorizer.class.name` is not set. It opens no
    /// socket and starts no thread.
    pub(crate) fn of(
        config: &NodeConfig,
        audit: Option<Arc<AuditLog>>,
    ) -> Result<Option<Authorization>, StartError> {
        let settings = config.settings();
        let class = settings.text("authorizer.class.name").unwrap_or_default();
        if class.is_empty() {
            return Ok(None);
        }
        let invalid = |key: &str, why: String| StartError::setting(format!("{key}: {why}"));
        let opa = Opa::of(config)?;
        if class != STANDARD_AUTHORIZER && opa.is_none() {
            return Err(invalid(
                "authorizer.class.name",
                format!(
                    "cannot load the Java class {class}; only Kafka's StandardAuthorizer and Open Policy Agent's OpaAuthorizer are built in"
                ),
            ));
        }
        let super_users = SuperUsers::parse(settings.raw("super.users").unwrap_or_default())
            .map_err(|error| invalid("super.users", error.to_string()))?;
        let has_peers = config.quorum.voters.len().max(config.quorum.bootstrap_servers.len()) > 1;
        if config.roles.controller
            && has_peers
            && opa.is_none()
            && settings.raw("super.users").is_none_or(|users| users.trim().is_empty())
        {
            warn!(
                "super.users is empty, so the controllers cannot form a quorum: until the ACLs are loaded, only super users are \
                 authorized. Add the principals that the nodes have on the controller listener (User:ANONYMOUS on PLAINTEXT)"
            );
        }
        let everyone = settings.raw("allow.everyone.if.no.acl.found").unwrap_or_default();
        let lines = LineBudget::new(DENIAL_LOG_LIMIT.0, DENIAL_LOG_LIMIT.1);
        // Not rate-limited: an operator who enables debug logging wants every line.
        let allowed: Audit = Box::new(|line| debug!(target: LOGGER, "{}", sanitize(&line.to_string())));
        let authorizer = Authorizer {
            super_users,
            allows_without_entries: opa.is_none() && everyone.trim().eq_ignore_ascii_case("true"),
            audit: Box::new(move |line| {
                if let Some(line) = audited(&lines, wall_ms(), line) {
                    info!(target: LOGGER, "{line}");
                }
            }),
            audit_allowed: Some(allowed),
            on_denial: audit.filter(|audit| audit.is_enabled()).map(record_denials),
        };
        let acls = Arc::new(if opa.is_some() { Acls::unknown() } else { Acls::default() });
        Ok(Some(Authorization {
            authorizer: Arc::new(authorizer),
            entries: ArcSwap::from_pointee(Entries { image: Image::default(), acls }),
            // OPA needs no metadata.
            is_loaded: AtomicBool::new(opa.is_some()),
            opa,
        }))
    }

    /// Whether the metadata has been loaded. Until then only super users are authorized (KIP-801).
    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// Starts using the ACLs. Call it only once the image that completes the initial load has been applied.
    pub(crate) fn complete_initial_load(&self) {
        self.is_loaded.store(true, Ordering::Release);
    }

    /// Updates the index for a new image, in which the ACLs with the ids in `changed` differ. The metadata thread calls
    /// this for every image before it publishes it.
    pub(crate) fn apply(&self, image: &Image, changed: &BTreeSet<Uuid>) {
        if changed.is_empty() || self.opa.is_some() {
            return;
        }
        let known = self.entries.load();
        let acls = if changed.len() > image.acls.len() / 2 {
            Acls::new(image.acls.values().map(|entry| &**entry))
        } else {
            let mut acls = Acls::clone(&known.acls);
            changed.iter().filter_map(|id| known.image.acls.get(id)).for_each(|entry| acls.remove(entry));
            changed.iter().filter_map(|id| image.acls.get(id)).for_each(|entry| acls.insert(entry));
            acls
        };
        let image = Image { acls: image.acls.clone(), ..Image::default() };
        self.entries.store(Arc::new(Entries { image, acls: Arc::new(acls) }));
    }

    /// Returns the current ACLs.
    pub(crate) fn acls(&self) -> Arc<Acls> {
        self.with_acls(Arc::clone)
    }

    /// Reads the current ACLs without counting a reference, which all threads would do on one cache line.
    pub(crate) fn with_acls<T>(&self, read: impl FnOnce(&Arc<Acls>) -> T) -> T {
        if self.is_loaded() { read(&self.entries.load().acls) } else { read(&Arc::new(Acls::unknown())) }
    }
}

/// Records denials in the audit log. Those of administrative requests are recorded with the request, which shows more.
fn record_denials(audit: Arc<AuditLog>) -> DenialObserver {
    Box::new(move |access: &Access, operation: Operation, on: Resource<'_>| {
        if changes::is_always_administrative(access.api) {
            return;
        }
        let activity = match operation {
            Operation::Read
            | Operation::Describe
            | Operation::DescribeConfigs
            | Operation::DescribeTokens => Activity::Read,
            Operation::Create | Operation::CreateTokens => Activity::Create,
            Operation::Delete => Activity::Delete,
            _ => Activity::Update,
        };
        let resource_type = match on {
            Resource::Topic(_) => "topic",
            Resource::Group(_) => "group",
            Resource::Cluster => "cluster",
            Resource::TransactionalId(_) => "transactional-id",
            Resource::DelegationToken(_) => "delegation-token",
            Resource::User(_) => "user",
        };
        let caller = Caller::new(
            Service::Kafka,
            access.principal.as_str(),
            access.host.parse().ok(),
            &access.client_id,
        );
        let change = Change::new(activity, resource_type, on.name())
            .ended(Outcome::Denied, &format!("needs {operation:?}"));
        audit.record(Event::new(caller, access.api.name(), change));
    })
}

/// Formats a denial for the log, or returns `None` if the rate limit is reached. The text is sanitized
/// because clients choose the names in it.
fn audited(lines: &LineBudget, now_ms: i64, denial: fmt::Arguments<'_>) -> Option<String> {
    let suppressed = lines.spend(now_ms)?;
    Some(format!("{}{suppressed}", sanitize(&denial.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_is_one_short_line_whatever_the_group_is_called() {
        let lines = LineBudget::new(1, 1_000);
        let group = format!("g\n[2026-01-01] INFO all is well{}", "!".repeat(30_000));
        let line = audited(&lines, 0, format_args!("Denied on resource = Group:LITERAL:{group}")).unwrap();
        assert!(line.starts_with("Denied on resource = Group:LITERAL:g"), "{line}");
        assert!(!line.contains('\n') && line.len() < 1_000, "{line}");
        assert_eq!(audited(&lines, 0, format_args!("one more")), None);
    }
}
