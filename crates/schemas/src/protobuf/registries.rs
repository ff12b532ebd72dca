//! Decides whether another registry may have stored a schema as a given text.
//!
//! Confluent's registry and Karapace store what their printers make of a schema, and those lose parts of it. After a
//! takeover, clients still send the original and expect the stored ID. So the request is rewritten as each registry
//! would rewrite it, and the results are compared with the stored schema. Only the request loses parts: a stored
//! schema that has such a part did not come from that registry.
//!
//! The caller may not know which registry wrote a record. A text is called foreign if it is not Ottla's canonical text. Any
//! other may be Ottla's own, so it must not hide a new tag for encryption, another order or a corrected escape.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::mem::take;
use std::sync::{LazyLock, OnceLock};

use super::ast::{
    DEFAULT, Declarations, Elements, Field, File, ImportKind, JSON_NAME, Label, MAP_ENTRY, MAX_FIELD_NUMBER,
    Message, Oneof, PACKED, Reserved, Setting, Syntax, Type, Value, qualified,
};
use super::normalize::{self, Keep};
use super::options::Target;
use super::rewrite::{self, Entries, Part, each_leaf, into_items, walk};
use super::scan::{Dialect, float, integer, unescape};
use super::types::{NameWork, Types};
use super::{Schema, as_descriptor, descriptor, parse, print};

/// Clients do not know the keys, so they cannot make two digests collide.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// A request is compared with every version of its subject, so its digests are computed once.
#[derive(Default)]
pub(super) struct Digests {
    names: OnceLock<u64>,
    /// Those of the texts that registries may store, by [`Case::normalizes`] and [`Case::is_foreign`].
    rewritten: [[OnceLock<Vec<u64>>; 2]; 2],
}

/// The registries that print differently. A later one keeps more of a schema's structure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Registry {
    Karapace,
    Confluent5_5,
    Confluent6_2,
    Confluent7_0,
    Confluent7_2,
    /// From 7.4 to 8.3.
    Confluent,
}

#[derive(Clone, Copy)]
struct Case {
    /// Whether the request is a descriptor.
    is_descriptor: bool,
    normalizes: bool,
    /// Whether the stored text is foreign.
    is_foreign: bool,
}

pub(super) fn may_store(sent: &Schema, stored: &Schema, normalizes: bool) -> bool {
    let names = |schema: &Schema| *schema.digests.names.get_or_init(|| names_digest(&schema.file.declared));
    if sent.file.package != stored.file.package || names(sent) != names(stored) {
        return false;
    }
    let is_foreign = *stored.source != stored.canonical();
    let case = Case { is_descriptor: sent.is_descriptor(), normalizes, is_foreign };
    let rewritten = &sent.digests.rewritten[usize::from(normalizes)][usize::from(is_foreign)];
    let rewritten = rewritten.get_or_init(|| rewritten_digests(sent, case));
    rewritten.contains(&digest((*stored.file).clone(), &stored.types, case))
}

/// A digest of the names of fields and enum values, which no registry changes. It tells most versions apart.
fn names_digest(declared: &Declarations) -> u64 {
    fn of_message(message: &Message) -> u64 {
        let of_field = |(field, _): (&Field, _)| match (&field.ty, field.name.as_str()) {
            (Type::Group(group), name) => HASHER.hash_one(name).wrapping_add(of_message(group)),
            // The entry of a map may be written or implied.
            (_, "key" | "value") => 0,
            (_, name) => HASHER.hash_one(name),
        };
        message.all_fields().map(of_field).fold(names_digest(&message.declared), u64::wrapping_add)
    }
    let values = declared.enums.iter().flat_map(|one| &one.values).map(|value| HASHER.hash_one(&value.name));
    values.chain(declared.messages.iter().map(of_message)).fold(0, u64::wrapping_add)
}

fn rewritten_digests(sent: &Schema, case: Case) -> Vec<u64> {
    use Registry::{Confluent, Confluent5_5, Confluent6_2, Confluent7_0, Confluent7_2, Karapace};
    let read = match as_descriptor(&sent.source) {
        Some(bytes) => bytes.and_then(|bytes| descriptor::read_without_groups(&bytes, &sent.types)),
        None => parse::file_in(Dialect::Registry, &sent.source, &mut { Elements::MAX }),
    };
    let Ok(mut read) = read else { return Vec::new() };
    let mut is_tagged = false;
    walk(&mut read, &mut |_, part| {
        is_tagged |= matches!(part, Part::Options(_, options) if options.iter().any(has_tags));
    });
    let registries: &[Registry] = match case.is_descriptor {
        _ if is_tagged && !case.is_foreign => &[Confluent],
        true => &[Confluent, Confluent7_2, Confluent7_0, Confluent6_2, Confluent5_5, Karapace],
        false => &[Confluent, Confluent7_2, Confluent7_0, Karapace],
    };
    let mut digests = Vec::new();
    for &registry in registries {
        let mut file = read.clone();
        match case.is_descriptor {
            true => registry.rewrite_descriptor(&mut file),
            false => registry.rewrite_text(&mut file, case.is_foreign),
        }
        if case.normalizes && registry != Karapace {
            let mut rounded = file.clone();
            if round_numbers(&mut rounded) {
                digests.push(digest(rounded, &sent.types, case));
            }
        }
        digests.push(digest(file, &sent.types, case));
    }
    digests
}

impl Registry {
    fn rewrite_text(self, file: &mut File, is_foreign: bool) {
        let is_karapace = self == Registry::Karapace;
        file.imports.retain(|(kind, _)| *kind != ImportKind::Weak || is_karapace);
        walk(file, &mut |_, part| match part {
            Part::Declarations(declared) => {
                for extend in &mut declared.extends {
                    extend.fields.retain(|field| !matches!(field.ty, Type::Group(_)));
                }
            }
            Part::Enum(one) if self < Registry::Confluent7_2 => one.reserved.clear(),
            Part::Field(field) => {
                for name in [DEFAULT, JSON_NAME] {
                    let in_parentheses = format!("({name})");
                    let is_it = |option: &mut Setting| option.is(name) || option.is(&in_parentheses);
                    let value = field.options.extract_if(.., is_it).last().map(|option| option.value);
                    let value = value.filter(|value| !is_karapace || *value != Value::Text(Vec::new()));
                    field.options.extend(value.map(|value| Setting::new(name, value)));
                }
            }
            Part::Options(target, options) if is_karapace && is_foreign => lose_escapes(target, options),
            _ => {}
        });
        if self < Registry::Confluent {
            let mut hoisted = Vec::new();
            walk(file, &mut |_, part| {
                if let Part::Message(message) = part {
                    hoisted.append(&mut message.declared.extends);
                }
            });
            file.declared.extends.extend(hoisted);
        }
    }

    fn rewrite_descriptor(self, file: &mut File) {
        let (is_karapace, is_proto3) = (self == Registry::Karapace, file.syntax == Syntax::Proto3);
        file.imports.retain(|(kind, _)| *kind != ImportKind::Weak || is_karapace);
        for (kind, _) in file.imports.iter_mut().filter(|(kind, _)| *kind == ImportKind::Weak) {
            *kind = ImportKind::Plain;
        }
        if self < Registry::Confluent7_2 {
            file.services.clear();
        }
        walk(file, &mut |_, part| match part {
            Part::Declarations(declared) if self < Registry::Confluent => declared.extends.clear(),
            Part::Message(message) if self < Registry::Confluent => {
                message.extensions.clear();
                if is_proto3 && !is_karapace && self < Registry::Confluent7_0 {
                    show_oneofs_of_optional_fields(message);
                }
            }
            Part::Enum(one) if self < Registry::Confluent7_2 => one.reserved.clear(),
            Part::Field(field) if is_proto3 => field.options.retain(|option| !option.is(DEFAULT)),
            Part::Field(field) if is_karapace && field.label == Label::Optional => field.label = Label::None,
            Part::Options(target, options) => options.retain(|it| has_tags(it) || self.keeps(target, it)),
            _ => {}
        });
    }

    /// Whether an option of a descriptor is in the stored text.
    fn keeps(self, target: Target, option: &Setting) -> bool {
        let name = option.name[0].as_str();
        if name.starts_with('(') {
            let is_meta =
                name.trim_start_matches(['(', '.']).starts_with("confluent.") && name.ends_with("_meta)");
            return is_meta && self >= Registry::Confluent6_2 && option.value != Value::Message(Vec::new());
        }
        match (self, target) {
            (Registry::Karapace, Target::File) => true,
            (Registry::Karapace, Target::EnumValue) => {
                name == "deprecated" && option.value.as_bool() == Some(true)
            }
            (Registry::Karapace, _) | (_, Target::Oneof) => false,
            _ => match name {
                "java_package" | "java_outer_classname" | "java_multiple_files" | "allow_alias" => true,
                DEFAULT | JSON_NAME | MAP_ENTRY | PACKED => true,
                "deprecated" => self >= Registry::Confluent7_0,
                "lazy" | "unverified_lazy" | "weak" => false,
                _ => self >= Registry::Confluent7_2,
            },
        }
    }
}

/// Whether an option such as `confluent.field_meta` has tags or rules, by which clients encrypt or check a field.
fn has_tags(option: &Setting) -> bool {
    let is_tag = |key: &String| key == "tags" || key == "rules";
    let has_entry =
        matches!(&option.value, Value::Message(entries) if entries.iter().any(|(key, _)| is_tag(key)));
    option.name[0].ends_with("_meta)") && (has_entry || option.name.iter().any(is_tag))
}

fn show_oneofs_of_optional_fields(message: &mut Message) {
    for field in message.fields.extract_if(.., |field| field.label == Label::Optional) {
        let name = format!("_{}", field.name);
        message.oneofs.push(Oneof {
            name,
            options: Vec::new(),
            fields: vec![Field { label: Label::None, ..field }],
        });
    }
}

/// Karapace prints strings without escapes, except the simple options of a file or message. The stored text is
/// therefore unescaped a second time when it is read.
fn lose_escapes(target: Target, options: &mut [Setting]) {
    for option in options {
        let is_simple = option.name.len() == 1 && matches!(option.value, Value::Text(_));
        if !(is_simple && matches!(target, Target::File | Target::Message)) {
            each_leaf(&mut option.value, &mut |leaf| {
                if let Value::Text(text) = leaf {
                    *text = unescape(text, Dialect::Protoc).0;
                }
            });
        }
    }
}

/// Spells the numbers of options as Confluent's registry normalizes them. Returns whether that changed any.
fn round_numbers(file: &mut File) -> bool {
    let mut has_changed = false;
    let mut round = |leaf: &mut Value| {
        if let Value::Word(word) = leaf
            && let Some(number) = rounded(word).filter(|number| number != word)
        {
            *word = number;
            has_changed = true;
        }
    };
    walk(file, &mut |_, part| {
        if let Part::Options(_, options) = part {
            options.iter_mut().for_each(|option| each_leaf(&mut option.value, &mut round));
        }
    });
    has_changed
}

/// A number in decimal, with at most three places and no exponent.
fn rounded(word: &str) -> Option<String> {
    if let Some(number) = integer(word) {
        return Some(number.to_string());
    }
    let number = float::<f64>(word).filter(|number| number.is_finite())?;
    // The registry keeps such a number in 32 bits if that loses none of its digits.
    let narrow = float::<f32>(word).filter(|narrow| narrow.to_string() == number.to_string());
    let number = narrow.map_or(number, f64::from);
    let shortest = number.to_string();
    Some(match shortest.split_once('.') {
        Some((_, places)) if places.len() > 3 => {
            format!("{number:.3}").trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        _ => shortest,
    })
}

/// A digest of a rewritten or stored file, without the spellings in which the registries differ.
fn digest(mut file: File, types: &Types, case: Case) -> u64 {
    rewrite::clean_imports(&mut file);
    // Otherwise, another order makes a new version.
    if case.is_descriptor || case.normalizes || case.is_foreign {
        // Registries rewrite the options of a text without regard to their types.
        let keep = if case.is_descriptor { Keep::Labels } else { Keep::LabelsAndOptions };
        file = normalize::file_keeping(keep, file, types).0;
    }
    if case.normalizes {
        restore_all_maps(&mut file);
    }
    let mut work = NameWork::new();
    walk(&mut file, &mut |scope, part| match part {
        Part::Message(message) => {
            clamp_reserved(&mut message.reserved);
            let ranges = message.extensions.iter_mut().flat_map(|extensions| &mut extensions.ranges);
            ranges.for_each(|(_, last)| *last = MAX_FIELD_NUMBER.min(*last));
        }
        Part::Enum(one) => {
            clamp_reserved(&mut one.reserved);
            if case.normalizes {
                rewrite::sort_values(one);
            }
        }
        Part::Options(_, options) => {
            let mut entries = rewrite::to_entries(take(options));
            entries.iter_mut().for_each(|(_, value)| each_leaf(value, &mut |leaf| quote(leaf, case)));
            if case.normalizes {
                entries = merge_extensions(entries, scope, types, &mut work);
            }
            *options = rewrite::to_options(join_keys(rewrite::sorted(entries)));
        }
        _ => {}
    });
    HASHER.hash_one(print::file(&file))
}

/// Confluent's registry prints every end from the largest field number upward as `max`.
fn clamp_reserved(statements: &mut [Reserved]) {
    for statement in statements {
        if let Reserved::Numbers(ranges) = statement {
            ranges.iter_mut().for_each(|(_, last)| *last = MAX_FIELD_NUMBER.min(*last));
        }
    }
}

/// Registries add and remove quotes. Karapace also indents the lines of a string.
fn quote(leaf: &mut Value, case: Case) {
    match leaf {
        Value::Word(word) => *leaf = Value::Text(take(word).into_bytes()),
        Value::Text(text) if case.is_foreign => text.dedup_by(|next, kept| *kept == b'\n' && *next == b' '),
        _ => {}
    }
}

/// Spells `a: { b: 1 }` and `[a.b]: 1` as `a.b: 1`. Registries drop the parentheses of an extension inside an
/// option, and its name then reads like a path.
fn join_keys(entries: Entries) -> Entries {
    let in_item =
        |item| if let Value::Message(inner) = item { Value::Message(join_keys(inner)) } else { item };
    let join = |(key, value): (String, Value)| {
        let key = key.trim_matches(['[', ']']).to_owned();
        let inner = match value {
            Value::Message(inner) => inner,
            Value::List(items) => return (key, Value::List(items.into_iter().map(in_item).collect())),
            leaf => return (key, leaf),
        };
        match <[_; 1]>::try_from(join_keys(inner)) {
            Ok([(rest, value)]) => (qualified(&key, &rest), value),
            Err(inner) => (key, Value::Message(inner)),
        }
    };
    let mut entries: Entries = entries.into_iter().map(join).collect();
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    entries
}

/// Gives each declared extension its full name, and merges its values as Confluent's registry does unless it is
/// repeated: the last simple value counts, and the entries of messages are joined without duplicates.
fn merge_extensions(entries: Entries, scope: &str, types: &Types, work: &mut NameWork) -> Entries {
    let (mut out, mut singles) = (Vec::new(), HashMap::new());
    for (key, value) in entries {
        let name = key.strip_prefix('(').and_then(|name| name.strip_suffix(')'));
        let name = name.filter(|name| work.search(scope, name).is_ok());
        let Some(extension) = name.and_then(|name| types.resolve_extension(scope, name)) else {
            out.push((key, value));
            continue;
        };
        let key = format!("({})", extension.name);
        match (singles.get_mut(&key), value) {
            (_, value) if extension.field.label == Label::Repeated => out.push((key, value)),
            (Some(Value::Message(merged)), Value::Message(more)) => merged.extend(more),
            (_, value) => drop(singles.insert(key, value)),
        }
    }
    for (key, mut value) in singles {
        if let Value::Message(merged) = &mut value {
            *merged =
                rewrite::sorted(take(merged)).into_iter().map(|(key, list)| (key, distinct(list))).collect();
        }
        out.push((key, value));
    }
    out
}

fn distinct(list: Value) -> Value {
    let mut seen = BTreeSet::new();
    Value::List(into_items(list).into_iter().filter(|item| seen.insert(item.clone())).collect())
}

/// Confluent's registry normalizes a field to a `map` whatever the name and place of its entry, and removes all entries.
fn restore_all_maps(file: &mut File) {
    let mut maps = HashMap::new();
    walk(file, &mut |scope, part| {
        let Part::Declarations(declared) = part else { return };
        declared.messages.retain(|message| {
            let Some((key, value)) = message.as_map_entry() else { return true };
            maps.insert(
                format!(".{}", qualified(scope, &message.name)),
                Type::Map(key, Box::new(value.clone())),
            );
            false
        });
    });
    walk(file, &mut |_, part| {
        if let Part::Field(field) = part
            && let Type::Named(name) = &field.ty
            && let Some(map) = maps.get(name)
        {
            (field.label, field.ty) = (Label::None, map.clone());
        }
    });
}
