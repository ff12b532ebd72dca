//! `-daemon`: starts the server in the background. The launcher waits until it is ready, or reports why it
//! failed.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ottla_cli::eprintln;
use rustix::event::{PollFd, PollFlags, poll};

/// The hidden flag that marks a launched server, whose standard input is the pipe to the launcher.
pub(crate) const DETACHED: &str = "--detached-by-launcher";

/// The file that receives the standard output and standard error of a launched server.
const CONSOLE_FILE: &str = "kafkaServer.out";
const WAIT: Duration = Duration::from_secs(10);

/// Starts the server in the background. Succeeds when it is ready, or if it is still starting after ten
/// seconds.
pub(crate) fn launch(args: &[OsString], log_dirs: &[PathBuf]) -> Result<(), String> {
    let (file, path) = log_dirs
        .iter()
        .find_map(|dir| {
            std::fs::create_dir_all(dir).ok()?;
            let path = dir.join(CONSOLE_FILE);
            Some((OpenOptions::new().create(true).append(true).open(&path).ok()?, path))
        })
        .ok_or_else(|| {
            let dirs: Vec<String> = log_dirs.iter().map(|dir| dir.display().to_string()).collect();
            format!(
                "cannot write kafkaServer.out to any of {}; set LOG_DIR to a writable directory",
                dirs.join(", ")
            )
        })?;
    if path.parent() != log_dirs.first().map(PathBuf::as_path) {
        eprintln!("output goes to {}", path.display());
    }
    let length = file.metadata().map_or(0, |m| m.len());
    let own = std::env::current_exe()
        .map_err(|error| format!("cannot find the path of this executable: {error}"))?;
    let (ready, ready_writer) =
        rustix::pipe::pipe().map_err(|error| format!("cannot create a pipe: {error}"))?;
    let errors = file.try_clone().map_err(|error| error.to_string())?;
    let mut child = Command::new(own)
        // Scripts such as kafka-server-stop.sh find the server by this argument.
        .arg("kafka.Kafka")
        .arg(DETACHED)
        .args(args.iter().filter(|a| !matches!(a.to_str(), Some("-daemon" | "--daemon"))))
        .stdin(Stdio::from(ready_writer))
        .stdout(Stdio::from(file))
        .stderr(Stdio::from(errors))
        .spawn()
        .map_err(|error| format!("cannot start the server: {error}"))?;
    if wait_ready(&ready) {
        return Ok(());
    }
    match child.try_wait() {
        Ok(Some(status)) => {
            let out = std::fs::read(&path).unwrap_or_default();
            // A file that has become shorter was rotated.
            let tail = String::from_utf8_lossy(out.get(length as usize..).unwrap_or(&out)).into_owned();
            let lines: Vec<&str> = tail.lines().rev().take(8).collect();
            let reason: Vec<&str> = lines.into_iter().rev().collect();
            Err(format!(
                "the server exited during startup ({status}):\n{}\nthe full output is in {}",
                reason.join("\n"),
                path.display()
            ))
        }
        _ => Ok(()),
    }
}

/// Waits for the server to report that it is ready. Returns `false` if the pipe is closed first, and `true`
/// on timeout.
fn wait_ready(ready: &OwnedFd) -> bool {
    let deadline = Instant::now() + WAIT;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return true;
        }
        let timeout =
            rustix::time::Timespec { tv_sec: left.as_secs() as i64, tv_nsec: left.subsec_nanos().into() };
        let mut fds = [PollFd::new(ready, PollFlags::IN)];
        match poll(&mut fds, Some(&timeout)) {
            Ok(0) => return true,
            Ok(_) => {
                let mut word = [0; 1];
                let Ok(mut pipe) = ready.try_clone().map(std::fs::File::from) else { return false };
                let served = pipe.read(&mut word).is_ok_and(|n| n == 1);
                // The child's exit status becomes available shortly after its pipe is closed.
                std::thread::sleep(Duration::from_millis(if served { 0 } else { 50 }));
                return served;
            }
            Err(_) => {}
        }
    }
}

/// Starts a new session, so that the server survives when the launcher's terminal is closed.
pub(crate) fn detach() {
    let _ = rustix::process::setsid();
}

/// Returns the file in one of `log_dirs` that the launcher redirected this process's output to.
pub(crate) fn console_file(log_dirs: &[PathBuf]) -> Option<PathBuf> {
    let stdout = rustix::fs::fstat(rustix::stdio::stdout()).ok()?;
    log_dirs.iter().map(|dir| dir.join(CONSOLE_FILE)).find(|path| {
        rustix::fs::stat(path).is_ok_and(|file| (file.st_dev, file.st_ino) == (stdout.st_dev, stdout.st_ino))
    })
}

/// Notifies the launcher, if there is one, that the server is ready, and closes the pipe.
pub(crate) fn notify_ready() {
    if !std::env::args_os().any(|a| a == DETACHED) {
        return;
    }
    let _ = rustix::io::write(rustix::stdio::stdin(), b".");
    if let Ok(null) = OpenOptions::new().read(true).open("/dev/null") {
        let _ = rustix::stdio::dup2_stdin(&null);
    }
}
