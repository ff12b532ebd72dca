//! Tests balance, standby placement and stickiness.

use super::*;
use crate::streams::offsets::TaskOffsets;

const PARTS: [SubtopologySpec<'static>; 2] = [
    SubtopologySpec { id: "0", tasks: 4, is_stateful: false },
    SubtopologySpec { id: "1", tasks: 6, is_stateful: true },
];

/// Converts tasks to a current assignment with an arbitrary epoch.
fn held(tasks: &Tasks) -> PartitionEpochs<AssignedSubtopology> {
    let of = |partitions: &BTreeSet<i32>| partitions.iter().map(|partition| (*partition, 1)).collect();
    tasks.iter().map(|(place, partitions)| (place.clone(), of(partitions))).collect()
}

fn assigned(processes: &[&str], before: &[Tasks], copies: usize) -> Vec<Tasks> {
    assigned_by(processes, before, &[], copies)
}

fn assigned_by(processes: &[&str], before: &[Tasks], reported: &[TaskOffsets], copies: usize) -> Vec<Tasks> {
    let has: Vec<_> = before.iter().map(held).collect();
    let nothing = PartitionEpochs::new();
    let has = has.iter().chain(std::iter::repeat(&nothing));
    let reported: Vec<_> =
        reported.iter().map(|it| Progress { offsets: it.clone(), ..Progress::default() }).collect();
    let reported = reported.iter().map(Some).chain(std::iter::repeat(None));
    let workers = processes.iter().zip(has).zip(reported);
    let workers: Vec<StreamsMember<'_>> =
        workers.map(|((process, has), progress)| StreamsMember { process, has, progress }).collect();
    let all = assign(&workers, &PARTS, copies, Warmups::default());
    for (part, partition) in PARTS.iter().flat_map(|part| (0..part.tasks).map(move |at| (part, at))) {
        let has = |role| {
            let place = (role, part.id.to_owned());
            let has = all.iter().zip(processes).filter(|(tasks, _)| {
                tasks.get(&place).is_some_and(|partitions| partitions.contains(&partition))
            });
            has.map(|(_, process)| *process).collect::<Vec<&str>>()
        };
        let (active, copied) = (has(TaskRole::Active), has(TaskRole::Standby));
        assert_eq!(active.len(), 1, "{}_{partition}", part.id);
        let others = processes.iter().collect::<BTreeSet<_>>().len() - 1;
        let wanted = if part.is_stateful { copies.min(others) } else { 0 };
        assert_eq!(copied.len(), wanted, "{}_{partition} {all:?}", part.id);
        assert!(copied.iter().all(|process| *process != active[0]), "a process has it twice");
    }
    all
}

fn counts(all: &[Tasks]) -> Vec<usize> {
    all.iter().map(|tasks| tasks.values().map(BTreeSet::len).sum()).collect()
}

#[test]
fn tasks_are_balanced_and_standbys_are_on_other_processes() {
    assert_eq!(counts(&assigned(&["a"], &[], 1)), [10]);
    assert_eq!(counts(&assigned(&["a", "b", "c"], &[], 0)), [4, 3, 3]);
    assert_eq!(counts(&assigned(&["a", "a", "b"], &[], 0)).iter().sum::<usize>(), 10);
    for processes in [&["a", "b"][..], &["a", "a", "b", "b"], &["a", "b", "c", "d", "e"]] {
        for copies in 0..3 {
            let counts = counts(&assigned(processes, &[], copies));
            let (least, max_concurrent) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
            assert!(max_concurrent - least <= 2, "{counts:?}");
        }
    }
}

#[test]
fn tasks_are_sticky_and_standbys_take_over() {
    let first = assigned(&["a", "b", "c"], &[], 1);
    assert_eq!(assigned(&["a", "b", "c"], &first, 1), first, "nothing moves without a reason");
    let left = assigned(&["a", "b"], &first[..2], 1);
    let stateful = (TaskRole::Active, "1".to_owned());
    let kept = |at: usize| first[at][&stateful].is_subset(&left[at][&stateful]);
    assert!(kept(0) && kept(1), "{first:?} {left:?}");
    let copy = (TaskRole::Standby, "1".to_owned());
    let has_copy = |partition: &&i32| {
        let heir = usize::from(!left[0][&stateful].contains(*partition));
        first[heir][&copy].contains(*partition)
    };
    assert!(first[2][&stateful].iter().any(|partition| has_copy(&partition)), "{first:?} {left:?}");
}

/// Four instances have a task's state on disk, and none is running it.
#[test]
fn member_with_most_state_takes_over() {
    let reported = |offset| TaskOffsets::from([(("1".to_owned(), 0), offset)]);
    let standby = Tasks::from([((TaskRole::Standby, "1".to_owned()), BTreeSet::from([0]))]);
    let active = |all: &[Tasks]| {
        let place = (TaskRole::Active, "1".to_owned());
        all.iter().position(|tasks| tasks.get(&place).is_some_and(|it| it.contains(&0))).unwrap()
    };
    let processes = ["a", "b", "c", "d"];
    let offsets = [reported(7), reported(9), reported(8)];
    assert_eq!(active(&assigned_by(&processes, &[], &offsets, 0)), 1);
    let before = [Tasks::new(), Tasks::new(), standby.clone(), standby];
    assert_eq!(active(&assigned_by(&processes, &before, &offsets, 0)), 2, "a standby task goes first");
}

#[test]
fn a_thousand_members_share_ten_thousand_tasks() {
    let nothing = PartitionEpochs::new();
    let processes: Vec<String> = (0..1_000).map(|at| at.to_string()).collect();
    let workers: Vec<StreamsMember<'_>> =
        processes.iter().map(|process| StreamsMember { process, has: &nothing, progress: None }).collect();
    let all = assign(
        &workers,
        &[SubtopologySpec { id: "0", tasks: 10_000, is_stateful: true }],
        1,
        Warmups::default(),
    );
    assert!(counts(&all).iter().all(|count| *count == 20));
}
