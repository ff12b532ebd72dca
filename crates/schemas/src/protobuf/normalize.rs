//! Rewrites a file so that all its spellings, as text or as a descriptor, print alike.
//!
//! Messages keep their order, because records refer to them by index. The first value of an enum stays first,
//! because it is the default.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::ast::{
    DEFAULT, Declarations, Enum, Extend, Extensions, Field, File, JSON_NAME, Label, Message, Range, Reserved,
    Setting, Syntax, Type, camel_case, entry_name, qualified,
};
use super::options::{Options, Target, plain_default};
use super::types::{Kind, Types};

/// What stays as it was written, because other registries do not normalize it, or do so in another way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keep {
    Nothing,
    Labels,
    LabelsAndOptions,
}

/// Returns the normalized file, and an error if the limit on work left some options as they were.
pub(super) fn file(file: &File, types: &Types) -> (File, Result<(), String>) {
    file_keeping(Keep::Nothing, file.clone(), types)
}

pub(super) fn file_keeping(keep: Keep, mut file: File, types: &Types) -> (File, Result<(), String>) {
    let is_proto3 = file.syntax == Syntax::Proto3;
    let mut normalizer = Normalizer { types, options: Options::new(types), is_proto3, keep };
    let scope = &file.package;
    file.syntax = if is_proto3 { Syntax::Proto3 } else { Syntax::Proto2 };
    let mut seen = HashSet::new();
    file.imports.sort_unstable();
    file.imports.retain(|(_, path)| seen.insert(path.clone()));
    normalizer.settings(Target::File, scope, &mut file.options);
    normalizer.declarations(scope, &mut file.declared);
    for service in &mut file.services {
        normalizer.settings(Target::Service, scope, &mut service.options);
        for method in &mut service.methods {
            method.sides.iter_mut().for_each(|(_, name)| *name = types.absolute_name(scope, name));
            normalizer.settings(Target::Method, scope, &mut method.options);
        }
    }
    (file, normalizer.options.work.spend(0))
}

struct Normalizer<'a> {
    types: &'a Types,
    options: Options<'a>,
    is_proto3: bool,
    keep: Keep,
}

impl Normalizer<'_> {
    fn settings(&mut self, target: Target, scope: &str, options: &mut Vec<Setting>) {
        if self.keep != Keep::LabelsAndOptions {
            self.options.normalize(target, scope, options);
        }
    }

    fn declarations(&mut self, scope: &str, declared: &mut Declarations) {
        declared.messages.iter_mut().for_each(|message| self.message(scope, message));
        declared.enums.iter_mut().for_each(|one| self.enumeration(scope, one));
        let mut extendees = BTreeMap::<String, Vec<Field>>::new();
        for extend in declared.extends.drain(..).filter(|extend| !extend.fields.is_empty()) {
            extendees
                .entry(self.types.absolute_name(scope, &extend.extendee))
                .or_default()
                .extend(extend.fields);
        }
        for (extendee, mut fields) in extendees {
            self.fields(scope, &mut fields, false);
            declared.extends.push(Extend { extendee, fields });
        }
    }

    fn message(&mut self, scope: &str, message: &mut Message) {
        let scope = &qualified(scope, &message.name);
        self.settings(Target::Message, scope, &mut message.options);
        reserved(&mut message.reserved);
        self.fields(scope, &mut message.fields, false);
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        for oneof in &mut message.oneofs {
            self.settings(Target::Oneof, scope, &mut oneof.options);
            self.fields(scope, &mut oneof.fields, true);
        }
        message.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));
        for Extensions { ranges, mut options } in std::mem::take(&mut message.extensions) {
            self.settings(Target::ExtensionRange, scope, &mut options);
            let single = |range| Extensions { ranges: vec![range], options: options.clone() };
            message.extensions.extend(ranges.into_iter().map(single));
        }
        message.extensions.sort_by_key(|extensions| extensions.ranges.first().copied());
        self.declarations(scope, &mut message.declared);
        restore_maps(scope, message);
    }

    fn fields(&mut self, scope: &str, fields: &mut [Field], is_oneof: bool) {
        fields.sort_by_key(|field| field.number);
        for field in fields {
            if field.label == Label::None
                && self.keep == Keep::Nothing
                && !self.is_proto3
                && !is_oneof
                && !matches!(field.ty, Type::Map(..))
            {
                field.label = Label::Optional;
            }
            let kind = self.ty(scope, &mut field.ty);
            if self.keep == Keep::LabelsAndOptions {
                continue;
            }
            if field.json_name().is_some_and(|name| name == camel_case(&field.name)) {
                field.options.retain(|option| !option.is(JSON_NAME));
            }
            for option in field.options.iter_mut().filter(|option| option.is(DEFAULT)) {
                if let Some(value) = plain_default(kind, &option.value) {
                    option.value = value;
                }
            }
            self.settings(Target::Field, scope, &mut field.options);
        }
    }

    /// Returns the type, if it is one that can have a default.
    fn ty(&mut self, scope: &str, ty: &mut Type) -> Kind {
        match ty {
            Type::Scalar(scalar) => return Kind::Scalar(*scalar),
            Type::Named(name) => {
                *name = self.types.absolute_name(scope, name);
                return self.types.resolve(scope, name);
            }
            Type::Map(_, value) => drop(self.ty(scope, value)),
            Type::Group(group) => self.message(scope, group),
        }
        Kind::Undefined
    }

    fn enumeration(&mut self, scope: &str, one: &mut Enum) {
        self.settings(Target::Enum, scope, &mut one.options);
        reserved(&mut one.reserved);
        if let [_, rest @ ..] = &mut one.values[..] {
            rest.sort_by_key(|value| value.number);
        }
        for value in &mut one.values {
            self.settings(Target::EnumValue, scope, &mut value.options);
        }
    }
}

/// Turns each list of map entries into a `map` field, if that implies the very same entry.
fn restore_maps(scope: &str, message: &mut Message) {
    let is_bare = |entry: &&Message| {
        let Declarations { messages, enums, extends } = &entry.declared;
        let others =
            messages.len() + enums.len() + extends.len() + entry.reserved.len() + entry.extensions.len();
        others == 0 && entry.options.len() == 1 && entry.fields.iter().all(|field| field.options.is_empty())
    };
    let entries = message.declared.messages.iter().filter(is_bare);
    let mut entries: HashMap<_, _> = entries.filter_map(|it| Some((&it.name, it.as_map_entry()?))).collect();
    let mut restored = HashSet::new();
    for field in message.fields.iter_mut().filter(|field| field.label == Label::Repeated) {
        let name = entry_name(&field.name);
        if matches!(&field.ty, Type::Named(ty) if ty.strip_prefix('.') == Some(&qualified(scope, &name)))
            && let Some((key, value)) = entries.remove(&name)
        {
            (field.label, field.ty) = (Label::None, Type::Map(key, Box::new(value.clone())));
            restored.insert(name);
        }
    }
    message.declared.messages.retain(|nested| !restored.contains(&nested.name));
}

/// Leaves one statement for each name, and for each run of numbers.
fn reserved(statements: &mut Vec<Reserved>) {
    let (mut ranges, mut names) = (Vec::<Range>::new(), Vec::new());
    for statement in statements.drain(..) {
        match statement {
            Reserved::Numbers(list) => ranges.extend(list),
            Reserved::Names(list) => names.extend(list),
        }
    }
    ranges.sort_unstable();
    ranges.dedup_by(|next, kept| {
        let touches = next.0 <= kept.1.saturating_add(1);
        if touches {
            kept.1 = kept.1.max(next.1);
        }
        touches
    });
    names.sort_unstable();
    names.dedup();
    statements.extend(ranges.into_iter().map(|range| Reserved::Numbers(vec![range])));
    statements.extend(names.into_iter().map(|name| Reserved::Names(vec![name])));
}
