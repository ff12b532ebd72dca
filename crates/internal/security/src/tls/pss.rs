//! Certificate signatures in RSASSA-PSS with any salt length.
//!
//! The TLS library verifies them only if the salt is as long as the hash. OpenSSL 3.0 makes it as long as the key allows.

use aws_lc_rs::signature::{
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaPssSaltLength,
    VerificationAlgorithm,
};
use rustls::pki_types::{InvalidSignature, alg_id};
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::AlgorithmIdentifier;

use crate::certificate::Certificate;
use crate::der::{element, tag};

const RSASSA_PSS: &str = "1.2.840.113549.1.1.10";
const MGF1: &str = "1.2.840.113549.1.1.8";
/// The size of the largest supported key.
const MAX_SALT_BYTES: u32 = 1024;

#[derive(Debug, Clone, Copy)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// The parameters of a signature.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pss {
    hash: Hash,
    salt_bytes: u16,
}

impl Pss {
    /// Returns the parameters of a certificate's signature, or `None` if it is of another kind.
    pub(super) fn of(certificate: &Certificate<'_>) -> Result<Option<Pss>, String> {
        Pss::of_algorithm(&certificate.x509.signature_algorithm)
    }

    /// Returns the parameters of a signature algorithm, or `None` if it is of another kind.
    pub(super) fn of_algorithm(algorithm: &AlgorithmIdentifier<'_>) -> Result<Option<Pss>, String> {
        if algorithm.algorithm.to_id_string() != RSASSA_PSS {
            return Ok(None);
        }
        let supported = || {
            let parameters = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?;
            let hash = match &*parameters.hash_algorithm_oid().to_id_string() {
                "2.16.840.1.101.3.4.2.1" => Hash::Sha256,
                "2.16.840.1.101.3.4.2.2" => Hash::Sha384,
                "2.16.840.1.101.3.4.2.3" => Hash::Sha512,
                _ => return None,
            };
            let mask = parameters.mask_gen_algorithm().ok()?;
            let is_valid = mask.mgf.to_id_string() == MGF1
                && mask.hash == *parameters.hash_algorithm_oid()
                && parameters.trailer_field() == 1
                && parameters.salt_length() <= MAX_SALT_BYTES;
            is_valid.then_some(Pss { hash, salt_bytes: parameters.salt_length() as u16 })
        };
        supported().map(Some).ok_or_else(|| {
            "its RSASSA-PSS signature has unsupported parameters: have it signed again with SHA-256, SHA-384 or SHA-512 \
             as both the hash and the MGF1 hash"
                .to_owned()
        })
    }

    /// Returns the encoded algorithm of the same hash that the TLS library knows.
    pub(super) fn standard_algorithm(self) -> Vec<u8> {
        let id = match self.hash {
            Hash::Sha256 => alg_id::RSA_PSS_SHA256,
            Hash::Sha384 => alg_id::RSA_PSS_SHA384,
            Hash::Sha512 => alg_id::RSA_PSS_SHA512,
        };
        element(tag::SEQUENCE, &[id.as_ref()])
    }

    /// Verifies a signature with a key in PKCS #1 encoding.
    pub(super) fn verify(self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let standard = match self.hash {
            Hash::Sha256 => &RSA_PSS_2048_8192_SHA256,
            Hash::Sha384 => &RSA_PSS_2048_8192_SHA384,
            Hash::Sha512 => &RSA_PSS_2048_8192_SHA512,
        };
        let algorithm = standard.copy_with_pss_salt_length(RsaPssSaltLength::Custom(self.salt_bytes));
        algorithm.verify_sig(key, message, signature).map_err(|_| InvalidSignature)
    }
}
