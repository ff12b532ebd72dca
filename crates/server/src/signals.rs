//! Handles SIGTERM and SIGINT from the start, so that a node can be stopped while it still waits for the
//! quorum.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tracing::{info, warn};

/// A signal handler that runs on its own thread.
pub(crate) struct Signals {
    flag: Arc<AtomicBool>,
    received: watch::Receiver<bool>,
}

impl Signals {
    /// Installs the handler. After this call, the signals request a shutdown instead of terminating the
    /// process. A daemon ignores SIGHUP, as Apache Kafka's does.
    pub(crate) fn listen(is_daemon: bool) -> Signals {
        let flag = Arc::new(AtomicBool::new(false));
        let (sender, received) = watch::channel(false);
        let (ready, listening) = std::sync::mpsc::channel::<()>();
        let set = flag.clone();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let wait = async {
                let (mut term, mut interrupt) =
                    (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
                let _hangup = is_daemon.then(|| signal(SignalKind::hangup())).transpose()?;
                drop(ready);
                tokio::select! {
                    _ = term.recv() => info!("SIGTERM: stopping"),
                    _ = interrupt.recv() => info!("SIGINT: stopping"),
                }
                set.store(true, Ordering::SeqCst);
                sender.send_replace(true);
                std::io::Result::Ok(())
            };
            if let Err(error) = runtime.and_then(|runtime| runtime.block_on(wait)) {
                warn!("cannot listen for signals: {error}");
            }
        };
        match std::thread::Builder::new().name("signals".into()).spawn(run) {
            // The thread drops the sender when the handlers are installed, or when that has failed.
            Ok(_) => drop(listening.recv()),
            Err(error) => warn!("cannot listen for signals: {error}"),
        }
        Signals { flag, received }
    }

    /// Returns a flag that is set when a signal arrives.
    pub(crate) fn flag(&self) -> Arc<AtomicBool> {
        self.flag.clone()
    }

    /// Waits for a signal.
    pub(crate) async fn received(&mut self) {
        if self.received.wait_for(|received| *received).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
