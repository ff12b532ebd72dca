//! PEM parsing. Text outside the `BEGIN` and `END` markers is ignored. A block may be on one line, with
//! spaces for line breaks, as in a properties file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// One block: its label and its bytes.
pub(super) struct Block<'a> {
    pub(super) label: &'a str,
    pub(super) bytes: Vec<u8>,
}

/// Parses all blocks. Returns `None` if one is truncated or is not valid base64.
pub(super) fn blocks(mut text: &str) -> Option<Vec<Block<'_>>> {
    const BEGIN: &str = "-----BEGIN ";
    let mut out = Vec::new();
    while let Some(at) = text.find(BEGIN) {
        let (label, rest) = text[at + BEGIN.len()..].split_once("-----")?;
        let (body, rest) = rest.split_once(&format!("-----END {label}-----"))?;
        // Lines such as `Proc-Type: ...` are no base64.
        let lines = body.lines().filter(|line| !line.contains(':'));
        let code: String = lines.flat_map(str::split_whitespace).collect();
        out.push(Block { label, bytes: STANDARD.decode(code).ok()? });
        text = rest;
    }
    Some(out)
}

/// Encodes a certificate as a PEM block.
pub(super) fn certificate(bytes: &[u8]) -> String {
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", STANDARD.encode(bytes))
}
