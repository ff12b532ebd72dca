//! The thread of a server.

use std::io;
use std::thread::JoinHandle;

use tokio::runtime::Runtime;
use tokio::sync::oneshot;

/// A thread that runs a server. Dropping it stops the server, closes its connections and joins the thread.
#[derive(Debug)]
pub struct ServerThread(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl ServerThread {
    /// Runs `server` on a new thread.
    ///
    /// # Errors
    /// The thread cannot be created.
    pub fn spawn(
        name: &str,
        runtime: Runtime,
        server: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<ServerThread> {
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new().name(name.into()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = server => {}
                    _ = stopped => {}
                }
            });
            // Does not wait for blocking work, such as a DNS lookup.
            runtime.shutdown_background();
        })?;
        Ok(ServerThread(Some((stop, thread))))
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // The panic hook has reported a panic.
            let _ = thread.join();
        }
    }
}
