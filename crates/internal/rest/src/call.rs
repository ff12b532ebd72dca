//! A request whose caller is known and whose body has been read.

use std::sync::Arc;

use bytes::Bytes;
use hyper::Method;
use hyper::header::{ACCEPT, AsHeaderName, HOST};
use hyper::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::de::DeserializeOwned;

use crate::clients::Client;
use crate::error::{BAD_REQUEST, Error, Result, TOO_LARGE};
use crate::gateway::Gateway;
use crate::host::{Caller, Identity};
use crate::reply::{JSON, V2_JSON};

/// The limit of a body that has no records.
const MAX_DOCUMENT_BYTES: usize = 1 << 20;

pub(crate) struct Call {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) caller: Caller,
    pub(crate) head: Parts,
    /// The decoded segments of the path.
    pub(crate) path: Vec<String>,
    pub(crate) body: Bytes,
}

impl Call {
    /// Creates a call with an empty body.
    pub(crate) fn new(gateway: Arc<Gateway>, caller: Caller, head: Parts) -> Result<Call> {
        let segments = head.uri.path().split('/').filter(|segment| !segment.is_empty());
        let decoded = segments.map(|segment| percent_decode_str(segment).decode_utf8().map(String::from));
        let path = decoded
            .collect::<Result<_, _>>()
            .map_err(|_| Error::new(BAD_REQUEST, "the path is not UTF-8"))?;
        Ok(Call { gateway, caller, head, path, body: Bytes::new() })
    }

    /// Returns the method. HEAD counts as GET, because the server omits the body of its response.
    pub(crate) fn method(&self) -> &str {
        if self.head.method == Method::HEAD { "GET" } else { self.head.method.as_str() }
    }

    pub(crate) fn segments(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    /// Returns the value of a header, unless it is not ASCII.
    pub(crate) fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    pub(crate) fn query<T: DeserializeOwned>(&self) -> Result<T> {
        serde_urlencoded::from_str(self.head.uri.query().unwrap_or_default())
            .map_err(|error| Error::new(BAD_REQUEST, format!("the query is invalid: {error}")))
    }

    /// Rejects a query parameter that is almost one of `known`. Others are ignored, because some senders add their own.
    pub(crate) fn check_spelling(&self, known: &[&str]) -> Result<()> {
        let parameters: Vec<(String, String)> = self.query()?;
        match parameters.iter().find_map(|(name, _)| Some((name, misspelled(name, known)?))) {
            Some((name, meant)) => {
                Err(Error::new(BAD_REQUEST, format!("there is no parameter {name}; write {meant}")))
            }
            None => Ok(()),
        }
    }

    /// Returns the body without the byte order mark that some editors put before JSON.
    pub(crate) fn text(&self) -> &[u8] {
        self.body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&self.body)
    }

    /// Parses the body. An empty one counts as `{}`.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        if self.body.len() > MAX_DOCUMENT_BYTES {
            return Err(Error::new(TOO_LARGE, "the body of this request is limited to 1 MiB"));
        }
        Ok(serde_json::from_slice(if self.text().trim_ascii().is_empty() { b"{}" } else { self.text() })?)
    }

    /// Returns the media type of a JSON response.
    pub(crate) fn media_type(&self) -> &'static str {
        let accept = self.header(ACCEPT).unwrap_or_default();
        let is_v2 = match self.path.first().map(String::as_str) {
            Some("topics") => self.path.len() < 3 || self.path.last().is_some_and(|last| last != "records"),
            first => matches!(first, None | Some("brokers" | "consumers")),
        };
        if is_v2 && (accept.contains("vnd.kafka") || !accept.contains(JSON)) { V2_JSON } else { JSON }
    }

    /// Returns the URL at which the caller reaches the API.
    pub(crate) fn base_url(&self) -> String {
        let settings = &self.gateway.settings;
        settings.url.clone().unwrap_or_else(|| {
            let is_secure = settings.uses_tls || self.header("x-forwarded-proto") == Some("https");
            format!(
                "{}://{}",
                if is_secure { "https" } else { "http" },
                self.header(HOST).unwrap_or("localhost")
            )
        })
    }

    /// Returns the identity under which the caller's requests are authorized.
    pub(crate) fn identity(&self) -> Identity {
        let Caller { principal, address } = &self.caller;
        let address = self.gateway.host.depends_on_address(principal).then_some(*address);
        Identity { principal: principal.clone(), address }
    }

    pub(crate) async fn client(&self) -> Result<Arc<Client>> {
        self.gateway.clients.get(&self.caller, self.identity()).await
    }

    /// Returns a client with the caller's address, which the audit log records for a change.
    pub(crate) async fn audited_client(&self) -> Result<Arc<Client>> {
        let Caller { principal, address } = &self.caller;
        let identity = Identity { principal: principal.clone(), address: Some(*address) };
        self.gateway.clients.get(&self.caller, identity).await
    }
}

/// Parses a segment of the path that is a number, such as a partition.
pub(crate) fn number(segment: &str, not_found: u32) -> Result<i32> {
    segment.parse().map_err(|_| Error::new(not_found, format!("'{segment}' in the path is not a number")))
}

/// Encodes a name as one segment of a path.
pub(crate) fn segment(name: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(name, RESERVED).to_string()
}

/// Returns the one of `known` that `name` is a misspelling of.
pub(crate) fn misspelled<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    if known.contains(&name) || name.len() > 64 {
        return None;
    }
    let letters = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphabetic(), "");
    let is_near = |it: &&str| strsim::osa_distance(&letters(name), &letters(it)) <= 1 + it.len() / 12;
    known.iter().copied().find(is_near)
}
