//! Injects and heals each fault of the schedule.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::Process;
use rustix::fs::{FallocateFlags, fallocate};

use super::node::{BROKER_PORT, CONTROLLER_PORT, Node, TIMEOUT, execute};
use super::round::{Cluster, wait_until};
use super::schedule::{Fault, NODES, Random, Step, Traffic};
use crate::cluster::rig::host;
use crate::process;

/// Injects the fault, waits for its duration and heals it. `index` distinguishes the steps of an episode.
pub fn run(cluster: &Cluster, index: usize, step: &Step) -> Result<()> {
    let hold = || sleep(step.duration);
    match step.fault {
        Fault::Kill(id) => {
            cluster.node(id).kill()?;
            hold();
            cluster.node(id).start()
        }
        Fault::KillAll => {
            cluster.nodes.iter().try_for_each(Node::kill)?;
            hold();
            cluster.nodes.iter().try_for_each(Node::start)
        }
        Fault::Pause(id) => {
            cluster.node(id).with_process(Process::pause)?;
            hold();
            cluster.node(id).with_process(Process::resume)
        }
        Fault::Stop { node, power_loss } => {
            let node = cluster.node(node);
            node.stop()?;
            if power_loss {
                node.cut_power(false)?;
                node.restore_power()?;
            }
            node.start()
        }
        Fault::Partition { node, ref peers, clients, traffic, reset } => {
            let mut hosts: Vec<String> = peers.iter().map(|id| cluster.bridge.address(*id)).collect();
            hosts.extend(clients.then(|| cluster.bridge.own_address()));
            let table = format!("table ip fault{index}");
            nft(cluster.node(node), &format!("{table} {{\n{}}}\n", chains(&hosts, traffic, reset)))?;
            hold();
            nft(cluster.node(node), &format!("delete {table}\n"))
        }
        Fault::PowerLoss { node, stall, keep_names, again } => {
            let node = cluster.node(node);
            power_loss(node, stall, keep_names)?;
            hold();
            if let Some(uptime) = again {
                node.start()?;
                sleep(uptime);
                power_loss(node, Duration::ZERO, keep_names)?;
            }
            node.start()
        }
        Fault::DoublePowerLoss { nodes, keep_names } => {
            double_power_loss(cluster, nodes, keep_names, step.duration)
        }
        Fault::StallFsync(id) => {
            let _tracer = stall_fsync(cluster.node(id))?;
            hold();
            Ok(())
        }
        Fault::FreezeDisk(id) => {
            let _freeze = host::freeze(&cluster.node(id).disk())?;
            hold();
            Ok(())
        }
        Fault::FullDisk { node, kill } => {
            let node = cluster.node(node);
            let path = node.disk().join("filler");
            fill(&File::create(&path)?)?;
            hold();
            if kill {
                node.kill()?;
                node.start()?;
                hold();
            }
            Ok(fs::remove_file(path)?)
        }
        Fault::Wipe(id) => {
            let node = cluster.node(id);
            node.kill()?;
            fs::remove_dir_all(node.data())?;
            node.format(None)?;
            hold();
            node.start()
        }
        Fault::RollingRestart(order) => order.into_iter().try_for_each(|id| {
            cluster.node(id).stop()?;
            cluster.node(id).start()?;
            wait_until_serving(cluster.node(id), || ())
        }),
        Fault::Store(fault) => {
            cluster.proxy.inject(fault, &[]);
            hold();
            cluster.proxy.heal();
            Ok(())
        }
        Fault::Reassign { seed } => {
            let random = &mut Random::new(seed);
            for _ in 0..3 {
                let (topic, partition) = &cluster.partitions[random.below(cluster.partitions.len())];
                let [first, second, third, _] = random.shuffled(NODES);
                cluster.client.call(&format!("reassign {topic} {partition} {first} {second} {third}"))?;
            }
            hold();
            cluster.client.call("elect").map(drop)
        }
    }
}

fn wait_until_serving(node: &Node, mut each_poll: impl FnMut()) -> Result<()> {
    wait_until(&format!("node {} to serve after its restart", node.id), || {
        node.pid()?;
        each_poll();
        let serves = node.view().is_ok_and(|view| view.brokers.contains_key(&node.id));
        Ok((!serves).then(|| "it is not in its own Metadata response".to_owned()))
    })
}

fn nft(node: &Node, script: &str) -> Result<()> {
    let output = process::fed(node.nsenter().args(["nft", "-f", "-"]), script, TIMEOUT)?;
    ensure!(output.status.success(), "nft failed{}", output.tail());
    Ok(())
}

/// The nftables chains that block `traffic` between a node and `hosts`.
fn chains(hosts: &[String], traffic: Traffic, reset: bool) -> String {
    let listeners = format!("tcp dport {{ {BROKER_PORT}, {CONTROLLER_PORT} }}");
    let any = "meta l4proto tcp".to_owned();
    let (input, output) = match traffic {
        Traffic::All => (Some(any.clone()), Some(any)),
        Traffic::PacketsIn => (Some(any), None),
        Traffic::PacketsOut => (None, Some(any)),
        Traffic::ConnectionsIn => (Some(listeners), None),
        Traffic::ConnectionsOut => (None, Some(listeners)),
        Traffic::Replication => (None, Some(format!("tcp dport {BROKER_PORT}"))),
    };
    // The resets that these rules send pass through the same chains.
    let (exception, verdict) =
        if reset { ("tcp flags & rst == rst accept\n", "reject with tcp reset") } else { ("", "drop") };
    let hosts = hosts.join(", ");
    let chain = |hook: &str, address: &str, matcher: Option<String>| {
        let rule = format!("ip {address} {{ {hosts} }} {} {verdict}", matcher?);
        Some(format!("chain {hook} {{\ntype filter hook {hook} priority 0;\n{exception}{rule}\n}}\n"))
    };
    [chain("input", "saddr", input), chain("output", "daddr", output)].into_iter().flatten().collect()
}

/// Holds every fsync of the node at its entry until the returned process is dropped.
fn stall_fsync(node: &Node) -> Result<Process> {
    let pid = node.pid()?;
    let mut strace = Command::new("strace");
    strace.args(["-f", "-qq", "-o", "/dev/null", "-p", &pid.to_string(), "-e", "trace=fsync,fdatasync"]);
    strace.args(["-e", "inject=fsync,fdatasync:delay_enter=600000000"]).stdin(Stdio::null());
    // It complains when a thread is killed during a delay.
    strace.stderr(Stdio::null());
    let mut tracer = Process::start(strace).context("failed to start strace")?;
    wait_until("strace to attach", || {
        ensure!(tracer.exit()?.is_none(), "strace failed to attach to node {}", node.id);
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        Ok(status.contains("TracerPid:\t0\n").then(|| "the node has no tracer".to_owned()))
    })?;
    Ok(tracer)
}

fn power_loss(node: &Node, stall: Duration, keep_names: bool) -> Result<()> {
    let tracer = if stall.is_zero() { None } else { Some(stall_fsync(node)?) };
    sleep(stall);
    // A traced process cannot be reaped before its tracer is gone, and the tracer must hold the fsyncs until the kill.
    ensure!(process::signal(node.pid()?, "KILL"), "failed to kill node {}", node.id);
    node.cut_power(keep_names)?;
    drop(tracer);
    node.wait_for_exit()?;
    node.restore_power()
}

/// Kafka survives the loss of unsynced data on two replicas only while the third stays in the ISR, and an overloaded
/// machine can push it out at any time. If that happens before the cut, the disks are synced first. If it happens
/// before both nodes are back, the round is marked as outside the guarantees.
fn double_power_loss(cluster: &Cluster, ids: [i32; 2], keep_names: bool, duration: Duration) -> Result<()> {
    let victims = ids.map(|id| cluster.node(id));
    let survivors_in_sync = || {
        let mut survivors = cluster.nodes.iter().filter(|node| !ids.contains(&node.id));
        survivors.all(|survivor| {
            survivor.view().is_ok_and(|view| {
                let mut held = view.partitions.values().filter(|p| p.replicas.contains(&survivor.id));
                held.all(|partition| partition.isr.contains(&survivor.id))
            })
        })
    };
    victims.iter().try_for_each(|node| node.kill())?;
    let loses_data = !cluster.flush && survivors_in_sync();
    for node in victims {
        if !loses_data && !cluster.flush {
            cluster.note(&format!("a survivor is out of sync: syncing the disk of node {}", node.id));
            execute(Command::new("sync").arg("-f").arg(node.disk()))?;
        }
        node.cut_power(keep_names)?;
        node.restore_power()?;
    }
    sleep(duration);
    victims.iter().try_for_each(|node| node.start())?;
    let watch = || {
        if loses_data && !survivors_in_sync() && !cluster.outside_guarantees.swap(true, Ordering::Relaxed) {
            cluster.note("a survivor of the double power loss left an ISR");
        }
    };
    victims.iter().try_for_each(|node| wait_until_serving(node, watch))
}

/// Allocates all free space of the file's file system.
fn fill(file: &File) -> Result<()> {
    let mut length = 0;
    for piece in [16 << 20, 1 << 20, 64 << 10, 4096] {
        loop {
            match fallocate(file, FallocateFlags::empty(), length, piece) {
                Ok(()) => length += piece,
                Err(rustix::io::Errno::NOSPC) => break,
                Err(error) => return Err(error).context("failed to fill a disk"),
            }
        }
    }
    Ok(())
}
