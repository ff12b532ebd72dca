//! One node with a folder as its remote store: the dashboard's tiered storage panels, and store faults.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};

use super::cluster::dashboard_queries;
use super::prometheus::Prometheus;
use crate::batch::Batch;
use crate::client::{Fetch, Layout};
use crate::cluster::rig::{Program, Rig, wait_for};
use crate::it::contents;
use crate::process::scratch;
use crate::server::{System, no_panic};

pub const ALERTS: &[&str] =
    &["OttlaRemoteReadsFailing", "OttlaRemoteStoreDown", "OttlaTierAlarm", "OttlaUploadLagHigh"];

/// Returns whether a dashboard query finds data only with tiered storage.
pub fn needs_tiering(query: &str) -> bool {
    query.contains("ottla_tier_") || query.contains("brokertopicmetrics_remote")
}

pub fn run() -> Result<()> {
    let dir = scratch("monitoring-tier")?;
    let store = dir.join("store");
    fs::create_dir(dir.join("folder"))?;
    fs::write(dir.join("file"), "")?;
    let point_store_at = |target: &str| {
        symlink(target, dir.join("next"))?;
        fs::rename(dir.join("next"), &store)
    };
    point_store_at("folder")?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
    rig.nodes[0].set("ottla.tiered.url", format!("file://{}", store.display()));
    for key in [
        "remote.log.manager.task.interval.ms",
        "remote.log.manager.task.retry.backoff.max.ms",
        "log.retention.check.interval.ms",
    ] {
        rig.nodes[0].set(key, "500");
    }
    rig.start()?;
    let configs = [("remote.storage.enable", "true"), ("local.retention.ms", "1")];
    rig.node(1).client()?.create_topic("cold", Layout::On(&[1]), &configs)?;
    rig.wait_for_topic("cold", 1)?;
    let produce = || rig.node(1).client()?.produce("cold", &[0], &Batch::plain(3).bytes());
    produce()?;
    let mut prometheus = Prometheus::start(&dir, &rig)?;
    prometheus.wait_for_data("kafka_server_brokertopicmetrics_remotelogsizebytes > 0")?;
    for query in dashboard_queries()?.iter().filter(|query| needs_tiering(query)) {
        prometheus.wait_for_data(query)?;
    }

    let outage = ["OttlaRemoteStoreDown", "OttlaUploadLagHigh"];
    outage.iter().try_for_each(|alert| prometheus.resolves(alert))?;
    prometheus.inject(&outage, || {
        point_store_at("file")?;
        produce()
    })?;
    point_store_at("folder")?;
    outage.iter().try_for_each(|alert| prometheus.resolves(alert))?;

    prometheus.inject(&["OttlaRemoteReadsFailing", "OttlaTierAlarm"], || {
        let uploaded = contents(&store);
        let mut logs = uploaded.keys().filter(|path| path.extension().is_some_and(|it| it == "log"));
        logs.try_for_each(fs::remove_file)?;
        wait_for("a failed fetch", || {
            let fetched = rig.node(1).client()?.fetch(Fetch::NOW, "cold", &[(0, 0)]).map(drop);
            ensure!(fetched.is_err(), "the fetch succeeded");
            Ok(())
        })
    })?;
    no_panic(&rig.node(1).log())?;
    prometheus.finish(ALERTS)
}
