//! An audit event, and its form in the Open Cybersecurity Schema Framework (OCSF).

use core::net::IpAddr;

use ottla_protocol::ErrorCode;
use serde_json::{Value, json};

const OCSF_VERSION: &str = "1.6.0";
/// Clients choose names, so they are shortened.
const MAX_TEXT_BYTES: usize = 300;
/// A larger event loses its values, so that it fits into a batch.
const MAX_EVENT_BYTES: usize = 256 << 10;
/// The same for an event that needs no permission, so that a flood cannot push the history out of the topic.
const MAX_ROUTINE_BYTES: usize = 2 << 10;
/// A reset of offsets is routine too, but has a value for each partition.
const MAX_ROUTINE_SUCCESS_BYTES: usize = 16 << 10;

/// The interface that received a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    /// A Kafka listener.
    Kafka,
    /// The console and its JSON API.
    Console,
    /// The schema registry.
    Registry,
    /// The HTTP API.
    Http,
}

/// The sender of a request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    /// The principal as `Type:name`. Empty if a failed authentication named no existing user.
    pub principal: String,
    /// `None` stands for several addresses.
    pub address: Option<IpAddr>,
    /// The client ID, or the user agent.
    pub client: String,
    /// The interface.
    pub service: Service,
}

impl Caller {
    /// Creates a caller, and shortens long names.
    pub fn new(service: Service, principal: &str, address: Option<IpAddr>, client: &str) -> Caller {
        let address = address.map(|address| address.to_canonical());
        Caller { principal: short(principal), address, client: short(client), service }
    }
}

/// The kind of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// Something is created.
    Create,
    /// Something is read or described.
    Read,
    /// Something is changed.
    Update,
    /// Something is deleted.
    Delete,
    /// A client authenticates.
    Logon,
}

/// How an action ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It took effect.
    Success,
    /// It was rejected.
    Failure,
    /// The principal lacks the permission.
    Denied,
    /// It may have taken effect.
    Unknown,
}

/// An action on one resource.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    /// The kind of action.
    pub activity: Activity,
    /// The type of the resource, such as `topic`.
    pub resource_type: &'static str,
    /// The name of the resource.
    pub resource: String,
    /// The values that the action replaces, or null.
    pub before: Value,
    /// The values that the request sets, or null.
    pub after: Value,
    /// How it ended.
    pub outcome: Outcome,
    /// The reason for the outcome. It must not quote a request, which may have secrets.
    pub detail: String,
}

impl Change {
    /// Creates a successful change without values.
    pub fn new(activity: Activity, resource_type: &'static str, resource: &str) -> Change {
        Change {
            activity,
            resource_type,
            resource: short(resource),
            before: Value::Null,
            after: Value::Null,
            outcome: Outcome::Success,
            detail: String::new(),
        }
    }

    /// Sets the values before and after.
    #[must_use]
    pub fn values(self, before: impl Into<Value>, after: impl Into<Value>) -> Change {
        Change { before: before.into(), after: after.into(), ..self }
    }

    /// Sets the outcome and its reason.
    #[must_use]
    pub fn ended(self, outcome: Outcome, detail: &str) -> Change {
        Change { outcome, detail: short(detail), ..self }
    }

    /// Sets the outcome from Kafka's error code, which is `None` without a response.
    #[must_use]
    pub fn with_code(self, code: Option<i16>) -> Change {
        let Some(code) = code else { return self.ended(Outcome::Unknown, "") };
        let error = ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError);
        let outcome = match error {
            ErrorCode::None => return self,
            ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend => Outcome::Unknown,
            _ if error.name().ends_with("AUTHORIZATION_FAILED") => Outcome::Denied,
            _ => Outcome::Failure,
        };
        self.ended(outcome, error.name())
    }

    /// Sets the outcome from an HTTP status.
    #[must_use]
    pub fn with_status(self, status: u16) -> Change {
        let outcome = match status {
            ..=399 => return self,
            401 | 403 => Outcome::Denied,
            500.. => Outcome::Unknown,
            _ => Outcome::Failure,
        };
        self.ended(outcome, &format!("HTTP {status}"))
    }
}

/// One entry of the audit log.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// The sender.
    pub caller: Caller,
    /// The name of the API.
    pub operation: String,
    /// What it did.
    pub change: Change,
    /// Whether a client can cause any number of these, so that repetitions must be counted instead of stored.
    pub is_routine: bool,
}

/// The node that records events.
#[derive(Debug, Clone)]
pub struct Origin {
    /// The cluster's ID.
    pub cluster_id: String,
    /// The node's ID.
    pub node_id: i32,
    /// Unique to this run of the node.
    pub run_id: String,
}

/// The occurrences that one stored event stands for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Occurrences {
    pub(crate) count: u64,
    pub(crate) first_ms: i64,
    pub(crate) last_ms: i64,
}

impl Event {
    /// Creates an event. Only successful changes, and those that have timed out, are stored one by one.
    pub fn new(caller: Caller, operation: &str, change: Change) -> Event {
        let is_routine = match change.outcome {
            Outcome::Success => false,
            Outcome::Unknown => change.detail.is_empty(),
            Outcome::Failure | Outcome::Denied => true,
        };
        Event { caller, operation: short(operation), change, is_routine }
    }

    /// Creates the event of a failed authentication.
    pub fn failed_logon(caller: Caller, why: &str) -> Event {
        Event::new(caller, "Authenticate", Change::new(Activity::Logon, "", "").ended(Outcome::Failure, why))
    }

    /// Returns the event in the class Authentication or API Activity.
    pub(crate) fn to_ocsf(&self, origin: &Origin, sequence: u64, seen: Occurrences) -> String {
        let (class_uid, class_name, category_name, activity_id, activity_name) = match self.change.activity {
            Activity::Logon => (3002, "Authentication", "Identity & Access Management", 1, "Logon"),
            Activity::Create => (6003, "API Activity", "Application Activity", 1, "Create"),
            Activity::Read => (6003, "API Activity", "Application Activity", 2, "Read"),
            Activity::Update => (6003, "API Activity", "Application Activity", 3, "Update"),
            Activity::Delete => (6003, "API Activity", "Application Activity", 4, "Delete"),
        };
        let (status_id, status, severity_id) = match self.change.outcome {
            Outcome::Success => (1, "Success", 1),
            Outcome::Failure | Outcome::Denied => (2, "Failure", 2),
            Outcome::Unknown => (0, "Unknown", 2),
        };
        let mut event = json!({
            "time": seen.last_ms,
            "class_uid": class_uid,
            "class_name": class_name,
            "category_uid": class_uid / 1000,
            "category_name": category_name,
            "activity_id": activity_id,
            "activity_name": activity_name,
            "type_uid": class_uid * 100 + activity_id,
            "severity_id": severity_id,
            "status_id": status_id,
            "status": status,
            "count": seen.count,
            "metadata": {
                "version": OCSF_VERSION,
                "uid": format!("{}-{sequence}", origin.run_id),
                "product": {"name": "Ottla", "vendor_name": "Ottla", "version": env!("CARGO_PKG_VERSION")},
            },
            "dst_endpoint": {"uid": origin.node_id.to_string(), "instance_uid": origin.cluster_id},
            "src_endpoint": self.caller.address.map_or(json!({"name": "several"}), |ip| json!({"ip": ip.to_string()})),
        });
        if seen.count > 1 {
            event["start_time"] = seen.first_ms.into();
            event["end_time"] = seen.last_ms.into();
        }
        if self.change.outcome == Outcome::Denied {
            event["status_code"] = "DENIED".into();
        }
        if !self.change.detail.is_empty() {
            event["status_detail"] = self.change.detail.as_str().into();
        }
        self.add_parties(&mut event);
        let text = event.to_string();
        let limit = match (self.is_routine, self.change.outcome) {
            (false, _) => MAX_EVENT_BYTES,
            (true, Outcome::Success) => MAX_ROUTINE_SUCCESS_BYTES,
            (true, _) => MAX_ROUTINE_BYTES,
        };
        if text.len() <= limit || self.change.activity == Activity::Logon {
            return text;
        }
        event["resources"][0]["data"] = json!({});
        event["metadata"]["is_truncated"] = true.into();
        event.to_string()
    }

    /// Adds the user, the service and the resource, whose places depend on the class.
    fn add_parties(&self, event: &mut Value) {
        let Event { caller, operation, change, .. } = self;
        let user = match caller.principal.split_once(':') {
            Some((_, name)) => json!({"name": name, "uid": caller.principal}),
            None => json!({"name": "", "type_id": 0}),
        };
        let service = match caller.service {
            Service::Kafka => "kafka",
            Service::Console => "console",
            Service::Registry => "schema-registry",
            Service::Http => "http",
        };
        event["actor"] = json!({"user": user, "app_name": caller.client});
        if change.activity == Activity::Logon {
            event["user"] = user;
            event["service"] = json!({"name": service});
            return;
        }
        event["api"] = json!({"operation": operation, "service": {"name": service}});
        let values = [("before", &change.before), ("after", &change.after)];
        let data: Value =
            values.into_iter().filter(|(_, it)| !it.is_null()).map(|(key, it)| (key, it.clone())).collect();
        event["resources"] = json!([{"type": change.resource_type, "name": change.resource, "data": data}]);
    }
}

fn short(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}
