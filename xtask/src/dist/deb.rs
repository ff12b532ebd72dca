//! Builds the Debian package, an `ar` archive of two tar archives. It installs the release tree in
//! `/opt/ottla`, links in `/usr/bin`, a configuration in `/etc/ottla`, the systemd units and the user
//! `ottla`.

use std::fs;
use std::num::NonZeroU32;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::{copy, copy_dir, source_date_epoch, tree, version};
use ottla_harness::process;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The packaged node's `log.dirs`, inside the unit's `StateDirectory`.
const DATA: &str = "/var/lib/ottla/data";

/// Packages the release tree, which must already exist, and returns the package's path.
pub fn build(revision: Option<NonZeroU32>) -> Result<PathBuf> {
    let version = version()? + &revision.map(|number| format!("-{number}")).unwrap_or_default();
    let dist = ottla_harness::dist::directory();
    let (stage, architecture) = (dist.join("deb"), architecture()?);
    if stage.exists() {
        fs::remove_dir_all(&stage)?;
    }
    let (data, control) = (stage.join("data"), stage.join("control"));
    fs::create_dir_all(&control)?;
    lay_out(&data)?;
    describe(&data, &control, architecture, &version)?;
    for part in [&data, &control] {
        pack(part)?;
    }
    let package = dist.join(format!("ottla_{version}_{architecture}.deb"));
    let members = [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", fs::read(stage.join("control.tar.gz"))?),
        ("data.tar.gz", fs::read(stage.join("data.tar.gz"))?),
    ];
    fs::write(&package, archive(&members, source_date_epoch()?))?;
    fs::remove_dir_all(&stage)?;
    Ok(package)
}

/// Creates the files that the package installs.
pub(super) fn lay_out(data: &Path) -> Result<()> {
    let packaging = process::root().join("packaging");
    let home = data.join("opt/ottla");
    fs::create_dir_all(&home)?;
    process::checked(Command::new("cp").arg("-a").arg(tree().join(".")).arg(&home), TIMEOUT)?;
    let bin = data.join("usr/bin");
    fs::create_dir_all(&bin)?;
    for command in fs::read_dir(tree().join("bin"))? {
        let name = command?.file_name();
        symlink(Path::new("../../opt/ottla/bin").join(&name), bin.join(&name))?;
    }

    let stock = fs::read_to_string(tree().join("config/server.properties"))?;
    let own = stock.replace("log.dirs=/tmp/kraft-combined-logs", &format!("log.dirs={DATA}"));
    ensure!(own != stock, "config/server.properties does not have the expected log.dirs line");
    fs::create_dir_all(data.join("etc/ottla"))?;
    fs::write(data.join("etc/ottla/server.properties"), own)?;

    let units = data.join("usr/lib/systemd/system");
    fs::create_dir_all(&units)?;
    for unit in ["ottla.service", "ottla@.service"] {
        copy(&packaging.join(unit), &units.join(unit), 0o644)?;
    }
    fs::create_dir_all(data.join("etc/logrotate.d"))?;
    copy(&packaging.join("debian/logrotate"), &data.join("etc/logrotate.d/ottla"), 0o644)?;
    let doc = data.join("usr/share/doc/ottla");
    fs::create_dir_all(&doc)?;
    let licence = format!(
        "{}\n{}",
        fs::read_to_string(process::root().join("NOTICE"))?,
        fs::read_to_string(process::root().join("LICENSE"))?
    );
    fs::write(doc.join("copyright"), licence)?;
    // Install shell completions and man pages in the standard locations.
    copy_dir(&tree().join("share"), &data.join("usr/share"), 0o644)
}

/// Writes the package's control file, maintainer scripts and checksums.
fn describe(data: &Path, control: &Path, architecture: &str, version: &str) -> Result<()> {
    let packaging = process::root().join("packaging/debian");
    for script in ["postinst", "prerm", "postrm"] {
        copy(&packaging.join(script), &control.join(script), 0o755)?;
    }
    fs::write(control.join("conffiles"), "/etc/logrotate.d/ottla\n/etc/ottla/server.properties\n")?;
    let kib = installed_kib(data)?;
    let libraries = match newest_glibc(&fs::read(tree().join("bin/ottla"))?) {
        Some(minor) => format!("Depends: libc6 (>= 2.{minor}), passwd\n"),
        None => "Depends: passwd\n".to_owned(),
    };
    fs::write(
        control.join("control"),
        format!(
            "Package: ottla\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: The Ottla project \
             <ottla@localhost>\nSection: net\nPriority: optional\nInstalled-Size: {kib}\n{libraries}\
             Conflicts: confluent-kafka, confluent-server\n\
             Description: Kafka-compatible, KRaft-native cluster in one small binary\n \
             Brokers and controllers that speak Kafka's protocol and keep Kafka's files, with every\n \
             command of Kafka's bin directory. The tree of the release lies in /opt/ottla.\n"
        ),
    )?;
    let mut find = Command::new("sh");
    find.args(["-c", "find . -type f | LC_ALL=C sort | sed 's,^\\./,,' | xargs -d '\\n' md5sum"]);
    fs::write(control.join("md5sums"), process::checked(find.current_dir(data), TIMEOUT)?)?;
    Ok(())
}

/// Returns `Installed-Size` as Debian's policy defines it. Unlike the disk usage, it is the same on every file system.
fn installed_kib(path: &Path) -> Result<u64> {
    let metadata =
        fs::symlink_metadata(path).with_context(|| format!("failed to read {}", path.display()))?;
    if !metadata.is_dir() {
        return Ok(metadata.len().div_ceil(1024));
    }
    fs::read_dir(path)?.try_fold(1, |sum, entry| Ok(sum + installed_kib(&entry?.path())?))
}

/// Creates a reproducible `PART.tar.gz` next to the directory.
fn pack(part: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.arg("-C").arg(part).args([
        "--sort=name",
        "--format=gnu",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
    ]);
    tar.arg(format!("--mtime=@{}", source_date_epoch()?)).args(["--mode=u+rw,go+r-w", "-cf"]);
    tar.arg(part.with_extension("tar")).arg(".");
    process::checked(&mut tar, TIMEOUT).context("failed to create the archive (GNU tar is required)")?;
    let mut gzip = Command::new("gzip");
    process::checked(gzip.args(["-9", "-n", "-f"]).arg(part.with_extension("tar")), TIMEOUT).map(drop)
}

/// Returns an `ar` archive: the magic string, then each member as a 60-byte text header and its contents,
/// padded to an even length.
fn archive(members: &[(&str, Vec<u8>)], time: u64) -> Vec<u8> {
    let mut out = b"!<arch>\n".to_vec();
    for (name, bytes) in members {
        out.extend(
            format!("{name:<16}{time:<12}{:<6}{:<6}{:<8}{:<10}`\n", 0, 0, "100644", bytes.len()).bytes(),
        );
        out.extend(bytes);
        if out.len() % 2 == 1 {
            out.push(b'\n');
        }
    }
    out
}

fn architecture() -> Result<&'static str> {
    Ok(match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => bail!("no Debian package for {other}"),
    })
}

/// Returns the newest glibc minor version that the binary's symbols require (34 for `GLIBC_2.34`), or `None`
/// for a static binary.
fn newest_glibc(program: &[u8]) -> Option<u32> {
    let word = b"GLIBC_2.";
    let places = (0..program.len().saturating_sub(word.len())).filter(|at| program[*at..].starts_with(word));
    let minor = |at: usize| {
        let digits = program[at + word.len()..].iter().take_while(|b| b.is_ascii_digit()).take(4);
        std::str::from_utf8(&digits.copied().collect::<Vec<u8>>()).ok()?.parse().ok()
    };
    places.filter_map(minor).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_installed_size_counts_lengths_and_follows_no_link() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("bin")).unwrap();
        fs::File::create(root.path().join("bin/sparse")).unwrap().set_len(100 * 1024 + 1).unwrap();
        symlink("bin", root.path().join("link")).unwrap();
        assert_eq!(installed_kib(root.path()).unwrap(), 2 + 101 + 1);
    }

    #[test]
    fn an_archive_is_as_ar_writes_it() {
        let bytes = archive(&[("debian-binary", b"2.0\n".to_vec()), ("odd", b"x".to_vec())], 7);
        let text = String::from_utf8(bytes).unwrap();
        let head = "debian-binary   7           0     0     100644  4         `\n2.0\n";
        assert!(text.starts_with(&format!("!<arch>\n{head}")), "{text}");
        assert!(text.ends_with("100644  1         `\nx\n"), "{text}");
    }

    #[test]
    fn the_newest_symbol_decides() {
        assert_eq!(newest_glibc(b"..GLIBC_2.17\0GLIBC_2.34\0GLIBC_2.2.5\0"), Some(34));
        assert_eq!(newest_glibc(b"static"), None);
    }
}
