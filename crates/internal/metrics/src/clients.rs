//! A network thread's open connections, counted by client. The counts change only when a connection opens, closes or
//! identifies itself.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The most clients that one thread counts apart. Clients choose their names.
const MAX_CLIENTS: usize = 1_000;
const MAX_NAME_CHARS: usize = 200;

/// The attributes by which connections are grouped.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientKey {
    /// The client id of the last request.
    pub client_id: String,
    /// The software name from ApiVersions.
    pub software_name: String,
    /// The software version from ApiVersions.
    pub software_version: String,
    /// The principal, as `Type:name`.
    pub principal: String,
    /// The client's address.
    pub host: IpAddr,
    /// The listener's name.
    pub listener: String,
}

impl ClientKey {
    /// Creates a key, and shortens long names.
    pub fn new(
        client_id: &str,
        (software_name, software_version): (&str, &str),
        principal: &str,
        host: IpAddr,
        listener: &str,
    ) -> ClientKey {
        let short = |text: &str| text.chars().take(MAX_NAME_CHARS).collect();
        ClientKey {
            client_id: short(client_id),
            software_name: short(software_name),
            software_version: short(software_version),
            principal: short(principal),
            host: host.to_canonical(),
            listener: short(listener),
        }
    }
}

/// The number of open connections of each client.
#[derive(Debug, Clone, Default)]
pub struct ClientCounts(pub BTreeMap<Arc<ClientKey>, u64>);

impl ClientCounts {
    /// Counts a connection, unless there are too many clients. Pass the result to [`ClientCounts::remove`].
    pub fn add(&mut self, key: ClientKey) -> Option<Arc<ClientKey>> {
        let key = match self.0.get_key_value(&key) {
            Some((known, _)) => known.clone(),
            None if self.0.len() < MAX_CLIENTS => Arc::new(key),
            None => return None,
        };
        *self.0.entry(key.clone()).or_default() += 1;
        Some(key)
    }

    /// Stops counting a connection.
    pub fn remove(&mut self, key: Option<Arc<ClientKey>>) {
        let Some(key) = key else { return };
        match self.0.get_mut(&key) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.0.remove(&key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_cannot_create_unbounded_entries() {
        let key = |n: usize| {
            let id = format!("{n}{}", "x".repeat(9_999));
            ClientKey::new(&id, ("java", "4"), "User:a", [10, 0, 0, 1].into(), "A")
        };
        let mut counts = ClientCounts::default();
        let keys: Vec<_> = (0..2 * MAX_CLIENTS).chain([0]).map(|n| counts.add(key(n))).collect();
        assert_eq!((counts.0.len(), counts.0[&key(0)]), (MAX_CLIENTS, 2));
        assert_eq!(key(0).client_id.len(), MAX_NAME_CHARS);
        keys.into_iter().for_each(|key| counts.remove(key));
        assert!(counts.0.is_empty());
    }
}
