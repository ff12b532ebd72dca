//! The table of API routes. One entry gives a route its method, its access rule, its typed handler and its OpenAPI
//! description, so they cannot disagree.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{ApiError, Call, Change};
use crate::guard::RouteKind;
use crate::response::{HttpResponse, json};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_BODY_LIMIT: usize = 1 << 20;

/// No parameters, no request body, or no details of a change.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Empty {}

type Pending = Pin<Box<dyn Future<Output = Result<HttpResponse, ApiError>> + Send>>;
type Handler = Box<dyn Fn(Call, Input) -> Result<Pending, ApiError> + Send + Sync>;
#[cfg(test)]
type SchemaOf = fn(&mut schemars::SchemaGenerator) -> schemars::Schema;

#[cfg(test)]
use schemars::JsonSchema as Described;
/// A type in `openapi.json`. Only the test that keeps that file current generates schemas.
#[cfg(not(test))]
pub(super) trait Described {}
#[cfg(not(test))]
impl<T> Described for T {}

/// The undecoded arguments of a handler.
pub(super) struct Input {
    /// The path and query parameters, in query syntax.
    pub(super) parameters: String,
    pub(super) body: Bytes,
}

impl Input {
    fn parameters<P: DeserializeOwned>(&self) -> Result<P, ApiError> {
        let pairs = form_urlencoded::parse(self.parameters.as_bytes());
        serde_path_to_error::deserialize(serde_urlencoded::Deserializer::new(pairs))
            .map_err(|error| ApiError::bad_request(format!("invalid parameter: {error}")))
    }

    /// A missing body is an empty object.
    fn body<B: DeserializeOwned>(&self) -> Result<B, ApiError> {
        let invalid = |why: String| ApiError::bad_request(format!("invalid request body: {why}"));
        let text = if self.body.is_empty() { &b"{}"[..] } else { &self.body };
        let mut reader = serde_json::Deserializer::from_slice(text);
        let body =
            serde_path_to_error::deserialize(&mut reader).map_err(|error| invalid(error.to_string()))?;
        reader.end().map_err(|error| invalid(error.to_string()))?;
        Ok(body)
    }
}

/// One method of one path.
pub(crate) struct Route {
    /// The path, with parameters in braces.
    pub(crate) path: &'static str,
    pub(super) summary: &'static str,
    pub(crate) kind: RouteKind,
    pub(crate) timeout: Duration,
    pub(crate) body_limit: usize,
    #[cfg(test)]
    pub(super) content_type: &'static str,
    #[cfg(test)]
    pub(super) parameters: SchemaOf,
    #[cfg(test)]
    pub(super) request: Option<SchemaOf>,
    #[cfg(test)]
    pub(super) response: Option<SchemaOf>,
    pub(super) handler: Handler,
}

impl Route {
    /// A GET route that returns JSON.
    pub(super) fn get<P, R, F>(path: &'static str, summary: &'static str, handler: fn(Call, P) -> F) -> Route
    where
        P: DeserializeOwned + Described + 'static,
        R: Serialize + Described,
        F: Future<Output = Result<R, ApiError>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |call, input| {
            let result = handler(call, input.parameters()?);
            Ok(Box::pin(async move { Ok(json(StatusCode::OK, &result.await?)) }))
        });
        Route::new::<P>(path, summary, handler).returning::<R>()
    }

    /// A POST route that takes and returns JSON, and changes nothing.
    pub(super) fn query<P, B, R, F>(
        path: &'static str,
        summary: &'static str,
        handler: fn(Call, P, B) -> F,
    ) -> Route
    where
        P: DeserializeOwned + Described + 'static,
        B: DeserializeOwned + Described + 'static,
        R: Serialize + Described,
        F: Future<Output = Result<R, ApiError>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |call, input| {
            let result = handler(call, input.parameters()?, input.body()?);
            Ok(Box::pin(async move { Ok(json(StatusCode::OK, &result.await?)) }))
        });
        Route {
            kind: RouteKind::Query,
            body_limit: DEFAULT_BODY_LIMIT,
            #[cfg(test)]
            request: Some(schemars::SchemaGenerator::subschema_for::<B>),
            ..Route::new::<P>(path, summary, handler).returning::<R>()
        }
    }

    /// A POST route that changes the cluster. Its handler must change nothing if [`Call::dry_run`] is set.
    pub(super) fn change<P, B, R, F>(
        path: &'static str,
        summary: &'static str,
        handler: fn(Call, P, B) -> F,
    ) -> Route
    where
        P: DeserializeOwned + Described + 'static,
        B: DeserializeOwned + Described + 'static,
        R: Serialize + Described,
        F: Future<Output = Result<Change<R>, ApiError>> + Send + 'static,
    {
        Route { kind: RouteKind::Change, ..Route::query(path, summary, handler) }
    }

    /// A GET route that builds its own response.
    pub(super) fn raw<P, F>(
        path: &'static str,
        summary: &'static str,
        #[cfg_attr(not(test), expect(unused_variables))] content_type: &'static str,
        handler: fn(Call, P) -> F,
    ) -> Route
    where
        P: DeserializeOwned + Described + 'static,
        F: Future<Output = Result<HttpResponse, ApiError>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |call, input| Ok(Box::pin(handler(call, input.parameters()?))));
        Route {
            #[cfg(test)]
            content_type,
            ..Route::new::<P>(path, summary, handler)
        }
    }

    fn new<P: Described>(path: &'static str, summary: &'static str, handler: Handler) -> Route {
        Route {
            path,
            summary,
            kind: RouteKind::Read,
            timeout: DEFAULT_TIMEOUT,
            body_limit: 0,
            #[cfg(test)]
            content_type: crate::response::JSON,
            #[cfg(test)]
            parameters: P::json_schema,
            #[cfg(test)]
            request: None,
            #[cfg(test)]
            response: None,
            handler,
        }
    }

    fn returning<R: Described>(self) -> Route {
        Route {
            #[cfg(test)]
            response: Some(schemars::SchemaGenerator::subschema_for::<R>),
            ..self
        }
    }

    /// Sets the time within which the response must begin.
    pub(super) fn timeout(self, timeout: Duration) -> Route {
        Route { timeout, ..self }
    }

    /// Sets the largest request body, in bytes.
    pub(super) fn body_limit(self, body_limit: usize) -> Route {
        Route { body_limit, ..self }
    }

    pub(crate) fn method(&self) -> Method {
        if self.kind == RouteKind::Read { Method::GET } else { Method::POST }
    }

    fn segments(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.path.split('/').skip(1)
    }

    /// Returns whether this route serves a percent-decoded path.
    pub(super) fn matches(&self, path: &[String]) -> bool {
        self.segments().count() == path.len()
            && self.segments().zip(path).all(|(own, given)| parameter_name(own).is_some() || own == given)
    }

    /// Returns the names of the path parameters, each with the index of its segment.
    pub(super) fn path_parameters(&self) -> impl Iterator<Item = (&'static str, usize)> + use<> {
        self.segments().enumerate().filter_map(|(index, segment)| Some((parameter_name(segment)?, index)))
    }
}

fn parameter_name(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Sample {
        limit: Option<u32>,
    }

    fn input(parameters: &str, body: &'static str) -> Input {
        Input { parameters: parameters.to_owned(), body: body.into() }
    }

    #[test]
    fn invalid_arguments_are_named() {
        assert_eq!(input("limit=3", "").parameters(), Ok(Sample { limit: Some(3) }));
        assert_eq!(input("", "").body(), Ok(Sample { limit: None }));
        for (result, cause) in [
            (input("limit=x", "").parameters::<Sample>(), "limit"),
            (input("", r#"{"limit": -1}"#).body(), "limit"),
            (input("", r#"{"limt": 1}"#).body(), "limt"),
            (input("", "{} {}").body(), "trailing"),
        ] {
            let error = result.expect_err(cause);
            assert!(error.status == 400 && error.why.contains(cause), "{error:?}");
        }
    }
}
