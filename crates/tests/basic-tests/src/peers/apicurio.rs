//! Apicurio Registry, an independent implementation of the schema registry's API.

use std::process::Command;

use anyhow::Result;

use super::install::registry;

/// Returns the command that runs Apicurio Registry on this port. By default it stores everything in memory.
pub fn apicurio(port: u16) -> Result<Command> {
    let release = registry()?;
    let mut java = Command::new(release.java());
    java.args(["-Xmx512M", "-jar"]).arg(release.dir.join("quarkus-run.jar"));
    java.env("QUARKUS_HTTP_HOST", "localhost").env("QUARKUS_HTTP_PORT", port.to_string());
    java.env("QUARKUS_MANAGEMENT_HOST", "localhost").env("QUARKUS_MANAGEMENT_PORT", "0");
    for what in ["GROUP", "ARTIFACT", "ARTIFACT_VERSION"] {
        java.env(format!("APICURIO_REST_DELETION_{what}_ENABLED"), "true");
    }
    Ok(java)
}
