//! Reads the text of a schema, which for Avro's Java parser need not be strict JSON.

use std::fmt::Write as _;

use serde_json::Value;

use crate::json_text::without_comments;
use crate::schema::parse_json;

/// Returns the JSON, and whether the text is strict JSON.
pub(super) fn parse_text(text: &str) -> Result<(Value, bool), String> {
    match parse_json(text) {
        // The JSON parser reads the integer `-0` as a fraction.
        Ok(_) if text.contains("-0") => Ok((parse_json(&repaired(text))?, true)),
        Ok(json) => Ok((json, true)),
        Err(why) => {
            // A carriage return also ends a comment, and no string may contain one.
            let text = without_comments(&text.replace('\r', "\n"));
            let json = parse_json(&repaired(text.trim_end_matches(is_blank)));
            Ok((json.map_err(|_| why)?, false))
        }
    }
}

/// Rewrites the strings and numbers that the JSON parser refuses or misreads.
fn repaired(mut rest: &str) -> String {
    let is_in_word = |one: char| one.is_ascii_alphanumeric() || "+-.".contains(one);
    let mut out = String::with_capacity(rest.len());
    while let Some(start) = rest.find(|one| one == '"' || is_in_word(one)) {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        if let Some(inside) = rest.strip_prefix('"') {
            out.push('"');
            rest = copy_string(inside, &mut out);
            continue;
        }
        let (word, after) = rest.split_at(rest.find(|one| !is_in_word(one)).unwrap_or(rest.len()));
        let is_number = word.trim_start_matches('-').starts_with(|one: char| one.is_ascii_digit());
        match word.parse::<f64>() {
            _ if word == "-0" => out.push('0'),
            // Python writes these three words without quotes, and Karapace stores them.
            Ok(number) if !number.is_finite() && (is_number || NON_FINITE.contains(&word)) => {
                let _ = write!(out, "{}", float_value(number));
            }
            _ => out.push_str(word),
        }
        rest = after;
    }
    out + rest
}

/// Copies a string up to its closing quote, with U+FFFD for each half of a surrogate pair that stands alone. Returns
/// the text after it.
fn copy_string<'a>(mut rest: &'a str, out: &mut String) -> &'a str {
    let unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    while let Some(start) = rest.find(['"', '\\']) {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        if let Some(after) = rest.strip_prefix('"') {
            out.push('"');
            return after;
        }
        let (length, replacement) = match (unit(rest), rest.get(6..).and_then(unit)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => (12, None),
            (Some(0xd800..0xe000), _) => (6, Some("\u{fffd}")),
            _ => (rest.chars().take(2).map(char::len_utf8).sum(), None),
        };
        out.push_str(replacement.unwrap_or(&rest[..length]));
        rest = &rest[length..];
    }
    rest
}

/// The strings for the numbers that JSON cannot express.
pub(super) const NON_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// Returns a JSON number, or else one of [`NON_FINITE`].
pub(super) fn float_value(number: f64) -> Value {
    match number {
        f64::INFINITY => Value::from("Infinity"),
        f64::NEG_INFINITY => Value::from("-Infinity"),
        _ if number.is_nan() => Value::from("NaN"),
        _ => Value::from(number),
    }
}

/// Reads the default of a `float` or `double` that is written as a string. Java allows surrounding spaces, a suffix
/// for the type, and hexadecimal digits.
pub(super) fn quoted_float(text: &str) -> Option<f64> {
    let text = text.trim_matches(is_blank);
    let bare = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    text.parse().or_else(|_| bare.parse()).ok().or_else(|| hexadecimal_float(bare))
}

/// Reads a number such as `-0x1.8p3`.
fn hexadecimal_float(text: &str) -> Option<f64> {
    let sign = if text.starts_with('-') { -1.0 } else { 1.0 };
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text).strip_prefix('0')?.strip_prefix(['x', 'X'])?;
    let (mantissa, exponent) = digits.split_once(['p', 'P']).filter(|_| !digits.starts_with('+'))?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mantissa = u128::from_str_radix(&format!("{whole}{fraction}"), 16).ok()?;
    let exponent = i64::from(exponent.parse::<i32>().ok()?) - 4 * fraction.len() as i64;
    // The whole power of two may be out of range although the result is not.
    let exponent = exponent.clamp(-2_000, 2_000) as i32;
    Some(sign * mantissa as f64 * 2f64.powi(exponent / 2) * 2f64.powi(exponent - exponent / 2))
}

/// Whether Java's `String.trim` removes a character.
fn is_blank(one: char) -> bool {
    one <= ' '
}
