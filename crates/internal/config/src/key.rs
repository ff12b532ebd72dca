//! The definition of a configuration key (Kafka's `ConfigDef.ConfigKey`), plus its update mode and its
//! support in Ottla.

use crate::value::{Value, ValueError};

/// The type of a value, as Kafka's `ConfigDef.Type` names them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// `true` or `false`, in any case.
    Boolean,
    /// Any text; surrounding whitespace is trimmed.
    String,
    /// A 32-bit signed integer.
    Int,
    /// A 16-bit signed integer.
    Short,
    /// A 64-bit signed integer.
    Long,
    /// A 64-bit floating point number.
    Double,
    /// Comma-separated values; whitespace around the commas is trimmed.
    List,
    /// The name of a Java class.
    Class,
    /// Text that is never shown.
    Password,
}

impl Kind {
    /// The number of this type in a DescribeConfigs response (`ConfigType`; 0 is "unknown").
    #[must_use]
    pub fn wire(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Kafka's upper-case name of the type, as its messages print it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }

    /// The type in plain words with its article: "an integer".
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Boolean => "true or false",
            Self::String => "text",
            Self::Int | Self::Short | Self::Long => "an integer",
            Self::Double => "a number",
            Self::List => "a comma separated list",
            Self::Class => "a class name",
            Self::Password => "a password",
        }
    }
}

/// The default of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fallback {
    /// It must be set.
    Required,
    /// Null: the key has no value unless it is set.
    Null,
    /// This text, in the form Kafka prints it.
    Text(&'static str),
}

/// The validator of a key. There is one variant for each kind of `ConfigDef.Validator` that Kafka uses.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Check {
    /// Every value of the type.
    Any,
    /// A number not below this one.
    AtLeast(f64),
    /// A number within both bounds, bounds included.
    Between(f64, f64),
    /// One of these texts.
    OneOf(&'static [&'static str]),
    /// One of these upper-case texts, whatever the case.
    OneOfAnyCase(&'static [&'static str]),
    /// A text that is not empty, or no value at all.
    NonEmpty,
    /// Any non-null value.
    NonNull,
    /// A list of distinct, non-empty entries; duplicates are dropped before the check.
    Entries {
        /// Whether the list may be empty.
        empty: bool,
        /// Whether there may be no value at all.
        null: bool,
        /// The entries allowed; none means all are.
        of: &'static [&'static str],
    },
    /// gzip: -1 or 1 to 9.
    GzipLevel,
    /// `*`, or `partition:broker` pairs.
    ThrottledReplicas,
    /// `id@host:port` entries.
    Voters,
    /// `host:port` entries.
    BootstrapServers,
    /// `earliest`, `latest` or `by_duration:<ISO 8601 duration>`.
    ShareOffsetReset,
}

/// The importance of a key in Kafka's documentation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Importance {
    /// Read it before production.
    High,
    /// Worth knowing.
    Medium,
    /// Rarely touched.
    Low,
}

/// The update mode of a broker key, as in Kafka's documentation. It decides which AlterConfigs requests are
/// accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Update {
    /// `read-only`: changing it requires a restart.
    ReadOnly,
    /// `per-broker`: may be updated dynamically for one broker.
    PerBroker,
    /// `cluster-wide`: may be updated dynamically for one broker or as the cluster default.
    ClusterWide,
}

/// The level of support for a key in Ottla.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// Supported.
    Served,
    /// Accepted and validated, but without effect, for the given reason.
    NoEffect(&'static str),
    /// Accepted and validated, but without effect until the named feature is implemented.
    Later(&'static str),
    /// A non-default value requires the named feature, which is not implemented, so the server does not
    /// start.
    Refused(&'static str),
}

/// One configuration key.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// The key as it is written.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default.
    pub fallback: Fallback,
    /// The validator.
    pub check: Check,
    /// Kafka's importance.
    pub importance: Importance,
    /// The update mode of a broker key. Keys of other resources can always be updated.
    pub update: Update,
    /// Whether Kafka hides it from its documentation.
    pub internal: bool,
    /// The level of support in Ottla.
    pub support: Support,
    /// A one-line description, which DescribeConfigs returns as `documentation`.
    pub doc: &'static str,
}

impl Key {
    /// Parses and validates `text` as a value of this key.
    ///
    /// # Errors
    /// The text has the wrong type or fails validation. The error prints Kafka's message.
    pub fn parse(&self, text: &str) -> Result<Value, ValueError> {
        let value = Value::parse(self.name, self.kind, text)?;
        self.check.allow(self.name, value, text)
    }

    /// Returns the default value, or `None` if the default is null or the key is required.
    #[must_use]
    pub fn default_value(&self) -> Option<Value> {
        let Fallback::Text(text) = self.fallback else { return None };
        let value = Value::parse(self.name, self.kind, text);
        Some(
            value.unwrap_or_else(|error| panic!("CONFIG-1: the table's own default does not parse: {error}")),
        )
    }

    /// The default in the form Kafka prints it.
    #[must_use]
    pub fn default_text(&self) -> Option<&'static str> {
        match self.fallback {
            Fallback::Text(text) => Some(text),
            Fallback::Required | Fallback::Null => None,
        }
    }

    /// Whether the value must never be shown.
    #[must_use]
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Returns whether dynamic updates are accepted.
    #[must_use]
    pub fn is_dynamic(&self) -> bool {
        self.update != Update::ReadOnly
    }

    /// Describes the allowed values, such as "an integer from 1 to 17".
    #[must_use]
    pub fn allowed(&self) -> String {
        self.check.words(self.kind)
    }
}
