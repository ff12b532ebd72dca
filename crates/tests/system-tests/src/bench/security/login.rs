//! A SASL client that hashes its password only once, so that the broker is the bottleneck.

use std::collections::HashMap;
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::handshake;
use crate::frame::{self, Bytes};

pub const USER: &str = "bob";
pub const PASSWORD: &str = "bob-secret";
pub const MECHANISM: &str = "SCRAM-SHA-256";
const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;

/// The number of requests per authentication: one SaslHandshake and two SaslAuthenticate.
pub const TURNS: usize = 3;

/// A SCRAM client that caches its salted password for each salt.
#[derive(Default)]
pub struct User {
    hashed: HashMap<String, [u8; digest::SHA256_OUTPUT_LEN]>,
}

impl User {
    /// Returns the request for step `turn`, given the previous response, or `None` once authentication is
    /// complete.
    pub fn next(&mut self, turn: usize, answer: &[u8]) -> Result<Option<Vec<u8>>> {
        let bare = || format!("n={USER},r=4vrh1zkl0mw7c9y2xq5e8bn3t");
        Ok(match turn {
            0 => Some(choosing(MECHANISM)),
            1 => Some(chosen(answer).map(|()| saying(&format!("n,,{}", bare())))?),
            2 => Some(saying(&self.proof(&bare(), &heard(answer)?)?)),
            _ => {
                let end = heard(answer)?;
                ensure!(end.starts_with("v="), "unexpected SCRAM server-final message: {end}");
                None
            }
        })
    }

    /// Authenticates on a new TLS connection.
    pub fn log_in(&mut self, port: u16) -> Result<()> {
        let (mut tunnel, mut frame) = (handshake::connect(port, 8 * 1024)?, Vec::new());
        for turn in 0.. {
            let Some(request) = self.next(turn, frame.get(8..).unwrap_or_default())? else { break };
            tunnel.send(&request)?;
            frame.clear();
            tunnel.receive(&mut frame)?;
        }
        Ok(())
    }

    /// Returns the SCRAM client-final message.
    fn proof(&mut self, bare: &str, challenge: &str) -> Result<String> {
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
        Ok(format!("{last},p={}", BASE64_STANDARD.encode(proof)))
    }
}

fn signed(key: &[u8], data: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data)
}

/// Authenticates with SASL/PLAIN.
pub fn plain(stream: &mut TcpStream, password: &str) -> Result<()> {
    chosen(&frame::ask(stream, &choosing("PLAIN"), 1)?)?;
    heard(&frame::ask(stream, &saying(&format!("\0{USER}\0{password}")), 2)?).map(drop)
}

fn choosing(mechanism: &str) -> Vec<u8> {
    frame::request(SASL_HANDSHAKE, 1, 1, false, Bytes::new().string(mechanism))
}

fn chosen(answer: &[u8]) -> Result<()> {
    ensure!(answer.starts_with(&[0, 0]), "SaslHandshake: {answer:?}");
    Ok(())
}

fn saying(message: &str) -> Vec<u8> {
    frame::request(
        SASL_AUTHENTICATE,
        0,
        2,
        false,
        Bytes::new().i32(message.len() as i32).raw(message.as_bytes()),
    )
}

/// Returns the server's SASL message from a SaslAuthenticate response.
fn heard(answer: &[u8]) -> Result<String> {
    ensure!(answer.starts_with(&[0, 0]), "SaslAuthenticate: {}", String::from_utf8_lossy(answer));
    // The error code is followed by a nullable error message and the length-prefixed SASL bytes.
    let message = answer.get(2..4).context("truncated response")?;
    let length = i16::from_be_bytes([message[0], message[1]]).max(0) as usize;
    let message = answer.get(8 + length..).context("truncated response")?;
    Ok(String::from_utf8_lossy(message).into_owned())
}
