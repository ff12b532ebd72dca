//! Reads the files of `ottla apply`, and passes each to the reader of its format.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_saphyr::Spanned;

use super::desired::{Builder, Desired, Errors, Place};
use super::{native, strimzi};
use crate::native::{decode_text, read_text};

/// Returns the value of an environment variable.
pub(super) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The settings of a topic as they are written.
pub(super) type Configs = BTreeMap<String, Spanned<String>>;

/// One file.
pub(super) struct Source<'a> {
    pub(super) name: Rc<str>,
    /// The directory to which its paths are relative.
    pub(super) dir: &'a Path,
    pub(super) text: &'a str,
    /// The value of `--prefix`.
    pub(super) limit: Option<&'a str>,
    pub(super) environment: Environment<'a>,
}

pub(super) fn read(
    paths: &[PathBuf],
    limit: Option<&str>,
    environment: Environment<'_>,
) -> Result<Desired, Errors> {
    let mut builder = Builder::default();
    for path in paths.iter().map(|path| files(path)).collect::<Result<Vec<_>, _>>()?.concat() {
        let (name, text) = match path == Path::new("-") {
            true => ("standard input".to_owned(), decode_text("standard input", std::io::stdin())?),
            false => (path.display().to_string(), read_text(&path)?),
        };
        let dir = path.parent().unwrap_or(Path::new(""));
        Source { name: name.into(), dir, text: &text, limit, environment }.read_into(&mut builder);
    }
    builder.errors.into_result().map(|()| builder.desired)
}

/// Returns a file, or the YAML files of a directory and its subdirectories. Hidden ones, such as Kubernetes' copies, are left out.
fn files(path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let (mut found, mut dirs) = (Vec::new(), vec![path.to_owned()]);
    while let Some(dir) = dirs.pop() {
        let entries = std::fs::read_dir(&dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        for entry in entries.map_err(|error| format!("{}: {error}", dir.display()))? {
            let path = entry.path();
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
            } else if path.is_dir() {
                dirs.push(path);
            } else if path
                .extension()
                .is_some_and(|it| it.eq_ignore_ascii_case("yaml") || it.eq_ignore_ascii_case("yml"))
            {
                found.push(path);
            }
        }
    }
    found.sort_unstable();
    if found.is_empty() { Err(format!("{} has no .yaml or .yml file", path.display())) } else { Ok(found) }
}

impl Source<'_> {
    pub(super) fn read_into(&self, builder: &mut Builder) {
        #[derive(Deserialize)]
        struct Head {
            kind: Option<IgnoredAny>,
        }
        let read =
            self.parse::<Head>().and_then(|heads| match heads.iter().any(|head| head.kind.is_some()) {
                _ if heads.is_empty() => Err(format!("{}: the file is empty", self.name)),
                true => strimzi::read(self, builder),
                false => native::read(self, builder),
            });
        builder.errors.0.extend(read.err());
    }

    /// Parses all documents. An error does not quote the file, where a user may have written a password.
    pub(super) fn parse<T: DeserializeOwned>(&self) -> Result<Vec<T>, String> {
        // These leave room for 100,000 topics that share their settings through anchors.
        let budget = serde_saphyr::budget! {
            max_documents: 500_000,
            max_events: 20_000_000,
            max_nodes: 10_000_000,
            max_aliases: 1_000_000,
            max_merge_keys: 1_000_000,
            enforce_alias_anchor_ratio: false,
        };
        let alias_limits = serde_saphyr::alias_limits! { max_total_replayed_events: 5_000_000 };
        let options = serde_saphyr::options! { budget: budget, alias_limits: alias_limits, with_snippet: false, coerce_quoted_scalars: true };
        serde_saphyr::from_str_multiple_with_options(self.text, options).map_err(|error| {
            let line = error.location().map(|at| format!(":{}", at.line())).unwrap_or_default();
            format!(
                "{}{line}: {}",
                self.name,
                error.render_with_formatter(&serde_saphyr::UserMessageFormatter)
            )
        })
    }

    pub(super) fn place<T>(&self, of: &Spanned<T>) -> Place {
        Place(self.name.clone(), of.referenced.line())
    }

    pub(super) fn configs(&self, configs: Option<Configs>) -> BTreeMap<String, (String, Place)> {
        let placed =
            |(key, value): (String, Spanned<String>)| (key, (value.value.clone(), self.place(&value)));
        configs.into_iter().flatten().map(placed).collect()
    }
}
