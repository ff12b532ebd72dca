//! The implementation for macOS and other Unix systems: POSIX calls, and the system's own programs for diagnostics.
//!
//! A function that runs a program blocks until it exits, and reports nothing if the program is not installed.

mod data;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::SocketAddr as UnixAddress;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, Signal, getpid, getrlimit, kill_process, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::{Memory, PortOwner, PortUsage, ProcessInfo, ReservedPorts};
pub use data::{
    drop_cached, limit_unsent_bytes, load_sequentially, read_cached, read_from_disk, send, send_file,
    start_writeback,
};

/// `OPEN_MAX` of macOS: the highest soft limit of open files that all its versions accept.
const OPEN_MAX: u64 = 10_240;
/// The interval at which [`exit_with_parent`] checks the parent.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns `None`, because POSIX has no call that durably syncs one file system. The caller must sync each file.
pub fn sync_file_system(file: &File) -> Option<io::Result<()>> {
    let _ = file;
    None
}

/// Makes the contents and names of all files in and below `dir` durable. Follows symbolic links.
///
/// Calls `fsync` on every file and directory, and then `F_FULLFSYNC` once per device. On macOS the latter flushes the drive's cache,
/// and so persists everything that was passed to `fsync` before (see `fcntl(2)`). Entries that are deleted meanwhile are skipped,
/// as are those that this process may not open, such as `lost+found`.
///
/// `is_locked` must return `true` for files on which this process holds an `fcntl` lock. They are not opened, because closing any
/// descriptor of a file releases the lock.
pub fn sync_tree(dir: &Path, is_locked: impl Fn(&Metadata) -> bool) -> io::Result<()> {
    let root = File::open(dir)?;
    // One open file per device, for the final flush.
    let mut devices = HashMap::from([(root.metadata()?.dev(), root)]);
    let mut sync = |path: &Path, metadata: &Metadata| {
        let file = File::open(path)?;
        rustix::io::retry_on_intr(|| rustix::fs::fsync(&file))?;
        devices.entry(metadata.dev()).or_insert(file);
        Ok(())
    };
    walk(dir, &mut |path, metadata| if is_locked(metadata) { Ok(()) } else { sync(path, metadata) })?;
    // The name of `dir` itself is stored in its parent.
    let parent = dir.join("..");
    skip_inaccessible(fs::metadata(&parent).and_then(|metadata| sync(&parent, &metadata)))?;
    devices.values().try_for_each(File::sync_all)
}

/// Calls `visit` once for `dir` and for each regular file and directory below it.
fn walk(dir: &Path, visit: &mut dyn FnMut(&Path, &Metadata) -> io::Result<()>) -> io::Result<()> {
    let mut visited = HashSet::new();
    let mut pending = vec![dir.to_owned()];
    while let Some(path) = pending.pop() {
        skip_inaccessible(fs::metadata(&path).and_then(|metadata| {
            // Opening a FIFO would block, and links can form a cycle.
            if !(metadata.is_file() || metadata.is_dir()) || !visited.insert((metadata.dev(), metadata.ino()))
            {
                return Ok(());
            }
            if metadata.is_dir() {
                for entry in fs::read_dir(&path)? {
                    pending.push(entry?.path());
                }
            }
            visit(&path, &metadata)
        }))?;
    }
    Ok(())
}

fn skip_inaccessible(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {
            Ok(())
        }
        result => result,
    }
}

/// Does nothing: preallocation is only a hint, and POSIX cannot allocate blocks without changing the file's length.
pub fn preallocate(file: &File, bytes: Range<u64>) {
    let _ = (file, bytes);
}

/// Returns the time in milliseconds since the Unix epoch.
#[inline]
pub fn coarse_time_ms() -> i64 {
    let now = clock_gettime(ClockId::Realtime);
    now.tv_sec * 1000 + now.tv_nsec / 1_000_000
}

/// Does nothing: transparent huge pages are a feature of Linux.
pub fn disable_transparent_huge_pages() {}

/// Raises the soft limit of open files to the hard limit, or to 10,240 if the hard limit is unlimited or is rejected.
///
/// macOS starts processes with a soft limit of 256 and no hard limit. The limit is never lowered.
pub fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let Some(current) = limit.current else { return };
    for target in limit.maximum.into_iter().chain([OPEN_MAX]) {
        if target <= current || setrlimit(Resource::Nofile, Rlimit { current: Some(target), ..limit }).is_ok()
        {
            return;
        }
    }
}

/// Starts a thread that sends SIGKILL to this process within about 100 ms after its parent exits.
///
/// A process that is stopped with SIGSTOP exits only after it is continued. Returns `false` if the process `parent` is not the
/// parent, for example because it has already exited.
///
/// # Panics
/// If the thread cannot be started.
#[must_use]
pub fn exit_with_parent(parent: i32) -> bool {
    if !crate::is_parent(parent) {
        return false;
    }
    std::thread::spawn(move || {
        while crate::is_parent(parent) {
            std::thread::sleep(PARENT_POLL_INTERVAL);
        }
        let _ = kill_process(getpid(), Signal::KILL);
    });
    true
}

/// Fails with [`io::ErrorKind::Unsupported`]: the abstract namespace of Unix sockets is a feature of Linux.
pub fn abstract_socket_address(name: &[u8]) -> io::Result<UnixAddress> {
    let _ = name;
    Err(io::Error::new(io::ErrorKind::Unsupported, "abstract Unix sockets are only supported on Linux"))
}

/// Returns `count` distinct TCP ports on 127.0.0.1 that are free at the moment.
///
/// The ports are not kept bound, because on BSD systems that would keep the server from binding them. Another program can
/// therefore take one before the server does.
pub fn reserve_ports(count: usize) -> io::Result<ReservedPorts> {
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<io::Result<_>>()?;
    let numbers =
        listeners.iter().map(|listener| Ok(listener.local_addr()?.port())).collect::<io::Result<_>>()?;
    Ok(ReservedPorts { numbers, _sockets: Vec::new() })
}

/// Returns `None`, because only Linux has cgroups.
pub fn cpu_limit() -> Option<f64> {
    None
}

/// Returns the CPU time of this process in seconds, user and system together.
pub fn cpu_seconds() -> Option<f64> {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Some(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
}

/// Returns the start time of this process in whole seconds since the Unix epoch. The first call runs `ps`.
pub fn start_time_seconds() -> Option<f64> {
    static START: OnceLock<Option<f64>> = OnceLock::new();
    *START.get_or_init(|| {
        let now = coarse_time_ms() / 1000;
        Some((now - parse_elapsed(&own_status("etime=")?)?) as f64)
    })
}

/// Converts `[[days-]hours:]minutes:seconds` to seconds.
fn parse_elapsed(text: &str) -> Option<i64> {
    let parts = text.trim().rsplit([':', '-']).zip([1, 60, 3_600, 86_400]);
    parts.map(|(part, unit)| Some(part.parse::<i64>().ok()? * unit)).sum()
}

/// Returns the resident set size (RSS) of this process in bytes. Runs `ps`.
pub fn resident_bytes() -> Option<u64> {
    Some(own_status("rss=")?.trim().parse::<u64>().ok()? * 1024)
}

/// Returns one column of `ps` for this process.
fn own_status(column: &str) -> Option<String> {
    output_of("ps", &["-o", column, "-p", &std::process::id().to_string()])
}

/// Returns `None`: only Linux reports the disk traffic of a process.
pub fn disk_bytes() -> Option<[u64; 2]> {
    None
}

/// Returns the number of open file descriptors of this process.
pub fn open_descriptors() -> Option<usize> {
    // Reading the directory takes one descriptor.
    Some(fs::read_dir("/dev/fd").ok()?.count().saturating_sub(1))
}

/// Returns the total memory of the machine; the other values are not reported. Runs `sysctl`.
pub fn memory() -> Memory {
    let total = output_of("sysctl", &["-n", "hw.memsize"]).and_then(|text| text.trim().parse().ok());
    Memory { total, ..Memory::default() }
}

/// Returns 0, because POSIX has no thread ids that [`is_thread_runnable`] could use.
pub fn current_thread_id() -> u32 {
    0
}

/// Returns `None`, because POSIX does not report the state of a thread.
pub fn is_thread_runnable(id: u32) -> Option<bool> {
    let _ = id;
    None
}

/// Returns the system's reports on load and memory, each as its source and its text. Runs `uptime` and `vm_stat`.
pub fn system_reports() -> Vec<(&'static str, String)> {
    ["uptime", "vm_stat"]
        .into_iter()
        .filter_map(|program| Some((program, output_of(program, &[])?)))
        .collect()
}

/// Returns the IPv4 addresses of this machine in ascending order, without loopback addresses. Runs `ifconfig`.
pub fn local_addresses() -> Vec<Ipv4Addr> {
    parse_ifconfig(&output_of("ifconfig", &[]).unwrap_or_default())
}

fn parse_ifconfig(text: &str) -> Vec<Ipv4Addr> {
    let address =
        |line: &str| line.trim().strip_prefix("inet ")?.split_whitespace().next()?.parse::<Ipv4Addr>().ok();
    let found: BTreeSet<_> =
        text.lines().filter_map(address).filter(|address| !address.is_loopback()).collect();
    found.into_iter().collect()
}

/// Returns the other processes that have `argument` on their command line. Runs `ps` and `lsof`.
///
/// `ps` joins the arguments with spaces, so an argument that contains a space is returned as several.
pub fn processes_with_argument(argument: &str) -> Vec<ProcessInfo> {
    let table = output_of("ps", &["-A", "-ww", "-o", "pid=", "-o", "args="]).unwrap_or_default();
    let mut processes = parse_processes(&table, argument);
    processes.retain(|process| process.pid != std::process::id());
    for process in &mut processes {
        let fields = output_of("lsof", &["-a", "-d", "cwd", "-p", &process.pid.to_string(), "-Fn"]);
        process.working_dir = fields.as_deref().and_then(|fields| lsof_field(fields, 'n')).map(PathBuf::from);
    }
    processes
}

/// Fails, because POSIX does not report the environment of another process.
///
/// # Errors
/// Always [`io::ErrorKind::Unsupported`].
pub fn process_environment(_pid: u32) -> io::Result<Vec<(OsString, OsString)>> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "this system does not report it"))
}

fn parse_processes(table: &str, argument: &str) -> Vec<ProcessInfo> {
    let process = |line: &str| {
        let mut words = line.split_whitespace();
        let pid = words.next()?.parse().ok()?;
        let arguments: Vec<String> = words.map(str::to_owned).collect();
        let position = arguments.iter().position(|word| word == argument)?;
        // In `sh -c 'script'` and `bash -lc 'script'`, the word is only a part of the script.
        let is_script_flag = |word: &String| word.starts_with('-') && word.ends_with('c') && word.len() <= 4;
        let is_script = arguments[0].ends_with("sh") && arguments[..position].iter().any(is_script_flag);
        (!is_script).then_some(ProcessInfo { pid, arguments, working_dir: None })
    };
    table.lines().filter_map(process).collect()
}

/// Returns the process that listens on the local TCP port `port`. Runs `lsof`.
///
/// Any other use of the port is reported as [`PortUsage::Unknown`], and so is a listener of another user.
pub fn port_usage(port: u16) -> PortUsage {
    let fields = output_of("lsof", &["-nP", &format!("-iTCP:{port}"), "-sTCP:LISTEN", "-Fpc"]);
    fields
        .as_deref()
        .and_then(parse_owner)
        .map_or(PortUsage::Unknown, |owner| PortUsage::Listener(Some(owner)))
}

fn parse_owner(fields: &str) -> Option<PortOwner> {
    Some(PortOwner { pid: lsof_field(fields, 'p')?.parse().ok()?, name: lsof_field(fields, 'c')?.to_owned() })
}

/// Returns the first value of a field in the output of `lsof -F`, where each line starts with the field's letter.
fn lsof_field(fields: &str, letter: char) -> Option<&str> {
    fields.lines().find_map(|line| line.strip_prefix(letter))
}

/// Runs a program from the system's directories and returns its standard output, or `None` if it fails.
fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    command.args(arguments).env("PATH", "/usr/bin:/bin:/usr/sbin:/sbin").stdin(Stdio::null());
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn walk_visits_each_file_and_directory_once() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let root = dir.path();
        fs::create_dir(root.join("orders-0")).unwrap();
        fs::write(root.join("orders-0/0.log"), "a").unwrap();
        fs::write(root.join("empty"), "").unwrap();
        fs::write(outside.path().join("1.log"), "b").unwrap();
        symlink(outside.path(), root.join("linked-0")).unwrap();
        symlink(root, root.join("orders-0/cycle")).unwrap();
        symlink("missing", root.join("dangling")).unwrap();
        let _socket = std::os::unix::net::UnixDatagram::bind(root.join("socket")).unwrap();
        let mut visited = Vec::new();
        walk(root, &mut |path, _| {
            visited.push(path.strip_prefix(root).unwrap().display().to_string());
            Ok(())
        })
        .unwrap();
        visited.sort();
        assert_eq!(visited, ["", "empty", "linked-0", "linked-0/1.log", "orders-0", "orders-0/0.log"]);
        sync_tree(root, |_| false).unwrap();
    }

    #[test]
    fn walk_returns_io_errors() {
        let dir = tempfile::tempdir().unwrap();
        assert!(walk(dir.path(), &mut |_, _| Err(rustix::io::Errno::IO.into())).is_err());
    }

    #[test]
    fn elapsed_times_are_parsed() {
        assert_eq!(parse_elapsed("   00:07\n"), Some(7));
        assert_eq!(parse_elapsed("2-03:04:05"), Some(2 * 86_400 + 3 * 3_600 + 4 * 60 + 5));
        assert_eq!(parse_elapsed(""), None);
    }

    #[test]
    fn ifconfig_output_is_parsed() {
        let text = "lo0: flags=8049<UP,LOOPBACK> mtu 16384\n\tinet 127.0.0.1 netmask 0xff000000\n\tinet6 ::1 prefixlen 128\n\
                    en0: flags=8863<UP> mtu 1500\n\tinet 10.20.0.1 netmask 0xffffff00 broadcast 10.20.0.255\n";
        assert_eq!(parse_ifconfig(text), [Ipv4Addr::new(10, 20, 0, 1)]);
    }

    #[test]
    fn a_shell_script_that_mentions_the_argument_does_not_match() {
        let table = "  1 /sbin/launchd\n 20 /opt/bin/ottla kafka.Kafka a.properties\n 30 /bin/bash -lc pgrep -f kafka.Kafka\n";
        let found = parse_processes(table, "kafka.Kafka");
        assert_eq!(found.iter().map(|process| process.pid).collect::<Vec<_>>(), [20]);
        assert_eq!(found[0].arguments, ["/opt/bin/ottla", "kafka.Kafka", "a.properties"]);
    }

    #[test]
    fn lsof_output_is_parsed() {
        assert_eq!(
            parse_owner("p4711\ncjava\nf12\n"),
            Some(PortOwner { pid: 4711, name: "java".to_owned() })
        );
        assert_eq!(parse_owner(""), None);
    }
}
