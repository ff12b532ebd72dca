//! The kernel's view of a connection, which is current even if the connection's task has not run.

use std::os::fd::OwnedFd;
use std::sync::Weak;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

#[cfg(target_os = "linux")]
const HANG_UP: PollFlags = PollFlags::RDHUP;
/// Other systems report a FIN as a hang-up.
#[cfg(not(target_os = "linux"))]
const HANG_UP: PollFlags = PollFlags::HUP;

/// Inspects the socket of a [`Connection`](crate::Connection) from any thread. It does not keep the socket open. The
/// default is the probe of a closed connection.
#[derive(Debug, Clone, Default)]
pub struct SocketProbe(pub(crate) Weak<OwnedFd>);

impl SocketProbe {
    /// Returns false as soon as the kernel has the peer's FIN or reset, even behind unread data. It takes one system call, and
    /// never blocks.
    pub fn is_open(&self) -> bool {
        let Some(socket) = self.0.upgrade() else { return false };
        poll(&mut [PollFd::new(&*socket, HANG_UP)], Some(&Timespec::default())) == Ok(0)
    }
}
