//! The settings of the HTTP API, and those that it shares with the schema registry: a port, and the listener that secures it.

use std::net::IpAddr;

use super::NodeConfig;
use crate::endpoint::{HostPort, Listener, SecurityProtocol};
use crate::keys::{node_key, suggest_node_key};
use crate::problem::{Problem, Problems};

/// The keys of one port.
pub(super) struct PortKeys {
    prefix: &'static str,
    name: &'static str,
    /// What it serves.
    subject: &'static str,
    usual_port: u16,
}

pub(super) const REGISTRY: PortKeys = PortKeys {
    prefix: "ottla.schema.registry.",
    name: "schema registry",
    subject: "schemas",
    usual_port: 8081,
};
const HTTP_API: PortKeys =
    PortKeys { prefix: "ottla.http.", name: "HTTP API", subject: "the HTTP API", usual_port: 8082 };
const ORIGINS: &str = "ottla.http.cors.origins";
const URL: &str = "ottla.http.url";

/// The settings of a port that serves HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpPortConfig {
    /// `None` if this node does not serve it.
    pub listener: Option<HostPort>,
    /// The most open connections.
    pub max_connections: usize,
    /// The listener whose certificates and users apply. With a `listener`, this is `None` only if the broker has no authorizer and all its
    /// listeners are PLAINTEXT.
    pub security: Option<Listener>,
}

impl NodeConfig {
    /// Returns the port of the HTTP API, after validating all `ottla.http.*` settings.
    ///
    /// # Errors
    /// A key is misspelled, a value is invalid, or the port would be less protected than the broker's listeners.
    pub fn http_api(&self) -> Result<HttpPortConfig, Problems> {
        let (settings, mut errors) = (&self.settings, Vec::new());
        let port = HTTP_API.read(self, &mut errors);
        let after_scheme =
            |url: &str| ["http://", "https://"].iter().find_map(|it| url.strip_prefix(it)).map(str::to_owned);
        for origin in settings.list(ORIGINS) {
            // A browser sends no path, so an origin with one would never match.
            if origin != "*"
                && origin
                    .split_once("://")
                    .is_none_or(|(_, host)| host.is_empty() || host.contains(['/', '*']))
            {
                let problem = settings.problem(ORIGINS, format!("'{origin}' in {ORIGINS} is not an origin"));
                errors.push(problem.allowed(
                    "scheme://host[:port] without a path, for example https://app.example.com, or *",
                ));
            }
        }
        if settings.text(URL).is_some_and(|url| after_scheme(&url).is_none_or(|rest| rest.is_empty())) {
            errors.push(
                settings
                    .problem(URL, format!("{URL} is not a URL"))
                    .allowed("for example https://kafka.example.com/api"),
            );
        }
        if errors.is_empty() { Ok(port) } else { Err(Problems { errors, warnings: Vec::new() }) }
    }
}

/// Returns whether `name` is meant for one of the ports. That includes a key with a listener's prefix, which nothing reads.
pub(super) fn is_key(name: &str) -> bool {
    name.contains(REGISTRY.prefix) || name.contains(HTTP_API.prefix)
}

impl PortKeys {
    fn key(&self, suffix: &str) -> String {
        format!("{}{suffix}", self.prefix)
    }

    pub(super) fn read(&self, config: &NodeConfig, errors: &mut Vec<Problem>) -> HttpPortConfig {
        errors.extend(self.misspelled(config));
        let listener = self.listener(config, errors);
        HttpPortConfig {
            security: listener.as_ref().and_then(|at| self.security(config, at, errors)),
            max_connections: config.settings.int(&self.key("max.connections")) as usize,
            listener,
        }
    }

    fn misspelled(&self, config: &NodeConfig) -> impl Iterator<Item = Problem> {
        let names = config.settings.iter().map(|(name, _)| name);
        names.filter(|name| name.contains(self.prefix) && node_key(name).is_none()).map(|name| {
            let problem = config.settings.problem(name, format!("{name} is not a key of the {}", self.name));
            match name.find(self.prefix).and_then(|at| suggest_node_key(&name[at..])) {
                Some(meant) => problem.next(format!("write {meant}")),
                None => problem.next("remove it"),
            }
        })
    }

    fn listener(&self, config: &NodeConfig, errors: &mut Vec<Problem>) -> Option<HostPort> {
        let (settings, key, port) = (&config.settings, self.key("listener"), self.usual_port);
        let text = settings.text(&key).filter(|text| !text.eq_ignore_ascii_case("off"))?;
        // A scheme is rejected because it would be ignored: `https://` must not result in a port without TLS.
        let Some(at) = HostPort::parse(&text).ok().filter(|at| !at.host.is_empty() && !text.contains("://"))
        else {
            let problem = settings.problem(&key, format!("{key} is not in the form host:port"));
            errors.push(
                problem.allowed(format!("host:port, for example localhost:{port} or 0.0.0.0:{port}, or off")),
            );
            return None;
        };
        if !config.roles.broker {
            let problem =
                settings.problem(&key, format!("{key} is set, but only a broker can serve {}", self.subject));
            errors.push(problem.next("remove it from the controller's configuration"));
            return None;
        }
        Some(at)
    }

    /// Returns the listener that secures the port. No listener is chosen by default, because the ones of a broker often differ in who can
    /// reach them.
    fn security(&self, config: &NodeConfig, at: &HostPort, errors: &mut Vec<Problem>) -> Option<Listener> {
        let (settings, key, title) = (&config.settings, self.key("security.listener.name"), self.name);
        let candidates = || {
            let all = config.listeners.brokers().map(|it| format!("{} ({})", it.name, it.protocol.name()));
            all.collect::<Vec<_>>().join(", ")
        };
        let Some(name) = settings.text(&key) else {
            let has_authorizer =
                settings.text("authorizer.class.name").is_some_and(|class| !class.is_empty());
            if has_authorizer
                || config.listeners.brokers().any(|it| it.protocol != SecurityProtocol::Plaintext)
            {
                let message =
                    format!("{key} is missing: this broker is secured, and its {title} would not be");
                let next = format!("set {key} to the listener whose clients use the {title}");
                errors
                    .push(settings.problem(&self.key("listener"), message).allowed(candidates()).next(next));
            }
            return None;
        };
        let Some(listener) = config.listeners.brokers().find(|it| it.name.eq_ignore_ascii_case(&name)) else {
            errors.push(
                settings
                    .problem(&key, format!("{key} does not name a listener of this broker"))
                    .allowed(candidates()),
            );
            return None;
        };
        let is_local = at.host == "localhost" || at.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let cleartext = self.key("cleartext.credentials.enable");
        if listener.protocol == SecurityProtocol::SaslPlaintext && !is_local && !settings.boolean(&cleartext)
        {
            let message = format!(
                "listener {} has no TLS, so the {title}'s clients would send passwords and tokens in clear text, even those of SCRAM users",
                listener.name
            );
            let next =
                format!("name a listener with SASL_SSL, or set {cleartext}=true if the network is encrypted");
            errors.push(settings.problem(&key, message).next(next));
        }
        Some(listener.clone())
    }
}
