//! Clients join, leave, pause and lose responses at random. No task has two active owners or two owners in
//! one process, and every task eventually has its active and standby owners.

use ottla_base::random::Random;
use ottla_protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::*;

/// A client that behaves like Kafka Streams: it revokes tasks immediately and acknowledges that in its next
/// heartbeat.
#[derive(Debug, Default)]
struct Client {
    id: String,
    process: String,
    epoch: i32,
    tasks: BTreeMap<(TaskRole, String), BTreeSet<i32>>,
    /// Its warm-up progress, if it reports task offsets.
    offset: Option<i64>,
}

impl Client {
    fn in_role(&self, role: TaskRole) -> Option<Vec<TaskIds>> {
        let of_role = self.tasks.iter().filter(|((of, _), _)| *of == role);
        let ids = of_role.map(|((_, part), partitions)| TaskIds {
            subtopology_id: part.clone(),
            partitions: partitions.iter().copied().collect(),
        });
        Some(ids.collect())
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest {
        let request = if self.epoch == 0 { join(&self.id) } else { heartbeat(&self.id, self.epoch) };
        let warming = self.tasks.get(&(TaskRole::Warmup, "1".to_owned()));
        let at = |offset| {
            let of =
                |partition: &i32| TaskOffset { subtopology_id: "1".into(), partition: *partition, offset };
            warming.into_iter().flatten().map(of).collect()
        };
        StreamsGroupHeartbeatRequest {
            task_offsets: self.offset.map(at),
            task_end_offsets: self.offset.map(|_| at(30_000)),
            process_id: Some(self.process.clone()),
            active_tasks: self.in_role(TaskRole::Active),
            standby_tasks: self.in_role(TaskRole::Standby),
            warmup_tasks: self.in_role(TaskRole::Warmup),
            ..request
        }
    }

    fn take(&mut self, heartbeat_response: Result<Step, ErrorCode>) {
        match heartbeat_response {
            Ok(Step { response, .. }) => {
                self.epoch = response.member_epoch;
                let is_warming = self.tasks.keys().any(|(role, _)| *role == TaskRole::Warmup);
                self.offset = self.offset.map(|offset| if is_warming { offset + 7_000 } else { 0 });
                let (Some(active), Some(standby)) = (response.active_tasks, response.standby_tasks) else {
                    return;
                };
                let all = active.into_iter().map(|it| (TaskRole::Active, it));
                let all = all.chain(standby.into_iter().map(|it| (TaskRole::Standby, it)));
                let warmups = response.warmup_tasks.into_iter().flatten();
                let all = all.chain(warmups.map(|it| (TaskRole::Warmup, it)));
                let of = |(role, it): (TaskRole, TaskIdsGiven)| {
                    ((role, it.subtopology_id), it.partitions.into_iter().collect())
                };
                self.tasks = all.map(of).collect();
            }
            // Fenced: it has closed its tasks.
            Err(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => {
                self.epoch = 0;
                self.tasks.clear();
            }
            Err(error) => panic!("{} is told {error}", self.id),
        }
    }
}

fn no_task_is_in_two_hands(clients: &[Client]) {
    let (mut active, mut in_process) = (BTreeMap::new(), BTreeMap::new());
    for client in clients {
        for ((role, part), partitions) in &client.tasks {
            for partition in partitions {
                let task = (part, *partition);
                if *role == TaskRole::Active {
                    assert_eq!(active.insert(task, &client.id), None, "{} has {task:?}, too", client.id);
                }
                let other = in_process.insert((&client.process, task), &client.id);
                assert_eq!(other, None, "{} has {task:?} of its process, too", client.id);
            }
        }
    }
}

fn run(seed: u64) {
    let mut random = Random::new(seed);
    let mut stage = Stage::new();
    let copies = random.index(3);
    stage.config.num_standby_replicas = i32::try_from(copies).unwrap();
    let mut clients: Vec<Client> = Vec::new();
    for step in 0..300 {
        stage.now_ms += random.below(400);
        if step < 200 && random.one_in(12) {
            if !clients.is_empty() && random.one_in(2) {
                // It stops before the coordinator finds out.
                let client = clients.remove(random.index(clients.len()));
                let _ = stage.send(&heartbeat(&client.id, -1));
            } else {
                let process = format!("p{}", random.below(4));
                let offset = (!random.one_in(4)).then_some(0);
                clients.push(Client { id: format!("m{step}"), process, offset, ..Client::default() });
            }
        }
        if clients.is_empty() {
            continue;
        }
        let at = random.index(clients.len());
        let heartbeat_response = stage.send(&clients[at].request());
        if let Ok(step) = &heartbeat_response {
            stage.create(step);
        }
        // Some responses are lost.
        if step >= 200 || !random.one_in(10) {
            clients[at].take(heartbeat_response);
        }
        no_task_is_in_two_hands(&clients);
    }
    for _ in 0..30 {
        stage.now_ms += 1_000;
        for client in &mut clients {
            let heartbeat_response = stage.send(&client.request());
            client.take(heartbeat_response);
        }
    }
    no_task_is_in_two_hands(&clients);
    assert_eq!(stage.group.state(), if clients.is_empty() { "Empty" } else { "Stable" }, "seed {seed}");
    if clients.is_empty() {
        return;
    }
    let processes: BTreeSet<&String> = clients.iter().map(|client| &client.process).collect();
    let count = |role, part: &str| -> usize {
        let place = (role, part.to_owned());
        clients.iter().filter_map(|client| client.tasks.get(&place)).map(BTreeSet::len).sum()
    };
    let all = [count(TaskRole::Active, "0"), count(TaskRole::Active, "1"), count(TaskRole::Standby, "1")];
    assert_eq!(all, [3, 3, 3 * copies.min(processes.len() - 1)], "seed {seed}");
    assert_eq!(count(TaskRole::Warmup, "1"), 0, "seed {seed}");
    assert_eq!(count(TaskRole::Standby, "0"), 0, "it has no state");
}

#[test]
fn every_task_has_one_active_owner_and_its_standbys() {
    (0..60).for_each(run);
}
