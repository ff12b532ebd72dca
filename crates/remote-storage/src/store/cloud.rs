//! S3, GCS and Azure, through the `object_store` crate.
//!
//! Every upload to S3 has a checksum header, which a bucket with Object Lock requires. At first it is SHA-256, which costs
//! more CPU time than the rest of the upload. CRC-64/NVME is nearly free, but some servers ignore it, so it is used only after
//! the server has accepted a right checksum and rejected a wrong one. A server that rejects a header gets the next in
//! [`Integrity`].

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use object_store::list::PaginatedListOptions;
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{Attribute, Attributes, GetOptions, ObjectStoreExt, PutMode, PutOptions};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::client::blocking;
use super::cloud_error::{Access, convert, error_code, status};
use super::connect::{Bucket, Clients, Integrity, connect};
use crate::config::backend::{Cloud, S3, Service};
use crate::error::if_found;
use crate::format::keys::SUFFIXES;
use crate::{Error, ErrorKind, Fault, ListPage, Part, Store};

/// The prefixes that record in the id of a multipart upload which checksum it was started with.
const UPLOAD_PREFIXES: [(Integrity, &str); 2] =
    [(Integrity::Crc, "crc64nvme:"), (Integrity::Sha256, "sha256:")];
/// Ends the key of a multipart upload that is never completed. It gets the storage class of segments.
pub(crate) const TEST_UPLOAD: &str = "-multipart";
/// The size from which an object is worth a test of the CRC.
const CRC_TEST_BYTES: usize = 1 << 20;
/// The id of no multipart upload.
pub(crate) const UNKNOWN_UPLOAD: &str = "ottla-probe";

/// What is known about multipart uploads.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Multipart {
    Untested,
    Working,
    /// The store has rejected a request of one since the last test.
    Rejected,
}

pub(crate) struct CloudStore {
    pub multipart: Mutex<Multipart>,
    /// Whether the server has rejected a conditional write as such.
    pub rejects_conditions: AtomicBool,
    config: Arc<Cloud>,
    runtime: Handle,
    /// They are built on first use, because that reads the credentials and the trust store.
    clients: OnceCell<Clients>,
    integrity: Mutex<Integrity>,
    must_test_crc: AtomicBool,
    /// Whether the server has accepted a request with a checksum.
    has_written: AtomicBool,
}

/// Checks the settings that can be checked without network I/O.
pub(crate) fn check_locally(config: &Cloud) -> Result<(), Error> {
    connect(config).map(drop)
}

impl CloudStore {
    pub(super) fn new(config: Arc<Cloud>, runtime: Handle) -> CloudStore {
        let may_use_crc = matches!(config.service, Service::S3(S3 { always_sign_payload: false, .. }));
        // Other services have only one client, and this choice leaves no other to try.
        let integrity =
            if matches!(config.service, Service::S3(_)) { Integrity::Sha256 } else { Integrity::Md5 };
        CloudStore {
            multipart: Mutex::new(Multipart::Untested),
            rejects_conditions: false.into(),
            config,
            runtime,
            clients: OnceCell::new(),
            integrity: Mutex::new(integrity),
            must_test_crc: may_use_crc.into(),
            has_written: false.into(),
        }
    }

    async fn clients(&self) -> Result<&Clients, Error> {
        let clients = self.clients.get_or_try_init(|| {
            let config = self.config.clone();
            blocking(&self.runtime, move || connect(&config))
        });
        clients.await
    }

    async fn client(&self, integrity: Integrity) -> Result<&dyn Bucket, Error> {
        Ok(&*self.clients().await?.buckets[integrity as usize])
    }

    /// Returns a client for requests without a body.
    async fn any_client(&self) -> Result<&dyn Bucket, Error> {
        self.client(Integrity::Sha256).await
    }

    fn storage_class(&self) -> Option<&String> {
        match &self.config.service {
            Service::S3(s3) => s3.storage_class.as_ref(),
            _ => None,
        }
    }

    pub(crate) fn has_storage_class(&self) -> bool {
        self.storage_class().is_some()
    }

    /// The storage class does not apply to probe objects: cold classes bill a minimum duration for each.
    fn attributes(&self, key: &str) -> Attributes {
        let mut attributes = Attributes::new();
        if let Some(class) = self.storage_class()
            && SUFFIXES.iter().chain(&[TEST_UPLOAD]).any(|suffix| key.ends_with(suffix))
        {
            attributes.insert(Attribute::StorageClass, class.clone().into());
        }
        attributes
    }

    fn error(&self, error: &object_store::Error, access: Access) -> Error {
        convert(error, &self.config, access)
    }

    /// Returns the checksum to try next, if the server may have rejected this one.
    fn fallback(&self, integrity: Integrity, error: &object_store::Error) -> Option<Integrity> {
        let converted = self.error(error, Access::Write);
        let is_rejection = matches!(status(error), Some(400 | 501))
            && converted.kind() == ErrorKind::Unavailable
            && !converted.is_retryable()
            && converted.fault() != Fault::Setting;
        // Some servers fail on a checksum header that they do not know, or leave it out of the signature.
        let is_suspect = !self.has_written.load(Relaxed)
            && (status(error) == Some(500)
                || error_code(&error.to_string()) == Some("SignatureDoesNotMatch"));
        match integrity {
            Integrity::Crc if is_rejection => Some(Integrity::Sha256),
            Integrity::Sha256 if is_rejection || is_suspect => Some(Integrity::Md5),
            _ => None,
        }
    }

    /// Sends a request with one checksum after the other. New uploads use the one that the server accepts.
    async fn write<'a, T>(
        &'a self,
        request: impl Fn(&'a dyn Bucket) -> BoxFuture<'a, object_store::Result<T>>,
    ) -> Result<object_store::Result<(T, Integrity)>, Error> {
        let first = *self.integrity.lock();
        let mut integrity = first;
        loop {
            match request(self.client(integrity).await?).await {
                Ok(value) => {
                    self.has_written.store(true, Relaxed);
                    if integrity != first {
                        *self.integrity.lock() = integrity;
                    }
                    return Ok(Ok((value, integrity)));
                }
                Err(error) => match self.fallback(integrity, &error) {
                    Some(next) => integrity = next,
                    None => return Ok(Err(error)),
                },
            }
        }
    }

    /// Converts the error of a multipart upload. It cannot change its checksum, so only new uploads get the next one.
    fn multipart_error(&self, integrity: Option<Integrity>, error: &object_store::Error) -> Error {
        if let Some(next) = integrity.and_then(|integrity| self.fallback(integrity, error)) {
            *self.integrity.lock() = next;
        }
        let error = self.error(error, Access::Multipart);
        if !error.is_retryable() && error.kind() != ErrorKind::NotFound {
            *self.multipart.lock() = Multipart::Rejected;
        }
        error
    }

    pub(crate) fn must_test_crc(&self) -> bool {
        self.must_test_crc.load(Relaxed)
    }

    /// Switches to the CRC if the server checks it. It may write each of the keys once.
    pub(crate) async fn test_crc(&self, [right, wrong]: &[String; 2]) -> Result<(), Error> {
        let put = async |key: &str, integrity| match self
            .client(integrity)
            .await?
            .put(&path(key)?, "checksum probe".into())
            .await
        {
            Ok(_) => Ok(200),
            Err(error) => match status(&error) {
                Some(status @ (400..=407 | 410..=428 | 500 | 501)) => Ok(status),
                _ => Err(self.error(&error, Access::Write)),
            },
        };
        if put(right, Integrity::Crc).await? == 200 && put(wrong, Integrity::WrongCrc).await? == 400 {
            *self.integrity.lock() = Integrity::Crc;
        }
        self.must_test_crc.store(false, Relaxed);
        Ok(())
    }

    /// Like [`Self::test_crc`], but with an object that is wanted, for credentials that cannot delete a probe. Returns whether it
    /// has created the object.
    async fn test_crc_with(&self, key: &str, bytes: &Bytes, options: &PutOptions) -> Result<bool, Error> {
        let path = &path(key)?;
        for integrity in [Integrity::WrongCrc, Integrity::Crc] {
            let result =
                self.client(integrity).await?.put_opts(path, bytes.clone().into(), options.clone()).await;
            match (integrity, result) {
                (Integrity::WrongCrc, Err(error)) if status(&error) == Some(400) => {}
                (Integrity::Crc, Ok(_)) => {
                    *self.integrity.lock() = Integrity::Crc;
                    return Ok(true);
                }
                // The server ignores the CRC, so nothing has checked this upload.
                (_, Ok(_)) if self.get(key, 0..bytes.len() as u64).await? == bytes => return Ok(true),
                (_, Ok(_)) => {
                    return Err(Error::new(
                        ErrorKind::Corrupt,
                        "the store returns other bytes than were written",
                    ));
                }
                (_, Err(_)) => break,
            }
        }
        Ok(false)
    }

    /// Sends a part of [`UNKNOWN_UPLOAD`]. Returns true if the response shows that the server supports multipart uploads and
    /// permits them, and false if it leaves that open.
    pub(crate) async fn accepts_parts(&self, key: &str) -> Result<bool, Error> {
        let integrity = *self.integrity.lock();
        let (client, path, id) = (self.client(integrity).await?, path(key)?, UNKNOWN_UPLOAD.to_owned());
        match client.put_part(&path, &id, 0, "multipart probe".into()).await {
            // Azure has no upload ids, and discards a block that is not committed.
            Ok(_) if matches!(self.config.service, Service::Azure(_)) => Ok(true),
            // The server has taken the part for an object.
            Ok(_) => if_found(self.delete(key).await).map(|_| false),
            Err(error) if status(&error).is_none() => Err(self.error(&error, Access::Multipart)),
            Err(error) => Ok(error_code(&error.to_string()) == Some("NoSuchUpload")),
        }
    }
}

#[async_trait]
impl Store for CloudStore {
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let failed = |error| self.error(&error, Access::Read);
        let options = GetOptions { range: Some(range.clone().into()), ..GetOptions::default() };
        let response = match self.any_client().await?.get_opts(&path(key)?, options).await {
            Err(error) if status(&error) == Some(416) => return Ok(Bytes::new()),
            response => response.map_err(failed)?,
        };
        let length = response.range.end.min(range.end).saturating_sub(range.start) as usize;
        let wrong_length =
            || Error::new(ErrorKind::Unavailable, "the response does not have the length of its range");
        let (mut bytes, mut body) = (Vec::with_capacity(length), response.into_stream());
        while let Some(piece) = body.try_next().await.map_err(failed)? {
            if bytes.len() + piece.len() > length {
                return Err(wrong_length());
            }
            bytes.extend_from_slice(&piece);
        }
        (bytes.len() == length).then(|| bytes.into()).ok_or_else(wrong_length)
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let path = &path(key)?;
        let result =
            self.write(|client| client.put_opts(path, bytes.clone().into(), self.attributes(key).into()));
        result.await?.map(drop).map_err(|error| self.error(&error, Access::Write))
    }

    async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let path = &path(key)?;
        let options = PutOptions { mode: PutMode::Create, ..self.attributes(key).into() };
        if bytes.len() >= CRC_TEST_BYTES
            && self.must_test_crc.swap(false, Relaxed)
            && self.test_crc_with(key, &bytes, &options).await?
        {
            return Ok(());
        }
        let result =
            self.write(|client| client.put_opts(path, bytes.clone().into(), options.clone())).await?;
        let Err(error) = result else { return Ok(()) };
        let failure = self.error(&error, Access::Write);
        let exists = async || if_found(self.get(key, 0..1).await).map(|found| found.is_some());
        if matches!(error, object_store::Error::AlreadyExists { .. }) {
            // The library reports every HTTP 409 this way, also a conflict after which nothing is stored.
            return if exists().await? { Ok(()) } else { Err(failure) };
        }
        let has_other_cause = failure.is_retryable() || failure.kind() == ErrorKind::Denied;
        if has_other_cause || !matches!(status(&error), Some(400 | 404 | 501)) {
            return Err(failure);
        }
        if !exists().await? {
            self.put(key, bytes).await?;
        }
        self.rejects_conditions.store(true, Relaxed);
        Ok(())
    }

    async fn delete(&self, key: &str) -> Result<(), Error> {
        let path = path(key)?;
        let result = match &self.clients().await?.signed_container {
            Some(container) => container.delete(key).await,
            None => self.any_client().await?.delete(&path).await,
        };
        result.map_err(|error| self.error(&error, Access::Delete))
    }

    async fn list(&self, prefix: &str, token: Option<&str>) -> Result<ListPage, Error> {
        let options = PaginatedListOptions { page_token: token.map(str::to_owned), ..Default::default() };
        let prefix = (!prefix.is_empty()).then_some(prefix);
        let page = self.any_client().await?.list_paginated(prefix, options).await;
        let page = page.map_err(|error| self.error(&error, Access::List))?;
        let objects = page.result.objects.into_iter().map(|object| (object.location.into(), object.size));
        Ok(ListPage {
            objects: objects.collect(),
            next_token: page.page_token.filter(|token| !token.is_empty()),
        })
    }

    async fn create_multipart(&self, key: &str) -> Result<String, Error> {
        let path = &path(key)?;
        let result =
            self.write(|client| client.create_multipart_opts(path, self.attributes(key).into())).await?;
        let (id, integrity) = result.map_err(|error| self.multipart_error(None, &error))?;
        let prefix = UPLOAD_PREFIXES.iter().find(|(known, _)| *known == integrity);
        Ok(format!("{}{id}", prefix.map_or("", |(_, prefix)| prefix)))
    }

    async fn put_part(&self, key: &str, upload_id: &str, part: Part) -> Result<String, Error> {
        let (integrity, id) = split_id(upload_id);
        let result =
            self.client(integrity).await?.put_part(&path(key)?, &id, part.index, part.bytes.into()).await;
        result.map(|part| part.content_id).map_err(|error| self.multipart_error(Some(integrity), &error))
    }

    async fn complete_multipart(&self, key: &str, upload_id: &str, tags: &[String]) -> Result<(), Error> {
        let (integrity, id) = split_id(upload_id);
        let parts = tags.iter().map(|tag| PartId { content_id: tag.clone() }).collect();
        let result = self.client(integrity).await?.complete_multipart(&path(key)?, &id, parts).await;
        result.map(drop).map_err(|error| self.multipart_error(Some(integrity), &error))
    }

    async fn abort_multipart(&self, key: &str, upload_id: &str) -> Result<(), Error> {
        let result = self.any_client().await?.abort_multipart(&path(key)?, &split_id(upload_id).1).await;
        result.map_err(|error| self.error(&error, Access::Abort))
    }
}

fn split_id(upload_id: &str) -> (Integrity, String) {
    let split = |(integrity, prefix): &(Integrity, &str)| Some((*integrity, upload_id.strip_prefix(prefix)?));
    let (integrity, id) = UPLOAD_PREFIXES.iter().find_map(split).unwrap_or((Integrity::Md5, upload_id));
    (integrity, id.to_owned())
}

fn path(key: &str) -> Result<Path, Error> {
    Path::parse(key).map_err(|_| Error::new(ErrorKind::Local, "invalid key"))
}
