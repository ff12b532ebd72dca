//! Admin operations on topics with replicas on both implementations.

use std::time::Duration;

use anyhow::{Context, ensure};

use super::programs::Java;
use super::{A, O, agree, cluster, kind, quorum, shown};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Shape, Voters};
use crate::process;
use crate::tally::Tally;

const TOPIC: &str = "ledger";

pub fn run(tally: &mut Tally) {
    for kinds in [[A, O, O], [O, A, A]] {
        let name = format!(
            "{}: reassigned, grown, deleted, configured, elected, under a controller of each kind",
            shown(&kinds)
        );
        tally.check(&name, || {
            let java = Java::new()?;
            let first = kinds[0].name().replace(' ', "-");
            let mut nodes = cluster(&format!("changes-{first}"), &kinds, Shape::Combined(3), Voters::Static)?;
            nodes.start_and_wait()?;
            let ledger = Ledger::open_in_sync(&nodes, TOPIC, 3, 3)?;
            for wanted in [A, O] {
                quorum::elect(&mut nodes, &ledger, wanted)?;
                let prefix = format!("under-{}", wanted.name().replace(' ', "-"));
                let mut command = java.command(&nodes.bootstrap(), &["admin", &prefix]);
                let output = process::checked(&mut command, Duration::from_secs(240));
                let output = output.with_context(|| format!("under {}", wanted.name()))?;
                ensure!(output.contains("everything done"), "{output}");
                let leads = nodes.controller()?;
                ensure!(kind(&nodes, leads) == wanted, "the controller changed on the way: try again");
                for node in &nodes.all {
                    let left = agree::partitions(node, &format!("{prefix}-gone"))?;
                    ensure!(left.is_empty(), "node {} still has {left:?}", node.id);
                }
            }
            ledger.close_and_report(&nodes)?;
            agree::everything(&nodes, &[TOPIC])
        });
    }
}
