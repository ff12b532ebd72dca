//! The latest kafkajs, with its external compression codecs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::{Client, lines_of, sources};
use crate::install;

/// kafkajs on this Node.js.
pub fn client(node: PathBuf) -> Result<Client> {
    let dir = install()?;
    let package = fs::read_to_string(dir.join("node_modules/kafkajs/package.json"))?;
    let package: serde_json::Value = serde_json::from_str(&package)?;
    let version = package["version"].as_str().context("a package has a version")?.to_owned();
    let checks = vec![
        "create",
        "none",
        "gzip",
        "snappy",
        "lz4",
        "zstd",
        "headers",
        "times",
        "idempotent",
        "group",
        "commit",
        "configs",
        "partitions",
        "groups",
        "delete-records",
        "delete",
    ];
    let run = move |bootstrap: &str, prefix: &str, phase: &str| {
        let mut command = Command::new(&node);
        command
            .arg(dir.join("suite.js"))
            .args([bootstrap, prefix, phase])
            .env("KAFKAJS_NO_PARTITIONER_WARNING", "1");
        lines_of(&mut command)
    };
    Ok(Client { name: format!("kafkajs {version}"), checks, run: Box::new(run) })
}

/// Installs the packages under `target/` and copies the test program beside them, where Node.js resolves its
/// imports.
pub fn install() -> Result<PathBuf> {
    let dir = install::npm_packages("node", &sources("node").join("package.json"))?;
    fs::copy(sources("node").join("suite.js"), dir.join("suite.js"))?;
    Ok(dir)
}
