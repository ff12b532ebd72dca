//! Tests a shard under its `ShardDriver`, with an in-memory log.

use ottla_coordinator::{Journal, Moment, ShardDriver, ShardOutput, Token, TransactionCheck};
use ottla_groups::{Client, Config, Request, Response, Shard};
use ottla_protocol::error_code::ErrorCode;
use ottla_records::{Batch, Decompressor};

use crate::support::requests::offset_commit;

const NOW: Moment = Moment { running_ms: 5, wall_ms: 1_000 };

/// An in-memory log with leader epoch 3. The test advances the high watermark.
#[derive(Default)]
struct Memory {
    bytes: Vec<u8>,
    end: i64,
    high_watermark: i64,
}

impl Journal for Memory {
    fn append(
        &mut self,
        batch: &[u8],
        leader_epoch: i32,
        _: i64,
        _: TransactionCheck,
    ) -> Result<(i64, i64), ErrorCode> {
        assert_eq!(leader_epoch, 3);
        let base = self.end;
        self.bytes.extend_from_slice(&base.to_be_bytes());
        self.bytes.extend_from_slice(&batch[8..]);
        self.end += Batch::parse(batch).unwrap().header().next_offset();
        Ok((base, self.end))
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<i64> {
        (leader_epoch == 3).then_some(self.high_watermark)
    }
}

/// Returns the token and error code of each completed commit.
fn settle(driver: &mut ShardDriver<Shard>, log: &mut Memory) -> Vec<(Token, i16)> {
    let mut answers = Vec::new();
    driver.process_effects(Some(log), NOW, &mut |output| match output {
        ShardOutput::Reply { token, response: Response::OffsetCommit(body) } => {
            answers.push((token, body.topics[0].partitions[0].error_code));
        }
        other => panic!("{other:?}"),
    });
    answers
}

fn commit(driver: &mut ShardDriver<Shard>, token: Token) {
    let client = Client { id: "c", host: "/127.0.0.1", api_version: 8 };
    driver.shard_mut().at(NOW).handle(
        NOW.running_ms,
        client,
        token,
        Request::OffsetCommit(offset_commit("g", "", -1, 0, 7)),
    );
}

#[test]
fn commits_complete_at_the_high_watermark_and_survive_failover() {
    let mut log = Memory::default();
    let mut driver = ShardDriver::<Shard>::new(Config::default().into(), 3);
    driver.loaded();
    assert_eq!(settle(&mut driver, &mut log), []);
    commit(&mut driver, 1);
    assert_eq!(settle(&mut driver, &mut log), []);
    assert!(driver.awaits_high_watermark());
    log.high_watermark = log.end;
    assert_eq!(settle(&mut driver, &mut log), [(1, 0)]);
    assert_eq!((driver.shard().size(), driver.awaits_high_watermark()), ((1, 1), false));

    let mut next = ShardDriver::<Shard>::new(Config::default().into(), 3);
    log.high_watermark = 0;
    assert_eq!(next.read(&mut Decompressor::new(), &log.bytes, 0).unwrap(), (1, log.end));
    next.loaded();
    commit(&mut next, 2);
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    assert_eq!(settle(&mut next, &mut log), [(2, loading)]);
    assert!(next.awaits_tail());
    log.high_watermark = log.end;
    assert_eq!(settle(&mut next, &mut log), []);
    assert_eq!((next.shard().size(), next.awaits_tail()), ((1, 1), false));
    next.shard_mut().at(NOW).topics_deleted(NOW.running_ms, &[("t", Default::default())]);
    assert_eq!(settle(&mut next, &mut log), []);
    log.high_watermark = log.end;
    assert_eq!(settle(&mut next, &mut log), []);
    assert_eq!(next.shard().size().1, 0);

    commit(&mut next, 3);
    next.unload(NOW);
    assert_eq!(settle(&mut next, &mut log), [(3, ErrorCode::NotCoordinator.code())]);
}
