//! Rewrites a file for comparisons. The results are printed, but never stored or parsed.

use std::collections::BTreeMap;
use std::mem::take;

use super::ast::{
    Declarations, Enum, Field, File, Message, Setting, Syntax, Type, Value, clean_path, qualified,
};
use super::normalize;
use super::options::Target;
use super::types::Types;

pub(super) enum Part<'a> {
    /// Those of the file or of a message.
    Declarations(&'a mut Declarations),
    Message(&'a mut Message),
    Enum(&'a mut Enum),
    Field(&'a mut Field),
    Options(Target, &'a mut Vec<Setting>),
}

/// Takes a part, and the scope of the names in it.
type Visitor<'v> = dyn FnMut(&str, Part<'_>) + 'v;

/// Visits each part of a file before the parts inside it.
pub(super) fn walk(file: &mut File, visit: &mut Visitor<'_>) {
    let scope = &file.package;
    visit(scope, Part::Options(Target::File, &mut file.options));
    walk_declarations(scope, &mut file.declared, visit);
    for service in &mut file.services {
        visit(scope, Part::Options(Target::Service, &mut service.options));
        for method in &mut service.methods {
            visit(scope, Part::Options(Target::Method, &mut method.options));
        }
    }
}

fn walk_declarations(scope: &str, declared: &mut Declarations, visit: &mut Visitor<'_>) {
    visit(scope, Part::Declarations(declared));
    declared.messages.iter_mut().for_each(|message| walk_message(scope, message, visit));
    for one in &mut declared.enums {
        visit(scope, Part::Enum(one));
        visit(scope, Part::Options(Target::Enum, &mut one.options));
        for value in &mut one.values {
            visit(scope, Part::Options(Target::EnumValue, &mut value.options));
        }
    }
    declared.extends.iter_mut().for_each(|extend| walk_fields(scope, &mut extend.fields, visit));
}

fn walk_message(scope: &str, message: &mut Message, visit: &mut Visitor<'_>) {
    let scope = &qualified(scope, &message.name);
    visit(scope, Part::Message(message));
    visit(scope, Part::Options(Target::Message, &mut message.options));
    walk_fields(scope, &mut message.fields, visit);
    for oneof in &mut message.oneofs {
        visit(scope, Part::Options(Target::Oneof, &mut oneof.options));
        walk_fields(scope, &mut oneof.fields, visit);
    }
    for extensions in &mut message.extensions {
        visit(scope, Part::Options(Target::ExtensionRange, &mut extensions.options));
    }
    walk_declarations(scope, &mut message.declared, visit);
}

fn walk_fields(scope: &str, fields: &mut [Field], visit: &mut Visitor<'_>) {
    for field in fields {
        visit(scope, Part::Field(field));
        visit(scope, Part::Options(Target::Field, &mut field.options));
        if let Type::Group(group) = &mut field.ty {
            walk_message(scope, group, visit);
        }
    }
}

/// Goes beyond the normalized file, which must stay valid: it also sorts aliases, the first value of an enum in
/// proto3, and the keys of options that no file declares.
pub(super) fn identity(file: &File, types: &Types) -> File {
    let mut file = file.clone();
    clean_imports(&mut file);
    let mut file = normalize::file_keeping(normalize::Keep::Nothing, file, types).0;
    let is_proto3 = file.syntax == Syntax::Proto3;
    walk(&mut file, &mut |_, part| match part {
        Part::Enum(one) => {
            // In proto2, the number of the first value is the default.
            let default = one.values.first().filter(|_| !is_proto3).map(|first| first.number);
            sort_values(one);
            one.values.sort_by_key(|value| Some(value.number) != default);
        }
        Part::Options(_, options) => *options = to_options(sorted(to_entries(take(options)))),
        _ => {}
    });
    file
}

pub(super) fn clean_imports(file: &mut File) {
    file.imports.iter_mut().for_each(|(_, path)| *path = clean_path(path));
}

pub(super) fn sort_values(one: &mut Enum) {
    one.values.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
}

pub(super) type Entries = Vec<(String, Value)>;

/// Turns options into the entries of one value: `(a).b = 1` becomes `(a): { b: 1 }`.
pub(super) fn to_entries(options: Vec<Setting>) -> Entries {
    let entry = |Setting { mut name, value }| {
        let key = |part: String| part.replace('(', "[").replace(')', "]");
        let value = name.drain(1..).rfold(value, |value, part| Value::Message(vec![(key(part), value)]));
        (name.concat(), value)
    };
    options.into_iter().map(entry).collect()
}

pub(super) fn to_options(entries: Entries) -> Vec<Setting> {
    entries.into_iter().map(|(name, value)| Setting { name: vec![name], value }).collect()
}

/// Sorts the keys at every level. A key that has several values appears once, with a list of them in their order.
pub(super) fn sorted(entries: Entries) -> Entries {
    let mut lists = BTreeMap::<String, Vec<Value>>::new();
    for (key, value) in entries {
        let list = lists.entry(key).or_default();
        for item in into_items(value) {
            list.push(if let Value::Message(inner) = item { Value::Message(sorted(inner)) } else { item });
        }
    }
    let entry = |(key, mut list): (String, Vec<Value>)| {
        Some((key, if list.len() > 1 { Value::List(list) } else { list.pop()? }))
    };
    lists.into_iter().filter_map(entry).collect()
}

pub(super) fn into_items(value: Value) -> Vec<Value> {
    if let Value::List(items) = value { items } else { vec![value] }
}

/// Visits each word and string of a value.
pub(super) fn each_leaf(value: &mut Value, visit: &mut dyn FnMut(&mut Value)) {
    match value {
        Value::List(items) => items.iter_mut().for_each(|item| each_leaf(item, visit)),
        Value::Message(entries) => entries.iter_mut().for_each(|(_, value)| each_leaf(value, visit)),
        Value::Word(_) | Value::Text(_) => visit(value),
    }
}
