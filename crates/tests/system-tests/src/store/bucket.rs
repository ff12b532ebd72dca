//! A minimal S3 client for inspecting and damaging a bucket. It shares no code with the broker's client, and can list
//! unfinished multipart uploads, which that one cannot.

use std::io::{self, BufReader, Read, Write};
use std::ops::Range;

use anyhow::{Context, Result, bail};
use aws_lc_rs::{digest, hmac};

use super::proxy::read_head;
use super::{ACCESS_KEY, REGION, SECRET_KEY};
use crate::cluster::rig::TIMEOUT;
use crate::frame;

/// A bucket of a server on loopback. Its keys must not need percent-encoding, apart from `/`.
#[derive(Clone, Copy)]
pub struct Bucket {
    pub port: u16,
    pub name: &'static str,
}

impl Bucket {
    pub fn create(self) -> Result<()> {
        self.request("PUT", "", "", "", &[]).map(drop)
    }

    /// Creates the bucket with Object Lock, and a default retention of one day.
    pub fn create_locked(self) -> Result<()> {
        let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                    <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        self.request("PUT", "", "", "x-amz-bucket-object-lock-enabled: true\r\n", &[])?;
        self.request("PUT", "", "object-lock=", "", rule.as_bytes()).map(drop)
    }

    pub fn put(self, key: &str, bytes: &[u8]) -> Result<()> {
        self.request("PUT", key, "", "", bytes).map(drop)
    }

    pub fn get(self, key: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.request("GET", key, "", "", &[])?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Reads a range of an object into the start of `buffer`.
    pub fn get_range(self, key: &str, range: Range<usize>, buffer: &mut [u8]) -> Result<()> {
        let header = format!("range: bytes={}-{}\r\n", range.start, range.end - 1);
        Ok(self.request("GET", key, "", &header, &[])?.read_exact(&mut buffer[..range.len()])?)
    }

    pub fn delete(self, key: &str) -> Result<()> {
        self.request("DELETE", key, "", "", &[]).map(drop)
    }

    /// Returns the keys that start with `prefix`, in order.
    pub fn list(self, prefix: &str) -> Result<Vec<String>> {
        let mut all: Vec<String> = Vec::new();
        loop {
            let after = all.last().map_or(String::new(), |key| format!("&start-after={key}"));
            let query = format!("list-type=2&prefix={prefix}{after}").replace('/', "%2F");
            let page = io::read_to_string(self.request("GET", "", &query, "", &[])?)?;
            all.extend(keys(&page));
            if !page.contains("<IsTruncated>true") {
                return Ok(all);
            }
        }
    }

    /// Returns the keys of the unfinished multipart uploads that start with `prefix`.
    pub fn multipart_uploads(self, prefix: &str) -> Result<Vec<String>> {
        // MinIO cannot filter these by prefix.
        let page = io::read_to_string(self.request("GET", "", "uploads=", "", &[])?)?;
        Ok(keys(&page).filter(|key| key.starts_with(prefix)).collect())
    }

    /// Returns a temporary access key, secret key and session token of MinIO, which allow everything but deletions.
    pub fn credentials_without_delete(self) -> Result<[String; 3]> {
        let policy = r#"{"Version":"2012-10-17","Statement":[
            {"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::*"]},
            {"Effect":"Deny","Action":["s3:DeleteObject","s3:DeleteObjectVersion"],"Resource":["arn:aws:s3:::*"]}]}"#;
        let policy: String = policy.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let form = format!("Action=AssumeRole&Version=2011-06-15&DurationSeconds=43200&Policy={policy}");
        let header = "content-type: application/x-www-form-urlencoded\r\n";
        let xml = io::read_to_string(self.send("sts", "POST", "/", "", header, form.as_bytes())?)?;
        let field = |name: &str| {
            let value = xml.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split_once('<'));
            value.map(|(value, _)| value.to_owned()).with_context(|| format!("AssumeRole returned no {name}"))
        };
        Ok([field("AccessKeyId")?, field("SecretAccessKey")?, field("SessionToken")?])
    }

    fn request(
        self,
        method: &str,
        key: &str,
        query: &str,
        headers: &str,
        body: &[u8],
    ) -> Result<impl Read + use<>> {
        self.send("s3", method, &format!("/{}/{key}", self.name), query, headers, body)
    }

    /// Sends a request with Signature Version 4, and returns the body of a successful response. `query` must be in
    /// canonical form. With HTTP/1.0, the body is never chunked and ends with the connection.
    fn send(
        self,
        service: &str,
        method: &str,
        path: &str,
        query: &str,
        headers: &str,
        body: &[u8],
    ) -> Result<impl Read + use<>> {
        const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
        let now = time::OffsetDateTime::now_utc();
        let (date, (hour, minute, second)) = (now.date().to_string().replace('-', ""), now.to_hms());
        let time = format!("{date}T{hour:02}{minute:02}{second:02}Z");
        let scope = format!("{}/{REGION}/{service}/aws4_request", &time[..8]);
        let payload = match service {
            "s3" => "UNSIGNED-PAYLOAD".to_owned(),
            _ => hex(digest::digest(&digest::SHA256, body).as_ref()),
        };
        let signed =
            format!("host:127.0.0.1:{}\nx-amz-content-sha256:{payload}\nx-amz-date:{time}\n", self.port);
        let canonical = format!("{method}\n{path}\n{query}\n{signed}\n{SIGNED}\n{payload}");
        let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
        let sign = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let signing_key = scope.split('/').fold(format!("AWS4{SECRET_KEY}").into_bytes(), sign);
        let signature = hex(&sign(signing_key, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}")));
        let head = format!(
            "{method} {path}?{query} HTTP/1.0\r\n{}{headers}content-length: {}\r\nauthorization: AWS4-HMAC-SHA256 \
             Credential={ACCESS_KEY}/{scope}, SignedHeaders={SIGNED}, Signature={signature}\r\n\r\n",
            signed.replace('\n', "\r\n"),
            body.len()
        );
        let mut stream = frame::connect(self.port, TIMEOUT)?;
        stream.write_all(head.as_bytes())?;
        stream.write_all(body)?;
        let mut response = BufReader::new(stream);
        let head = read_head(&mut response)?;
        let status = head.split(' ').nth(1).unwrap_or_default();
        if !status.starts_with('2') {
            bail!("{method} {path}?{query} failed with status {status}: {}", io::read_to_string(response)?);
        }
        Ok(response)
    }
}

fn keys(xml: &str) -> impl Iterator<Item = String> {
    xml.split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned()))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
