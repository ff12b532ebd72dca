//! `ottla produce` and `ottla consume`: a console producer and consumer with kcat's options.

mod consume;
mod decode;
mod encode;
mod format;
mod json;
mod position;
mod produce;
mod range;
mod transactions;

use ottla_client::{Cluster, Properties, Role};

use super::{base_properties, join_with};

pub(super) use consume::run as consume;
pub(super) use produce::run as produce;

/// Connects to the cluster, applying the `-X key=value` overrides.
async fn connect(bootstrap: &str, settings: &[String], role: Role) -> Result<(Cluster, Properties), String> {
    let mut properties = base_properties();
    for pair in settings {
        properties.set_pair(pair).map_err(|error| error.to_string())?;
    }
    for unknown in properties.check(role).map_err(|error| error.to_string())? {
        eprintln!("{unknown}");
    }
    let cluster = join_with(bootstrap, &properties).await?;
    Ok((cluster, properties))
}

/// Returns the error message for a partition that does not exist.
fn no_partition(topic: &str, partition: i32, count: i32) -> String {
    let those = match count {
        1 => "1 partition, number 0".to_owned(),
        count => format!("{count} partitions, 0 to {}", count - 1),
    };
    format!("{topic} has no partition {partition}: it has {those}")
}
