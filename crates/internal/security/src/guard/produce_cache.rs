//! A cache of Produce authorizations. A producer repeats the same checks with every request, so allowed
//! topics are cached until the ACLs change.

use std::sync::{Arc, Weak};

use ottla_protocol::messages::ProduceRequestView;
use ottla_protocol::wire::View;
use uuid::Uuid;

use super::RequestContext;
use super::records::is_transactional;
use crate::authorizer::{Access, Acls};

/// The maximum number of cached topics. Further topics are checked on every request.
const MAX_TOPICS: usize = 16;
/// The maximum length of a topic name. Longer transactional IDs are not cached.
const MAX_NAME_BYTES: usize = 249;

/// The topics and the transactional ID that one principal, from one host, has been authorized to write to.
///
/// The cache does not record the principal or the host, so the caller must discard it if either changes.
#[derive(Debug, Default)]
pub struct ProduceAuthorizationCache {
    /// The ACL snapshot that the cached decisions came from. The weak reference keeps the allocation alive,
    /// so no later snapshot can have the same address.
    acls: Weak<Acls>,
    /// Topics as the request identifies them: by name or by ID.
    topics: Vec<(String, Uuid)>,
    transactional_id: Option<String>,
}

impl ProduceAuthorizationCache {
    /// Returns whether cached decisions from this exact ACL snapshot allow the whole Produce request. If not,
    /// call [`authorize`](super::authorize).
    #[must_use]
    pub fn allows(&self, acls: &Arc<Acls>, version: i16, body: &[u8]) -> bool {
        let covers = |request: ProduceRequestView<'_>| {
            let can_use_transactional_id = self.transactional_id.is_some()
                && self.transactional_id.as_deref() == request.transactional_id;
            (can_use_transactional_id || !is_transactional(&request))
                && request.topic_data.iter().all(|topic| self.has(topic.name, topic.topic_id))
        };
        self.is_for_snapshot(acls) && ProduceRequestView::view_front(body, version).is_ok_and(covers)
    }

    /// Caches a Produce request. Call this only after [`authorize`](super::authorize) returned
    /// [`Allowed`](super::AuthorizationResult::Allowed) for it.
    ///
    /// Nothing is cached while allowed operations are logged, so that each one appears in the log. Decisions of OPA are
    /// not cached either, because they expire.
    pub fn remember(&mut self, context: RequestContext<'_>, access: &Access) {
        if access.authorizer.audit_allowed.is_some() || access.acls.are_unknown() {
            return;
        }
        let Ok(request) = ProduceRequestView::view_front(context.body, context.version) else { return };
        if !self.is_for_snapshot(&access.acls) {
            *self = ProduceAuthorizationCache {
                acls: Arc::downgrade(&access.acls),
                ..ProduceAuthorizationCache::default()
            };
        }
        if is_transactional(&request) {
            self.transactional_id =
                request.transactional_id.filter(|id| id.len() <= MAX_NAME_BYTES).map(Into::into);
        }
        for topic in request.topic_data.iter() {
            if self.topics.len() == MAX_TOPICS {
                break;
            }
            if topic.name.len() <= MAX_NAME_BYTES && !self.has(topic.name, topic.topic_id) {
                self.topics.push((topic.name.to_owned(), topic.topic_id));
            }
        }
    }

    fn is_for_snapshot(&self, acls: &Arc<Acls>) -> bool {
        self.acls.as_ptr() == Arc::as_ptr(acls)
    }

    fn has(&self, name: &str, id: Uuid) -> bool {
        self.topics.iter().any(|known| known.0 == name && known.1 == id)
    }
}
