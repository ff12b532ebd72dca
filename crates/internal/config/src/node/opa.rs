//! The settings of the Open Policy Agent authorizer, under the keys of its Java plug-in.

use std::fmt;

use super::NodeConfig;
use crate::key::Kind;
use crate::problem::{Problem, Problems};
use crate::settings::Settings;
use crate::suggest::nearest;
use crate::value::{Value, java_trim};

/// The value of `authorizer.class.name` that selects Open Policy Agent.
pub(super) const CLASS: &str = "org.openpolicyagent.kafka.OpaAuthorizer";

const PREFIX: &str = "opa.authorizer.";
const URL: &str = "opa.authorizer.url";
const ALLOW_ON_ERROR: &str = "opa.authorizer.allow.on.error";
const CACHE_CAPACITY: &str = "opa.authorizer.cache.initial.capacity";
const CACHE_SIZE: &str = "opa.authorizer.cache.maximum.size";
pub(super) const CACHE_SECONDS: &str = "opa.authorizer.cache.expire.after.seconds";
const METRICS: &str = "opa.authorizer.metrics.enabled";
pub(super) const STORE_PATH: &str = "opa.authorizer.truststore.path";
const STORE_PASSWORD: &str = "opa.authorizer.truststore.password";
const STORE_TYPE: &str = "opa.authorizer.truststore.type";
pub(super) const KEYS: [&str; 9] = [
    URL,
    ALLOW_ON_ERROR,
    CACHE_CAPACITY,
    CACHE_SIZE,
    CACHE_SECONDS,
    METRICS,
    STORE_PATH,
    STORE_PASSWORD,
    STORE_TYPE,
];

/// The `opa.authorizer.*` settings.
#[derive(Clone, PartialEq, Eq)]
pub struct OpaConfig {
    /// `opa.authorizer.url`
    pub url: String,
    /// `opa.authorizer.allow.on.error`
    pub allows_on_error: bool,
    /// `opa.authorizer.cache.maximum.size`
    pub cache_size: usize,
    /// `opa.authorizer.cache.expire.after.seconds`, in milliseconds.
    pub cache_lifetime_ms: i64,
    /// `opa.authorizer.truststore.*`, under the corresponding `ssl.truststore.*` keys.
    pub trust_store: Vec<(&'static str, String)>,
}

impl fmt::Debug for OpaConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpaConfig").field("allows_on_error", &self.allows_on_error).finish_non_exhaustive()
    }
}

impl NodeConfig {
    /// Returns the settings of the Open Policy Agent authorizer, if `authorizer.class.name` selects it.
    ///
    /// # Errors
    /// The URL is missing, or a value is invalid.
    pub fn opa(&self) -> Result<Option<OpaConfig>, Problems> {
        let settings = &self.settings;
        if !is_selected(settings) {
            return Ok(None);
        }
        let text = |key: &str| settings.raw(key).map(java_trim).filter(|text| !text.is_empty());
        let mut errors = Vec::new();
        let url = text(URL).unwrap_or_default().to_owned();
        if !["http://", "https://"].iter().any(|scheme| url.to_lowercase().starts_with(scheme)) {
            let message = format!("{URL} must be the http or https URL of the rule that authorizes requests");
            let next = format!("write {URL}=http://localhost:8181/v1/data/kafka/authz/allow");
            errors.push(settings.problem(URL, message).next(next));
        }
        let mut read =
            |key: &str, kind: Kind, default: i64| match text(key).map(|it| Value::parse(key, kind, it)) {
                None => default,
                Some(Ok(Value::Boolean(is_set))) => is_set.into(),
                Some(Ok(Value::Integer(number))) if number >= 0 => number,
                Some(_) => {
                    let allowed =
                        if kind == Kind::Int { "an integer from 0 to 2147483647" } else { kind.words() };
                    errors.push(settings.problem(key, format!("{key} must be {allowed}")));
                    default
                }
            };
        // These two have no effect: the cache grows as needed, and the metrics are always exported.
        read(CACHE_CAPACITY, Kind::Int, 0);
        read(METRICS, Kind::Boolean, 0);
        let config = OpaConfig {
            url,
            allows_on_error: read(ALLOW_ON_ERROR, Kind::Boolean, 0) == 1,
            cache_size: read(CACHE_SIZE, Kind::Int, 50_000) as usize,
            cache_lifetime_ms: read(CACHE_SECONDS, Kind::Int, 3_600) * 1_000,
            trust_store: text(STORE_PATH).map_or_else(Vec::new, |path| {
                let kind = text(STORE_TYPE).unwrap_or("PKCS12");
                let password = settings.raw(STORE_PASSWORD).or((kind != "PEM").then_some("changeit"));
                let all = [
                    ("ssl.truststore.location", Some(path)),
                    ("ssl.truststore.type", Some(kind)),
                    ("ssl.truststore.password", password),
                ];
                all.into_iter().filter_map(|(key, value)| Some((key, value?.to_owned()))).collect()
            }),
        };
        if errors.is_empty() { Ok(Some(config)) } else { Err(Problems { errors, warnings: Vec::new() }) }
    }
}

fn is_selected(settings: &Settings) -> bool {
    settings.raw("authorizer.class.name").map(java_trim) == Some(CLASS)
}

/// Returns whether [`warning`] is responsible for a key.
pub(super) fn is_key(settings: &Settings, name: &str) -> bool {
    name.starts_with(PREFIX) || (name == "allow.everyone.if.no.acl.found" && is_selected(settings))
}

/// Warns about a key that has no effect, or that opens the cluster.
pub(super) fn warning(settings: &Settings, name: &str) -> Option<Problem> {
    let is_true = settings.raw(name).is_some_and(|value| java_trim(value).eq_ignore_ascii_case("true"));
    let message = if !name.starts_with(PREFIX) {
        is_true.then(|| format!("{name} has no effect: Open Policy Agent makes every decision"))?
    } else if !is_selected(settings) {
        format!("{name} has no effect: authorizer.class.name is not {CLASS}")
    } else if !KEYS.contains(&name) {
        let meant = nearest(name, KEYS.into_iter()).map(|key| format!(": did you mean {key}?"));
        format!("unknown key {name} is ignored{}", meant.unwrap_or_default())
    } else if name == ALLOW_ON_ERROR && is_true {
        format!("{name}=true: while Open Policy Agent does not respond, every client may do everything")
    } else {
        return None;
    };
    Some(settings.problem(name, message))
}
