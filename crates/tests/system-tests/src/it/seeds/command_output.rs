//! The output and exit status of a shell command, with chainable assertions.

use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::process::Output;

/// A finished command.
#[derive(Clone, Debug)]
pub struct CommandOutput {
    pub typed: String,
    /// The exit status as a shell reports it: 128 plus the signal number if the command was killed.
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
    pub took: Duration,
}

impl CommandOutput {
    pub fn new(typed: &str, output: Output, took: Duration) -> CommandOutput {
        let status = output.status;
        let code = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default());
        CommandOutput { typed: typed.to_owned(), code, stdout: output.stdout, stderr: output.stderr, took }
    }

    fn shown(&self) -> String {
        let short = |text: &str| text.lines().take(20).collect::<Vec<_>>().join("\n");
        format!(
            "`{}` -> exit {}, stdout `{}`, stderr `{}`",
            self.typed.chars().take(160).collect::<String>(),
            self.code,
            short(&self.stdout),
            short(&self.stderr)
        )
    }

    /// Asserts the exit status.
    pub fn code(self, code: i32) -> Result<CommandOutput> {
        ensure!(self.code == code, "exit {code} expected: {}", self.shown());
        Ok(self)
    }

    pub fn out(self, word: &str) -> Result<CommandOutput> {
        ensure!(self.stdout.contains(word), "stdout lacks `{word}`: {}", self.shown());
        Ok(self)
    }

    pub fn err(self, word: &str) -> Result<CommandOutput> {
        ensure!(self.stderr.contains(word), "stderr lacks `{word}`: {}", self.shown());
        Ok(self)
    }

    /// Asserts that standard output or standard error contains `word`.
    pub fn prints(self, word: &str) -> Result<CommandOutput> {
        let both = self.stdout.contains(word) || self.stderr.contains(word);
        ensure!(both, "the output lacks `{word}`: {}", self.shown());
        Ok(self)
    }

    pub fn lacks(self, word: &str) -> Result<CommandOutput> {
        let neither = !self.stdout.contains(word) && !self.stderr.contains(word);
        ensure!(neither, "the output contains `{word}`: {}", self.shown());
        Ok(self)
    }

    pub fn no_out(self) -> Result<CommandOutput> {
        ensure!(self.stdout.is_empty(), "stdout is not empty: {}", self.shown());
        Ok(self)
    }

    pub fn no_err(self) -> Result<CommandOutput> {
        ensure!(self.stderr.is_empty(), "stderr is not empty: {}", self.shown());
        Ok(self)
    }

    pub fn within(self, limit: Duration) -> Result<CommandOutput> {
        ensure!(self.took <= limit, "within {limit:?}, not {:?}: {}", self.took, self.shown());
        Ok(self)
    }

    /// Asserts a custom condition.
    pub fn that(self, what: &str, so: impl FnOnce(&CommandOutput) -> bool) -> Result<CommandOutput> {
        ensure!(so(&self), "{what}: {}", self.shown());
        Ok(self)
    }

    /// Returns the first line that contains `word`, or an empty string.
    pub fn line(&self, word: &str) -> String {
        let mut lines = self.stdout.lines().chain(self.stderr.lines());
        lines.find(|line| line.contains(word)).unwrap_or_default().trim().to_owned()
    }

    /// Returns the first non-empty line and the exit status, for the result table.
    pub fn seen(self) -> Result<String> {
        let first = self.stdout.lines().chain(self.stderr.lines()).find(|line| !line.trim().is_empty());
        Ok(format!("{} (exit {})", first.unwrap_or("silence").trim(), self.code))
    }

    /// Returns the line that contains `word` and the exit status, for the result table.
    pub fn seen_at(self, word: &str) -> Result<String> {
        Ok(format!("{} (exit {})", self.line(word), self.code))
    }
}
