//! Locates the prerequisites of the system tests, and explains how to install missing ones.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process;

/// A prerequisite of a test that Cargo does not provide.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Need {
    /// JDK 17 or newer, including `javac`.
    Jdk,
    /// JDK 21 or newer, for programs that require it.
    NewerJdk,
    Maven,
    /// Python 3.8 to 3.11, the versions that can import kafka-python 2.0.2.
    OlderPython,
    /// Python 3.10 or newer, for the latest clients.
    Python,
    /// Node.js 18 or newer, with npm.
    Node,
    /// Go 1.23 or newer.
    Go,
    /// Go 1.26 or newer, for the latest franz-go.
    NewerGo,
    Kcat,
    /// The KDC and tools of MIT Kerberos, and the GSSAPI module of Cyrus SASL for kcat.
    Kerberos,
    /// Samba's domain controller with its tools, and root, which creating a domain needs.
    Samba,
    Jq,
    /// Chromium or Chrome.
    Chromium,
    Nginx,
    /// A C and C++ compiler with make, for librdkafka's own programs.
    Compiler,
    /// The headers of OpenSSL, libcurl and zstd, for a librdkafka with all its features.
    Headers,
    /// Permission to mount a small file system, for full-disk tests.
    Mount,
    /// Permission to create network namespaces and a bridge between them, for network partition tests.
    Namespaces,
    /// Permission to create PID and mount namespaces and to mount loop devices.
    Sandbox,
    /// `mkfs.xfs`, `xfs_io` and a kernel that mounts XFS.
    Xfs,
    Nftables,
    Strace,
    Bash,
    Zsh,
    Fish,
    Dpkg,
    SystemdAnalyze,
    CargoDeny,
    /// `prometheus`, with `promtool` beside it.
    Prometheus,
    Buildah,
    Mmdebstrap,
    /// `rpmbuild`, with `rpm` beside it.
    Rpm,
    /// Installs MinIO, Garage, Kubernetes and Helm from conda-forge.
    Micromamba,
}

impl Need {
    /// Returns one line with the prerequisite's name and how to install it.
    pub fn how(self) -> &'static str {
        match self {
            Need::Jdk => "a JDK 17 or newer (apt-get install openjdk-17-jdk-headless, or set JAVA_HOME)",
            Need::NewerJdk => "a JDK 21 or newer (apt-get install openjdk-21-jdk-headless, or set JAVA_HOME)",
            Need::Maven => "Maven (apt-get install maven)",
            Need::OlderPython => {
                "Python 3.8 to 3.11 with venv (pyenv install 3.11, or uv python install 3.11)"
            }
            Need::Python => "Python 3.10 or newer with venv (apt-get install python3-venv)",
            Need::Node => "Node.js 18 or newer with npm (apt-get install nodejs npm)",
            Need::Go => "Go 1.23 or newer (https://go.dev/dl)",
            Need::NewerGo => "Go 1.26 or newer (https://go.dev/dl)",
            Need::Sandbox => {
                "unshare and nsenter (apt-get install util-linux), loop devices and the right to create PID and mount \
                 namespaces (run as root; in a container with --privileged)"
            }
            Need::Xfs => "xfsprogs (apt-get install xfsprogs) and a kernel with XFS (modprobe xfs)",
            Need::Nftables => "nft (apt-get install nftables)",
            Need::Strace => "strace (apt-get install strace)",
            Need::Bash => "bash (apt-get install bash)",
            Need::Zsh => "zsh (apt-get install zsh)",
            Need::Fish => "fish (apt-get install fish)",
            Need::Dpkg => "dpkg (part of Debian and Ubuntu; elsewhere, the package dpkg)",
            Need::SystemdAnalyze => "systemd-analyze (apt-get install systemd)",
            Need::CargoDeny => "cargo-deny (cargo install --locked cargo-deny)",
            Need::Prometheus => "Prometheus and promtool (apt-get install prometheus)",
            Need::Buildah => "buildah (apt-get install buildah)",
            Need::Mmdebstrap => "mmdebstrap (apt-get install mmdebstrap)",
            Need::Rpm => "rpm and rpmbuild (apt-get install rpm)",
            Need::Micromamba => "micromamba (https://mamba.readthedocs.io)",
            Need::Jq => "jq (apt-get install jq)",
            Need::Nginx => "nginx (apt-get install nginx)",
            Need::Kcat => "kcat (apt-get install kcat)",
            Need::Kerberos => {
                "MIT Kerberos (apt-get install krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit)"
            }
            Need::Samba => {
                "Samba's domain controller (apt-get install samba samba-ad-dc samba-ad-provision ldb-tools), and root"
            }
            Need::Chromium => "Chromium or Chrome (apt-get install chromium)",
            Need::Compiler => "a C and C++ compiler and make (apt-get install build-essential)",
            Need::Headers => {
                "the headers of OpenSSL, libcurl and zstd (apt-get install libssl-dev libcurl4-openssl-dev libzstd-dev)"
            }
            Need::Namespaces => {
                "ip (apt-get install iproute2) and permission to create network namespaces (run as root; in a container \
                 with CAP_NET_ADMIN and CAP_SYS_ADMIN)"
            }
            Need::Mount => "permission to mount a tmpfs, for the full-disk test (run as root)",
        }
    }

    /// Like [`Need::find`], but a missing program is an error that explains how to install it.
    pub fn require(self) -> Result<PathBuf> {
        self.find().with_context(|| format!("lacking: {}", self.how()))
    }

    /// Returns the program's path, if it is available. When run as root, installs small missing Debian
    /// packages first.
    pub fn find(self) -> Option<PathBuf> {
        match self {
            Need::Jdk => jdk().map(|home| home.join("bin/java")),
            Need::NewerJdk => jdk_of(21).map(|home| home.join("bin/java")),
            Need::Maven => on_path("mvn"),
            Need::OlderPython => python(|minor| (8..=11).contains(&minor)),
            Need::Python => python(|minor| minor >= 10),
            Need::Node => on_path("npm").and_then(|_| node()),
            Need::Go => on_path("go").filter(|go| is_at_least(go, 23)),
            Need::NewerGo => on_path("go").filter(|go| is_at_least(go, 26)),
            Need::Sandbox => creates_sandbox(),
            Need::Xfs => {
                on_path("mkfs.xfs").or_else(|| install_from("xfsprogs", "mkfs.xfs")).filter(|_| has_xfs())
            }
            Need::Nftables => on_path("nft").or_else(|| install_from("nftables", "nft")),
            Need::Strace => on_path("strace").or_else(|| install("strace")),
            Need::Bash => on_path("bash"),
            Need::Zsh => on_path("zsh").or_else(|| install("zsh")),
            Need::Fish => on_path("fish").or_else(|| install("fish")),
            Need::Dpkg => on_path("dpkg"),
            Need::SystemdAnalyze => on_path("systemd-analyze"),
            Need::CargoDeny => on_path("cargo-deny"),
            Need::Prometheus => on_path("prometheus").or_else(|| install("prometheus")),
            Need::Buildah => on_path("buildah").or_else(|| install("buildah")),
            Need::Mmdebstrap => on_path("mmdebstrap").or_else(|| install("mmdebstrap")),
            Need::Rpm => on_path("rpmbuild").or_else(|| install_from("rpm", "rpmbuild")),
            Need::Micromamba => on_path("micromamba"),
            Need::Jq => on_path("jq").or_else(|| install("jq")),
            Need::Nginx => on_path("nginx")
                .or_else(|| Some(PathBuf::from("/usr/sbin/nginx")).filter(|path| path.is_file()))
                .or_else(|| install("nginx")),
            Need::Kcat => on_path("kcat").or_else(|| on_path("kafkacat")).or_else(|| install("kcat")),
            Need::Kerberos => kerberos(),
            Need::Samba => samba(),
            Need::Chromium => ["chromium", "google-chrome", "chromium-browser"]
                .into_iter()
                .find_map(on_path)
                .or_else(|| install("chromium")),
            Need::Headers => {
                let has_all = ["openssl/ssl.h", "zstd.h"]
                    .iter()
                    .all(|name| Path::new("/usr/include").join(name).is_file());
                let install = || install_from("libssl-dev libcurl4-openssl-dev libzstd-dev", "curl-config");
                on_path("curl-config").filter(|_| has_all).or_else(install)
            }
            Need::Mount => mounts_tmpfs(),
            Need::Namespaces => makes_namespaces(),
            Need::Compiler => on_path("make").and_then(|_| on_path("c++")).and_then(|_| on_path("cc")),
        }
    }
}

/// Returns the prerequisites in `needs` that are missing.
pub fn lacking(needs: &[Need]) -> BTreeSet<Need> {
    needs.iter().copied().filter(|need| need.find().is_none()).collect()
}

/// Starts the line that [`skip_unless`] prints for each missing prerequisite. `cargo xtask test` collects these lines.
pub const MISSING: &str = "missing prerequisite: ";

/// Returns true, and prints what to install, if the tests `name` must be skipped because a prerequisite is missing.
pub fn skip_unless(name: &str, needs: &[Need]) -> bool {
    let missing = lacking(needs);
    for need in &missing {
        println!("skipped: {name}\n{MISSING}{}", need.how());
    }
    !missing.is_empty()
}

/// Returns the home of a JDK 17 or newer. Searches `JAVA_HOME`, then `PATH`, then the usual directories.
pub fn jdk() -> Option<PathBuf> {
    jdk_of(17)
}

/// Like [`jdk`], with `least` as the minimum version.
pub fn jdk_of(least: u32) -> Option<PathBuf> {
    let mut homes = Vec::new();
    homes.extend(std::env::var_os("JAVA_HOME").map(PathBuf::from));
    if let Some(java) = on_path("javac").and_then(|p| p.canonicalize().ok()) {
        homes.extend(java.parent().and_then(Path::parent).map(Path::to_path_buf));
    }
    for place in ["/usr/lib/jvm", "/opt/java", "/Library/Java/JavaVirtualMachines"] {
        let mut found: Vec<PathBuf> =
            std::fs::read_dir(place).into_iter().flatten().flatten().map(|e| e.path()).collect();
        found.sort();
        homes.extend(found.iter().cloned());
        homes.extend(found.iter().map(|p| p.join("Contents/Home")));
    }
    homes.into_iter().find(|home| home.join("bin/javac").exists() && java_version(home) >= Some(least))
}

fn java_version(home: &Path) -> Option<u32> {
    let output = process::capture(Command::new(home.join("bin/java")).arg("-version"), SHORT).ok()?;
    let text = output.stderr + &output.stdout;
    // `openjdk version "17.0.15" ...`; before Java 9 it was "1.8".
    let version = text.split('"').nth(1)?;
    version.split(['.', '-', '+']).next()?.parse().ok()
}

/// Returns the newest Python 3 whose minor version satisfies `fits`.
fn python(fits: impl Fn(u32) -> bool) -> Option<PathBuf> {
    let mut candidates: Vec<PathBuf> =
        (8..20).rev().filter_map(|m| on_path(&format!("python3.{m}"))).collect();
    candidates.extend(on_path("python3"));
    if let Some(home) = std::env::home_dir() {
        for place in [".pyenv/versions", ".local/share/uv/python"] {
            let found = std::fs::read_dir(home.join(place)).into_iter().flatten().flatten();
            candidates.extend(found.map(|e| e.path().join("bin/python3")).filter(|p| p.exists()));
        }
    }
    let mut found: Vec<(u32, PathBuf)> = candidates
        .into_iter()
        .filter_map(|path| Some((python_minor(&path)?, path)))
        .filter(|(minor, _)| fits(*minor))
        .collect();
    found.sort_by_key(|(minor, _)| std::cmp::Reverse(*minor));
    found.into_iter().map(|(_, path)| path).next()
}

fn python_minor(path: &Path) -> Option<u32> {
    // A venv needs `ensurepip`; Debian's bare python3 comes without it.
    let script = "import sys, venv, ensurepip; print(sys.version_info[1] if sys.version_info[0] == 3 else 0)";
    let output = process::capture(Command::new(path).args(["-c", script]), SHORT).ok()?;
    output.stdout.trim().parse().ok().filter(|_| output.status.success())
}

fn node() -> Option<PathBuf> {
    let path = on_path("node").or_else(|| on_path("nodejs"))?;
    let output = process::capture(Command::new(&path).arg("--version"), SHORT).ok()?;
    let major: u32 = output.stdout.trim().trim_start_matches('v').split('.').next()?.parse().ok()?;
    (major >= 18).then_some(path)
}

/// `go version go1.26.8 linux/amd64`
fn is_at_least(go: &Path, least: u32) -> bool {
    let output = process::capture(Command::new(go).arg("version"), SHORT);
    let text = output.map(|output| output.stdout).unwrap_or_default();
    let minor = text.split("go1.").nth(1).and_then(|rest| rest.split(['.', ' ']).next()?.parse::<u32>().ok());
    minor.is_some_and(|minor| minor >= least)
}

/// Returns the path of `mount` if it can mount a tmpfs. Root in a container often cannot.
fn mounts_tmpfs() -> Option<PathBuf> {
    let mount = on_path("mount")?;
    let dir = std::env::temp_dir().join(format!("ottla-mount-{}", std::process::id()));
    std::fs::create_dir_all(&dir).ok()?;
    let mut command = Command::new(&mount);
    command.args(["-t", "tmpfs", "-o", "size=1m", "tmpfs"]).arg(&dir);
    let mounted = process::checked(&mut command, SHORT).is_ok();
    if mounted {
        let _ = process::checked(Command::new("umount").arg("-l").arg(&dir), SHORT);
    }
    let _ = std::fs::remove_dir(&dir);
    mounted.then_some(mount)
}

/// Returns the path of `ip` if it can create a namespace, connect it to a bridge with a veth pair and run a
/// program in it.
fn makes_namespaces() -> Option<PathBuf> {
    let ip = on_path("ip").or_else(|| install_from("iproute2", "ip"))?;
    let pid = std::process::id() % 10_000;
    let (space, bridge, cable) = (format!("try{pid}"), format!("tb{pid}"), format!("tc{pid}"));
    let run = |words: &[&str]| process::checked(Command::new(&ip).args(words), SHORT).is_ok();
    let made = run(&["netns", "add", &space])
        && run(&["link", "add", &bridge, "type", "bridge"])
        && run(&["link", "add", &cable, "type", "veth", "peer", "name", "eth0", "netns", &space])
        && run(&["link", "set", &cable, "master", &bridge])
        && run(&["netns", "exec", &space, "true"]);
    for words in [["netns", "del", &space], ["link", "del", &cable], ["link", "del", &bridge]] {
        run(&words);
    }
    made.then_some(ip)
}

/// `unshare`, if it may create the namespaces of a sandbox and a loop device is available there.
fn creates_sandbox() -> Option<PathBuf> {
    let unshare = on_path("nsenter").and(on_path("unshare"))?;
    let mut command = Command::new(&unshare);
    command.args(["--net", "--mount", "--pid", "--fork", "--mount-proc", "losetup", "--find"]);
    process::checked(&mut command, SHORT).ok().map(|_| unshare)
}

fn has_xfs() -> bool {
    let listed = std::fs::read_to_string("/proc/filesystems").is_ok_and(|all| all.contains("\txfs"));
    listed || process::checked(Command::new("modprobe").args(["--dry-run", "xfs"]), SHORT).is_ok()
}

/// Returns the path of `kinit` if every part of MIT Kerberos is there, or can be installed.
fn kerberos() -> Option<PathBuf> {
    let module = format!("/usr/lib/{}-linux-gnu/sasl2/libgssapiv2.so", std::env::consts::ARCH);
    for (package, file) in [
        ("krb5-kdc", "/usr/sbin/krb5kdc"),
        ("krb5-admin-server", "/usr/sbin/kadmin.local"),
        ("krb5-user", "/usr/bin/kinit"),
        ("libsasl2-modules-gssapi-mit", &module),
    ] {
        if !Path::new(file).exists() {
            // `on_path` returns an absolute path as it is.
            install_from(package, file)?;
        }
    }
    on_path("kinit")
}

/// Returns the path of `samba`. It is never installed automatically, because its package starts a file server.
fn samba() -> Option<PathBuf> {
    let has_parts = ["/usr/share/samba/setup/provision.ldif", "samba-tool", "ldbmodify"].map(on_path);
    on_path("/usr/sbin/samba").filter(|_| has_parts.iter().all(Option::is_some) && is_root())
}

fn is_root() -> bool {
    process::checked(Command::new("id").arg("-u"), SHORT).is_ok_and(|id| id.trim() == "0")
}

/// Installs a program from the Debian package of the same name.
fn install(name: &str) -> Option<PathBuf> {
    install_from(name, name)
}

/// Installs Debian packages, which are separated by spaces, and returns their program `name`.
fn install_from(packages: &str, name: &str) -> Option<PathBuf> {
    if !is_root() {
        return None;
    }
    let apt = on_path("apt-get")?;
    let install = || {
        let mut command = Command::new(&apt);
        command
            .args(["install", "-y", "-q", "-o", "DPkg::Lock::Timeout=240"])
            .args(packages.split(' '))
            .env("DEBIAN_FRONTEND", "noninteractive");
        process::checked(&mut command, Duration::from_secs(300))
    };
    eprintln!("installing {packages}");
    if install().is_err() {
        let _ = process::checked(Command::new(&apt).args(["update", "-q"]), Duration::from_secs(300));
        install().ok()?;
    }
    on_path(name)
}

/// Looks up `name` in `PATH`.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file())
}

/// Returns the milliseconds since 1970. The system tests link none of the product's crates, so they have their own clock.
pub fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64)
}

const SHORT: Duration = Duration::from_secs(120);
