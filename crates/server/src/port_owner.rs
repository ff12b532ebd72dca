//! The error message for a port that is already in use.

use ottla_platform::{PortOwner, PortUsage};

/// Returns two lines: why `port` cannot be bound, and what to do next. `alternative` explains how to choose another port.
pub(crate) fn explain(port: u16, alternative: &str) -> String {
    describe(&ottla_platform::port_usage(port), port, alternative)
}

fn describe(usage: &PortUsage, port: u16, alternative: &str) -> String {
    let advice = "avoid the range of ephemeral ports (sysctl net.ipv4.ip_local_port_range)";
    let name = |owner: &PortOwner| format!("process {} ({})", owner.pid, owner.name);
    let (cause, next) = match usage {
        PortUsage::Listener(owner) => {
            let owner = owner
                .as_ref()
                .map_or("a process that is exiting or belongs to another user".to_owned(), name);
            (format!("is taken by {owner}"), format!("stop it, or {alternative}"))
        }
        PortUsage::Outgoing(owner) => {
            let owner = owner.as_ref().map(|owner| format!(" of {}", name(owner))).unwrap_or_default();
            (format!("is in use by an outgoing connection{owner}"), format!("{alternative}: {advice}"))
        }
        PortUsage::TimeWait => (
            "is held by the kernel for a closed connection (TIME-WAIT)".to_owned(),
            format!("start again in a minute, or {alternative}: {advice}"),
        ),
        _ => ("is taken; the system does not report by which program".to_owned(), alternative.to_owned()),
    };
    format!("port {port} {cause}\n    next: {next}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_time_wait_is_not_blamed_on_a_process() {
        let message = describe(&PortUsage::TimeWait, 9092, "choose another port in FILE");
        assert!(message.contains("TIME-WAIT") && !message.contains("process"), "{message}");
    }
}
