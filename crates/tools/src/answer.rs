//! What tools answer to programs: typed values that become one line of JSON, the keys in the order of the fields.

use serde::Serialize;

/// The value as JSON, on one line without its end.
pub(crate) fn json(answer: &impl Serialize) -> String {
    let text =
        serde_json::to_string(answer).expect("answer-1: text alone is a key, and nothing in an answer fails");
    // JSON allows DEL and the C1 controls unescaped, but a terminal may obey them.
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_control() {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => escaped.push(c),
        }
    }
    escaped
}
