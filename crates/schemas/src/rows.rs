//! Decodes payloads into typed values, for a program that stores them in columns.
//!
//! A [`RowDecoder`] describes its values as a [`Shape`], which is finite: a recursive type, and whatever else has no fixed type,
//! is JSON text. It writes a value into a [`Row`], whose memory is used again for the next one.

use std::sync::Arc;

use crate::schema::Parsed;
use crate::{Error, Schema, avro, json, protobuf};

/// The most members of all structs of a shape, and its depth. The types beyond them are JSON text.
const MAX_MEMBERS: usize = 2_000;
const MAX_NESTING: usize = 12;
/// Likewise for their names, which a type that is used often repeats.
const MAX_NAME_BYTES: usize = 512 << 10;
/// A row may take this much memory, and [`BYTES_PER_BYTE`] more for each byte of its record, up to [`MAX_EXPANSION`] more.
const BASE_BYTES: usize = 1 << 20;
const BYTES_PER_BYTE: usize = 512;
const MAX_EXPANSION: usize = 64 << 20;
/// The most digits of a [`Shape::Decimal`].
pub(crate) const MAX_PRECISION: usize = 38;

/// The type of a value. Every value may also be null.
// Exhaustive: a caller must store each of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shape {
    /// A [`Cell::Boolean`].
    Boolean,
    /// A [`Cell::Integer`] of 32 bits.
    Int,
    /// A [`Cell::Integer`].
    Long,
    /// A [`Cell::Float`] of 32 bits.
    Float,
    /// A [`Cell::Float`].
    Double,
    /// The precision and the scale of a number, whose [`Cell::Bytes`] are its digits as a big-endian `i128`.
    Decimal(u8, u8),
    /// A [`Cell::Integer`] of 32 bits, with the days since 1970.
    Date,
    /// A [`Cell::Integer`] with the microseconds since 1970 in UTC.
    Timestamp,
    /// The same without a time zone.
    LocalTimestamp,
    /// [`Cell::Bytes`] in UTF-8.
    String,
    /// [`Cell::Bytes`].
    Bytes,
    /// A [`Cell::Struct`] with at least one member.
    Struct(Vec<Member>),
    /// A [`Cell::List`].
    List(Box<Shape>),
    /// A [`Cell::List`] of structs with a key, which is never null but may repeat, and a value.
    Map(Box<[Shape; 2]>),
}

/// A member of a [`Shape::Struct`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Its names in earlier versions of an Avro schema.
    pub aliases: Vec<String>,
    /// What identifies it in all versions, whatever its name: a Protobuf field's message and number.
    pub tag: Option<String>,
    /// Its type.
    pub shape: Shape,
}

impl Member {
    /// Creates a member that is known only by its name.
    pub fn new(name: impl Into<String>, shape: Shape) -> Member {
        Member { name: name.into(), aliases: Vec::new(), tag: None, shape }
    }
}

/// One value of a [`Row`].
// Exhaustive: see `Shape`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Cell {
    /// No value.
    Null,
    /// A boolean.
    Boolean(bool),
    /// An integer, a date or a time.
    Integer(i64),
    /// A floating-point number.
    Float(f64),
    /// The start and the end of [`Row::bytes`].
    Bytes(u32, u32),
    /// The position of the first member. The others follow it.
    Struct(u32),
    /// The positions of the first and the last of [`Row::items`], or zeros.
    List(u32, u32),
}

impl Cell {
    /// A list without items.
    pub const EMPTY_LIST: Cell = Cell::List(0, 0);
}

/// The values of one record, addressed by position. The position 0 is the root.
#[derive(Debug, Default)]
pub struct Row {
    /// The cell before an item of a list has the position of the next item.
    cells: Vec<Cell>,
    bytes: Vec<u8>,
    limit: usize,
}

impl Row {
    /// Leaves only a null root, and limits the memory to what a record of this size may need.
    pub fn reset(&mut self, record_bytes: usize) {
        self.cells.clear();
        self.cells.push(Cell::Null);
        self.bytes.clear();
        let expansion = record_bytes.saturating_mul(BYTES_PER_BYTE).min(MAX_EXPANSION);
        self.limit = (BASE_BYTES + expansion).saturating_add(record_bytes).min(i32::MAX as usize);
    }

    /// Returns the number of cells, and the size of all [`Row::bytes`].
    #[inline]
    pub fn size(&self) -> (usize, usize) {
        (self.cells.len(), self.bytes.len())
    }

    /// Returns a value.
    #[inline]
    pub fn get(&self, at: usize) -> Cell {
        self.cells[at]
    }

    /// Returns the content of [`Cell::Bytes`], and nothing for another cell.
    #[inline]
    pub fn bytes(&self, cell: Cell) -> &[u8] {
        if let Cell::Bytes(start, end) = cell { &self.bytes[start as usize..end as usize] } else { &[] }
    }

    /// Returns the items of a [`Cell::List`], and none for another cell.
    #[inline]
    pub fn items(&self, cell: Cell) -> impl Iterator<Item = Cell> + Clone {
        let first = if let Cell::List(first @ 1.., _) = cell { Some(first as usize) } else { None };
        let next = |at: &usize| {
            if let Cell::Integer(next) = self.cells[at - 1] { Some(next as usize) } else { None }
        };
        std::iter::successors(first, next).map(|at| self.cells[at])
    }

    /// Replaces a value.
    #[inline]
    pub fn set(&mut self, at: usize, cell: Cell) {
        self.cells[at] = cell;
    }

    /// Replaces a value with a copy of `bytes`.
    ///
    /// # Errors
    /// The row would exceed its limit.
    #[inline]
    pub fn set_bytes(&mut self, at: usize, bytes: &[u8]) -> Result<(), String> {
        self.reserve(bytes.len())?;
        let start = self.bytes.len() as u32;
        self.bytes.extend_from_slice(bytes);
        self.cells[at] = Cell::Bytes(start, self.bytes.len() as u32);
        Ok(())
    }

    /// Replaces a value with a struct of nulls, and returns the position of its first member.
    ///
    /// # Errors
    /// The row would exceed its limit.
    #[inline]
    pub fn set_struct(&mut self, at: usize, members: usize) -> Result<usize, String> {
        let first = self.add_nulls(members)?;
        self.cells[at] = Cell::Struct(first as u32);
        Ok(first)
    }

    /// Appends a null to the list at `at`, and returns its position.
    ///
    /// # Errors
    /// The row would exceed its limit.
    #[inline]
    pub fn add_item(&mut self, at: usize) -> Result<usize, String> {
        let item = self.add_nulls(2)? + 1;
        let first = match self.cells[at] {
            Cell::List(first @ 1.., last) => {
                self.cells[last as usize - 1] = Cell::Integer(item as i64);
                first
            }
            _ => item as u32,
        };
        self.cells[at] = Cell::List(first, item as u32);
        Ok(item)
    }

    #[inline]
    fn add_nulls(&mut self, count: usize) -> Result<usize, String> {
        self.reserve(count * size_of::<Cell>())?;
        let first = self.cells.len();
        self.cells.resize(first + count, Cell::Null);
        Ok(first)
    }

    #[inline]
    fn reserve(&self, bytes: usize) -> Result<(), String> {
        match self.cells.len() * size_of::<Cell>() + self.bytes.len() + bytes <= self.limit {
            true => Ok(()),
            false => Err(format!("its values take more than {} MiB", self.limit >> 20)),
        }
    }
}

/// Keeps a shape finite and small while it is derived from a schema.
#[derive(Default)]
pub(crate) struct Nesting {
    members: usize,
    name_bytes: usize,
    /// The types that are being described.
    path: Vec<usize>,
}

impl Nesting {
    /// Counts the names of a type's members. Returns `None` if they exceed the limit.
    pub(crate) fn with_names<'a>(&mut self, names: impl Iterator<Item = &'a String>) -> Option<&mut Nesting> {
        let bytes = names.take(MAX_MEMBERS + 1).fold(self.name_bytes, |bytes, name| bytes + 8 + name.len());
        self.name_bytes = Some(bytes).filter(|bytes| *bytes <= MAX_NAME_BYTES)?;
        Some(self)
    }

    /// Describes the type `id` with `describe`, unless it contains itself, is empty or exceeds a limit.
    pub(crate) fn within<T>(
        &mut self,
        id: usize,
        members: usize,
        describe: impl FnOnce(&mut Nesting) -> T,
    ) -> Option<T> {
        let fits = members > 0 && self.members + members <= MAX_MEMBERS && self.path.len() < MAX_NESTING;
        if !fits || self.path.contains(&id) {
            return None;
        }
        self.members += members;
        self.path.push(id);
        let described = describe(self);
        self.path.pop();
        Some(described)
    }
}

/// Decodes the payloads of one schema, or of one message of a Protobuf schema.
pub struct RowDecoder {
    schema: Arc<Schema>,
    shape: Shape,
    plan: Plan,
}

enum Plan {
    Avro(avro::rows::Plan),
    Protobuf(protobuf::rows::Plan),
    Json(json::rows::Plan),
}

impl Schema {
    /// Splits the bytes after the schema ID into the number of their message, and the rest. Only Protobuf has other numbers than 0.
    ///
    /// # Errors
    /// The schema has no such message.
    pub fn split_message<'a>(&self, payload: &'a [u8]) -> Result<(usize, &'a [u8]), Error> {
        match &self.parsed {
            Parsed::Protobuf(schema) => Ok(schema.split_message(payload)?),
            Parsed::Avro(_) | Parsed::Json(_) => Ok((0, payload)),
        }
    }
}

impl RowDecoder {
    /// Creates the decoder for a `message` that [`Schema::split_message`] has returned.
    pub fn new(schema: Arc<Schema>, message: usize) -> RowDecoder {
        let (shape, plan) = match &schema.parsed {
            Parsed::Avro(schema) => {
                let (shape, plan) = schema.plan_rows();
                (shape, Plan::Avro(plan))
            }
            Parsed::Protobuf(schema) => {
                let (shape, plan) = schema.plan_rows(message);
                (shape, Plan::Protobuf(plan))
            }
            Parsed::Json(schema) => {
                let (shape, plan) = schema.plan_rows();
                (shape, Plan::Json(plan))
            }
        };
        RowDecoder { schema, shape, plan }
    }

    /// Returns the type of the values.
    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Decodes the rest that [`Schema::split_message`] has returned, into the position `at`. It checks types, but no other rule of
    /// the schema.
    ///
    /// # Errors
    /// The payload does not match the schema, or exceeds a limit.
    pub fn decode(&self, payload: &[u8], row: &mut Row, at: usize) -> Result<(), Error> {
        Ok(match (&self.schema.parsed, &self.plan) {
            (Parsed::Avro(schema), Plan::Avro(plan)) => schema.decode_row(plan, payload, row, at),
            (Parsed::Protobuf(schema), Plan::Protobuf(plan)) => schema.decode_row(plan, payload, row, at),
            (_, Plan::Json(plan)) => json::rows::decode(plan, payload, row, at),
            _ => unreachable!("SCHEMAS-1 a plan has the format of its schema"),
        }?)
    }
}

impl std::fmt::Debug for RowDecoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("RowDecoder").field(&self.shape).finish()
    }
}
