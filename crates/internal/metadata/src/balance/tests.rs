//! Properties of evacuation and of the continuous balancer, on clusters generated from seeds.

use std::collections::{BTreeMap, BTreeSet};

use super::continuous::{Goal, Move, Progress, Reassignments, Settings, State, next_batch, supervise};
use super::*;
use crate::random::{Random, Seeded, shuffle};

const GB: u64 = 1 << 30;
const SEEDS: u64 = 400;

fn settings() -> Settings {
    Settings {
        is_enabled: true,
        excluded_topics: BTreeSet::from(["excluded".to_owned()]),
        imbalance_percent: 0,
        interval_ms: 1_000,
        max_moves: 4,
        rebuild_delay_ms: Some(0),
        throttle: 1,
    }
}

/// Up to 7 brokers, the last of them empty. `is_plain` omits racks, sizes, cordons and exclusions.
fn cluster(random: &mut Seeded, is_plain: bool) -> Layout {
    let count = 4 + random.below(4) as i32;
    let racks = if is_plain { 0 } else { random.below(4) };
    let mut partitions = Vec::new();
    for topic in ["a", "b", if is_plain { "c" } else { "excluded" }] {
        let factor = 1 + random.below(3);
        for partition in 0..1 + random.below(12) as i32 {
            let mut ids: Vec<i32> = (1..count).collect();
            shuffle(&mut ids, random);
            let bytes = if is_plain { 0 } else { (random.below(4) * random.below(8)) as u64 * GB };
            partitions.push(PartitionAssignment {
                bytes,
                ..PartitionAssignment::new(topic, partition, &ids[..factor])
            });
        }
    }
    let brokers =
        (1..=count).map(|id| Broker::new(id, (racks > 0).then(|| random.below(racks).to_string()), false));
    let mut layout = Layout::new(brokers.collect(), partitions);
    for at in 0..layout.brokers.len() {
        let total = held(&layout.partitions, layout.brokers[at].id) + [12, 60, 500][random.below(3)] * GB;
        layout.brokers[at].disks =
            vec![Disk { total, is_open: is_plain || random.below(8) > 0, ..Disk::default() }];
    }
    measure(&mut layout);
    layout
}

fn held(partitions: &[PartitionAssignment], id: i32) -> u64 {
    partitions.iter().filter(|p| p.replicas.contains(&id)).map(|p| p.bytes).sum()
}

/// Updates the disk usage and the ISR from the assignment.
fn measure(layout: &mut Layout) {
    for broker in &mut layout.brokers {
        for disk in &mut broker.disks {
            disk.held = held(&layout.partitions, broker.id);
            disk.free = disk.total.checked_sub(disk.held).expect("the disk overflowed");
        }
    }
    let live = layout.live_brokers();
    for partition in &mut layout.partitions {
        let leader = partition.replicas.iter().copied().find(|id| live.contains(id)).unwrap_or(-1);
        *partition = partition.clone().with_state(leader, &live);
    }
}

fn kill(layout: &mut Layout, id: i32) {
    let broker = &mut layout.brokers[id as usize - 1];
    (broker.is_fenced, broker.disks) = (true, Vec::new());
    measure(layout);
}

/// Asserts the rules that every plan follows.
fn assert_safe(layout: &Layout, then: &[PartitionAssignment], seed: u64) {
    let mut added: BTreeMap<i32, u64> = BTreeMap::new();
    for (now, then) in layout.partitions.iter().zip(then).filter(|(now, then)| now.replicas != then.replicas)
    {
        let context = format!("seed {seed}: {now:?} to {:?}", then.replicas);
        assert!(now.has_leader, "{context}");
        assert_eq!(then.replicas.iter().collect::<BTreeSet<_>>().len(), now.replicas.len(), "{context}");
        let rack_count = |ids: &[i32]| {
            ids.iter()
                .filter_map(|id| layout.brokers[*id as usize - 1].rack.as_ref())
                .collect::<BTreeSet<_>>()
                .len()
        };
        assert!(rack_count(&then.replicas) >= rack_count(&now.replicas), "{context}");
        for id in then.replicas.iter().filter(|id| !now.replicas.contains(id)) {
            *added.entry(*id).or_default() += now.bytes;
        }
    }
    for (id, bytes) in added {
        let broker = &layout.brokers[id as usize - 1];
        assert!(!broker.is_fenced && broker.disks[0].is_open, "seed {seed}: {broker:?}");
        assert!(
            bytes + broker.disks[0].reserve() <= broker.disks[0].free,
            "seed {seed}: {bytes} to {broker:?}"
        );
    }
}

/// Runs batches until there are no more moves, checking each, and returns their goals.
fn settle(layout: &mut Layout, settings: &Settings, dead: &BTreeSet<i32>, seed: u64) -> Vec<Goal> {
    let mut goals = Vec::new();
    while goals.len() < 200 {
        let batch = next_batch(settings, layout.clone(), dead);
        goals.push(batch.goal);
        if batch.moves.is_empty() {
            return goals;
        }
        let copying = batch.moves.iter().filter(|one| one.adding().next().is_some()).count();
        assert!(copying <= settings.max_moves, "seed {seed}: {batch:?}");
        let mut then = layout.partitions.clone();
        for one in &batch.moves {
            assert_ne!(one.topic, "excluded", "seed {seed}");
            let is_draining = one.from.iter().any(|id| layout.brokers[*id as usize - 1].is_cordoned());
            assert!(!is_draining || batch.goal == Goal::Rebuild, "seed {seed}: {one}");
            let at =
                then.iter_mut().find(|p| (&p.topic, p.partition) == (&one.topic, one.partition)).unwrap();
            at.replicas.clone_from(&one.to);
        }
        assert_safe(layout, &then, seed);
        layout.partitions = then;
        measure(layout);
    }
    panic!("seed {seed}: the balancer does not come to rest: {goals:?}");
}

fn counts(layout: &Layout) -> Vec<usize> {
    let count = |id: &i32| layout.partitions.iter().filter(|p| p.replicas.contains(id)).count();
    layout.live_brokers().iter().map(count).collect()
}

#[test]
fn evacuation_moves_only_the_leaving_replicas_or_reports_them() {
    let mut obstacles = BTreeSet::new();
    for seed in 0..SEEDS {
        let random = &mut Seeded(seed);
        let mut layout = cluster(random, false);
        let leaving = BTreeSet::from([1, 1 + random.below(3) as i32]);
        if random.below(2) == 0 {
            kill(&mut layout, 1);
        }
        let plan = evacuate(&layout.brokers, &layout.partitions, &leaving, false);
        assert_safe(&layout, &plan.target, seed);
        for (at, (now, then)) in layout.partitions.iter().zip(&plan.target).enumerate() {
            let remains = then.replicas.iter().any(|id| leaving.contains(id));
            assert_eq!(remains, plan.stuck.iter().any(|(stuck, _)| *stuck == at), "seed {seed}: {then:?}");
            let is_kept =
                |(old, new): (&i32, &i32)| old == new || leaving.contains(old) && !leaving.contains(new);
            assert!(now.replicas.iter().zip(&then.replicas).all(is_kept), "seed {seed}: {now:?} to {then:?}");
        }
        obstacles.extend(plan.stuck.iter().map(|(_, obstacle)| *obstacle));
    }
    assert_eq!(obstacles.len(), 4, "the seeds reach every obstacle: {obstacles:?}");
}

#[test]
fn balancer_is_safe_and_comes_to_rest() {
    let mut goals = Vec::new();
    for seed in 0..SEEDS {
        let random = &mut Seeded(seed);
        let mut layout = cluster(random, false);
        let settings = Settings {
            max_moves: 2 + random.below(9),
            imbalance_percent: 10 * random.below(3) as u32,
            ..settings()
        };
        goals.extend(settle(&mut layout, &settings, &BTreeSet::new(), seed));
        kill(&mut layout, 2);
        goals.extend(settle(&mut layout, &settings, &BTreeSet::from([2]), seed));
    }
    for goal in [Goal::Rebuild, Goal::Replicas, Goal::Disks, Goal::Leaders] {
        assert!(goals.contains(&goal), "no seed reaches {goal:?}");
    }
}

#[test]
fn balancer_fills_a_new_broker_and_rebuilds_a_dead_one_only_after_the_delay() {
    for seed in 0..SEEDS {
        let mut layout = cluster(&mut Seeded(seed), true);
        settle(&mut layout, &settings(), &BTreeSet::new(), seed);
        let counts = counts(&layout);
        assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "seed {seed}: {counts:?}");
        if counts[0] == 0 {
            continue;
        }
        kill(&mut layout, 1);
        assert_eq!(settle(&mut layout, &settings(), &BTreeSet::new(), seed), [Goal::AwaitBroker(1)]);
        settle(&mut layout, &settings(), &BTreeSet::from([1]), seed);
        assert!(
            layout.partitions.iter().all(|p| !p.replicas.contains(&1) || p.replicas == [1]),
            "seed {seed}"
        );
    }
}

#[test]
fn small_disk_is_not_filled_to_equalize_counts() {
    let partition = |at| PartitionAssignment { bytes: 10 * GB, ..PartitionAssignment::new("a", at, &[1]) };
    let broker = |id, total| Broker {
        disks: vec![Disk { total: total * GB, is_open: true, ..Disk::default() }],
        ..Broker::new(id, None, false)
    };
    let mut layout = Layout::new(vec![broker(1, 1_000), broker(2, 100)], (0..20).map(partition).collect());
    measure(&mut layout);
    settle(&mut layout, &settings(), &BTreeSet::new(), 0);
    assert_eq!(counts(&layout), [15, 5]);
}

#[test]
fn only_the_balancers_own_moves_are_cancelled() {
    let state = State::parse("50;a:0:1.2:1.3;a:1:1.2:4.2;nonsense");
    assert_eq!(state.to_string(), "50;a:0:1.2:1.3;a:1:1.2:4.2");
    assert_eq!(State::parse(";a.b:0:1:2").to_string(), ";a.b:0:1:2");
    let [first, second]: [Move; 2] = state.moves.clone().try_into().unwrap();
    let decide = |is_enabled, targets: &[(i32, &[i32])], lost: &[i32]| {
        let ongoing: Reassignments =
            targets.iter().map(|(at, to)| (("a".to_owned(), *at), to.to_vec())).collect();
        supervise(&Settings { is_enabled, ..settings() }, &state, &ongoing, &lost.iter().copied().collect())
    };
    let both: &[(i32, &[i32])] = &[(0, &[1, 3]), (1, &[4, 2])];
    assert_eq!(decide(true, both, &[1]), Progress::Running(state.moves.clone()));
    assert_eq!(decide(true, both, &[3]), Progress::Cancel(vec![first]));
    assert_eq!(decide(false, &[(0, &[5, 3]), (1, &[4, 2])], &[]), Progress::Cancel(vec![second]));
    assert_eq!(decide(false, &[(0, &[5, 3])], &[3]), Progress::Running(Vec::new()));
    assert_eq!(decide(true, &[], &[3]), Progress::Finished);
}
