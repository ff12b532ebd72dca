//! Brokers of both kinds under a controller of either kind: registered, fenced, unfenced, shut down, registered again.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{A, HEAP, O, QUICK, agree, programs};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::wire;
use crate::tally::Tally;

const TOPIC: &str = "ledger";
const SOME: usize = 100;

pub fn run(tally: &mut Tally) {
    for controller in [A, O] {
        tally.check(&format!("both kinds of brokers under a controller of {}", controller.name()), || {
            let name = format!("brokers-of-{}", controller.name().replace(' ', "-"));
            // With two directories each broker tells the controller where its replicas lie (AssignReplicasToDirs).
            let mut settings = QUICK.to_vec();
            settings.push(("log.dirs", "{dir}/data,{dir}/data-2"));
            let kinds = [A, O, controller];
            let shape = Shape::Split(2, 1);
            let mut nodes =
                Nodes::of_kinds(&kinds, HEAP, &format!("mixed-{name}"), shape, Voters::Static, &settings)?;
            nodes.start_and_wait()?;
            let ledger = Ledger::open_in_sync(&nodes, TOPIC, 4, 2)?;
            for node in nodes.all.iter().filter(|n| n.port.is_some()) {
                for dir in node.dirs() {
                    let holds = std::fs::read_dir(&dir)?.flatten();
                    let mine = holds.filter(|e| e.file_name().to_string_lossy().starts_with(TOPIC)).count();
                    ensure!(mine == 2, "{} holds {mine} of 4 partitions", dir.display());
                }
            }
            for id in [1, 2] {
                life(&mut nodes, &ledger, id)?;
            }
            ledger.close_and_report(&nodes)?;
            agree::everything(&nodes, &[TOPIC])
        });
    }
}

/// Pauses, kills and stops one of the two brokers while the other keeps serving.
fn life(nodes: &mut Nodes, ledger: &Ledger, id: i32) -> Result<()> {
    let other = 3 - id;
    let port = nodes.all.iter().find(|n| n.id == other).and_then(|n| n.port).expect("a broker has a port");
    let listed = move || Ok(wire::view(port)?.brokers.contains_key(&id));
    // Pause it for longer than its session, so that it is fenced and leaves every ISR.
    nodes.pause(id, true)?;
    programs::until("fenced", Duration::from_secs(90), || Ok(!listed()?))?;
    ledger.until_more(SOME)?;
    nodes.pause(id, false)?;
    programs::until("unfenced", Duration::from_secs(90), listed)?;
    nodes.whole(TOPIC)?;
    // Killed, and registered again with a new incarnation.
    nodes.kill(id)?;
    programs::until("fenced after kill -9", Duration::from_secs(90), || Ok(!listed()?))?;
    ledger.until_more(SOME)?;
    nodes.rejoin(id, TOPIC)?;
    ledger.until_more(SOME)?;
    // A controlled shutdown: it leads nothing when it goes.
    lead(nodes, id)?;
    nodes.stop(id)?;
    let view = wire::view_blocking(port)?;
    ensure!(!view.brokers.contains_key(&id), "it has gone and is not fenced");
    let led: Vec<_> = view.partitions.iter().filter(|(_, p)| p.leader == id || p.leader < 0).collect();
    ensure!(led.is_empty(), "it has gone and leads {led:?}");
    ledger.until_more(SOME)?;
    nodes.rejoin(id, TOPIC)?;
    ledger.until_more(SOME)
}

/// Waits until the broker leads the partitions for which it is the preferred replica.
fn lead(nodes: &Nodes, id: i32) -> Result<()> {
    let bootstrap = nodes.bootstrap();
    programs::until("elected", Duration::from_secs(90), || {
        programs::elect_preferred(&bootstrap).map(|()| true)
    })?;
    programs::until("leading", Duration::from_secs(90), || {
        Ok(nodes.view()?.partitions.values().any(|p| p.leader == id))
    })
}
