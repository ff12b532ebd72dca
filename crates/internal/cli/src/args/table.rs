//! Declarative option tables, with one row per option in the notation of the tools' help. Both parsers accept
//! them.

/// The type of an option's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// A Java `Short`.
    Short,
    /// A Java `Integer`.
    Integer,
    /// A Java `Long`.
    Long,
    /// A Java `Double`.
    Double,
    /// A Java `Boolean`: `true` in any case, else false.
    Boolean,
    /// A path.
    File,
    /// A string that the help shows under this type name.
    Class(&'static str),
}

/// Whether an option takes a value, with the value's type and placeholder (empty for the default one).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takes {
    /// A flag without a value.
    Nothing,
    /// An optional value.
    Maybe(Kind, &'static str),
    /// A required value.
    Value(Kind, &'static str),
}

/// A description or default value in a table.
#[derive(Debug, Clone, Copy)]
pub enum Text {
    /// A fixed string.
    Is(&'static str),
    /// A string computed at run time.
    Made(fn() -> String),
}

impl Text {
    pub(super) fn text(self) -> String {
        match self {
            Text::Is(text) => text.to_owned(),
            Text::Made(make) => make(),
        }
    }
}

/// One option: a row of a table that [`options!`](crate::options) makes.
#[derive(Debug, Clone, Copy)]
pub struct OptionSpec {
    /// Its names as they are typed, with their dashes.
    pub(super) flags: &'static [&'static str],
    pub(super) takes: Takes,
    pub(super) default: Option<Text>,
    pub(super) about: Text,
    pub(super) separator: Option<char>,
    pub(super) choices: &'static [&'static str],
    pub(super) required: bool,
    pub(super) hidden: bool,
    pub(super) append: bool,
    pub(super) many: bool,
}

impl OptionSpec {
    /// Creates an optional option.
    pub const fn new(
        flags: &'static [&'static str],
        takes: Takes,
        default: Option<Text>,
        about: Text,
    ) -> OptionSpec {
        OptionSpec {
            flags,
            takes,
            default,
            about,
            separator: None,
            choices: &[],
            required: false,
            hidden: false,
            append: false,
            many: false,
        }
    }

    /// Makes the option required.
    pub const fn required(self) -> OptionSpec {
        OptionSpec { required: true, ..self }
    }

    /// Hides the option from the help.
    pub const fn hidden(self) -> OptionSpec {
        OptionSpec { hidden: true, ..self }
    }

    /// Sets the type name that the help shows for the value, usually a Java class.
    pub const fn class(self, name: &'static str) -> OptionSpec {
        let value = match self.takes {
            Takes::Value(_, value) | Takes::Maybe(_, value) => value,
            Takes::Nothing => "",
        };
        OptionSpec { takes: Takes::Value(Kind::Class(name), value), ..self }
    }

    /// Splits each argument into several values at `separator` (joptsimple).
    pub const fn separated_by(self, separator: char) -> OptionSpec {
        OptionSpec { separator: Some(separator), ..self }
    }

    /// Makes each occurrence append to a list (argparse4j).
    pub const fn append(self) -> OptionSpec {
        OptionSpec { append: true, ..self }
    }

    /// Takes one or more following arguments as values (argparse4j).
    pub const fn many(self) -> OptionSpec {
        OptionSpec { many: true, ..self }
    }

    /// Restricts the allowed values (argparse4j).
    pub const fn one_of(self, choices: &'static [&'static str]) -> OptionSpec {
        OptionSpec { choices, ..self }
    }
}

/// Makes a table of options, a constant. A row is the option's kind (`Flag` or a [`Kind`]), its flags, `<VALUE>` or
/// `[VALUE]` as the help shows what it needs or may have, methods of [`OptionSpec`], its default, and what it is for:
///
/// ```
/// ottla_cli::options! {
///     OPTIONS
///
///     Text "--topic" <"topic">.required(), "The topic.";
///     Long "--timeout" | "-t" <"timeout (ms)"> = "5000", "How long.";
///     Text "--state" [], "With or without.";
///     Flag "--list", "List them.";
/// }
/// ```
///
/// A default or a text in braces is a function that makes it.
#[macro_export]
macro_rules! options {
    (@takes Flag) => { $crate::args::table::Takes::Nothing };
    (@takes $kind:ident <$($value:literal)?>) => {
        $crate::args::table::Takes::Value($crate::args::table::Kind::$kind, concat!($($value)?))
    };
    (@takes $kind:ident [$($value:literal)?]) => {
        $crate::args::table::Takes::Maybe($crate::args::table::Kind::$kind, concat!($($value)?))
    };
    (@default) => { None };
    (@default $text:tt) => { Some($crate::options!(@text $text)) };
    (@text {$make:expr}) => { $crate::args::table::Text::Made($make) };
    (@text $text:expr) => { $crate::args::table::Text::Is($text) };
    ($(#[$meta:meta])* $vis:vis $table:ident $($kind:ident $flag:literal $(| $short:literal)*
        $(<$($value:literal)?>)? $([$($maybe:literal)?])? $(.$method:ident($($argument:expr),*))*
        $(= $default:tt)?, $about:tt;)*) => {
        $(#[$meta])*
        $vis const $table: &[$crate::args::table::OptionSpec] = &[$($crate::args::table::OptionSpec::new(
            &[$flag $(, $short)*],
            $crate::options!(@takes $kind $(<$($value)?>)? $([$($maybe)?])?),
            $crate::options!(@default $($default)?),
            $crate::options!(@text $about),
        )$(.$method($($argument),*))*),*];
    };
}

#[cfg(test)]
mod tests {
    use crate::args::{argparse, jopt};

    options! {
        OPTIONS

        Text "--topic" <"topic">.required(), "The topic.";
        Long "--timeout" | "-t" <"ms"> = "5000", "How long.";
        Integer "--parts" [], {about_parts};
        Flag "--list", "List them.";
        Flag "--force".hidden(), "Taken for old scripts.";
    }

    fn about_parts() -> String {
        "How many.".to_owned()
    }

    #[test]
    fn both_dialects_read_a_table() {
        let joptsimple = jopt::Parser::of(&[OPTIONS]).help();
        for part in [
            "* --topic <String: topic>",
            "-t, --timeout <Long: ms>",
            "(default: 5000)",
            "--parts [Integer]",
            "How many.",
        ] {
            assert!(joptsimple.contains(part), "{part}:\n{joptsimple}");
        }
        let argparse4j = argparse::Parser::new("tool").table(OPTIONS).help();
        for part in ["--topic topic", "--timeout ms, -t ms", "--parts [PARTS]", "How many.", "[--list]"] {
            assert!(argparse4j.contains(part), "{part}:\n{argparse4j}");
        }
        assert!(!joptsimple.contains("--force") && !argparse4j.contains("--force"));
    }
}
