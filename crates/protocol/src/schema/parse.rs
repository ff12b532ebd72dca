//! Parses the message schemas: the fields of each version, with the names that Kafka's JSON uses.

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
    const ALL: Versions = Versions { min: 0, max: i16::MAX };
    const NONE: Versions = Versions { min: i16::MAX, max: -1 };

    /// Whether `version` is one of them.
    pub fn has(self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    fn parse(text: &str) -> Versions {
        let number = |text: &str| text.parse().expect("a version of the schema is a number");
        match (text.strip_suffix('+'), text.split_once('-')) {
            _ if text == "none" => Versions::NONE,
            (Some(min), _) => Versions { min: number(min), max: i16::MAX },
            (_, Some((min, max))) => Versions { min: number(min), max: number(max) },
            _ => Versions { min: number(text), max: number(text) },
        }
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
    structs: Vec<(&'static str, Vec<FieldSchema>)>,
}

impl MessageSchema {
    /// The fields of one of its structs.
    pub fn fields_of(&self, name: &str) -> Option<&[FieldSchema]> {
        self.structs.iter().find(|(n, _)| *n == name).map(|(_, fields)| fields.as_slice())
    }
}

/// Parses one of the schema texts of this module.
///
/// # Panics
/// If `text` is not a valid schema.
pub fn parse(text: &'static str) -> Vec<MessageSchema> {
    let mut lines = Lines {
        lines: text
            .lines()
            .filter(|line| !line.trim().is_empty() && !line.starts_with('#'))
            .map(|line| (line.len() - line.trim_start().len(), line.trim()))
            .collect(),
        at: 0,
    };
    let mut messages = Vec::new();
    while let Some(head) = lines.next_at(0) {
        let mut words = head.split(' ').peekable();
        let kind = words.next().expect("a message has a kind");
        let name = words.next().expect("a message has a name");
        let key = words.next_if(|word| word.parse::<i16>().is_ok()).and_then(|word| word.parse().ok());
        let (mut versions, mut flexible) = (Versions::NONE, Versions::NONE);
        while let Some(word) = words.next() {
            match word {
                "versions" => versions = Versions::parse(words.next().expect("versions follow")),
                "flexible" => flexible = Versions::parse(words.next().expect("versions follow")),
                _ => {}
            }
        }
        let mut structs = Vec::new();
        let fields = parse_fields(&mut lines, 4, &mut structs);
        messages.push(MessageSchema { kind, name, key, versions, flexible, fields, structs });
    }
    messages
}

struct Lines {
    lines: Vec<(usize, &'static str)>,
    at: usize,
}

impl Lines {
    fn next_at(&mut self, indent: usize) -> Option<&'static str> {
        let (_, text) = self.lines.get(self.at).filter(|(i, _)| *i == indent)?;
        self.at += 1;
        Some(text)
    }
}

fn parse_fields(
    lines: &mut Lines,
    indent: usize,
    structs: &mut Vec<(&'static str, Vec<FieldSchema>)>,
) -> Vec<FieldSchema> {
    let mut fields = Vec::new();
    while let Some(text) = lines.next_at(indent) {
        if let Some(name) = text.strip_prefix("struct ") {
            let inner = parse_fields(lines, indent + 4, structs);
            structs.push((name, inner));
            continue;
        }
        let field = parse_field(text);
        let inner = parse_fields(lines, indent + 4, structs);
        if !inner.is_empty() {
            structs.push((field.kind, inner));
        }
        fields.push(field);
    }
    fields
}

fn parse_field(text: &'static str) -> FieldSchema {
    let (name, rest) = text.split_once(": ").expect("a field has a type");
    let mut words = rest.split(' ');
    let word = words.next().expect("a field has a type");
    let (kind, nullable) = match word.split_once('?') {
        None => (word, Versions::NONE),
        Some((kind, "")) => (kind, Versions::ALL),
        Some((kind, versions)) => (kind, Versions::parse(versions)),
    };
    let (kind, array) = kind.strip_prefix("[]").map_or((kind, false), |element| (element, true));
    let mut field = FieldSchema {
        json: name[..1].to_ascii_lowercase() + &name[1..],
        kind,
        array,
        versions: Versions::ALL,
        nullable,
        tag: None,
        default: None,
    };
    for word in words {
        if let Some(tag) = word.strip_prefix("tag=") {
            let (tag, versions) = tag.split_once('@').unwrap_or((tag, "0+"));
            field.tag = Some((tag.parse().expect("a tag is a number"), Versions::parse(versions)));
        } else if let Some(default) = word.strip_prefix("default=") {
            field.default = Some(default);
        } else if !matches!(word, "ignorable" | "key" | "inflexible" | "view") && !word.starts_with("named=")
        {
            field.versions = Versions::parse(word);
        }
    }
    field
}
