//! Prints an Avro schema with its attributes in the order of Avro's Java library.
//!
//! Inlined references nest without a limit, so the printer keeps a stack of its own.

use std::collections::HashMap;
use std::fmt::Write as _;

use serde_json::Value;

use super::defaults::Defaults;
use super::logical::leading_attributes;
use super::{Field, Notes, PRIMITIVES, Schema, Type, qualified, split};
use crate::json_text::{print_for_avro, quoted};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Canonical,
    /// Sorted, and with one spelling for each default.
    Normalized,
    /// With the references inlined.
    Resolved,
    /// Normalized and resolved. The later uses of a type are numbers, because conflicting types may share a name.
    Identity,
    /// The identity of the text that Confluent's registry stores.
    Stored {
        normalizes: bool,
    },
    /// What two definitions of a name must agree in. It has no docs, aliases or enum's default, and numbers for the
    /// named types inside.
    Definition,
}

impl Style {
    fn is_normalized(self) -> bool {
        matches!(self, Style::Normalized | Style::Identity | Style::Stored { .. })
    }

    fn is_sorted(self) -> bool {
        !matches!(self, Style::Canonical | Style::Resolved)
    }
}

/// The named type that encloses what is printed.
#[derive(Clone, Copy)]
struct Scope<'a> {
    namespace: &'a str,
    /// Whether no reference defines it.
    is_own: bool,
}

/// What is left to print.
enum Task<'a> {
    Type(usize, Scope<'a>),
    Branches(&'a [usize], Scope<'a>),
    Fields(&'a [Field], Scope<'a>),
    EndOfField(&'a Field, Scope<'a>),
    EndOfType(usize, Scope<'a>),
}

struct Printer<'a> {
    schema: &'a Schema,
    style: Style,
    out: String,
    tasks: Vec<Task<'a>>,
    /// The definitions that are printed already, numbered in that order.
    defined: HashMap<usize, usize>,
    defaults: Defaults<'a>,
}

impl Schema {
    pub(crate) fn canonical(&self) -> String {
        self.print(self.root, Style::Canonical)
    }

    pub(crate) fn normalized(&self) -> String {
        self.print(self.root, Style::Normalized)
    }

    pub(crate) fn resolved(&self) -> String {
        self.print(self.root, Style::Resolved)
    }

    pub(crate) fn identity(&self) -> String {
        self.print(self.root, Style::Identity)
    }

    pub(crate) fn may_be_stored_as(&self, stored: &Schema, normalizes: bool) -> bool {
        if self.outline() != stored.outline() {
            return false;
        }
        // A request is compared with every version of its subject.
        let styles =
            [Style::Identity, Style::Stored { normalizes: false }, Style::Stored { normalizes: true }];
        let texts = self.stored_texts.get_or_init(|| styles.map(|style| self.print(self.root, style)));
        texts[..if normalizes { 3 } else { 2 }].contains(&stored.identity())
    }

    /// Returns a text that is equal for the definitions of a name that Avro's Java parser treats as one.
    pub(super) fn definition(&self, ty: usize) -> String {
        self.print(ty, Style::Definition)
    }

    /// The name of the top-level type and the number of its fields, which tell most versions of a subject apart.
    fn outline(&self) -> (&str, usize) {
        let ty = &self.types[self.root];
        (ty.name(), if let Type::Record { fields, .. } = ty { fields.len() } else { 0 })
    }

    fn print(&self, ty: usize, style: Style) -> String {
        let mut printer = Printer {
            schema: self,
            style,
            out: String::new(),
            tasks: vec![Task::Type(ty, Scope { namespace: "", is_own: true })],
            defined: HashMap::new(),
            defaults: Defaults::new(self),
        };
        while let Some(task) = printer.tasks.pop() {
            printer.run(task);
        }
        printer.out
    }
}

impl<'a> Printer<'a> {
    fn run(&mut self, task: Task<'a>) {
        match task {
            Task::Type(ty, scope) => self.start_type(ty, scope),
            Task::Branches([], _) | Task::Fields([], _) => self.out.push(']'),
            Task::Branches([first, rest @ ..], scope) => {
                self.separate();
                self.tasks.extend([Task::Branches(rest, scope), Task::Type(*first, scope)]);
            }
            Task::Fields([first, rest @ ..], scope) => {
                self.separate();
                let _ = write!(self.out, "{{\"name\":{},\"type\":", quoted(&first.name));
                let ty = Task::Type(first.ty, scope);
                self.tasks.extend([Task::Fields(rest, scope), Task::EndOfField(first, scope), ty]);
            }
            Task::EndOfField(Field { ty, default, notes, .. }, scope) => {
                self.doc(notes.doc.as_deref());
                if let Some(default) = default {
                    self.default(*ty, default, scope);
                }
                self.text("order", notes.choice.as_deref());
                self.aliases(notes, None);
                self.properties(notes, None);
                self.out.push('}');
            }
            Task::EndOfType(ty, scope) => {
                let notes = &self.schema.notes[ty];
                self.text("default", notes.choice.as_deref().filter(|_| self.style != Style::Definition));
                self.properties(notes, Some(&self.schema.types[ty]));
                self.aliases(notes, Some(scope));
                self.out.push('}');
            }
        }
    }

    fn start_type(&mut self, mut index: usize, enclosing: Scope<'a>) {
        let first = self.schema.first_definition(index);
        if let Style::Stored { .. } = self.style {
            // The definition in a reference replaces the schema's own copy.
            index = first;
        }
        let (ty, notes) = (&self.schema.types[index], &self.schema.notes[index]);
        if let Type::Union(branches) = ty {
            self.out.push('[');
            return self.tasks.push(Task::Branches(branches, enclosing));
        }
        if ty.is_named()
            && let Some(mention) = self.mention(index, enclosing.namespace)
        {
            return self.out.push_str(&mention);
        }
        if PRIMITIVES.contains(&ty.kind()) && notes.properties.is_empty() {
            return self.out.push_str(&quoted(ty.kind()));
        }
        let is_error = notes.is_error && !self.style.is_sorted();
        let _ = write!(self.out, "{{\"type\":\"{}\"", if is_error { "error" } else { ty.kind() });
        let mut scope = enclosing;
        if ty.is_named() {
            let (namespace, simple) = split(ty.name(), "");
            scope = Scope { namespace, is_own: first >= self.schema.first_own };
            if namespace.is_empty() && self.is_lossy(scope) {
                scope.namespace = enclosing.namespace;
            }
            self.text("name", Some(simple));
            self.text("namespace", Some(scope.namespace).filter(|own| *own != enclosing.namespace));
            self.doc(notes.doc.as_deref().filter(|doc| !doc.is_empty() || !self.style.is_normalized()));
        }
        self.tasks.push(Task::EndOfType(index, scope));
        let (opening, inside) = match ty {
            Type::Record { fields, .. } => (",\"fields\":[", Task::Fields(fields, scope)),
            Type::Array(items) => (",\"items\":", Task::Type(*items, scope)),
            Type::Map(values) => (",\"values\":", Task::Type(*values, scope)),
            Type::Enum { symbols, .. } => return self.member("symbols", &Value::from(&symbols[..])),
            Type::Fixed { size, .. } => return self.member("size", &Value::from(*size)),
            _ => return,
        };
        self.out.push_str(opening);
        self.tasks.push(inside);
    }

    /// Whether to imitate what Confluent's registry loses when it normalizes. It leaves the references alone.
    fn is_lossy(&self, scope: Scope) -> bool {
        scope.is_own && self.style == Style::Stored { normalizes: true }
    }

    /// Returns what stands for a named type here, or `None` if it is printed in full.
    fn mention(&mut self, index: usize, enclosing: &str) -> Option<String> {
        let schema = self.schema;
        let name = schema.types[index].name();
        let is_defined = match self.style {
            Style::Canonical | Style::Normalized => index < schema.first_own || self.define(index).is_some(),
            // Several references may define the same name.
            Style::Resolved => self.define(schema.names[name]).is_some(),
            Style::Identity | Style::Stored { .. } => {
                return self.define(schema.first_definition(index)).map(|number| number.to_string());
            }
            Style::Definition => {
                return (!self.out.is_empty()).then(|| schema.first_definition(index).to_string());
            }
        };
        is_defined.then(|| quoted(&self.reference(name, enclosing)))
    }

    /// Records that a definition is printed. Returns its number if it was printed before.
    fn define(&mut self, index: usize) -> Option<usize> {
        let next = self.defined.len();
        Some(*self.defined.entry(index).or_insert(next)).filter(|number| *number != next)
    }

    /// Returns the shortest spelling of a full name that means the same inside a namespace.
    fn reference(&self, name: &str, enclosing: &str) -> String {
        let (namespace, simple) = split(name, "");
        let is_clear = namespace == enclosing
            || namespace.is_empty() && !self.schema.names.contains_key(&qualified(simple, enclosing));
        match is_clear && !PRIMITIVES.contains(&simple) {
            true => simple.to_owned(),
            false => format!("{namespace}.{simple}"),
        }
    }

    fn default(&mut self, ty: usize, default: &Value, scope: Scope) {
        // Java refuses a copy of a referenced type whose defaults are spelled differently.
        let must_stay = self.style == Style::Normalized && !scope.is_own;
        if must_stay || !self.style.is_normalized() {
            self.member("default", default);
        } else if let Some(default) = self.defaults.normalized(ty, default, self.is_lossy(scope)) {
            self.member("default", &default);
        }
    }

    fn doc(&mut self, doc: Option<&str>) {
        self.text("doc", doc.filter(|_| self.style != Style::Definition));
    }

    /// `scope` is that of a type; a field has none.
    fn aliases(&mut self, notes: &Notes, scope: Option<Scope>) {
        if notes.aliases.is_empty() || self.style == Style::Definition {
            return;
        }
        let mut aliases: Vec<&str> = notes.aliases.iter().map(String::as_str).collect();
        if matches!(self.style, Style::Stored { .. }) && scope.is_some_and(|scope| scope.is_own) {
            // Java prints an alias without a namespace like one in the type's namespace.
            aliases.iter_mut().for_each(|alias| *alias = alias.strip_prefix('.').unwrap_or(alias));
        }
        if self.style.is_sorted() {
            aliases.sort_unstable();
            aliases.dedup();
        }
        self.member("aliases", &Value::from(aliases));
    }

    /// `ty` is the type that has the properties, unless a field has them.
    fn properties(&mut self, notes: &Notes, ty: Option<&Type>) {
        let mut properties: Vec<_> = notes.properties.iter().collect();
        if self.style.is_sorted() {
            let logical_type = properties.iter().find(|(key, _)| key == "logicalType");
            let logical_type = logical_type.and_then(|(_, name)| name.as_str());
            let leading = ty.zip(logical_type).map_or(&[][..], |(ty, name)| leading_attributes(ty, name));
            properties.sort_unstable_by_key(|(key, _)| (!leading.contains(&&**key), key));
        }
        for (key, value) in properties {
            self.member(key, value);
        }
    }

    fn text(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.member(key, &Value::from(text));
        }
    }

    fn member(&mut self, key: &str, value: &Value) {
        let _ = write!(self.out, ",{}:", quoted(key));
        if self.style.is_sorted() && (value.is_object() || value.is_array()) {
            let mut sorted = value.clone();
            sorted.sort_all_objects();
            print_for_avro(&mut self.out, &sorted);
        } else {
            print_for_avro(&mut self.out, value);
        }
    }

    fn separate(&mut self) {
        if !self.out.ends_with('[') {
            self.out.push(',');
        }
    }
}
