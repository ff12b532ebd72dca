//! Rows in memory.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::layout::{Layout, Leaf, Levels};
use crate::format::schema::Primitive;

/// The values of a column that are not null. Numbers have their widest type, so that a promotion changes none.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Values {
    /// Booleans too.
    Integers(Vec<i64>),
    Floats(Vec<f64>),
    /// All bytes, and the end of each value.
    Bytes(Vec<u8>, Vec<u32>),
}

impl Values {
    pub(crate) fn integer(&self, index: usize) -> i64 {
        if let Values::Integers(values) = self { values[index] } else { 0 }
    }

    pub(crate) fn bytes(&self, index: usize) -> &[u8] {
        let Values::Bytes(bytes, ends) = self else { return &[] };
        &bytes[index.checked_sub(1).map_or(0, |before| ends[before] as usize)..ends[index] as usize]
    }

    #[inline]
    pub(crate) fn push_integer(&mut self, value: i64) {
        let Values::Integers(values) = self else {
            unreachable!("TABLE-7 a value has the type of its column")
        };
        values.push(value);
    }

    #[inline]
    pub(super) fn push_float(&mut self, value: f64) {
        let Values::Floats(values) = self else { unreachable!("TABLE-7 a value has the type of its column") };
        values.push(value);
    }

    #[inline]
    pub(crate) fn push_bytes(&mut self, value: &[u8]) {
        let Values::Bytes(bytes, ends) = self else {
            unreachable!("TABLE-7 a value has the type of its column")
        };
        bytes.extend_from_slice(value);
        ends.push(bytes.len() as u32);
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Column {
    pub(super) levels: Levels,
    /// One for each value and each null.
    pub(super) definitions: Vec<i16>,
    /// Likewise, but empty outside a list.
    pub(super) repetitions: Vec<i16>,
    pub(crate) values: Values,
}

/// A value or a null of a column.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) row: usize,
    pub(super) levels: Levels,
    /// The index of its value.
    pub(crate) value: Option<usize>,
}

impl Column {
    pub(super) fn new(leaf: &Leaf) -> Column {
        let values = match leaf.primitive {
            Primitive::Float | Primitive::Double => Values::Floats(Vec::new()),
            Primitive::Decimal(..) | Primitive::String | Primitive::Binary => {
                Values::Bytes(Vec::new(), Vec::new())
            }
            _ => Values::Integers(Vec::new()),
        };
        Column { levels: leaf.levels, definitions: Vec::new(), repetitions: Vec::new(), values }
    }

    #[inline]
    pub(super) fn push_levels(&mut self, definition: i16, repetition: i16) {
        self.definitions.push(definition);
        if self.levels.repetition > 0 {
            self.repetitions.push(repetition);
        }
    }

    /// Begins a row with a value, which the caller must push.
    pub(crate) fn begin_value(&mut self) -> &mut Values {
        self.push_levels(self.levels.definition, 0);
        &mut self.values
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry> {
        let (mut rows, mut values) = (0, 0);
        self.definitions.iter().enumerate().map(move |(at, definition)| {
            let levels = Levels {
                definition: *definition,
                repetition: self.repetitions.get(at).copied().unwrap_or(0),
            };
            let has_value = *definition == self.levels.definition;
            rows += usize::from(levels.repetition == 0 || at == 0);
            values += usize::from(has_value);
            Entry { row: rows - 1, levels, value: has_value.then(|| values - 1) }
        })
    }

    fn extend(&mut self, other: &Column, is_kept: &[bool]) {
        for Entry { levels, value, .. } in other.entries().filter(|entry| is_kept[entry.row]) {
            self.push_levels(levels.definition, levels.repetition);
            match (value, &other.values) {
                (None, _) => {}
                (Some(index), Values::Integers(values)) => self.values.push_integer(values[index]),
                (Some(index), Values::Floats(values)) => self.values.push_float(values[index]),
                (Some(index), values) => self.values.push_bytes(values.bytes(index)),
            }
        }
    }

    fn memory(&self) -> usize {
        let values = match &self.values {
            Values::Integers(values) => size_of_val(&values[..]),
            Values::Floats(values) => size_of_val(&values[..]),
            Values::Bytes(bytes, ends) => bytes.len() + size_of_val(&ends[..]),
        };
        size_of::<Column>() + 2 * (self.definitions.len() + self.repetitions.len()) + values
    }
}

/// Rows with the columns of a [`Layout`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Batch {
    pub(crate) columns: Vec<Column>,
    pub(crate) rows: usize,
}

impl Batch {
    pub(crate) fn new(layout: &Layout) -> Batch {
        Batch { columns: layout.leaves.iter().map(Column::new).collect(), rows: 0 }
    }

    /// Appends some rows of a batch that has the same layout.
    pub(crate) fn extend(&mut self, other: &Batch, is_kept: &[bool]) {
        self.columns.iter_mut().zip(&other.columns).for_each(|(column, other)| column.extend(other, is_kept));
        self.rows += is_kept.iter().filter(|is_kept| **is_kept).count();
    }

    pub(crate) fn memory(&self) -> usize {
        self.columns.iter().map(Column::memory).sum()
    }

    /// Returns a hash of each row's values. It does not depend on the columns that are null.
    pub(crate) fn digests(&self, layout: &Layout) -> Vec<u64> {
        let mut digests = vec![0_u64; self.rows];
        for (column, leaf) in self.columns.iter().zip(&layout.leaves) {
            let mut position = 0;
            for entry in column.entries() {
                position = if entry.levels.repetition == 0 { 0 } else { position + 1 };
                let Some(index) = entry.value else { continue };
                let mut hasher = DefaultHasher::new();
                (leaf.id, position, entry.levels.repetition).hash(&mut hasher);
                match &column.values {
                    Values::Integers(values) => values[index].hash(&mut hasher),
                    Values::Floats(values) => values[index].to_bits().hash(&mut hasher),
                    values => values.bytes(index).hash(&mut hasher),
                }
                digests[entry.row] = digests[entry.row].wrapping_add(hasher.finish());
            }
        }
        digests
    }
}
