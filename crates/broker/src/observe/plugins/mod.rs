//! The background work of the built-in plug-ins: Cruise Control's metrics reporter, and the storage check of Strimzi's
//! quota plug-in. Nothing runs for a plug-in that is off.
//!
//! Like the originals, each is an ordinary client of the cluster with its own address and credentials. The client has a
//! thread of its own, because it reads key stores, resolves names and compresses records. That thread does not hold the
//! node's components, and a shutdown does not wait for it.

mod cruise_control;
mod metrics_topic;
mod storage_check;

use std::sync::Arc;

use ottla_config::NodeConfig;
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use crate::lifecycle::supervise::{self, Supervised};
use crate::security::provided::hide_provided;
use crate::services::Services;

impl Services {
    /// Starts the plug-ins that are configured. Call it on the main loop, once the broker has joined the cluster.
    pub(crate) fn start_plugins(self: &Arc<Self>) {
        // `metric.reporters` may be a dynamic value, which the validation at startup has not seen.
        match self.config.current().cruise_control() {
            Ok(Some(config)) => cruise_control::start(self, config),
            Ok(None) => {}
            Err(problems) => error!("failed to start Cruise Control's metrics reporter: {problems}"),
        }
        if let Some(check) = self.config.file().static_quotas().ok().flatten().and_then(|it| it.storage) {
            let work = storage_check::run(check, self.quotas.clone(), self.config.current());
            self.start_client("storage-check", work);
        }
    }

    /// Runs `work` on a new thread, until the main loop drops its tasks.
    fn start_client(&self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        let (mut running, stop) = oneshot::channel::<()>();
        let supervised = Supervised::new(&self.lifecycle, name);
        let started =
            tokio::runtime::Builder::new_current_thread().enable_all().build().and_then(|runtime| {
                std::thread::Builder::new().name(name.into()).spawn(move || {
                    let _supervised = supervised;
                    runtime.block_on(async {
                        tokio::select! {
                            _ = stop => {}
                            () = work => {}
                        }
                    });
                    // A DNS lookup cannot be interrupted.
                    runtime.shutdown_background();
                })
            });
        match started {
            Ok(_) => supervise::spawn(&self.lifecycle, name, async move { running.closed().await }),
            Err(error) => self.lifecycle.fail(&format!("failed to start the thread {name}: {error}")),
        }
    }
}

/// Logs the failures of a periodic action without repeating itself, and then its recovery.
struct FailureLog {
    config: Arc<NodeConfig>,
    action: String,
    consequence: &'static str,
    last: Option<String>,
}

impl FailureLog {
    fn new(config: Arc<NodeConfig>, action: String, consequence: &'static str) -> FailureLog {
        FailureLog { config, action, consequence, last: None }
    }

    fn record(&mut self, failure: Option<String>) {
        let FailureLog { config, action, consequence, last } = self;
        match &failure {
            _ if failure == *last => {}
            Some(why) => {
                warn!("{}; {consequence}", hide_provided(config, format_args!("failed to {action}: {why}")))
            }
            None => info!("{}", hide_provided(config, format_args!("can {action} again"))),
        }
        *last = failure;
    }
}
