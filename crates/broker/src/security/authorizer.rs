//! The node's authorizer (Kafka's `StandardAuthorizer`), backed by the ACLs in the metadata.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwap;
use ottla_config::NodeConfig;
use ottla_metadata::Image;
use ottla_security::SuperUsers;
use ottla_security::authorizer::{Acls, Audit, Authorizer, STANDARD_AUTHORIZER};
use tracing::{Level, debug, enabled, info, warn};

use crate::lifecycle::clock::wall_ms;
use crate::metrics::line_budget::{LineBudget, sanitize};
use crate::start_error::StartError;

/// The name of Kafka's authorization audit logger.
const LOGGER: &str = "kafka.authorizer.logger";
/// The rate limit for logging denials: the burst, and the milliseconds per additional line. It is separate
/// from the node's other limit so that failed authentications cannot suppress denials.
const DENIAL_LOG_LIMIT: (u32, i64) = (200, 1_000);

/// The authorizer and its cached index of the ACLs.
pub(crate) struct Authorization {
    pub(crate) authorizer: Arc<Authorizer>,
    entries: ArcSwap<Entries>,
    /// The offset of the image that completed the initial load; `i64::MAX` until there is one.
    loaded_at: AtomicI64,
}

/// The ACL index built from one metadata image.
#[derive(Default)]
struct Entries {
    image: Arc<Image>,
    acls: Arc<Acls>,
}

impl Authorization {
    /// Creates the configured authorizer, or returns `None` if `authorizer.class.name` is not set.
    pub(crate) fn of(config: &NodeConfig) -> Result<Option<Authorization>, StartError> {
        let settings = config.settings();
        let class = settings.text("authorizer.class.name").unwrap_or_default();
        if class.is_empty() {
            return Ok(None);
        }
        let invalid = |key: &str, why: String| StartError::setting(format!("{key}: {why}"));
        if class != STANDARD_AUTHORIZER {
            return Err(invalid(
                "authorizer.class.name",
                format!("cannot load the Java class {class}; only {STANDARD_AUTHORIZER} is supported"),
            ));
        }
        let super_users = SuperUsers::parse(settings.raw("super.users").unwrap_or_default())
            .map_err(|error| invalid("super.users", error.to_string()))?;
        let has_peers = config.quorum.voters.len().max(config.quorum.bootstrap_servers.len()) > 1;
        if config.roles.controller
            && has_peers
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
            allows_without_entries: everyone.trim().eq_ignore_ascii_case("true"),
            audit: Box::new(move |line| {
                if let Some(line) = audited(&lines, wall_ms(), line) {
                    info!(target: LOGGER, "{line}");
                }
            }),
            audit_allowed: enabled!(target: LOGGER, Level::DEBUG).then_some(allowed),
        };
        Ok(Some(Authorization {
            authorizer: Arc::new(authorizer),
            entries: ArcSwap::default(),
            loaded_at: AtomicI64::new(i64::MAX),
        }))
    }

    /// Whether the metadata has been loaded. Until then only super users are authorized (KIP-801).
    pub(crate) fn is_loaded(&self) -> bool {
        self.loaded_at.load(Ordering::Acquire) != i64::MAX
    }

    /// Uses the ACLs of this image and of later ones from now on.
    pub(crate) fn complete_initial_load(&self, image: &Image) {
        self.loaded_at.fetch_min(image.provenance.offset, Ordering::AcqRel);
    }

    /// Returns the ACLs of `image`. The index is rebuilt only if an ACL has changed.
    pub(crate) fn acls(&self, image: &Arc<Image>) -> Arc<Acls> {
        if image.provenance.offset < self.loaded_at.load(Ordering::Acquire) {
            return Arc::new(Acls::unknown());
        }
        let known = self.entries.load();
        if Arc::ptr_eq(&known.image, image) || known.image.acls.is_same(&image.acls) {
            return known.acls.clone();
        }
        let acls = Arc::new(Acls::new(image.acls.values().map(|entry| &**entry)));
        self.entries.store(Arc::new(Entries { image: image.clone(), acls: acls.clone() }));
        acls
    }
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
