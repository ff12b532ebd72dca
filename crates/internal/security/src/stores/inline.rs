//! Turns the files of a key store and a trust store into PEM settings, for a program that cannot read those files.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::file::{KEY, binary, bytes, decrypted};
use super::{KeyStore, Settings, StoreError, StoredKey, TrustStore, pem};

/// Settings to change. `None` removes the key.
type Changes = Vec<(&'static str, Option<String>)>;

impl TrustStore {
    /// Returns the changes that replace `ssl.truststore.location` with the certificates in it.
    ///
    /// # Errors
    /// As [`TrustStore::load`].
    pub fn inlined(get: Settings<'_>) -> Result<Changes, StoreError> {
        let certificates = TrustStore::load(get)?.0.iter().map(|it| pem::certificate(it)).collect();
        Ok(vec![
            ("ssl.truststore.location", None),
            ("ssl.truststore.password", None),
            ("ssl.truststore.type", Some("PEM".to_owned())),
            ("ssl.truststore.certificates", Some(certificates)),
        ])
    }
}

impl KeyStore {
    /// Returns the changes that replace `ssl.keystore.location` with its preferred key and that key's chain. They contain the
    /// private key: do not log them.
    ///
    /// # Errors
    /// As [`KeyStore::load`].
    pub fn inlined(get: Settings<'_>) -> Result<Changes, StoreError> {
        let (Some(path), Some(store)) =
            (get(KEY.location).filter(|path| !path.is_empty()), KeyStore::load(get)?)
        else {
            return Ok(Vec::new());
        };
        let (chain, file) = (&store.identities[0].key.cert, bytes(KEY.location, &path)?);
        let mut changes = vec![
            (KEY.location, None),
            (KEY.password, None),
            (KEY.kind, Some("PEM".to_owned())),
            ("ssl.keystore.certificate.chain", Some(chain.iter().map(|it| pem::certificate(it)).collect())),
        ];
        let key = if get(KEY.kind).is_some_and(|kind| kind.eq_ignore_ascii_case("PEM")) {
            let text = String::from_utf8_lossy(&file);
            let is_key = |block: &&str| {
                block.split("-----").next().is_some_and(|label| label.ends_with("PRIVATE KEY"))
            };
            text.split("-----BEGIN ")
                .skip(1)
                .filter(is_key)
                .map(|block| format!("-----BEGIN {block}"))
                .collect()
        } else {
            let (password, key_password) =
                (get(KEY.password).unwrap_or_default(), get("ssl.key.password").unwrap_or_default());
            let mut entries = binary(&KEY, &path, &file, Some(&password))?.keys.into_iter();
            let entry = entries
                .find(|entry| entry.chain.first().map(Vec::as_slice) == chain.first().map(|it| &it[..]));
            let private = match entry.map(|entry| entry.key) {
                Some(StoredKey::Plain(private)) => private,
                Some(StoredKey::Encrypted(bytes)) => {
                    decrypted(KEY.location, &bytes, &[&key_password, &password])?
                }
                None => {
                    return Err(StoreError {
                        key: KEY.location,
                        why: format!("{path} changed while it was read"),
                    });
                }
            };
            changes.push(("ssl.key.password", None));
            format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", STANDARD.encode(private))
        };
        changes.push(("ssl.keystore.key", Some(key)));
        Ok(changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(changes: Changes) -> impl Fn(&str) -> Option<String> {
        move |key| changes.iter().find(|(name, _)| *name == key)?.1.clone()
    }

    #[test]
    fn inlined_stores_have_the_same_content_and_name_no_file() {
        let file = |name: &str| Some(format!("{}/tests/stores/{name}", env!("CARGO_MANIFEST_DIR")));
        let get = settings(vec![
            ("ssl.truststore.location", file("trust.jks")),
            (KEY.location, file("java.p12")),
            (KEY.password, Some("store-secret".to_owned())),
        ]);
        let inlined =
            settings([TrustStore::inlined(&get).unwrap(), KeyStore::inlined(&get).unwrap()].concat());
        assert_eq!((inlined(KEY.location), inlined("ssl.truststore.location")), (None, None));
        assert_eq!(TrustStore::load(&inlined).unwrap().0, TrustStore::load(&get).unwrap().0);
        let chain = |get: Settings<'_>| KeyStore::load(get).unwrap().unwrap().certificates();
        assert_eq!(chain(&inlined), chain(&get));
    }
}
