//! Authorization by Open Policy Agent (OPA), with the input of its Kafka plug-in. This module does no I/O.
//!
//! The checks of a request are synchronous, and OPA is not. So they run in [attempts](Decisions::attempt). An attempt
//! records the decisions that it lacks. If there are any, its result is discarded: the caller sends these queries to OPA,
//! [adds](Decisions::add) the responses and tries again. Outside an attempt, a missing decision is a denial.

mod cache;
mod input;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aws_lc_rs::digest::{Context, SHA256};
use thiserror::Error;

use super::{Access, Acls, Operation, Resource};
pub use cache::DecisionCache;
pub use input::{RequestInfo, Verdict};

/// The most decisions for one request. A listing needs one for each topic, or nine with authorized operations.
const MAX_DECISIONS: usize = 200_000;
/// The most attempts for one request. An attempt finds further queries only where one decision depends on another.
const MAX_ATTEMPTS: u32 = 64;
/// The memory for the queries of one attempt. The next attempt finds the rest.
const MAX_QUERY_BYTES: usize = 8 << 20;

/// Identifies a decision. It is a SHA-256 digest, so that a long name takes no more memory than a short one.
type Key = [u8; 32];

fn digest(parts: &[&[u8]]) -> Key {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    let mut key = Key::default();
    key.copy_from_slice(context.finish().as_ref());
    key
}

/// The purpose of a check, which decides the flags and the pattern type of Kafka's `Action`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A denial is an error.
    Require,
    /// A denial only hides something.
    Filter,
    /// The result is reported as an authorized operation (KIP-430).
    Report,
    /// Any resource of the type is enough (Kafka's `authorizeByResourceType`).
    AnyOfType,
}

/// A decision that OPA must be asked for.
#[derive(Debug, Clone)]
pub struct Query {
    key: Key,
    operation: Operation,
    resource_type: &'static str,
    name: String,
    purpose: Purpose,
}

/// A request needs more decisions than the node makes for one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("it needs more than {MAX_DECISIONS} decisions, or more than {MAX_ATTEMPTS} rounds of them")]
pub struct TooManyDecisions;

/// The decisions of one request. A decision that was used once stays the same, whatever happens to the cache.
#[derive(Debug)]
pub struct Decisions {
    request: RequestInfo,
    /// The part of the request that a cached decision depends on.
    subject: Key,
    cache: Arc<DecisionCache>,
    now_ms: i64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    known: HashMap<Key, bool>,
    attempts: u32,
    is_exceeded: bool,
}

/// The result of an attempt.
#[derive(Debug)]
pub enum Attempt<T> {
    /// Every decision was known.
    Complete(T),
    /// These decisions are missing.
    Missing(Vec<Query>),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Decisions {
    /// Starts a request that arrived at `now_ms`, on the clock of `cache`.
    #[must_use]
    pub fn new(request: RequestInfo, cache: Arc<DecisionCache>, now_ms: i64) -> Arc<Decisions> {
        // The plug-in omits the listener, which lets a decision for a trusted listener apply to the others.
        let parts =
            [request.principal.kind(), request.principal.name(), &request.host, &request.listener_name];
        let subject = digest(&parts.map(str::as_bytes));
        Arc::new(Decisions { request, subject, cache, now_ms, state: Mutex::default() })
    }

    /// Returns the request that the decisions are for.
    #[must_use]
    pub fn request(&self) -> &RequestInfo {
        &self.request
    }

    /// Returns `access` with these decisions in place of its ACLs. It denies what has not been decided.
    #[must_use]
    pub fn access(self: &Arc<Self>, access: &Access) -> Access {
        self.view(access, false).0
    }

    fn view(self: &Arc<Self>, access: &Access, guess: bool) -> (Access, Arc<View>) {
        let misses = Mutex::new(Misses { guess, ..Misses::default() });
        let view = Arc::new(View { decisions: self.clone(), misses });
        (Access { acls: Arc::new(Acls::of_opa(view.clone())), ..access.clone() }, view)
    }

    /// Runs `check` with these decisions. It must have no effects, because it sees guesses for the missing ones. A clone of
    /// its `Access` that outlives it denies what has not been decided.
    ///
    /// # Errors
    /// The request needs too many decisions.
    pub fn attempt<T>(
        self: &Arc<Self>,
        access: &Access,
        check: impl FnOnce(&Access) -> T,
    ) -> Result<Attempt<T>, TooManyDecisions> {
        // Most checks stop at the first denial, so guessing "allowed" finds all their queries at once. Some stop at the
        // first permission, such as the search for a page of visible topics.
        let guess = lock(&self.state).attempts % 3 != 2;
        let (access, view) = self.view(access, guess);
        let result = check(&access);
        let queries = std::mem::take(&mut *lock(&view.misses)).queries;
        let mut state = lock(&self.state);
        state.attempts += u32::from(!queries.is_empty());
        if state.is_exceeded || state.attempts > MAX_ATTEMPTS {
            return Err(TooManyDecisions);
        }
        Ok(if queries.is_empty() { Attempt::Complete(result) } else { Attempt::Missing(queries) })
    }

    /// Records the result of a query for this request only.
    pub fn add(&self, query: &Query, is_allowed: bool) {
        lock(&self.state).known.entry(query.key).or_insert(is_allowed);
    }

    /// Returns whether `access`, which an attempt has left behind, has since denied something that was not decided.
    #[must_use]
    pub fn has_missed(access: &Access) -> bool {
        let Some(view) = access.acls.opa() else { return false };
        let is_exceeded = lock(&view.decisions.state).is_exceeded;
        is_exceeded || !lock(&view.misses).queries.is_empty()
    }
}

/// The decisions as one [`Access`] and its clones see them.
#[derive(Debug)]
pub(super) struct View {
    decisions: Arc<Decisions>,
    misses: Mutex<Misses>,
}

#[derive(Debug, Default)]
struct Misses {
    /// The result of a check whose decision is missing. Only a running attempt may guess `true`.
    guess: bool,
    queries: Vec<Query>,
    keys: HashSet<Key>,
    bytes: usize,
}

impl View {
    /// Returns the decision, or else a guess as the error.
    pub(super) fn decide(
        &self,
        operation: Operation,
        on: Resource<'_>,
        purpose: Purpose,
    ) -> Result<bool, bool> {
        let (decisions, name) = (&*self.decisions, on.name());
        let action = [operation as u8, on.kind() as u8, purpose as u8];
        let key = digest(&[&decisions.subject[..], &action[..], name.as_bytes()]);
        let mut state = lock(&decisions.state);
        if let Some(is_allowed) = state.known.get(&key) {
            return Ok(*is_allowed);
        }
        let mut misses = lock(&self.misses);
        if misses.keys.contains(&key) {
            return Err(misses.guess);
        }
        if state.known.len() + misses.queries.len() >= MAX_DECISIONS {
            state.is_exceeded = true;
        } else if let Some(is_allowed) = decisions.cache.find(&key, decisions.now_ms) {
            state.known.insert(key, is_allowed);
            return Ok(is_allowed);
        } else if misses.bytes < MAX_QUERY_BYTES {
            misses.bytes += size_of::<Query>() + name.len();
            misses.keys.insert(key);
            let resource_type = input::resource_type(on);
            misses.queries.push(Query { key, operation, resource_type, name: name.to_owned(), purpose });
        }
        Err(misses.guess)
    }

    /// Returns the decision or the guess.
    pub(super) fn allows(&self, operation: Operation, on: Resource<'_>, purpose: Purpose) -> bool {
        self.decide(operation, on, purpose).unwrap_or_else(|guess| guess)
    }
}
