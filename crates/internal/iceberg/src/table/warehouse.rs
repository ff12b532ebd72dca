//! The object store that has the tables, as Iceberg's readers address it.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_remote_storage::{Objects, StorageConfig};
use tokio::runtime::Handle;

use crate::columns::{Batch, FileReader, Layout, TAIL_BYTES};
use crate::error::{Error, Result};
use crate::format::manifest::DataFile;

/// The limit of a metadata file, a manifest or a list of manifests.
const MAX_METADATA_BYTES: usize = 256 << 20;

/// The location of the tables, with the broker's credentials for it.
#[derive(Debug, Clone)]
pub struct Warehouse {
    config: StorageConfig,
    /// With a trailing slash.
    url: String,
    /// What a reader needs to find the store. It has no secret.
    pub(crate) hints: BTreeMap<&'static str, String>,
}

impl Warehouse {
    /// Locates the store without any I/O. `properties` has the keys `storage.*` of tiered storage.
    ///
    /// # Errors
    /// The URL or a key is invalid.
    pub fn new(url: &str, properties: &BTreeMap<String, String>) -> Result<Warehouse, String> {
        let config = StorageConfig::from_url(url, properties).map_err(|error| error.to_string())?;
        let mut url = config.location();
        if let Some((container, path)) = url.strip_prefix("az://").and_then(|rest| rest.split_once('/')) {
            let account = properties
                .get("storage.azure.account.name")
                .ok_or("storage.azure.account.name must be set")?;
            url = format!("abfss://{container}@{account}.dfs.core.windows.net/{path}");
        }
        let hints = [
            ("s3.endpoint", "storage.s3.endpoint.url"),
            ("s3.path-style-access", "storage.s3.path.style.access.enabled"),
            ("s3.region", "storage.s3.region"),
            ("client.region", "storage.s3.region"),
        ];
        let hints =
            hints.into_iter().filter_map(|(hint, key)| Some((hint, properties.get(key)?.clone()))).collect();
        Ok(Warehouse { config, url, hints })
    }

    pub(crate) fn open(&self, runtime: Handle) -> Store {
        Store { objects: Objects::new(self.config.clone(), runtime), url: self.url.clone() }
    }
}

/// An open warehouse. Files are named by their URLs.
pub(crate) struct Store {
    objects: Objects,
    pub(crate) url: String,
}

/// Says which file has a fault.
pub(crate) fn unreadable<E: std::fmt::Display>(url: &str) -> impl Fn(E) -> Error {
    move |why| {
        Error(format!(
            "failed to read {url}: {why}; restore the file, or build the table again with ottla table drop"
        ))
    }
}

impl Store {
    fn name<'a>(&self, url: &'a str) -> Result<&'a str> {
        url.strip_prefix(&self.url)
            .ok_or_else(|| Error(format!("{url} is outside the warehouse {}", self.url)))
    }

    pub(crate) async fn put(&self, url: &str, bytes: impl Into<Bytes>) -> Result<()> {
        Ok(self.objects.put_if_absent(self.name(url)?, bytes.into()).await?)
    }

    pub(crate) async fn get(&self, url: &str) -> Result<Bytes> {
        self.objects
            .get_small(self.name(url)?, MAX_METADATA_BYTES)
            .await
            .map_err(|error| failed_read(url, error))
    }

    pub(crate) async fn delete(&self, url: &str) -> Result<()> {
        Ok(self.objects.delete(self.name(url)?).await?)
    }

    /// Returns one page of the files below a URL, and the token for the next.
    pub(crate) async fn list(
        &self,
        folder: &str,
        token: Option<&str>,
    ) -> Result<(Vec<String>, Option<String>)> {
        let page = self.objects.list(self.name(folder)?, token).await?;
        Ok((
            page.objects.into_iter().map(|(name, _)| format!("{}{name}", self.url)).collect(),
            page.next_token,
        ))
    }

    pub(crate) async fn scan<'a>(&'a self, file: &'a DataFile, layout: &'a Layout) -> Result<Scan<'a>> {
        let tail = async |bytes: usize| {
            let range = (file.bytes as usize).saturating_sub(bytes)..file.bytes as usize;
            self.objects
                .get(self.name(&file.path)?, range)
                .await
                .map_err(|error| failed_read(&file.path, error))
        };
        let mut end = tail(TAIL_BYTES).await?;
        let footer_bytes = FileReader::footer_bytes(&end).map_err(unreadable(&file.path))?;
        if footer_bytes > end.len() {
            end = tail(footer_bytes).await?;
        }
        let reader = FileReader::new(&end).map_err(unreadable(&file.path))?;
        Ok(Scan { store: self, file, layout, reader, end, group: 0, rows: 0 })
    }
}

fn failed_read(url: &str, error: ottla_remote_storage::Error) -> Error {
    if error.kind() == ottla_remote_storage::ErrorKind::NotFound {
        unreadable(url)("it does not exist")
    } else {
        error.into()
    }
}

/// Reads some columns of a Parquet file, one row group at a time.
pub(crate) struct Scan<'a> {
    store: &'a Store,
    file: &'a DataFile,
    layout: &'a Layout,
    reader: FileReader,
    /// The end of the file, which is all of a small one.
    end: Bytes,
    group: usize,
    rows: usize,
}

impl Scan<'_> {
    /// Returns the next rows, and the position of the first.
    pub(crate) async fn next(&mut self) -> Result<Option<(usize, Batch)>> {
        let Scan { store, file, layout, reader, end, .. } = self;
        if self.group == reader.groups() {
            return if self.rows as u64 == file.rows {
                Ok(None)
            } else {
                Err(unreadable(&file.path)("rows are missing"))
            };
        }
        let range = reader.range(self.group, layout);
        let bytes = match range
            .start
            .checked_sub(file.bytes as usize - end.len())
            .filter(|start| *start <= end.len())
        {
            Some(start) => end.slice(start..),
            None => store.objects.get(store.name(&file.path)?, range).await?,
        };
        let batch = reader.read(self.group, layout, bytes).map_err(unreadable(&file.path))?;
        self.group += 1;
        self.rows += batch.rows;
        Ok(Some((self.rows - batch.rows, batch)))
    }
}
