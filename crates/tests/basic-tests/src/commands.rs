//! Runs the commands of the release tree, in the foreground or the background, and writes their configuration.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::dist;
use crate::process::{self, KillOnDrop, Output};
use crate::server::no_panic;

/// Hang guard for one Ottla command or its effects, allowing for a busy machine.
pub const LIMIT: Duration = Duration::from_secs(60);

/// A script of the release tree.
pub fn script(name: &str) -> Command {
    let mut command = Command::new(dist::tree().join("bin").join(name));
    command.env_remove("LOG_DIR");
    command
}

/// Runs a command and returns its output, whatever the exit status.
pub fn run_command(command: &mut Command) -> Result<Output> {
    process::capture(command, LIMIT)
}

/// Runs a command that must succeed, and returns its standard output.
pub fn run_ok(command: &mut Command) -> Result<String> {
    process::checked(command, LIMIT)
}

/// Writes a copy of the default configuration with these properties overridden.
pub fn config(dir: &Path, changes: &[(&str, &str)]) -> Result<PathBuf> {
    let stock = fs::read_to_string(dist::tree().join("config/kraft/server.properties"))?;
    let key = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
    let changed: Vec<&str> = changes.iter().map(|(key, _)| *key).collect();
    let mut lines: Vec<String> =
        stock.lines().filter(|line| !changed.contains(&key(line).as_str())).map(str::to_owned).collect();
    lines.extend(changes.iter().map(|(key, value)| format!("{key}={value}")));
    let file = dir.join("server.properties");
    fs::write(&file, lines.join("\n") + "\n")?;
    Ok(file)
}

/// Writes the default configuration with the given ports and node id, and a log directory in `dir`.
pub fn own_config(dir: &Path, node: u16, ports: [u16; 2]) -> Result<PathBuf> {
    let data = dir.join("data").display().to_string();
    config(
        dir,
        &[
            ("node.id", &node.to_string()),
            ("controller.quorum.voters", &format!("{node}@localhost:{}", ports[1])),
            ("listeners", &format!("PLAINTEXT://:{},CONTROLLER://:{}", ports[0], ports[1])),
            ("advertised.listeners", &format!("PLAINTEXT://localhost:{}", ports[0])),
            ("log.dirs", &data),
        ],
    )
}

/// A process in the background whose output goes to a file.
pub struct Background {
    pub child: KillOnDrop,
    pub log: PathBuf,
}

impl Background {
    pub fn spawn(command: &mut Command, log: PathBuf) -> Result<Background> {
        Background::with_input(command, Stdio::null(), log)
    }

    pub fn with_input(command: &mut Command, input: Stdio, log: PathBuf) -> Result<Background> {
        let file = File::create(&log)?;
        command.stdin(input).stdout(file.try_clone()?).stderr(file);
        let child = KillOnDrop(command.spawn().with_context(|| process::shown(command))?);
        Ok(Background { child, log })
    }

    pub fn text(&self) -> String {
        process::read_log(&self.log)
    }

    /// Waits until the output contains `word`. Fails if the process exits first.
    pub fn until(&mut self, word: &str) -> Result<()> {
        let start = Instant::now();
        while !self.text().contains(word) {
            if let Some(status) = self.child.try_wait()? {
                // It may have printed the word just before it exited.
                ensure!(
                    self.text().contains(word),
                    "the process exited ({status}) without printing `{word}`:\n{}",
                    self.text()
                );
                break;
            }
            ensure!(start.elapsed() < LIMIT, "no `{word}` within {} s:\n{}", LIMIT.as_secs(), self.text());
            thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Sends the signal and returns the output. The process must exit with status 0.
    pub fn end(mut self, signal: &str) -> Result<String> {
        process::signal(self.child.id(), signal);
        let status = process::wait(&mut self.child, LIMIT)?;
        let status =
            status.with_context(|| format!("still there {} s after SIG{signal}", LIMIT.as_secs()))?;
        ensure!(status.success(), "the process exited with {status} after SIG{signal}:\n{}", self.text());
        no_panic(&self.text())?;
        Ok(self.text())
    }
}

/// Returns the contents of every file under a directory, for checking that nothing changed.
pub fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            all.extend(contents(&path));
            all.insert(path, Vec::new());
        } else {
            let bytes = fs::read(&path).unwrap_or_default();
            all.insert(path, bytes);
        }
    }
    all
}
