//! A JSON schema as a graph of subschemas with the keywords of draft 2020-12, and with every `$ref` resolved.
//!
//! Only the subschemas that the root reaches are read. A subschema that `$dynamicRef` makes depend on the way to it has
//! one node for each set of dynamic anchors.
//!
//! Confluent's registry accepts some values and references that the specification forbids. So does the graph, unless it is
//! built strictly.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ptr;

use serde_json::{Map, Number, Value};

use super::Document;
use super::resolve::{Draft, Place, Resolver};
use crate::limits::Budget;

const MAX_NODES: usize = 50_000;
/// Dynamic anchors can multiply the nodes, and their content with them.
const MAX_WEIGHT: usize = 4_000_000;
/// The bytes of a name or value that weigh as much as a keyword.
pub(super) const BYTES_PER_STEP: usize = 16;

/// The index of a node. The root is 0.
pub(super) type Id = usize;

/// A set of JSON types.
pub(super) type Types = u8;
pub(super) const INTEGER: Types = 1;
/// The numbers that are not integers.
pub(super) const FRACTION: Types = 2;
pub(super) const NUMBER: Types = INTEGER | FRACTION;
pub(super) const STRING: Types = 4;
pub(super) const ARRAY: Types = 8;
pub(super) const OBJECT: Types = 16;
pub(super) const BOOLEAN: Types = 32;
pub(super) const NULL: Types = 64;
pub(super) const ALL_TYPES: Types = 127;
const TYPE_NAMES: [(&str, Types); 7] = [
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
    ("boolean", BOOLEAN),
    ("null", NULL),
];

/// The keywords with a count, and the drafts that introduced them.
const COUNTS: [(&str, Draft); 8] = [
    ("minLength", Draft::V4),
    ("maxLength", Draft::V4),
    ("minItems", Draft::V4),
    ("maxItems", Draft::V4),
    ("minProperties", Draft::V4),
    ("maxProperties", Draft::V4),
    ("minContains", Draft::V2019),
    ("maxContains", Draft::V2019),
];
/// The keywords with one subschema, apart from `items`.
const SINGLES: [(&str, Draft); 9] = [
    ("additionalProperties", Draft::V4),
    ("not", Draft::V4),
    ("contains", Draft::V6),
    ("propertyNames", Draft::V6),
    ("if", Draft::V7),
    ("then", Draft::V7),
    ("else", Draft::V7),
    ("unevaluatedItems", Draft::V2019),
    ("unevaluatedProperties", Draft::V2019),
];

#[derive(PartialEq)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
}

#[derive(Default, PartialEq)]
pub(super) struct Node {
    /// The types that `type` does not allow. For the schema `false`, these are all.
    pub(super) excluded: Types,
    /// The values of `enum` or `const`, as text that is equal for equal values.
    pub(super) values: Option<BTreeSet<String>>,
    /// The keywords with a number.
    pub(super) numbers: Vec<(&'static str, Number)>,
    pub(super) pattern: Option<String>,
    pub(super) has_unique_items: bool,
    pub(super) has_default: bool,
    /// `format`, if it is `date` or `date-time`. It asserts nothing.
    pub(super) time_format: Option<&'static str>,
    pub(super) required: BTreeSet<String>,
    pub(super) dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, Id>,
    pub(super) properties: BTreeMap<String, Id>,
    pub(super) pattern_properties: BTreeMap<String, Id>,
    pub(super) prefix_items: Vec<Id>,
    /// The keywords with one subschema.
    pub(super) singles: Vec<(&'static str, Id)>,
    /// Also the targets of references, and the branch of an `anyOf` or `oneOf` that has only one.
    pub(super) all_of: Vec<Id>,
    pub(super) any_of: Vec<Id>,
    pub(super) one_of: Vec<Id>,
    /// The size of the node without its subschemas, apart from `type`. It is the cost of a visit.
    pub(super) weight: usize,
}

impl Node {
    pub(super) fn single(&self, keyword: &str) -> Option<Id> {
        self.singles.iter().find(|(name, _)| *name == keyword).map(|(_, id)| *id)
    }

    pub(super) fn number(&self, keyword: &str) -> Option<&Number> {
        self.numbers.iter().find(|(name, _)| *name == keyword).map(|(_, number)| number)
    }

    /// The subschemas that apply to the same value as this node.
    pub(super) fn in_place(&self) -> impl Iterator<Item = Id> {
        let singles = ["not", "if", "then", "else"].into_iter().filter_map(|keyword| self.single(keyword));
        let lists = self.all_of.iter().chain(&self.any_of).chain(&self.one_of);
        lists.chain(self.dependent_schemas.values()).copied().chain(singles)
    }

    /// Whether it has no assertion apart from `allOf`.
    pub(super) fn is_only_all_of(&self) -> bool {
        self.excluded == 0 && self.weight == self.all_of.len()
    }

    /// The types that `type`, `enum` and `const` allow.
    pub(super) fn types(&self) -> Types {
        let listed =
            self.values.as_ref().map(|values| values.iter().fold(0, |all, one| all | Node::type_of(one)));
        listed.unwrap_or(ALL_TYPES) & !self.excluded
    }

    /// The type of one of `values`. A number with an exponent may be either kind.
    pub(super) fn type_of(value: &str) -> Types {
        match value.as_bytes().first() {
            Some(b'"') => STRING,
            Some(b'[') => ARRAY,
            Some(b'{') => OBJECT,
            Some(b't' | b'f') => BOOLEAN,
            Some(b'n') => NULL,
            _ if value.contains('e') => NUMBER,
            _ if value.contains('.') => FRACTION,
            _ => INTEGER,
        }
    }

    fn weighed(mut self) -> Node {
        let dependencies =
            self.dependent_required.iter().flat_map(|(name, others)| others.iter().chain([name]));
        let maps = [&self.properties, &self.pattern_properties, &self.dependent_schemas];
        let names = maps.into_iter().flat_map(BTreeMap::keys).chain(dependencies).chain(&self.required);
        let texts = names.chain(&self.pattern).chain(self.values.iter().flatten());
        let lists = [&self.prefix_items, &self.all_of, &self.any_of, &self.one_of];
        self.weight = texts.map(|text| 1 + text.len() / BYTES_PER_STEP).sum::<usize>()
            + lists.map(Vec::len).iter().sum::<usize>()
            + self.numbers.len()
            + self.singles.len()
            + usize::from(self.has_unique_items)
            + usize::from(self.values.is_some());
        self
    }
}

/// Returns the values of `type` for a set of types.
pub(super) fn type_names(types: Types) -> Vec<&'static str> {
    let is_named = |one: Types| match one {
        NUMBER => types & FRACTION != 0,
        INTEGER => types & NUMBER == INTEGER,
        _ => types & one != 0,
    };
    TYPE_NAMES.into_iter().filter(|(_, one)| is_named(*one)).map(|(name, _)| name).collect()
}

/// A subschema that has an ID, and is still to be read.
#[derive(Clone, Copy)]
struct Source<'a> {
    place: Place<'a>,
    /// An index into `Builder::scopes`.
    scope: usize,
    /// The nearest property name or `$ref`, for error messages.
    label: &'a str,
}

struct Builder<'a> {
    resolver: Resolver<'a>,
    sources: Vec<Source<'a>>,
    ids: HashMap<(*const Value, usize), Id>,
    /// For each dynamic anchor, the outermost resource that defines it.
    scopes: Vec<BTreeMap<&'a str, usize>>,
    /// The scope after a resource is entered from a scope.
    entered: HashMap<(usize, usize), usize>,
    budget: Budget,
    is_strict: bool,
}

impl Graph {
    pub(super) fn build(root: &Value, imports: &[Document], is_strict: bool) -> Result<Graph, String> {
        let (resolver, place) = Resolver::new(root, imports)?;
        let mut builder = Builder {
            resolver,
            sources: Vec::new(),
            ids: HashMap::new(),
            scopes: vec![BTreeMap::new()],
            entered: HashMap::new(),
            budget: Budget::new(MAX_WEIGHT),
            is_strict,
        };
        builder.id(Source { place, scope: 0, label: "#" })?;
        let mut nodes = Vec::new();
        while let Some(source) = builder.sources.get(nodes.len()).copied() {
            let node =
                builder.node(source).map_err(|why| format!("{why} (at {:.200})", source.label))?.weighed();
            builder.budget.spend(node.weight)?;
            nodes.push(node);
        }
        Ok(Graph { nodes })
    }
}

impl<'a> Builder<'a> {
    fn id(&mut self, mut source: Source<'a>) -> Result<Id, String> {
        source.scope = self.enter(source.scope, source.place.resource)?;
        let id =
            *self.ids.entry((ptr::from_ref(source.place.value), source.scope)).or_insert(self.sources.len());
        if id == MAX_NODES {
            return Err(format!("it has more than {MAX_NODES} subschemas"));
        }
        if id == self.sources.len() {
            self.sources.push(source);
        }
        Ok(id)
    }

    fn enter(&mut self, scope: usize, resource: usize) -> Result<usize, String> {
        let anchors = &self.resolver.resources[resource].dynamic_anchors;
        if anchors.is_empty() {
            return Ok(scope);
        }
        if let Some(entered) = self.entered.get(&(scope, resource)) {
            return Ok(*entered);
        }
        let names = anchors.keys().chain(self.scopes[scope].keys());
        self.budget.spend(names.map(|name| 2 + name.len() / BYTES_PER_STEP).sum())?;
        let mut bound: BTreeMap<_, _> = anchors.keys().map(|name| (*name, resource)).collect();
        bound.extend(&self.scopes[scope]);
        let entered = if bound.len() == self.scopes[scope].len() { scope } else { self.scopes.len() };
        if entered != scope {
            self.scopes.push(bound);
        }
        self.entered.insert((scope, resource), entered);
        Ok(entered)
    }

    fn child(&mut self, parent: Source<'a>, value: &'a Value) -> Result<Id, String> {
        self.id(Source { place: self.resolver.inside(parent.place, value), ..parent })
    }

    fn node(&mut self, source: Source<'a>) -> Result<Node, String> {
        let keywords = match source.place.value {
            Value::Object(keywords) => keywords,
            Value::Bool(true) => return Ok(Node::default()),
            Value::Bool(false) => return Ok(Node { excluded: ALL_TYPES, ..Node::default() }),
            _ => return Err("a subschema must be an object or a boolean".to_owned()),
        };
        let draft = self.resolver.resources[source.place.resource].draft;
        let keywords = Keywords { keywords, draft, is_strict: self.is_strict };
        let mut node = Node { has_default: keywords.get("default").is_some(), ..Node::default() };
        self.references(source, keywords, &mut node)?;
        // Up to draft 7, a `$ref` replaces the keywords beside it.
        if draft < Draft::V2019 && !node.all_of.is_empty() {
            return Ok(node);
        }
        self.values(keywords, &mut node)?;
        node.time_format = ["date", "date-time"]
            .into_iter()
            .find(|name| keywords.get("format").is_some_and(|it| it == name));
        keywords.assertions(&mut node)?;
        self.subschemas(source, keywords, &mut node)?;
        self.named_subschemas(source, keywords, &mut node)?;
        // Without other subschemas to evaluate them, unevaluated members are simply the additional ones.
        if node.in_place().next().is_none() && node.single("contains").is_none() {
            for (from, to) in
                [("unevaluatedProperties", "additionalProperties"), ("unevaluatedItems", "items")]
            {
                if node.single(to).is_none() {
                    node.singles
                        .iter_mut()
                        .filter(|(name, _)| *name == from)
                        .for_each(|single| single.0 = to);
                }
            }
        }
        Ok(node)
    }

    fn references(
        &mut self,
        source: Source<'a>,
        keywords: Keywords<'a>,
        node: &mut Node,
    ) -> Result<(), String> {
        let dynamic = match keywords.draft {
            Draft::V2019 => Some("$recursiveRef"),
            Draft::V2020 => Some("$dynamicRef"),
            _ => None,
        };
        for keyword in ["$ref"].into_iter().chain(dynamic) {
            let Some(label) = keywords.read(keyword, "a string", Value::as_str)? else { continue };
            self.budget.spend(label.len() / BYTES_PER_STEP)?;
            let resolve = if self.is_strict { Resolver::resolve_strictly } else { Resolver::resolve };
            let mut place = match resolve(&mut self.resolver, source.place, label) {
                Err(_) if keyword == "$recursiveRef" && !self.is_strict => continue,
                place => place?,
            };
            let anchor = label.split_once('#').map_or("", |(_, fragment)| fragment);
            let anchored =
                |resource: usize| self.resolver.resources[resource].dynamic_anchors.get(anchor).copied();
            if keyword != "$ref"
                && anchored(place.resource).is_some()
                && let Some(&resource) = self.scopes[source.scope].get(anchor)
                && let Some(value) = anchored(resource)
            {
                place = Place { value, resource };
            }
            node.all_of.push(self.id(Source { place, label, ..source })?);
        }
        Ok(())
    }

    fn values(&mut self, keywords: Keywords<'a>, node: &mut Node) -> Result<(), String> {
        let listed = keywords.read("enum", "an array", Value::as_array)?.map(Vec::as_slice);
        // Generators write `const` in draft 4 too.
        let constant = keywords.get("const").map(std::slice::from_ref);
        for values in [listed, constant].into_iter().flatten() {
            let mut texts = BTreeSet::new();
            for value in values {
                let text = comparable(value).to_string();
                self.budget.spend(1 + text.len() / BYTES_PER_STEP)?;
                if node.values.as_ref().is_none_or(|listed| listed.contains(&text)) {
                    texts.insert(text);
                }
            }
            node.values = Some(texts);
        }
        Ok(())
    }

    fn subschemas(
        &mut self,
        source: Source<'a>,
        keywords: Keywords<'a>,
        node: &mut Node,
    ) -> Result<(), String> {
        let mut list = |keyword, may_be_empty: bool| -> Result<Vec<Id>, String> {
            let expected =
                if may_be_empty { "an array of schemas" } else { "an array of at least one schema" };
            let read = |value: &'a Value| value.as_array().filter(|list| may_be_empty || !list.is_empty());
            keywords
                .read(keyword, expected, read)?
                .into_iter()
                .flatten()
                .map(|one| self.child(source, one))
                .collect()
        };
        node.all_of.extend(list("allOf", true)?);
        (node.any_of, node.one_of) =
            (list("anyOf", !keywords.is_strict)?, list("oneOf", !keywords.is_strict)?);
        for (keyword, branches) in [("anyOf", &mut node.any_of), ("oneOf", &mut node.one_of)] {
            match branches.len() {
                0 if keywords.get(keyword).is_some() => node.excluded = ALL_TYPES,
                1 => node.all_of.append(branches),
                _ => {}
            }
        }
        let is_tuple = keywords.get("items").is_some_and(Value::is_array);
        // Confluent's Java clients read draft 2019-09 as 2020-12.
        let has_early_prefix =
            keywords.draft == Draft::V2019 && keywords.get("prefixItems").is_some_and(Value::is_array);
        if is_tuple || has_early_prefix || keywords.draft == Draft::V2020 {
            node.prefix_items = list(if is_tuple { "items" } else { "prefixItems" }, true)?;
        }
        if let Some(rest) = keywords.get(if is_tuple { "additionalItems" } else { "items" }) {
            node.singles.push(("items", self.child(source, rest)?));
        }
        for (keyword, since) in SINGLES {
            let is_ignored = matches!(keyword, "then" | "else") && keywords.get("if").is_none();
            if let Some(value) = keywords.get(keyword).filter(|_| keywords.draft >= since && !is_ignored) {
                node.singles.push((keyword, self.child(source, value)?));
            }
        }
        Ok(())
    }

    fn named_subschemas(
        &mut self,
        source: Source<'a>,
        keywords: Keywords<'a>,
        node: &mut Node,
    ) -> Result<(), String> {
        let members = |keyword| {
            keywords.read(keyword, "an object", Value::as_object).map(|map| map.into_iter().flatten())
        };
        let maps =
            [("properties", &mut node.properties), ("patternProperties", &mut node.pattern_properties)];
        for (keyword, map) in maps {
            for (name, value) in members(keyword)? {
                let is_id =
                    name == "$id" || name == "id" && matches!(keywords.draft, Draft::V4 | Draft::Unnumbered);
                if is_id && keyword == "properties" && !is_schema(value) && !self.is_strict {
                    continue;
                }
                map.insert(name.clone(), self.child(Source { label: name, ..source }, value)?);
            }
        }
        let known = if keywords.draft >= Draft::V2019 { 3 } else { 1 };
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"].into_iter().take(known) {
            // Draft 2019-09 has replaced `dependencies`, so it may have any value there.
            let is_optional = keyword == "dependencies" && keywords.draft >= Draft::V2019 && !self.is_strict;
            if is_optional && !keywords.get(keyword).is_some_and(Value::is_object) {
                continue;
            }
            for (name, value) in members(keyword)? {
                self.budget.spend(value.as_array().map_or(1, Vec::len))?;
                if is_optional && !is_schema(value) && strings(value).is_none() {
                    continue;
                }
                if value.is_array() {
                    let others =
                        strings(value).ok_or_else(|| format!("\"{keyword}\" must list property names"))?;
                    node.dependent_required.entry(name.clone()).or_default().extend(others);
                } else {
                    node.dependent_schemas.insert(name.clone(), self.child(source, value)?);
                }
            }
        }
        self.budget.spend(
            ["required", "type"].iter().filter_map(|it| keywords.get(it)?.as_array()).map(Vec::len).sum(),
        )
    }
}

#[derive(Clone, Copy)]
struct Keywords<'a> {
    keywords: &'a Map<String, Value>,
    draft: Draft,
    is_strict: bool,
}

impl<'a> Keywords<'a> {
    fn get(self, keyword: &str) -> Option<&'a Value> {
        self.keywords.get(keyword)
    }

    fn read<T>(
        self,
        keyword: &str,
        expected: &str,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let invalid = || format!("\"{keyword}\" must be {expected}");
        self.get(keyword).map(|value| read(value).ok_or_else(invalid)).transpose()
    }

    /// Reads the keywords that have no subschemas.
    fn assertions(self, node: &mut Node) -> Result<(), String> {
        let named = |name: &Value| TYPE_NAMES.iter().find(|one| name == one.0).map(|one| one.1);
        let types = |value: &Value| match value {
            Value::Array(names) if !(self.is_strict && names.is_empty()) => {
                names.iter().try_fold(0, |all, one| Some(all | named(one)?))
            }
            name => named(name),
        };
        let expected = "string, number, integer, boolean, object, array or null, or an array of them";
        node.excluded = ALL_TYPES & !self.read("type", expected, types)?.unwrap_or(ALL_TYPES);
        node.pattern = self.read("pattern", "a string", Value::as_str)?.map(str::to_owned);
        node.has_unique_items = self.read("uniqueItems", "a boolean", Value::as_bool)?.unwrap_or(false);
        node.required = self.read("required", "an array of property names", strings)?.unwrap_or_default();
        let mut add =
            |keyword, number: Option<Number>| node.numbers.extend(number.map(|number| (keyword, number)));
        let number = |value: &Value| value.as_number().map(integral);
        for (inclusive, exclusive) in [("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")] {
            let bound = self.read(inclusive, "a number", number)?;
            // In draft 4, the exclusive keyword is a flag on the other one. Generators write that for other drafts too.
            match self
                .get(exclusive)
                .and_then(Value::as_bool)
                .filter(|_| self.draft == Draft::V4 || !self.is_strict)
            {
                Some(is_exclusive) => add(if is_exclusive { exclusive } else { inclusive }, bound),
                None => {
                    add(inclusive, bound);
                    add(
                        exclusive,
                        self.read(exclusive, "a number, or a boolean if \"$schema\" is draft 4", number)?,
                    );
                }
            }
        }
        let is_loose = !self.is_strict && self.draft >= Draft::V2019;
        // The inner `None` is a value that is accepted and has no effect.
        let divisor = |value: &Value| match value.as_f64()? {
            0.0 => is_loose.then_some(None),
            0.0.. => Some(number(value)),
            negative => (!self.is_strict).then(|| number(&Value::from(-negative))),
        };
        add("multipleOf", self.read("multipleOf", "a number above 0", divisor)?.flatten());
        let count = |value: &Value| match value.as_f64().filter(|count| is_loose || count.fract() == 0.0)? {
            count @ 0.0.. => Some(Some(Number::from(value.as_u64().unwrap_or(count as u64)))),
            _ => (!self.is_strict).then_some(None),
        };
        for (keyword, _) in COUNTS.into_iter().filter(|(_, since)| self.draft >= *since) {
            let is_unused = keyword.ends_with("Contains") && self.get("contains").is_none();
            if self.is_strict || !is_unused {
                add(keyword, self.read(keyword, "an integer of at least 0", count)?.flatten());
            }
        }
        Ok(())
    }
}

fn is_schema(value: &Value) -> bool {
    value.is_object() || value.is_boolean()
}

fn strings(value: &Value) -> Option<BTreeSet<String>> {
    value.as_array()?.iter().map(|name| name.as_str().map(str::to_owned)).collect()
}

/// Turns `1.0` into `1`.
fn integral(number: &Number) -> Number {
    let float = number.as_f64().filter(|float| number.is_f64() && float.fract() == 0.0);
    float.and_then(|float| Number::from_i128(float as i128)).unwrap_or_else(|| number.clone())
}

/// Returns a value that prints like every value that JSON Schema considers equal.
pub(super) fn comparable(value: &Value) -> Value {
    match value {
        Value::Number(number) => Value::Number(integral(number)),
        Value::Array(items) => items.iter().map(comparable).collect(),
        Value::Object(members) => {
            let mut members: Map<_, _> =
                members.iter().map(|(key, one)| (key.clone(), comparable(one))).collect();
            members.sort_keys();
            Value::Object(members)
        }
        other => other.clone(),
    }
}
