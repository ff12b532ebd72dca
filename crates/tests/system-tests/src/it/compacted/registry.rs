//! `compaction-registry`: a schema registry that stores everything in a topic. Schemas are registered,
//! evolved and deleted while the registry and the node are killed. Each run of the registry must see what
//! earlier runs wrote.
//!
//! Apicurio Registry gives each journal record a unique key, and refuses to start if the journal is
//! compacted. The test therefore enables compaction only while the registry runs, and checks that it loses
//! nothing.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{TIMEOUT, ask, quick, stays_below};
use crate::it::{Background, LIMIT, compaction};
use crate::machine::Need;
pub use crate::peers::apicurio;
use crate::process;
use crate::retry::retry;
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::NewerJdk, Need::Maven, Need::Kcat];

/// The path of Confluent's API in Apicurio Registry.
const API: &str = "apis/ccompat/v7";
const JOURNAL: &str = "kafkasql-journal";
const SEGMENT_BYTES: u64 = 4_096;
const LIVES: usize = 3;
/// The number of subjects added in each run. Existing subjects get new versions.
const SUBJECTS: usize = 20;
/// Room for the offset commits of the registry's clients, plus the active segment.
const MOST_BYTES_OF_OFFSETS: u64 = 2_200_000;

/// The registry and its expected contents: the versions and schemas of each subject.
struct Registry<'a> {
    site: &'a Site,
    port: u16,
    told: BTreeMap<String, BTreeMap<u64, String>>,
}

pub fn run(tally: &mut Tally, system: System) {
    let ended = site(system).and_then(|site| {
        let mut server = Server::start(system, &site)?;
        tally.check("a schema registry keeps every schema when it or the node is killed", || {
            live(system, &site, &mut server)
        });
        server.ensure_healthy()
    });
    tally.note("compaction-registry: the node keeps running, without a panic", ended);
}

fn site(system: System) -> Result<Site> {
    Ok(quick(Site::fresh(&format!("it-compaction-registry-{system:?}"))?))
}

fn live(system: System, site: &Site, server: &mut Server) -> Result<()> {
    let segment = format!("internal.segment.bytes={SEGMENT_BYTES}");
    let kept = ["cleanup.policy=delete", "retention.ms=-1", "retention.bytes=-1", &segment];
    compaction::create(system, site, JOURNAL, &kept)?;
    let [port] = free_ports()?;
    let mut registry = Registry { site, port, told: BTreeMap::new() };
    let mut compacted = 0;
    for life in 0..LIVES {
        let process = registry.start(life)?;
        // It responds before it has read its whole topic.
        retry(TIMEOUT, 100, || registry.has_all())
            .with_context(|| format!("at the beginning of life {life}"))?;
        clean_up_by(system, site, "compact")?;
        registry.work(life)?;
        if life % 2 == 1 {
            // Kill the node under the running registry, which must reconnect.
            process::signal(server.pid(), "KILL");
            while server.alive() {
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
            *server = Server::start(system, site)?;
            registry.work(life)?;
        }
        registry.has_all().with_context(|| format!("at the end of life {life}"))?;
        compacted = compacted_beyond(site, compacted)?;
        clean_up_by(system, site, "delete")?;
        // kill -9
        drop(process);
    }
    let written = compaction::records(site, JOURNAL)?;
    let offsets: Vec<i64> = written.iter().map(|(offset, ..)| *offset).collect();
    let keys: BTreeSet<&str> = written.iter().map(|(_, key, _)| &**key).collect();
    ensure!(keys.len() == written.len(), "{} records have {} keys", written.len(), keys.len());
    ensure!(offsets.iter().copied().eq(0..offsets.len() as i64), "records are gone: {offsets:?}");
    let bytes: usize = written.iter().map(|(_, key, value)| key.len() + value.len()).sum();
    stays_below(site, JOURNAL, 2 * bytes as u64 + SEGMENT_BYTES)?;
    stays_below(site, "__consumer_offsets", MOST_BYTES_OF_OFFSETS)
}

fn clean_up_by(system: System, site: &Site, policy: &str) -> Result<()> {
    let mut alter = system.program("kafka-configs")?;
    alter.args(["--bootstrap-server", &site.bootstrap(), "--alter", "--topic", JOURNAL]);
    alter.args(["--add-config", &format!("cleanup.policy={policy}")]);
    process::checked(&mut alter, LIMIT).map(drop)
}

/// Waits until the cleaner checkpoint of the journal passes `before`, and returns it.
fn compacted_beyond(site: &Site, before: i64) -> Result<i64> {
    let mut found = 0;
    retry(TIMEOUT, 100, || {
        let text = std::fs::read_to_string(site.data().join("cleaner-offset-checkpoint"))?;
        let line = text.lines().find_map(|line| line.strip_prefix(&format!("{JOURNAL} 0 ")));
        found = line.with_context(|| format!("the checkpoint says:\n{text}"))?.parse()?;
        ensure!(found > before, "{JOURNAL} is compacted up to {found} still");
        Ok(())
    })?;
    Ok(found)
}

/// Waits until the registry serves Confluent's API, and returns the URL of that API.
pub fn await_registry(port: u16) -> Result<String> {
    retry(TIMEOUT, 100, || ask(port, "GET", &format!("{API}/subjects"), "").map(drop))?;
    Ok(format!("http://localhost:{port}/{API}"))
}

fn schema(subject: &str, version: usize) -> String {
    let field = |at| json!({"name": format!("field{at}"), "type": "int", "default": at});
    let fields: Vec<Value> = (0..=version).map(field).collect();
    json!({"type": "record", "name": subject.replace('-', "_"), "fields": fields}).to_string()
}

impl Registry<'_> {
    /// Starts it and waits until it has read its topic.
    fn start(&self, life: usize) -> Result<Background> {
        let mut java = apicurio(self.port)?;
        java.env("APICURIO_STORAGE_KIND", "kafkasql");
        java.env("APICURIO_KAFKASQL_BOOTSTRAP_SERVERS", self.site.bootstrap());
        java.env("APICURIO_STORAGE_SNAPSHOT_LOCATION", &self.site.dir);
        let process = Background::spawn(&mut java, self.site.dir.join(format!("registry-{life}.log")))?;
        await_registry(self.port)?;
        Ok(process)
    }

    fn ask(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let answer = ask(self.port, method, &format!("{API}/{path}"), body)?;
        serde_json::from_str(&answer).with_context(|| format!("{method} {path}: {answer}"))
    }

    /// New subjects, new versions of all others, and some of both deleted.
    fn work(&mut self, life: usize) -> Result<()> {
        let first = self.told.keys().filter_map(|name| name.split('-').nth(1)?.parse::<usize>().ok()).max();
        let first = first.map_or(0, |last| last + 1);
        for subject in first..first + SUBJECTS {
            self.told.insert(format!("subject-{subject:04}-value"), BTreeMap::new());
        }
        let names: Vec<String> = self.told.keys().cloned().collect();
        for (at, name) in names.iter().enumerate() {
            let next = self.told[name].keys().next_back().copied().unwrap_or(0) + 1;
            let schema = schema(name, next as usize);
            let body = json!({"schema": schema}).to_string();
            // Retry while the registry's clients reconnect. Registering the same schema twice is idempotent.
            retry(TIMEOUT, 100, || self.ask("POST", &format!("subjects/{name}/versions"), &body).map(drop))?;
            self.told.get_mut(name).context("it is there")?.insert(next, schema);
            if at % 5 == 4 && self.told[name].len() > 1 {
                let oldest = *self.told[name].keys().next().context("a version")?;
                self.ask("DELETE", &format!("subjects/{name}/versions/{oldest}"), "")?;
                self.told.get_mut(name).context("it is there")?.remove(&oldest);
            }
        }
        let gone = names.get(life).context("a subject")?;
        self.ask("DELETE", &format!("subjects/{gone}"), "")?;
        self.told.remove(gone);
        Ok(())
    }

    fn has_all(&self) -> Result<()> {
        let subjects = self.ask("GET", "subjects", "")?;
        let subjects: BTreeSet<&str> =
            subjects.as_array().context("a list")?.iter().filter_map(Value::as_str).collect();
        ensure!(subjects.iter().copied().eq(self.told.keys()), "it has {subjects:?}");
        for (name, versions) in &self.told {
            let listed = self.ask("GET", &format!("subjects/{name}/versions"), "")?;
            ensure!(listed == json!(versions.keys().collect::<Vec<_>>()), "{name} has versions {listed}");
            for (version, schema) in versions {
                let found = self.ask("GET", &format!("subjects/{name}/versions/{version}"), "")?;
                let found: Value = serde_json::from_str(found["schema"].as_str().context("a schema")?)?;
                let told: Value = serde_json::from_str(schema)?;
                ensure!(found == told, "version {version} of {name} is {found}");
            }
        }
        Ok(())
    }
}
