//! The configuration of a test cluster.

use crate::{Cluster, Error};

/// A builder for a [`Cluster`].
///
/// The default is one node with `ottla.disk.sync=false`, `ottla.audit.enable=false` and `num.network.threads=1`.
/// Internal and auto-created topics get up to three replicas, and `group.initial.rebalance.delay.ms` is 0.
/// [`Builder::property`] overrides any of these.
#[derive(Debug, Clone)]
pub struct Builder {
    pub(crate) nodes: u16,
    pub(crate) properties: Vec<(String, String)>,
    pub(crate) has_schema_registry: bool,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder { nodes: 1, properties: Vec::new(), has_schema_registry: false }
            // Test data does not need to survive a power loss.
            .property("ottla.disk.sync", false)
            // A test that lists the topics must find only its own.
            .property("ottla.audit.enable", false)
            // A test has few clients and often runs in parallel with others, so one network thread is enough.
            .property("num.network.threads", 1)
    }
}

impl Builder {
    /// Sets the number of nodes (default 1). Each is both broker and controller, and their ids start at 1.
    #[must_use]
    pub fn nodes(mut self, count: u16) -> Builder {
        self.nodes = count;
        self
    }

    /// Sets a `server.properties` entry on every node. The last value for a key wins.
    #[must_use]
    pub fn property(mut self, key: &str, value: impl ToString) -> Builder {
        self.properties.push((key.to_owned(), value.to_string()));
        self
    }

    /// Makes every node serve the schema registry, at [`Cluster::schema_registry_url`].
    #[cfg(feature = "schema-registry")]
    #[must_use]
    pub fn schema_registry(mut self) -> Builder {
        self.has_schema_registry = true;
        self
    }

    /// Starts the cluster and blocks until every node is ready for clients.
    ///
    /// # Errors
    /// [`Error::Setup`] if a property is invalid or the number of nodes is 0; [`Error::Start`] or
    /// [`Error::NotReady`] if a node fails to start.
    pub fn start(self) -> Result<Cluster, Error> {
        Cluster::build(self)
    }
}
