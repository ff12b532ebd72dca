//! Records the registry's changes in the audit log. That happens where a write ends, because it goes on if its client disconnects.

use bytes::Bytes;
use ottla_audit::{Activity, Caller, Change, Event};
use ottla_registry::Request;
use serde_json::{Value, json};

use super::copy::Prepared;
use super::{Admitted, SchemaStore};

/// The members of responses that the log keeps. Schemas are left out for their size, and rules and metadata may have secrets.
const MEMBERS: [&str; 8] = [
    "id",
    "version",
    "compatibility",
    "compatibilityLevel",
    "compatibilityPolicy",
    "normalize",
    "alias",
    "mode",
];

/// Returns the event of a request, without values.
pub(crate) fn event(caller: Caller, request: &Request, status: u16) -> Event {
    let (operation, subject) = request.describe();
    let activity = match operation {
        _ if operation.starts_with("Register") => Activity::Create,
        _ if operation.starts_with("Delete") => Activity::Delete,
        _ if operation.starts_with("Update") => Activity::Update,
        _ => Activity::Read,
    };
    Event::new(caller, operation, Change::new(activity, "subject", subject).with_status(status))
}

fn values(body: &Bytes) -> Value {
    match serde_json::from_slice(body).unwrap_or_default() {
        Value::Object(all) => all.into_iter().filter(|(name, _)| MEMBERS.contains(&name.as_str())).collect(),
        Value::Null => Value::Null,
        versions => json!({"versions": versions}),
    }
}

impl SchemaStore {
    /// Records the end of a request that may write. Producers register the schemas that they use, so one without effect is left out.
    pub(super) fn audit(&self, admitted: Option<&Admitted>, prepared: &Prepared, is_committed: bool) {
        let Some(Admitted { request, caller: Some(caller), .. }) = admitted else { return };
        let status = if is_committed { prepared.response.status } else { 500 };
        // A denial is recorded once it is final.
        if status == 403 || status < 400 && prepared.proposal.is_none() {
            return;
        }
        let mut event = event(caller.clone(), request, status);
        event.change.before = values(&prepared.before);
        if prepared.response.status < 400 {
            event.change.after = match (event.change.activity, values(&prepared.response.body)) {
                (Activity::Delete, deleted) => {
                    json!({"deleted": deleted, "permanent": request.is_permanent()})
                }
                (_, values) => values,
            };
        }
        self.audit_log.record(event);
    }
}
