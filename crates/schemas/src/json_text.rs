//! Prints JSON without white space, and with one spelling for each string and number. Also repairs the texts that other
//! registries accept, and that are not JSON.

use std::fmt::Write as _;
use std::ops::Range;

use serde::de::IgnoredAny;
use serde_json::{Number, Value};

/// The powers of ten that are printed without an exponent in a JSON schema.
const PLAIN_IN_JSON: Range<i64> = -7..21;
/// The same for Avro. It is the range of Java's `Double.toString`, which Avro's own printer uses.
const PLAIN_IN_AVRO: Range<i64> = -3..7;

/// Reformats valid JSON text. Numbers keep all their digits.
pub(crate) fn reprint(text: &str, is_sorted: bool) -> String {
    reprint_with(text, is_sorted, |number| respell(number, PLAIN_IN_JSON))
}

/// Returns a text that is equal for equal values: the order of members does not count, and `15`, `15.0` and `1.5e1` are equal.
pub(crate) fn by_value(text: &str) -> String {
    reprint_with(text, true, |number| match Decimal::of(number) {
        Some(Decimal { digits, .. }) if digits.is_empty() => "0".to_owned(),
        Some(Decimal { sign, digits, power }) => format!("{sign}0.{digits}e{}", power + 1),
        None => number.to_owned(),
    })
}

/// Rounds the numbers that have a fraction or an exponent to 64 bits, as Python does.
pub(crate) fn rounded(text: &str) -> String {
    replace_numbers(text, |number| {
        Some(match number.parse::<f64>().ok().filter(|_| number.contains(['.', 'e', 'E']))? {
            f64::INFINITY => quoted("Infinity"),
            f64::NEG_INFINITY => quoted("-Infinity"),
            finite => format!("{finite:e}"),
        })
    })
}

/// Replaces numbers such as `1e400`, which the parser rejects, with the nearest that it accepts.
pub(crate) fn with_finite_numbers(text: &str) -> String {
    replace_numbers(text, |number| {
        let infinite = number.parse::<f64>().ok().filter(|number| number.is_infinite())?;
        Some(format!("{:e}", f64::MAX.copysign(infinite)))
    })
}

/// Reads a JSON schema as Confluent's registry does: what follows the first value is dropped, and Python's `NaN` and
/// `Infinity` become strings. Other errors remain for the parser.
pub(crate) fn first_value(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for token in tokens(text) {
        match token {
            "-Infinity" => out.push_str(&quoted(token)),
            _ if token.starts_with('"') || !token.contains(['N', 'I']) => out.push_str(token),
            _ => out.push_str(&token.replace("NaN", "\"NaN\"").replace("Infinity", "\"Infinity\"")),
        }
    }
    let mut values = serde_json::Deserializer::from_str(&out).into_iter::<IgnoredAny>();
    if let Some(Ok(_)) = values.next() {
        let end = values.byte_offset();
        out.truncate(end);
    }
    out
}

fn replace_numbers<'a>(text: &'a str, mut replace: impl FnMut(&'a str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    for token in tokens(text) {
        let replaced = if token.starts_with(starts_number) { replace(token) } else { None };
        out.push_str(replaced.as_deref().unwrap_or(token));
    }
    out
}

fn reprint_with(text: &str, is_sorted: bool, spell: impl Fn(&str) -> String) -> String {
    // The parser would round long numbers, so it gets their indexes instead.
    let mut numbers = Vec::new();
    let indexed = replace_numbers(text, |number| {
        numbers.push(number);
        Some((numbers.len() - 1).to_string())
    });
    let Ok(mut value) = serde_json::from_str::<Value>(&indexed) else { return text.to_owned() };
    if is_sorted {
        value.sort_all_objects();
    }
    let mut out = String::with_capacity(text.len());
    print(&mut out, &value, &|index| {
        let number = index.as_u64().and_then(|index| numbers.get(index as usize));
        spell(number.unwrap_or(&"0"))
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

/// The exact value of a number.
struct Decimal {
    sign: &'static str,
    /// Without zeros at either end.
    digits: String,
    /// The power of ten of the first digit.
    power: i64,
}

impl Decimal {
    /// Returns `None` if the exponent has more than 32 bits.
    fn of(number: &str) -> Option<Decimal> {
        let (sign, unsigned) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = format!("{whole}{fraction}");
        let digits = all.trim_start_matches('0');
        let power =
            i64::from(exponent.parse::<i32>().ok()?) + digits.len() as i64 - fraction.len() as i64 - 1;
        Some(Decimal { sign, digits: digits.trim_end_matches('0').to_owned(), power })
    }
}

/// Gives `1.50`, `15e-1` and `1.5` the same spelling. Integers stay as they are, and no other number becomes one.
fn respell(number: &str, plain: Range<i64>) -> String {
    let Some(Decimal { sign, digits, power }) =
        Decimal::of(number).filter(|_| number.contains(['.', 'e', 'E']))
    else {
        return number.to_owned();
    };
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
            _ if rest.starts_with("-Infinity") => Some("-Infinity".len()),
            _ if starts_number(first) => until(|one| !matches!(one, '0'..='9' | '+' | '-' | '.' | 'e' | 'E')),
            _ => until(|one| matches!(one, '"' | '/') || starts_number(one)),
        };
        let (token, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = after;
        Some(token)
    })
}
