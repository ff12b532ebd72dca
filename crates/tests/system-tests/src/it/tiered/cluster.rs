//! The surroundings of a check: its share of the store, its cluster, and what can be observed of both.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::topic::Topic;
use crate::client::Client;
use crate::client::partition::Resource;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::it::ops;
use crate::server::{NODE_ENVIRONMENT, System, binary, no_panic};
use crate::store::{self, Bucket, Proxy, SECRET_KEY, Store};
use crate::{peers, process};

pub const METADATA_TOPIC: &str = "__remote_log_metadata";
pub const SUFFIXES: [&str; 3] = [".indexes", ".log", ".rsm-manifest"];
const JVM: &[&str] = &["-Xmx384m", "-XX:TieredStopAtLevel=1"];

const SETTINGS: &[(&str, &str)] = &[
    ("remote.log.manager.task.interval.ms", "100"),
    ("remote.log.manager.task.retry.backoff.ms", "100"),
    ("remote.log.manager.task.retry.backoff.max.ms", "500"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("rsm.config.storage.s3.multipart.upload.part.size", "5242880"),
    ("log.retention.check.interval.ms", "100"),
    ("log.initial.task.delay.ms", "100"),
    ("log.segment.delete.delay.ms", "100"),
    ("replica.fetch.backoff.ms", "100"),
    ("transaction.state.log.num.partitions", "1"),
    ("auto.create.topics.enable", "false"),
    ("min.insync.replicas", "1"),
    ("num.network.threads", "1"),
    // Neither a busy machine nor the size of its disk may move leaders or free segments.
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "30000"),
    ("initial.broker.registration.timeout.ms", "180000"),
    ("ottla.disk.stall.ms", "120000"),
    ("ottla.disk.low.bytes", "16777216"),
    ("ottla.disk.refuse.bytes", "2097152"),
    ("ottla.disk.hold.bytes", "1048576"),
    // The plug-in would fail a read after ten seconds.
    ("rsm.config.fetch.manifest.cache.get.timeout.ms", "120000"),
    ("rsm.config.fetch.indexes.cache.get.timeout.ms", "120000"),
];

/// The settings for a metadata topic without replication.
pub const ONE_METADATA_REPLICA: &[(&str, &str)] = &[
    ("rlmm.config.remote.log.metadata.topic.replication.factor", "1"),
    ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
];

pub struct Env {
    pub bucket: Bucket,
    pub proxy: Proxy,
    /// The check's key prefix, without its slash.
    pub prefix: String,
    pub dir: PathBuf,
    scratch_name: String,
    system: System,
}

impl Env {
    pub fn new(store: &Store, system: System, group: &str, name: &str) -> Result<Env> {
        let scratch_name = format!("{group}/{name}");
        let (dir, proxy) = (process::scratch(&scratch_name)?, Proxy::start(store)?);
        Ok(Env { bucket: store.bucket(), proxy, prefix: name.to_owned(), dir, scratch_name, system })
    }

    /// Runs a check. No node may panic, and Ottla must not log the secret key.
    pub fn run(&self, check: fn(&Env) -> Result<()>) -> Result<()> {
        let result = check(self);
        fs::write(self.dir.join("requests.log"), self.proxy.requests(&[]).join("\n"))?;
        self.check_logs().and(result).with_context(|| format!("logs in {}", self.dir.display()))
    }

    fn check_logs(&self) -> Result<()> {
        for node in fs::read_dir(self.dir.join("cluster")).into_iter().flatten() {
            let log = fs::read(node?.path().join("output.log")).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            no_panic(&log)?;
            ensure!(
                self.system == System::Apache || !log.contains(SECRET_KEY),
                "a log contains the secret key"
            );
        }
        Ok(())
    }

    /// Formats a cluster. If it may run Apache Kafka, it has the plug-in's keys, and otherwise `ottla.tiered.url`.
    pub fn format(&self, shape: Shape, overrides: &[(&str, &str)]) -> Result<Nodes> {
        let mut tier = store::url_settings(&self.proxy, &self.prefix);
        let mut settings = SETTINGS.to_vec();
        if self.system == System::Apache {
            tier = store::plugin_settings(&self.proxy, &self.prefix);
            tier.push(("remote.log.storage.manager.class.path", peers::tiered_plugin()?));
            if matches!(shape, Shape::Combined(1)) {
                settings.extend(ONE_METADATA_REPLICA);
            }
        }
        settings.extend(tier.iter().map(|(key, value)| (*key, value.as_str())));
        settings.extend(overrides);
        let name = format!("{}/cluster", self.scratch_name);
        Nodes::of_kinds(&[self.system], JVM, &name, shape, Voters::Static, &settings)
    }

    /// Formats one Ottla node for a store that is not S3.
    pub fn format_for(&self, store: &store::Settings) -> Result<Nodes> {
        let general = SETTINGS.iter().copied().filter(|(key, _)| !key.contains(".s3."));
        let settings: Vec<_> =
            general.chain(store.iter().map(|(key, value)| (*key, value.as_str()))).collect();
        let name = format!("{}/cluster", self.scratch_name);
        Nodes::of_kinds(&[System::Ottla], JVM, &name, Shape::Combined(1), Voters::Static, &settings)
    }

    pub fn cluster(&self, shape: Shape, overrides: &[(&str, &str)]) -> Result<Nodes> {
        let mut nodes = self.format(shape, overrides)?;
        nodes.start_and_wait()?;
        Ok(nodes)
    }

    /// Starts a cluster of one node.
    pub fn node(&self, overrides: &[(&str, &str)]) -> Result<Nodes> {
        self.cluster(Shape::Combined(1), overrides)
    }

    /// Returns the keys of a topic's objects that end with `suffix`.
    pub fn objects(&self, topic: &Topic, suffix: &str) -> Result<Vec<String>> {
        let mut keys = self.bucket.list(&format!("{}/{}-", self.prefix, topic.name))?;
        keys.retain(|key| key.ends_with(suffix));
        Ok(keys)
    }

    /// Returns the base offsets of a topic's remote segments. Fails unless each has exactly its three objects, and no
    /// multipart upload is unfinished.
    pub fn segments(&self, topic: &Topic) -> Result<Vec<i64>> {
        let keys = self.objects(topic, "")?;
        let mut bases = BTreeSet::new();
        for objects in keys.chunks(SUFFIXES.len()) {
            let stem = objects[0].trim_end_matches(SUFFIXES[0]);
            ensure!(
                objects == SUFFIXES.map(|suffix| format!("{stem}{suffix}")),
                "an incomplete segment: {objects:?}"
            );
            let base =
                stem.rsplit('/').next().and_then(|name| name.get(..20)).context("a key without an offset")?;
            ensure!(bases.insert(base.parse()?), "{stem} is a second copy of its segment");
        }
        let unfinished = self.bucket.multipart_uploads(&format!("{}/", self.prefix))?;
        ensure!(unfinished.is_empty(), "unfinished multipart uploads: {unfinished:?}");
        Ok(bases.into_iter().collect())
    }

    /// Waits until the bucket holds exactly these segments of the topic.
    pub fn wait_for_segments(&self, topic: &Topic, expected: &[i64]) -> Result<()> {
        wait_for(&format!("the remote segments {expected:?} of {}", topic.name), || {
            let found = self.segments(topic)?;
            ensure!(found == expected, "the bucket has {found:?}");
            Ok(())
        })
    }

    /// Waits until the injected fault has affected a request.
    pub fn wait_for_fault(&self) -> Result<()> {
        wait_for("a request that meets the fault", || {
            (self.proxy.affected() > 0).then_some(()).context("none came")
        })
    }
}

/// Returns the command `ottla LINE FILE`, with node 1's configuration file and environment.
pub fn ottla(nodes: &Nodes, line: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).arg(nodes.node(1).file()).env("OTTLA_BOOTSTRAP", nodes.bootstrap());
    command.envs(NODE_ENVIRONMENT).envs(nodes.environment.clone());
    command
}

pub fn client(nodes: &Nodes, id: i32) -> Result<Client> {
    Client::connect(nodes.node(id).port.context("the node is not a broker")?)
}

/// Tiers a new topic on node 1. After that, the node has had its chance to upload and delete segments of other topics.
pub fn let_tasks_run(nodes: &Nodes, name: &str) -> Result<()> {
    Topic::offloaded(nodes, name, 2).map(drop)
}

/// Returns node 1's report on tiered storage.
pub fn report(nodes: &Nodes) -> Result<Value> {
    Ok(serde_json::from_str(&client(nodes, 1)?.config(Resource::Broker, "1", "ottla.report.tier")?)?)
}

/// Returns the part of [`report`] about a topic.
pub fn partition_report(nodes: &Nodes, topic: &Topic) -> Result<Value> {
    let report = report(nodes)?;
    let found = report["partitions"].as_array().into_iter().flatten().find(|it| it["topic"] == topic.name);
    found.cloned().with_context(|| format!("{} is not in {report}", topic.name))
}

/// Waits until node 1 reports, logs and counts an alarm that contains `text`.
pub fn wait_for_alarm(nodes: &Nodes, text: &str) -> Result<()> {
    wait_for(&format!("an alarm with `{text}`"), || {
        let report = report(nodes)?;
        ensure!(report["alarms"].to_string().contains(text), "the report is {report}");
        ensure!(nodes.node(1).log().contains(text), "it is not in the log");
        ensure!(metric(nodes, "ottla_tier_alarms")? > 0.0, "it is not counted");
        Ok(())
    })
}

/// Generates a key pair in files with this name, and returns the settings that encrypt with it under the id `test`.
pub fn encryption(env: &Env, name: &str) -> Result<Vec<(&'static str, String)>> {
    let [private, public] = ["private", "public"].map(|it| format!("{}/{name}-{it}.pem", env.dir.display()));
    let openssl = |arguments: &[&str]| process::checked(Command::new("openssl").args(arguments), TIMEOUT);
    openssl(&["genpkey", "-algorithm", "RSA", "-out", &private])?;
    openssl(&["pkey", "-pubout", "-in", &private, "-out", &public])?;
    Ok(vec![
        ("rsm.config.encryption.enabled", "true".to_owned()),
        ("rsm.config.encryption.key.pair.id", "test".to_owned()),
        ("rsm.config.encryption.key.pairs", "test".to_owned()),
        ("rsm.config.encryption.key.pairs.test.private.key.file", private),
        ("rsm.config.encryption.key.pairs.test.public.key.file", public),
    ])
}

/// Returns a metric of node 1.
pub fn metric(nodes: &Nodes, selector: &str) -> Result<f64> {
    let port = ops::logged_port(&nodes.node(1).log()).context("the log names no operations port")?;
    ops::metric(&ops::get(port, "/metrics")?.body, selector)
        .ok()
        .with_context(|| format!("no metric {selector}"))
}

pub fn wait_for_metric(nodes: &Nodes, selector: &str, accept: impl Fn(f64) -> bool) -> Result<()> {
    wait_for(selector, || {
        let value = metric(nodes, selector)?;
        ensure!(accept(value), "it is {value}");
        Ok(())
    })
}

/// Fails unless `result` is an error that contains `word`.
pub fn rejected<T>(result: Result<T>, word: &str) -> Result<()> {
    let error = result
        .err()
        .with_context(|| format!("expected an error with `{word}`, but the request succeeded"))?;
    ensure!(format!("{error:#}").contains(word), "expected an error with `{word}`, got: {error:#}");
    Ok(())
}
