//! Backup, restore and mirror over SASL_SSL with SCRAM and ACLs. The workload and the checker use a plaintext listener, as
//! super users.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::ensure_no_topic;
use crate::certificates::certificates;
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::wait_for;
use crate::disaster::check::Snapshot;
use crate::disaster::drill::{self, MIRROR, at};
use crate::disaster::lab::{self, Lab, PREFIX, Software};
use crate::disaster::log;
use crate::disaster::workload::{self, PROBES, TOPICS, Workload};
use crate::server::{SCRAM, System, free_ports};
use crate::tally::Tally;

pub(super) const STORE_PASSWORD: &str = "store-secret";
pub(super) const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const READ: &str = "--operation Read --operation Describe";
/// Each user with the options of `kafka-acls` for its ACLs. `TOPICS` stands for those of the workload.
const USERS: [(&str, &[&str]); 4] = [
    (
        "reader",
        &[
            "READ --operation DescribeConfigs --topic *",
            "READ --group *",
            "--operation Describe --operation DescribeConfigs --cluster",
        ],
    ),
    ("tenant", &["READ --operation DescribeConfigs TOPICS", "READ --group *"]),
    (
        "guest",
        &[
            "--operation All --topic * --group *",
            "--operation Describe --operation DescribeConfigs --cluster",
        ],
    ),
    (
        "operator",
        &["--operation All --topic * --group *", "--operation Alter --operation DescribeConfigs --cluster"],
    ),
];

pub fn run(tally: &mut Tally, _: System) {
    type Test = fn(&Lab) -> Result<()>;
    let tests: [(&str, &str, Test); 3] = [
        (
            "backup",
            "a backup needs only to read; a restore needs ALTER on the cluster, and lets nobody else read",
            backup,
        ),
        ("mirror", "a mirror needs ALTER on the cluster, and never shows the source's password", mirror),
        ("hidden", "a source that hides its internal topics has points only between transactions", hidden),
    ];
    for (dir, name, test) in tests {
        tally.check(name, || {
            let mut lab = Lab::new(&format!("disaster-security/{dir}"))?;
            lab.secrets =
                USERS.iter().map(|(user, _)| password(user)).chain([STORE_PASSWORD.into()]).collect();
            certificates(&lab.dir)?;
            lab.run(test)
        });
    }
}

fn password(user: &str) -> String {
    format!("{user}-password-0451")
}

/// Adds the listener `SECURE` to a cluster of one node that has not started, and returns its address.
pub(super) fn add_listener(nodes: &mut Nodes, protocol: &str) -> Result<String> {
    let (plain, controller) =
        nodes.node(1).port.zip(nodes.node(1).controller_port).context("a combined node")?;
    let port = free_ports::<3>()?.into_iter().find(|port| ![plain, controller].contains(port));
    let address = format!("localhost:{}", port.context("a third port")?);
    let listeners =
        format!("PLAINTEXT://localhost:{plain},CONTROLLER://localhost:{controller},SECURE://{address}");
    let protocols = format!("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:{protocol}");
    nodes.configure(1, &[("listeners", &listeners), ("listener.security.protocol.map", &protocols)])?;
    Ok(address)
}

/// A node with a SASL_SSL listener.
struct Secured {
    nodes: Nodes,
    address: String,
}

impl Secured {
    /// Starts the node, with the users of these names. Writes `USER.properties` for each.
    fn start(lab: &Lab, name: &str, users: &[&str]) -> Result<Secured> {
        let keys = lab.dir.join("server.p12").display().to_string();
        let settings = [
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ("listener.name.secure.scram-sha-512.sasl.jaas.config", &format!("{SCRAM};")),
            ("ssl.keystore.location", &keys),
            ("ssl.keystore.password", STORE_PASSWORD),
            AUTHORIZER,
            ("super.users", "User:ANONYMOUS"),
        ];
        let mut nodes = lab.format(name, Software::Ottla, 1, &settings)?;
        let address = add_listener(&mut nodes, "SASL_SSL")?;
        nodes.start_and_wait()?;

        let secured = Secured { nodes, address };
        let (plain, topics) =
            (at(&secured.nodes), TOPICS.map(|(topic, _)| format!("--topic {topic}")).join(" "));
        for (user, acls) in USERS.iter().filter(|(user, _)| users.contains(user)) {
            for acl in *acls {
                let acl = acl.replace("READ", READ).replace("TOPICS", &topics);
                lab.succeeds(&format!("kafka-acls {plain} --add --allow-principal User:{user} {acl}"))?;
            }
            // The command line would put the password into the log of the commands.
            let (password, trusted) = (password(user), lab.dir.join("trust.jks"));
            let mut create = System::Ottla.program("kafka-configs")?;
            create.args(plain.split(' ')).args(["--alter", "--user", user, "--add-config"]);
            crate::it::run_ok(create.arg(format!("SCRAM-SHA-512=[password={password}]")))?;
            let properties = format!(
                "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
                 sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{password}\";\n\
                 ssl.truststore.location={}\nssl.truststore.password={STORE_PASSWORD}\n",
                trusted.display()
            );
            fs::write(lab.dir.join(format!("{user}.properties")), properties)?;
            wait_for(&format!("the user {user}"), || {
                lab.succeeds(&format!("kafka-topics --list {}", secured.as_user(user)))
            })?;
        }
        Ok(secured)
    }

    /// Returns the options that connect as a user.
    fn as_user(&self, user: &str) -> String {
        format!("--bootstrap-server {} --command-config {user}.properties", self.address)
    }

    fn has_acls_of(&self, lab: &Lab, user: &str) -> Result<bool> {
        Ok(lab.succeeds(&format!("kafka-acls {} --list", at(&self.nodes)))?.contains(&format!("User:{user}")))
    }
}

fn backup(lab: &Lab) -> Result<()> {
    let source = Secured::start(lab, "source", &["reader"])?;
    let workload = Workload::begin(lab, &source.nodes)?;
    let acknowledged = workload.acknowledged();
    lab.succeeds(&format!("backup run {} --to URL --once --compression none", source.as_user("reader")))?;
    let original = Snapshot::of_source(&source.nodes)?;
    drop(workload);
    lab::ensure_absent(lab::files(&lab.dir.join(PREFIX)), &[&password("reader"), STORE_PASSWORD])?;

    let restored = Secured::start(lab, "restored", &["guest", "operator"])?;
    lab.fails(&format!("restore --from URL {} --no-acls --yes", restored.as_user("guest")), "ALTER")?;
    ensure_no_topic(&restored.nodes)?;
    // The settings of other topics need not be readable.
    workload::create_topic(&restored.nodes, "unrelated", 1, &[])?;
    let denial = "--deny-principal User:operator --operation DescribeConfigs --topic unrelated";
    lab.succeeds(&format!("kafka-acls {} --add {denial}", at(&restored.nodes)))?;
    let restore = format!("restore --from URL {} --yes", restored.as_user("operator"));
    lab.fails(&restore, "User:guest")?;
    lab.succeeds(&format!("{restore} --no-acls"))?;
    drill::verify(&original, &restored.nodes, &Snapshot::of_copy(&restored.nodes)?, &acknowledged)?;
    lab.fails(&format!("{restore} --topics {PROBES} --rename {PROBES}=unrelated"), "DESCRIBE_CONFIGS")?;
    ensure!(!restored.has_acls_of(lab, "reader")?, "the ACLs were restored despite --no-acls");
    let plan = lab.succeeds(&format!("{restore} --acls --topics {PROBES} --rename {PROBES}=again"))?;
    ensure!(
        plan.contains("new ACL: ALLOW READ for User:reader from * on TOPIC again"),
        "the plan does not mention the renamed topic's ACLs: {plan}"
    );
    ensure!(restored.has_acls_of(lab, "reader")?, "--acls has not restored the ACLs");
    Ok(())
}

fn mirror(lab: &Lab) -> Result<()> {
    let mut source = Secured::start(lab, "source", &["reader"])?;
    let destination = Secured::start(lab, "destination", &["guest", "operator"])?;
    let (guest, operator, nodes) =
        (destination.as_user("guest"), destination.as_user("operator"), &destination.nodes);
    let workload = Workload::begin(lab, &source.nodes)?;
    let create = format!(
        "mirror create {MIRROR} --source {} --source-config reader.properties --no-acls",
        source.address
    );
    lab.fails(&format!("{create} {guest}"), "ALTER")?;
    ensure_no_topic(nodes)?;
    lab.succeeds(&format!("{create} {operator}"))?;
    drill::wait_for_mirror(lab, nodes)?;

    // A user with every operation on all topics can neither release nor stop the copy.
    lab.fails(&format!("mirror failover {MIRROR} {guest} --yes"), "authoriz")?;
    lab.fails(&format!("mirror pause {MIRROR} {guest}"), "authoriz")?;
    lab.fails(&format!("kafka-configs {guest} --alter --topic {PROBES} --delete-config ottla.import"), "")?;
    drill::ensure_read_only(nodes, PROBES)?;

    // `Lab::run` searches the output of these commands, which a super user runs.
    let topic = format!("__ottla_mirror.{MIRROR}");
    for line in [
        "mirror list".to_owned(),
        format!("mirror status {MIRROR} --json"),
        "status --json".to_owned(),
        format!("topic describe {topic}"),
        format!("kafka-configs --describe --all --topic {topic}"),
        "kafka-topics --describe".to_owned(),
    ] {
        let option = if line.starts_with("kafka-") { "--bootstrap-server" } else { "-b" };
        let output = lab.attempt(&format!("{line} {option} {}", nodes.bootstrap()))?;
        ensure!(output.stdout.contains(MIRROR), "`ottla {line}` does not show the mirror{}", output.tail());
    }
    let records = lab.succeeds(&format!("consume -t {topic} -o beginning -e -b {}", nodes.bootstrap()))?;
    ensure!(records.contains(PROBES), "the records of {topic} do not name the mirror's topics");
    print_metadata_log(lab, nodes, &topic)?;
    let released = drill::fail_over(lab, &mut source.nodes, nodes, workload)?;
    drill::continue_on(lab, nodes, &released)
}

/// Runs the tools that read the metadata log on a copy of it, because the node holds its directory's lock.
fn print_metadata_log(lab: &Lab, nodes: &Nodes, topic: &str) -> Result<()> {
    const SEGMENT: &str = "00000000000000000000.log";
    fs::create_dir(lab.dir.join("metadata"))?;
    let copy = format!("metadata/{SEGMENT}");
    fs::copy(nodes.node(1).data().join("__cluster_metadata-0").join(SEGMENT), lab.dir.join(&copy))?;
    for line in [
        format!("kafka-dump-log --cluster-metadata-decoder --files {copy}"),
        format!(
            "kafka-metadata-shell --snapshot {copy} cat /image/configs/TOPIC:{topic}/ottla.mirror.source.config"
        ),
    ] {
        ensure!(
            lab.succeeds(&line)?.contains("[hidden]"),
            "`ottla {line}` does not hide the source's properties"
        );
    }
    Ok(())
}

fn hidden(lab: &Lab) -> Result<()> {
    let source = Secured::start(lab, "source", &["tenant"])?;
    let acknowledged = Workload::begin(lab, &source.nodes)?.finish(&source.nodes)?;
    let mut client = log::leader(&source.nodes, PROBES, 0)?;
    let transaction = client.begin_transaction("open", PROBES)?;
    let mut batch = workload::first_batch(transaction.producer_id);
    (batch.attributes, batch.producer.1) = (0x10, transaction.epoch);
    client.produce_in(&transaction, PROBES, &batch.bytes())?;

    let mut backup = lab.start("backup", &format!("backup run {} --to URL", source.as_user("tenant")))?;
    wait_for("the backup to name the missing ACL", || {
        ensure!(
            backup.tail().contains("__transaction_state") && backup.tail().contains(PROBES),
            "{}",
            backup.tail()
        );
        Ok(())
    })?;
    ensure!(drill::points(lab)?.is_empty(), "there is a restore point while a transaction may be committing");
    client.end_transaction(&transaction, true)?;
    drill::wait_for_point(lab, &mut backup)?;
    ensure!(backup.tail().contains("only the topics and groups"), "there is no warning{}", backup.tail());
    backup.stop()?;

    let (original, nodes) =
        (Snapshot::of_source(&source.nodes)?, lab.cluster("restored", Software::Ottla, 1)?);
    lab.fails(&format!("restore --from URL {} --yes", at(&nodes)), "could not read the ACLs")?;
    lab.succeeds(&format!("restore --from URL {} --no-acls --yes", at(&nodes)))?;
    let copy = Snapshot::of_copy(&nodes)?;
    drill::verify(&original, &nodes, &copy, &acknowledged)?;
    drill::continue_on(lab, &nodes, &copy)
}
