//! Logins by a client that has hashed its password once, so that the node is what is measured.

use std::collections::HashMap;
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ring::{digest, hmac, pbkdf2};

use super::LIMIT;
use crate::frame::{self, Bytes};

pub const USER: &str = "bob";
pub const PASSWORD: &str = "bob-secret";
pub const MECHANISM: &str = "SCRAM-SHA-256";
const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;

/// A client that keeps the hash of its password, by the server's salt.
#[derive(Default)]
pub struct User {
    hashed: HashMap<String, [u8; digest::SHA256_OUTPUT_LEN]>,
    done: u32,
}

impl User {
    /// On a new connection.
    pub fn log_in(&mut self, port: u16) -> Result<()> {
        self.done += 1;
        let mut stream = frame::connect(port, LIMIT)?;
        choose(&mut stream, MECHANISM)?;
        let bare = format!("n={USER},r=nonce{}", self.done);
        let challenge = said(&mut stream, &format!("n,,{bare}"))?;
        let part = |name: &str| {
            let found = challenge.split(',').find_map(|part| part.strip_prefix(name));
            found.with_context(|| format!("no {name} in {challenge}"))
        };
        let (nonce, salt, rounds) = (part("r=")?, part("s=")?, part("i=")?.parse()?);
        let salted = match self.hashed.get(salt) {
            Some(salted) => *salted,
            None => {
                let mut salted = [0; digest::SHA256_OUTPUT_LEN];
                let bytes = BASE64_STANDARD.decode(salt)?;
                pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, &bytes, PASSWORD.as_bytes(), &mut salted);
                self.hashed.insert(salt.to_owned(), salted);
                salted
            }
        };
        let client_key = signed(&salted, b"Client Key");
        let stored_key = digest::digest(&digest::SHA256, client_key.as_ref());
        let last = format!("c=biws,r={nonce}");
        let signature = signed(stored_key.as_ref(), format!("{bare},{challenge},{last}").as_bytes());
        let proof: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let end = said(&mut stream, &format!("{last},p={}", BASE64_STANDARD.encode(proof)))?;
        ensure!(end.starts_with("v="), "the server says {end}");
        Ok(())
    }
}

fn signed(key: &[u8], data: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data)
}

/// SaslHandshake.
pub fn choose(stream: &mut TcpStream, mechanism: &str) -> Result<()> {
    let hello = frame::request(SASL_HANDSHAKE, 1, 1, false, Bytes::new().string(mechanism));
    let answer = frame::ask(stream, &hello, 1)?;
    ensure!(answer.starts_with(&[0, 0]), "SaslHandshake: {answer:?}");
    Ok(())
}

/// SaslAuthenticate: what the server answers to `message`.
pub fn said(stream: &mut TcpStream, message: &str) -> Result<String> {
    let body = Bytes::new().i32(message.len() as i32).raw(message.as_bytes());
    let answer = frame::ask(stream, &frame::request(SASL_AUTHENTICATE, 0, 2, false, body), 2)?;
    ensure!(answer.starts_with(&[0, 0]), "SaslAuthenticate: {}", String::from_utf8_lossy(&answer));
    // Behind the error code a message, which may be null or empty, and bytes behind their length.
    let message = answer.get(2..4).context("an answer that breaks off")?;
    let length = i16::from_be_bytes([message[0], message[1]]).max(0) as usize;
    let said = answer.get(8 + length..).context("an answer that breaks off")?;
    Ok(String::from_utf8_lossy(said).into_owned())
}
