//! The stores under test. Each appends single records through its fastest API; `ottla-log` is also measured
//! through its other APIs.

use std::error::Error;
use std::fs::File;
use std::hint::black_box;
use std::io::{BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use commitlog::message::{MessageBuf, MessageSet};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use ottla_log::NewRecord;
use redb::{Durability, ReadableDatabase, TableDefinition};

pub type Done<T = ()> = Result<T, Box<dyn Error>>;

/// A record store under test.
pub trait Store {
    fn append(&mut self, record: &[u8]) -> Done;
    /// Appends `record` `count` times. The loop is monomorphized per store, so dynamic dispatch is not
    /// measured.
    fn append_many(&mut self, record: &[u8], count: usize) -> Done {
        (0..count).try_for_each(|_| self.append(black_box(record)))
    }
    /// Hands all buffered records to the operating system.
    fn write(&mut self) -> Done;
    /// Makes all records durable.
    fn sync(&mut self) -> Done;
    /// Reads all values in order and returns their total size.
    fn read(&mut self) -> Done<usize>;
}

/// A store's name, and a function that opens it in an empty directory.
pub type Kind = (&'static str, fn(&Path) -> Done<Box<dyn Store>>);

pub const ALL: [Kind; 8] = [
    ("plain file", |path| Plain::open(path, BUFFER)),
    ("plain file, a buffer of 64 KiB", |path| Plain::open(path, 64 << 10)),
    ("ottla-log", |path| Ok(Box::new(buffered(path)?))),
    ("ottla-log, append and iterator", |path| Ok(Box::new(Plainly(buffered(path)?)))),
    ("ottla-log, append_all", |path| Ok(Box::new(InRows(buffered(path)?)))),
    ("commitlog", |path| Segments::open(path)),
    ("fjall", |path| Fjall::open(path)),
    ("redb", |path| Redb::open(path)),
];

/// The size of every store's write buffer.
const BUFFER: usize = 256 << 10;

fn buffered(path: &Path) -> Result<ottla_log::CommitLog, ottla_log::CommitLogError> {
    ottla_log::CommitLogOptions::default().buffer_bytes(BUFFER).open(path)
}
/// Read size, equal to that of `ottla-log`.
const READ: usize = 256 << 10;
const TIME_MS: i64 = 1_700_000_000_000;

/// A file of length-prefixed records.
struct Plain {
    path: PathBuf,
    file: BufWriter<File>,
}

impl Plain {
    fn open(path: &Path, buffer: usize) -> Done<Box<dyn Store>> {
        let path = path.join("file");
        let file = BufWriter::with_capacity(buffer, File::create(&path)?);
        Ok(Box::new(Plain { path, file }))
    }
}

impl Store for Plain {
    fn append(&mut self, record: &[u8]) -> Done {
        self.file.write_all(&(record.len() as u32).to_le_bytes())?;
        Ok(self.file.write_all(record)?)
    }

    fn write(&mut self) -> Done {
        Ok(self.file.flush()?)
    }

    fn sync(&mut self) -> Done {
        self.file.flush()?;
        Ok(self.file.get_ref().sync_data()?)
    }

    fn read(&mut self) -> Done<usize> {
        let mut file = BufReader::with_capacity(READ, File::open(&self.path)?);
        let (mut length, mut record, mut bytes) = ([0; 4], Vec::new(), 0);
        while file.read_exact(&mut length).is_ok() {
            record.resize(u32::from_le_bytes(length) as usize, 0);
            file.read_exact(&mut record)?;
            bytes += black_box(&record).len();
        }
        Ok(bytes)
    }
}

impl Store for ottla_log::CommitLog {
    /// Uses a fixed timestamp: the other stores keep none, so reading the clock would be unfair.
    fn append(&mut self, record: &[u8]) -> Done {
        self.append_record(&NewRecord::new(TIME_MS, None, Some(record)))?;
        Ok(())
    }

    fn write(&mut self) -> Done {
        // Reading at the log end forces buffered records to be written.
        let end = self.end()?;
        assert!(ottla_log::CommitLog::read(self, end).next().is_none());
        Ok(())
    }

    fn sync(&mut self) -> Done {
        self.flush()?;
        Ok(())
    }

    fn read(&mut self) -> Done<usize> {
        let (mut records, mut bytes) = (ottla_log::CommitLog::read(self, 0), 0);
        while let Some(record) = records.next_borrowed() {
            bytes += black_box(record?.value.unwrap_or_default()).len();
        }
        Ok(bytes)
    }
}

/// The API of the README's first example: timestamps from the clock, and owned records on read.
struct Plainly(ottla_log::CommitLog);

impl Store for Plainly {
    fn append(&mut self, record: &[u8]) -> Done {
        self.0.append(record)?;
        Ok(())
    }

    fn write(&mut self) -> Done {
        Store::write(&mut self.0)
    }

    fn sync(&mut self) -> Done {
        Store::sync(&mut self.0)
    }

    fn read(&mut self) -> Done<usize> {
        let mut bytes = 0;
        for record in ottla_log::CommitLog::read(&self.0, 0) {
            bytes += black_box(record?.value().unwrap_or_default()).len();
        }
        Ok(bytes)
    }
}

/// Appends with `append_all`.
struct InRows(ottla_log::CommitLog);

impl Store for InRows {
    fn append(&mut self, record: &[u8]) -> Done {
        self.append_many(record, 1)
    }

    fn append_many(&mut self, record: &[u8], count: usize) -> Done {
        self.0.append_all((0..count).map(|_| NewRecord::new(TIME_MS, None, Some(black_box(record)))))?;
        Ok(())
    }

    fn write(&mut self) -> Done {
        Store::write(&mut self.0)
    }

    fn sync(&mut self) -> Done {
        Store::sync(&mut self.0)
    }

    fn read(&mut self) -> Done<usize> {
        Store::read(&mut self.0)
    }
}

/// The commitlog crate, with a write buffer as large as the plain file's.
struct Segments {
    path: PathBuf,
    log: commitlog::CommitLog,
    waiting: MessageBuf,
}

impl Segments {
    fn open(path: &Path) -> Done<Box<dyn Store>> {
        let log = commitlog::CommitLog::new(commitlog::LogOptions::new(path))?;
        Ok(Box::new(Segments { path: path.to_owned(), log, waiting: MessageBuf::default() }))
    }
}

impl Store for Segments {
    fn append(&mut self, record: &[u8]) -> Done {
        self.waiting.push(record).map_err(|error| format!("{error:?}"))?;
        if self.waiting.bytes().len() < BUFFER { Ok(()) } else { self.write() }
    }

    fn write(&mut self) -> Done {
        if !self.waiting.is_empty() {
            self.log.append(&mut self.waiting)?;
            self.waiting.clear();
        }
        Ok(())
    }

    fn sync(&mut self) -> Done {
        self.write()?;
        self.log.flush()?;
        // commitlog's `flush` does not fsync the records.
        let files =
            std::fs::read_dir(&self.path)?.map(|entry| Ok(entry?.path())).collect::<Done<Vec<_>>>()?;
        let newest = files.iter().filter(|path| path.extension().is_some_and(|it| it == "log")).max();
        Ok(File::open(newest.ok_or("a log has a segment")?)?.sync_data()?)
    }

    fn read(&mut self) -> Done<usize> {
        let (mut bytes, mut next) = (0, 0);
        loop {
            let read = self.log.read(next, commitlog::ReadLimit::max_bytes(READ))?;
            let before = next;
            for message in read.iter() {
                bytes += black_box(message.payload()).len();
                next = message.offset() + 1;
            }
            if next == before {
                return Ok(bytes);
            }
        }
    }
}

/// fjall, keyed by sequence number.
struct Fjall {
    database: Database,
    records: Keyspace,
    next: u64,
}

impl Fjall {
    fn open(path: &Path) -> Done<Box<dyn Store>> {
        let database = Database::builder(path).open()?;
        let buffered = || KeyspaceCreateOptions::default().manual_journal_persist(true);
        let records = database.keyspace("records", buffered)?;
        Ok(Box::new(Fjall { database, records, next: 0 }))
    }
}

impl Store for Fjall {
    fn append(&mut self, record: &[u8]) -> Done {
        self.records.insert(self.next.to_be_bytes(), record)?;
        self.next += 1;
        Ok(())
    }

    fn write(&mut self) -> Done {
        Ok(self.database.persist(PersistMode::Buffer)?)
    }

    fn sync(&mut self) -> Done {
        Ok(self.database.persist(PersistMode::SyncData)?)
    }

    fn read(&mut self) -> Done<usize> {
        let mut bytes = 0;
        for record in self.records.iter() {
            bytes += black_box(record.value()?).len();
        }
        Ok(bytes)
    }
}

const RECORDS: TableDefinition<'static, u64, &[u8]> = TableDefinition::new("records");

/// redb, keyed by sequence number, with 1,000 records per transaction.
struct Redb {
    database: redb::Database,
    waiting: Vec<Vec<u8>>,
    next: u64,
}

impl Redb {
    fn open(path: &Path) -> Done<Box<dyn Store>> {
        let database = redb::Database::create(path.join("redb"))?;
        Ok(Box::new(Redb { database, waiting: Vec::new(), next: 0 }))
    }

    fn commit(&mut self, durability: Durability) -> Done {
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(durability)?;
        let mut table = transaction.open_table(RECORDS)?;
        for record in self.waiting.drain(..) {
            table.insert(self.next, record.as_slice())?;
            self.next += 1;
        }
        drop(table);
        Ok(transaction.commit()?)
    }
}

impl Store for Redb {
    fn append(&mut self, record: &[u8]) -> Done {
        self.waiting.push(record.to_vec());
        if self.waiting.len() < 1_000 { Ok(()) } else { self.commit(Durability::None) }
    }

    fn write(&mut self) -> Done {
        self.commit(Durability::None)
    }

    fn sync(&mut self) -> Done {
        self.commit(Durability::Immediate)
    }

    fn read(&mut self) -> Done<usize> {
        let mut bytes = 0;
        for record in self.database.begin_read()?.open_table(RECORDS)?.range::<u64>(..)? {
            bytes += black_box(record?.1.value()).len();
        }
        Ok(bytes)
    }
}
