//! Chooses the proxy for a URL: from Java's networking properties if they name one, else from the usual variables.

use std::net::IpAddr;

use hyper_util::client::proxy::matcher::Matcher;
use ottla_security::jvm::SystemProperties;
use reqwest::Url;

/// The proxies of this process. Their URLs may hold credentials.
#[derive(Default)]
pub(super) struct Proxies {
    http: Option<Url>,
    https: Option<Url>,
    exceptions: Exceptions,
}

/// The hosts that are reached directly.
#[derive(Default)]
enum Exceptions {
    /// Java's meaning of an empty `http.nonProxyHosts`: even loopback addresses go through the proxy.
    #[default]
    None,
    /// Loopback addresses and the patterns of `http.nonProxyHosts`, in lower case.
    Java(String),
    /// Loopback addresses and the hosts that this matcher does not intercept, which are those of `no_proxy`.
    Variable(Box<Matcher>),
}

impl Proxies {
    /// Reads the settings from the environment variables that `variable` returns.
    pub(super) fn read(variable: &dyn Fn(&str) -> Option<String>) -> Result<Proxies, String> {
        let java = Proxies::of_java(&SystemProperties::read(variable))?;
        if java.http.is_some() || java.https.is_some() {
            return Ok(java);
        }
        let set = |name: &str| {
            let values = [variable(name), variable(&name.to_uppercase())];
            values.into_iter().flatten().find(|value| !value.trim().is_empty())
        };
        let proxy = |name: &'static str| {
            let found = [name, "all_proxy"].into_iter().find_map(|name| Some((name, set(name)?)));
            found.map(|(name, value)| proxy_url(name, value.trim())).transpose()
        };
        // Only the matcher's `no_proxy` rules are used; its proxy is a placeholder.
        let matcher = Matcher::builder().all("http://proxy.invalid").no(set("no_proxy").unwrap_or_default());
        Ok(Proxies {
            http: proxy("http_proxy")?,
            https: proxy("https_proxy")?,
            exceptions: Exceptions::Variable(Box::new(matcher.build())),
        })
    }

    fn of_java(properties: &SystemProperties) -> Result<Proxies, String> {
        let get = |name: &str| properties.get(name).filter(|value| !value.is_empty());
        // In the order of Java's `DefaultProxySelector`.
        let proxy = |scheme: &str, default_port: &str| {
            let own = format!("{scheme}.proxy");
            let candidates = [
                (&*own, "http", default_port),
                ("proxy", "http", default_port),
                ("socksProxy", "socks5h", "1080"),
            ];
            for (prefix, protocol, default_port) in candidates {
                let Some(host) = get(&format!("{prefix}Host")) else { continue };
                let port = get(&format!("{prefix}Port")).unwrap_or(default_port);
                let host = host.trim_matches(['[', ']']);
                let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
                let name = format!("-D{prefix}Host and -D{prefix}Port");
                let mut url = proxy_url(&name, &format!("{protocol}://{host}:{port}"))?;
                if let Some(user) = get(&format!("{prefix}User")) {
                    // A URL with a host accepts both. The setters encode everything but the percent sign.
                    let password = get(&format!("{prefix}Password")).map(|text| text.replace('%', "%25"));
                    _ = url.set_username(&user.replace('%', "%25"));
                    _ = url.set_password(password.as_deref());
                }
                return Ok::<_, String>(Some(url));
            }
            Ok(None)
        };
        // Kafka's scripts pass on the quotes that operators write around the list.
        let exceptions = match properties.get("http.nonProxyHosts").map(|list| list.trim_matches(['"', '\'']))
        {
            Some("") => Exceptions::None,
            list => Exceptions::Java(list.unwrap_or_default().to_lowercase()),
        };
        Ok(Proxies { http: proxy("http", "80")?, https: proxy("https", "443")?, exceptions })
    }

    /// The proxy for requests to `url`; `None` for a direct connection.
    pub(super) fn for_url(&self, url: &Url) -> Option<&Url> {
        let proxy = if url.scheme() == "https" { &self.https } else { &self.http }.as_ref()?;
        let host = url.host_str()?;
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        let is_local = host == "localhost" || address.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified());
        let is_direct = match &self.exceptions {
            Exceptions::None => false,
            Exceptions::Java(patterns) => {
                is_local || patterns.split('|').any(|pattern| matches(pattern, host))
            }
            Exceptions::Variable(matcher) => {
                is_local
                    || format!("http://{host}").parse().is_ok_and(|uri| matcher.intercept(&uri).is_none())
            }
        };
        (!is_direct).then_some(proxy)
    }
}

/// Parses the URL of a proxy. The error names the setting and not its value, which may hold a password.
fn proxy_url(setting: &str, value: &str) -> Result<Url, String> {
    let url = if value.contains("://") { Url::parse(value) } else { Url::parse(&format!("http://{value}")) };
    let url = url.map_err(|error| format!("invalid proxy in {setting}: {error}"))?;
    match url.scheme() {
        "http" | "https" | "socks4" | "socks4a" | "socks5" | "socks5h" if url.has_host() => Ok(url),
        _ => Err(format!("invalid proxy in {setting}: write http://HOST:PORT or socks5://HOST:PORT")),
    }
}

/// Matches one pattern of `http.nonProxyHosts`, which may begin or end with `*`.
fn matches(pattern: &str, host: &str) -> bool {
    let text = pattern.trim_matches('*');
    match (pattern.starts_with('*'), pattern.ends_with('*')) {
        (true, true) => host.contains(text),
        (true, false) => host.ends_with(text),
        (false, true) => host.starts_with(text),
        (false, false) => host == text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(variables: &[(&str, &str)], url: &str) -> Result<Option<String>, String> {
        let proxies =
            Proxies::read(&|name| Some(variables.iter().find(|(known, _)| *known == name)?.1.to_owned()))?;
        Ok(proxies.for_url(&Url::parse(url).unwrap()).map(ToString::to_string))
    }

    #[test]
    fn java_properties_choose_the_proxy() {
        let both = "-Dhttp.proxyHost=a -Dhttp.proxyPort=3128 -Dhttps.proxyHost=b -Dhttp.nonProxyHosts=*.Corp|10.*|id";
        for (options, url, proxy) in [
            (both, "http://issuer.test/", Some("http://a:3128/")),
            (both, "https://issuer.test/", Some("http://b:443/")),
            (both, "https://x.corp/", None),
            (both, "http://10.1.2.3/", None),
            (both, "http://id/", None),
            (both, "http://127.0.0.1/", None),
            ("-Dhttp.proxyHost=a", "https://issuer.test/", None),
            ("-Dhttp.proxyHost=a -Dhttp.nonProxyHosts=", "http://localhost/", Some("http://a/")),
            ("-DproxyHost=::1 -DproxyPort=8", "https://issuer.test/", Some("http://[::1]:8/")),
            ("-DsocksProxyHost=s", "https://issuer.test/", Some("socks5h://s:1080")),
        ] {
            let variables = [("KAFKA_OPTS", options), ("all_proxy", "ignored:1")];
            assert_eq!(chosen(&variables, url).unwrap().as_deref(), proxy, "{options} for {url}");
        }
    }

    #[test]
    fn variables_choose_the_proxy() {
        let variables =
            [("HTTPS_PROXY", "a:3128"), ("all_proxy", "http://b:1"), ("NO_PROXY", ".corp, 10.0.0.0/8")];
        for (url, proxy) in [
            ("https://issuer.test/", Some("http://a:3128/")),
            ("http://issuer.test/", Some("http://b:1/")),
            ("https://x.corp/", None),
            ("https://10.1.2.3/", None),
            ("https://[::1]/", None),
        ] {
            assert_eq!(chosen(&variables, url).unwrap().as_deref(), proxy, "{url}");
        }
        assert_eq!(chosen(&[], "https://issuer.test/"), Ok(None));
        let error = chosen(&[("https_proxy", "ftp://me:secret@a")], "https://issuer.test/").unwrap_err();
        assert!(error.contains("https_proxy") && !error.contains("secret"), "{error}");
    }
}
