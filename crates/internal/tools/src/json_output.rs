//! JSON output: one line per value, with keys in the order of the struct's fields.

use serde::Serialize;

/// Serializes a value as one line of JSON, without a trailing newline.
pub(crate) fn json(value: &impl Serialize) -> String {
    let text = serde_json::to_string(value).expect("output types have only string keys and always serialize");
    escape_controls(&text)
}

/// Escapes DEL and the C1 controls in compact JSON. JSON allows them unescaped, but a terminal may obey them.
pub(crate) fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_control() {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => escaped.push(c),
        }
    }
    escaped
}
