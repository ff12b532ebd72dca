//! A `.proto` file as it was written, without its comments.

use prost_types::field_descriptor_proto::Type as Scalar;

/// The nesting of messages, and of an option's values. Every recursion over a file is bounded by it.
pub(super) const MAX_NESTING: usize = 32;
pub(super) const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;
pub(super) const DEFAULT: &str = "default";
pub(super) const JSON_NAME: &str = "json_name";
pub(super) const MAP_ENTRY: &str = "map_entry";
pub(super) const PACKED: &str = "packed";

pub(super) const SCALARS: [(&str, Scalar); 15] = [
    ("string", Scalar::String),
    ("int32", Scalar::Int32),
    ("int64", Scalar::Int64),
    ("uint32", Scalar::Uint32),
    ("uint64", Scalar::Uint64),
    ("sint32", Scalar::Sint32),
    ("sint64", Scalar::Sint64),
    ("fixed32", Scalar::Fixed32),
    ("fixed64", Scalar::Fixed64),
    ("sfixed32", Scalar::Sfixed32),
    ("sfixed64", Scalar::Sfixed64),
    ("bool", Scalar::Bool),
    ("bytes", Scalar::Bytes),
    ("float", Scalar::Float),
    ("double", Scalar::Double),
];

#[derive(Clone, Default)]
pub(super) struct File {
    pub(super) syntax: Syntax,
    pub(super) package: String,
    pub(super) imports: Vec<(ImportKind, String)>,
    pub(super) options: Vec<Setting>,
    pub(super) declared: Declarations,
    pub(super) services: Vec<Service>,
    /// The first thing in its text that Confluent's registry accepts, and `protoc` does not.
    pub(super) flaw: Option<&'static str>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Syntax {
    /// Means proto2.
    #[default]
    Unstated,
    Proto2,
    Proto3,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Plain,
    Public,
    Weak,
}

/// What both a file and a message can contain.
#[derive(Clone, Default)]
pub(super) struct Declarations {
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    pub(super) extends: Vec<Extend>,
}

#[derive(Clone, Default)]
pub(super) struct Message {
    pub(super) name: String,
    pub(super) options: Vec<Setting>,
    pub(super) reserved: Vec<Reserved>,
    /// The fields outside oneofs.
    pub(super) fields: Vec<Field>,
    pub(super) oneofs: Vec<Oneof>,
    pub(super) extensions: Vec<Extensions>,
    pub(super) declared: Declarations,
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) label: Label,
    pub(super) ty: Type,
    pub(super) name: String,
    pub(super) number: i32,
    /// Includes `default` and `json_name`, each at most once.
    pub(super) options: Vec<Setting>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Label {
    None,
    Optional,
    Required,
    Repeated,
}

#[derive(Clone)]
pub(super) enum Type {
    Scalar(Scalar),
    Named(String),
    /// The value is not a group.
    Map(Scalar, Box<Type>),
    Group(Box<Message>),
}

#[derive(Clone, Default)]
pub(super) struct Oneof {
    pub(super) name: String,
    pub(super) options: Vec<Setting>,
    pub(super) fields: Vec<Field>,
}

/// The first and the last number.
pub(super) type Range = (i32, i32);

/// One `reserved` statement.
#[derive(Clone)]
pub(super) enum Reserved {
    Numbers(Vec<Range>),
    Names(Vec<String>),
}

/// One `extensions` statement.
#[derive(Clone)]
pub(super) struct Extensions {
    pub(super) ranges: Vec<Range>,
    pub(super) options: Vec<Setting>,
}

#[derive(Clone, Default)]
pub(super) struct Enum {
    pub(super) name: String,
    pub(super) options: Vec<Setting>,
    pub(super) reserved: Vec<Reserved>,
    pub(super) values: Vec<EnumValue>,
}

#[derive(Clone, Default)]
pub(super) struct EnumValue {
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) options: Vec<Setting>,
}

#[derive(Clone)]
pub(super) struct Extend {
    pub(super) extendee: String,
    pub(super) fields: Vec<Field>,
}

#[derive(Clone, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) options: Vec<Setting>,
    pub(super) methods: Vec<Method>,
}

#[derive(Clone, Default)]
pub(super) struct Method {
    pub(super) name: String,
    /// The request and the response: whether it is a stream, and its type.
    pub(super) sides: [(bool, String); 2],
    pub(super) options: Vec<Setting>,
}

/// An option with its value.
#[derive(Clone)]
pub(super) struct Setting {
    /// The parts between the dots. The name of an extension keeps its parentheses.
    pub(super) name: Vec<String>,
    pub(super) value: Value,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    /// An identifier, a number with its sign, or any other word without quotes.
    Word(String),
    Text(Vec<u8>),
    /// It contains no list directly.
    List(Vec<Value>),
    /// The key of an extension keeps its square brackets.
    Message(Vec<(String, Value)>),
}

impl Syntax {
    pub(super) fn named(name: &[u8]) -> Result<Syntax, String> {
        match name {
            b"proto2" => Ok(Syntax::Proto2),
            b"proto3" => Ok(Syntax::Proto3),
            _ => Err("the syntax is neither proto2 nor proto3".to_owned()),
        }
    }

    pub(super) fn name(self) -> Option<&'static str> {
        match self {
            Syntax::Unstated => None,
            Syntax::Proto2 => Some("proto2"),
            Syntax::Proto3 => Some("proto3"),
        }
    }
}

impl Message {
    /// Every field, with the index of its oneof.
    pub(super) fn all_fields(&self) -> impl Iterator<Item = (&Field, Option<usize>)> {
        let oneofs = self.oneofs.iter().enumerate();
        let members = oneofs.flat_map(|(at, oneof)| oneof.fields.iter().map(move |field| (field, Some(at))));
        self.fields.iter().map(|field| (field, None)).chain(members)
    }

    /// The types of the key and the value, if this is a well-formed map entry that is written as a message.
    pub(super) fn as_map_entry(&self) -> Option<(Scalar, &Type)> {
        let field = |number, name| {
            let found = self.fields.iter().find(|field| field.number == number && field.name == name)?;
            matches!(found.label, Label::None | Label::Optional).then_some(&found.ty)
        };
        if flag(&self.options, MAP_ENTRY) != Some(true) || self.fields.len() != 2 || !self.oneofs.is_empty() {
            return None;
        }
        match (field(1, "key")?, field(2, "value")?) {
            (Type::Scalar(key), value @ (Type::Scalar(_) | Type::Named(_))) if is_map_key(*key) => {
                Some((*key, value))
            }
            _ => None,
        }
    }

    /// The message that a map field implies.
    pub(super) fn map_entry(name: String, key: Scalar, value: &Type) -> Message {
        let field = |name: &str, number, ty| Field {
            label: Label::None,
            ty,
            name: name.to_owned(),
            number,
            options: Vec::new(),
        };
        Message {
            name,
            options: vec![Setting::flag(MAP_ENTRY, true)],
            fields: vec![field("key", 1, Type::Scalar(key)), field("value", 2, value.clone())],
            ..Message::default()
        }
    }
}

impl Field {
    /// The name that the option `json_name` sets.
    pub(super) fn json_name(&self) -> Option<&str> {
        match setting(&self.options, JSON_NAME)? {
            Value::Text(text) => str::from_utf8(text).ok(),
            _ => None,
        }
    }
}

impl Setting {
    pub(super) fn new(name: &str, value: Value) -> Setting {
        Setting { name: vec![name.to_owned()], value }
    }

    pub(super) fn flag(name: &str, is_set: bool) -> Setting {
        Setting::new(name, Value::Word(is_set.to_string()))
    }

    pub(super) fn is(&self, name: &str) -> bool {
        self.name == [name]
    }
}

pub(super) fn setting<'a>(options: &'a [Setting], name: &str) -> Option<&'a Value> {
    options.iter().rfind(|option| option.is(name)).map(|option| &option.value)
}

pub(super) fn flag(options: &[Setting], name: &str) -> Option<bool> {
    setting(options, name).and_then(Value::as_bool)
}

impl Value {
    pub(super) fn as_bool(&self) -> Option<bool> {
        let Value::Word(word) = self else { return None };
        match word.as_str() {
            "true" | "True" | "t" | "1" => Some(true),
            "false" | "False" | "f" | "0" => Some(false),
            _ => None,
        }
    }
}

pub(super) fn scalar_name(scalar: Scalar) -> &'static str {
    SCALARS.iter().find(|(_, one)| *one == scalar).map_or("", |(name, _)| name)
}

pub(super) fn is_map_key(scalar: Scalar) -> bool {
    !matches!(scalar, Scalar::Float | Scalar::Double | Scalar::Bytes)
}

/// A field's default name in JSON.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut out = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        out.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        out.extend(letters);
    }
    out
}

/// The name of the message that a map field implies.
pub(super) fn entry_name(field: &str) -> String {
    camel_case(&format!("_{field}")) + "Entry"
}

/// The full name of `name` in a package or message.
pub(super) fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { [scope, ".", name].concat() }
}

/// An import's path as Confluent's registry reads it: with single slashes, and without `./`.
pub(super) fn clean_path(path: &str) -> String {
    let parts: Vec<_> = path.split(['/', '\\']).filter(|part| !matches!(*part, "" | ".")).collect();
    [if path.starts_with('/') { "/" } else { "" }, &parts.join("/")].concat()
}

/// Returns the depth one level further down, unless it exceeds [`MAX_NESTING`].
pub(super) fn nested(depth: usize) -> Result<usize, String> {
    match depth < MAX_NESTING {
        true => Ok(depth + 1),
        false => Err(format!("messages or options are nested more than {MAX_NESTING} levels deep")),
    }
}

/// The number of declarations, options and values that a schema and its references may still have. Each takes
/// far more memory than its text.
#[derive(Clone, Copy)]
pub(super) struct Elements(pub(super) usize);

impl Elements {
    pub(super) const MAX: Elements = Elements(250_000);

    pub(super) fn count(&mut self) -> Result<(), String> {
        let exceeded = || format!("it has more than {} declarations, options and values", Self::MAX.0);
        self.0 = self.0.checked_sub(1).ok_or_else(exceeded)?;
        Ok(())
    }
}
