//! The objects of a backup, without I/O. `docs/formats/backup.md` describes them.

pub(crate) mod data;
pub(crate) mod frame;
pub(crate) mod fuzz;
pub(crate) mod manifest;
pub(crate) mod names;
pub(crate) mod state;
