//! `cargo xtask dist`: creates the release tree, with Kafka's layout, in `target/dist/ottla/`, and a
//! reproducible `.tgz` of it with checksums.
//!
//! Options add a Debian package, an RPM, signatures and the test fixtures for other languages. The binary is that of
//! `cargo build --release`. Tagged releases add link-time and profile-guided optimisation (`--pgo`) and are linked
//! statically (`--static`), so that they run on any Linux of the same architecture.

pub mod deb;
mod linked;
mod pgo;
pub mod reproducible;
mod rpm;
mod signed;

use std::fs;
use std::num::NonZeroU32;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use ottla_harness::dist::{directory, tree, without_directives};
use ottla_harness::{build, fixtures, machine, process};
use signed::Signer;

pub const USAGE: &str = "\
usage: cargo xtask dist [--lto | --pgo | --pgo-profile FILE] [--static] [--deb] [--rpm] [--revision N] [--fixtures]
                        [--sign KEY] | --tree

  --lto       compile again, with link-time optimisation and without local paths
  --pgo       as --lto, and optimise with a profile, which an instrumented binary records first; releases do this
  --pgo-profile FILE
              as --pgo, with the profile that was published with a release; this reproduces the release
  --static    link statically with musl, so that the binary runs on any Linux of this architecture; releases do this
  --deb       also build a Debian package
  --rpm       also build an RPM package; needs rpmbuild
  --revision N
              number the Debian and RPM packages as the Nth packaging of this version, which upgrades the earlier ones
  --fixtures  also build the test fixtures, which contain the binary: a wheel, an npm package and a jar
  --sign KEY  write an ASCII-armored signature beside each file, with this GnuPG key
  --tree      only lay out the release tree
  --ordered   deprecated; accepted and ignored
";

/// The options of `cargo xtask dist`.
#[derive(Default)]
struct Release {
    lto: bool,
    pgo: Option<pgo::Source>,
    is_static: bool,
    debian: bool,
    rpm: bool,
    revision: Option<NonZeroU32>,
    fixtures: bool,
    signer: Option<Signer>,
}

impl Release {
    /// Parses the arguments after `dist`.
    fn parse(words: &[&str]) -> Result<Release> {
        let mut release = Release::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match *word {
                "--lto" => release.lto = true,
                "--pgo" => release.pgo = Some(pgo::Source::Training),
                "--pgo-profile" => release.pgo = Some(pgo::Source::File(words.next().context(USAGE)?.into())),
                "--static" => release.is_static = true,
                "--ordered" => eprintln!("warning: --ordered is deprecated and has no effect"),
                "--deb" => release.debian = true,
                "--rpm" => release.rpm = true,
                "--revision" => {
                    let number = words.next().and_then(|word| word.parse().ok());
                    release.revision = Some(number.context("--revision needs a positive number")?);
                }
                "--fixtures" => release.fixtures = true,
                "--sign" => release.signer = Some(Signer::of(words.next().context(USAGE)?)),
                other => bail!("unknown option '{other}'\n\n{USAGE}"),
            }
        }
        Ok(release)
    }
}

/// Builds the binary, the release tree and the packages.
fn run(release: &Release) -> Result<()> {
    let target = release.is_static.then(linked::target).transpose()?;
    let (program, profile) = match &release.pgo {
        Some(source) => {
            pgo::build(source, target.as_deref()).map(|(program, profile)| (program, Some(profile)))?
        }
        None if release.lto => (build::tagged(target.as_deref(), &[])?, None),
        None => (build::binary(target.as_deref())?, None),
    };
    lay_out_with(&program)?;
    println!("{}", tree().display());
    clear()?;
    let mut packages = vec![pack()?];
    if let Some(profile) = profile {
        let published = directory().join(profile_name()?);
        copy(&profile, &published, 0o644)?;
        packages.push(published);
    }
    if release.debian {
        packages.push(deb::build(release.revision)?);
    }
    if release.rpm {
        packages.push(rpm::build(release.revision.map_or(1, NonZeroU32::get))?);
    }
    if release.fixtures {
        packages.extend(fixtures_for(release.is_static)?);
    }
    for package in &packages {
        println!("{} ({} KiB)", package.display(), fs::metadata(package)?.len() / 1024);
    }
    sums(&packages)?;
    let Some(signer) = &release.signer else { return Ok(()) };
    packages.push(directory().join("SHA256SUMS"));
    packages.iter().try_for_each(|file| signer.sign(file))
}

/// Returns the name under which the optimisation profile is published.
fn profile_name() -> Result<String> {
    Ok(format!("ottla-{}-{}.profdata", version()?, std::env::consts::ARCH))
}

/// Builds the test fixtures for other languages, bundling the release tree's binary.
fn fixtures_for(is_static: bool) -> Result<[PathBuf; 3]> {
    let (program, dist) = (tree().join("bin/ottla"), directory());
    let machine = std::env::consts::ARCH;
    // A static binary runs on both glibc and musl systems.
    let platforms = match is_static {
        true => format!("manylinux_2_17_{machine}.musllinux_1_1_{machine}"),
        false => format!("linux_{machine}"),
    };
    Ok([
        fixtures::wheel(&program, &platforms, &dist)?,
        fixtures::npm_package(&program, &dist)?,
        fixtures::jar(&program, &dist)?,
    ])
}

/// Removes earlier packages, so that no stale signature or checksum is left next to a new one.
fn clear() -> Result<()> {
    for entry in fs::read_dir(directory())?.flatten() {
        if entry.file_type()?.is_file() {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Writes `NAME.sha512` for each package, and `SHA256SUMS` for all of them.
pub fn sums(packages: &[PathBuf]) -> Result<()> {
    let dist = directory();
    let sum = |program: &str, files: &[PathBuf]| {
        let names = files.iter().filter_map(|file| file.file_name());
        process::checked(Command::new(program).args(names).current_dir(&dist), Duration::from_secs(600))
    };
    for package in packages {
        let text = sum("sha512sum", std::slice::from_ref(package))
            .context("failed to run sha512sum (from coreutils)")?;
        fs::write(format!("{}.sha512", package.display()), text)?;
    }
    Ok(fs::write(dist.join("SHA256SUMS"), sum("sha256sum", packages)?)?)
}

/// Runs the command with the arguments after `dist`.
pub fn command(words: &[&str]) -> Result<()> {
    match words {
        ["--tree"] => lay_out_with(&build::binary(None)?),
        words => run(&Release::parse(words)?),
    }
}

/// Recreates the release tree with the given binary.
fn lay_out_with(program: &Path) -> Result<()> {
    let (root, tree) = (process::root(), tree());
    process::empty_dir(&tree)?;
    copy_dir(&root.join("bin"), &tree.join("bin"), 0o755)?;
    link_without_suffix(&tree.join("bin"))?;
    copy_dir(&root.join("config"), &tree.join("config"), 0o644)?;
    copy_dir(&root.join("packaging/container"), &tree.join("container"), 0o755)?;
    copy(&root.join("packaging/compose.yaml"), &tree.join("container/compose.yaml"), 0o644)?;
    copy_dir(&root.join("packaging/strimzi"), &tree.join("strimzi"), 0o755)?;
    copy_dir(&root.join("packaging/monitoring"), &tree.join("monitoring"), 0o644)?;
    fs::create_dir_all(tree.join("systemd"))?;
    for unit in ["ottla.service", "ottla@.service"] {
        copy(&root.join("packaging").join(unit), &tree.join("systemd").join(unit), 0o644)?;
    }
    for name in ["LICENSE", "NOTICE"] {
        copy(&root.join(name), &tree.join(name), 0o644)?;
    }
    for (from, to) in [("README.md", "README"), ("README.ko.md", "README.ko")] {
        let page = fs::read_to_string(root.join("packaging").join(from))?;
        fs::write(tree.join(to), without_directives(&page))?;
    }
    let binary = tree.join("bin/ottla");
    copy(program, &binary, 0o755)?;
    match machine::on_path("strip") {
        Some(strip) => {
            process::checked(Command::new(strip).arg(&binary), Duration::from_secs(600))?;
        }
        None => eprintln!("warning: the binary is not stripped, because `strip` (from binutils) is missing"),
    }
    completions_and_man_pages(&binary, &tree.join("share"))
}

/// Writes the shell completions and man pages, which the binary generates, under `share`.
fn completions_and_man_pages(binary: &Path, share: &Path) -> Result<()> {
    let limit = Duration::from_secs(600);
    for (shell, file) in [
        ("bash", "bash-completion/completions/ottla"),
        ("zsh", "zsh/vendor-completions/_ottla"),
        ("fish", "fish/vendor_completions.d/ottla.fish"),
    ] {
        let script = process::checked(Command::new(binary).args(["completion", shell]), limit)?;
        let file = share.join(file);
        fs::create_dir_all(file.parent().context("a directory")?)?;
        fs::write(file, script)?;
    }
    process::checked(Command::new(binary).args(["man", "--dir"]).arg(share.join("man")), limit).map(drop)
}

/// Links `kafka-x` to each `kafka-x.sh`, as Kafka's packages do.
fn link_without_suffix(bin: &Path) -> Result<()> {
    for entry in fs::read_dir(bin)? {
        let name = entry?.file_name();
        let Some(name) = name.to_str() else { continue };
        if let Some(plain) = name.strip_suffix(".sh") {
            std::os::unix::fs::symlink(name, bin.join(plain)).with_context(|| plain.to_owned())?;
        }
    }
    Ok(())
}

/// Creates the `.tgz` of the release tree.
pub fn pack() -> Result<PathBuf> {
    let version = version()?;
    let dist = directory();
    let name = format!("ottla-{version}");
    let (tar, archive) = (dist.join(format!("{name}.tar")), dist.join(format!("{name}.tgz")));
    let mut command = Command::new("tar");
    command.current_dir(&dist).args([
        "--sort=name",
        "--format=ustar",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
    ]);
    command.arg(format!("--mtime=@{}", source_date_epoch()?)).arg(format!("--transform=s,^ottla,{name},"));
    command.args(["--mode=u+rw,go+r-w", "-cf"]).arg(&tar).arg("ottla");
    process::checked(&mut command, Duration::from_secs(600))
        .context("failed to create the archive (GNU tar is required)")?;
    // A debug binary is packed only by tests, and is several times larger.
    let level = if build::profile() == "dev" { "-1" } else { "-9" };
    process::checked(Command::new("gzip").args([level, "-n", "-f"]).arg(&tar), Duration::from_secs(600))?;
    fs::rename(dist.join(format!("{name}.tar.gz")), &archive)?;
    Ok(archive)
}

/// Returns `SOURCE_DATE_EPOCH` or the time of the last commit, so that archives are reproducible.
fn source_date_epoch() -> Result<u64> {
    if let Ok(epoch) = std::env::var("SOURCE_DATE_EPOCH") {
        return epoch.trim().parse().context("SOURCE_DATE_EPOCH");
    }
    let mut git = Command::new("git");
    git.args(["log", "-1", "--format=%ct"]).current_dir(process::root());
    let text = process::checked(&mut git, Duration::from_secs(20));
    Ok(text.ok().and_then(|t| t.trim().parse().ok()).unwrap_or(0))
}

fn version() -> Result<String> {
    let manifest = fs::read_to_string(process::root().join("Cargo.toml"))?;
    let line = manifest.lines().find(|l| l.starts_with("version = ")).context("Cargo.toml has a version")?;
    line.split('"').nth(1).map(str::to_owned).context("the version is quoted")
}

fn copy_dir(from: &Path, to: &Path, mode: u32) -> Result<()> {
    fs::create_dir_all(to)?;
    let mut count = 0;
    for entry in fs::read_dir(from).with_context(|| from.display().to_string())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &to.join(entry.file_name()), mode)?;
        } else {
            copy(&entry.path(), &to.join(entry.file_name()), mode)?;
        }
        count += 1;
    }
    ensure!(count > 0, "{} is empty", from.display());
    Ok(())
}

fn copy(from: &Path, to: &Path, mode: u32) -> Result<()> {
    fs::copy(from, to).with_context(|| format!("{} to {}", from.display(), to.display()))?;
    fs::set_permissions(to, fs::Permissions::from_mode(mode))?;
    Ok(())
}
