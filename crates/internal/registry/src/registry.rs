//! The registry: it applies records, and decides requests.

use std::sync::Arc;

use ottla_schemas::{Compatibility, Schema};

use crate::authorizer::Authorizer;
use crate::batch::Batch;
use crate::decide::Call;
use crate::derived::Derived;
use crate::name::{self, DEFAULT_CONTEXT};
use crate::record::Record;
use crate::request::Request;
use crate::response::Response;
use crate::state::{Found, State};

/// The outcome of a request.
#[derive(Debug, Clone)]
pub struct Decision {
    /// The records to append as one batch, directly after those that the registry has applied.
    pub records: Vec<Record>,
    /// The response, which is valid once the records are committed.
    pub response: Response,
    /// Whether the records change the schema of any [`Access::ReadById`](crate::Access::ReadById) request that succeeds now.
    pub removes_schemas: bool,
    /// Whether a registration can change the schema in this response to a [`Access::ReadById`](crate::Access::ReadById), because
    /// the subject was searched in several contexts. No lease covers it.
    pub needs_barrier: bool,
}

impl Decision {
    /// A decision that writes nothing.
    pub(crate) fn of(response: Response) -> Decision {
        Decision { records: Vec::new(), response, removes_schemas: false, needs_barrier: false }
    }
}

/// The subjects, schemas and settings that the records of `_schemas` describe. It is `Send` and `Sync`.
pub struct Registry {
    pub(crate) state: State,
    pub(crate) derived: Derived,
    pub(crate) default_level: Compatibility,
    pub(crate) cluster_id: String,
    pub(crate) group_id: String,
}

impl Registry {
    /// An empty registry. `default_level` applies where no record sets a compatibility level.
    pub fn new(default_level: Compatibility) -> Registry {
        Registry {
            state: State::default(),
            derived: Derived::default(),
            default_level,
            cluster_id: String::new(),
            group_id: String::new(),
        }
    }

    /// Sets the IDs that `/v1/metadata/id` reports: the Kafka cluster's, and that of the registry's group.
    #[must_use]
    pub fn with_ids(self, cluster_id: &str, group_id: &str) -> Registry {
        Registry { cluster_id: cluster_id.to_owned(), group_id: group_id.to_owned(), ..self }
    }

    /// Applies the next committed record. It parses no schema, and skips a record that it cannot read.
    /// Apply all records of a batch before the next decision.
    pub fn apply(&mut self, offset: i64, timestamp_ms: i64, key: &[u8], value: Option<&[u8]>) {
        self.state.apply(offset, timestamp_ms, key, value);
        for change in self.state.changes.drain(..) {
            self.derived.update(change);
        }
    }

    /// Decides a request, without changing the state. Except for [`Access::ReadById`](crate::Access::ReadById), this may parse
    /// and compare schemas. No current decision depends on the time.
    pub fn decide(&self, request: &Request, authorizer: &dyn Authorizer, _now_ms: i64) -> Decision {
        let mut batch = Batch::new(&self.state);
        let call = Call::new(self, request, authorizer);
        match call.decide(&mut batch) {
            Ok(response) => Decision {
                removes_schemas: batch.removes_schemas,
                needs_barrier: call.needs_barrier.get(),
                records: batch.finish(),
                response,
            },
            Err(response) => Decision::of(response),
        }
    }

    /// Decides a write that only repairs what compaction would change after the records of other writers. It usually has no
    /// records. Repeat it until it has none.
    pub fn repair(&self) -> Decision {
        let records = Batch::new(&self.state).finish_repairs();
        Decision { records, ..Decision::of(Response::ok("{}")) }
    }

    /// The IDs of a subject's versions that are not deleted. An alias is followed.
    pub fn ids_of(&self, subject: &str) -> Vec<i32> {
        self.state
            .versions(&self.resolve(subject))
            .filter(Found::is_live)
            .map(|found| found.stored.id)
            .collect()
    }

    /// Parses the schema of an ID in the context of `subject`, with its references. Also returns the size of their texts.
    ///
    /// # Errors
    /// The ID is unknown, or its schema cannot be parsed.
    pub fn schema(&self, subject: &str, id: i32) -> Result<(Arc<Schema>, usize), ottla_schemas::Error> {
        let stored = self.state.stored(name::context_of(&self.resolve(subject)), id);
        self.derived.parsed(&self.state, stored.ok_or_else(|| format!("no schema has the ID {id}"))?)
    }

    /// The numbers of subjects and of schemas. Both include the soft-deleted ones.
    pub fn counts(&self) -> (usize, usize) {
        let contexts = || self.state.contexts.values();
        (contexts().map(|it| it.subjects.len()).sum(), contexts().map(|it| it.ids.len()).sum())
    }

    fn resolve(&self, subject: &str) -> String {
        let subject = name::qualify(DEFAULT_CONTEXT, subject);
        self.state.alias(&subject).unwrap_or_else(|| subject.into_owned())
    }
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (subjects, schemas) = self.counts();
        f.debug_struct("Registry")
            .field("subjects", &subjects)
            .field("schemas", &schemas)
            .finish_non_exhaustive()
    }
}
