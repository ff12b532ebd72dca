//! Reads `--source-config`, and connects to a mirror's source.

use std::path::Path;
use std::time::Duration;

use ottla_admin::capture::TopicFilter;
use ottla_admin::mirrors::{ALLOWED_LOCATIONS, NewMirror};
use ottla_client::{Cluster, ClusterError, Properties};
use ottla_security::stores::{KeyStore, TrustStore};
use tokio::time::timeout;

use super::{Context, SourceConfig};

/// How long `create` tries to reach the source.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

impl SourceConfig {
    fn read(&self) -> Result<Properties, String> {
        ottla_cli::runtime::properties(self.source_config.as_deref())
            .map_err(|stop| stop.err.replace("--command-config", "--source-config"))
    }

    /// Returns the properties with the content of the stores that are on this machine, instead of their paths.
    pub(super) fn for_brokers(&self) -> Result<Properties, String> {
        let given = self.read()?;
        let (get, mut changes) = (|key: &str| given.get(key).map(str::to_owned), Vec::new());
        for (key, is_trust) in [("ssl.truststore.location", true), ("ssl.keystore.location", false)] {
            let Some(path) = given.get(key).filter(|path| !path.is_empty()) else { continue };
            if Path::new(path).exists() {
                let inlined = if is_trust { TrustStore::inlined(&get) } else { KeyStore::inlined(&get) };
                changes.extend(inlined.map_err(|error| error.to_string())?);
            } else {
                eprintln!(
                    "warning: {path} is not on this machine, so the brokers must have it, and list it in {ALLOWED_LOCATIONS}"
                );
            }
        }
        let mut properties = Properties::new();
        let kept = given.iter().filter(|(key, _)| changes.iter().all(|(changed, _)| changed != key));
        kept.chain(changes.iter().filter_map(|(key, value)| Some((*key, value.as_deref()?))))
            .for_each(|(key, value)| properties.set(key, value));
        Ok(properties)
    }
}

/// Connects to the source. The brokers may reach a source that this machine cannot, so a failure is only a warning.
pub(super) async fn probe(mirror: &NewMirror) -> Result<Option<Cluster>, String> {
    let why = match timeout(PROBE_TIMEOUT, Cluster::connect(&mirror.source, &mirror.properties)).await {
        Ok(Ok(cluster)) => {
            return check_patterns(mirror, &cluster).await.map(|()| Some(cluster));
        }
        Ok(Err(error @ ClusterError::BadBootstrap(_))) => {
            return Err(format!("{error}\n    next: --source takes HOST:PORT"));
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it does not respond".to_owned(),
    };
    eprintln!(
        "warning: failed to reach the source from here: {}; the brokers will try",
        ottla_cli::stdio::without_controls(&why)
    );
    Ok(None)
}

/// Warns about a pattern that may be mistyped. It is not an error, because its topics may be created later.
async fn check_patterns(mirror: &NewMirror, source: &Cluster) -> Result<(), String> {
    let filter = TopicFilter::new(mirror.topics.as_deref(), mirror.exclude.as_deref())?;
    if let Ok(Ok(metadata)) = timeout(PROBE_TIMEOUT, source.metadata(None)).await {
        for pattern in filter.unmatched(metadata.topics.iter().filter_map(|topic| topic.name.as_ref())) {
            eprintln!(
                "warning: no topic of the source matches {}",
                ottla_cli::stdio::without_controls(pattern)
            );
        }
    }
    Ok(())
}

pub(super) async fn connect(address: &str, properties: &Properties) -> Result<Cluster, String> {
    Cluster::connect(address, properties).await.map_err(|error| {
        format!("failed to reach the source {address}: {error}\n    next: give its address with --source, and credentials with --source-config")
    })
}

impl Context {
    /// Connects to `address`, or else to the mirror's source. The mirror's own credentials cannot be read.
    pub(super) async fn source(
        &self,
        name: &str,
        address: Option<String>,
        config: &SourceConfig,
    ) -> Result<(String, Cluster), String> {
        let address = match address {
            Some(address) => address,
            None => self.admin.describe_mirror(name).await?.source,
        };
        let cluster = connect(&address, &config.read()?).await?;
        Ok((address, cluster))
    }
}
