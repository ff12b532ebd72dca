//! A producer asks the same with every request. What it was allowed is remembered, until an entry changes.

use std::sync::{Arc, Weak};

use ottla_protocol::messages::ProduceRequestView;
use ottla_protocol::wire::View;
use uuid::Uuid;

use super::Asked;
use super::records::is_transactional;
use crate::authorizer::{Access, Acls};

/// So many topics are remembered. Who writes to more has the others decided each time.
const TOPICS: usize = 16;
/// No topic has a longer name, and no longer transactional id is remembered.
const NAME_BYTES: usize = 249;

/// What one principal, from one host, may write to.
#[derive(Debug, Default)]
pub struct WritePermits {
    /// The entries that have allowed it. No others get their address as long as this is here.
    acls: Weak<Acls>,
    /// As requests have them: by name or by id.
    topics: Vec<(String, Uuid)>,
    transactional_id: Option<String>,
}

impl WritePermits {
    /// Whether these very entries have allowed all that a Produce request asks for. If not, it is to be [checked](super::check).
    #[must_use]
    pub fn cover(&self, acls: &Arc<Acls>, version: i16, body: &[u8]) -> bool {
        let covers = |request: ProduceRequestView<'_>| {
            let owns_id = self.transactional_id.is_some()
                && self.transactional_id.as_deref() == request.transactional_id;
            (owns_id || !is_transactional(&request))
                && request.topic_data.iter().all(|topic| self.has(topic.name, topic.topic_id))
        };
        self.are_of(acls) && ProduceRequestView::view_front(body, version).is_ok_and(covers)
    }

    /// A Produce request was [allowed](super::Verdict::Allowed). Nothing is remembered where each decision is written down.
    pub fn remember(&mut self, asked: Asked<'_>, access: &Access) {
        if access.authorizer.audit_allowed.is_some() {
            return;
        }
        let Ok(request) = ProduceRequestView::view_front(asked.body, asked.version) else { return };
        if !self.are_of(&access.acls) {
            *self = WritePermits { acls: Arc::downgrade(&access.acls), ..WritePermits::default() };
        }
        if is_transactional(&request) {
            self.transactional_id =
                request.transactional_id.filter(|id| id.len() <= NAME_BYTES).map(Into::into);
        }
        for topic in request.topic_data.iter() {
            if self.topics.len() == TOPICS {
                break;
            }
            if topic.name.len() <= NAME_BYTES && !self.has(topic.name, topic.topic_id) {
                self.topics.push((topic.name.to_owned(), topic.topic_id));
            }
        }
    }

    fn are_of(&self, acls: &Arc<Acls>) -> bool {
        self.acls.as_ptr() == Arc::as_ptr(acls)
    }

    fn has(&self, name: &str, id: Uuid) -> bool {
        self.topics.iter().any(|known| known.0 == name && known.1 == id)
    }
}
