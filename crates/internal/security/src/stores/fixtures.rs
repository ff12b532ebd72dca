//! The named certificates and keys of `tests/stores/variants`, for tests.

use super::pem;

/// The PEM blocks of one of the two files that have these names, which are separated by blanks.
pub(crate) fn named(file: &str, names: &str) -> String {
    let path = format!("{}/tests/stores/variants/{file}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).unwrap();
    let find = |name: &str| {
        text.split("name: ").find_map(|entry| entry.strip_prefix(name)?.strip_prefix('\n')).expect(name)
    };
    names.split(' ').map(find).collect()
}

pub(crate) fn certificate(name: &str) -> Vec<u8> {
    pem::blocks(&named("chains.pem", name)).unwrap().remove(0).bytes
}

/// Settings with this key, this chain and these trusted certificates.
pub(crate) fn inline(key: &str, chain: &str, trust: &str) -> impl Fn(&str) -> Option<String> + use<> {
    let (key, chain, trust) =
        (named("keys.pem", key), named("chains.pem", chain), named("chains.pem", trust));
    move |name| match name {
        "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
        "ssl.keystore.key" => Some(key.clone()),
        "ssl.key.password" => Some("secret".to_owned()),
        "ssl.keystore.certificate.chain" => Some(chain.clone()),
        "ssl.truststore.certificates" => Some(trust.clone()),
        _ => None,
    }
}
