//! Appends a decoded record to columns.

use std::ops::Range;

use foldhash::HashMap;
use ottla_schemas::rows::{Cell, Row};

use super::batch::{Batch, Column};
use super::evolve::Binding;
use super::layout::Levels;
use crate::format::schema::{Field, Type};

/// The most nulls that one record may add. Each item of a list adds one for every column that its schema lacks.
const MAX_NULLS: usize = 16 << 20;

/// Writes the records of one schema to one version of a table's columns.
#[derive(Debug)]
pub(crate) struct Shredder {
    fields: Vec<Node>,
    leaves: usize,
}

#[derive(Debug)]
struct Node {
    /// The index of its value in the struct around it, if the schema has one.
    member: Option<usize>,
    /// Those of a value that is present, and of the items in it.
    levels: [Levels; 2],
    columns: Range<usize>,
    kind: Kind,
    children: Vec<Node>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Primitive,
    Struct,
    List,
    Map,
}

fn nodes(fields: &[Field], binding: Option<&Binding>, parent: Levels, leaves: &mut usize) -> Vec<Node> {
    let node = |(index, field): (usize, &Field)| {
        let bound = binding.and_then(|binding| binding.0.get(index)?.as_ref());
        let (first, levels) = (*leaves, parent.of(field));
        let kind = match field.ty {
            Type::Primitive(_) => Kind::Primitive,
            Type::Struct(_) => Kind::Struct,
            Type::List(_) => Kind::List,
            Type::Map(_) => Kind::Map,
        };
        *leaves += usize::from(kind == Kind::Primitive);
        let children =
            nodes(field.ty.children(), bound.map(|(_, binding)| binding), levels.inside(&field.ty), leaves);
        Node {
            member: bound.map(|(member, _)| *member),
            levels: [levels, levels.inside(&field.ty)],
            columns: first..*leaves,
            kind,
            children,
        }
    };
    fields.iter().enumerate().map(node).collect()
}

impl Shredder {
    pub(crate) fn new(fields: &[Field], binding: &Binding) -> Shredder {
        let mut leaves = 0;
        Shredder { fields: nodes(fields, Some(binding), Levels::default(), &mut leaves), leaves }
    }

    /// Appends the struct at the root of `row`, and returns about how much memory that has taken.
    pub(crate) fn append(&self, row: &Row, batch: &mut Batch) -> Result<usize, &'static str> {
        let (cells, bytes) = row.size();
        if cells * self.leaves > MAX_NULLS && count_members(&self.fields, row, row.get(0)) > cells + MAX_NULLS
        {
            return Err("its lists have too many items for the table's columns");
        }
        let entries = write_members(&self.fields, row, row.get(0), 0, &mut batch.columns);
        batch.rows += 1;
        Ok(bytes + 10 * entries)
    }
}

#[inline]
fn member(node: &Node, row: &Row, parent: Cell) -> Cell {
    match (parent, node.member) {
        (Cell::Struct(first), Some(member)) => row.get(first as usize + member),
        _ => Cell::Null,
    }
}

fn count_members(nodes: &[Node], row: &Row, cell: Cell) -> usize {
    nodes.iter().map(|node| count(node, row, member(node, row, cell))).sum()
}

fn count(node: &Node, row: &Row, cell: Cell) -> usize {
    match (node.kind, cell) {
        (Kind::Struct, Cell::Struct(_)) => count_members(&node.children, row, cell),
        (Kind::List, Cell::List(1.., _)) => {
            row.items(cell).map(|item| count(&node.children[0], row, item)).sum()
        }
        (Kind::Map, Cell::List(1.., _)) => {
            row.items(cell).map(|entry| count_members(&node.children, row, entry)).sum()
        }
        _ => node.columns.len(),
    }
}

#[inline]
fn write_members(nodes: &[Node], row: &Row, cell: Cell, repetition: i16, columns: &mut [Column]) -> usize {
    nodes.iter().map(|node| write(node, row, member(node, row, cell), repetition, columns)).sum()
}

/// Returns the number of values and nulls that it has added.
fn write(node: &Node, row: &Row, cell: Cell, repetition: i16, columns: &mut [Column]) -> usize {
    let [Levels { definition, .. }, inner] = node.levels;
    let repetitions = || std::iter::once(repetition).chain(std::iter::repeat(inner.repetition));
    let definition = match (node.kind, cell) {
        (_, Cell::Null) => definition - 1,
        (_, Cell::List(0, _)) => definition,
        (Kind::Primitive, cell) => {
            let values = &mut columns[node.columns.start].values;
            match cell {
                Cell::Integer(value) => values.push_integer(value),
                Cell::Boolean(value) => values.push_integer(value.into()),
                Cell::Float(value) => values.push_float(value),
                _ => values.push_bytes(row.bytes(cell)),
            }
            definition
        }
        (Kind::Struct, cell) => return write_members(&node.children, row, cell, repetition, columns),
        (Kind::List, cell) => {
            let items = row.items(cell).zip(repetitions());
            return items
                .map(|(item, repetition)| write(&node.children[0], row, item, repetition, columns))
                .sum();
        }
        (Kind::Map, cell) => {
            let entries = unique_entries(node, row, cell).into_iter().zip(repetitions());
            return entries
                .map(|(entry, repetition)| write_members(&node.children, row, entry, repetition, columns))
                .sum();
        }
    };
    columns[node.columns.clone()].iter_mut().for_each(|column| column.push_levels(definition, repetition));
    node.columns.len()
}

/// Returns the last entry of each key. A repeated key would make a reader fail for the whole file.
fn unique_entries(map: &Node, row: &Row, cell: Cell) -> Vec<Cell> {
    let (mut entries, mut indexes) = (Vec::new(), HashMap::default());
    for entry in row.items(cell) {
        let key = match member(&map.children[0], row, entry) {
            Cell::Integer(number) => (number, &[][..]),
            Cell::Boolean(value) => (value.into(), &[][..]),
            Cell::Float(value) => (value.to_bits().cast_signed(), &[][..]),
            key => (0, row.bytes(key)),
        };
        match *indexes.entry(key).or_insert(entries.len()) {
            index if index == entries.len() => entries.push(entry),
            index => entries[index] = entry,
        }
    }
    entries
}
