//! Reads an untrusted `FileDescriptorProto`. The field numbers are those of `google/protobuf/descriptor.proto`.
//!
//! `prost-types` would drop custom options, and build the whole file before any limit applies.

use std::collections::HashMap;

use prost_types::field_descriptor_proto::Type as Scalar;

use super::ast::{
    DEFAULT, Declarations, Elements, Enum, EnumValue, Extend, Extensions, Field, File, ImportKind, JSON_NAME,
    Label, MAP_ENTRY, Message, Method, Oneof, PACKED, Range, Reserved, Service, Setting, Syntax, Type, Value,
    camel_case, nested, qualified,
};
use super::options::{Options, Target};
use super::parse;
use super::scan::{Dialect, check_length, checked_name, short_string, unescape};
use super::types::Types;
use super::wire::{self, Item};

/// Reads a file. Its options need its own `types`: without them, only `map_entry` and `packed` are read.
pub(super) fn read(bytes: &[u8], types: Option<&Types>, elements: &mut Elements) -> Result<File, String> {
    Reader { options: types.map(Options::new), elements, is_proto3: false, has_groups: true }
        .file(Node::new(bytes)?)
}

/// Like [`read`], but a group becomes a field of a nested message, as in Confluent's registry and Karapace.
pub(super) fn read_without_groups(bytes: &[u8], types: &Types) -> Result<File, String> {
    let (options, elements) = (Some(Options::new(types)), &mut { Elements::MAX });
    Reader { options, elements, is_proto3: false, has_groups: false }.file(Node::new(bytes)?)
}

/// An encoded message whose fields are known to be well-formed. Each lookup reads them again.
#[derive(Clone, Copy)]
struct Node<'a>(&'a [u8]);

impl<'a> Node<'a> {
    fn new(bytes: &'a [u8]) -> Result<Node<'a>, String> {
        wire::fields(bytes).try_for_each(|field| field.map(drop))?;
        Ok(Node(bytes))
    }

    fn items(self, number: u32) -> impl Iterator<Item = Item<'a>> {
        wire::fields(self.0).map_while(Result::ok).filter(move |(it, _)| *it == number).map(|(_, item)| item)
    }

    fn all(self, number: u32) -> impl Iterator<Item = &'a [u8]> {
        self.items(number).filter_map(|item| if let Item::Bytes(bytes) = item { Some(bytes) } else { None })
    }

    fn bytes(self, number: u32) -> Option<&'a [u8]> {
        self.all(number).last()
    }

    fn int(self, number: u32) -> Option<i32> {
        if let Item::Varint(value) = self.items(number).last()? { Some(value as i32) } else { None }
    }

    fn flag(self, number: u32) -> bool {
        self.int(number).is_some_and(|value| value != 0)
    }

    fn name(self) -> Result<String, String> {
        checked_name(self.bytes(1).unwrap_or_default())
    }

    fn type_name(self, number: u32) -> Result<String, String> {
        checked_name(self.bytes(number).unwrap_or_default())
    }

    /// The range in the fields 1 and 2. A message's ranges exclude their end.
    fn range(self, is_enum: bool) -> Range {
        (self.int(1).unwrap_or(0), self.int(2).unwrap_or(0).saturating_sub((!is_enum).into()))
    }
}

struct Reader<'a> {
    options: Option<Options<'a>>,
    elements: &'a mut Elements,
    is_proto3: bool,
    has_groups: bool,
}

/// The messages of one scope. A group takes its own.
struct Siblings {
    messages: Vec<Option<Message>>,
    indexes: HashMap<String, usize>,
}

impl Reader<'_> {
    fn children<'n>(&mut self, node: Node<'n>, number: u32) -> Result<Vec<Node<'n>>, String> {
        node.all(number).map(|bytes| self.elements.count().and_then(|()| Node::new(bytes))).collect()
    }

    fn file(&mut self, node: Node<'_>) -> Result<File, String> {
        let mut file = File::default();
        // As in Confluent's registry, a file of an edition becomes proto2, with its features as options.
        if let Some(syntax) = node.bytes(12).filter(|syntax| !matches!(*syntax, b"" | b"editions")) {
            file.syntax = Syntax::named(syntax)?;
        }
        self.is_proto3 = file.syntax == Syntax::Proto3;
        if node.bytes(2).is_some_and(|package| !package.is_empty()) {
            file.package = node.type_name(2)?;
        }
        for path in node.all(3) {
            self.elements.count()?;
            file.imports.push((ImportKind::Plain, short_string(path)?));
        }
        for (number, kind) in [(10, ImportKind::Public), (11, ImportKind::Weak)] {
            let mut mark = |item| {
                let index = if let Item::Varint(index) = item { usize::try_from(index).ok() } else { None };
                let import = index.and_then(|index| file.imports.get_mut(index));
                import.map(|import| import.0 = kind).ok_or("a public or weak import does not exist")
            };
            for item in node.items(number) {
                match item {
                    Item::Bytes(mut packed) => {
                        while !packed.is_empty() {
                            mark(wire::item(wire::wire_type(Scalar::Int32), &mut packed)?)?;
                        }
                    }
                    item => mark(item)?,
                }
            }
        }
        let scope = &file.package;
        file.options = self.options(Target::File, scope, node, 8)?;
        let siblings = self.siblings(scope, node, 4, 0)?;
        file.declared = self.declarations(scope, node, siblings, [5, 7])?;
        for service in self.children(node, 6)? {
            let mut methods = Vec::new();
            for method in self.children(service, 2)? {
                let sides = [(method.flag(5), method.type_name(2)?), (method.flag(6), method.type_name(3)?)];
                let options = self.options(Target::Method, scope, method, 4)?;
                methods.push(Method { name: method.name()?, sides, options });
            }
            let options = self.options(Target::Service, scope, service, 3)?;
            file.services.push(Service { name: service.name()?, options, methods });
        }
        Ok(file)
    }

    fn options(
        &mut self,
        target: Target,
        scope: &str,
        node: Node<'_>,
        number: u32,
    ) -> Result<Vec<Setting>, String> {
        let bytes: Vec<u8> = node.all(number).flatten().copied().collect();
        let (name, number) = match (&mut self.options, target) {
            _ if bytes.is_empty() => return Ok(Vec::new()),
            (Some(options), _) => return options.decode(target, scope, &bytes, self.elements),
            (None, Target::Message) => (MAP_ENTRY, 7),
            (None, Target::Field) => (PACKED, 2),
            (None, _) => return Ok(Vec::new()),
        };
        Ok(Node::new(&bytes)?.int(number).map(|value| Setting::flag(name, value != 0)).into_iter().collect())
    }

    fn siblings(
        &mut self,
        scope: &str,
        node: Node<'_>,
        number: u32,
        depth: usize,
    ) -> Result<Siblings, String> {
        let mut siblings = Siblings { messages: Vec::new(), indexes: HashMap::new() };
        for child in self.children(node, number)? {
            let message = self.message(scope, child, nested(depth)?)?;
            siblings.indexes.insert(message.name.clone(), siblings.messages.len());
            siblings.messages.push(Some(message));
        }
        Ok(siblings)
    }

    fn declarations(
        &mut self,
        scope: &str,
        node: Node<'_>,
        mut siblings: Siblings,
        [enums, extensions]: [u32; 2],
    ) -> Result<Declarations, String> {
        let mut declared = Declarations::default();
        for child in self.children(node, enums)? {
            declared.enums.push(self.enumeration(scope, child)?);
        }
        for child in self.children(node, extensions)? {
            let (extendee, field) = (child.type_name(2)?, self.field(scope, child, &mut siblings)?);
            match declared.extends.last_mut() {
                Some(extend) if extend.extendee == extendee => extend.fields.push(field),
                _ => declared.extends.push(Extend { extendee, fields: vec![field] }),
            }
        }
        declared.messages = siblings.messages.into_iter().flatten().collect();
        Ok(declared)
    }

    fn message(&mut self, scope: &str, node: Node<'_>, depth: usize) -> Result<Message, String> {
        let mut message = Message { name: node.name()?, ..Message::default() };
        let scope = &qualified(scope, &message.name);
        check_length(scope)?;
        let mut siblings = self.siblings(scope, node, 3, depth)?;
        self.members(scope, node, &mut message, &mut siblings)?;
        message.declared = self.declarations(scope, node, siblings, [4, 6])?;
        Ok(message)
    }

    fn members(
        &mut self,
        scope: &str,
        node: Node<'_>,
        message: &mut Message,
        siblings: &mut Siblings,
    ) -> Result<(), String> {
        message.options = self.options(Target::Message, scope, node, 7)?;
        message.reserved = self.reserved(node, [9, 10], false)?;
        for child in self.children(node, 8)? {
            let options = self.options(Target::Oneof, scope, child, 2)?;
            message.oneofs.push(Oneof { name: child.name()?, options, fields: Vec::new() });
        }
        for child in self.children(node, 2)? {
            let field = self.field(scope, child, siblings)?;
            // An optional field of proto3 has a oneof of its own, which text does not show.
            let Some(index) = child.int(9).filter(|_| !child.flag(17)) else {
                message.fields.push(field);
                continue;
            };
            let oneof = usize::try_from(index).ok().and_then(|index| message.oneofs.get_mut(index));
            let oneof =
                oneof.ok_or_else(|| format!("the oneof of the field {} does not exist", field.name))?;
            oneof.fields.push(Field { label: Label::None, ..field });
        }
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        for child in self.children(node, 5)? {
            let options = self.options(Target::ExtensionRange, scope, child, 3)?;
            message.extensions.push(Extensions { ranges: vec![child.range(false)], options });
        }
        Ok(())
    }

    fn field(&mut self, scope: &str, node: Node<'_>, siblings: &mut Siblings) -> Result<Field, String> {
        let name = node.name()?;
        let invalid = |what: &str| format!("the field {name} has an invalid {what}");
        let label = match node.int(4) {
            Some(2) => Label::Required,
            Some(3) => Label::Repeated,
            _ if self.is_proto3 && !node.flag(17) => Label::None,
            _ => Label::Optional,
        };
        let scalar = node.int(5).map(Scalar::try_from).transpose().map_err(|_| invalid("type"))?;
        let ty = match scalar {
            Some(Scalar::Group) if self.has_groups => {
                let type_name = node.type_name(6)?;
                let index = type_name.rsplit('.').next().and_then(|name| siblings.indexes.get(name));
                let group = index.and_then(|index| siblings.messages[*index].take());
                let group = group.filter(|group| group.name.eq_ignore_ascii_case(&name));
                Type::Group(Box::new(group.ok_or_else(|| invalid("group"))?))
            }
            None | Some(Scalar::Message | Scalar::Enum | Scalar::Group) => Type::Named(node.type_name(6)?),
            Some(scalar) => Type::Scalar(scalar),
        };
        let mut options = self.options(Target::Field, scope, node, 8)?;
        if let Some(text) = node.bytes(7) {
            let value = match scalar {
                Some(Scalar::String) => Some(Value::Text(text.to_vec())),
                Some(Scalar::Bytes) => Some(Value::Text(unescape(text, Dialect::Protoc).0)),
                _ => parse::value(&short_string(text)?, self.elements).ok(),
            };
            options.push(Setting::new(DEFAULT, value.ok_or_else(|| invalid("default"))?));
        }
        if let Some(json_name) = node.bytes(10).filter(|it| *it != camel_case(&name).as_bytes()) {
            options.push(Setting::new(JSON_NAME, Value::Text(json_name.to_vec())));
        }
        let number = node.int(3).ok_or_else(|| invalid("number"))?;
        Ok(Field { label, ty, name, number, options })
    }

    fn enumeration(&mut self, scope: &str, node: Node<'_>) -> Result<Enum, String> {
        let mut values = Vec::new();
        for child in self.children(node, 2)? {
            let options = self.options(Target::EnumValue, scope, child, 3)?;
            values.push(EnumValue { name: child.name()?, number: child.int(2).unwrap_or(0), options });
        }
        let options = self.options(Target::Enum, scope, node, 3)?;
        Ok(Enum { name: node.name()?, options, reserved: self.reserved(node, [4, 5], true)?, values })
    }

    fn reserved(
        &mut self,
        node: Node<'_>,
        [ranges, names]: [u32; 2],
        is_enum: bool,
    ) -> Result<Vec<Reserved>, String> {
        let ranges = self.children(node, ranges)?;
        let mut reserved: Vec<_> =
            ranges.iter().map(|it| Reserved::Numbers(vec![it.range(is_enum)])).collect();
        for name in node.all(names) {
            self.elements.count()?;
            reserved.push(Reserved::Names(vec![short_string(name)?]));
        }
        Ok(reserved)
    }
}
