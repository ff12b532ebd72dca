//! Disks that can be frozen or throttled, and cgroups. These need root. Each is released by a separate process,
//! so nothing stays frozen or mounted when this one is interrupted or killed.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, bail};

use super::TIMEOUT;
use crate::process;

/// A shell that has changed something, and undoes the change when this value is dropped or this process ends.
pub struct Guard(Child);

impl Guard {
    /// Runs `change` and returns once it has succeeded. Both scripts get `arguments` as `$1` and so on.
    pub fn run(change: &str, undo: &str, arguments: &[&OsStr]) -> Result<Guard> {
        let script = format!("trap '' HUP INT TERM PIPE; {change} || exit; echo; exec 2>&-; read _; {undo}");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, "sh"]).args(arguments).process_group(0);
        let mut guard =
            Guard(shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?);
        let output = guard.0.stdout.as_mut().context("the shell has no stdout pipe")?;
        if BufReader::new(output).read_line(&mut String::new())? == 0 {
            let mut message = String::new();
            guard.0.stderr.take().context("the shell has no stderr pipe")?.read_to_string(&mut message)?;
            bail!("`{change}` failed for {arguments:?}: {}", message.trim());
        }
        Ok(guard)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // This closes the shell's standard input first.
        let _ = self.0.wait();
    }
}

/// An ext4 file system on a loop device.
pub struct Disk {
    pub path: PathBuf,
    _mount: Guard,
}

impl Disk {
    pub fn mount(path: &Path, megabytes: u64) -> Result<Disk> {
        let image = path.with_extension("ext4");
        fs::create_dir_all(path)?;
        File::create(&image)?.set_len(megabytes << 20)?;
        let mut format = Command::new("mkfs.ext4");
        format.args(["-q", "-F", "-b", "4096", "-i", "16384", "-E", "lazy_itable_init=0"]);
        process::checked(format.arg(&image), TIMEOUT)?;
        let mount = Guard::run(
            r#"mount -o loop,noatime "$1" "$2""#,
            r#"fsfreeze -u "$2"; umount -l "$2"; rm -f "$1""#,
            &[image.as_os_str(), path.as_os_str()],
        )?;
        Ok(Disk { path: path.to_owned(), _mount: mount })
    }

    /// See [`freeze`].
    pub fn freeze(&self) -> Result<Guard> {
        freeze(&self.path)
    }

    /// `MAJOR:MINOR`
    fn device(&self) -> Result<String> {
        let device = fs::metadata(&self.path)?.dev() as _;
        Ok(format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device)))
    }

    /// Returns the number of read requests that the device has completed.
    pub fn reads(&self) -> Result<u64> {
        let text = fs::read_to_string(format!("/sys/dev/block/{}/stat", self.device()?))?;
        Ok(text.split_whitespace().next().context("the device's statistics are empty")?.parse()?)
    }
}

/// Blocks every write to the file system that is mounted at `path`, until the guard is dropped. A process whose write
/// is blocked cannot be killed, so drop the guard before the nodes.
pub fn freeze(path: &Path) -> Result<Guard> {
    // On any other directory, `fsfreeze` would freeze the file system around it.
    Guard::run(r#"mountpoint -q "$1" && fsfreeze -f "$1""#, r#"fsfreeze -u "$1""#, &[path.as_os_str()])
}

/// Writes the dirty pages of the file system that holds `path`.
pub fn sync(path: &Path) -> Result<()> {
    process::checked(Command::new("sync").arg("-f").arg(path), TIMEOUT).map(drop)
}

/// Counts how often the processes pass a tracepoint during `work`. Unlike strace, that hardly slows them down.
pub fn count_events<T>(pids: &[u32], event: &str, work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let pids: Vec<String> = pids.iter().map(u32::to_string).collect();
    let mut perf = Command::new("perf");
    // perf counts for as long as the shell runs.
    perf.args(["stat", "-x", ",", "-e", event, "-p", &pids.join(","), "--", "sh", "-c", "echo; cat"]);
    perf.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut perf = perf.spawn().context("failed to start perf (apt-get install linux-perf)")?;
    BufReader::new(perf.stdout.as_mut().context("perf has no stdout pipe")?).read_line(&mut String::new())?;
    let result = work();
    let output = String::from_utf8_lossy(&perf.wait_with_output()?.stderr).into_owned();
    let line = output.lines().find(|line| line.contains(&format!(",{event}")));
    let count = line.and_then(|line| line.split(',').next()?.parse().ok());
    Ok((result?, count.with_context(|| format!("perf counted nothing (it needs root): {output}"))?))
}

/// Drops the clean pages of a directory's files from the page cache. Pages that a process has mapped stay.
pub fn evict(dir: &Path) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        // The node may have deleted the file since it was listed.
        let Ok(_file) = File::open(entry?.path()) else { continue };
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(&_file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
}

/// A cgroup of version 1 or 2 with one controller.
pub struct Cgroup {
    dir: PathBuf,
    unified: bool,
    _removal: Guard,
}

impl Cgroup {
    pub fn memory() -> Result<Cgroup> {
        Cgroup::create("memory", "memory")
    }

    pub fn io() -> Result<Cgroup> {
        Cgroup::create("blkio", "io")
    }

    fn create(v1: &str, v2: &str) -> Result<Cgroup> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let root = Path::new("/sys/fs/cgroup");
        let unified = root.join("cgroup.controllers").exists();
        let parent = if unified {
            // In version 2, only the root may have both processes and children with controllers.
            fs::write(root.join("cgroup.subtree_control"), format!("+{v2}"))
                .with_context(|| format!("failed to enable the cgroup controller {v2}"))?;
            root.to_owned()
        } else {
            // A child of this process's cgroup stays within its limits. A container sees that one as the root.
            let own = fs::read_to_string("/proc/self/cgroup")?;
            let own = own.lines().find_map(|line| Some(line.split_once(&format!(":{v1}:/"))?.1));
            let nested = own.map(|own| root.join(v1).join(own)).filter(|dir| dir.exists());
            nested.unwrap_or_else(|| root.join(v1))
        };
        let dir =
            parent.join(format!("ottla-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed)));
        // A cgroup can be removed only after its processes have exited.
        let remove = r#"for _ in $(seq 300); do rmdir "$1" && break; sleep 0.1; done"#;
        let removal = Guard::run(r#"mkdir "$1""#, remove, &[dir.as_os_str()])?;
        Ok(Cgroup { dir, unified, _removal: removal })
    }

    fn write(&self, file: &str, value: &str) -> Result<()> {
        fs::write(self.dir.join(file), value).with_context(|| format!("failed to write {value} to {file}"))
    }

    /// The file that moves a process into this cgroup when its id is written there.
    pub(super) fn processes(&self) -> PathBuf {
        self.dir.join("cgroup.procs")
    }

    /// Moves a process here. Memory that it already has stays charged to its former cgroup.
    pub fn add(&self, pid: u32) -> Result<()> {
        self.write("cgroup.procs", &pid.to_string())
    }

    /// Limits memory, including the page cache, or lifts the limit.
    pub fn limit_memory(&self, bytes: Option<u64>) -> Result<()> {
        let (file, unlimited) =
            if self.unified { ("memory.max", "max") } else { ("memory.limit_in_bytes", "-1") };
        self.write(file, &bytes.map_or(unlimited.to_owned(), |bytes| bytes.to_string()))
    }

    /// Limits the read requests per second on a disk.
    pub fn limit_reads(&self, disk: &Disk, iops: u32) -> Result<()> {
        match self.unified {
            true => self.write("io.max", &format!("{} riops={iops}", disk.device()?)),
            false => self.write("blkio.throttle.read_iops_device", &format!("{} {iops}", disk.device()?)),
        }
    }
}

/// Runs `during` while the process can open no file or socket.
pub fn without_descriptors(pid: u32, during: impl FnOnce() -> Result<()>) -> Result<()> {
    let prlimit = |arguments: &[&str]| {
        process::checked(Command::new("prlimit").arg(format!("--pid={pid}")).args(arguments), TIMEOUT)
    };
    let limit = prlimit(&["--nofile", "--output=SOFT", "--noheadings"])?;
    prlimit(&["--nofile=3:"])?;
    let result = during();
    result.and(prlimit(&[&format!("--nofile={}:", limit.trim())]).map(drop))
}
