//! Port assignment for the nodes.

use ottla_local_cluster::{HeldPorts, Topology};

use super::Layout;

/// The ports of all nodes: one client port for each broker, then one port for each controller.
pub(super) struct Ports {
    pub(super) numbers: Vec<u16>,
    /// The reservation of the ports, with `--port 0`.
    held: Option<HeldPorts>,
}

impl Ports {
    /// Assigns consecutive ports starting at `first`, or reserves free ports if `first` is 0.
    pub(super) fn of(first: u16, layout: Layout) -> Result<Ports, String> {
        if first == 0 {
            let held = HeldPorts::take(layout.ports().into()).map_err(|error| format!("{error:#}"))?;
            return Ok(Ports { numbers: held.numbers().to_vec(), held: Some(held) });
        }
        let last = first.checked_add(layout.ports() - 1);
        let last = last.ok_or_else(|| {
            format!("--port is too high: a cluster of {} needs {} ports", layout.describe(), layout.ports())
        })?;
        Ok(Ports { numbers: (first..=last).collect(), held: None })
    }

    /// Returns the property that also puts the operations listener on a free port, or `None` if the ports are
    /// fixed.
    pub(super) fn ops_listener(&self) -> Option<(&'static str, &'static str)> {
        self.held.as_ref().map(|_| ("ottla.ops.listener", "localhost:0"))
    }

    /// Adds the property of the operations listener to `topology`, if one is needed.
    pub(super) fn apply_to(&self, topology: Topology) -> Topology {
        self.ops_listener().into_iter().fold(topology, |topology, (key, value)| topology.with(key, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_ports_are_free_and_others_in_a_row() {
        let layout = Layout { nodes: 3, controllers: None };
        let any = Ports::of(0, layout).expect("ports");
        assert_eq!(any.numbers.len(), 6);
        for port in &any.numbers {
            std::net::TcpListener::bind(("127.0.0.1", *port)).expect("a server may have it");
        }
        assert_eq!(Ports::of(9092, layout).expect("ports").numbers, [9092, 9093, 9094, 9095, 9096, 9097]);
        assert!(Ports::of(65_531, layout).is_err_and(|why| why.contains("6 ports")));
    }
}
