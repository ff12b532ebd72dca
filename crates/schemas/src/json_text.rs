//! Prints JSON without white space, and with one spelling for each string and number.

use std::fmt::Write as _;
use std::ops::Range;

use serde_json::{Number, Value};

/// The powers of ten that are printed without an exponent in a JSON schema.
const PLAIN_IN_JSON: Range<i64> = -7..21;
/// The same for Avro. It is the range of Java's `Double.toString`, which Avro's own printer uses.
const PLAIN_IN_AVRO: Range<i64> = -3..7;

/// Reformats valid JSON text. Numbers keep all their digits.
pub(crate) fn reprint(text: &str, is_sorted: bool) -> String {
    // The parser would round long numbers, so it gets their indexes instead.
    let (mut indexed, mut numbers) = (String::with_capacity(text.len()), Vec::new());
    for token in tokens(text) {
        if token.starts_with(starts_number) {
            let _ = write!(indexed, "{}", numbers.len());
            numbers.push(token);
        } else {
            indexed.push_str(token);
        }
    }
    let Ok(mut value) = serde_json::from_str::<Value>(&indexed) else { return text.to_owned() };
    if is_sorted {
        value.sort_all_objects();
    }
    let mut out = String::with_capacity(text.len());
    print(&mut out, &value, &|index| {
        let number = index.as_u64().and_then(|index| numbers.get(index as usize));
        respell(number.unwrap_or(&"0"), PLAIN_IN_JSON)
    });
    out
}

/// Prints a default or a property of an Avro schema.
pub(crate) fn print_for_avro(out: &mut String, value: &Value) {
    print(out, value, &|number| respell(&number.to_string(), PLAIN_IN_AVRO));
}

pub(crate) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// Replaces `//` and `/* */` comments with spaces.
pub(crate) fn without_comments(text: &str) -> String {
    tokens(text)
        .map(|token| if token.starts_with("//") || token.starts_with("/*") { " " } else { token })
        .collect()
}

fn print(out: &mut String, value: &Value, spell: &dyn Fn(&Number) -> String) {
    match value {
        Value::Number(number) => out.push_str(&spell(number)),
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                print(out, item, spell);
            }
            out.push(']');
        }
        Value::Object(members) => {
            out.push('{');
            for (index, (key, member)) in members.iter().enumerate() {
                let _ = write!(out, "{}{}:", if index == 0 { "" } else { "," }, quoted(key));
                print(out, member, spell);
            }
            out.push('}');
        }
        other => out.push_str(&other.to_string()),
    }
}

/// Gives `1.50`, `15e-1` and `1.5` the same spelling. Integers stay as they are, and no other number becomes one.
fn respell(number: &str, plain: Range<i64>) -> String {
    let (sign, unsigned) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (true, Ok(exponent)) = (number.contains(['.', 'e', 'E']), exponent.parse::<i32>()) else {
        return number.to_owned();
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    let digits = all.trim_start_matches('0');
    // The power of ten of the first digit.
    let power = i64::from(exponent) + digits.len() as i64 - fraction.len() as i64 - 1;
    let digits = digits.trim_end_matches('0');
    let with_point = |at: usize| {
        let (whole, fraction) = digits.split_at(at.min(digits.len()));
        format!("{sign}{whole:0<at$}.{fraction:0<1}")
    };
    match power {
        _ if digits.is_empty() => format!("{sign}0.0"),
        _ if !plain.contains(&power) => format!("{}E{power}", with_point(1)),
        0.. => with_point(power as usize + 1),
        _ => format!("{sign}0.{}{digits}", "0".repeat((-power - 1) as usize)),
    }
}

fn starts_number(first: char) -> bool {
    first == '-' || first.is_ascii_digit()
}

/// Splits text into strings, numbers, comments, and the pieces between them.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let until =
            |ends: fn(char) -> bool| rest.char_indices().skip(1).find(|one| ends(one.1)).map(|one| one.0);
        let end = match rest.as_bytes() {
            [b'"', inside @ ..] => {
                let mut is_escaped = false;
                let closes = |byte: &u8| {
                    let closes = *byte == b'"' && !is_escaped;
                    is_escaped = *byte == b'\\' && !is_escaped;
                    closes
                };
                inside.iter().position(closes).map(|at| at + 2)
            }
            [b'/', b'/', ..] => rest.find('\n'),
            [b'/', b'*', ..] => rest[2..].find("*/").map(|at| at + 4),
            _ if starts_number(first) => until(|one| !matches!(one, '0'..='9' | '+' | '-' | '.' | 'e' | 'E')),
            _ => until(|one| matches!(one, '"' | '/') || starts_number(one)),
        };
        let (token, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = after;
        Some(token)
    })
}
