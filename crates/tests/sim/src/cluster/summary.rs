//! The description of a cluster in a failure message.

use super::world::World;

impl World {
    /// Describes the cluster's state, for failure messages.
    pub fn summary(&self) -> String {
        let mut out = String::new();
        for node in &self.nodes {
            let Some(process) = &node.process else {
                out += &format!("\n  {}: down", node.id());
                continue;
            };
            let raft = process.replica.node();
            out += &format!(
                "\n  {}: {} in {}, committed {:?}, active {}, {:?}",
                node.id(),
                raft.role().name(),
                raft.epoch(),
                raft.high_watermark(),
                process.is_active(),
                process.lifecycle
            );
            for (key, partition) in &process.partitions {
                let role = match (partition.replica.leader(), partition.replica.follower()) {
                    (Some(leader), _) => {
                        format!("leads, {:?}, pending {:?}", leader.isr(), leader.in_flight())
                    }
                    (_, Some(follower)) => format!("follows {} {:?}", follower.leader(), follower.state()),
                    _ => "idle".to_owned(),
                };
                out += &format!(
                    "\n     -{}: epoch {} {role}, start {}, local start {}, end {}, committed {}, asking {:?}",
                    key.1,
                    partition.replica.leader_epoch(),
                    partition.log().log_start(),
                    partition.log().local_log_start(),
                    partition.log().log_end(),
                    partition.log().high_watermark(),
                    partition.in_flight
                );
                if partition.replica.is_damaged() {
                    out += &format!(", holes {:?}", partition.log().holes().collect::<Vec<_>>());
                }
            }
        }
        for (index, member) in self.members.iter().enumerate() {
            out += &format!("\n  member {index}: {member:?}");
        }
        for (index, worker) in self.workers.iter().enumerate() {
            out += &format!("\n  worker {index}: {worker:?}");
        }
        self.consumers.iter().for_each(|consumer| out += &format!("\n  {consumer:?}"));
        self.sharers.iter().for_each(|sharer| out += &format!("\n  {sharer:?}"));
        out + &self.rules.summary()
    }
}
