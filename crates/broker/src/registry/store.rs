//! SKELETON: the agreed interface of this node's copy of the registry. Its owner keeps the signatures of the methods.
#![allow(clippy::todo, unused_variables, dead_code)]

use std::sync::Arc;

use ottla_registry::{Authorizer, Registry, Request, Response};

/// This node's copy of the registry. Every broker has one as `Services::schemas`. It starts nothing before its first use.
#[derive(Default)]
pub(crate) struct SchemaStore(());

impl SchemaStore {
    /// Starts loading the topic, if that has not happened.
    pub(crate) fn start(self: &Arc<Self>) {
        todo!()
    }

    /// Serves a request within a deadline, linearizably. It may be called on any tokio runtime, and does its CPU work elsewhere.
    pub(crate) async fn execute(
        self: &Arc<Self>,
        request: Request,
        authorizer: Arc<dyn Authorizer + Send + Sync>,
    ) -> Response {
        todo!()
    }

    /// Waits until this copy has every write that was acknowledged before the call, and then runs `read` on a worker thread.
    /// Returns the result with the generation that it saw, or why the registry is unavailable. It may be called on a network thread.
    pub(crate) async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<(T, u64), String> {
        todo!()
    }

    /// A number that grows whenever this copy changes or becomes invalid. It is one atomic load.
    pub(crate) fn generation(&self) -> u64 {
        todo!()
    }
}
