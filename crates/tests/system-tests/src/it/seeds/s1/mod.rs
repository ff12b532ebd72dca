//! S1: one node, then a second one on the same machine, reached by an external address. Every problem that
//! the author met is reproduced.

mod alone;
mod ask;
mod others;
mod remedies;
mod second;

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use super::checklist::Checklist;
use super::host::{Host, Lan, Shell};
use super::{Release, vi};

/// The machine's external (NAT) address.
const OUTSIDE: &str = "34.22.95.181";
const INSIDE: &str = "10.178.0.2";

/// The tutorial's machine and a shell on it.
struct Site<'h> {
    vm: &'h Host,
    /// In `/usr/local/kafka`.
    sh: Shell<'h>,
}

impl Site<'_> {
    fn file(&self, name: &str) -> PathBuf {
        self.vm.outside("/usr/local/kafka/config/kraft").join(name)
    }

    /// Returns the logs of all nodes of this installation.
    fn logs(&self) -> String {
        let dir = self.vm.outside("/usr/local/kafka/logs");
        let mut text = String::new();
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            text.push_str(&String::from_utf8_lossy(&fs::read(entry.path()).unwrap_or_default()));
        }
        text
    }

    /// Deletes the logs, so that they contain only the next start.
    fn forget_logs(&self) -> Result<()> {
        self.sh.run("rm -rf logs")?.code(0).map(drop)
    }

    fn stop(&self) -> Result<()> {
        self.sh.run("./bin/kafka-server-stop.sh")?.code(0)?;
        self.gone()
    }

    fn gone(&self) -> Result<()> {
        super::gone(&self.sh)
    }
}

pub fn replay(checklist: &mut Checklist, release: &Release) -> Result<()> {
    let lan = Lan::new('b')?;
    // A cloud VM is reached through an address that none of its interfaces has.
    let cloud = lan.machine("cloud", &[&format!("{OUTSIDE}/32"), "10.178.0.1/24"], "")?;
    let vm = lan.machine("instance-1", &[&format!("{INSIDE}/24")], "")?;
    vm.run("ip route add default via 10.178.0.1")?.code(0)?;
    let router = cloud.shell("/");
    let program = std::env::current_exe()?;
    let relay = router.spawn(
        &format!("'{}' it --relay {OUTSIDE} {INSIDE} 9092 9093 9094 9095", program.display()),
        "relay",
    )?;
    relay.until("relaying", 1, super::SOON)?;

    let file = release.download(&vm)?;
    vm.run(&format!("tar xvf {file} -C /usr/local"))?.code(0)?;
    let local = vm.shell("/usr/local");
    let slip = local.run(&format!("ln -s. {} kafka", release.name))?;
    ensure!(slip.code != 0, "ln refuses the tutorial's slip");
    local.run(&format!("ln -s {} kafka", release.name))?.code(0)?;
    let site = Site { vm: &vm, sh: vm.shell("/usr/local/kafka") };

    alone::go(checklist, &site)?;
    second::go(checklist, &site)?;
    ask::go(checklist, &site, &lan)?;
    others::go(checklist, &site, release, &lan)
}

/// Writes the first server's settings as the tutorial prints them, with this machine's address.
fn first_file(site: &Site<'_>) -> Result<()> {
    vi(
        &site.file("server.properties"),
        &[
            "process.roles=broker,controller",
            "node.id=0",
            &format!("controller.quorum.voters=0@{OUTSIDE}:9093"),
            "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
            &format!("advertised.listeners=PLAINTEXT://{OUTSIDE}:9092"),
            "controller.listener.names=CONTROLLER",
            "log.dirs=/usr/local/kafka/kraft-combined-logs",
        ],
    )
}
