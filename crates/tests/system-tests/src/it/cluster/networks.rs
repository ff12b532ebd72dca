//! `cluster-networks`: three hosts in separate network namespaces, named and configured as in the tutorials.
//! Each host in turn is partitioned from the others, in one or both directions, while clients still reach all
//! of them. Histories are checked as in `cluster-history`.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use ottla_local_cluster::Process;

use super::history::{PARTITIONS, PROCESSES, Places, TOPIC, Workload, verify};
use super::wire;
use crate::cluster::bridge::{Bridge, ip};
use crate::machine::Need;
use crate::peers::HEAP_OF_SERVER;
use crate::process;
use crate::server::{CLUSTER, System};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Namespaces];

const SOON: Duration = Duration::from_secs(60);
const START: Duration = Duration::from_secs(180);
/// An unused MAC address. Packets sent to it are lost.
const NOWHERE: &str = "02:00:00:00:00:99";

pub fn run(tally: &mut Tally, system: System) {
    tally.check(
        "three hosts from the default configuration survive two-way and one-way network partitions",
        || cuts(system),
    );
}

/// Hosts 1 to 3 on one bridge. They are removed on drop.
struct Hosts {
    system: System,
    bridge: Bridge,
    dir: PathBuf,
    nodes: BTreeMap<i32, Process>,
}

impl Hosts {
    fn make(system: System) -> Result<Hosts> {
        let dir = super::super::scratch("cluster-networks")?;
        let hosts = Hosts { system, bridge: Bridge::create(3)?, dir, nodes: BTreeMap::new() };
        let names: String = (1..=3)
            .map(|id| format!("{} kafka{id}.mydomain.com kafka{id}\n", hosts.bridge.address(id)))
            .collect();
        for id in 1..=3 {
            // `ip netns exec` mounts these files over those in /etc.
            let etc = Path::new("/etc/netns").join(hosts.bridge.namespace(id));
            fs::create_dir_all(&etc)?;
            fs::write(etc.join("hosts"), format!("127.0.0.1 localhost\n{names}"))?;
            hosts.configure(id)?;
        }
        Ok(hosts)
    }

    fn places(&self) -> Result<Places> {
        let at = |id: i32| -> Result<(i32, SocketAddr)> {
            Ok((id, format!("{}:9092", self.bridge.address(id)).parse()?))
        };
        (1..=3).map(at).collect()
    }

    fn inside(&self, id: i32, command: &Command) -> Command {
        let mut within = Command::new("ip");
        within
            .args(["netns", "exec", &self.bridge.namespace(id)])
            .arg(command.get_program())
            .args(command.get_args());
        within
    }

    fn home(&self, id: i32) -> PathBuf {
        self.dir.join(format!("kafka{id}"))
    }

    /// Applies the tutorial's changes to the default configuration, and formats the node.
    fn configure(&self, id: i32) -> Result<()> {
        let home = self.home(id);
        fs::create_dir_all(&home)?;
        let voters: Vec<String> = (1..=3).map(|id| format!("{id}@kafka{id}.mydomain.com:9093")).collect();
        let name = format!("kafka{id}.mydomain.com");
        let file = super::super::config(
            &home,
            &[
                ("node.id", &id.to_string()),
                ("controller.quorum.voters", &voters.join(",")),
                ("listeners", &format!("PLAINTEXT://{name}:9092,CONTROLLER://{name}:9093")),
                ("advertised.listeners", &format!("PLAINTEXT://{name}:9092")),
                ("log.dirs", &home.join("data").display().to_string()),
                ("num.partitions", "6"),
                ("min.insync.replicas", "2"),
                ("offsets.topic.replication.factor", "3"),
            ],
        )?;
        let mut format = self.system.program("kafka-storage")?;
        format.args(["format", "-t", CLUSTER, "-c"]).arg(file);
        process::checked(&mut self.inside(id, &format), SOON).map(drop)
    }

    fn start(&mut self, id: i32) -> Result<()> {
        let mut server = self.system.server(HEAP_OF_SERVER)?;
        let home = self.home(id);
        server.arg(home.join("server.properties"));
        let mut command = self.inside(id, &server);
        command.current_dir(&home).env_remove("LOG_DIR");
        process::log_to(&mut command, &home.join("output.log"))?;
        self.nodes.insert(id, Process::start(command).context("cannot start a node")?);
        Ok(())
    }

    fn kill(&mut self, id: i32) -> Result<()> {
        Ok(self.nodes.remove(&id).context("it runs")?.kill()?)
    }

    fn log(&self, id: i32) -> String {
        process::read_log(&self.home(id).join("output.log"))
    }

    /// Drops or restores the traffic from `from` to `to`.
    fn cut(&self, from: i32, to: i32, cut: bool) -> Result<()> {
        let (space, address) = (self.bridge.namespace(from), self.bridge.address(to));
        let neighbour = ["dev", "eth0"];
        let words = match cut {
            true => [
                &["-n", &space, "neigh", "replace", &address, "lladdr", NOWHERE, "nud", "permanent"],
                &neighbour[..],
            ]
            .concat(),
            false => [&["-n", &space, "neigh", "del", &address], &neighbour[..]].concat(),
        };
        ip(&words).map(drop)
    }

    /// Waits until `id` is fenced and in no ISR.
    fn missed(&self, id: i32) -> Result<()> {
        let (places, start) = (self.places()?, Instant::now());
        let without = |at: &SocketAddr| {
            let Ok(view) = wire::view_at(*at) else { return false };
            let holds = view.partitions.values().any(|p| p.isr.contains(&id) || p.leader == id);
            !view.brokers.contains_key(&id) && !holds
        };
        while !places.iter().filter(|(other, _)| **other != id).all(|(_, at)| without(at)) {
            ensure!(start.elapsed() < SOON, "kafka{id} is cut off, and the others do not miss it");
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    /// Waits until every broker lists three brokers and the topic, if any, has full ISRs.
    fn whole(&self, topic: Option<&str>) -> Result<()> {
        let (places, start) = (self.places()?, Instant::now());
        loop {
            let views: Vec<_> = places.values().filter_map(|at| wire::view_at(*at).ok()).collect();
            let short = |view: &wire::View| {
                let mine = view.partitions.iter().filter(|((name, _), _)| topic.is_some_and(|t| t == name));
                mine.filter(|(_, p)| p.isr.len() < 3 || p.leader < 0).count()
            };
            if views.len() == 3 && views.iter().all(|view| view.brokers.len() == 3 && short(view) == 0) {
                return Ok(());
            }
            if start.elapsed() > START {
                let tails: Vec<String> =
                    (1..=3).map(|id| self.log(id).lines().rev().take(5).collect()).collect();
                bail!("not whole after {} s: {views:?}\n{}", START.as_secs(), tails.join("\n"));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        // Dropping the processes kills them.
        self.nodes.clear();
        for id in 1..=3 {
            let _ = fs::remove_dir_all(Path::new("/etc/netns").join(self.bridge.namespace(id)));
        }
    }
}

fn cuts(system: System) -> Result<()> {
    let mut hosts = Hosts::make(system)?;
    for id in [3, 1, 2] {
        hosts.start(id)?;
    }
    hosts.whole(None)?;
    let places = hosts.places()?;
    let code = wire::create_topic_at(places[&1], TOPIC, PARTITIONS, 3)?;
    ensure!(code == 0, "CreateTopics: error {code}");
    hosts.whole(Some(TOPIC))?;
    let workload = Workload::start(&places, TOPIC, PARTITIONS, PROCESSES);
    workload.until_more(200, SOON)?;
    let mut faults = Vec::new();
    for id in 1..=3 {
        let others: Vec<i32> = (1..=3).filter(|other| *other != id).collect();
        for both in [true, false] {
            faults.push(if both { "cut off" } else { "mute" });
            for other in &others {
                hosts.cut(id, *other, true)?;
                if both {
                    hosts.cut(*other, id, true)?;
                }
            }
            hosts.missed(id)?;
            // The other two must keep serving.
            workload.until_more(50, SOON).with_context(|| format!("while kafka{id} was cut off"))?;
            for other in &others {
                hosts.cut(id, *other, false)?;
                if both {
                    hosts.cut(*other, id, false)?;
                }
            }
            hosts.whole(Some(TOPIC))?;
            workload.until_more(50, SOON)?;
        }
        faults.push("kill");
        hosts.kill(id)?;
        workload.until_more(50, SOON)?;
        hosts.start(id)?;
        hosts.whole(Some(TOPIC))?;
    }
    verify(workload, &faults)?;
    (1..=3).try_for_each(|id| super::super::no_panic(&hosts.log(id)))
}
