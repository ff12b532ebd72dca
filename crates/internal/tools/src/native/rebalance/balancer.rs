//! `ottla rebalance --balancer`: shows the continuous balancer's moves in progress, or computes its next batch.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::{Admin, ConfigResourceType};
use ottla_base::sort::CollectBTree;
use ottla_client::Cluster;
use ottla_config::key::Fallback;
use ottla_config::keys::node_key;
use ottla_metadata::balance::continuous::{Move, STATE_KEY, Settings, State, next_batch};

use super::progress::Terminal;

pub(super) async fn show(cluster: &Cluster) -> Result<(), String> {
    let admin = Admin::new(cluster);
    let layout = admin.layout(&mut Terminal::default()).await?;
    let host = *layout.live_brokers().first().ok_or("no broker is running")?;
    let configs = configs(cluster, host).await?;
    let default = |key: &str| match node_key(key)?.fallback {
        Fallback::Text(text) => Some(text.to_owned()),
        _ => None,
    };
    let settings = Settings::read(|key| configs.get(key).cloned().or_else(|| default(key)));
    match settings.is_enabled {
        true => println!("the balancer runs on broker {host}"),
        false => println!("the balancer is off (ottla.balancer.enable); this is what it would do"),
    }
    let ongoing = admin.list_reassignments(None).await?;
    let mut own = configs.get(STATE_KEY).map(|text| State::parse(text).moves).unwrap_or_default();
    own.retain(|one| {
        ongoing.contains_key(&ottla_client::TopicPartition::new(one.topic.as_str(), one.partition))
    });
    if !own.is_empty() {
        println!("in progress:");
        list(&own);
    } else if !ongoing.is_empty() {
        println!("waiting for {} reassignments that it did not start", ongoing.len());
    } else {
        let down =
            layout.brokers.iter().filter(|broker| broker.is_fenced && settings.rebuild_delay_ms.is_some());
        let down: BTreeSet<i32> = down.map(|broker| broker.id).collect_btree();
        for id in &down {
            let seconds = settings.rebuild_delay_ms.unwrap_or(0) / 1_000;
            println!("broker {id} is down; this plan applies once it has been down for {seconds} s");
        }
        let batch = next_batch(&settings, layout, &down);
        batch.warnings().for_each(|line| println!("{line}"));
        println!("next batch: {}", batch.goal);
        list(&batch.moves);
    }
    Ok(())
}

fn list(moves: &[Move]) {
    for one in moves {
        println!("  {one}");
    }
}

/// Returns a broker's configuration. It has the balancer's keys only if they are set.
async fn configs(cluster: &Cluster, broker: i32) -> Result<BTreeMap<String, String>, String> {
    let configs =
        Admin::new(cluster).describe_configs(ConfigResourceType::Broker, &broker.to_string(), None).await;
    let configs =
        configs.map_err(|error| format!("DescribeConfigs failed on broker {broker}: {error}"))?.into_iter();
    Ok(configs.filter_map(|config| Some((config.name, config.value?))).collect_btree())
}
