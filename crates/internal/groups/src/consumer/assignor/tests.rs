//! Tests the assignors on small groups and on randomly generated ones.

use ottla_base::random::Random;

use super::*;

#[derive(Debug, Clone, Default)]
struct Member {
    id: String,
    instance: Option<String>,
    topics: BTreeSet<Uuid>,
    target: Partitions,
}

fn topic(number: u128) -> Uuid {
    Uuid::from_u128(number)
}

fn member(id: &str, topics: &[u128]) -> Member {
    let topics = topics.iter().copied().map(topic).collect();
    Member { id: id.into(), topics, ..Member::default() }
}

fn assign(assignor: Assignor, members: &[Member], topics: &BTreeMap<Uuid, i32>) -> Vec<Partitions> {
    let subscribers: Vec<Subscriber<'_>> = members
        .iter()
        .map(|it| Subscriber {
            member: &it.id,
            instance: it.instance.as_deref(),
            topics: &it.topics,
            target: &it.target,
        })
        .collect();
    assignor.assign(&subscribers, topics)
}

/// `1:0,1 2:0` for partitions 0 and 1 of topic 1, and 0 of topic 2.
fn show(assigned: &[Partitions]) -> Vec<String> {
    let of_topic = |(topic, partitions): (&Uuid, &BTreeSet<i32>)| {
        let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
        format!("{}:{}", topic.as_u128(), partitions.join(","))
    };
    assigned.iter().map(|all| all.iter().map(of_topic).collect::<Vec<_>>().join(" ")).collect()
}

fn counts(topics: &[(u128, i32)]) -> BTreeMap<Uuid, i32> {
    topics.iter().map(|(number, count)| (topic(*number), *count)).collect()
}

#[test]
fn names_are_those_that_clients_send() {
    assert_eq!(Assignor::named("uniform"), Some(Assignor::Uniform));
    assert_eq!(Assignor::named("range").map(Assignor::name), Some("range"));
    assert_eq!(Assignor::named("Range"), None);
}

#[test]
fn ranges_go_by_instance_then_by_member_and_are_the_same_in_every_topic() {
    let topics = counts(&[(1, 5), (2, 5), (3, 1)]);
    let mut members = vec![member("c", &[1, 2]), member("b", &[1, 2, 3]), member("d", &[1, 2, 9])];
    assert_eq!(
        show(&assign(Assignor::Range, &members, &topics)),
        ["1:2,3 2:2,3", "1:0,1 2:0,1 3:0", "1:4 2:4"]
    );
    members[2].instance = Some("z".into());
    assert_eq!(
        show(&assign(Assignor::Range, &members, &topics)),
        ["1:4 2:4", "1:2,3 2:2,3 3:0", "1:0,1 2:0,1"]
    );
}

#[test]
fn uniform_assigns_in_order_and_revokes_from_the_end() {
    let topics = counts(&[(1, 4)]);
    let mut members = vec![member("a", &[1]), member("b", &[1])];
    assert_eq!(show(&assign(Assignor::Uniform, &members, &topics)), ["1:0,1", "1:2,3"]);
    members[0].target = Partitions::from([(topic(1), (0..4).collect())]);
    assert_eq!(show(&assign(Assignor::Uniform, &members, &topics)), ["1:0,1", "1:2,3"]);
}

#[test]
fn member_with_an_extra_partition_keeps_it() {
    let topics = counts(&[(1, 5)]);
    let mut members = vec![member("a", &[1]), member("b", &[1])];
    members[0].target = Partitions::from([(topic(1), [1, 4].into())]);
    members[1].target = Partitions::from([(topic(1), [0, 2, 3].into())]);
    assert_eq!(show(&assign(Assignor::Uniform, &members, &topics)), ["1:1,4", "1:0,2,3"]);
}

#[test]
fn heterogeneous_subscriptions_are_balanced() {
    let topics = counts(&[(1, 2), (2, 2)]);
    let mut members = vec![member("a", &[1, 2]), member("b", &[1])];
    assert_eq!(show(&assign(Assignor::Uniform, &members, &topics)), ["2:0,1", "1:0,1"]);
    // Retained partitions may still move if that improves the balance.
    members[0].target = Partitions::from([(topic(1), [0, 1].into()), (topic(2), [0, 1].into())]);
    assert_eq!(show(&assign(Assignor::Uniform, &members, &topics)), ["2:0,1", "1:0,1"]);
}

#[test]
fn empty_groups_and_topics_are_accepted() {
    for assignor in [Assignor::Uniform, Assignor::Range] {
        assert!(assign(assignor, &[], &counts(&[(1, 3)])).is_empty());
        assert_eq!(show(&assign(assignor, &[member("a", &[1])], &counts(&[]))), [""]);
        assert_eq!(show(&assign(assignor, &[member("a", &[])], &counts(&[(1, 3)]))), [""]);
        assert_eq!(show(&assign(assignor, &[member("a", &[1])], &counts(&[(1, 0)]))), [""]);
    }
}

/// Checks that every subscribed partition is assigned to exactly one of its subscribers.
fn check(members: &[Member], topics: &BTreeMap<Uuid, i32>, assigned: &[Partitions]) {
    assert_eq!(assigned.len(), members.len());
    let mut owners = BTreeMap::new();
    for (member, partitions) in members.iter().zip(assigned) {
        for (topic, partitions) in partitions {
            assert!(member.topics.contains(topic) && !partitions.is_empty());
            for partition in partitions {
                assert_eq!(owners.insert((*topic, *partition), &member.id), None, "two owners");
            }
        }
    }
    let is_wanted = |topic: &Uuid| members.iter().any(|member| member.topics.contains(topic));
    let all = topics.iter().filter(|(topic, _)| is_wanted(topic)).map(|(_, count)| *count as usize);
    assert_eq!(owners.len(), all.sum::<usize>(), "every partition has an owner");
}

fn size(partitions: &Partitions) -> usize {
    partitions.values().map(BTreeSet::len).sum()
}

fn moved(members: &[Member], assigned: &[Partitions]) -> usize {
    let lost = |(member, now): (&Member, &Partitions)| {
        let kept = |(topic, partitions): (&Uuid, &BTreeSet<i32>)| {
            partitions.iter().filter(|p| !now.get(topic).is_some_and(|now| now.contains(*p))).count()
        };
        member.target.iter().map(kept).sum::<usize>()
    };
    members.iter().zip(assigned).map(lost).sum()
}

#[test]
fn random_changes_keep_assignments_complete_balanced_and_sticky() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut below = |most: i64| random.below(most);
        let is_alike = seed % 2 == 0;
        let mut topics: BTreeMap<Uuid, i32> =
            (0..1 + below(4)).map(|at| (topic(at as u128), below(9) as i32)).collect();
        let mut members: Vec<Member> = Vec::new();
        for step in 0..12 {
            match below(5) {
                0 if !members.is_empty() => drop(members.remove(below(members.len() as i64) as usize)),
                1 => *topics.entry(topic(below(4) as u128)).or_default() += 1,
                2 => drop(topics.remove(&topic(below(4) as u128))),
                _ => {
                    let wanted = |at: &u128| is_alike || below(3) > 0 || *at == 0;
                    let wanted: Vec<u128> = (0..4).filter(wanted).collect();
                    members.push(member(&format!("m{step}"), &wanted));
                }
            }
            let ranges = assign(Assignor::Range, &members, &topics);
            check(&members, &topics, &ranges);
            let assigned = assign(Assignor::Uniform, &members, &topics);
            check(&members, &topics, &assigned);
            let sizes: Vec<usize> = assigned.iter().map(size).collect();
            let (least, most) = (sizes.iter().min().unwrap_or(&0), sizes.iter().max().unwrap_or(&0));
            if is_alike {
                assert!(most - least <= 1, "seed {seed}: {sizes:?}");
                // No member loses a partition that it could have kept.
                let still_there = |(topic, partitions): (&Uuid, &BTreeSet<i32>)| {
                    partitions.range(0..topics.get(topic).copied().unwrap_or(0)).count()
                };
                let must_lose = members.iter().zip(&sizes).map(|(before, now)| {
                    let keepable = before.target.iter().map(still_there).sum::<usize>().min(*now);
                    size(&before.target) - keepable
                });
                assert_eq!(moved(&members, &assigned), must_lose.sum::<usize>(), "seed {seed}");
            }
            for (member, now) in members.iter_mut().zip(&assigned) {
                member.target.clone_from(now);
            }
            assert_eq!(assign(Assignor::Uniform, &members, &topics), assigned, "seed {seed}: at rest");
        }
    }
}

/// Each line is an assignment by Apache Kafka 4.3.1, generated by
/// `crates/tests/system-tests/programs/groups/Assignments.java`: the assignor, the topics, and each member's
/// subscription, previous assignment and new assignment.
#[test]
fn groups_are_assigned_as_by_apache_kafka() {
    for line in include_str!("apache.txt").lines() {
        let mut parts = line.split(" | ");
        let mut head = parts.next().unwrap().split(' ');
        let assignor = Assignor::named(head.next().unwrap()).unwrap();
        let topics = head.map(|it| it.split_once(':').unwrap());
        let topics: Vec<(u128, i32)> =
            topics.map(|(number, count)| (number.parse().unwrap(), count.parse().unwrap())).collect();
        let (mut members, mut expected) = (Vec::new(), Vec::new());
        for part in parts {
            let [id, wanted, had, got] = part.split("; ").collect::<Vec<_>>()[..] else { panic!("{part}") };
            let wanted: Vec<u128> = wanted.split(' ').map(|it| it.parse().unwrap()).collect();
            let mut member = member(id, &wanted);
            for of_topic in had.split(' ').filter(|it| *it != "-") {
                let (number, partitions) = of_topic.split_once(':').unwrap();
                let partitions = partitions.split(',').map(|it| it.parse().unwrap()).collect();
                member.target.insert(topic(number.parse().unwrap()), partitions);
            }
            members.push(member);
            expected.push(got.replace('-', ""));
        }
        assert_eq!(show(&assign(assignor, &members, &counts(&topics))), expected, "{line}");
    }
}
