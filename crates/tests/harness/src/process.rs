//! Runs child processes with a timeout, capturing or streaming their output, and locates the workspace's
//! directories.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// Holds the start of a test run's port range. Runs with different values can share a machine and a checkout.
pub const PORT_BASE: &str = "OTTLA_TEST_PORT_BASE";

/// Returns the workspace root.
pub fn root() -> PathBuf {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest.ancestors().nth(3).expect("this crate is in the workspace's `crates/tests`").to_path_buf()
}

/// Returns Cargo's target directory, which also holds downloads and benchmark results.
pub fn target() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(dir) => root().join(dir),
        None => root().join("target"),
    }
}

/// Creates an empty directory for one test suite under `target/system-tests`.
pub fn scratch(name: &str) -> Result<PathBuf> {
    let dir = target().join("system-tests").join(format!("it-{name}"));
    empty_dir(&dir)?;
    Ok(dir)
}

/// Creates `dir`, deleting whatever an earlier run left in it.
pub fn empty_dir(dir: &Path) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir).with_context(|| format!("failed to remove {}", dir.display()))?;
    }
    Ok(fs::create_dir_all(dir)?)
}

/// Returns a command that runs, in the workspace root, the same Cargo that started this process.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    // The outer Cargo set these for this process; they must not leak into the inner one.
    command.env_remove("CARGO_MANIFEST_DIR").env_remove("CARGO_PKG_NAME");
    command
}

/// The exit status and output of a process.
pub struct Output {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Returns the last lines of both streams, for error messages.
    pub fn tail(&self) -> String {
        let mut text = String::new();
        for (name, stream) in [("stdout", &self.stdout), ("stderr", &self.stderr)] {
            if !stream.is_empty() {
                text.push_str(&format!("\n--- {name}\n{}", last_lines(stream, 25)));
            }
        }
        text
    }
}

/// A child process that is killed and reaped on drop.
pub struct KillOnDrop(pub Child);

impl Deref for KillOnDrop {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for KillOnDrop {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a command to completion and captures its output. Kills it and fails if it exceeds `limit`.
pub fn capture(command: &mut Command, limit: Duration) -> Result<Output> {
    run_to_completion(command.stdin(Stdio::null()), "", limit)
}

/// Like [`capture`], and writes `input` to the command's standard input.
pub fn fed(command: &mut Command, input: &str, limit: Duration) -> Result<Output> {
    run_to_completion(command.stdin(Stdio::piped()), input, limit)
}

fn run_to_completion(command: &mut Command, input: &str, limit: Duration) -> Result<Output> {
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("failed to start {}", shown(command)))?;
    let stdout = drain(child.stdout.take().expect("stdout is a pipe"));
    let stderr = drain(child.stderr.take().expect("stderr is a pipe"));
    // Ignore a broken pipe: the child may have exited without reading everything.
    let _ = child.stdin.take().map(|mut to| to.write_all(input.as_bytes()));
    let status = wait(&mut child, limit)?;
    if status.is_none() {
        let _ = child.kill();
    }
    let (stdout, stderr) = (collect(&stdout), collect(&stderr));
    match status {
        Some(status) => Ok(Output { status, stdout, stderr }),
        None => {
            let status = child.wait()?;
            let output = Output { status, stdout, stderr };
            bail!("{} timed out after {} s{}", shown(command), limit.as_secs(), output.tail())
        }
    }
}

/// Like [`capture`], but returns only standard output. A non-zero exit status is an error that includes the
/// last lines of output.
pub fn checked(command: &mut Command, limit: Duration) -> Result<String> {
    let output = capture(command, limit)?;
    if !output.status.success() {
        bail!("{} failed ({}){}", shown(command), output.status, output.tail());
    }
    Ok(output.stdout)
}

/// Runs a command with inherited standard streams. A non-zero exit status is an error.
pub fn stream(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("failed to start {}", shown(command)))?;
    if !status.success() {
        bail!("{} failed ({status})", shown(command));
    }
    Ok(())
}

/// Waits for `child` to exit. Returns `None` if it is still running after `limit`.
pub fn wait(child: &mut Child, limit: Duration) -> Result<Option<ExitStatus>> {
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if start.elapsed() > limit {
            return Ok(None);
        }
        thread::sleep(Duration::from_millis(if start.elapsed().as_secs() < 2 { 2 } else { 20 }));
    }
}

/// Sends a signal (`TERM`, `KILL`, or `0` to test for existence). Returns false if there is no such process.
pub fn signal(pid: u32, name: &str) -> bool {
    let script = format!("kill -{name} {pid}");
    Command::new("sh").args(["-c", &script]).stderr(Stdio::null()).status().is_ok_and(|s| s.success())
}

/// Appends both output streams of `command` to the file `log`, and gives it no input.
pub fn log_to(command: &mut Command, log: &Path) -> Result<()> {
    let log = File::options().create(true).append(true).open(log)?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    Ok(())
}

/// Returns what a process has written to a file so far. A missing file reads as empty.
pub fn read_log(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
}

/// Returns the last `count` lines of `text`.
pub fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

/// Formats a command line for messages.
pub fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let mut text = program.file_name().unwrap_or_default().to_string_lossy().into_owned();
    for argument in command.get_args() {
        let argument = argument.to_string_lossy();
        text.push(' ');
        text.push_str(&argument.chars().take(120).collect::<String>());
    }
    text
}

/// Reads a pipe to its end on a thread of its own, and passes on each chunk.
fn drain(mut stream: impl Read + Send + 'static) -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut chunk = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = stream.read(&mut chunk) {
            let _ = sender.send(chunk[..length].to_vec());
        }
    });
    receiver
}

/// Returns the output of a child that has ended.
///
/// A grandchild may keep the pipe open, so the wait for its end is limited. The limit counts short waits and not
/// the time, so that a stall of the machine does not use it up.
fn collect(chunks: &mpsc::Receiver<Vec<u8>>) -> String {
    let mut bytes: Vec<u8> = chunks.try_iter().flatten().collect();
    for _ in 0..500 {
        match chunks.recv_timeout(Duration::from_millis(10)) {
            Ok(chunk) => bytes.extend(chunk),
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
