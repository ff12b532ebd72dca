//! Thread counts and memory budgets, from the configuration or else from the process's limits.

use std::sync::LazyLock;

use ottla_config::NodeConfig;

/// The memory to assume if the system reports none.
const UNKNOWN_MEMORY: u64 = 1 << 30;

/// Returns the number of cores that this process may use, given its CPU affinity and its cgroup's CPU quota.
pub(crate) fn cores() -> usize {
    static CORES: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *CORES
}

/// Returns the memory that this process may use: the machine's, or its cgroup's limit if that is lower.
pub(crate) fn memory_bytes() -> usize {
    static BYTES: LazyLock<u64> = LazyLock::new(|| {
        let memory = ottla_platform::memory();
        memory.total.into_iter().chain(memory.limit).min().unwrap_or(UNKNOWN_MEMORY)
    });
    usize::try_from(*BYTES).unwrap_or(usize::MAX)
}

/// Returns `num.network.threads`, or one thread per core if it is not set.
pub(crate) fn network_threads(config: &NodeConfig) -> usize {
    // A program that embeds a node can also set the field itself.
    let is_overridden = config.sockets.network_threads != config.settings().int("num.network.threads");
    match is_overridden || config.settings().is_set("num.network.threads") {
        true => config.sockets.network_threads.max(1) as usize,
        false => cores(),
    }
}

/// Returns `num.io.threads`. If it is not set, there is one per core, but no fewer than Kafka's default.
pub(crate) fn io_threads(config: &NodeConfig) -> usize {
    let configured = config.settings().int("num.io.threads").max(1) as usize;
    if config.settings().is_set("num.io.threads") { configured } else { configured.max(cores()) }
}

/// Returns `queued.max.request.bytes`, or a quarter of the memory if it is not set.
pub(crate) fn request_bytes(config: &NodeConfig) -> usize {
    let configured = usize::try_from(config.settings().long("queued.max.request.bytes")).ok();
    configured.filter(|bytes| *bytes > 0).unwrap_or_else(|| memory_bytes() / 4)
}

/// Returns the memory for responses that wait for their clients.
pub(crate) fn response_bytes() -> usize {
    memory_bytes() / 8
}

/// Returns the memory for records that wait for slow disks, in all log directories together.
pub(crate) fn queued_write_bytes() -> usize {
    memory_bytes() / 8
}

/// Returns the memory for copies of the logs' last bytes, in all log directories together.
pub(crate) fn tail_cache_bytes() -> usize {
    (memory_bytes() / 256).min(64 << 20)
}

/// Returns the unsent bytes that the kernel may queue for a new connection when `open` are open already.
pub(crate) fn unsent_bytes(open: usize) -> usize {
    (memory_bytes() / 32 / (open + 1)).clamp(16 << 10, 4 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(more: &str) -> NodeConfig {
        let file = format!(
            "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/data\n{more}"
        );
        NodeConfig::load("test", file.as_bytes(), &[]).expect("a valid file").config
    }

    #[test]
    fn thread_counts_and_memory_follow_the_machine_unless_they_are_set() {
        let of = |config: NodeConfig| (network_threads(&config), io_threads(&config), request_bytes(&config));
        assert_eq!(of(config("")), (cores(), cores().max(8), memory_bytes() / 4));
        let set = config("num.network.threads=300\nnum.io.threads=1\nqueued.max.request.bytes=200000000\n");
        assert_eq!(of(set), (300, 1, 200_000_000));
    }
}
