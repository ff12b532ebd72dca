//! Locates and opens the store for the commands that access it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use ottla_cli::config_file;
use ottla_client::Cluster;
use ottla_remote_storage::{Error, RemoteStorage, StorageConfig};
use uuid::Uuid;

use super::TierError;
use super::status::describe_broker;

/// A store, as the cluster's brokers see it.
pub(super) struct Store {
    pub storage: RemoteStorage,
    pub location: String,
    /// The temporary folder of a writable store.
    pub scratch: Option<PathBuf>,
}

impl Store {
    /// Opens the store of a broker's configuration file, or else that of the brokers.
    pub(super) async fn open(
        cluster: &Cluster,
        file: Option<&Path>,
        is_writable: bool,
    ) -> Result<Store, TierError> {
        let properties = match file {
            Some(file) => store_of_file(file)?,
            None => store_of_brokers(cluster).await?,
        };
        let config = StorageConfig::from_properties(&properties).map_err(TierError::new)?;
        let location = config.location();
        let scratch =
            is_writable.then(|| std::env::temp_dir().join(format!("ottla-tier-{}", Uuid::new_v4())));
        let storage = RemoteStorage::open(
            config,
            &cluster.cluster_id(),
            scratch.clone(),
            tokio::runtime::Handle::current(),
        )
        .map_err(TierError::new)?;
        if let Some(dir) = &scratch {
            // Decrypted records pass through it.
            std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700).create(dir).map_err(
                |error| {
                    TierError::new(format!(
                        "failed to create {}: {error}; set TMPDIR to another folder",
                        dir.display()
                    ))
                },
            )?;
        }
        Ok(Store { storage, location, scratch })
    }

    /// Returns a function that adds the failed action to an error of the store.
    pub(super) fn failed(&self, action: &str) -> impl Fn(Error) -> TierError {
        move |error| TierError::new(format!("failed to {action} {}: {error}", self.location))
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Some(dir) = &self.scratch {
            let _ = fs::remove_dir_all(dir);
        }
    }
}

fn store_of_file(file: &Path) -> Result<BTreeMap<String, String>, TierError> {
    let tiered = config_file::load_config(file, &[]).map_err(TierError::new)?.config.tiered();
    tiered.map(|tiered| tiered.properties).ok_or_else(|| {
        TierError::new(format!("{} does not configure a broker with tiered storage", file.display()))
    })
}

/// Returns a broker's store URL, unless hidden keys take part in locating or reading the store. Without the hidden
/// endpoint, for example, the requests would go to another service.
async fn store_of_brokers(cluster: &Cluster) -> Result<BTreeMap<String, String>, TierError> {
    const URL: &str = "ottla.tiered.url";
    let mut why = "no broker has tiered storage on".to_owned();
    for node in cluster.nodes().iter().filter(|node| !node.fenced) {
        let entries = match describe_broker(cluster, node.id, None).await {
            Ok(entries) => entries,
            Err(error) => {
                why = format!("broker {}: {error}", node.id);
                continue;
            }
        };
        let value = |name: &str| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
        if value("remote.log.storage.system.enable") != Some("true") {
            continue;
        }
        let prefix = value("remote.log.storage.manager.impl.prefix").unwrap_or("rsm.config.");
        let has_hidden_keys = entries
            .iter()
            .filter_map(|entry| entry.name.strip_prefix(prefix))
            .any(|name| ["storage.", "encryption.", "key."].iter().any(|group| name.starts_with(group)));
        match value(URL) {
            Some(url) if !has_hidden_keys => return Ok([(URL.to_owned(), url.to_owned())].into()),
            _ => why = format!("brokers do not disclose their {prefix}* settings"),
        }
    }
    Err(TierError::new(format!(
        "cannot locate the store: {why}\n    next: add --config with a broker's server.properties"
    )))
}
