//! `ottla dev` on free ports, and the commands that a user runs against it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Background, LIMIT, scratch};
use crate::process;
use crate::retry::retry;
use crate::server::binary;

pub struct Dev {
    pub process: Background,
    pub dir: PathBuf,
    pub ready: Value,
    /// The client properties of a secured cluster's user.
    pub login: Option<PathBuf>,
}

impl Dev {
    pub fn start(name: &str, options: &[&str]) -> Result<Dev> {
        let dir = scratch(name)?;
        let mut command = Command::new(binary());
        command
            .args(["dev", "--nodes", "1", "--port", "0", "--ready", "json"])
            .args(options)
            .current_dir(&dir);
        let process = Background::spawn(&mut command, dir.join("out"))?;
        let ready = retry(LIMIT, 10, || {
            let text = process.text();
            let line =
                text.lines().find(|line| line.starts_with("{\"bootstrap_servers\"")).context(text.clone())?;
            Ok(serde_json::from_str(line)?)
        })?;
        Ok(Dev { process, dir, ready, login: None })
    }

    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.dir.join(name), text)?)
    }

    /// Runs a command that must exit with `code`, and returns its standard output, followed by its errors if it fails.
    pub fn run(&self, line: &str, input: &str, code: i32) -> Result<String> {
        let text = |name: &str| self.ready[name].as_str().unwrap_or_default();
        let mut command = Command::new(binary());
        command
            .args(line.split(' '))
            .current_dir(&self.dir)
            .env("OTTLA_BOOTSTRAP", text("bootstrap_servers"));
        match &self.login {
            Some(file) => command.env("OTTLA_COMMAND_CONFIG", file),
            None => command.env("OTTLA_SCHEMA_REGISTRY", text("schema_registry_url")),
        };
        let output = process::fed(&mut command, input, LIMIT)?;
        ensure!(output.status.code() == Some(code), "{line}: {}\n{}", output.status, output.tail());
        Ok(if code == 0 { output.stdout } else { output.stdout + &output.stderr })
    }

    pub fn prints(&self, line: &str, code: i32, words: &[&str]) -> Result<()> {
        let output = self.run(line, "", code)?;
        ensure!(words.iter().all(|word| output.contains(word)), "{line} lacks one of {words:?}:\n{output}");
        Ok(())
    }

    pub fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(line, "", 0)?)?)
    }
}
