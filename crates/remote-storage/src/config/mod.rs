//! The configuration, from `ottla.tiered.*` and the keys of Aiven's plug-in.

pub(crate) mod backend;
pub(crate) mod properties;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use self::backend::{Backend, Target};
use self::properties::{PluginKeys, non_empty};
use ottla_base::sort::StableSort;

use crate::format::crypto::{self, KeyRing};
use crate::format::custom::Field;
use crate::format::keys::is_valid_key;
use crate::{ConfigError, Error, Store};

pub(crate) const URL_KEY: &str = "ottla.tiered.url";
const CACHE_KEY: &str = "ottla.tiered.cache.bytes";
const CLASS_KEY: &str = "remote.log.storage.manager.class.name";
const PLUGIN_CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const MIN_CACHE_BYTES: usize = 1 << 20;
const MAX_INT: i64 = i32::MAX as i64;

/// The store, and the form of new objects. `Debug` shows only the location.
#[derive(Clone)]
pub struct StorageConfig {
    pub(crate) backend: Backend,
    /// The URL of the bucket, with a trailing slash.
    pub(crate) bucket_url: String,
    pub(crate) prefix: String,
    mask_prefix: bool,
    pub(crate) chunk_size: usize,
    pub(crate) part_size: usize,
    pub(crate) compression: bool,
    pub(crate) compression_heuristic: bool,
    pub(crate) key_ring: Arc<KeyRing>,
    pub(crate) custom_fields: Vec<Field>,
    pub(crate) upload_bytes_per_second: Option<usize>,
    pub(crate) cache_bytes: usize,
    pub(crate) max_read_ahead: Option<usize>,
    pub(crate) call_timeout: Option<Duration>,
    pub(crate) attempt_timeout: Option<Duration>,
}

impl StorageConfig {
    /// Reads a broker's `ottla.tiered.*`, `remote.log.storage.manager.*` and `rsm.config.*` keys. It reads the
    /// key files that they name, but does no network I/O.
    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<StorageConfig, ConfigError> {
        if non_empty(properties, CLASS_KEY).is_some_and(|class| class != PLUGIN_CLASS) {
            let reason = format!(
                "Java plug-ins cannot be loaded; use {PLUGIN_CLASS}, which is built in, or {URL_KEY}"
            );
            return Err(ConfigError::new(CLASS_KEY, reason));
        }
        let mut keys = PluginKeys::new(properties);
        let target = backend::read(non_empty(properties, URL_KEY), &mut keys)?;
        StorageConfig::read(properties, keys, target)
    }

    /// Like [`from_properties`](Self::from_properties), with the caller's store. `bucket_url` names it in
    /// messages. The S3 keys for timeouts and the part size apply.
    pub fn with_store(
        store: Arc<dyn Store>,
        bucket_url: &str,
        properties: &BTreeMap<String, String>,
    ) -> Result<StorageConfig, ConfigError> {
        let mut keys = PluginKeys::new(properties);
        let part_size = keys.number(backend::S3_PART_SIZE, 1..=MAX_INT)?;
        let target = Target {
            backend: Backend::Custom(store),
            bucket_url: bucket_url.into(),
            prefix: None,
            part_size,
        };
        StorageConfig::read(properties, keys, target)
    }

    /// Checks the credentials and the trust store that the keys and the environment select. It reads files, but does no
    /// network I/O.
    pub fn check_credentials(&self) -> Result<(), Error> {
        match &self.backend {
            Backend::Cloud(cloud) => crate::store::cloud::check_locally(cloud),
            Backend::Folder { .. } | Backend::Custom(_) => Ok(()),
        }
    }

    /// Returns the URL of the bucket and the prefix, such as `s3://bucket/prefix/`. It contains no secret.
    pub fn location(&self) -> String {
        format!("{}{}", self.bucket_url, self.masked(&self.prefix))
    }

    /// Returns an object's key as messages may show it.
    pub(crate) fn masked(&self, key: &str) -> String {
        match key.strip_prefix(&self.prefix) {
            Some(rest) if self.mask_prefix => format!("<prefix>/{rest}"),
            _ => key.to_owned(),
        }
    }

    fn read(
        properties: &BTreeMap<String, String>,
        mut keys: PluginKeys<'_>,
        target: Target,
    ) -> Result<StorageConfig, ConfigError> {
        if keys.text("segment.format").is_some_and(|format| !format.eq_ignore_ascii_case("kafka")) {
            return Err(keys.error("segment.format", "must be kafka; Iceberg tables are not supported"));
        }
        let prefix = backend::merge(&mut keys, "key.prefix", target.prefix.as_deref())?.unwrap_or_default();
        if !is_valid_key(&format!("{prefix}x")) {
            return Err(keys.error("key.prefix", backend::INVALID_PREFIX));
        }
        let mut timeout =
            |key| Ok(keys.number(key, 1..=i64::MAX)?.map(|ms| Duration::from_millis(ms as u64)));
        let config = StorageConfig {
            call_timeout: timeout("storage.s3.api.call.timeout")?,
            attempt_timeout: timeout("storage.s3.api.call.attempt.timeout")?,
            backend: target.backend,
            bucket_url: format!("{}/", target.bucket_url.strip_suffix('/').unwrap_or(&target.bucket_url)),
            prefix,
            mask_prefix: keys.flag("key.prefix.mask")?.unwrap_or(false),
            chunk_size: keys.number("chunk.size", 1..=MAX_INT / 2)?.unwrap_or(4 << 20),
            part_size: target.part_size.unwrap_or(8 << 20),
            compression: keys.flag("compression.enabled")?.unwrap_or(false),
            compression_heuristic: keys.flag("compression.heuristic.enabled")?.unwrap_or(false),
            key_ring: Arc::new(read_key_ring(&mut keys)?),
            custom_fields: read_custom_fields(&mut keys)?,
            upload_bytes_per_second: keys.number("upload.rate.limit.bytes.per.second", 1..=MAX_INT)?,
            cache_bytes: read_cache_bytes(properties, &mut keys)?,
            max_read_ahead: keys.number("fetch.chunk.cache.prefetch.max.size", 0..=MAX_INT)?,
        };
        if config.compression_heuristic && !config.compression {
            return Err(keys.error("compression.enabled", "must be true if compression.heuristic.enabled is"));
        }
        keys.finish()?;
        Ok(config)
    }
}

impl fmt::Debug for StorageConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageConfig").field("location", &self.location()).finish_non_exhaustive()
    }
}

fn read_cache_bytes(
    properties: &BTreeMap<String, String>,
    keys: &mut PluginKeys<'_>,
) -> Result<usize, ConfigError> {
    if let Some(text) = non_empty(properties, CACHE_KEY) {
        let bytes = text.parse().ok().filter(|bytes| *bytes >= MIN_CACHE_BYTES);
        return bytes
            .ok_or_else(|| ConfigError::new(CACHE_KEY, format!("must be at least {MIN_CACHE_BYTES}")));
    }
    // The size of a disk cache is no measure of the available memory.
    let in_memory =
        keys.text("fetch.chunk.cache.class").is_some_and(|class| class.ends_with("MemoryChunkCache"));
    let size = keys.number("fetch.chunk.cache.size", -1..=i64::MAX)?.filter(|_| in_memory);
    Ok(size.unwrap_or(256 << 20).max(MIN_CACHE_BYTES))
}

fn read_custom_fields(keys: &mut PluginKeys<'_>) -> Result<Vec<Field>, ConfigError> {
    const KEY: &str = "custom.metadata.fields.include";
    let fields: Option<Vec<Field>> = keys.list(KEY).into_iter().map(Field::from_name).collect();
    let mut fields =
        fields.ok_or_else(|| keys.error(KEY, "may list only REMOTE_SIZE, OBJECT_PREFIX and OBJECT_KEY"))?;
    fields.stable_sort();
    fields.dedup();
    Ok(fields)
}

/// Reads the key pairs. They decrypt old segments even if new ones are no longer encrypted.
fn read_key_ring(keys: &mut PluginKeys<'_>) -> Result<KeyRing, ConfigError> {
    const ACTIVE: &str = "encryption.key.pair.id";
    let mut ring = KeyRing::default();
    for id in keys.list("encryption.key.pairs") {
        if id.contains(':') {
            return Err(keys.error("encryption.key.pairs", "an id must not contain a colon"));
        }
        let [public_key, private_key] =
            ["public", "private"].map(|half| format!("encryption.key.pairs.{id}.{half}.key.file"));
        let public = crypto::parse_public_key(&read_file(keys, &public_key)?).ok_or_else(|| {
            keys.error(&public_key, "must name a PEM file with an RSA public key of at least 1,296 bits")
        })?;
        let private = crypto::parse_private_key(&read_file(keys, &private_key)?).ok_or_else(|| {
            keys.error(&private_key, "must name a PEM file with an unencrypted PKCS#8 RSA key")
        })?;
        if !private.matches(&public) {
            return Err(
                keys.error(&private_key, "does not match the public key, so uploads could not be decrypted")
            );
        }
        ring.pairs.insert(id.to_owned(), private);
    }
    keys.ignore("encryption.key.pairs.");
    let active = keys.text(ACTIVE).filter(|id| ring.pairs.contains_key(*id));
    if keys.flag("encryption.enabled")? == Some(true) {
        ring.active =
            Some(active.ok_or_else(|| keys.error(ACTIVE, "must be one of encryption.key.pairs"))?.into());
    }
    Ok(ring)
}

fn read_file(keys: &mut PluginKeys<'_>, key: &str) -> Result<String, ConfigError> {
    std::fs::read_to_string(keys.required(key)?)
        .map_err(|error| keys.error(key, format!("failed to read the file: {error}")))
}
