//! Reloads key stores while a node runs, after a dynamic reconfiguration or a change to their files. New connections use the
//! new stores. A store that fails validation is not used, and the previous one stays.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_security::stores::StoreFileVersions;
use tracing::info;

use super::connections;
use super::dynamic::DynamicConfig;
use crate::alarms::Alarms;
use crate::security::{ConfigLevels, ListenerSecurity, key_stores, revocation};

/// How often the files are checked for changes.
const PERIOD: Duration = Duration::from_secs(5);
/// After this many periods a failed reload is tried again: a certificate may have become valid, or a file readable.
const RETRY_PERIODS: u32 = 12;

type Listeners = [Arc<ListenerSecurity>];

/// Reloads the stores of the listeners and of connections to other nodes. Returns whether all of them were accepted.
pub(crate) fn renew(config: &DynamicConfig, secured: &Listeners, alarms: &Alarms) -> bool {
    let now = config.stored();
    let failures = secured.iter().filter(|listener| !listener.renew(config, alarms)).count();
    config.outbound().renew(&now.config, &now.unapplied) && failures == 0
}

fn written(config: &NodeConfig, secured: &Listeners) -> Vec<StoreFileVersions> {
    let own = secured.iter().map(|security| (security.listener.name.as_str(), security.listener.protocol));
    own.chain(connections::listeners(config))
        .filter_map(|listener| key_stores::written(config, listener))
        .collect()
}

/// Reloads the stores once their files have changed and then stayed the same for one period. CRLs are reloaded at
/// once, even if the stores cannot be. A listener that lacks its stored settings tries to load them in every period.
pub(crate) async fn watch(config: &DynamicConfig, secured: Vec<Arc<ListenerSecurity>>, alarms: &Alarms) {
    let mut used = written(&config.current(), &secured);
    let mut seen = used.clone();
    let mut retry_in = None;
    while !used.is_empty() || !secured.is_empty() {
        tokio::time::sleep(PERIOD).await;
        revocation::reload().await;
        for listener in secured.iter().filter(|listener| listener.has_alarm()) {
            config.retry();
            listener.renew(config, alarms);
        }
        let now = written(&config.current(), &secured);
        retry_in = retry_in.map(|periods: u32| periods.saturating_sub(1));
        if now == seen && (now != used || retry_in == Some(0)) {
            let is_renewed = renew(config, &secured, alarms);
            if is_renewed {
                info!("key stores have changed and were reloaded");
            }
            retry_in = (!is_renewed).then_some(RETRY_PERIODS);
            used.clone_from(&now);
        }
        seen = now;
    }
}
