//! Signatures beside what is given away, as Apache Kafka's releases have them: `NAME.asc`, checked with `gpg --verify`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use ottla_harness::process;

const LIMIT: Duration = Duration::from_secs(120);

/// A key of gpg's.
pub struct Signer {
    key: String,
}

impl Signer {
    /// A key that this user's gpg keeps (`GNUPGHOME`), by its id or mail address.
    pub fn of(key: &str) -> Signer {
        Signer { key: key.to_owned() }
    }

    /// Writes `FILE.asc`.
    pub fn sign(&self, file: &Path) -> Result<()> {
        let signature = format!("{}.asc", file.display());
        let mut gpg = Command::new("gpg");
        gpg.args(["--batch", "--yes", "--pinentry-mode", "loopback"]);
        gpg.args(["--local-user", &self.key, "--armor", "--output", &signature, "--detach-sign"]).arg(file);
        process::checked(&mut gpg, LIMIT).with_context(|| format!("signing with the key {}", self.key))?;
        Ok(())
    }
}
