//! The results of a search in the audit log.

// The comments become descriptions in the OpenAPI document, so only fields that need an explanation have one.
#![allow(missing_docs)]

use serde::{Deserialize, Serialize};

/// How a request ended. With `unknown`, it timed out or had no response, and may have taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    Success,
    Failure,
    Denied,
    Unknown,
}

impl AuditOutcome {
    pub const ALL: [AuditOutcome; 4] =
        [AuditOutcome::Success, AuditOutcome::Failure, AuditOutcome::Denied, AuditOutcome::Unknown];

    pub fn name(self) -> &'static str {
        match self {
            AuditOutcome::Success => "success",
            AuditOutcome::Failure => "failure",
            AuditOutcome::Denied => "denied",
            AuditOutcome::Unknown => "unknown",
        }
    }
}

/// An event of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct AuditEvent {
    /// The event's `metadata.uid`.
    pub id: String,
    pub time_ms: i64,
    /// Empty if a failed authentication named no existing user.
    pub user: String,
    pub address: String,
    /// The client ID or the user agent.
    pub client: String,
    /// `kafka`, `console` or `schema-registry`.
    pub service: String,
    pub operation: String,
    pub resource_type: String,
    pub resource: String,
    pub outcome: AuditOutcome,
    /// The reason for the outcome.
    pub detail: String,
    /// The number of occurrences that the event stands for.
    pub count: u64,
    /// The values that were replaced, as JSON.
    pub before: Option<String>,
    /// The values that were set, as JSON.
    pub after: Option<String>,
    /// The stored OCSF document.
    pub ocsf: String,
}

impl AuditEvent {
    /// Reads a stored event. Returns `None` for anything else.
    pub fn parse(ocsf: &str) -> Option<AuditEvent> {
        let event: serde_json::Value = serde_json::from_str(ocsf).ok()?;
        let find = |pointer: &str| Some(event.pointer(pointer)?.as_str()?.to_owned());
        let text = |pointer: &str| find(pointer).unwrap_or_default();
        let values = |pointer: &str| event.pointer(pointer).map(ToString::to_string);
        Some(AuditEvent {
            id: find("/metadata/uid")?,
            time_ms: event["time"].as_i64()?,
            user: text("/actor/user/name"),
            address: find("/src_endpoint/ip").unwrap_or_else(|| "*".to_owned()),
            client: text("/actor/app_name"),
            service: find("/api/service/name").unwrap_or_else(|| text("/service/name")),
            operation: find("/api/operation").unwrap_or_else(|| "Authenticate".to_owned()),
            resource_type: text("/resources/0/type"),
            resource: text("/resources/0/name"),
            outcome: match event["status_id"].as_i64()? {
                1 => AuditOutcome::Success,
                2 if event["status_code"] == "DENIED" => AuditOutcome::Denied,
                2 => AuditOutcome::Failure,
                _ => AuditOutcome::Unknown,
            },
            detail: text("/status_detail"),
            count: event["count"].as_u64().unwrap_or(1),
            before: values("/resources/0/data/before"),
            after: values("/resources/0/data/after"),
            ocsf: ocsf.to_owned(),
        })
    }
}

/// The events that a search has found, the last stored one first.
#[derive(Debug, Clone, Default, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct AuditPage {
    pub events: Vec<AuditEvent>,
    /// The `before` that continues the search. Null if it has reached the start.
    pub next: Option<i64>,
    /// False until the first event, and in a cluster that records none.
    pub has_topic: bool,
    /// The number of records that were no events.
    pub unreadable: u64,
}
