//! The messages, enums and extensions of a schema and its references, with their type names resolved.
//!
//! Import statements are followed only to built-in files. Every reference is visible to every file, whatever its
//! name, and a later file hides the types of an earlier one. A name that none of these files defines may still mean a
//! built-in type. A type that is not defined does not stop the linking, because other registries have stored such schemas.

use std::collections::{HashMap, HashSet};

use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type as Scalar;

use super::ast::{
    Declarations, Field, File, Label, MAX_FIELD_NUMBER, Message, PACKED, Syntax, Type, entry_name, flag,
    qualified,
};
use super::built_in::{self, FileSet};
use super::{scan, wire};
use crate::limits::Budget;

/// The first ID of the built-in messages, enums and extensions. A schema's own IDs start at 0.
const BUILT_IN: usize = 1 << 30;
/// The bytes of names that may be searched. Many short names can share a long scope.
const MAX_NAME_WORK: usize = 256 << 20;
/// The work for each byte of a full name that is stored or printed.
pub(super) const WORK_PER_COPY: usize = 8;

#[derive(Default)]
pub(super) struct Types {
    first_id: usize,
    /// Each message and enum, with the index of its file.
    names: HashMap<String, (Kind, usize)>,
    messages: Vec<MessageType>,
    enums: Vec<EnumType>,
    extensions: Vec<Extension>,
    extension_names: HashMap<String, usize>,
    /// The extensions of each message, by their numbers.
    extension_numbers: HashMap<String, HashMap<u32, usize>>,
    /// The built-in files that are imported.
    imported: FileSet,
    /// The built-in files that the types of all files need.
    used: FileSet,
    /// The built-in files with a type that the schema's own file names.
    pub(super) named: FileSet,
    /// The index of the schema's own file, which is the last.
    pub(super) root: usize,
    /// The top-level messages of each file.
    tops: Vec<Nested>,
    /// The file that the indexes of a payload refer to. It is an ID, so that it can be a built-in file.
    indexed: usize,
    /// The first type that the schema's own file needs, and that is not defined.
    pub(super) undefined: Option<String>,
    /// The first other reason why `protoc` would reject that file.
    pub(super) flaw: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Scalar(Scalar),
    Enum(usize),
    Message(usize),
    Group(usize),
    Undefined,
}

#[derive(Default)]
pub(super) struct MessageType {
    pub(super) name: String,
    /// The length of the package in the name.
    package_bytes: usize,
    pub(super) file: usize,
    pub(super) is_proto3: bool,
    pub(super) is_map_entry: bool,
    pub(super) is_group: bool,
    /// Sorted by number. Only the first field with a number is kept.
    pub(super) fields: Vec<FieldType>,
    /// The indexes of the required fields.
    pub(super) required: Vec<usize>,
    pub(super) oneofs: Vec<String>,
    pub(super) nested: Nested,
}

/// The messages directly inside a file or message.
#[derive(Default)]
pub(super) struct Nested {
    /// Those that have a `message` statement, in order.
    pub(super) written: Vec<usize>,
    /// The same without map entries.
    pub(super) without_entries: Vec<usize>,
    /// The number of those that `map` fields and groups imply.
    pub(super) implied: usize,
}

pub(super) struct FieldType {
    pub(super) name: String,
    pub(super) json_name: Option<String>,
    pub(super) number: u32,
    pub(super) label: Label,
    pub(super) kind: Kind,
    /// The name of a message or enum, as it was written.
    pub(super) type_name: String,
    pub(super) oneof: Option<usize>,
    pub(super) packed: Option<bool>,
    /// Its position in [`MessageType::required`].
    pub(super) required_at: Option<usize>,
}

pub(super) struct EnumType {
    pub(super) name: String,
    pub(super) values: Vec<(String, i32)>,
}

pub(super) struct Extension {
    pub(super) name: String,
    file: usize,
    extendee: String,
    pub(super) field: FieldType,
}

impl Kind {
    pub(super) fn scalar(self) -> Scalar {
        match self {
            Kind::Scalar(scalar) => scalar,
            Kind::Enum(_) => Scalar::Enum,
            Kind::Message(_) | Kind::Undefined => Scalar::Message,
            Kind::Group(_) => Scalar::Group,
        }
    }

    pub(super) fn wire_type(self) -> WireType {
        wire::wire_type(self.scalar())
    }

    /// Whether a list of these values can be packed.
    pub(super) fn is_number(self) -> bool {
        !matches!(self.wire_type(), WireType::LengthDelimited | WireType::StartGroup)
    }
}

impl MessageType {
    pub(super) fn name_in_package(&self) -> &str {
        self.name[self.package_bytes..].trim_start_matches('.')
    }

    pub(super) fn field(&self, number: u32) -> Option<&FieldType> {
        self.field_index(number).map(|index| &self.fields[index])
    }

    #[inline]
    pub(super) fn field_index(&self, number: u32) -> Option<usize> {
        // Most messages number their fields from 1 without gaps.
        let guess = Some((number as usize).wrapping_sub(1))
            .filter(|index| self.fields.get(*index).is_some_and(|it| it.number == number));
        guess.or_else(|| self.fields.binary_search_by_key(&number, |it| it.number).ok())
    }
}

impl Types {
    /// Links the references and, as the last file, the schema.
    pub(super) fn link(files: &[&File]) -> Result<Types, String> {
        let paths = files.iter().flat_map(|file| &file.imports);
        let imported = paths
            .filter_map(|(_, path)| built_in::index_of(path))
            .fold(0, |set, index| set | built_in::with_needs(index));
        Linker::run(Types { imported, ..Types::default() }, files)
    }

    pub(super) fn link_built_in(files: &[&File]) -> Result<Types, String> {
        Linker::run(Types { first_id: BUILT_IN, ..Types::default() }, files)
    }

    /// The table that has an ID, and the index in it.
    fn locate(&self, id: usize) -> (&Types, usize) {
        (if id >= BUILT_IN && self.first_id == 0 { &built_in::TYPES } else { self }, id % BUILT_IN)
    }

    /// The messages that the first index of a payload counts.
    pub(super) fn top(&self) -> &Nested {
        let (types, index) = self.locate(self.indexed);
        &types.tops[index]
    }

    /// Lets the indexes of a payload count in another file: a reference, or else a built-in file.
    pub(super) fn index_in(&mut self, reference: Option<usize>, built_in: Option<usize>) {
        self.indexed = reference.or(built_in.map(|index| BUILT_IN + index)).unwrap_or(self.root);
    }

    pub(super) fn message(&self, id: usize) -> &MessageType {
        let (types, index) = self.locate(id);
        &types.messages[index]
    }

    pub(super) fn enumeration(&self, id: usize) -> &EnumType {
        let (types, index) = self.locate(id);
        &types.enums[index]
    }

    /// The full name of a message or enum.
    pub(super) fn name_of(&self, kind: Kind) -> Option<&str> {
        match kind {
            Kind::Enum(id) => Some(&self.enumeration(id).name),
            Kind::Message(id) | Kind::Group(id) => Some(&self.message(id).name),
            Kind::Scalar(_) | Kind::Undefined => None,
        }
    }

    /// Finds a message or enum by its full name.
    pub(super) fn find(&self, name: &str) -> Option<Kind> {
        if let Some((kind, _)) = self.names.get(name) {
            return Some(*kind);
        }
        let (kind, file) = (self.imported != 0).then(|| built_in::TYPES.names.get(name))??;
        (self.imported & (1 << file) != 0).then_some(*kind)
    }

    /// Finds a message that the schema's own file defines.
    pub(super) fn own_message(&self, name: &str) -> Option<usize> {
        match self.names.get(name)? {
            (Kind::Message(id), file) if *file == self.root => Some(*id),
            _ => None,
        }
    }

    /// The messages of the schema's own file, each before those inside it.
    pub(super) fn own_messages(&self) -> impl Iterator<Item = (usize, &MessageType)> {
        self.messages.iter().enumerate().filter(|(_, message)| message.file == self.root)
    }

    /// Every message and enum of the schema, of its references, of the built-in files that they need and of
    /// `files`, in no particular order.
    pub(super) fn all(&self, files: FileSet) -> impl Iterator<Item = Kind> {
        let files = files | self.imported | self.used;
        let shared = built_in::TYPES.names.iter();
        let shared = shared
            .filter(move |(name, (_, file))| files & (1 << file) != 0 && !self.names.contains_key(*name));
        self.names.iter().chain(shared).map(|(_, (kind, _))| *kind)
    }

    /// Finds the message or enum that `name` means inside `scope`.
    pub(super) fn resolve(&self, scope: &str, name: &str) -> Kind {
        let unimported = || search(scope, name, |name| Some(built_in::TYPES.names.get(name)?.0));
        search(scope, name, |name| self.find(name)).or_else(unimported).unwrap_or(Kind::Undefined)
    }

    /// The full name of that type with a leading dot, or `name` if it is not defined.
    pub(super) fn absolute_name(&self, scope: &str, name: &str) -> String {
        self.name_of(self.resolve(scope, name)).map_or_else(|| name.to_owned(), |name| format!(".{name}"))
    }

    /// The name of the message that a map field of the message `scope` implies.
    pub(super) fn entry_name(&self, scope: &str, field: &Field) -> String {
        let linked = || {
            let Kind::Message(id) = self.find(scope)? else { return None };
            let linked =
                self.message(id).field(field.number.unsigned_abs()).filter(|it| it.name == field.name)?;
            self.name_of(linked.kind)?.strip_prefix(scope)?.strip_prefix('.')
        };
        linked().map_or_else(|| entry_name(&field.name), str::to_owned)
    }

    /// Finds the extension that `name` means inside `scope`. The built-in ones need no import: clients encrypt
    /// fields by their tags in `confluent.field_meta`, so a descriptor must not lose them.
    pub(super) fn resolve_extension(&self, scope: &str, name: &str) -> Option<&Extension> {
        search(scope, name, |name| {
            let mut tables = [self, &built_in::TYPES].into_iter();
            tables.find_map(|types| Some(&types.extensions[*types.extension_names.get(name)?]))
        })
    }

    /// Finds an extension of the message `extendee`.
    pub(super) fn extension(&self, extendee: &str, number: u32) -> Option<&Extension> {
        let mut tables = [self, &built_in::TYPES].into_iter();
        tables
            .find_map(|types| Some(&types.extensions[*types.extension_numbers.get(extendee)?.get(&number)?]))
    }
}

/// Looks `name` up in `scope` and then in each scope around it.
fn search<T>(mut scope: &str, name: &str, find: impl Fn(&str) -> Option<T>) -> Option<T> {
    if let Some(name) = name.strip_prefix('.') {
        return find(name);
    }
    loop {
        let found = find(&qualified(scope, name));
        if found.is_some() || scope.is_empty() {
            return found;
        }
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
}

/// The work that is left for the names of one schema.
pub(super) struct NameWork(Budget);

impl NameWork {
    pub(super) fn new() -> NameWork {
        NameWork(Budget::new(MAX_NAME_WORK))
    }

    pub(super) fn spend(&mut self, work: usize) -> Result<(), String> {
        self.0
            .spend(work)
            .map_err(|_| "its names and options exceed the limit on the work for one schema".to_owned())
    }

    /// Pays for the search of `name`, and for a copy of the result.
    pub(super) fn search(&mut self, scope: &str, name: &str) -> Result<(), String> {
        match name.starts_with('.') {
            true => self.spend(WORK_PER_COPY * name.len()),
            false => self.spend((WORK_PER_COPY + scope.split('.').count()) * (scope.len() + name.len() + 2)),
        }
    }
}

struct Linker {
    types: Types,
    work: NameWork,
    file: usize,
    package_bytes: usize,
    is_proto3: bool,
}

impl Linker {
    fn run(types: Types, files: &[&File]) -> Result<Types, String> {
        let root = files.len().saturating_sub(1);
        let types = Types { root, indexed: root, ..types };
        let mut linker = Linker { types, work: NameWork::new(), file: 0, package_bytes: 0, is_proto3: false };
        for (index, file) in files.iter().enumerate() {
            (linker.file, linker.is_proto3) = (index, file.syntax == Syntax::Proto3);
            linker.package_bytes = file.package.len();
            let top = linker.declarations(&file.package, &file.declared)?;
            linker.types.tops.push(top);
        }
        linker.resolve_fields();
        linker.resolve_extensions();
        if let Some(root) = files.last() {
            for method in root.services.iter().flat_map(|service| &service.methods) {
                for (_, name) in &method.sides {
                    linker.work.search(&root.package, name)?;
                    linker.resolve(linker.types.root, &root.package, name);
                }
            }
        }
        Ok(linker.types)
    }

    fn flaw(&mut self, file: usize, why: impl FnOnce() -> String) {
        if file == self.types.root {
            self.types.flaw.get_or_insert_with(why);
        }
    }

    fn is_defined(&self, name: &str) -> bool {
        self.types.names.get(name).is_some_and(|(_, file)| *file == self.file)
    }

    fn full_name(&mut self, scope: &str, name: &str) -> Result<String, String> {
        let name = qualified(scope, name);
        scan::check_length(&name)?;
        self.work.spend(WORK_PER_COPY * name.len())?;
        Ok(name)
    }

    fn define(&mut self, scope: &str, name: &str, kind: Kind) -> Result<String, String> {
        let name = self.full_name(scope, name)?;
        let twice = || format!("the type {name} is defined twice");
        if !self.is_defined(&name) {
            self.types.names.insert(name.clone(), (kind, self.file));
        } else if scope.len() == self.package_bytes {
            return Err(twice());
        } else {
            // Confluent's registry checks only the top level. The name means the first type.
            self.flaw(self.file, twice);
        }
        Ok(name)
    }

    fn declarations(&mut self, scope: &str, declared: &Declarations) -> Result<Nested, String> {
        let mut nested = Nested::default();
        for message in &declared.messages {
            let id = self.message(scope, message, false)?;
            nested.written.push(id);
            nested.without_entries.extend((!self.types.message(id).is_map_entry).then_some(id));
        }
        for one in &declared.enums {
            let name =
                self.define(scope, &one.name, Kind::Enum(self.types.first_id + self.types.enums.len()))?;
            self.work.spend(WORK_PER_COPY * name.len() * one.values.len())?;
            let values = one.values.iter().map(|value| (value.name.clone(), value.number)).collect();
            self.types.enums.push(EnumType { name, values });
        }
        for extend in &declared.extends {
            self.work.search(scope, &extend.extendee)?;
            for field in &extend.fields {
                let name = self.full_name(scope, &field.name)?;
                let field = self.field(scope, field, None, &mut nested)?;
                let extendee = extend.extendee.clone();
                self.work.search(scope, &extendee)?;
                self.types.extensions.push(Extension { name, file: self.file, extendee, field });
            }
        }
        Ok(nested)
    }

    fn message(&mut self, scope: &str, message: &Message, is_group: bool) -> Result<usize, String> {
        let index = self.types.messages.len();
        let id = self.types.first_id + index;
        let name = self.define(scope, &message.name, Kind::Message(id))?;
        self.types.messages.push(MessageType::default());
        let mut nested = self.declarations(&name, &message.declared)?;
        self.work.spend(WORK_PER_COPY * name.len() * message.oneofs.len())?;

        let (mut fields, mut names, mut numbers) = (Vec::new(), HashSet::new(), HashSet::new());
        for (field, oneof) in message.all_fields() {
            let linked = self.field(&name, field, oneof, &mut nested)?;
            if !names.insert(&field.name) {
                self.flaw(self.file, || format!("{name} has two fields named {}", field.name));
            }
            if !numbers.insert(field.number) {
                self.flaw(self.file, || format!("{name} has two fields with the number {}", field.number));
            } else if is_field_number(linked.number) {
                fields.push(linked);
            }
        }
        fields.sort_unstable_by_key(|field| field.number);
        let mut required = Vec::new();
        for (at, field) in fields.iter_mut().enumerate().filter(|(_, field)| field.label == Label::Required) {
            field.required_at = Some(required.len());
            required.push(at);
        }
        self.types.messages[index] = MessageType {
            name,
            package_bytes: self.package_bytes,
            file: self.file,
            is_proto3: self.is_proto3,
            is_map_entry: !is_group && message.as_map_entry().is_some(),
            is_group,
            fields,
            required,
            oneofs: message.oneofs.iter().map(|oneof| oneof.name.clone()).collect(),
            nested,
        };
        Ok(id)
    }

    fn field(
        &mut self,
        scope: &str,
        field: &Field,
        oneof: Option<usize>,
        nested: &mut Nested,
    ) -> Result<FieldType, String> {
        self.work.spend(WORK_PER_COPY * (scope.len() + field.name.len()))?;
        let number = u32::try_from(field.number).unwrap_or(0);
        if !is_field_number(number) {
            let name = qualified(scope, &field.name);
            self.flaw(self.file, || format!("the number of {name} is not from 1 to {MAX_FIELD_NUMBER}"));
        }
        nested.implied += usize::from(matches!(field.ty, Type::Map(..) | Type::Group(_)));
        let (mut label, mut type_name) = (field.label, String::new());
        let kind = match &field.ty {
            Type::Scalar(scalar) => Kind::Scalar(*scalar),
            Type::Named(name) => {
                self.work.search(scope, name)?;
                type_name.clone_from(name);
                Kind::Undefined
            }
            Type::Map(key, value) => {
                label = Label::Repeated;
                let mut name = entry_name(&field.name);
                if self.is_defined(&qualified(scope, &name)) {
                    self.flaw(self.file, || format!("the map {} implies a second type {name}", field.name));
                    name += &format!("_{number}");
                }
                Kind::Message(self.message(scope, &Message::map_entry(name, *key, value), false)?)
            }
            Type::Group(group) => Kind::Group(self.message(scope, group, true)?),
        };
        Ok(FieldType {
            name: field.name.clone(),
            json_name: field.json_name().map(str::to_owned),
            number,
            label,
            kind,
            type_name,
            oneof: oneof.filter(|_| label != Label::Repeated),
            packed: flag(&field.options, PACKED),
            required_at: None,
        })
    }

    /// The search must have been paid for.
    fn resolve(&mut self, file: usize, scope: &str, name: &str) -> Kind {
        let kind = self.types.resolve(scope, name);
        let is_own = file == self.types.root;
        match kind {
            Kind::Undefined if is_own => drop(self.types.undefined.get_or_insert_with(|| undefined(name))),
            Kind::Message(id) | Kind::Enum(id) if id >= BUILT_IN && self.types.first_id == 0 => {
                let found = self.types.name_of(kind).and_then(|name| built_in::TYPES.names.get(name));
                if let Some(&(_, index)) = found {
                    self.types.used |= built_in::with_needs(index);
                    self.types.named |= FileSet::from(is_own) << index;
                }
            }
            _ => {}
        }
        kind
    }

    fn resolve_fields(&mut self) {
        for index in 0..self.types.messages.len() {
            let message = &mut self.types.messages[index];
            let is_map_entry = message.is_map_entry;
            let (file, scope, mut fields) =
                (message.file, message.name.clone(), std::mem::take(&mut message.fields));
            for field in fields.iter_mut().filter(|field| field.kind == Kind::Undefined) {
                // Confluent's registry does not require the value of a map to be defined.
                if is_map_entry && self.types.resolve(&scope, &field.type_name) == Kind::Undefined {
                    self.flaw(file, || undefined(&field.type_name));
                } else {
                    field.kind = self.resolve(file, &scope, &field.type_name);
                }
            }
            self.types.messages[index].fields = fields;
        }
    }

    fn resolve_extensions(&mut self) {
        let mut extensions = std::mem::take(&mut self.types.extensions);
        // The schema's own extensions hide those of its references.
        for (index, Extension { name, file, extendee, field }) in extensions.iter_mut().enumerate().rev() {
            let scope = name.rsplit_once('.').map_or("", |(scope, _)| scope);
            if field.kind == Kind::Undefined {
                field.kind = self.resolve(*file, scope, &field.type_name);
            }
            let extendee = self.resolve(*file, scope, extendee);
            let Some(extendee) = self.types.name_of(extendee).map(str::to_owned) else { continue };
            if is_field_number(field.number) && !self.types.extension_names.contains_key(name) {
                self.types.extension_names.insert(name.clone(), index);
                self.types
                    .extension_numbers
                    .entry(extendee)
                    .or_default()
                    .entry(field.number)
                    .or_insert(index);
            }
        }
        self.types.extensions = extensions;
    }
}

fn is_field_number(number: u32) -> bool {
    (1..=MAX_FIELD_NUMBER.unsigned_abs()).contains(&number)
}

pub(super) fn undefined(name: &str) -> String {
    format!(
        "the type \"{name}\" is not defined; import its file, and add a reference with the name of that import"
    )
}
