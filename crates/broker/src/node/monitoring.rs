//! The node's restart checks and histograms.

use super::Node;
use crate::metrics::HistogramSample;
use crate::observe::RestartCheck;

impl Node {
    /// Checks that the node is ready, and that each of its replicas has been in the ISR since it started. A replica that
    /// falls behind later does not fail the check. Contacts no other node.
    #[must_use]
    pub fn in_sync(&self) -> RestartCheck {
        self.services.in_sync()
    }

    /// Checks that stopping the node now takes no partition below `min.insync.replicas`, and leaves the metadata quorum
    /// a majority. On a voter, this takes up to four seconds and needs a tokio runtime with timers.
    ///
    /// The result reserves nothing: two nodes that pass at the same time may not be able to stop together.
    pub fn ok_to_stop(&self) -> impl Future<Output = RestartCheck> + Send + use<> {
        let services = self.services.clone();
        async move { services.ok_to_stop().await }
    }

    /// Calls `sink` with every latency histogram of this node. The histograms of a family are consecutive.
    pub fn histograms(&self, sink: &mut dyn FnMut(HistogramSample<'_>)) {
        self.services.histograms(sink);
    }
}
