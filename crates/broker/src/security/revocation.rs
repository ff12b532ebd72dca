//! Reloads the CRL files, and finds the open connections whose client certificate they revoke.

use std::sync::Arc;

use ottla_security::tls;
use tokio::sync::Notify;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tracing::{info, warn};

use super::ListenerSecurity;
use crate::lifecycle::clock::wall_ms;

/// Notified when CRLs have changed. It belongs to the process, as the lists do.
pub(crate) static RELOADED: Notify = Notify::const_new();

/// Reloads the CRL files that have changed, on a thread that may block.
pub(crate) async fn reload() {
    let reload = tokio::task::spawn_blocking(|| {
        let report = tls::reload_revocation_lists(wall_ms() / 1_000);
        report.warnings.iter().for_each(|warning| warn!("{warning}"));
        for files in &report.loaded {
            info!("loaded the certificate revocation lists in {files}");
            RELOADED.notify_waiters();
        }
    });
    _ = reload.await;
}

/// The certificates that the client of an open connection has presented.
pub(crate) struct ClientCertificates {
    listener: Arc<ListenerSecurity>,
    presented: Vec<CertificateDer<'static>>,
}

impl ClientCertificates {
    /// Returns `None` if there are none. They are kept even without CRLs, which a dynamic setting may add.
    pub(crate) fn of(
        listener: &Arc<ListenerSecurity>,
        presented: &[CertificateDer<'static>],
    ) -> Option<ClientCertificates> {
        (!presented.is_empty())
            .then(|| ClientCertificates { listener: listener.clone(), presented: presented.to_vec() })
    }

    /// Returns the reason if one of them is revoked now.
    pub(crate) fn revocation(&self) -> Option<String> {
        self.listener.current.load().tls.as_ref()?.revocation_of(&self.presented)
    }
}
