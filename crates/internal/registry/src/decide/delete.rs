//! Soft and hard deletes.

use super::{Call, Outcome};
use crate::authorizer::Operation;
use crate::batch::Batch;
use crate::name::{self, DEFAULT_CONTEXT, Place};
use crate::record::{Key, Members, Setting};
use crate::response::{Response, code};
use crate::state::Found;

impl<'a> Call<'a> {
    pub(super) fn delete_subject(&self, subject: &str, batch: &mut Batch<'a>) -> Outcome {
        let last = self.find_version(subject, None, true)?;
        self.require_changeable(subject)?;
        let permanent = self.query.permanent;
        if permanent && self.state.latest(subject).is_some() {
            let message =
                format!("Subject '{subject}' was not deleted first before being permanently deleted");
            return Err(Response::error(code::SUBJECT_NOT_SOFT_DELETED, &message));
        }
        let versions: Vec<Found<'a>> =
            self.state.versions(subject).filter(|it| permanent || it.is_live()).collect();
        if versions.is_empty() {
            let message =
                format!("Subject '{subject}' was soft deleted.Set permanent=true to delete permanently");
            return Err(Response::error(code::SUBJECT_SOFT_DELETED, &message));
        }
        if permanent {
            self.remove_versions(&versions, batch)?;
            self.remove_rest_of(subject, batch);
        } else {
            self.require_unreferenced(&versions, false)?;
            batch.delete_subject(last);
        }
        Ok(Response::json(&versions.iter().map(|found| found.number).collect::<Vec<_>>()))
    }

    pub(super) fn delete_version(
        &self,
        subject: &str,
        number: Option<i32>,
        batch: &mut Batch<'a>,
    ) -> Outcome {
        let latest = || self.state.latest(subject).map(|found| found.number);
        let found = self.find_version(subject, number.or_else(latest), true)?;
        self.require_changeable(subject)?;
        let version = format!("Subject '{subject}' Version {}", found.number);
        match (self.query.permanent, found.is_live()) {
            (false, true) => {
                self.require_unreferenced(&[found], false)?;
                batch.set_deleted(found, true);
            }
            (true, false) => {
                self.remove_versions(&[found], batch)?;
                // The request names one version, so it permits no deletion of those that could not be read.
                let has_skipped = self.state.skipped.range(Place::range(subject)).next().is_some();
                if self.state.versions(subject).nth(1).is_none() && !has_skipped {
                    self.remove_rest_of(subject, batch);
                }
            }
            (false, false) => {
                let message = format!("{version} was soft deleted. Set permanent=true to delete permanently");
                return Err(Response::error(code::VERSION_SOFT_DELETED, &message));
            }
            (true, true) => {
                let message = format!("{version} was not deleted first before being permanently deleted");
                return Err(Response::error(code::VERSION_NOT_SOFT_DELETED, &message));
            }
        }
        Ok(Response::json(&found.number))
    }

    /// Removes an empty context from the list. Its IDs stay used.
    pub(super) fn delete_context(&self, context: &str, batch: &mut Batch<'a>) -> Outcome {
        self.require(Operation::Delete, None)?;
        if context == DEFAULT_CONTEXT {
            return Err(Response::error(code::NOT_PERMITTED, "The default context cannot be deleted."));
        }
        self.require_changeable(&name::qualify(context, ""))?;
        match self.state.contexts.get(context) {
            Some(found) if !found.subjects.is_empty() => {
                let message =
                    format!("The context '{context}' is not empty. Delete its subjects permanently first.");
                return Err(Response::error(code::CONTEXT_NOT_EMPTY, &message));
            }
            Some(found) if found.is_declared => batch.remove(&Key::Context(context.to_owned())),
            _ => {}
        }
        Ok(Response { status: 204, body: bytes::Bytes::new() })
    }

    /// Hard-deletes versions, which are in ascending order within each subject.
    pub(super) fn remove_versions(
        &self,
        versions: &[Found<'a>],
        batch: &mut Batch<'a>,
    ) -> Result<(), Response> {
        self.require_unreferenced(versions, true)?;
        // A version that refers to an earlier one of its subject goes first.
        versions.iter().rev().for_each(|found| batch.remove_version(*found));
        Ok(())
    }

    fn remove_rest_of(&self, subject: &str, batch: &mut Batch<'a>) {
        for (place, _) in self.state.skipped.range(Place::range(subject)) {
            batch.remove(&Key::Schema(place.clone()));
        }
        // Another registry may have stored versions under the empty name, which is also the scope of the context.
        if name::subject_of(subject).is_some() {
            batch.set(Setting::Mode, subject, &Members::new());
            batch.set(Setting::Config, subject, &Members::new());
        }
    }

    /// A soft-deleted schema is still served by its ID, so its references prevent a hard delete.
    fn require_unreferenced(&self, versions: &[Found<'a>], is_permanent: bool) -> Result<(), Response> {
        let places: foldhash::HashSet<Place> = versions.iter().map(Found::place).collect();
        for found in versions {
            let others = self.state.referrers(&found.place()).filter(|place| !places.contains(*place));
            let Some(referrer) =
                others.filter_map(|it| self.state.at(it)).find(|it| is_permanent || it.is_live())
            else {
                continue;
            };
            let which = match self.may_read(referrer.subject) {
                true => format!("version {} of the subject '{}'", referrer.number, referrer.subject),
                false => "the version that refers to it".to_owned(),
            };
            let message = format!(
                "One or more references exist to the schema {{magic=1,keytype=SCHEMA,subject={},version={}}}. First delete \
                 {which}{}.",
                found.subject,
                found.number,
                if is_permanent { " permanently" } else { "" }
            );
            return Err(Response::error(code::REFERENCED, &message));
        }
        Ok(())
    }
}
