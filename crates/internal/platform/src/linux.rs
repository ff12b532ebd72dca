//! The implementation for Linux: its own system calls, `/proc` and `/sys`.

mod data;
mod sync;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::SocketAddr as UnixAddress;
use std::path::Path;

use rustix::fs::FallocateFlags;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, getsockname, socket_with, sockopt};
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, set_parent_process_death_signal, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::{Memory, PortOwner, PortUsage, ProcessInfo, ReservedPorts};
pub use data::{
    drop_cached, limit_unsent_bytes, load_sequentially, read_cached, read_from_disk, send, send_file,
    start_writeback,
};
pub use sync::{sync_file_system, sync_tree};

/// Allocates disk blocks for bytes that will be written soon, without changing the file's length.
///
/// This is only a hint, so errors are ignored: if the disk is full, the write reports it.
pub fn preallocate(file: &File, bytes: Range<u64>) {
    let _ = rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, bytes.start, bytes.end - bytes.start);
}

/// Returns the time of the last kernel tick in milliseconds since the Unix epoch, which is cheaper to read than the exact time.
#[inline]
pub fn coarse_time_ms() -> i64 {
    let now = clock_gettime(ClockId::RealtimeCoarse);
    now.tv_sec * 1000 + now.tv_nsec / 1_000_000
}

/// Disables transparent huge pages for this process, if the kernel allows it.
pub fn disable_transparent_huge_pages() {
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Raises the soft limit of open files to the hard limit. If that is not allowed, the limit stays as it is.
pub fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// Arranges for this process to receive SIGKILL when its parent exits, or more exactly the parent's thread that started it.
///
/// Returns `false` if the process `parent` is not the parent, for example because it has already exited.
#[must_use]
pub fn exit_with_parent(parent: i32) -> bool {
    let _ = set_parent_process_death_signal(Some(Signal::KILL));
    // Checked afterwards, because the parent may have exited before the signal was requested.
    crate::is_parent(parent)
}

/// Returns the address of a Unix socket in the abstract namespace.
pub fn abstract_socket_address(name: &[u8]) -> io::Result<UnixAddress> {
    UnixAddress::from_abstract_name(name)
}

/// Reserves `count` free TCP ports on 127.0.0.1.
///
/// Each port is bound by a socket that never listens, so the kernel does not assign it to another socket. A server that sets
/// `SO_REUSEADDR` can still listen on it, and connections are refused while none does.
pub fn reserve_ports(count: usize) -> io::Result<ReservedPorts> {
    let reserve = |_| -> io::Result<(u16, OwnedFd)> {
        let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        Ok((SocketAddr::try_from(getsockname(&socket)?)?.port(), socket))
    };
    let (numbers, _sockets) = (0..count).map(reserve).collect::<io::Result<(Vec<_>, Vec<_>)>>()?;
    Ok(ReservedPorts { numbers, _sockets })
}

/// Returns the CPU time of this process in seconds, user and system together.
pub fn cpu_seconds() -> Option<f64> {
    let [user, system] = stat_seconds([11, 12])?;
    Some(user + system)
}

/// Returns the start time of this process in seconds since the Unix epoch.
pub fn start_time_seconds() -> Option<f64> {
    let [after_boot] = stat_seconds([19])?;
    Some(number_after("/proc/stat", "btime ")? as f64 + after_boot)
}

/// Reads fields of `/proc/self/stat` that count clock ticks. Index 0 is the field after the program name.
fn stat_seconds<const N: usize>(indexes: [usize; N]) -> Option<[f64; N]> {
    let text = fs::read_to_string("/proc/self/stat").ok()?;
    // The program name is in parentheses and may contain spaces.
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let mut seconds = [0.0; N];
    for (value, index) in seconds.iter_mut().zip(indexes) {
        *value = fields.get(index)?.parse::<f64>().ok()? / clock_ticks_per_second() as f64;
    }
    Some(seconds)
}

/// Returns the resident set size (RSS) of this process in bytes.
pub fn resident_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = text.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * page_size() as u64)
}

/// Returns the bytes that this process has read from disks, and those that it has caused to be written.
pub fn disk_bytes() -> Option<[u64; 2]> {
    Some([number_after("/proc/self/io", "read_bytes:")?, number_after("/proc/self/io", "write_bytes:")?])
}

/// Returns the number of open file descriptors of this process.
pub fn open_descriptors() -> Option<usize> {
    // Reading the directory takes one descriptor.
    Some(fs::read_dir("/proc/self/fd").ok()?.count().saturating_sub(1))
}

/// Returns the memory of the machine and the limit of the container.
pub fn memory() -> Memory {
    let bytes = |name| number_after("/proc/meminfo", name).map(|kib| kib * 1024);
    Memory {
        total: bytes("MemTotal:"),
        available: bytes("MemAvailable:"),
        limit: memory_limit(
            Path::new("/sys/fs/cgroup"),
            &fs::read_to_string("/proc/self/cgroup").unwrap_or_default(),
        ),
    }
}

/// Returns the lowest memory limit of the process's cgroup and its ancestors. `groups` is `/proc/self/cgroup`.
pub(crate) fn memory_limit(root: &Path, groups: &str) -> Option<u64> {
    /// cgroup v1 reports no limit as a number near `i64::MAX`.
    const UNLIMITED: u64 = 1 << 60;
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (root.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let read =
            |group: &Path| fs::read_to_string(mount.join(group).join(file)).ok()?.trim().parse::<u64>().ok();
        Path::new(group.trim_start_matches('/')).ancestors().filter_map(read).min()
    };
    groups.lines().filter_map(limit).min().filter(|bytes| *bytes < UNLIMITED)
}

/// Returns the CPU limit of the container in cores, which may be a fraction, or `None` if it has none.
pub fn cpu_limit() -> Option<f64> {
    cpu_quota(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/self/cgroup").ok()?)
}

/// Returns the lowest CPU quota of the process's cgroup and its ancestors. `groups` is `/proc/self/cgroup`.
pub(crate) fn cpu_quota(root: &Path, groups: &str) -> Option<f64> {
    let quota = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount, files): (_, &[&str]) = match controllers {
            "" => (root.to_owned(), &["cpu.max"]),
            _ if controllers.split(',').any(|name| name == "cpu") => {
                (root.join("cpu"), &["cpu.cfs_quota_us", "cpu.cfs_period_us"])
            }
            _ => return None,
        };
        // The files hold the quota and then the period. No limit is `max` in cgroup v2, and -1 in v1.
        let read = |group: &Path| {
            let texts = files.iter().map(|file| fs::read_to_string(mount.join(group).join(file)).ok());
            let text = texts.collect::<Option<Vec<_>>>()?.join(" ");
            let mut numbers =
                text.split_whitespace().map(|word| word.parse::<u64>().ok().filter(|us| *us > 0));
            Some(numbers.next()?? as f64 / numbers.next()?? as f64)
        };
        Path::new(group.trim_start_matches('/')).ancestors().filter_map(read).reduce(f64::min)
    };
    groups.lines().filter_map(quota).reduce(f64::min)
}

/// Returns the kernel's id of the calling thread, for [`is_thread_runnable`].
pub fn current_thread_id() -> u32 {
    rustix::thread::gettid().as_raw_nonzero().get().unsigned_abs()
}

/// Returns whether a thread of this process is running or waiting for a CPU, or `None` if that is unknown.
pub fn is_thread_runnable(id: u32) -> Option<bool> {
    let text = fs::read_to_string(format!("/proc/self/task/{id}/stat")).ok()?;
    Some(text.rsplit_once(')')?.1.trim_start().starts_with('R'))
}

/// Reads the number that follows `prefix` on the first line that starts with it.
fn number_after(path: &str, prefix: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().find_map(|line| line.strip_prefix(prefix))?.split_whitespace().next()?.parse().ok()
}

/// Returns the system's reports on load, memory, limits, disks and sockets, each as its source and its text.
pub fn system_reports() -> Vec<(&'static str, String)> {
    ["/proc/loadavg", "/proc/meminfo", "/proc/self/limits", "/proc/diskstats", "/proc/net/sockstat"]
        .into_iter()
        .filter_map(|path| Some((path, fs::read_to_string(path).ok()?)))
        .collect()
}

/// Returns the IPv4 addresses of this machine in ascending order, without loopback addresses.
pub fn local_addresses() -> Vec<Ipv4Addr> {
    parse_fib_trie(&fs::read_to_string("/proc/net/fib_trie").unwrap_or_default())
}

/// Parses the routing table, in which a line with an address is followed by a line with its route type.
fn parse_fib_trie(table: &str) -> Vec<Ipv4Addr> {
    let mut found = BTreeSet::new();
    let mut last = None;
    for line in table.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse::<Ipv4Addr>().ok();
        } else if line.starts_with("/32 host LOCAL") {
            found.extend(last.filter(|address| !address.is_loopback()));
        }
    }
    found.into_iter().collect()
}

/// Returns the other processes that have `argument` on their command line.
pub fn processes_with_argument(argument: &str) -> Vec<ProcessInfo> {
    let own = std::process::id();
    let inspect = |(pid, dir): (u32, std::path::PathBuf)| {
        let line = fs::read(dir.join("cmdline")).ok()?;
        let line = line.strip_suffix(b"\0").unwrap_or(&line);
        let arguments: Vec<String> =
            line.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        let matches = arguments.iter().any(|word| word == argument);
        matches.then(|| ProcessInfo { pid, arguments, working_dir: fs::read_link(dir.join("cwd")).ok() })
    };
    process_dirs().filter(|(pid, _)| *pid != own).filter_map(inspect).collect()
}

/// Returns the environment variables with which a process started.
///
/// # Errors
/// The process has ended, or belongs to another user.
pub fn process_environment(pid: u32) -> io::Result<Vec<(OsString, OsString)>> {
    let bytes = fs::read(format!("/proc/{pid}/environ"))?;
    let variable = |entry: &[u8]| {
        let mut parts = entry.splitn(2, |byte| *byte == b'=').map(|part| OsStr::from_bytes(part).to_owned());
        parts.next().zip(parts.next())
    };
    Ok(bytes.split(|byte| *byte == 0).filter_map(variable).collect())
}

/// Lists all processes, each as its id and its directory in `/proc`.
fn process_dirs() -> impl Iterator<Item = (u32, std::path::PathBuf)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
}

/// Socket states in `/proc/net/tcp`.
const LISTEN: &str = "0A";
const TIME_WAIT: &str = "06";

/// A row of `/proc/net/tcp` or `/proc/net/tcp6`.
struct Socket {
    state: String,
    inode: String,
}

/// Returns the kind of socket that occupies the local TCP port `port`, and its process.
pub fn port_usage(port: u16) -> PortUsage {
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|path| fs::read_to_string(path).ok());
    let sockets = tables.flat_map(|table| sockets_on(&table, port));
    let (listening, others): (Vec<_>, Vec<_>) = sockets.partition(|socket| socket.state == LISTEN);
    let (closed, outgoing): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|socket| socket.state == TIME_WAIT);
    if !listening.is_empty() {
        PortUsage::Listener(owner_of(&listening))
    } else if !outgoing.is_empty() {
        PortUsage::Outgoing(owner_of(&outgoing))
    } else if !closed.is_empty() {
        PortUsage::TimeWait
    } else {
        PortUsage::Unknown
    }
}

/// Returns the sockets of `table` whose local port is `port`.
fn sockets_on(table: &str, port: u16) -> Vec<Socket> {
    let local = format!(":{port:04X}");
    let socket = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        words.get(1).filter(|address| address.ends_with(&local))?;
        Some(Socket { state: (*words.get(3)?).to_owned(), inode: (*words.get(9)?).to_owned() })
    };
    table.lines().skip(1).filter_map(socket).collect()
}

/// Returns the first process that has one of `sockets` open.
fn owner_of(sockets: &[Socket]) -> Option<PortOwner> {
    for (pid, dir) in process_dirs() {
        for file in fs::read_dir(dir.join("fd")).into_iter().flatten().flatten() {
            let Ok(target) = fs::read_link(file.path()) else { continue };
            let target = target.to_string_lossy();
            if sockets.iter().any(|socket| *target == format!("socket:[{}]", socket.inode)) {
                let name = fs::read_to_string(dir.join("comm")).unwrap_or_default();
                return Some(PortOwner { pid, name: name.trim().to_owned() });
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn local_addresses_are_the_host_local_routes() {
        let table = "Local:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 10.20.0.0\n        /24 link UNICAST\n     |-- 10.20.0.1\n        \
                     /32 host LOCAL\n     |-- 10.20.0.255\n        /32 link BROADCAST\n     |-- 127.0.0.1\n        /32 host LOCAL\n";
        assert_eq!(parse_fib_trie(table), [Ipv4Addr::new(10, 20, 0, 1)]);
    }

    #[test]
    fn port_usage_distinguishes_listeners_connections_and_time_wait() {
        // The kernel can skip a row of its table while other sockets are opened and closed, so each check is repeated.
        let expect = |port: u16, is_expected: &dyn Fn(&PortUsage) -> bool| {
            crate::tests::wait_until(|| is_expected(&port_usage(port)));
        };
        let own = std::process::id();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        expect(server.port(), &|usage| matches!(usage, PortUsage::Listener(Some(owner)) if owner.pid == own));
        let client = TcpStream::connect(server).unwrap();
        let (mut accepted, _) = listener.accept().unwrap();
        let client_port = client.local_addr().unwrap().port();
        expect(client_port, &|usage| matches!(usage, PortUsage::Outgoing(Some(owner)) if owner.pid == own));
        drop(client);
        assert_eq!(accepted.read(&mut [0]).unwrap(), 0);
        drop((accepted, listener));
        expect(client_port, &|usage| *usage == PortUsage::TimeWait);
        expect(server.port(), &|usage| *usage == PortUsage::Unknown);
    }

    #[test]
    fn memory_is_reported() {
        let Memory { total, available, .. } = memory();
        assert!(total.unwrap() >= available.unwrap());
    }
}
