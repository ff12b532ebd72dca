//! A Prometheus server that scrapes a test's nodes and evaluates the shipped alert rules.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::cluster::rig::{Rig, wait_for};
use crate::it::ops;
use crate::machine::Need;
use crate::programs::Program;
use crate::server::free_ports;

/// The jobs that scrape the nodes' own metrics, and the cluster's through node 1.
pub const NODE_JOB: &str = "ottla";
pub const CLUSTER_JOB: &str = "ottla-cluster";

fn binary() -> Result<std::path::PathBuf> {
    Need::Prometheus.require()
}

pub fn promtool() -> Result<Command> {
    Ok(Command::new(binary()?.with_file_name("promtool")))
}

pub struct Prometheus {
    port: u16,
    _server: Program,
    /// The alerts that a fault has fired.
    fired: BTreeSet<&'static str>,
}

impl Prometheus {
    /// Starts the server and waits until it has scraped every node. The rules are the shipped ones, except that
    /// a fault must last seconds instead of minutes.
    pub fn start(dir: &Path, rig: &Rig) -> Result<Prometheus> {
        Prometheus::start_for(dir, &rig.nodes.iter().map(|node| node.ops_port).collect::<Vec<_>>())
    }

    /// Like [`Prometheus::start`], for the nodes with these operations ports.
    pub fn start_for(dir: &Path, ports: &[u16]) -> Result<Prometheus> {
        Prometheus::start_with_backup(dir, ports, None)
    }

    /// Like [`Prometheus::start_for`], and also scrapes the backup with this port.
    pub fn start_with_backup(dir: &Path, ports: &[u16], backup: Option<u16>) -> Result<Prometheus> {
        let shipped = fs::read_to_string(super::packaged("alerts.yaml"))?;
        let shipped = shipped.replace("upload_lag_seconds > 900", "upload_lag_seconds > 3");
        let shipped = shipped.replace("point_age_seconds) > 300", "point_age_seconds) > 10");
        let shipped = shipped.replace("lag_records) > 1000000", "lag_records) > 10");
        let rules = shipped.lines().map(|line| match line.split_once(" for: ") {
            Some((indent, _)) => format!("{indent} for: 3s\n"),
            None => format!("{line}\n"),
        });
        fs::write(dir.join("alerts.yaml"), rules.collect::<String>())?;
        let targets: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let job = |name: &str, only: &str, targets: &[String]| {
            let static_configs = json!([{"targets": targets}]);
            json!({"job_name": name, "params": {"only": [only]}, "static_configs": static_configs})
        };
        let mut jobs = vec![job(NODE_JOB, "node", &targets), job(CLUSTER_JOB, "cluster", &targets[..1])];
        jobs.extend(backup.map(|port| json!({"job_name": "ottla-backup", "static_configs": [{"targets": [format!("127.0.0.1:{port}")]}]})));
        // JSON is valid YAML.
        let config = json!({
            "global": {"scrape_interval": "3s", "scrape_timeout": "3s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": jobs,
        });
        fs::write(dir.join("prometheus.yml"), config.to_string())?;
        let [port] = free_ports()?;
        let mut command = Command::new(binary()?);
        command.current_dir(dir).args(["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]);
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let server = Program::start(dir, "prometheus", command)?;
        let prometheus = Prometheus { port, _server: server, fired: BTreeSet::new() };
        prometheus.wait_for_data(&format!("count(up == 1) == {}", targets.len() + jobs.len() - 1))?;
        Ok(prometheus)
    }

    fn api(&self, target: &str) -> Result<Value> {
        // HTTP/1.0, so that the response is not chunked.
        let response = ops::send(self.port, &format!("GET /api/v1/{target} HTTP/1.0\r\n\r\n"))?;
        ensure!(response.status == 200, "{}: {}", response.status, response.body);
        Ok(serde_json::from_str::<Value>(&response.body)?["data"].take())
    }

    /// Returns the values of a query's series, except those that are NaN.
    pub fn query(&self, query: &str) -> Result<Vec<f64>> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let data = self.api(&format!("query?query={encoded}"))?;
        let series = data["result"].as_array().context("no result")?;
        let values = series.iter().filter_map(|series| series["value"][1].as_str()?.parse::<f64>().ok());
        Ok(values.filter(|value| !value.is_nan()).collect())
    }

    /// Waits until a query finds data, and returns the first value.
    pub fn wait_for_data(&self, query: &str) -> Result<f64> {
        wait_for(query, || self.query(query)?.first().copied().context("no data"))
    }

    /// Returns the names of the alerts that are firing. Fails if a rule or a summary cannot be evaluated.
    pub fn firing(&self) -> Result<BTreeSet<String>> {
        let data = self.api("rules")?;
        let groups = data["groups"].as_array().context("no groups")?;
        let mut firing = BTreeSet::new();
        for rule in groups.iter().filter_map(|group| group["rules"].as_array()).flatten() {
            ensure!(rule["health"] != "err", "{rule}");
            for alert in rule["alerts"].as_array().into_iter().flatten().filter(|it| it["state"] == "firing")
            {
                let summary = alert["annotations"]["summary"].as_str().context("no summary")?;
                let has_gap = summary.contains("  ") || summary.contains(" .") || summary.contains('<');
                ensure!(!has_gap, "a summary lacks a value: {summary}");
                firing.insert(rule["name"].as_str().context("no name")?.to_owned());
            }
        }
        Ok(firing)
    }

    /// Checks that the alerts are silent, injects a fault, and waits until they fire. Returns the fault's result,
    /// which may be a guard that ends the fault.
    pub fn inject<T>(&mut self, alerts: &[&'static str], fault: impl FnOnce() -> Result<T>) -> Result<T> {
        let firing = self.firing()?;
        ensure!(
            !alerts.iter().any(|it| firing.contains(*it)),
            "{firing:?} fire before the fault of {alerts:?}"
        );
        let result = fault()?;
        for alert in alerts {
            wait_for(alert, || {
                let firing = self.firing()?;
                ensure!(firing.contains(*alert), "only {firing:?} fire");
                Ok(())
            })?;
            println!("      {alert} fires");
            self.fired.insert(alert);
        }
        Ok(result)
    }

    /// Waits until an alert stops firing.
    pub fn resolves(&self, alert: &str) -> Result<()> {
        wait_for(alert, || {
            ensure!(!self.firing()?.contains(alert), "it still fires after the fault has ended");
            Ok(())
        })
    }

    /// Checks that exactly these alerts were injected.
    pub fn finish(self, alerts: &[&'static str]) -> Result<()> {
        ensure!(self.fired == alerts.iter().copied().collect(), "only {:?} were tested", self.fired);
        Ok(())
    }
}
