//! Tests that run against both implementations.

use std::time::{Duration, Instant};

/// Repeats `condition` until it holds. The limit only keeps a failing test from hanging.
#[track_caller]
pub(crate) fn wait_until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < Duration::from_secs(60), "the condition did not hold within 60 s");
        std::thread::sleep(Duration::from_millis(10));
    }
}

macro_rules! tests_of {
    ($implementation:ident) => {
        mod $implementation {
            use std::fs::{self, File};
            use std::io::{BufRead as _, BufReader, Read as _};
            use std::net::TcpListener;
            use std::os::unix::fs::MetadataExt as _;
            use std::process::{Command, Stdio};
            use std::time::{Duration, SystemTime, UNIX_EPOCH};

            use rustix::fs::{FlockOperation, fcntl_lock};

            use super::wait_until;
            use crate::$implementation::*;

            /// Returns the name of a test in this module, by which a test runs itself as a child process.
            fn test_name(function: &str) -> String {
                format!("tests::{}::{function}", stringify!($implementation))
            }

            #[test]
            fn sync_tree_keeps_file_locks() {
                if let Some(path) = std::env::var_os("OTTLA_TEST_LOCK") {
                    let file = File::options().write(true).open(path).unwrap();
                    assert!(fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_err());
                    return;
                }
                let dir = tempfile::tempdir().unwrap();
                let path = dir.path().join(".lock");
                let lock = File::create(&path).unwrap();
                fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).unwrap();
                let inode = lock.metadata().unwrap().ino();
                sync_tree(dir.path(), |metadata| metadata.ino() == inode).unwrap();
                let mut child = Command::new(std::env::current_exe().unwrap());
                child
                    .args(["--exact", &test_name("sync_tree_keeps_file_locks")])
                    .env("OTTLA_TEST_LOCK", path);
                assert!(String::from_utf8(child.output().unwrap().stdout).unwrap().contains("1 passed"));
                assert!(sync_tree(&dir.path().join("missing"), |_| false).is_err());
            }

            #[test]
            fn preallocation_keeps_the_length() {
                let file = tempfile::tempfile().unwrap();
                preallocate(&file, 0..65_536);
                assert_eq!(file.metadata().unwrap().len(), 0);
            }

            #[test]
            fn a_file_range_follows_the_bytes_that_were_sent_before_it() {
                use std::os::fd::AsFd as _;
                let mut file = tempfile::tempfile().unwrap();
                std::io::Write::write_all(&mut file, b"0123456789").unwrap();
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let sender = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                assert_eq!(send(sender.as_fd(), b"head", true).unwrap(), 4);
                assert_eq!(send_file(sender.as_fd(), &file, 7, 100).unwrap(), 3);
                assert_eq!(send_file(sender.as_fd(), &file, 10, 100).unwrap(), 0, "the end of the file");
                drop(sender);
                let mut received = String::new();
                listener.accept().unwrap().0.read_to_string(&mut received).unwrap();
                assert_eq!(received, "head789");
            }

            #[test]
            fn reserved_ports_are_distinct_and_can_be_bound() {
                // Another program can take a port that the portable implementation has returned.
                wait_until(|| {
                    let ports = reserve_ports(3).unwrap();
                    let distinct: std::collections::BTreeSet<_> = ports.numbers().iter().collect();
                    assert_eq!(distinct.len(), 3);
                    distinct.into_iter().all(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
                });
            }

            #[test]
            fn process_metrics_are_plausible() {
                let start = start_time_seconds().unwrap();
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
                assert!((-2.0..3_600.0).contains(&(now - start)), "{start}");
                assert!((coarse_time_ms() as f64 / 1e3 - now).abs() < 3_600.0);
                wait_until(|| (0..1_000).all(|_| cpu_seconds().unwrap() > 0.0));
                assert!(resident_bytes().unwrap() > 100_000);
                assert!(open_descriptors().unwrap() >= 3);
            }

            #[test]
            fn the_open_file_limit_is_never_lowered() {
                let before = crate::open_file_limit().unwrap_or(u64::MAX);
                raise_open_file_limit();
                assert!(crate::open_file_limit().unwrap_or(u64::MAX) >= before);
            }

            #[test]
            fn a_process_is_found_by_an_argument() {
                let dir = tempfile::tempdir().unwrap();
                fs::write(dir.path().join("wait"), "read line").unwrap();
                let marker = format!("marker-{}-{}", stringify!($implementation), std::process::id());
                let mut command = Command::new("sh");
                command.args(["wait", &marker, "last"]).current_dir(dir.path()).stdin(Stdio::piped());
                let mut child = command.spawn().unwrap();
                wait_until(|| !processes_with_argument(&marker).is_empty());
                let found = processes_with_argument(&marker).remove(0);
                drop(child.stdin.take());
                child.wait().unwrap();
                assert_eq!(found.pid, child.id());
                assert_eq!(found.arguments[1..], ["wait", &marker, "last"]);
                // The portable implementation needs `lsof` for it.
                assert!(found.working_dir.is_none_or(|path| path == dir.path().canonicalize().unwrap()));
            }

            #[test]
            fn a_child_exits_with_its_parent() {
                if let Ok(parent) = std::env::var("OTTLA_TEST_PARENT") {
                    assert!(!exit_with_parent(-1));
                    assert!(exit_with_parent(parent.parse().unwrap()));
                    println!("watching");
                    std::thread::sleep(Duration::from_secs(120));
                    println!("survived");
                    return;
                }
                let mut command = Command::new("sh");
                command.args(["-c", r#"OTTLA_TEST_PARENT=$$ "$0" --exact "$1" --nocapture & wait"#]);
                command.arg(std::env::current_exe().unwrap()).arg(test_name("a_child_exits_with_its_parent"));
                let mut parent = command.stdout(Stdio::piped()).spawn().unwrap();
                let mut output = BufReader::new(parent.stdout.take().unwrap());
                assert!(output.by_ref().lines().any(|line| line.unwrap().contains("watching")));
                parent.kill().unwrap();
                parent.wait().unwrap();
                // The pipe is closed when the child has exited.
                let mut rest = String::new();
                output.read_to_string(&mut rest).unwrap();
                assert!(!rest.contains("survived"), "{rest}");
            }
        }
    };
}

#[cfg(target_os = "linux")]
tests_of!(linux);
tests_of!(portable);

#[cfg(target_os = "linux")]
#[test]
fn the_memory_limit_is_the_lowest_of_the_cgroup_and_its_ancestors() {
    let root = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    };
    write("pod/memory.max", "500\n");
    write("pod/node/memory.max", "max\n");
    write("memory/memory.limit_in_bytes", "9223372036854771712\n");
    write("memory/node/memory.limit_in_bytes", "300\n");
    let limit = |groups| crate::linux::memory_limit(root.path(), groups);
    assert_eq!(limit("0::/pod/node\n"), Some(500));
    assert_eq!(limit("5:cpu:/pod\n4:memory:/node\n0::/\n"), Some(300));
    assert_eq!(limit("4:memory:/\n0::/\n"), None);
}

#[cfg(target_os = "linux")]
#[test]
fn the_cpu_limit_is_the_lowest_of_the_cgroup_and_its_ancestors() {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in [
        ("pod/cpu.max", "150000 100000\n"),
        ("pod/node/cpu.max", "max 100000\n"),
        ("cpu/cpu.cfs_quota_us", "-1\n"),
        ("cpu/cpu.cfs_period_us", "100000\n"),
        ("cpu/node/cpu.cfs_quota_us", "25000\n"),
        ("cpu/node/cpu.cfs_period_us", "50000\n"),
    ] {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let limit = |groups| crate::linux::cpu_quota(root.path(), groups);
    assert_eq!(limit("0::/pod/node\n"), Some(1.5));
    assert_eq!(limit("5:cpuset:/pod\n4:cpu,cpuacct:/node\n0::/\n"), Some(0.5));
    assert_eq!(limit("4:cpu,cpuacct:/\n0::/\n"), None);
}

#[cfg(target_os = "linux")]
#[test]
fn a_sleeping_thread_is_not_runnable() {
    use crate::linux::{current_thread_id, is_thread_runnable};
    assert_eq!(is_thread_runnable(current_thread_id()), Some(true));
    let ((to_test, ids), (_wake, woken)) = (std::sync::mpsc::channel(), std::sync::mpsc::channel::<()>());
    std::thread::spawn(move || (to_test.send(current_thread_id()), woken.recv()));
    let id = ids.recv().unwrap();
    wait_until(|| is_thread_runnable(id) == Some(false));
}

#[cfg(target_os = "linux")]
#[test]
fn a_sequential_load_caches_every_page_and_stops_at_the_end_of_the_file() {
    use std::io::{ErrorKind, Write as _};

    use crate::linux::{load_sequentially, read_cached};

    const SIZE: usize = 3 << 20;
    let mut file = tempfile::tempfile().unwrap();
    let contents: Vec<u8> = (0..SIZE).map(|at| (at % 251) as u8).collect();
    file.write_all(&contents).unwrap();
    file.sync_all().unwrap();
    let mut read = vec![0; SIZE - 1000];
    // Memory pressure may evict the pages again.
    wait_until(|| {
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        load_sequentially(&file, 1000..2 * SIZE as u64).unwrap();
        match read_cached(&file, &mut read, 1000) {
            // tmpfs has no disk, so a plain read is the same there.
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                std::os::unix::fs::FileExt::read_exact_at(&file, &mut read, 1000).is_ok()
            }
            cached => cached.is_ok_and(|len| len == read.len()),
        }
    });
    assert!(read == contents[1000..]);
}

#[cfg(target_os = "linux")]
#[test]
fn a_read_from_the_disk_takes_any_range() {
    use std::io::Write as _;

    let mut file = tempfile::tempfile().unwrap();
    let contents: Vec<u8> = (0..20_000).map(|at| (at % 251) as u8).collect();
    file.write_all(&contents).unwrap();
    for (start, len) in
        [(0, 4096), (1, 4096), (4095, 2), (8192, 20_000), (19_999, 5), (20_000, 1), (30_000, 1), (7, 0)]
    {
        let mut read = vec![0; len];
        let count = crate::linux::read_from_disk(&file, &mut read, start as u64).unwrap();
        assert!(read[..count] == contents[start.min(20_000)..(start + len).min(20_000)], "{len} at {start}");
    }
}
