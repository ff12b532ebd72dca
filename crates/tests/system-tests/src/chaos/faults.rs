//! Injects and heals each fault of the schedule.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::Process;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::history::Exposure;
use super::node::{BROKER_PORT, CONTROLLER_PORT, Node, TIMEOUT, execute};
use super::round::{Cluster, wait_until};
use super::schedule::{Damage, Fault, NODES, Random, Step, Traffic, VOTERS};
use super::{files, mistakes};
use crate::cluster::rig::host;
use crate::cluster::wire::View;
use crate::{process, server};

/// A connection that has received no more than this has carried no requests beyond its handshake.
const IDLE_BYTES: u64 = 400;

/// Injects the fault, waits for its duration and heals it. `index` distinguishes the steps of an episode.
pub fn run(cluster: &Cluster, index: usize, step: &Step) -> Result<()> {
    let hold = || sleep(step.duration);
    let freeze = |id| cluster.spare(id, || host::freeze(&cluster.node(id).disk()).map(|_frozen| hold()));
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
        Fault::Silence { node, is_frozen } => {
            let peers = NODES.into_iter().filter(|peer| *peer != node).collect();
            let cut = Fault::Partition { node, peers, clients: true, traffic: Traffic::All, reset: false };
            run(cluster, index, &Step { fault: if is_frozen { Fault::Pause(node) } else { cut }, ..*step })
        }
        Fault::Mistake(id, mistake) => mistakes::make(cluster, cluster.node(id), mistake, step.duration),
        Fault::Stop { node, power_loss } => {
            let node = cluster.node(node);
            cluster.spare(node.id, || node.stop())?;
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
        Fault::ResetControllerConnections => {
            let node = cluster.node(NODES[VOTERS.len()]);
            let voters = VOTERS.map(|id| cluster.bridge.address(id)).join(", ");
            let (table, refuse) =
                (format!("table ip fault{index}"), "tcp flags == syn reject with tcp reset");
            let input = chain("input", &format!("ip saddr {{ {voters} }} tcp dport {BROKER_PORT} {refuse}"));
            let output = chain("output", &format!("tcp dport {CONTROLLER_PORT} {refuse}"));
            nft(node, &format!("{table} {{\n{input}{output}}}\n"))?;
            close_connections(node, &format!("dport = :{CONTROLLER_PORT}"), u64::MAX)?;
            // The controllers' connections are idle. The followers' come from the same hosts, and stay.
            let from_voters = VOTERS.map(|id| format!("dst {}", cluster.bridge.address(id))).join(" or ");
            close_connections(node, &format!("sport = :{BROKER_PORT} and ( {from_voters} )"), IDLE_BYTES)?;
            hold();
            nft(node, &format!("delete {table}\n"))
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
        Fault::FreezeDisk(id) => freeze(id),
        Fault::FreezeDiskLong { node, keeps_leaderships } => {
            if keeps_leaderships {
                cluster.client.call("stall 60000")?;
                // A node applies no metadata while its disk is frozen.
                sleep(Duration::from_millis(300));
            }
            freeze(node)?;
            cluster.client.call("stall 5000").map(drop)
        }
        Fault::DamageFile { node, kill, damage, seed } => {
            let node = cluster.node(node);
            let partitions = node.view().unwrap_or_default().partitions.into_iter();
            let led = partitions.filter(|(_, partition)| partition.replicas.first() == Some(&node.id));
            let led: Vec<String> = led.map(|((topic, index), _)| format!("{topic}-{index}")).collect();
            if kill { node.kill() } else { cluster.spare(node.id, || node.stop()) }?;
            let (data, mut changed) = (node.data(), None);
            let done = match damage {
                Damage::State => files::damage_state(&data, &led, seed)?,
                Damage::Segment => files::damage_segment(&data, &led, seed)?,
                Damage::Bit => changed.insert(files::change_bit(&data, &led, seed)?).describe(),
            };
            cluster.note(&format!("{done} of node {}", node.id));
            hold();
            node.start()?;
            if damage != Damage::State {
                // Clients may meet the damage first.
                hold();
                wait_until_repaired(node)?;
            }
            changed.map_or(Ok(()), |bit| bit.undo_if_unread(&data))
        }
        Fault::ExhaustDescriptors(id) => host::without_descriptors(cluster.node(id).pid()?, || {
            hold();
            Ok(())
        }),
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
            cluster.spare(id, || cluster.node(id).stop())?;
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

/// Has the brokers read and compare all replicas, as the scrub would take longer than a round. The guarantee covers the next
/// storage fault only after the repair.
fn wait_until_repaired(node: &Node) -> Result<()> {
    wait_until_serving(node, || ())?;
    wait_until("the repair of every replica", || {
        let mut check = Command::new(server::binary());
        let checked = process::checked(check.args(["check", "-b", &node.address.to_string()]), TIMEOUT);
        Ok(checked.err().map(|error| format!("{error:#}")))
    })
}

fn nft(node: &Node, script: &str) -> Result<()> {
    let output = process::fed(node.nsenter().args(["nft", "-f", "-"]), script, TIMEOUT)?;
    ensure!(output.status.success(), "nft failed{}", output.tail());
    Ok(())
}

/// Closes the node's connections that match a filter of `ss` and have received at most `max_bytes`. Both ends see what
/// they would if a proxy between them exited: the end of the stream, not a reset.
fn close_connections(node: &Node, filter: &str, max_bytes: u64) -> Result<()> {
    let number = |line: &str, name: &str| {
        line.split_once(name)?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok()
    };
    let list =
        process::checked(node.nsenter().args(["ss", "-tinpOH", "state", "established", filter]), TIMEOUT)?;
    for line in list.lines().filter(|line| number(line, "bytes_received:").unwrap_or(0) <= max_bytes) {
        if let (Some(pid), Some(fd)) = (number(line, "pid="), number(line, "fd=")) {
            shut_down_socket(pid.try_into()?, fd.try_into()?)?;
        }
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn shut_down_socket(pid: i32, fd: i32) -> Result<()> {
    use rustix::net::{Shutdown, shutdown};
    use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
    let process = pidfd_open(Pid::from_raw(pid).context("ss lists process 0")?, PidfdFlags::empty());
    let socket = process.and_then(|process| pidfd_getfd(process, fd, PidfdGetfdFlags::empty()));
    match socket.and_then(|socket| shutdown(socket, Shutdown::Both)) {
        // The node has closed the connection or exited in the meantime.
        Ok(()) | Err(Errno::SRCH | Errno::BADF | Errno::NOTSOCK | Errno::NOTCONN) => Ok(()),
        Err(error) => Err(error).context("failed to close a node's connection"),
    }
}

#[cfg(not(target_os = "linux"))]
fn shut_down_socket(_pid: i32, _fd: i32) -> Result<()> {
    anyhow::bail!("closing another process's connection needs Linux")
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
    let block = |hook: &str, address: &str, matcher: Option<String>| {
        Some(chain(hook, &format!("{exception}ip {address} {{ {hosts} }} {} {verdict}", matcher?)))
    };
    [block("input", "saddr", input), block("output", "daddr", output)].into_iter().flatten().collect()
}

fn chain(hook: &str, rules: &str) -> String {
    format!("chain {hook} {{\ntype filter hook {hook} priority 0;\n{rules}\n}}\n")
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
/// before both nodes are back, the partitions concerned are exposed.
fn double_power_loss(cluster: &Cluster, ids: [i32; 2], keep_names: bool, duration: Duration) -> Result<()> {
    let victims = ids.map(|id| cluster.node(id));
    // The partitions on both victims whose third replica is not known to be in the ISR.
    let at_risk = |before: &View| {
        let mut at_risk = Vec::new();
        for survivor in cluster.nodes.iter().filter(|node| !ids.contains(&node.id)) {
            let now = survivor.view().unwrap_or_default();
            for (name, partition) in &before.partitions {
                let is_third = [ids[0], ids[1], survivor.id].iter().all(|id| partition.replicas.contains(id));
                if is_third && now.partitions.get(name).is_none_or(|now| !now.isr.contains(&survivor.id)) {
                    at_risk.push(name.clone());
                }
            }
        }
        at_risk
    };
    let before = cluster.wait_until_healthy()?;
    victims.iter().try_for_each(|node| node.kill())?;
    let time = cluster.now();
    let loses_data = !cluster.flush && at_risk(&before).is_empty();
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
        for (topic, partition) in if loses_data { at_risk(&before) } else { Vec::new() } {
            let exposure = Exposure { topic, partition, time };
            let exposures = &mut cluster.timeline().incidents.exposures;
            if !exposures.contains(&exposure) {
                cluster.note(&format!("the survivor left the ISR of {}-{partition}", exposure.topic));
                exposures.push(exposure);
            }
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
                Err(Errno::NOSPC) => break,
                Err(error) => return Err(error).context("failed to fill a disk"),
            }
        }
    }
    Ok(())
}
