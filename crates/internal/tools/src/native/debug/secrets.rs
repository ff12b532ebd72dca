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

/// Redacts the credentials, the query and the fragment of every URL in `text`, as in `https://user:password@host?key=secret`.
pub(super) fn redact_url_credentials(text: &str) -> String {
    let is_end = |letter: char| letter.is_whitespace() || letter == '"';
    let (mut out, mut rest) = (String::new(), text);
    while let Some(at) = rest.find("://") {
        out.push_str(&rest[..at + 3]);
        rest = &rest[at + 3..];
        // The authority and the path end at the next URL of a list.
        let word = rest.split(is_end).next().unwrap_or_default();
        let own = word.split("://").next().unwrap_or_default();
        // A password may contain any character, but a path that starts with `@` has none before it.
        let mut done = own.rfind('@').filter(|at| !own[..*at].ends_with('/')).unwrap_or(0);
        if done > 0 {
            out.push_str(HIDDEN);
        }
        match own.find(['?', '#']) {
            Some(query) => {
                out.extend(own.get(done..=query).into_iter().chain((query >= done).then_some(HIDDEN)));
                // In JSON, a backslash before the closing quote belongs to that.
                done = word.trim_end_matches('\\').len();
            }
            None => {
                out.push_str(&own[done..]);
                done = own.len();
            }
        }
        rest = &rest[done..];
    }
    out + rest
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
            (
                "s3://k:a/b@c https://h/p?key=s&to=http://x \"http://u:s@h#s\"",
                "s3://[hidden]@c https://h/p?[hidden] \"http://[hidden]@h#[hidden]\"",
            ),
            ("https://h?mail=a@b&key=s https://u:s?s@h/p", "https://[hidden] https://[hidden]"),
            ("A://h:1,B://:2 1@h:3 https://h/@me ://", "A://h:1,B://:2 1@h:3 https://h/@me ://"),
        ] {
            assert_eq!(redact_url_credentials(text), left);
        }
    }
}
