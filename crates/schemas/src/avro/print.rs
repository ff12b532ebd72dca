//! Prints an Avro schema with its attributes in the order of Avro's Java library.
//!
//! Inlined references nest without a limit, so the printer keeps a stack of its own.

use std::collections::HashSet;
use std::fmt::Write as _;

use serde_json::Value;

use super::{Field, Notes, PRIMITIVES, Schema, Type, qualified, split};
use crate::json_text::{print_for_avro, quoted};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Canonical,
    Normalized,
    Resolved,
}

/// What is left to print. The strings are the enclosing namespace.
enum Task<'a> {
    Type(usize, &'a str),
    Branches(&'a [usize], &'a str),
    Fields(&'a [Field], &'a str),
    EndOfField(&'a Field),
    EndOfType(&'a Notes),
}

struct Printer<'a> {
    schema: &'a Schema,
    style: Style,
    out: String,
    tasks: Vec<Task<'a>>,
    /// The definitions that are printed already.
    defined: HashSet<usize>,
}

impl Schema {
    pub(crate) fn canonical(&self) -> String {
        self.print(Style::Canonical)
    }

    pub(crate) fn check_strict(&self) -> Result<(), String> {
        Ok(())
    }

    pub(crate) fn identity(&self) -> String {
        self.normalized()
    }

    pub(crate) fn may_be_stored_as(&self, _stored: &Schema, _normalizes: bool) -> bool {
        false
    }

    pub(crate) fn normalized(&self) -> String {
        self.print(Style::Normalized)
    }

    pub(crate) fn resolved(&self) -> String {
        self.print(Style::Resolved)
    }

    fn print(&self, style: Style) -> String {
        let tasks = vec![Task::Type(self.root, "")];
        let mut printer = Printer { schema: self, style, out: String::new(), tasks, defined: HashSet::new() };
        while let Some(task) = printer.tasks.pop() {
            printer.run(task);
        }
        printer.out
    }
}

impl<'a> Printer<'a> {
    fn run(&mut self, task: Task<'a>) {
        match task {
            Task::Type(ty, namespace) => self.start_type(ty, namespace),
            Task::Branches([], _) | Task::Fields([], _) => self.out.push(']'),
            Task::Branches([first, rest @ ..], namespace) => {
                self.separate();
                self.tasks.extend([Task::Branches(rest, namespace), Task::Type(*first, namespace)]);
            }
            Task::Fields([first, rest @ ..], namespace) => {
                self.separate();
                let _ = write!(self.out, "{{\"name\":{},\"type\":", quoted(&first.name));
                let ty = Task::Type(first.ty, namespace);
                self.tasks.extend([Task::Fields(rest, namespace), Task::EndOfField(first), ty]);
            }
            Task::EndOfField(Field { default, notes, .. }) => {
                self.text("doc", notes.doc.as_deref());
                if let Some(default) = default {
                    self.member("default", default);
                }
                self.text("order", notes.choice.as_deref());
                self.aliases(notes);
                self.properties(notes);
                self.out.push('}');
            }
            Task::EndOfType(notes) => {
                self.text("default", notes.choice.as_deref());
                self.properties(notes);
                self.aliases(notes);
                self.out.push('}');
            }
        }
    }

    fn start_type(&mut self, index: usize, enclosing: &'a str) {
        let (ty, notes) = (&self.schema.types[index], &self.schema.notes[index]);
        if let Type::Union(branches) = ty {
            self.out.push('[');
            return self.tasks.push(Task::Branches(branches, enclosing));
        }
        if ty.is_named() && !self.defines(index) {
            return self.out.push_str(&quoted(&self.reference(ty.name(), enclosing)));
        }
        if PRIMITIVES.contains(&ty.kind()) && notes.properties.is_empty() {
            return self.out.push_str(&quoted(ty.kind()));
        }
        let _ = write!(self.out, "{{\"type\":\"{}\"", if notes.is_error { "error" } else { ty.kind() });
        let (namespace, simple) = split(ty.name(), "");
        if ty.is_named() {
            self.text("name", Some(simple));
            self.text("namespace", Some(namespace).filter(|namespace| *namespace != enclosing));
            self.text("doc", notes.doc.as_deref());
        }
        self.tasks.push(Task::EndOfType(notes));
        let (opening, inside) = match ty {
            Type::Record { fields, .. } => (",\"fields\":[", Task::Fields(fields, namespace)),
            Type::Array(items) => (",\"items\":", Task::Type(*items, enclosing)),
            Type::Map(values) => (",\"values\":", Task::Type(*values, enclosing)),
            Type::Enum { symbols, .. } => return self.member("symbols", &Value::from(&symbols[..])),
            Type::Fixed { size, .. } => return self.member("size", &Value::from(*size)),
            _ => return,
        };
        self.out.push_str(opening);
        self.tasks.push(inside);
    }

    /// Whether a named type is printed in full here.
    fn defines(&mut self, index: usize) -> bool {
        match self.style {
            // Several references may define the same name.
            Style::Resolved => self.defined.insert(self.schema.names[self.schema.types[index].name()]),
            _ => index >= self.schema.first_own && self.defined.insert(index),
        }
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

    fn aliases(&mut self, notes: &Notes) {
        let mut aliases = notes.aliases.clone();
        if self.style == Style::Normalized {
            aliases.sort_unstable();
        }
        if !aliases.is_empty() {
            self.member("aliases", &Value::from(aliases));
        }
    }

    fn properties(&mut self, notes: &Notes) {
        let mut properties: Vec<_> = notes.properties.iter().collect();
        if self.style == Style::Normalized {
            properties.sort_unstable_by_key(|(key, _)| key);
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
        print_for_avro(&mut self.out, value);
    }

    fn separate(&mut self) {
        if !self.out.ends_with('[') {
            self.out.push(',');
        }
    }
}
