//! A small HTTP/1.1 client for a registry or an HTTP API on this machine.

use std::fmt;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::body;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::frame;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

pub struct Response {
    pub status: u16,
    /// The lines of the headers.
    pub headers: String,
    pub body: Vec<u8>,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut all = self.headers.lines().filter_map(|line| line.split_once(':'));
        all.find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    pub fn json(&self) -> Result<Value> {
        serde_json::from_slice(&self.body).with_context(|| format!("the response is not JSON: {self}"))
    }

    /// Returns the body of a successful response.
    pub fn ok(&self) -> Result<Value> {
        ensure!(self.status == 200, "{self}");
        self.json()
    }

    /// Returns the `id` of a successful response.
    pub fn id(&self) -> Result<i64> {
        self.ok()?["id"].as_i64().with_context(|| format!("the response has no id: {self}"))
    }

    /// Returns the `error_code` of the body, if it has one.
    pub fn error_code(&self) -> Option<i64> {
        self.json().ok()?["error_code"].as_i64()
    }

    /// Whether the client should try again, because the registry is loading or has no leader.
    pub fn is_unavailable(&self) -> bool {
        self.status >= 500
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.status, String::from_utf8_lossy(&self.body))
    }
}

/// A keep-alive connection.
pub struct Connection {
    stream: BufReader<TcpStream>,
    line: String,
}

impl Connection {
    pub fn open(port: u16) -> Result<Connection> {
        Ok(Connection { stream: BufReader::new(frame::connect(port, TIMEOUT)?), line: String::new() })
    }

    pub fn send(&mut self, request: impl AsRef<[u8]>) -> Result<()> {
        self.stream.get_mut().write_all(request.as_ref()).context("failed to send a request")
    }

    pub fn receive(&mut self) -> Result<Response> {
        let mut response = self.receive_head()?;
        if response.header("transfer-encoding").is_some() {
            while let Some(chunk) = self.receive_chunk()? {
                response.body.extend(chunk);
            }
        } else {
            response.body = self.bytes(response.header("content-length").map_or(Ok(0), str::parse)?)?;
        }
        Ok(response)
    }

    /// Reads a response without its body.
    pub fn receive_head(&mut self) -> Result<Response> {
        let status = self.line()?.get(9..12).context("the response has no status")?.parse()?;
        let mut headers = String::new();
        while !self.line()?.is_empty() {
            headers.push_str(&self.line);
        }
        Ok(Response { status, headers, body: Vec::new() })
    }

    /// Reads the next chunk of a body, or its end.
    pub fn receive_chunk(&mut self) -> Result<Option<Vec<u8>>> {
        let length = usize::from_str_radix(self.line()?, 16)?;
        let chunk = self.bytes(length)?;
        self.line()?;
        Ok((length > 0).then_some(chunk))
    }

    fn line(&mut self) -> Result<&str> {
        self.line.clear();
        let count = self.stream.read_line(&mut self.line).context("no response")?;
        ensure!(count > 0, "the server closed the connection");
        Ok(self.line.trim_end())
    }

    fn bytes(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes).context("the response is truncated")?;
        Ok(bytes)
    }
}

/// The REST API of one server.
#[derive(Clone, Copy)]
pub struct Api {
    pub port: u16,
    /// The path in front of every route.
    pub prefix: &'static str,
}

impl Api {
    pub fn on(port: u16) -> Api {
        Api { port, prefix: "" }
    }

    pub fn url(self) -> String {
        format!("http://localhost:{}{}", self.port, self.prefix)
    }

    /// Encodes a request. `line` is its method and path, and a null `body` is omitted.
    pub fn request(self, line: &str, body: &Value) -> String {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let head = format!("{method} {}{path} HTTP/1.1\r\nHost: localhost:{}\r\n", self.prefix, self.port);
        if body.is_null() {
            return head + "\r\n";
        }
        let body = body.to_string();
        format!("{head}Content-Type: {MEDIA_TYPE}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    }

    /// Encodes a request with any headers and body.
    pub fn raw_request(self, line: &str, headers: &[&str], body: &[u8]) -> Vec<u8> {
        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        let head = format!(
            "{line} HTTP/1.1\r\nHost: localhost:{}\r\n{headers}Content-Length: {}\r\n\r\n",
            self.port,
            body.len()
        );
        [head.as_bytes(), body].concat()
    }

    /// Sends such a request once, on a new connection.
    pub fn send(self, line: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Result<Response> {
        let mut connection = Connection::open(self.port)?;
        connection.send(self.raw_request(line, headers, body.as_ref()))?;
        connection.receive()
    }

    /// Sends a request once, on a new connection.
    pub fn once(self, line: &str, body: &Value) -> Result<Response> {
        let mut connection = Connection::open(self.port)?;
        connection.send(self.request(line, body))?;
        connection.receive()
    }

    /// Repeats a request while the registry is unreachable or unavailable. Any other response is final, so a stale
    /// one is never hidden.
    pub fn call(self, line: &str, body: &Value) -> Result<Response> {
        wait_for(&format!("{line} on port {}", self.port), || {
            let response = self.once(line, body)?;
            ensure!(!response.is_unavailable(), "{response}");
            Ok(response)
        })
    }

    /// Like [`Api::call`], for a request that must succeed.
    pub fn ok(self, line: &str, body: &Value) -> Result<Value> {
        self.call(line, body)?.ok().with_context(|| format!("{line} on port {}", self.port))
    }

    pub fn get(self, path: &str) -> Result<Value> {
        self.ok(&format!("GET {path}"), &Value::Null)
    }

    /// Fails unless the response to a GET request is `expected`, or has its members if it is an object.
    pub fn expect(self, path: &str, expected: &Value) -> Result<()> {
        let found = self.get(path)?;
        let matches = match expected.as_object() {
            Some(members) => members.iter().all(|(name, member)| found[name] == *member),
            None => found == *expected,
        };
        ensure!(matches, "GET {path} on port {} returned {found}, not {expected}", self.port);
        Ok(())
    }

    /// Fails unless a GET request gets this error code.
    pub fn expect_error(self, path: &str, code: i64) -> Result<()> {
        let response = self.call(&format!("GET {path}"), &Value::Null)?;
        ensure!(
            response.error_code() == Some(code),
            "GET {path} on port {} returned {response}, not {code}",
            self.port
        );
        Ok(())
    }

    /// Registers an Avro schema and returns its id.
    pub fn register(self, subject: &str, schema: &str) -> Result<i64> {
        self.register_body(subject, &body(schema))
    }

    pub fn register_body(self, subject: &str, body: &Value) -> Result<i64> {
        let line = format!("POST /subjects/{subject}/versions");
        self.call(&line, body)?.id().with_context(|| format!("{line} on port {}", self.port))
    }

    /// Deletes a subject, first softly and then permanently.
    pub fn purge(self, subject: &str) -> Result<()> {
        // A request that timed out may have succeeded, and its repetition then gets this error.
        for (query, repeated) in [("", 40404), ("?permanent=true", 40401)] {
            let response = self.call(&format!("DELETE /subjects/{subject}{query}"), &Value::Null)?;
            ensure!(
                response.status == 200 || response.error_code() == Some(repeated),
                "DELETE {subject}{query}: {response}"
            );
        }
        Ok(())
    }
}
