//! Clients join, leave, pause and lose responses at random. No partition ever has two owners, and each
//! eventually has one.

use std::collections::BTreeMap;

use ottla_base::random::Random;
use uuid::Uuid;

use super::*;

/// A client that behaves like Kafka's: it revokes partitions immediately and acknowledges that in its next
/// heartbeat.
#[derive(Debug, Default)]
struct Client {
    id: String,
    epoch: i32,
    owned: BTreeMap<Uuid, BTreeSet<i32>>,
    topics: Vec<&'static str>,
    /// Whether to send a full request, as on joining and after an error.
    sends_all_fields: bool,
}

impl Client {
    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        if self.epoch == 0 {
            return join(&self.id, &self.topics);
        }
        let of_topic = |(topic_id, partitions): (&Uuid, &BTreeSet<i32>)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        };
        let owned = Some(self.owned.iter().map(of_topic).collect());
        match self.sends_all_fields {
            true => ConsumerGroupHeartbeatRequest {
                member_epoch: self.epoch,
                topic_partitions: owned,
                ..join(&self.id, &self.topics)
            },
            false => {
                ConsumerGroupHeartbeatRequest { topic_partitions: owned, ..heartbeat(&self.id, self.epoch) }
            }
        }
    }

    fn take(&mut self, reply: Result<Step, ErrorCode>) {
        match reply {
            Ok(Step { response, .. }) => {
                (self.epoch, self.sends_all_fields) = (response.member_epoch, false);
                if let Some(assignment) = response.assignment {
                    let all = assignment.topic_partitions.into_iter();
                    self.owned = all.map(|it| (it.topic_id, it.partitions.into_iter().collect())).collect();
                }
            }
            // Fenced: it loses its partitions.
            Err(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => {
                (self.epoch, self.sends_all_fields) = (0, true);
                self.owned.clear();
            }
            Err(error) => panic!("{} is told {error}", self.id),
        }
    }
}

fn no_partition_has_two_readers(clients: &[Client]) {
    let mut read = BTreeMap::new();
    for client in clients {
        for (topic, partitions) in &client.owned {
            for partition in partitions {
                let other = read.insert((*topic, *partition), &client.id);
                assert_eq!(other, None, "{} reads {topic}-{partition}, too", client.id);
            }
        }
    }
}

fn run(seed: u64) {
    let mut random = Random::new(seed);
    let mut stage = Stage::new(&[("t", 6), ("u", 3), ("v", 1)]);
    if random.one_in(2) {
        stage.config.assignors.reverse();
    }
    let mut clients: Vec<Client> = Vec::new();
    for step in 0..400 {
        stage.now_ms += random.below(400);
        if step < 300 && random.one_in(12) {
            match random.below(4) {
                0 if !clients.is_empty() => {
                    // It stops consuming before the coordinator finds out.
                    let client = clients.remove(random.index(clients.len()));
                    if random.one_in(2) {
                        let _ = stage.send(&heartbeat(&client.id, -1));
                    } else {
                        let _ = stage
                            .step(|group, cluster, _| group.remove_member(&client.id, cluster).ok_or(()));
                    }
                }
                1 if !clients.is_empty() => {
                    let at = random.index(clients.len());
                    let client = &mut clients[at];
                    (client.topics, client.sends_all_fields) = (vec!["t", "v"], true);
                }
                2 => {
                    *stage.cluster.0.get_mut("u").unwrap() += 1;
                    stage.group.topics_changed(["u"]);
                }
                _ => {
                    let topics = if random.one_in(3) { vec!["u"] } else { vec!["t", "u"] };
                    clients.push(Client { id: format!("m{step}"), topics, ..Client::default() });
                }
            }
        }
        if clients.is_empty() {
            continue;
        }
        let at = random.index(clients.len());
        let reply = stage.send(&clients[at].request());
        if step < 300 && random.one_in(10) && reply.is_ok() {
            // The response is lost, so it retries with a full request.
            clients[at].sends_all_fields = true;
        } else {
            clients[at].take(reply);
        }
        no_partition_has_two_readers(&clients);
    }
    for _ in 0..12 {
        stage.now_ms += 1_000;
        for client in &mut clients {
            let reply = stage.send(&client.request());
            client.take(reply);
        }
    }
    no_partition_has_two_readers(&clients);
    assert_eq!(stage.group.state(), if clients.is_empty() { "Empty" } else { "Stable" }, "seed {seed}");
    for (topic, count) in &stage.cluster.0 {
        if clients.iter().any(|client| client.topics.iter().any(|it| it == topic)) {
            let of_topic = clients.iter().filter_map(|client| client.owned.get(&id_of(topic)));
            assert_eq!(of_topic.map(BTreeSet::len).sum::<usize>(), *count as usize, "seed {seed}: {topic}");
        }
    }
}

#[test]
fn two_clients_never_read_one_partition_and_every_partition_is_read() {
    (0..100).for_each(run);
}
