//! Finds the targets of `$ref`: in the schema, in its references, or in the drafts' own meta-schemas. Nothing is fetched.

use std::collections::HashMap;
use std::ptr;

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

    pub(super) fn resolve(&mut self, from: Place<'a>, reference: &str) -> Result<Place<'a>, String> {
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = if name.is_empty() { from.resource } else { self.find(from, name)? };
        let Resource { root, anchors, .. } = &self.resources[resource];
        let root = Place { value: root, resource };
        let fragment = percent_decoded(fragment);
        let target = match fragment.strip_prefix('/') {
            _ if fragment.is_empty() => Some(root),
            Some(pointer) => pointer.split('/').try_fold(root, |place, step| {
                let value = match place.value {
                    Value::Array(items) => items.get(step.parse::<usize>().ok()?),
                    other => other.get(step.replace("~1", "/").replace("~0", "~")),
                };
                Some(self.inside(place, value?))
            }),
            None => anchors.get(&*fragment).map(|value| Place { value, resource }),
        };
        target.ok_or_else(|| format!("the target of the $ref \"{reference}\" does not exist"))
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
        let index =
            self.add_resource(root, if id.is_empty() { uri.to_owned() } else { join(uri, id)? }, draft)?;
        self.by_uri.entry(uri.to_owned()).or_insert(index);
        self.index(root, index)?;
        Ok(index)
    }

    fn add_resource(&mut self, root: &'a Value, uri: String, draft: Draft) -> Result<usize, String> {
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
        self.resources.push(Resource { root, uri, draft, anchors: HashMap::new(), dynamic_anchors });
        Ok(index)
    }

    /// Records the IDs and anchors in a schema. The JSON parser limits the depth.
    fn index(&mut self, schema: &'a Value, mut resource: usize) -> Result<(), String> {
        let Value::Object(keywords) = schema else { return Ok(()) };
        let Resource { root, uri, draft, .. } = &self.resources[resource];
        let draft = Draft::of(schema).unwrap_or(*draft);
        let (id, anchor) = id_of(schema, draft);
        // Up to draft 7, a `$ref` replaces the keywords beside it.
        let is_replaced = draft <= Draft::V7 && keywords.contains_key("$ref");
        if !id.is_empty() && !is_replaced && !ptr::eq(*root, schema) {
            resource = self.add_resource(schema, join(uri, id)?, draft)?;
        }
        let text = |keyword| keywords.get(keyword).and_then(Value::as_str);
        let dynamic = text("$dynamicAnchor").filter(|_| draft == Draft::V2020);
        let Resource { anchors, dynamic_anchors, .. } = &mut self.resources[resource];
        anchors.extend([anchor, text("$anchor"), dynamic].into_iter().flatten().map(|name| (name, schema)));
        dynamic_anchors.extend(dynamic.map(|name| (name, schema)));
        for (keyword, value) in keywords {
            match value {
                Value::Object(named) if WITH_NAMED_SUBSCHEMAS.contains(&keyword.as_str()) => {
                    named.values().try_for_each(|one| self.index(one, resource))?;
                }
                _ if !WITH_SUBSCHEMAS.contains(&keyword.as_str()) => {}
                Value::Array(list) => list.iter().try_for_each(|one| self.index(one, resource))?,
                one => self.index(one, resource)?,
            }
        }
        Ok(())
    }
}

/// Returns the parts of a schema's ID before and after `#`.
fn id_of(schema: &Value, draft: Draft) -> (&str, Option<&str>) {
    let id =
        schema.get(if draft == Draft::V4 { "id" } else { "$id" }).and_then(Value::as_str).unwrap_or_default();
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

fn percent_decoded(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    while let Some(first) = rest.split_off_first() {
        if let (b'%', [high, low, after @ ..]) = (first, rest)
            && let (Some(high), Some(low)) = (digit(high), digit(low))
        {
            bytes.push((high * 16 + low) as u8);
            rest = after;
        } else {
            bytes.push(*first);
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
