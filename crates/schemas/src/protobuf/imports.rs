//! Matches a file's imports with its references and the built-in files.
//!
//! As in Confluent's registry, an import needs no reference, and a built-in type needs no import. Many files import
//! annotations that only their options use. A client that builds a descriptor needs the exact list, however.

use std::collections::HashSet;

use super::ast::{Declarations, File, ImportKind, clean_path};
use super::built_in::{self, FileSet};
use super::types::Types;
use crate::schema::Import;

#[derive(Default)]
pub(super) struct Dependencies {
    /// The imports of the file's descriptor.
    pub(super) imports: Vec<(ImportKind, String)>,
    /// Names the first import that lacks its file, or is missing.
    pub(super) flaw: Option<String>,
}

pub(super) fn dependencies(
    file: &File,
    references: &[File],
    imports: &[Import],
    types: &Types,
) -> Dependencies {
    let names: HashSet<&String> = imports.iter().map(|import| &import.name).collect();
    let all_imports = || references.iter().chain([file]).flat_map(|file| &file.imports);
    let paths: HashSet<_> = all_imports().map(|(_, path)| clean_path(path)).collect();
    // A reference that no file imports may stand in for any import, as in Karapace.
    let has_stand_in = names.iter().any(|name| !paths.contains(&clean_path(name)));

    let mut out = Dependencies::default();
    for (kind, path) in &file.imports {
        let clean = clean_path(path);
        if names.contains(path) {
            out.imports.push((*kind, path.clone()));
        } else if names.contains(&clean) || built_in::index_of(path).is_some() || has_stand_in {
            out.imports.push((*kind, clean));
        } else {
            let why = || format!("the import \"{path}\" is not built in; add a reference with that name");
            out.flaw.get_or_insert_with(why);
        }
    }

    let visible = all_imports().filter(|(kind, _)| *kind == ImportKind::Public).chain(&file.imports);
    let visible = visible.filter_map(|(_, path)| built_in::index_of(path));
    let missing: FileSet = visible.fold(types.named, |set, index| set & !(1 << index));
    for (index, (path, ..)) in built_in::FILES.iter().enumerate() {
        if missing & (1 << index) != 0 {
            out.flaw.get_or_insert_with(|| format!("it uses a type of \"{path}.proto\" without an import"));
            out.imports.push((ImportKind::Plain, format!("{path}.proto")));
        }
    }
    out
}

/// A file that has nothing but one public import stands for the imported file: Confluent's serializers count the
/// indexes of a payload there.
pub(super) fn follow_wrapper(file: &File, imports: &[Import], types: &mut Types) {
    let Declarations { messages, enums, extends } = &file.declared;
    let is_empty = messages.is_empty() && enums.is_empty() && extends.is_empty() && file.services.is_empty();
    if is_empty && let [(ImportKind::Public, path)] = &file.imports[..] {
        let path = clean_path(path);
        let reference = imports.iter().rposition(|import| clean_path(&import.name) == path);
        types.index_in(reference, built_in::index_of(&path));
    }
}
