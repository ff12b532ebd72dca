//! A member's identity, peers and limits.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_log::fs::{Disk, RealDisk};
use ottla_raft::HostPort;

use crate::Error;

/// A log batch holds at most 8 MiB, including the framing around a command.
const LARGEST_COMMAND: usize = 8 * 1024 * 1024 - 1024;

/// The configuration of a member. Start with [`Settings::new`] and change fields as needed;
/// [`crate::Node::start`] validates it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The cluster's name. A member rejects peers of other clusters.
    pub cluster: String,
    /// This member's id: unique in the cluster and not negative.
    pub id: i32,
    /// The `host:port` at which peers and clients reach this member. It also binds there, unless
    /// [`Self::listener`] is set.
    pub address: String,
    /// The directory for the log, votes and snapshots. It is created if missing and locked while in use, and
    /// must not contain unrelated files.
    pub directory: PathBuf,
    /// The cluster's initial members, identical on every member; see the method of the same name.
    pub members: Vec<(i32, String)>,
    /// An already bound listener to use instead of binding the address.
    pub listener: Option<TcpListener>,
    /// Mutual TLS (mTLS) for all connections. The default is plaintext without authentication.
    pub tls: Option<Tls>,
    /// The maximum size of a command. The default is 1 MiB; it must be at least 1 KiB below 8 MiB.
    pub max_command_bytes: usize,
    /// The maximum number of commands waiting to be written, replicated or applied. Further ones get
    /// [`Error::Busy`]. The default is 16,384.
    pub max_waiting_commands: usize,
    /// The maximum total size of the waiting commands. The default is 32 MiB.
    pub max_waiting_bytes: usize,
    /// The number of log bytes after which a snapshot is written. The default is 64 MiB.
    pub snapshot_after_bytes: usize,
    /// How long a call keeps looking for a leader before it fails with [`Error::NoLeader`]. The default is 5
    /// s.
    pub retry_timeout: Duration,
    /// The election timeout: how long a leader may be silent before it is replaced. The default is 1 s. A
    /// leader that refuses connections is replaced immediately.
    pub leader_timeout: Duration,
    /// The read lease: members promise their leader to elect no other for this long, and the leader serves
    /// reads without contacting them in the meantime.
    ///
    /// Off (zero) by default, because it lengthens failover by up to this long and requires clock rates
    /// within 10%. It must be at most half of [`Self::leader_timeout`]. Use the same value on every member,
    /// or the leader falls back to contacting them.
    pub read_lease: Duration,
    /// The file system. Tests can substitute a simulated one.
    pub disk: Arc<dyn Disk>,
}

/// The certificates and key for mutual TLS (mTLS), as PEM contents.
#[derive(Clone)]
pub struct Tls {
    /// The certificate chain. A member's certificate must name the host of its address.
    pub certificate: Vec<u8>,
    /// The certificate's private key.
    pub key: Vec<u8>,
    /// The CA certificate that signed the certificates of all members and clients.
    pub authority: Vec<u8>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Settings {
    /// Creates the default settings for a single-member cluster.
    pub fn new(
        cluster: impl Into<String>,
        id: i32,
        address: impl Into<String>,
        directory: impl Into<PathBuf>,
    ) -> Settings {
        Settings {
            cluster: cluster.into(),
            id,
            address: address.into(),
            directory: directory.into(),
            members: Vec::new(),
            listener: None,
            tls: None,
            max_command_bytes: 1024 * 1024,
            max_waiting_commands: 16 * 1024,
            max_waiting_bytes: 32 * 1024 * 1024,
            snapshot_after_bytes: 64 * 1024 * 1024,
            retry_timeout: Duration::from_secs(5),
            leader_timeout: Duration::from_secs(1),
            read_lease: Duration::ZERO,
            disk: Arc::new(RealDisk),
        }
    }

    /// Sets the cluster's initial members. Give every member the same list at every start.
    ///
    /// The first start needs all of them to be up. Afterwards, a member with an empty directory joins the
    /// existing cluster, whether it is in the list or not. That is how to add a member or replace a lost one.
    #[must_use]
    pub fn members<A: Into<String>>(mut self, members: impl IntoIterator<Item = (i32, A)>) -> Settings {
        self.members = members.into_iter().map(|(id, address)| (id, address.into())).collect();
        self
    }

    /// Enables mutual TLS: all connections are encrypted, and peers and clients must present a certificate.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Settings {
        self.tls = Some(tls);
        self
    }

    /// Validates the settings without I/O, and returns the members with parsed addresses.
    pub(crate) fn check(&self) -> Result<Vec<(i32, HostPort)>, Error> {
        let invalid = |reason: String| Err(Error::Settings(reason));
        if self.cluster.is_empty() {
            return invalid("the cluster needs a name".to_owned());
        }
        if self.id < 0 {
            return invalid(format!("the member's id is {}; it must not be negative", self.id));
        }
        if self.max_command_bytes == 0 || self.max_command_bytes > LARGEST_COMMAND {
            return invalid(format!(
                "max_command_bytes is {}; it must be between 1 and {LARGEST_COMMAND}",
                self.max_command_bytes
            ));
        }
        if self.max_waiting_commands == 0 || self.max_waiting_bytes < self.max_command_bytes {
            return invalid(
                "max_waiting_commands and max_waiting_bytes must allow at least one command".to_owned(),
            );
        }
        if self.read_lease > self.leader_timeout / 2 {
            let (lease, timeout) = (self.read_lease, self.leader_timeout);
            return invalid(format!(
                "read_lease is {lease:?}; it must be at most half of leader_timeout, {timeout:?}"
            ));
        }
        let own = host_port(&self.address)?;
        let mut members = Vec::new();
        for (id, address) in &self.members {
            let at = host_port(address)?;
            if members.iter().any(|(other, _)| other == id) {
                return invalid(format!("member {id} is listed twice"));
            }
            if *id == self.id && at != own {
                return invalid(format!("member {id} is listed at {address}, and is at {}", self.address));
            }
            members.push((*id, at));
        }
        if members.is_empty() {
            members.push((self.id, own));
        }
        Ok(members)
    }
}

/// Parses `host:port`. An IPv6 address is in brackets.
pub(crate) fn host_port(address: &str) -> Result<HostPort, Error> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match parts {
        Some((host, port)) if !host.is_empty() && port > 0 => Ok(HostPort::new(host, port)),
        _ => Err(Error::Settings(format!("'{address}' is not an address: write host:port"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_rejected_with_a_reason() {
        let good = || Settings::new("c", 1, "localhost:7001", "d");
        let refused = |settings: Settings, why: &str| {
            let error = settings.check().unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        };
        assert_eq!(good().check().unwrap(), [(1, HostPort::new("localhost", 7001))]);
        refused(Settings::new("", 1, "localhost:7001", "d"), "needs a name");
        refused(Settings::new("c", -1, "localhost:7001", "d"), "negative");
        refused(Settings::new("c", 1, "localhost", "d"), "host:port");
        refused(Settings::new("c", 1, "localhost:0", "d"), "host:port");
        refused(good().members([(1, "localhost:7002")]), "listed at");
        refused(good().members([(2, "a:1"), (2, "b:1")]), "twice");
        refused(Settings { max_command_bytes: 64 << 20, ..good() }, "max_command_bytes");
        refused(Settings { max_waiting_commands: 0, ..good() }, "one command");
        refused(Settings { read_lease: Duration::from_secs(1), ..good() }, "half of leader_timeout");
    }
}
