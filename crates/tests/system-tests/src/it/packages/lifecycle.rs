//! Installs, starts, upgrades and removes the Debian and RPM packages in a Debian system inside a container.
//!
//! In the life cycle, the test starts the unit's command as the unit's user, and a `systemctl` that only records its
//! arguments shows what the packages' scripts would make systemd do. A second check boots the real systemd.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::it::images::container::{Container, Image, Network, Spec};
use crate::it::{contents, run_ok};
use crate::machine::Need;
use crate::process::scratch;
use crate::server::CLUSTER;
use crate::tally::Tally;
use crate::{dist, machine, process};

const NEEDS: &[Need] = &[Need::Mmdebstrap, Need::Rpm, Need::Sandbox, Need::Namespaces];
const CONFIG: &str = "etc/ottla/server.properties";
const EDIT: &str = "\nnum.partitions=7\n";

pub(super) fn run(tally: &mut Tally) {
    if machine::skip_unless("the life cycle of the packages", NEEDS) {
        return;
    }
    let mut packages = None;
    for format in [Format::Deb, Format::Rpm] {
        let name = format!(
            "{}: installed, started, upgraded and removed; data and configuration survive",
            format.suffix()
        );
        tally.check(&name, || {
            let built = packages.take().map_or_else(build, Ok)?;
            life_cycle(format, packages.insert(built))
        });
        let name =
            format!("{}: under systemd, a start and an upgrade return without a quorum", format.suffix());
        tally.check(&name, || {
            let built = packages.take().map_or_else(build, Ok)?;
            under_systemd(format, packages.insert(built))
        });
    }
}

#[derive(Clone, Copy)]
enum Format {
    Deb,
    Rpm,
}

impl Format {
    fn suffix(self) -> &'static str {
        match self {
            Format::Deb => "deb",
            Format::Rpm => "rpm",
        }
    }
}

/// Returns a directory with two revisions of each package: `1.deb`, `2.deb`, `1.rpm` and `2.rpm`.
fn build() -> Result<PathBuf> {
    let dir = scratch("package-revisions")?;
    for revision in ["1", "2"] {
        dist::run(&["--deb", "--rpm", "--revision", revision])?;
        for file in fs::read_dir(dist::directory())?.flatten().map(|entry| entry.path()) {
            if let Some(suffix @ ("deb" | "rpm")) = file.extension().and_then(|suffix| suffix.to_str()) {
                fs::copy(&file, dir.join(format!("{revision}.{suffix}")))?;
            }
        }
    }
    Ok(dir)
}

struct System {
    format: Format,
    image: Image,
    network: Network,
    packages: PathBuf,
}

impl System {
    fn new(format: Format, packages: &Path) -> Result<System> {
        let network = Network::new(&format!("package-{}", format.suffix()), &["server"])?;
        let image = Image::debian(network.dir.join("root"), &[])?;
        fs::create_dir_all(image.root.join("run/systemd/system"))?;
        let systemctl = image.root.join("usr/bin/systemctl");
        fs::write(&systemctl, "#!/bin/sh\necho \"$*\" >>/systemctl.log\n")?;
        fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755))?;
        Ok(System { format, image, network, packages: packages.to_owned() })
    }

    fn spec(&self, command: &[&str]) -> Spec {
        let mut spec = Spec::new(&self.image, "server").mount(&self.packages, "/mnt").running(command);
        spec.read_only = false;
        spec
    }

    fn shell(&self, script: &str) -> Result<String> {
        run_ok(&mut self.spec(&["sh", "-ec", script]).to_command(&self.network)?)
    }

    /// Runs the host's rpm, which changes its root directory to the system's, also for the package's scripts.
    fn rpm(&self, arguments: &[&str]) -> Result<String> {
        let mut rpm = Command::new("unshare");
        rpm.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec"]);
        rpm.arg(r#"touch "$0/dev/null"; mount --bind /dev/null "$0/dev/null"; rpm --root "$0" --dbpath /var/lib/rpm "$@""#);
        run_ok(rpm.arg(&self.image.root).args(arguments).current_dir(&self.packages))
    }

    /// Installs or upgrades. The RPM database of a Debian system does not know the dependencies, so they are not checked.
    fn install(&self, revision: u32) -> Result<String> {
        match self.format {
            Format::Deb => self.shell(&format!("dpkg --install /mnt/{revision}.deb")),
            Format::Rpm => self.rpm(&["--upgrade", "--nodeps", &format!("{revision}.rpm")]),
        }
    }

    fn version(&self) -> Result<String> {
        match self.format {
            Format::Deb => self.shell("dpkg-query --show --showformat '${Version}' ottla"),
            Format::Rpm => self.rpm(&["--query", "--queryformat", "%{VERSION}-%{RELEASE}", "ottla"]),
        }
    }

    /// Returns and forgets the recorded calls of systemctl, except for `daemon-reload`.
    fn systemctl_calls(&self) -> Result<Vec<String>> {
        let log = self.image.root.join("systemctl.log");
        let text = fs::read_to_string(&log).context("systemd was not told to reload the units")?;
        fs::remove_file(log)?;
        Ok(text.lines().filter(|line| *line != "daemon-reload").map(str::to_owned).collect())
    }

    /// Starts the installed unit's command, with its user and its environment.
    fn start(&self) -> Result<Container> {
        let unit = fs::read_to_string(self.image.root.join("usr/lib/systemd/system/ottla.service"))?;
        let values = |key: &'static str| unit.lines().filter_map(move |line| line.strip_prefix(key));
        let command: Vec<&str> = values("ExecStart=").flat_map(str::split_whitespace).collect();
        let variables: Vec<(&str, &str)> =
            values("Environment=").filter_map(|pair| pair.split_once('=')).collect();
        let user = values("User=").next().context("the unit has no user")?;
        let mut spec = self.spec(&command).with(&variables);
        spec.user = self.shell(&format!("printf %s:%s $(id -u {user}) $(id -g {user})"))?;
        let mut node = spec.start(&self.network)?;
        node.until_passes(&["ottla", "node", "check", "ready"])?;
        Ok(node)
    }
}

fn under_systemd(format: Format, packages: &Path) -> Result<()> {
    let image = Image::debian(scratch("package-systemd")?.join("root"), &["systemd", "rpm"])?;
    let mut script =
        Command::new(process::root().join("crates/tests/system-tests/programs/packages/systemd.sh"));
    process::checked(script.arg(&image.root).arg(packages).arg(format.suffix()), Duration::from_secs(1800))?;
    Ok(fs::remove_dir_all(&image.root)?)
}

fn has_records_and_configuration(node: &Container) -> Result<()> {
    let count = node.shell("ottla consume -t numbers -e -q")?.lines().count();
    ensure!(count == 100, "expected 100 records, got {count}");
    let configs =
        node.shell("kafka-configs --bootstrap-server localhost:9092 --describe --broker 1 --all")?;
    ensure!(configs.contains(" num.partitions=7 "), "the edited configuration is not in effect");
    Ok(())
}

fn life_cycle(format: Format, packages: &Path) -> Result<()> {
    let system = System::new(format, packages)?;
    let root = &system.image.root;
    let instructions = system.install(1)?;
    ensure!(
        system.systemctl_calls()?.iter().all(|call| call.starts_with("try-restart")),
        "a node was started"
    );
    let data = root.join("var/lib/ottla");
    let metadata = fs::metadata(&data)?;
    ensure!(metadata.uid() != 0 && metadata.mode() & 0o777 == 0o750, "{metadata:?}");
    let edited = fs::read_to_string(root.join(CONFIG))?.replace("\nnum.partitions=1\n", EDIT);
    fs::write(root.join(CONFIG), &edited)?;
    let format_command = instructions.lines().find(|line| line.contains("kafka-storage format"));
    system
        .shell(&format!("ID={CLUSTER}; {}", format_command.context("the package prints no instructions")?))?;
    let node = system.start()?;
    node.shell("seq 100 | ottla produce -t numbers")?;

    ensure!(!system.install(2)?.contains("kafka-storage format"), "the upgrade suggests formatting");
    ensure!(system.version()?.ends_with("-2"), "revision 2 is not installed");
    let calls = system.systemctl_calls()?;
    ensure!(calls == ["try-restart ottla.service ottla@*.service"], "the upgrade ran systemctl {calls:?}");
    node.stop()?;
    let node = system.start()?;
    has_records_and_configuration(&node)?;
    node.stop()?;

    let before = contents(&data);
    let kept = match format {
        Format::Deb => system.shell("dpkg --remove ottla").map(|_| CONFIG.to_owned())?,
        Format::Rpm => {
            // With `noreplace`, the edited file also survives a release that changes the default one.
            let flags =
                system.rpm(&["--query", "--queryformat", "[%{FILENAMES} %{FILEFLAGS:fflags}\n]", "ottla"])?;
            ensure!(flags.contains(&format!("/{CONFIG} cn\n")), "{CONFIG} is not %config(noreplace)");
            system.rpm(&["--erase", "ottla"]).map(|_| format!("{CONFIG}.rpmsave"))?
        }
    };
    let calls = system.systemctl_calls()?;
    ensure!(
        calls == ["disable --now ottla.service", "stop ottla@*.service"],
        "the removal ran systemctl {calls:?}"
    );
    for gone in ["opt/ottla", "usr/bin/ottla", "usr/bin/kafka-topics", "usr/lib/systemd/system/ottla.service"]
    {
        ensure!(fs::symlink_metadata(root.join(gone)).is_err(), "/{gone} was not removed");
    }
    ensure!(contents(&data) == before, "the removal changed the data");
    ensure!(fs::read_to_string(root.join(&kept))? == edited, "/{kept} is not the edited configuration");

    system.install(2)?;
    fs::rename(root.join(&kept), root.join(CONFIG))?;
    let node = system.start()?;
    has_records_and_configuration(&node)?;
    node.stop()?;
    Ok(fs::remove_dir_all(root)?)
}
