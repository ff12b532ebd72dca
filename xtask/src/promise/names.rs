//! Resolves re-exports (`pub use`) across crates. `cargo semver-checks` reads one crate at a time and reports
//! such items as removed, so their members are compared here.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use serde::Deserialize;
use serde::de::IgnoredAny;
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
    #[serde(alias = "enum", alias = "trait", rename = "struct")]
    container: Option<Value>,
    #[serde(rename = "impl")]
    implementation: Option<Implementation>,
    function: Option<Function>,
    type_alias: Option<Value>,
}

#[derive(Deserialize)]
struct Implementation {
    #[serde(rename = "trait")]
    of_trait: Option<IgnoredAny>,
    items: Vec<u32>,
}

#[derive(Deserialize)]
struct Function {
    sig: Signature,
}

#[derive(Deserialize)]
struct Signature {
    inputs: Vec<IgnoredAny>,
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
    pub described_in: PathBuf,
    read: RefCell<HashMap<String, Option<Rc<Crate>>>>,
}

impl Names {
    pub fn new(described_in: &Path) -> Names {
        Names { described_in: described_in.to_owned(), read: RefCell::default() }
    }

    /// Returns the public fields, variants and methods of the item `path` (for example `ottla_log::Log`), and the number of
    /// parameters of each function. Returns `None` if there is no such public item.
    pub fn members(&self, path: &str) -> Option<BTreeSet<String>> {
        let mut names = path.split("::");
        let root = names.next().and_then(|name| self.root(name));
        let (mut of, mut id) = names.fold(root, |at, name| self.public(&at?, name))?;
        while let Some(aliased) = of.index[&id].inner.type_alias.as_ref()
            && let Some(aliased) = aliased["type"]["resolved_path"]["id"].as_u64()
            && let Some(target) = self.target(&of, u32::try_from(aliased).ok()?)
        {
            (of, id) = target;
        }
        let item = &of.index[&id];
        let listed = |key: &str| -> Vec<u32> {
            let list = item.inner.container.as_ref().and_then(|container| container.pointer(key));
            list.and_then(|list| Vec::deserialize(list).ok()).unwrap_or_default()
        };
        let mut ids = ["/kind/plain/fields", "/variants", "/items"].map(listed).concat();
        for block in listed("/impls").iter().filter_map(|id| of.index.get(id)?.inner.implementation.as_ref())
        {
            ids.extend(block.items.iter().filter(|_| block.of_trait.is_none()));
        }
        // Variants and the items of a trait have the visibility `default`.
        let is_public = |item: &&Item| item.visibility == "public" || item.visibility == "default";
        let parameters = |item: &Item| {
            item.inner.function.as_ref().map(|it| format!("({} parameters)", it.sig.inputs.len()))
        };
        let members = ids.iter().filter_map(|id| of.index.get(id)).filter(is_public);
        let shown = |item: &Item| Some(item.name.clone()? + &parameters(item).unwrap_or_default());
        Some(members.filter_map(shown).chain(parameters(item)).collect())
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
