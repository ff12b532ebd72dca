//! Installs Kubernetes, and builds the images that do not depend on this checkout. Each is created once.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::it::images;
use crate::{install, process, releases};

const TIMEOUT: Duration = Duration::from_secs(3600);
/// The release that the cluster is upgraded from.
const PREVIOUS: &str = releases::FORMAT_2;
/// The release whose chart is upgraded to this one.
const RELEASED_CHART: &str = releases::FORMAT_3;
const CONDA_PACKAGES: &str =
    "kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd";
/// These are only unpacked, because installing containerd would start it on the host.
const DEBIAN_PACKAGES: &str = "containerd runc containernetworking-plugins busybox-static dnsmasq-base \
                               libdbus-1-3 libnetfilter-conntrack3 libnfnetlink0";

fn run(command: &mut Command) -> Result<()> {
    process::checked(command, TIMEOUT).map(drop)
}

/// Copies a file or a directory, with its modes.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    run(Command::new("cp").arg("-a").arg(from).arg(to))
}

/// Returns a directory with Kubernetes and Helm in `conda`, and the container runtime in `debian`.
pub fn tools() -> Result<PathBuf> {
    let dir = process::target().join("peers/kubernetes");
    install::once(&dir, &format!("{CONDA_PACKAGES}\n{DEBIAN_PACKAGES}"), || {
        eprintln!("installing Kubernetes, Helm and containerd");
        install_from_conda(&dir.join("conda"), CONDA_PACKAGES)?;

        let debs = dir.join("debs");
        fs::create_dir(&debs)?;
        let download = || {
            run(Command::new("apt-get").arg("download").args(DEBIAN_PACKAGES.split(' ')).current_dir(&debs))
        };
        if download().is_err() {
            run(Command::new("apt-get").args(["update", "-q"]))?;
            download()?;
        }
        for package in fs::read_dir(&debs)? {
            run(Command::new("dpkg").arg("--extract").arg(package?.path()).arg(dir.join("debian")))?;
        }
        Ok(())
    })?;
    Ok(dir)
}

/// Returns Helm alone, which is a much smaller download than [`tools`].
pub fn helm() -> Result<PathBuf> {
    const PACKAGE: &str = "kubernetes-helm=4";
    let dir = process::target().join("peers/helm");
    install::once(&dir, PACKAGE, || install_from_conda(&dir.join("conda"), PACKAGE))?;
    Ok(dir.join("conda/bin/helm"))
}

fn install_from_conda(prefix: &Path, packages: &str) -> Result<()> {
    let mut micromamba = Command::new("micromamba");
    micromamba.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
    run(micromamba.arg(prefix).args(packages.split(' ')))
}

/// Writes a tar archive with the released chart in `released/`.
pub fn released_chart(archive: &Path) -> Result<()> {
    let (output, chart) = (archive.to_string_lossy(), format!("{RELEASED_CHART}:packaging/helm/ottla"));
    releases::git(RELEASED_CHART, &["archive", "--prefix=released/", "--output", &output, &chart]).map(drop)
}

/// Returns the archive of `localhost/pause:test`, which holds the namespaces of each pod.
pub fn pause_image(tools: &Path) -> Result<PathBuf> {
    const DOCKERFILE: &str =
        "FROM scratch\nCOPY ottla/busybox /\nENTRYPOINT [\"/busybox\", \"sleep\", \"2147483647\"]\n";
    let dir = process::target().join("peers/pause-image");
    let archive = dir.join("pause.tar");
    install::once(&dir, DOCKERFILE, || {
        let tree = dir.join("context/ottla");
        fs::create_dir_all(&tree)?;
        let places = ["debian/bin/busybox", "debian/usr/bin/busybox"].map(|place| tools.join(place));
        copy(places.iter().find(|place| place.exists()).context("busybox-static has no busybox")?, &tree)?;
        fs::write(dir.join("Dockerfile"), DOCKERFILE)?;
        images::build(&tree, &dir.join("Dockerfile"), "localhost/pause:test", &archive)
    })?;
    Ok(archive)
}

/// Returns the archive of `localhost/ottla:previous`, built from that release's own Dockerfile.
pub fn previous_image() -> Result<PathBuf> {
    let dir = process::target().join("peers/ottla-14cc782-image");
    let archive = dir.join("previous.tar");
    install::once(&dir, PREVIOUS, || {
        let (source, tree) = (releases::source(PREVIOUS)?, dir.join("context/ottla"));
        fs::create_dir_all(&tree)?;
        for part in ["bin", "config", "packaging/container"] {
            copy(&source.join(part), &tree)?;
        }
        run(Command::new("strip")
            .arg("-o")
            .arg(tree.join("bin/ottla"))
            .arg(source.join("target/debug/ottla")))?;
        run(Command::new("chmod").args(["-R", "755"]).arg(&tree))?;
        images::build(&tree, &tree.join("container/Dockerfile"), "localhost/ottla:previous", &archive)
    })?;
    Ok(archive)
}
