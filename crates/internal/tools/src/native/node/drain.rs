//! `ottla node drain`, `undrain` and `remove`.

use ottla_admin::Admin;
use ottla_admin::moves::{self, Goal, Plan, named, words};

use super::{Leaving, Nodes};
use crate::native::join;
use crate::native::rebalance::progress::Terminal;
use crate::native::rebalance::show;

pub(super) async fn run(arguments: &Leaving) -> Result<(), String> {
    let cluster = join(&arguments.nodes.bootstrap).await?;
    let (ids, allow_fewer_racks) = (arguments.nodes.ids(), arguments.allow_fewer_racks);
    let goal = Goal::Drain { ids: ids.clone(), allow_fewer_racks };
    let plan = Plan::fetch(&cluster, goal, &mut Terminal::default()).await?;
    print(&plan, arguments);
    if arguments.is_confirmed()? {
        Admin::new(&cluster)
            .drain(&ids, allow_fewer_racks, Some(arguments.throttle), &mut Terminal::default())
            .await?;
        println!(
            "drained {}\n    next: ottla node remove {1}, or ottla node undrain {1}",
            named(&ids),
            words(&ids)
        );
    }
    Ok(())
}

/// Prints a plan, in full only for `--plan`.
fn print(plan: &Plan, arguments: &Leaving) {
    if !plan.cancelled().is_empty() {
        println!("plan: cancel {} reassignments to brokers that are leaving or down", plan.cancelled().len());
    }
    if plan.changes().partitions().is_empty() {
        return println!("plan: no replicas to move");
    }
    if arguments.plan {
        println!("{}", show::plan(plan.changes()));
    }
    println!("plan: move {}", plan.changes().summary());
}

pub(super) async fn run_undo(arguments: &Nodes) -> Result<(), String> {
    let (cluster, ids) = (join(&arguments.bootstrap).await?, arguments.ids());
    moves::undrain(&cluster, &ids, &mut Terminal::default()).await?;
    println!("undrained {}\n    next: ottla rebalance --plan", named(&ids));
    Ok(())
}

pub(super) async fn run_remove(
    arguments: &Leaving,
    no_wait: bool,
    allow_fragile_quorum: bool,
) -> Result<(), String> {
    let admin = Admin::new(&join(&arguments.nodes.bootstrap).await?);
    let (ids, allow_fewer_racks) = (arguments.nodes.ids(), arguments.allow_fewer_racks);
    let removal = admin.plan_removal(&ids, allow_fewer_racks, &mut Terminal::default()).await?;
    for id in ids.difference(&removal.known) {
        println!("node {id} is not in the cluster, which has {}", named(&removal.members));
    }
    if removal.known.is_empty() {
        // A stopped controller that is no voter is visible only to controllers.
        if arguments.yes {
            admin.unregister_nodes(&ids, &mut Terminal::default()).await?;
        }
        return Ok(());
    }
    if removal.ends_fault_tolerance && !allow_fragile_quorum {
        return Err(format!(
            "cannot remove {}: the quorum tolerates the failure of a controller now, and would not afterwards\n    next: add a \
             controller first (kafka-metadata-quorum add-controller), or accept it with --allow-fragile-quorum",
            named(&removal.voters)
        ));
    }
    print(&removal.drain, arguments);
    if !removal.voters.is_empty() {
        println!("plan: remove {} from the quorum", named(&removal.voters));
    }
    println!("plan: unregister {} once stopped", named(&removal.known));
    let throttle = Some(arguments.throttle);
    if arguments.is_confirmed()?
        && admin.remove_nodes(&ids, allow_fewer_racks, throttle, !no_wait, &mut Terminal::default()).await?
    {
        println!("removed {}", named(&removal.known));
    }
    Ok(())
}
