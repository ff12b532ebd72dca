//! Resolves `${PROVIDER:NAMESPACE/NAME:KEY}` like Strimzi's `KubernetesSecretConfigProvider` and
//! `KubernetesConfigMapConfigProvider`.

use std::collections::BTreeMap;
use std::io;

use super::ProviderEnvironment;

/// Returns the entries of the Secret or ConfigMap with a namespace and a name.
pub(super) type Read<'a> = &'a dyn Fn(Option<&str>, &str) -> io::Result<BTreeMap<String, Vec<u8>>>;

/// The files and variables of an environment, without its Secrets and ConfigMaps.
pub(super) struct WithoutKubernetes<'a>(pub(super) &'a dyn ProviderEnvironment);

impl ProviderEnvironment for WithoutKubernetes<'_> {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        self.0.read(path)
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.0.variable(name)
    }

    fn kubernetes_secret(&self, _: Option<&str>, _: &str) -> io::Result<BTreeMap<String, Vec<u8>>> {
        let why = "only a node's properties file may refer to a Kubernetes Secret; set the key there";
        Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
    }

    fn kubernetes_config_map(&self, _: Option<&str>, _: &str) -> io::Result<BTreeMap<String, Vec<u8>>> {
        let why = "only a node's properties file may refer to a Kubernetes ConfigMap; set the key there";
        Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
    }
}

/// Returns the values whose keys match `pattern`, in the order of their keys.
///
/// Strimzi's providers return an empty value if no key matches. Here an empty result is an error, because an empty
/// `ssl.truststore.certificates` would make a listener trust the system's certificate authorities.
pub(super) fn value(path: &str, pattern: &str, separator: &str, read: Read<'_>) -> Result<String, String> {
    let (namespace, name) =
        path.split_once('/').map_or((None, path), |(namespace, name)| (Some(namespace), name));
    if !is_name(name) || !namespace.is_none_or(is_name) {
        return Err("expected NAMESPACE/NAME or NAME, in lower-case letters, digits, '-' and '.'".to_owned());
    }
    let entries = read(namespace, name).map_err(|error| error.to_string())?;
    let matching = entries.iter().filter(|(key, _)| matches(pattern.as_bytes(), key.as_bytes()));
    let values: Vec<_> = matching.map(|(_, value)| String::from_utf8_lossy(value)).collect();
    if values.is_empty() {
        let keys: Vec<&str> = entries.keys().map(String::as_str).collect();
        return Err(format!("it has no key {pattern}; its keys are [{}]", keys.join(", ")));
    }
    if values.iter().all(|value| value.trim().is_empty()) {
        return Err(format!("its key {pattern} is empty"));
    }
    Ok(values.join(separator))
}

/// Returns whether `text` is an object name. Such a name is safe as a segment of a URL path.
fn is_name(text: &str) -> bool {
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    text.bytes().next().is_some_and(is_alphanumeric)
        && text.bytes().all(|byte| is_alphanumeric(byte) || byte == b'-' || byte == b'.')
}

/// Matches a glob with `*` and `?`. Only the last `*` is retried, so the time is at most quadratic.
fn matches(pattern: &[u8], key: &[u8]) -> bool {
    let (mut in_pattern, mut in_key, mut retry) = (0, 0, None);
    while in_key < key.len() {
        match (pattern.get(in_pattern), retry) {
            (Some(b'*'), _) => {
                in_pattern += 1;
                retry = Some((in_pattern, in_key));
            }
            (Some(byte), _) if *byte == b'?' || *byte == key[in_key] => {
                (in_pattern, in_key) = (in_pattern + 1, in_key + 1);
            }
            (_, Some((after_star, matched))) => {
                (in_pattern, in_key) = (after_star, matched + 1);
                retry = Some((in_pattern, in_key));
            }
            (_, None) => return false,
        }
    }
    pattern[in_pattern..].iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::providers::Providers;

    struct Cluster;

    impl ProviderEnvironment for Cluster {
        fn read(&self, _: &str) -> io::Result<Vec<u8>> {
            Err(io::ErrorKind::NotFound.into())
        }

        fn variable(&self, _: &str) -> Option<String> {
            None
        }

        fn kubernetes_secret(
            &self,
            namespace: Option<&str>,
            name: &str,
        ) -> io::Result<BTreeMap<String, Vec<u8>>> {
            let place = format!("{}/{name}", namespace.unwrap_or("own"));
            let entries = [
                ("ca.crt", "new"),
                ("ca-1.crt", "old"),
                ("ca.key", "hidden"),
                ("place", &place),
                ("blank", "\n"),
            ];
            Ok(entries.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect())
        }

        fn kubernetes_config_map(
            &self,
            _: Option<&str>,
            name: &str,
        ) -> io::Result<BTreeMap<String, Vec<u8>>> {
            Ok([("rack".to_owned(), format!("rack of {name}").into())].into())
        }
    }

    fn secret(path: &str, pattern: &str) -> Result<String, String> {
        value(path, pattern, "|", &|namespace, name| Cluster.kubernetes_secret(namespace, name))
    }

    #[test]
    fn only_the_file_can_read_a_config_map() {
        let providers = Providers::declared(|key| match key {
            "config.providers" => Some("m"),
            "config.providers.m.class" => Some("io.strimzi.kafka.KubernetesConfigMapConfigProvider"),
            _ => None,
        });
        let providers = providers.unwrap();
        assert_eq!(providers.substitute("${m:prod/a:rack}", &Cluster), Ok(Some("rack of a".to_owned())));
        let message = providers.substitute("${m:a:ca.key}", &Cluster).unwrap_err().to_string();
        assert!(message.contains("ConfigMap a: it has no key ca.key"), "{message}");
        let message = providers.resolve("${m:a:rack}", &Cluster).unwrap_err().to_string();
        assert!(message.contains("only a node's properties file"), "{message}");
    }

    #[test]
    fn keys_and_patterns_select_values() {
        let value = secret;
        assert_eq!(value("prod/my-ca", "place").as_deref(), Ok("prod/my-ca"));
        assert_eq!(value("my-ca", "place").as_deref(), Ok("own/my-ca"));
        assert_eq!(value("a", "*.crt").as_deref(), Ok("old|new"));
        assert_eq!(value("a", "c*-?.c*t*").as_deref(), Ok("old"));
        let message = value("a", "ca").unwrap_err();
        assert!(message.contains("no key ca;") && message.contains("ca.key") && !message.contains("hidden"));
        assert_eq!(value("a", "blank").unwrap_err(), "its key blank is empty");
    }

    #[test]
    fn dynamic_values_cannot_read_a_secret() {
        let providers = Providers::declared(|key| match key {
            "config.providers" => Some("s"),
            "config.providers.s.class" => Some("io.strimzi.kafka.KubernetesSecretConfigProvider"),
            _ => None,
        });
        let (providers, reference) = (providers.unwrap(), "${s:a:ca.key}");
        assert_eq!(providers.substitute(reference, &Cluster), Ok(Some("hidden".to_owned())));
        let message = providers.resolve(reference, &Cluster).unwrap_err().to_string();
        assert!(message.contains("only a node's properties file"), "{message}");
    }

    #[test]
    fn a_path_cannot_select_another_resource() {
        for path in ["", "/", "a/", "/a", "a/b/c", "../a", "a/..", "a?watch=1", "A", "a%2fb"] {
            assert!(secret(path, "place").unwrap_err().starts_with("expected"), "{path}");
        }
    }
}
