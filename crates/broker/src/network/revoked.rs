//! Closes the open connections whose client certificate has been revoked.

use std::sync::Arc;

use tracing::info;

use super::transport::Transport;
use super::{ConnectionHandle, Connections};
use crate::request::thread::NetThread;
use crate::security::ListenerSecurity;
use crate::security::revocation::{ClientCertificates, RELOADED};

impl ConnectionHandle {
    /// Keeps the client's certificates. Returns false if they were revoked after the TLS
    /// handshake, in which case the connection must not be served.
    pub(super) fn watch_certificates(
        &self,
        thread: &NetThread,
        listener: Option<&Arc<ListenerSecurity>>,
        stream: &Transport,
    ) -> bool {
        if let (Some(listener), Transport::Tls(stream)) = (listener, stream)
            && let Some(own) = stream.peer_certificates().and_then(|it| ClientCertificates::of(listener, it))
        {
            self.certificates.get_or_init(|| Box::new(own));
        }
        !self.close_if_revoked(thread)
    }

    fn close_if_revoked(&self, thread: &NetThread) -> bool {
        let Some(why) = self.certificates.get().and_then(|it| it.revocation()) else { return false };
        if let Some(suppressed) = thread.services.lines.spend(thread.now_ms()) {
            let (name, address) = (&self.listener_name, self.address);
            info!("[SocketServer listenerName={name}] closing connection from {address}: {why}{suppressed}");
        }
        self.close.notify_one();
        true
    }
}

impl Connections {
    /// Checks the thread's connections after each change of the CRLs.
    pub(super) async fn close_revoked(self: Arc<Self>) {
        loop {
            // Created first, so that a change during the check is not missed.
            let reloaded = RELOADED.notified();
            let has_certificates = |open: &&Arc<ConnectionHandle>| open.certificates.get().is_some();
            let open: Vec<_> = self.open.lock().values().filter(has_certificates).cloned().collect();
            for open in open {
                open.close_if_revoked(&self.thread);
                tokio::task::yield_now().await;
            }
            reloaded.await;
        }
    }
}
