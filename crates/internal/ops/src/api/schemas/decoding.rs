//! Limits decoding to the schemas that the user may see.
//!
//! Any producer can put any schema ID into a record, and the decoded record, a decoding error or a search would reveal
//! that schema's field names. So a schema is used only if it is registered under a subject that is visible to the user.

use std::collections::BTreeSet;

use super::access::Access;
use crate::api::{ApiError, Call};
use crate::schemas::{Decoders, NamedSchemas};

/// Provides the decoders for one request that reads a topic.
pub(in crate::api) struct UserSchemas<'a> {
    call: &'a Call,
    topic: &'a str,
    /// Fetched when the first record names a schema.
    access: Option<Access>,
}

impl<'a> UserSchemas<'a> {
    pub(in crate::api) fn new(call: &'a Call, topic: &'a str) -> UserSchemas<'a> {
        UserSchemas { call, topic, access: None }
    }

    pub(in crate::api) async fn decoders(&mut self, named: NamedSchemas) -> Result<Decoders, ApiError> {
        if named.is_empty() || !self.call.shared.schemas.exists() {
            return Ok(Decoders::default());
        }
        let registry = match self.call.registry() {
            Ok(registry) => registry,
            Err(error) => return Ok(Decoders::default().or_failing(error.why)),
        };
        let decoders = registry.resolve(self.topic, named).await;
        let ids = decoders.ids.clone();
        let access = match &mut self.access {
            Some(access) => access,
            none => none.insert(Access::load(self.call, Some(&[self.topic])).await?),
        };
        if access.is_administrator() {
            return Ok(decoders.with(registry.schemas(ids).await));
        }
        let subjects = registry.subjects(ids).await;
        // Most schemas have a subject of this topic, which needs no further request.
        let undecided = subjects.values().flatten().filter(|subjects| !sees_any(access, subjects));
        let undecided: Vec<&str> =
            undecided.flat_map(|subjects| subjects.iter().map(String::as_str)).collect();
        access.extend(self.call, undecided).await?;
        let (mut visible, mut withheld) = (BTreeSet::new(), Vec::new());
        for (id, subjects) in subjects {
            match subjects {
                Ok(subjects) if sees_any(access, &subjects) => _ = visible.insert(id),
                // It names no subject, and is the same for an ID that does not exist.
                Ok(_) => withheld.push((id, format!(
                    "schema {id} is not registered under a subject that you may see: that needs Read or Write on the subject's topic or record name"
                ))),
                Err(why) => withheld.push((id, why)),
            }
        }
        let mut schemas = registry.schemas(visible).await;
        schemas.extend(withheld.into_iter().map(|(id, why)| (id, Err(why))));
        Ok(decoders.with(schemas))
    }
}

fn sees_any(access: &Access, subjects: &[String]) -> bool {
    subjects.iter().any(|subject| access.may_read(subject))
}
