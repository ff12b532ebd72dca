//! Dispatches a request, and authorizes it.

mod compatibility;
mod delete;
mod matching;
mod read;
mod register;
mod settings;
mod view;

use std::borrow::Cow;
use std::cell::Cell;

use serde_json::json;

use crate::authorizer::{Authorizer, Operation};
use crate::batch::Batch;
use crate::content::{FORMATS, LATEST};
use crate::derived::Derived;
use crate::name::Place;
use crate::registry::Registry;
use crate::request::{Query, Request, Route};
use crate::response::{Response, code};
use crate::state::{Found, IMPORT, READ_WRITE, State, Stored};

/// How many references one request may follow backwards to find a subject that the principal may read.
const MAX_REFERRERS: usize = 200_000;

/// The release of Confluent's registry whose API this one has. Tools compare it to learn what they may request.
const API_RELEASE: &str = "8.3.1";

/// The response of a request that succeeds, or of one that fails and writes nothing.
type Outcome = Result<Response, Response>;

/// One request while it is decided.
pub(crate) struct Call<'a> {
    state: &'a State,
    derived: &'a Derived,
    registry: &'a Registry,
    route: &'a Route,
    query: &'a Query,
    authorizer: &'a dyn Authorizer,
    referrers_left: Cell<usize>,
    pub(crate) needs_barrier: Cell<bool>,
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        registry: &'a Registry,
        request: &'a Request,
        authorizer: &'a dyn Authorizer,
    ) -> Call<'a> {
        Call {
            state: &registry.state,
            derived: &registry.derived,
            registry,
            route: &request.route,
            query: &request.query,
            authorizer,
            referrers_left: Cell::new(MAX_REFERRERS),
            needs_barrier: Cell::new(false),
        }
    }

    pub(crate) fn decide(&self, batch: &mut Batch<'a>) -> Outcome {
        use Operation::{Delete, Read, Write};
        match self.route {
            Route::Root => Ok(Response::ok("{}")),
            Route::Types => Ok(Response::json(&FORMATS.map(|(name, _)| name))),
            Route::ServerId => Ok(self.server_id()),
            Route::ServerVersion => {
                let build = concat!("ottla-", env!("CARGO_PKG_VERSION"));
                Ok(Response::json(&json!({ "version": API_RELEASE, "commitId": build })))
            }
            Route::ServerDeployment => Ok(Response::json(&json!({ "attributes": [] }))),
            Route::Contexts => Ok(self.contexts()),
            Route::DeleteContext(context) => self.delete_context(context, batch),
            Route::Subjects => Ok(self.subjects()),
            Route::Schemas => self.schemas(),
            Route::ById(id, part) => self.by_id(*id, *part),
            Route::ByGuid(guid) => self.by_guid(*guid),
            Route::IdsByGuid(guid) => self.ids_by_guid(*guid),
            Route::Versions(subject) => self.versions(&self.enter(Read, subject)?),
            Route::Version(subject, number, part) => self.version(subject, *number, *part),
            Route::ByMetadata(subject) => self.by_metadata(&self.enter(Read, subject)?),
            Route::Lookup(subject, body) => {
                let found =
                    self.find_or_search(&self.enter(Read, subject)?, |subject| self.lookup(subject, body))?;
                Ok(self.version_view(found)?.response())
            }
            Route::Register(subject, body) => self.register(&self.enter(Write, subject)?, body, batch),
            Route::Check(subject, body) => self.check(&self.enter(Read, subject)?, body),
            Route::CheckVersion(subject, number, body) => {
                self.check_version(&self.enter(Read, subject)?, *number, body)
            }
            Route::DeleteSubject(subject) => self.delete_subject(&self.enter(Delete, subject)?, batch),
            Route::DeleteVersion(subject, number) => {
                self.delete_version(&self.enter(Delete, subject)?, *number, batch)
            }
            Route::GetSetting(setting, scope) => self.get_setting(*setting, scope),
            Route::DeleteSetting(setting, scope) => self.delete_setting(*setting, scope, batch),
            Route::PutConfig(scope, body) => self.put_config(scope, body, batch),
            Route::PutMode(scope, mode) => self.put_mode(scope, *mode, batch),
        }
    }

    fn server_id(&self) -> Response {
        let Registry { cluster_id, group_id, .. } = self.registry;
        let clusters = json!({ "kafka-cluster": cluster_id, "schema-registry-cluster": group_id });
        Response::json(&json!({ "scope": { "path": [], "clusters": clusters } }))
    }

    /// Finds a version of a subject. If the subject has none, the result is that of its first namesake in another context, provided
    /// that a consumer who asks for its ID with this subject gets the same schema.
    fn find_or_search(
        &self,
        subject: &str,
        find: impl Fn(&str) -> Result<Found<'a>, Response>,
    ) -> Result<Found<'a>, Response> {
        find(subject).or_else(|error| {
            let is_unknown = self.state.versions(subject).next().is_none();
            let others = self.state.namesakes(subject).filter(|other| is_unknown && self.may_read(other));
            let leads_back = |found: &Found<'_>| {
                self.find_by_id(found.stored.id, subject).is_some_and(|(_, other)| *other == **found.subject)
            };
            others.filter_map(|other| find(other).ok()).find(leads_back).ok_or(error)
        })
    }

    /// Authorizes an operation on a subject, and on the one that it is an alias of. Returns the subject to use.
    fn enter<'s>(&self, operation: Operation, subject: &'s str) -> Result<Cow<'s, str>, Response> {
        self.require(operation, Some(subject))?;
        match self.state.alias(subject) {
            Some(target) => self.require(operation, Some(&target)).map(|()| target.into()),
            None => Ok(subject.into()),
        }
    }

    fn require(&self, operation: Operation, subject: Option<&str>) -> Result<(), Response> {
        match self.authorizer.allows(operation, subject) {
            true => Ok(()),
            false => Err(denied(operation, subject)),
        }
    }

    fn may_read(&self, subject: &str) -> bool {
        self.authorizer.allows(Operation::Read, Some(subject))
    }

    fn may_read_all_ids(&self) -> bool {
        self.authorizer.allows(Operation::Read, None)
    }

    fn may_read_id(&self, stored: Stored<'_>, named: &str) -> bool {
        // A schema can be in thousands of subjects, and clients name the one that they use.
        let uses = &stored.entry.uses;
        self.may_read_all_ids()
            || (uses.len() > 1 && uses.range(Place::range(named)).next().is_some() && self.may_read(named))
            || uses.iter().any(|place| self.may_read(&place.subject))
    }

    /// Whether a subject that the principal may read refers to a version, directly or not. A client needs all
    /// references of a schema to use it.
    fn may_read_as_reference(&self, place: &Place) -> bool {
        let mut seen = foldhash::HashSet::default();
        let mut next = vec![place];
        while let Some(place) = next.pop() {
            let is_latest = self.state.latest(&place.subject).is_some_and(|it| it.number == place.version);
            let of_latest = is_latest.then(|| self.state.referrers(&Place::new(&place.subject, LATEST)));
            for referrer in self.state.referrers(place).chain(of_latest.into_iter().flatten()) {
                let Some(left) = self.referrers_left.get().checked_sub(1) else { return false };
                self.referrers_left.set(left);
                if seen.insert(referrer) {
                    if self.may_read(&referrer.subject) {
                        return true;
                    }
                    next.push(referrer);
                }
            }
        }
        false
    }

    /// Checks that the mode allows deletes and changes of the configuration.
    fn require_changeable(&self, scope: &str) -> Result<(), Response> {
        match self.state.mode(scope) {
            READ_WRITE | IMPORT => Ok(()),
            mode => Err(barred(scope, mode)),
        }
    }

    /// Returns a version, or the error for a missing subject or version.
    fn find_version(
        &self,
        subject: &str,
        number: Option<i32>,
        with_deleted: bool,
    ) -> Result<Found<'a>, Response> {
        let counts = |found: &Found<'_>| with_deleted || found.is_live();
        let latest =
            self.state.versions(subject).rfind(counts).ok_or_else(|| Response::subject_not_found(subject))?;
        let Some(number) = number else { return Ok(latest) };
        self.state.version(subject, number).filter(counts).ok_or_else(|| Response::version_not_found(number))
    }

    fn page<T>(&self, items: impl Iterator<Item = T>) -> Vec<T> {
        items.skip(self.query.offset).take(self.query.limit.unwrap_or(usize::MAX)).collect()
    }
}

fn denied(operation: Operation, subject: Option<&str>) -> Response {
    let resource = subject.map_or_else(|| "the registry".to_owned(), |name| format!("the subject '{name}'"));
    Response::error(code::DENIED, &format!("Not authorized: this request needs {operation:?} on {resource}."))
}

fn barred(scope: &str, mode: &str) -> Response {
    let who = if scope.is_empty() { "The registry".to_owned() } else { format!("Subject {scope}") };
    let state = match mode {
        IMPORT => "is in import mode, in which a new version needs an id".to_owned(),
        mode if mode.starts_with("READONLY") => "is in read-only mode".to_owned(),
        mode => format!("is in the mode {mode}, which allows no changes"),
    };
    Response::error(code::NOT_PERMITTED, &format!("{who} {state}. Set the mode READWRITE to change it."))
}
