//! Files that hold something other than a store, in PEM or DER: CRLs, and a private key without a certificate.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::file::{bytes, decrypted};
use super::{StoreError, pem};
use crate::der::{Der, tag};

const BROKEN_PEM: &str = "a PEM block is truncated or is not valid base64";

/// Returns the sequences that make up `bytes`, or `None` if it is not DER.
fn sequences(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut rest = Der(bytes);
    let all = std::iter::from_fn(|| rest.optional(tag::SEQUENCE)).map(|it| it.whole.to_vec()).collect();
    rest.is_empty().then_some(all)
}

/// Reads the CRLs of a file, which the setting `key` names. There is at least one.
pub(crate) fn read_crls(key: &'static str, path: &str) -> Result<Vec<Vec<u8>>, StoreError> {
    let fault = |why: &str| StoreError { key, why: format!("{path}: {why}") };
    let bytes = bytes(key, path)?;
    let lists = match sequences(&bytes) {
        Some(lists) => lists,
        None => {
            let text = String::from_utf8_lossy(&bytes);
            let blocks = pem::blocks(&text).ok_or_else(|| fault(BROKEN_PEM))?;
            blocks.into_iter().filter(|block| block.label == "X509 CRL").map(|block| block.bytes).collect()
        }
    };
    if lists.is_empty() { Err(fault("it has no complete CRL in PEM or DER")) } else { Ok(lists) }
}

/// Reads a PKCS#8 private key in PEM, DER or plain base64. `keys` are the settings of the path and of the password.
pub(crate) fn read_private_key(
    keys: [&'static str; 2],
    path: &str,
    password: Option<&str>,
) -> Result<Vec<u8>, StoreError> {
    let fault = |key, why: &str| StoreError { key, why: format!("{path}: {why}") };
    let bytes = bytes(keys[0], path)?;
    let text = String::from_utf8_lossy(&bytes);
    let encoded = if text.contains("-----BEGIN ") {
        let blocks = pem::blocks(&text).ok_or_else(|| fault(keys[0], BROKEN_PEM))?;
        let is_key = |block: &pem::Block<'_>| matches!(block.label, "PRIVATE KEY" | "ENCRYPTED PRIVATE KEY");
        blocks.into_iter().find(is_key).map(|block| block.bytes).unwrap_or_default()
    } else {
        STANDARD.decode(text.split_whitespace().collect::<String>()).unwrap_or_else(|_| bytes.clone())
    };
    // A plain key starts with its version, and an encrypted one with its algorithm.
    match (Der(&encoded).sequence().and_then(|mut fields| fields.next()).map(|first| first.tag), password) {
        (Some(tag::INTEGER), _) => Ok(encoded),
        (Some(tag::SEQUENCE), Some(password)) => decrypted(keys[0], &encoded, &[password])
            .map_err(|error| fault(if error.key == keys[0] { keys[0] } else { keys[1] }, &error.why)),
        (Some(tag::SEQUENCE), None) => {
            Err(fault(keys[1], "the private key is encrypted, and no passphrase is given"))
        }
        _ => {
            Err(fault(keys[0], "it has no private key in PKCS#8: convert the key with openssl pkcs8 -topk8"))
        }
    }
}
