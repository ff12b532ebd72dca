//! Parses the message schemas: the fields of each version, with the names that Kafka's JSON uses.
//!
//! `ottla-harness` includes this file for the code generator, so it may use only the standard library.

use std::iter::Peekable;

/// The versions `min..=max`; `max` is `i16::MAX` for an open range, and empty ranges have `min > max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Versions {
    /// Lowest.
    pub min: i16,
    /// Highest.
    pub max: i16,
}

impl Versions {
    /// Every version.
    pub const ALL: Versions = Versions { min: 0, max: i16::MAX };
    /// No version.
    pub const NONE: Versions = Versions { min: i16::MAX, max: -1 };

    /// Whether `version` is one of them.
    pub fn has(self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// Parses `A-B`, `A+`, `A` or `none`.
    pub fn parse(text: &str) -> Option<Versions> {
        let (min, max) = match text.strip_suffix('+') {
            _ if text == "none" => return Some(Versions::NONE),
            Some(min) => return Some(Versions { min: min.parse().ok()?, max: i16::MAX }),
            None => text.split_once('-').unwrap_or((text, text)),
        };
        Some(Versions { min: min.parse().ok()?, max: max.parse().ok()? })
    }
}

/// A field of a message or struct.
#[derive(Debug)]
#[non_exhaustive]
pub struct FieldSchema {
    /// The JSON name: the schema name with a lower-case first letter.
    pub json: String,
    /// The element's type where [`FieldSchema::array`] is set: a primitive or a struct's name.
    pub kind: &'static str,
    /// Whether it is an array.
    pub array: bool,
    /// Versions that have the field.
    pub versions: Versions,
    /// Versions in which it may be null.
    pub nullable: Versions,
    /// The tag, and the versions in which the field is tagged.
    pub tag: Option<(u32, Versions)>,
    /// The schema's default, if it gives one.
    pub default: Option<&'static str>,
    /// The name in the schema.
    pub name: &'static str,
    /// The words for the code generator, such as `ignorable` and `key`.
    pub flags: Vec<&'static str>,
}

impl FieldSchema {
    /// The tag in this version, if the field is tagged in it.
    pub fn tag_in(&self, version: i16) -> Option<u32> {
        self.tag.filter(|(_, versions)| versions.has(version)).map(|(tag, _)| tag)
    }
}

/// A message of the schema.
#[derive(Debug)]
#[non_exhaustive]
pub struct MessageSchema {
    /// `request`, `response`, `metadata`, `coordinator-key`, `coordinator-value` or `data`.
    pub kind: &'static str,
    /// The name of Kafka's generated class.
    pub name: &'static str,
    /// The API key, or the record's type or id.
    pub key: Option<i16>,
    /// Versions that exist.
    pub versions: Versions,
    /// Versions with compact lengths and tagged fields.
    pub flexible: Versions,
    /// Its fields, in order.
    pub fields: Vec<FieldSchema>,
    /// The kinds of listeners that accept it, if it is a request.
    pub listeners: Vec<&'static str>,
    /// Whether its highest version is unstable.
    pub unstable: bool,
    pub(crate) structs: Structs,
}

type Structs = Vec<(&'static str, Vec<FieldSchema>)>;

impl MessageSchema {
    /// The fields of one of its structs.
    pub fn fields_of(&self, name: &str) -> Option<&[FieldSchema]> {
        self.structs.iter().find(|(n, _)| *n == name).map(|(_, fields)| fields.as_slice())
    }
}

/// Parses one of the schema texts of this module.
///
/// # Panics
/// If `text` is not a valid schema. The message quotes the line.
pub fn parse(text: &'static str) -> Vec<MessageSchema> {
    let mut lines =
        text.lines().filter(|line| !line.trim().is_empty() && !line.trim().starts_with('#')).peekable();
    let mut messages = Vec::new();
    while let Some(line) = lines.next() {
        let mut message = parse_head(line).unwrap_or_else(|| invalid(line));
        message.fields = parse_fields(&mut lines, 4, &mut message.structs);
        messages.push(message);
    }
    messages
}

fn invalid(line: &str) -> ! {
    panic!("SCHEMA-2 this line or its indentation is invalid; see schema/README.md:\n{line}")
}

fn parse_head(line: &'static str) -> Option<MessageSchema> {
    let mut words = line.split(' ').peekable();
    let mut message = MessageSchema {
        kind: words.next().filter(|kind| !kind.is_empty())?,
        name: words.next()?,
        key: words.next_if(|word| word.parse::<i16>().is_ok()).and_then(|word| word.parse().ok()),
        versions: Versions::NONE,
        flexible: Versions::NONE,
        fields: Vec::new(),
        listeners: Vec::new(),
        unstable: false,
        structs: Vec::new(),
    };
    while let Some(word) = words.next() {
        match word {
            "versions" => message.versions = Versions::parse(words.next()?)?,
            "flexible" => message.flexible = Versions::parse(words.next()?)?,
            "listeners" => message.listeners = words.next()?.split(',').collect(),
            "unstable" => message.unstable = true,
            _ => return None,
        }
    }
    Some(message)
}

fn parse_fields(
    lines: &mut Peekable<impl Iterator<Item = &'static str>>,
    indent: usize,
    structs: &mut Structs,
) -> Vec<FieldSchema> {
    let mut fields = Vec::new();
    while let Some(line) = lines.next_if(|line| line.len() - line.trim_start().len() == indent) {
        let inner = parse_fields(lines, indent + 4, structs);
        if let Some(name) = line.trim().strip_prefix("struct ") {
            structs.push((name, inner));
            continue;
        }
        let field = parse_field(line.trim()).unwrap_or_else(|| invalid(line));
        match field.kind.starts_with(char::is_uppercase) {
            _ if inner.is_empty() => {}
            true => structs.push((field.kind, inner)),
            false => invalid(line),
        }
        fields.push(field);
    }
    fields
}

fn parse_field(text: &'static str) -> Option<FieldSchema> {
    let (name, rest) = text.split_once(": ")?;
    let mut words = rest.split(' ');
    let word = words.next()?;
    let (kind, nullable) = match word.split_once('?') {
        None => (word, Versions::NONE),
        Some((kind, "")) => (kind, Versions::ALL),
        Some((kind, versions)) => (kind, Versions::parse(versions)?),
    };
    let (kind, array) = kind.strip_prefix("[]").map_or((kind, false), |element| (element, true));
    let mut field = FieldSchema {
        json: name.get(..1)?.to_ascii_lowercase() + &name[1..],
        kind,
        array,
        versions: Versions::ALL,
        nullable,
        tag: None,
        default: None,
        name,
        flags: Vec::new(),
    };
    for word in words {
        if let Some(tag) = word.strip_prefix("tag=") {
            let (tag, versions) = tag.split_once('@').unwrap_or((tag, "0+"));
            field.tag = Some((tag.parse().ok()?, Versions::parse(versions)?));
        } else if let Some(default) = word.strip_prefix("default=") {
            field.default = Some(default);
        } else if matches!(word, "ignorable" | "key" | "inflexible") {
            field.flags.push(word);
        } else {
            field.versions = Versions::parse(word)?;
        }
    }
    Some(field)
}
