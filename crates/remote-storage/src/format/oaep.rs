//! RSA-OAEP with SHA3-512 as both the hash and the MGF1 hash, in constant time.
//!
//! AWS-LC implements it, but its safe Rust interface offers OAEP only with SHA-1 and SHA-2. The `rsa` crate has it, but leaks
//! timing (RUSTSEC-2023-0071).

#![allow(unsafe_code)]

use std::ffi::c_int;
use std::ptr::{self, NonNull};

use aws_lc_sys as lc;

/// The bytes that the padding needs: two digests and two more.
pub(super) const PADDING_LEN: usize = 2 * 64 + 2;

/// A valid RSA public key, as a SubjectPublicKeyInfo.
pub(crate) struct PublicKey(Vec<u8>);

/// A valid RSA private key, in PKCS #8. Each operation parses it again, so threads share no native object.
pub(crate) struct PrivateKey(Vec<u8>);

impl PublicKey {
    /// Parses a key whose modulus has at least `min_len` bytes.
    pub(super) fn parse(der: Vec<u8>, min_len: usize) -> Option<PublicKey> {
        (Key::parse(&der, lc::EVP_parse_public_key)?.len() >= min_len).then_some(PublicKey(der))
    }
}

impl PrivateKey {
    pub(super) fn parse(der: Vec<u8>) -> Option<PrivateKey> {
        let key = PrivateKey(der);
        key.native().map(|_| key)
    }

    /// Returns whether `public` is the other half of this key.
    pub(crate) fn matches(&self, public: &PublicKey) -> bool {
        self.native().zip(Key::parse(&public.0, lc::EVP_parse_public_key)).is_some_and(|(private, public)| {
            // SAFETY: both keys are alive.
            unsafe { lc::EVP_PKEY_cmp(private.0.as_ptr(), public.0.as_ptr()) == 1 }
        })
    }

    pub(super) fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        self.native()?.apply(lc::EVP_PKEY_encrypt_init, lc::EVP_PKEY_encrypt, plain)
    }

    pub(super) fn decrypt(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        self.native()?.apply(lc::EVP_PKEY_decrypt_init, lc::EVP_PKEY_decrypt, encrypted)
    }

    fn native(&self) -> Option<Key> {
        Key::parse(&self.0, lc::EVP_parse_private_key)
    }
}

type Parser = unsafe extern "C" fn(*mut lc::CBS) -> *mut lc::EVP_PKEY;
type Start = unsafe extern "C" fn(*mut lc::EVP_PKEY_CTX) -> c_int;
type Operation = unsafe extern "C" fn(*mut lc::EVP_PKEY_CTX, *mut u8, *mut usize, *const u8, usize) -> c_int;

/// Owns one reference to a native key.
struct Key(NonNull<lc::EVP_PKEY>);

impl Key {
    /// Parses an RSA key. One that is labelled as RSASSA-PSS becomes a plain one, which may encrypt.
    fn parse(der: &[u8], parser: Parser) -> Option<Key> {
        lc::init();
        let mut input = lc::CBS { data: der.as_ptr(), len: der.len() };
        // SAFETY: the parser reads only `der`, and returns a new key or null. `rsa` lives as long as `labelled`, and `plain`
        // takes its own reference to it.
        unsafe {
            let labelled = Key(NonNull::new(parser(&raw mut input))?);
            let rsa = NonNull::new(lc::EVP_PKEY_get0_RSA(labelled.0.as_ptr()))?;
            let plain = Key(NonNull::new(lc::EVP_PKEY_new())?);
            (input.len == 0 && lc::EVP_PKEY_set1_RSA(plain.0.as_ptr(), rsa.as_ptr()) == 1).then_some(plain)
        }
    }

    /// Returns the size of the modulus in bytes.
    fn len(&self) -> usize {
        // SAFETY: the key is alive.
        usize::try_from(unsafe { lc::EVP_PKEY_size(self.0.as_ptr()) }).unwrap_or(0)
    }

    fn apply(&self, start: Start, operation: Operation, input: &[u8]) -> Option<Vec<u8>> {
        let mut output = vec![0; self.len()];
        let mut len = output.len();
        // SAFETY: the context is checked for null, and freed after its last use. The operation reads only `input`, and writes
        // at most `len` bytes.
        let is_done = unsafe {
            let context = NonNull::new(lc::EVP_PKEY_CTX_new(self.0.as_ptr(), ptr::null_mut()))?.as_ptr();
            let is_done = start(context) == 1
                && lc::EVP_PKEY_CTX_set_rsa_padding(context, lc::RSA_PKCS1_OAEP_PADDING) == 1
                && lc::EVP_PKEY_CTX_set_rsa_oaep_md(context, lc::EVP_sha3_512()) == 1
                && lc::EVP_PKEY_CTX_set_rsa_mgf1_md(context, lc::EVP_sha3_512()) == 1
                && operation(context, output.as_mut_ptr(), &raw mut len, input.as_ptr(), input.len()) == 1;
            lc::EVP_PKEY_CTX_free(context);
            is_done
        };
        output.truncate(len);
        is_done.then_some(output)
    }
}

impl Drop for Key {
    fn drop(&mut self) {
        // SAFETY: the reference is owned, and not used again.
        unsafe { lc::EVP_PKEY_free(self.0.as_ptr()) }
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::encoding::AsDer;
    use aws_lc_rs::rsa::{KeySize, PrivateDecryptingKey};
    use aws_lc_rs::signature::Ed25519KeyPair;

    use super::{PADDING_LEN, PrivateKey, PublicKey};

    fn pair() -> (PrivateKey, PublicKey) {
        let key = PrivateDecryptingKey::generate(KeySize::Rsa2048).unwrap();
        let private = PrivateKey::parse(key.as_der().unwrap().as_ref().to_vec());
        let public = PublicKey::parse(key.public_key().as_der().unwrap().as_ref().to_vec(), 256);
        (private.unwrap(), public.unwrap())
    }

    #[test]
    fn only_the_intact_text_and_its_own_key_decrypt() {
        let ((private, public), (other, _)) = (pair(), pair());
        assert!(private.matches(&public) && !other.matches(&public));
        let plain = [7; 256 - PADDING_LEN];
        let encrypted = private.encrypt(&plain).unwrap();
        assert_eq!(private.decrypt(&encrypted).unwrap(), plain);
        assert_eq!(private.encrypt(&[7; 257 - PADDING_LEN]), None);
        assert_eq!(other.decrypt(&encrypted), None);
        let mut changed = encrypted.clone();
        changed[100] ^= 1;
        for bad in [&changed[..], &[], &encrypted[..255], &encrypted.repeat(2), &[0xff; 256]] {
            assert_eq!(private.decrypt(bad), None);
        }
    }

    #[test]
    fn other_keys_are_refused() {
        let (PrivateKey(private), PublicKey(public)) = pair();
        assert!(PublicKey::parse(public.clone(), 257).is_none());
        let ed25519 = Ed25519KeyPair::generate().unwrap().to_pkcs8v1().unwrap().as_ref().to_vec();
        for bad in [Vec::new(), public, private[..500].to_vec(), [&private[..], &[0]].concat(), ed25519] {
            assert!(PrivateKey::parse(bad).is_none());
        }
    }
}
