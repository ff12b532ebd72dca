//! Keeps part buffers from one upload to the next, so that their pages are not faulted in for every segment.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;

const MAX_BYTES: usize = 32 << 20;
const MAX_BUFFERS: usize = 16;
/// The pool is emptied this long after it was first filled, so an idle node holds no buffers.
const LIFETIME: Duration = Duration::from_secs(30);

/// `None` while no timer is running.
#[derive(Clone, Default)]
pub(super) struct BufferPool(Arc<Mutex<Option<Vec<Vec<u8>>>>>);

impl BufferPool {
    /// Returns a buffer with arbitrary contents and a capacity of at most `limit`.
    pub(super) fn take(&self, limit: usize) -> Vec<u8> {
        let buffer = self.0.lock().as_mut().and_then(Vec::pop);
        buffer.filter(|buffer| buffer.capacity() <= limit).unwrap_or_default()
    }

    pub(super) fn put(&self, buffer: Vec<u8>, runtime: &Handle) {
        let mut pool = self.0.lock();
        let buffers = pool.get_or_insert_with(|| {
            let pool = self.clone();
            runtime.spawn(async move {
                tokio::time::sleep(LIFETIME).await;
                pool.0.lock().take();
            });
            Vec::new()
        });
        let available = MAX_BYTES - buffers.iter().map(Vec::capacity).sum::<usize>();
        if buffers.len() < MAX_BUFFERS && (1..=available).contains(&buffer.capacity()) {
            buffers.push(buffer);
        }
    }
}
