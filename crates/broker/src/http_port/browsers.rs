//! Keeps web pages from using a browser to reach a port (CSRF and DNS rebinding).
//!
//! The port serves no page, so every request with an Origin comes from a foreign one. A rebound page reads without an
//! Origin, so the Host of a browser's request must name this node. Other clients may use any name, such as a Service's.

use hyper::Method;
use hyper::header::{ACCEPT_LANGUAGE, CONTENT_TYPE, HOST, HeaderMap, HeaderName, ORIGIN};
use ottla_http::hosts::{HostNames, name_of};

const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Returns the reason if a web page may have made the request.
pub(crate) fn check(method: &Method, headers: &HeaderMap, names: &HostNames) -> Result<(), &'static str> {
    const FOREIGN: &str = "requests from web pages are not allowed; call this API from a server";
    let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    if headers.contains_key(ORIGIN) {
        return Err(FOREIGN);
    }
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    match text(FETCH_SITE) {
        // A user may open a URL or follow a link.
        Some(_) if is_read && text(FETCH_MODE) == Some("navigate") => {}
        Some(_) => return Err(FOREIGN),
        // A page can neither remove Accept-Language nor add Sec-Fetch-Mode. Node.js sends that without Sec-Fetch-Site.
        None if !headers.contains_key(ACCEPT_LANGUAGE) || headers.contains_key(FETCH_MODE) => return Ok(()),
        None => {}
    }
    // Old browsers post a form without an Origin.
    let is_json =
        text(CONTENT_TYPE).and_then(|it| it.split(';').next()).is_some_and(|it| it.trim().ends_with("json"));
    if method == Method::POST && !is_json {
        return Err(FOREIGN);
    }
    match text(HOST) {
        Some(host) if names.has(name_of(host)) => Ok(()),
        _ => Err(
            "a request with Accept-Language is taken for a browser's, and its Host must name this node; add the name to ottla.ops.hosts",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `headers` has `name=value` pairs, separated by spaces.
    fn is_allowed(method: Method, headers: &str) -> bool {
        let pairs = headers.split(' ').map(|pair| pair.split_once('=').unwrap());
        let headers = pairs
            .map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()))
            .collect();
        check(&method, &headers, &HostNames::new(["Kafka1.example.com".to_owned(), String::new()])).is_ok()
    }

    #[test]
    fn programs_may_use_any_host_name() {
        for headers in ["host=registry:8081", "host=kafka.default.svc accept-language=* sec-fetch-mode=cors"]
        {
            assert!(is_allowed(Method::GET, headers) && is_allowed(Method::POST, headers), "{headers}");
        }
    }

    #[test]
    fn a_browser_reads_only_under_the_names_of_the_node() {
        let reads = |host: &str| is_allowed(Method::GET, &format!("accept-language=* host={host}"));
        for own in ["localhost:8081", "10.1.2.3", "[::1]:8081", "KAFKA1.example.com.:8081"] {
            assert!(reads(own), "{own}");
        }
        for foreign in ["evil.example:8081", "127.0.0.1.evil.example", "", ":8081", "[::1"] {
            assert!(!reads(foreign), "{foreign}");
        }
        assert!(is_allowed(Method::GET, "host=localhost sec-fetch-site=none sec-fetch-mode=navigate"));
        assert!(!is_allowed(Method::GET, "host=localhost sec-fetch-site=cross-site sec-fetch-mode=no-cors"));
    }

    #[test]
    fn no_page_can_write() {
        for headers in [
            "origin=http://localhost:8081 content-type=application/json",
            "origin=null",
            "sec-fetch-site=cross-site sec-fetch-mode=navigate",
            "accept-language=en",
            "accept-language=en content-type=application/x-www-form-urlencoded",
            "accept-language=en content-type=text/plain;application/json",
        ] {
            assert!(!is_allowed(Method::POST, &format!("host=localhost:8081 {headers}")), "{headers}");
        }
        assert!(is_allowed(Method::POST, "host=localhost accept-language=en content-type=application/json"));
    }
}
