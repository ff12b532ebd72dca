//! Keeps the tables of an external REST catalog up to date.
//!
//! The state topic has the commit, and the catalog follows it. Each update requires the snapshot that was just read, and never goes
//! back, so a deposed writer cannot undo a commit. An outage of the catalog delays only its own readers.

use std::time::Duration;

use base64::Engine as _;
use ottla_client::HttpEndpoint;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::error::{Error, Result};
use crate::format::metadata::{Metadata, Snapshot};
use crate::format::schema::Field;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The time after which a token is requested again. A request that fails also gets a new one.
const LOGIN_LIFETIME: Duration = Duration::from_secs(240);
/// The key of a snapshot's summary that marks it as this table's own.
const MARK: &str = "ottla.table";

/// The keys `ottla.iceberg.catalog.*`.
#[derive(Default)]
pub struct CatalogSettings {
    /// The URL before `/v1`.
    pub url: String,
    /// The catalog's own name of the warehouse.
    pub warehouse: Option<String>,
    /// A bearer token.
    pub token: Option<String>,
    /// `CLIENT_ID:CLIENT_SECRET`, for OAuth 2.
    pub credential: Option<String>,
    /// The token endpoint, by default that of the catalog.
    pub token_url: Option<String>,
    /// The scope of a token.
    pub scope: String,
}

/// A client of an external catalog.
pub struct ExternalCatalog {
    settings: CatalogSettings,
    endpoint: HttpEndpoint,
    token_endpoint: HttpEndpoint,
    login: parking_lot::Mutex<Option<Login>>,
}

#[derive(Clone)]
struct Login {
    since: Instant,
    authorization: Option<String>,
    /// `/v1`, with the catalog's prefix.
    base: String,
}

/// What matters of the catalog's metadata.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Remote {
    table_uuid: String,
    location: String,
    last_sequence_number: i64,
    last_column_id: i32,
    current_schema_id: i32,
    schemas: Vec<Value>,
    default_spec_id: i32,
    partition_specs: Vec<Value>,
    current_snapshot_id: Option<i64>,
    snapshots: Vec<Snapshot>,
}

fn form(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

impl ExternalCatalog {
    /// Creates the client without any I/O.
    ///
    /// # Errors
    /// A URL is invalid.
    pub fn new(settings: CatalogSettings) -> Result<ExternalCatalog, String> {
        let endpoint = |url: &str| HttpEndpoint::new(url, &|_| None).map_err(|error| error.to_string());
        let own_token_url = format!("{}/v1/oauth/tokens", settings.url.trim_end_matches('/'));
        Ok(ExternalCatalog {
            endpoint: endpoint(&settings.url)?,
            token_endpoint: endpoint(settings.token_url.as_ref().unwrap_or(&own_token_url))?,
            login: parking_lot::Mutex::default(),
            settings,
        })
    }

    /// Returns `None` for status 204, and for 404 to a GET.
    async fn call(
        &self,
        login: &Login,
        method: &str,
        target: &str,
        body: Option<Value>,
    ) -> Result<Option<Value>> {
        let (path, body) = (format!("{}{target}", login.base), body.map(|body| body.to_string()));
        let (status, text) = self
            .endpoint
            .call_json(method, &path, login.authorization.as_deref(), body, MAX_RESPONSE_BYTES, TIMEOUT)
            .await?;
        let json = serde_json::from_str::<Value>(&text);
        match status {
            204 => Ok(None),
            200..300 => Ok(Some(json?)),
            404 if method == "GET" => Ok(None),
            _ => {
                let json = json.unwrap_or_default();
                Err(Error(format!(
                    "{method} {path} returned status {status}: {:.300}",
                    json["error"]["message"].as_str().unwrap_or("no message")
                )))
            }
        }
    }

    async fn log_in(&self) -> Result<Login> {
        let CatalogSettings { warehouse, token, credential, scope, .. } = &self.settings;
        let mut token = token.clone();
        if let Some(credential) = credential {
            let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
            let body = form(&[
                ("grant_type", "client_credentials"),
                ("client_id", id),
                ("client_secret", secret),
                ("scope", scope),
            ]);
            let basic = format!("Basic {}", base64::prelude::BASE64_STANDARD.encode(credential));
            let response: Value = serde_json::from_str(&self.token_endpoint.post_form(&basic, &body).await?)?;
            token = Some(
                response["access_token"]
                    .as_str()
                    .ok_or("the token endpoint has returned no access_token")?
                    .to_owned(),
            );
        }
        let mut login = Login {
            since: Instant::now(),
            authorization: token.map(|token| format!("Bearer {token}")),
            base: "/v1".to_owned(),
        };
        let query =
            warehouse.as_ref().map(|name| format!("?{}", form(&[("warehouse", name)]))).unwrap_or_default();
        let config = self.call(&login, "GET", &format!("/config{query}"), None).await?;
        let config = config.ok_or("it has no such warehouse, or its URL is wrong")?;
        if let Some(prefix) = config["overrides"]["prefix"].as_str().or(config["defaults"]["prefix"].as_str())
        {
            login.base = format!("/v1/{prefix}");
        }
        Ok(login)
    }

    /// Gives the catalog a table's current version.
    pub(super) async fn publish(&self, namespace: &str, name: &str, metadata: &Metadata) -> Result<()> {
        let published = async {
            let known = self.login.lock().clone().filter(|login| login.since.elapsed() < LOGIN_LIFETIME);
            let login = if let Some(login) = known { login } else { self.log_in().await? };
            *self.login.lock() = Some(login.clone());
            let path = format!("/namespaces/{namespace}/tables/{name}");
            let loaded = self.call(&login, "GET", &path, None).await?;
            let mut remote: Option<Remote> =
                loaded.map(|mut it| serde_json::from_value(it["metadata"].take())).transpose()?;
            // The table that this one replaces is in a folder beside its own. Its files stay.
            let parent = |location: &str| location.rsplit_once('/').map(|(parent, _)| parent.to_owned());
            if remote
                .take_if(|it| {
                    it.table_uuid != metadata.table_uuid && parent(&it.location) == parent(&metadata.location)
                })
                .is_some()
            {
                self.call(&login, "DELETE", &format!("{path}?purgeRequested=false"), None).await?;
            }
            if remote.is_none()
                && self.call(&login, "GET", &format!("/namespaces/{namespace}"), None).await?.is_none()
            {
                self.call(
                    &login,
                    "POST",
                    "/namespaces",
                    Some(json!({"namespace": [namespace], "properties": {}})),
                )
                .await?;
            }
            let Some(change) = change(metadata, remote.as_ref())? else { return Ok(()) };
            self.call(&login, "POST", &path, Some(change)).await.map(drop)
        };
        published.await.map_err(|why| {
            self.login.lock().take();
            Error(format!("failed to update {namespace}.{name} in the external catalog: {why}"))
        })
    }
}

/// Returns the request that makes the catalog's table equal to ours, unless it is.
fn change(own: &Metadata, remote: Option<&Remote>) -> Result<Option<Value>> {
    let absent = Remote { default_spec_id: -1, ..Remote::default() };
    let known = remote.unwrap_or(&absent);
    let current = known.snapshots.iter().find(|it| Some(it.snapshot_id) == known.current_snapshot_id);
    if remote.is_some() && known.table_uuid != own.table_uuid {
        return Err("it has another table with that name; drop that one there".into());
    } else if current.is_some_and(|it| it.summary.get(MARK) != Some(&own.table_uuid)) {
        return Err("another program has written to the table; turn off the catalog's maintenance for it, and drop it there".into());
    } else if known.last_sequence_number > own.last_sequence_number
        || known.last_column_id > own.last_column_id
    {
        return Err("it has a later version of the table than this broker".into());
    }
    let mut updates = Vec::new();
    let mut update = |action: &str, mut fields: Value| {
        fields["action"] = action.into();
        updates.push(fields);
    };
    if remote.is_none() {
        update("assign-uuid", json!({"uuid": own.table_uuid}));
        update("upgrade-format-version", json!({"format-version": 2}));
    }
    let schema = known.schemas.iter().find(|it| it["schema-id"] == known.current_schema_id);
    if schema.and_then(|it| Vec::<Field>::deserialize(&it["fields"]).ok()).as_ref()
        != Some(&own.schema().fields)
    {
        update("add-schema", json!({"schema": own.schema(), "last-column-id": own.last_column_id}));
        update("set-current-schema", json!({"schema-id": -1}));
    }
    // The catalog numbers the specs as they are added, and the manifests name them.
    own.partition_specs
        .iter()
        .skip(known.partition_specs.len())
        .for_each(|spec| update("add-spec", json!({"spec": spec})));
    if known.default_spec_id != own.default_spec_id {
        update("set-default-spec", json!({"spec-id": own.default_spec_id}));
    }
    if remote.is_none() {
        update("add-sort-order", json!({"sort-order": {"order-id": 0, "fields": []}}));
        update("set-default-sort-order", json!({"sort-order-id": -1}));
        update("set-location", json!({"location": own.location}));
        update("set-properties", json!({"updates": {"gc.enabled": "false"}}));
    }
    if let Some(latest) = own.snapshots.last().filter(|it| it.sequence_number > known.last_sequence_number) {
        let mut snapshot = Snapshot {
            schema_id: None,
            parent_snapshot_id: current.map(|it| it.snapshot_id),
            ..latest.clone()
        };
        snapshot.summary.insert(MARK.to_owned(), own.table_uuid.clone());
        // It may stand for several snapshots, so an incremental reader must not take it for an append or a merge.
        if snapshot.parent_snapshot_id != latest.parent_snapshot_id {
            snapshot.summary.insert("operation".to_owned(), "overwrite".to_owned());
        }
        update("add-snapshot", json!({"snapshot": snapshot}));
        update(
            "set-snapshot-ref",
            json!({"ref-name": "main", "type": "branch", "snapshot-id": latest.snapshot_id}),
        );
    }
    let oldest = own.snapshots.first().map_or(0, |it| it.sequence_number);
    for expired in known.snapshots.iter().filter(|it| it.sequence_number < oldest) {
        update("remove-snapshots", json!({"snapshot-ids": [expired.snapshot_id]}));
    }
    let requirements = match remote {
        None => json!([{"type": "assert-create"}]),
        Some(_) => json!([
            {"type": "assert-table-uuid", "uuid": own.table_uuid},
            {"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": current.map(|it| it.snapshot_id)},
            {"type": "assert-current-schema-id", "current-schema-id": known.current_schema_id},
        ]),
    };
    Ok((!updates.is_empty()).then(|| json!({"requirements": requirements, "updates": updates})))
}
