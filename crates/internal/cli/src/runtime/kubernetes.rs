//! Reads Secrets and ConfigMaps from the Kubernetes API with the service account of the pod that this process runs in.

use std::collections::BTreeMap;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::HttpEndpoint;
use serde_json::Value;

/// The directory in which Kubernetes mounts the service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// A kind of Kubernetes object. `Debug` prints the name that the API uses.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Secret,
    ConfigMap,
}

/// Returns the decoded entries of an object. Errors never quote the token or a value.
pub(super) fn read(kind: Kind, namespace: Option<&str>, name: &str) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let variable = |name: &str| {
        std::env::var(name)
            .map_err(|_| io::Error::other(format!("{name} is not set, so this is not a Kubernetes pod")))
    };
    let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    let namespace =
        namespace.map_or_else(|| account_file("namespace"), |namespace| Ok(namespace.to_owned()))?;
    // The kubelet renews the token, so it is read for every request.
    let authorization = format!("Bearer {}", account_file("token")?);
    let trust = |key: &str| match key {
        "ssl.truststore.type" => Some("PEM".to_owned()),
        "ssl.truststore.location" => Some(format!("{ACCOUNT}/ca.crt")),
        _ => None,
    };
    let resource = match kind {
        Kind::Secret => "secrets",
        Kind::ConfigMap => "configmaps",
    };
    let url = format!("https://{host}:{port}/api/v1/namespaces/{namespace}/{resource}/{name}");
    let endpoint = HttpEndpoint::new(&url, &trust).map_err(io::Error::other)?;
    let fetch = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(endpoint.fetch_authorized(&authorization)).map_err(|error| {
            io::Error::other(format!(
                "{error}\n    next: check that the {kind:?} exists and that the pod's service account may get it"
            ))
        })
    };
    // The caller may be on a runtime's thread, where another runtime cannot block.
    let fetched = std::thread::Builder::new().name("kubernetes".into()).spawn(fetch)?.join();
    entries(kind, &fetched.map_err(|_| io::Error::other("the request's thread panicked"))??)
}

fn account_file(name: &str) -> io::Result<String> {
    let text = std::fs::read_to_string(format!("{ACCOUNT}/{name}")).map_err(|error| {
        io::Error::other(format!(
            "{ACCOUNT}/{name}: {error}\n    next: set automountServiceAccountToken for the pod"
        ))
    })?;
    Ok(text.trim().to_owned())
}

fn entries(kind: Kind, body: &str) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let invalid =
        || io::Error::new(io::ErrorKind::InvalidData, format!("the API server's response is not a {kind:?}"));
    let object =
        serde_json::from_str::<Value>(body).ok().filter(|object| object["kind"] == format!("{kind:?}"));
    let object = object.ok_or_else(invalid)?;
    let decode = |text: &str| match kind {
        Kind::Secret => STANDARD.decode(text).ok(),
        Kind::ConfigMap => Some(text.into()),
    };
    // An empty object has no `data`.
    let data = object["data"].as_object().into_iter().flatten();
    let decoded = data.map(|(key, value)| Some((key.clone(), decode(value.as_str()?)?)));
    decoded.collect::<Option<_>>().ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_of_a_config_map_are_plain_text() {
        assert_eq!(
            entries(Kind::ConfigMap, r#"{"kind":"ConfigMap","data":{"a":"aGk="}}"#).unwrap()["a"],
            b"aGk="
        );
        assert!(entries(Kind::ConfigMap, r#"{"kind":"Secret","data":{"a":"aGk="}}"#).is_err());
    }

    #[test]
    fn only_a_well_formed_secret_is_accepted() {
        let entries = |body| entries(Kind::Secret, body);
        assert_eq!(entries(r#"{"kind":"Secret","data":{"a":"aGk="}}"#).unwrap()["a"], b"hi");
        assert!(entries(r#"{"kind":"Secret"}"#).unwrap().is_empty());
        for body in ["", "[]", r#"{"kind":"Status"}"#, r#"{"kind":"Secret","data":{"a":"not base64"}}"#] {
            assert!(entries(body).is_err(), "{body}");
        }
    }
}
