//! The JSON documents that are exchanged with OPA. The input is that of `opa-authorizer` 1.5.

use ottla_protocol::ApiKey;
use serde_json::{Value, json};

use super::{Purpose, Query};
use crate::authorizer::Resource;
use crate::principal::Principal;

/// The client and its request, as a policy sees them in `input.requestContext`.
#[derive(Debug, Clone)]
pub struct RequestInfo {
    /// The authenticated principal.
    pub principal: Principal,
    /// The client's address, as [`acl_host`](crate::authorizer::acl_host) formats it.
    pub host: String,
    /// The listener's name.
    pub listener_name: String,
    /// The name of the listener's security protocol.
    pub security_protocol: &'static str,
    /// Kafka's name for the connection.
    pub connection_id: String,
    /// The name and the version of the client's software.
    pub software: (String, String),
    /// The request's API.
    pub api: ApiKey,
    /// The version of the API.
    pub version: i16,
    /// The correlation id in the request's header.
    pub correlation_id: i32,
    /// The client id in the request's header.
    pub client_id: String,
}

impl RequestInfo {
    /// Describes a request, with the other fields empty.
    #[must_use]
    pub fn new(principal: Principal, api: ApiKey, version: i16) -> RequestInfo {
        RequestInfo {
            principal,
            host: String::new(),
            listener_name: String::new(),
            security_protocol: "",
            connection_id: String::new(),
            software: Default::default(),
            api,
            version,
            correlation_id: 0,
            client_id: String::new(),
        }
    }
}

/// Returns the name of Kafka's `ResourceType`.
pub(super) fn resource_type(resource: Resource<'_>) -> &'static str {
    match resource {
        Resource::Topic(_) => "TOPIC",
        Resource::Group(_) => "GROUP",
        Resource::Cluster => "CLUSTER",
        Resource::TransactionalId(_) => "TRANSACTIONAL_ID",
        Resource::DelegationToken(_) => "DELEGATION_TOKEN",
        Resource::User(_) => "USER",
    }
}

impl Query {
    /// Returns the body of the HTTP request for this query.
    #[must_use]
    pub fn body(&self, request: &RequestInfo) -> String {
        let is_by_type = self.purpose == Purpose::AnyOfType;
        let pattern_type = if is_by_type { "PREFIXED" } else { "LITERAL" };
        let action = json!({
            "resourcePattern": {
                "resourceType": self.resource_type,
                "name": self.name,
                "patternType": pattern_type,
                "unknown": false,
            },
            "operation": self.operation.name(),
            "resourceReferenceCount": i32::from(!is_by_type),
            "logIfAllowed": self.purpose != Purpose::Report,
            "logIfDenied": matches!(self.purpose, Purpose::Require | Purpose::AnyOfType),
        });
        let header = json!({
            // The plug-in's README calls this field `data`, but the plug-in sends `name`.
            "name": {
                "clientId": request.client_id,
                "correlationId": request.correlation_id,
                "requestApiKey": request.api as i16,
                "requestApiVersion": request.version,
            },
            "headerVersion": request.api.request_header_version(request.version),
        });
        let context = json!({
            "clientAddress": format!("/{}", request.host),
            "clientInformation": { "softwareName": request.software.0, "softwareVersion": request.software.1 },
            "connectionId": request.connection_id,
            "header": header,
            "listenerName": request.listener_name,
            "principal": { "principalType": request.principal.kind(), "name": request.principal.name() },
            "securityProtocol": request.security_protocol,
        });
        json!({ "input": { "requestContext": context, "action": action } }).to_string()
    }
}

/// The meaning of a response from OPA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The policy allows or denies the action. A rule that is undefined denies it.
    Decided(bool),
    /// OPA responded, but not with a decision, for this reason. The action is denied.
    Unusable(String),
    /// No response came from OPA, for this reason. `opa.authorizer.allow.on.error` applies.
    Failed(String),
}

impl Verdict {
    /// Reads an HTTP response. The reasons never quote its body.
    #[must_use]
    pub fn of(status: u16, body: &str) -> Verdict {
        let document = match serde_json::from_str::<Value>(body) {
            Ok(document) => document,
            Err(_) if body.trim().is_empty() => Value::Null,
            Err(_) => return Verdict::Failed(format!("the response (HTTP status {status}) is not JSON")),
        };
        match document.get("result") {
            _ if status != 200 => Verdict::Unusable(format!("the response has HTTP status {status}")),
            Some(Value::Bool(is_allowed)) => Verdict::Decided(*is_allowed),
            None if document.is_object() => Verdict::Decided(false),
            _ => Verdict::Unusable(
                "the result is neither true nor false; opa.authorizer.url must name a Boolean rule"
                    .to_owned(),
            ),
        }
    }
}
