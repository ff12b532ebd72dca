//! The throughput and the memory of `ottla backup run --once` and `ottla restore`.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use anyhow::{Result, anyhow};

use super::{
    PARTS, Size, Usage, address, check_copy, cluster, create_parts, create_topic, new_dir, ottla, records,
    write,
};
use crate::bench::cache::PageCache;
use crate::bench::method::{Comparison, Run, Table, compare, interleave};
use crate::bench::tables::cell;
use crate::cluster::rig::{Rig, host};
use crate::disaster::lab::files;
use crate::store::{BUCKET, Bucket, Kind, REGION, Store};

const TOPIC: &str = "events";
/// The plain copy has this many concurrent requests, and objects of the size of a backup's.
const RAW_STREAMS: usize = 8;
const OBJECT_BYTES: usize = 16 << 20;
/// The prefix of those objects.
const RAW: &str = "raw";

type Transfer = fn(&Place, &str, &Path, &mut [u8]) -> Result<()>;

/// A store that keeps the objects with the prefix `PREFIX/` in the directory `root/PREFIX`.
struct Place {
    name: &'static str,
    url: String,
    root: PathBuf,
    bucket: Option<Bucket>,
    environment: Vec<(&'static str, String)>,
}

impl Place {
    fn directory() -> Result<Place> {
        let root = new_dir("store")?;
        let url = format!("file://{}", root.display());
        Ok(Place { name: "a directory", url, root, bucket: None, environment: Vec::new() })
    }

    fn backup(&self, prefix: &str, source: &Rig, options: &[&str]) -> Result<Usage> {
        let (url, at) = (format!("{}/{prefix}", self.url), address(source));
        let line = ["backup", "run", "--once", "--bootstrap-server", &at, "--to", &url];
        ottla(&[&line[..], options].concat(), &self.environment)
    }

    fn restore(&self, prefix: &str, destination: &Rig) -> Result<Usage> {
        let (url, at) = (format!("{}/{prefix}", self.url), address(destination));
        ottla(&["restore", "--yes", "--bootstrap-server", &at, "--from", &url], &self.environment)
    }

    fn put(&self, key: &str, bytes: &mut [u8]) -> Result<()> {
        if let Some(bucket) = self.bucket {
            return bucket.put(key, bytes);
        }
        fs::create_dir_all(self.root.join(RAW))?;
        let mut file = File::create(self.root.join(key))?;
        file.write_all(bytes)?;
        Ok(file.sync_all()?)
    }

    fn get(&self, key: &str, buffer: &mut [u8]) -> Result<()> {
        match self.bucket {
            Some(bucket) => bucket.get_range(key, 0..buffer.len(), buffer),
            None => Ok(File::open(self.root.join(key))?.read_exact(buffer)?),
        }
    }

    /// Reads a cached file and stores it, as a backup reads a broker's log.
    fn upload(&self, key: &str, file: &Path, buffer: &mut [u8]) -> Result<()> {
        File::open(file)?.read_exact(buffer)?;
        self.put(key, buffer)
    }

    /// Reads an object and writes it to a file, as a restore writes to a broker's log.
    fn download(&self, key: &str, file: &Path, buffer: &mut [u8]) -> Result<()> {
        self.get(key, buffer)?;
        Ok(fs::write(file, buffer)?)
    }

    /// Measures a plain copy: `copy` is called once for each of the objects that hold this many bytes, with its key and its file
    /// in `dir`.
    fn plain_copy(&self, bytes: u64, dir: &Path, copy: Transfer) -> Result<Run> {
        let count = bytes as usize / OBJECT_BYTES;
        let stream = |first: usize| {
            let mut buffer = vec![1; OBJECT_BYTES];
            let mut indexes = (first..count).step_by(RAW_STREAMS);
            indexes.try_for_each(|index| {
                copy(self, &format!("{RAW}/{index}"), &dir.join(index.to_string()), &mut buffer)
            })
        };
        let start = Instant::now();
        thread::scope(|scope| {
            let threads: Vec<_> = (0..RAW_STREAMS).map(|first| scope.spawn(move || stream(first))).collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a stream panicked"))?)
        })?;
        Ok(rate((count * OBJECT_BYTES) as u64, start.elapsed().as_secs_f64()))
    }

    fn delete(&self, prefix: &str) -> Result<()> {
        let dir = self.root.join(prefix);
        if dir.exists() { Ok(fs::remove_dir_all(dir)?) } else { Ok(()) }
    }

    /// Makes the next reads come from the disk.
    fn evict(&self) -> Result<()> {
        host::sync(&self.root)?;
        let files = files(&self.root);
        let mut dirs: Vec<_> = files.iter().filter_map(|file| file.parent()).collect();
        dirs.dedup();
        dirs.into_iter().try_for_each(host::evict)
    }
}

fn rate(bytes: u64, seconds: f64) -> Run {
    Run::default().with("rate", "MB/s", bytes as f64 / 1e6 / seconds)
}

pub(super) fn file(size: &Size) -> Result<Vec<Comparison>> {
    throughput(size, &Place::directory()?)
}

pub(super) fn minio(size: &Size) -> Result<Vec<Comparison>> {
    let dir = new_dir("minio")?;
    let store = Store::start(Kind::Minio, &dir)?;
    let [key, secret, token] = store.bucket().credentials_without_delete()?;
    let environment = vec![
        ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", store.port)),
        ("AWS_REGION", REGION.to_owned()),
        ("AWS_ACCESS_KEY_ID", key),
        ("AWS_SECRET_ACCESS_KEY", secret),
        ("AWS_SESSION_TOKEN", token),
    ];
    let (url, root) = (format!("s3://{BUCKET}"), dir.join("data").join(BUCKET));
    throughput(size, &Place { name: "MinIO", url, root, bucket: Some(store.bucket()), environment })
}

/// Times the whole commands. The backup is not compressed, so that both sides move the same bytes.
fn throughput(size: &Size, place: &Place) -> Result<Vec<Comparison>> {
    const SIDES: [&str; 2] = ["plain copy", "Ottla"];
    let (mut source, mut cache) = (cluster("source", 1)?, PageCache::new()?);
    create_topic(&source, TOPIC, 8)?;
    let bytes = write(&source, TOPIC, size.backup)?;
    let expected = records(&source, TOPIC)?;
    let prefix = |number: usize| format!("backup-{number}");
    let (mut last, originals) = (0, new_dir("plain")?);
    let contents = vec![1; OBJECT_BYTES];
    (0..bytes as usize / OBJECT_BYTES)
        .try_for_each(|index| fs::write(originals.join(index.to_string()), &contents))?;
    let backups = interleave(&SIDES, size.runs, |side| {
        place.delete(&if side == 0 { RAW.to_owned() } else { prefix(last) })?;
        host::sync(&place.root)?;
        cache.prepare(bytes)?;
        if side == 0 {
            return place.plain_copy(bytes, &originals, Place::upload);
        }
        last += 1;
        Ok(rate(bytes, place.backup(&prefix(last), &source, &["--compression", "none"])?.seconds))
    })?;
    source.check()?;
    drop(source);
    new_dir("source")?;
    let restores = interleave(&SIDES, size.runs, |side| {
        // This also removes the last restore's files, so that no run waits for their write-back.
        let mut destination = cluster("destination", 1)?;
        let copies = new_dir("plain")?;
        place.evict()?;
        cache.prepare(2 * bytes)?;
        if side == 0 {
            return place.plain_copy(bytes, &copies, Place::download);
        }
        let usage = place.restore(&prefix(last), &destination)?;
        check_copy(&destination, TOPIC, expected)?;
        destination.check().map(|()| rate(bytes, usage.seconds))
    })?;
    let method = format!("{} × {} MB", size.runs, cell((bytes / 1_000_000) as f64));
    let rows = [("backup to", backups), ("restore from", restores)].map(|(what, runs)| {
        let title = format!("{what} {}, a plain copy and Ottla", place.name);
        compare(Table::Contrast, &title, [&runs[0], &runs[1]], &method)
    });
    Ok(rows.into_iter().flatten().collect())
}

/// Both commands have their default options, and every partition has records.
pub(super) fn memory(size: &Size) -> Result<Vec<Comparison>> {
    let (mut source, place) = (cluster("source", 1)?, Place::directory()?);
    let topics = create_parts(&source, size.partitions)?;
    let [small, large] = PARTS.map(|(_, count)| cell(count as f64 * f64::from(size.partitions)));
    let runs = interleave(&[&small, &large], size.memory_runs, |side| {
        let (pattern, count) = PARTS[side];
        place.delete("backup")?;
        let backup = place.backup("backup", &source, &["--topics", pattern])?;
        let mut destination = cluster("destination", 1)?;
        let restore = place.restore("backup", &destination)?;
        for topic in &topics[..count] {
            check_copy(&destination, topic, records(&source, topic)?)?;
        }
        destination.check()?;
        Ok(Run::default()
            .with("peak RSS of the backup", "MiB", backup.peak_mib)
            .with("peak RSS of the restore", "MiB", restore.peak_mib)
            .with("time of the backup", "s", backup.seconds)
            .with("time of the restore", "s", restore.seconds))
    })?;
    source.check()?;
    let title = format!("{small} and {large} partitions");
    Ok(compare(Table::Growth, &title, [&runs[0], &runs[1]], &size.memory_runs.to_string()))
}
