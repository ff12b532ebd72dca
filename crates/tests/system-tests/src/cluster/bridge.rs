//! Hosts on one bridge, each in a network namespace of its own.

use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::process;

/// Runs `ip` with these arguments.
pub fn ip(words: &[&str]) -> Result<String> {
    process::checked(Command::new("ip").args(words), Duration::from_secs(60))
}

/// A bridge with hosts numbered from 1. Dropping it removes the bridge and the namespaces.
pub struct Bridge {
    name: String,
    /// The first three numbers of all addresses.
    net: String,
    hosts: i32,
}

impl Bridge {
    /// Names and addresses derive from the process id, so a process has one bridge at a time.
    pub fn create(hosts: i32) -> Result<Bridge> {
        let pid = std::process::id() % 10_000;
        let net = format!("10.{}.{}", 200 + pid % 50, pid % 250);
        let bridge = Bridge { name: format!("ob{pid}"), net, hosts };
        let name = &bridge.name;
        ip(&["link", "add", name, "type", "bridge"])?;
        ip(&["addr", "add", &format!("{}/24", bridge.own_address()), "dev", name])?;
        ip(&["link", "set", name, "up"])?;
        for id in 1..=hosts {
            let (space, outside) = (bridge.namespace(id), format!("{name}-{id}"));
            ip(&["netns", "add", &space])?;
            ip(&["link", "add", &outside, "type", "veth", "peer", "name", "eth0", "netns", &space])?;
            ip(&["link", "set", &outside, "master", name])?;
            ip(&["link", "set", &outside, "up"])?;
            ip(&["-n", &space, "addr", "add", &format!("{}/24", bridge.address(id)), "dev", "eth0"])?;
            ip(&["-n", &space, "link", "set", "eth0", "up"])?;
            ip(&["-n", &space, "link", "set", "lo", "up"])?;
        }
        Ok(bridge)
    }

    /// The name of a host's network namespace.
    pub fn namespace(&self, id: i32) -> String {
        format!("{}n{id}", self.name)
    }

    /// A host's IP address.
    pub fn address(&self, id: i32) -> String {
        format!("{}.{id}", self.net)
    }

    /// The address from which this process and its clients reach the hosts.
    pub fn own_address(&self) -> String {
        self.address(254)
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        for id in 1..=self.hosts {
            let _ = ip(&["netns", "del", &self.namespace(id)]);
        }
        let _ = ip(&["link", "del", &self.name]);
    }
}
