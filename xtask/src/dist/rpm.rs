//! Builds the RPM package with `rpmbuild`, from `packaging/rpm/ottla.spec` and the files of the Debian package.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{deb, directory, source_date_epoch, version};
use ottla_harness::machine::{self, Need};
use ottla_harness::process;

const TIMEOUT: Duration = Duration::from_secs(900);

/// Packages the release tree, which must already exist, and returns the package's path.
pub fn build(revision: u32) -> Result<PathBuf> {
    let rpmbuild =
        machine::on_path("rpmbuild").with_context(|| format!("--rpm needs {}", Need::Rpm.how()))?;
    let stage = directory().join("rpm");
    if stage.exists() {
        fs::remove_dir_all(&stage)?;
    }
    deb::lay_out(&stage.join("files"))?;
    // A tilde sorts a pre-release before its release.
    let version = version()?.replace('-', "~");
    let name = format!("ottla-{version}-{revision}.{}.rpm", std::env::consts::ARCH);
    let mut command = Command::new(rpmbuild);
    command.args(["-bb", "--quiet", "--target", std::env::consts::ARCH]);
    for definition in [
        format!("ottla_version {version}"),
        format!("ottla_revision {revision}"),
        format!("ottla_files {}", stage.join("files").display()),
        format!("_topdir {}", stage.display()),
        format!("_dbpath {}", stage.join("database").display()),
        format!("_rpmdir {}", directory().display()),
        format!("_rpmfilename {name}"),
        // Every version of rpm reads gzip.
        "_binary_payload w9.gzdio".to_owned(),
        // The package must not depend on when and where it is built.
        "_buildhost localhost".to_owned(),
        "use_source_date_epoch_as_buildtime 1".to_owned(),
        "clamp_mtime_to_source_date_epoch 1".to_owned(),
    ] {
        command.arg("--define").arg(definition);
    }
    command.env("SOURCE_DATE_EPOCH", source_date_epoch()?.to_string());
    process::checked(command.arg(process::root().join("packaging/rpm/ottla.spec")), TIMEOUT)?;
    fs::remove_dir_all(&stage)?;
    Ok(directory().join(name))
}
