//! Who a member is, who the others are, and its limits.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_log::fs::{Disk, RealDisk};
use ottla_raft::HostPort;

use crate::Error;

/// A batch of the log holds at most 8 MiB; this is left for what surrounds a command.
const LARGEST_COMMAND: usize = 8 * 1024 * 1024 - 1024;

/// What a member is started with: [`Settings::new`], and whatever else is to be different.
#[derive(Debug)]
#[non_exhaustive]
pub struct Settings {
    /// Name of the cluster. A member talks to no other.
    pub cluster: String,
    /// Number of this member; no two have the same.
    pub id: i32,
    /// `host:port` where the others and clients reach it, and where it listens unless [`Self::listener`] is there.
    pub address: String,
    /// Where its log, votes and snapshots are. Made if it is not there, refused if it holds other files; of no use to two members at once.
    pub directory: PathBuf,
    /// The members that the cluster begins with, the same on each of them; see the method of this name.
    pub members: Vec<(i32, String)>,
    /// Listens already.
    pub listener: Option<TcpListener>,
    /// Encrypts, and lets nobody in without a certificate.
    pub tls: Option<Tls>,
    /// A command is at most this large: 1 MiB, and never more than 8.
    pub max_command_bytes: usize,
    /// So many commands wait at most, for the disk, for other members or to be applied; then it is [`Error::Busy`].
    pub max_waiting_commands: usize,
    /// The bytes of those commands.
    pub max_waiting_bytes: usize,
    /// A snapshot is made after so many bytes of commands: 64 MiB.
    pub snapshot_after_bytes: usize,
    /// How long a call looks for a leader: 5 s.
    pub patience: Duration,
    /// A leader that was not heard of for so long is replaced: 1 s. One whose process is gone is replaced at once.
    pub leader_timeout: Duration,
    /// Members promise their leader to elect nobody else for so long, and meanwhile it answers reads without asking them. Off at
    /// first: a lost leader is then missed for that much longer, and clocks must count time alike to a tenth. At most half of
    /// [`Self::leader_timeout`]; the same on every member, or the leader has to ask again.
    pub read_lease: Duration,
    /// The file system.
    pub disk: Arc<dyn Disk>,
}

/// The files of mutual TLS, as PEM.
#[derive(Clone)]
pub struct Tls {
    /// This member's certificate, with those between it and the authority. It must name the host of its address.
    pub certificate: Vec<u8>,
    /// Its private key.
    pub key: Vec<u8>,
    /// The authority that signed the certificates of all members and clients.
    pub authority: Vec<u8>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Settings {
    /// A member on its own, with the defaults.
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
            patience: Duration::from_secs(5),
            leader_timeout: Duration::from_secs(1),
            read_lease: Duration::ZERO,
            disk: Arc::new(RealDisk),
        }
    }

    /// The members that the cluster begins with. Each of them is given the same list, at every start.
    ///
    /// The first start needs all of them once. After that a member that is in the list or not, and whose directory is
    /// empty, joins the cluster that is there: that is how one is added, and how a lost one is replaced.
    #[must_use]
    pub fn members<A: Into<String>>(mut self, members: impl IntoIterator<Item = (i32, A)>) -> Settings {
        self.members = members.into_iter().map(|(id, address)| (id, address.into())).collect();
        self
    }

    /// Encrypts the way to other members and to clients, and asks all of them for a certificate.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Settings {
        self.tls = Some(tls);
        self
    }

    /// Checks everything that can be checked without a disk or a network; the members with their addresses taken apart.
    pub(crate) fn check(&self) -> Result<Vec<(i32, HostPort)>, Error> {
        let refuse = |what: String| Err(Error::Settings(what));
        if self.cluster.is_empty() {
            return refuse("the cluster needs a name".to_owned());
        }
        if self.id < 0 {
            return refuse(format!("the member's id is {}; it must not be negative", self.id));
        }
        if self.max_command_bytes == 0 || self.max_command_bytes > LARGEST_COMMAND {
            return refuse(format!(
                "max_command_bytes is {}; it must be between 1 and {LARGEST_COMMAND}",
                self.max_command_bytes
            ));
        }
        if self.max_waiting_commands == 0 || self.max_waiting_bytes < self.max_command_bytes {
            return refuse("max_waiting_commands and max_waiting_bytes must let one command in".to_owned());
        }
        if self.read_lease > self.leader_timeout / 2 {
            let (lease, timeout) = (self.read_lease, self.leader_timeout);
            return refuse(format!(
                "read_lease is {lease:?}; it must be at most half of leader_timeout, {timeout:?}"
            ));
        }
        let own = host_port(&self.address)?;
        let mut members = Vec::new();
        for (id, address) in &self.members {
            let at = host_port(address)?;
            if members.iter().any(|(other, _)| other == id) {
                return refuse(format!("member {id} is listed twice"));
            }
            if *id == self.id && at != own {
                return refuse(format!("member {id} is listed at {address}, and is at {}", self.address));
            }
            members.push((*id, at));
        }
        if members.is_empty() {
            members.push((self.id, own));
        }
        Ok(members)
    }
}

/// `host:port`; an IPv6 address is in brackets.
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
    fn what_cannot_work_is_refused_with_its_reason() {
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
