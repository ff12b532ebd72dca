//! The built-in catalog: the routes of Iceberg's REST API that read.
//!
//! The caller authenticates the client, and authorizes READ on the topics that a [`Request`] names. No response has a credential for
//! the warehouse.

use ottla_tables::{Stored, TableState};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::agent::{Agent, NAMESPACES};

const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

/// A status and its JSON.
#[derive(Debug)]
pub struct Response(pub u16, pub String);

impl Response {
    fn ok(json: &Value) -> Response {
        Response(200, json.to_string())
    }

    /// Creates an error in the API's form.
    pub fn error(status: u16, message: impl std::fmt::Display) -> Response {
        let kind = match status {
            401 => "NotAuthorizedException",
            403 => "ForbiddenException",
            503 => "ServiceUnavailableException",
            _ => "BadRequestException",
        };
        Response::of_kind(status, kind, message)
    }

    fn of_kind(status: u16, kind: &str, message: impl std::fmt::Display) -> Response {
        Response(
            status,
            json!({"error": {"message": message.to_string(), "type": kind, "code": status}}).to_string(),
        )
    }
}

#[derive(Debug)]
enum Route {
    Config,
    /// A namespace has no children.
    Namespaces {
        is_top: bool,
    },
    /// Each has the index of its namespace.
    Namespace(usize),
    Tables(usize),
    Table(usize, String),
}

/// A request that can be served.
#[derive(Debug)]
pub struct Request {
    route: Route,
    is_head: bool,
}

fn stored(state: &TableState, namespace: usize) -> Option<&Stored> {
    [&state.table, &state.dead_letters][namespace].as_ref()
}

impl Request {
    /// Parses a request. `path` follows the catalog's URL.
    ///
    /// # Errors
    /// There is no such route or namespace.
    pub fn parse(method: &str, path: &str, query: &str) -> Result<Request, Response> {
        if !matches!(method, "GET" | "HEAD") {
            return Err(Response::error(
                403,
                "this catalog is read-only: a table changes only through its topic",
            ));
        }
        let decoded: Vec<_> = path
            .split('/')
            .filter(|it| !it.is_empty())
            .map(|it| percent_encoding::percent_decode_str(it).decode_utf8_lossy())
            .collect();
        let namespace = |name: &str| {
            let missing = || {
                Response::of_kind(
                    404,
                    "NoSuchNamespaceException",
                    format_args!("the namespaces are {}", NAMESPACES.join(" and ")),
                )
            };
            NAMESPACES.iter().position(|known| *known == name).ok_or_else(missing)
        };
        let has_parent = || {
            form_urlencoded::parse(query.as_bytes()).any(|(key, value)| key == "parent" && !value.is_empty())
        };
        let route = match decoded.iter().map(AsRef::as_ref).collect::<Vec<&str>>()[..] {
            ["v1", "config"] => Route::Config,
            ["v1", "namespaces"] => Route::Namespaces { is_top: !has_parent() },
            ["v1", "namespaces", name] => Route::Namespace(namespace(name)?),
            ["v1", "namespaces", name, "tables"] => Route::Tables(namespace(name)?),
            // Java's client looks for a metadata table, such as `kafka.orders.files`, only after this kind of error.
            ["v1", "namespaces", name, "tables", table] => {
                let missing =
                    |_| Response::of_kind(404, "NoSuchTableException", "there is no such namespace");
                Route::Table(namespace(name).map_err(missing)?, table.to_owned())
            }
            _ => {
                return Err(Response::of_kind(
                    404,
                    "NotFoundException",
                    "there is no such route; v1/config lists them",
                ));
            }
        };
        Ok(Request { route, is_head: method == "HEAD" })
    }

    /// Returns the table that it loads.
    pub fn table(&self) -> Option<&str> {
        if let Route::Table(_, name) = &self.route { Some(name) } else { None }
    }

    /// Returns the topics for which [`Request::respond`] must know whether the client may read them.
    ///
    /// # Errors
    /// The tables cannot be listed now.
    pub async fn topics(&self, agent: &Agent) -> Result<Vec<String>, Response> {
        match &self.route {
            Route::Tables(_) => agent
                .refresh(None)
                .await
                .map(|()| agent.table_names().into_iter().collect())
                .map_err(|why| Response::error(503, why)),
            _ => Ok(self.table().into_iter().map(str::to_owned).collect()),
        }
    }

    /// Serves the request of a client that may read the topics `allowed`.
    pub async fn respond(&self, agent: &Agent, allowed: &[String]) -> Response {
        let response = match &self.route {
            Route::Config => {
                let hints = agent.settings.warehouse.as_ref().map(|it| it.hints.clone()).unwrap_or_default();
                Response::ok(&json!({"defaults": hints, "overrides": {}, "endpoints": ENDPOINTS}))
            }
            Route::Namespaces { is_top } => Response::ok(
                &json!({"namespaces": NAMESPACES.iter().filter(|_| *is_top).map(|name| [name]).collect::<Vec<_>>()}),
            ),
            Route::Namespace(index) => {
                Response::ok(&json!({"namespace": [NAMESPACES[*index]], "properties": {}}))
            }
            Route::Tables(index) => {
                let exists = |name: &&String| {
                    agent.served_state(name).is_some_and(|state| stored(&state, *index).is_some())
                };
                let tables = allowed
                    .iter()
                    .filter(exists)
                    .map(|name| json!({"namespace": [NAMESPACES[*index]], "name": name}));
                Response::ok(&json!({"identifiers": tables.collect::<Value>()}))
            }
            Route::Table(_, name) if !allowed.contains(name) => {
                Response::error(403, format_args!("the table needs Read on the topic {name}"))
            }
            Route::Table(index, name) => {
                load(agent, *index, name).await.unwrap_or_else(|why| Response::error(503, why))
            }
        };
        if self.is_head && response.0 == 200 { Response(204, String::new()) } else { response }
    }
}

async fn load(agent: &Agent, namespace: usize, name: &str) -> crate::error::Result<Response> {
    #[derive(serde::Serialize)]
    #[serde(rename_all = "kebab-case")]
    struct Loaded<'a> {
        metadata_location: &'a str,
        metadata: &'a RawValue,
        config: Value,
    }
    agent.refresh(Some(name)).await?;
    let Some(url) = agent
        .served_state(name)
        .and_then(|it| Some(format!("{}{}", it.warehouse, stored(&it, namespace)?.metadata)))
    else {
        let hint = [
            "set ottla.iceberg.mode=auto on the topic, and see ottla table describe",
            "it appears with the first dead letter",
        ];
        let why = format!("there is no table {}.{name}; {}", NAMESPACES[namespace], hint[namespace]);
        return Ok(Response::of_kind(404, "NoSuchTableException", why));
    };
    let bytes = agent.store()?.get(&url).await?;
    let loaded =
        Loaded { metadata_location: &url, metadata: serde_json::from_slice(&bytes)?, config: json!({}) };
    Ok(Response(200, serde_json::to_string(&loaded)?))
}
