//! The unclean election of a replica whose log ends in a compaction gap.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_import::{ImportState, Phase};
use ottla_log::LogConfig;
use ottla_records::builder::{BatchBuilder, NewRecord};
use uuid::Uuid;

use crate::support::{Member, three};

/// Replicates the offsets 0 and 10, and truncates to `end`.
fn truncated(member: &mut Member, end: i64) {
    let log = member.replica.log_mut().unwrap();
    for offset in [0, 10] {
        let mut batch = BatchBuilder::new(offset).leader_epoch(1);
        batch.append(&NewRecord::new(1, Some(b"k"), Some(b"v")));
        log.append_as_follower(0, 1, &batch.build()).unwrap();
    }
    log.truncate_to(end, 0).unwrap();
}

#[test]
fn a_new_follower_reaches_the_log_end_and_joins_the_isr() {
    for is_rolled in [false, true] {
        for (end, repaired_end) in [(0, 0), (1, 1), (5, 6), (11, 11)] {
            let [mut one, mut two, _] = three();
            truncated(&mut one, end);
            let log = one.replica.log_mut().unwrap();
            log.set_config(LogConfig { flush_messages: 1, ..log.config().clone() }.into());
            if is_rolled {
                log.roll(0).unwrap();
            }
            one.lead(2, &[1]);
            two.follow(1, 2);
            for _ in 0..3 {
                two.fetch(&mut one).unwrap();
            }
            one.replica.maintain(&one.node, |_| ());
            assert_eq!([one.end(), one.high_watermark(), two.end()], [repaired_end; 3], "{end} {is_rolled}");
            let newest = one.replica.log_mut().unwrap().max_timestamp(&mut Default::default()).unwrap();
            assert_eq!(newest.map(|it| it.offset), (end > 0).then_some(0));
            assert!(one.effects().proposal.is_some(), "{end} {is_rolled}");
        }
    }
}

#[test]
fn a_tiered_log_is_repaired_only_after_its_hold() {
    let [mut one, ..] = three();
    truncated(&mut one, 5);
    Arc::make_mut(&mut one.config).remote_storage = true;
    one.lead(2, &[1]);
    one.replica.begin_tier_hold(None, &one.node);
    one.replica.maintain(&one.node, |_| ());
    assert_eq!(one.end(), 5);
    one.replica.end_tier_hold(2, &one.node);
    one.replica.maintain(&one.node, |_| ());
    assert_eq!(one.end(), 6);
}

#[test]
fn an_import_keeps_the_next_offset_for_its_source() {
    let [mut one, ..] = three();
    truncated(&mut one, 5);
    let state = ImportState::new(Phase::Copying, "mirror.dr", Uuid::from_u128(5));
    one.config = Arc::new(TopicConfig::clone(&one.config).with_import(Some(state)));
    one.lead(2, &[1]);
    one.replica.maintain(&one.node, |_| ());
    assert_eq!(one.end(), 5);
}
