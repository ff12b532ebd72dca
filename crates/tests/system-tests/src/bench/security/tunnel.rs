//! The TLS 1.3 record layer of the minimal client. Records are encrypted and decrypted in place, so that the
//! client costs less than a server.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use super::LIMIT;
use crate::frame;

/// Record content types.
const CHANGE: u8 = 20;
pub const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
const HEAD_BYTES: usize = 5;
const CONTENTS_BYTES: usize = 16 * 1024;

/// A TLS connection after the handshake.
pub struct Tunnel {
    pub wire: Wire,
    pub to_server: Keys,
    pub from_server: Keys,
}

impl Tunnel {
    /// Sends one request with a single write.
    pub fn send(&mut self, request: &[u8]) -> Result<()> {
        for contents in request.chunks(CONTENTS_BYTES) {
            self.to_server.seal(DATA, contents, &mut self.wire)?;
        }
        self.wire.flush()
    }

    /// Appends received data to `frames` until its first frame is complete.
    pub fn receive(&mut self, frames: &mut Vec<u8>) -> Result<()> {
        while frames
            .first_chunk()
            .is_none_or(|length| frames.len() < 4 + u32::from_be_bytes(*length) as usize)
        {
            match self.from_server.open(&mut self.wire)? {
                // Ignore session tickets.
                (HANDSHAKE, _) => {}
                (kind, contents) => {
                    ensure!(kind == DATA, "TLS alert: {contents:?}");
                    frames.extend_from_slice(contents);
                }
            }
        }
        Ok(())
    }
}

/// A socket with read and write buffers.
pub struct Wire {
    socket: TcpStream,
    read: Vec<u8>,
    /// The unconsumed bytes are `read[begin..end]`.
    begin: usize,
    end: usize,
    unsent: Vec<u8>,
}

impl Wire {
    pub fn connect(port: u16, piece_bytes: usize) -> Result<Wire> {
        let socket = frame::connect(port, LIMIT)?;
        Ok(Wire { socket, read: vec![0; piece_bytes], begin: 0, end: 0, unsent: Vec::new() })
    }

    /// Sends an unencrypted record.
    pub fn send_plain(&mut self, kind: u8, contents: &[u8]) -> Result<()> {
        self.unsent.extend_from_slice(&head(kind, contents.len()));
        self.unsent.extend_from_slice(contents);
        self.flush()
    }

    fn flush(&mut self) -> Result<()> {
        self.socket.write_all(&self.unsent)?;
        self.unsent.clear();
        Ok(())
    }

    /// Returns the next record's type and contents, skipping ChangeCipherSpec.
    pub fn record(&mut self) -> Result<(u8, &mut [u8])> {
        loop {
            let head = self.take(HEAD_BYTES).context("no record")?;
            let (kind, length) =
                (self.read[head], u16::from_be_bytes([self.read[head + 3], self.read[head + 4]]));
            let at = self.take(length.into()).context("truncated TLS record")?;
            if kind != CHANGE {
                return Ok((kind, &mut self.read[at..self.begin]));
            }
        }
    }

    /// Consumes the next `count` bytes and returns their position in the read buffer.
    fn take(&mut self, count: usize) -> Result<usize> {
        while self.end - self.begin < count {
            self.read.copy_within(self.begin..self.end, 0);
            (self.begin, self.end) = (0, self.end - self.begin);
            self.read.resize(self.read.len().max(count), 0);
            let read = self.socket.read(&mut self.read[self.end..])?;
            ensure!(read > 0, "the server closed the connection");
            self.end += read;
        }
        self.begin += count;
        Ok(self.begin - count)
    }
}

fn head(kind: u8, length: usize) -> [u8; HEAD_BYTES] {
    [kind, 3, 3, (length >> 8) as u8, length as u8]
}

pub fn failed(_: aws_lc_rs::error::Unspecified) -> anyhow::Error {
    anyhow!("invalid TLS key or record")
}

/// The traffic keys for one direction and stage.
pub struct Keys {
    key: LessSafeKey,
    iv: [u8; 12],
    records: u64,
}

impl Keys {
    pub fn new(key: &[u8], iv: &[u8]) -> Result<Keys> {
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).map_err(failed)?);
        Ok(Keys { key, iv: iv.try_into()?, records: 0 })
    }

    fn nonce(&mut self) -> Nonce {
        let mut nonce = self.iv;
        nonce[4..].iter_mut().zip(self.records.to_be_bytes()).for_each(|(byte, count)| *byte ^= count);
        self.records += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    /// Encrypts a record into the write buffer.
    pub fn seal(&mut self, kind: u8, contents: &[u8], Wire { unsent, .. }: &mut Wire) -> Result<()> {
        let (head, nonce) = (head(DATA, contents.len() + 1 + AES_256_GCM.tag_len()), self.nonce());
        unsent.extend_from_slice(&head);
        let at = unsent.len();
        unsent.extend_from_slice(contents);
        unsent.push(kind);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(head), &mut unsent[at..]);
        unsent.extend_from_slice(tag.map_err(failed)?.as_ref());
        Ok(())
    }

    /// Decrypts the next record and returns its content type and contents.
    pub fn open<'a>(&mut self, wire: &'a mut Wire) -> Result<(u8, &'a [u8])> {
        let ((kind, sealed), nonce) = (wire.record()?, self.nonce());
        let head = Aad::from(head(kind, sealed.len()));
        let opened = self.key.open_in_place(nonce, head, sealed).map_err(failed)?;
        // Zero padding may follow the content type.
        let end = opened.iter().rposition(|byte| *byte != 0).context("TLS record without a content type")?;
        Ok((opened[end], &opened[..end]))
    }
}
