//! SKELETON: the agreed interface of the registry's decisions. Its owner splits it into modules and keeps the signatures.
#![allow(clippy::todo, unused_variables, dead_code)]

use std::sync::Arc;

use bytes::Bytes;
use ottla_schemas::{Compatibility, Schema};

/// The size of a request's body.
pub const MAX_BODY_BYTES: usize = 8 << 20;

/// A parsed request of the REST API.
#[derive(Debug, Clone)]
pub struct Request(());

/// What a request does with the registry's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// It does not depend on the state, such as `GET /` and `GET /schemas/types`.
    None,
    /// It fetches the schema of an ID or GUID, and nothing that can change while the ID exists. It is cheap.
    ReadById,
    /// Any other read, including lookups and compatibility checks.
    Read,
    /// It may produce records.
    Write,
}

impl Request {
    /// Parses a request. `target` is the percent-encoded path with its query.
    ///
    /// # Errors
    /// The response for an unknown route, a wrong method or media type, or an invalid body.
    pub fn parse(
        method: &str,
        target: &str,
        content_type: Option<&str>,
        body: &[u8],
    ) -> Result<Request, Response> {
        todo!()
    }

    /// What the request does with the registry's state.
    pub fn access(&self) -> Access {
        todo!()
    }
}

/// An HTTP response, whose body is JSON unless it is the bare text of a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub body: Bytes,
}

impl Response {
    /// An error with one of Confluent's codes, whose first three digits are the status.
    pub fn error(code: u32, message: &str) -> Response {
        todo!()
    }
}

/// What a principal does with a subject, or with the registry as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Lists subjects, reads or looks up schemas, or checks compatibility.
    Read,
    /// Registers a schema.
    Write,
    /// Deletes a subject or version.
    Delete,
    /// Reads a configuration or mode.
    DescribeConfig,
    /// Changes a configuration or mode, or imports a schema with its ID.
    AlterConfig,
}

/// Decides what the principal of a request may do.
pub trait Authorizer {
    /// `subject` is qualified (`:.context:name`) outside the default context. `None` is a context or the registry as a whole.
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool;
}

/// A record of `_schemas`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The key.
    pub key: Vec<u8>,
    /// `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// The outcome of a request.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Decision {
    /// The records to append as one batch, directly after those that the registry has applied.
    pub records: Vec<Record>,
    /// The response, which is valid once the records are committed.
    pub response: Response,
    /// Whether the records change the response to any [`Access::ReadById`] request that succeeds now.
    pub removes_schemas: bool,
}

/// The subjects, schemas and settings that the records of `_schemas` describe. It is `Send` and `Sync`.
#[derive(Debug)]
pub struct Registry(());

impl Registry {
    /// An empty registry. `default_level` applies where no record sets a compatibility level.
    pub fn new(default_level: Compatibility) -> Registry {
        todo!()
    }

    /// Applies the next committed record. It parses no schema, and skips a record that it cannot read.
    pub fn apply(&mut self, offset: i64, timestamp_ms: i64, key: &[u8], value: Option<&[u8]>) {
        todo!()
    }

    /// Decides a request, without changing the state. Except for [`Access::ReadById`], this may parse and compare schemas.
    pub fn decide(&self, request: &Request, authorizer: &dyn Authorizer, now_ms: i64) -> Decision {
        todo!()
    }

    /// The IDs of a subject's versions that are not deleted.
    pub fn ids_of(&self, subject: &str) -> Vec<i32> {
        todo!()
    }

    /// Parses the schema of an ID in the context of `subject`, with its references. Also returns the size of their texts.
    ///
    /// # Errors
    /// The ID is unknown, or its schema cannot be parsed.
    pub fn schema(&self, subject: &str, id: i32) -> Result<(Arc<Schema>, usize), ottla_schemas::Error> {
        todo!()
    }

    /// The numbers of subjects and of schemas.
    pub fn counts(&self) -> (usize, usize) {
        todo!()
    }
}
