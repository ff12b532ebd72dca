//! Builds an image from a Dockerfile with buildah, without a registry: mmdebstrap creates the base image.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::{install, process};

const TIMEOUT: Duration = Duration::from_secs(1800);
/// The name in the Dockerfiles' `FROM` lines.
const BASE: &str = "docker.io/library/debian:bookworm-slim";

/// Returns a tar archive of a minimal Debian system with these packages, which is created once.
pub(in crate::it) fn debian_with(packages: &[&str]) -> Result<PathBuf> {
    let dir = process::target().join("peers").join([&["debian-base"], packages].concat().join("-"));
    let archive = dir.join("base.tar");
    install::once(&dir, "bookworm minbase", || {
        eprintln!("creating a Debian base system with mmdebstrap");
        let mut mmdebstrap = Command::new("mmdebstrap");
        mmdebstrap.args(packages.iter().map(|package| format!("--include={package}")));
        process::checked(mmdebstrap.args(["--variant=minbase", "bookworm"]).arg(&archive), TIMEOUT).map(drop)
    })?;
    Ok(archive)
}

/// Returns a buildah command that keeps its images in the directory `storage`.
pub(in crate::it) fn buildah(storage: &Path) -> Command {
    let mut command = Command::new("buildah");
    command.args(["--storage-driver", "vfs", "--root"]).arg(storage.join("images"));
    command.arg("--runroot").arg(storage.join("run"));
    command
}

/// Builds `dockerfile` as the image `name` and writes it to `archive`, in the format of `docker save`.
///
/// `tree` is a release tree in a directory named `ottla`. Its parent is the build context.
pub(in crate::it) fn build(tree: &Path, dockerfile: &Path, name: &str, archive: &Path) -> Result<()> {
    let context = tree.parent().context("the release tree has no parent directory")?;
    let storage = PathBuf::from(format!("{}.storage", archive.display()));
    let _ = fs::remove_dir_all(&storage);
    let _ = fs::remove_file(archive);
    let run = |command: &mut Command| process::checked(command, TIMEOUT);
    let buildah = || buildah(&storage);

    let base = run(buildah().args(["from", "scratch"]))?.trim().to_owned();
    run(buildah().args(["add", "--quiet", &base]).arg(debian_with(&[])?).arg("/"))?;
    // As in Debian's official image.
    let path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    run(buildah().args(["config", "--env", path, &base]))?;
    run(buildah().args(["commit", "--quiet", "--rm", "--format", "docker", &base, BASE]))?;

    let mut bud = buildah();
    // The Docker format keeps HEALTHCHECK, and chroot isolation needs no container runtime.
    bud.args(["bud", "--format", "docker", "--isolation", "chroot", "--pull-never", "--tag", name]);
    run(bud.arg("--file").arg(dockerfile).arg(context))?;
    run(buildah().args(["push", "--quiet", name, &format!("docker-archive:{}:{name}", archive.display())]))?;
    Ok(fs::remove_dir_all(&storage)?)
}
