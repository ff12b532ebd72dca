#![doc = include_str!("../README.md")]

#[cfg(target_os = "linux")]
pub mod linux;
mod listen;
pub mod portable;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
use linux as selected;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
use portable as selected;

pub use listen::listen;
pub use selected::{
    abstract_socket_address, coarse_time_ms, cpu_limit, cpu_seconds, current_thread_id,
    disable_transparent_huge_pages, disk_bytes, drop_cached, exit_with_parent, is_thread_runnable,
    limit_unsent_bytes, load_sequentially, local_addresses, memory, open_descriptors, port_usage,
    preallocate, process_environment, processes_with_argument, raise_open_file_limit, read_cached,
    read_from_disk, reserve_ports, resident_bytes, send, send_file, start_time_seconds, start_writeback,
    sync_file_system, sync_tree, system_reports,
};

/// Whether the crate root exports the [`portable`] implementation.
pub const IS_PORTABLE: bool = cfg!(any(not(target_os = "linux"), feature = "portable"));

/// The memory of the machine. A value that the system does not report is `None`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// Physical memory, in bytes.
    pub total: Option<u64>,
    /// Memory that can be used without swapping, in bytes.
    pub available: Option<u64>,
    /// The memory limit of the process's cgroup, in bytes.
    pub limit: Option<u64>,
}

/// The reason why a TCP port cannot be bound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortUsage {
    /// A process listens on the port. The process is `None` if it belongs to another user.
    Listener(Option<PortOwner>),
    /// An outgoing connection has the port as its local port.
    Outgoing(Option<PortOwner>),
    /// A closed connection keeps the port in the TIME-WAIT state.
    TimeWait,
    /// The system reports no socket on the port.
    Unknown,
}

/// The process that has a socket open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortOwner {
    /// The process id.
    pub pid: u32,
    /// The name of the program.
    pub name: String,
}

/// A running process, as found by [`processes_with_argument`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessInfo {
    /// The process id.
    pub pid: u32,
    /// The command line, starting with the program.
    pub arguments: Vec<String>,
    /// The working directory, if it can be read.
    pub working_dir: Option<PathBuf>,
}

/// TCP ports on 127.0.0.1, as returned by [`reserve_ports`]. Dropping the value ends the reservation.
#[derive(Debug)]
pub struct ReservedPorts {
    numbers: Vec<u16>,
    _sockets: Vec<std::os::fd::OwnedFd>,
}

impl ReservedPorts {
    /// Returns the port numbers.
    pub fn numbers(&self) -> &[u16] {
        &self.numbers
    }
}

/// Returns the id of the device that holds `path`, which is the same for all paths of one file system.
pub fn device_id(path: &Path) -> Option<u64> {
    // `dev_t` is `u64` on Linux and `i32` on macOS.
    #[allow(clippy::unnecessary_cast)]
    let id = rustix::fs::stat(path).ok()?.st_dev as u64;
    Some(id)
}

/// Returns the soft limit of open files, or `None` if there is no limit.
pub fn open_file_limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Returns whether the process `pid` is the parent of this process.
fn is_parent(pid: i32) -> bool {
    rustix::process::getppid().is_some_and(|parent| parent.as_raw_nonzero().get() == pid)
}
