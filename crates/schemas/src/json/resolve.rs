//! Finds the targets of `$ref`: in the schema, in its references, or in the drafts' own meta-schemas. Nothing is fetched.

use std::collections::HashMap;
use std::{mem, ptr};

use referencing::uri;
use serde_json::Value;

use super::Document;

/// The base of a schema without an `$id`.
const DEFAULT_BASE: &str = "json-schema:///";
/// Every relative `$id` and `$ref` copies its base.
const MAX_URI_BYTES: usize = 2048;
const MAX_RESOURCES: usize = 10_000;

/// The keywords whose value is a subschema or an array of them.
const WITH_SUBSCHEMAS: [&str; 15] = [
    "additionalItems",
    "additionalProperties",
    "allOf",
    "anyOf",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "oneOf",
    "prefixItems",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];
/// The keywords whose value maps names to subschemas.
const WITH_NAMED_SUBSCHEMAS: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    /// `http://json-schema.org/schema`, which is draft 4 for Confluent's registry and draft 7 for Karapace. It is read as
    /// draft 7 with the `id` of draft 4.
    Unnumbered,
    V2019,
    V2020,
}

impl Draft {
    /// The draft that `$schema` names, if it is known.
    fn of(schema: &Value) -> Option<Draft> {
        let (_, path) = schema.get("$schema")?.as_str()?.split_once("//json-schema.org/")?;
        let names = [
            ("draft-04/", Draft::V4),
            ("draft-06/", Draft::V6),
            ("draft-07/", Draft::V7),
            ("schema", Draft::Unnumbered),
            ("draft/2019-09/", Draft::V2019),
            ("draft/2020-12/", Draft::V2020),
        ];
        names.into_iter().find(|(name, _)| path.starts_with(name)).map(|(_, draft)| draft)
    }
}

/// A document, or a subschema with an `$id` of its own.
pub(super) struct Resource<'a> {
    root: &'a Value,
    uri: String,
    /// The index of the resource that is the whole document.
    document: usize,
    pub(super) draft: Draft,
    anchors: HashMap<&'a str, &'a Value>,
    /// The targets of `$dynamicRef`. That of `$recursiveRef` has the empty name.
    pub(super) dynamic_anchors: HashMap<&'a str, &'a Value>,
}

/// A subschema, and the index of the resource that contains it.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) value: &'a Value,
    pub(super) resource: usize,
}

#[derive(Default)]
pub(super) struct Resolver<'a> {
    pub(super) resources: Vec<Resource<'a>>,
    by_uri: HashMap<String, usize>,
    by_root: HashMap<*const Value, usize>,
    /// Whether the IDs under unknown keywords are indexed too.
    has_all_ids: bool,
}

impl<'a> Resolver<'a> {
    /// Indexes the documents, and returns the place of `root`. A reference without `$schema` has the draft of `root`.
    pub(super) fn new(root: &'a Value, imports: &'a [Document]) -> Result<(Resolver<'a>, Place<'a>), String> {
        let mut resolver = Resolver::default();
        let draft = Draft::of(root).unwrap_or(Draft::V7);
        let resource = resolver.add_document(root, DEFAULT_BASE, draft)?;
        let (own, base) = (resolver.by_uri.clone(), resolver.resources[resource].uri.clone());
        let mut names = Vec::new();
        for (name, document) in imports {
            let name = name.trim_end_matches('#');
            let uri = join(&base, name)?;
            let index = resolver.add_document(document, &uri, draft)?;
            names.extend([(name.to_owned(), index), (uri, index)]);
        }
        // The name of a reference takes precedence over the `$id` of another, and the schema's own IDs over both.
        resolver.by_uri.extend(names);
        resolver.by_uri.extend(own);
        Ok((resolver, Place { value: root, resource }))
    }

    /// Returns the place of a value that is written inside `parent`.
    pub(super) fn inside(&self, parent: Place<'a>, value: &'a Value) -> Place<'a> {
        Place { value, resource: self.by_root.get(&ptr::from_ref(value)).copied().unwrap_or(parent.resource) }
    }

    /// Finds a target by the rules of the specification.
    pub(super) fn resolve_strictly(&mut self, from: Place<'a>, reference: &str) -> Result<Place<'a>, String> {
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = if name.is_empty() { from.resource } else { self.find(from, name)? };
        let target =
            self.lookup(resource, &percent_encoding::percent_decode_str(fragment).decode_utf8_lossy());
        target.ok_or_else(|| format!("the target of the $ref \"{reference}\" does not exist"))
    }

    /// Finds a target by the rules of the specification, or else where Confluent's registry finds it.
    pub(super) fn resolve(&mut self, from: Place<'a>, reference: &str) -> Result<Place<'a>, String> {
        let strictly = self.resolve_strictly(from, reference);
        let found = strictly.or_else(|why| self.resolve_loosely(from, reference).ok_or(why));
        if found.is_ok() || mem::replace(&mut self.has_all_ids, true) {
            return found;
        }
        let known = self.by_uri.clone();
        for index in 0..self.resources.len() {
            if self.resources[index].document == index {
                self.index(self.resources[index].root, index)?;
            }
        }
        self.by_uri.extend(known);
        self.resolve(from, reference)
    }

    fn resolve_loosely(&mut self, from: Place<'a>, reference: &str) -> Option<Place<'a>> {
        let (name, fragment) = reference.split_once('#')?;
        let resources = match name {
            // Generators give each property an `$id`, and still mean the root of the document.
            "" => [from.resource, self.resources[from.resource].document],
            _ => [self.find(from, name).ok()?; 2],
        };
        let spellings = [fragment, &fragment.replace('+', " ")]
            .map(|text| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned());
        let find = |resource: usize, fragment: &str| {
            let renamed =
                || self.lookup(resource, &format!("/definitions/{}", fragment.strip_prefix("/$defs/")?));
            let by_id = || self.anchored(resource, fragment);
            self.lookup(resource, if fragment == "/" { "" } else { fragment }).or_else(renamed).or_else(by_id)
        };
        resources
            .into_iter()
            .find_map(|resource| spellings.iter().find_map(|fragment| find(resource, fragment)))
    }

    /// Follows a JSON pointer, or finds an anchor.
    fn lookup(&self, resource: usize, fragment: &str) -> Option<Place<'a>> {
        let root = Place { value: self.resources[resource].root, resource };
        match fragment.strip_prefix('/') {
            _ if fragment.is_empty() => Some(root),
            Some(pointer) => pointer.split('/').try_fold(root, |place, step| {
                let value = match place.value {
                    Value::Array(items) => items.get(step.parse::<usize>().ok()?),
                    other => other.get(step.replace("~1", "/").replace("~0", "~")),
                };
                Some(self.inside(place, value?))
            }),
            None => self.anchored(resource, fragment),
        }
    }

    fn anchored(&self, resource: usize, name: &str) -> Option<Place<'a>> {
        self.resources[resource].anchors.get(name).map(|value| Place { value, resource })
    }

    fn find(&mut self, from: Place<'a>, name: &str) -> Result<usize, String> {
        let uri = join(&self.resources[from.resource].uri, name)?;
        if let Some(index) = self.by_uri.get(&uri).or_else(|| self.by_uri.get(name)) {
            return Ok(*index);
        }
        match meta_schema(&uri) {
            Some(document) => self.add_document(document, &uri, Draft::V7),
            None => Err(format!(
                "the $ref \"{name}\" is not one of the schema's references, and is never fetched; \
                 register that schema and add a reference with this name"
            )),
        }
    }

    fn add_document(&mut self, root: &'a Value, uri: &str, draft: Draft) -> Result<usize, String> {
        let draft = Draft::of(root).unwrap_or(draft);
        let id = id_of(root, draft).0;
        let own = if id.is_empty() { uri.to_owned() } else { join(uri, id)? };
        let index = self.add_resource(root, own, draft, self.resources.len())?;
        self.by_uri.entry(uri.to_owned()).or_insert(index);
        self.index(root, index)?;
        Ok(index)
    }

    fn add_resource(
        &mut self,
        root: &'a Value,
        uri: String,
        draft: Draft,
        document: usize,
    ) -> Result<usize, String> {
        let index = self.resources.len();
        if index == MAX_RESOURCES {
            return Err(format!("it has more than {MAX_RESOURCES} subschemas with an $id"));
        }
        self.by_uri.insert(uri.clone(), index);
        self.by_root.insert(ptr::from_ref(root), index);
        let mut dynamic_anchors = HashMap::new();
        if draft == Draft::V2019 && root.get("$recursiveAnchor") == Some(&Value::Bool(true)) {
            dynamic_anchors.insert("", root);
        }
        self.resources.push(Resource {
            root,
            uri,
            document,
            draft,
            anchors: HashMap::new(),
            dynamic_anchors,
        });
        Ok(index)
    }

    /// Records the IDs and anchors in a schema. The JSON parser limits the depth.
    fn index(&mut self, schema: &'a Value, mut resource: usize) -> Result<(), String> {
        let keywords = match schema {
            Value::Object(keywords) => keywords,
            Value::Array(list) => return list.iter().try_for_each(|one| self.index(one, resource)),
            _ => return Ok(()),
        };
        let Resource { uri, draft, document, .. } = &self.resources[resource];
        let draft = Draft::of(schema).unwrap_or(*draft);
        let (id, anchor) = id_of(schema, draft);
        // Up to draft 7, a `$ref` replaces the keywords beside it.
        let is_replaced = draft < Draft::V2019 && keywords.contains_key("$ref");
        if let Some(known) = self.by_root.get(&ptr::from_ref(schema)) {
            resource = *known;
        } else if !id.is_empty() && !is_replaced {
            resource = self.add_resource(schema, join(uri, id)?, draft, *document)?;
        }
        let text = |keyword| keywords.get(keyword).and_then(Value::as_str);
        let dynamic = text("$dynamicAnchor").filter(|_| draft >= Draft::V2019);
        let Resource { anchors, dynamic_anchors, .. } = &mut self.resources[resource];
        for name in [anchor, text("$anchor"), dynamic].into_iter().flatten() {
            if !self.has_all_ids || !anchors.contains_key(name) {
                anchors.insert(name, schema);
            }
        }
        if draft == Draft::V2020 && !self.has_all_ids {
            dynamic_anchors.extend(dynamic.map(|name| (name, schema)));
        }
        for (keyword, value) in keywords {
            match value {
                Value::Object(named) if WITH_NAMED_SUBSCHEMAS.contains(&keyword.as_str()) => {
                    named.values().try_for_each(|one| self.index(one, resource))?;
                }
                _ if self.has_all_ids || WITH_SUBSCHEMAS.contains(&keyword.as_str()) => {
                    self.index(value, resource)?
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the parts of a schema's ID before and after `#`.
fn id_of(schema: &Value, draft: Draft) -> (&str, Option<&str>) {
    let id = match draft {
        Draft::V4 => schema.get("id"),
        Draft::Unnumbered => schema.get("$id").or_else(|| schema.get("id")),
        _ => schema.get("$id"),
    };
    let id = id.and_then(Value::as_str).unwrap_or_default();
    id.split_once('#').map_or((id, None), |(uri, anchor)| (uri, Some(anchor)))
}

/// Resolves a name against a base. A name that is not a URI, such as one with spaces, stands for itself.
fn join(base: &str, name: &str) -> Result<String, String> {
    let joined = uri::from_str(base).and_then(|base| uri::resolve_against(&base.borrow(), name));
    let joined = joined.map_or_else(|_| name.to_owned(), |uri| uri.as_str().to_owned());
    match joined.len() <= MAX_URI_BYTES {
        true => Ok(joined),
        false => Err(format!("an $id or $ref is longer than {MAX_URI_BYTES} bytes")),
    }
}

/// The meta-schemas are compiled into the program.
fn meta_schema(name: &str) -> Option<&'static Value> {
    let uri = uri::from_str(name).ok().filter(|_| name.contains("//json-schema.org/"))?;
    Some(referencing::SPECIFICATIONS.resolver(uri).lookup("").ok()?.contents())
}
