//! SCRAM (RFC 5802, RFC 7677): keys, credentials, and the client and server state machines. The password is
//! never sent, and the server does not store it.

mod client;
mod message;
mod server;

pub use client::Client;
pub use server::{Server, Step};

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};

/// The default PBKDF2 iteration count.
pub const DEFAULT_ITERATIONS: i32 = 4_096;

/// The hash of a mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i8)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl Hash {
    /// The mechanism's registered name.
    #[must_use]
    pub fn mechanism(self) -> &'static str {
        match self {
            Hash::Sha256 => "SCRAM-SHA-256",
            Hash::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns the mechanism's code in requests and metadata records.
    #[must_use]
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Returns the mechanism with this code.
    #[must_use]
    pub fn of_code(code: i8) -> Option<Hash> {
        [Hash::Sha256, Hash::Sha512].into_iter().find(|hash| hash.code() == code)
    }

    fn digest(self, data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Hash::Sha256 => &digest::SHA256,
            Hash::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, data).as_ref().to_vec()
    }

    fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), data).as_ref().to_vec()
    }

    /// Computes `SaltedPassword` with PBKDF2. As in Kafka, the password is not normalized.
    #[must_use]
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
        let (algorithm, bytes) = match self {
            Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        let mut out = vec![0; bytes];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut out);
        out
    }

    /// Derives the keys that a server stores from a salted password.
    #[must_use]
    pub fn keys(self, salted_password: &[u8]) -> Keys {
        let client_key = self.hmac(salted_password, b"Client Key");
        Keys { stored: self.digest(&client_key), server: self.hmac(salted_password, b"Server Key") }
    }
}

/// The keys that a server stores. They are not enough to recover the password or to compute a client proof.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    /// `StoredKey`: the hash of the client key.
    pub stored: Vec<u8>,
    /// `ServerKey`, which signs the server-final message.
    pub server: Vec<u8>,
}

/// A user's stored SCRAM credential.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// The PBKDF2 salt.
    pub salt: Vec<u8>,
    /// The stored key and the server key.
    pub keys: Keys,
    /// The PBKDF2 iteration count.
    pub iterations: i32,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// The alphabet and length of Kafka's salts.
const BASE_36: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const SALT_BYTES: usize = 25;

/// Builds a salt in Kafka's format from cryptographically random bytes.
#[must_use]
pub fn salt(random: &[u8]) -> Vec<u8> {
    random.iter().take(SALT_BYTES).map(|byte| BASE_36[usize::from(*byte) % BASE_36.len()]).collect()
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

#[cfg(test)]
mod tests;
