//! The operator's part: users, ACLs and topics at the start, and after every step a change of each kind through every broker.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::super::O;
use super::super::load::TOPIC;
use super::{LEDGER, LIMIT, Scenario};
use crate::client::{Client, Layout};
use crate::cluster::nodes::Nodes;
use crate::process;
use crate::programs::{ClientConfig, until};
use crate::retry::retry;

/// A group without members. Only its coordinator's log has its offset.
const IDLE_GROUP: &str = "idle";
/// The topic with the settings that only the older release allows.
const OLD_TOPIC: &str = "old-settings";

pub(super) struct Admin<'a> {
    scenario: &'a Scenario,
    dir: PathBuf,
    bootstrap: String,
    steps: u32,
}

impl<'a> Admin<'a> {
    /// Creates the users, ACLs and topics.
    pub(super) fn new(scenario: &'a Scenario, nodes: &Nodes, bootstrap: String) -> Result<Admin<'a>> {
        let admin = Admin { scenario, dir: nodes.dir().to_owned(), bootstrap, steps: 0 };
        admin.add_user("alice")?;
        admin.add_user("eve")?;
        admin.allow("ANONYMOUS", "--operation Describe --operation Create --topic *")?;
        let topics = format!("--topic {TOPIC} --topic {LEDGER}");
        admin.allow(
            "alice",
            &format!("--producer --consumer {topics} --group * --transactional-id {LEDGER}"),
        )?;
        let mut old = vec![("cleanup.policy", "delete")];
        if !scenario.is_at_least(4, 0) {
            old.push(("segment.bytes", "100000"));
            old.push(("message.downconversion.enable", "false"));
            old.push(("message.timestamp.difference.max.ms", "86400000"));
        }
        for (topic, partitions, settings) in [(TOPIC, 6, &[][..]), (LEDGER, 3, &[]), (OLD_TOPIC, 3, &old)] {
            let mut client = Client::connect(nodes.ports()[0])?;
            client.create_topic(topic, Layout::Spread(partitions, 3), settings)?;
        }
        // Every broker that lists the last topic has the users and ACLs too.
        until("the topics on every broker", LIMIT, || {
            let views: Vec<_> =
                nodes.ports().into_iter().map(crate::cluster::wire::view).collect::<Result<_>>()?;
            Ok(views.iter().all(|view| view.partitions.contains_key(&(OLD_TOPIC.to_owned(), 0))))
        })?;
        Ok(admin)
    }

    /// Writes the properties of the load's clients.
    pub(super) fn client_config(&self) -> Result<ClientConfig> {
        let extras = &self.scenario.extras;
        let lines = |more: &[(String, String)]| -> String {
            more.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
        };
        let (java, librdkafka) = (self.dir.join("load.properties"), self.dir.join("load.conf"));
        fs::write(&java, self.properties("alice") + &lines(&extras.java))?;
        // Kafka 4.0.0 rejects the SCRAM nonce of older librdkafka releases.
        let own = "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=alice\nsasl.password=alice-secret\n";
        fs::write(&librdkafka, own.to_owned() + &lines(&extras.librdkafka))?;
        Ok(ClientConfig { bootstrap: self.bootstrap.clone(), java: Some(java), librdkafka: Some(librdkafka) })
    }

    fn properties(&self, user: &str) -> String {
        let (mechanism, module) = self.scenario.mechanism();
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config={module} username=\"{user}\" password=\"{user}-secret\";\n"
        )
    }

    /// Returns one of Ottla's tools, which start fast. `line` is its name and its arguments.
    fn tool(&self, user: &str, bootstrap: &str, line: &str) -> Result<Command> {
        let file = self.dir.join(format!("{user}.properties"));
        fs::write(&file, self.properties(user))?;
        let mut words = line.split(' ');
        let name = words.next().context("a tool")?;
        let flag = if name.starts_with("kafka-") { "--bootstrap-server" } else { "--bootstrap" };
        let mut tool = O.program(name)?;
        tool.args([flag, bootstrap, "--command-config"]).arg(file).args(words);
        Ok(tool)
    }

    /// Runs a tool as the super user.
    fn run(&self, line: &str) -> Result<String> {
        process::checked(&mut self.tool("node", &self.bootstrap, line)?, LIMIT)
    }

    /// Without SCRAM, the users are in the nodes' files.
    fn add_user(&self, user: &str) -> Result<()> {
        if self.scenario.has_scram() {
            let password = format!("SCRAM-SHA-512=[password={user}-secret]");
            self.run(&format!(
                "kafka-configs --alter --entity-type users --entity-name {user} --add-config {password}"
            ))?;
        }
        Ok(())
    }

    fn allow(&self, user: &str, what: &str) -> Result<()> {
        self.run(&format!("kafka-acls --add --allow-principal User:{user} {what}")).map(drop)
    }

    /// Waits until the check of the whole cluster passes. Its plan must have exactly the brokers that run Apache Kafka.
    pub(super) fn check_plan(&self, nodes: &Nodes) -> Result<()> {
        let plan = retry(LIMIT / 6, 200, || self.run("doctor --before-move"))?;
        for node in nodes.all.iter().filter(|node| node.port.is_some()) {
            let is_listed = plan.contains(&format!(". node {} (broker", node.id));
            ensure!(is_listed == (node.system != O), "the plan is wrong about node {}:\n{plan}", node.id);
        }
        // Brokers before 4.0 cannot list the fenced brokers, which a rebalance must know.
        retry(LIMIT / 6, 200, || self.run("rebalance --plan")).map(drop)
    }

    /// Checks what the previous steps stored, and stores more.
    pub(super) fn step(&mut self) -> Result<()> {
        let (last, step) = (self.steps, self.steps + 1);
        self.steps = step;
        if last > 0 {
            let text = self.run(&format!("kafka-consumer-groups --describe --group {IDLE_GROUP}"))?;
            let expected = [IDLE_GROUP, TOPIC, "0", &last.to_string()].map(str::to_owned);
            let has_offset = text.lines().any(|row| row.split_whitespace().take(4).eq(&expected));
            ensure!(has_offset, "the group {IDLE_GROUP} lost its offset {last}:\n{text}");
        }
        self.run(&format!(
            "kafka-consumer-groups --reset-offsets --group {IDLE_GROUP} --topic {TOPIC}:0 --to-offset {step} --execute"
        ))?;
        let retention = format!("retention.ms={}", 86_400_000 + step);
        self.run(&format!(
            "kafka-configs --alter --entity-type topics --entity-name {OLD_TOPIC} --add-config {retention}"
        ))?;

        // Without SCRAM there are no new users, so alice gets the ACL.
        let user_of =
            |step: u32| if self.scenario.has_scram() { format!("user-{step}") } else { "alice".to_owned() };
        self.add_user(&user_of(step))?;
        self.allow(&user_of(step), &format!("--operation Describe --topic {OLD_TOPIC} --topic step-{step}"))?;
        let acls = self.run("kafka-acls --list")?;
        ensure!(
            (1..=last).all(|step| acls.contains(&format!("name=step-{step},"))),
            "an ACL is lost:\n{acls}"
        );
        for broker in self.bootstrap.split(',') {
            let sees = |user: &str| -> Result<bool> {
                let topics = process::checked(&mut self.tool(user, broker, "kafka-topics --list")?, LIMIT)?;
                Ok(topics.contains(OLD_TOPIC))
            };
            for user in [user_of(step), user_of(last.max(1))] {
                until(&format!("{user} at {broker}"), LIMIT, || sees(&user))?;
            }
            ensure!(!sees("eve")?, "{broker} shows a topic to a user without ACLs");
            // DescribeQuorum is forwarded, and has a version that controllers before Kafka 3.9 lack.
            process::checked(
                &mut self.tool("node", broker, "kafka-metadata-quorum describe --status")?,
                LIMIT,
            )?;
        }
        Ok(())
    }
}
