//! Resolves re-exports (`pub use`) across crates. `cargo semver-checks` reads one crate at a time and reports
//! such items as removed.

use std::cell::RefCell;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use serde::Deserialize;
use serde_json::Value;

/// The parts of a crate's rustdoc JSON that name resolution needs.
#[derive(Deserialize)]
struct Crate {
    root: u32,
    index: HashMap<u32, Item>,
    paths: HashMap<u32, Definition>,
}

#[derive(Deserialize)]
struct Item {
    name: Option<String>,
    visibility: Value,
    inner: Inner,
}

#[derive(Deserialize)]
struct Inner {
    module: Option<Module>,
    #[serde(rename = "use")]
    import: Option<Import>,
}

#[derive(Deserialize)]
struct Module {
    items: Vec<u32>,
}

#[derive(Deserialize)]
struct Import {
    name: String,
    id: Option<u32>,
    is_glob: bool,
}

#[derive(Deserialize)]
struct Definition {
    path: Vec<String>,
}

/// An item's crate and its id in that crate.
type ItemRef = (Rc<Crate>, u32);

/// Resolves public paths in the crates of a workspace.
pub struct Names {
    described_in: PathBuf,
    read: RefCell<HashMap<String, Option<Rc<Crate>>>>,
}

impl Names {
    pub fn new(described_in: &Path) -> Names {
        Names { described_in: described_in.to_owned(), read: RefCell::default() }
    }

    /// Returns true if `path` (for example `ottla_log::Log`) names a public item.
    pub fn resolves(&self, path: &str) -> bool {
        let mut names = path.split("::");
        let root = names.next().and_then(|name| self.root(name));
        names.fold(root, |at, name| self.public(&at?, name)).is_some()
    }

    fn root(&self, name: &str) -> Option<ItemRef> {
        let read = || {
            let text = std::fs::read(self.described_in.join(format!("{name}.json"))).ok()?;
            serde_json::from_slice(&text).ok().map(Rc::new)
        };
        let found = self.read.borrow_mut().entry(name.to_owned()).or_insert_with(read).clone();
        found.map(|it| (it.clone(), it.root))
    }

    fn public(&self, (of, module): &ItemRef, name: &str) -> Option<ItemRef> {
        let items = items(of, *module).filter(|(_, item)| item.visibility == "public");
        for (id, item) in items {
            let Some(import) = &item.inner.import else {
                if item.name.as_deref() == Some(name) {
                    return Some((of.clone(), id));
                }
                continue;
            };
            if !import.is_glob && import.name != name {
                continue;
            }
            let target = import.id.and_then(|id| self.target(of, id));
            let found = target.and_then(|at| if import.is_glob { self.public(&at, name) } else { Some(at) });
            if found.is_some() {
                return found;
            }
        }
        None
    }

    /// Returns the target of an import, in the same crate or another.
    fn target(&self, of: &Rc<Crate>, id: u32) -> Option<ItemRef> {
        if of.index.contains_key(&id) {
            return Some((of.clone(), id));
        }
        let (first, rest) = of.paths.get(&id)?.path.split_first()?;
        rest.iter().try_fold(self.root(first)?, |(of, module), name| {
            let id = items(&of, module).find(|(_, item)| item.name.as_ref() == Some(name))?.0;
            Some((of, id))
        })
    }
}

fn items(of: &Crate, module: u32) -> impl Iterator<Item = (u32, &Item)> {
    let module = of.index.get(&module).and_then(|item| item.inner.module.as_ref());
    module.into_iter().flat_map(|module| &module.items).filter_map(|id| Some((*id, of.index.get(id)?)))
}
