//! The schema registry as its clients see it: the groups `registry`, `registry-faults`, `registry-clients` and
//! `registry-connect`.

mod clients;
mod connect;
mod consistency;
mod faults;
mod orders;
mod validation;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::client::partition::Resource;
use crate::machine::Need;
use crate::registry::cluster::Dev;
use crate::registry::{TOPIC, avro};
use crate::server::System;
use crate::tally::Tally;

pub use clients::{NEEDS as CLIENTS_NEED, run as clients};
pub use connect::{NEEDS as CONNECT_NEEDS, run as connect};
pub use faults::run as faults;

pub const NEEDS: &[Need] = &[Need::Python];

pub fn run(tally: &mut Tally, _: System) {
    let ended = on_dev(tally);
    tally.note("registry: ottla dev starts, and stops without a panic", ended);
    tally.check(
        "validation: a node without the registry's listener validates too",
        validation::without_listener,
    );
}

fn on_dev(tally: &mut Tally) -> Result<()> {
    let mut dev = Dev::start("registry", &[])?;
    tally.check("the first write creates a compacted _schemas with one partition on three nodes", || {
        first_write(&dev)
    });
    tally.check("concurrent writers on all nodes never share an id or a version", || {
        consistency::concurrent_writers(&dev)
    });
    tally.check("every acknowledged write is visible at once on the other nodes", || {
        consistency::visible_at_once(&dev)
    });
    tally.check("validation: id rejects the whole batch, compressed or not; nulls pass", || {
        validation::ids(&dev)
    });
    tally.check("validation: follows registrations and deletions on other nodes", || {
        validation::changes(&dev)
    });
    tally.check("validation: payload also decodes Avro, Protobuf and JSON", || validation::payloads(&dev));
    tally.check("validation: the setting changes at run time, and a wrong value is refused", || {
        validation::setting(&dev)
    });
    tally.check(
        "Confluent's Python serializers go on through a kill -9 of the leader, and the console decodes the records",
        || orders::through_a_kill(&mut dev),
    );
    dev.stop()
}

fn first_write(dev: &Dev) -> Result<()> {
    dev.apis().iter().try_for_each(|api| api.expect("/subjects", &json!([])))?;
    let mut client = dev.client(1)?;
    ensure!(client.metadata(TOPIC)?.partitions.is_empty(), "{TOPIC} exists before the first write");
    let id = dev.api(2).register("first-value", &avro("First", 0))?;
    ensure!(id == 1, "the first id is {id}");
    dev.schemas_in_sync()?;
    let partitions = client.metadata(TOPIC)?.partitions.len();
    let policy = client.config(Resource::Topic, TOPIC, "cleanup.policy")?;
    ensure!(
        partitions == 1 && policy == "compact",
        "{TOPIC} has {partitions} partitions and the policy {policy}"
    );
    Ok(())
}
