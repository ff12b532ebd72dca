//! Converts options between their text and their encoded form in a descriptor.
//!
//! An option that is not declared, or whose value does not fit, is kept as an `UninterpretedOption`. An encoded
//! option that no file declares has no name in text, and is left out.

use std::collections::BTreeMap;

use prost_types::field_descriptor_proto::Type as Scalar;

use super::ast::{Elements, Label, Setting, Value, nested};
use super::scan::{checked_name, float, integer, is_name, short_string};
use super::types::{FieldType, Kind, MessageType, NameWork, Types, WORK_PER_COPY};
use super::wire::{self, Item, Writer};
use super::{built_in, parse, print};

/// The field `uninterpreted_option` of every message of options.
const UNINTERPRETED: u32 = 999;
/// The work for one decoded value, which allows a million of them.
const WORK_PER_VALUE: usize = 256;

/// What has the options. `google.protobuf` has a message of options for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

impl Target {
    fn message(self) -> &'static MessageType {
        match built_in::TYPES.find(&format!("google.protobuf.{self:?}Options")) {
            Some(Kind::Message(id)) => built_in::TYPES.message(id),
            _ => unreachable!("descriptor.proto has options for every target"),
        }
    }
}

pub(super) struct Options<'a> {
    types: &'a Types,
    /// Once it is used up, options stay as they were written.
    pub(super) work: NameWork,
}

impl<'a> Options<'a> {
    pub(super) fn new(types: &'a Types) -> Options<'a> {
        Options { types, work: NameWork::new() }
    }

    /// Gives each option one spelling, and sorts them by name.
    pub(super) fn normalize(&mut self, target: Target, scope: &str, options: &mut Vec<Setting>) {
        if options.is_empty() {
            return;
        }
        let (encoded, others) = self.split(target, scope, options);
        let mut elements = Elements::MAX;
        if let Ok(decoded) = self.decode(target, scope, &encoded.0, &mut elements) {
            *options = decoded;
            options.extend(others);
        }
        options.sort_by(|a, b| a.name.cmp(&b.name));
    }

    pub(super) fn encode(&mut self, target: Target, scope: &str, options: &[Setting]) -> Writer {
        let (mut out, others) = self.split(target, scope, options);
        others.iter().for_each(|option| out.bytes(UNINTERPRETED, write_uninterpreted(option)));
        out
    }

    /// Encodes the options that are declared, and returns the others.
    fn split(&mut self, target: Target, scope: &str, options: &[Setting]) -> (Writer, Vec<Setting>) {
        let (ty, mut out, mut others) = (target.message(), Writer::default(), Vec::new());
        for Setting { name, value } in options {
            let is_single = matches!(value, Value::Message(_))
                && name.len() == 1
                && self.member(ty, scope, &name[0]).is_some_and(|field| field.label != Label::Repeated);
            let mut write = |value: &Value| {
                let is_paid =
                    self.work.spend(WORK_PER_COPY * name.iter().map(String::len).sum::<usize>()).is_ok();
                let is_allowed = is_paid && name[0] != "uninterpreted_option";
                let field = is_allowed.then(|| self.write_path(ty, scope, name, value, 0)).flatten();
                field.map(|field| out.0.extend(field.0)).is_some()
            };
            let mut left = Vec::new();
            for value in items(value) {
                match value {
                    _ if write(value) => {}
                    // One unknown entry must not hide the known ones from the clients.
                    Value::Message(entries) if is_single && write(&Value::Message(Vec::new())) => {
                        let mut entries = entries.clone();
                        entries.retain(|entry| !write(&Value::Message(vec![entry.clone()])));
                        left.push(Value::Message(entries));
                    }
                    Value::Word(word) => left.push(Value::Word(plain_word(word))),
                    _ => left.push(value.clone()),
                }
            }
            // Each copy of the name is paid for above.
            match self.work.spend(0) {
                Ok(()) => others.extend(left.into_iter().map(|value| Setting { name: name.clone(), value })),
                Err(_) => others.push(Setting { name: name.clone(), value: value.clone() }),
            }
        }
        (out, others)
    }

    /// Finds a field by its name, or an extension by its name in brackets.
    fn member(&mut self, ty: &'a MessageType, scope: &str, name: &str) -> Option<&'a FieldType> {
        let Some(name) = name.strip_prefix(['(', '[']).and_then(|name| name.strip_suffix([')', ']'])) else {
            self.work.spend(ty.fields.len() * name.len()).ok()?;
            let is_group = |field: &FieldType| matches!(field.kind, Kind::Group(_));
            let is_it =
                |it: &&FieldType| it.name == name || (is_group(it) && it.name.eq_ignore_ascii_case(name));
            return ty.fields.iter().find(is_it);
        };
        self.work.search(scope, name).ok()?;
        let found = self.types.resolve_extension(scope, name)?;
        // Its number must lead back to it.
        let back = self.types.extension(&ty.name, found.field.number)?;
        (std::ptr::eq(found, back) && ty.field(found.field.number).is_none()).then_some(&found.field)
    }

    fn write_path(
        &mut self,
        ty: &'a MessageType,
        scope: &str,
        path: &[String],
        value: &Value,
        depth: usize,
    ) -> Option<Writer> {
        let (name, inner) = path.split_first()?;
        let field = self.member(ty, scope, name)?;
        if matches!(value, Value::List(_)) && field.label != Label::Repeated {
            return None;
        }
        let mut out = Writer::default();
        for value in items(value) {
            let (Kind::Message(id) | Kind::Group(id)) = field.kind else {
                out.item(field.number, self.write_simple(field.kind, value).filter(|_| inner.is_empty())?);
                continue;
            };
            let (ty, depth) = (self.types.message(id), nested(depth).ok()?);
            let mut content = Vec::new();
            match (inner, value) {
                ([], Value::Message(entries)) => {
                    for (key, value) in entries {
                        content
                            .extend(self.write_path(ty, scope, std::slice::from_ref(key), value, depth)?.0);
                    }
                }
                ([], _) => return None,
                _ => content = self.write_path(ty, scope, inner, value, depth)?.0,
            }
            let is_group = matches!(field.kind, Kind::Group(_));
            out.item(field.number, if is_group { Item::Group(&content) } else { Item::Bytes(&content) });
        }
        Some(out)
    }

    fn write_simple<'v>(&mut self, kind: Kind, value: &'v Value) -> Option<Item<'v>> {
        let (Kind::Enum(id), Value::Word(word)) = (kind, value) else { return to_item(kind.scalar(), value) };
        let values = &self.types.enumeration(id).values;
        self.work.spend(values.len() * word.len()).ok()?;
        let named = values.iter().find(|(name, _)| name == word);
        named
            .map(|(_, number)| Item::Varint(i64::from(*number) as u64))
            .or_else(|| to_item(Scalar::Int32, value))
    }

    pub(super) fn decode(
        &mut self,
        target: Target,
        scope: &str,
        bytes: &[u8],
        elements: &mut Elements,
    ) -> Result<Vec<Setting>, String> {
        let mut options = Vec::new();
        for (name, value) in self.read_message(target.message(), scope, bytes, 0)? {
            let extension = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
            let name = extension.map_or(name.clone(), |name| format!("({name})"));
            self.work.spend(WORK_PER_COPY * name.len() * items(&value).len())?;
            options.extend(items(&value).iter().map(|value| Setting::new(&name, value.clone())));
        }
        for field in wire::fields(bytes) {
            if let (UNINTERPRETED, Item::Bytes(bytes)) = field? {
                options.push(read_uninterpreted(bytes, elements)?);
            }
        }
        Ok(options)
    }

    fn read_message(
        &mut self,
        ty: &'a MessageType,
        scope: &str,
        bytes: &[u8],
        depth: usize,
    ) -> Result<Vec<(String, Value)>, String> {
        let mut numbers = BTreeMap::<u32, Vec<Item<'_>>>::new();
        for field in wire::fields(bytes) {
            let (number, item) = field?;
            self.work.spend(WORK_PER_VALUE)?;
            if depth > 0 || number != UNINTERPRETED {
                numbers.entry(number).or_default().push(item);
            }
        }
        let mut entries = Vec::new();
        for (number, items) in numbers {
            let (name, field, has_presence) = if let Some(field) = ty.field(number) {
                let is_implicit = ty.is_proto3 && field.label == Label::None && field.oneof.is_none();
                (field.name.clone(), field, !is_implicit || ty.is_map_entry)
            } else if let Some(extension) = self.types.extension(&ty.name, number) {
                self.work.search(scope, &extension.name)?;
                let found = self.types.resolve_extension(scope, &extension.name);
                let dot = if found.is_some_and(|found| std::ptr::eq(found, extension)) { "" } else { "." };
                (format!("[{dot}{}]", extension.name), &extension.field, true)
            } else {
                continue;
            };
            // Text names a group by its type.
            let group = matches!(field.kind, Kind::Group(_)) && depth > 0 && !name.starts_with('[');
            let group = self.types.name_of(field.kind).filter(|_| group).and_then(|it| it.rsplit('.').next());
            let name = group.map_or(name, str::to_owned);
            self.work.spend(WORK_PER_COPY * name.len())?;
            let is_zero = matches!(
                items.last(),
                Some(Item::Varint(0) | Item::Fixed32(0) | Item::Fixed64(0) | Item::Bytes([]))
            );
            if has_presence || !is_zero || matches!(field.kind, Kind::Message(_)) {
                entries.extend(self.read_field(field, scope, items, depth)?.map(|value| (name, value)));
            }
        }
        Ok(entries)
    }

    fn read_field(
        &mut self,
        field: &FieldType,
        scope: &str,
        items: Vec<Item<'_>>,
        depth: usize,
    ) -> Result<Option<Value>, String> {
        let is_repeated = field.label == Label::Repeated;
        let mut values = Vec::new();
        if let Kind::Message(id) | Kind::Group(id) = field.kind {
            let ty = self.types.message(id);
            let parts = items.iter().filter_map(|item| match item {
                Item::Bytes(bytes) | Item::Group(bytes) => Some(*bytes),
                _ => None,
            });
            let parts: Vec<&[u8]> = parts.collect();
            // The parts of a single message are merged.
            for parts in parts.chunks(if is_repeated { 1 } else { usize::MAX }) {
                values.push(Value::Message(self.read_message(ty, scope, &parts.concat(), nested(depth)?)?));
            }
            if ty.is_map_entry {
                let key = |entry: &Value| match entry {
                    Value::Message(entries) => entries.first().filter(|(name, _)| name == "key").cloned(),
                    _ => None,
                };
                values.sort_by_cached_key(key);
            }
        } else {
            for item in items {
                match item {
                    Item::Bytes(mut packed) if field.kind.is_number() => {
                        while !packed.is_empty() {
                            self.work.spend(WORK_PER_VALUE)?;
                            values.extend(
                                self.read_simple(
                                    field.kind,
                                    wire::item(field.kind.wire_type(), &mut packed)?,
                                )?,
                            );
                        }
                    }
                    item => values.extend(self.read_simple(field.kind, item)?),
                }
            }
        }
        Ok(if is_repeated && !values.is_empty() { Some(Value::List(values)) } else { values.pop() })
    }

    fn read_simple(&mut self, kind: Kind, item: Item<'_>) -> Result<Option<Value>, String> {
        let (Kind::Enum(id), Item::Varint(number)) = (kind, item) else {
            return Ok(from_item(kind.scalar(), item));
        };
        let values = &self.types.enumeration(id).values;
        let name = values.iter().find(|(_, it)| *it == number as i32).map(|(name, _)| name.clone());
        let word = name.unwrap_or_else(|| (number as i32).to_string());
        self.work.spend(values.len() + WORK_PER_COPY * word.len())?;
        Ok(Some(Value::Word(word)))
    }
}

/// A field's default in one spelling, if it fits the field's type. Quotes do not count, because other registries
/// add and remove them.
pub(super) fn plain_default(kind: Kind, value: &Value) -> Option<Value> {
    let text = match value {
        Value::Word(word) => word.as_bytes(),
        Value::Text(text) => text,
        Value::List(_) | Value::Message(_) => return None,
    };
    match (kind, str::from_utf8(text)) {
        (Kind::Scalar(Scalar::Bytes), _) | (Kind::Scalar(Scalar::String), Ok(_)) => {
            Some(Value::Text(text.to_vec()))
        }
        (Kind::Scalar(scalar), Ok(word)) => {
            from_item(scalar, to_item(scalar, &Value::Word(word.to_owned()))?)
        }
        (Kind::Enum(_), _) => short_string(text).ok().filter(|word| is_name(word)).map(Value::Word),
        _ => None,
    }
}

fn items(value: &Value) -> &[Value] {
    if let Value::List(items) = value { items } else { std::slice::from_ref(value) }
}

fn to_item(scalar: Scalar, value: &Value) -> Option<Item<'_>> {
    let word = match value {
        Value::Text(text) if matches!(scalar, Scalar::String | Scalar::Bytes) => {
            return Some(Item::Bytes(text));
        }
        Value::Word(word) => word,
        _ => return None,
    };
    let int32 = || i32::try_from(integer(word)?).ok().map(i64::from);
    let int64 = || i64::try_from(integer(word)?).ok();
    let uint32 = || u32::try_from(integer(word)?).ok();
    let uint64 = || u64::try_from(integer(word)?).ok();
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
    Some(match scalar {
        Scalar::Bool => Item::Varint(value.as_bool()?.into()),
        Scalar::Int32 => Item::Varint(int32()? as u64),
        Scalar::Int64 => Item::Varint(int64()? as u64),
        Scalar::Uint32 => Item::Varint(uint32()?.into()),
        Scalar::Uint64 => Item::Varint(uint64()?),
        Scalar::Sint32 => Item::Varint(zigzag(int32()?)),
        Scalar::Sint64 => Item::Varint(zigzag(int64()?)),
        Scalar::Fixed32 => Item::Fixed32(uint32()?),
        Scalar::Fixed64 => Item::Fixed64(uint64()?),
        Scalar::Sfixed32 => Item::Fixed32(int32()? as u32),
        Scalar::Sfixed64 => Item::Fixed64(int64()? as u64),
        Scalar::Float => Item::Fixed32(float::<f32>(word)?.to_bits()),
        Scalar::Double => Item::Fixed64(float::<f64>(word)?.to_bits()),
        _ => return None,
    })
}

fn from_item(scalar: Scalar, item: Item<'_>) -> Option<Value> {
    let zigzag = |number: u64| (number >> 1) as i64 ^ -((number & 1) as i64);
    Some(Value::Word(match (scalar, item) {
        (Scalar::String | Scalar::Bytes, Item::Bytes(bytes)) => return Some(Value::Text(bytes.to_vec())),
        (Scalar::Bool, Item::Varint(number)) => (number != 0).to_string(),
        (Scalar::Int32, Item::Varint(number)) => (number as i32).to_string(),
        (Scalar::Uint32, Item::Varint(number)) => (number as u32).to_string(),
        (Scalar::Sint32, Item::Varint(number)) => zigzag((number as u32).into()).to_string(),
        (Scalar::Sint64, Item::Varint(number)) => zigzag(number).to_string(),
        (Scalar::Int64, Item::Varint(number)) | (Scalar::Sfixed64, Item::Fixed64(number)) => {
            (number as i64).to_string()
        }
        (Scalar::Uint64, Item::Varint(number)) | (Scalar::Fixed64, Item::Fixed64(number)) => {
            number.to_string()
        }
        (Scalar::Fixed32, Item::Fixed32(number)) => number.to_string(),
        (Scalar::Sfixed32, Item::Fixed32(number)) => (number as i32).to_string(),
        (Scalar::Float, Item::Fixed32(bits)) => format!("{:?}", f32::from_bits(bits)).to_ascii_lowercase(),
        (Scalar::Double, Item::Fixed64(bits)) => format!("{:?}", f64::from_bits(bits)).to_ascii_lowercase(),
        _ => return None,
    }))
}

/// The fields of `UninterpretedOption` for a number, in the order in which they are tried.
const NUMBER_FIELDS: [(u32, Scalar); 3] = [(4, Scalar::Uint64), (5, Scalar::Int64), (6, Scalar::Double)];

/// The field of `UninterpretedOption` that holds a word, unless it is an identifier.
fn number_field(value: &Value) -> Option<(u32, Scalar, Item<'_>)> {
    if matches!(value, Value::Word(word) if is_name(word)) {
        return None;
    }
    NUMBER_FIELDS.into_iter().find_map(|(number, scalar)| Some((number, scalar, to_item(scalar, value)?)))
}

/// Spells a number as it would be after a trip through a descriptor.
fn plain_word(word: &str) -> String {
    match number_field(&Value::Word(word.to_owned())).and_then(|(_, scalar, item)| from_item(scalar, item)) {
        Some(Value::Word(plain)) => plain,
        _ => word.to_owned(),
    }
}

fn write_uninterpreted(option: &Setting) -> Writer {
    let mut out = Writer::default();
    for name in &option.name {
        let mut part = Writer::default();
        part.bytes(1, name.trim_matches(['(', ')']));
        part.int(2, name.starts_with('('));
        out.bytes(2, part);
    }
    match (&option.value, number_field(&option.value)) {
        (_, Some((number, _, item))) => out.item(number, item),
        (Value::Word(word), _) => out.bytes(3, word),
        (Value::Text(text), _) => out.bytes(7, text),
        (Value::Message(entries), _) => out.bytes(8, print::aggregate(entries)),
        // Only an option beyond the limit on work is still a list.
        (list @ Value::List(_), _) => out.bytes(8, print::aggregate(&[("values".to_owned(), list.clone())])),
    }
    out
}

fn read_uninterpreted(bytes: &[u8], elements: &mut Elements) -> Result<Setting, String> {
    let (mut name, mut value) = (Vec::new(), None);
    for field in wire::fields(bytes) {
        elements.count()?;
        match field? {
            (2, Item::Bytes(part)) => name.push(read_name_part(part)?),
            (3, Item::Bytes(word)) => value = Some(parse::value(&short_string(word)?, elements)?),
            (7, Item::Bytes(text)) => value = Some(Value::Text(text.to_vec())),
            (8, Item::Bytes(text)) => {
                value = Some(parse::value(&format!("{{{}\n}}", String::from_utf8_lossy(text)), elements)?);
            }
            (number, item) => {
                let scalar = NUMBER_FIELDS.iter().find(|(it, _)| *it == number);
                value = scalar.and_then(|(_, scalar)| from_item(*scalar, item)).or(value);
            }
        }
    }
    let value = value.filter(|_| !name.is_empty()).ok_or("an option has no name or no value")?;
    Ok(Setting { name, value })
}

fn read_name_part(bytes: &[u8]) -> Result<String, String> {
    let (mut name, mut is_extension) = (String::new(), false);
    for field in wire::fields(bytes) {
        match field? {
            (1, Item::Bytes(text)) => name = checked_name(text)?,
            (2, Item::Varint(flag)) => is_extension = flag != 0,
            _ => {}
        }
    }
    Ok(if is_extension { format!("({name})") } else { name })
}
