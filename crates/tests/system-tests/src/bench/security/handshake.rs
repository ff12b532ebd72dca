//! A minimal TLS 1.3 client handshake. OpenSSL's client uses more CPU than a server and would be the
//! bottleneck. This one offers what Java and OpenSSL negotiate (X25519 and AES-256-GCM), never resumes a
//! session and does not verify certificates.

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use aws_lc_rs::digest::{SHA384, SHA384_OUTPUT_LEN, digest};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hmac;
use aws_lc_rs::rand::{SystemRandom, generate};

use super::tunnel::{HANDSHAKE, Keys, Tunnel, Wire, failed};
use crate::batch::take;
use crate::frame::{self, API_VERSIONS, Bytes};

/// Handshake message types.
const HELLO: u8 = 1;
const FINISHED: u8 = 20;
const KEY_SHARE: i16 = 51;
const ZEROS: [u8; SHA384_OUTPUT_LEN] = [0; SHA384_OUTPUT_LEN];

/// Connects, performs a full handshake and waits for one response, which proves that the node accepted the
/// handshake.
pub fn shake(port: u16) -> Result<()> {
    let mut tunnel = connect(port, 8 * 1024)?;
    tunnel.send(&frame::request(API_VERSIONS, 0, 1, false, Bytes::new()))?;
    tunnel.receive(&mut Vec::new())
}

/// Opens a connection that reads up to `piece_bytes` at a time. The Finished message is sent with the first
/// request.
pub fn connect(port: u16, piece_bytes: usize) -> Result<Tunnel> {
    let random = SystemRandom::new();
    let own = EphemeralPrivateKey::generate(&X25519, &random).map_err(failed)?;
    let chance = generate(&random).map_err(failed)?.expose();
    let mut transcript = hello(chance, own.compute_public_key().map_err(failed)?.as_ref());
    let mut wire = Wire::connect(port, piece_bytes)?;
    wire.send_plain(HANDSHAKE, &transcript)?;
    let (kind, answer) = wire.record()?;
    ensure!(kind == HANDSHAKE, "expected a ServerHello: {answer:?}");
    transcript.extend_from_slice(answer);
    let early = signed(&ZEROS, &ZEROS);
    let theirs = UnparsedPublicKey::new(&X25519, key_share(answer)?);
    let secret =
        agree_ephemeral(own, theirs, Unspecified, |shared| Ok(next(&early, shared))).map_err(failed)?;
    let (client, server) =
        (derived(&secret, "c hs traffic", &transcript), derived(&secret, "s hs traffic", &transcript));
    let mut from_server = keys(&server)?;
    while !is_finished(&transcript) {
        transcript.extend_from_slice(from_server.open(&mut wire)?.1);
    }
    let proof =
        signed(&expanded(&client, "finished", &[], ZEROS.len()), digest(&SHA384, &transcript).as_ref());
    keys(&client)?.seal(HANDSHAKE, &message(FINISHED, &proof), &mut wire)?;
    let secret = next(&secret, &ZEROS);
    let keys = |label| keys(&derived(&secret, label, &transcript));
    Ok(Tunnel { wire, to_server: keys("c ap traffic")?, from_server: keys("s ap traffic")? })
}

fn hello(chance: [u8; 32], key: &[u8]) -> Vec<u8> {
    let share = [&[0, 36, 0, 29, 0, 32], key].concat();
    // supported_versions, supported_groups, signature_algorithms (ECDSA, RSA-PSS, RSA for certificates),
    // psk_key_exchange_modes (allows session tickets) and key_share.
    let extensions: [(i16, &[u8]); 5] = [
        (43, &[2, 3, 4]),
        (10, &[0, 2, 0, 29]),
        (13, &[0, 6, 4, 3, 8, 4, 4, 1]),
        (45, &[1, 1]),
        (KEY_SHARE, &share),
    ];
    let all =
        extensions.iter().fold(Bytes::new(), |all, (kind, it)| all.i16(*kind).i16(it.len() as i16).raw(it)).0;
    // No session id, one cipher suite, no compression.
    let body = Bytes::new().raw(&[3, 3]).raw(&chance).raw(&[0, 0, 2, 0x13, 0x02, 1, 0]);
    message(HELLO, &body.i16(all.len() as i16).raw(&all).0)
}

fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind], &(body.len() as u32).to_be_bytes()[1..], body].concat()
}

/// Returns the server's public key from its ServerHello.
fn key_share(mut hello: &[u8]) -> Result<&[u8]> {
    let number = |rest: &mut &[u8]| take(rest, 2).map(|two| i16::from_be_bytes([two[0], two[1]]));
    // Skip type and length, version, random, empty session id, cipher suite, compression and the extensions'
    // length.
    take(&mut hello, 4 + 2 + 32 + 1 + 2 + 1 + 2)?;
    loop {
        let (kind, length) = (number(&mut hello)?, number(&mut hello)?);
        let extension = take(&mut hello, length.into())?;
        if kind == KEY_SHARE {
            return extension.get(4..).context("the server did not select X25519");
        }
    }
}

/// Returns whether `messages` contains the server's complete Finished message.
fn is_finished(mut messages: &[u8]) -> bool {
    while let Some(([kind, a, b, c], rest)) = messages.split_first_chunk::<4>()
        && let Some(rest) = rest.get(u32::from_be_bytes([0, *a, *b, *c]) as usize..)
    {
        if *kind == FINISHED {
            return true;
        }
        messages = rest;
    }
    false
}

fn signed(key: &[u8], data: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA384, key), data).as_ref().to_vec()
}

/// Computes `HKDF-Expand-Label` of RFC 8446, for outputs no longer than one hash.
fn expanded(secret: &[u8], label: &str, context: &[u8], length: usize) -> Vec<u8> {
    let info = Bytes::new().i16(length as i16).i8(6 + label.len() as i8).raw(b"tls13 ").raw(label.as_bytes());
    let mut bytes = signed(secret, &info.i8(context.len() as i8).raw(context).i8(1).0);
    bytes.truncate(length);
    bytes
}

/// Computes `Derive-Secret` of RFC 8446.
fn derived(secret: &[u8], label: &str, messages: &[u8]) -> Vec<u8> {
    expanded(secret, label, digest(&SHA384, messages).as_ref(), ZEROS.len())
}

/// Derives the secret for the next stage of the key schedule.
fn next(secret: &[u8], input: &[u8]) -> Vec<u8> {
    signed(&derived(secret, "derived", &[]), input)
}

/// Derives the traffic keys for one direction and stage.
fn keys(secret: &[u8]) -> Result<Keys> {
    Keys::new(&expanded(secret, "key", &[], 32), &expanded(secret, "iv", &[], 12))
}
