//! Runs an image as a container engine does, but without cgroups: each container has its own mount, PID, UTS and network
//! namespaces, and is connected to a bridge that has no uplink. Nothing is mounted or bound on the host.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::it::{Background, run_command, run_ok};
use crate::process::{self, Output, scratch};
use crate::retry::retry;
use crate::server::no_panic;
use crate::{dist, machine};

/// Hang guard for unpacking an image and for a node's startup.
const TIMEOUT: Duration = Duration::from_secs(300);

/// An unpacked image.
pub(in crate::it) struct Image {
    pub root: PathBuf,
    /// The `config` object of the image: `Env`, `Cmd`, `User`, `Healthcheck` and so on.
    pub config: Value,
}

impl Image {
    /// Builds and unpacks the Dockerfile in this directory of the release tree.
    pub fn build(directory: &str) -> Result<Image> {
        let dir = scratch(&format!("image-{directory}"))?;
        let (archive, layers, root) = (dir.join("image.tar"), dir.join("layers"), dir.join("root"));
        let dockerfile = dist::tree().join(directory).join("Dockerfile");
        super::build(&dist::tree(), &dockerfile, "localhost/ottla:test", &archive)?;
        extract(&archive, &layers)?;
        let json =
            |name: &str| -> Result<Value> { Ok(serde_json::from_slice(&fs::read(layers.join(name))?)?) };
        let manifest = json("manifest.json")?;
        for layer in strings(&manifest[0]["Layers"]) {
            extract(&layers.join(layer), &root)?;
        }
        let config = json(manifest[0]["Config"].as_str().context("the archive has no configuration")?)?;
        fs::remove_dir_all(&layers)?;
        fs::remove_file(&archive)?;
        Ok(Image { root, config: config["config"].clone() })
    }

    /// Unpacks a minimal Debian system with these packages into `root`.
    pub fn debian(root: PathBuf, packages: &[&str]) -> Result<Image> {
        extract(&super::debian_with(packages)?, &root)?;
        let config = serde_json::json!({ "Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"], "User": "0" });
        Ok(Image { root, config })
    }

    /// Returns the command of the image's `HEALTHCHECK`.
    pub fn health_check(&self) -> Result<Vec<String>> {
        let test = strings(&self.config["Healthcheck"]["Test"]);
        ensure!(test.first().is_some_and(|kind| kind == "CMD"), "unexpected HEALTHCHECK {test:?}");
        Ok(test[1..].to_vec())
    }
}

fn extract(archive: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let mut tar = Command::new("tar");
    tar.args(["--numeric-owner", "--exclude=./dev/*", "--exclude=dev/*", "-xpf"])
        .arg(archive)
        .arg("-C")
        .arg(to);
    process::checked(&mut tar, TIMEOUT).map(drop)
}

/// Returns the strings of a JSON array.
pub(in crate::it) fn strings(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(|item| Some(item.as_str()?.to_owned())).collect()
}

/// Calls `attempt` until it succeeds, and returns its last error if it never does.
pub(in crate::it) fn eventually<T>(attempt: impl FnMut() -> Result<T>) -> Result<T> {
    retry(TIMEOUT / 2, 200, attempt)
}

/// A network namespace, which lives as long as this value.
pub(in crate::it) struct Namespace(Background);

impl Namespace {
    fn new(log: PathBuf) -> Result<Namespace> {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-ec", "ip link set lo up; echo created; exec sleep 7200"]);
        let mut holder = Background::spawn(&mut unshare, log)?;
        holder.until("created")?;
        Ok(Namespace(holder))
    }

    /// Returns a command that runs one of the host's programs in this namespace.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.0.child.id().to_string()]).arg(program);
        command
    }

    fn shell(&self, script: &str) -> Result<()> {
        run_ok(self.command("sh").args(["-ec", script])).map(drop)
    }

    /// Sends a GET request with curl, and returns the status and the body.
    pub fn get(&self, url: &str, options: &[&str]) -> Result<(u16, String)> {
        let mut curl = self.command("curl");
        curl.args(["--silent", "--show-error", "--noproxy", "*", "--write-out", "\n%{http_code}"]);
        let text = run_ok(curl.args(options).arg(url))?;
        let (body, status) = text.rsplit_once('\n').context("curl printed no status")?;
        Ok((status.parse()?, body.to_owned()))
    }
}

/// A bridge with named hosts, and a scratch directory.
pub(in crate::it) struct Network {
    pub dir: PathBuf,
    /// The namespace of the bridge, from which a client reaches every host.
    pub outside: Namespace,
    hosts: Vec<(String, Namespace)>,
}

impl Network {
    /// Creates one host for each entry. An entry is a host name, optionally followed by aliases.
    pub fn new(name: &str, entries: &[&str]) -> Result<Network> {
        let dir = scratch(name)?;
        let outside = Namespace::new(dir.join("bridge.net"))?;
        outside.shell(
            "ip link add bridge0 type bridge; ip addr add 10.89.0.1/24 dev bridge0; ip link set bridge0 up",
        )?;
        let (mut hosts, mut table) = (Vec::new(), "127.0.0.1 localhost\n".to_owned());
        for (index, entry) in entries.iter().enumerate() {
            let name = entry.split(' ').next().unwrap_or_default();
            let (host, address) = (Namespace::new(dir.join(format!("{name}.net")))?, address_of(index));
            outside.shell(&format!(
                "ip link add veth{index} type veth peer name eth0 netns {}; ip link set veth{index} master bridge0 up",
                host.0.child.id()
            ))?;
            host.shell(&format!("ip addr add {address}/24 dev eth0; ip link set eth0 up"))?;
            table.push_str(&format!("{address} {entry}\n"));
            hosts.push((name.to_owned(), host));
        }
        fs::write(dir.join("hosts"), table)?;
        Ok(Network { dir, outside, hosts })
    }

    fn index(&self, host: &str) -> usize {
        self.hosts.iter().position(|(name, _)| name == host).expect("the network has this host")
    }

    pub fn host(&self, name: &str) -> &Namespace {
        &self.hosts[self.index(name)].1
    }

    pub fn address(&self, host: &str) -> String {
        address_of(self.index(host))
    }

    /// Creates a volume as Docker does: with the owner and mode of its mount point in the image.
    pub fn volume(&self, name: &str, image: &Image, mount_point: &str) -> Result<PathBuf> {
        let volume = self.dir.join(name);
        let source = image.root.join(mount_point.trim_start_matches('/'));
        run_ok(Command::new("cp").arg("-a").arg(source).arg(&volume))?;
        Ok(volume)
    }

    /// Creates a directory that every user may write to, like an `emptyDir` volume.
    pub fn empty_dir(&self, name: &str) -> Result<PathBuf> {
        let dir = self.dir.join(name);
        fs::create_dir_all(&dir)?;
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o777))?;
        Ok(dir)
    }
}

fn address_of(index: usize) -> String {
    format!("10.89.0.{}", index + 10)
}

/// The options of `docker run`.
#[derive(Clone)]
pub(in crate::it) struct Spec {
    root: PathBuf,
    host: String,
    /// `UID:GID`.
    pub user: String,
    pub read_only: bool,
    pub command: Vec<String>,
    pub environment: BTreeMap<String, String>,
    /// Directories of the test by their mount points.
    pub mounts: BTreeMap<String, PathBuf>,
}

/// Mounts what a container engine provides. `$1` is the root, `$2` the host name and `$3` the hosts file.
const PREPARE: &str = r#"root=$1
hostname "$2"
mount --bind "$root" "$root"
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for device in null zero random urandom; do
  touch "$root/dev/$device"
  mount --bind "/dev/$device" "$root/dev/$device"
done
mkdir -m 1777 "$root/dev/shm"
touch "$root/etc/hosts"
mount --bind "$3" "$root/etc/hosts"
mode=$4
shift 4
while [ "$1" != -- ]; do
  mkdir -p "$root$1"
  mount --bind "$2" "$root$1"
  shift 2
done
shift
mount -o "remount,bind,$mode" "$root"
exec "$@"
"#;

impl Spec {
    /// The image's own user, command and environment, with a read-only root.
    pub fn new(image: &Image, host: &str) -> Spec {
        let user = image.config["User"].as_str().unwrap_or_default();
        let variables = strings(&image.config["Env"]);
        let pairs = variables.iter().filter_map(|pair| pair.split_once('='));
        Spec {
            root: image.root.clone(),
            host: host.to_owned(),
            user: if user.contains(':') { user.to_owned() } else { format!("{user}:{user}") },
            read_only: true,
            command: strings(&image.config["Cmd"]),
            environment: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            mounts: BTreeMap::new(),
        }
    }

    pub fn with(mut self, variables: &[(&str, &str)]) -> Spec {
        self.environment
            .extend(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        self
    }

    pub fn mount(mut self, source: &Path, mount_point: &str) -> Spec {
        self.mounts.insert(mount_point.to_owned(), source.to_owned());
        self
    }

    pub fn running(mut self, command: &[&str]) -> Spec {
        self.command = command.iter().map(|word| (*word).to_owned()).collect();
        self
    }

    fn env_arguments(&self) -> impl Iterator<Item = String> {
        let variables = self.environment.iter().map(|(name, value)| format!("{name}={value}"));
        ["/usr/bin/env".to_owned(), "-i".to_owned()].into_iter().chain(variables)
    }

    /// Returns the command that runs the container in the foreground. Killing it kills the container.
    pub fn to_command(&self, network: &Network) -> Result<Command> {
        let mut command = network.host(&self.host).command("unshare");
        // The parent-death signal of --kill-child does not survive a change of user, so a shell remains as PID 1.
        command.args([
            "--mount",
            "--pid",
            "--uts",
            "--fork",
            "--kill-child",
            "sh",
            "-ec",
            PREPARE,
            "prepare",
        ]);
        command.arg(&self.root).arg(&self.host).arg(network.dir.join("hosts"));
        command.arg(if self.read_only { "ro" } else { "rw" });
        for (mount_point, source) in &self.mounts {
            command.arg(mount_point).arg(source);
        }
        let chroot = machine::on_path("chroot").context("chroot is not on the path")?;
        command.args(["--", "sh", "-c", r#""$@"; exit $?"#, "init"]).arg(chroot);
        command.arg(format!("--userspec={}", self.user)).arg("--groups=").arg(&self.root);
        command.args(self.env_arguments()).args(&self.command);
        Ok(command)
    }

    pub fn start(&self, network: &Network) -> Result<Container> {
        let log = network.dir.join(format!("{}.out", self.host));
        Ok(Container { process: Background::spawn(&mut self.to_command(network)?, log)?, spec: self.clone() })
    }
}

/// A running container. Dropping it kills all its processes.
pub(in crate::it) struct Container {
    process: Background,
    spec: Spec,
}

impl Container {
    /// Returns the container's standard output and error.
    pub fn output(&self) -> String {
        self.process.text()
    }

    /// Waits until the output contains `text`.
    pub fn until(&mut self, text: &str) -> Result<()> {
        self.process.until(text)
    }

    /// Returns the host's id of the process that runs the container's command.
    pub fn pid(&self) -> Result<u32> {
        let child = |pid: u32| -> Result<u32> {
            let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
            Ok(children.split_whitespace().next().context("no child process")?.parse()?)
        };
        let pid = child(self.process.child.id()).and_then(child);
        pid.with_context(|| format!("the container is not running:\n{}", self.output()))
    }

    fn exec_command<S: AsRef<str>>(&self, words: &[S]) -> Result<Command> {
        let (user, group) = self.spec.user.split_once(':').context("the user is not UID:GID")?;
        let mut command = Command::new("nsenter");
        command.args([
            "--mount", "--net", "--pid", "--uts", "--root", "--wd", "--setuid", user, "--setgid", group,
        ]);
        command.args(["--target", &self.pid()?.to_string()]).args(self.spec.env_arguments());
        command.args(words.iter().map(AsRef::as_ref));
        Ok(command)
    }

    /// Like `docker exec`.
    pub fn exec<S: AsRef<str>>(&self, words: &[S]) -> Result<Output> {
        run_command(&mut self.exec_command(words)?)
    }

    /// Runs a shell command that must succeed, and returns its standard output.
    pub fn shell(&self, script: &str) -> Result<String> {
        run_ok(&mut self.exec_command(&["sh", "-ec", script])?)
    }

    /// Repeats a probe until it succeeds. Fails if the container exits first.
    pub fn until_passes<S: AsRef<str>>(&mut self, probe: &[S]) -> Result<()> {
        let passed = eventually(|| {
            if self.process.child.try_wait()?.is_some() {
                return Ok(false);
            }
            run_ok(&mut self.exec_command(probe)?).map(|_| true)
        });
        match passed {
            Ok(true) => Ok(()),
            Ok(false) => bail!("the container exited:\n{}", self.output()),
            Err(error) => bail!("{error:#}\n--- the container's output\n{}", self.output()),
        }
    }

    /// Like `docker stop`. The command must exit with status 0. Returns the output.
    pub fn stop(mut self) -> Result<String> {
        process::signal(self.pid()?, "TERM");
        let status = process::wait(&mut self.process.child, TIMEOUT)?;
        let output = self.output();
        ensure!(status.is_some_and(|status| status.success()), "status {status:?} after SIGTERM:\n{output}");
        no_panic(&output)?;
        Ok(output)
    }
}
