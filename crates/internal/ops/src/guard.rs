//! Request checks against CSRF and DNS rebinding.
//!
//! The port does not always require a password, and a browser may hold a session cookie, so another site must
//! not be able to make a browser send requests here. The Host header must name this node, which defeats DNS
//! rebinding, and the Origin and `Sec-Fetch-*` headers must not indicate another site.
//!
//! A proxy may replace Host or drop its port, so the Origin of the console's own requests can differ from it.
//! [`check_origin`] then requires other evidence that the request is same-origin.

use hyper::header::{CONTENT_LENGTH, HOST, HeaderMap, ORIGIN, TRANSFER_ENCODING};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_http::hosts::{HostNames, is_loopback, name_of};

use crate::api;
use crate::auth::Peer;
use crate::query::Target;

/// Headers that mark a request as a browser's. Browsers add Accept-Language to every request: a page can change its
/// value, but cannot remove it. Probes and scrapers send none of these.
const BROWSER_HEADERS: [&str; 3] = ["accept-language", "origin", "sec-fetch-site"];

/// Probe and scrape paths. Monitoring systems may use any host name, so only browsers get the Host and Origin checks.
const PROBE_PATHS: [&str; 5] = ["/insync", "/livez", "/metrics", "/ok-to-stop", "/readyz"];

/// The header that marks the console's own requests. A cross-origin page cannot set it without a CORS
/// preflight, which is rejected.
pub(crate) const CONSOLE_HEADER: &str = "x-ottla-console";

/// The kind of operation that a URL path selects. The path is percent-decoded first, as in the router, so
/// `%6Fffsets` cannot bypass the check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RouteKind {
    /// A read-only route.
    Read,
    /// Login or logout.
    Session,
    /// A POST that changes nothing.
    Query,
    /// A POST that changes the cluster.
    Change,
}

impl RouteKind {
    /// Returns `None` if the path does not accept the method.
    fn of(method: &Method, path: &str) -> Option<RouteKind> {
        let parts = Target::read(path, None).map(|target| target.path).unwrap_or_default();
        if matches!(&parts[..], [only] if only == "login" || only == "logout") {
            return (method == Method::POST).then_some(RouteKind::Session);
        }
        match api::find(method, &parts) {
            Some(route) => Some(route.kind),
            None if api::find(&Method::POST, &parts).is_some() => None,
            None => matches!(*method, Method::GET | Method::HEAD).then_some(RouteKind::Read),
        }
    }
}

/// Returns the value of a path's Allow header.
pub(crate) fn allowed_methods(path: &str) -> &'static str {
    match [Method::GET, Method::POST].map(|method| RouteKind::of(&method, path).is_some()) {
        [true, true] => "GET, HEAD, POST",
        [false, true] => "POST",
        [_, false] => "GET, HEAD",
    }
}

/// Headers that show that a request came through a proxy.
const FORWARDED: [&str; 3] = ["forwarded", "x-forwarded-for", "via"];

/// Returns whether the request comes from loopback and not through a proxy. A local proxy that adds none of
/// these headers looks like a local client.
pub(crate) fn is_local(head: &Parts, from: Peer) -> bool {
    from.address.to_canonical().is_loopback()
        && !FORWARDED.iter().any(|name| head.headers.contains_key(*name))
}

/// A rejected request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) status: StatusCode,
    pub(crate) why: String,
}

fn reject<T>(status: StatusCode, why: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection { status, why: why.into() })
}

/// Checks a request's method and body, and returns whether it is a POST to the API.
fn check_form(head: &Parts) -> Result<bool, Rejection> {
    let path = head.uri.path();
    let Some(route_kind) = RouteKind::of(&head.method, path) else {
        let why = format!("this route accepts only {}", allowed_methods(path));
        return reject(StatusCode::METHOD_NOT_ALLOWED, why);
    };
    let is_api_post = matches!(route_kind, RouteKind::Query | RouteKind::Change);
    let has_body = head.headers.get(CONTENT_LENGTH).is_some_and(|length| length != "0");
    if !is_api_post && (has_body || head.headers.contains_key(TRANSFER_ENCODING)) {
        return reject(StatusCode::PAYLOAD_TOO_LARGE, "requests to this route must not have a body");
    }
    Ok(is_api_post)
}

/// Checks a request's method, body, CSRF header, Host and Origin.
pub(crate) fn check(head: &Parts, names: &HostNames) -> Result<(), Rejection> {
    let (path, is_api_post) = (head.uri.path(), check_form(head)?);
    if PROBE_PATHS.contains(&path) && !BROWSER_HEADERS.iter().any(|name| head.headers.contains_key(*name)) {
        return Ok(());
    }
    if is_api_post && !head.headers.contains_key(CONSOLE_HEADER) {
        return reject(
            StatusCode::FORBIDDEN,
            "POST requests to the API require the header x-ottla-console: 1",
        );
    }
    check_host(head, names)
}

/// Checks a request for one of the console's files. They are public, and the script must load even if its origin is
/// rejected, because it shows the reason.
pub(crate) fn check_file(head: &Parts, names: &HostNames) -> Result<(), Rejection> {
    check_form(head)?;
    own_host(head, names).map(drop)
}

/// Checks that the Host header names this node and that the request is same-origin.
pub(crate) fn check_host(head: &Parts, names: &HostNames) -> Result<(), Rejection> {
    check_origin(&head.headers, &own_host(head, names)?, names)
}

/// Returns the requested host if it names this node.
fn own_host(head: &Parts, names: &HostNames) -> Result<String, Rejection> {
    let host = requested_host(head)?;
    let name = name_of(&host);
    if !names.has(name) {
        let why = format!(
            "{name} is not a host name of this node. If it is the name of the node or of its proxy, add it to ottla.ops.hosts and restart the node. IP addresses, localhost and the names in ottla.ops.listener and advertised.listeners are always accepted"
        );
        return reject(StatusCode::MISDIRECTED_REQUEST, why);
    }
    Ok(host)
}

/// Returns the requested host, with its port if any, from the single Host header or the URI authority.
fn requested_host(head: &Parts) -> Result<String, Rejection> {
    let mut hosts = head.headers.get_all(HOST).iter();
    let host = match (hosts.next(), hosts.next()) {
        (Some(one), None) => one.to_str().ok().map(str::to_owned),
        // HTTP/2 sends it as the URI authority.
        (None, _) => head.uri.authority().map(|authority| authority.as_str().to_owned()),
        _ => None,
    };
    let host = match head.uri.authority() {
        // If both are present, they must agree.
        Some(authority) => host.filter(|host| host == authority.as_str()),
        None => host,
    };
    host.ok_or(Rejection {
        status: StatusCode::BAD_REQUEST,
        why: "exactly one Host header is required".to_owned(),
    })
}

/// Checks that no page of another origin made the request.
fn check_origin(headers: &HeaderMap, host: &str, names: &HostNames) -> Result<(), Rejection> {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    // Another site may link here, but may not load resources from here.
    let site = text("sec-fetch-site");
    let is_foreign = site.is_some_and(|site| site != "same-origin" && site != "none");
    if is_foreign && text("sec-fetch-mode") != Some("navigate") {
        return reject(StatusCode::FORBIDDEN, "cross-site requests are not allowed");
    }
    let Some(origin) = text(ORIGIN.as_str()) else { return Ok(()) };
    let cross_origin = format!("cross-origin requests are not allowed: the origin {origin} is not {host}");
    let Some(page) = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://")) else {
        return reject(StatusCode::FORBIDDEN, cross_origin);
    };
    if page.eq_ignore_ascii_case(host) {
        return Ok(());
    }
    let name = name_of(page);
    let is_own_page = match site {
        // The browser has compared the origins. With Host replaced, only the page's name reveals DNS rebinding.
        Some("same-origin") => names.has(name),
        // Browsers send Sec-Fetch-Site only over HTTPS and to loopback addresses. Without it, the console's header
        // shows that the request needed no preflight, and the page's name must belong to this node.
        None if headers.contains_key(CONSOLE_HEADER) && is_loopback(name) => name.eq_ignore_ascii_case(host),
        None if headers.contains_key(CONSOLE_HEADER) => {
            names.lists(name) || name.eq_ignore_ascii_case(name_of(host))
        }
        _ => return reject(StatusCode::FORBIDDEN, cross_origin),
    };
    if is_own_page {
        return Ok(());
    }
    let advice = match is_loopback(name) {
        true => "make it pass on the Sec-Fetch-Site header, or the Host header with its port".to_owned(),
        false => format!("add {name} to ottla.ops.hosts and restart the node"),
    };
    reject(
        StatusCode::FORBIDDEN,
        format!("{cross_origin}. If the console is behind a proxy at that address, {advice}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::Request;

    fn check_request(method: &str, path: &str, headers: &[(&str, &str)]) -> Result<(), u16> {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (head, ()) = request.body(()).expect("a request").into_parts();
        let names = HostNames::new(["Kafka1.example.com".to_owned(), String::new()]);
        check(&head, &names).map_err(|reject| reject.status.as_u16())
    }

    fn by_host(host: &str) -> Result<(), u16> {
        check_request("GET", "/api/overview", &[("host", host)])
    }

    #[test]
    fn only_the_nodes_own_host_names_are_accepted() {
        for own in [
            "localhost",
            "localhost:8781",
            "LOCALHOST.:8781",
            "app.localhost:1",
            "127.0.0.1:8781",
            "[::1]:8781",
            "[::1]",
            "10.1.2.3",
            "kafka1.example.com:8781",
        ] {
            assert_eq!(by_host(own), Ok(()), "{own}");
        }
        for foreign in [
            "evil.example",
            "evil.example:8781",
            "127.0.0.1.evil.example",
            "localhost.evil.example:8781",
            "kafka1.example.com.evil.example",
            "",
            ":8781",
            "[::1",
        ] {
            assert_eq!(by_host(foreign), Err(421), "{foreign}");
        }
    }

    #[test]
    fn probes_and_scrapers_may_use_any_name() {
        for path in PROBE_PATHS {
            assert_eq!(check_request("GET", path, &[("host", "kafka-0.kafka.svc:8781")]), Ok(()), "{path}");
            assert_eq!(check_request("GET", path, &[]), Ok(()), "{path}");
        }
        assert_eq!(check_request("GET", "/healthz", &[("host", "kafka-0.kafka.svc:8781")]), Err(421));
        assert_eq!(check_request("GET", "/metrics/", &[("host", "evil.example")]), Err(421));
    }

    #[test]
    fn a_rebound_page_cannot_read_metrics_or_probes() {
        for path in PROBE_PATHS {
            for language in ["en-US", ""] {
                let from =
                    |host| check_request("GET", path, &[("host", host), ("accept-language", language)]);
                assert_eq!((from("evil.example:8781"), from("localhost:8781")), (Err(421), Ok(())), "{path}");
            }
        }
    }

    #[test]
    fn exactly_one_host_is_required_and_the_target_must_match_it() {
        assert_eq!(check_request("GET", "/", &[]), Err(400));
        assert_eq!(check_request("GET", "/", &[("host", "localhost"), ("host", "evil.example")]), Err(400));
        assert_eq!(check_request("GET", "http://localhost/", &[("host", "localhost")]), Ok(()));
        assert_eq!(check_request("GET", "http://localhost/", &[("host", "evil.example")]), Err(400));
        assert_eq!(check_request("GET", "http://evil.example/", &[("host", "evil.example")]), Err(421));
    }

    #[test]
    fn cross_origin_requests_are_rejected() {
        let from = |headers: &[(&str, &str)]| {
            let all: Vec<_> = [("host", "localhost:8781")].iter().chain(headers).copied().collect();
            check_request("GET", "/api/overview", &all)
        };
        assert_eq!(from(&[("origin", "http://localhost:8781")]), Ok(()));
        assert_eq!(from(&[("origin", "http://localhost:3000")]), Err(403));
        assert_eq!(from(&[("origin", "http://evil.example")]), Err(403));
        assert_eq!(from(&[("origin", "null")]), Err(403));
        assert_eq!(from(&[("sec-fetch-site", "same-origin"), ("sec-fetch-mode", "cors")]), Ok(()));
        assert_eq!(from(&[("sec-fetch-site", "same-site"), ("sec-fetch-mode", "no-cors")]), Err(403));
        assert_eq!(from(&[("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")]), Ok(()));
    }

    /// Sends a change as the console's script does. Browsers send `Sec-Fetch-Site` only to some origins.
    fn change(host: &str, origin: &str, site: Option<&str>) -> Result<(), u16> {
        let mut headers = vec![("host", host), ("origin", origin), (CONSOLE_HEADER, "1")];
        headers.extend(site.map(|site| ("sec-fetch-site", site)));
        check_request("POST", "/api/topics/a/delete", &headers)
    }

    #[test]
    fn a_proxy_may_replace_the_host_or_drop_its_port() {
        for (host, origin, site) in [
            ("127.0.0.1:8781", "http://localhost:8080", Some("same-origin")),
            ("127.0.0.1:8781", "https://kafka1.example.com", Some("same-origin")),
            ("127.0.0.1:8781", "https://[fd00::1]:8443", Some("same-origin")),
            ("127.0.0.1:8781", "http://kafka1.example.com:8080", None),
            ("localhost", "http://localhost:8080", Some("same-origin")),
            ("kafka1.example.com", "http://kafka1.example.com:8080", None),
            ("10.1.2.3", "http://10.1.2.3:8080", None),
        ] {
            assert_eq!(change(host, origin, site), Ok(()), "{origin} at {host}");
        }
    }

    #[test]
    fn a_proxy_admits_no_other_origin() {
        for (host, origin, site) in [
            // DNS rebinding to the proxy's address.
            ("127.0.0.1:8781", "http://evil.example:8080", None),
            ("127.0.0.1:8781", "https://evil.example", Some("same-origin")),
            // Pages on another port or host.
            ("localhost", "http://localhost:3000", Some("same-site")),
            ("localhost:8781", "http://localhost:3000", None),
            ("kafka1.example.com", "https://kafka1.example.com:3000", Some("same-site")),
            ("127.0.0.1:8781", "http://203.0.113.9", None),
            ("127.0.0.1:8781", "null", Some("same-origin")),
        ] {
            assert_eq!(change(host, origin, site), Err(403), "{origin} at {host}");
        }
        let form = [("host", "kafka1.example.com"), ("origin", "http://kafka1.example.com:3000")];
        assert_eq!(
            check_request("POST", "/logout", &form),
            Err(403),
            "a form cannot set the console's header"
        );
    }

    #[test]
    fn login_and_logout_require_a_same_origin_post() {
        let route_kind = |method, headers: &[(&str, &str)]| {
            let all: Vec<_> = [("host", "localhost:8781")].iter().chain(headers).copied().collect();
            check_request(method, "/login", &all)
        };
        assert_eq!((route_kind("POST", &[]), route_kind("GET", &[])), (Ok(()), Err(405)));
        assert_eq!(route_kind("POST", &[("origin", "http://localhost:8781")]), Ok(()));
        assert_eq!(route_kind("POST", &[("origin", "http://localhost:8782")]), Err(403));
        assert_eq!(route_kind("POST", &[("content-length", "9")]), Err(413));
        assert_eq!(check_request("POST", "/logout", &[("host", "evil.example")]), Err(421));
        assert_eq!(check_request("GET", "/%6Cogout", &[("host", "localhost")]), Err(405));
    }

    #[test]
    fn offset_reset_requires_the_console_header() {
        let moved = |method, path, headers: &[(&str, &str)]| {
            let all: Vec<_> = [("host", "localhost:8781")].iter().chain(headers).copied().collect();
            check_request(method, path, &all)
        };
        let (path, own) = ("/api/groups/a%2Fb/offsets", ("x-ottla-console", "1"));
        assert_eq!((moved("POST", path, &[own]), moved("GET", path, &[own])), (Ok(()), Err(405)));
        assert_eq!(moved("POST", path, &[]), Err(403), "a form of another page can send this much");
        assert_eq!(moved("POST", path, &[own, ("origin", "http://evil.example")]), Err(403));
        assert_eq!(moved("POST", path, &[own, ("sec-fetch-site", "same-site")]), Err(403));
        for same in ["/api/groups/a/%6Fffsets", "/%61pi/groups/a/offsets", "/api/groups//offsets"] {
            assert_eq!((moved("GET", same, &[]), moved("POST", same, &[])), (Err(405), Err(403)), "{same}");
        }
        for read_path in
            ["/api/groups/offsets", "/api/groups/a/b/offsets", "/api/groups/a", "/api/groups/a%2Foffsets"]
        {
            assert_eq!((moved("GET", read_path, &[]), moved("POST", read_path, &[own])), (Ok(()), Err(405)));
        }
    }

    #[test]
    fn other_routes_are_read_only() {
        for method in ["POST", "PUT", "DELETE", "OPTIONS", "PATCH"] {
            assert_eq!(check_request(method, "/livez", &[]), Err(405), "{method}");
        }
        assert_eq!(check_request("GET", "/livez", &[("content-length", "1")]), Err(413));
        assert_eq!(check_request("GET", "/livez", &[("content-length", "0")]), Ok(()));
        assert_eq!(check_request("GET", "/livez", &[("transfer-encoding", "chunked")]), Err(413));
    }
}
