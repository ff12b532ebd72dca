//! Redaction of secrets in a debug bundle.
//!
//! Secrets are removed by position, never by searching for their value: removing every occurrence of a
//! password such as `kafka` would leave gaps that reveal it.

use ottla_config::Properties;
use ottla_config::keys::{AUTHORIZER_KEYS, listener_base, looks_like_a_key, node_key};

const HIDDEN: &str = "[hidden]";

/// Returns a node's configuration without passwords, values of unknown keys, and comments (which often hold
/// old passwords).
pub(super) fn settings(file: &Properties) -> String {
    let line = |key: &str, value: &str| match node_key(listener_base(key).unwrap_or(key)) {
        // A node rejects such a URL, but a bundle is also made for a node that does not start.
        Some(known) if known.name == "ottla.tiered.url" && value.contains(['@', '?', '#']) => {
            format!("{key}={HIDDEN}\n")
        }
        Some(known) if !known.is_sensitive() => format!("{key}={}\n", value.replace('\n', "\\n")),
        None if AUTHORIZER_KEYS.contains(&key) => format!("{key}={value}\n"),
        None if !looks_like_a_key(key) => format!("# {HIDDEN}\n"),
        _ => format!("{key}={HIDDEN}\n"),
    };
    file.entries().iter().map(|entry| line(&entry.key, &entry.value)).collect()
}

/// Redacts the credentials of every URL in `text`, as in `https://user:password@host`.
pub(super) fn redact_url_credentials(text: &str) -> String {
    let mut pieces = text.split("://");
    let mut out = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        out.push_str("://");
        let authority = piece.split(|letter: char| letter == '/' || letter.is_whitespace()).next();
        match authority.unwrap_or_default().rfind('@') {
            Some(at) => out.extend([HIDDEN, &piece[at..]]),
            None => out.push_str(piece),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_only_values_known_not_to_be_secret() {
        let text = "# was: s1\nnode.id=1\nssl.key.password=s2\nlistener.name.a.ssl.keystore.location=/k.p12\n\
                    listener.name.a.plain.sasl.jaas.config=M required \\\n user_a=\"s3\"\n user_b=\"s4\";\ns5\nmy.plugin.word=s6\n";
        assert_eq!(
            settings(&Properties::parse("f", text.as_bytes()).unwrap()),
            "node.id=1\nssl.key.password=[hidden]\nlistener.name.a.ssl.keystore.location=/k.p12\n\
             listener.name.a.plain.sasl.jaas.config=[hidden]\n# [hidden]\n# [hidden]\nmy.plugin.word=[hidden]\n"
        );
    }

    #[test]
    fn hides_the_credentials_of_tiered_storage() {
        let shown = |line: &str| settings(&Properties::parse("f", line.as_bytes()).unwrap());
        for line in [
            "ottla.tiered.url=az://c?sig=s",
            "ottla.tiered.url=s3://k:a/b@c",
            "rsm.config.storage.azure.sas.token=s",
        ] {
            assert!(shown(line).ends_with("=[hidden]\n"), "{line}");
        }
        assert_eq!(shown("ottla.tiered.url=s3://b/p"), "ottla.tiered.url=s3://b/p\n");
    }

    #[test]
    fn redacts_only_url_credentials() {
        for (text, left) in [
            ("a https://me:s@1@id/keys b http://ü:s@h", "a https://[hidden]@id/keys b http://[hidden]@h"),
            ("A://h:1,B://:2 1@h:3 https://h/@me ://", "A://h:1,B://:2 1@h:3 https://h/@me ://"),
        ] {
            assert_eq!(redact_url_credentials(text), left);
        }
    }
}
