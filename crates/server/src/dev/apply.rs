//! `ottla dev --apply`: runs `ottla apply` before the cluster is announced as ready.

use std::process::{Command, Stdio};

use super::Arguments;

/// Applies the files of `--apply`, if there are any.
pub(super) fn run(
    arguments: &Arguments,
    bootstrap: &str,
    command_config: Option<String>,
) -> Result<(), String> {
    if arguments.apply.is_empty() {
        return Ok(());
    }
    let failed = |error: std::io::Error| format!("failed to run ottla apply: {error}");
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command
        .args(["apply", "--bootstrap", bootstrap])
        .args(command_config.iter().flat_map(|file| ["--command-config", file]));
    for file in &arguments.apply {
        command.arg("--file").arg(file);
    }
    // These would name another cluster. Standard output may be reserved for JSON.
    command
        .env_remove("OTTLA_COMMAND_CONFIG")
        .env_remove("OTTLA_SCHEMA_REGISTRY")
        .stdin(Stdio::null())
        .stdout(std::io::stderr());
    match command.status().map_err(failed)?.success() {
        true => Ok(()),
        false => Err("stopping, because the files of --apply could not be applied".to_owned()),
    }
}
