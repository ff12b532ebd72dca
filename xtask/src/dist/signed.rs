//! Signs release files as Apache Kafka does: a detached `NAME.asc`, which `gpg --verify` checks.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use ottla_harness::process;

const TIMEOUT: Duration = Duration::from_secs(120);

/// A GnuPG signing key.
pub struct Signer {
    key: String,
}

impl Signer {
    /// Selects a key from the user's keyring (`GNUPGHOME`) by id or email address.
    pub fn of(key: &str) -> Signer {
        Signer { key: key.to_owned() }
    }

    /// Writes `FILE.asc`.
    pub fn sign(&self, file: &Path) -> Result<()> {
        let signature = format!("{}.asc", file.display());
        let mut gpg = Command::new("gpg");
        gpg.args(["--batch", "--yes", "--pinentry-mode", "loopback"]);
        gpg.args(["--local-user", &self.key, "--armor", "--output", &signature, "--detach-sign"]).arg(file);
        process::checked(&mut gpg, TIMEOUT).with_context(|| format!("signing with the key {}", self.key))?;
        Ok(())
    }
}
