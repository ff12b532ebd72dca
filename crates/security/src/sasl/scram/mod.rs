//! SCRAM (RFC 5802, RFC 7677): keys, credentials, and the two sides of the conversation. Neither side sends a password,
//! and a server does not keep one.

mod client;
mod message;
mod server;

pub use client::Client;
pub use server::{Server, Step};

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};

/// Rounds of the password hash where nobody says how many.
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

    /// The number of the mechanism in requests and records.
    #[must_use]
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The mechanism of that number.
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

    /// The password after so many rounds. Its bytes are taken as they are, as Kafka does.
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

    /// What a server keeps of a salted password.
    #[must_use]
    pub fn keys(self, salted_password: &[u8]) -> Keys {
        let client_key = self.hmac(salted_password, b"Client Key");
        Keys { stored: self.digest(&client_key), server: self.hmac(salted_password, b"Server Key") }
    }
}

/// What a server keeps of a salted password: neither the password nor a proof of it can be made from this.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    /// Hash of the client's key.
    pub stored: Vec<u8>,
    /// The server's own key.
    pub server: Vec<u8>,
}

/// What verifies a user.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// Salt of the password hash.
    pub salt: Vec<u8>,
    /// The keys.
    pub keys: Keys,
    /// Rounds of the password hash.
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

/// Letters and digits of the salts that Kafka makes, and how many of them.
const BASE_36: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const SALT_BYTES: usize = 25;

/// A salt like those that Kafka makes, from bytes that nobody can guess.
#[must_use]
pub fn salt(random: &[u8]) -> Vec<u8> {
    random.iter().take(SALT_BYTES).map(|byte| BASE_36[usize::from(*byte) % BASE_36.len()]).collect()
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

#[cfg(test)]
mod tests;
