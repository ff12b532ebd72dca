//! The row `operations`: the CPU time of every command and GET route, in a cluster with many topics, groups and users.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::super::method::{self, Comparison, Run, Table, compare};
use super::super::tables::cell;
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{Program, Rig, wait_for};
use crate::process::{self, scratch};
use crate::registry::http::Api;
use crate::server::{System, binary, children_cpu_seconds, free_ports};

const LIMIT: Duration = Duration::from_secs(120);
/// An operation is repeated for this long, because the CPU time of a command counts in steps of 10 ms.
const RUN_TIME: Duration = Duration::from_millis(250);
/// The lowest of this many runs counts, because the console samples all groups in the background. A long operation runs once.
const RUNS: usize = 3;
/// The results in the docs: the worst ones.
const PUBLISHED: usize = 5;

/// The commands whose work grows with the cluster. `@` stands for a file.
const ON_ALL: &[&str] = &[
    "status",
    "health",
    "doctor",
    "debug bundle --to @bundle",
    "topic list",
    "group list",
    "schema list",
    "table list",
    "export",
    "apply -f @state --check",
    "audit",
    "rebalance --plan",
    "node check ok-to-stop",
    "check",
    "mirror list",
    "kafka-topics --list",
    "kafka-topics --describe",
    "kafka-configs --describe --entity-type topics",
    "kafka-configs --describe --entity-type users",
    "kafka-acls --list",
    "kafka-groups --list",
    "kafka-consumer-groups --list",
    "kafka-consumer-groups --describe --all-groups",
    "kafka-consumer-groups --reset-offsets --all-groups --all-topics --to-earliest --dry-run",
    "kafka-share-groups --list",
    "kafka-streams-groups --list",
    "kafka-get-offsets",
    "kafka-log-dirs --describe",
    "kafka-leader-election --election-type preferred --all-topic-partitions",
    "kafka-reassign-partitions --generate --topics-to-move-json-file @topics --broker-list 1,2",
    "kafka-transactions list",
    "kafka-transactions find-hanging --broker-id 1",
];

/// The commands whose work does not. `#` stands for the number of the repetition, and `;` separates commands.
const ON_ONE: &[&str] = &[
    "topic describe t7",
    "topic create new#; topic delete new#",
    "topic set t7 max.message.bytes=10000#",
    "group describe g7",
    "group members g7",
    "schema get t7-value",
    "consume -t t7 -e",
    "kafka-topics --describe --topic t7",
    "kafka-topics --create --topic other#; kafka-topics --delete --topic other#",
    "kafka-configs --alter --user u7 --add-config producer_byte_rate=100000#",
    "kafka-configs --alter --user u7 --add-config SCRAM-SHA-256=[password=p#]",
    "kafka-acls --add --allow-principal User:new# --operation Read --topic t7",
    "kafka-acls --list --topic t8",
    "kafka-consumer-groups --describe --group g7",
    "kafka-get-offsets --topic t7",
    "kafka-reassign-partitions --list",
    "kafka-metadata-quorum describe --status",
    "kafka-features describe",
    "kafka-client-metrics --list",
    "kafka-broker-api-versions",
];

/// What the parameters of the routes stand for. A route with another parameter is left out.
const PARAMETERS: [(&str, &str); 7] = [
    ("topic", "t7"),
    ("group", "g7"),
    ("subject", "t7-value"),
    ("partition", "0"),
    ("broker", "1"),
    ("node", "1"),
    ("id", "1"),
];

/// Two nodes, of which the second has no replica yet.
struct Cluster {
    rig: Rig,
    dir: PathBuf,
    size: usize,
    http: Api,
    registry: Api,
}

pub(super) fn measure(usual: usize) -> Result<Vec<Comparison>> {
    let sizes = [usual, usual * 10];
    let [small, large] = sizes.map(|size| cell(size as f64));
    let mut runs = Vec::new();
    for size in sizes {
        let mut cluster = Cluster::start(size)?;
        runs.push([cluster.run()?]);
        cluster.rig.check()?;
    }
    let mut all = compare(
        Table::Growth,
        &format!("{small} and {large} topics, groups and users"),
        [&runs[0], &runs[1]],
        "1",
    );
    all.sort_by(|one, other| other.ratio.total_cmp(&one.ratio));
    method::print(&all.split_off(PUBLISHED));
    Ok(all)
}

impl Cluster {
    fn start(size: usize) -> Result<Cluster> {
        let dir = scratch("bench-growth")?;
        let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 2)?;
        let [.., registry, http] = free_ports::<11>()?;
        for node in &mut rig.nodes {
            node.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
            node.set("super.users", "User:ANONYMOUS");
            node.set("min.insync.replicas", 1);
        }
        rig.nodes[0].set("ottla.schema.registry.listener", format!("127.0.0.1:{registry}"));
        rig.nodes[0].set("ottla.http.listener", format!("127.0.0.1:{http}"));
        for port in ["schema.registry", "http"] {
            rig.nodes[0].set(&format!("ottla.{port}.security.listener.name"), "PLAINTEXT");
        }
        rig.start()?;
        let cluster = Cluster { rig, dir, size, http: Api::on(http), registry: Api::on(registry) };
        cluster.populate()?;
        Ok(cluster)
    }

    /// Gives each topic a record, a schema and a group, and each user a password, an ACL and a quota.
    fn populate(&self) -> Result<()> {
        let (mut client, batch) = (self.rig.node(1).client()?, plain_batch(1, 100).bytes());
        let mut sections = ["topics:\n", "users:\n", "acls:\n", "quotas:\n"].map(str::to_owned);
        for n in 0..self.size {
            client.create_topic(&format!("t{n}"), crate::client::Layout::On(&[1]), &[])?;
            self.registry.register(&format!("t{n}-value"), "\"string\"")?;
            writeln!(sections[0], "- {{name: t{n}}}")?;
            writeln!(
                sections[1],
                "- {{name: u{n}, password: {{env: PASSWORD}}, mechanisms: [SCRAM-SHA-256]}}"
            )?;
            writeln!(sections[2], "- {{user: u{n}, topic: t{n}, operations: [Read]}}")?;
            writeln!(sections[3], "- {{user: u{n}, producerByteRate: 1000000}}")?;
        }
        fs::write(self.dir.join("state"), sections.concat())?;
        let topics: Vec<Value> = (0..self.size).map(|n| json!({"topic": format!("t{n}")})).collect();
        fs::write(self.dir.join("topics"), json!({"version": 1, "topics": topics}).to_string())?;
        self.command("apply -f @state")?;
        let mut clients = [client, self.rig.node(2).client()?];
        (0..self.size).try_for_each(|n| {
            let (topic, group) = (format!("t{n}"), format!("g{n}"));
            wait_for("a leader", || clients[0].produce(&topic, &[0], &batch))?;
            wait_for("a coordinator", || {
                let coordinator = clients[0].coordinator(&group)?;
                clients[coordinator as usize - 1].commit(&group, &topic, 0)
            })
        })
    }

    fn command(&self, line: &str) -> Result<()> {
        let bootstrap = format!("127.0.0.1:{}", self.rig.node(1).port);
        let line = line.replace('@', &format!("{}/", self.dir.display()));
        let (name, rest) = line.trim().split_once(' ').unwrap_or((&line, ""));
        let mut command = Command::new(binary());
        command.arg(name).env("OTTLA_BOOTSTRAP", &bootstrap).env("PASSWORD", "password");
        command
            .env("OTTLA_SCHEMA_REGISTRY", self.registry.url())
            .env("OTTLA_OPS_URL", Api::on(self.rig.node(1).ops_port).url());
        if name.starts_with("kafka-") {
            command.args(["--bootstrap-server", &bootstrap]);
        }
        _ = fs::remove_file(self.dir.join("bundle"));
        let output = process::capture(command.args(rest.split_whitespace()), LIMIT)?;
        // These report the cluster's problems by their exit status.
        let is_verdict = ["health", "doctor", "node"].contains(&name) && output.status.code() == Some(1);
        ensure!(output.status.success() || is_verdict, "ottla {line} has failed: {:.500}", output.stderr);
        Ok(())
    }

    /// Returns each GET route of an API that responds once, with the path of a request for it.
    fn routes(&self, api: Api, description: &str) -> Result<Vec<(String, String)>> {
        let description = api.get(description)?;
        let paths = description["paths"].as_object().context("the description has no paths")?;
        let fill = |route: &String| {
            let route = route.replace("{cluster}", &self.rig.cluster_id);
            PARAMETERS.iter().fold(route, |path, (name, value)| path.replace(&format!("{{{name}}}"), value))
        };
        let routes =
            paths.iter().filter(|(route, methods)| methods["get"].is_object() && *route != "/api/watch");
        Ok(routes
            .map(|(route, _)| (route.clone(), fill(route)))
            .filter(|(_, path)| !path.contains('{'))
            .collect())
    }

    /// Returns a unit, and the CPU time of the nodes and of the commands for one run of an operation.
    fn time(&self, is_on_all: bool, work: impl Fn(usize) -> Result<()>) -> Result<(&'static str, f64)> {
        let (mut seconds, mut count) = (f64::INFINITY, 0);
        for _ in 0..RUNS {
            let (start, before, first) = (Instant::now(), children_cpu_seconds()?, count);
            let ((), cost) = method::measure(&self.rig.pids()?, || {
                while count == first || start.elapsed() < RUN_TIME {
                    work(count)?;
                    count += 1;
                }
                Ok(())
            })?;
            seconds = seconds.min((cost.broker + children_cpu_seconds()? - before) / (count - first) as f64);
            if start.elapsed() > RUN_TIME * 10 {
                break;
            }
        }
        let (unit, units) = if is_on_all { ("µs per topic", self.size) } else { ("µs", 1) };
        Ok((unit, seconds * 1e6 / units as f64))
    }

    fn run(&self) -> Result<Run> {
        let (mut run, console) = (Run::default(), Api::on(self.rig.node(1).ops_port));
        let mut failures = Vec::new();
        for (line, is_on_all) in
            ON_ALL.iter().map(|line| (line, true)).chain(ON_ONE.iter().map(|line| (line, false)))
        {
            let work = |count: usize| {
                line.replace('#', &count.to_string()).split(';').try_for_each(|line| self.command(line))
            };
            match self.time(is_on_all, work) {
                Ok((unit, cost)) => run = run.with(&format!("`{line}`"), unit, cost),
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        let mut console_routes = self.routes(console, "/api/openapi.json")?;
        console_routes.push(("/metrics".to_owned(), "/metrics".to_owned()));
        for (api, routes) in
            [(console, console_routes), (self.http, self.routes(self.http, "/openapi.json")?)]
        {
            for (route, path) in routes {
                let is_on_all = !["{topic}", "{group}", "{subject}"].iter().any(|name| route.contains(name));
                let (unit, cost) = self.time(is_on_all, |_| {
                    let response = api.send(&format!("GET {path}"), &[], "")?;
                    ensure!(response.status < 500, "GET {path} returned {response:.300}");
                    Ok(())
                })?;
                run = run.with(&format!("`GET {route}`"), unit, cost);
            }
        }
        Ok(run)
    }
}
