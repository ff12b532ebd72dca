//! The surroundings of one test: its directory, its clusters, the backup's store, and the `ottla` commands that it runs.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ottla_local_cluster::Process;
use serde_json::Value;

use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::rig::wait_for;
use crate::process::{self, Output};
use crate::server::{NODE_ENVIRONMENT, System, binary};
use crate::store::{self, BUCKET, Kind, Proxy, SECRET_KEY, Store};
use crate::{machine, peers};

/// Hang guard for one command.
pub const LIMIT: Duration = Duration::from_secs(180);
/// The key prefix of the backup in MinIO.
pub const PREFIX: &str = "backup";
const JVM: &[&str] = &["-Xmx384m", "-XX:TieredStopAtLevel=1"];

const SETTINGS: &[(&str, &str)] = &[
    ("auto.create.topics.enable", "false"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
    ("log.cleaner.backoff.ms", "500"),
    ("log.cleaner.dedupe.buffer.size", "4194304"),
    ("replica.fetch.backoff.ms", "100"),
    // A killed broker can register again only when its session has expired.
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "4000"),
    ("initial.broker.registration.timeout.ms", "180000"),
];

const TIER_SETTINGS: &[(&str, &str)] = &[
    ("remote.log.manager.task.interval.ms", "500"),
    ("remote.log.manager.task.retry.backoff.max.ms", "1000"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("log.retention.check.interval.ms", "500"),
    ("log.initial.task.delay.ms", "100"),
    ("log.segment.delete.delay.ms", "100"),
];

/// What the nodes of a cluster run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Software {
    Ottla,
    /// The reference release of Apache Kafka.
    Apache,
    /// This release of Apache Kafka.
    Older(&'static str),
}

/// MinIO behind a proxy.
pub struct Minio {
    pub proxy: Proxy,
    pub store: Store,
}

pub struct Lab {
    pub dir: PathBuf,
    /// The backup's URL, which replaces the word `URL` in command lines.
    pub url: String,
    /// The options that the command lines with that word get.
    pub store_options: Vec<String>,
    /// Whether every cluster has tiered storage: in MinIO, or else in a folder.
    pub is_tiered: bool,
    /// The environment of the commands.
    pub environment: Vec<(&'static str, String)>,
    /// No log and no output may contain these.
    pub secrets: Vec<String>,
    minio: Option<Minio>,
    name: String,
    count: Cell<usize>,
}

impl Lab {
    /// Creates `target/system-tests/it-NAME`, which also holds the backup.
    pub fn new(name: &str) -> Result<Lab> {
        let dir = process::scratch(name)?;
        fs::create_dir(dir.join(PREFIX))?;
        let (url, name) = (format!("file://{}", dir.join(PREFIX).display()), name.to_owned());
        let (environment, secrets, count) = (Vec::new(), Vec::new(), Cell::new(0));
        Ok(Lab {
            dir,
            url,
            store_options: Vec::new(),
            is_tiered: false,
            environment,
            secrets,
            minio: None,
            name,
            count,
        })
    }

    /// Like [`Lab::new`], with the backup in MinIO. The commands get credentials that cannot delete.
    pub fn with_minio(name: &str, is_tiered: bool) -> Result<Lab> {
        let mut lab = Lab::new(name)?;
        let store = Store::start(Kind::Minio, &lab.dir.join("minio"))?;
        let proxy = Proxy::start(&store)?;
        let [key, secret, token] =
            wait_for("temporary credentials", || store.bucket().credentials_without_delete())?;
        lab.secrets = vec![SECRET_KEY.to_owned(), secret.clone(), token.clone()];
        lab.environment = vec![
            ("AWS_ENDPOINT_URL", format!("http://{}", proxy.address)),
            ("AWS_REGION", store::REGION.to_owned()),
            ("AWS_ACCESS_KEY_ID", key),
            ("AWS_SECRET_ACCESS_KEY", secret),
            ("AWS_SESSION_TOKEN", token),
        ];
        (lab.url, lab.is_tiered) = (format!("s3://{BUCKET}/{PREFIX}"), is_tiered);
        lab.minio = Some(Minio { proxy, store });
        Ok(lab)
    }

    pub fn minio(&self) -> Result<&Minio> {
        self.minio.as_ref().context("this test has no MinIO")
    }

    /// Runs a test, and then checks that no log has a panic or a secret. Only a failed test keeps its files.
    pub fn run(self, test: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
        let (result, dir) = (test(&self), self.dir.clone());
        let forbidden: Vec<&str> = self.secrets.iter().map(String::as_str).chain(["panicked at"]).collect();
        let is_log = |file: &Path| file.ends_with("output.log") || file.parent() == Some(&dir);
        let logs = files(&dir).into_iter().filter(|it| is_log(it) && it.extension() == Some("log".as_ref()));
        ensure_absent(logs, &forbidden).and(result).with_context(|| format!("logs in {}", dir.display()))?;
        drop(self);
        Ok(fs::remove_dir_all(dir)?)
    }

    fn numbered(&self, name: &str) -> String {
        self.count.set(self.count.get() + 1);
        format!("{:02}-{name}", self.count.get())
    }

    pub fn new_dir(&self, name: &str) -> Result<PathBuf> {
        process::scratch(&format!("{}/{}", self.name, self.numbered(name)))
    }

    /// Formats combined nodes with a cluster ID of their own. They may take the ports of nodes that are not running.
    pub fn format(
        &self,
        name: &str,
        software: Software,
        count: usize,
        more: &[(&str, &str)],
    ) -> Result<Nodes> {
        let (name, mut settings) = (self.numbered(name), SETTINGS.to_vec());
        let mut tier = Vec::new();
        if self.is_tiered && self.minio.is_none() {
            tier.push(("ottla.tiered.url", format!("file://{}", self.new_dir("store")?.display())));
        } else if self.is_tiered && software == Software::Ottla {
            tier = store::url_settings(&self.minio()?.proxy, &name);
        } else if self.is_tiered {
            tier = store::plugin_settings(&self.minio()?.proxy, &name);
            tier.push(("remote.log.storage.manager.class.path", peers::tiered_plugin()?));
            // Apache Kafka cancels a remote read after 500 ms, so on a busy machine a consumer may never get past it.
            tier.push(("remote.fetch.max.wait.ms", "10000".into()));
        }
        settings.extend(TIER_SETTINGS.iter().filter(|_| self.is_tiered));
        settings.extend(tier.iter().map(|(key, value)| (*key, value.as_str())));
        if matches!(software, Software::Older(_)) {
            // Kafka 3.3 reloads a transaction coordinator when its ISR changes, and a transaction can then hang forever.
            settings.extend([
                ("transaction.state.log.replication.factor", "1"),
                ("transaction.state.log.min.isr", "1"),
            ]);
        }
        settings.extend(more);
        let (name, shape) = (format!("{}/{name}", self.name), Shape::Combined(count));
        let mut nodes = Nodes::of_kinds(&[System::Ottla], JVM, &name, shape, Voters::Static, &settings)?;
        if let Software::Older(release) = software {
            nodes.jars = Some(peers::server_jars(release)?);
        }
        let cluster_id = format!("DisasterRecovery{:05}A", self.count.get());
        for id in 1..=count as i32 {
            fs::remove_dir_all(nodes.node(id).data())?;
            nodes.give(id, if software == Software::Ottla { System::Ottla } else { System::Apache })?;
            let Some(jars) = &nodes.jars else {
                nodes.format_as(id, &cluster_id, &[])?;
                continue;
            };
            let mut format = peers::quick_tool(jars, "kafka-storage")?;
            process::checked(
                format.args(["format", "-t", &cluster_id, "-c"]).arg(nodes.node(id).file()),
                LIMIT,
            )?;
        }
        Ok(nodes)
    }

    /// Starts a new cluster.
    pub fn cluster(&self, name: &str, software: Software, count: usize) -> Result<Nodes> {
        let mut nodes = self.format(name, software, count, &[])?;
        nodes.start_and_wait()?;
        Ok(nodes)
    }

    /// Returns the command `ottla LINE`, in the test's directory.
    fn ottla(&self, line: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(line.split_whitespace().map(|word| if word == "URL" { &self.url } else { word }));
        command.args(self.store_options.iter().filter(|_| line.contains("URL")));
        // The caller's own credentials and endpoints must not reach the command.
        command.env_clear().envs(NODE_ENVIRONMENT).envs(self.environment.clone()).current_dir(&self.dir);
        command
    }

    /// Runs a command, and appends its output to `commands.log`.
    pub fn attempt(&self, line: &str) -> Result<Output> {
        let began_ms = machine::now_ms();
        let output = process::capture(&mut self.ottla(line), LIMIT)?;
        let mut log = File::options().create(true).append(true).open(self.dir.join("commands.log"))?;
        let (status, took_ms) = (output.status, machine::now_ms() - began_ms);
        writeln!(
            log,
            "$ ottla {line}\n{}{}({status}; {took_ms} ms from {began_ms})",
            output.stdout, output.stderr
        )?;
        Ok(output)
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn succeeds(&self, line: &str) -> Result<String> {
        let output = self.attempt(line)?;
        ensure!(output.status.success(), "`ottla {line}` ended with {}{}", output.status, output.tail());
        Ok(output.stdout)
    }

    pub fn json(&self, line: &str) -> Result<Value> {
        let output = self.succeeds(&format!("{line} --json"))?;
        serde_json::from_str(&output).with_context(|| format!("`ottla {line}` printed {output}"))
    }

    /// Runs a command that must exit with status 1 and print `words`, in any case.
    pub fn fails(&self, line: &str, words: &str) -> Result<()> {
        let output = self.attempt(line)?;
        let has_words =
            (output.stdout.clone() + &output.stderr).to_lowercase().contains(&words.to_lowercase());
        ensure!(
            output.status.code() == Some(1) && has_words,
            "`ottla {line}` must fail with `{words}`, but ended with {}{}",
            output.status,
            output.tail()
        );
        Ok(())
    }

    /// Starts a command in the background.
    pub fn start(&self, name: &str, line: &str) -> Result<Background> {
        let (mut command, log) = (self.ottla(line), self.dir.join(self.numbered(name) + ".log"));
        process::log_to(&mut command, &log)?;
        Ok(Background { process: Process::start(command)?, log })
    }
}

/// A command that runs until it is stopped or dropped.
pub struct Background {
    pub process: Process,
    log: PathBuf,
}

impl Background {
    pub fn tail(&self) -> String {
        format!("\n--- {}\n{}", self.log.display(), process::last_lines(&process::read_log(&self.log), 10))
    }

    /// Fails if the command has exited.
    pub fn works(&mut self) -> Result<()> {
        self.process.exit()?.map_or(Ok(()), |status| bail!("the command ended with {status}{}", self.tail()))
    }

    /// Sends SIGTERM. The command must exit with status 0.
    pub fn stop(mut self) -> Result<()> {
        self.works()?;
        self.process.terminate()?;
        let status = self.process.wait(LIMIT)?;
        ensure!(
            status.is_some_and(|it| it.success()),
            "SIGTERM ended the command with {status:?}{}",
            self.tail()
        );
        Ok(())
    }
}

/// Returns the files below a directory, in order.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut all: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    all.sort();
    all
}

/// Fails if one of the files has one of the words.
pub fn ensure_absent(files: impl IntoIterator<Item = PathBuf>, words: &[&str]) -> Result<()> {
    for file in files {
        let text = String::from_utf8_lossy(&fs::read(&file)?).into_owned();
        if let Some(word) = words.iter().find(|word| text.contains(**word)) {
            bail!("{} contains `{word}`", file.display());
        }
    }
    Ok(())
}
