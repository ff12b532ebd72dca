//! Writes a file as a `FileDescriptorProto`, linked as `protoc` would link it. The field numbers are those of
//! `google/protobuf/descriptor.proto`.

use std::collections::HashSet;

use prost_types::field_descriptor_proto::Type as Scalar;

use super::ast::{
    DEFAULT, Declarations, Enum, Field, File, ImportKind, JSON_NAME, Label, Message, Range, Reserved,
    Service, Setting, Syntax, Type, Value, camel_case, qualified, setting,
};
use super::options::{Options, Target, plain_default};
use super::scan::{check_length, escape};
use super::types::{Kind, Types};
use super::wire::Writer;

/// A registry does not know a schema's path. Clients replace this name with that of the reference.
const FILE_NAME: &str = "default";

pub(super) fn file(file: &File, imports: &[(ImportKind, String)], types: &Types) -> Vec<u8> {
    let mut serializer =
        Serializer { types, options: Options::new(types), is_proto3: file.syntax == Syntax::Proto3 };
    let (mut out, scope) = (Writer::default(), &file.package);
    out.bytes(1, FILE_NAME);
    if !scope.is_empty() {
        out.bytes(2, scope);
    }
    // Clients reject a file that is imported twice.
    let mut seen = HashSet::new();
    let mut imports: Vec<_> = imports.iter().collect();
    imports.sort_by_key(|(kind, _)| *kind);
    imports.retain(|(_, path)| seen.insert(path));
    for (index, (kind, path)) in (0..).zip(imports) {
        out.bytes(3, path);
        match kind {
            ImportKind::Plain => {}
            ImportKind::Public => out.int(10, index),
            ImportKind::Weak => out.int(11, index),
        }
    }
    serializer.declarations(&mut out, scope, &file.declared, [4, 5, 7]);
    for service in &file.services {
        out.bytes(6, serializer.service(scope, service));
    }
    serializer.options(&mut out, 8, Target::File, scope, &file.options);
    if let Some(syntax) = file.syntax.name() {
        out.bytes(12, syntax);
    }
    out.0
}

struct Serializer<'a> {
    types: &'a Types,
    options: Options<'a>,
    is_proto3: bool,
}

impl Serializer<'_> {
    fn options(&mut self, out: &mut Writer, number: u32, target: Target, scope: &str, options: &[Setting]) {
        if !options.is_empty() {
            out.bytes(number, self.options.encode(target, scope, options));
        }
    }

    fn declarations(&mut self, out: &mut Writer, scope: &str, declared: &Declarations, numbers: [u32; 3]) {
        let [messages, enums, extensions] = numbers;
        for message in &declared.messages {
            out.bytes(messages, self.message(scope, message));
        }
        for one in &declared.enums {
            out.bytes(enums, self.enumeration(scope, one));
        }
        for extend in &declared.extends {
            for field in &extend.fields {
                let mut encoded = self.field(scope, field, true);
                encoded.bytes(2, self.types.absolute_name(scope, &extend.extendee));
                out.bytes(extensions, encoded);
                self.implied_message(out, messages, scope, field);
            }
        }
    }

    /// Writes the message of a map or group. It follows the written messages, so that they have the same
    /// indexes for clients that count it and for those that do not.
    fn implied_message(&mut self, out: &mut Writer, number: u32, scope: &str, field: &Field) {
        match &field.ty {
            Type::Map(key, value) => {
                let entry = Message::map_entry(self.types.entry_name(scope, field), *key, value);
                out.bytes(number, self.message(scope, &entry));
            }
            Type::Group(group) => out.bytes(number, self.message(scope, group)),
            Type::Scalar(_) | Type::Named(_) => {}
        }
    }

    fn message(&mut self, scope: &str, message: &Message) -> Writer {
        let mut out = Writer::default();
        let scope = &qualified(scope, &message.name);
        out.bytes(1, &message.name);
        self.members(&mut out, scope, message);
        self.declarations(&mut out, scope, &message.declared, [3, 4, 6]);
        for (field, _) in message.all_fields() {
            self.implied_message(&mut out, 3, scope, field);
        }
        out
    }

    fn members(&mut self, out: &mut Writer, scope: &str, message: &Message) {
        let mut fields: Vec<_> = message.fields.iter().map(|field| self.field(scope, field, false)).collect();
        let mut index = 0;
        for oneof in message.oneofs.iter().filter(|oneof| !oneof.fields.is_empty()) {
            let mut encoded = Writer::default();
            encoded.bytes(1, &oneof.name);
            self.options(&mut encoded, 2, Target::Oneof, scope, &oneof.options);
            out.bytes(8, encoded);
            for field in &oneof.fields {
                let mut encoded = self.field(scope, field, false);
                encoded.int(9, index);
                fields.push(encoded);
            }
            index += 1;
        }
        // Each optional field of proto3 gets a oneof of its own, after the written ones, with an unused name.
        let names = message.all_fields().map(|(field, _)| &field.name);
        let names: HashSet<_> = names.chain(message.oneofs.iter().map(|oneof| &oneof.name)).collect();
        for (field, encoded) in message.fields.iter().zip(&mut fields) {
            if self.is_proto3 && field.label == Label::Optional {
                let others = (0..=names.len()).map(|suffix| format!("X{index}_{suffix}"));
                let usual = Some(format!("_{}", field.name)).filter(|name| check_length(name).is_ok());
                let mut oneof = Writer::default();
                oneof.bytes(
                    1,
                    usual.into_iter().chain(others).find(|name| !names.contains(name)).unwrap_or_default(),
                );
                out.bytes(8, oneof);
                encoded.int(9, index);
                index += 1;
            }
        }
        fields.into_iter().for_each(|field| out.bytes(2, field));
        for extensions in &message.extensions {
            for one in &extensions.ranges {
                let mut encoded = range(*one, false);
                self.options(&mut encoded, 3, Target::ExtensionRange, scope, &extensions.options);
                out.bytes(5, encoded);
            }
        }
        self.options(out, 7, Target::Message, scope, &message.options);
        reserved(out, &message.reserved, [9, 10], false);
    }

    fn field(&mut self, scope: &str, field: &Field, is_extension: bool) -> Writer {
        let mut out = Writer::default();
        out.bytes(1, &field.name);
        out.int(3, field.number);
        let is_repeated = field.label == Label::Repeated || matches!(field.ty, Type::Map(..));
        out.int(4, if is_repeated { 3 } else { 1 + i32::from(field.label == Label::Required) });
        let (kind, type_name) = match &field.ty {
            Type::Scalar(scalar) => (Kind::Scalar(*scalar), None),
            Type::Named(name) => {
                (self.types.resolve(scope, name), Some(self.types.absolute_name(scope, name)))
            }
            Type::Map(..) => (
                Kind::Undefined,
                Some(format!(".{}", qualified(scope, &self.types.entry_name(scope, field)))),
            ),
            Type::Group(group) => (Kind::Undefined, Some(format!(".{}", qualified(scope, &group.name)))),
        };
        out.int(5, if matches!(field.ty, Type::Group(_)) { Scalar::Group } else { kind.scalar() } as i32);
        if let Some(type_name) = type_name {
            out.bytes(6, type_name);
        }

        // Clients reject a default that the field cannot have, so that stays an uninterpreted option.
        let default = setting(&field.options, DEFAULT).filter(|_| !self.is_proto3 && !is_repeated);
        let default = default.and_then(|value| plain_default(kind, value));
        match &default {
            Some(Value::Text(text)) if kind == Kind::Scalar(Scalar::Bytes) => {
                out.bytes(7, escape(text, false))
            }
            Some(Value::Text(text)) => out.bytes(7, text),
            Some(Value::Word(word)) => out.bytes(7, word),
            _ => {}
        }
        let json_name = field.json_name();
        let mut options = field.options.clone();
        options
            .retain(|it| !(it.is(DEFAULT) && default.is_some() || it.is(JSON_NAME) && json_name.is_some()));
        self.options(&mut out, 8, Target::Field, scope, &options);
        if json_name.is_some() || !is_extension {
            out.bytes(10, json_name.map_or_else(|| camel_case(&field.name), str::to_owned));
        }
        if self.is_proto3 && field.label == Label::Optional {
            out.int(17, true);
        }
        out
    }

    fn enumeration(&mut self, scope: &str, one: &Enum) -> Writer {
        let mut out = Writer::default();
        out.bytes(1, &one.name);
        for value in &one.values {
            let mut encoded = Writer::default();
            encoded.bytes(1, &value.name);
            encoded.int(2, value.number);
            self.options(&mut encoded, 3, Target::EnumValue, scope, &value.options);
            out.bytes(2, encoded);
        }
        self.options(&mut out, 3, Target::Enum, scope, &one.options);
        reserved(&mut out, &one.reserved, [4, 5], true);
        out
    }

    fn service(&mut self, scope: &str, service: &Service) -> Writer {
        let mut out = Writer::default();
        out.bytes(1, &service.name);
        for method in &service.methods {
            let mut encoded = Writer::default();
            encoded.bytes(1, &method.name);
            for ((is_stream, name), [type_number, stream_number]) in method.sides.iter().zip([[2, 5], [3, 6]])
            {
                encoded.bytes(type_number, self.types.absolute_name(scope, name));
                if *is_stream {
                    encoded.int(stream_number, true);
                }
            }
            self.options(&mut encoded, 4, Target::Method, scope, &method.options);
            out.bytes(2, encoded);
        }
        self.options(&mut out, 3, Target::Service, scope, &service.options);
        out
    }
}

/// A message's ranges exclude their end.
fn range((first, last): Range, is_enum: bool) -> Writer {
    let mut out = Writer::default();
    out.int(1, first);
    out.int(2, last.saturating_add((!is_enum).into()));
    out
}

fn reserved(out: &mut Writer, statements: &[Reserved], [ranges, names]: [u32; 2], is_enum: bool) {
    for statement in statements {
        match statement {
            Reserved::Numbers(list) => list.iter().for_each(|one| out.bytes(ranges, range(*one, is_enum))),
            Reserved::Names(list) => list.iter().for_each(|name| out.bytes(names, name)),
        }
    }
}
