//! Benchmarks a group of 1,000 members and 10,000 partitions: `cargo bench -p ottla-groups`.

// A benchmark panics on the first error.
#![allow(missing_docs)]

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use divan::{Bencher, black_box};
use ottla_coordinator::{CoordinatorShard as _, Effect};
use ottla_groups::consumer::{Assignor, Partitions, Subscriber, Topic, Topics, VisibleTopics, topic_hash};
use ottla_groups::{
    Append, Assign, BackgroundTask, Client, CoordinatorMetadataImage, Response, Settings, Shard,
};
use ottla_protocol::messages::ConsumerGroupHeartbeatRequest;
use uuid::Uuid;

const MEMBERS: usize = 1_000;
const TOPICS: usize = 10;
const PARTITIONS: i32 = 1_000;

fn main() {
    divan::main();
}

fn topics() -> BTreeMap<Uuid, i32> {
    (1..=TOPICS).map(|at| (Uuid::from_u128(at as u128), PARTITIONS)).collect()
}

/// The subscription pattern of the members.
#[derive(Debug, Clone, Copy)]
enum SubscriptionPattern {
    /// Every member subscribes to every topic.
    Alike,
    /// Each member omits one topic.
    Mixed,
}

/// Measures the assignor alone, after one member has joined a fully assigned group.
#[divan::bench(args = [
    (Assignor::Uniform, SubscriptionPattern::Alike),
    (Assignor::Uniform, SubscriptionPattern::Mixed),
    (Assignor::Range, SubscriptionPattern::Alike),
])]
fn assign(bencher: Bencher<'_, '_>, (assignor, pattern): (Assignor, SubscriptionPattern)) {
    let all = topics();
    let names: Vec<String> = (0..MEMBERS).map(|at| format!("member-{at:04}")).collect();
    let wanted: Vec<BTreeSet<Uuid>> = (0..MEMBERS)
        .map(|at| match pattern {
            SubscriptionPattern::Alike => all.keys().copied().collect(),
            SubscriptionPattern::Mixed => {
                all.keys().enumerate().filter(|(it, _)| it != &(at % TOPICS)).map(|(_, id)| *id).collect()
            }
        })
        .collect();
    let (none, mut before) = (Partitions::new(), Vec::new());
    for count in [MEMBERS - 1, MEMBERS] {
        let members: Vec<Subscriber<'_>> = (0..count)
            .map(|at| Subscriber {
                member: &names[at],
                instance: None,
                topics: &wanted[at],
                target: before.get(at).unwrap_or(&none),
            })
            .collect();
        if count == MEMBERS {
            return bencher.bench_local(|| assignor.assign(black_box(&members), &all));
        }
        let assigned = assignor.assign(&members, &all);
        drop(members);
        before = assigned;
    }
}

/// Topics by name. Each is hashed once, as in the broker.
#[derive(Debug)]
struct Image(BTreeMap<String, Topic>);

impl Image {
    fn new() -> Image {
        let topic = |(id, partitions): (Uuid, i32)| {
            let name = id.as_u128().to_string();
            let hash = topic_hash(id, &name, &vec![BTreeSet::new(); partitions as usize]);
            (name, Topic { id, partitions, hash })
        };
        Image(topics().into_iter().map(topic).collect())
    }
}

impl Topics for Image {
    fn topic(&self, name: &str) -> Option<Topic> {
        self.0.get(name).copied()
    }
}

impl CoordinatorMetadataImage for Image {
    fn topic_name(&self, id: Uuid) -> Option<String> {
        self.0.iter().find(|(_, topic)| topic.id == id).map(|(name, _)| name.clone())
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        self.0.keys().map(|name| name.as_str().into()).collect()
    }

    fn version(&self) -> i64 {
        1
    }

    fn newest_topic_version(&self) -> i64 {
        1
    }

    fn group_setting(&self, _: &str, _: &str) -> Option<i32> {
        None
    }
}

struct Stage {
    shard: Shard,
    now_ms: i64,
    log_end: i64,
    /// The offloaded assignment in progress.
    assign: Option<Assign>,
}

impl Stage {
    /// Creates a group in which all members but the last have a target assignment.
    fn new() -> RefCell<Stage> {
        let mut shard = Shard::with(Settings { image: Arc::new(Image::new()), ..Settings::default() });
        shard.loaded(0);
        let mut stage = Stage { shard, now_ms: 0, log_end: 0, assign: None };
        for at in 1..MEMBERS {
            stage.beat(&format!("member-{at:04}"), 0);
        }
        stage.beat("last", 0);
        RefCell::new(stage)
    }

    /// Removes the last member and advances the clock until the next assignment is due.
    fn restart(&mut self) {
        self.finish();
        self.beat("last", -1);
        self.now_ms += 1_500;
    }

    fn finish(&mut self) {
        if let Some(assign) = self.assign.take() {
            self.shard.assigned(self.now_ms, assign.run());
            self.settle();
        }
    }

    /// Returns the assignment task that the last member's join triggers.
    fn next_assignment(&mut self) -> Assign {
        self.restart();
        self.beat("last", 0);
        self.assign.clone().expect("a task")
    }

    fn beat(&mut self, member: &str, member_epoch: i32) {
        let names = || (1..=TOPICS).map(|at| at.to_string()).collect();
        let joins = member_epoch == 0;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member.into(),
            member_epoch,
            rebalance_timeout_ms: if joins { 600_000 } else { -1 },
            subscribed_topic_names: joins.then(names),
            topic_partitions: joins.then(Vec::new),
            ..Default::default()
        };
        let client = Client { id: "c", host: "/127.0.0.1", api_version: 1 };
        self.shard.consumer_group_heartbeat(self.now_ms, client, 1, &request, VisibleTopics::default());
        self.settle();
    }

    fn settle(&mut self) {
        while let Some(effect) = self.shard.next_effect() {
            match effect {
                Effect::Append(Append { id, records, .. }) => {
                    let base = self.log_end;
                    self.log_end += records.len() as i64;
                    self.shard.appended(self.now_ms, id, Ok(base));
                }
                Effect::Reply { response: Response::ConsumerGroupHeartbeat(output), .. } => {
                    assert_eq!(output.error_code, 0, "{output:?}");
                }
                Effect::Task(BackgroundTask::Assign(assign)) => self.assign = Some(assign),
                _ => {}
            }
        }
    }
}

/// Measures the last member's joining heartbeat, which blocks the shard's other groups.
#[divan::bench(sample_size = 1)]
fn the_last_member_joins(bencher: Bencher<'_, '_>) {
    let stage = Stage::new();
    bencher
        .with_inputs(|| stage.borrow_mut().restart())
        .bench_local_values(|()| stage.borrow_mut().beat("last", 0));
}

/// Measures the offloaded assignment, which blocks no other group.
#[divan::bench(sample_size = 1)]
fn all_are_assigned(bencher: Bencher<'_, '_>) {
    let stage = Stage::new();
    bencher.with_inputs(|| stage.borrow_mut().next_assignment()).bench_local_refs(|assign| assign.run());
}

/// Measures storing the new target assignment, which blocks the shard's other groups.
#[divan::bench(sample_size = 1)]
fn the_targets_come_back(bencher: Bencher<'_, '_>) {
    let stage = Stage::new();
    bencher.with_inputs(|| stage.borrow_mut().next_assignment().run()).bench_local_values(|assigned| {
        let stage = &mut *stage.borrow_mut();
        stage.shard.assigned(stage.now_ms, assigned);
        stage.settle();
    });
}
