//! S3, GCS and Azure, through the `object_store` crate.
//!
//! An S3 upload is normally protected by the SHA-256 hash in its signature, which costs more CPU time than the
//! rest of the upload. CRC-64/NVME is nearly free, but some servers reject it and others ignore it. So it is used
//! only after the server has accepted a right checksum and rejected a wrong one.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::list::PaginatedListOptions;
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{Attribute, Attributes, GetOptions, ObjectStoreExt, PutMode};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::client::blocking;
use super::cloud_error::{convert, status};
use super::connect::{Bucket, Integrity, connect};
use crate::config::backend::{Cloud, S3, Service};
use crate::error::if_found;
use crate::{Error, ErrorKind, ListPage, Part, Store};

/// Marks the ids of multipart uploads that were started with [`Integrity::Crc`].
const CRC_UPLOAD: &str = "crc64nvme:";

pub(super) struct CloudStore {
    config: Arc<Cloud>,
    runtime: Handle,
    /// One client for each [`Integrity`]. They are built on first use, because that loads the root certificates.
    clients: [OnceCell<Box<dyn Bucket>>; 3],
    negotiated: Mutex<Option<Integrity>>,
}

impl CloudStore {
    pub(super) fn new(config: Arc<Cloud>, runtime: Handle) -> CloudStore {
        let negotiable = matches!(config.service, Service::S3(S3 { always_sign_payload: false, .. }));
        let negotiated = Mutex::new((!negotiable).then_some(Integrity::Default));
        CloudStore { config, runtime, clients: Default::default(), negotiated }
    }

    async fn client(&self, integrity: Integrity) -> Result<&dyn Bucket, Error> {
        let client = self.clients[integrity as usize].get_or_try_init(|| {
            let (config, runtime) = (self.config.clone(), self.runtime.clone());
            blocking(&self.runtime, move || connect(&config, integrity, runtime))
        });
        Ok(&**client.await?)
    }

    fn integrity(&self) -> Integrity {
        self.negotiated.lock().unwrap_or(Integrity::Default)
    }

    /// The storage class applies only to segments: cold classes bill a minimum duration for every probe.
    fn attributes(&self, key: &str) -> Attributes {
        let mut attributes = Attributes::new();
        if let Service::S3(S3 { storage_class: Some(class), .. }) = &self.config.service
            && crate::format::keys::SUFFIXES.iter().any(|suffix| key.ends_with(suffix))
        {
            attributes.insert(Attribute::StorageClass, class.clone().into());
        }
        attributes
    }

    fn error(&self, error: object_store::Error) -> Error {
        convert(&error, &self.config)
    }

    /// Converts the error of a write. A server may support the CRC in some requests only, so after a rejection
    /// new uploads do without it.
    fn write_error(&self, integrity: Integrity, error: object_store::Error) -> Error {
        if integrity == Integrity::Crc && matches!(status(&error), Some(400 | 501)) {
            *self.negotiated.lock() = Some(Integrity::Default);
        }
        self.error(error)
    }

    async fn accepts(&self, key: &str, integrity: Integrity) -> Result<bool, Error> {
        match self.client(integrity).await?.put(&path(key)?, "checksum probe".into()).await {
            Ok(_) => Ok(true),
            Err(error) if matches!(status(&error), Some(400..=428 | 500 | 501)) => Ok(false),
            Err(error) => Err(self.error(error)),
        }
    }
}

#[async_trait]
impl Store for CloudStore {
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let options = GetOptions { range: Some(range.clone().into()), ..GetOptions::default() };
        let response = match self.client(Integrity::Default).await?.get_opts(&path(key)?, options).await {
            Err(error) if status(&error) == Some(416) => return Ok(Bytes::new()),
            response => response.map_err(|error| self.error(error))?,
        };
        let length = response.range.end.min(range.end).saturating_sub(range.start) as usize;
        let wrong_length =
            || Error::new(ErrorKind::Unavailable, "the response does not have the length of its range");
        let (mut bytes, mut body) = (Vec::with_capacity(length), response.into_stream());
        while let Some(piece) = body.try_next().await.map_err(|error| self.error(error))? {
            if bytes.len() + piece.len() > length {
                return Err(wrong_length());
            }
            bytes.extend_from_slice(&piece);
        }
        (bytes.len() == length).then(|| bytes.into()).ok_or_else(wrong_length)
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let integrity = self.integrity();
        let client = self.client(integrity).await?;
        let result = client.put_opts(&path(key)?, bytes.into(), self.attributes(key).into()).await;
        result.map(drop).map_err(|error| self.write_error(integrity, error))
    }

    async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let client = self.client(Integrity::Default).await?;
        match client.put_opts(&path(key)?, bytes.clone().into(), PutMode::Create.into()).await {
            Ok(_) | Err(object_store::Error::AlreadyExists { .. }) => Ok(()),
            // The server has no conditional writes.
            Err(error) if matches!(status(&error), Some(400 | 404 | 501)) => {
                match if_found(self.get(key, 0..1).await)? {
                    Some(_) => Ok(()),
                    None => self.put(key, bytes).await,
                }
            }
            Err(error) => Err(self.error(error)),
        }
    }

    async fn delete(&self, key: &str) -> Result<(), Error> {
        self.client(Integrity::Default).await?.delete(&path(key)?).await.map_err(|error| self.error(error))
    }

    async fn list(&self, prefix: &str, token: Option<&str>) -> Result<ListPage, Error> {
        let options = PaginatedListOptions { page_token: token.map(str::to_owned), ..Default::default() };
        let prefix = (!prefix.is_empty()).then_some(prefix);
        let page = self.client(Integrity::Default).await?.list_paginated(prefix, options).await;
        let page = page.map_err(|error| self.error(error))?;
        let objects = page.result.objects.into_iter().map(|object| (object.location.into(), object.size));
        Ok(ListPage {
            objects: objects.collect(),
            next_token: page.page_token.filter(|token| !token.is_empty()),
        })
    }

    async fn create_multipart(&self, key: &str) -> Result<String, Error> {
        let integrity = self.integrity();
        let id = self
            .client(integrity)
            .await?
            .create_multipart_opts(&path(key)?, self.attributes(key).into())
            .await;
        let id = id.map_err(|error| self.write_error(integrity, error))?;
        Ok(if integrity == Integrity::Crc { format!("{CRC_UPLOAD}{id}") } else { id })
    }

    async fn put_part(&self, key: &str, upload_id: &str, part: Part) -> Result<String, Error> {
        let (integrity, id) = split_id(upload_id);
        let result =
            self.client(integrity).await?.put_part(&path(key)?, &id, part.index, part.bytes.into()).await;
        result.map(|part| part.content_id).map_err(|error| self.write_error(integrity, error))
    }

    async fn complete_multipart(&self, key: &str, upload_id: &str, tags: &[String]) -> Result<(), Error> {
        let (integrity, id) = split_id(upload_id);
        let parts = tags.iter().map(|tag| PartId { content_id: tag.clone() }).collect();
        let result = self.client(integrity).await?.complete_multipart(&path(key)?, &id, parts).await;
        result.map(drop).map_err(|error| self.write_error(integrity, error))
    }

    async fn abort_multipart(&self, key: &str, upload_id: &str) -> Result<(), Error> {
        let client = self.client(Integrity::Default).await?;
        client.abort_multipart(&path(key)?, &split_id(upload_id).1).await.map_err(|error| self.error(error))
    }

    async fn negotiate(&self, scratch_key: &str) -> Result<(), Error> {
        if self.negotiated.lock().is_none() {
            let checks_crc = self.accepts(scratch_key, Integrity::Crc).await?
                && !self.accepts(scratch_key, Integrity::WrongCrc).await?;
            *self.negotiated.lock() = Some(if checks_crc { Integrity::Crc } else { Integrity::Default });
        }
        Ok(())
    }
}

fn split_id(upload_id: &str) -> (Integrity, String) {
    match upload_id.strip_prefix(CRC_UPLOAD) {
        Some(id) => (Integrity::Crc, id.to_owned()),
        None => (Integrity::Default, upload_id.to_owned()),
    }
}

fn path(key: &str) -> Result<Path, Error> {
    Path::parse(key).map_err(|_| Error::new(ErrorKind::Local, "invalid key"))
}
