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
#[non_exhaustive]
pub struct Decision {
    /// The records to append as one batch, directly after those that the registry has applied.
    pub records: Vec<Record>,
    /// The response, which is valid once the records are committed.
    pub response: Response,
    /// Whether the records change the response to any [`Access::ReadById`](crate::Access::ReadById) request that succeeds now.
    pub removes_schemas: bool,
}

/// The subjects, schemas and settings that the records of `_schemas` describe. It is `Send` and `Sync`.
pub struct Registry {
    pub(crate) state: State,
    pub(crate) derived: Derived,
    pub(crate) default_level: Compatibility,
}

impl Registry {
    /// An empty registry. `default_level` applies where no record sets a compatibility level.
    pub fn new(default_level: Compatibility) -> Registry {
        Registry { state: State::default(), derived: Derived::default(), default_level }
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
        match Call::new(self, request, authorizer).decide(&mut batch) {
            Ok(response) => {
                Decision { removes_schemas: batch.removes_schemas, records: batch.finish(), response }
            }
            Err(response) => Decision { removes_schemas: false, records: Vec::new(), response },
        }
    }

    /// Decides a write that only repairs what compaction would change after the records of other writers. It usually has no
    /// records. Repeat it until it has none.
    pub fn repair(&self) -> Decision {
        let records = Batch::new(&self.state).finish_repairs();
        Decision { records, response: Response::ok("{}"), removes_schemas: false }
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
