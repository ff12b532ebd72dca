//! Avro's container files, without compression and with one record in each block.

use serde_json::Value;

const MAGIC: &[u8] = b"Obj\x01";
const SYNC_BYTES: usize = 16;
const TRUNCATED: &str = "it is truncated or damaged";

#[derive(Default)]
pub(super) struct Writer(pub(super) Vec<u8>);

impl Writer {
    pub(super) fn long(&mut self, number: impl Into<i64>) -> &mut Writer {
        ottla_records::varint::write_i64(&mut self.0, number.into());
        self
    }

    pub(super) fn bytes(&mut self, bytes: impl AsRef<[u8]>) -> &mut Writer {
        self.long(bytes.as_ref().len() as i64).0.extend_from_slice(bytes.as_ref());
        self
    }

    /// Writes an array or a map.
    pub(super) fn items<T>(&mut self, items: &[T], write: impl Fn(&mut Writer, &T)) {
        if !items.is_empty() {
            self.long(items.len() as i64);
            items.iter().for_each(|item| write(self, item));
        }
        self.long(0);
    }
}

pub(super) fn write_file<T>(
    schema: &Value,
    metadata: &[(&str, String)],
    records: &[T],
    write: impl Fn(&mut Writer, &T),
) -> Vec<u8> {
    let (mut file, mut record, sync) =
        (Writer(MAGIC.to_vec()), Writer::default(), uuid::Uuid::new_v4().into_bytes());
    let metadata =
        [&[("avro.schema", schema.to_string()), ("avro.codec", "null".to_owned())], metadata].concat();
    file.items(&metadata, |file, (key, value)| _ = file.bytes(key).bytes(value));
    file.0.extend(sync);
    for item in records {
        record.0.clear();
        write(&mut record, item);
        file.long(1).bytes(&record.0).0.extend(sync);
    }
    file.0
}

pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn long(&mut self) -> Result<i64, &'static str> {
        let mut length = 0;
        let number = ottla_records::varint::read_i64(self.0, &mut length).map_err(|_| TRUNCATED)?;
        self.take(length).map(|_| number)
    }

    pub(super) fn number<T: TryFrom<i64>>(&mut self) -> Result<T, &'static str> {
        self.long()?.try_into().map_err(|_| TRUNCATED)
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], &'static str> {
        self.number().and_then(|length| self.take(length))
    }

    pub(super) fn text(&mut self) -> Result<&'a str, &'static str> {
        str::from_utf8(self.bytes()?).map_err(|_| TRUNCATED)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], &'static str> {
        self.0.split_off(..length).ok_or(TRUNCATED)
    }
}

/// Reads a file of [`write_file`].
pub(super) fn read_file<T>(
    bytes: &[u8],
    read: impl Fn(&mut Reader<'_>) -> Result<T, &'static str>,
) -> Result<Vec<T>, &'static str> {
    let mut file = Reader(bytes.strip_prefix(MAGIC).ok_or("it is not an Avro file")?);
    for _ in 0..file.number::<u16>()? {
        file.bytes().and_then(|_| file.bytes())?;
    }
    let (end, sync, mut records) = (file.long()?, file.take(SYNC_BYTES)?, Vec::new());
    while !file.0.is_empty() {
        let (count, record) = (file.long()?, file.bytes()?);
        if end != 0 || count != 1 || file.take(SYNC_BYTES)? != sync {
            return Err(TRUNCATED);
        }
        records.push(read(&mut Reader(record))?);
    }
    Ok(records)
}
