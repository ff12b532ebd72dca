//! The configurations and modes of subjects and contexts.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Call, Outcome};
use crate::authorizer::Operation;
use crate::batch::Batch;
use crate::name::{self, GLOBAL_SCOPE};
use crate::record::{Members, Setting};
use crate::request::ConfigBody;
use crate::response::{Response, code};
use crate::state::{Found, IMPORT, LEVEL};

impl<'a> Call<'a> {
    pub(super) fn get_setting(&self, setting: Setting, scope: &str) -> Outcome {
        self.require(Operation::DescribeConfig, name::subject_of(scope))?;
        if self.query.default_to_global || scope.is_empty() || scope == GLOBAL_SCOPE {
            return Ok(self.effective(setting, scope));
        }
        self.own(setting, scope).ok_or_else(|| {
            let (code, what) = match setting {
                Setting::Config => (code::CONFIG_NOT_FOUND, "compatibility"),
                Setting::Mode => (code::MODE_NOT_FOUND, "mode"),
            };
            Response::error(code, &format!("Subject '{scope}' does not have subject-level {what} configured"))
        })
    }

    /// Responds with what was removed.
    pub(super) fn delete_setting(&self, setting: Setting, scope: &str, batch: &mut Batch<'a>) -> Outcome {
        self.require(Operation::AlterConfig, name::subject_of(scope))?;
        let is_recursive = self.query.recursive && setting == Setting::Mode;
        let old = match self.own(setting, scope) {
            Some(old) => old,
            None if is_recursive || name::subject_of(scope).is_none() => self.effective(setting, scope),
            None => return Err(Response::subject_not_found(scope)),
        };
        if setting == Setting::Config {
            self.require_changeable(scope)?;
        }
        if is_recursive && name::subject_of(scope).is_none() {
            let is_inside =
                |other: &&str| *other != scope && name::context_of(other) == name::context_of(scope);
            for subject in self.state.scopes(setting).filter(is_inside).collect::<BTreeSet<_>>() {
                self.require(Operation::AlterConfig, Some(subject))?;
                batch.set(setting, subject, &Members::new());
            }
        }
        batch.set(setting, scope, &Members::new());
        Ok(old)
    }

    pub(super) fn put_config(&self, scope: &str, body: &ConfigBody, batch: &mut Batch<'a>) -> Outcome {
        self.require_alterable(scope)?;
        self.require_changeable(scope)?;
        // Only a subject's alias has an effect.
        if let Some(alias) = name::subject_of(scope).and(body.0.get("alias")).and_then(|alias| alias.as_str())
        {
            // The alias sends other principals' writes and deletes to its target.
            let target = name::qualify(name::context_of(scope), alias);
            name::check_subject(&target)?;
            self.require(Operation::AlterConfig, Some(&target))?;
        }
        let mut members = self.state.setting(Setting::Config, scope).cloned().unwrap_or_default();
        members.extend(body.0.clone());
        members.retain(|_, value| !value.is_null());
        batch.set(Setting::Config, scope, &members);
        let name = |name: String| if name == LEVEL { "compatibility".to_owned() } else { name };
        // The response must not reveal more than the request to a principal that may not read the configuration.
        let may_describe = self.require(Operation::DescribeConfig, name::subject_of(scope)).is_ok();
        members.retain(|key, _| may_describe || body.0.contains_key(key));
        Ok(Response::json(&members.into_iter().map(|(key, value)| (name(key), value)).collect::<Members>()))
    }

    pub(super) fn put_mode(&self, scope: &str, mode: Option<&str>, batch: &mut Batch<'a>) -> Outcome {
        self.require_alterable(scope)?;
        let Some(mode) = mode else {
            batch.set(Setting::Mode, scope, &Members::new());
            return Ok(Response::ok("{}"));
        };
        if mode == IMPORT && self.state.mode(scope) != IMPORT && !self.query.force {
            let subjects = self.state.subjects_in(scope);
            let versions: Vec<Found<'a>> = subjects.iter().flat_map(|it| self.state.versions(it)).collect();
            if versions.iter().any(Found::is_live) {
                let message = "Cannot import since found existing subjects. Delete them, or set force=true.";
                return Err(Response::error(code::NOT_PERMITTED, message));
            }
            versions.iter().try_for_each(|found| self.require(Operation::Delete, Some(found.subject)))?;
            self.remove_versions(&versions, batch)?;
        }
        let mut members = self.state.setting(Setting::Mode, scope).cloned().unwrap_or_default();
        members.insert("mode".to_owned(), mode.into());
        batch.set(Setting::Mode, scope, &members);
        Ok(Response::json(&json!({ "mode": mode })))
    }

    fn require_alterable(&self, scope: &str) -> Result<(), Response> {
        self.require(Operation::AlterConfig, name::subject_of(scope))?;
        // A subject that another registry created may have any name, except the one whose records are marks.
        match self.state.versions(scope).next().is_some() && name::split(scope).1 != name::MARK_SUBJECT {
            true => Ok(()),
            false => name::check_scope(scope),
        }
    }

    fn own(&self, setting: Setting, scope: &str) -> Option<Response> {
        let members = self.state.setting(setting, scope)?;
        Some(match setting {
            Setting::Config => self.config_response(scope, members.clone()),
            Setting::Mode => Response::json(&json!({ "mode": members.get("mode") })),
        })
    }

    fn effective(&self, setting: Setting, scope: &str) -> Response {
        match setting {
            Setting::Config => self.config_response(
                scope,
                self.state.inherited(setting, scope).rev().flat_map(Members::clone).collect(),
            ),
            Setting::Mode => Response::json(&json!({ "mode": self.state.mode(scope) })),
        }
    }

    /// Clients expect a level in every configuration.
    fn config_response(&self, scope: &str, mut members: Members) -> Response {
        members.insert(LEVEL.to_owned(), self.level(scope).to_string().into());
        Response::json(&members)
    }
}
