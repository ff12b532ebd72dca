//! `upgrade`: a busy cluster of the previous release is upgraded and rolled back, and its programs keep working.

mod interfaces;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::run_ok;
use crate::batch::{self, Batch};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::disaster::check::{self, Snapshot};
use crate::disaster::drill::{self, at};
use crate::disaster::lab::{Lab, Software};
use crate::disaster::log::{self, Log};
use crate::disaster::workload::{self, CLIENTS, PIPELINE, TRANSFERS, Workload};
use crate::frame::Bytes;
use crate::machine::Need;
use crate::programs::{Program, librdkafka_member, until};
use crate::releases::{self, RELEASED};
use crate::server::{CLUSTER, SCRAM, System, binary, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Kcat, Need::Python, Need::Go];

const LEDGER: &str = "ledger";
const LEDGER_PARTITIONS: i32 = 3;
const PASSWORD: &str = "upgrade-password";
const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
    (
        "listener.name.sasl.scram-sha-256.sasl.jaas.config",
        "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    ),
    ("ottla.ops.open", "health,metrics"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    // Each release starts from a metadata snapshot of the other.
    ("metadata.log.max.record.bytes.between.snapshots", "4096"),
];

/// Runs the group `upgrade`.
pub fn run(tally: &mut Tally, _: System) {
    interfaces::run(tally);
    tally.check("a busy cluster of 0.3.0 is upgraded node by node, and rolled back", || {
        let mut lab = Lab::new("upgrade/rolling")?;
        lab.is_tiered = true;
        lab.run(rolling)
    });
    tally.check("0.3.0 is backed up and mirrored, and serves both copies after a rollback", || {
        Lab::new("upgrade/copies")?.run(copies)
    });
}

/// Returns new nodes that `program` has formatted, and that will run it.
fn format(lab: &Lab, program: &Path, count: usize, settings: &[(&str, &str)]) -> Result<Nodes> {
    let mut nodes = lab.format("nodes", Software::Ottla, count, settings)?;
    for node in &nodes.all {
        fs::remove_dir_all(node.data())?;
        run_ok(
            Command::new(program).args(["kafka-storage", "format", "-t", CLUSTER, "-c"]).arg(node.file()),
        )?;
    }
    nodes.binary = Some(program.to_owned());
    Ok(nodes)
}

/// Runs `PROGRAM LINE` against these servers, and returns its output.
fn tool(program: &Path, servers: &str, line: &str) -> Result<String> {
    let flag = if line.starts_with("kafka-") { "--bootstrap-server" } else { "-b" };
    run_ok(Command::new(program).args(line.split(' ')).args([flag, servers]))
}

fn rolling(lab: &Lab) -> Result<()> {
    let (old, new) = (releases::binary(RELEASED)?, binary());
    let mut cluster = Cluster::start(lab, &old)?;
    let workload = Workload::begin(lab, &cluster.nodes)?;
    let ledger = Ledger::open_in_sync(&cluster.nodes, LEDGER, LEDGER_PARTITIONS, 3)?;
    let members = start_members(lab, &cluster.nodes, &old)?;
    drill::wait_until_aged(lab, &cluster.nodes)?;
    cluster.add_user()?;
    cluster.verify(workload)?;
    let metrics = interfaces::metrics(&cluster.ops_ports)?;

    cluster.roll(lab, &ledger, &new).context("the upgrade")?;
    wait_for("the metrics", || interfaces::all_kept(&metrics, &interfaces::metrics(&cluster.ops_ports)?))?;
    let mut workload = Workload::resume(lab, &cluster.nodes)?;
    compact_remote_metadata(&cluster.nodes)?;
    cluster.exercise(&mut workload, &ledger)?;
    cluster.verify(workload).context("the upgraded cluster")?;

    cluster.roll(lab, &ledger, &old).context("the rollback")?;

    // The new release meets its own files again, after the old one has used them.
    let mut workload = Workload::resume(lab, &cluster.nodes)?;
    drill::kill_all(&mut cluster.nodes)?;
    cluster.nodes.binary = Some(new);
    drill::heal(&mut cluster.nodes)?;
    cluster.exercise(&mut workload, &ledger)?;
    cluster.verify(workload).context("the second upgrade")?;

    ledger.close_and_report(&cluster.nodes)?;
    verify_members(&cluster.nodes, members)?;
    let file = cluster.nodes.node(1).file();
    lab.succeeds(&format!(
        "tier verify --records --config {} -b {}",
        file.display(),
        cluster.nodes.bootstrap()
    ))?;
    interfaces::no_alarm(&cluster.ops_ports)
}

/// Three nodes, and what they must not lose.
struct Cluster {
    nodes: Nodes,
    sasl_ports: Vec<u16>,
    ops_ports: Vec<u16>,
    /// The previous release, whose tools manage the cluster throughout.
    tools: PathBuf,
    /// The number of calls of [`Cluster::add_user`].
    users: usize,
    /// The logs at each step since the last [`Cluster::verify`].
    seen: Vec<Snapshot>,
}

impl Cluster {
    fn start(lab: &Lab, old: &Path) -> Result<Cluster> {
        let mut nodes = format(lab, old, 3, SETTINGS)?;
        let is_unused =
            |port: &u16| nodes.all.iter().all(|it| ![it.port, it.controller_port].contains(&Some(*port)));
        let ports: Vec<u16> = free_ports::<12>()?.into_iter().filter(is_unused).collect();
        let (sasl_ports, ops_ports) = (ports[..3].to_vec(), ports[3..6].to_vec());
        for (id, (sasl, ops)) in (1..).zip(sasl_ports.iter().zip(&ops_ports)) {
            let text = fs::read_to_string(nodes.node(id).file())?;
            let own =
                text.lines().find_map(|line| line.strip_prefix("listeners=")).context("no listeners")?;
            let (listeners, ops) = (format!("{own},SASL://localhost:{sasl}"), format!("127.0.0.1:{ops}"));
            nodes.configure(id, &[("listeners", &listeners), ("ottla.ops.listener", &ops)])?;
        }
        nodes.start_and_wait()?;
        Ok(Cluster { nodes, sasl_ports, ops_ports, tools: old.to_owned(), users: 0, seen: Vec::new() })
    }

    /// Restarts each node with `program`, under load. The active controller comes last, and the second node is killed.
    fn roll(&mut self, lab: &Lab, ledger: &Ledger, program: &Path) -> Result<()> {
        let mut workload = Workload::resume(lab, &self.nodes)?;
        self.nodes.binary = Some(program.to_owned());
        let controller = self.nodes.controller()?;
        for (turn, id) in (1..=3).filter(|id| *id != controller).chain([controller]).enumerate() {
            if turn == 1 {
                drill::bounce(&mut self.nodes, id)?;
            } else {
                self.nodes.stop(id)?;
                ledger.until_more(100)?;
                drill::heal(&mut self.nodes)?;
            }
            // librdkafka can hang beyond its timeouts if the group coordinator leaves during a transaction with offsets.
            workload
                .restart(CLIENTS.iter().position(|(name, _)| *name == PIPELINE).context("no pipeline")?)?;
            let running = fs::read_link(format!("/proc/{}/exe", self.nodes.node(id).pid().unwrap_or(0)))?;
            ensure!(running == program.canonicalize()?, "node {id} runs {}", running.display());
            self.exercise(&mut workload, ledger)
                .with_context(|| format!("after the restart of node {id}"))?;
        }
        self.verify(workload)
    }

    /// Makes every node lead, and waits for commits, a change of the metadata, and an upload that replaces local segments.
    fn exercise(&mut self, workload: &mut Workload, ledger: &Ledger) -> Result<()> {
        wait_for("the preferred leaders", || {
            let line = "kafka-leader-election --election-type preferred --all-topic-partitions";
            tool(&self.tools, &self.nodes.bootstrap(), line)?;
            let leaders: BTreeSet<i32> =
                (0..3).map(|index| self.nodes.leader(TRANSFERS, index)).collect::<Result<_>>()?;
            ensure!(leaders.len() == 3, "only the nodes {leaders:?} lead");
            Ok(())
        })?;
        let end = Log::bounds(&self.nodes, TRANSFERS, 0)?.end;
        workload.advance()?;
        ledger.until_more(100)?;
        self.add_user()?;
        for node in &self.nodes.all {
            until(&format!("node {} to delete its uploaded segments", node.id), TIMEOUT, || {
                let files = fs::read_dir(node.data().join(format!("{TRANSFERS}-0")))?.flatten();
                let bases =
                    files.filter_map(|it| it.file_name().to_str()?.strip_suffix(".log")?.parse().ok());
                Ok(bases.min().is_some_and(|base: i64| base > end))
            })?;
        }
        self.seen.push(Snapshot::of_copy(&self.nodes)?);
        Ok(())
    }

    /// Adds a user with a password, a quota and a topic of its own. Then checks those of all users on every node.
    fn add_user(&mut self) -> Result<()> {
        self.users += 1;
        let value = |number: usize| 1_000_000_000 + number;
        let (user, own) = (format!("user-{}", self.users), value(self.users));
        for line in [
            format!("kafka-topics --create --topic {user} --config retention.ms={own}"),
            format!("kafka-acls --add --allow-principal User:{user} --operation Describe --topic {user}"),
            format!("kafka-configs --alter --user {user} --add-config producer_byte_rate={own}"),
            format!("kafka-configs --alter --user {user} --add-config SCRAM-SHA-256=[password={PASSWORD}]"),
        ] {
            tool(&self.tools, &self.nodes.bootstrap(), &line)?;
        }
        for (port, sasl_port) in self.nodes.ports().into_iter().zip(&self.sasl_ports) {
            wait_for(&format!("the users and settings at port {port}"), || {
                let describe = |line| tool(&self.tools, &format!("localhost:{port}"), line);
                let quotas = describe("kafka-configs --describe --entity-type users")?.replace('.', "");
                let topics = describe("kafka-topics --describe --topic user-.*")?;
                for number in 1..=self.users {
                    let (user, own) = (format!("user-{number}"), value(number));
                    ensure!(quotas.contains(&format!("'{user}' are producer_byte_rate={own}")), "{quotas}");
                    ensure!(topics.contains(&format!("retention.ms={own}")), "{topics}");
                    let visible = self.visible_topics(*sasl_port, &user)?;
                    ensure!(visible.trim() == user, "{user} may describe {visible:?}");
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Authenticates, and lists the topics that the user may describe.
    fn visible_topics(&self, port: u16, user: &str) -> Result<String> {
        let file = self.nodes.dir().join("client.properties");
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
             sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{PASSWORD}\";\n"
        );
        fs::write(&file, text)?;
        let mut list = Command::new(&self.tools);
        list.args(["kafka-topics", "--list", "--bootstrap-server", &format!("localhost:{port}")]);
        run_ok(list.arg("--command-config").arg(file))
    }

    /// Ends the workload and checks its records, transactions and offsets. Everything that was read earlier must be unchanged.
    fn verify(&mut self, workload: Workload) -> Result<()> {
        let acknowledged = workload.finish(&self.nodes)?;
        let last = Snapshot::of_copy(&self.nodes)?;
        self.seen.push(last.clone());
        self.seen.iter().try_for_each(|earlier| check::continued(earlier, &last, &acknowledged))?;
        self.seen = vec![last];
        Ok(())
    }
}

/// Makes the leader compact `__remote_log_metadata`, which the previous release must read after the rollback.
fn compact_remote_metadata(nodes: &Nodes) -> Result<()> {
    const TOPIC: &str = "__remote_log_metadata";
    // Readers skip records without a value.
    let tombstone = |delta: i32| {
        let body = batch::signed(Bytes::new().raw(&[0, 0]), delta.into()).raw(&[1, 1, 0]).0;
        batch::signed(Bytes::new(), body.len() as i64).raw(&body).0
    };
    let count = 5000 + 2 * i32::try_from(Log::bounds(nodes, TOPIC, 0)?.end)?;
    let offset =
        workload::append(nodes, TOPIC, 0, &Batch::of((0..count).flat_map(tombstone).collect(), count))?;
    until(&format!("the compaction of {TOPIC}"), TIMEOUT, || Ok(Log::bounds(nodes, TOPIC, 0)?.start > offset))
}

/// Starts a member of a classic, a consumer and a share group. Each prints lines that end with a value of the ledger.
fn start_members(lab: &Lab, nodes: &Nodes, old: &Path) -> Result<Vec<(&'static str, Program)>> {
    let (dir, servers) = (lab.new_dir("members")?, nodes.bootstrap());
    tool(old, &servers, "kafka-configs --alter --group share --add-config share.auto.offset.reset=earliest")?;
    let mut members = vec![("classic", librdkafka_member(&dir, servers.as_str(), LEDGER, "classic")?)];
    for (group, line) in [
        ("consumer", "kafka-console-consumer --from-beginning --command-property group.protocol=consumer"),
        ("share", "kafka-console-share-consumer"),
    ] {
        let mut command = Command::new(old);
        command.args(line.split(' ')).args([
            "--bootstrap-server",
            &servers,
            "--topic",
            LEDGER,
            "--group",
            group,
        ]);
        members.push((group, Program::start(&dir, group, command)?));
    }
    Ok(members)
}

/// Checks that each member has received every record of the ledger without a restart, and commits its offsets when it ends.
fn verify_members(nodes: &Nodes, members: Vec<(&str, Program)>) -> Result<()> {
    let ends = (0..LEDGER_PARTITIONS).map(|index| Ok(Log::bounds(nodes, LEDGER, index)?.end));
    let ends: Vec<i64> = ends.collect::<Result<_>>()?;
    for (group, mut member) in members {
        member.works()?;
        wait_for(&format!("the member of the {group} group"), || {
            let output = member.output();
            let values: BTreeSet<&str> = output.lines().filter_map(|line| line.rsplit(' ').next()).collect();
            ensure!(
                values.len() as i64 == ends.iter().sum::<i64>(),
                "it has {} records of {ends:?}",
                values.len()
            );
            Ok(())
        })?;
        if group != "share" {
            // The console consumer exits with status 143, as a JVM does.
            _ = member.end(true);
            let offsets = log::committed_offsets(nodes, group, LEDGER, LEDGER_PARTITIONS)?;
            ensure!(offsets == ends, "the {group} group is at {offsets:?}, not at {ends:?}");
        }
    }
    Ok(())
}

fn copies(lab: &Lab) -> Result<()> {
    let old = releases::binary(RELEASED)?;
    let mut source = format(lab, &old, 1, &[])?;
    source.start_and_wait()?;
    let mirrored = lab.cluster("mirrored", Software::Ottla, 1)?;
    let restored = lab.cluster("restored", Software::Ottla, 1)?;
    let workload = Workload::begin(lab, &source)?;
    drill::wait_until_aged(lab, &source)?;
    drill::create_mirror(lab, &source, &mirrored)?;
    let acknowledged = workload.acknowledged();
    lab.succeeds(&format!("backup run {} --to URL --once", at(&source)))?;
    drill::fail_over(lab, &mut source, &mirrored, workload)?;
    lab.succeeds(&format!("restore --from URL {} --yes", at(&restored)))?;
    let original = Snapshot::of_source(&source)?;
    check::released(&original, &Snapshot::of_copy(&restored)?, &acknowledged).context("after the restore")?;
    drop(source);

    for (name, mut nodes) in [("mirrored", mirrored), ("restored", restored)] {
        let released = Snapshot::of_copy(&nodes)?;
        drill::kill_all(&mut nodes)?;
        nodes.binary = Some(old.clone());
        drill::heal(&mut nodes)?;
        drill::probe(&nodes, false)?;
        drill::continue_on(lab, &nodes, &released).with_context(|| format!("the {name} cluster"))?;
    }
    Ok(())
}
