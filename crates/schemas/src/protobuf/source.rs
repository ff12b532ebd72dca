//! Parses untrusted `.proto` text.
//!
//! The parser limits the nesting of messages to 31, but the libraries copy some parts of a file once for each of
//! many others. The text is therefore simplified and checked first, and the result is reduced to the names,
//! numbers and types that a payload depends on.

use prost_types::{DescriptorProto, EnumDescriptorProto, EnumOptions, FileDescriptorProto, MessageOptions};

use crate::limits::MAX_NAME_BYTES;

/// The ranges of an `extensions` statement with options. The parser copies the options for each range.
const MAX_RANGES_WITH_OPTIONS: usize = 8;
/// The fields of one message. Several steps visit all of them for each value.
const MAX_FIELDS: usize = 2_000;

pub(super) fn parse(text: &str) -> Result<FileDescriptorProto, String> {
    let text = simplify(text)?;
    let file = protox_parse::parse("schema", &text).map_err(|error| match error.span() {
        Some(span) => {
            let line = 1 + text.bytes().take(span.start).filter(|byte| *byte == b'\n').count();
            format!("line {line}: {error}")
        }
        None => error.to_string(),
    })?;
    let scope = check_name(0, file.package())?;
    let FileDescriptorProto { package, syntax, mut message_type, mut enum_type, .. } = file;
    reduce(&mut message_type, &mut enum_type, scope)?;
    Ok(FileDescriptorProto { package, syntax, message_type, enum_type, ..FileDescriptorProto::default() })
}

/// Returns ASCII text with the same lines and tokens, but without comments, and with only letters, digits and
/// underscores in its strings. The parser cannot disagree with this function about where a token ends.
fn simplify(text: &str) -> Result<String, String> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text.trim_start_matches('\u{feff}');
    // The number of ranges so far, inside an `extensions` statement.
    let mut ranges = None;
    let is_word = |one: char| one.is_ascii_alphanumeric() || one == '_';
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '/' if rest.starts_with("/*") => {
                let length = rest[2..].find("*/").ok_or("a comment is not closed")? + 4;
                out.push(' ');
                out.extend(rest[..length].chars().filter(|one| *one == '\n'));
                length
            }
            '/' | '#' if first == '#' || rest.starts_with("//") => rest.find('\n').unwrap_or(rest.len()),
            '"' | '\'' => {
                let length = string_length(rest, first).ok_or("a string is not closed")?;
                let content = rest[1..length - 1].chars().take(MAX_NAME_BYTES);
                out.push('"');
                out.extend(content.map(|one| if is_word(one) { one } else { '_' }));
                out.push('"');
                length
            }
            _ if is_word(first) => {
                let word = &rest[..rest.find(|one| !is_word(one)).unwrap_or(rest.len())];
                check_name(0, word)?;
                ranges = ranges.or((word == "extensions").then_some(1));
                out.push_str(word);
                word.len()
            }
            _ => {
                match first {
                    ',' => ranges = ranges.map(|ranges| ranges + 1),
                    '[' if ranges > Some(MAX_RANGES_WITH_OPTIONS) => {
                        return Err(format!(
                            "more than {MAX_RANGES_WITH_OPTIONS} extension ranges share options"
                        ));
                    }
                    ';' | '[' | '{' => ranges = None,
                    _ => {}
                }
                out.push(if first.is_ascii() { first } else { '?' });
                first.len_utf8()
            }
        };
        rest = &rest[length..];
    }
    Ok(out)
}

/// Returns the length of the string literal at the start of `text`, with its quotes.
fn string_length(text: &str, quote: char) -> Option<usize> {
    let mut rest = text.char_indices().skip(1);
    loop {
        match rest.next()? {
            (_, '\n') => return None,
            (_, '\\') => drop(rest.next()),
            (at, one) if one == quote => return Some(at + 1),
            _ => {}
        }
    }
}

/// Returns the length of a name together with its scope, unless that is too long.
fn check_name(scope: usize, name: &str) -> Result<usize, String> {
    let length = Some(scope + 1 + name.len()).filter(|length| *length <= MAX_NAME_BYTES);
    length.ok_or_else(|| format!("a name is longer than {MAX_NAME_BYTES} bytes"))
}

/// Removes options, defaults, extensions and reserved ranges. Without its options, only a message that the
/// parser generated can be a map entry: the library panics on one with other fields.
fn reduce(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    scope: usize,
) -> Result<(), String> {
    for one in enums {
        one.options = Some(EnumOptions { allow_alias: Some(true), ..EnumOptions::default() });
        (one.reserved_range, one.reserved_name) = Default::default();
        one.value.iter_mut().for_each(|value| value.options = None);
    }
    for message in messages {
        let scope = check_name(scope, message.name())?;
        if message.field.len() > MAX_FIELDS {
            return Err(format!("the message {} has more than {MAX_FIELDS} fields", message.name()));
        }
        let is_entry = message.options.as_ref().is_some_and(MessageOptions::map_entry);
        message.options = is_entry.then(|| MessageOptions { map_entry: Some(true), ..Default::default() });
        (message.extension, message.extension_range) = Default::default();
        (message.reserved_range, message.reserved_name) = Default::default();
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
        for field in &mut message.field {
            check_name(0, field.type_name())?;
            (field.options, field.default_value) = (None, None);
        }
        reduce(&mut message.nested_type, &mut message.enum_type, scope)?;
    }
    Ok(())
}
