//! The SCRAM credentials of a cluster, as a backup or a mirror copies them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::report::Report;

/// Precedes the stored key and the server key if they take the place of the salted password in AlterUserScramCredentials.
const KEYS_PREFIX: &[u8] = b"ottla.stored.keys:";

/// One credential, as the metadata log has it. It does not suffice to log in, but permits guessing the password offline.
// Exhaustive: these are the fields of Kafka's record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ScramUser {
    /// The user name.
    pub name: String,
    /// 1 for SCRAM-SHA-256, and 2 for SCRAM-SHA-512.
    pub mechanism: i8,
    /// The rounds of the password hash.
    pub iterations: i32,
    /// Its salt.
    pub salt: Vec<u8>,
    /// The hash of the client key.
    pub stored_key: Vec<u8>,
    /// The server key.
    pub server_key: Vec<u8>,
}

impl ScramUser {
    /// Returns what an Ottla controller accepts in place of the salted password.
    pub fn encode_keys(&self) -> Vec<u8> {
        [KEYS_PREFIX, &self.stored_key, &self.server_key].concat()
    }

    /// Returns the stored key and the server key, if `bytes` come from [`ScramUser::encode_keys`]. A salted password has only
    /// `hash_bytes` bytes.
    pub fn decode_keys(bytes: &[u8], hash_bytes: usize) -> Option<(&[u8], &[u8])> {
        bytes
            .strip_prefix(KEYS_PREFIX)
            .filter(|keys| keys.len() == 2 * hash_bytes)
            .map(|keys| keys.split_at(hash_bytes))
    }
}

impl fmt::Debug for ScramUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramUser")
            .field("name", &self.name)
            .field("mechanism", &self.mechanism)
            .finish_non_exhaustive()
    }
}

/// All credentials, or `None` if the client lacks ALTER on the cluster.
impl Report for Option<Vec<ScramUser>> {
    const KEY: &'static str = "ottla.report.scram";
}
