//! A table's rows in memory, in Parquet's form: one column for each primitive field, with definition and repetition levels.

mod batch;
mod evolve;
mod layout;
mod parquet_file;
mod shred;
#[cfg(test)]
mod tests;

pub(crate) use batch::Batch;
pub(crate) use evolve::{Columns, OWN_TAG};
pub(crate) use layout::Layout;
pub(crate) use parquet_file::{FileReader, FileWriter, TAIL_BYTES};
pub(crate) use shred::Shredder;
