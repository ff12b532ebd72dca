//! The settings of Strimzi's quota plug-in (`client.quota.callback.static.*`), as in its versions 0.3 and 0.4.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{PluginClient, Reader, keys_under};
use crate::duration::iso_nanos;
use crate::node::NodeConfig;
use crate::problem::{Problem, Problems};
use crate::settings::Settings;
use crate::suggest::nearest;

const CLASS: &str = "io.strimzi.kafka.quotas.StaticQuotaCallback";
const CALLBACK: &str = "client.quota.callback.class";

pub(super) const PREFIX: &str = "client.quota.callback.static.";
pub(super) const CLIENT_PREFIX: &str = "client.quota.callback.static.kafka.admin.";

const PRODUCE: &str = "client.quota.callback.static.produce";
const FETCH: &str = "client.quota.callback.static.fetch";
const REQUEST: &str = "client.quota.callback.static.request";
const EXCLUDED: &str = "client.quota.callback.static.excluded.principal.name.list";
const INTERVAL: &str = "client.quota.callback.static.storage.check-interval";
const BYTES: &str = "client.quota.callback.static.storage.per.volume.limit.min.available.bytes";
const RATIO: &str = "client.quota.callback.static.storage.per.volume.limit.min.available.ratio";
const FALLBACK: &str = "client.quota.callback.static.throttle.factor.fallback";
const VALIDITY: &str = "client.quota.callback.static.throttle.factor.validity.duration";
const CLIENT_ID: &str = "client.quota.callback.static.kafka.clientIdPrefix";
const BOOTSTRAP: &str = "client.quota.callback.static.kafka.admin.bootstrap.servers";

const KEYS: [&str; 11] =
    [PRODUCE, FETCH, REQUEST, EXCLUDED, INTERVAL, BYTES, RATIO, FALLBACK, VALIDITY, CLIENT_ID, BOOTSTRAP];

/// The settings of Strimzi's quota plug-in. Each quota is a total for all clients of one broker; `None` is unlimited.
#[derive(Debug, Clone, PartialEq)]
pub struct StaticQuotaConfig {
    /// Produced bytes per second.
    pub produce: Option<f64>,
    /// Fetched bytes per second.
    pub fetch: Option<f64>,
    /// Request time, as a percentage of one thread.
    pub request: Option<f64>,
    /// The names of the principals that neither the quotas nor the storage limit apply to.
    pub excluded: BTreeSet<String>,
    /// The storage check, if it is on and the node is a broker.
    pub storage: Option<StorageCheck>,
}

/// The check of all volumes in the cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct StorageCheck {
    /// The free space at or below which a volume stops producers.
    pub limit: VolumeLimit,
    /// The time between two checks.
    pub interval: Duration,
    /// How long the result of a check applies.
    pub validity: Duration,
    /// The factor for the produce quota while there is no valid result; 0 stops producers.
    pub fallback_factor: f64,
    /// The admin client's settings.
    pub admin: PluginClient,
}

/// A least amount of free space.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum VolumeLimit {
    /// In bytes.
    Bytes(u64),
    /// As a share of the volume, from 0 to 1.
    Ratio(f64),
}

impl NodeConfig {
    /// Returns the settings of Strimzi's quota plug-in, or `None` if `client.quota.callback.class` is not set.
    ///
    /// # Errors
    /// Another class, or every invalid value and unknown key. [`Loaded::unserved`](crate::Loaded::unserved) has them too.
    pub fn static_quotas(&self) -> Result<Option<StaticQuotaConfig>, Problems> {
        let mut reader = Reader::new(&self.settings);
        match reader.text(CALLBACK) {
            None | Some("") => return Ok(None),
            Some(CLASS) => unknown_keys(&mut reader),
            Some(class) => reader.errors.push(other_class(&self.settings, class)),
        }
        // Like the plug-in, grant at least 1 per second. Its own default is the largest double.
        let [produce, fetch, request] = [PRODUCE, FETCH, REQUEST].map(|key| {
            let limit = reader.double(key, "a number that is not negative", 0.0..=f64::INFINITY);
            limit.filter(|limit| *limit < f64::MAX).map(|limit| limit.max(1.0))
        });
        let excluded = reader.parsed(EXCLUDED, "a list such as User:alice;User:bob", principal_names);
        let storage = storage_check(&mut reader, self.node_id).filter(|_| self.roles.broker);
        reader.finish(StaticQuotaConfig {
            produce,
            fetch,
            request,
            excluded: excluded.unwrap_or_default(),
            storage,
        })
    }
}

fn other_class(settings: &Settings, class: &str) -> Problem {
    let class = if settings.is_hidden(CALLBACK) { "[hidden]" } else { class };
    let message = format!(
        "{CALLBACK}={class} requires a Java class, which cannot run here, so its quotas would not be enforced; only \
         {CLASS} is built in"
    );
    settings
        .problem(CALLBACK, message)
        .next(format!("set the quotas with kafka-configs.sh, and remove {CALLBACK}"))
}

/// An ignored key could be a limit that is then not enforced.
fn unknown_keys(reader: &mut Reader<'_>) {
    let settings = reader.settings;
    for key in
        keys_under(settings, PREFIX).filter(|key| !key.starts_with(CLIENT_PREFIX) && !KEYS.contains(key))
    {
        let next = match (&key[PREFIX.len()..], nearest(key, KEYS.into_iter())) {
            ("storage.soft" | "storage.hard", _) => format!("set {BYTES}, which replaced it in version 0.3"),
            (_, Some(meant)) => format!("write {meant}=..."),
            (_, None) => format!("remove {key}"),
        };
        reader.errors.push(settings.problem(key, format!("{key} is not an option of {CLASS}")).next(next));
    }
}

/// Parses `User:a;User:b`, or the comma-separated bare names of version 0.3.0.
fn principal_names(text: &str) -> Option<BTreeSet<String>> {
    let entries = |separator| text.split(separator).map(str::trim).filter(|entry| !entry.is_empty());
    if !text.contains(';') && !text.contains("User:") {
        return Some(entries(',').map(str::to_owned).collect());
    }
    let is_one_name = |name: &&str| !name.is_empty() && !name.contains("User:");
    entries(';').map(|entry| entry.strip_prefix("User:").filter(is_one_name).map(str::to_owned)).collect()
}

fn storage_check(reader: &mut Reader<'_>, node_id: i32) -> Option<StorageCheck> {
    let bytes = reader.integer(BYTES, 0..=i64::MAX).map(|bytes| VolumeLimit::Bytes(bytes.unsigned_abs()));
    let [ratio, fallback] =
        [RATIO, FALLBACK].map(|key| reader.double(key, "a number from 0 to 1", 0.0..=1.0));
    let seconds = reader.integer(INTERVAL, 0..=i32::MAX.into()).unwrap_or(60).unsigned_abs();
    let validity = reader.parsed(VALIDITY, "an ISO 8601 duration such as PT5M", |text| {
        u64::try_from(iso_nanos(text)?.div_euclid(1_000_000)).ok().map(Duration::from_millis)
    });
    let mut admin = reader.client(CLIENT_PREFIX, &[]);
    if bytes.is_some() && ratio.is_some() {
        reader.fail(RATIO, format_args!("and {BYTES} are both set; remove one of them"));
    }
    let limit = bytes.or(ratio.map(VolumeLimit::Ratio)).filter(|_| seconds > 0)?;
    if reader.text(BOOTSTRAP).is_none() {
        reader.fail(BOOTSTRAP, "must be set, because the storage check connects to every broker");
    }
    admin.set_default("client.id", &format!("{}-{node_id}", reader.text(CLIENT_ID).unwrap_or("__strimzi")));
    // A broker that does not respond must not hold back the results of the others for long.
    let timeout_ms = (seconds.clamp(5, 30) * 1_000).to_string();
    admin.set_default("request.timeout.ms", &timeout_ms);
    admin.set_default("default.api.timeout.ms", &timeout_ms);
    Some(StorageCheck {
        limit,
        interval: Duration::from_secs(seconds),
        validity: validity.unwrap_or(Duration::from_secs(300)),
        fallback_factor: fallback.unwrap_or(1.0),
        admin,
    })
}

pub(super) fn warnings(settings: &Settings) -> Vec<Problem> {
    let is_off = Reader::new(settings).text(CALLBACK).is_none_or(str::is_empty);
    let warning = keys_under(settings, PREFIX).next().filter(|_| is_off).map(|key| {
        let message = format!("the keys {PREFIX}* have no effect, because {CALLBACK} is not set");
        settings.problem(key, message).next(format!("write {CALLBACK}={CLASS}"))
    });
    warning.into_iter().collect()
}
