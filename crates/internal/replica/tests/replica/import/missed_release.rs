//! A follower that truncates its copy only after the release has ended.

use ottla_import::command::Command;
use ottla_import::{EPOCH_JUMP, Phase};

use super::{Cluster, RELEASING, of_producer, plain};

#[test]
fn a_late_truncation_forgets_the_copied_producers_and_is_flushed_even_after_a_retry() {
    for (is_full, next_leader) in [(false, None), (true, None), (true, Some(1)), (true, Some(2))] {
        let mut cluster = Cluster::copying();
        cluster.append(&[of_producer(0, 1, false), plain(2, 3)]).expect("appended");
        cluster.sync_all();
        cluster.run(Command::Advance { log_start: 2, end_offset: 2 }).expect("a report");
        cluster.sync_all();
        cluster.enter(Some(Phase::Releasing), 0, RELEASING);
        cluster.finish(2, 2, &[]);
        cluster.members[1].replica.log_mut().expect("open").set_high_watermark(2);
        cluster.enter(None, 0, RELEASING + EPOCH_JUMP);

        let [leader, follower, _] = &mut cluster.members;
        follower.node.is_electable.set(Some(true));
        follower.node.is_full.set(is_full);
        follower.fetch(leader).expect("a response");
        let _ = follower.replica.next_request(&follower.node);
        assert_eq!(follower.end(), 2);
        match next_leader {
            Some(2) => follower.lead(RELEASING + EPOCH_JUMP + 1, &[2]),
            Some(leader) => follower.follow(leader, RELEASING + EPOCH_JUMP + 1),
            None => {}
        }
        follower.node.is_full.set(false);
        follower.node.now_ms.set(10_000);
        follower.replica.maintain(&follower.node, |_| ());
        let _ = follower.replica.next_request(&follower.node);

        let log = follower.replica.log().expect("open");
        assert_eq!(
            (log.producers().count(), log.recovery_point()),
            (0, 2),
            "full disk: {is_full}, next leader: {next_leader:?}"
        );
    }
}
