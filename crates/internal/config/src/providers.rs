//! Config providers: resolves `${file:path:key}`, `${dir:path:key}` and `${env:NAME}` like Kafka's
//! `ConfigTransformer` and its three built-in providers, and references to Kubernetes Secrets and ConfigMaps like
//! Strimzi's providers. The caller supplies the I/O through [`ProviderEnvironment`].

mod kubernetes;
pub(crate) mod unresolved;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use ottla_pattern::JavaPattern;
use thiserror::Error;

use crate::problem::Problem;
use crate::properties::Properties;
use crate::settings::Settings;
use crate::suggest::edits;
use crate::value::split_list;

/// File and environment access for config providers.
pub trait ProviderEnvironment {
    /// Reads a whole file.
    ///
    /// # Errors
    /// The file cannot be read.
    fn read(&self, path: &str) -> io::Result<Vec<u8>>;

    /// An environment variable.
    fn variable(&self, name: &str) -> Option<String>;

    /// Returns the decoded entries of a Kubernetes Secret. `None` selects the pod's own namespace.
    ///
    /// # Errors
    /// The Secret cannot be read. By default, none can.
    fn kubernetes_secret(
        &self,
        _namespace: Option<&str>,
        _name: &str,
    ) -> io::Result<BTreeMap<String, Vec<u8>>> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this program has no access to the Kubernetes API"))
    }

    /// Returns the `data` entries of a Kubernetes ConfigMap. `None` selects the pod's own namespace.
    ///
    /// # Errors
    /// The ConfigMap cannot be read. By default, none can.
    fn kubernetes_config_map(
        &self,
        _namespace: Option<&str>,
        _name: &str,
    ) -> io::Result<BTreeMap<String, Vec<u8>>> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this program has no access to the Kubernetes API"))
    }
}

/// A reference that cannot be resolved. It never contains a resolved value.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ResolveError {
    /// One of Kafka's providers failed.
    #[error(transparent)]
    Provider(#[from] ProviderError),
    /// A Kubernetes Secret cannot be read, or lacks the key.
    #[error("cannot read the Kubernetes Secret {path}: {why}")]
    Secret {
        /// `NAMESPACE/NAME`, or only the name.
        path: String,
        /// The cause.
        why: String,
    },
    /// A Kubernetes ConfigMap cannot be read, or lacks the key.
    #[error("cannot read the Kubernetes ConfigMap {path}: {why}")]
    ConfigMap {
        /// `NAMESPACE/NAME`, or only the name.
        path: String,
        /// The cause.
        why: String,
    },
}

/// An invalid provider declaration or an unresolvable reference. It never contains a resolved value.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProviderError {
    /// A custom provider class, which cannot be loaded.
    #[error(
        "{key}={class} is a Java class, which cannot run here: FileConfigProvider, DirectoryConfigProvider and EnvVarConfigProvider of org.apache.kafka.common.config.provider are known, and KubernetesSecretConfigProvider and KubernetesConfigMapConfigProvider of io.strimzi.kafka"
    )]
    Class {
        /// The key that names it.
        key: String,
        /// The class.
        class: String,
    },
    /// `allowlist.pattern` is not a valid regular expression.
    #[error("{key} is not a supported regular expression: {why}")]
    Pattern {
        /// The key.
        key: String,
        /// The cause.
        why: String,
    },
    /// A referenced file cannot be read.
    #[error("Could not read properties from file {path}: {why}")]
    File {
        /// The file.
        path: String,
        /// The cause.
        why: String,
    },
    /// An environment reference has a path, as in `${env:PATH:NAME}`.
    #[error("Path is not supported for EnvVarConfigProvider, invalid value '{0}'")]
    Path(String),
}

/// File and environment access for resolving dynamic values; `None` until the caller supplies it.
#[derive(Clone, Default)]
pub(crate) struct ProviderAccess(pub(crate) Option<Arc<dyn ProviderEnvironment + Send + Sync>>);

/// Access is read-only, so a panic cannot leave inconsistent state.
impl UnwindSafe for ProviderAccess {}
impl RefUnwindSafe for ProviderAccess {}

impl fmt::Debug for ProviderAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Reach" } else { "None" })
    }
}

/// Always equal: this is a means of access, not part of the configuration's value.
impl PartialEq for ProviderAccess {
    fn eq(&self, _: &ProviderAccess) -> bool {
        true
    }
}

impl Eq for ProviderAccess {}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    File,
    Directory,
    Environment,
    KubernetesSecret,
    KubernetesConfigMap,
}

/// The providers by the names of their classes.
const CLASSES: [(&str, Kind); 5] = [
    ("org.apache.kafka.common.config.provider.FileConfigProvider", Kind::File),
    ("org.apache.kafka.common.config.provider.DirectoryConfigProvider", Kind::Directory),
    ("org.apache.kafka.common.config.provider.EnvVarConfigProvider", Kind::Environment),
    ("io.strimzi.kafka.KubernetesSecretConfigProvider", Kind::KubernetesSecret),
    ("io.strimzi.kafka.KubernetesConfigMapConfigProvider", Kind::KubernetesConfigMap),
];

struct Provider {
    name: String,
    kind: Kind,
    /// `allowed.paths`; empty allows every path.
    paths: Vec<String>,
    /// `allowlist.pattern`: the environment variables that may be read.
    variables: Option<JavaPattern>,
    /// `separator`: the text between the values of a Secret or ConfigMap whose keys match one pattern.
    separator: String,
}

/// The providers that a configuration declares in `config.providers`.
#[derive(Default)]
pub struct Providers(Vec<Provider>);

/// A reference in a value: `${provider:path:key}`, or without a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reference<'a> {
    /// The full text of the reference.
    pub text: &'a str,
    /// The name of the provider.
    pub provider: &'a str,
    path: &'a str,
    key: &'a str,
}

/// The result of resolving a value.
pub(crate) struct Replaced<'a> {
    /// The new value, or `None` if no reference was resolved.
    pub(crate) value: Option<String>,
    /// The references that stay as written.
    unresolved: Vec<Reference<'a>>,
}

impl Replaced<'_> {
    /// The result for a value that no provider sees.
    pub(crate) fn nothing(value: &str) -> Replaced<'_> {
        Replaced { value: None, unresolved: references(value) }
    }
}

/// Every reference in `value`, in order.
#[must_use]
pub fn references(value: &str) -> Vec<Reference<'_>> {
    let mut found = Vec::new();
    let mut from = 0;
    while let Some(start) = value[from..].find("${").map(|at| from + at) {
        let Some(end) = value[start..].find('}').map(|at| start + at) else { break };
        from = end + 1;
        let Some((provider, rest)) = value[start + 2..end].split_once(':') else { continue };
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        found.push(Reference { text: &value[start..=end], provider, path, key });
    }
    found
}

/// Returns an error for each key that is meant to restrict what a provider reads, while that provider has no allowlist.
pub(crate) fn misnamed_allowlists(settings: &Settings) -> Vec<Problem> {
    let providers = Providers::declared(|key| settings.raw(key)).unwrap_or_default();
    let error = |provider: &Provider| {
        let parameter = match provider.kind {
            Kind::File | Kind::Directory => "allowed.paths",
            Kind::Environment => "allowlist.pattern",
            Kind::KubernetesSecret | Kind::KubernetesConfigMap => return None,
        };
        let prefix = format!("config.providers.{}.", provider.name);
        let intended = format!("{prefix}param.{parameter}");
        let is_meant = |name: &&str| {
            let Some(rest) = name.strip_prefix(&prefix) else { return false };
            rest.to_lowercase().contains("allow") || edits(name, &intended) <= 2
        };
        let mut names = settings.iter().map(|(name, _)| name);
        let name = names.find(is_meant).filter(|_| !settings.is_set(&intended))?;
        let message = format!("{name} is not read, so a dynamic setting could refer to any file or variable");
        Some(settings.problem(name, message).next(format!("write {intended}, or remove {name}")))
    };
    providers.0.iter().filter_map(error).collect()
}

impl Providers {
    /// Reads the provider declarations under `config.providers`.
    ///
    /// # Errors
    /// [`ProviderError`] for a class that is not one of the built-in providers, or an invalid pattern.
    pub fn declared<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<Providers, ProviderError> {
        let mut all = Vec::new();
        for name in get("config.providers").map(split_list).unwrap_or_default() {
            let key = format!("config.providers.{name}.class");
            // Kafka skips a provider that has no class.
            let Some(class) = get(&key).map(str::trim) else { continue };
            let Some((_, kind)) = CLASSES.iter().find(|(known, _)| *known == class) else {
                return Err(ProviderError::Class { key, class: class.to_owned() });
            };
            let parameter = |what: &str| format!("config.providers.{name}.param.{what}");
            let paths = get(&parameter("allowed.paths")).map(split_list).unwrap_or_default();
            let variables = match get(&parameter("allowlist.pattern")) {
                None => None,
                Some(pattern) => Some(JavaPattern::new(pattern).map_err(|error| ProviderError::Pattern {
                    key: parameter("allowlist.pattern"),
                    why: error.to_string(),
                })?),
            };
            let separator = get(&parameter("separator")).unwrap_or("\n").to_owned();
            all.push(Provider { name, kind: *kind, paths, variables, separator });
        }
        Ok(Providers(all))
    }

    /// Returns whether no provider is declared.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether one of them has this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|provider| provider.name == name)
    }

    /// Like [`Self::substitute`], but never reads a Secret or a ConfigMap.
    ///
    /// Dynamic values are resolved with this. Otherwise a client that may alter them could use the pod's service account,
    /// and applying the metadata log would wait for the Kubernetes API.
    ///
    /// # Errors
    /// [`ProviderError`] if a file cannot be read, or the value refers to a Secret or a ConfigMap.
    pub fn resolve(
        &self,
        value: &str,
        outside: &dyn ProviderEnvironment,
    ) -> Result<Option<String>, ProviderError> {
        self.replace_locally(value, outside).map(|replaced| replaced.value)
    }

    /// Like [`Self::resolve`], and also returns the unresolved references.
    pub(crate) fn replace_locally<'a>(
        &self,
        value: &'a str,
        outside: &dyn ProviderEnvironment,
    ) -> Result<Replaced<'a>, ProviderError> {
        self.replace(value, &kubernetes::WithoutKubernetes(outside)).map_err(|error| match error {
            ResolveError::Provider(error) => error,
            ResolveError::Secret { path, why } => ProviderError::File { path: format!("secret:{path}"), why },
            ResolveError::ConfigMap { path, why } => {
                ProviderError::File { path: format!("configmap:{path}"), why }
            }
        })
    }

    /// Returns `value` with its references replaced, or `None` if none was resolved. Unknown references stay
    /// as written, and replacement is not recursive.
    ///
    /// # Errors
    /// [`ResolveError`] if a file, a Secret or a ConfigMap cannot be read.
    pub fn substitute(
        &self,
        value: &str,
        outside: &dyn ProviderEnvironment,
    ) -> Result<Option<String>, ResolveError> {
        self.replace(value, outside).map(|replaced| replaced.value)
    }

    /// Like [`Self::substitute`], and also returns the unresolved references.
    pub(crate) fn replace<'a>(
        &self,
        value: &'a str,
        outside: &dyn ProviderEnvironment,
    ) -> Result<Replaced<'a>, ResolveError> {
        let (mut out, mut rest, mut changed) = (String::new(), value, false);
        let mut unresolved = Vec::new();
        for reference in references(value) {
            let provider = self.0.iter().find(|provider| provider.name == reference.provider);
            let found = provider.map(|provider| provider.value(reference.path, reference.key, outside));
            let Some(found) = found.transpose()?.flatten() else {
                unresolved.push(reference);
                continue;
            };
            let (before, after) = rest.split_once(reference.text).unwrap_or((rest, ""));
            out.push_str(before);
            out.push_str(&found);
            (rest, changed) = (after, true);
        }
        out.push_str(rest);
        Ok(Replaced { value: changed.then_some(out), unresolved })
    }
}

impl Provider {
    fn value(
        &self,
        path: &str,
        key: &str,
        outside: &dyn ProviderEnvironment,
    ) -> Result<Option<String>, ResolveError> {
        let unreadable =
            |path: &str, why: String| ResolveError::from(ProviderError::File { path: path.to_owned(), why });
        let entry =
            |read: kubernetes::Read<'_>| kubernetes::value(path, key, &self.separator, read).map(Some);
        match self.kind {
            Kind::KubernetesConfigMap => {
                entry(&|namespace, name| outside.kubernetes_config_map(namespace, name))
                    .map_err(|why| ResolveError::ConfigMap { path: path.to_owned(), why })
            }
            Kind::KubernetesSecret => entry(&|namespace, name| outside.kubernetes_secret(namespace, name))
                .map_err(|why| ResolveError::Secret { path: path.to_owned(), why }),
            Kind::Environment if !path.is_empty() => Err(ProviderError::Path(path.to_owned()).into()),
            Kind::Environment => {
                let is_allowed =
                    self.variables.as_ref().is_none_or(|pattern| pattern.matches(key) == Ok(true));
                Ok(outside.variable(key).filter(|_| is_allowed))
            }
            Kind::File => {
                let Some(path) = self.allowed(path) else { return Ok(None) };
                let path = path.as_str();
                let bytes = outside.read(path).map_err(|error| unreadable(path, error.to_string()))?;
                let file =
                    Properties::parse(path, &bytes).map_err(|error| unreadable(path, error.to_string()))?;
                Ok(file.get(key).map(str::to_owned))
            }
            // The key must be a plain file name, which prevents path traversal.
            Kind::Directory if key.is_empty() || key.contains('/') || key == "." || key == ".." => Ok(None),
            Kind::Directory => {
                let Some(path) = self.allowed(path) else { return Ok(None) };
                let path = format!("{}/{key}", path.trim_end_matches('/'));
                match outside.read(&path) {
                    Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                    Err(error) => Err(unreadable(&path, error.to_string())),
                }
            }
        }
    }

    /// Returns the path to read, if it is allowed. Its `..` components are resolved first, because after a symbolic link they
    /// would lead to another file than the one that was checked.
    fn allowed(&self, path: &str) -> Option<String> {
        if self.paths.is_empty() {
            return (!path.is_empty()).then(|| path.to_owned());
        }
        let parts = |path: &str| -> Option<Vec<String>> {
            let mut parts = Vec::new();
            for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
                if part == ".." { drop(parts.pop()?) } else { parts.push(part.to_owned()) }
            }
            path.starts_with('/').then_some(parts)
        };
        let path = parts(path)?;
        let mut allowed = self.paths.iter().filter_map(|allowed| parts(allowed));
        allowed.any(|allowed| path.starts_with(&allowed)).then(|| format!("/{}", path.join("/")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Here;

    impl ProviderEnvironment for Here {
        fn read(&self, path: &str) -> io::Result<Vec<u8>> {
            match path {
                "/secrets/a.properties" => Ok(b"password=p \\u00e4\nurl=http://x:1/\n".to_vec()),
                "/secrets/dir/token" => Ok(b"t1\n".to_vec()),
                "/secrets/locked" => Err(io::Error::from(io::ErrorKind::PermissionDenied)),
                _ => Err(io::Error::from(io::ErrorKind::NotFound)),
            }
        }

        fn variable(&self, name: &str) -> Option<String> {
            (name.starts_with("KEY")).then(|| format!("value of {name} ${{env:KEY}}"))
        }
    }

    fn resolved(more: &[(&str, &str)], value: &str) -> Result<String, String> {
        let class = |name: &str| format!("org.apache.kafka.common.config.provider.{name}ConfigProvider");
        let mut all = vec![
            ("config.providers".to_owned(), "file, dir,env,none".to_owned()),
            ("config.providers.file.class".to_owned(), class("File")),
            ("config.providers.dir.class".to_owned(), class("Directory")),
            ("config.providers.env.class".to_owned(), class("EnvVar")),
        ];
        all.extend(more.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        let get =
            |key: &str| all.iter().rev().find(|(known, _)| known == key).map(|(_, value)| value.as_str());
        let providers = Providers::declared(get).map_err(|error| error.to_string())?;
        let found = providers.resolve(value, &Here).map_err(|error| error.to_string())?;
        Ok(found.unwrap_or_else(|| value.to_owned()))
    }

    #[test]
    fn references_are_replaced_wherever_they_stand() {
        let file = "${file:/secrets/a.properties:password}";
        assert_eq!(resolved(&[], file).as_deref(), Ok("p \u{e4}"));
        let jaas = format!("x required username=\"u\" password=\"{file}\" a=\"${{env:KEY}}\";");
        assert_eq!(
            resolved(&[], &jaas).as_deref(),
            Ok("x required username=\"u\" password=\"p \u{e4}\" a=\"value of KEY ${env:KEY}\";"),
            "what is put in is not looked at again"
        );
        assert_eq!(resolved(&[], "${dir:/secrets/dir:token}").as_deref(), Ok("t1\n"), "as it is");
    }

    #[test]
    fn unknown_references_stay_unresolved() {
        for text in [
            "${file:/secrets/a.properties:other}",
            "${env:NO}",
            "${vault:/x:y}",
            "${none:/x:y}",
            "${dir:/secrets/dir:../a.properties}",
            "${dir:/secrets/dir:gone}",
            "${x}",
            "a ${env:KEY",
            "$5",
        ] {
            assert_eq!(resolved(&[], text).as_deref(), Ok(text));
        }
    }

    #[test]
    fn allowlists_restrict_providers() {
        let paths = ("config.providers.file.param.allowed.paths", "/other,/secrets/");
        assert_eq!(resolved(&[paths], "${file:/secrets/a.properties:url}").as_deref(), Ok("http://x:1/"));
        let behind_link = resolved(&[paths], "${file:/secrets/link/../a.properties:url}");
        assert_eq!(behind_link.as_deref(), Ok("http://x:1/"), "the path that was checked is read");
        for outside in ["/secrets/../secrets2/a", "/secretsx/a", "secrets/a", "/other/../etc/a"] {
            let text = format!("${{file:{outside}:url}}");
            assert_eq!(resolved(&[paths], &text), Ok(text.clone()));
        }
        let names = ("config.providers.env.param.allowlist.pattern", "KEY_.*");
        assert_eq!(resolved(&[names], "${env:KEY}").as_deref(), Ok("${env:KEY}"));
        assert!(resolved(&[names], "${env:KEY_1}").is_ok_and(|value| value.starts_with("value of KEY_1")));
    }

    #[test]
    fn what_cannot_be_read_is_an_error_and_no_secret() {
        let message = resolved(&[], "${file:/secrets/locked:password}").unwrap_err();
        assert!(message.starts_with("Could not read properties from file /secrets/locked: "), "{message}");
        let message = resolved(&[("config.providers.env.class", "com.example.Vault")], "x").unwrap_err();
        assert!(
            message.contains("config.providers.env.class=com.example.Vault is a Java class"),
            "{message}"
        );
        assert!(resolved(&[], "${env:/a:KEY}").unwrap_err().contains("Path is not supported"));
    }
}
